//! The POSIX clocks of a host, in virtual time.

use crate::skew::{ClockError, Skew};
use crate::time::{EPOCH_NS, Nanos, SECOND};

/// CLOCK_MONOTONIC at virtual time 0. Programs treat a timestamp of 0 as unset.
const SINCE_BOOT_NS: u64 = 10_000_000_000;

/// The clocks of a host. CLOCK_MONOTONIC only drifts; CLOCK_REALTIME also steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostClock {
    skew: Skew,
    /// Whether drift is corrected after a fault. Without correction, a clock with a bounded offset
    /// would stay at its maximum offset.
    slews: bool,
    /// CLOCK_REALTIME at virtual time 0, relative to [`EPOCH_NS`].
    epoch_offset_ns: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockKind {
    Real,
    Monotonic,
}

impl HostClock {
    /// A clock whose CLOCK_REALTIME reads `unix_ns` at virtual time 0.
    pub fn from(unix_ns: u64) -> HostClock {
        let epoch_offset_ns = unix_ns.wrapping_sub(EPOCH_NS).cast_signed();
        HostClock { epoch_offset_ns, ..HostClock::default() }
    }

    /// Sets the drift rate and the step of CLOCK_REALTIME, without a bound.
    pub fn set(&mut self, now: Nanos, rate_ppb: i64, ahead_ns: i64) {
        self.adjust(now, ClockError { ahead_ns, rate_ppb, most_ns: None });
    }

    pub(crate) fn adjust(&mut self, now: Nanos, error: ClockError) {
        self.slews |= error.most_ns.is_some();
        self.skew = self.skew.adjusted(now, error, self.slews);
    }

    pub(crate) fn read(&self, kind: ClockKind, now: Nanos) -> u64 {
        match kind {
            ClockKind::Monotonic => self.skew.read(now) + SINCE_BOOT_NS,
            ClockKind::Real => (self.skew.read(now) + EPOCH_NS)
                .wrapping_add_signed(self.epoch_offset_ns)
                .saturating_add_signed(self.skew.step()),
        }
    }

    /// Whether this clock's rate differs from that of virtual time.
    pub(crate) fn drifts(&self, now: Nanos) -> bool {
        self.skew.read(now + SECOND) != self.skew.read(now) + SECOND
    }

    /// The virtual time at which a relative timeout expires.
    pub(crate) fn after(&self, now: Nanos, duration: u64) -> Nanos {
        self.skew.after(now, duration)
    }

    /// The deadline of a pending relative timeout, after this clock replaced `previous`. Unbounded
    /// clocks keep the old deadline, so that saved runs still replay.
    pub(crate) fn rescheduled(&self, previous: &HostClock, now: Nanos, deadline: Nanos) -> Nanos {
        // Timeouts of decades mean "never", and would overflow.
        match self.slews && (now + 1..Nanos::MAX / 16).contains(&deadline) {
            true => {
                self.when(ClockKind::Monotonic, now, previous.read(ClockKind::Monotonic, deadline))
            }
            false => deadline,
        }
    }

    /// The virtual time at which an absolute timeout expires.
    pub(crate) fn when(&self, kind: ClockKind, now: Nanos, reading: u64) -> Nanos {
        self.after(now, reading.saturating_sub(self.read(kind, now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn a_clock_drifts_and_jumps_and_monotonic_time_never_falls() {
        let mut clock = HostClock::from(SECOND);
        assert_eq!(clock.read(ClockKind::Real, SECOND), 2 * SECOND);
        clock.set(SECOND, 0, 3);
        assert_eq!(clock.read(ClockKind::Real, SECOND), 2 * SECOND + 3);
        clock = HostClock::default();
        assert_eq!(clock.read(ClockKind::Real, SECOND), EPOCH_NS + SECOND);
        clock.set(SECOND, 500_000_000, 7);
        assert_eq!(clock.read(ClockKind::Monotonic, 3 * SECOND), SINCE_BOOT_NS + 4 * SECOND);
        assert_eq!(clock.read(ClockKind::Real, 3 * SECOND), EPOCH_NS + 4 * SECOND + 7);
        clock.set(3 * SECOND, 0, 0);
        assert_eq!(clock.read(ClockKind::Monotonic, 3 * SECOND), SINCE_BOOT_NS + 4 * SECOND);
        assert_eq!(clock.when(ClockKind::Real, 3 * SECOND, EPOCH_NS + 6 * SECOND), 5 * SECOND);
        assert_eq!(
            clock.when(ClockKind::Real, 3 * SECOND, 0),
            3 * SECOND,
            "that moment has passed"
        );
    }
}
