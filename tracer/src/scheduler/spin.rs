//! Detection of spin loops that make no syscall.
//!
//! A spinning thread must be preempted, but the interrupt arrives at a nondeterministic
//! instruction. The thread is therefore single-stepped to a canonical loop head first. Otherwise it
//! could hold a lock in one run and not in the next.

use std::cmp::Reverse;

use crate::arch::registers::Snapshot;
use crate::limits;
use crate::time::Nanos;

/// Spin detection state of a thread since its last intercepted syscall.
#[derive(Clone, Debug, Default)]
pub(crate) struct SpinState {
    /// The number of watchdog interrupts since the thread was last descheduled.
    interrupts: u32,
    /// Those of them that a debugger caused.
    discounted: u32,
    /// Set while the thread is parked at the head of a spin loop.
    in_loop: Option<Loop>,
    /// Consecutive backoffs.
    loops: u32,
    /// Forced preemptions.
    preempted: u32,
}

impl SpinState {
    /// Counts a watchdog interrupt. Returns the count since the thread was last descheduled.
    pub(crate) fn interrupt(&mut self, is_discounted: bool) -> u32 {
        self.interrupts += 1;
        self.discounted += u32::from(is_discounted);
        self.interrupts
    }

    /// The interrupts that count towards a forced preemption.
    pub(crate) fn charged_interrupts(&self) -> u32 {
        self.interrupts - self.discounted
    }

    pub(crate) fn was_preempted(&self) -> bool {
        self.preempted > 0
    }

    /// Whether the scheduler took the CPU from it, in a loop without a syscall.
    pub(crate) fn is_parked(&self) -> bool {
        self.in_loop.is_some() || self.was_preempted()
    }

    pub(crate) fn is_endless(&self) -> bool {
        self.preempted > limits::PREEMPTED_MAX
    }

    /// Counts a forced preemption.
    pub(crate) fn preempt(&mut self) {
        (self.interrupts, self.discounted) = (0, 0);
        self.preempted += 1;
    }

    /// Records a spin loop. Returns the delay, with exponential backoff.
    pub(crate) fn back_off(&mut self, found: Loop) -> Nanos {
        (self.interrupts, self.discounted) = (0, 0);
        self.in_loop = Some(found);
        let doublings = self.loops.min(limits::SPIN_NS_MAX.ilog2());
        self.loops += 1;
        (limits::SPIN_NS << doublings).min(limits::SPIN_NS_MAX)
    }

    pub(crate) fn take_loop(&mut self) -> Option<Loop> {
        self.in_loop.take()
    }

    pub(crate) fn reset_backoff(&mut self) {
        self.loops = 0;
    }
}

/// Detects a spinner that holds a mutex at its loop head, and so starves the mutex's waiters.
///
/// In each round such a thread unlocks, wakes a waiter, locks again and is parked at the same head.
/// The waiter runs only then, and blocks again. After [`limits::STARVED_ROUNDS_MAX`] rounds the
/// spinner yields at that `FUTEX_WAKE`, where the mutex is free.
#[derive(Clone, Debug, Default)]
pub(crate) struct Starvation {
    /// The registers at the loop head where the thread was last parked.
    head: Option<Snapshot>,
    /// The number of syscalls since the thread was last parked.
    pub(super) calls: u64,
    /// Whether one of those syscalls was a `FUTEX_WAKE` that woke a thread.
    pub(super) has_woken: bool,
    /// Consecutive rounds. Once the count reaches the limit, it is reset only when the thread is
    /// parked at a different loop head.
    rounds: u32,
}

impl Starvation {
    pub(crate) fn park(&mut self, head: Snapshot) {
        let rounds = match self.head == Some(head) {
            true if self.is_detected() => self.rounds,
            true if self.has_only_woken() => self.rounds + 1,
            _ => 0,
        };
        *self = Starvation { head: Some(head), rounds, ..Starvation::default() };
    }

    /// Whether the thread must yield after its current `FUTEX_WAKE`.
    pub(crate) fn must_yield(&self) -> bool {
        self.is_detected() && self.has_only_woken()
    }

    /// Whether the thread may have to yield at its next syscall. If so, that syscall must not
    /// bypass the tracer.
    pub(super) fn needs_stop(&self) -> bool {
        self.is_detected() && self.calls == 0
    }

    fn is_detected(&self) -> bool {
        self.rounds == limits::STARVED_ROUNDS_MAX
    }

    fn has_only_woken(&self) -> bool {
        self.calls == 1 && self.has_woken
    }
}

/// Detects a thread whose only syscalls are polls with a zero timeout.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyPolling {
    /// The number of syscalls since the latest zero-timeout poll.
    pub(super) calls: u64,
    streak: u64,
}

impl BusyPolling {
    /// Counts a zero-timeout poll. Returns the time for which the poll may block, with linear
    /// backoff.
    pub(crate) fn poll(&mut self) -> Option<Nanos> {
        self.streak = if std::mem::take(&mut self.calls) == 1 { self.streak + 1 } else { 0 };
        let excess = self.streak.checked_sub(limits::BUSY_POLLS)?;
        Some(((excess + 1) * limits::SPIN_NS).min(limits::TURN_NS))
    }
}

/// Detects a loop of polls that never block, such as one that waits for input with `POLLOUT`.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdlePolling {
    polls: u32,
    /// The syscalls since the thread last waited, including those that bypassed the tracer.
    pub(super) calls: u64,
    delay: Nanos,
}

impl IdlePolling {
    /// The number of syscalls before the next one that the tracer must see.
    pub(crate) fn until_sample(&self) -> u64 {
        let interval = u64::from(limits::READ_SAMPLE_CALLS);
        interval - 1 - self.calls % interval
    }

    /// Counts a poll. Returns whether the thread has reached the limit.
    pub(crate) fn count(&mut self, weight: u32) -> bool {
        self.polls += weight;
        self.polls >= limits::IDLE_POLLS
    }

    /// The next delay, which grows unless the thread has made progress.
    pub(crate) fn back_off(&mut self, has_progressed: bool) -> Nanos {
        let delay = if has_progressed { 0 } else { self.delay * 2 };
        *self = IdlePolling {
            polls: 0,
            calls: 0,
            delay: delay.clamp(limits::IDLE_NS, limits::TURN_NS),
        };
        self.delay
    }
}

/// Detects a thread that repeats one syscall which cannot end its wait, such as `sched_yield`.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyWaiting {
    /// The number of counted syscalls since the latest candidate.
    pub(super) calls: u64,
    /// A hash of that candidate's number and arguments.
    call: Option<u64>,
    streak: u64,
}

impl BusyWaiting {
    pub(super) fn was_delayed(&self) -> bool {
        self.streak >= limits::BUSY_WAITS
    }

    /// Counts an intercepted syscall, which is `None` unless it is a candidate. Returns a delay that
    /// grows linearly with the streak. A native scheduler could impose the same delay.
    pub(crate) fn repeat(&mut self, call: Option<u64>) -> Option<Nanos> {
        let is_repeated =
            std::mem::take(&mut self.calls) <= 1 && call.is_some() && call == self.call;
        (self.call, self.streak) = (call, if is_repeated { self.streak + 1 } else { 0 });
        let excess = self.streak.checked_sub(limits::BUSY_WAITS)?;
        Some(((excess + 1) * limits::BUSY_WAIT_STEP_NS).min(limits::TURN_NS))
    }
}

/// A cycle of register states.
#[derive(Clone, Debug)]
pub(crate) struct Loop {
    pub(crate) first: Snapshot,
    pub(crate) instructions: usize,
}

/// The head of a loop: the lowest address in its outermost function. No lock is usually held there,
/// unless the compiler has inlined the unlock and rotated the loop ([`Starvation`]).
pub(crate) fn first_instruction(iteration: &[Snapshot]) -> Option<&Snapshot> {
    iteration.iter().max_by_key(|state| (state[1], Reverse(**state)))
}

/// Keeps only the instruction and stack pointer.
pub(crate) fn control_flow(mut state: Snapshot) -> Snapshot {
    state[2..].fill(0);
    state
}

/// Cycle detection over register snapshots.
#[derive(Default)]
pub(crate) struct LoopFinder {
    states: Vec<Snapshot>,
    /// The state that later ones are compared with. It moves on each time the number of states has
    /// doubled (Brent's algorithm).
    anchor: usize,
    /// A candidate loop length, and the number of consecutive states that have confirmed it by
    /// matching the state one loop length earlier.
    candidate: Option<(usize, usize)>,
}

impl LoopFinder {
    /// Adds a state. Once three iterations are identical, returns the states of one iteration. A
    /// single recurrence is not enough: a function that is called from two places looks the same
    /// until it returns.
    pub(crate) fn add(&mut self, state: Snapshot) -> Option<&[Snapshot]> {
        let last = self.states.len();
        self.states.push(state);
        self.candidate = self
            .candidate
            .filter(|(length, _)| state == self.states[last - length])
            .map(|(length, repeated)| (length, repeated + 1));
        if self.candidate.is_none() && last > self.anchor && state == self.states[self.anchor] {
            self.candidate = Some((last - self.anchor, 0));
        }
        if let Some((length, repeated)) = self.candidate {
            return (repeated == 2 * length).then(|| &self.states[last - length..last]);
        }
        if last + 1 >= 2 * (self.anchor + 1) {
            self.anchor = last;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The length of the loop that is found, and after how many steps.
    fn found(addresses: impl Iterator<Item = u64>) -> Option<(usize, usize)> {
        let mut finder = LoopFinder::default();
        addresses.take(limits::STEPS_MAX).enumerate().find_map(|(steps, rip)| {
            finder.add([rip; 18]).map(|iteration| (iteration.len(), steps))
        })
    }

    #[test]
    fn a_loop_is_found_whatever_repeats_within_it() {
        for before in [0, 1, 77] {
            let before = || 1_000..1_000 + before;
            assert_eq!(found(before().chain((0..600).cycle())).unwrap().0, 600);
            // The same function is called from two places.
            let iteration =
                (0..100).chain(500..700).chain(100..110).chain(500..700).chain(110..200);
            assert_eq!(found(before().chain(iteration.cycle())).unwrap().0, 600);
            assert!(found(before().chain([3].into_iter().cycle())).unwrap().1 < 400);
        }
        assert_eq!(found(0..), None);
    }

    #[test]
    fn only_consecutive_wakes_from_one_head_are_starvation() {
        let mut starvation = Starvation::default();
        let mut yields = |head, calls, has_woken| {
            starvation.park([head; 18]);
            (starvation.calls, starvation.has_woken) = (calls, has_woken);
            starvation.must_yield()
        };
        for (head, calls, has_woken) in [(1, 0, false), (1, 1, false), (1, 2, true), (2, 1, true)] {
            assert!((1..limits::STARVED_ROUNDS_MAX).all(|_| !yields(1, 1, true)));
            assert!(!yields(head, calls, has_woken));
        }
        assert!((0..limits::STARVED_ROUNDS_MAX).all(|_| !yields(1, 1, true)));
        assert!(yields(1, 1, true));
        // After detection, the spinner yields to the next waiter at once, even after a round
        // without waiters.
        assert!(!yields(1, 0, false) && yields(1, 1, true));
        assert!(!yields(2, 1, true));
    }
}
