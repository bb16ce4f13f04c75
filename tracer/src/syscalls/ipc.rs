//! File locks, System V semaphores and message queues, and POSIX message queues.
//!
//! The kernel keeps the state of these objects. A blocking call is tried in its non-blocking form,
//! and is retried after each call that may release a resource.

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::network::socket::is_nonblocking;
use crate::scheduler::thread::Condition;
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::time::{absolute_deadline, read_duration, relative_deadline};
use crate::time::Nanos;
use crate::tracee;

const SEMBUF_BYTES: usize = 6;
/// The most operations of one `semop` that fit into the scratch space.
const SEMBUFS_MAX: u64 = 340;
const NOWAIT: u64 = libc::IPC_NOWAIT as u64;

pub(super) fn sys_ipc(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Action, TraceError> {
    let waits = |argument, flag| r.arg(argument) & flag == 0;
    let adding = |argument, flag| r.with_arg(argument, r.arg(argument) | flag);
    let (attempt, busy) = match (r.number(), r.arg(1) as i32) {
        (libc::SYS_flock, _) if waits(1, libc::LOCK_NB as u64) => {
            (adding(1, libc::LOCK_NB as u64), Errno::EWOULDBLOCK)
        }
        (libc::SYS_fcntl, libc::F_SETLKW) => (r.with_arg(1, libc::F_SETLK as u64), Errno::EAGAIN),
        (libc::SYS_fcntl, libc::F_OFD_SETLKW) => {
            (r.with_arg(1, libc::F_OFD_SETLK as u64), Errno::EAGAIN)
        }
        (libc::SYS_msgsnd, _) if waits(3, NOWAIT) => (adding(3, NOWAIT), Errno::EAGAIN),
        (libc::SYS_msgrcv, _) if waits(4, NOWAIT) => (adding(4, NOWAIT), Errno::ENOMSG),
        (libc::SYS_semop | libc::SYS_semtimedop, _) => return semop(kernel, at, r),
        _ => return Ok(release(kernel)),
    };
    try_call(kernel, at, r, attempt, busy, None)
}

/// Passes a non-blocking call to the kernel, and wakes the waiters. They run only after the call.
fn release(kernel: &mut Kernel) -> Action {
    kernel.scheduler.wake_contenders();
    Action::Passthrough
}

fn try_call(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    attempt: Registers,
    busy: Errno,
    deadline: Option<Nanos>,
) -> Result<Action, TraceError> {
    let Some(result) = kernel.execute(at, r, attempt)? else { return Ok(Action::Exited) };
    if result == -(busy as i64) && deadline.is_none_or(|it| it > kernel.scheduler.now()) {
        return Ok(Action::Retry(deadline, Condition::Release));
    }
    kernel.scheduler.wake_contenders();
    Ok(Action::Done)
}

fn semop(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Action, TraceError> {
    let (id, count) = (kernel.scheduler[at].id, r.arg(2) & 0xffff_ffff);
    if count > SEMBUFS_MAX {
        return Ok(Action::error(Errno::E2BIG));
    }
    let mut operations = vec![0; count as usize * SEMBUF_BYTES];
    let is_readable = tracee::read_into(id, r.arg(1), &mut operations);
    let mut waits = false;
    // `sem_num`, `sem_op` and `sem_flg` have two bytes each.
    for [_, _, low, high, _, flags] in operations.as_chunks_mut().0 {
        let flag = (NOWAIT >> 8) as u8;
        waits |= *flags & flag == 0 && i16::from_le_bytes([*low, *high]) <= 0;
        *flags |= flag;
    }
    if !is_readable || !waits {
        return Ok(release(kernel));
    }
    let deadline = match r.number() == libc::SYS_semtimedop && r.arg(3) != 0 {
        false => None,
        true => match read_duration(id, r.arg(3), 1) {
            Ok(timeout) => {
                kernel.scheduler[at].deadline.or(Some(relative_deadline(kernel, at, timeout)))
            }
            Err(errno) => return Ok(Action::error(errno)),
        },
    };
    let copy = kernel.scratch(at, r, operations.len());
    tracee::write(id, copy, &operations);
    try_call(kernel, at, r, r.with_arg(1, copy), Errno::EAGAIN, deadline)
}

/// Handles `mq_timedsend` and `mq_timedreceive`. Queue descriptors can be polled.
pub(super) fn sys_mq(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    let Some(queue) = kernel.process(at).dup_fd(r.arg(0)).filter(|it| !is_nonblocking(it)) else {
        return Action::Passthrough;
    };
    let sends = r.number() == libc::SYS_mq_timedsend;
    let polled = vec![(queue.into(), if sends { PollFlags::POLLOUT } else { PollFlags::POLLIN })];
    if any_ready(&polled) {
        return Action::Passthrough;
    }
    let timeout = (r.arg(4) != 0).then(|| read_duration(kernel.scheduler[at].id, r.arg(4), 1));
    match timeout.transpose().map(|it| it.map(|time| absolute_deadline(kernel, at, true, time))) {
        Err(errno) => Action::error(errno),
        Ok(Some(deadline)) if deadline <= kernel.scheduler.now() => Action::error(Errno::ETIMEDOUT),
        Ok(deadline) => Action::Block(deadline, Condition::Descriptors(polled)),
    }
}
