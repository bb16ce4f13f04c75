//! `O_DIRECT` before Linux 6.6, whose tmpfs refuses it.

use std::sync::LazyLock;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::arch::registers::{Registers, SyscallAbi as _};

/// The flag that marks direct I/O in an open file description. The substitute has no effect of its
/// own, because access times are virtual.
pub(super) static FLAG: LazyLock<i32> = LazyLock::new(|| {
    let file = memfd_create("probe", MFdFlags::MFD_CLOEXEC);
    // Only open(2) sets `FMODE_CAN_ODIRECT`.
    let reopen = |it| {
        nix::fcntl::open(
            &*crate::fs::file::proc_path(&it),
            OFlag::O_CLOEXEC,
            nix::sys::stat::Mode::empty(),
        )
    };
    match file.and_then(reopen).and_then(|it| fcntl(it, FcntlArg::F_SETFL(OFlag::O_DIRECT))) {
        Err(Errno::EINVAL) => libc::O_NOATIME,
        _ => libc::O_DIRECT,
    }
});

/// The index of a syscall's flags, and their value with [`FLAG`] in place of `O_DIRECT`.
pub(super) fn substitute(r: &Registers) -> Option<(usize, u64)> {
    let index = if r.number() == libc::SYS_open { 1 } else { 2 };
    let has_flags = matches!(
        (r.number(), r.arg(1) as i32),
        (libc::SYS_open | libc::SYS_openat, _) | (libc::SYS_fcntl, libc::F_SETFL)
    );
    let is_refused =
        has_flags && r.arg(index) as i32 & libc::O_DIRECT != 0 && *FLAG != libc::O_DIRECT;
    is_refused.then(|| (index, (r.arg(index) as i32 & !libc::O_DIRECT | *FLAG) as u64))
}
