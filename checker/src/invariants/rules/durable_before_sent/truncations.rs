//! A follower removes an entry only at a conflict, and so never one of its current term.
//!
//! Allowed: a follower may truncate before it enters a later leader's term, and may remove entries
//! and append them again in one step. A former leader may remove entries of its own term.
//!
//! Cost: constant memory per node.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct Truncations {
    nodes: BTreeMap<NodeIndex, Incarnation>,
    violations: Violations,
}

#[derive(Debug, Default)]
struct Incarnation {
    /// A `trunc` that removed a durable entry of the node's term, while its step may go on.
    removal: Option<Removal>,
    /// Whether the last `append` since then ended in that term, so that nothing can have conflicted.
    is_refilled: bool,
    /// Whether the last `append` since a commit may be from the leader of a later term.
    is_ahead: bool,
    /// The last term that the node led.
    led: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Removal {
    place: Place,
    term: u64,
    idx: u64,
}

impl Monitor for Truncations {
    const INVARIANT: Invariant = Invariant::DurableBeforeSent;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if !cluster.input.shows_requests() || cluster.has_several_leaders {
            return;
        }
        let (own, term) = (self.nodes.entry(node).or_default(), event.head.term);
        let log = cluster.log(node).filter(|_| !matches!(event.kind, TraceKind::Start(_)));
        let Some(log) = log else { return *own = Incarnation::default() };

        // The node may have truncated for the leader of a later term, before it entered that term.
        own.removal.take_if(|it| it.term < term || own.is_ahead);
        match &event.kind {
            TraceKind::Append(append) => {
                let last = append.ents.last();
                own.is_refilled = last.is_some_and(|it| it.0 > log.base().idx && it.1 == term);
                own.is_ahead = last.is_some_and(|it| it.1 > term) && append.request_term.is_none();
            }
            TraceKind::Trunc(trunc) => {
                let idx = log.durable_to();
                let removes_current =
                    (1..=idx).contains(&trunc.from_idx) && cluster.term_at(log, idx) == Some(term);
                own.is_refilled = false;
                if removes_current && own.led != Some(term) {
                    own.removal.get_or_insert(Removal { place: traced.place(), term, idx });
                }
            }
            // The `install` of the snapshot that replaces the entries may follow its commit.
            TraceKind::Commit(commit) if own.removal.is_some_and(|it| it.idx <= commit.idx) => {
                own.removal = None;
            }
            TraceKind::Synced(synced) if !own.is_refilled || synced.idx < log.last() => {}
            // These end the step or begin another, so the log is what the step has left.
            TraceKind::Synced(_)
            | TraceKind::Commit(_)
            | TraceKind::Step(_)
            | TraceKind::Vote(_)
            | TraceKind::Leader(_) => {
                if let Some(removal) = own.removal.take().filter(|it| log.last() < it.idx) {
                    needless(removal, cluster).report(&mut self.violations, cluster);
                }
            }
            _ => {}
        }

        match &event.kind {
            TraceKind::Leader(_) => own.led = Some(term),
            TraceKind::Commit(_) => own.is_ahead = false,
            _ => {}
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        Judgement::of_steps(&self.violations, all.gaps)
    }
}

fn needless(Removal { place, term, idx }: Removal, cluster: &Cluster) -> WrongStep {
    WrongStep {
        rule: Rule::NoConflict,
        why: format!(
            "{} removes its durable entry at index {idx}, which is of its current term {term}. A follower may remove \
             entries only at a conflict: the leader may have counted this one, and commit it without a quorum",
            cluster.names.name(place.node())
        ),
        step: (place, term, format!("removes index {idx}")),
        proof: Vec::new(),
        focus: Focus::idx(idx).and_term(term),
    }
}
