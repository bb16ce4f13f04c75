//! Log Matching: two logs with an entry of the same index and term are identical up to that entry.
//!
//! Source: Figure 3 and section 5.3 of the Raft paper.
//!
//! Checked: every entry in an `append` or in the tail of a `start`. Entries with the same index and
//! term must have the same chain hash and the same parent, even if no two logs held them at the
//! same time. Entries that were only applied are left to State Machine Safety. After a gap or a
//! contradiction, a node's log is unknown until its next `start`.
//!
//! Allowed: an entry is treated as if it never existed if only one node held it, and that node lost
//! it in a crash before it was durable. A sole voter can thus become leader before it has persisted
//! the term, crash, and lead the same term again with different entries. A trace that is read later
//! may reveal another holder, so a conflict is judged only at the end, or just before its entries
//! are evicted.
//!
//! Cost: the entry table detects mismatches when it interns an entry. This check stores only the
//! conflicts.

mod sightings;
pub(super) mod suffixes;

use std::collections::BTreeMap;

use crate::invariants::input::gaps::Gaps;
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness, list};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{Cluster, Emitted, Update};
use crate::invariants::state::entry_table::{EntryInfo, EntryRef, Mismatch};
use crate::invariants::state::leader_order::ENTRIES_HAVE_NO_LEADER;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct LogMatching {
    violations: Violations,
    /// Different prefixes that end in two entries of one term, which are a conflict themselves.
    after_conflicts: Violations,
    /// Keyed by the conflicting entry, the slot of the earlier entry with the same index and term,
    /// and the node that holds the conflicting entry.
    conflicts: BTreeMap<(EntryRef, u16, NodeIndex), Conflict>,
    sightings: sightings::Sightings,
    gaps: Gaps,
}

/// The first event that showed one of two conflicting entries in a node's log.
#[derive(Debug)]
struct Conflict {
    place: Place,
    /// The node's term.
    term: u64,
    /// The node had held the other entry before.
    is_rewrite: bool,
}

impl Monitor for LogMatching {
    const INVARIANT: Invariant = Invariant::LogMatching;

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![("`append`", emitted.append)]
    }

    fn after(&mut self, traced: Traced<'_>, update: &Update) {
        let Traced { node, event, cluster } = traced;
        let (place, term) = (Place::new(node, &event.head), event.head.term);
        for &(entry, mismatch) in &update.mismatches {
            if let Mismatch::After(slot) = mismatch {
                let before = EntryRef { idx: entry.idx.saturating_sub(1), slot };
                let own_term = cluster.table.get(before).map(|it| it.term);
                let rivals =
                    cluster.table.at(before.idx).filter(|(_, it)| Some(it.term) == own_term);
                let violations = if rivals.count() > 1 {
                    &mut self.after_conflicts
                } else {
                    &mut self.violations
                };

                let make = || violation(place, term, entry, mismatch, cluster);
                violations.offer(Rule::DifferentPrefix, before.idx, place, make);
            } else if self.conflicts.len() >= RECORDS_MAX {
                self.gaps.add_limit("too many conflicting entries to keep in memory".to_owned());
            } else if let Some(own) = cluster.table.get(entry) {
                let earlier = cluster.table.at(entry.idx).take(entry.slot.into());
                for (slot, other) in
                    earlier.filter(|(_, it)| it.term == own.term && it.holders != 0)
                {
                    let is_rewrite = other.holders & (1 << node) != 0;
                    let conflict = Conflict { place, term, is_rewrite };
                    self.conflicts.entry((entry, slot, node)).or_insert(conflict);
                }
            }
        }
    }

    fn forget_below(&mut self, floor: u64, AllTraces { cluster, .. }: AllTraces<'_>) {
        if let Some(last) = floor.checked_sub(1) {
            self.judge_conflicts(last, cluster);
        }
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        self.sightings.push(observed, coverage);
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Judgement {
        self.sightings.judge(all.cluster, &mut self.violations);
        self.finish(all)
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, gaps, .. } = all;
        if cluster.has_several_leaders {
            return Judgement::skipped(ENTRIES_HAVE_NO_LEADER);
        }
        self.judge_conflicts(u64::MAX, cluster);
        let mut gaps = gaps.clone();
        gaps.extend(&self.gaps);

        // Such a prefix only repeats its conflict, unless it is the first evidence.
        let mut found = self.violations.firsts(&mut gaps);
        if found.is_empty() || self.after_conflicts.onset() <= self.violations.onset() {
            found.splice(..0, self.after_conflicts.firsts(&mut gaps));
        }
        Judgement::new(found, gaps)
    }
}

impl LogMatching {
    /// Judges the conflicts up to index `last`.
    fn judge_conflicts(&mut self, last: u64, cluster: &Cluster) {
        let is_undone = |entry| cluster.table.get(entry).is_some_and(EntryInfo::is_undone);
        while let Some(first) = self.conflicts.first_entry().filter(|it| it.key().0.idx <= last) {
            let ((entry, slot, _), Conflict { place, term, is_rewrite }) = first.remove_entry();
            let other = EntryRef { slot, ..entry };
            // A node that replaces its own entry violates Log Matching, even if a crash later
            // undoes the replacement.
            if !is_undone(other) && (is_rewrite || !is_undone(entry)) {
                let make = || violation(place, term, entry, Mismatch::Differs(other), cluster);
                self.violations.offer(Rule::DifferentEntries, entry.idx, place, make);
            }
        }
    }
}

fn two_entries(idx: u64, term: u64, mut holders: Vec<String>) -> String {
    let count = holders.len();
    holders.dedup();
    let place = match &holders[..] {
        [node] if count > 1 => format!("the log of {node}, one after the other"),
        _ => format!("the logs of {}", list(holders)),
    };
    format!("index {idx} of term {term} has two different entries, in {place}")
}

fn violation(
    place: Place,
    node_term: u64,
    entry: EntryRef,
    mismatch: Mismatch,
    cluster: &Cluster,
) -> Violation {
    let names = &cluster.names;
    let (idx, node) = (entry.idx, names.name(place.node()));
    let describe = |entry: EntryRef| {
        cluster.table.get(entry).map_or(format!("another entry at index {}", entry.idx), |known| {
            format!("index {} of term {} with chain hash {}", entry.idx, known.term, known.ch)
        })
    };

    let own = format!("its log holds {}", describe(entry));
    let mut events = vec![Witness::new(names, place, Some(node_term), own)];
    let mut holder = |entry: EntryRef| {
        let logged = cluster.table.get(entry).and_then(|entry| entry.logged)?;
        let what = format!("its log holds {}", describe(entry));
        events.push(Witness::new(names, logged, None, what));
        Some(names.name(logged.node()))
    };

    let term = cluster.table.get(entry).map_or(0, |entry| entry.term);
    let why = match mismatch {
        Mismatch::Differs(other) => {
            let who = holder(other).into_iter().chain([node]);
            two_entries(idx, term, who.map(|it| it.to_string()).collect())
        }
        Mismatch::After(slot) => {
            let before = EntryRef { idx: idx.saturating_sub(1), slot };
            let others = cluster.table.at(before.idx).map(|(slot, _)| slot);
            let others: Vec<u16> = others.filter(|other| *other != slot).take(4).collect();
            let term_of = |entry| cluster.table.get(entry).map(|it| it.term);
            let own =
                term_of(before).map_or("an entry".to_owned(), |it| format!("one of term {it}"));

            let mut rivals = Vec::new();
            for rival in others.into_iter().map(|slot| EntryRef { slot, ..before }) {
                if let (Some(holder), Some(term)) = (holder(rival), term_of(rival)) {
                    rivals.push(format!("{holder} held another of term {term}"));
                }
            }
            let rivals =
                if rivals.is_empty() { "another log differs".to_owned() } else { list(rivals) };
            format!(
                "{node} holds the entry at index {idx} of term {term} after {own}, where {rivals}. Logs \
                 that share an entry must share all earlier ones, or their nodes can apply different \
                 entries"
            )
        }
    };

    Violation::new(why, events, Focus::idx(idx).and_term(term))
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::LogMatching, Outcome};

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
        assert!(why(&nodes).contains("an entry of term 1 at index 2, after one of term 2"));
    }

    #[test]
    fn near_misses_are_valid() {
        let mut nodes = valid();
        // The end of a log is replaced by entries of another term; then it is restored.
        nodes.trunc(3, 3, 1).append(3, 3, &[1, 1]).restart(3);
        nodes.payload(4).append(2, 4, &[4]).restart(2);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // An entry that is applied but appears in no log is not checked.
        assert_eq!(judge(nodes.apply(1, 1, 77)), Outcome::Valid);
    }

    /// n1 leads term 1, and appends index 2 without syncing it.
    fn unsynced() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1).append(1, 1, &[1]).synced(1, 1).append(1, 1, &[1]);
        nodes
    }

    /// n1 loses index 2 in a crash, and appends another entry of the same term there.
    fn reuse(nodes: &mut Nodes, payload: u64) -> &mut Nodes {
        nodes.lose(1, 2).restart(1).payload(payload).append(1, 1, &[1])
    }

    #[test]
    fn an_entry_that_its_only_holder_lost_unsynced_never_existed() {
        assert_eq!(judge(reuse(&mut unsynced(), 5)), Outcome::Valid);
        assert_eq!(judge(reuse(reuse(&mut unsynced(), 5), 6).synced(1, 1)), Outcome::Valid);
        // The second entry is replicated.
        let mut nodes = unsynced();
        nodes.append(2, 1, &[1]);
        assert_eq!(judge(reuse(&mut nodes, 5).append(2, 1, &[1])), Outcome::Valid);
        // The first entry survives a kill, but not the power loss after it.
        let mut nodes = unsynced();
        assert_eq!(judge(reuse(reuse(&mut nodes, 0), 5)), Outcome::Valid);
    }

    #[test]
    fn a_lost_entry_that_was_received_or_durable_must_not_be_replaced() {
        let violates = |nodes: &Nodes| assert!(why(nodes).starts_with("index 2 of term 1 has two"));
        violates(reuse(unsynced().append(2, 1, &[1, 1]), 5));
        violates(reuse(unsynced().synced(1, 1), 5));
        // The follower that received the entry also loses it.
        violates(reuse(unsynced().append(2, 1, &[1, 1]).lose(2, 1).restart(2), 5));
        // The replacement entry is also lost in a crash.
        violates(reuse(unsynced().append(2, 1, &[1, 1]), 5).lose(1, 2).restart(1));
        // A crash undid the first entry, but the second was synced before it was replaced.
        let mut nodes = unsynced();
        violates(reuse(reuse(&mut nodes, 5).synced(1, 1), 6));
        // The entry is overwritten first, and the crash comes only afterwards.
        violates(unsynced().payload(5).overwrite(1, 1, 2, &[1]).lose(1, 2).restart(1));
        // The entry is recovered after a kill, and then overwritten.
        violates(reuse(&mut unsynced(), 0).payload(5).overwrite(1, 1, 2, &[1]));
    }

    #[test]
    fn appends_after_a_gap_are_not_compared() {
        let mut nodes = valid();
        nodes.skip_seq(2).payload(3).append(2, 1, &[1]).append(1, 1, &[1]);
        nodes.payload(8).overwrite(2, 1, 2, &[1]);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
