//! The one rule for "this failure is gone", which regression tests, soaks and
//! `replay --variants` share.
//!
//! Any change to a binary moves the schedule, so a failing seed may pass although the bug remains.
//! One recurrence shows that the failure is present. It is gone only after so many passes that
//! chance hardly explains them, given how often it occurred before.

use cluster::host::release::SCHEDULE;
use results::script::FailureEvidence;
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

/// The rate of a failure on the faulty build, and the version of the schedule that the runs followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Measurement {
    pub rate: Rate,
    /// `None` if it was not recorded.
    pub schedule: Option<u32>,
}

impl Measurement {
    /// A rate that this version of whitewater has measured.
    pub fn current(rate: Rate) -> Measurement {
        Measurement { rate, schedule: Some(SCHEDULE) }
    }

    pub fn stored(evidence: &FailureEvidence) -> Measurement {
        let rate = Rate { failed: evidence.failed, runs: evidence.runs };
        Measurement { rate, schedule: evidence.schedule }
    }

    /// Under another schedule, the same steps may mean something else, so the rate is unknown.
    pub fn known_rate(self) -> Option<Rate> {
        (self.schedule == Some(SCHEDULE)).then_some(self.rate)
    }
}

/// The versions of the schedule of an earlier rate and of the current runs, if they differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Schedules {
    pub before: Option<u32>,
    pub now: u32,
}

/// Whether a failure recurs on the current build, and the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Recurrence {
    pub presence: Presence,
    /// Its rate on the faulty build, if that was measured.
    pub before: Option<Rate>,
    /// Present if `before` was measured under another schedule, and so counts as unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedules: Option<Schedules>,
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
    pub fn of_sample(before: Option<Measurement>, sample: Sample, looks: u32) -> Recurrence {
        let (now, needed) = (sample.decided, needed_at(before, looks));
        let presence = if now.failed > 0 {
            Presence::Present
        } else if needed.is_some_and(|needed| now.runs >= needed) {
            Presence::Gone
        } else {
            Presence::Undecided
        };

        let outdated = before.filter(|it| it.known_rate().is_none());
        Recurrence {
            presence,
            before: before.map(|it| it.rate),
            schedules: outdated.map(|it| Schedules { before: it.schedule, now: SCHEDULE }),
            now,
            needed,
            has_lookalike: false,
            is_same_build: false,
        }
        .despite_lookalikes(sample.lookalikes.saturating_add(sample.suspects))
    }

    /// The earlier rate, unless it is of another schedule.
    pub fn known_rate(self) -> Option<Rate> {
        self.before.filter(|_| self.schedules.is_none())
    }

    /// On the binary and the settings that failed, passes only show that the failure is rare.
    #[must_use]
    pub fn on_the_same_build(self) -> Recurrence {
        Recurrence { is_same_build: true, ..self.never_gone() }
    }

    /// The conclusion from runs whose passes prove nothing.
    #[must_use]
    pub fn never_gone(self) -> Recurrence {
        let presence = if self.now.failed > 0 { Presence::Present } else { Presence::Undecided };
        Recurrence { presence, needed: None, ..self }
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
        if share > self.known_rate().map_or(0.0, |rate| rate.share()) {
            return Recurrence { presence: Presence::Undecided, has_lookalike: true, ..self };
        }
        self
    }
}

/// The number of passes after which a failure of this rate is gone.
///
/// It rests on Fisher's exact test, one-sided, which allows for the size of the earlier sample: the
/// p-value is the probability that all failures fall among the earlier runs, if the rate is the same.
pub fn needed(before: Option<Measurement>) -> Option<u32> {
    needed_at(before, 1)
}

/// A rate of another schedule counts as unknown. It can still ask for more passes, so that an upgrade
/// of whitewater never ends a rare failure sooner.
fn needed_at(before: Option<Measurement>, looks: u32) -> Option<u32> {
    let Some(before) = before else { return Some(NEEDED_WITHOUT_RATE) };
    let needed = needed_for(before.rate, looks)?;
    Some(if before.known_rate().is_some() { needed } else { needed.max(NEEDED_WITHOUT_RATE) })
}

/// The k-th look divides the significance by k. Doubling the passes squares it, so the errors of all
/// looks add up to less than twice that of the first.
fn needed_for(Rate { failed, runs }: Rate, looks: u32) -> Option<u32> {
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
        match self.known_rate() {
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

        if let (Some(Rate { failed, runs }), Some(Schedules { before, now })) =
            (self.before, self.schedules)
        {
            let before =
                before.map_or("an unrecorded schedule".to_owned(), |it| format!("schedule {it}"));
            write!(
                f,
                " (it failed {failed} of {runs} runs under {before}, and this is schedule {now})"
            )?;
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
        Recurrence::of_sample(
            before.map(Measurement::current),
            Sample { decided, ..Sample::default() },
            1,
        )
    }

    #[test]
    fn passes_without_an_earlier_rate_only_bound_it() {
        let found = of(None, Rate { failed: 0, runs: 20 });
        assert!(found.to_string().starts_with("0 of 20 excludes a rate above 14 %"), "{found}");
        assert_eq!(found.on_the_same_build().presence, Presence::Undecided);
    }

    #[test]
    fn a_rate_of_another_schedule_is_unknown_and_never_lowers_the_passes() {
        let after = |passes, (failed, runs), schedule| {
            let before = Measurement { rate: Rate { failed, runs }, schedule };
            let decided = Rate { failed: 0, runs: passes };
            Recurrence::of_sample(Some(before), Sample { decided, ..Sample::default() }, 1)
        };
        assert_eq!(after(6, (12, 12), Some(SCHEDULE)).presence, Presence::Gone);
        assert_eq!(after(19, (12, 12), None).presence, Presence::Undecided);
        assert_eq!(after(20, (3, 128), Some(4)).needed, Some(436));

        let gone = after(20, (12, 12), Some(4));
        assert_eq!((gone.presence, gone.known_rate()), (Presence::Gone, None));
        assert_eq!(gone.before, Some(Rate { failed: 12, runs: 12 }));
        let both = format!("under schedule 4, and this is schedule {SCHEDULE}");
        assert!(gone.to_string().contains(&both), "{gone}");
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
                    needed(Some(Measurement::current(before)))
                        .map_or(0.0, |it| f64::powi(1.0 - now, it as i32))
                });
                assert!(wrong.sum::<f64>() / 2_000.0 <= wrong_max, "{share} in {runs}, then {now}");
            }
        }
    }
}
