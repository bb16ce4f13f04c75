//! The declared confirmation depth and block interval, and the network faults that they tolerate.

use std::ops::Range;
use std::time::Duration;

/// Block intervals after a heal in which nodes catch up, and a new block breaks any tie.
const QUIET_INTERVALS: u32 = 3;

/// When a block is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Confirmation {
    /// The confirmations of a final block: itself, and the blocks on top of it.
    pub depth: u32,
    /// The time between two blocks of the whole network.
    pub block_interval: Duration,
}

impl Confirmation {
    /// From the declared depth and block interval.
    pub const fn new(depth: u32, block_interval: Duration) -> Confirmation {
        Confirmation { depth, block_interval }
    }

    /// The time in which a new block becomes final.
    pub fn time(self) -> Duration {
        self.block_interval.saturating_mul(self.depth)
    }

    /// The longest tolerated disturbance: too short for any branch to reach the depth.
    pub fn disturbance_max(self) -> Duration {
        self.time().saturating_sub(self.block_interval)
    }

    /// The time without faults that ends a disturbance.
    pub fn quiet(self) -> Duration {
        self.block_interval.saturating_mul(QUIET_INTERVALS)
    }

    /// Whether no disturbance exceeds [`Confirmation::disturbance_max`]. Faults less than
    /// [`Confirmation::quiet`] apart form one disturbance.
    pub fn tolerates(self, mut faults: Vec<Range<Duration>>) -> bool {
        faults.sort_by_key(|fault| fault.start);
        let mut current: Option<Range<Duration>> = None;
        faults.into_iter().all(|fault| {
            let joined = match current.take() {
                Some(it) if fault.start.saturating_sub(it.end) < self.quiet() => {
                    it.start..it.end.max(fault.end)
                }
                _ => fault,
            };
            let joined = current.insert(joined);
            joined.end.saturating_sub(joined.start) <= self.disturbance_max()
        })
    }
}
