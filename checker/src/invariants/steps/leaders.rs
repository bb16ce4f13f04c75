//! The guards of `ClientRequest` and `AdvanceCommitIndex`, which only a term's leader may take.
//!
//! 1. A node creates entries only in a term that it has won.
//! 2. A node commits or applies an entry of its term only after that term's leader has committed it.
//!
//! Allowed: a leader may trace its first entry before its election, and its commits late or never.
//! A follower may know by itself that a quorum holds an entry. So rule 2 also needs the proof that
//! no quorum persisted the entry in its term. State lines may skip an election or a commit, so
//! neither rule applies to them.
//!
//! Cost: O(log n) per event, and one record for each term and node.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use super::{Found, WrongStep};
use crate::invariants::RECORDS_MAX;
use crate::invariants::anomaly;
use crate::invariants::entry_table::EntryRef;
use crate::invariants::finding::{Focus, Invariant};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rule::{AllTraces, Traced};

#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// The term of each node whose last `step` made it a leader.
    leading: BTreeMap<NodeIndex, u64>,
    /// By term and node, the first entry that it created while it still led an earlier term.
    usurped: BTreeMap<(u64, NodeIndex), Usurped>,
    /// By term, the highest index that a node committed as its leader.
    committed: BTreeMap<u64, u64>,
    /// By term and node, the last entry of that term which it treated as committed.
    used: BTreeMap<(u64, NodeIndex), Used>,
    is_full: bool,
}

#[derive(Debug)]
struct Usurped {
    place: Place,
    idx: u64,
    won_term: u64,
}

#[derive(Debug)]
struct Used {
    place: Place,
    verb: &'static str,
    entry: EntryRef,
}

impl Leaders {
    pub fn push(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let (term, place) = (event.head.term, Place::new(node, &event.head));
        self.is_full |= self.usurped.len() + self.committed.len() + self.used.len() >= RECORDS_MAX;
        if self.is_full || cluster.supply.is_observed() || cluster.has_several_leaders {
            return;
        }

        // A leader may trace its last commit after it has stepped down.
        let has_led = cluster.leaders_of(term) & 1 << node != 0;
        match &event.kind {
            TraceKind::Step(step) if step.role == "leader" => {
                self.leading.insert(node, term);
                self.usurped.remove(&(term, node));
            }
            TraceKind::Step(_) | TraceKind::Start(_) => _ = self.leading.remove(&node),
            TraceKind::Append(append) if append.src == event.head.node => {
                if let Some(&won_term) = self.leading.get(&node).filter(|won| **won < term)
                    && let Some(entry) = append.ents.iter().find(|it| it.1 == term)
                {
                    let usurped = Usurped { place, idx: entry.0, won_term };
                    self.usurped.entry((term, node)).or_insert(usurped);
                }
            }
            TraceKind::Commit(commit) if has_led || commit.src == event.head.node => {
                let highest = self.committed.entry(term).or_default();
                *highest = commit.idx.max(*highest);
            }
            TraceKind::Commit(commit) => self.note_used("commits", commit.idx, traced),
            TraceKind::Apply(apply) if cluster.applied_index(node, apply) == Some(apply.idx) => {
                self.note_used("applies", apply.idx, traced);
            }
            _ => {}
        }
    }

    fn note_used(&mut self, verb: &'static str, idx: u64, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let (term, place) = (event.head.term, Place::new(node, &event.head));
        // An `apply` may carry the term of its entry, after a later term has committed that.
        if let Some(entry) = cluster.log(node).and_then(|log| log.at(idx))
            && cluster.table.get(entry).is_some_and(|it| it.term == term)
            && cluster.nodes[node].highest_term <= term
            && self.used.get(&(term, node)).is_none_or(|it| it.entry.idx < idx)
        {
            self.used.insert((term, node), Used { place, verb, entry });
        }
    }

    pub fn finish(&self, all: AllTraces<'_>, found: &mut Found) {
        if self.is_full {
            return;
        }
        let usurped =
            self.usurped.iter().filter_map(|(&(term, _), it)| judge_usurped(term, it, all));
        let used = self.used.iter().filter_map(|(&(term, _), it)| self.judge_used(term, it, all));
        usurped.chain(used).for_each(|it| found.add(it, all.cluster));
    }

    /// Rule 2.
    fn judge_used(&self, term: u64, used: &Used, all: AllTraces<'_>) -> Option<WrongStep> {
        let (&Used { place, verb, entry }, cluster) = (used, all.cluster);
        let (idx, info) = (entry.idx, cluster.table.get(entry)?);
        let nodes = |has: &dyn Fn(NodeIndex) -> bool| {
            (0..cluster.names.len()).filter(|it| has(*it)).fold(0, |set: u64, it| set | 1 << it)
        };
        let incomplete = nodes(&|it| !all.streams.is_complete(it));

        let leaders = cluster.leaders_of(term);
        let is_announced = self.committed.get(&term).is_some_and(|highest| idx <= *highest);
        if is_announced || leaders == 0 || leaders & incomplete != 0 {
            return None;
        }

        // A node whose trace may omit an fsync counts as a replica.
        let unknown = nodes(&|it| !cluster.emitted_by(it).synced || !cluster.is_replayed(it));
        let replicas = info.durable | incomplete | unknown;
        // The leader counts in its own configuration, which may precede or follow that of the entry.
        let mut others = cluster.configs.all().flat_map(|it| &it.reported);
        if cluster.configs.in_force(info.config)?.is_quorum(replicas)
            || others.any(|it| it.is_quorum(replicas))
        {
            return None;
        }

        let why = format!(
            "{} {verb} index {idx} in term {term}, in which no quorum persisted it and the leader never committed it. \
             Only committed entries may be applied: a later leader can replace this one",
            cluster.names.name(place.node())
        );
        Some(WrongStep {
            rule: (Invariant::CommitSafety, anomaly::UNCOMMITTED),
            why,
            events: vec![(place, term, format!("{verb} index {idx}"))],
            focus: Focus::idx(idx).and_term(term),
        })
    }
}

/// Rule 1.
fn judge_usurped(term: u64, usurped: &Usurped, all: AllTraces<'_>) -> Option<WrongStep> {
    let (&Usurped { place, idx, won_term }, cluster) = (usurped, all.cluster);
    let node = place.node();

    // If the winner of the term holds the entry, the event only has the wrong `src`.
    let winner = cluster.leaders_of(term);
    let mut entries = cluster.table.at(idx).filter(|(_, it)| it.term == term);
    let is_own = entries.any(|(_, it)| it.holders & 1 << node != 0 && it.holders & winner == 0);
    if !is_own || !all.streams.is_complete(node) {
        return None;
    }

    let why = format!(
        "{} won term {won_term}, but creates an entry of term {term} without an election. A leader must step down \
         when it sees a later term: the winner of that term can write another entry at index {idx}",
        cluster.names.name(node)
    );
    Some(WrongStep {
        rule: (Invariant::ElectionSafety, anomaly::UNELECTED_LEADER),
        why,
        events: vec![(place, term, format!("appends index {idx} as a leader"))],
        focus: Focus::idx(idx).and_term(term),
    })
}
