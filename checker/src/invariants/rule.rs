//! What a new invariant implements: see [`Rule`]. `mod.rs` lists the rules once, in `rules!`.

use std::fmt::Debug;

use protocol::trace::TraceEvent;

use super::cluster::{Cluster, Offered, Update};
use super::coverage::Coverage;
use super::facts::Stated;
use super::finding::{Invariant, Outcome};
use super::gaps::Gaps;
use super::place::NodeIndex;
use super::stream::Streams;

/// An event, and what is known of the cluster when it comes.
#[derive(Clone, Copy)]
pub(super) struct Traced<'a> {
    /// The node that traced it.
    pub node: NodeIndex,
    pub event: &'a TraceEvent,
    /// In [`Rule::before`] as it was before the event, in [`Rule::after`] as it is with it.
    pub cluster: &'a Cluster,
}

/// What is known once all traces were read.
#[derive(Clone, Copy)]
pub(super) struct AllTraces<'a> {
    pub cluster: &'a Cluster,
    pub streams: &'a Streams,
    /// What is missing, of all that [`Rule::NEEDS_LOGS`] makes matter. [`Outcome::Valid`] is only for
    /// traces without any: end with `Earliest::outcome` or `Gaps::into_outcome`.
    pub gaps: &'a Gaps,
}

/// One of Raft's properties, judged event by event.
pub(super) trait Rule: Default + Debug {
    /// The invariant that it judges.
    const INVARIANT: Invariant;

    /// Names of the trace events that it looks at. If one of them cannot be read, the outcome is unknown
    /// instead of valid.
    const EVENTS: &'static [&'static str];

    /// Whether it needs to know what nodes have in their logs. If a log cannot be followed, the outcome is
    /// unknown instead of valid.
    const NEEDS_LOGS: bool = true;

    /// What some node must trace for it to find anything, and whether one does. If not, it is skipped.
    fn needs(_offered: &Offered) -> Vec<(&'static str, bool)> {
        Vec::new()
    }

    /// Looks at an event before it changes the cluster.
    fn before(&mut self, _traced: Traced<'_>) {}

    /// Looks at an event that has changed the cluster, and at what it changed.
    fn after(&mut self, _traced: Traced<'_>, _update: &Update) {}

    /// Forgets what lies below this log index, where the cluster no longer remembers entries.
    fn forget_below(&mut self, _floor: u64, _cluster: &Cluster) {}

    fn finish(&mut self, all: AllTraces<'_>) -> Outcome;

    /// Looks at an event of a partial trace, and records which clauses it could judge.
    fn fact(&mut self, _stated: Stated<'_>, _coverage: &mut Coverage) {}

    /// The outcome for partial traces.
    fn finish_facts(&mut self, _all: AllTraces<'_>, _coverage: &mut Coverage) -> Outcome {
        Outcome::Skipped { why: "it needs complete traces".to_owned() }
    }
}
