//! Operations that an event causes: scripted operations with a trigger, and the bursts of
//! operations that clients send to a stalled node.

use protocol::NodeId;

use super::Clients;
use crate::coordinator::client::TargetedOp;
use crate::coordinator::event::Nanos;
use crate::coordinator::op_script::Script;
use crate::nemesis::moments::{Condition, Seen};

impl Clients {
    /// Makes every idle client send its next operation to this node, now.
    pub fn burst(&mut self, node: &NodeId) {
        (0..self.clients.len()).for_each(|_| self.aim(node, TargetedOp::Any));
    }

    /// The armed triggers of scripted operations.
    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.source.script.iter().flat_map(Script::conditions)
    }

    /// The time at which the next trigger of a scripted operation is armed.
    pub fn next_arming(&self) -> Option<Nanos> {
        self.source.script.as_ref()?.next_arming()
    }

    pub fn arm(&mut self, now: Nanos) {
        self.source.script.iter_mut().for_each(|script| script.arm(now));
    }

    /// Schedules the operations that wait for this event, which happened `late` nanoseconds ago.
    pub fn seen(&mut self, now: Nanos, seen: &Seen<'_>, late: Nanos) {
        let (time, node) =
            (now.saturating_sub(late), self.nodes.iter().position(|it| it == seen.actor()));
        if self.source.script.as_mut().is_some_and(|script| script.seen(time, seen, node)) {
            self.follow_script(now);
        }
    }

    /// Drops the operations whose trigger has not fired, and returns a message about each.
    pub fn disarm(&mut self) -> impl Iterator<Item = String> {
        self.source.script.iter_mut().flat_map(Script::disarm)
    }
}
