//! Syscalls that change the content of regular files: updates the power-loss model.

use std::os::fd::OwnedFd;

use nix::libc;
use nix::sys::stat::fstat;
use nix::unistd::ftruncate;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::inode_of;
use crate::fs::file::{Edit, WHOLE, link_of};
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::syscalls::buffers::length;
use crate::syscalls::open_file::{OpenFile, untrackable};
use crate::syscalls::watch::{self, Pending};
use crate::syscalls::{file_sites, sync};

/// The most that Linux transfers in one call.
pub(super) const MAX_RW_COUNT: u64 = 0x7fff_f000;

/// Records a pending change in the file's times, and in the undo log if power loss is simulated.
pub(super) fn record(
    kernel: &mut Kernel,
    at: usize,
    file: &OwnedFd,
    edit: Edit,
) -> Result<(), TraceError> {
    if matches!(&edit, Edit::Write(bytes) if bytes.is_empty()) {
        return Ok(());
    }
    let now = kernel.file_time(at);
    let inode = inode_of(file).map_err(untrackable)?;
    kernel.inodes.modify(inode, now);
    kernel.outside.write(kernel.actor(at), file, inode, Some(&edit));
    kernel.disk_of(at).map_or(Ok(()), |disk| disk.before(file, edit)).map_err(untrackable)
}

/// Records a pending read from a descriptor of any type.
pub(super) fn record_read(kernel: &mut Kernel, at: usize, file: &OwnedFd) {
    if let Ok(stat) = fstat(file) {
        kernel.outside.read(kernel.actor(at), file, &stat);
    }
}

pub(super) fn leave_intact(
    kernel: &mut Kernel,
    at: usize,
    file: &OwnedFd,
    why: &'static str,
) -> Result<(), TraceError> {
    kernel.disk_of(at).map_or(Ok(()), |disk| disk.leave_intact(file, why)).map_err(untrackable)
}

/// Handles a write, sync or resize of the descriptor in the first argument. Each of these
/// operations is a crash point.
pub(super) fn change_file(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let find = |kernel: &mut Kernel| {
        let operation = match r.number() {
            libc::SYS_fsync | libc::SYS_fdatasync | libc::SYS_sync_file_range => "sync",
            libc::SYS_ftruncate | libc::SYS_fallocate => "resize",
            _ => "write",
        };
        Some((operation, link_of(&kernel.process(at).dup_fd(r.arg(0))?).ok()?))
    };
    match file_sites::visit(kernel, at, find) {
        Some(wait) => Ok(wait),
        None => super::disk_faults::intercept(kernel, at, r, apply),
    }
}

fn apply(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Action, TraceError> {
    let Some(file) = OpenFile::of(kernel, at, r.arg(0)) else { return Ok(Action::Passthrough) };
    if matches!(r.number(), libc::SYS_fsync | libc::SYS_fdatasync) {
        let flush = sync::begin(kernel, at, &file.fd, WHOLE, r.number() == libc::SYS_fdatasync)?;
        return sync::wait(kernel, at, flush);
    }
    if kernel.crash_if_due(at)? {
        return Ok(Action::Exited);
    }
    let (offset, flags) = match r.number() {
        _ if !file.is_writable() => return Ok(Action::Passthrough),
        libc::SYS_ftruncate => return truncate(kernel, at, r, file.fd),
        libc::SYS_fallocate => return allocate(kernel, at, r, file),
        libc::SYS_write | libc::SYS_writev => (None, 0),
        libc::SYS_pwrite64 | libc::SYS_pwritev => (Some(r.arg(3)), 0),
        libc::SYS_pwritev2 => ((r.arg(3) != u64::MAX).then(|| r.arg(3)), r.arg(5) as i32),
        // sync_file_range(2) flushes neither metadata nor the disk's cache.
        _ => return Ok(Action::Passthrough),
    };
    let Some(bytes) = length(kernel.scheduler[at].id, r) else { return Ok(Action::Passthrough) };
    write(kernel, at, r, file, offset, bytes, flags)
}

/// Handles a write of `bytes` to a regular file.
pub(super) fn write(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    file: OpenFile,
    offset: Option<u64>,
    bytes: u64,
    flags: i32,
) -> Result<Action, TraceError> {
    let Some(offset) = file.write_offset(offset, flags) else { return Ok(Action::Passthrough) };
    record(kernel, at, &file.fd, Edit::Write(offset..offset + bytes.min(MAX_RW_COUNT)))?;
    let path = watch::watched_path(kernel, &file.fd);
    let watched = path.map(|path| (path, Pending::Write { file: &file.fd, offset }));
    let Some(is_data_only) = file.syncs_data_only(flags) else {
        return watch::complete(kernel, at, r, Action::Passthrough, watched);
    };
    let Some(result) = kernel.execute(at, r, *r)? else { return Ok(Action::Exited) };
    let Ok(written @ 1..) = u64::try_from(result) else { return Ok(Action::Done) };
    watch::complete(kernel, at, r, Action::Done, watched)?;
    let flush = sync::begin(kernel, at, &file.fd, offset..offset + written, is_data_only)?;
    sync::wait(kernel, at, flush)
}

/// Handles `truncate` or `ftruncate` of this file.
pub(super) fn truncate(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    file: OwnedFd,
) -> Result<Action, TraceError> {
    if WHOLE.contains(&r.arg(1)) {
        record(kernel, at, &file, Edit::Truncate(r.arg(1)))?;
    }
    let watched = watch::watched_path(kernel, &file).map(|path| (path, Pending::Resize(file)));
    watch::complete(kernel, at, r, Action::Passthrough, watched)
}

fn allocate(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    OpenFile { fd, size, .. }: OpenFile,
) -> Result<Action, TraceError> {
    let (mode, bytes) = (r.arg(1) as i32, r.arg(2)..r.arg(2).saturating_add(r.arg(3)));
    if bytes.is_empty() || !WHOLE.contains(&bytes.end) {
        return Ok(Action::Passthrough);
    }
    let size = if mode & libc::FALLOC_FL_KEEP_SIZE == 0 { size.max(bytes.end) } else { size };
    match mode & !libc::FALLOC_FL_KEEP_SIZE {
        0 => record(kernel, at, &fd, Edit::Allocate(0..0, size))?,
        libc::FALLOC_FL_PUNCH_HOLE => record(kernel, at, &fd, Edit::Allocate(bytes, size))?,
        // tmpfs rejects this mode, so the model must not assume that the range is zeroed.
        libc::FALLOC_FL_ZERO_RANGE if !supports_zero_range(&fd) => {}
        libc::FALLOC_FL_ZERO_RANGE => record(kernel, at, &fd, Edit::Allocate(bytes, size))?,
        _ => leave_intact(kernel, at, &fd, "an unmodelled mode of fallocate")?,
    }
    // Keep the file sparse: data directories are in memory, and many products preallocate far more
    // than they use.
    let action = match mode == 0 && ftruncate(&fd, size.cast_signed()).is_ok() {
        true => Action::Return(0),
        false => Action::Passthrough,
    };
    let watched = watch::watched_path(kernel, &fd).map(|path| (path, Pending::Resize(fd)));
    watch::complete(kernel, at, r, action, watched)
}

fn supports_zero_range(file: &OwnedFd) -> bool {
    use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
    fstatfs(file).is_ok_and(|it| it.filesystem_type() != TMPFS_MAGIC)
}
