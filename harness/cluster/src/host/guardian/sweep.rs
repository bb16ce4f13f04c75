//! The fallback for a dead guardian: the harness finds and kills the processes that it left behind.
//!
//! A killed guardian cannot clean up. Its reapers kill their nodes. If they were killed too, the
//! nodes' processes are reparented to the harness, which is also a subreaper.

use std::collections::BTreeSet;
use std::io;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};

use super::NODE_VARIABLE;
use super::process::{Process, add_descendants, process_table};

/// After this time, a sweep reports the remaining processes as lingering.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The pids of this process's live guardians. A sweep spares them and their descendants.
static LIVE_GUARDIANS: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// The result of a sweep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// Processes that were found alive and killed.
    pub killed: u32,
    /// Processes that still existed at the timeout.
    pub lingering: u32,
}

/// Makes orphaned descendants reparent to this process, instead of init.
///
/// # Errors
/// The error of `prctl(PR_SET_CHILD_SUBREAPER)`, which needs Linux 3.4.
pub fn become_subreaper() -> io::Result<()> {
    nix::sys::prctl::set_child_subreaper(true).map_err(io::Error::from)
}

/// Spawns and registers a guardian under one lock, so that a concurrent sweep cannot kill it.
pub(super) fn register<E>(
    start: impl FnOnce() -> Result<std::process::Child, E>,
) -> Result<std::process::Child, E> {
    let mut living = LIVE_GUARDIANS.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let child = start()?;
    living.insert(child.id().cast_signed());
    Ok(child)
}

/// Call this after a guardian has been reaped.
pub(super) fn unregister(guardian_pid: i32) {
    LIVE_GUARDIANS.lock().unwrap_or_else(std::sync::PoisonError::into_inner).remove(&guardian_pid);
}

/// Kills the processes that a dead guardian left behind, and waits for them to exit. They are
/// recognised by `run_tag` in their environment, or by a foreign session together with a start time
/// at or after `since_ticks`. No other descendant of the harness has its own session.
pub(super) fn sweep(run_tag: &str, since_ticks: u64) -> SweepReport {
    let deadline = Instant::now() + SWEEP_TIMEOUT;
    let mut killed = BTreeSet::new();
    loop {
        let left = left_behind(run_tag, since_ticks);
        for process in &left {
            if process.is_alive() && process.signal(Signal::KILL).unwrap_or(false) {
                killed.insert((process.pid, process.start_ticks));
            }
            // Only direct children can be reaped. The others are reparented here when their parents
            // die.
            if let Some(pid) = Pid::from_raw(process.pid) {
                let _ = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG);
            }
        }
        if left.is_empty() || Instant::now() >= deadline {
            return SweepReport {
                killed: u32::try_from(killed.len()).unwrap_or(u32::MAX),
                lingering: u32::try_from(left.len()).unwrap_or(u32::MAX),
            };
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn left_behind(run_tag: &str, since_ticks: u64) -> Vec<Process> {
    let own_pid = std::process::id().cast_signed();
    let Some(own) = Process::read(own_pid) else { return Vec::new() };
    let living = LIVE_GUARDIANS.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let table = process_table();
    let marked = format!("{run_tag}/");
    let mut found: Vec<usize> = (0..table.len())
        .filter(|&index| {
            let process = &table[index];
            process.parent == own_pid
                && !living.contains(&process.pid)
                && ((process.session != own.session && process.start_ticks >= since_ticks)
                    || process
                        .variable(NODE_VARIABLE)
                        .is_some_and(|value| value.starts_with(&marked)))
        })
        .collect();
    add_descendants(&table, &mut found);
    found.into_iter().map(|index| table[index].clone()).collect()
}
