//! Syncs. A sync covers the changes before its start, and takes effect when it completes.

use std::ops::Range;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::inode_of;
use crate::fs::disk::Barrier;
use crate::fs::in_flight::{Flush, SLOW_SYNC_NS};
use crate::fs::mappings::Mapping;
use crate::fs::unsynced::PAGE;
use crate::fs::watch::FileOp;
use crate::kernel::state::Kernel;
use crate::process::table::{Process, ProcessIndex};
use crate::scheduler::keys::Subject;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::open_file::untrackable;
use crate::syscalls::watch::watched_path;
use crate::time::Nanos;

/// Begins a sync of a range of a file, or of a directory.
pub(super) fn begin(
    kernel: &mut Kernel,
    at: usize,
    file: &OwnedFd,
    bytes: Range<u64>,
    is_data_only: bool,
) -> Result<Flush, TraceError> {
    let ranges = Some(vec![(inode_of(file).map_err(untrackable)?, bytes)]);
    let barrier = kernel.disk_of(at).map(|disk| disk.begin_sync(ranges, is_data_only));
    let event = watched_path(kernel, file).map(|path| (path, FileOp::Sync));
    Ok(Flush { barrier: barrier.transpose().map_err(untrackable)?, event })
}

/// Handles `sync` and `syncfs`.
pub(super) fn sys_sync(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    if r.number() == libc::SYS_syncfs && kernel.process(at).dup_fd(r.arg(0)).is_none() {
        return Ok(Action::Passthrough);
    }
    kernel.outside.sync(kernel.actor(at));
    let barrier = kernel.disk_of(at).map(|disk| disk.begin_sync(None, false));
    let event = kernel.watch.is_some().then(|| (PathBuf::new(), FileOp::SyncAll));
    let barrier = barrier.transpose().map_err(untrackable)?;
    wait(kernel, at, Flush { barrier, event })
}

pub(super) fn sys_msync(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let Some(result) = kernel.execute(at, r, *r)? else { return Ok(Action::Exited) };
    // MS_ASYNC is a no-op on Linux. ENOMEM is reported after syncing the mapped parts.
    if r.arg(2) as i32 & libc::MS_SYNC == 0 || ![0, -i64::from(libc::ENOMEM)].contains(&result) {
        let has_crashed = kernel.crash_if_due(at)?;
        return Ok(if has_crashed { Action::Exited } else { Action::Done });
    }
    let id = kernel.scheduler[at].id;
    let end = r.arg(0).saturating_add(r.arg(1)).div_ceil(PAGE).saturating_mul(PAGE);
    let barrier = kernel.disk_of(at).map(|disk| {
        let ranges = disk.resolve(&Mapping::shared_of(id), &(r.arg(0)..end));
        disk.begin_sync(Some(ranges), true)
    });
    let barrier = barrier.transpose().map_err(untrackable)?;
    wait(kernel, at, Flush { barrier, ..Flush::default() })
}

/// The syncs that the thread's program has begun and not completed.
pub(super) fn in_flight(kernel: &mut Kernel, at: usize) -> Vec<Barrier> {
    let mut flushes = Vec::new();
    for process in kernel.processes.live(kernel.process(at).program) {
        let threads = kernel.scheduler.threads_of(process);
        flushes.extend(threads.filter_map(|it| kernel.in_flight.syncs.get(&it.number)));
        let requests = kernel.in_flight.requests.values();
        flushes.extend(requests.filter(|it| it.process == process).map(|it| &it.flush));
    }
    flushes.into_iter().filter_map(|it| it.barrier.clone()).collect()
}

/// Draws the duration of a sync, if syncs take time.
pub(super) fn latency(kernel: &mut Kernel, at: usize) -> Option<Nanos> {
    let Process { host, program, .. } = *kernel.process(at);
    let program = &mut kernel.programs[program];
    let mut keyed = kernel.scheduler.draw(host, Subject::Sync);
    let drawn = kernel.in_flight.latency(host, keyed.as_mut().unwrap_or(program.random()))?;
    // Make the last sync before a crash slow, so that a node that acknowledges too early has time
    // to send the acknowledgement.
    Some(if program.is_at_crash_point() { SLOW_SYNC_NS } else { drawn })
}

/// Blocks the thread until the sync completes. A syscall that has not been executed returns 0.
pub(super) fn wait(kernel: &mut Kernel, at: usize, flush: Flush) -> Result<Action, TraceError> {
    kernel.in_flight.syncs.insert(kernel.scheduler[at].number, flush);
    let result = kernel.scheduler[at].at_syscall_entry.then_some(0);
    Ok(match latency(kernel, at) {
        Some(latency) => {
            kernel.scheduler[at].result = result;
            Action::Block(Some(kernel.scheduler.now() + latency), Condition::Disk)
        }
        None if resume(kernel, at)? => result.map_or(Action::Done, Action::Return),
        None => Action::Exited,
    })
}

/// Completes the thread's pending sync, if any. A crash point precedes the completion. Returns
/// false if the program was killed there.
pub(crate) fn resume(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let thread = &kernel.scheduler[at];
    let Some(flush) = kernel.in_flight.syncs.remove(&thread.number) else { return Ok(true) };
    if kernel.crash_if_due(at)? {
        return Ok(false);
    }
    finish(kernel, kernel.scheduler[at].process, flush)?;
    Ok(true)
}

pub(super) fn finish(
    kernel: &mut Kernel,
    process: ProcessIndex,
    Flush { barrier, event, .. }: Flush,
) -> Result<(), TraceError> {
    let Process { host, program, .. } = kernel.processes[process];
    if let (Some(disk), Some(mut barrier)) = (kernel.programs[program].disk(), barrier) {
        if event.is_some() {
            // The event tells the watcher that all earlier writes are durable.
            barrier = disk.widen(barrier).map_err(untrackable)?;
        }
        disk.finish_sync(barrier);
    }
    if let Some((path, op)) = event {
        kernel.report_file_of(host, path, op);
    }
    Ok(())
}
