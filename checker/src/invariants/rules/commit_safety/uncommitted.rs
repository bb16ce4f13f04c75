//! A node commits or applies an entry of its term only after that term's leader has committed it.
//!
//! Allowed: a leader may trace its commits late or never, and a follower may know by itself that a
//! quorum holds an entry. So a violation also needs the proof that no quorum persisted the entry in
//! its term.
//!
//! Cost: O(log n) per event, and one record for each term and node.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use crate::invariants::citation::{ALL_SERVERS, FOLLOW_COMMIT};
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::entry_table::EntryRef;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct UncommittedUses {
    /// By term, the highest index that a node committed as its leader.
    committed: BTreeMap<u64, u64>,
    /// By term and node, the last entry of that term which it treated as committed.
    used: BTreeMap<(u64, NodeIndex), Used>,
    is_full: bool,
}

#[derive(Debug)]
struct Used {
    place: Place,
    verb: &'static str,
    citation: &'static str,
    entry: EntryRef,
}

impl Monitor for UncommittedUses {
    const INVARIANT: Invariant = Invariant::CommitSafety;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        self.is_full |= self.committed.len() + self.used.len() >= RECORDS_MAX;
        if self.is_full || !cluster.input.shows_requests() || cluster.has_several_leaders {
            return;
        }

        // A leader may trace its last commit after it has stepped down.
        let term = event.head.term;
        let has_led = || cluster.leaders_of(term) & 1 << node != 0;
        match &event.kind {
            TraceKind::Commit(commit) if has_led() || commit.src == event.head.node => {
                let highest = self.committed.entry(term).or_default();
                *highest = commit.idx.max(*highest);
            }
            TraceKind::Commit(commit) => {
                self.note_used(("commits", FOLLOW_COMMIT), commit.idx, traced)
            }
            TraceKind::Apply(apply) if cluster.applied_index(node, apply) == Some(apply.idx) => {
                self.note_used(("applies", ALL_SERVERS), apply.idx, traced);
            }
            _ => {}
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        for (&(term, _), used) in self.used.iter().filter(|_| !self.is_full) {
            if let Some(step) = self.judge(term, used, all) {
                let make = || step.into_violation(all.cluster).citing(used.citation);
                violations.offer(Rule::Uncommitted, term, used.place, make);
            }
        }
        Judgement::of_steps(&violations, all.gaps)
    }
}

impl UncommittedUses {
    fn note_used(
        &mut self,
        (verb, citation): (&'static str, &'static str),
        idx: u64,
        traced: Traced<'_>,
    ) {
        let Traced { node, event, cluster } = traced;
        let (term, place) = (event.head.term, Place::new(node, &event.head));
        // An `apply` may carry the term of its entry, after a later term has committed that.
        if let Some(entry) = cluster.log(node).and_then(|log| log.at(idx))
            && cluster.table.get(entry).is_some_and(|it| it.term == term)
            && cluster.nodes[node].highest_term <= term
            && self.used.get(&(term, node)).is_none_or(|it| it.entry.idx < idx)
        {
            self.used.insert((term, node), Used { place, verb, citation, entry });
        }
    }

    fn judge(&self, term: u64, used: &Used, all: AllTraces<'_>) -> Option<WrongStep> {
        let (&Used { place, verb, entry, .. }, cluster) = (used, all.cluster);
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
            rule: Rule::Uncommitted,
            why,
            step: (place, term, format!("{verb} index {idx}")),
            proof: Vec::new(),
            focus: Focus::idx(idx).and_term(term),
        })
    }
}
