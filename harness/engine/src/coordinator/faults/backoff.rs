//! The time for which a partition outlasts its heal, in real time.
//!
//! TCP doubles its retransmission timeout while its segments are dropped. After the heal, a
//! connection stays silent until that timer fires, and no node is to blame. The cluster therefore
//! counts as healed only once the driver's measured backoff has passed.

use std::time::Duration;

use cluster::nemesis::impact::NodeSet;
use cluster::net::Effect;

use super::{ActiveFault, Faults};
use crate::coordinator::event::{Action, Nanos, Note, nanos};

#[derive(Clone, Copy)]
pub(super) struct Backoff {
    /// The time of the latest heal.
    since: Nanos,
    /// The latest retransmission that was measured.
    until: Nanos,
    /// The measurements that the driver still owes.
    pending: u32,
    /// The nodes that the healed faults disturbed.
    pub(super) nodes: NodeSet,
}

impl Backoff {
    /// `None` while it is being measured.
    pub(super) fn end(self) -> Option<Nanos> {
        (self.pending == 0).then_some(self.until)
    }
}

impl ActiveFault {
    /// Whether its links must work again at the very moment of a change, as those of a script's
    /// stages and of the rounds of twins must. A backoff would blur their sequence.
    pub(super) fn is_exact(&self) -> bool {
        self.stage_end.is_some() || self.rounds.is_some()
    }

    fn drops_packets(&self) -> bool {
        !self.is_exact() && self.links.iter().any(|(_, _, effect)| *effect == Effect::Block)
    }
}

impl Faults {
    /// Whether a fault drops the segments of the kernel's TCP, or a connection still backs off.
    pub fn disrupts_tcp(&self) -> bool {
        self.backoff.is_some()
            || self.plan.has_backoff && self.active.values().any(ActiveFault::drops_packets)
    }

    /// Call this after the links of a healed fault were restored.
    pub(super) fn begin_backoff(&mut self, fault: &ActiveFault, now: Nanos, out: &mut Vec<Action>) {
        if !self.plan.has_backoff || !fault.drops_packets() {
            return;
        }

        let backoff =
            self.backoff.get_or_insert(Backoff { since: now, until: now, pending: 0, nodes: 0 });
        backoff.since = now;
        backoff.pending += 1;
        backoff.nodes |= fault.disturbed_nodes();
        out.push(Action::MeasureBackoff);
    }

    pub fn backoff_measured(&mut self, now: Nanos, length: Duration, out: &mut Vec<Action>) {
        let Some(backoff) = &mut self.backoff else { return };
        backoff.pending -= 1;
        backoff.until = backoff.until.max(now.saturating_add(nanos(length)));

        // Only these schedules have checks that depend on when a fault ended.
        if self.plan.schedule.has_quiet_times() {
            out.push(Action::Note(Note::Backoff(backoff.since..backoff.until)));
        }
    }

    pub(super) fn expire_backoff(&mut self, now: Nanos) {
        if self.backoff.take_if(|it| it.end().is_some_and(|end| end <= now)).is_some() {
            self.rejoining.healed(now, std::iter::empty());
            self.begin_owed_quiet(now);
        }
    }
}
