//! Disk I/O that completes later in virtual time.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Weak;

use crate::fs::disk::Barrier;
use crate::fs::watch::FileOp;
use crate::process::table::ProcessIndex;
use crate::random::Random;
use crate::time::Nanos;

/// The longest ordinary sync of each kind of disk.
const SPEEDS_NS: [usize; 4] = [500_000, 2_000_000, 5_000_000, 10_000_000];
/// The maximum duration of a slow sync. It exceeds the 20 ms after which Go's runtime hands a
/// blocked thread's P to another thread, and is well below usual election timeouts.
pub(crate) const SLOW_SYNC_NS: Nanos = 30_000_000;

/// A sync that has begun.
#[derive(Debug, Default)]
pub(crate) struct Flush {
    pub(crate) barrier: Option<Barrier>,
    /// The file event of its completion.
    pub(crate) event: Option<(PathBuf, FileOp)>,
}

/// A submitted AIO request.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) process: ProcessIndex,
    pub(crate) context: u64,
    /// Its `struct io_event`.
    pub(crate) event: [u64; 4],
    pub(crate) eventfd: Option<OwnedFd>,
    pub(crate) flush: Flush,
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// The seed that selects the speed of each disk. If it is `None`, syncs take no time.
    pub(crate) speed_seed: Option<u64>,
    /// The pending syncs, keyed by the number of the blocked thread.
    pub(crate) syncs: BTreeMap<u32, Flush>,
    /// The pending AIO requests, keyed by completion time and submission order.
    pub(crate) requests: BTreeMap<(Nanos, u64), Request>,
    /// An eventfd for each thread that is blocked in `io_getevents`.
    pub(crate) waiters: Vec<(ProcessIndex, Weak<OwnedFd>)>,
    submitted: u64,
}

impl InFlight {
    /// Draws the duration of a sync, if syncs take time.
    pub(crate) fn latency(&self, host: usize, random: &mut Random) -> Option<Nanos> {
        let mut speeds = Random::new(!self.speed_seed?);
        speeds.skip(host as u64);
        let ordinary = SPEEDS_NS[speeds.below(SPEEDS_NS.len())];
        let longest = if random.below(16) == 0 { SLOW_SYNC_NS as usize } else { ordinary };
        Some(1 + random.below(longest) as Nanos)
    }

    pub(crate) fn submit(&mut self, done: Nanos, request: Request) {
        self.submitted += 1;
        self.requests.insert((done, self.submitted), request);
    }

    pub(crate) fn next_completion(&self) -> Option<Nanos> {
        self.requests.first_key_value().map(|((done, _), _)| *done)
    }
}
