//! The fsync latency model.
//!
//! Each node's disk speed is drawn per run, with latencies of up to 128 ms. Most syncs are fast and
//! a few are very slow.
//!
//! A disk runs one sync at a time and batches the requests that arrive meanwhile, so its backlog is
//! bounded and a crash can fall between two syncs.

use cluster::net::DelayShape;
use results::scenario::Draws;
use workloads::random::Stream;

use super::limits;
use crate::coordinator::event::Nanos;
use crate::driver::sim::limits::LATENCY;

/// The disks of a run.
#[derive(Debug)]
pub(super) struct Disks {
    /// Each node's maximum sync latency, and its random stream.
    disks: Vec<(Nanos, Stream)>,
    draws: Draws,
}

/// With draws keyed by time, a disk's latency is constant within slots of this length.
const SPEED_SLOT: Nanos = 10_000_000;

/// The syncs of one incarnation.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    /// Syncs requested.
    asked: u64,
    /// The latency of the latest request.
    takes: Nanos,
    /// The sync in progress: the requests it covers, and its completion time.
    in_flight: Option<(u64, Nanos)>,
}

impl Disks {
    /// Draws the disk speeds from the seed.
    pub(super) fn new(seed: u64, nodes: usize, draws: Draws) -> Disks {
        let speeds = Stream::new(seed, "disk-speeds");
        let disk = |node: usize| {
            let slowness = speeds.at(node as u64).below(limits::DISK_SPEEDS);
            (limits::SYNC_MAX >> slowness, Stream::new(seed, &format!("disk-{node}")))
        };
        Disks { disks: (0..nodes).map(disk).collect(), draws }
    }

    /// Keeps the speeds of the disks, and draws further sync times from this seed.
    pub(super) fn reseed(&mut self, seed: u64) {
        let other = Disks::new(seed, self.disks.len(), self.draws);
        for (disk, other) in self.disks.iter_mut().zip(other.disks) {
            disk.1 = other.1;
        }
    }

    /// The latency of a node's sync. `number` counts its syncs over all incarnations.
    pub(super) fn takes(&self, node: usize, number: u64, now: Nanos) -> Nanos {
        let (longest, draws) = &self.disks[node];
        let counter = match self.draws {
            Draws::ByTime => now / SPEED_SLOT,
            _ => number,
        };
        DelayShape::HeavyTailed.draw(*longest, &mut draws.at(counter))
    }
}

impl Syncs {
    /// Requests a sync with the given latency.
    pub(super) fn ask(&mut self, now: Nanos, takes: Nanos) {
        self.asked += 1;
        self.takes = takes;
        if self.in_flight.is_none() {
            self.begin(now);
        }
    }

    fn begin(&mut self, now: Nanos) {
        // Quantise the completion time like message arrivals, so that one step often delivers both
        // a sync completion and messages. The result is always later than `now`.
        let end = (now + self.takes + 1).next_multiple_of(LATENCY.grid_ns);
        self.in_flight = Some((self.asked, end));
    }

    /// The completion time of the sync in progress.
    pub(super) fn next(&self) -> Option<Nanos> {
        self.in_flight.map(|(_, end)| end)
    }

    /// The total number of completed syncs, if it has increased by `now`.
    pub(super) fn done(&mut self, now: Nanos) -> Option<u64> {
        let (covers, _) = self.in_flight.take_if(|(_, end)| *end <= now)?;
        if covers < self.asked {
            self.begin(now);
        }
        Some(covers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_for_while_the_disk_is_busy_is_done_together_afterwards() {
        const GRID: Nanos = LATENCY.grid_ns;
        let mut syncs = Syncs::default();
        syncs.ask(0, 5 * GRID);
        syncs.ask(0, 2 * GRID);
        syncs.ask(GRID, 3 * GRID);
        assert_eq!((syncs.next(), syncs.done(5 * GRID)), (Some(6 * GRID), None));
        assert_eq!(syncs.done(6 * GRID), Some(1));
        assert_eq!(syncs.next(), Some(10 * GRID));
        assert_eq!(syncs.done(20 * GRID), Some(3));
        assert_eq!((syncs.next(), syncs.done(Nanos::MAX)), (None, None));
    }

    #[test]
    fn by_time_a_sync_takes_as_long_whatever_came_before() {
        let takes = |draws, number| {
            let disks = Disks::new(3, 5, draws);
            (0..40)
                .map(|at| disks.takes(at % 5, number, at as Nanos * SPEED_SLOT))
                .collect::<Vec<_>>()
        };
        assert_eq!(takes(Draws::ByTime, 1), takes(Draws::ByTime, 9));
        assert_ne!(takes(Draws::ByNumber, 1), takes(Draws::ByNumber, 9));
        let mut different = takes(Draws::ByTime, 1);
        different.sort_unstable();
        different.dedup();
        assert!(different.len() > 20, "{different:?}");
    }

    #[test]
    fn disks_differ_and_the_seed_fixes_them() {
        let takes = |seed| {
            let disks = Disks::new(seed, 5, Draws::ByNumber);
            (0..5).map(|node| (0..50).map(|n| disks.takes(node, n, 0)).max()).collect::<Vec<_>>()
        };
        assert_eq!(takes(1), takes(1));
        assert_ne!(takes(1), takes(2));
        assert!(takes(1).iter().all(|longest| *longest <= Some(limits::SYNC_MAX)));
    }
}
