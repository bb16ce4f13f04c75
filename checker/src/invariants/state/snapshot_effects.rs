//! The events that move a node's log or indexes back to a snapshot which came in the same step.
//!
//! A step is a state line. Other traces do not mark its end, and much time may pass between two
//! events. There it ends at the next entry, vote or change of the role, and within it:
//!
//! - a truncation counts only if nothing was synced, committed or applied in between;
//! - a lowered index counts only if it follows the snapshot and returns exactly to it.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use crate::invariants::input::kind::Input;
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::state::node_state::NodeState;

/// A step has a truncation, a commit and an application at most, unless the node has another bug.
const SETBACKS_MAX: usize = 8;

/// An event, and the index at which it leaves the log, the state machine or the snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub place: Place,
    pub idx: u64,
}

#[derive(Debug, Default)]
struct Step {
    snapshot: Option<Mark>,
    /// Whether the log has been synced or used since the snapshot.
    is_log_settled: bool,
    /// The events that wait for a snapshot.
    setbacks: Vec<Mark>,
}

#[derive(Debug, Default)]
pub(crate) struct SnapshotEffects {
    steps: BTreeMap<NodeIndex, Step>,
    /// By event, the snapshot.
    effects: BTreeMap<Place, Mark>,
}

impl SnapshotEffects {
    /// Notes an event, given the node's state before it.
    pub fn push(&mut self, place: Place, kind: &TraceKind, before: &NodeState, input: Input) {
        let has_whole_steps = input.shows_log_after_steps();
        let step = self.steps.entry(place.node()).or_default();
        let (truncated, lowered) = match kind {
            // Between two whole logs, InstallSnapshot of a prefix looks like a compaction.
            TraceKind::Snap(snap) if snap.op == "install" || has_whole_steps => {
                (step.snapshot, step.is_log_settled) = (Some(Mark { place, idx: snap.idx }), false);
                (None, None)
            }
            TraceKind::Trunc(trunc) => (Some(trunc.from_idx.saturating_sub(1)), None),
            TraceKind::Commit(commit) if commit.idx < before.commit => (None, Some(commit.idx)),
            TraceKind::Apply(apply) if Some(apply.idx) <= before.applied => {
                (None, Some(apply.idx.saturating_sub(1)))
            }
            _ if has_whole_steps => return,
            TraceKind::Synced(_) | TraceKind::Commit(_) | TraceKind::Apply(_) => {
                step.is_log_settled = true;
                return step.setbacks.clear();
            }
            TraceKind::Append(_)
            | TraceKind::Vote(_)
            | TraceKind::Step(_)
            | TraceKind::Start(_) => return self.end_step(place.node()),
            _ => return,
        };

        let is_at_snapshot = |idx: &u64| step.snapshot.is_some_and(|it| it.idx == *idx);
        let lowered = lowered.filter(|idx| has_whole_steps || is_at_snapshot(idx));
        if truncated.is_some() && step.is_log_settled {
            step.snapshot = None;
        }
        if let Some(idx) = truncated.or(lowered).filter(|_| step.setbacks.len() < SETBACKS_MAX) {
            step.setbacks.push(Mark { place, idx });
        }
        if let Some(snapshot) = step.snapshot.filter(|_| self.effects.len() < RECORDS_MAX) {
            let effects = step.setbacks.drain(..).filter(|it| it.idx <= snapshot.idx);
            self.effects.extend(effects.map(|it| (it.place, snapshot)));
        }
    }

    pub fn end_step(&mut self, node: NodeIndex) {
        self.steps.remove(&node);
    }

    /// The snapshot to which this event went back.
    pub fn cause(&self, event: Place) -> Option<Mark> {
        self.effects.get(&event).copied()
    }
}
