//! Emulation of poll, select and epoll_wait.

use std::os::fd::AsRawFd as _;

use nix::libc;
use nix::poll::PollFlags;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::syscall_table::timeout_argument;
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::process::signals::{Signals, unblocks_signal};
use crate::scheduler::thread::{Condition, Descriptors};
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::time::{read_duration, relative_deadline};
use crate::time::{Nanos, SECOND};
use crate::tracee::write_pair;
use crate::{limits, tracee};

/// The most descriptors that are examined; the kernel rejects more than `RLIMIT_NOFILE`.
const POLLED_MAX: u64 = 1 << 20;
const MILLISECOND: u64 = 1_000_000;

/// Events that are reported without being requested.
pub(super) const ERR_OR_HUP: PollFlags = PollFlags::POLLERR.union(PollFlags::POLLHUP);

pub(super) enum WaitLimit {
    None,
    /// In nanoseconds.
    For(u64),
    Forever,
}

/// Blocks in the scheduler until a descriptor is ready; the kernel is only polled.
pub(super) fn sys_poll(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let timeout = poll_timeout(kernel, at, &r);
    if let WaitLimit::None = timeout {
        kernel.charge_look();
        return Ok(throttle(kernel, at, &r).unwrap_or(Action::Passthrough));
    }
    let deadline: Option<Nanos> = match (kernel.scheduler[at].deadline, timeout) {
        // The netpoller rounds its timeout to whole milliseconds, and checks the time when it wakes.
        // It wakes at the first tick after its timer, whether or not other timers have woken it before.
        (None, WaitLimit::For(nanos)) if is_netpoller(kernel, at, &r) => {
            let least = if nanos == MILLISECOND { 1 } else { nanos - limits::TICK_NS };
            Some(relative_deadline(kernel, at, least))
        }
        (None, WaitLimit::For(nanos)) => Some(relative_deadline(kernel, at, nanos)),
        (kept, _) => kept,
    };
    let mut is_ready = kernel.scheduler.is_still_ready(at);
    if !is_ready {
        // The kernel reports a bad descriptor without blocking.
        let Some(descriptors) = polled_descriptors(kernel, at, &r) else {
            return Ok(Action::Passthrough);
        };
        let may_wait = deadline.is_none_or(|deadline| deadline > kernel.scheduler.now());
        if is_epoll(r.number()) && masked_signals(kernel, at) != 0 {
            return probe_epoll(kernel, at, r, may_wait.then_some((deadline, descriptors)));
        }
        is_ready = any_ready(&descriptors) || has_ready_signalfd(kernel, at, &descriptors);
        if !is_ready && may_wait {
            // A pending signal that the temporary mask unblocks gives EINTR at once.
            return match unblocks_signal(kernel.scheduler[at].id, &r) {
                true if is_epoll(r.number()) => Ok(Action::Passthrough),
                true => poll_now(kernel, at, r, deadline),
                false => Ok(Action::Block(deadline, Condition::Descriptors(descriptors))),
            };
        }
    }
    match r.number() {
        call if is_epoll(call) && !is_ready => Ok(Action::Return(0)),
        // Readiness cannot change: no other thread runs in between.
        call if is_epoll(call) || (call == libc::SYS_poll && is_ready) => Ok(Action::Passthrough),
        _ => poll_now(kernel, at, r, deadline),
    }
}

fn is_netpoller(kernel: &Kernel, at: usize, r: &Registers) -> bool {
    const EVENTS: u64 = 128;
    kernel.scheduler.is_go(at) && r.number() == libc::SYS_epoll_pwait && r.arg(2) == EVENTS
}

/// Delays a poll with a zero timeout, if its thread is busy-polling. Trampolines handle epoll.
fn throttle(kernel: &mut Kernel, at: usize, r: &Registers) -> Option<Action> {
    if !kernel.scheduler.throttles_polling || is_epoll(r.number()) {
        return None;
    }
    let thread = &mut kernel.scheduler[at];
    // A deadline marks the retry after the delay.
    let delay = thread.polling.poll().filter(|_| thread.deadline.is_none())?;
    let idle = polled_descriptors(kernel, at, r).filter(|it| !any_ready(it))?;
    Some(Action::Block(Some(kernel.scheduler.now() + delay), Condition::Descriptors(idle)))
}

/// The pending signals that a thread blocks.
fn masked_signals(kernel: &mut Kernel, at: usize) -> u64 {
    let thread = &mut kernel.scheduler[at];
    let signals = thread.has_masked_signal.then(|| Signals::of(thread.id));
    let masked = signals.map_or(0, |it| it.pending() & it.blocked);
    thread.has_masked_signal = masked != 0;
    masked
}

/// The tracer cannot poll a signalfd, which reports the signals of the polling thread.
pub(super) fn has_ready_signalfd(kernel: &mut Kernel, at: usize, polled: &Descriptors) -> bool {
    let masked = masked_signals(kernel, at);
    let mask_of = |fd| u64::from_str_radix(&tracee::fdinfo(fd, "sigmask:")?, 16).ok();
    let mut read = polled.iter().filter(|(_, events)| events.contains(PollFlags::POLLIN));
    masked != 0 && read.any(|(it, _)| mask_of(it.as_raw_fd()).is_some_and(|it| it & masked != 0))
}

/// Makes the tracee itself poll an epoll set that may hold a ready signalfd. If the tracer polled
/// the set, the kernel would find the signalfd idle, and drop it from the ready list.
fn probe_epoll(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
    wait: Option<(Option<Nanos>, Descriptors)>,
) -> Result<Action, TraceError> {
    if unblocks_signal(kernel.scheduler[at].id, &r) {
        return Ok(Action::Passthrough);
    }
    Ok(match (kernel.execute(at, &r, with_zero_timeout(kernel, at, r))?, wait) {
        (None, _) => Action::Exited,
        (Some(0), Some((deadline, set))) => Action::Retry(deadline, Condition::Descriptors(set)),
        (Some(_), _) => Action::Done,
    })
}

/// Executes the syscall with a zero timeout, and writes back the remaining virtual time.
fn poll_now(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
    deadline: Option<Nanos>,
) -> Result<Action, TraceError> {
    if kernel.execute(at, &r, with_zero_timeout(kernel, at, r))?.is_none() {
        return Ok(Action::Exited);
    }
    let left = deadline.map(|deadline| deadline.saturating_sub(kernel.now_of(at)));
    let (address, unit) = match r.number() {
        libc::SYS_ppoll => (r.arg(2), 1),
        libc::SYS_pselect6 => (r.arg(4), 1),
        libc::SYS_select => (r.arg(4), 1_000),
        _ => (0, 1),
    };
    if let Some(left) = left.filter(|_| address != 0) {
        write_pair(kernel.scheduler[at].id, address, left / SECOND, left % SECOND / unit);
    }
    Ok(Action::Done)
}

pub(super) fn poll_timeout(kernel: &Kernel, at: usize, r: &Registers) -> WaitLimit {
    let id = kernel.scheduler[at].id;
    let in_milliseconds = |timeout: u64| match timeout as i32 {
        0 => WaitLimit::None,
        timeout @ 1.. => WaitLimit::For(timeout as u64 * MILLISECOND),
        _ => WaitLimit::Forever,
    };
    // The kernel rejects an invalid timeout without blocking.
    let at_address = |address: u64, unit| match (address, read_duration(id, address, unit)) {
        (0, _) => WaitLimit::Forever,
        (_, Ok(0) | Err(_)) => WaitLimit::None,
        (_, Ok(nanos)) => WaitLimit::For(nanos),
    };
    let timespec = |address| at_address(address, 1);
    match r.number() {
        libc::SYS_epoll_wait | libc::SYS_epoll_pwait => in_milliseconds(r.arg(3)),
        libc::SYS_poll => in_milliseconds(r.arg(2)),
        libc::SYS_epoll_pwait2 => timespec(r.arg(3)),
        libc::SYS_ppoll => timespec(r.arg(2)),
        libc::SYS_pselect6 => timespec(r.arg(4)),
        // select takes a `timeval`, whose microseconds may exceed a second.
        _ => match (r.arg(4), tracee::read_pair(id, r.arg(4)).map(|it| it.map(u64::cast_signed))) {
            (0, _) => WaitLimit::Forever,
            (_, Some([seconds @ (0..), micros @ (0..)])) if seconds > 0 || micros > 0 => {
                let nanos = i128::from(seconds) * i128::from(SECOND) + i128::from(micros) * 1_000;
                WaitLimit::For(nanos.min(i64::MAX.into()) as u64)
            }
            _ => WaitLimit::None,
        },
    }
}

fn with_zero_timeout(kernel: &Kernel, at: usize, r: Registers) -> Registers {
    if let Some(argument) = timeout_argument(r.number()) {
        return r.with_arg(argument.into(), 0);
    }
    let zeros = kernel.scratch(at, &r, 16);
    tracee::write(kernel.scheduler[at].id, zeros, &[0; 16]);
    match r.number() {
        libc::SYS_ppoll => r.with_arg(2, zeros),
        libc::SYS_epoll_pwait2 => r.with_arg(3, zeros),
        _ => r.with_arg(4, zeros),
    }
}

/// The poll set of the syscall. `None` if a descriptor is not open.
pub(super) fn polled_descriptors(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Option<Descriptors> {
    let process = &mut kernel.processes[kernel.scheduler[at].process];
    let id = kernel.scheduler[at].id;
    match r.number() {
        call if is_epoll(call) => Some(vec![(process.epoll_fd(r.arg(0))?, PollFlags::POLLIN)]),
        libc::SYS_poll | libc::SYS_ppoll => {
            let array = read_words(id, r.arg(0), r.arg(1) & 0xffff_ffff)?;
            let requested = array.into_iter();
            let requested = requested.filter(|requested| (*requested as i32) >= 0);
            let requested = requested.map(|requested| {
                let flags = PollFlags::from_bits_retain((requested >> 32) as i16);
                Some((process.dup_fd(requested & 0xffff_ffff)?.into(), flags | ERR_OR_HUP))
            });
            requested.collect()
        }
        _ => {
            let sets = [
                (r.arg(1), PollFlags::POLLIN | ERR_OR_HUP),
                (r.arg(2), PollFlags::POLLOUT | PollFlags::POLLERR),
                (r.arg(3), PollFlags::POLLPRI),
            ];
            let (count, mut polled) = (r.arg(0) & 0xffff_ffff, Vec::new());
            for (set, flags) in sets.into_iter().filter(|(set, _)| *set != 0) {
                let words = read_words(id, set, count.div_ceil(64))?;
                for number in (0..count).filter(|it| words[*it as usize / 64] >> (it % 64) & 1 == 1)
                {
                    polled.push((process.dup_fd(number)?.into(), flags));
                }
            }
            Some(polled)
        }
    }
}

fn read_words(thread: nix::unistd::Pid, address: u64, count: u64) -> Option<Vec<u64>> {
    let mut bytes = vec![0; 8 * (count <= POLLED_MAX).then_some(count)? as usize];
    let is_read = tracee::read_into(thread, address, &mut bytes);
    is_read.then(|| bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
}

pub(super) fn is_epoll(call: i64) -> bool {
    matches!(call, libc::SYS_epoll_wait | libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2)
}
