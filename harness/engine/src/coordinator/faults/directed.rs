//! Lets the episode runner schedule and end faults.
//!
//! An *episode* forces one race, for example a kill while a thread is held at a breakpoint. Its
//! faults must follow the progress of that race, so they come from neither the random schedule nor
//! a script.

use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::net::FaultId;
use protocol::NodeId;
use results::Span;
use results::fault_group::Group;
use results::fault_log::Cause;
use results::script::ScriptedFault;

use super::{EffectState, Faults};
use crate::coordinator::event::Nanos;
use crate::coordinator::faults::pending_fault::PendingFault;

impl Faults {
    /// Schedules a fault that prefers this node. Without `lasts`, it stays until [`Faults::end`].
    pub fn direct(
        &mut self,
        at: Nanos,
        kind: &'static FaultKind,
        node: Option<NodeId>,
        lasts: Option<Duration>,
        cause: Cause,
    ) -> FaultId {
        let script = ScriptedFault { lasts: lasts.map(Span), ..ScriptedFault::default() };
        let mut fault = PendingFault::unscripted(script, kind);
        if kind.group == Some(Group::Disk) {
            fault.params.insert("skip".into(), 0.into());
        }
        (fault.targets, fault.actor, fault.cause) = (Vec::new(), node, cause);
        self.queue.add(at, fault)
    }

    /// Ends one active fault or all, whether or not they have taken effect.
    pub fn end(&mut self, now: Nanos, only: Option<FaultId>) {
        for (_, fault) in self.active.iter_mut().filter(|it| only.is_none_or(|id| id == *it.0)) {
            (fault.until, fault.effect_state) = (fault.until.min(now), EffectState::Observed);
        }
    }

    /// Whether no fault is pending or active, and all nodes are members.
    pub fn are_over(&self) -> bool {
        self.is_healed()
            && self.queue.next_wakeup().is_none()
            && self.operator.actions.is_idle()
            && self.operator.membership_problem().is_none()
    }
}
