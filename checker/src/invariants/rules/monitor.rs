//! The [`Monitor`] trait, through which every rule sees the traces, and its arguments.

use std::fmt::Debug;

use protocol::NodeId;
use protocol::trace::{Fact, TraceEvent};

use crate::invariants::input::gaps::Gaps;
use crate::invariants::input::stream::Streams;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violation;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::state::cluster::{Cluster, Emitted, Update};
use crate::invariants::state::configuration::{Configuration, Voters};
use crate::invariants::table::{Clause, Invariant};

/// An event of a complete trace, with the cluster's state.
#[derive(Clone, Copy)]
pub(crate) struct Traced<'a> {
    /// The node that traced it.
    pub node: NodeIndex,
    pub event: &'a TraceEvent,
    /// The state before the event in [`Monitor::before`], and after it in [`Monitor::after`].
    pub cluster: &'a Cluster,
}

impl Traced<'_> {
    pub fn place(&self) -> Place {
        Place::new(self.node, &self.event.head)
    }
}

/// A fact of an observed trace, with the cluster's state.
#[derive(Clone, Copy)]
pub(crate) struct ObservedFact<'a> {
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
pub(crate) struct AllTraces<'a> {
    pub cluster: &'a Cluster,
    pub streams: &'a Streams,
    /// The gaps, including replay errors if [`Monitor::NEEDS_LOGS`] is set. Any gap rules out a
    /// valid outcome, so pass them to the [`Judgement`].
    pub gaps: &'a Gaps,
}

/// Checks one or more rules of an invariant, event by event. `monitors!` in `mod.rs` lists it.
pub(crate) trait Monitor: Default + Debug {
    const INVARIANT: Invariant;

    /// The trace events that it reads, besides those of the log. If such an event is unreadable, a
    /// valid outcome becomes unknown.
    const EVENTS: &'static [&'static str] = &[];

    /// Whether it reads replayed logs. If so, a replay error makes a valid outcome unknown.
    const NEEDS_LOGS: bool = true;

    /// The required events, and whether any node emitted each. If a required event is absent, the
    /// invariant is skipped.
    fn needs(_offered: &Emitted) -> Vec<(&'static str, bool)> {
        Vec::new()
    }

    /// Checks an event before it is applied to the cluster.
    fn before(&mut self, _traced: Traced<'_>) {}

    /// Checks an event after it was applied to the cluster.
    fn after(&mut self, _traced: Traced<'_>, _update: &Update) {}

    /// Called at a gap in an incarnation's trace.
    fn invalidate(&mut self, _node: NodeIndex, _incarnation: u32) {}

    /// Called when a node rejoins with an empty disk.
    fn replace(&mut self, _node: NodeIndex) {}

    /// Called before the cluster evicts the entries below this index.
    fn forget_below(&mut self, _floor: u64, _all: AllTraces<'_>) {}

    /// Marks the events on which no monitor may rely. Called before any of them finishes.
    fn distrust(&mut self, _cluster: &Cluster, _gaps: &mut Gaps) {}

    /// The result for complete traces.
    fn finish(&mut self, all: AllTraces<'_>) -> Judgement;

    /// After [`Monitor::finish`]: the clauses that empty optional fields left unchecked.
    fn unchecked(&self) -> Vec<Clause> {
        Vec::new()
    }

    /// Checks an event of a partial trace, or an `ack`, and records the clauses that it covers.
    fn fact(&mut self, _stated: ObservedFact<'_>, _coverage: &mut Coverage) {}

    /// The result for partial traces.
    fn finish_facts(&mut self, _all: AllTraces<'_>, _coverage: &mut Coverage) -> Judgement {
        Judgement::valid()
    }
}
