//! Measures the CPU time of a search: the harness, the nodes and all helpers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use nix::time::ClockId;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

/// The field of a verdict's `stats` with the CPU time of a single run, in milliseconds.
pub const CPU_STAT: &str = "cpu_ms";

/// The CPU time that `getrusage` misses: the kernel reaps traced nodes in their PID namespace. Like
/// `RUSAGE_CHILDREN`, it is a total of the process.
static TRACED_MS: AtomicU64 = AtomicU64::new(0);

/// The totals of [`NodeTime`] in this process.
static NODES_MS: AtomicU64 = AtomicU64::new(0);
static STARTS_MS: AtomicU64 = AtomicU64::new(0);

/// The CPU time of nodes and client programs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTime {
    pub all_ms: u64,
    /// The part from each start until the node listens or answers. Only lockstep measures it.
    pub starts_ms: u64,
}

impl NodeTime {
    /// Of all finished runs of this process.
    pub fn total() -> NodeTime {
        let [all_ms, starts_ms] = [&NODES_MS, &STARTS_MS].map(|it| it.load(Ordering::Relaxed));
        NodeTime { all_ms, starts_ms }
    }

    /// The time since this total, which then advances.
    pub fn take(&mut self) -> NodeTime {
        let before = std::mem::replace(self, NodeTime::total());
        NodeTime {
            all_ms: self.all_ms - before.all_ms,
            starts_ms: self.starts_ms - before.starts_ms,
        }
    }
}

pub fn add_nodes_ms(more: u64) {
    NODES_MS.fetch_add(more, Ordering::Relaxed);
}

pub fn add_starts_ms(more: u64) {
    STARTS_MS.fetch_add(more, Ordering::Relaxed);
}

/// The CPU time of this process since the meter's start. A node counts once its run has ended.
#[derive(Clone, Copy)]
pub struct CpuMeter {
    before: Duration,
}

impl CpuMeter {
    pub fn start() -> CpuMeter {
        CpuMeter { before: total() }
    }

    pub fn elapsed(&self) -> Duration {
        total().saturating_sub(self.before)
    }
}

/// Adds the traced nodes of a finished run, or of a child process.
pub fn add_traced_ms(more: u64) {
    TRACED_MS.fetch_add(more, Ordering::Relaxed);
}

pub fn traced_ms() -> u64 {
    TRACED_MS.load(Ordering::Relaxed)
}

fn total() -> Duration {
    own_and_reaped() + Duration::from_millis(traced_ms())
}

/// The CPU time of this process and of its descendants that have been waited for.
pub fn own_and_reaped() -> Duration {
    usage(UsageWho::RUSAGE_SELF) + usage(UsageWho::RUSAGE_CHILDREN)
}

/// The user and system time of getrusage(2).
pub fn usage(who: UsageWho) -> Duration {
    let time =
        getrusage(who).map_or(0, |it| (it.user_time() + it.system_time()).num_microseconds());
    Duration::from_micros(time.unsigned_abs())
}

/// The CPU time of a live process and its descendants, such as those of a shell script.
pub fn of_process(pid: i32) -> Option<Duration> {
    /// The position of `cutime` and `cstime` after the name, in proc_pid_stat(5).
    const REAPED_AT: usize = 13;

    let own = ClockId::pid_cpu_clock_id(Pid::from_raw(pid)).and_then(ClockId::now).ok()?;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let reaped = stat.rsplit_once(')')?.1.split_whitespace().skip(REAPED_AT).take(2);
    let ticks: u64 = reaped.filter_map(|it| it.parse::<u64>().ok()).sum();
    let per_second = rustix::param::clock_ticks_per_second();
    let reaped = Duration::from_millis(ticks * 1_000 / per_second);

    // Each thread has a list of its own. Reading all of /proc would cost more than a start.
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
    let lists = threads.flat_map(|it| std::fs::read_to_string(it.path().join("children")));
    let children = String::from_iter(lists);
    let live = children.split_whitespace().filter_map(|it| of_process(it.parse().ok()?));
    Some(Duration::from(own) + reaped + live.sum::<Duration>())
}
