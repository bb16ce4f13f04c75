//! The one rule for "this failure is gone", which regression tests, soaks and
//! `replay --variants` share.
//!
//! Any change to a binary moves the schedule, so a failing seed may pass although the bug remains.
//! One recurrence shows that the failure is present. It is gone only after so many passes that
//! chance hardly explains them, given how often it occurred before.

use serde::Serialize;

use super::statistics::Rate;
use super::trial::Sample;

/// The p-value at which chance no longer explains the passes.
const SIGNIFICANCE: f64 = 0.05;
/// Another build may make a failure this many times rarer without fixing it.
const RARER: u32 = 2;
/// The passes that are needed even if every run failed before: 1 / 2^6 is below the significance.
const NEEDED_MIN: u32 = 6;
/// The passes that are needed if the earlier rate is unknown.
const NEEDED_WITHOUT_RATE: u32 = 20;
/// Bounds the search for the number of passes.
const PASSES_MAX: u32 = 10_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Presence {
    Present,
    Gone,
    Undecided,
}

/// Whether a failure recurs on the current build, and the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Recurrence {
    pub presence: Presence,
    /// Its rate on the faulty build, if that was measured.
    pub before: Option<Rate>,
    /// Its rate in the decided runs of the current build.
    pub now: Rate,
    /// The decided runs that must pass; `None` if no number suffices.
    pub needed: Option<u32>,
    /// Whether another failure may be this one under a new signature.
    pub has_lookalike: bool,
    /// Whether the binary and the settings are those that failed.
    pub is_same_build: bool,
}

impl Recurrence {
    /// `looks` counts the series of passes that have had the chance to end this failure, with this one.
    pub fn of_sample(before: Option<Rate>, sample: Sample, looks: u32) -> Recurrence {
        let (now, needed) = (sample.decided, needed_at(before, looks));
        let presence = if now.failed > 0 {
            Presence::Present
        } else if needed.is_some_and(|needed| now.runs >= needed) {
            Presence::Gone
        } else {
            Presence::Undecided
        };

        Recurrence { presence, before, now, needed, has_lookalike: false, is_same_build: false }
            .despite_lookalikes(sample.lookalikes.saturating_add(sample.suspects))
    }

    /// On the binary and the settings that failed, passes only show that the failure is rare.
    #[must_use]
    pub fn on_the_same_build(self) -> Recurrence {
        let presence = if self.now.failed > 0 { Presence::Present } else { Presence::Undecided };
        Recurrence { presence, needed: None, is_same_build: true, ..self }
    }

    /// Whether more passes would show that the failure is gone.
    pub fn lacks_passes(self) -> bool {
        self.presence == Presence::Undecided && self.needed.is_some_and(|it| self.now.runs < it)
    }

    /// `0 of 20 excludes a rate above 14 %`: all that passes show without an earlier rate.
    pub fn bound(self) -> String {
        let (runs, rate) = (self.now.runs, 1.0 - SIGNIFICANCE.powf(1.0 / f64::from(self.now.runs)));
        format!("0 of {runs} excludes a rate above {} %", (100.0 * rate).ceil())
    }

    /// Withholds [`Presence::Gone`] if the `runs` with a similar failure could account for the earlier
    /// rate. A reworded message gives the same bug another signature.
    fn despite_lookalikes(self, runs: u32) -> Recurrence {
        if self.presence == Presence::Present {
            return self;
        }

        let share =
            f64::from(runs) * f64::from(2 * RARER) / (f64::from(runs) + f64::from(self.now.runs));
        if share > self.before.map_or(0.0, |rate| rate.share()) {
            return Recurrence { presence: Presence::Undecided, has_lookalike: true, ..self };
        }
        self
    }
}

/// The number of passes after which a failure of this rate is gone.
///
/// It rests on Fisher's exact test, one-sided, which allows for the size of the earlier sample: the
/// p-value is the probability that all failures fall among the earlier runs, if the rate is the same.
pub fn needed(before: Option<Rate>) -> Option<u32> {
    needed_at(before, 1)
}

/// The k-th look divides the significance by k. Doubling the passes squares it, so the errors of all
/// looks add up to less than twice that of the first.
fn needed_at(before: Option<Rate>, looks: u32) -> Option<u32> {
    let Some(Rate { failed, runs }) = before else { return Some(NEEDED_WITHOUT_RATE) };
    if failed == 0 {
        return None;
    }

    let mut p_value = 1.0;
    for passes in 1..PASSES_MAX {
        p_value *= 1.0 - f64::from(failed) / (f64::from(runs) + f64::from(passes));
        if p_value <= SIGNIFICANCE / f64::from(looks.max(1)) {
            return Some((passes * RARER).max(NEEDED_MIN));
        }
    }
    None
}

/// `it recurs in 0 of 40, and it failed 9 of 20 before`, and what is lacking for a decision.
impl std::fmt::Display for Recurrence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let now = format!("it recurs in {} of {} runs", self.now.failed, self.now.runs);
        match self.before {
            _ if self.is_same_build => {
                return write!(f, "{now}, but the binary and the settings are those that failed");
            }
            Some(Rate { failed, runs }) => {
                write!(f, "{now}, and it failed {failed} of {runs} runs before")?
            }
            None if self.now.failed > 0 || self.now.runs == 0 => {
                write!(f, "{now}, and its earlier rate is unknown")?
            }
            None => write!(f, "{}, and its earlier rate is unknown", self.bound())?,
        }

        match (self.presence, self.needed) {
            _ if self.has_lookalike => write!(f, ", but another failure may be the same bug"),
            (Presence::Undecided, Some(_)) if !self.lacks_passes() => {
                write!(f, ", but its entries name several bugs, of which a rare one may remain")
            }
            (Presence::Undecided, Some(needed)) => write!(f, "; {needed} decided runs are needed"),
            (Presence::Undecided, None) => write!(f, ", so no number of passes shows a fix"),
            (Presence::Present | Presence::Gone, _) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    fn of(before: Option<Rate>, decided: Rate) -> Recurrence {
        Recurrence::of_sample(before, Sample { decided, ..Sample::default() }, 1)
    }

    #[test]
    fn passes_without_an_earlier_rate_only_bound_it() {
        let found = of(None, Rate { failed: 0, runs: 20 });
        assert!(found.to_string().starts_with("0 of 20 excludes a rate above 14 %"), "{found}");
        assert_eq!(found.on_the_same_build().presence, Presence::Undecided);
    }

    #[test]
    fn the_rule_in_examples() {
        use Presence::{Gone, Present, Undecided};
        let rate = |(failed, runs)| Rate { failed, runs };
        for (before, now, presence) in [
            (Some((9, 20)), (0, 14), Gone),
            (Some((9, 20)), (0, 13), Undecided),
            (Some((9, 20)), (1, 1_000), Present),
            (Some((100, 100)), (0, 5), Undecided),
            (Some((0, 100)), (0, 1_000_000), Undecided),
            (None, (0, 19), Undecided),
            (None, (0, 20), Gone),
        ] {
            let found = of(before.map(rate), rate(now));
            assert_eq!(found.presence, presence, "{found}");
        }
    }

    #[test]
    fn only_a_frequent_lookalike_withholds_the_answer() {
        let gone = of(Some(Rate { failed: 12, runs: 48 }), Rate { failed: 0, runs: 26 });
        assert_eq!([0, 1].map(|it| gone.despite_lookalikes(it)), [gone; 2]);
        assert_eq!(gone.despite_lookalikes(9).presence, Presence::Undecided);
    }

    #[test]
    fn a_remaining_failure_is_rarely_called_gone() {
        let mut draw = Stream::new(1, "recurrence").at(0);
        for (share, runs) in
            [0.03, 0.1, 0.25, 0.5, 0.9, 1.0].into_iter().flat_map(|it| [(it, 3), (it, 40)])
        {
            for (now, wrong_max) in [(share, 0.01), (share / 2.0, 0.08)] {
                let wrong = (0..2_000).map(|_| {
                    let before = Rate::from_iter((0..runs).map(|_| draw.chance(share)));
                    needed(Some(before)).map_or(0.0, |it| f64::powi(1.0 - now, it as i32))
                });
                assert!(wrong.sum::<f64>() / 2_000.0 <= wrong_max, "{share} in {runs}, then {now}");
            }
        }
    }
}
