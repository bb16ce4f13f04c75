//! The events that a trace source supplies, and its guarantees about them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::state::Quorums;

use super::kind::Input;
use crate::invariants::table::Clause;

/// The guarantees of a run's traces. The default describes nodes that trace themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Supply {
    /// The events to judge; `None` for all. Without `start`, the traces are partial.
    pub events: Option<BTreeSet<String>>,
    /// Events that may be traced before the state that they report is fsynced, so a crash can undo
    /// that state.
    pub early: BTreeSet<String>,
    /// Events that may be out of order within their node's trace.
    pub unordered: BTreeSet<String>,
    /// Set if each trace may be truncated at a different point. Holds the reason.
    pub gap: Option<String>,
    /// The events were derived from state lines.
    pub from_states: bool,
    /// Lines or nodes are missing, and the caller reports which. A valid outcome covers the rest.
    pub is_excerpt: bool,
    /// The group is one of several. If it elects or commits nothing, the invariants that need this
    /// are skipped instead of unknown.
    pub may_be_idle: bool,
    /// The quorums that replace majorities, by the number of voters.
    pub quorums: BTreeMap<u32, Quorums>,
}

impl Supply {
    /// The kind of these traces.
    pub fn input(&self) -> Input {
        match self.events {
            _ if self.is_partial() => Input::Facts,
            _ if self.from_states => Input::StateLines,
            Some(_) => Input::Observed,
            None => Input::EventLog,
        }
    }

    /// Whether the traces are sets of facts, from which no log can be reconstructed.
    pub fn is_partial(&self) -> bool {
        !self.has("start")
    }

    /// Whether this event is judged. `hard` and `synced` are ignored if they may precede the fsync,
    /// because they then do not prove durability.
    pub fn has(&self, event: &str) -> bool {
        self.events.as_ref().is_none_or(|events| events.contains(event))
            && !(self.is_early(event) && matches!(event, "hard" | "synced"))
    }

    /// Whether these traces have what some rule of the clause needs.
    pub(crate) fn can_show(&self, clause: Clause) -> bool {
        clause.is_shown_by(self.input()) && clause.events().any(|event| self.has(event))
    }

    pub(crate) fn lacks_events(&self) -> bool {
        self.gap.is_some() || self.is_excerpt
    }

    pub(crate) fn is_early(&self, event: &str) -> bool {
        self.early.contains(event)
    }

    pub(crate) fn has_in_order(&self, event: &str) -> bool {
        self.has(event) && !self.unordered.contains(event)
    }
}
