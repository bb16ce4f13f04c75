//! The timer of a library that counts ticks.

use std::time::Duration;

/// Keeps a deadline in nanoseconds from overflowing.
const IDLE_MAX: u32 = 1 << 20;

/// Ticks a library, and sleeps through the ticks that only count.
pub struct Ticker {
    period: Duration,
    next: Duration,
    /// The number of ticks from `next` on that [`Ticker::deadline`] has put off.
    deferred: u32,
}

impl Ticker {
    /// The first tick is one period from now.
    pub fn new(now: Duration, period: Duration) -> Ticker {
        Ticker { period, next: now + period, deferred: 0 }
    }

    /// The time of the next tick that can act. `idle` is a number of ticks that certainly cannot,
    /// unless an input comes first. Too low a number costs only time.
    pub fn deadline(&mut self, idle: u32) -> Duration {
        self.deferred = idle.min(IDLE_MAX);
        self.next + self.period * self.deferred
    }

    /// The idle ticks to make up for, and whether another one follows. Make them before any input.
    /// Only a missed deadline shows a pause. Each period beyond it cancels an idle tick.
    pub fn due(&mut self, now: Duration) -> (u32, bool) {
        let deferred = std::mem::take(&mut self.deferred);
        let Some(since) = now.checked_sub(self.next) else { return (0, false) };
        let periods = u32::try_from(since.as_nanos() / self.period.as_nanos()).unwrap_or(u32::MAX);

        if let Some(late) = periods.checked_sub(deferred) {
            self.next = now + self.period;
            return (deferred.saturating_sub(late), true);
        }
        self.next += self.period * (periods + 1);
        (periods + 1, false)
    }
}
