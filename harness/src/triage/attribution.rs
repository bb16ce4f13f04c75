//! Decides whether a change introduced a failure, from runs of one scenario on both builds.
//!
//! The rule is a sequential probability ratio test (Wald, "Sequential Tests of Statistical
//! Hypotheses", 1945) on the build of each failed run. If the rates are equal, half of the failures
//! are the candidate's; under the alternative, nine of ten are. Its error bounds hold however often
//! the result is inspected.
//!
//! That test ignores passes, so a second one is quicker if the candidate fails nearly every run. It
//! compares two fixed rates with their mean, which is valid for every common rate (Turner, Ly and
//! Grünwald, "Generic E-Variables for Exact Sequential k-Sample Tests that allow for Optional Stopping").

use serde::{Deserialize, Serialize};

use super::pair::{Pair, Symptom};
use super::statistics::Rate;

/// The factors by which successive trials stretch the scenario's times. Shrinking against a base
/// finds the timing at which a changed timeout matters, and another pace lets the base fail too.
/// The extremes precede the earliest accusation.
pub const PACES: [f64; 8] = [1.0, 1.05, 0.9, 3.0, 0.33, 1.5, 0.67, 1.2];

/// The candidate's share of the failures under the alternative.
const SHARE: f64 = 0.9;
/// The rates of the candidate and of the base under the alternative of the second test.
const BLATANT: [f64; 2] = [0.85, 0.02];
/// The likelihood ratios with which each test blames the candidate. The n-th suspicion of a soak needs
/// n² times as much, which bounds any false accusation by π² / 6 × (1/190 + 1/400) = 1.3 %.
const TO_BLAME: f64 = 190.0;
const TO_BLAME_BLATANT: f64 = 400.0;
/// The inverse ratio that shows similar rates.
const TO_EXCUSE: f64 = 20.0;
/// The factor by which they rise while more runs are cheap.
const MARGIN: f64 = 300.0;
/// Rates are not similar if the candidate's is twice the base's, or significantly above this multiple.
const NEGLIGIBLE_RISE: f64 = 1.25;
const SIGNIFICANCE: f64 = 0.05;
/// A base that fails this often can pass a seed only by luck.
const CERTAIN: f64 = 0.85;

/// Ordered by severity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Attribution {
    InBase,
    #[default]
    Undecided,
    Introduced,
}

impl std::fmt::Display for Attribution {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Attribution::InBase => "already in the base",
            Attribution::Undecided => "undecided",
            Attribution::Introduced => "introduced",
        })
    }
}

/// The failure rates of the two builds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rates {
    pub candidate: Rate,
    pub base: Rate,
}

/// The trials of one scenario. Each runs a fresh seed on both builds.
#[derive(Clone, Debug, Default)]
pub struct Trials {
    /// The trials in which both runs were conclusive, by pace.
    by_pace: [Rates; PACES.len()],
    /// The runs whose counterpart was not. Their failures count only against a decision.
    unpaired: Rates,
    /// The trials in which both builds failed.
    both: u32,
    /// Whether only the candidate failed under the scenario's own seed.
    was_one_sided: bool,
}

/// How much evidence a decision needs.
#[derive(Clone, Copy, Debug)]
pub struct Standard {
    /// The number of this suspicion within its soak, from 1.
    pub ordinal: u32,
    /// Whether more trials cost little.
    pub is_cheap: bool,
    /// Whether a failure of the base in this scenario stands for the suspected finding. In a large
    /// scenario, a frequent open bug with the same signature makes any two rates similar.
    pub is_specific: bool,
}

/// Why trials decide nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Open {
    #[error("too few runs have failed to compare the rates")]
    FewFailures,
    #[error("the candidate fails more often, but not enough to rule out an open bug")]
    SlightRise,
    #[error("the rates are similar, but where the builds disagree, it is the candidate that fails")]
    OneSided,
    #[error("the difference depends on the timing of the steps, as after a changed timeout")]
    Timing,
    #[error(
        "both builds fail at similar rates, but the base rarely or never has this very finding"
    )]
    Unspecific,
}

/// The logarithm of the likelihood ratio, given the failures of each build.
fn evidence(candidate: u32, base: u32) -> f64 {
    f64::from(candidate) * (2.0 * SHARE).ln() + f64::from(base) * (2.0 * (1.0 - SHARE)).ln()
}

/// The same for the second test.
fn blatant_evidence(candidate: Rate, base: Rate) -> f64 {
    let mean = f64::midpoint(BLATANT[0], BLATANT[1]);
    let of = |Rate { failed, runs }, rate: f64| {
        f64::from(failed) * (rate / mean).ln()
            + f64::from(runs - failed) * ((1.0 - rate) / (1.0 - mean)).ln()
    };
    of(candidate, BLATANT[0]) + of(base, BLATANT[1])
}

impl Trials {
    pub fn after(was_one_sided: bool) -> Trials {
        Trials { was_one_sided, ..Trials::default() }
    }

    /// Adds whether each run of the trial with this number failed; `None` if it was inconclusive.
    pub fn add(&mut self, number: usize, candidate: Option<bool>, base: Option<bool>) {
        let rates = match candidate.and(base) {
            Some(_) => &mut self.by_pace[number % PACES.len()],
            None => &mut self.unpaired,
        };
        candidate.into_iter().for_each(|it| rates.candidate.add(it));
        base.into_iter().for_each(|it| rates.base.add(it));
        self.both += u32::from(candidate.zip(base) == Some((true, true)));
    }

    /// Adds whether each run of a trial has the very finding that the base lacked in the `first` pair.
    pub fn add_finding(&mut self, number: usize, first: &Pair, symptom: &Symptom, trial: &Pair) {
        let has = |side| Some(first.is_closed_by(symptom, side));
        self.add(number, has(&trial.candidate), has(&trial.base));
    }

    pub fn rates(&self) -> Rates {
        self.by_pace.iter().fold(Rates::default(), |sum, it| Rates {
            candidate: sum.candidate.and(it.candidate),
            base: sum.base.and(it.base),
        })
    }

    pub fn leans_to_blame(&self) -> bool {
        let Rates { candidate, base } = self.rates();
        evidence(candidate.failed, base.failed) > 0.0
    }

    /// Whether the builds disagree in both directions, as they do after a change that only moves the
    /// schedule. A second bug beside a frequent one hardly raises the rate, but never spares the candidate.
    fn is_symmetric(&self) -> bool {
        let Rates { candidate, base } = self.rates();
        let own_seed = u32::from(self.was_one_sided && base.share() < CERTAIN);
        own_seed + candidate.failed - self.both <= 2 * (base.failed - self.both)
    }

    /// [`Attribution::Introduced`] or [`Attribution::InBase`].
    pub fn decide(&self, standard: Standard) -> Result<Attribution, Open> {
        let Rates { candidate, base } = self.rates();
        let margin = if standard.is_cheap { MARGIN } else { 1.0 };

        let factor = margin * f64::from(standard.ordinal).powi(2);
        let unpaired = self.unpaired.base.failed;
        let against = base.and(Rate { failed: unpaired, runs: unpaired });
        let is_significant = evidence(candidate.failed, against.failed) >= (TO_BLAME * factor).ln()
            || blatant_evidence(candidate, against) >= (TO_BLAME_BLATANT * factor).ln();
        if is_significant {
            let is_matched = |it: &Rates| it.base.share() * NEGLIGIBLE_RISE >= candidate.share();
            let is_narrow = self.by_pace.iter().filter(|it| it.candidate.failed > 0).count() < 2;
            return match is_narrow || self.by_pace.iter().any(is_matched) {
                true => Err(Open::Timing),
                false => Ok(Attribution::Introduced),
            };
        }

        let failed = candidate.failed + self.unpaired.candidate.failed;
        let has_risen = candidate.share() > NEGLIGIBLE_RISE * base.share()
            && candidate.chance_above(base) < SIGNIFICANCE;
        let is_similar = evidence(failed, base.failed) <= -(TO_EXCUSE * margin).ln()
            && (1..2 * base.failed).contains(&failed);
        match is_similar {
            _ if has_risen && base.failed > 0 => Err(Open::SlightRise),
            true if !self.is_symmetric() => Err(Open::OneSided),
            true if standard.is_specific => Ok(Attribution::InBase),
            true => Err(Open::Unspecific),
            false => Err(Open::FewFailures),
        }
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::Attribution::{InBase, Introduced};
    use super::*;

    const FIRST: Standard = Standard { ordinal: 1, is_cheap: false, is_specific: true };

    /// The first decision within 100 trials and their number, given the results at each pace.
    fn decision(
        standard: Standard,
        mut trial: impl FnMut(f64) -> [Option<bool>; 2],
    ) -> Result<(Attribution, usize), Open> {
        let mut trials = Trials::default();
        let decided = (0..100).find_map(|number| {
            let [candidate, base] = trial(PACES[number % PACES.len()]);
            trials.add(number, candidate, base);
            Some((trials.decide(standard).ok()?, number + 1))
        });
        decided.ok_or_else(|| trials.decide(standard).unwrap_err())
    }

    #[test]
    fn a_decision_needs_failures_and_conclusive_runs_of_the_other_build() {
        let (fails, passes) = (Some(true), Some(false));
        for (standard, results, expected) in [
            (FIRST, [fails, passes], Ok((Introduced, 5))),
            (Standard { ordinal: 10, ..FIRST }, [fails, passes], Ok((Introduced, 9))),
            (FIRST, [fails, fails], Ok((InBase, 3))),
            (Standard { is_cheap: true, ..FIRST }, [fails, fails], Ok((InBase, 9))),
            (Standard { is_specific: false, ..FIRST }, [fails, fails], Err(Open::Unspecific)),
            (FIRST, [passes, passes], Err(Open::FewFailures)),
            (FIRST, [fails, None], Err(Open::FewFailures)),
            (FIRST, [None, fails], Err(Open::FewFailures)),
        ] {
            assert_eq!(decision(standard, |_| results), expected, "{results:?}");
        }
    }

    #[test]
    fn a_second_bug_beside_a_frequent_one_is_not_excused() {
        let mut trials = Trials::after(true);
        for number in 0..40 {
            let has_open_bug = number % 2 == 1;
            trials.add(number, Some(has_open_bug || number == 20), Some(has_open_bug));
            assert!(trials.decide(FIRST).is_err(), "{number}");
        }
    }

    #[test]
    fn a_timeout_that_moved_is_not_blamed() {
        assert_eq!(decision(FIRST, |pace| [pace > 0.8, pace > 2.0].map(Some)), Err(Open::Timing));
        assert_eq!(decision(FIRST, |pace| [pace > 2.0, false].map(Some)), Err(Open::Timing));
    }

    #[test]
    fn wrong_decisions_stay_within_their_bounds() {
        let mut draw = Stream::new(1, "attribution").at(0);
        let mut per_mille = |rates: [f64; 2], wanted| {
            let all =
                (0..1_000).map(|_| decision(FIRST, |_| rates.map(|it| Some(draw.chance(it)))));
            all.flatten().filter(|(found, _)| *found == wanted).count()
        };

        for rate in [0.1, 0.45, 0.9] {
            assert!(per_mille([rate, rate], Introduced) <= 7, "{rate}");
            assert!(per_mille([rate, rate], InBase) >= 850, "{rate}");
            assert!(per_mille([rate, rate / 9.0], InBase) <= 50, "{rate}");
            assert_eq!(per_mille([rate, 0.0], InBase), 0, "{rate}");
        }
        assert_eq!(per_mille([0.3, 0.0], Introduced), 1_000);
    }
}
