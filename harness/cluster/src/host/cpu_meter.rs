//! Measures the CPU time of a search: the harness, the nodes and all helpers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

/// The field of a verdict's `stats` with the CPU time of a single run, in milliseconds.
pub const CPU_STAT: &str = "cpu_ms";

/// The CPU time that `getrusage` misses: the kernel reaps traced nodes in their PID namespace. Like
/// `RUSAGE_CHILDREN`, it is a total of the process.
static TRACED_MS: AtomicU64 = AtomicU64::new(0);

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
    let of =
        |who| getrusage(who).map_or(0, |it| (it.user_time() + it.system_time()).num_microseconds());
    Duration::from_micros(
        (of(UsageWho::RUSAGE_SELF) + of(UsageWho::RUSAGE_CHILDREN)).unsigned_abs(),
    )
}
