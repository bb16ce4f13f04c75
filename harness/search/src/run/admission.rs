//! Admits only as many traced runs at a time as descriptors, memory and `/dev/shm` allow.
//!
//! The tracer holds a descriptor for each unsynced file, and the nodes' data is in `/dev/shm`. The
//! need of a run is therefore measured, and guessed only until the first has ended.

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::host::machine;
use engine::driver::storage;
use nix::sys::resource::{Resource, getrlimit};

/// An amount of each of the [`RESOURCES`].
type Amounts = [f64; 3];

const RESOURCES: [&str; 3] = ["file descriptors (ulimit -Hn)", "memory", "space in /dev/shm"];
const GUESSED_NEED: Amounts = [2e3, 1e9, 2e8];
/// The part of the measured need that is remembered after a run. Other processes distort all
/// measurements but that of descriptors.
const DECAY: Amounts = [1.0, 0.99, 0.99];
/// The share of each resource that runs may use.
const SHARE: f64 = 0.75;
const INTERVAL: Duration = Duration::from_millis(100);

static GATE: Mutex<Gate> = Mutex::new(Gate::NEW);
/// Makes runs start in the order of their arrival.
static QUEUE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

struct Gate {
    running: u32,
    /// What was free when no run was in progress.
    free: Amounts,
    /// The highest use per run.
    need: Amounts,
    is_measured: bool,
    has_warned: bool,
}

impl Gate {
    const NEW: Gate =
        Gate { running: 0, free: [0.0; 3], need: [0.0; 3], is_measured: false, has_warned: false };

    fn sample(&mut self, free: Amounts) {
        match f64::from(self.running) {
            0.0 => self.free = free,
            runs => (0..3).for_each(|at| {
                self.need[at] = self.need[at].max((self.free[at] - free[at]) / runs)
            }),
        }
    }

    /// The resource that does not suffice for one more run.
    fn shortage(&self) -> Option<&'static str> {
        let need =
            |at: usize| self.need[at].max(if self.is_measured { 0.0 } else { GUESSED_NEED[at] });
        let is_short =
            |at: &usize| f64::from(self.running + 1) * need(*at) > self.free[*at] * SHARE;
        (0..3).find(is_short).filter(|_| self.running > 0).map(|at| RESOURCES[at])
    }

    fn leave(&mut self) {
        (self.running, self.is_measured) = (self.running - 1, self.need[0] > 0.0);
        (0..3).for_each(|at| self.need[at] *= DECAY[at]);
    }
}

fn gate() -> MutexGuard<'static, Gate> {
    GATE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn free() -> Amounts {
    // The size of this directory is its number of entries since Linux 6.2.
    let own = Path::new("/proc/self/fd");
    let open = own.metadata().map(|it| it.len()).ok().filter(|it| *it > 0);
    let open = open.unwrap_or_else(|| own.read_dir().map_or(0, Iterator::count) as u64);
    let descriptors = getrlimit(Resource::RLIMIT_NOFILE).ok().map(|it| it.1.saturating_sub(open));
    [descriptors, machine::free_memory(), storage::free_bytes("/dev/shm".as_ref())]
        .map(|it| it.unwrap_or(u64::MAX) as f64)
}

/// The place of a run in progress. It measures the use of resources until it is dropped.
pub(super) struct Admission(tokio::task::JoinHandle<()>);

impl Admission {
    /// Waits until the run fits. A cancelled run is admitted at once, because it ends at once.
    pub async fn wait(is_cancelled: impl Fn() -> bool) -> Admission {
        let _turn = QUEUE.lock().await;
        while !fits() && !is_cancelled() {
            tokio::time::sleep(INTERVAL).await;
        }

        gate().running += 1;
        Admission(tokio::spawn(async {
            loop {
                // All runs together take one sample in each interval.
                let runs = gate().running;
                tokio::time::sleep(INTERVAL * runs).await;
                gate().sample(free());
            }
        }))
    }
}

fn fits() -> bool {
    let mut gate = gate();
    gate.sample(free());
    let Some(resource) = gate.shortage() else { return true };
    if gate.is_measured && !std::mem::replace(&mut gate.has_warned, true) {
        anstream::eprintln!(
            "note: at most {} of the jobs run at a time, for lack of {resource}",
            gate.running
        );
    }
    false
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.0.abort();
        gate().leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcest_resource_limits_the_runs() {
        let free = [20_000.0, 64e9, 8e9];
        for (need, limit, resource) in
            [([1e3, 1e8, 1e7], 15, 0), ([50.0, 8e9, 1e7], 6, 1), ([50.0, 1e8, 7e9], 1, 2)]
        {
            let mut gate = Gate::NEW;
            gate.sample(free);
            gate.running = 7;
            assert!(gate.shortage().is_some(), "the need is not known yet");

            gate.running = 1;
            gate.sample([0, 1, 2].map(|at| free[at] - need[at]));
            gate.sample(free);
            gate.leave();
            while gate.shortage().is_none() {
                gate.running += 1;
            }
            assert_eq!((gate.running, gate.shortage()), (limit, Some(RESOURCES[resource])));
        }
    }
}
