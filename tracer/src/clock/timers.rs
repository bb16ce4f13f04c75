//! Interval timers, POSIX timers and timerfds, in virtual time.

use crate::clock::host::{ClockKind, HostClock};
use crate::limits;
use crate::process::table::ProcessIndex;
use crate::time::Nanos;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerId {
    /// An interval timer, identified by the `which` argument of setitimer(2).
    Interval(ProcessIndex, i32),
    Posix(ProcessIndex, i32),
    /// A timerfd, identified by the `eventfd-id` of the eventfd that emulates it.
    Descriptor(u64),
}

/// The effect of an expiration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notify {
    Nothing,
    /// `thread` is a TID in the tracee's PID namespace.
    Signal {
        signal: i32,
        value: u64,
        thread: Option<u32>,
    },
    /// Signals a timerfd. Holds the descriptor number by which the process last used it.
    Descriptor(u64),
}

#[derive(Clone, Debug)]
pub(crate) struct Timer {
    pub(crate) id: TimerId,
    pub(crate) process: ProcessIndex,
    pub(crate) host: usize,
    pub(crate) notify: Notify,
    /// `None` for a CPU-time clock, on which timers never expire.
    clock: Option<ClockKind>,
    /// The expiry is stored as a clock reading, so that clock faults affect it.
    expiry: Option<(ClockKind, u64)>,
    interval: u64,
    /// The earliest next notification of a periodic timer.
    not_before: Nanos,
    pub(crate) overrun: u64,
}

impl Timer {
    pub(crate) fn new(
        id: TimerId,
        (process, host): (ProcessIndex, usize),
        clock: Option<ClockKind>,
        notify: Notify,
    ) -> Timer {
        let (expiry, interval, not_before, overrun) = (None, 0, 0, 0);
        Timer { id, process, host, notify, clock, expiry, interval, not_before, overrun }
    }

    pub(crate) fn counts_cpu_time(&self) -> bool {
        self.clock.is_none()
    }

    /// Arms the timer, or disarms it if `value` is 0.
    pub(crate) fn set(
        &mut self,
        (host, now): (&HostClock, Nanos),
        [interval, value]: [u64; 2],
        is_absolute: bool,
    ) {
        // A step of CLOCK_REALTIME does not affect a relative timer.
        let expiry = match self.clock.filter(|_| is_absolute) {
            Some(kind) => (kind, value),
            None => {
                (ClockKind::Monotonic, host.read(ClockKind::Monotonic, now).saturating_add(value))
            }
        };
        self.expiry = (value != 0).then_some(expiry);
        (self.interval, self.not_before, self.overrun) = (interval, 0, 0);
    }

    /// The interval, and the time until the next expiration.
    pub(crate) fn get(&self, host: &HostClock, now: Nanos) -> [u64; 2] {
        let left = |(kind, reading): (_, u64)| reading.saturating_sub(host.read(kind, now)).max(1);
        [self.interval, self.expiry.map_or(0, left)]
    }

    pub(crate) fn deadline(&self, host: &HostClock, now: Nanos) -> Option<Nanos> {
        let (kind, reading) = self.clock.and(self.expiry)?;
        Some(host.when(kind, now, reading).max(self.not_before))
    }

    /// Takes the expirations that are due.
    pub(crate) fn expire(&mut self, host: &HostClock, now: Nanos) -> u64 {
        let is_due = self.deadline(host, now).is_some_and(|deadline| deadline <= now);
        let Some((kind, reading)) = self.expiry.take_if(|_| is_due) else { return 0 };
        let Some(missed) = host.read(kind, now).saturating_sub(reading).checked_div(self.interval)
        else {
            return 1;
        };
        self.expiry = Some((kind, reading.saturating_add((missed + 1) * self.interval)));
        self.not_before = now + limits::SLEEP_NS_MIN;
        missed + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::{EPOCH_NS, SECOND};

    fn timer(clock: Option<ClockKind>) -> Timer {
        Timer::new(TimerId::Posix(0, 0), (0, 0), clock, Notify::Nothing)
    }

    #[test]
    fn a_periodic_timer_counts_the_expirations_that_it_skips() {
        let (host, mut timer) = (HostClock::default(), timer(Some(ClockKind::Monotonic)));
        timer.set((&host, 0), [1_000, 5_000], false);
        assert_eq!([4_999, 5_000, 6_000].map(|now| timer.expire(&host, now)), [0, 1, 0]);
        let next = timer.deadline(&host, 6_000).unwrap();
        assert_eq!((next, timer.expire(&host, next)), (1_005_000, 1_000));
        assert_eq!(timer.get(&host, next), [1_000, 1_000]);
    }

    #[test]
    fn only_an_absolute_timer_follows_a_step_of_the_clock() {
        let mut host = HostClock::default();
        let [mut absolute, mut relative, mut cpu] =
            [Some(ClockKind::Real), Some(ClockKind::Real), None].map(timer);
        absolute.set((&host, 0), [0, EPOCH_NS + 9 * SECOND], true);
        relative.set((&host, 0), [0, 9 * SECOND], false);
        cpu.set((&host, 0), [0, 9 * SECOND], false);
        host.set(SECOND, 0, 5 * SECOND as i64);
        let deadlines = [absolute, relative, cpu].map(|it| it.deadline(&host, SECOND));
        assert_eq!(deadlines, [Some(4 * SECOND), Some(9 * SECOND), None]);
    }
}
