//! Thread control blocks and wait conditions.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::poll::PollFlags;
use nix::unistd::Pid;

use crate::arch::registers::Registers;
use crate::clock::host::ClockKind;
use crate::error::TraceError;
use crate::fs::directory::Inode;
use crate::hang::Obstacle;
use crate::process::table::ProcessIndex;
use crate::random::Random;
use crate::scheduler::keys::Role;
use crate::scheduler::looping::Looping;
use crate::scheduler::spin::{BusyPolling, BusyWaiting, IdlePolling, SpinState, Starvation};
use crate::time::Nanos;
use crate::tracee;
use crate::tracee::Until;

pub(crate) struct Thread {
    pub(crate) id: Pid,
    pub(crate) process: ProcessIndex,
    pub(crate) host: usize,
    pub(super) state: State,
    /// Cached for the current ptrace stop.
    registers: Option<Registers>,
    /// The emulated return value of the pending syscall.
    pub(crate) result: Option<i64>,
    /// The original deadline of a retried syscall.
    pub(crate) deadline: Option<Nanos>,
    /// Set while the pending syscall has an absolute timeout.
    pub(crate) absolute_timeout: Option<(ClockKind, u64)>,
    /// Bytes that a blocking write, or a receive with `MSG_WAITALL`, has transferred so far.
    pub(crate) transferred: u64,
    /// The file of the pending read or write, which another thread may close.
    pub(crate) file: Option<Inode>,
    /// Whether a deliverable signal arrived while the thread was not waiting.
    pub(crate) is_signalled: bool,
    /// Whether a signal that the thread has masked may be pending.
    pub(crate) has_masked_signal: bool,
    /// The watchdog's signal is pending.
    pub(crate) has_interrupt: bool,
    /// Its process has a pending SIGSTOP.
    pub(crate) is_stopped: bool,
    /// The signal to inject on resume, or 0.
    pub(crate) signal: i32,
    /// Its creation order, which unlike the TID is deterministic.
    pub(crate) number: u32,
    /// The highest runs first.
    pub(super) priority: u64,
    /// Its keyed stream since it last woke up.
    pub(super) draws: Random,
    /// The wait after which it needs a new stream.
    pub(super) pause: Option<Pause>,
    /// The role of its pending syscall, in a keyed machine.
    pub(crate) role: Option<Role>,
    pub(crate) looping: Looping,
    pub(crate) at_syscall_entry: bool,
    /// Whether the thread was last resumed for a single step.
    pub(crate) is_stepping: bool,
    pub(super) spinning: SpinState,
    pub(crate) starvation: Starvation,
    pub(crate) polling: BusyPolling,
    pub(crate) waiting: BusyWaiting,
    pub(crate) idling: IdlePolling,
    /// The latest faults whose handlers it entered: the signal, and the instruction pointer.
    pub(crate) handled_faults: Vec<(i32, u64)>,
    /// The time slice for which a polled descriptor is known to be ready.
    pub(crate) ready_in: Option<u64>,
    /// Whether the thread called `exit`, as opposed to `exit_group`.
    pub(crate) is_exiting: bool,
}

/// A poll set.
pub(crate) type Descriptors = Vec<(Arc<OwnedFd>, PollFlags)>;

pub(super) enum State {
    Runnable,
    Blocked(Wait),
    /// Suspended by the kernel until its child execs or exits.
    InVfork(Pid),
    Exited,
}

pub(super) struct Wait {
    pub(crate) deadline: Option<Nanos>,
    pub(crate) on: Condition,
    /// Sequence number, for FIFO wakeups.
    pub(crate) number: u64,
}

/// What the key of a wakeup needs to know of the wait.
#[derive(Clone, Copy)]
pub(super) struct Pause {
    pub(super) since: Nanos,
    pub(super) deadline: Option<Nanos>,
    pub(super) kind: PauseKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PauseKind {
    Sleep,
    Futex,
    Input,
    Disk,
    Imposed,
    Other,
}

impl Condition {
    pub(super) fn kind(&self) -> PauseKind {
        match self {
            Condition::Time => PauseKind::Sleep,
            Condition::Futex { .. } => PauseKind::Futex,
            Condition::Descriptors(_) | Condition::Idle(_) => PauseKind::Input,
            Condition::Disk => PauseKind::Disk,
            Condition::Descheduled => PauseKind::Imposed,
            _ => PauseKind::Other,
        }
    }
}

pub(crate) enum Condition {
    /// A sleep.
    Time,
    Futex {
        key: FutexKey,
        address: u64,
        expected: u32,
        bits: u32,
    },
    /// One of these descriptors becomes ready.
    Descriptors(Descriptors),
    /// A lock, a semaphore, a message queue or a FIFO may have become available.
    Release,
    /// A writer opens this FIFO. The reader's `open` has been executed.
    Writer(Inode),
    /// A child exits.
    Child,
    /// A signal arrives.
    Signal,
    /// Disk I/O, which signals do not interrupt.
    Disk,
    /// A delay imposed by the scheduler.
    Descheduled,
    /// Such a delay, which also ends when one of these descriptors becomes ready.
    Idle(Descriptors),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FutexKey {
    /// A private futex, identified by process and address.
    Private(ProcessIndex, u64),
    /// A shared futex, identified by host, file and offset. The host is needed because each host
    /// numbers its System V segments from 0.
    Shared(usize, Inode, u64),
}

impl Thread {
    pub(crate) fn new(
        id: Pid,
        process: ProcessIndex,
        host: usize,
        number: u32,
        priority: u64,
    ) -> Thread {
        Thread {
            id,
            process,
            host,
            state: State::Runnable,
            registers: None,
            result: None,
            deadline: None,
            absolute_timeout: None,
            transferred: 0,
            file: None,
            is_signalled: false,
            has_masked_signal: false,
            has_interrupt: false,
            is_stopped: false,
            signal: 0,
            number,
            priority,
            draws: Random::default(),
            pause: None,
            role: None,
            looping: Looping::default(),
            at_syscall_entry: false,
            is_stepping: false,
            spinning: SpinState::default(),
            starvation: Starvation::default(),
            polling: BusyPolling::default(),
            waiting: BusyWaiting::default(),
            idling: IdlePolling::default(),
            handled_faults: Vec::new(),
            ready_in: None,
            is_exiting: false,
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.state, State::Runnable)
    }

    pub(crate) fn mark_exited(&mut self) {
        self.state = State::Exited;
    }

    pub(crate) fn set_in_vfork(&mut self, child: Option<Pid>) {
        self.state = child.map_or(State::Runnable, State::InVfork);
    }

    pub(crate) fn is_in_vfork(&self) -> bool {
        matches!(self.state, State::InVfork(_))
    }

    /// The event that the thread is waiting for.
    pub(crate) fn condition(&self) -> Option<&Condition> {
        match &self.state {
            State::Blocked(wait) => Some(&wait.on),
            _ => None,
        }
    }

    /// The position of its wait among all waits of the machine.
    pub(crate) fn wait_number(&self) -> Option<u64> {
        if let State::Blocked(wait) = &self.state { Some(wait.number) } else { None }
    }

    /// The address of the futex on which it waits.
    pub(crate) fn futex(&self) -> Option<u64> {
        if let Some(Condition::Futex { address, .. }) = self.condition() {
            Some(*address)
        } else {
            None
        }
    }

    /// What may keep it from going on. Any futex counts as a lock here.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        let is_busy =
            self.spinning.is_parked() || self.looping.was_delayed() || self.waiting.was_delayed();
        match self.condition() {
            _ if self.spinning.is_endless() => Some(Obstacle::EndlessLoop),
            Some(Condition::Futex { .. }) => Some(Obstacle::Lock),
            Some(Condition::Descheduled) | None if is_busy => Some(Obstacle::Spin),
            _ => None,
        }
    }

    /// Ends a scheduler delay or a wait for a FIFO's writer. The thread resumes where it stopped.
    pub(crate) fn end_delay(&mut self) {
        if let Some(Condition::Descheduled | Condition::Idle(_) | Condition::Writer(_)) =
            self.condition()
        {
            self.state = State::Runnable;
        }
    }

    /// Forgets the state of a syscall that is over. Returns the bytes that it transferred.
    pub(crate) fn end_syscall(&mut self) -> u64 {
        (self.deadline, self.file) = (None, None);
        std::mem::take(&mut self.transferred)
    }

    /// Abandons the wait, and returns its deadline.
    pub(crate) fn unblock(&mut self) -> Option<Nanos> {
        self.retry();
        self.deadline.take()
    }

    pub(crate) fn spin_state(&mut self) -> &mut SpinState {
        &mut self.spinning
    }

    pub(crate) fn has_exited(&self) -> bool {
        matches!(self.state, State::Exited)
    }

    /// Unblocks the thread; its syscall returns `result`.
    pub(crate) fn wake(&mut self, result: i64) {
        self.state = State::Runnable;
        self.result = Some(result);
        self.deadline = None;
    }

    /// Unblocks the thread; its syscall is dispatched again with the same deadline.
    pub(crate) fn retry(&mut self) {
        if let State::Blocked(wait) = &self.state {
            self.deadline = wait.deadline;
        }
        self.state = State::Runnable;
    }

    /// Returns the registers. The thread must be in a ptrace stop.
    pub(crate) fn registers(&mut self) -> Result<Registers, TraceError> {
        if self.registers.is_none() {
            self.registers = Some(tracee::registers(self.id)?);
        }
        Ok(self.registers.expect("they were just read"))
    }

    pub(crate) fn set_registers(&mut self, registers: Registers) -> Result<(), TraceError> {
        self.registers = Some(registers);
        tracee::set_registers(self.id, registers)
    }

    /// Resumes the thread, injecting `signal` unless it is 0.
    pub(crate) fn resume(&mut self, until: Until, signal: i32) -> Result<(), TraceError> {
        self.registers = None;
        self.at_syscall_entry = false;
        self.is_stepping = until == Until::Step;
        tracee::resume(self.id, until, signal)
    }
}
