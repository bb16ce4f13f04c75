//! The steps of planning that a fault kind can customise.
//!
//! `planning.rs` takes each kind through the same steps. A kind uses a hook to exclude some
//! targets, to fit its plan to the system's limits, or to reject the plan.

use std::num::NonZeroUsize;

use protocol::NodeId;
use serde_json::{Map, Value as Json};

use super::{NodeView, Plan, Skip, View};
use crate::time::Nanos;

/// A due fault, and the state of the run beyond the [`View`].
pub struct Context<'a> {
    /// The members, then the twins.
    pub nodes: &'a [NodeView],
    /// The targets that a script fixes.
    pub targets: &'a [NodeId],
    /// Whether drawn links must affect all of them. Otherwise the first is only preferred.
    pub needs_all_targets: bool,
    /// The parameters that a script fixes.
    pub params: &'a Map<String, Json>,
    /// The fault's duration; `None`: until the final heal.
    pub lasts: Option<Nanos>,
    /// The system file's `membership.max_non_voters`.
    pub max_non_voters: Option<NonZeroUsize>,
    /// Whether drawn partitions must block connections instead of resetting them.
    pub keeps_connections: bool,
    /// The nodes that an earlier `lie` fault has not released yet.
    pub lying: &'a [NodeId],
}

/// The hooks of [`FaultKind::resolve`](super::FaultKind::resolve), in the order of their calls. None
/// has access to the random stream, so a hook cannot shift the draws of saved seeds.
#[derive(Clone, Copy, Debug)]
pub struct Hooks {
    /// Before the draw: hides the candidates that contradict the scripted parameters.
    pub narrow: fn(&mut NodeView, &Context<'_>),
    /// After the draw: fits the plan to the fault's duration and the system's limits.
    pub fit: fn(&mut Plan, &View<'_>, &Context<'_>),
    /// Whether the drawn plan already names twins. Otherwise each twin shares its original's fault.
    pub places_twins: bool,
    /// Runs last, also for fully scripted faults: restricts or rejects the plan.
    pub admit: fn(Plan, &View<'_>, &Context<'_>) -> Result<Plan, Skip>,
}

impl Hooks {
    /// Hooks that change nothing.
    pub const NONE: Hooks = Hooks {
        narrow: |_, _| {},
        fit: |_, _, _| {},
        places_twins: false,
        admit: |plan, _, _| Ok(plan),
    };
}
