//! The [`Rule`] trait, which most invariants implement, and its inputs.

use std::fmt::Debug;

use protocol::NodeId;
use protocol::trace::{Fact, TraceEvent};

use super::cluster::{Cluster, Emitted, Update};
use super::configuration::{Configuration, Voters};
use super::coverage::{Clause, Coverage};
use super::finding::{Focus, Invariant, Witness};
use super::gaps::Gaps;
use super::judgement::Judgement;
use super::place::{NodeIndex, Place};
use super::stream::Streams;
use super::violation::Violation;

/// An event of a complete trace, with the cluster's state.
#[derive(Clone, Copy)]
pub(super) struct Traced<'a> {
    /// The node that traced it.
    pub node: NodeIndex,
    pub event: &'a TraceEvent,
    /// The state before the event in [`Rule::before`], and after it in [`Rule::after`].
    pub cluster: &'a Cluster,
}

/// A fact of an observed trace, with the cluster's state.
#[derive(Clone, Copy)]
pub(super) struct ObservedFact<'a> {
    pub place: Place,
    pub term: u64,
    pub fact: &'a Fact,
    pub cluster: &'a Cluster,
}

impl ObservedFact<'_> {
    pub fn name(&self) -> &NodeId {
        self.cluster.names.name(self.place.node())
    }

    /// The configuration in which to count the fact's quorum.
    pub fn configuration(&self) -> Option<Configuration> {
        let voters =
            |nodes: &[NodeId]| (!nodes.is_empty()).then(|| Voters(self.cluster.set(nodes)));
        Some(Configuration {
            voters: voters(&self.fact.voters)?,
            old: voters(&self.fact.voters_old),
        })
    }

    /// A violation whose only witness is this fact.
    pub fn violation(&self, why: String) -> Violation {
        let (term, what) = (Some(self.term), self.fact.to_string());
        let events = vec![Witness::new(&self.cluster.names, self.place, term, what)];
        Violation::new(why, events, Focus { term, idx: self.fact.idx })
    }
}

/// The state at the end of all traces.
#[derive(Clone, Copy)]
pub(super) struct AllTraces<'a> {
    pub cluster: &'a Cluster,
    pub streams: &'a Streams,
    /// The gaps, including replay errors if [`Rule::NEEDS_LOGS`] is set. Any gap rules out a
    /// valid outcome, so pass them to the [`Judgement`].
    pub gaps: &'a Gaps,
}

/// A Raft invariant that is checked event by event. `rules!` in `mod.rs` registers it.
pub(super) trait Rule: Default + Debug {
    const INVARIANT: Invariant;

    /// The trace events that the rule reads. If such an event is unreadable, a valid outcome
    /// becomes unknown.
    const EVENTS: &'static [&'static str];

    /// Whether the rule reads replayed logs. If so, a replay error makes a valid outcome unknown.
    const NEEDS_LOGS: bool = true;

    /// The required events, and whether any node emitted each. If a required event is absent, the
    /// rule is skipped.
    fn needs(_offered: &Emitted) -> Vec<(&'static str, bool)> {
        Vec::new()
    }

    /// Checks an event before it is applied to the cluster.
    fn before(&mut self, _traced: Traced<'_>) {}

    /// Checks an event after it was applied to the cluster.
    fn after(&mut self, _traced: Traced<'_>, _update: &Update) {}

    /// Called before the cluster evicts the entries below this index.
    fn forget_below(&mut self, _floor: u64, _cluster: &Cluster) {}

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement;

    /// After [`Rule::finish`]: the clauses that empty optional fields left unchecked.
    fn unchecked(&self) -> Vec<Clause> {
        Vec::new()
    }

    /// Checks an event of a partial trace, and records the clauses that it covers.
    fn fact(&mut self, _stated: ObservedFact<'_>, _coverage: &mut Coverage) {}

    /// The outcome for partial traces.
    fn finish_facts(&mut self, _all: AllTraces<'_>, _coverage: &mut Coverage) -> Judgement {
        Judgement::skipped("it needs complete traces")
    }
}
