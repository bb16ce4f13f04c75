//! Clock and sleep syscalls.

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _, after_rdtsc};
use crate::clock::host::ClockKind;
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::time::{Nanos, SECOND};
use crate::tracee::write_pair;
use crate::{limits, tracee};

/// The size of `struct timex`, and the offset of its `time`.
const TIMEX_BYTES: usize = 208;
const TIMEX_TIME: u64 = 72;

/// Reads a `timespec` (`unit` is 1) or a `timeval` (1,000) from the tracee, as nanoseconds.
pub(super) fn read_duration(thread: Pid, at: u64, unit: u64) -> Result<u64, Errno> {
    let [seconds, fraction] = tracee::read_pair(thread, at).ok_or(Errno::EFAULT)?;
    if seconds.cast_signed() < 0 || fraction >= SECOND / unit {
        return Err(Errno::EINVAL);
    }
    Ok(seconds.saturating_mul(SECOND).saturating_add(fraction * unit).min(i64::MAX as u64))
}

/// The clock of a timer or sleep; `None` for CPU time.
pub(super) fn timer_clock(clock: u64) -> Result<Option<ClockKind>, Errno> {
    match clock as i32 {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_ALARM | libc::CLOCK_TAI => {
            Ok(Some(ClockKind::Real))
        }
        libc::CLOCK_MONOTONIC | libc::CLOCK_BOOTTIME | libc::CLOCK_BOOTTIME_ALARM => {
            Ok(Some(ClockKind::Monotonic))
        }
        ..0 | libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID => Ok(None),
        _ => Err(Errno::EINVAL),
    }
}

/// Whether the tracer knows a clock ID. The negative ones stand for the CPU time of a process.
fn is_clock(clock: u64) -> bool {
    matches!(clock as i32, i32::MIN..=libc::CLOCK_BOOTTIME_ALARM | libc::CLOCK_TAI)
}

/// Maps a clock ID. CPU-time clocks count as monotonic.
fn kind(clock: u64) -> ClockKind {
    match clock as i32 {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI => ClockKind::Real,
        _ => ClockKind::Monotonic,
    }
}

pub(super) fn sys_clock_gettime(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    if !is_clock(r.arg(0)) {
        return Action::error(Errno::EINVAL);
    }
    let reading = kernel.read_clock(at, kind(r.arg(0)));
    match write_pair(kernel.scheduler[at].id, r.arg(1), reading / SECOND, reading % SECOND) {
        true => Action::Return(0),
        false => Action::error(Errno::EFAULT),
    }
}

pub(super) fn sys_gettimeofday(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let reading = kernel.read_clock(at, ClockKind::Real);
    match r.arg(0) == 0
        || write_pair(kernel.scheduler[at].id, r.arg(0), reading / SECOND, reading % SECOND / 1_000)
    {
        true => Action::Return(0),
        false => Action::error(Errno::EFAULT),
    }
}

pub(super) fn sys_time(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let seconds = kernel.read_clock(at, ClockKind::Real) / SECOND;
    if r.arg(0) != 0 && !tracee::write(kernel.scheduler[at].id, r.arg(0), &seconds.to_le_bytes()) {
        return Action::error(Errno::EFAULT);
    }
    Action::Return(seconds as i64)
}

/// Reports a synchronized clock without an error, and refuses to adjust it.
pub(super) fn sys_adjtimex(kernel: &mut Kernel, at: usize, address: u64) -> Action {
    let (id, now) = (kernel.scheduler[at].id, kernel.read_clock(at, ClockKind::Real));
    match tracee::read_u32(id, address) {
        Some(0 | libc::ADJ_OFFSET_SS_READ) if tracee::write(id, address, &[0; TIMEX_BYTES]) => {
            write_pair(id, address + TIMEX_TIME, now / SECOND, now % SECOND / 1_000);
            Action::Return(libc::TIME_OK.into())
        }
        Some(1..) => Action::error(Errno::EPERM),
        _ => Action::error(Errno::EFAULT),
    }
}

/// Converts a relative timeout on the host's clock to virtual time.
pub(super) fn relative_deadline(kernel: &Kernel, at: usize, duration: u64) -> Nanos {
    if duration == 0 && kernel.scheduler.is_keyed() {
        return kernel.scheduler.now();
    }
    let duration = duration.saturating_add(kernel.clock_lead(at));
    kernel.scheduler.round_for_go(at, kernel.host(at).clock.after(kernel.scheduler.now(), duration))
}

/// Converts an absolute timeout to virtual time, and records it for later clock adjustments.
pub(super) fn absolute_deadline(
    kernel: &mut Kernel,
    at: usize,
    is_real: bool,
    reading: u64,
) -> Nanos {
    let kind = if is_real { ClockKind::Real } else { ClockKind::Monotonic };
    kernel.scheduler[at].absolute_timeout = Some((kind, reading));
    kernel.host(at).clock.when(kind, kernel.scheduler.now(), reading)
}

/// Whether a `sched_yield` or a `nanosleep` of Go's runtime only lets other threads run first, as
/// before it steals a goroutine. That must take no time, because a garbage collection causes it too.
pub(super) fn is_go_backoff(kernel: &Kernel, at: usize, r: &Registers) -> bool {
    const BACKOFF_NS_MAX: u64 = 3_000;
    let duration = || read_duration(kernel.scheduler[at].id, r.arg(0), 1);
    kernel.scheduler.is_go(at)
        && (r.number() == libc::SYS_sched_yield || duration().is_ok_and(|it| it <= BACKOFF_NS_MAX))
}

pub(super) fn sys_nanosleep(kernel: &mut Kernel, at: usize, duration: u64) -> Action {
    match read_duration(kernel.scheduler[at].id, duration, 1) {
        Ok(duration) => {
            // Go's sysmon thread keeps waking while a stalled goroutine holds a P. To save CPU
            // time, make it sleep for at least the stall's polling interval.
            let least = kernel.breakpoints.table.poll_interval(kernel.scheduler[at].process);
            let least = kernel.scheduler.now() + least.unwrap_or(limits::SLEEP_NS_MIN);
            let least = kernel.scheduler.round_for_go(at, least);
            let deadline = relative_deadline(kernel, at, duration).max(least);
            Action::Block(Some(deadline), Condition::Time)
        }
        Err(errno) => Action::error(errno),
    }
}

pub(super) fn sys_clock_nanosleep(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    if !is_clock(r.arg(0)) {
        return Action::error(Errno::EINVAL);
    }
    if r.arg(1) as i32 & libc::TIMER_ABSTIME == 0 {
        return sys_nanosleep(kernel, at, r.arg(2));
    }
    match read_duration(kernel.scheduler[at].id, r.arg(2), 1) {
        Ok(absolute_timeout) => {
            let deadline =
                absolute_deadline(kernel, at, kind(r.arg(0)) == ClockKind::Real, absolute_timeout);
            Action::Block(Some(deadline), Condition::Time)
        }
        Err(errno) => Action::error(errno),
    }
}

/// Emulates a trapped `rdtsc` or `rdtscp`. Returns false if the SIGSEGV has another cause.
pub(crate) fn emulate_rdtsc(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let r = kernel.scheduler[at].registers()?;
    let Some(code) = tracee::read(kernel.scheduler[at].id, r.ip()) else { return Ok(false) };
    let emulated = after_rdtsc(r, code, || kernel.read_clock(at, ClockKind::Monotonic));
    emulated.map_or(Ok(false), |r| kernel.scheduler[at].set_registers(r).map(|()| true))
}
