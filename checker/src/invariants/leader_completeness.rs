//! Leader Completeness: an entry that was committed is in the log of every later leader.
//!
//! Source: "In Search of an Understandable Consensus Algorithm" (extended version, 2014), Figure 3
//! and section 5.4. An entry of term T is committed here once a quorum has it durable in `synced`
//! events whose own term is T; those before it in the log go with it. No node's commit index is
//! believed. That an old term's entry lies on a quorum does not commit it (Figure 8 of the paper),
//! which is why the event's term must be the entry's.
//!
//! The order of events of different nodes is not needed: a node that had the entry durable in term
//! T had it before it voted in any later term, so every quorum that elects a later leader has a
//! member that refuses candidates without it.
//!
//! False alarms: a leader is said to lack an entry only if its own `leader` event says so (its log
//! ends too early, or in too early a term), or if its whole trace up to there has no gap and the
//! reconstructed log agrees with what the event says. Where the part of a log that was compacted
//! away matters and no other trace shows it, the outcome is unknown.

mod log_ends;

use std::collections::{BTreeMap, VecDeque};

use protocol::NodeId;
use protocol::trace::{TraceEvent, TraceKind};

use super::cluster::{Cluster, KnownLog, Offered, Update};
use super::committed::Committed;
use super::coverage::Coverage;
use super::facts::Stated;
use super::finding::{Earliest, Focus, Outcome, Witness, list};
use super::gaps::Gaps;
use super::grid::{EntryRef, Grid, Variant};
use super::place::{NodeIndex, Place};
use super::{NODES_MAX, REMEMBERED_MAX};

/// Names of the trace events that this invariant looks at.
pub(super) const EVENTS: &[&str] = &["vote", "leader"];

/// What some node must trace, and whether one does.
pub(super) fn needs(offered: &Offered) -> Vec<(&'static str, bool)> {
    vec![("`leader`", offered.leader)]
}

#[derive(Debug, Default)]
pub(super) struct LeaderCompleteness {
    /// By node, what its events said of durable entries, in order.
    durable: BTreeMap<NodeIndex, VecDeque<DurableRange>>,
    /// Durable entries that a restart did not find again.
    lost: Vec<Lost>,
    leaders: Vec<Elected>,
    /// Leaders before this number were judged by what lies below the floor.
    settled_leaders: usize,
    /// By term, the highest index committed in it, of those that lie below the floor.
    settled: BTreeMap<u64, u64>,
    found: Earliest,
    log_ends: log_ends::LogEnds,
    gaps: Gaps,
}

/// Entries of one term that became durable with one event.
#[derive(Clone, Copy, Debug)]
struct DurableRange {
    term: u64,
    from_idx: u64,
    to_idx: u64,
    place: Place,
}

/// From here on, what a node had durable was gone at its next start.
#[derive(Clone, Copy, Debug)]
struct Lost {
    node: NodeIndex,
    /// The incarnation that did not find it.
    incarnation: u32,
    entry: EntryRef,
    term: u64,
}

/// A leader at its election.
#[derive(Debug)]
struct Elected {
    place: Place,
    term: u64,
    last: u64,
    last_term: u64,
    granted_by: Vec<NodeId>,
    log: KnownLog,
}

/// Whether a leader holds an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holds {
    Yes,
    No,
    Unknown,
}

impl LeaderCompleteness {
    /// `cluster` is as it is after the event.
    pub fn push(
        &mut self,
        node: NodeIndex,
        event: &TraceEvent,
        update: &Update,
        cluster: &Cluster,
    ) {
        let place = Place::new(node, &event.head);
        let term = event.head.term;
        if let Some((from_idx, to_idx)) = update.durable {
            let ranges = self.durable.entry(node).or_default();
            ranges.push_back(DurableRange { term, from_idx, to_idx, place });
        }
        if update.is_contradiction {
            // Then its `start` need not have been right either.
            self.lost.retain(|lost| (lost.node, lost.incarnation) != (node, event.head.inc));
        }
        if let Some(entry) = update.lost
            && self.lost.len() < REMEMBERED_MAX
        {
            let term = cluster.grid.get(entry).map_or(0, |entry| entry.term);
            self.lost.push(Lost { node, incarnation: event.head.inc, entry, term });
        }
        if let (TraceKind::Leader(leader), Some(log)) = (&event.kind, update.elected) {
            if self.leaders.len() >= REMEMBERED_MAX {
                self.gaps.add("there are too many elections to remember".to_string());
                return;
            }
            self.leaders.push(Elected {
                place,
                term,
                last: leader.last,
                last_term: leader.last_term,
                granted_by: leader.granted_by.iter().take(NODES_MAX).cloned().collect(),
                log,
            });
        }
    }

    pub fn fact(&mut self, stated: Stated<'_>) {
        self.log_ends.push(stated);
    }

    pub fn finish_facts(&self, cluster: &Cluster, gaps: &Gaps, coverage: &mut Coverage) -> Outcome {
        self.log_ends.judge(cluster, coverage).outcome(gaps)
    }

    /// What lies below `floor` is about to be forgotten: judges by it what came so far.
    pub fn settle(&mut self, floor: u64, cluster: &mut Cluster) {
        let committed = self.judge(cluster);
        for (term, heads) in committed.heads() {
            for head in heads.iter().filter(|head| head.idx < floor) {
                let known = self.settled.entry(term).or_default();
                *known = (*known).max(head.idx);
            }
        }
        self.settled_leaders = self.leaders.len();
        for ranges in self.durable.values_mut() {
            while ranges.front().is_some_and(|range| range.to_idx < floor) {
                ranges.pop_front();
            }
        }
    }

    /// Compares every leader with what was committed in earlier terms.
    fn judge(&mut self, cluster: &mut Cluster) -> Committed {
        let committed = Committed::new(&cluster.grid, &cluster.points);
        committed.mark(&mut cluster.grid);
        let mut found = std::mem::take(&mut self.found);
        for (number, leader) in self.leaders.iter().enumerate() {
            for head in committed.heads_before(leader.term) {
                match holds(leader, head, &cluster.grid) {
                    Holds::Yes if committed.reaches_all_before(head) => break,
                    Holds::Yes => {}
                    Holds::No => {
                        found.offer(leader.term, leader.place, || {
                            self.violation(leader, head, cluster)
                        });
                        break;
                    }
                    Holds::Unknown => self.gaps.add(format!(
                        "{}: whether its log as leader of term {} held index {} cannot be told",
                        cluster.names.name(leader.place.node()),
                        leader.term,
                        head.idx
                    )),
                }
            }
            if number >= self.settled_leaders {
                self.judge_settled(leader, cluster, &mut found);
            }
        }
        self.found = found;
        committed
    }

    /// The same, for what lies below the floor, of a leader that came later.
    fn judge_settled(&self, leader: &Elected, cluster: &Cluster, found: &mut Earliest) {
        let settled = self.settled.range(..leader.term);
        let Some((&term, &idx)) = settled.max_by_key(|(_, idx)| **idx) else { return };
        if leader.last >= idx || matches!(leader.log, KnownLog::Contradicted) {
            return;
        }
        found.offer(leader.term, leader.place, || {
            let name = cluster.names.name(leader.place.node());
            let why = format!(
                "the entry at index {idx} was committed in term {term}, but {name}, leader of \
                 term {}, does not hold it: its log ends at {}",
                leader.term, leader.last
            );
            let events = vec![self.leader_witness(leader, idx, term, cluster)];
            Outcome::Violation { why, events, focus: Focus::idx(idx).and_term(leader.term) }
        });
    }

    /// Marks in the grid what is committed, as well as judging it.
    pub fn finish(&mut self, cluster: &mut Cluster, gaps: &Gaps) -> Outcome {
        let _ = self.judge(cluster);
        let mut gaps = gaps.clone();
        if let Some(found) = self.found.found(&mut gaps) {
            return found;
        }
        gaps.extend(&cluster.contradictions);
        gaps.extend(&self.gaps);
        if !cluster.offered.synced {
            gaps.add("no `synced` event was traced: nothing is known to be durable".to_string());
        }
        let mut voters = 0;
        for configuration in cluster.points.all().flat_map(|point| &point.said) {
            voters |= configuration.voters.0 | configuration.old.map_or(0, |old| old.0);
        }
        if voters == 0 {
            gaps.add("no event names the voters".to_string());
        }
        for node in (0..cluster.names.len()).filter(|node| voters & (1 << node) != 0) {
            if cluster.nodes.get(node).is_none_or(|state| !state.has_started) {
                gaps.add(format!("{}: a voter without a trace", cluster.names.name(node)));
            }
        }
        for point in cluster.points.untold() {
            gaps.add(format!(
                "the configuration of index {} (term {}) is told by no `cfg` event",
                point.idx, point.term
            ));
        }
        if cluster.points.is_full() {
            gaps.add("there are too many changes of the configuration to remember".to_string());
        }
        gaps.into_outcome()
    }

    /// Entries that a node had durable and lost, and that are committed: the node, the
    /// incarnation that did not find them, the entry.
    pub fn lost_and_committed<'a>(
        &'a self,
        grid: &'a Grid,
    ) -> impl Iterator<Item = (NodeIndex, u32, EntryRef, Variant)> + 'a {
        self.lost.iter().filter_map(|lost| {
            let variant = grid.get(lost.entry)?;
            variant.is_committed.then_some((lost.node, lost.incarnation, lost.entry, *variant))
        })
    }

    fn leader_witness(&self, leader: &Elected, idx: u64, term: u64, cluster: &Cluster) -> Witness {
        let what = format!(
            "leads term {}, granted by {}; its log ends at index {} (term {}) and lacks index \
             {idx} of term {term}",
            leader.term,
            list(&leader.granted_by),
            leader.last,
            leader.last_term
        );
        Witness::new(&cluster.names, leader.place, Some(leader.term), what)
    }

    fn violation(&self, leader: &Elected, head: EntryRef, cluster: &Cluster) -> Outcome {
        let names = &cluster.names;
        let name = names.name(leader.place.node());
        let Some(entry) = cluster.grid.get(head).copied() else {
            return Outcome::Unknown { gaps: Vec::new() };
        };
        let (idx, term) = (head.idx, entry.term);
        let mut events = vec![self.leader_witness(leader, idx, term, cluster)];
        let mut holders = Vec::new();
        for (&node, ranges) in &self.durable {
            if entry.durable & (1 << node) == 0 {
                continue;
            }
            holders.push(names.name(node));
            let covers = |range: &&DurableRange| {
                range.term == term && (range.from_idx..=range.to_idx).contains(&idx)
            };
            let Some(range) = ranges.iter().find(covers) else { continue };
            let lost = self.lost.iter().find(|lost| {
                lost.node == node
                    && lost.incarnation > range.place.incarnation
                    && lost.entry.idx <= idx
                    && lost.term <= term
            });
            let lost = lost.map_or(String::new(), |lost| {
                format!("; its incarnation {} did not find it again", lost.incarnation)
            });
            let what = format!(
                "has index {idx} of term {term} (chain hash {}) durable in that term{lost}",
                entry.ch
            );
            events.push(Witness::new(names, range.place, Some(term), what));
        }
        events[1..].sort();
        holders.sort();
        let why = format!(
            "the entry at index {idx} was committed in term {term} (durable on {}), but {name}, \
             leader of term {}, does not hold it",
            list(holders),
            leader.term
        );
        Outcome::Violation { why, events, focus: Focus::idx(idx).and_term(leader.term) }
    }
}

fn holds(leader: &Elected, head: EntryRef, grid: &Grid) -> Holds {
    let Some(entry) = grid.get(head) else { return Holds::Unknown };
    let view = match &leader.log {
        KnownLog::Is(view) => view,
        KnownLog::Contradicted => return Holds::Unknown,
        // Terms never decrease along a log, so its last one bounds those before.
        KnownLog::Hidden => {
            let ends_before = leader.last < head.idx || leader.last_term < entry.term;
            let is_other = leader.last == head.idx && leader.last_term != entry.term;
            return if ends_before || is_other { Holds::No } else { Holds::Unknown };
        }
    };
    if view.last < head.idx {
        return Holds::No;
    }
    // What the log itself does not say of its base, another one that holds the next entry does.
    let base = view.base.entry.at(view.base.idx);
    let base = base.or_else(|| grid.before(view.behind_base?));
    let from = if head.idx > view.base.idx { view.tip } else { view.tip.or(base) };
    let held = from.and_then(|from| grid.ancestor(from, head.idx));
    let held = held.or_else(|| base.and_then(|base| grid.ancestor(base, head.idx)));
    if let Some(held) = held {
        return if held == head { Holds::Yes } else { Holds::No };
    }
    if head.idx > view.base.idx {
        return Holds::Unknown;
    }
    // The entry lies where the leader's log was compacted away. Others may have traced the base
    // since: entries of one index and term are one entry.
    let told = view.base.term.and_then(|term| grid.only_of_term(view.base.idx, term));
    if told.and_then(|told| grid.ancestor(told, head.idx)) == Some(head) {
        return Holds::Yes;
    }
    match view.base.term {
        Some(term) if term < entry.term => Holds::No,
        Some(term) if head.idx == view.base.idx && term == entry.term => Holds::Yes,
        Some(_) if head.idx == view.base.idx => Holds::No,
        _ => Holds::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use protocol::trace::Leader;

    use super::super::testing::{self, Nodes, outcome};
    use super::super::{Invariant::LeaderCompleteness, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, LeaderCompleteness)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    /// In term 1, n1 leads and has two entries durable on itself and on n2.
    fn committed() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.leader(1, 1).append(1, 1, &[1, 1]).synced(1, 1);
        nodes.append(2, 1, &[1, 1]).synced(2, 1);
        nodes
    }

    #[test]
    fn a_leader_that_holds_what_was_committed_is_valid() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1, 1]).leader(3, 2).append(3, 2, &[2]).synced(3, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_leader_without_a_committed_entry_is_a_violation() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1]).leader(3, 2);
        assert_eq!(
            why(&nodes),
            "the entry at index 2 was committed in term 1 (durable on n1 and n2), but n3, leader \
             of term 2, does not hold it"
        );
        let Outcome::Violation { events, .. } = judge(&nodes) else { panic!() };
        assert_eq!(events.len(), 3, "the leader and two holders: {events:?}");
    }

    #[test]
    fn a_leader_with_another_entry_at_the_index_is_a_violation() {
        let mut nodes = committed();
        nodes.append(3, 2, &[2, 2]).leader(3, 3);
        assert!(why(&nodes).contains("n3, leader of term 3"));
        // Also when its entry has the same term and only the hash tells them apart.
        let mut nodes = committed();
        nodes.payload(9).append(3, 1, &[1, 1]).leader(3, 2);
        assert!(why(&nodes).contains("n3, leader of term 2"));
    }

    #[test]
    fn an_entry_on_a_minority_or_not_durable_is_not_committed() {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.leader(1, 1).append(1, 1, &[1]).synced(1, 1).append(2, 1, &[1]).leader(3, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn an_old_entry_on_a_majority_is_not_committed_until_a_new_one_is() {
        // Figure 8: n1 gets its entry of term 1 onto a majority only in term 3.
        let figure_8 = || {
            let mut nodes = Nodes::new(3);
            nodes.start_all();
            nodes.leader(1, 1).append(1, 1, &[1]).synced(1, 1);
            nodes.leader(3, 2).append(3, 2, &[2]).synced(3, 2);
            nodes.leader(1, 3).append(2, 3, &[1]).synced(2, 3).synced(1, 3);
            nodes
        };
        let mut nodes = figure_8();
        nodes.leader(3, 4);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // With an entry of term 3 after it, it is committed.
        let mut nodes = figure_8();
        nodes.append(1, 3, &[3]).synced(1, 3).append(2, 3, &[3]).synced(2, 3).leader(3, 4);
        assert!(why(&nodes).contains("index 2 was committed in term 3"));
    }

    #[test]
    fn a_truncation_loses_entries_and_so_does_overwriting() {
        let mut nodes = committed();
        nodes.trunc(2, 2, 2).leader(2, 2);
        assert!(why(&nodes).contains("n2, leader of term 2"));
        let mut nodes = committed();
        nodes.overwrite(2, 1, 1, &[1]).leader(2, 2);
        assert!(why(&nodes).contains("n2, leader of term 2"));
    }

    #[test]
    fn a_restart_that_loses_durable_entries_says_so() {
        let mut nodes = committed();
        nodes.lose(2, 2).restart(2).leader(2, 2);
        let Outcome::Violation { events, .. } = judge(&nodes) else { panic!() };
        assert!(
            events.iter().any(|event| event.what.contains("incarnation 1 did not find it again")),
            "{events:?}"
        );
        let mut nodes = committed();
        nodes.restart(2).leader(2, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_gap_hides_a_log_but_not_what_the_leader_itself_says() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1, 1]);
        nodes.skip_seq(3);
        nodes.leader(3, 2);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        let mut nodes = committed();
        nodes.skip_seq(3);
        nodes.leader(3, 2);
        assert!(matches!(judge(&nodes), Outcome::Violation { .. }));
        // What the log was before the gap is no violation after it.
        let mut nodes = committed();
        nodes.payload(9).append(3, 1, &[1, 1]).payload(0).overwrite(3, 1, 1, &[1, 1]);
        nodes.nodes[2].items.pop();
        nodes.leader(3, 2);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        // A restart shows the whole log again, but what happened in the gap stays unknown.
        let mut nodes = committed();
        nodes.skip_seq(2);
        nodes.synced(2, 1).restart(2).leader(2, 2);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }

    #[test]
    fn a_trace_that_contradicts_itself_accuses_nobody() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1, 1]).forget(3, 1).leader(3, 2);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }

    #[test]
    fn compacted_entries_are_found_in_other_traces() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1, 1, 1]).compact(3, 2).restart(3).leader(3, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // A snapshot of an earlier term cannot cover a later entry.
        let mut nodes = committed();
        nodes.payload(5).append(3, 1, &[0, 0]).compact(3, 2).restart(3).leader(3, 2);
        assert!(why(&nodes).contains("n3, leader of term 2"));
    }

    #[test]
    fn a_snapshot_may_come_before_anybody_tells_what_it_covers() {
        let mut nodes = committed();
        // One entry more than what is known to be committed.
        nodes.append(1, 1, &[1]);
        let (last_term, ch) = nodes.nodes[0].log[2];
        nodes.install_raw(3, 3, last_term, ch.0);
        nodes.event(3, 2, Leader { last: 3, last_term, granted_by: Vec::new() });
        let n3_first = [2, 0, 1].iter().flat_map(|&at: &usize| nodes.nodes[at].items.clone());
        let outcomes = testing::judge(n3_first, 3);
        assert_eq!(outcomes[LeaderCompleteness as usize], Outcome::Valid);
    }

    #[test]
    fn without_voters_or_durability_nothing_is_known() {
        let mut nodes = Nodes::new(3);
        nodes.without_voters().start_all();
        nodes.leader(1, 1).append(1, 1, &[1]).synced(1, 1);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }
    /// Three of five voters become all voters of an entry; then n4 and n5 join.
    #[test]
    fn a_quorum_is_one_of_the_configuration_in_force() {
        let base = || {
            let mut nodes = Nodes::new(4);
            nodes.voters(&[1, 2, 3]).start_all();
            nodes.leader(1, 1).append(1, 1, &[1]).synced(1, 1).append(2, 1, &[1]).synced(2, 1);
            nodes
        };
        // Two of three are a quorum before n4 joins, though they are none of four.
        let mut nodes = base();
        nodes.append(3, 1, &[1]).leader(3, 2).configure(3, 2, &[1, 2, 3, 4], &[]).synced(3, 2);
        nodes.append(1, 2, &[]).leader(4, 3);
        assert!(why(&nodes).contains("index 1 was committed in term 1"));
        // With the change in the same term, it may have been counted by four.
        let mut nodes = base();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).leader(4, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // In joint consensus both halves count.
        let mut nodes = base();
        nodes.configure(1, 1, &[3, 4], &[1, 2, 3]).synced(1, 1);
        nodes.configure(2, 1, &[3, 4], &[1, 2, 3]).synced(2, 1).append(3, 1, &[1]);
        let mut short = nodes.clone();
        assert_eq!(judge(short.leader(3, 2)), Outcome::Valid);
        let mut nodes = base();
        nodes.configure(1, 1, &[3, 4], &[1, 2, 3]).synced(1, 1);
        nodes.configure(2, 1, &[3, 4], &[1, 2, 3]).synced(2, 1);
        nodes.append(3, 1, &[1]).configure(3, 1, &[3, 4], &[1, 2, 3]).synced(3, 1);
        nodes.append(4, 1, &[1]).configure(4, 1, &[3, 4], &[1, 2, 3]).synced(4, 1).leader(3, 3);
        let mut bad = nodes.clone();
        assert_eq!(judge(&nodes), Outcome::Valid);
        bad.trunc(4, 4, 2).leader(4, 4);
        assert!(why(&bad).contains("index 2 was committed in term 1"));
    }

    #[test]
    fn a_change_that_no_event_tells_leaves_what_follows_unknown() {
        let mut nodes = committed();
        nodes.append_kind(1, 1, "cfg").append(1, 1, &[1]).synced(1, 1);
        nodes.append_kind(2, 1, "cfg").append(2, 1, &[1]).synced(2, 1);
        nodes.append(3, 1, &[1, 1]).leader(3, 2);
        let mut uncommitted = nodes.clone();
        assert!(matches!(judge(nodes.commit(1, 1, 4, &[])), Outcome::Unknown { .. }));
        // Systems that put a change in force when they apply it never tell of one that was lost.
        uncommitted.step(1, 3, "follower");
        assert_eq!(judge(&uncommitted), Outcome::Valid);
    }
}
