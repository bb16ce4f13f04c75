//! Threads, virtual time, and the choice of the next thread.

mod keyed;

use nix::unistd::Pid;

use crate::limits;
use crate::process::table::ProcessIndex;
use crate::scheduler::keys::Keys;
use crate::scheduler::policy::{Decision, Policy};
use crate::scheduler::spin::SpinState;
use crate::scheduler::thread::{Condition, Pause, State, Thread, Wait};
use crate::time::{Nanos, SECOND};

/// The scheduler is indexed by thread. An index is valid until [`Scheduler::remove_exited`].
#[derive(Default)]
pub(crate) struct Scheduler {
    pub(super) now: Nanos,
    pub(super) threads: Vec<Thread>,
    policy: Policy,
    /// See [`crate::Machine::key_draws`].
    pub(crate) keys: Option<Keys>,
    /// Buffers for the runnable threads and their priorities.
    ready: (Vec<usize>, Vec<u64>),
    /// Whether each host is paused.
    pub(super) paused: Vec<bool>,
    /// The thread that ran last, unless it was preempted.
    current: Option<Pid>,
    /// Time slices so far.
    pub(super) slices: u64,
    /// The syscall counts of the current time slice, for preemption points and for other syscalls.
    slice_calls: u32,
    slice_other_calls: u32,
    /// Emulated instructions in the current slice.
    slice_traps: u64,
    /// The value of `calls` when the machine was last idle, or was last charged for being busy.
    busy_since: u64,
    /// The start of the current second of virtual time, and the intercepted syscalls in it.
    second: (Nanos, u64),
    /// A thread may be waiting for a [`Condition::Release`].
    pub(super) has_contenders: bool,
    /// No thread is runnable, and no timer is pending.
    pub(crate) is_quiescent: bool,
    pub(crate) throttles_polling: bool,
    threads_started: u32,
    waits: u64,
    calls: u64,
}

impl Scheduler {
    pub(crate) fn new(seed: u64, hosts: usize) -> Scheduler {
        let (policy, paused) = (Policy::new(seed), vec![false; hosts]);
        Scheduler { policy, paused, ..Scheduler::default() }
    }

    pub(crate) fn reseed(&mut self, seed: u64) {
        self.policy.reseed(seed);
        self.keys.iter_mut().for_each(|keys| keys.seed = seed);
    }

    pub(crate) fn limit_delays(&mut self, most: Nanos) {
        self.policy.limit_delays(most);
    }

    pub(crate) fn now(&self) -> Nanos {
        self.now
    }

    pub(crate) fn advance_to(&mut self, time: Nanos) {
        self.now = self.now.max(time);
    }

    pub(crate) fn current(&self) -> Option<Pid> {
        self.current
    }

    pub(crate) fn calls(&self) -> u64 {
        self.calls
    }

    pub(crate) fn processors(&self) -> u32 {
        self.policy.processors()
    }

    pub(crate) fn pause(&mut self, host: usize, is_paused: bool) {
        self.paused[host] = is_paused;
    }

    /// Adds a runnable thread and returns its index.
    pub(crate) fn add(&mut self, id: Pid, process: ProcessIndex, host: usize) -> usize {
        let priority = self.policy.priority();
        self.threads.push(Thread::new(id, process, host, self.threads_started, priority));
        self.threads_started += 1;

        let at = self.threads.len() - 1;
        self.key_birth(at);
        at
    }

    pub(crate) fn live_threads(&self) -> impl Iterator<Item = &Thread> {
        self.threads.iter().filter(|it| !it.has_exited())
    }

    /// The live threads of a process.
    pub(crate) fn threads_of(
        &mut self,
        process: ProcessIndex,
    ) -> impl Iterator<Item = &mut Thread> {
        self.threads
            .iter_mut()
            .filter(move |thread| thread.process == process && !thread.has_exited())
    }

    /// The indices of the live threads of a process, the main thread first.
    pub(crate) fn indices_of(&self, process: ProcessIndex) -> Vec<usize> {
        let is_its = |at: &usize| self[*at].process == process && !self[*at].has_exited();
        (0..self.threads.len()).filter(is_its).collect()
    }

    /// Whether SIGSTOP holds any thread.
    pub(crate) fn has_stopped_thread(&self) -> bool {
        self.threads.iter().any(|it| it.is_stopped && !it.has_exited())
    }

    /// The thread that is suspended in the `vfork` of this child.
    pub(crate) fn in_vfork(&self, child: Pid) -> Option<usize> {
        self.threads.iter().position(|it| matches!(it.state, State::InVfork(of) if of == child))
    }

    pub(crate) fn remove_exited(&mut self) {
        self.threads.retain(|thread| !thread.has_exited());
    }

    /// `execve` destroys all other threads, and the caller takes the leader's TID.
    pub(crate) fn keep_exec_thread(&mut self, at: usize, leader: Pid) {
        let process = self.threads[at].process;
        for (other, thread) in self.threads.iter_mut().enumerate() {
            if thread.process == process && other != at {
                thread.state = State::Exited;
            }
        }
        self.threads[at].id = leader;
        self.current = Some(self.threads[at].id);
    }

    pub(super) fn is_paused(&self, thread: &Thread) -> bool {
        self.paused[thread.host] || thread.is_stopped
    }

    /// Advances virtual time if threads have kept each other runnable for long, which would
    /// otherwise starve timers and the network. Returns whether time advanced.
    pub(crate) fn charge_if_busy(&mut self) -> bool {
        let is_due = self.calls - self.busy_since > limits::TURN_CALLS_MAX.into();
        if is_due {
            (self.now, self.busy_since) = (self.now + limits::TURN_NS, self.calls);
        }
        is_due
    }

    /// Counts an intercepted syscall. Returns true for the one that makes the current second of
    /// virtual time a busy loop.
    pub(crate) fn reveals_busy_loop(&mut self) -> bool {
        let (start, calls) = self.second;
        self.second = if self.now - start < SECOND { (start, calls + 1) } else { (self.now, 0) };
        self.second.1 == limits::BUSY_LOOP_CALLS
    }

    /// Notes that no thread is runnable, and that time advances to `time`.
    pub(crate) fn idle_until(&mut self, time: Nanos) {
        self.busy_since = self.calls;
        self.advance_to(time);
        self.wake_by_time();
    }

    /// Picks a runnable thread and starts its time slice.
    pub(crate) fn next_thread(&mut self) -> Option<usize> {
        let chosen =
            if self.is_keyed() { self.choose_by_keys()? } else { self.choose_by_stream()? };
        self.current = Some(self.threads[chosen].id);
        self.slices += 1;
        (self.slice_calls, self.slice_other_calls, self.slice_traps) = (0, 0, 0);
        Some(chosen)
    }

    fn choose_by_stream(&mut self) -> Option<usize> {
        let (ready, priorities) = &mut self.ready;
        ready.clear();
        priorities.clear();
        for (at, thread) in self.threads.iter().enumerate() {
            if thread.is_ready() && !self.paused[thread.host] && !thread.is_stopped {
                ready.push(at);
                priorities.push(thread.priority);
            }
        }
        if ready.is_empty() {
            return None;
        }
        let current = ready.iter().position(|at| Some(self.threads[*at].id) == self.current);
        Some(ready[self.policy.choose(priorities, current)])
    }

    /// The preemption point at syscall entry. Returns whether the thread was descheduled.
    pub(crate) fn preempts(&mut self, at: usize) -> bool {
        self.slice_calls += 1;
        let decision = match self.slice_calls > limits::TURN_CALLS_MAX {
            true => Decision::Delay(limits::TURN_NS),
            false if self.is_keyed() => self.decide_by_keys(at),
            false => self.policy.before_call(self.calls, &mut self.threads[at].priority),
        };
        match decision {
            Decision::Continue => return false,
            Decision::Preempt => {}
            Decision::Delay(time) => self.deschedule(at, time),
        }
        self.current = None;
        true
    }

    /// Counts a syscall that is not a preemption point. Returns false once the time slice's limit
    /// for such syscalls is exceeded.
    pub(crate) fn exempts_call(&mut self, is_close: bool) -> bool {
        let share = if is_close { 1 } else { limits::TURN_CHANGES_MAX / limits::TURN_CALLS_MAX };
        self.slice_other_calls += share;
        self.slice_other_calls <= limits::TURN_CHANGES_MAX
    }

    /// Counts an emulated instruction, such as `rdtsc` in a busy-wait. Returns whether the thread
    /// was descheduled.
    pub(crate) fn yields_at_trap(&mut self, at: usize) -> bool {
        self.slice_traps += 1;
        let yields = self.slice_traps > limits::LOOKS_MAX;
        if yields {
            self.deschedule(at, limits::SPIN_NS);
        }
        yields
    }

    /// The number of syscalls that the running thread can make without being preempted.
    pub(crate) fn budget(&mut self, at: usize) -> u64 {
        if self.threads[at].starvation.needs_stop() {
            return 0;
        }
        let left = limits::TURN_CALLS_MAX.saturating_sub(self.slice_calls);
        let left = self.threads[at].idling.until_sample().min(left.into());
        let keyed = self.keyed_budget(at);
        keyed.unwrap_or_else(|| self.policy.calls_until_preemption(self.calls)).min(left)
    }

    pub(crate) fn count_calls(&mut self, at: usize, calls: u64) {
        self.calls += calls;
        self.threads[at].polling.calls += calls;
        self.threads[at].waiting.calls += calls;
        self.threads[at].idling.calls += calls;
        self.threads[at].starvation.calls += calls;
        self.threads[at].spinning = SpinState::default();
    }

    /// Accounts for patched syscalls as if each had passed the preemption point. `wakeups` of them
    /// concerned a futex or an eventfd.
    pub(crate) fn spend_budget(&mut self, at: usize, calls: u64, wakeups: u64) {
        self.spend_keyed_budget(at, calls, wakeups);
        self.policy.skip(calls);
        self.slice_calls += calls as u32;
        self.count_calls(at, calls);
    }

    pub(crate) fn block(&mut self, at: usize, deadline: Option<Nanos>, on: Condition) {
        self.waits += 1;
        if !matches!(on, Condition::Descheduled | Condition::Idle(_)) {
            self.threads[at].idling = Default::default();
        }
        self.threads[at].pause = Some(Pause { since: self.now, deadline, kind: on.kind() });
        self.has_contenders |= matches!(on, Condition::Release);
        self.threads[at].state = State::Blocked(Wait { deadline, on, number: self.waits });
    }

    /// Deschedules a thread for a span of virtual time.
    pub(crate) fn deschedule(&mut self, at: usize, time: Nanos) {
        self.threads[at].absolute_timeout = None;
        self.block(at, Some(self.now + time), Condition::Descheduled);
    }
}

impl std::ops::Index<usize> for Scheduler {
    type Output = Thread;

    fn index(&self, index: usize) -> &Thread {
        &self.threads[index]
    }
}

impl std::ops::IndexMut<usize> for Scheduler {
    fn index_mut(&mut self, index: usize) -> &mut Thread {
        &mut self.threads[index]
    }
}
