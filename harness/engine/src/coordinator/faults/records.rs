//! Builds the records of the fault log.

use cluster::nemesis::FaultKind;
use cluster::net::FaultId;
use results::fault_log::{Cause, FaultEvent, FaultEvidence, FaultOp, SkipReason};

use crate::coordinator::event::{Action, Nanos};
use crate::coordinator::faults::pending_fault::PendingFault;

/// Records a due fault that cannot be injected.
pub(super) fn skip(pending: PendingFault, now: Nanos, reason: SkipReason) -> Action {
    let PendingFault { id, kind, targets, params, cause, .. } = pending;
    let event = FaultEvent { targets, params, ..event_of(id, now, FaultOp::Skip, kind) };
    Action::Fault(event.with_cause(&cause).with_evidence(&FaultEvidence::Abandoned { reason }))
}

pub(super) fn event_of(id: FaultId, time: Nanos, op: FaultOp, kind: &FaultKind) -> FaultEvent {
    FaultEvent::new(id.0.into(), time, op, kind.name).with_cause(&Cause::Schedule)
}
