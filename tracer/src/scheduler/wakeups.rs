//! Wakes blocked threads: timeouts, descriptor readiness, futexes, signals and exits.

use std::os::fd::AsFd as _;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::clock::host::HostClock;
use crate::network::packet::ConnectionId;
use crate::process::signals::{has_signal, sigmask_address};
use crate::process::table::ProcessIndex;
use crate::scheduler::run_queue::Scheduler;
use crate::scheduler::thread::{Condition, FutexKey, State, Thread};
use crate::time::Nanos;
use crate::tracee;

impl Scheduler {
    /// Wakes threads with a ready descriptor. Returns whether there were any.
    pub(crate) fn wake_by_descriptors(&mut self) -> bool {
        let mut requested = Vec::new();
        let mut whose = Vec::new();
        for (at, thread) in self.threads.iter().enumerate() {
            if let State::Blocked(wait) = &thread.state
                && let Condition::Descriptors(descriptors) = &wait.on
                && !self.is_paused(thread)
            {
                for (descriptor, flags) in descriptors {
                    requested.push(PollFd::new(descriptor.as_fd(), *flags));
                    whose.push((at, *flags));
                }
            }
        }
        if requested.is_empty() || poll(&mut requested, PollTimeout::ZERO).unwrap_or(0) <= 0 {
            return false;
        }
        let ready = requested
            .iter()
            .zip(whose)
            .filter(|(requested, (_, flags))| is_ready(requested, *flags));
        let ready: Vec<usize> = ready.map(|(_, (at, _))| at).collect();
        for at in &ready {
            self.threads[*at].retry();
            self.threads[*at].ready_in = Some(self.slices + 1);
        }
        !ready.is_empty()
    }

    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        let deadline = |thread: &Thread| match &thread.state {
            State::Blocked(wait) if !self.is_paused(thread) => wait.deadline,
            _ => None,
        };
        self.threads.iter().filter_map(deadline).min()
    }

    /// Wakes threads whose deadline has expired.
    pub(crate) fn wake_by_time(&mut self) {
        for thread in &mut self.threads {
            let State::Blocked(wait) = &thread.state else { continue };
            let is_due = wait.deadline.is_some_and(|deadline| deadline <= self.now);
            if !is_due || self.paused[thread.host] {
                continue;
            }
            match &wait.on {
                Condition::Futex { .. } => thread.wake(-(Errno::ETIMEDOUT as i64)),
                Condition::Time => thread.wake(0),
                // SO_SNDTIMEO has expired; the handshake continues.
                Condition::Connection(_) => thread.wake(-(Errno::EINPROGRESS as i64)),
                Condition::Descheduled => thread.state = State::Runnable,
                // The handler polls once more and produces the timeout result.
                _ => thread.retry(),
            }
        }
    }

    /// Emulates the futex wakeup of `CLONE_CHILD_CLEARTID` after a thread exit.
    pub(crate) fn wake_joined(&mut self, process: ProcessIndex) {
        for thread in &mut self.threads {
            if let State::Blocked(wait) = &thread.state
                && let Condition::Futex { key, expected, .. } = &wait.on
                && thread.process == process
                && *expected != 0
                && tracee::read_u32(thread.id, key.address) == Some(0)
            {
                thread.wake(0);
            }
        }
    }

    /// After a child's exit, wakes the parent for `wait` or SIGCHLD.
    pub(crate) fn wake_parent(&mut self, parent: ProcessIndex) {
        for thread in self.threads.iter_mut().filter(|thread| thread.process == parent) {
            if matches!(&thread.state, State::Blocked(wait) if matches!(wait.on, Condition::Child))
            {
                thread.retry();
            }
        }
        self.interrupt_signalled();
    }

    /// Interrupts blocked threads that have a deliverable signal.
    pub(crate) fn interrupt_signalled(&mut self) {
        for thread in &mut self.threads {
            let State::Blocked(_) = &thread.state else { continue };
            let Ok(r) = thread.registers() else { continue };
            if !has_signal(thread.id, &r) {
                continue;
            }
            let State::Blocked(wait) = &thread.state else { continue };
            match wait.on {
                Condition::Descheduled => thread.state = State::Runnable,
                Condition::Disk => {}
                Condition::Connection(_) => thread.wake(-(Errno::EINTR as i64)),
                Condition::Signal | Condition::Child => thread.retry(),
                // The kernel must deliver the signal under the temporary mask.
                _ if sigmask_address(thread.id, &r).is_some() => thread.retry(),
                _ if thread.at_syscall_entry => thread.wake(-(Errno::EINTR as i64)),
                _ => thread.retry(),
            }
        }
    }

    pub(crate) fn futex_wake_private(&mut self, at: usize, address: u64, count: u32) {
        self.wake(self.key(at, libc::FUTEX_PRIVATE_FLAG, address), count, u32::MAX);
    }

    pub(crate) fn key(&self, at: usize, command: i32, address: u64) -> FutexKey {
        let process = self.threads[at].process;
        let is_private = command & libc::FUTEX_PRIVATE_FLAG != 0;
        FutexKey { process: is_private.then_some(process), host: self.threads[at].host, address }
    }

    pub(crate) fn wake(&mut self, key: FutexKey, count: u32, bits: u32) -> i64 {
        let mut woken = 0;
        for at in self.waiting(key, bits).into_iter().take(count as usize) {
            self.threads[at].wake(0);
            woken += 1;
        }
        woken
    }

    pub(crate) fn requeue(&mut self, from: FutexKey, to: FutexKey, count: u32) -> i64 {
        let mut moved = 0;
        for at in self.waiting(from, u32::MAX).into_iter().take(count as usize) {
            if let State::Blocked(wait) = &mut self.threads[at].state
                && let Condition::Futex { key, .. } = &mut wait.on
            {
                *key = to;
                moved += 1;
            }
        }
        moved
    }

    /// The waiters on a futex, in FIFO order.
    fn waiting(&self, wanted: FutexKey, wanted_bits: u32) -> Vec<usize> {
        let waits = |at: &usize| match &self.threads[*at].state {
            State::Blocked(wait) => match wait.on {
                Condition::Futex { key, bits, .. } if key == wanted && bits & wanted_bits != 0 => {
                    Some((wait.number, *at))
                }
                _ => None,
            },
            _ => None,
        };
        let mut waiting: Vec<(u64, usize)> =
            (0..self.threads.len()).filter_map(|at| waits(&at)).collect();
        waiting.sort_unstable();
        waiting.into_iter().map(|(_, at)| at).collect()
    }

    /// Whether a thread was woken by a ready descriptor, and no other thread has run since.
    pub(crate) fn is_still_ready(&self, at: usize) -> bool {
        self.threads[at].ready_in == Some(self.slices)
    }

    /// Completes a blocking `connect`.
    pub(crate) fn wake_connecting(&mut self, id: ConnectionId, error: Option<Errno>) {
        for thread in &mut self.threads {
            if let State::Blocked(wait) = &thread.state
                && matches!(wait.on, Condition::Connection(connection) if connection == id)
            {
                thread.wake(error.map_or(0, |errno| -(errno as i64)));
            }
        }
    }

    /// Recomputes timeouts after a clock adjustment.
    pub(crate) fn recompute_deadlines(
        &mut self,
        host: usize,
        previous: &HostClock,
        clock: &HostClock,
    ) {
        let now = self.now;
        let rescheduled = |deadline| clock.rescheduled(previous, now, deadline);
        for thread in self.threads.iter_mut().filter(|thread| thread.host == host) {
            thread.deadline = thread.deadline.map(rescheduled);
            if let State::Blocked(wait) = &mut thread.state {
                wait.deadline = match thread.absolute_timeout {
                    Some((kind, reading)) => Some(clock.when(kind, now, reading)),
                    None => wait.deadline.map(rescheduled),
                };
            }
        }
    }
}

pub(crate) fn any_ready(descriptors: &[(Arc<OwnedFd>, PollFlags)]) -> bool {
    let requested =
        descriptors.iter().map(|(descriptor, flags)| PollFd::new(descriptor.as_fd(), *flags));
    let mut requested: Vec<PollFd<'_>> = requested.collect();
    poll(&mut requested, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
        && requested
            .iter()
            .zip(descriptors)
            .any(|(requested, (_, flags))| is_ready(requested, *flags))
}

/// Masks `revents`, because poll also reports errors that were not requested.
fn is_ready(requested: &PollFd<'_>, flags: PollFlags) -> bool {
    requested.revents().is_none_or(|ready| ready.intersects(flags))
}
