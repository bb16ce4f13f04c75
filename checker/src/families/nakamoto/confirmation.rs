//! The declared confirmation depth and block interval, and the network faults that they tolerate.

use std::ops::Range;
use std::time::Duration;

/// The number of block intervals allowed after a heal for nodes to catch up, and for a new block to
/// break any tie.
const QUIET_INTERVALS: u32 = 3;

/// The parameters that determine when a block is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The number of confirmations that make a block final. The block itself counts as the first,
    /// and each block on top of it adds one.
    pub depth: u32,
    /// The time between consecutive blocks, across all miners.
    pub block_interval: Duration,
}

impl Confirmation {
    /// Creates the parameters from the declared depth and block interval.
    pub const fn new(depth: u32, block_interval: Duration) -> Confirmation {
        Confirmation { depth, block_interval }
    }

    /// The time that a new block takes to become final.
    pub fn time(self) -> Duration {
        self.block_interval.saturating_mul(self.depth)
    }

    /// The longest tolerated disturbance (period of network faults). It is one block interval
    /// shorter than the time that a branch needs to reach the confirmation depth.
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
