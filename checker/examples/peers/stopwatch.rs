//! Timing that tolerates a loaded machine.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// Measures wall-clock and CPU time.
pub struct Stopwatch {
    begun: Instant,
    cpu_time: Duration,
}

impl Stopwatch {
    pub fn start() -> Stopwatch {
        Stopwatch { begun: Instant::now(), cpu_time: cpu_time() }
    }

    /// The lesser of the wall-clock time and the CPU time of all threads. The latter excludes time
    /// spent waiting for a CPU.
    pub fn elapsed(&self) -> Duration {
        self.begun.elapsed().min(cpu_time() - self.cpu_time)
    }
}

/// The CPU time of all threads of this process.
fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
