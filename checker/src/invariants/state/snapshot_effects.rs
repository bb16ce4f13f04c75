//! The events that move a node's log or indexes back to a snapshot which came in the same step.
//!
//! A step is a state line. In other traces it ends at the next entry, vote or change of the role.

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
        // Between two whole logs, a snapshot of a prefix looks like the node's own, whoever sent it.
        let has_whole_steps = input.shows_log_after_steps();
        let back_to = match kind {
            TraceKind::Snap(snap) if snap.op == "install" || has_whole_steps => {
                self.steps.entry(place.node()).or_default().snapshot =
                    Some(Mark { place, idx: snap.idx });
                None
            }
            TraceKind::Trunc(trunc) => Some(trunc.from_idx.saturating_sub(1)),
            TraceKind::Commit(commit) if commit.idx < before.commit => Some(commit.idx),
            TraceKind::Apply(apply) if Some(apply.idx) <= before.applied => {
                Some(apply.idx.saturating_sub(1))
            }
            TraceKind::Append(_)
            | TraceKind::Vote(_)
            | TraceKind::Step(_)
            | TraceKind::Start(_)
                if !has_whole_steps =>
            {
                return self.end_step(place.node());
            }
            _ => return,
        };

        let step = self.steps.entry(place.node()).or_default();
        if let Some(idx) = back_to.filter(|_| step.setbacks.len() < SETBACKS_MAX) {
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
