//! Thread control blocks and wait conditions.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::poll::PollFlags;
use nix::unistd::Pid;

use crate::arch::registers::Registers;
use crate::clock::host::ClockKind;
use crate::error::TraceError;
use crate::network::packet::{ConnectionId, Side};
use crate::process::table::ProcessIndex;
use crate::scheduler::spin::SpinState;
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
    /// Bytes received so far by a `MSG_WAITALL` call.
    pub(crate) received: u64,
    /// The signal to inject on resume, or 0.
    pub(crate) signal: i32,
    /// Its creation order, which unlike the TID is deterministic.
    pub(crate) number: u32,
    /// PCT priority; the highest runs first.
    pub(super) priority: u64,
    pub(crate) at_syscall_entry: bool,
    pub(super) spinning: SpinState,
    /// The time slice for which a polled descriptor is known to be ready.
    pub(crate) ready_in: Option<u64>,
    /// The sink that the tracer must drain if the pending write blocks.
    pub(crate) writes_to: Option<Sink>,
    /// It called `exit`, as opposed to `exit_group`.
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

/// A stream that the tracer reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sink {
    Connection(ConnectionId, Side),
    Stdout,
}

pub(super) struct Wait {
    pub(crate) deadline: Option<Nanos>,
    pub(crate) on: Condition,
    /// Sequence number, for FIFO wakeups.
    pub(crate) number: u64,
}

pub(crate) enum Condition {
    /// A sleep.
    Time,
    Futex {
        key: FutexKey,
        expected: u32,
        bits: u32,
    },
    /// Any of these becomes ready.
    Descriptors(Descriptors),
    /// A `connect` completes or fails.
    Connection(ConnectionId),
    /// A child exits.
    Child,
    /// A signal arrives.
    Signal,
    /// Disk I/O, which signals do not interrupt.
    Disk,
    /// A delay imposed by the scheduler.
    Descheduled,
}

/// Identifies a futex. Shared futexes have no process, and are scoped to the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FutexKey {
    pub(crate) process: Option<ProcessIndex>,
    pub(crate) host: usize,
    pub(crate) address: u64,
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
            received: 0,
            signal: 0,
            number,
            priority,
            at_syscall_entry: false,
            spinning: SpinState::default(),
            ready_in: None,
            writes_to: None,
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

    /// The thread must be in a ptrace stop.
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
        tracee::resume(self.id, until, signal)
    }
}
