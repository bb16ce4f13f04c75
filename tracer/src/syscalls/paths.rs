//! Syscalls that create, remove or rename directory entries.

use std::fs::read_link;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::PathBuf;

use nix::libc;
use nix::sys::stat::fstat;
use nix::unistd::ftruncate;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::{Change, DirEntry, open_path_in, root_of};
use crate::fs::file::Edit;
use crate::fs::watch::FileOp;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::syscalls::files;
use crate::syscalls::watch::{self, Pending};
use crate::tracee;

/// The effect of a pending syscall.
enum Planned {
    Entry(Change),
    /// `O_TRUNC` on an existing file.
    Truncation,
}

const AT_FDCWD: u64 = libc::AT_FDCWD as u64;

/// Handles a directory operation, which is a crash point.
pub(super) fn change_path(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let watched = watched_change(kernel, at, &r).map(|(path, op)| (path, Pending::Other(op)));
    let action = change_entry(kernel, at, r)?;
    watch::complete(kernel, at, &r, action, watched)
}

/// Handles `truncate`, which is a crash point.
pub(super) fn sys_truncate(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let file = resolve_entry(kernel, at, AT_FDCWD, r.arg(0))
        .and_then(|entry| open_path_in(&root_of(kernel.scheduler[at].id)?, &entry.path()?));
    match file.ok().filter(is_file) {
        None => Ok(Action::Passthrough),
        Some(_) if kernel.crash_if_due(at)? => Ok(Action::Exited),
        Some(file) => files::truncate(kernel, at, r, file),
    }
}

/// The effect of a pending syscall on watched files.
fn watched_change(kernel: &mut Kernel, at: usize, r: &Registers) -> Option<(PathBuf, FileOp)> {
    let watch = kernel.watch.as_ref()?;
    let path = |dir, path| resolve_entry(kernel, at, dir, path).and_then(|it| it.path()).ok();
    let rename = |from: PathBuf, to: PathBuf| {
        Some((watch.relative(&from)?, watch.relative(&to).map_or(FileOp::Unlink, FileOp::Rename)))
    };
    let truncates = |flags: u64| flags as i32 & libc::O_TRUNC != 0;
    let [a, b, c, d] = [0, 1, 2, 3].map(|index| r.arg(index));
    let (path, op) = match r.number() {
        libc::SYS_creat => (path(AT_FDCWD, a)?, FileOp::Truncate(0)),
        libc::SYS_open if truncates(b) => (path(AT_FDCWD, a)?, FileOp::Truncate(0)),
        libc::SYS_openat if truncates(c) => (path(a, b)?, FileOp::Truncate(0)),
        libc::SYS_unlink => (path(AT_FDCWD, a)?, FileOp::Unlink),
        libc::SYS_unlinkat => (path(a, b)?, FileOp::Unlink),
        libc::SYS_rename => return rename(path(AT_FDCWD, a)?, path(AT_FDCWD, b)?),
        libc::SYS_renameat | libc::SYS_renameat2 => return rename(path(a, b)?, path(c, d)?),
        _ => return None,
    };
    Some((kernel.watch.as_mut()?.select(&path)?, op))
}

fn change_entry(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    if kernel.disk_of(at).is_none() {
        return Ok(if kernel.crash_if_due(at)? { Action::Exited } else { Action::Passthrough });
    }
    // A path that the tracer cannot resolve fails for the tracee too.
    let Ok(Some(planned)) = plan_change(kernel, at, &r) else { return Ok(Action::Passthrough) };
    let disk = kernel.disk_of(at).expect("it was just there");
    if let Planned::Entry(change) = &planned
        && !change.dirs().all(|dir| disk.contains(dir))
    {
        return Ok(Action::Passthrough);
    }
    if kernel.crash_if_due(at)? {
        return Ok(Action::Exited);
    }
    match planned {
        Planned::Entry(change) => {
            let Some(done) = kernel.execute(at, &r, r)? else { return Ok(Action::Exited) };
            if done >= 0
                && let Some(disk) = kernel.disk_of(at)
            {
                disk.record_entry_change(change);
            }
            Ok(Action::Done)
        }
        Planned::Truncation => open_and_truncate(kernel, at, r),
    }
}

/// Splits `O_TRUNC` into open and truncate, to save the content in between.
fn open_and_truncate(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let whole = !(libc::O_TRUNC as u64);
    let without_trunc = match r.number() {
        libc::SYS_openat => r.with_arg(2, r.arg(2) & whole),
        libc::SYS_open => r.with_arg(1, r.arg(1) & whole),
        _ => {
            let (flags, call) = (libc::O_CREAT | libc::O_WRONLY, libc::SYS_open);
            r.with_number(call).with_arg(1, flags as u64).with_arg(2, r.arg(1))
        }
    };
    let Some(opened) = kernel.execute(at, &r, without_trunc)? else { return Ok(Action::Exited) };
    let process = kernel.process(at);
    let file = u64::try_from(opened).ok().and_then(|opened| process.dup_fd(opened));
    if let Some(file) = file.filter(is_file) {
        files::record(kernel, at, &file, Edit::Truncate(0))?;
        let emptied = ftruncate(&file, 0);
        emptied.map_err(|errno| TraceError::Own { what: "truncate a file", errno })?;
    }
    Ok(Action::Done)
}

fn plan_change(kernel: &Kernel, at: usize, r: &Registers) -> io::Result<Option<Planned>> {
    let entry = |dir, path| resolve_entry(kernel, at, dir, path);
    let open = |dir, path, flags: i32| {
        let change = match flags & libc::O_CREAT {
            0 => None,
            _ => Change::create(entry(dir, path)?)?,
        };
        let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
        Ok(match change {
            Some(change) => Some(Planned::Entry(change)),
            None => (writes && flags & libc::O_TRUNC != 0).then_some(Planned::Truncation),
        })
    };
    let change = match r.number() {
        libc::SYS_open => return open(AT_FDCWD, r.arg(0), r.arg(1) as i32),
        libc::SYS_openat => return open(r.arg(0), r.arg(1), r.arg(2) as i32),
        libc::SYS_creat => {
            return open(AT_FDCWD, r.arg(0), libc::O_CREAT | libc::O_WRONLY | libc::O_TRUNC);
        }
        libc::SYS_mkdir => Change::create(entry(AT_FDCWD, r.arg(0))?),
        libc::SYS_mkdirat => Change::create(entry(r.arg(0), r.arg(1))?),
        libc::SYS_link | libc::SYS_symlink => Change::create(entry(AT_FDCWD, r.arg(1))?),
        libc::SYS_linkat => Change::create(entry(r.arg(2), r.arg(3))?),
        libc::SYS_symlinkat => Change::create(entry(r.arg(1), r.arg(2))?),
        libc::SYS_unlink | libc::SYS_rmdir => Change::unlink(entry(AT_FDCWD, r.arg(0))?),
        libc::SYS_unlinkat => Change::unlink(entry(r.arg(0), r.arg(1))?),
        libc::SYS_rename => {
            Change::rename([entry(AT_FDCWD, r.arg(0))?, entry(AT_FDCWD, r.arg(1))?])
        }
        call => {
            let entries = [entry(r.arg(0), r.arg(1))?, entry(r.arg(2), r.arg(3))?];
            match call == libc::SYS_renameat2 && r.arg(4) as u32 & libc::RENAME_EXCHANGE != 0 {
                true => Ok(Some(Change::Exchanged(entries))),
                false => Change::rename(entries),
            }
        }
    };
    Ok(change?.map(Planned::Entry))
}

/// Resolves a dirfd and path of the tracee.
fn resolve_entry(kernel: &Kernel, at: usize, dir: u64, path: u64) -> io::Result<DirEntry> {
    let id = kernel.scheduler[at].id;
    let path = tracee::read_path(id, path).ok_or(io::ErrorKind::InvalidInput)?;
    // Resolve from the tracee's root, so that symlinks stay in its mount namespace.
    let whole = match (path.is_absolute(), dir as i32 == AT_FDCWD as i32) {
        (true, _) => path,
        (false, true) => read_link(format!("/proc/{id}/cwd"))?.join(path),
        (false, false) => {
            let process = kernel.process(at);
            let dir = process.dup_fd(dir).ok_or(io::ErrorKind::NotFound)?;
            read_link(format!("/proc/self/fd/{}", dir.as_raw_fd()))?.join(path)
        }
    };
    DirEntry::find(&root_of(id)?, &whole)
}

fn is_file(file: &OwnedFd) -> bool {
    fstat(file).is_ok_and(|file| file.st_mode & libc::S_IFMT == libc::S_IFREG)
}
