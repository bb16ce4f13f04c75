//! State Machine Safety: no two nodes apply different entries at one index.
//!
//! Source: Figure 3 and section 5.4.3 of the Raft paper.
//!
//! Checked: all applies of an index have the same chain hash. An incarnation also applies indexes
//! in order and without holes, from `start.applied` or from the snapshot that it restored. A
//! skipped index is a hole only if the node's log has a command there, or if some node applies that
//! entry: some systems do not pass no-ops and configuration changes to the state machine.
//!
//! Allowed: a restart may resume at any index that its `start` reports, and apply entries again.
//! After a gap, any index may follow. After installing a snapshot, the node continues from the
//! snapshot or its applied index, whichever is higher. Applying an evicted index makes the outcome
//! unknown. Snapshot Matching checks the snapshots themselves.
//!
//! State lines: all committed entries are compared, and the one at each printed `applied`.
//!
//! Cost: O(1) per `apply`. Besides the entry table, only skipped indexes and conflicts are stored.

mod commits;

use std::collections::BTreeMap;

use protocol::trace::{Apply, ChainHash, Head, TraceKind};

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::limits::{NODES_MAX, RECORDS_MAX};
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::with_restart;
use crate::invariants::outcome::finding::{Focus, Witness, list};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violation;
use crate::invariants::place::{Names, NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{AppliedIndex, Cluster, SKIPPED_MAX, Update};
use crate::invariants::state::entry_table::{EntryRef, InternError};
use crate::invariants::state::node_state::{Applied, Unmarked};
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct StateMachineSafety {
    /// By index, the applies that disagree on the entry.
    conflicts: BTreeMap<u64, Vec<Applied>>,
    /// By rule, the first apply that is out of sequence.
    out_of_order: BTreeMap<Rule, OutOfOrder>,
    /// By node and incarnation, the highest applied index from which it went back.
    rewound_from: BTreeMap<(NodeIndex, u32), u64>,
    /// For each index, the nodes that skipped it. Entries that are known to be commands are not
    /// recorded here.
    skipped: BTreeMap<u64, Vec<Skip>>,
    skipped_count: usize,
    next: Vec<NextIndex>,
    contradictions: Gaps,
    /// The highest index that was applied after its eviction.
    evicted: u64,
    commits: commits::Commits,
}

/// The expected index, the actual index, and the event.
type OutOfOrder = (NextIndex, u64, Applied);

/// An index that a node did not apply.
#[derive(Debug)]
struct Skip {
    node: NodeIndex,
    /// The entry at that index in the node's log, if known.
    entry: Option<EntryRef>,
    jump: OutOfOrder,
}

/// The indexes that a node may apply next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NextIndex {
    /// The applied index is unknown.
    #[default]
    Any,
    /// The successor of either index. They differ if `start` has a snapshot beyond `applied`, which
    /// the state machine may or may not have restored.
    After(u64, u64),
}

impl NextIndex {
    /// The highest index that is known to be applied.
    fn last(self) -> u64 {
        match self {
            NextIndex::After(_, last) => last,
            NextIndex::Any => 0,
        }
    }

    fn allows(self, idx: u64) -> bool {
        match self {
            NextIndex::Any => true,
            NextIndex::After(a, b) => [a, b].iter().any(|last| last.checked_add(1) == Some(idx)),
        }
    }

    /// The first index that applying `idx` skips; `None` if `idx` is not ahead.
    fn first_skipped(self, idx: u64) -> Option<u64> {
        let NextIndex::After(a, b) = self else { return None };
        [b, a].into_iter().find(|last| *last < idx).map(|last| last + 1)
    }
}

impl Monitor for StateMachineSafety {
    const INVARIANT: Invariant = Invariant::StateMachineSafety;
    const EVENTS: &'static [&'static str] = &["start", "append", "apply", "snap"];
    const NEEDS_LOGS: bool = false;

    fn before(&mut self, Traced { node, event, cluster }: Traced<'_>) {
        // After a gap or an unreadable event, any index may follow.
        if cluster.nodes.get(node).is_none_or(|it| it.applied.is_none()) {
            self.set_next(node, NextIndex::Any);
        }

        match &event.kind {
            TraceKind::Start(start) if start.applied > start.last.max(start.snap_idx) => {
                self.contradictions.add(format!(
                    "{}, incarnation {}: `start` has the applied index {}, beyond its log and \
                     snapshot",
                    event.head.node, event.head.inc, start.applied
                ));
                self.set_next(node, NextIndex::Any);
            }
            TraceKind::Start(start) => {
                self.set_next(
                    node,
                    NextIndex::After(start.applied, start.snap_idx.max(start.applied)),
                );
            }
            TraceKind::Snap(snap) if snap.op == "install" => {
                // Installing a snapshot below the applied index does not move that index back.
                let next = match self.next.get(node) {
                    Some(&NextIndex::After(a, b)) => {
                        NextIndex::After(a.max(snap.idx), b.max(snap.idx))
                    }
                    _ => NextIndex::Any,
                };
                self.set_next(node, next);
            }
            TraceKind::Apply(apply) => self.apply(node, &event.head, apply, cluster),
            _ => {}
        }
    }

    fn after(&mut self, _: Traced<'_>, update: &Update) {
        for &(idx, unmarked) in &update.unmarked {
            match unmarked {
                Unmarked::Differs { earlier, applied } => {
                    let conflicts = self.conflicts.entry(idx).or_insert_with(|| vec![earlier]);
                    if conflicts.len() < NODES_MAX {
                        conflicts.push(applied);
                    }
                }
                Unmarked::NotInterned(InternError::Evicted) => self.evicted = self.evicted.max(idx),
                Unmarked::NotInterned(InternError::TooMany) => {
                    self.contradictions.add(format!("too many different entries at index {idx}"));
                }
            }
        }
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        self.commits.push(observed, coverage);
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Judgement {
        Judgement::new(Vec::from_iter(self.commits.judge(all.cluster)), all.gaps.clone())
    }

    fn forget_below(&mut self, floor: u64, all: AllTraces<'_>) {
        self.settle(floor, all.cluster);
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        self.settle(u64::MAX, cluster);

        // The histories diverge at the lowest index; later conflicts are consequences.
        let conflict = self.conflicts.first_key_value();
        let mut found = Vec::from_iter(conflict.map(|(&idx, all)| two_entries(idx, all, cluster)));
        let mut jumps = Vec::from_iter(&self.out_of_order);
        jumps.sort_by_key(|(_, jump)| onset(jump));
        for (&rule, &jump) in jumps {
            found.push(out_of_order(jump, &cluster.names).of(rule));
        }

        let mut gaps = gaps.clone();
        gaps.extend(&self.contradictions);
        if cluster.compares_commits() {
            gaps.extend(&cluster.contradictions);
            let has_commits = cluster.emitted.commit && cluster.emitted.append;
            if found.is_empty() && gaps.count() == 0 && !has_commits {
                return Judgement::skipped("no committed entry was observed");
            }
        } else if !cluster.emitted.apply {
            gaps.add("no `apply` event was traced".to_string());
        }
        if self.evicted > 0 {
            gaps.add_limit(format!(
                "indexes up to {} were applied after their eviction from memory",
                self.evicted
            ));
        }
        Judgement::new(found, gaps)
    }
}

impl StateMachineSafety {
    fn set_next(&mut self, node: NodeIndex, next: NextIndex) {
        if self.next.len() <= node {
            self.next.resize(NODES_MAX, NextIndex::Any);
        }
        self.next[node] = next;
    }

    fn apply(&mut self, node: NodeIndex, head: &Head, apply: &Apply, cluster: &Cluster) {
        let place = Place::new(node, head);
        let at = || describe_place(place, &cluster.names);
        let fault = match cluster.which_applied(node, apply) {
            _ if apply.ch == ChainHash::UNSAID => {
                Some((None, format!("{} gives no chain hash for index {}", at(), apply.idx)))
            }
            AppliedIndex::Named(_) => None,
            AppliedIndex::Misnamed(idx) => Some((
                Some(idx),
                format!(
                    "{} applies index {}, with the chain hash that its log has at index {idx}",
                    at(),
                    apply.idx
                ),
            )),
            AppliedIndex::BeyondLog(last) => Some((
                None,
                format!("{} applies index {}, but its log ends at {last}", at(), apply.idx),
            )),
        };
        if let Some((idx, fault)) = fault {
            self.contradictions.add_fault(&fault);
            self.set_next(node, idx.map_or(NextIndex::Any, |idx| NextIndex::After(idx, idx)));
            return;
        }
        let (ch, entry_term) = (apply.ch, apply.entry_term);
        let applied = Applied { ch, entry_term, place, term: Some(head.term) };
        let next = self.next.get(node).filter(|_| !cluster.input.skips_states());
        let next = next.copied().unwrap_or_default();
        if !next.allows(apply.idx)
            && !self.resumes(place, next, apply.idx)
            && !self.may_skip(node, (next, apply.idx, applied), cluster)
        {
            self.report((next, apply.idx, applied));
        }
        self.set_next(node, NextIndex::After(apply.idx, apply.idx));
    }

    /// Whether a node that went back now skips only indexes that it had applied before.
    fn resumes(&self, place: Place, next: NextIndex, idx: u64) -> bool {
        let highest = self.rewound_from.get(&(place.node(), place.incarnation));
        idx > next.last() && highest.is_some_and(|highest| idx - 1 <= *highest)
    }

    fn report(&mut self, jump: OutOfOrder) {
        let (next, idx, Applied { place, .. }) = jump;
        let goes_back = idx <= next.last();
        if goes_back {
            let highest = self.rewound_from.entry((place.node(), place.incarnation)).or_default();
            *highest = next.last().max(*highest);
        }

        let rule = if goes_back { Rule::OutOfOrder } else { Rule::SkippedEntry };
        let first = self.out_of_order.entry(rule).or_insert(jump);
        *first = std::cmp::min_by_key(*first, jump, onset);
    }

    /// Whether the skipped entries may all be non-commands. If so, they are recorded, and `settle`
    /// checks that no other node applied them.
    fn may_skip(&mut self, node: NodeIndex, jump: OutOfOrder, cluster: &Cluster) -> bool {
        let (next, idx, _) = jump;
        let Some(first) = next.first_skipped(idx) else { return false };
        let log = cluster.log(node);
        let scanned_to = idx.min(first.saturating_add(SKIPPED_MAX));
        let entries = (first..scanned_to).map(|idx| (idx, log.and_then(|log| log.at(idx))));
        let entries: Vec<_> = entries.collect();
        let held = entries.iter().filter_map(|(_, entry)| cluster.table.get((*entry)?));
        if held.into_iter().any(|entry| entry.is_command) {
            return false;
        }
        self.skipped_count += entries.len();
        if scanned_to < idx || self.skipped_count > RECORDS_MAX {
            self.contradictions.add(format!(
                "{}: indexes {first} to {} were not traced as applied",
                cluster.names.name(node),
                idx - 1
            ));
            return true;
        }
        for (idx, entry) in entries {
            self.skipped.entry(idx).or_default().push(Skip { node, entry, jump });
        }
        true
    }

    /// Checks the skipped indexes below `floor`, before they are evicted.
    fn settle(&mut self, floor: u64, cluster: &Cluster) {
        let rest = self.skipped.split_off(&floor);
        for (idx, skipped) in std::mem::replace(&mut self.skipped, rest) {
            for Skip { node, entry, jump } in skipped {
                self.skipped_count -= 1;
                let matches = |slot: u16| entry.is_none_or(|entry| entry.slot == slot);
                let mut there = cluster.table.at(idx);
                if there.any(|(slot, it)| matches(slot) && it.applied.is_some()) {
                    self.report(jump);
                } else if entry.is_none() {
                    self.contradictions.add(format!(
                        "{}: index {idx} was not traced as applied, and its entry is unknown",
                        cluster.names.name(node)
                    ));
                }
            }
        }
    }
}

fn two_entries(idx: u64, conflicts: &[Applied], cluster: &Cluster) -> Violation {
    let (verb, participle) = match (cluster.compares_commits(), cluster.supply.has("apply")) {
        (false, _) => ("applies", "applied"),
        (true, false) => ("commits", "committed"),
        (true, true) => ("commits or applies", "committed"),
    };
    let mut events: Vec<(ChainHash, Witness)> = conflicts
        .iter()
        .map(|applied| (applied.ch, witness(verb, idx, *applied, &cluster.names)))
        .collect();
    events.sort_by(|a, b| a.1.cmp(&b.1));
    // Cite only one `apply` event for each conflicting entry.
    let mut shown: Vec<ChainHash> = Vec::new();
    events.retain(|(ch, _)| {
        let is_new = !shown.contains(ch);
        shown.push(*ch);
        is_new
    });
    let events: Vec<Witness> = events.into_iter().map(|(_, event)| event).collect();
    let who = match &events[..] {
        [one, two] if one.node != two.node && one.incarnation == 0 && two.incarnation == 0 => {
            format!("both {} and {}", one.node, two.node)
        }
        [one, two] if (&one.node, one.incarnation) == (&two.node, two.incarnation) => {
            format!("{}, one after the other", with_restart(&one.node, one.incarnation))
        }
        _ => list(events.iter().map(|it| match it.incarnation {
            0 => format!("{} (before any restart)", it.node),
            _ => with_restart(&it.node, it.incarnation),
        })),
    };
    let why = format!("index {idx} was {participle} with different entries by {who}");
    Violation::new(why, events, Focus::idx(idx)).of(Rule::DifferentApplied)
}

fn witness(verb: &str, idx: u64, applied: Applied, names: &Names) -> Witness {
    let what = format!(
        "{verb} index {idx}: the entry of term {} with chain hash {}",
        applied.entry_term, applied.ch
    );
    Witness::new(names, applied.place, applied.term, what)
}

fn onset((next, _, applied): &OutOfOrder) -> (Option<u64>, u64, Place) {
    (applied.term, next.last(), applied.place)
}

fn out_of_order((next, idx, applied): OutOfOrder, names: &Names) -> Violation {
    let (node, last) = (names.name(applied.place.node()), next.last());
    let how = if idx <= last { "applied again or out of order" } else { "applied after a hole" };
    let why = format!(
        "{} had applied everything up to index {last}; index {idx} is {how}",
        with_restart(node, applied.place.incarnation)
    );
    let events = vec![witness("applies", idx, applied, names)];
    Violation::new(why, events, Focus::idx(idx))
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::StateMachineSafety, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, StateMachineSafety)
    }

    fn valid() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.apply(1, 1, 7).apply(1, 2, 8).apply(2, 1, 7).apply(3, 1, 7).apply(3, 2, 8);
        nodes
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn equal_entries_in_order_are_valid() {
        assert_eq!(judge(&valid()), Outcome::Valid);
    }

    #[test]
    fn two_entries_at_an_index_are_named() {
        let mut nodes = valid();
        nodes.apply(2, 2, 9);
        assert_eq!(why(&nodes), "index 2 was applied with different entries by both n1 and n2");
    }

    #[test]
    fn incarnations_of_one_node_must_agree() {
        let mut nodes = valid();
        nodes.restart(1).apply(1, 1, 6);
        assert!(why(&nodes).contains("n1 (before any restart) and n1 (after restart 1)"));
    }

    #[test]
    fn holes_and_repetitions_are_violations() {
        let mut nodes = valid();
        nodes.apply(1, 4, 1);
        std::assert_matches!(
            judge(&nodes),
            Outcome::Unknown { .. },
            "the skipped entry is unknown"
        );
        assert!(
            why(nodes.apply(3, 3, 5)).contains("up to index 2; index 4 is applied after a hole")
        );
        let mut nodes = Nodes::new(1);
        nodes.start_all().append(1, 1, &[1, 1]).apply_own(1, 2);
        assert!(why(&nodes).contains("up to index 0; index 2 is applied after a hole"));
        let mut nodes = valid();
        nodes.apply(1, 2, 8);
        assert!(why(&nodes).contains("index 2 is applied again"));
    }

    #[test]
    fn near_misses_are_valid() {
        let mut nodes = valid();
        // A no-op does not reach the state machine.
        let mut quiet = Nodes::new(1);
        quiet.start_all().append_kind(1, 1, "noop").append(1, 1, &[1]).apply_own(1, 2);
        assert_eq!(judge(&quiet), Outcome::Valid);
        // Applying resumes at index 1, after `start.applied`, and after a snapshot.
        nodes.restart(1).apply(1, 1, 7).apply(1, 2, 8);
        nodes.restart_applied(2, 1).apply(2, 2, 8);
        nodes.install(3, 10).apply(3, 11, 4);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_gap_hides_a_hole_but_not_a_conflict() {
        let mut nodes = valid();
        nodes.skip_seq(1);
        nodes.apply(1, 9, 3);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        nodes.apply(2, 2, 9);
        std::assert_matches!(judge(&nodes), Outcome::Violation { .. });
    }
}
