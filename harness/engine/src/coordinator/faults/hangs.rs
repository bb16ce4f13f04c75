//! Keeps the nemesis from causing a false hang, and from hiding a real one.
//!
//! A timeout during a fault is no evidence, so the failure detector must know which nodes the active
//! faults may silence. And a restart would cure a deadlock before it is proven, so random faults that
//! can restart a process wait while some node may hang. Scripted faults never wait.

use cluster::nemesis::impact::NodeSet;
use cluster::nemesis::kinds::stall;
use results::fault_group::Group;

use super::recovery_wait::disturbs;
use super::{ActiveFault, Faults};
use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::limits;
use crate::coordinator::nodes::{Nodes, Process};
use crate::coordinator::plan::Schedule;
use crate::coordinator::progress::failure_detector::Disturbance;

impl ActiveFault {
    /// The nodes that may leave any request unanswered because of this fault.
    pub(super) fn disturbed_nodes(&self) -> NodeSet {
        match self.kind.group {
            Some(Group::ClientLinks | Group::Tcp) => NodeSet::MAX,
            _ => !self.on_members.majority(),
        }
    }
}

impl Faults {
    /// The timeouts that the active faults explain.
    pub fn disturbance(&self, nodes: &Nodes) -> Disturbance {
        let mut all = Disturbance::default();

        // Nothing says which node an unfinished change has removed.
        if self.operator.actions.owes_undo() || self.operator.membership_problem().is_some() {
            all.nodes = NodeSet::MAX;
        }

        for fault in self.active.values() {
            if disturbs(fault) || !fault.links.is_empty() || stall::is_stall(fault.kind) {
                all.is_general = true;
                all.nodes |= fault.disturbed_nodes();
            }
        }
        if let Some(backoff) = self.backoff {
            all.is_general = true;
            all.nodes |= backoff.nodes;
        }

        for (at, node) in nodes.iter().enumerate().filter(|(_, it)| !it.has_completed) {
            let is_faulty = node.is_damaged() || nodes.byzantine.contains(&node.id);
            if node.paused && self.is_closed {
                // The workload `api` has paused it, to test whether a read needs the other nodes.
                all.nodes = NodeSet::MAX;
            } else if node.process != Process::Running || node.paused || is_faulty {
                all.nodes |= 1 << at;
            }
        }
        all.is_general |= all.nodes != 0;
        all
    }

    /// Whether a drawn fault may restart a process while a node is silent. The cause of a hang may
    /// be on another node, so its targets do not matter.
    pub(super) fn may_cure_hang(&self, pending: &PendingFault) -> bool {
        self.silent.is_some() && self.is_drawn_restart(pending)
    }

    /// Whether a due restart must wait until the health probe has reached every node.
    pub(super) fn awaits_health_probe(&mut self, pending: &PendingFault, now: Nanos) -> bool {
        if !self.is_drawn_restart(pending) || !pending.is_independent() {
            return false;
        }

        let due_at = self.restart_due_at.take().unwrap_or(now);
        let must_wait = self.has_unheard_node && pending.postponed < nanos(limits::TURN_TIMEOUT);
        self.restart_due_at = must_wait.then_some(due_at);
        must_wait
    }

    fn is_drawn_restart(&self, pending: &PendingFault) -> bool {
        let restarts = match pending.kind.group {
            // These may end in a restart.
            Some(Group::Process | Group::Disk) => true,
            Some(Group::Membership) => self.plan.membership.is_some(),
            Some(group) => group.restarts_nodes(),
            // The operator's actions can do anything.
            None => true,
        };
        let is_drawn = !pending.is_scripted && matches!(self.plan.schedule, Schedule::Random);
        restarts && is_drawn
    }
}
