//! The flags, size and position of a file that a tracee has open.

use std::io;
use std::os::fd::OwnedFd;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::stat::fstat;
use nix::unistd::{Whence, lseek};

use crate::error::TraceError;
use crate::fs::file::WHOLE;
use crate::kernel::state::Kernel;

/// A tracee's descriptor of a regular file or directory.
pub(super) struct OpenFile {
    pub(super) fd: OwnedFd,
    flags: i32,
    pub(super) size: u64,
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
        self.flags & *super::direct::FLAG != 0
    }

    /// The start of a write with these `RWF_*` flags. On Linux, pwrite(2) appends too.
    pub(super) fn write_offset(&self, offset: Option<u64>, flags: i32) -> Option<u64> {
        let appends = self.flags & libc::O_APPEND != 0 && flags & libc::RWF_NOAPPEND == 0;
        match appends || flags & libc::RWF_APPEND != 0 {
            true => Some(self.size),
            false => offset.or_else(|| self.position()).filter(|it| WHOLE.contains(it)),
        }
    }

    /// `Some` if a write with these `RWF_*` flags is synchronous: true for `O_DSYNC` semantics,
    /// false for `O_SYNC`.
    pub(super) fn syncs_data_only(&self, flags: i32) -> Option<bool> {
        let is_full = self.flags & libc::O_SYNC == libc::O_SYNC || flags & libc::RWF_SYNC != 0;
        let syncs = is_full || self.flags & libc::O_DSYNC != 0 || flags & libc::RWF_DSYNC != 0;
        syncs.then_some(!is_full)
    }

    pub(super) fn position(&self) -> Option<u64> {
        lseek(&self.fd, 0, Whence::SeekCur).ok().map(i64::cast_unsigned)
    }
}

pub(super) fn untrackable(error: io::Error) -> TraceError {
    TraceError::own("track unsynced writes", &error)
}
