//! The clock-skew model of all backends: a node's clock as a function of a reference clock.

use crate::time::Nanos;

const BILLION: i128 = 1_000_000_000;
/// Slower rates are raised to this one, so that every deadline expires.
const RATE_PPB_MIN: i64 = -999_000_000;
/// The rate at which accumulated drift is corrected.
const SLEW_PPB: i64 = 500_000_000;
/// Exceeds the difference of any two timestamps.
const UNBOUNDED: i128 = 1 << 80;

/// The parameters of a clock fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockError {
    /// The step of the wall clock, in nanoseconds.
    pub ahead_ns: i64,
    /// The drift of all clocks, in parts per billion.
    pub rate_ppb: i64,
    /// The maximum offset of any clock from the reference clock.
    pub most_ns: Option<u64>,
}

/// A clock between two adjustments: `start + (now - since) * (1 + rate)`, with a bounded offset
/// from `now`. A clock that has reached its bound runs at the rate of the reference clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skew {
    since: Nanos,
    start: i128,
    rate_ppb: i64,
    offset_min: i128,
    offset_max: i128,
    /// Billionths of a nanosecond added before truncating. Recorded digests depend on it.
    rounding: i128,
    /// The additional offset of the wall clock.
    step: i64,
}

impl Skew {
    /// The skew of a node with a single clock, which both steps and drifts.
    pub fn stepped(now: Nanos, error: ClockError) -> Skew {
        let bound = error.most_ns.map_or(UNBOUNDED, i128::from);
        Skew {
            since: now,
            start: i128::from(now) + i128::from(error.ahead_ns),
            rate_ppb: error.rate_ppb.max(RATE_PPB_MIN),
            offset_min: -bound,
            offset_max: bound,
            ..Skew::default()
        }
    }

    /// The next skew of a host with POSIX clocks: the monotonic clock is continuous, and only the
    /// wall clock steps. Step and drift share the bound. With `slew`, a rate of 0 corrects
    /// accumulated drift gradually.
    #[must_use]
    pub(crate) fn adjusted(&self, now: Nanos, error: ClockError, slew: bool) -> Skew {
        let bound = error.most_ns.map_or(UNBOUNDED, i128::from);
        let start = i128::from(self.read(now));
        let drift = start - i128::from(now);
        let (behind, ahead) = (drift.min(0), drift.max(0));
        let step =
            i128::from(error.ahead_ns).clamp((-bound - behind).min(0), (bound - ahead).max(0));
        let margin = bound - step.abs();
        let (rate_ppb, offset_min, offset_max) = match error.rate_ppb {
            0 if slew => (-SLEW_PPB * drift.signum() as i64, behind, ahead),
            rate => (rate.max(RATE_PPB_MIN), drift.min(-margin), drift.max(margin)),
        };
        let rounding = if rate_ppb < 0 { BILLION - 1 } else { 0 };
        Skew { since: now, start, rate_ppb, offset_min, offset_max, rounding, step: step as i64 }
    }

    /// The reference time of the adjustment.
    pub fn since(&self) -> Nanos {
        self.since
    }

    /// The offset of the wall clock from [`Skew::read`].
    pub fn step(&self) -> i64 {
        self.step
    }

    /// The reading at reference time `now`.
    pub fn read(&self, now: Nanos) -> Nanos {
        let now = i128::from(now);
        let elapsed = ((now - i128::from(self.since)) * self.speed() + self.rounding) / BILLION;
        saturate((self.start + elapsed).clamp(now + self.offset_min, now + self.offset_max))
    }

    /// The earliest reference time at which the clock reads at least `reading`.
    pub fn when(&self, reading: Nanos) -> Nanos {
        let remaining = (i128::from(reading) - self.start) * BILLION - self.rounding;
        let elapsed = (remaining + self.speed() - 1).div_euclid(self.speed());
        self.bounded(i128::from(self.since) + elapsed, reading.into())
    }

    /// The reference time, rounded down, at which a timeout that starts at `now` expires.
    pub fn after(&self, now: Nanos, timeout: u64) -> Nanos {
        let expiry = i128::from(now) + i128::from(timeout) * BILLION / self.speed();
        self.bounded(expiry, i128::from(self.read(now)) + i128::from(timeout))
    }

    /// The encoding for injected code: since, start, speed (32.32 fixed point), minimum and maximum
    /// offset, step.
    pub(crate) fn to_words(self) -> [u64; 6] {
        let [min, max] = [self.offset_min, self.offset_max]
            .map(|offset| offset.clamp(i64::MIN.into(), i64::MAX.into()) as u64);
        let speed = saturate((self.speed() << 32) / BILLION);
        [self.since, saturate(self.start), speed, min, max, self.step.cast_unsigned()]
    }

    /// Clamps `time` to the reference times at which the bound allows `reading`.
    fn bounded(&self, time: i128, reading: i128) -> Nanos {
        saturate(time.clamp(reading - self.offset_max, reading - self.offset_min))
    }

    /// Nanoseconds per second of the reference clock.
    fn speed(&self) -> i128 {
        BILLION + i128::from(self.rate_ppb)
    }
}

fn saturate(time: i128) -> Nanos {
    time.clamp(0, Nanos::MAX.into()) as Nanos
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_bounded_clock_drifts_to_its_bound_and_slews_back() {
        let fast = ClockError { ahead_ns: 0, rate_ppb: 250_000_000, most_ns: Some(100) };
        let skew = Skew::default().adjusted(1_000, fast, true);
        assert_eq!([1_200, 1_400, 2_000].map(|now| skew.read(now)), [1_250, 1_500, 2_100]);
        assert_eq!([skew.after(1_000, 250), skew.after(1_400, 250)], [1_200, 1_650]);
        let healed = skew.adjusted(2_000, ClockError::default(), true);
        assert_eq!([2_100, 2_200, 3_000].map(|now| healed.read(now)), [2_150, 2_200, 3_000]);
    }

    proptest! {
        #[test]
        fn adjustments_keep_the_clock_monotonic_bounded_and_invertible(
            faults in prop::collection::vec((-90i64..90, -3i64..4, 1u64..200), 1..8),
            bound in 0u64..60,
            slew: bool,
        ) {
            let (mut skew, mut now) = (Skew::default(), 1_000);
            for (ahead_ns, rate, duration) in faults {
                let error = ClockError { ahead_ns, rate_ppb: rate * 310_000_007, most_ns: Some(bound) };
                let mut last = skew.read(now);
                skew = skew.adjusted(now, error, slew);
                prop_assert_eq!(skew.read(now), last);
                for _ in 0..duration {
                    now += 1;
                    let reading = skew.read(now);
                    prop_assert!(reading >= last && reading.abs_diff(now) <= bound);
                    prop_assert!(reading.wrapping_add_signed(skew.step()).abs_diff(now) <= bound);
                    prop_assert!((last + 1..=reading).all(|reached| skew.when(reached) == now));
                    last = reading;
                }
            }
        }
    }
}
