//! Decides when due faults are skipped before they are planned.
//!
//! A test can request a period without faults through `ANTITHESIS_STOP_FAULTS`. Faults also pause
//! while a difference between the nodes' states is being confirmed, and random ones while they keep
//! every operation from succeeding. A fault that cannot wait is skipped if a restart could hide a
//! hang, or if the cluster is not ready for an operator action.

use std::time::Duration;

use super::{Faults, starvation};
use crate::coordinator::Totals;
use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::nodes::Nodes;

impl Faults {
    /// Ends the active faults, and injects no others during this period. It begins once TCP has
    /// recovered from them.
    pub fn keep_quiet(&mut self, now: Nanos, period: Duration) {
        self.owed_quiet = self.owed_quiet.max(Some(period));
        self.begin_owed_quiet(now);
        self.end(now, None);
    }

    pub(super) fn begin_owed_quiet(&mut self, now: Nanos) {
        let Some(period) = self.owed_quiet else { return };
        self.quiet_until = self.quiet_until.max(Some(now.saturating_add(nanos(period))));
        if !self.disrupts_tcp() {
            self.owed_quiet = None;
        }
    }

    /// The node that gets no faults because it stops them, once they have really been stopped.
    pub(super) fn spared_switch(&self) -> Option<&protocol::NodeId> {
        self.plan.switch.as_ref().filter(|_| self.quiet_until.is_some())
    }

    /// Like [`Faults::keep_quiet`], for as long as this is set.
    pub fn suspend(&mut self, now: Nanos, is_suspended: bool) {
        if !std::mem::replace(&mut self.is_suspended, is_suspended) && is_suspended {
            self.end(now, None);
        }
    }

    /// Updates the outcomes of the workload.
    pub fn count(&mut self, totals: Totals) {
        self.starvation.count(totals);
        self.recovery_wait.count(totals);
    }

    /// The reason to skip a due fault.
    pub(super) fn why_withheld(
        &mut self,
        pending: &PendingFault,
        now: Nanos,
        nodes: &Nodes,
    ) -> Option<&'static str> {
        if self.owed_quiet.is_some() || self.quiet_until.is_some_and(|end| now < end) {
            return Some("a test called ANTITHESIS_STOP_FAULTS");
        }
        if self.is_suspended {
            return Some("the states of the nodes differ, and are read again");
        }
        // A fault that belongs to an event cannot wait.
        if self.may_cure_hang(pending) && !pending.is_independent() {
            return Some("a node does not answer, and a restart could hide a hang");
        }
        if self.is_futile(pending, nodes) {
            return Some("the cluster is not ready for an action");
        }

        let is_starved =
            !pending.is_scripted && self.starvation.is_starved(now, self.clients.len() as u64);
        is_starved.then_some(starvation::REASON)
    }
}
