//! Systems with several leaders per term, which are ordered by node id. This is openraft's default.
//!
//! Source: openraft's documentation of leader ids, and its `leader_id_adv`, `ref_vote` and vote
//! handler (0.9 and 0.10). A node accepts a candidate whose (term, node id) is at least the highest
//! pair that the node has accepted. These pairs play the role of Raft's terms: each pair has one
//! leader, and each entry belongs to one pair. A node's votes within a term go to ascending node
//! ids.
//!
//! Traces can report terms in two ways. They may encode each pair as a distinct term number (see
//! PROTOCOL.md); then all invariants apply unchanged. If they report only the plain term, entries
//! of two leaders of one term are indistinguishable, and the invariants that compare entries by
//! term are skipped.

use protocol::NodeId;

/// A node's rank among the leaders of one term: the number at the end of its name.
pub(crate) fn rank(node: &NodeId) -> (u64, &str) {
    let name = node.as_str();
    let digits = name.bytes().rev().take_while(u8::is_ascii_digit).count();
    (name[name.len() - digits..].parse().unwrap_or_default(), name)
}

/// The reason for skipping an invariant that compares the terms of entries.
pub(crate) const ENTRIES_HAVE_NO_LEADER: &str =
    "a term may have several leaders, and the traces give entries the plain term";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use protocol::trace::{Entry, TraceEvent, TraceKind};

    use super::*;
    use crate::invariants::tests::generate::{LEADERS_PER_TERM, Raft};
    use crate::invariants::tests::testing::{
        Nodes, cases, concatenated, interleaved, is_violation, name, picks,
    };
    use crate::invariants::{Invariant, Invariants, Outcome, TraceItem};

    fn judge(items: impl IntoIterator<Item = TraceItem>, count: usize) -> Vec<Outcome> {
        let mut invariants =
            Invariants::expecting((1..=count).map(name)).with_several_leaders_a_term(true);
        items.into_iter().for_each(|item| invariants.push(item));
        invariants.finish().into_iter().map(|finding| finding.outcome).collect()
    }

    fn of(nodes: &Nodes, invariant: Invariant) -> Outcome {
        judge(concatenated(nodes), nodes.nodes.len())[invariant as usize].clone()
    }

    /// n1 leads term 1, then n3 does.
    fn two_leaders() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.hard(1, 1, Some(1)).vote(1, 1, 1, true);
        nodes.hard(2, 1, Some(1)).vote(2, 1, 1, true).elected(1, 1, &[1, 2]);
        nodes.hard(3, 1, Some(3)).vote(3, 1, 3, true);
        nodes.hard(2, 1, Some(3)).vote(2, 1, 3, true).elected(3, 1, &[2, 3]);
        nodes
    }

    #[test]
    fn nodes_are_ordered_by_their_numbers() {
        let mut nodes = ["n10", "n2", "b", "n1", "a"].map(NodeId::new);
        nodes.sort_by(|a, b| rank(a).cmp(&rank(b)));
        assert_eq!(nodes.each_ref().map(NodeId::as_str), ["a", "b", "n1", "n2", "n10"]);
    }

    #[test]
    fn a_term_may_have_a_leader_after_a_lower_one() {
        let nodes = two_leaders();
        for outcome in judge(concatenated(&nodes), 3) {
            assert!(!is_violation(&outcome), "{outcome:?}");
        }
        assert_eq!(of(&nodes, Invariant::ElectionSafety), Outcome::Valid);
        std::assert_matches!(of(&nodes, Invariant::LogMatching), Outcome::Skipped { .. });
        // Without the declaration in the system file, two leaders in a term are a violation.
        let outcome = crate::invariants::tests::testing::outcome(&nodes, Invariant::ElectionSafety);
        assert!(is_violation(&outcome));
    }

    #[test]
    fn votes_do_not_go_back_to_a_lower_node() {
        let mut nodes = two_leaders();
        nodes.vote(2, 1, 1, true);
        assert_eq!(of(&nodes, Invariant::ElectionSafety), Outcome::Valid, "the same vote again");
        let mut nodes = two_leaders();
        nodes.hard(1, 1, Some(2)).vote(2, 1, 2, true).vote(1, 1, 2, true);
        let Outcome::Violation { why, .. } = of(&nodes, Invariant::ElectionSafety) else {
            panic!()
        };
        assert_eq!(
            why,
            "double vote: n2 voted in term 1 for n2 after voting for n3, which has a higher leader id"
        );
        // Changing the durable vote to a lower candidate is a violation too.
        let mut nodes = two_leaders();
        nodes.hard(2, 1, Some(1));
        let Outcome::Violation { why, .. } = of(&nodes, Invariant::Monotonicity) else { panic!() };
        assert_eq!(why, "n2 changes its durable vote of term 1 from n3 to n1");
    }

    #[test]
    fn each_leader_has_a_quorum() {
        let mut nodes = two_leaders();
        nodes.vote(1, 2, 1, true).elected(1, 2, &[1]);
        assert!(is_violation(&of(&nodes, Invariant::ElectionSafety)));
    }

    /// The event as an adapter with plain terms would trace it.
    fn with_plain_terms(mut event: TraceEvent) -> TraceEvent {
        let plain = |term: &mut u64| *term /= LEADERS_PER_TERM;
        let entries = |entries: &mut [Entry]| entries.iter_mut().for_each(|it| plain(&mut it.1));
        plain(&mut event.head.term);
        match &mut event.kind {
            TraceKind::Start(start) => {
                plain(&mut start.last_term);
                plain(&mut start.snap_term);
                entries(&mut start.tail);
            }
            TraceKind::Vote(vote) => plain(&mut vote.cand_last_term),
            TraceKind::Leader(leader) => plain(&mut leader.last_term),
            TraceKind::Append(append) => entries(&mut append.ents),
            TraceKind::Apply(apply) => plain(&mut apply.entry_term),
            TraceKind::Snap(snap) => plain(&mut snap.snap_term),
            _ => {}
        }
        event
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(cases(150)))]

        #[test]
        fn correct_runs_pass_with_plain_and_encoded_terms(
            steps in prop::collection::vec((0..16u8, 0..3usize, 0..64u64, 0..64u64), 0..150),
            picks in picks(),
        ) {
            let mut raft = Raft::new(3, 3);
            raft.order_leaders_by_node();
            steps.into_iter().for_each(|step| raft.step(step));
            let numbered = interleaved(&raft.items(), &picks);
            let plain = numbered.iter().cloned().map(|item| match item {
                TraceItem::Event(event) => TraceItem::Event(with_plain_terms(event)),
                other => other,
            });
            for outcome in judge(plain, 3) {
                prop_assert!(!is_violation(&outcome), "plain: {outcome:?}");
            }
            // With encoded terms, the ordinary invariants apply.
            for outcome in crate::invariants::tests::testing::judge(numbered, 3) {
                let is_ok = match &outcome {
                    Outcome::Valid | Outcome::Skipped { .. } => true,
                    Outcome::Unknown { gaps } => gaps.iter().all(|gap| gap.starts_with("no ")),
                    Outcome::Violation { .. } => false,
                };
                prop_assert!(is_ok, "numbered: {outcome:?}");
            }
        }
    }
}
