//! Measures the CPU time of a search: the harness, the nodes and all helpers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use results::RunDir;

use crate::manifest::Manifest;

/// The field of a verdict's `stats` with the CPU time of a single run, in milliseconds.
pub const CPU_STAT: &str = "cpu_ms";

/// The CPU time of this process since the meter's start. A node counts once its run has ended.
pub struct CpuMeter {
    before: Duration,
    /// `getrusage` misses traced nodes, because the kernel reaps them in their PID namespace.
    traced_ms: AtomicU64,
}

impl CpuMeter {
    pub fn start() -> CpuMeter {
        CpuMeter { before: own_and_reaped(), traced_ms: AtomicU64::new(0) }
    }

    /// Adds the traced nodes of a finished run.
    pub fn add(&self, run: &RunDir) {
        let manifest = Manifest::read(&run.manifest()).ok();
        let traced = manifest.and_then(|it| it.traced_cpu_ms).unwrap_or(0);
        self.traced_ms.fetch_add(traced, Ordering::Relaxed);
    }

    pub fn elapsed(&self) -> Duration {
        let traced = Duration::from_millis(self.traced_ms.load(Ordering::Relaxed));
        own_and_reaped().saturating_sub(self.before) + traced
    }
}

/// The CPU time of this process and of its descendants that have been waited for.
pub(super) fn own_and_reaped() -> Duration {
    let of =
        |who| getrusage(who).map_or(0, |it| (it.user_time() + it.system_time()).num_microseconds());
    Duration::from_micros(
        (of(UsageWho::RUSAGE_SELF) + of(UsageWho::RUSAGE_CHILDREN)).unsigned_abs(),
    )
}
