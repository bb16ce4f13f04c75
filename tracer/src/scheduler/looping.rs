//! Lets virtual time pass beside a thread that repeats its syscalls without waiting.
//!
//! Such a thread may poll for an event, with a long computation between its polls, or it may do
//! useful work. Counting syscalls cannot tell which. So the delays first grow quickly, which ends a
//! short wait after few iterations, and then shrink, which bounds the slowdown of long work.

use rustc_hash::FxHashSet;

use crate::time::Nanos;

/// The weights of syscalls that rarely repeat in useful work, that often do, and that must hardly
/// affect the schedule.
pub(crate) const POLL: u64 = 16;
pub(crate) const TRANSFER: u64 = 4;
pub(crate) const ASIDE: u64 = 1;
/// The yield after a thousand clock reads, between which a thread may have computed for long.
pub(crate) const CLOCK_YIELD: u64 = 8 * POLL;

/// The weight of the syscalls between two delays. The first delay needs two rounds.
const ROUND: u64 = 128 * POLL;
const FIRST_DELAY_NS: Nanos = 8_000_000;
/// Later delays are this, divided by the square root of their number.
const LONGEST_DELAY_NS: Nanos = 32_000_000;
const SHORTEST_DELAY_NS: Nanos = 1_000_000;
const SEEN_MAX: usize = 4_096;

/// The syscalls of a thread since it last waited.
#[derive(Debug, Default)]
pub(crate) struct Looping {
    /// Hashes of the syscalls and their objects.
    seen: FxHashSet<u64>,
    /// The weight of the calls since the last new one.
    weight: u64,
    delays: u64,
}

impl Looping {
    pub(super) fn reset(&mut self) {
        self.seen.clear();
        (self.weight, self.delays) = (0, 0);
    }

    /// Whether the loop is long enough to justify a closer look at its syscalls.
    pub(crate) fn is_long(&self) -> bool {
        self.weight > ROUND / 8
    }

    pub(super) fn was_delayed(&self) -> bool {
        self.delays > 0
    }

    fn limit(&self) -> u64 {
        (self.delays + 2) * ROUND
    }

    /// Counts a syscall, and returns the thread's delay. A call with a new identity is progress.
    pub(crate) fn count(&mut self, identity: Option<u64>, weight: u64) -> Option<Nanos> {
        if self.seen.len() == SEEN_MAX {
            self.seen.clear();
        }
        if identity.is_some_and(|it| self.seen.insert(it)) {
            (self.weight, self.delays) = (0, 0);
        }

        self.weight += weight;
        if self.weight < self.limit() {
            return None;
        }
        let rising = FIRST_DELAY_NS << self.delays.min(2);
        self.delays += 1;
        Some(rising.min(LONGEST_DELAY_NS / self.delays.isqrt()).max(SHORTEST_DELAY_NS))
    }

    /// The number of transfers that cannot cause a delay.
    pub(super) fn free_transfers(&self) -> u64 {
        self.limit().saturating_sub(self.weight + 1) / TRANSFER
    }

    /// Counts some of those.
    pub(super) fn skip(&mut self, transfers: u64) {
        self.weight += transfers * TRANSFER;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn total_ms(calls: u64, weight: u64, identity: fn(u64) -> Option<u64>) -> u64 {
        let mut looping = Looping::default();
        (0..calls).filter_map(|it| looping.count(identity(it), weight)).sum::<u64>() / 1_000_000
    }

    #[test]
    fn a_short_wait_ends_soon_and_long_work_is_hardly_slowed() {
        assert_eq!(total_ms(255, POLL, |_| Some(1)), 0);
        assert!(total_ms(520, POLL, |it| Some(it % 3)) > 50);
        assert_eq!(total_ms(20_000, POLL, Some), 0);
        assert!(total_ms(100_000, TRANSFER, |_| None) < 1_000);
    }

    #[test]
    fn the_call_after_the_free_transfers_is_delayed() {
        let mut looping = Looping::default();
        for _ in 0..10 {
            assert_eq!(looping.count(None, ASIDE), None);
            looping.skip(looping.free_transfers() - 1);
            assert_eq!(looping.count(None, TRANSFER), None);
            assert!(looping.count(None, TRANSFER).is_some());
        }
    }
}
