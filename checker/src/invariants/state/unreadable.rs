//! Events of a known kind whose fields could not be parsed.
//!
//! Readers pass them on as [`TraceKind::Other`], with the kind and the error (see
//! [`TraceEvent::parse_head`]). Only the invariants that read this kind become unknown.

use protocol::trace::{TraceEvent, TraceKind};

use crate::invariants::input::gaps::{TracingFault, describe_place};
use crate::invariants::outcome::finding::Outcome;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::state::cluster::Cluster;

/// Maximum number of reported events, except that each kind is reported at least once.
const NAMED_MAX: usize = 8;

/// The standard event kinds.
const KINDS: [&str; 13] = [
    "start", "hard", "vote", "leader", "step", "append", "trunc", "synced", "commit", "apply",
    "snap", "cfg", "read",
];

/// The kinds from which a log is replayed.
const OF_LOGS: [&str; 6] = ["start", "append", "trunc", "synced", "snap", "cfg"];

#[derive(Debug, Default)]
pub(crate) struct Unreadable(Vec<(&'static str, String)>);

impl Unreadable {
    /// Returns whether the event is unreadable, and if so invalidates the state that it may affect.
    pub fn push(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &mut Cluster) -> bool {
        let TraceKind::Other(text) = &event.kind else { return false };
        let Some((name, problem)) = text.split_once(": ") else { return false };
        let Some(kind) = KINDS.iter().find(|kind| **kind == name) else { return false };
        let at = describe_place(Place::new(node, &event.head), &cluster.names);
        let fault = format!("{at} is a `{kind}` that {}{problem}", TracingFault::UNREADABLE);
        match *kind {
            _ if OF_LOGS.contains(kind) => {
                cluster.contradictions.add_fault(&fault);
                cluster.invalidate(node);
            }
            "hard" => cluster.node(node).hard = None,
            "leader" | "step" => cluster.node(node).leading = None,
            // Suspends the checks against the commit index until the next `start`.
            "commit" => cluster.node(node).commit = u64::MAX,
            "apply" => cluster.node(node).applied = None,
            _ => {}
        }
        if self.0.len() < NAMED_MAX || self.0.iter().all(|(known, _)| known != kind) {
            self.0.push((kind, format!("{}{fault}", TracingFault::PREFIX)));
        }
        true
    }

    /// Whether one of the `used` kinds of event, or one that changes a log, was unreadable.
    pub fn affects(&self, used: &[&str]) -> bool {
        self.0.iter().any(|(kind, _)| OF_LOGS.contains(kind) || used.contains(kind))
    }

    /// Makes a valid outcome unknown if one of the `used` kinds of event was unreadable.
    pub fn downgrade(&self, used: &[&str], outcome: Outcome) -> Outcome {
        let faults = self.0.iter().filter(|(kind, _)| used.contains(kind)).map(|(_, fault)| fault);
        let mut faults: Vec<String> = faults.cloned().collect();
        match outcome {
            Outcome::Valid if !faults.is_empty() => Outcome::Unknown { gaps: faults },
            Outcome::Unknown { gaps } => {
                faults.extend(gaps);
                Outcome::Unknown { gaps: faults }
            }
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::invariants::rules::Monitors;
    use crate::invariants::tests::correct_runs::{correct_run, judge_streams};
    use crate::invariants::tests::testing::{
        Nodes, cases, concatenated, is_violation, judge, picks,
    };
    use crate::invariants::tests::trace_dialects::kind_name;
    use crate::invariants::{Invariant, TraceItem};

    fn damage(event: &mut TraceEvent) {
        event.kind = TraceKind::Other(format!("{}: a text, not a number", kind_name(&event.kind)));
    }

    #[test]
    fn only_invariants_that_read_the_event_become_unknown() {
        let mut nodes = Nodes::new(1);
        nodes.start_all().hard(1, 1, Some(1)).vote(1, 1, 1, true).leader(1, 1).append(1, 1, &[1]);
        nodes.synced(1, 1).commit(1, 1, 1, &[(1, 1)]).apply_own(1, 1).read(1, "index", 1, &[1]);
        let with_damage = |ev: &str| {
            let mut items = concatenated(&nodes);
            for item in &mut items {
                let TraceItem::Event(event) = item else { panic!() };
                if kind_name(&event.kind) == ev {
                    damage(event);
                }
            }
            let outcomes = Invariant::ALL.into_iter().zip(judge(items, 1));
            let is_open = |(_, outcome): &(_, Outcome)| match outcome {
                Outcome::Unknown { gaps } => {
                    gaps[0].starts_with("tracing fault: n1 (incarnation 0")
                }
                _ => false,
            };
            outcomes.filter(is_open).map(|(invariant, _)| invariant.name()).collect::<Vec<_>>()
        };
        for ev in ["read", "vote"] {
            let look_at_it =
                Invariant::ALL.into_iter().filter(|one| Monitors::events(*one).contains(&ev));
            let names: Vec<&str> = look_at_it.map(Invariant::name).collect();
            assert!(!names.is_empty());
            assert_eq!(with_damage(ev), names);
        }
        assert!(with_damage("synced").contains(&"leader-completeness"));
        assert!(!with_damage("synced").contains(&"election-safety"));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(cases(200)))]

        #[test]
        fn an_unreadable_event_causes_no_violation(
            raft in correct_run(),
            picks in picks(),
            node in any::<prop::sample::Index>(),
            at in any::<prop::sample::Index>(),
        ) {
            let mut streams = raft.items();
            let node = node.index(streams.len());
            let at = at.index(streams[node].len());
            let TraceItem::Event(event) = &mut streams[node][at] else { return Ok(()) };
            damage(event);
            for outcome in judge_streams(&streams, &picks, u64::MAX) {
                prop_assert!(!is_violation(&outcome), "{outcome:?}");
            }
        }
    }
}
