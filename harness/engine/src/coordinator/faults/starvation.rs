//! Suspends random faults while they keep every operation from succeeding.
//!
//! Where an election takes longer than the gap between two faults, a schedule can leave the cluster
//! without a leader from start to end, and the run is vacuous. One success is enough to resume.

use std::time::Duration;

use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::workload::totals::Totals;

/// Faults are suspended only after an outage of this length, so that the schedules of short runs
/// are unaffected. It is twice the shortest span in which the `vacuity` check demands a success.
const OUTAGE_MIN: Duration = Duration::from_secs(20);
/// An outage needs this many unsuccessful operations per client. Fewer only show a lack of load.
const FAILURES_MIN: u64 = 3;

/// The reason that is recorded for a skipped fault.
pub const REASON: &str = "no operation has succeeded since the first effective fault";

/// Operations since the first effective fault.
#[derive(Default)]
pub struct Starvation {
    totals: Totals,
    first_effect: Option<(Nanos, Totals)>,
}

impl Starvation {
    pub fn count(&mut self, totals: Totals) {
        self.totals = totals;
    }

    pub fn took_effect(&mut self, now: Nanos) {
        self.first_effect.get_or_insert((now, self.totals));
    }

    /// Whether drawn faults are skipped. One success per client is discounted, because that
    /// operation may have been in flight when the first fault took effect.
    pub fn is_starved(&self, now: Nanos, clients: u64) -> bool {
        self.first_effect.is_some_and(|(since, before)| {
            let ok = self.totals.ok - before.ok;
            now.saturating_sub(since) >= nanos(OUTAGE_MIN)
                && ok <= clients
                && self.totals.all() - before.all() - ok >= FAILURES_MIN * clients
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_outage_under_load_suspends_faults() {
        let late = 5 + nanos(OUTAGE_MIN);
        for (now, ok, info, expected) in
            [(late, 2, 6, true), (late - 1, 2, 6, false), (late, 3, 6, false), (late, 0, 5, false)]
        {
            let mut starvation = Starvation::default();
            starvation.count(Totals { ok: 40, fail: 1, info: 0 });
            assert!(!starvation.is_starved(late, 2), "no fault has taken effect");
            starvation.took_effect(5);
            starvation.count(Totals { ok: 40 + ok, fail: 1, info });
            assert_eq!(starvation.is_starved(now, 2), expected, "{ok} {info}");
        }
    }
}
