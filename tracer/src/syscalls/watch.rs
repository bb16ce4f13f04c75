//! Reports the effects of file syscalls on watched files.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use nix::sys::stat::fstat;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::file::{link_of, proc_path};
use crate::fs::watch::FileOp;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;

/// The expected effect of a pending syscall.
pub(super) enum Pending<'a> {
    Write { file: &'a OwnedFd, offset: u64 },
    Resize(OwnedFd),
    Other(FileOp),
}

/// The relative path of an open file, if it is watched and still linked.
pub(super) fn watched_path(kernel: &mut Kernel, file: &OwnedFd) -> Option<PathBuf> {
    let path = kernel.watch.as_mut()?.select(&link_of(file).ok()?)?;
    (fstat(file).ok()?.st_nlink > 0).then_some(path)
}

/// Completes the syscall as its handler decided, and reports its effect if it succeeds.
pub(super) fn complete(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    action: Action,
    watched: Option<(PathBuf, Pending<'_>)>,
) -> Result<Action, TraceError> {
    let Some((path, pending)) = watched else { return Ok(action) };
    let (result, action) = match action {
        Action::Passthrough => match kernel.execute(at, r, *r)? {
            Some(result) => (result, Action::Done),
            None => return Ok(Action::Exited),
        },
        Action::Done => (kernel.scheduler[at].registers()?.result(), action),
        Action::Return(result) => (result, action),
        Action::Block(..) | Action::Retry(..) | Action::Exited => return Ok(action),
    };
    let Ok(result) = usize::try_from(result) else { return Ok(action) };
    let failed = |error| TraceError::own("read a watched file", &error);
    match pending {
        Pending::Write { file, offset } => {
            let mut bytes = vec![0; result];
            // Reopen the file: the tracee's descriptor may be write-only.
            let file = File::open(proc_path(file));
            file.and_then(|file| file.read_exact_at(&mut bytes, offset)).map_err(failed)?;
            kernel.report_file(at, path, FileOp::Write(offset, bytes));
        }
        Pending::Resize(file) => {
            let size = File::from(file).metadata().map_err(failed)?.len();
            kernel.report_file(at, path, FileOp::Truncate(size));
        }
        Pending::Other(op) => kernel.report_file(at, path, op),
    }
    Ok(action)
}
