//! Syscalls that create, remove or rename directory entries.

use std::fs::read_link;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use nix::fcntl::{FcntlArg, OFlag, SpliceFFlags, fcntl, tee};
use nix::libc;
use nix::sys::stat::fstat;
use nix::unistd::ftruncate;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::{Change, DirEntry, inode_of, open_path_in, root_of};
use crate::fs::file::Edit;
use crate::fs::watch::FileOp;
use crate::kernel::state::Kernel;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::watch::{self, Pending};
use crate::syscalls::{file_sites, files};
use crate::tracee;

/// The effect of a pending syscall.
enum Planned {
    Entry(Change),
    /// `O_TRUNC` on an existing file.
    Truncation,
}

pub(super) const AT_FDCWD: u64 = libc::AT_FDCWD as u64;

/// The operations that are crash points in every run.
const REMOVALS: [i64; 5] = [
    libc::SYS_rename,
    libc::SYS_renameat,
    libc::SYS_renameat2,
    libc::SYS_unlink,
    libc::SYS_unlinkat,
];

/// The directory, path and flags of `open` or `openat`.
pub(super) fn open_arguments(r: &Registers) -> Option<(u64, u64, i32)> {
    match r.number() {
        libc::SYS_open => Some((AT_FDCWD, r.arg(0), r.arg(1) as i32)),
        libc::SYS_openat => Some((r.arg(0), r.arg(1), r.arg(2) as i32)),
        _ => None,
    }
}

pub(super) fn sys_open(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let (dir, path, flags) = open_arguments(&r).expect("it is an open");
    let is_fifo = |file: OwnedFd| has_type(&file, libc::S_IFIFO);
    if kernel.has_fifos && open_at(kernel, at, dir, path, true).is_ok_and(is_fifo) {
        return open_fifo(kernel, at, r, flags);
    }
    if flags & (libc::O_CREAT | libc::O_TRUNC) != 0 {
        return change_path(kernel, at, r);
    }
    if !kernel.keeps_journal() {
        return Ok(Action::Passthrough);
    }
    let Some(result) = kernel.execute(at, &r, r)? else { return Ok(Action::Exited) };
    let id = kernel.scheduler[at].id;
    let source = || ("existence", tracee::read_path(id, path).unwrap_or_default());
    kernel.note_input(at, &result.min(0).to_le_bytes(), source);
    Ok(Action::Done)
}

/// Opens a FIFO without blocking. A writer that finds no reader retries whenever a FIFO is opened.
fn open_fifo(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
    flags: i32,
) -> Result<Action, TraceError> {
    let index = if r.number() == libc::SYS_open { 1 } else { 2 };
    let attempt = r.with_arg(index, (flags | libc::O_NONBLOCK) as u64);
    let Some(opened) = kernel.execute(at, &r, attempt)? else { return Ok(Action::Exited) };
    if opened == -i64::from(libc::ENXIO) && flags & libc::O_NONBLOCK == 0 {
        return Ok(Action::Retry(None, Condition::Release));
    }
    let Some(fifo) = kernel.process(at).dup_fd(opened.cast_unsigned()) else {
        return Ok(Action::Done);
    };
    let inode = inode_of(&fifo).map_err(|error| TraceError::own("identify a FIFO", &error))?;
    // Restore the requested flags. This fails only with O_PATH, which ignores O_NONBLOCK.
    let _ = fcntl(&fifo, FcntlArg::F_SETFL(OFlag::from_bits_retain(flags)));
    kernel.scheduler.wake_contenders();
    Ok(match flags & (libc::O_ACCMODE | libc::O_NONBLOCK | libc::O_PATH) {
        libc::O_RDONLY if !has_writer(&fifo) => Action::Block(None, Condition::Writer(inode)),
        _ => {
            if flags & libc::O_ACCMODE != libc::O_RDONLY {
                kernel.scheduler.wake_fifo_readers(inode);
            }
            Action::Done
        }
    })
}

/// Probes a FIFO with tee(2), which consumes nothing and returns 0 only at end-of-file.
fn has_writer(fifo: &OwnedFd) -> bool {
    let Ok((_reader, writer)) = io::pipe() else { return true };
    tee(fifo, writer, 1, SpliceFFlags::SPLICE_F_NONBLOCK) != Ok(0)
}

/// Handles a directory operation, which is a crash point.
pub(super) fn change_path(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let find = |kernel: &mut Kernel| match plan_change(kernel, at, &r).ok()?? {
        Planned::Entry(change) => Some((operation_of(&change), change.paths().last()?)),
        Planned::Truncation => None,
    };
    if let Some(wait) = file_sites::visit(kernel, at, find) {
        return Ok(wait);
    }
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
    match open_at(kernel, at, AT_FDCWD, r.arg(0), true).ok().filter(is_file) {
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

fn operation_of(change: &Change) -> &'static str {
    match change {
        Change::Created(_) => "create",
        Change::Removed(..) => "unlink",
        _ => "rename",
    }
}

fn change_entry(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    // A path that the tracer cannot resolve fails for the tracee too.
    let planned = plan_change(kernel, at, &r).ok().flatten();
    let is_undoable = kernel.disk_of(at).map(|disk| match &planned {
        Some(Planned::Entry(change)) => change.dirs().all(|dir| disk.contains(dir)),
        planned => planned.is_some(),
    });

    let is_removal = REMOVALS.contains(&r.number());
    if is_undoable.unwrap_or(is_removal || kernel.watch.is_some()) && kernel.crash_if_due(at)? {
        return Ok(Action::Exited);
    }

    let change = match planned {
        None => return Ok(Action::Passthrough),
        Some(Planned::Truncation) => return open_and_truncate(kernel, at, r),
        Some(Planned::Entry(change)) => change,
    };
    let Some(done) = kernel.execute(at, &r, r)? else { return Ok(Action::Exited) };
    if done < 0 {
        return Ok(Action::Done);
    }

    let now = kernel.file_time(at);
    for dir in change.dirs().filter_map(|dir| inode_of(dir).ok()) {
        kernel.inodes.modify(dir, now);
    }
    if matches!(change, Change::Created(_))
        && !matches!(r.number(), libc::SYS_link | libc::SYS_linkat)
    {
        change.targets().for_each(|file| kernel.inodes.create(file, now));
        let opens = open_arguments(&r).is_some() || r.number() == libc::SYS_creat;
        kernel.outside.create(kernel.actor(at), &change, opens.then_some(done as i32));
    } else {
        change.targets().for_each(|file| kernel.inodes.times(file, None, now).change = now);
        kernel.outside.relink(kernel.actor(at), &change);
    }

    kernel.has_fifos |= matches!(r.number(), libc::SYS_mknod | libc::SYS_mknodat);
    if let Some(disk) = kernel.disk_of(at).filter(|_| is_undoable == Some(true)) {
        disk.record_entry_change(change);
    }
    Ok(Action::Done)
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
    let is_split = kernel.disk_of(at).is_some();
    let call = if is_split { without_trunc } else { r };
    let Some(opened) = kernel.execute(at, &r, call)? else { return Ok(Action::Exited) };
    let process = kernel.process(at);
    let file = u64::try_from(opened).ok().and_then(|opened| process.dup_fd(opened));
    if let Some(file) = file.filter(is_file) {
        files::record(kernel, at, &file, Edit::Truncate(0))?;
        let emptied = if is_split { ftruncate(&file, 0) } else { Ok(()) };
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
        libc::SYS_mkdir | libc::SYS_mknod => Change::create(entry(AT_FDCWD, r.arg(0))?),
        libc::SYS_mkdirat | libc::SYS_mknodat => Change::create(entry(r.arg(0), r.arg(1))?),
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
    DirEntry::find(&root_of(kernel.scheduler[at].id)?, &absolute_path(kernel, at, dir, path)?)
}

/// Opens a dirfd and path of the tracee with `O_PATH`.
pub(super) fn open_at(
    kernel: &Kernel,
    at: usize,
    dir: u64,
    path: u64,
    follows_link: bool,
) -> io::Result<OwnedFd> {
    let path = absolute_path(kernel, at, dir, path)?;
    open_path_in(&root_of(kernel.scheduler[at].id)?, &path, follows_link)
}

/// A path to resolve from the tracee's root, so that symlinks stay in its mount namespace.
pub(super) fn absolute_path(
    kernel: &Kernel,
    at: usize,
    dir: u64,
    path: u64,
) -> io::Result<PathBuf> {
    let id = kernel.scheduler[at].id;
    let path = tracee::read_path(id, path).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(match (path.is_absolute(), dir as i32 == AT_FDCWD as i32) {
        (true, _) => path,
        (false, true) => read_link(format!("/proc/{id}/cwd"))?.join(path),
        (false, false) => read_link(format!("/proc/{id}/fd/{}", dir as i32))?.join(path),
    })
}

fn is_file(file: &OwnedFd) -> bool {
    has_type(file, libc::S_IFREG)
}

fn has_type(file: &OwnedFd, kind: u32) -> bool {
    fstat(file).is_ok_and(|file| file.st_mode & libc::S_IFMT == kind)
}
