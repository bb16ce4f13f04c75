//! Wakes blocked threads: timeouts, descriptor readiness, futexes, locks and exits.

use std::os::fd::AsFd as _;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::arch::registers::SyscallAbi as _;
use crate::clock::host::HostClock;
use crate::fs::directory::Inode;
use crate::process::table::ProcessIndex;
use crate::scheduler::run_queue::Scheduler;
use crate::scheduler::thread::{Condition, FutexKey, State, Thread};
use crate::time::Nanos;
use crate::tracee;

impl Scheduler {
    /// Wakes threads with a ready descriptor. Returns whether there were any.
    pub(crate) fn wake_by_descriptors(&mut self) -> bool {
        let mut requested = Vec::with_capacity(self.threads.len());
        let mut whose = Vec::with_capacity(self.threads.len());
        for (at, thread) in self.threads.iter().enumerate() {
            if let State::Blocked(wait) = &thread.state
                && let Condition::Descriptors(descriptors) | Condition::Idle(descriptors) = &wait.on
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
            let thread = &mut self.threads[*at];
            if let Some(Condition::Descriptors(_)) = thread.condition() {
                thread.retry();
                thread.ready_in = Some(self.slices + 1);
            }
            thread.end_delay();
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
        let last_tick = self.last_tick();
        for thread in &mut self.threads {
            let State::Blocked(wait) = &thread.state else { continue };
            let is_due = wait.deadline.is_some_and(|deadline| deadline <= last_tick);
            if !is_due || self.paused[thread.host] || thread.is_stopped {
                continue;
            }
            match &wait.on {
                Condition::Futex { .. } => thread.wake(-(Errno::ETIMEDOUT as i64)),
                Condition::Time => thread.wake(0),
                Condition::Descheduled | Condition::Idle(_) => thread.state = State::Runnable,
                // The handler polls once more and produces the timeout result.
                _ => thread.retry(),
            }
        }
    }

    /// Emulates the kernel's futex wakeups at the exit of a thread of `process`: for
    /// `CLONE_CHILD_CLEARTID`, and for the robust futexes that it held.
    pub(crate) fn wake_after_exit(&mut self, process: ProcessIndex, host: usize) {
        for thread in self.threads.iter_mut().filter(|thread| thread.host == host) {
            let Some(&Condition::Futex { key, address, expected, .. }) = thread.condition() else {
                continue;
            };
            let is_sibling = thread.process == process;
            let may_change = expected != 0 && (is_sibling || matches!(key, FutexKey::Shared(..)));
            let value = may_change.then(|| tracee::read_u32(thread.id, address)).flatten();
            let is_freed = |it: u32| {
                it == 0 && is_sibling || it & !libc::FUTEX_WAITERS == libc::FUTEX_OWNER_DIED
            };
            if value.is_some_and(|it| it != expected && is_freed(it)) {
                // A waiter on a priority-inheritance futex must retry, to acquire the lock.
                let operation = thread.registers().map_or(0, |r| r.arg(1) as i32);
                match operation & libc::FUTEX_CMD_MASK {
                    libc::FUTEX_LOCK_PI | libc::FUTEX_LOCK_PI2 => thread.retry(),
                    _ => thread.wake(0),
                }
            }
        }
    }

    /// After an exit, wakes the host's threads that are in `wait`. Any of them may have adopted the
    /// process.
    pub(crate) fn wake_parents(&mut self, host: usize) {
        let waits =
            |it: &&mut Thread| it.host == host && matches!(it.condition(), Some(Condition::Child));
        self.threads.iter_mut().filter(waits).for_each(Thread::retry);
    }

    /// Ends the delay of the thread with this number, if it is descheduled.
    pub(crate) fn end_delay_of(&mut self, number: u32) {
        let is_it = |it: &&mut Thread| {
            it.number == number && matches!(it.condition(), Some(Condition::Descheduled))
        };
        self.threads.iter_mut().filter(is_it).for_each(Thread::end_delay);
    }

    pub(crate) fn wake_fifo_readers(&mut self, fifo: Inode) {
        let waits =
            |it: &&mut Thread| matches!(it.condition(), Some(Condition::Writer(of)) if *of == fifo);
        self.threads.iter_mut().filter(waits).for_each(Thread::end_delay);
    }

    /// Lets all threads that wait for a [`Condition::Release`] try again.
    pub(crate) fn wake_contenders(&mut self) {
        if std::mem::take(&mut self.has_contenders) {
            let waiting = self.threads.iter_mut();
            waiting
                .filter(|it| matches!(it.condition(), Some(Condition::Release)))
                .for_each(Thread::retry);
        }
    }

    pub(crate) fn futex_wake_private(&mut self, at: usize, address: u64, count: u32) {
        self.futex_wake(at, FutexKey::Private(self.threads[at].process, address), count, u32::MAX);
    }

    /// Emulates the `FUTEX_WAKE` of a thread. Returns the number of waiters woken.
    pub(crate) fn futex_wake(&mut self, at: usize, key: FutexKey, count: u32, bits: u32) -> i64 {
        let woken = self.wake(key, count, bits);
        self.threads[at].starvation.has_woken |= woken > 0;
        woken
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
    pub(crate) fn waiting(&self, wanted: FutexKey, wanted_bits: u32) -> Vec<usize> {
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
