//! Delivers signals to threads that are blocked in the scheduler.
//!
//! The kernel queues a signal for a thread in a ptrace stop, but does not wake it. After each event
//! that can raise one, [`Kernel::notice_signals`] therefore does the work of the kernel's
//! `complete_signal`: it chooses a recipient, and interrupts its syscall.

use nix::errno::Errno;
use nix::libc;

use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _};
use crate::clock::host::ClockKind;
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::process::program::ProcessId;
use crate::process::signals::{Signals, bit, temporary_mask};
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Condition;
use crate::scheduler::watchdog::INTERRUPT;
use crate::time::{Nanos, SECOND};
use crate::tracee::{self, Stop, Until};

/// Kernel-internal errnos. The first restarts a syscall only under `SA_RESTART`; the second always
/// restarts it.
const ERESTARTSYS: i64 = -512;
const ERESTARTNOINTR: i64 = -513;
const EINTR: i64 = -(Errno::EINTR as i64);

impl Kernel {
    /// Acts on the pending signals of all processes of a program.
    pub(crate) fn notice_signals(&mut self, program: ProcessId) -> Result<(), TraceError> {
        self.processes.live(program).into_iter().try_for_each(|it| self.notice_signals_of(it))
    }

    /// Acts on the signals that an event of this process can raise. Each process that is examined
    /// costs a read of /proc for each thread, so unrelated ones are not.
    ///
    /// Its ancestors may get SIGCHLD. After an exit, its descendants may get their parent-death signal
    /// or SIGHUP, and so may a process group that is orphaned with a stopped member (exit(3)).
    pub(crate) fn notice_signals_around(
        &mut self,
        process: ProcessIndex,
    ) -> Result<(), TraceError> {
        let (table, program) = (&self.processes, self.processes[process].program);
        if table.has_exited(process) && self.scheduler.has_stopped_thread() {
            return self.notice_signals(program);
        }

        let is_related = |other: &ProcessIndex| {
            table.descends_from(process, *other)
                || table.has_exited(process) && table.descends_from(*other, process)
        };
        let related = Vec::from_iter(table.live(program).into_iter().filter(is_related));
        related.into_iter().try_for_each(|it| self.notice_signals_of(it))
    }

    pub(crate) fn notice_signals_of(&mut self, process: ProcessIndex) -> Result<(), TraceError> {
        let mut threads = Vec::new();
        for at in self.scheduler.indices_of(process) {
            let thread = &self.scheduler[at];
            let mut signals = Signals::of(thread.id);
            if signals.pending() & bit(libc::SIGKILL) != 0
                || !(signals.is_in_ptrace_stop || thread.is_in_vfork())
            {
                // The process is dying. Reap it now, so that real time cannot affect the schedule.
                self.scheduler[at].is_exiting = false;
                return self.on_thread_exit(at, libc::SIGKILL);
            }
            if thread.has_interrupt {
                signals.private &= !bit(INTERRUPT);
            }
            threads.push((at, signals));
        }
        // SIGSTOP is left pending while the process is stopped, so that SIGCONT discards it.
        let is_stopped = threads.iter().any(|(_, it)| it.pending() & bit(libc::SIGSTOP) != 0);
        self.scheduler.threads_of(process).for_each(|thread| thread.is_stopped = is_stopped);
        // As on Linux, the main thread is the first choice.
        let mut taken = 0;
        for (at, mut signals) in threads.into_iter().filter(|_| !is_stopped) {
            signals.shared &= !taken;
            if signals.pending() != 0 && !self.scheduler[at].has_exited() {
                taken |= self.offer_signals(at, &signals)?;
            }
        }
        Ok(())
    }

    /// Interrupts a thread that has just blocked, if a signal reached it while it was runnable.
    /// Returns whether it has left the syscall.
    pub(crate) fn recheck_signals(&mut self, at: usize) -> Result<bool, TraceError> {
        if std::mem::take(&mut self.scheduler[at].is_signalled) {
            let signals = Signals::of(self.scheduler[at].id);
            self.offer_signals(at, &signals)?;
        }
        Ok(self.scheduler[at].signal != 0 || self.scheduler[at].has_exited())
    }

    /// Wakes a thread if it can take one of these signals. Returns the signals that it will take.
    fn offer_signals(&mut self, at: usize, signals: &Signals) -> Result<u64, TraceError> {
        let thread = &mut self.scheduler[at];
        let masked = signals.pending() & signals.blocked;
        thread.has_masked_signal |= masked != 0;
        let deliverable = signals.deliverable(signals.blocked);
        if matches!(
            thread.condition(),
            None | Some(
                Condition::Disk
                    | Condition::Descheduled
                    | Condition::Idle(_)
                    | Condition::Writer(_)
            )
        ) {
            thread.is_signalled |= deliverable != 0;
            if deliverable != 0 {
                thread.end_delay();
            }
            return Ok(deliverable);
        }
        let r = thread.registers()?;
        let waited_for = match r.number() {
            libc::SYS_rt_sigtimedwait => tracee::read_u64(thread.id, r.arg(0)).unwrap_or(0),
            _ => 0,
        };
        // The kernel itself must dequeue a signal that is waited for, or unblocked temporarily.
        let native = match temporary_mask(thread.id, &r) {
            Some(mask) => signals.deliverable(mask),
            None if deliverable & !waited_for == 0 => signals.pending() & waited_for,
            None => return self.interrupt(at, &r).map(|()| deliverable),
        };
        // A masked signal may make a signalfd readable.
        if native != 0
            || masked != 0 && matches!(thread.condition(), Some(Condition::Descriptors(_)))
        {
            thread.retry();
        }
        Ok(native)
    }

    /// Ends a blocking syscall, and runs the thread to its signal-delivery-stop. This dequeues the
    /// signal, so that a thread that is scheduled earlier cannot take it.
    fn interrupt(&mut self, at: usize, r: &Registers) -> Result<(), TraceError> {
        let deadline = self.scheduler[at].unblock();
        let result = self.interrupted_result(at, r, deadline);
        self.skip_syscall(at, EINTR)?;
        match self.run_to_signal(at)? {
            Stop::Signal(signal) => {
                self.scheduler[at].signal = signal;
                // The kernel applies `SA_RESTART` when it sets up the handler's frame.
                self.scheduler[at].set_registers(r.with_result(result))
            }
            stop => self.defer_stop(at, stop),
        }
    }

    /// The result of an interrupted syscall, by signal(7). Writes back the remaining time.
    fn interrupted_result(&mut self, at: usize, r: &Registers, deadline: Option<Nanos>) -> i64 {
        let (clock, now) = (self.host(at).clock, self.now_of(at));
        let thread = &mut self.scheduler[at];
        let transferred = thread.end_syscall();

        let [from, to] = [now, deadline.unwrap_or(now)].map(|it| it.min(Nanos::MAX / 4));
        let [from, to] = [from, to].map(|it| clock.read(ClockKind::Monotonic, it));
        let left = to.saturating_sub(from);
        let write_left = |address: u64, unit: u64| {
            if address != 0 && deadline.is_some() {
                tracee::write_pair(thread.id, address, left / SECOND, left % SECOND / unit);
            }
            EINTR
        };

        let operation = r.arg(1) as i32 & libc::FUTEX_CMD_MASK;
        match r.number() {
            _ if transferred > 0 => transferred.cast_signed(),
            libc::SYS_sched_yield => 0,
            libc::SYS_nanosleep => write_left(r.arg(1), 1),
            libc::SYS_clock_nanosleep if r.arg(1) as i32 & libc::TIMER_ABSTIME == 0 => {
                write_left(r.arg(3), 1)
            }
            libc::SYS_select => write_left(r.arg(4), 1_000),
            libc::SYS_pselect6 => write_left(r.arg(4), 1),
            libc::SYS_ppoll => write_left(r.arg(2), 1),
            libc::SYS_futex if matches!(operation, libc::FUTEX_LOCK_PI | libc::FUTEX_LOCK_PI2) => {
                ERESTARTNOINTR
            }
            libc::SYS_mq_timedsend | libc::SYS_mq_timedreceive => ERESTARTSYS,
            _ if deadline.is_some() => EINTR,
            libc::SYS_poll
            | libc::SYS_epoll_wait
            | libc::SYS_epoll_pwait
            | libc::SYS_epoll_pwait2
            | libc::SYS_pause
            | libc::SYS_rt_sigtimedwait
            | libc::SYS_semop
            | libc::SYS_semtimedop
            | libc::SYS_msgsnd
            | libc::SYS_msgrcv
            | libc::SYS_io_getevents => EINTR,
            _ => ERESTARTSYS,
        }
    }

    /// Restarts a syscall from its entry or exit stop, and runs the thread to the new entry stop.
    /// Returns false if a signal handler must run first. The thread is then runnable, and a syscall
    /// that was already attempted counts as interrupted.
    pub(crate) fn reenter(&mut self, at: usize, r: &Registers) -> Result<bool, TraceError> {
        let was_attempted = !self.scheduler[at].at_syscall_entry;
        let again = r.calling(r.ip() - SYSCALL_BYTES, r.number()).with_number(-1);
        self.scheduler[at].set_registers(again)?;
        let stop = self.run_to_signal(at)?;
        if stop == Stop::Seccomp {
            self.scheduler[at].at_syscall_entry = true;
            return Ok(true);
        }
        let deadline = self.scheduler[at].unblock();
        match stop {
            Stop::Signal(signal) => {
                self.scheduler[at].signal = signal;
                if was_attempted {
                    let result = self.interrupted_result(at, r, deadline);
                    self.scheduler[at].set_registers(r.with_result(result))?;
                }
            }
            stop => self.defer_stop(at, stop)?,
        }
        Ok(false)
    }

    /// Resumes a thread to its next stop, and discards signals without an effect on the way.
    fn run_to_signal(&mut self, at: usize) -> Result<Stop, TraceError> {
        loop {
            self.resume(at, Until::Seccomp, 0)?;
            match self.wait(at)? {
                Stop::Signal(signal) if Signals::of(self.scheduler[at].id).has_effect(signal) => {
                    self.note_signal(at, signal);
                    return Ok(Stop::Signal(signal));
                }
                Stop::Signal(_) | Stop::Group | Stop::Interrupt | Stop::Mapping => {}
                stop => return Ok(stop),
            }
        }
    }

    /// Hashes and logs a signal that is about to be delivered.
    pub(crate) fn note_signal(&mut self, at: usize, signal: i32) {
        self.processes[self.scheduler[at].process].measure_cpu_time();
        self.examine_signal(at, signal);
        self.digest.mix_signal(self.scheduler[at].number, signal);
        self.log(at, |log, id, now| log.on_signal(id, now, signal));
        self.gdb(|gdb, cluster| gdb.on_signal(cluster, &self.scheduler[at], signal));
    }

    /// Handles an unexpected stop. Only a signal from outside the machine can cause such a stop.
    fn defer_stop(&mut self, at: usize, stop: Stop) -> Result<(), TraceError> {
        match stop {
            Stop::Exited(status) => self.on_thread_exit(at, status),
            stop => {
                self.scheduler[at].at_syscall_entry = stop == Stop::Seccomp;
                Ok(())
            }
        }
    }
}
