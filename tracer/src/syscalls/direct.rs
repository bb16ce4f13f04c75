//! `O_DIRECT` before Linux 6.6, whose tmpfs refuses it.

use std::sync::LazyLock;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;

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

/// Calls `handle`, with [`FLAG`] in place of `O_DIRECT`.
pub(super) fn substitute(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
    handle: fn(&mut Kernel, usize, Registers) -> Result<Action, TraceError>,
) -> Result<Action, TraceError> {
    let index = if r.number() == libc::SYS_open { 1 } else { 2 };
    let has_flags = matches!(
        (r.number(), r.arg(1) as i32),
        (libc::SYS_open | libc::SYS_openat, _) | (libc::SYS_fcntl, libc::F_SETFL)
    );
    if !has_flags || r.arg(index) as i32 & libc::O_DIRECT == 0 || *FLAG == libc::O_DIRECT {
        return handle(kernel, at, r);
    }

    let changed = r.with_arg(index, (r.arg(index) as i32 & !libc::O_DIRECT | *FLAG) as u64);
    Ok(match handle(kernel, at, changed)? {
        Action::Passthrough => {
            kernel.execute(at, &r, changed)?.map_or(Action::Exited, |_| Action::Done)
        }
        Action::Done => {
            let after = kernel.scheduler[at].registers()?;
            kernel.scheduler[at].set_registers(after.with_arg(index, r.arg(index)))?;
            Action::Done
        }
        other => other,
    })
}
