//! Leader Completeness: a committed entry is in the log of every leader of a later term.
//!
//! Source: Figure 3 and section 5.4 of the Raft paper.
//!
//! Checked: each leader's log at its election, against the entries committed in earlier terms.
//! Commit indexes are not trusted. An entry of term T is committed once a quorum has persisted it
//! while in term T (see `state/committed.rs`); replicating it in a later term is not enough (Figure 8).
//! No order across nodes is needed: each node of that quorum had the entry before it voted in a
//! later term, so every later election quorum has a member that rejects candidates without the
//! entry.
//!
//! State lines: the nodes' commit indexes say what is committed (see `state/claims.rs`).
//!
//! A violation needs proof that the leader lacks the entry: either its `leader` event gives too low
//! a last index or term, or its replayed log agrees with that event and lacks the entry. If the
//! entry was compacted and no other trace links it to the leader's log, the outcome is unknown.
//!
//! Cost: at each eviction and at the end, one pass over the entry table, and usually one walk along
//! the live log per election. All elections are kept in memory.

mod log_ends;
mod restriction;
pub(super) mod stale_requests;

use std::collections::{BTreeMap, VecDeque};

use protocol::NodeId;
use protocol::trace::TraceKind;

use crate::invariants::input::gaps::Gaps;
use crate::invariants::limits::{NODES_MAX, RECORDS_MAX};
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness, clause, list};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{Cluster, ElectedLog, Emitted, Update};
use crate::invariants::state::entry_table::{EntryRef, EntryTable};
use crate::invariants::state::leader_order::ENTRIES_HAVE_NO_LEADER;
use crate::invariants::table::{Clause, Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct LeaderCompleteness {
    /// For each node, the ranges of its `synced` events, in order. A violation cites these events
    /// as witnesses.
    durable: BTreeMap<NodeIndex, VecDeque<DurableRange>>,
    leaders: Vec<Elected>,
    /// The length of the prefix of `leaders` that was already checked against the evicted entries.
    settled_leaders: usize,
    /// By term, the highest committed index that was evicted.
    settled: BTreeMap<u64, u64>,
    violations: Violations,
    log_ends: log_ends::LogEnds,
    restriction: restriction::ElectionRestriction,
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

/// A leader at its election.
#[derive(Debug)]
struct Elected {
    place: Place,
    term: u64,
    last: u64,
    last_term: u64,
    granted_by: Vec<NodeId>,
    log: ElectedLog,
}

impl Elected {
    fn has_compacted(&self, entry: EntryRef) -> bool {
        matches!(self.log, ElectedLog::Replayed(view) if entry.idx < view.base.idx)
    }
}

/// Whether a leader holds an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holds {
    Yes,
    No,
    Unknown,
}

impl Monitor for LeaderCompleteness {
    const INVARIANT: Invariant = Invariant::LeaderCompleteness;
    const EVENTS: &'static [&'static str] = &["vote", "leader"];

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![("`leader`", emitted.leader)]
    }

    fn before(&mut self, Traced { node, event, cluster }: Traced<'_>) {
        self.restriction.push(node, event, cluster);
    }

    fn after(&mut self, traced: Traced<'_>, update: &Update) {
        let Traced { node, event, cluster } = traced;
        let (place, term) = (traced.place(), event.head.term);
        if let Some((from_idx, to_idx)) =
            update.durable.filter(|_| cluster.input.shows_each_fsync())
        {
            let ranges = self.durable.entry(node).or_default();
            ranges.push_back(DurableRange { term, from_idx, to_idx, place });
        }

        if let (TraceKind::Leader(leader), Some(log)) = (&event.kind, update.elected) {
            if self.leaders.len() >= RECORDS_MAX {
                self.gaps.add_limit("too many elections to keep in memory".to_string());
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

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        self.restriction.fact(observed, coverage);
        self.log_ends.push(observed);
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, coverage: &mut Coverage) -> Judgement {
        if all.cluster.has_several_leaders {
            return Judgement::skipped(ENTRIES_HAVE_NO_LEADER);
        }
        let ends = self.log_ends.judge(all.cluster, coverage);
        Judgement::of([&ends, &self.restriction.violations()], all.gaps.clone())
    }

    fn replace(&mut self, node: NodeIndex) {
        self.restriction.forget(node);
    }

    /// Checks the leaders so far against the entries below `floor`.
    fn forget_below(&mut self, floor: u64, AllTraces { cluster, .. }: AllTraces<'_>) {
        self.judge(cluster);
        for (term, heads) in cluster.committed.heads() {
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

    fn unchecked(&self) -> Vec<Clause> {
        Vec::from_iter(self.restriction.is_unchecked.then_some(Clause::Restriction))
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        let mut gaps = gaps.clone();
        self.restriction.distrust_votes(cluster, &mut gaps);
        self.restriction.judge_blind_votes(cluster, &mut gaps);
        if cluster.has_several_leaders {
            return Judgement::skipped(ENTRIES_HAVE_NO_LEADER);
        }

        self.judge(cluster);
        let mut found = self.violations.firsts(&mut gaps);
        found.extend(self.restriction.violations().firsts(&mut gaps));

        gaps.extend(&self.gaps);
        if !cluster.input.shows_each_fsync() {
            if found.is_empty() && (!cluster.emitted.commit || !cluster.emitted.synced) {
                let why = "no state line shows a committed entry";
                return Judgement::idle(why, &cluster.supply, gaps);
            }
            return Judgement::new(found, gaps);
        }

        if !cluster.emitted.synced {
            gaps.add("no `synced` event was traced: nothing is known to be durable".to_string());
        }
        let mut voters = 0;
        for configuration in cluster.configs.all().flat_map(|config| &config.reported) {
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
        for config in cluster.configs.unreported() {
            gaps.add(format!(
                "the configuration of index {} (term {}) has no `cfg` event",
                config.idx, config.term
            ));
        }
        if cluster.configs.is_full() {
            gaps.add_limit("too many configuration changes to keep in memory".to_string());
        }
        Judgement::new(found, gaps)
    }
}

impl LeaderCompleteness {
    /// Compares every leader with the entries committed in earlier terms.
    fn judge(&mut self, cluster: &Cluster) {
        let committed = &cluster.committed;
        let mut violations = std::mem::take(&mut self.violations);
        for (number, leader) in self.leaders.iter().enumerate() {
            // After lost lines, the event's last term is only an upper bound.
            if cluster.supply.is_excerpt && matches!(leader.log, ElectedLog::Unknown) {
                continue;
            }
            for head in committed.heads_before(leader.term) {
                match holds(leader, head, &cluster.table) {
                    Holds::Yes if committed.reaches_all_before(head) => break,
                    Holds::Yes => {}
                    Holds::No => {
                        violations.offer(Rule::MissingEntry, leader.term, leader.place, || {
                            self.violation(leader, head, cluster)
                        });
                        break;
                    }
                    // The earlier entries lie further back among the missing lines.
                    Holds::Unknown if cluster.supply.is_excerpt => break,
                    // No line links the entry to the snapshot, whose creator was checked instead.
                    Holds::Unknown
                        if cluster.input.skips_states() && leader.has_compacted(head) => {}
                    Holds::Unknown => self.gaps.add(format!(
                        "{}: it is unknown whether its log as leader of term {} held index {}",
                        cluster.names.name(leader.place.node()),
                        leader.term,
                        head.idx
                    )),
                }
            }
            if number >= self.settled_leaders {
                self.judge_settled(leader, cluster, &mut violations);
            }
        }
        self.violations = violations;
    }

    /// Compares a leader with the committed indexes that were evicted before its event was read.
    fn judge_settled(&self, leader: &Elected, cluster: &Cluster, violations: &mut Violations) {
        let settled = self.settled.range(..leader.term);
        let Some((&term, &idx)) = settled.max_by_key(|(_, idx)| **idx) else { return };
        if leader.last >= idx || matches!(leader.log, ElectedLog::Contradicted) {
            return;
        }
        violations.offer(Rule::MissingEntry, leader.term, leader.place, || {
            let name = cluster.names.name(leader.place.node());
            let why = format!(
                "the entry at index {idx} was committed in term {term}, but {name}, leader of \
                 term {}, does not hold it: its log ends at {}",
                leader.term, leader.last
            );
            let events = vec![self.leader_witness(leader, idx, term, cluster)];
            Violation::new(why, events, Focus::idx(idx).and_term(leader.term))
        });
    }

    fn leader_witness(&self, leader: &Elected, idx: u64, term: u64, cluster: &Cluster) -> Witness {
        let what = format!(
            "leads term {}{}; its log ends at index {} (term {}) and lacks index \
             {idx} of term {term}",
            leader.term,
            clause(", granted by", &leader.granted_by),
            leader.last,
            leader.last_term
        );
        Witness::new(&cluster.names, leader.place, Some(leader.term), what)
    }

    fn violation(&self, leader: &Elected, head: EntryRef, cluster: &Cluster) -> Violation {
        let names = &cluster.names;
        let name = names.name(leader.place.node());
        let entry = cluster.table.get(head).expect("only a known entry can be found missing");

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
            let lost = cluster.lost.iter().find(|lost| {
                lost.place.node() == node
                    && lost.place.incarnation > range.place.incarnation
                    && lost.entry.idx <= idx
                    && lost.term <= term
            });
            let lost = lost.map_or(String::new(), |lost| {
                format!("; the entry is missing after restart {}", lost.place.incarnation)
            });

            let what = format!(
                "persists index {idx} of term {term} (chain hash {}) in that term{lost}",
                entry.ch
            );
            events.push(Witness::new(names, range.place, Some(term), what));
        }

        events[1..].sort();
        holders.sort();
        let (term, proof) = match cluster.claims.of(head) {
            Some((term, place)) => {
                events.push(Witness::new(
                    names,
                    place,
                    Some(term),
                    format!("has committed index {idx}"),
                ));
                (term, format!("according to {}", names.name(place.node())))
            }
            None => (term, format!("durable on {}", list(holders))),
        };
        let why = format!(
            "the entry at index {idx} was committed in term {term} ({proof}), but {name}, leader of \
             term {}, does not hold it",
            leader.term
        );
        Violation::new(why, events, Focus::idx(idx).and_term(leader.term)).blaming(0)
    }
}

fn holds(leader: &Elected, head: EntryRef, table: &EntryTable) -> Holds {
    let Some(entry) = table.get(head) else { return Holds::Unknown };
    let view = match &leader.log {
        ElectedLog::Replayed(view) => view,
        ElectedLog::Contradicted => return Holds::Unknown,
        // Terms never decrease along a log, so no entry of the leader's log has a term above its
        // last term.
        ElectedLog::Unknown => {
            let ends_before = leader.last < head.idx || leader.last_term < entry.term;
            let is_other = leader.last == head.idx && leader.last_term != entry.term;
            return if ends_before || is_other { Holds::No } else { Holds::Unknown };
        }
    };

    if view.last < head.idx {
        return Holds::No;
    }

    // If the entry at this log's base is unknown, use the parent of the next entry, which another
    // node's log may have revealed.
    let base = view.base.entry.at(view.base.idx);
    let base = base.or_else(|| table.before(view.after_base?));
    let from = if head.idx > view.base.idx { view.tip } else { view.tip.or(base) };
    let held = from.and_then(|from| table.ancestor(from, head.idx));
    let held = held.or_else(|| base.and_then(|base| table.ancestor(base, head.idx)));
    if let Some(held) = held {
        return if held == head { Holds::Yes } else { Holds::No };
    }
    if head.idx > view.base.idx {
        return Holds::Unknown;
    }

    // The leader has compacted the entry. Another trace may since have shown the entry at the base
    // of the leader's log. By Log Matching, the base's index and term identify that entry.
    let traced_base = view.base.term.and_then(|term| table.only_of_term(view.base.idx, term));
    if traced_base.and_then(|traced_base| table.ancestor(traced_base, head.idx)) == Some(head) {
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

    use crate::invariants::tests::testing::{self, Nodes, outcome};
    use crate::invariants::{Invariant::LeaderCompleteness, Outcome};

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
    fn a_leader_with_all_committed_entries_is_valid() {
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
        // The entries have the same term, and differ only in their hashes.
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
        // The old entry is committed once an entry of term 3 follows it on a majority.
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
    fn the_evidence_shows_a_restart_that_lost_durable_entries() {
        let mut nodes = committed();
        nodes.lose(2, 2).restart(2).leader(2, 2);
        let Outcome::Violation { events, .. } = judge(&nodes) else { panic!() };
        assert!(
            events.iter().any(|event| event.what.contains("is missing after restart 1")),
            "{events:?}"
        );
        let mut nodes = committed();
        nodes.restart(2).leader(2, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn after_a_gap_only_the_leader_event_can_prove_a_violation() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1, 1]);
        nodes.skip_seq(3);
        nodes.leader(3, 2);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        let mut nodes = committed();
        nodes.skip_seq(3);
        nodes.leader(3, 2);
        std::assert_matches!(judge(&nodes), Outcome::Violation { .. });
        // The log from before the gap is not used after it.
        let mut nodes = committed();
        nodes.payload(9).append(3, 1, &[1, 1]).payload(0).overwrite(3, 1, 1, &[1, 1]);
        nodes.nodes[2].items.pop();
        nodes.leader(3, 2);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        // A restart reveals the log again, but the gap still rules out valid.
        let mut nodes = committed();
        nodes.skip_seq(2);
        nodes.synced(2, 1).restart(2).leader(2, 2);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }

    #[test]
    fn a_contradictory_trace_is_unknown() {
        let mut nodes = committed();
        nodes.append(3, 1, &[1, 1]).lose(3, 1).leader(3, 2);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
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
    fn a_snapshot_may_be_read_before_the_entries_that_it_covers() {
        let mut nodes = committed();
        // The snapshot ends one entry after the last committed one.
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
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }

    #[test]
    fn a_quorum_is_one_of_the_configuration_in_force() {
        let base = || {
            let mut nodes = Nodes::new(4);
            nodes.voters(&[1, 2, 3]).start_all();
            nodes.leader(1, 1).append(1, 1, &[1]).synced(1, 1).append(2, 1, &[1]).synced(2, 1);
            nodes
        };
        // Two nodes are a quorum of three voters, though not of the later four.
        let mut nodes = base();
        nodes.append(3, 1, &[1]).leader(3, 2).configure(3, 2, &[1, 2, 3, 4], &[]).synced(3, 2);
        nodes.append(1, 2, &[]).leader(4, 3);
        assert!(why(&nodes).contains("index 1 was committed in term 1"));
        // If the change is in the same term, the leader may have needed a quorum of four.
        let mut nodes = base();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).leader(4, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // Joint consensus needs a majority of both the old and the new voters.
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
    fn a_change_without_a_cfg_event_makes_later_entries_unknown() {
        let mut nodes = committed();
        nodes.append_kind(1, 1, "cfg").append(1, 1, &[1]).synced(1, 1);
        nodes.append_kind(2, 1, "cfg").append(2, 1, &[1]).synced(2, 1);
        nodes.append(3, 1, &[1, 1]).leader(3, 2);
        let mut uncommitted = nodes.clone();
        std::assert_matches!(judge(nodes.commit(1, 1, 4, &[])), Outcome::Unknown { .. });
        // Systems that activate changes on apply never trace `cfg` for an uncommitted change.
        uncommitted.step(1, 3, "follower");
        assert_eq!(judge(&uncommitted), Outcome::Valid);
    }
}
