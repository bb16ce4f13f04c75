//! Measures the CPU time of a search: the harness, the nodes and all helpers.

use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use results::RunDir;

use crate::manifest::Manifest;

/// The CPU time of this process since the meter's start. A node counts once its run has ended.
pub struct CpuMeter {
    before: Duration,
    /// `getrusage` misses traced nodes, because the kernel reaps them in their PID namespace.
    traced: Duration,
}

impl CpuMeter {
    pub fn start() -> CpuMeter {
        CpuMeter { before: own_and_reaped(), traced: Duration::ZERO }
    }

    /// Adds the traced nodes of a finished run.
    pub fn add(&mut self, run: &RunDir) {
        let manifest = Manifest::read(&run.manifest()).ok();
        let traced = manifest.and_then(|it| it.traced_cpu_ms).unwrap_or(0);
        self.traced += Duration::from_millis(traced);
    }

    pub fn elapsed(&self) -> Duration {
        own_and_reaped().saturating_sub(self.before) + self.traced
    }
}

fn own_and_reaped() -> Duration {
    let of =
        |who| getrusage(who).map_or(0, |it| (it.user_time() + it.system_time()).num_microseconds());
    Duration::from_micros(
        (of(UsageWho::RUSAGE_SELF) + of(UsageWho::RUSAGE_CHILDREN)).unsigned_abs(),
    )
}
