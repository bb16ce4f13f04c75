//! Syscalls that change the content of regular files: updates the power-loss model.

use std::io;
use std::os::fd::OwnedFd;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::stat::fstat;
use nix::unistd::{Whence, ftruncate, lseek};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::inode_of;
use crate::fs::file::{Edit, WHOLE};
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::syscalls::buffers::length;
use crate::syscalls::read::RANDOM_DEVICES;
use crate::syscalls::sync;
use crate::syscalls::watch::{self, Pending};
use crate::syscalls::write::sys_write;
use crate::tracee;

/// The most that Linux transfers in one call.
pub(super) const MAX_RW_COUNT: u64 = 0x7fff_f000;

/// A tracee's descriptor of a regular file or directory.
pub(super) struct OpenFile {
    pub(super) fd: OwnedFd,
    flags: i32,
    size: u64,
}

impl OpenFile {
    pub(super) fn of(kernel: &Kernel, at: usize, descriptor: u64) -> Option<OpenFile> {
        let fd = kernel.process(at).dup_fd(descriptor)?;
        let (stat, flags) = (fstat(&fd).ok()?, fcntl(&fd, FcntlArg::F_GETFL).ok()?);
        let is_stored = matches!(stat.st_mode & libc::S_IFMT, libc::S_IFREG | libc::S_IFDIR);
        let size = stat.st_size.cast_unsigned();
        (is_stored && flags & libc::O_PATH == 0).then_some(OpenFile { fd, flags, size })
    }

    pub(super) fn is_writable(&self) -> bool {
        self.flags & libc::O_ACCMODE != libc::O_RDONLY
    }

    pub(super) fn is_direct(&self) -> bool {
        self.flags & libc::O_DIRECT != 0
    }

    /// The start of a write with these `RWF_*` flags. On Linux, pwrite(2) appends too.
    pub(super) fn write_offset(&self, offset: Option<u64>, flags: i32) -> Option<u64> {
        let appends = self.flags & libc::O_APPEND != 0 && flags & libc::RWF_NOAPPEND == 0;
        match appends || flags & libc::RWF_APPEND != 0 {
            true => Some(self.size),
            false => offset.or_else(|| self.position()).filter(|it| WHOLE.contains(it)),
        }
    }

    /// `Some` if a write with these `RWF_*` flags syncs itself: whether only as `fdatasync` does.
    pub(super) fn syncs_data_only(&self, flags: i32) -> Option<bool> {
        let is_full = self.flags & libc::O_SYNC == libc::O_SYNC || flags & libc::RWF_SYNC != 0;
        let syncs = is_full || self.flags & libc::O_DSYNC != 0 || flags & libc::RWF_DSYNC != 0;
        syncs.then_some(!is_full)
    }

    fn position(&self) -> Option<u64> {
        lseek(&self.fd, 0, Whence::SeekCur).ok().map(i64::cast_unsigned)
    }
}

pub(super) fn untrackable(error: io::Error) -> TraceError {
    TraceError::own("track unsynced writes", &error)
}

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

/// Handles a write, sync or resize of the descriptor in the first argument, which is a crash point.
pub(super) fn change_file(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    super::disk_faults::intercept(kernel, at, r, apply)
}

fn apply(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Action, TraceError> {
    let Some(file) = OpenFile::of(kernel, at, r.arg(0)) else { return Ok(Action::Passthrough) };
    if matches!(r.number(), libc::SYS_fsync | libc::SYS_fdatasync) {
        let flush = sync::begin(kernel, at, &file.fd, WHOLE, r.number() == libc::SYS_fdatasync)?;
        return sync::wait(kernel, at, flush);
    }
    let is_resize = matches!(r.number(), libc::SYS_ftruncate | libc::SYS_fallocate);
    let op = if is_resize { "resize" } else { "write" };
    if kernel.crash_if_due(at, op, kernel.crash_path(&file.fd))? {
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

/// Handles `copy_file_range`, `sendfile` and `splice`.
pub(super) fn sys_copy(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let [from, from_offset, to, to_offset, count] = match r.number() {
        libc::SYS_sendfile => [r.arg(1), r.arg(2), r.arg(0), 0, r.arg(3)],
        _ => std::array::from_fn(|index| r.arg(index)),
    };
    let source = kernel.process(at).dup_fd(from).inspect(|it| record_read(kernel, at, it));
    if source.and_then(|it| fstat(&it).ok()).is_some_and(|it| RANDOM_DEVICES.contains(&it.st_rdev))
    {
        // Callers then fall back to read(2), which is emulated.
        return Ok(Action::error(nix::errno::Errno::EINVAL));
    }
    let file = match OpenFile::of(kernel, at, to) {
        Some(file) if file.is_writable() => file,
        None if r.number() == libc::SYS_sendfile => return sys_write(kernel, at, r),
        _ => return Ok(Action::Passthrough),
    };
    if kernel.crash_if_due(at, "write", kernel.crash_path(&file.fd))? {
        return Ok(Action::Exited);
    }
    let id = kernel.scheduler[at].id;
    let offset = |address| tracee::read_u64(id, address);
    // Callers often ask for far more than the source has.
    let available = match OpenFile::of(kernel, at, from) {
        Some(source) => {
            let start = offset(from_offset).or_else(|| source.position());
            start.map(|start| source.size.saturating_sub(start))
        }
        None => kernel.process(at).dup_fd(from).and_then(|it| rustix::io::ioctl_fionread(it).ok()),
    };
    write(kernel, at, r, file, offset(to_offset), count.min(available.unwrap_or(count)), 0)
}

fn write(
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
        // tmpfs refuses it, so it cannot be assumed to discard anything.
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
