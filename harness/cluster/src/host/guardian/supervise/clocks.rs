//! Serves the nodes' intercepted clock calls, and applies `SetClock`.

use std::os::fd::{AsFd as _, BorrowedFd};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use protocol::NodeId;
use tracer::real_time::{ClockError, Clocks};

use super::Supervisor;
use super::running::Running;
use crate::host::guardian::GuardianEvent;
use crate::time::ClockSetting;

/// The most calls of one node that are answered in a batch, so that commands and signals are not
/// starved.
const ANSWERS_MAX: usize = 64;

impl Supervisor {
    /// The seccomp listeners of the running nodes, for `poll`.
    pub(super) fn clock_calls(&self) -> Vec<BorrowedFd<'_>> {
        let clocks = self.clocks.iter().filter(|(node, _)| self.is_running(node));
        clocks.map(|(_, clocks)| clocks.as_fd()).collect()
    }

    fn is_running(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(Running::is_alive)
    }

    /// All living processes of a node.
    fn processes(&self, node: &NodeId) -> Vec<i32> {
        let all = self.nodes.get(node).map_or_default(Running::processes);
        all.iter().map(|process| process.pid).collect()
    }

    /// Registers the clocks of a new incarnation, which continue from those of the previous one.
    pub(super) fn register_clocks(&mut self, node: &NodeId, clocks: Option<Clocks>) {
        let Some(clocks) = clocks else { return };
        let clocks = match self.clocks.remove(node) {
            Some(before) => clocks.after(&before),
            None => clocks,
        };
        self.clocks.insert(node.clone(), clocks);
    }

    /// Answers the pending clock calls. Returns whether there were any.
    pub(super) fn answer_clock_calls(&mut self) -> bool {
        let mut has_answered = false;
        for clocks in self.clocks.values_mut() {
            for _ in 0..ANSWERS_MAX {
                let mut waits = [PollFd::new(clocks.as_fd(), PollFlags::POLLIN)];
                let is_pending = poll(&mut waits, PollTimeout::ZERO) == Ok(1)
                    && waits[0].revents().is_some_and(|events| events.contains(PollFlags::POLLIN));
                if !is_pending {
                    break;
                }
                has_answered = true;
                // After an error, the node stays blocked until it is killed. Its log shows where.
                let Ok(()) = clocks.answer() else { break };
            }
        }
        has_answered
    }

    pub(super) fn set_clock(&mut self, node: NodeId, clock: ClockSetting) {
        let error = ClockError {
            ahead_ns: clock.offset_ns,
            rate_ppb: clock.rate_ppb.max(ClockSetting::RATE_PPB_MIN),
            most_ns: clock.error_max_ns,
        };
        // A process that is starting up has pending calls. Answer them, and retry.
        let is_set = loop {
            let processes = self.processes(&node);
            let Some(clocks) = self.clocks.get_mut(&node) else { break false };
            if clocks.set(error, processes) {
                break true;
            }
            if !self.answer_clock_calls() {
                break false;
            }
        };
        self.emit(&match is_set {
            true => GuardianEvent::ClockSet { node, clock },
            false => GuardianEvent::ClockFailed { node },
        });
    }
}
