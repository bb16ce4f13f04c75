//! Empty optional fields, and whether the library or its wrapper is at fault.

use protocol::trace::{TraceKind, Trunc};

use super::testing::{Nodes, concatenated, is_violation, name, outcome};
use super::{Invariant, Invariants, Outcome, TraceItem};

fn missing(nodes: &Nodes, invariant: Invariant) -> Vec<&'static str> {
    let mut invariants = Invariants::expecting((1..=3).map(name));
    concatenated(nodes).into_iter().for_each(|item| invariants.push(item));
    invariants.judge().1.missing(invariant)
}

/// Node 1 wins term 2 without `granted_by`, and commits two entries without `match`.
fn cluster(voters: &[usize]) -> Nodes {
    let mut nodes = Nodes::new(3);
    nodes.start_all();
    for &voter in voters {
        nodes.hard(voter, 2, Some(1)).vote(voter, 2, 1, true);
    }
    nodes.elected(1, 2, &[]);
    for node in 1..=3 {
        nodes.append(node, 2, &[2, 2]).synced(node, 2).commit_from(node, 2, 1, 2);
    }
    nodes
}

#[test]
fn a_quorum_is_counted_from_the_votes_of_complete_traces() {
    assert_eq!(outcome(&cluster(&[1, 2]), Invariant::ElectionSafety), Outcome::Valid);
    assert!(missing(&cluster(&[1, 2]), Invariant::ElectionSafety).is_empty());

    let mut alone = cluster(&[1]);
    assert!(is_violation(&outcome(&alone, Invariant::ElectionSafety)));
    alone.skip_seq(2).synced(2, 2);
    std::assert_matches!(outcome(&alone, Invariant::ElectionSafety), Outcome::Unknown { .. });
}

#[test]
fn empty_fields_are_listed_as_not_covered() {
    assert!(missing(&cluster(&[]), Invariant::ElectionSafety).contains(&"election quorums"));

    let mut nodes = cluster(&[1, 2]);
    nodes.read(1, "index", 2, &[]).take(1, 2, "state", &[]);
    assert!(missing(&nodes, Invariant::CommitSafety).contains(&"commit quorums"));
    assert!(missing(&nodes, Invariant::ReadSafety).contains(&"read quorums"));
    assert_eq!(missing(&nodes, Invariant::SnapshotMatching), ["the voters in snapshots"]);
}

#[test]
fn a_vote_without_the_candidates_log_is_judged_by_the_candidates_own_event() {
    let mut nodes = cluster(&[1, 2]);
    nodes.append(2, 2, &[2]).synced(2, 2).vote(3, 3, 3, true).vote(2, 3, 3, true);
    let mut invariants = Invariants::expecting((1..=3).map(name));
    for mut item in concatenated(&nodes) {
        if let TraceItem::Event(event) = &mut item
            && let TraceKind::Vote(vote) = &mut event.kind
            && vote.cand == name(3)
            && vote.cand == event.head.node
        {
            (vote.cand_last_term, vote.cand_last_idx) = (2, 2);
        }
        invariants.push(item);
    }
    let findings = invariants.finish();
    assert!(
        is_violation(&findings[Invariant::LeaderCompleteness as usize].outcome),
        "{findings:?}"
    );
}

#[test]
fn a_lower_term_is_real_if_the_node_then_persists_its_term_again() {
    for persists_again in [false, true] {
        let mut nodes = cluster(&[1, 2]);
        nodes.commit_from(2, 1, 1, 2);
        if persists_again {
            nodes.hard(2, 2, None);
        }
        nodes.append(2, 2, &[2]);
        assert_eq!(is_violation(&outcome(&nodes, Invariant::Monotonicity)), persists_again);
    }
}

#[test]
fn a_truncation_that_the_next_append_contradicts_is_a_tracing_fault() {
    let mut nodes = cluster(&[1, 2]);
    nodes.event(2, 2, Trunc { from_idx: 2, reason: String::new() });
    assert!(is_violation(&outcome(&nodes, Invariant::Monotonicity)));

    nodes.append(2, 2, &[2]);
    let found = outcome(&nodes, Invariant::Monotonicity);
    std::assert_matches!(&found, Outcome::Unknown { gaps } if gaps[0].contains("tracing fault"),
        "{found:?}"
    );
}
