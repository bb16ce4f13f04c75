//! Log Matching: two logs with an entry of the same index and term are identical up to that entry.
//!
//! Source: Figure 3 and section 5.3 of the Raft paper.
//!
//! Checked: every entry in an `append` or in the tail of a `start`. Entries with the same index and
//! term must have the same chain hash and the same parent, even if no two logs held them at the
//! same time. Entries that were only applied are left to State Machine Safety. After a gap or a
//! contradiction, a node's log is unknown until its next `start`.
//!
//! Cost: none beyond the entry table, which detects mismatches when it interns an entry.

mod sightings;

use protocol::trace::TraceEvent;

use super::cluster::{Cluster, Emitted, Update};
use super::coverage::Coverage;
use super::entry_table::{EntryRef, Mismatch};
use super::finding::{Focus, Invariant, Outcome, Violations, Witness, list};
use super::leader_order::ENTRIES_HAVE_NO_LEADER;
use super::place::Place;
use super::rule::{AllTraces, ObservedFact, Rule, Traced};

#[derive(Debug, Default)]
pub(super) struct LogMatching {
    violations: Violations,
    sightings: sightings::Sightings,
}

impl Rule for LogMatching {
    const INVARIANT: Invariant = Invariant::LogMatching;
    const EVENTS: &'static [&'static str] = &[];

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![("`append`", emitted.append)]
    }

    fn after(&mut self, traced: Traced<'_>, update: &Update) {
        let Traced { node, event, cluster } = traced;
        for &(entry, mismatch) in &update.mismatches {
            let place = Place::new(node, &event.head);
            if is_undone(place, mismatch, cluster) {
                continue;
            }
            let at = match mismatch {
                Mismatch::Differs(_) => entry.idx,
                Mismatch::After(_) => entry.idx.saturating_sub(1),
            };
            self.violations.offer(at, place, || violation(place, event, entry, mismatch, cluster));
        }
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        self.sightings.push(observed, coverage);
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Outcome {
        self.sightings.judge(all.cluster, &mut self.violations);
        self.finish(all)
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Outcome {
        let AllTraces { cluster, gaps, .. } = all;
        if cluster.has_several_leaders {
            return Outcome::Skipped { why: ENTRIES_HAVE_NO_LEADER.to_string() };
        }
        self.violations.outcome(gaps)
    }
}

/// Whether a crash explains the mismatch: a sole voter can become leader before it has persisted
/// the term, crash, and lead the same term again with different entries.
fn is_undone(place: Place, mismatch: Mismatch, cluster: &Cluster) -> bool {
    let Mismatch::Differs(other) = mismatch else { return false };
    let Some(other) = cluster.table.get(other).filter(|it| it.stored == 0) else { return false };
    let voters = cluster.configs.in_force(other.config).map(|it| it.all());
    ["leader", "append"].iter().any(|event| cluster.supply.is_early(event))
        && other.logged.is_some_and(|logged| {
            (cluster.names.len() == 1 || voters == Some(1 << logged.node()))
                && (logged.node, logged.incarnation) != (place.node, place.incarnation)
        })
}

fn two_entries(idx: u64, term: u64, holders: &str) -> String {
    format!("index {idx} of term {term} has two different entries, in the logs of {holders}")
}

fn violation(
    place: Place,
    event: &TraceEvent,
    entry: EntryRef,
    mismatch: Mismatch,
    cluster: &Cluster,
) -> Outcome {
    let names = &cluster.names;
    let (idx, node) = (entry.idx, &event.head.node);
    let describe = |entry: EntryRef| {
        cluster.table.get(entry).map_or(format!("another entry at index {}", entry.idx), |known| {
            format!("index {} of term {} with chain hash {}", entry.idx, known.term, known.ch)
        })
    };
    let own = format!("its log holds {}", describe(entry));
    let mut events = vec![Witness::new(names, place, Some(event.head.term), own)];
    let mut holder = |entry: EntryRef| {
        let logged = cluster.table.get(entry).and_then(|entry| entry.logged)?;
        let what = format!("its log holds {}", describe(entry));
        events.push(Witness::new(names, logged, None, what));
        Some(names.name(logged.node()))
    };
    let term = cluster.table.get(entry).map_or(0, |entry| entry.term);
    let why = match mismatch {
        Mismatch::Differs(other) => {
            let who: Vec<_> = holder(other).into_iter().chain([node]).collect();
            two_entries(idx, term, &list(who))
        }
        Mismatch::After(slot) => {
            let before = EntryRef { idx: idx.saturating_sub(1), slot };
            let others = cluster.table.at(before.idx).map(|(slot, _)| slot);
            let others: Vec<u16> = others.filter(|other| *other != slot).take(4).collect();
            for slot in others {
                holder(EntryRef { slot, ..before });
            }
            format!(
                "the log of {node} and another agree on index {idx} of term {term}, but not on \
                 the previous index, where {node} holds {}",
                describe(before)
            )
        }
    };
    Outcome::Violation { why, events, focus: Focus::idx(idx).and_term(term) }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::LogMatching, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, LogMatching)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    fn valid() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1).append(1, 1, &[1, 1]).append(2, 1, &[1, 1]);
        nodes.leader(3, 2).append(3, 2, &[2]);
        nodes
    }

    #[test]
    fn equal_logs_match_and_so_do_different_terms() {
        assert_eq!(judge(&valid()), Outcome::Valid);
    }

    #[test]
    fn one_index_and_term_with_two_hashes_is_a_violation() {
        let mut nodes = valid();
        nodes.payload(5).append(2, 2, &[2]).overwrite(3, 2, 2, &[2, 2]).append(1, 2, &[2]);
        assert_eq!(
            why(&nodes),
            "index 3 of term 2 has two different entries, in the logs of n1 and n3"
        );
    }

    #[test]
    fn an_equal_entry_with_a_different_parent_is_a_violation() {
        let mut nodes = valid();
        // n3 holds index 1 of term 2, and claims the hash of n1's index 2 of term 1.
        let ch = nodes.nodes[0].log[1].1;
        nodes.append_raw(3, 2, 2, 1, ch);
        assert!(why(&nodes).contains("agree on index 2 of term 1, but not on the previous index"));
    }

    #[test]
    fn near_misses_are_valid() {
        let mut nodes = valid();
        // The end of a log is replaced by entries of another term; then it is restored.
        nodes.trunc(3, 3, 1).append(3, 3, &[1, 1]).restart(3);
        nodes.payload(4).append(2, 4, &[4]).restart(2);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // Applied, but shown in no log.
        assert_eq!(judge(nodes.apply(1, 1, 77)), Outcome::Valid);
    }

    #[test]
    fn appends_after_a_gap_are_not_compared() {
        let mut nodes = valid();
        nodes.skip_seq(2).payload(3).append(2, 1, &[1]).append(1, 1, &[1]);
        nodes.payload(8).overwrite(2, 1, 2, &[1]);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }
}
