//! The clock of a node that speaks the lockstep protocol.
//!
//! Such a node learns the time from the driver, so a clock fault is a mapping from virtual time to
//! the node's time. The inverse mapping schedules the wake-ups that the node requests.

use tracer::Skew;

use crate::coordinator::event::{ClockSetting, Nanos};

/// A [`Skew`] made monotonic: after a backward step the clock stands still until it has caught up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeClock {
    skew: Skew,
    /// The latest reading that the current incarnation has observed.
    floor: Nanos,
}

impl NodeClock {
    pub(super) fn set(&mut self, now: Nanos, setting: ClockSetting) {
        self.skew = Skew::stepped(now, setting.into());
    }

    /// Monotonicity holds only within an incarnation.
    pub(super) fn restart(&mut self) {
        self.floor = 0;
    }

    pub(super) fn read(&self, now: Nanos) -> Nanos {
        self.skew.read(now).max(self.floor)
    }

    /// Reads the clock on behalf of the node.
    pub(super) fn observe(&mut self, now: Nanos) -> Nanos {
        self.floor = self.read(now);
        self.floor
    }

    /// The earliest virtual time from `now` on at which the clock reads at least `reading`.
    pub(super) fn when(&self, reading: Nanos, now: Nanos) -> Nanos {
        if self.read(now) >= reading { now } else { self.skew.when(reading).max(now) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_clock_that_was_never_set_shows_the_time_of_the_run() {
        let mut clock = NodeClock::default();
        assert_eq!((clock.observe(5), clock.read(7), clock.when(9, 6)), (5, 7, 9));
    }

    #[test]
    fn a_clock_that_is_set_back_stands_still_until_it_has_caught_up() {
        let mut clock = NodeClock::default();
        assert_eq!(clock.observe(1_000), 1_000);
        clock.set(1_000, ClockSetting { offset_ns: -400, ..ClockSetting::default() });
        assert_eq!(
            (clock.read(1_200), clock.read(1_400), clock.read(1_401)),
            (1_000, 1_000, 1_001)
        );
        assert_eq!(clock.when(1_001, 1_000), 1_401);
        clock.restart();
        assert_eq!(clock.read(1_200), 800);
    }

    #[test]
    fn a_fast_clock_wakes_earlier() {
        let mut clock = NodeClock::default();
        clock.set(0, ClockSetting { rate_ppb: 1_000_000_000, ..ClockSetting::default() });
        assert_eq!((clock.read(50), clock.when(100, 0), clock.when(101, 0)), (100, 50, 51));
    }

    #[test]
    fn a_clock_that_has_come_to_its_bound_keeps_the_pace_of_the_run() {
        let mut clock = NodeClock::default();
        let fast = ClockSetting { offset_ns: 10, rate_ppb: 500_000_000, error_max_ns: Some(40) };
        clock.set(100, fast);
        assert_eq!([100, 120, 160, 500].map(|now| clock.read(now)), [110, 140, 200, 540]);
        clock.set(500, ClockSetting { offset_ns: -1_000, ..fast });
        assert_eq!(clock.read(500), 460);
    }

    proptest! {
        #[test]
        fn a_wake_up_comes_when_the_clock_shows_it_and_not_before(
            offset_ns in -1_000_000i64..1_000_000,
            rate_ppb in -900_000_000i64..3_000_000_000,
            now in 0u64..1 << 40,
            wait in 1u64..1 << 40,
            error_max_ns in proptest::option::of(0u64..1 << 30),
        ) {
            let mut clock = NodeClock::default();
            clock.set(now, ClockSetting { offset_ns, rate_ppb, error_max_ns });
            let own = clock.observe(now) + wait;
            let at = clock.when(own, now);
            prop_assert!(at > now);
            prop_assert!(clock.read(at) >= own);
            prop_assert!(clock.read(at - 1) < own);
            if let Some(error) = error_max_ns {
                prop_assert!(clock.read(at).abs_diff(at) <= error);
            }
        }
    }
}
