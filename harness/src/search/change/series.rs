//! Runs one scenario on both builds, under fresh seeds and at several paces.

use std::time::{Duration, Instant};

use results::Settings;
use workloads::random::Stream;

use super::pairs::{Builds, Compared};
use crate::search::executor;
use crate::search::roles::Casting;
use crate::search::shrink::stretched;
use crate::triage::attribution::{Attribution, Open, PACES, Rates, Standard, Trials};
use crate::triage::pair::{Gap, Instance, Pair};

/// Trials count as cheap until they have taken this long.
const CHEAP: Duration = Duration::from_secs(10);
const TRIALS_MAX: usize = 2_000;
/// The limit for a scenario that fails often enough, but whose rates decide nothing.
const AMBIGUOUS_MAX: usize = 16 * PACES.len();
/// The trials of [`Series::shows_rise`], and their number while they are cheap.
const SCREENING: std::ops::Range<usize> = 3..PACES.len();
/// The runs in which the base must show the finding that it lacked. One may be a coincidence.
const CLOSING_MIN: u32 = 2;
/// Bounds the part of a run outside its script that a slower pace stretches too.
const UNSCRIPTED_MAX: Duration = Duration::from_secs(10);
/// The most extreme pace before a change is blamed, and the length to which it may stretch a run.
const FAR_PACE: f64 = 30.0;
const FAR_TIME: Duration = Duration::from_secs(60);
/// The runs at such a pace, of which the base must fail all.
const FAR_TRIALS: usize = 3;

pub struct Series<'a> {
    pub builds: Builds<'a>,
    pub workers: usize,
    /// Later trials run only while the candidate is ahead.
    pub until: Instant,
    /// The suspected finding of the original run.
    pub finding: &'a Instance,
    /// A pair of runs, and its scenario or a script of it.
    pub compared: &'a Compared,
    pub scenario: &'a Settings,
}

pub struct Measured {
    /// The error says why it is undecided.
    pub decision: Result<Attribution, String>,
    pub rates: Rates,
    /// A trial at the scenario's own pace in which only the candidate failed.
    pub example: Option<Compared>,
}

impl Series<'_> {
    /// Runs trials until they decide. With `may_close`, the standard becomes specific once the base
    /// shows the finding that it lacked.
    pub fn measure(&self, mut standard: Standard, may_close: bool) -> Measured {
        let (began, symptom, first) = (Instant::now(), &self.finding.symptom, &self.compared.pair);
        let threshold = first.threshold(symptom);
        let mut doubts =
            Vec::from_iter(first.base.fails(symptom, threshold, &first.candidate).err());
        let (mut trials, mut example) =
            (Trials::after(first.gap(symptom) >= Some(Gap::Fewer)), None);
        let is_late = || Instant::now() >= self.until || (self.builds.candidate.should_stop)();
        // These count the finding itself, and not its signature.
        let (mut exact, was_specific) = (Trials::default(), standard.is_specific);

        self.each(|number, compared| {
            if let Some(compared) = compared {
                let Pair { candidate, base } = &compared.pair;
                let own = candidate.fails(symptom, threshold, base);
                let its = base.fails(symptom, threshold, candidate);
                tracing::debug!(%symptom.signature, number, ?own, ?its);
                trials.add(number, own.ok(), its.clone().ok());
                doubts.extend(its.err());

                exact.add_finding(number, first, symptom, &compared.pair);
                let is_closed = may_close && exact.rates().base.failed >= CLOSING_MIN;
                standard.is_specific = (was_specific || is_closed) && !exact.leans_to_blame();

                let is_example =
                    number % PACES.len() == 0 && compared.pair.gap(symptom) >= Some(Gap::Fewer);
                example = example.take().or(is_example.then_some(compared));
            }

            standard.is_cheap = began.elapsed() < CHEAP;
            match trials.decide(standard) {
                Ok(_) => false,
                Err(_) if is_late() && !trials.leans_to_blame() => false,
                Err(Open::Unspecific) if !may_close => false,
                Err(Open::FewFailures) => trials.rates().base.runs > 0 || number + 1 < PACES.len(),
                Err(Open::Unspecific) => number < AMBIGUOUS_MAX / 4,
                Err(Open::Timing) => number < AMBIGUOUS_MAX / 2,
                Err(_) => number < AMBIGUOUS_MAX,
            }
        });

        let rates = trials.rates();
        let doubt =
            |open: Open| match doubts.first().filter(|_| doubts.len() > rates.base.runs as usize) {
                Some(why) => format!("the base shows nothing, because {why}"),
                None if is_late() => {
                    format!("the time ran out, and {open}")
                }
                None => open.to_string(),
            };
        let mut decision = trials.decide(Standard { is_cheap: false, ..standard });
        if decision == Ok(Attribution::Introduced) && self.base_fails_at_a_far_pace() {
            decision = Err(Open::Timing);
        }
        Measured { decision: decision.map_err(doubt), rates, example }
    }

    /// Whether the base reliably has the finding far outside [`PACES`], as after a large change of a
    /// timeout. Only a script keeps its operations at such a pace.
    fn base_fails_at_a_far_pace(&self) -> bool {
        if self.scenario.op.is_empty() || !self.scenario.episodes().is_empty() {
            return false;
        }

        let (tied, first) = (self.tied(), &self.compared.pair);
        let length = tied.time_limit.0 + self.unscripted(&tied);
        let slowest = FAR_TIME.div_duration_f64(length).clamp(1.0, FAR_PACE);
        [slowest, FAR_PACE.recip()].into_iter().any(|pace| {
            (0..FAR_TRIALS).all(|number| {
                let trial = self.builds.run(&self.variation(&tied, number, pace));
                trial.is_some_and(|it| first.is_closed_by(&self.finding.symptom, &it.pair.base))
            })
        })
    }

    /// Whether the finding itself keeps recurring on the candidate alone, or no time is left to tell.
    pub fn shows_rise(&self, standard: Standard) -> bool {
        let (began, symptom, first) = (Instant::now(), &self.finding.symptom, &self.compared.pair);
        let (mut trials, mut pairs) = (Trials::default(), Vec::new());
        self.each(|number, compared| {
            if let Some(compared) = compared {
                trials.add_finding(number, first, symptom, &compared.pair);
                pairs.push(compared.pair.clone());
            }
            match trials.leans_to_blame() {
                true => {
                    trials.decide(standard) != Ok(Attribution::Introduced) && number < AMBIGUOUS_MAX
                }
                false => {
                    number + 1
                        < if began.elapsed() < CHEAP { SCREENING.end } else { SCREENING.start }
                }
            }
        });

        self.compared.trials.get_or_init(|| pairs);
        trials.leans_to_blame() || trials.rates().candidate.runs == 0
    }

    /// Passes each trial and its number to `observe`, until that returns false or the time is over.
    fn each(&self, mut observe: impl FnMut(usize, Option<Compared>) -> bool) {
        let tied = self.tied();

        // A trial that ends after the decision must not overturn it.
        let (should_stop, mut goes_on) = (self.builds.candidate.should_stop, true);
        let numbers = (0..TRIALS_MAX).take_while(|_| !should_stop());
        let trial = |number: usize| {
            (number, self.builds.run(&self.variation(&tied, number, PACES[number % PACES.len()])))
        };
        executor::for_each(numbers, self.workers, trial, |(number, compared)| {
            goes_on = goes_on && !should_stop() && observe(number, compared);
            goes_on
        });
    }

    /// The scenario, with its steps tied to roles.
    fn tied(&self) -> Settings {
        let scenario = self.scenario.clone();
        match Casting::of(&self.compared.run) {
            Ok(casting) => casting.tie_all(scenario),
            Err(_) => scenario,
        }
    }

    fn unscripted(&self, scenario: &Settings) -> Duration {
        let whole = Duration::from_nanos(self.compared.manifest.times.end.unwrap_or(0));
        whole.saturating_sub(scenario.time_limit.0).min(UNSCRIPTED_MAX)
    }

    fn variation(&self, scenario: &Settings, number: usize, pace: f64) -> Settings {
        let seed =
            Stream::new(scenario.seed.unwrap_or(0), "trials").at(number as u64).below(1 << 32);
        // Episodes take their times from the run itself.
        let pace = if scenario.episodes().is_empty() { pace } else { 1.0 };
        let mut varied = stretched(scenario.clone().unbranched(), pace);

        // Shrinking removes a wait that the start or the recovery supplies anyway.
        if !scenario.op.is_empty() && pace > 1.0 {
            varied.time_limit.0 += self.unscripted(scenario).mul_f64(pace - 1.0);
        }
        update!(Settings { seed: Some(seed), rate: scenario.rate.map(|it| it / pace), ..varied })
    }
}
