//! Lulls: periods in which clients skip most of their operations.
//!
//! A steady load hides bugs. New entries and snapshots repair a stuck follower before it is
//! noticed. Logs also differ in length under load, so only a few nodes can win an election.

use workloads::random::Stream;

use crate::coordinator::event::Nanos;

/// The probability that a period is a lull. Each seed picks one of these values.
const LULL_SHARES: [f64; 3] = [0.3, 0.7, 1.0];
/// The probability that a due operation is invoked during a lull. Each lull picks one of these
/// values.
const TURN_SHARES: [f64; 4] = [0.0, 0.15, 0.3, 0.4];

/// The same probability in a trickle, in which every period is a lull.
const TRICKLE_SHARES: [f64; 4] = [0.0, 0.03, 0.1, 0.2];

#[derive(Clone, Debug)]
pub struct Lulls {
    draws: Stream,
    period: Nanos,
    /// Lulls begin only after this many successes, so that they cannot make a run vacuous.
    min_ok: u64,
    /// A trickle begins at once, and only keeps pace to reach `min_ok` in this time.
    trickle: Option<Nanos>,
    /// Suspends a trickle.
    pub needs_load: bool,
}

impl Lulls {
    pub fn new(seed: u64, period: Nanos, min_ok: u64) -> Lulls {
        Lulls {
            draws: Stream::new(seed, "lulls"),
            period: period.max(1),
            min_ok,
            trickle: None,
            needs_load: false,
        }
    }

    pub fn trickling(self, trickle: Option<Nanos>) -> Lulls {
        Lulls { trickle, ..self }
    }

    pub fn reseed(&mut self, seed: u64) {
        self.draws = Stream::new(seed, "lulls");
    }

    /// Whether an operation that is due now is skipped, after `ok` successes in `elapsed`.
    pub fn skips(&self, now: Nanos, elapsed: Nanos, ok: u64) -> bool {
        // Odd positions of the random stream are for periods, and even ones for operations.
        let mut period = self.draws.at((now / self.period) << 1 | 1);
        if let Some(length) = self.trickle {
            let due = u128::from(self.min_ok) * u128::from(elapsed) / u128::from(length.max(1));
            let share = period.pick(&TRICKLE_SHARES).copied().unwrap_or(1.0);
            return !self.needs_load
                && u128::from(ok) >= due
                && !self.draws.at(now << 1).chance(share);
        }

        let lull_share = self.draws.at(0).pick(&LULL_SHARES).copied().unwrap_or(0.0);
        let turn_share = period.pick(&TURN_SHARES).copied().unwrap_or(1.0);
        ok >= self.min_ok
            && period.chance(lull_share)
            && !self.draws.at(now << 1).chance(turn_share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_varies_between_periods_once_enough_has_succeeded() {
        let mut taken = std::collections::BTreeSet::new();
        for lulls in (0..10).map(|seed| Lulls::new(seed, 100, 20)) {
            assert!((0..1_000).all(|now| !lulls.skips(now, 0, 19)));
            let turns = |at: u64| (0..100).filter(|it| !lulls.skips(at * 100 + it, 0, 20)).count();
            taken.extend((0..10).map(turns));
        }
        assert!(taken.contains(&0) && taken.contains(&100) && taken.len() > 10, "{taken:?}");
    }
}
