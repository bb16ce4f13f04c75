//! Decides whether a change introduced a failure, from runs of one scenario on both builds.
//!
//! A seed that fails only with the change proves little: any change of timing gives another
//! execution, which may hit an old bug. So the scenario runs with fresh seeds on both builds, until
//! the change fails significantly more often, or the base shows the same bug about as often.
//!
//! Only blame needs statistics. Its rule is a sequential probability ratio test (Wald, "Sequential Tests of Statistical
//! Hypotheses", 1945) on the build of each failed run. If the rates are equal, half of the failures
//! are the candidate's; under the alternative, nine of ten are. Its error bounds hold however often
//! the result is inspected.
//!
//! That test ignores passes, so a second one is quicker if the candidate fails nearly every run. It
//! compares two fixed rates with their mean, which is valid for every common rate (Turner, Ly and
//! Grünwald, "Generic E-Variables for Exact Sequential k-Sample Tests that allow for Optional Stopping").

use serde::{Deserialize, Serialize};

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
/// The factor by which they rise while more runs are cheap.
const MARGIN: f64 = 300.0;
/// The base fails comparably if it has this share of the candidate's failures, and at least so many.
const COMPARABLE: f64 = 0.8;
const FAILURES_MIN: u32 = 3;
/// A base that fails this often can pass a seed only by luck.
const CERTAIN: f64 = 0.85;

/// The trials after which a difference that depends on the pace is left for good.
const TIMING_TRIALS: u32 = 64;

/// What the evidence says about a failure, by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    InBase,
    /// The base lacked it once, and nothing else points to the change.
    Doubt,
    /// The base had no fair chance to show it.
    Uncompared,
    /// A probable regression: the evidence points to the change, but does not prove it.
    Lead,
    Introduced,
}

impl std::fmt::Display for Standing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Standing::InBase => "already in the base",
            Standing::Doubt => "unconfirmed",
            Standing::Uncompared => "not compared",
            Standing::Lead => "probable regression",
            Standing::Introduced => "introduced",
        })
    }
}

/// A standing as its default exit code tells it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Attribution {
    InBase,
    #[default]
    Undecided,
    Introduced,
}

impl From<Standing> for Attribution {
    fn from(standing: Standing) -> Attribution {
        match standing {
            Standing::InBase => Attribution::InBase,
            Standing::Doubt | Standing::Uncompared | Standing::Lead => Attribution::Undecided,
            Standing::Introduced => Attribution::Introduced,
        }
    }
}

/// The failures of two builds that had equal chances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Score {
    pub candidate: u32,
    pub base: u32,
}

impl Score {
    /// Three to none, six to one, nine to two, and in the long run two to one.
    pub fn is_lead(self) -> bool {
        let base = u64::from(self.base);
        u64::from(self.candidate) >= (3 * base + 3).min(2 * base + 6)
    }

    fn is_comparable(self) -> bool {
        f64::from(self.base) >= COMPARABLE * f64::from(self.candidate)
    }

    /// The logarithm of the likelihood ratio for blame.
    pub fn evidence(self) -> f64 {
        f64::from(self.candidate) * (2.0 * SHARE).ln()
            + f64::from(self.base) * (2.0 * (1.0 - SHARE)).ln()
    }

    #[must_use]
    pub fn and(self, other: Score) -> Score {
        Score {
            candidate: self.candidate.saturating_add(other.candidate),
            base: self.base.saturating_add(other.base),
        }
    }
}

/// The failure rates of the two builds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rates {
    pub candidate: Rate,
    pub base: Rate,
}

/// What a failure of the base in a scenario says about the suspected finding. In a large scenario, a
/// frequent open bug with the same signature makes any two builds fail alike.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Focus {
    #[default]
    None,
    /// The base must show the finding itself.
    Finding,
    /// Shrinking has finished, so the signature suffices.
    Minimal,
    /// Both builds have the finding itself in a part of the scenario. The rest may still widen it.
    SharedPart,
}

/// The trials of one scenario. Each runs a fresh seed on both builds.
#[derive(Clone, Debug, Default)]
pub struct Trials {
    pub count: u32,
    /// The runs with the suspected finding itself. All else counts its signature.
    pub exact: Score,
    focus: Focus,
    /// The trials in which both runs were conclusive, by pace.
    by_pace: [Rates; PACES.len()],
    /// The runs whose counterpart was not. Their failures never support blame.
    unpaired: Rates,
    /// Whether the base has failed a trial that the candidate passed.
    has_base_failed_alone: bool,
}

/// How much evidence a decision needs.
#[derive(Clone, Copy, Debug)]
pub struct Standard {
    /// The number of this suspicion within its soak, from 1.
    pub ordinal: u32,
    /// Whether more trials cost little.
    pub is_cheap: bool,
}

/// Why trials decide nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Open {
    #[error("no time was left to examine it")]
    Unexamined,
    #[error("it did not recur")]
    NoRecurrence,
    #[error("the reruns are too few to prove that the change is to blame, and do not clear it")]
    FewFailures,
    #[error("the base fails comparably, but perhaps from another bug with this signature")]
    Unspecific,
    #[error("the base has it in a part of the run, but the change may have widened it")]
    SharedPart,
    #[error("the difference depends on the timing of the steps, as after a changed timeout")]
    Timing,
    #[error("the base shows nothing")]
    NoBase,
}

/// [`Score::evidence`] for the second test.
fn blatant_evidence(candidate: Rate, base: Rate) -> f64 {
    let mean = f64::midpoint(BLATANT[0], BLATANT[1]);
    let of = |Rate { failed, runs }, rate: f64| {
        f64::from(failed) * (rate / mean).ln()
            + f64::from(runs - failed) * ((1.0 - rate) / (1.0 - mean)).ln()
    };
    of(candidate, BLATANT[0]) + of(base, BLATANT[1])
}

impl Trials {
    pub fn new(focus: Focus) -> Trials {
        Trials { focus, ..Trials::default() }
    }

    /// Adds whether each run of the trial with this number failed; `None` if it was inconclusive.
    pub fn add(&mut self, number: usize, candidate: Option<bool>, base: Option<bool>) {
        let rates = match candidate.and(base) {
            Some(_) => &mut self.by_pace[number % PACES.len()],
            None => &mut self.unpaired,
        };
        if let Some(has_failed) = candidate {
            rates.candidate.add(has_failed);
        }
        if let Some(has_failed) = base {
            rates.base.add(has_failed);
        }

        self.has_base_failed_alone |= candidate.zip(base) == Some((false, true));
        self.count += 1;
    }

    pub fn rates(&self) -> Rates {
        self.by_pace.iter().fold(Rates::default(), |sum, it| Rates {
            candidate: sum.candidate.and(it.candidate),
            base: sum.base.and(it.base),
        })
    }

    pub fn score(&self) -> Score {
        let of = |it: Rates| Score { candidate: it.candidate.failed, base: it.base.failed };
        of(self.rates()).and(of(self.unpaired))
    }

    /// [`Attribution::Introduced`] or [`Attribution::InBase`].
    pub fn decide(&self, standard: Standard) -> Result<Attribution, Open> {
        if self.is_significant(standard) {
            // A changed timeout can move an old bug into the window of one scenario.
            if self.depends_on_pace() {
                return Err(Open::Timing);
            }
            return Ok(Attribution::Introduced);
        }

        // The change is cleared only by positive evidence, for which the base must have run.
        let (score, base) = (self.score(), self.rates().base);
        if base.runs + self.unpaired.base.runs == 0 && self.unpaired.candidate.runs >= FAILURES_MIN
        {
            return Err(Open::NoBase);
        }

        let enough = if standard.is_cheap { 3 * FAILURES_MIN } else { FAILURES_MIN };
        if self.focus == Focus::SharedPart {
            // Passes on both builds show less than failures on both.
            let enough = if score.base == 0 { 2 * enough } else { enough };
            let is_no_wider =
                base.runs >= enough && score.is_comparable() && self.exact.is_comparable();
            return if is_no_wider { Ok(Attribution::InBase) } else { Err(Open::SharedPart) };
        }
        if score.candidate == 0 {
            return Err(if self.count == 0 { Open::Unexamined } else { Open::NoRecurrence });
        }
        if score.base < enough || !score.is_comparable() {
            return Err(Open::FewFailures);
        }

        // A second bug beside a frequent one hardly raises the rate. But unlike a moved schedule, it
        // never spares the candidate.
        let was_chance = self.has_base_failed_alone || base.share() >= CERTAIN;
        let is_same_bug = match self.focus {
            Focus::Minimal => self.exact.evidence() <= 0.0,
            Focus::Finding => self.exact.base > 1 && self.exact.is_comparable(),
            Focus::None | Focus::SharedPart => false,
        };
        if was_chance && is_same_bug { Ok(Attribution::InBase) } else { Err(Open::Unspecific) }
    }

    /// Whether to run another trial now. A doubt is left after `patience` passes of the candidate.
    pub fn goes_on(&self, standard: Standard, patience: u32) -> bool {
        let score = self.score();
        match self.decide(standard) {
            Ok(_) => false,
            Err(Open::Timing) => self.count < TIMING_TRIALS,
            Err(Open::NoBase | Open::Unspecific) => self.count < patience / 2,
            Err(_) if score.is_lead() => true,
            Err(_) => self.count - score.candidate < patience && self.count < 2 * patience,
        }
    }

    fn is_significant(&self, standard: Standard) -> bool {
        let margin = if standard.is_cheap { MARGIN } else { 1.0 };
        let factor = margin * f64::from(standard.ordinal).powi(2);

        let (Rates { candidate, base }, unpaired) = (self.rates(), self.unpaired.base.failed);
        let base = base.and(Rate { failed: unpaired, runs: unpaired });
        let score = Score { candidate: candidate.failed, base: base.failed };
        score.evidence() >= (TO_BLAME * factor).ln()
            || blatant_evidence(candidate, base) >= (TO_BLAME_BLATANT * factor).ln()
    }

    /// Whether the candidate fails at only one pace, or the base fails comparably at some pace.
    fn depends_on_pace(&self) -> bool {
        let comparable = COMPARABLE * self.rates().candidate.share();
        self.by_pace.iter().filter(|it| it.candidate.failed > 0).count() < 2
            || self.by_pace.iter().any(|it| it.base.share() >= comparable)
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::Attribution::{InBase, Introduced};
    use super::*;

    const FIRST: Standard = Standard { ordinal: 1, is_cheap: false };

    /// The decision when the trials are left, and their number, given the results at each pace.
    fn visit(
        standard: Standard,
        focus: Focus,
        patience: u32,
        mut trial: impl FnMut(f64) -> [Option<bool>; 2],
    ) -> (Result<Attribution, Open>, u32) {
        let mut trials = Trials::new(focus);
        while trials.goes_on(standard, patience) && trials.count < 2_000 {
            let number = trials.count as usize;
            let [candidate, base] = trial(PACES[number % PACES.len()]);
            trials.add(number, candidate, base);
        }
        (trials.decide(standard), trials.count)
    }

    #[test]
    fn a_suspicion_is_left_as_soon_as_it_is_blamed_matched_or_absent() {
        use Focus::{Finding, Minimal, SharedPart};
        let (fails, passes) = (Some(true), Some(false));
        for (standard, focus, results, expected) in [
            (FIRST, Minimal, [fails, passes], (Ok(Introduced), 5)),
            (Standard { ordinal: 10, ..FIRST }, Minimal, [fails, passes], (Ok(Introduced), 9)),
            (FIRST, Minimal, [fails, fails], (Ok(InBase), 3)),
            (Standard { is_cheap: true, ..FIRST }, Minimal, [fails, fails], (Ok(InBase), 9)),
            (FIRST, Finding, [fails, fails], (Err(Open::Unspecific), 3)),
            (FIRST, Minimal, [passes, passes], (Err(Open::NoRecurrence), 6)),
            (FIRST, Minimal, [passes, fails], (Err(Open::NoRecurrence), 6)),
            (FIRST, Minimal, [fails, None], (Err(Open::NoBase), 3)),
            (FIRST, SharedPart, [passes, passes], (Ok(InBase), 6)),
            (FIRST, SharedPart, [fails, passes], (Ok(Introduced), 5)),
        ] {
            assert_eq!(visit(standard, focus, 6, |_| results), expected, "{focus:?} {results:?}");
        }
    }

    #[test]
    fn a_lead_outlasts_any_number_of_passes() {
        let mut failures = (0..).map(|number| number < 3 || number % 21 == 0);
        let (decision, count) = visit(FIRST, Focus::None, 6, |_| [failures.next(), Some(false)]);
        assert_eq!((decision, count), (Ok(Introduced), 127));
    }

    #[test]
    fn a_second_bug_beside_a_frequent_one_is_not_excused() {
        let mut trials = Trials::new(Focus::Minimal);
        for number in 0..40 {
            let has_open_bug = number % 2 == 1;
            trials.add(number, Some(has_open_bug || number == 20), Some(has_open_bug));
            assert!(trials.decide(FIRST).is_err(), "{number}");
        }
    }

    #[test]
    fn a_timeout_that_moved_is_not_blamed() {
        for (candidate, base) in [(0.8, 2.0), (2.0, 9.0)] {
            let trial = |pace| [pace > candidate, pace > base].map(Some);
            assert_eq!(visit(FIRST, Focus::Minimal, 96, trial).0, Err(Open::Timing));
        }
    }

    #[test]
    fn wrong_decisions_stay_within_their_bounds() {
        let mut draw = Stream::new(1, "attribution").at(0);
        let mut per_mille = |rates: [f64; 2], wanted| {
            let mut trial = |_| rates.map(|it| Some(draw.chance(it)));
            (0..1_000)
                .filter(|_| visit(FIRST, Focus::Minimal, 96, &mut trial).0 == Ok(wanted))
                .count()
        };
        for rate in [0.1, 0.45, 0.9] {
            assert!(per_mille([rate, rate], Introduced) <= 7, "{rate}");
            assert!(per_mille([rate, rate], InBase) >= 800, "{rate}");
            assert!(per_mille([rate, rate / 9.0], InBase) <= 25, "{rate}");
            assert_eq!(per_mille([rate, 0.0], InBase), 0, "{rate}");
        }
        assert_eq!(per_mille([0.3, 0.0], Introduced), 1_000);
    }
}
