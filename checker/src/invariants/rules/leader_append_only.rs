//! Leader Append-Only: a leader never overwrites or removes entries of its log.
//!
//! Source: Figure 3 and section 5.3 of the Raft paper.
//!
//! Checked: each `append` and `trunc` from a node's `leader` event until it steps down, changes its
//! term or restarts. After a gap, the node's role is unknown.
//!
//! Allowed: appending existing entries again unchanged, a `trunc` beyond the end of the log, and
//! compaction.
//!
//! Cost: O(1) per appended entry, and constant memory.

use protocol::trace::{Append, Entry, TraceKind};

use crate::invariants::input::gaps::Gaps;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::Place;
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::state::cluster::{Cluster, Emitted};
use crate::invariants::state::node_log::NodeLog;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct LeaderAppendOnly {
    violations: Violations,
    gaps: Gaps,
}

impl Monitor for LeaderAppendOnly {
    const INVARIANT: Invariant = Invariant::LeaderAppendOnly;
    const EVENTS: &'static [&'static str] = &["leader"];

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![("`leader`", emitted.leader), ("`append`", emitted.append)]
    }

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let from_idx = match &event.kind {
            TraceKind::Append(append) => append.ents.first().map(|entry| entry.0),
            TraceKind::Trunc(trunc) => Some(trunc.from_idx),
            _ => return,
        };

        let (Some(from_idx), Some(state)) = (from_idx, cluster.nodes.get(node)) else { return };
        let term = event.head.term;
        if state.leading.is_none_or(|leading| leading.term != term) {
            return;
        }

        let place = Place::new(node, &event.head);
        let Some(log) = cluster.log(node) else {
            self.gaps.add(format!(
                "{}, incarnation {}, event {}: its log is unknown",
                event.head.node, place.incarnation, place.seq
            ));
            return;
        };

        let changed = match &event.kind {
            TraceKind::Append(append) => first_changed(append, log, cluster),
            _ => (from_idx <= log.last()).then_some(from_idx),
        };
        let Some(idx) = changed else { return };

        let (rule, to_entry, to_log) = match &event.kind {
            TraceKind::Trunc(_) => (Rule::Truncation, "removes", "truncates"),
            _ => (Rule::Overwrite, "overwrites", "overwrites"),
        };
        self.violations.offer(rule, term, place, || {
            let (leader, last) = (&event.head.node, log.last());
            let why = format!(
                "{leader} {to_entry} index {idx} of its log while it leads term {term}; its last \
                 index was {last}"
            );
            let what = format!("{to_log} its log from index {idx} on");
            let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
            Violation::new(why, events, Focus::idx(idx).and_term(term))
        });
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { gaps, .. } = all;
        let mut gaps = gaps.clone();
        gaps.extend(&self.gaps);
        Judgement::of([&self.violations], gaps)
    }
}

/// The first index of the log that the append changes.
fn first_changed(append: &Append, log: &NodeLog, cluster: &Cluster) -> Option<u64> {
    let last = log.last();
    for Entry(idx, term, _, ch) in append.ents.iter().take_while(|entry| entry.0 <= last) {
        // Compacted entries cannot be compared.
        let held = cluster.table.get(log.at(*idx)?)?;
        if (held.term, held.ch) != (*term, *ch) {
            return Some(*idx);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::LeaderAppendOnly, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, LeaderAppendOnly)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    fn leading() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1).append(1, 1, &[1, 1, 1]);
        nodes
    }

    #[test]
    fn a_leader_that_appends_is_valid() {
        let mut nodes = leading();
        assert_eq!(judge(nodes.append(1, 1, &[1])), Outcome::Valid);
    }

    #[test]
    fn a_leader_that_removes_or_overwrites_is_a_violation() {
        let mut nodes = leading();
        assert_eq!(
            why(nodes.trunc(1, 1, 3)),
            "n1 removes index 3 of its log while it leads term 1; its last index was 3"
        );
        let mut nodes = leading();
        nodes.payload(7).overwrite(1, 1, 2, &[1, 1]);
        assert!(why(&nodes).contains("n1 overwrites index 2"));
    }

    #[test]
    fn near_misses_are_valid() {
        // The leader appends some or all of its existing entries again.
        let mut nodes = leading();
        assert_eq!(judge(nodes.overwrite(1, 1, 2, &[1, 1])), Outcome::Valid);
        assert_eq!(judge(nodes.overwrite(1, 1, 2, &[1])), Outcome::Valid);
        // Nothing is removed.
        let mut nodes = leading();
        assert_eq!(judge(nodes.trunc(1, 1, 4)), Outcome::Valid);
        // The node has stepped down, changed its term, or restarted.
        let mut nodes = leading();
        assert_eq!(judge(nodes.step(1, 1, "follower").trunc(1, 1, 2)), Outcome::Valid);
        let mut nodes = leading();
        assert_eq!(judge(nodes.trunc(1, 2, 2)), Outcome::Valid);
        let mut nodes = leading();
        assert_eq!(judge(nodes.restart(1).trunc(1, 1, 2)), Outcome::Valid);
    }

    #[test]
    fn the_role_is_unknown_after_a_gap() {
        let mut nodes = leading();
        nodes.skip_seq(1).trunc(1, 1, 2);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
