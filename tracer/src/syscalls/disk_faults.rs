//! Makes file syscalls fail, end early or block, as the host's disk faults demand.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::disk_fault::DiskEffect;
use crate::error::TraceError;
use crate::fs::faults::{Operation, short_length};
use crate::kernel::state::Kernel;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::io::{is_synchronous, written};
use crate::time::Nanos;
use crate::tracee;

/// How often a stalled operation is retried.
const STALL_POLL: Nanos = 10_000_000;

type Handler = fn(&mut Kernel, usize, &Registers) -> Result<Action, TraceError>;

/// Runs `handler` on as much of a file syscall as the faults allow.
pub(super) fn intercept(kernel: &mut Kernel, at: usize, r: &Registers, handler: Handler) -> Result<Action, TraceError> {
    let is_faulty = kernel.disk_faults.affects(kernel.scheduler[at].host);
    let Some(file) = is_faulty.then(|| kernel.process(at).dup_fd(r.arg(0))).flatten() else {
        return handler(kernel, at, r);
    };
    let range = written(kernel.scheduler[at].id, r, &file);
    let short = range.and_then(|(offset, length)| short_length(offset, length));
    let operation = Operation {
        writes: range.is_some() || r.number() == libc::SYS_fallocate,
        syncs: matches!(r.number(), libc::SYS_fsync | libc::SYS_fdatasync) || range.is_some() && is_synchronous(r, &file),
        can_be_short: short.is_some(),
    };
    match (decide(kernel, at, &file, operation)?, short) {
        (Some(DiskEffect::WriteError(errno) | DiskEffect::SyncError { errno, .. }), _) => Ok(Action::Return(-i64::from(errno))),
        (Some(DiskEffect::Stall), _) => Ok(Action::Block(Some(kernel.scheduler.now() + STALL_POLL), Condition::Disk)),
        (Some(DiskEffect::ShortWrite), Some(length)) => write_short(kernel, at, r, length, handler),
        _ => handler(kernel, at, r),
    }
}

/// Returns the effect on an operation, and drops the dirty pages if that is part of it.
fn decide(kernel: &mut Kernel, at: usize, file: &OwnedFd, operation: Operation) -> Result<Option<DiskEffect>, TraceError> {
    let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).map_err(|error| TraceError::own("resolve a file descriptor", &error))?;
    let (host, program) = (kernel.scheduler[at].host, kernel.process(at).program);
    let effect = kernel.disk_faults.decide(host, program, &path, operation);
    Ok(effect)
}

/// Writes the first `length` bytes, and restores the caller's arguments.
fn write_short(kernel: &mut Kernel, at: usize, r: &Registers, length: u64, handler: Handler) -> Result<Action, TraceError> {
    let thread = kernel.scheduler[at].id;
    let (count, saved) = match r.number() {
        libc::SYS_write | libc::SYS_pwrite64 => (length, None),
        _ => cut_iovecs(thread, r, length),
    };
    let short = r.with_arg(2, count);
    let action = match handler(kernel, at, &short)? {
        Action::Passthrough => kernel.execute(at, r, short)?.map_or(Action::Exited, |_| Action::Done),
        action => action,
    };
    if !matches!(action, Action::Exited) {
        let after = kernel.scheduler[at].registers()?;
        kernel.scheduler[at].set_registers(after.with_arg(2, r.arg(2)))?;
        if let Some((address, length)) = saved {
            tracee::write(thread, address, &length.to_le_bytes());
        }
    }
    Ok(action)
}

/// Limits an iovec array to `left` bytes. Returns its new count, and the address and old value of
/// the `iov_len` that was changed.
fn cut_iovecs(thread: Pid, r: &Registers, mut left: u64) -> (u64, Option<(u64, u64)>) {
    for index in 0..r.arg(2) {
        let address = r.arg(1) + 16 * index + 8;
        let length = tracee::read_u64(thread, address).unwrap_or(0);
        if length >= left {
            let is_cut = tracee::write(thread, address, &left.to_le_bytes());
            return (index + 1, is_cut.then_some((address, length)));
        }
        left -= length;
    }
    (r.arg(2), None)
}
