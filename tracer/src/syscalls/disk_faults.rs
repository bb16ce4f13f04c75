//! Makes file syscalls fail, end early or block, as the host's disk faults demand.

use std::os::unix::fs::MetadataExt as _;

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::disk_fault::DiskEffect;
use crate::error::TraceError;
use crate::fs::directory::{Inode, inode_of};
use crate::fs::disk::mount_of;
use crate::fs::faults::{Operation, short_length};
use crate::fs::file::link_of;
use crate::fs::unsynced::PAGE;
use crate::kernel::state::Kernel;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::buffers::length;
use crate::syscalls::open_file::OpenFile;
use crate::syscalls::sync;
use crate::time::Nanos;
use crate::tracee;

/// The interval at which an operation is retried during a disk stall.
pub(super) const STALL_POLL: Nanos = 10_000_000;

pub(super) const SYNC: Operation = Operation { writes: false, syncs: true, short_length: None };

pub(super) enum Outcome {
    Proceed,
    Fail(Errno),
    Shorten(u64),
    Stall,
}

type Handler = fn(&mut Kernel, usize, &Registers) -> Result<Action, TraceError>;

/// Runs `handler` on as much of a file syscall as the faults allow.
pub(super) fn intercept(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    handler: Handler,
) -> Result<Action, TraceError> {
    // A disk stall may have left a deadline.
    kernel.scheduler[at].deadline = None;
    let is_faulty = kernel.disk_faults.affects(kernel.scheduler[at].host);
    let Some(file) = is_faulty.then(|| OpenFile::of(kernel, at, r.arg(0))).flatten() else {
        return handler(kernel, at, r);
    };
    let bytes = length(kernel.scheduler[at].id, r).unwrap_or(0);
    let operation = match r.number() {
        libc::SYS_fsync | libc::SYS_fdatasync => SYNC,
        libc::SYS_fallocate => Operation { writes: true, syncs: false, short_length: None },
        libc::SYS_write | libc::SYS_writev => write(&file, None, bytes, 0),
        libc::SYS_pwrite64 | libc::SYS_pwritev => write(&file, Some(r.arg(3)), bytes, 0),
        libc::SYS_pwritev2 => {
            write(&file, Some(r.arg(3)).filter(|it| *it != u64::MAX), bytes, r.arg(5) as i32)
        }
        _ => return handler(kernel, at, r),
    };
    match decide(kernel, at, &file, operation) {
        Outcome::Proceed => handler(kernel, at, r),
        Outcome::Fail(errno) => Ok(Action::error(errno)),
        Outcome::Shorten(length) => write_short(kernel, at, r, length, handler),
        Outcome::Stall => {
            Ok(Action::Block(Some(kernel.scheduler.now() + STALL_POLL), Condition::Disk))
        }
    }
}

/// Describes a write with these `RWF_*` flags.
pub(super) fn write(file: &OpenFile, offset: Option<u64>, bytes: u64, flags: i32) -> Operation {
    let short = file.write_offset(offset, flags).and_then(|it| short_length(it, bytes));
    // An unaligned direct write fails with EINVAL on a disk with 4 KiB sectors.
    let unit = if file.is_direct() { PAGE } else { 1 };
    Operation {
        writes: bytes > 0,
        syncs: bytes > 0 && file.syncs_data_only(flags).is_some(),
        short_length: short.map(|it| it.next_multiple_of(unit)).filter(|it| *it < bytes),
    }
}

/// Decides an operation's outcome, and drops the file's dirty pages if the fault requires that.
pub(super) fn decide(
    kernel: &mut Kernel,
    at: usize,
    file: &OpenFile,
    operation: Operation,
) -> Outcome {
    let Ok(path) = link_of(&file.fd) else { return Outcome::Proceed };
    let (host, program) = (kernel.scheduler[at].host, kernel.process(at).program);
    let is_stored = |mounts: &Vec<u64>| mount_of(&file.fd).is_some_and(|it| mounts.contains(&it));
    if !kernel.programs[program].image_mounts.as_ref().is_none_or(is_stored) {
        return Outcome::Proceed;
    }
    match kernel.disk_faults.decide(host, program, &path, operation) {
        None => Outcome::Proceed,
        Some(DiskEffect::Stall) => Outcome::Stall,
        Some(DiskEffect::ShortWrite) => {
            operation.short_length.map_or(Outcome::Proceed, Outcome::Shorten)
        }
        Some(DiskEffect::WriteError(errno)) => Outcome::Fail(Errno::from_raw(errno)),
        Some(DiskEffect::SyncError { errno, drop_dirty }) => {
            // A synchronous write flushes only its own range.
            if drop_dirty && !operation.writes {
                drop_dirty_pages(kernel, at, file);
            }
            Outcome::Fail(Errno::from_raw(errno))
        }
    }
}

fn drop_dirty_pages(kernel: &mut Kernel, at: usize, file: &OpenFile) {
    let Ok(inode) = inode_of(&file.fd) else { return };
    let processes = kernel.processes.live(kernel.process(at).program);
    let mut writers = 0;
    for process in processes {
        let thread = kernel.scheduler.threads_of(process).next();
        writers += thread.map_or(0, |it| writable_descriptors(it.id, inode));
    }
    // Keep the pages if the file uses direct I/O, which leaves none dirty, or has other writers.
    // Linux would report the writeback error to every open file description (fsync(2)), but the
    // injected fault is reported only through this descriptor.
    if file.is_direct() || writers > usize::from(file.is_writable()) {
        return;
    }
    let in_flight = sync::in_flight(kernel, at);
    if let Some(disk) = kernel.disk_of(at) {
        disk.drop_dirty(inode, in_flight);
    }
}

fn writable_descriptors(thread: Pid, inode: Inode) -> usize {
    let links = std::fs::read_dir(format!("/proc/{thread}/fd")).into_iter().flatten().flatten();
    links
        .filter(|link| link.metadata().is_ok_and(|it| it.mode() & libc::S_IWUSR != 0))
        .filter(|link| link.path().metadata().is_ok_and(|it| (it.dev(), it.ino()) == inode))
        .count()
}

/// Writes the first `length` bytes, and restores the caller's arguments.
fn write_short(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    length: u64,
    handler: Handler,
) -> Result<Action, TraceError> {
    let thread = kernel.scheduler[at].id;
    let (count, saved) = match r.number() {
        libc::SYS_write | libc::SYS_pwrite64 => (length, None),
        _ => cut_iovecs(thread, r, length),
    };
    let short = r.with_arg(2, count);
    let action = match handler(kernel, at, &short)? {
        Action::Passthrough => {
            kernel.execute(at, r, short)?.map_or(Action::Exited, |_| Action::Done)
        }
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
