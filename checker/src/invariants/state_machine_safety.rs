//! State Machine Safety: an index is applied with one entry, everywhere.
//!
//! Source: "In Search of an Understandable Consensus Algorithm" (extended version, 2014), Figure 3
//! and section 5.4.3. Entries are identified by their chain hash, which stands for an entry and
//! all before it. Within an incarnation, indexes are applied in order and without holes, beginning
//! after `start.applied` (or after the snapshot that the incarnation began with or installed).
//! A hole is one if the node's own log holds a command there, or if anybody applies what stands there:
//! some systems keep no-ops and changes of the configuration from the state machine.
//!
//! False alarms: a restart may begin again anywhere that its `start` says; after a gap the next
//! index is taken as it comes; an entry that is applied again after a restart, with the same hash,
//! is the same entry; after an install the state goes on from the snapshot, or from where it was if
//! that is further. What is applied below the snapshots of all nodes is compared with
//! nothing, and the outcome says so. Snapshots themselves are for Snapshot Matching.

mod commits;

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::{Apply, ChainHash, Head, TraceEvent, TraceKind};

use super::cluster::{AppliedIndex, Cluster, PASSED_OVER_MAX};
use super::coverage::Coverage;
use super::facts::Stated;
use super::finding::{Focus, Outcome, Witness, list};
use super::gaps::{Gaps, describe_place};
use super::grid::{EntryRef, Refused, Variant};
use super::place::{Names, NodeIndex, Place};
use super::{NODES_MAX, REMEMBERED_MAX};

/// An application of an entry.
#[derive(Clone, Copy, Debug)]
struct Applied {
    ch: ChainHash,
    entry_term: u64,
    place: Place,
    /// The node's term, where it is remembered.
    term: Option<u64>,
}

/// Names of the trace events that this invariant looks at.
pub(super) const EVENTS: &[&str] = &["start", "append", "apply", "snap"];

#[derive(Debug, Default)]
pub(super) struct StateMachineSafety {
    /// By index, applications of different entries.
    conflicts: BTreeMap<u64, Vec<Applied>>,
    /// By node, its first application out of order: the index that was due, and what came.
    out_of_order: BTreeMap<NodeIndex, OutOfOrder>,
    /// By index, the nodes that passed it over with something that may be no command.
    passed_over: BTreeMap<u64, Vec<PassedOver>>,
    passed_over_count: usize,
    due: Vec<Due>,
    contradictions: Gaps,
    /// Indexes that were applied when nothing was remembered of them any more.
    forgotten: u64,
    commits: commits::Commits,
}

type OutOfOrder = (Due, u64, Applied);

/// A node went on without applying an index.
#[derive(Debug)]
struct PassedOver {
    node: NodeIndex,
    /// Which entry its log holds there, if that is known.
    entry: Option<EntryRef>,
    how: OutOfOrder,
}

/// Which indexes a node may apply next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Due {
    /// Any: what it applied last is not known.
    #[default]
    Any,
    /// The one after this. Two where `start` names a snapshot beyond `applied`: a state machine
    /// may or may not have been brought up to it.
    After(u64, u64),
}

impl Due {
    fn allows(self, idx: u64) -> bool {
        match self {
            Due::Any => true,
            Due::After(a, b) => [a, b].iter().any(|last| last.checked_add(1) == Some(idx)),
        }
    }

    /// The first index that is passed over by going on with `idx`; `None` if that goes back.
    fn first_passed_over(self, idx: u64) -> Option<u64> {
        let Due::After(a, b) = self else { return None };
        [b, a].into_iter().find(|last| *last < idx).map(|last| last + 1)
    }
}

impl StateMachineSafety {
    /// What `node` applied last is not known any more.
    pub fn break_off(&mut self, node: NodeIndex) {
        self.set_due(node, Due::Any);
    }

    fn set_due(&mut self, node: NodeIndex, due: Due) {
        if self.due.len() <= node {
            self.due.resize(NODES_MAX, Due::Any);
        }
        self.due[node] = due;
    }

    /// Enters into the grid what is applied.
    pub fn push(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &mut Cluster) {
        match &event.kind {
            TraceKind::Start(start) if start.applied > start.last.max(start.snap_idx) => {
                self.contradictions.add(format!(
                    "{}, incarnation {}: `start` says that {} is applied, beyond its log and \
                     snapshot",
                    event.head.node, event.head.inc, start.applied
                ));
                self.set_due(node, Due::Any);
            }
            TraceKind::Start(start) => {
                self.set_due(node, Due::After(start.applied, start.snap_idx.max(start.applied)));
            }
            TraceKind::Snap(snap) if snap.op == "install" => {
                // A snapshot that is older than the state need not change it.
                let due = match self.due.get(node) {
                    Some(&Due::After(a, b)) => Due::After(a.max(snap.idx), b.max(snap.idx)),
                    _ => Due::Any,
                };
                self.set_due(node, due);
            }
            TraceKind::Apply(apply) => self.apply(node, &event.head, apply, cluster),
            TraceKind::Commit(commit) if !cluster.supply.has("apply") => {
                self.commit(node, &event.head, commit.idx, cluster)
            }
            _ => {}
        }
    }

    pub fn fact(&mut self, stated: Stated<'_>, coverage: &mut Coverage) {
        self.commits.push(stated, coverage);
    }

    pub fn finish_facts(&self, cluster: &Cluster, gaps: &Gaps) -> Outcome {
        self.commits.judge(cluster).unwrap_or_else(|| gaps.clone().into_outcome())
    }

    /// Where observers cannot see `apply`, committed entries stand in for applied ones.
    fn commit(&mut self, node: NodeIndex, head: &Head, idx: u64, cluster: &mut Cluster) {
        let Some(log) = cluster.log(node).filter(|log| idx <= log.last()) else { return };
        // A crash can undo what a sole voter commits before its fsync.
        let is_alone = cluster.names.len() == 1
            || cluster.in_force(node, idx).is_some_and(|it| it.is_quorum(1 << node));
        let last = if is_alone && cluster.supply.is_early("commit") {
            idx.min(log.durable_to())
        } else {
            idx
        };
        let (place, term) = (Place::new(node, head), Some(head.term));
        for idx in cluster.nodes[node].commit.max(log.base().idx).min(last)..=last {
            if let Some(entry) = cluster.log(node).and_then(|log| cluster.grid.get(log.at(idx)?)) {
                self.compare(
                    idx,
                    Applied { ch: entry.ch, entry_term: entry.term, place, term },
                    cluster,
                );
            }
        }
    }

    fn apply(&mut self, node: NodeIndex, head: &Head, apply: &Apply, cluster: &mut Cluster) {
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
            self.set_due(node, idx.map_or(Due::Any, |idx| Due::After(idx, idx)));
            return;
        }
        let (ch, entry_term) = (apply.ch, apply.entry_term);
        let applied = Applied { ch, entry_term, place, term: Some(head.term) };
        let due = self.due.get(node).copied().unwrap_or_default();
        if !due.allows(apply.idx) && !self.may_pass_over(node, (due, apply.idx, applied), cluster) {
            self.out_of_order.entry(node).or_insert((due, apply.idx, applied));
        }
        self.set_due(node, Due::After(apply.idx, apply.idx));
        self.compare(apply.idx, applied, cluster);
    }

    fn compare(&mut self, idx: u64, applied: Applied, cluster: &mut Cluster) {
        let Applied { ch, entry_term, place, .. } = applied;
        let earlier = |variant: &Variant| {
            let place = variant.applied.filter(|_| variant.ch != ch)?;
            Some(Applied { ch: variant.ch, entry_term: variant.term, place, term: None })
        };
        let others = cluster.grid.at(idx);
        if let Some(earlier) = others.filter_map(|(_, variant)| earlier(variant)).next() {
            let conflicts = self.conflicts.entry(idx).or_default();
            if conflicts.is_empty() {
                conflicts.push(earlier);
            }
            if conflicts.len() < NODES_MAX {
                conflicts.push(applied);
            }
            return;
        }
        match cluster.apply((idx, entry_term, ch), place) {
            Ok(_) => {}
            Err(Refused::Evicted) => self.forgotten = self.forgotten.max(idx),
            Err(Refused::TooMany) => self
                .contradictions
                .add(format!("too many different entries at index {idx} to remember")),
        }
    }

    /// Whether what a node did not apply may be no commands; that is then kept until it is known
    /// whether anybody else applies it.
    fn may_pass_over(&mut self, node: NodeIndex, how: OutOfOrder, cluster: &Cluster) -> bool {
        let (due, idx, _) = how;
        let Some(first) = due.first_passed_over(idx) else { return false };
        let log = cluster.log(node);
        let looked_at = idx.min(first.saturating_add(PASSED_OVER_MAX));
        let entries = (first..looked_at).map(|idx| (idx, log.and_then(|log| log.at(idx))));
        let entries: Vec<_> = entries.collect();
        let held = entries.iter().filter_map(|(_, entry)| cluster.grid.get((*entry)?));
        if held.into_iter().any(|entry| entry.is_command) {
            return false;
        }
        self.passed_over_count += entries.len();
        if looked_at < idx || self.passed_over_count > REMEMBERED_MAX {
            self.contradictions.add(format!(
                "{}: indexes {first} to {} were not traced as applied",
                cluster.names.name(node),
                idx - 1
            ));
            return true;
        }
        for (idx, entry) in entries {
            self.passed_over.entry(idx).or_default().push(PassedOver { node, entry, how });
        }
        true
    }

    /// What lies below `floor` is about to be forgotten, or all: judges the nodes that passed it over.
    pub fn settle(&mut self, floor: u64, cluster: &Cluster) {
        let rest = self.passed_over.split_off(&floor);
        for (idx, passed_over) in std::mem::replace(&mut self.passed_over, rest) {
            for PassedOver { node, entry, how } in passed_over {
                self.passed_over_count -= 1;
                let is_it = |slot: u16| entry.is_none_or(|entry| entry.slot == slot);
                let mut there = cluster.grid.at(idx);
                if there.any(|(slot, it)| is_it(slot) && it.applied.is_some()) {
                    self.out_of_order.entry(node).or_insert(how);
                } else if entry.is_none() {
                    self.contradictions.add(format!(
                        "{}: index {idx} was not traced as applied, and what its log held there is \
                         not known",
                        cluster.names.name(node)
                    ));
                }
            }
        }
    }

    pub fn finish(&mut self, cluster: &Cluster, gaps: &Gaps) -> Outcome {
        self.settle(u64::MAX, cluster);
        let names = &cluster.names;
        // The lowest index shows where the histories part; what follows is a consequence.
        if let Some((&idx, conflicts)) = self.conflicts.first_key_value() {
            return two_entries(idx, conflicts, cluster);
        }
        let first = self.out_of_order.iter().min_by_key(|&(&node, _)| names.name(node));
        if let Some((&node, &(due, idx, applied))) = first {
            return out_of_order(names.name(node), due, idx, applied, names);
        }
        let mut gaps = gaps.clone();
        gaps.extend(&self.contradictions);
        if !cluster.supply.has("apply") {
            gaps.extend(&cluster.contradictions);
            if gaps.found() == 0 && !(cluster.offered.commit && cluster.offered.append) {
                return Outcome::Skipped { why: "no committed entry was observed".to_owned() };
            }
        } else if !cluster.offered.apply {
            gaps.add("no `apply` event was traced".to_string());
        }
        if self.forgotten > 0 {
            gaps.add(format!(
                "indexes up to {} were applied when nothing was remembered of them any more",
                self.forgotten
            ));
        }
        gaps.into_outcome()
    }
}

fn two_entries(idx: u64, conflicts: &[Applied], cluster: &Cluster) -> Outcome {
    let (verb, participle) =
        if cluster.supply.has("apply") { ("applies", "applied") } else { ("commits", "committed") };
    let mut events: Vec<(ChainHash, Witness)> = conflicts
        .iter()
        .map(|applied| (applied.ch, witness(verb, idx, *applied, &cluster.names)))
        .collect();
    events.sort_by(|a, b| a.1.cmp(&b.1));
    // One event for each entry is enough.
    let mut shown: Vec<ChainHash> = Vec::new();
    events.retain(|(ch, _)| {
        let is_new = !shown.contains(ch);
        shown.push(*ch);
        is_new
    });
    let events: Vec<Witness> = events.into_iter().map(|(_, event)| event).collect();
    let who: Vec<String> = events
        .iter()
        .map(|event| format!("{} (incarnation {})", event.node, event.incarnation))
        .collect();
    let why = format!("index {idx} was {participle} with different entries by {}", list(who));
    Outcome::Violation { why, events, focus: Focus::idx(idx) }
}

fn witness(verb: &str, idx: u64, applied: Applied, names: &Names) -> Witness {
    let what = format!(
        "{verb} index {idx}: the entry of term {} with chain hash {}",
        applied.entry_term, applied.ch
    );
    Witness::new(names, applied.place, applied.term, what)
}

fn out_of_order(node: &NodeId, due: Due, idx: u64, applied: Applied, names: &Names) -> Outcome {
    let last = match due {
        Due::After(_, last) => last,
        Due::Any => 0,
    };
    let how = if idx <= last { "applied again or out of order" } else { "applied after a hole" };
    let why = format!(
        "{node} (incarnation {}) had applied everything up to index {last}; index {idx} is {how}",
        applied.place.incarnation
    );
    let events = vec![witness("applies", idx, applied, names)];
    Outcome::Violation { why, events, focus: Focus::idx(idx) }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::StateMachineSafety, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, StateMachineSafety)
    }

    fn silent() -> Nodes {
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
        assert_eq!(judge(&silent()), Outcome::Valid);
    }

    #[test]
    fn two_entries_at_an_index_are_named() {
        let mut nodes = silent();
        nodes.apply(2, 2, 9);
        assert_eq!(
            why(&nodes),
            "index 2 was applied with different entries by n1 (incarnation 0) and n2 \
             (incarnation 0)"
        );
    }

    #[test]
    fn a_node_may_contradict_itself_after_a_restart() {
        let mut nodes = silent();
        nodes.restart(1).apply(1, 1, 6);
        assert!(why(&nodes).contains("n1 (incarnation 0) and n1 (incarnation 1)"));
    }

    #[test]
    fn holes_and_repetitions_are_violations() {
        let mut nodes = silent();
        nodes.apply(1, 4, 1);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }), "nobody knows what lies there");
        assert!(
            why(nodes.apply(3, 3, 5)).contains("up to index 2; index 4 is applied after a hole")
        );
        let mut nodes = Nodes::new(1);
        nodes.start_all().append(1, 1, &[1, 1]).apply_own(1, 2);
        assert!(why(&nodes).contains("up to index 0; index 2 is applied after a hole"));
        let mut nodes = silent();
        nodes.apply(1, 2, 8);
        assert!(why(&nodes).contains("index 2 is applied again"));
    }

    #[test]
    fn near_misses_are_silent() {
        let mut nodes = silent();
        // A no-op is kept from the state machine.
        let mut quiet = Nodes::new(1);
        quiet.start_all().append_kind(1, 1, "noop").append(1, 1, &[1]).apply_own(1, 2);
        assert_eq!(judge(&quiet), Outcome::Valid);
        // Again from the beginning after a restart; from where `start` says; after a snapshot.
        nodes.restart(1).apply(1, 1, 7).apply(1, 2, 8);
        nodes.restart_applied(2, 1).apply(2, 2, 8);
        nodes.install(3, 10).apply(3, 11, 4);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_gap_hides_what_was_applied_last_but_not_a_proven_violation() {
        let mut nodes = silent();
        nodes.skip_seq(1);
        nodes.apply(1, 9, 3);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        nodes.apply(2, 2, 9);
        assert!(matches!(judge(&nodes), Outcome::Violation { .. }));
    }
}
