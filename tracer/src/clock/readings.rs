//! Clock readings that always increase, but take no virtual time.
//!
//! Programs use timestamps as ids and divide by durations, so two reads must differ. A host's
//! readings therefore run slightly ahead of its clock. The lead starts at a *phase*, which is drawn
//! for each tick, and grows with each read. Timeouts end at the next tick, which absorbs the lead.
//!
//! Without the phase, two instants that are exactly one timeout apart would compare according to
//! the numbers of reads in them, and hosts that start together would read equal times.

use std::ops::Range;

use crate::clock::host::{ClockKind, HostClock};
use crate::time::Nanos;

/// The phases leave room for thousands of reads in a tick.
pub(crate) const PHASES_NS: Range<u64> = 100..30_000;
pub(crate) const MONOTONIC_STEP_NS: u64 = 1;
/// A read keeps the last digit, which is never 0. RFC 3339 timestamps, from which Go trims
/// trailing zeros, then keep their length.
pub(crate) const REAL_STEP_NS: u64 = 10;

/// The next readings of a host's clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Readings {
    pub(crate) monotonic: u64,
    pub(crate) real: u64,
    /// The distance between the two clocks, which a clock fault changes.
    offset: u64,
}

impl Readings {
    /// Moves on to the time `now`.
    pub(crate) fn at(self, clock: &HostClock, now: Nanos, phase: u64) -> Readings {
        let monotonic = clock.read(ClockKind::Monotonic, now);
        let offset = clock.read(ClockKind::Real, now).wrapping_sub(monotonic);

        let least = monotonic + phase;
        let real = self.real.wrapping_sub(self.offset).max(least).wrapping_add(offset);
        let real = real + u64::from(real.is_multiple_of(REAL_STEP_NS));
        Readings { monotonic: self.monotonic.max(least), real, offset }
    }

    pub(crate) fn take(&mut self, kind: ClockKind) -> u64 {
        let (next, step) = match kind {
            ClockKind::Monotonic => (&mut self.monotonic, MONOTONIC_STEP_NS),
            ClockKind::Real => (&mut self.real, REAL_STEP_NS),
        };
        std::mem::replace(next, *next + step)
    }

    /// How far the readings are ahead of the clock.
    pub(crate) fn lead(&self, clock: &HostClock, now: Nanos) -> u64 {
        let latest = self.monotonic.max(self.real.wrapping_sub(self.offset));
        latest.saturating_sub(clock.read(ClockKind::Monotonic, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::TICK_NS;
    use crate::random::Random;

    #[test]
    fn readings_increase_under_drift_and_forget_earlier_reads() {
        let (mut random, mut clock) = (Random::new(1), HostClock::default());
        let (mut readings, mut now, mut last) = (Readings::default(), 0, [0, 0]);
        for _ in 0..5_000 {
            now += [0, 1, 20_000, TICK_NS][random.below(4)];
            clock.set(now, random.below(1_000_000_000) as i64 - 500_000_000, 0);
            readings = readings.at(&clock, now, random.below(30_000) as u64);

            let index = random.below(2);
            let reading = readings.take([ClockKind::Monotonic, ClockKind::Real][index]);
            assert!(reading > std::mem::replace(&mut last[index], reading));
            assert!(index == 0 || reading % 10 != 0);

            let later = now + 2 * TICK_NS;
            assert_eq!(readings.at(&clock, later, 7), Readings::default().at(&clock, later, 7));
        }
    }

    #[test]
    fn the_wall_clock_follows_a_step_backwards() {
        let mut clock = HostClock::default();
        let before = Readings::default().at(&clock, 5, 100);
        clock.set(5, 0, -1_000_000);
        let after = before.at(&clock, 5, 100);
        assert_eq!((after.monotonic, after.real), (before.monotonic, before.real - 1_000_000));
        assert_eq!(after.lead(&clock, 5), 100);
    }
}
