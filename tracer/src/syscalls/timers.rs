//! Timer syscalls, and the notifications of timers that expire.
//!
//! A timerfd is emulated with an eventfd: both are readable while a counter is positive, and a read
//! resets the counter. The tracer keeps no duplicate of the descriptor, because that would keep a
//! closed timer registered in epoll sets.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::clock::host::ClockKind;
use crate::clock::timers::{Notify, Timer, TimerId};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::process::table::ProcessIndex;
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::time::{read_duration, timer_clock};
use crate::time::{Nanos, SECOND};
use crate::tracee;

const MICROSECOND: u64 = 1_000;
const SIGRTMAX: i32 = 64;

/// Handles the timer syscalls that are fully emulated and never reach the kernel.
pub(super) fn sys_timer(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let done = match r.number() {
        libc::SYS_alarm => Ok(alarm(kernel, at, r.arg(0) as u32)),
        libc::SYS_timer_create => create(kernel, at, r),
        _ => find(kernel, at, r).and_then(|timer| operate(kernel, at, r, timer)),
    };
    done.map_or_else(Action::error, Action::Return)
}

fn operate(kernel: &mut Kernel, at: usize, r: &Registers, timer: usize) -> Result<i64, Errno> {
    let (id, clock, now) = (kernel.scheduler[at].id, kernel.host(at).clock, kernel.now_of(at));
    // The addresses of the new and the old setting, and the unit of their fractions.
    let (new, old, unit) = match r.number() {
        libc::SYS_timer_getoverrun => {
            return Ok(kernel.timers[timer].overrun.min(i32::MAX as u64).cast_signed());
        }
        libc::SYS_timer_delete => {
            kernel.timers.remove(timer);
            return Ok(0);
        }
        libc::SYS_setitimer => (Some(r.arg(1)), r.arg(2), MICROSECOND),
        libc::SYS_getitimer => (None, r.arg(1), MICROSECOND),
        libc::SYS_timer_settime | libc::SYS_timerfd_settime => (Some(r.arg(2)), r.arg(3), 1),
        _ => (None, r.arg(1), 1),
    };
    let before = kernel.timers[timer].get(&clock, now).map(|it| it.div_ceil(unit));
    if let Some(new) = new {
        let setting = match new {
            0 if r.number() == libc::SYS_setitimer => [0, 0],
            _ => [read_duration(id, new, unit)?, read_duration(id, new + 16, unit)?],
        };
        let is_absolute = unit == 1 && r.arg(1) as i32 & libc::TIMER_ABSTIME != 0;
        kernel.timers[timer].set((&clock, now), setting, is_absolute);
        if kernel.timers[timer].counts_cpu_time() && setting[1] != 0 {
            kernel.caveat(at, "set a timer on CPU time, which never expires".to_owned(), false);
        }
        if r.number() == libc::SYS_timerfd_settime {
            kernel.process(at).dup_fd(r.arg(0)).into_iter().for_each(reset_counter);
        }
    }
    let write = |address, value: u64| {
        tracee::write_pair(id, address, value / (SECOND / unit), value % (SECOND / unit))
    };
    let is_written =
        old == 0 && new.is_some() || write(old, before[0]) && write(old + 16, before[1]);
    if is_written { Ok(0) } else { Err(Errno::EFAULT) }
}

fn reset_counter(eventfd: OwnedFd) {
    let polled = [(eventfd.into(), PollFlags::POLLIN)];
    if any_ready(&polled) {
        let _ = nix::unistd::read(&polled[0].0, &mut [0; 8]);
    }
}

/// The index of the timer in the first argument.
fn find(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<usize, Errno> {
    let process = kernel.scheduler[at].process;
    let id = match r.number() {
        libc::SYS_setitimer | libc::SYS_getitimer => {
            let which = r.arg(0) as i32;
            let is_known = (libc::ITIMER_REAL..=libc::ITIMER_PROF).contains(&which);
            return is_known.then(|| interval_timer(kernel, at, which)).ok_or(Errno::EINVAL);
        }
        libc::SYS_timerfd_settime | libc::SYS_timerfd_gettime => {
            let descriptor = kernel.process(at).dup_fd(r.arg(0)).ok_or(Errno::EBADF)?;
            eventfd_id(&descriptor).ok_or(Errno::EINVAL)?
        }
        _ => TimerId::Posix(process, r.arg(0) as i32),
    };
    let index = kernel.timers.iter().position(|it| it.id == id).ok_or(Errno::EINVAL)?;
    if let Timer { notify: Notify::Descriptor(number), process: user, .. } =
        &mut kernel.timers[index]
    {
        (*number, *user) = (r.arg(0), process);
    }
    Ok(index)
}

fn add(kernel: &mut Kernel, at: usize, id: TimerId, clock: Option<ClockKind>, notify: Notify) {
    let thread = &kernel.scheduler[at];
    kernel.timers.push(Timer::new(id, (thread.process, thread.host), clock, notify));
}

/// The index of one of the process's three interval timers.
fn interval_timer(kernel: &mut Kernel, at: usize, which: i32) -> usize {
    let id = TimerId::Interval(kernel.scheduler[at].process, which);
    kernel.timers.iter().position(|it| it.id == id).unwrap_or_else(|| {
        let clock = (which == libc::ITIMER_REAL).then_some(ClockKind::Monotonic);
        add(
            kernel,
            at,
            id,
            clock,
            Notify::Signal { signal: libc::SIGALRM, value: 0, thread: None },
        );
        kernel.timers.len() - 1
    })
}

fn alarm(kernel: &mut Kernel, at: usize, seconds: u32) -> i64 {
    let (clock, now) = (kernel.host(at).clock, kernel.now_of(at));
    let timer = interval_timer(kernel, at, libc::ITIMER_REAL);
    let [_, left] = kernel.timers[timer].get(&clock, now);
    kernel.timers[timer].set((&clock, now), [0, u64::from(seconds) * SECOND], false);
    // Rounded to the nearest second, but a pending alarm never reads as 0.
    (left.saturating_add(SECOND / 2) / SECOND).max(u64::from(left > 0)).cast_signed()
}

fn create(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<i64, Errno> {
    let (thread, process) = (kernel.scheduler[at].id, kernel.scheduler[at].process);
    let clock = timer_clock(r.arg(0))?;
    let number = kernel.processes[process].timers_created;
    let notify = match r.arg(1) {
        0 => Notify::Signal { signal: libc::SIGALRM, value: number as u64, thread: None },
        address => read_sigevent(thread, address)?,
    };
    if !tracee::write(thread, r.arg(2), &number.to_le_bytes()) {
        return Err(Errno::EFAULT);
    }
    kernel.processes[process].timers_created += 1;
    add(kernel, at, TimerId::Posix(process, number), clock, notify);
    Ok(0)
}

fn read_sigevent(thread: Pid, address: u64) -> Result<Notify, Errno> {
    let [value, word] = tracee::read_pair(thread, address).ok_or(Errno::EFAULT)?;
    let (signal, how) = (word as i32, (word >> 32) as i32);
    let thread = match how {
        libc::SIGEV_NONE => return Ok(Notify::Nothing),
        _ if !(1..=SIGRTMAX).contains(&signal) => return Err(Errno::EINVAL),
        libc::SIGEV_SIGNAL | libc::SIGEV_THREAD => None,
        libc::SIGEV_THREAD_ID => Some(tracee::read_u32(thread, address + 16).ok_or(Errno::EFAULT)?),
        _ => return Err(Errno::EINVAL),
    };
    Ok(Notify::Signal { signal, value, thread })
}

/// Handles `timerfd_create`, `eventfd` and `eventfd2`.
pub(super) fn sys_eventfd(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let (call, clock) = match (r.number(), timer_clock(r.arg(0))) {
        (libc::SYS_timerfd_create, Ok(Some(clock))) => {
            (r.with_number(libc::SYS_eventfd2).with_arg(0, 0), Some(clock))
        }
        (libc::SYS_timerfd_create, _) => return Ok(Action::error(Errno::EINVAL)),
        _ => (*r, None),
    };
    let Some(made) = kernel.execute(at, r, call)? else { return Ok(Action::Exited) };
    let descriptor = kernel.process(at).dup_fd(made.cast_unsigned());
    if let Some(id) = descriptor.as_ref().and_then(eventfd_id) {
        // The kernel reuses the ID of a closed eventfd.
        kernel.timers.retain(|it| it.id != id);
        if clock.is_some() {
            add(kernel, at, id, clock, Notify::Descriptor(made.cast_unsigned()));
        }
    }
    Ok(Action::Done)
}

fn eventfd_id(descriptor: &OwnedFd) -> Option<TimerId> {
    tracee::fdinfo(descriptor.as_raw_fd(), "eventfd-id:")?.parse().ok().map(TimerId::Descriptor)
}

pub(crate) fn next_deadline(kernel: &Kernel) -> Option<Nanos> {
    let deadline = |it: &Timer| it.deadline(&kernel.hosts[it.host].clock, kernel.scheduler.now());
    kernel.timers.iter().filter_map(deadline).min()
}

/// Sends the notifications of expired timers.
pub(crate) fn fire_due(kernel: &mut Kernel) -> Result<(), TraceError> {
    let mut signalled = Vec::new();
    for index in (0..kernel.timers.len()).rev() {
        let timer = &mut kernel.timers[index];
        let count = timer.expire(&kernel.hosts[timer.host].clock, kernel.scheduler.now());
        match timer.notify {
            _ if count == 0 => {}
            Notify::Nothing => {}
            Notify::Signal { signal, value, thread } => {
                signalled.push(timer.process);
                send_signal(kernel, index, count, (signal, value), thread);
            }
            Notify::Descriptor(number) => match find_eventfd(kernel, index, number) {
                Some(eventfd) => _ = nix::unistd::write(eventfd, &count.to_ne_bytes()),
                None => _ = kernel.timers.remove(index),
            },
        }
    }
    signalled.into_iter().try_for_each(|process| kernel.notice_signals_of(process))
}

/// The timer's eventfd, which may have been duplicated or inherited since its last use.
fn find_eventfd(kernel: &mut Kernel, timer: usize, number: u64) -> Option<OwnedFd> {
    let Timer { id, process, .. } = kernel.timers[timer];
    let open = |(process, number): (ProcessIndex, u64)| {
        let found = kernel.processes[process].dup_fd(number)?;
        (eventfd_id(&found)? == id).then_some((process, number, found))
    };
    let numbers_of = |process: ProcessIndex| {
        let entries = std::fs::read_dir(format!("/proc/{}/fd", kernel.processes[process].id));
        let names = entries.into_iter().flatten().flatten().map(|entry| entry.file_name());
        names.filter_map(move |name| Some((process, name.to_str()?.parse().ok()?)))
    };
    let (process, number, found) = open((process, number)).or_else(|| {
        let live = kernel.processes.live(kernel.processes[process].program);
        live.into_iter().flat_map(numbers_of).find_map(open)
    })?;
    kernel.timers[timer].process = process;
    kernel.timers[timer].notify = Notify::Descriptor(number);
    Some(found)
}

fn send_signal(
    kernel: &mut Kernel,
    timer: usize,
    count: u64,
    (signal, value): (i32, u64),
    thread: Option<u32>,
) {
    let timer = &mut kernel.timers[timer];
    let process = kernel.processes[timer.process].id;
    let TimerId::Posix(_, number) = timer.id else {
        // The process may have exited already.
        let _ = nix::sys::signal::kill(process, nix::sys::signal::Signal::SIGALRM);
        return;
    };
    let is_target = |id: &Pid| thread.is_none() || tracee::inner_tid(*id) == thread;
    let mut threads = kernel.scheduler.threads_of(timer.process).filter(|it| !it.is_in_vfork());
    let Some(target) = threads.find_map(|it| Some(it.id).filter(is_target)) else { return };
    // A timer has at most one signal queued.
    let is_own = |info: &[i32]| (info[2], info[4]) == (libc::SI_TIMER, number);
    if tracee::has_queued_signal(target, thread.is_none(), is_own) {
        timer.overrun += count;
        return;
    }
    timer.overrun = count - 1;
    let overrun = timer.overrun.min(i32::MAX as u64) as i32;
    // si_signo, si_errno, si_code, padding, si_timerid, si_overrun, si_value.
    let fields =
        [signal, 0, libc::SI_TIMER, 0, number, overrun, value as i32, (value >> 32) as i32];
    tracee::queue_signal(process, thread.map(|_| target), &fields);
}
