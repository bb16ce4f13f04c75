//! Runs one scenario on a changed build and on its base under fresh seeds, to compare their failure
//! rates. Each pair of runs is a *trial*.
//!
//! Trials also stretch the scenario's times by several factors (*paces*). Otherwise a change that
//! only alters a timeout could be blamed for an old bug, which the base shows at another pace.

use std::time::{Duration, Instant};

use judge::triage::attribution::{Attribution, Open, PACES, Score, Standard, Trials};
use judge::triage::pair::{Gap, Pair, Symptom};
use results::Settings;
use workloads::random::Stream;

use super::pairs::{Builds, Compared};
use crate::regressions::repetition::Repetition;
use crate::regressions::roles::Casting;
use crate::shrink::stretched;

/// Trials count as cheap until they have taken this long.
const CHEAP: Duration = Duration::from_secs(10);
const TRIALS_MAX: usize = 2_000;
/// The least patience while they are.
const CHEAP_PATIENCE: u32 = 24;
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
    /// Later trials run only for a lead.
    pub until: Instant,
    pub symptom: &'a Symptom,
    /// A pair of runs, and its scenario or a script of it.
    pub compared: &'a Compared,
    pub scenario: &'a Settings,
}

/// The trials so far.
#[derive(Default)]
pub struct Measured {
    pub trials: Trials,
    /// The lowest number that no trial has had.
    pub next: usize,
    pub spent: Duration,
    /// A trial at the scenario's own pace in which only the candidate failed.
    pub example: Option<Compared>,
    /// Why the first inconclusive run of the base was so.
    pub handicap: Option<String>,
}

impl Series<'_> {
    /// Adds trials while [`Trials::goes_on`], and returns their decision.
    pub fn measure(
        &self,
        measured: &mut Measured,
        ordinal: u32,
        patience: u32,
    ) -> Result<Attribution, Open> {
        let (began, tied) = (Instant::now(), self.tied());
        let scenarios = (measured.next..TRIALS_MAX)
            .map(|it| (it, self.variation(&tied, it, PACES[it % PACES.len()])));

        // A trial that ends after the decision must not overturn it.
        let mut goes_on = true;
        self.repetition().each(
            scenarios,
            |it| self.builds.adopt(it),
            |number, compared| {
                if !goes_on || (self.builds.candidate.should_stop)() {
                    return false;
                }
                self.add(measured, number, compared);

                let is_cheap = measured.spent + began.elapsed() < CHEAP;
                let patience = if is_cheap { patience.max(CHEAP_PATIENCE) } else { patience };
                let has_time = Instant::now() < self.until || measured.trials.score().is_lead();
                goes_on =
                    has_time && measured.trials.goes_on(Standard { ordinal, is_cheap }, patience);
                goes_on
            },
        );
        measured.spent += began.elapsed();

        match measured.trials.decide(Standard { ordinal, is_cheap: false }) {
            Ok(Attribution::Introduced) if self.base_fails_at_a_far_pace() => Err(Open::Timing),
            // Those runs were cancelled, which leaves it a lead.
            Ok(Attribution::Introduced) if (self.builds.candidate.should_stop)() => {
                Err(Open::FewFailures)
            }
            decision => decision,
        }
    }

    fn repetition(&self) -> Repetition<'_> {
        Repetition { launcher: self.builds.candidate, workers: self.workers }
    }

    fn add(&self, measured: &mut Measured, number: usize, trial: Option<Compared>) {
        measured.next = measured.next.max(number + 1);
        let Some(trial) = trial else { return measured.trials.add(number, None, None) };

        let (symptom, first) = (self.symptom, &self.compared.pair);
        let Pair { candidate, base } = &trial.pair;
        let threshold = first.threshold(symptom);
        let own = candidate.fails(symptom, threshold, base);
        let its = base.fails(symptom, threshold, candidate);
        tracing::debug!(%symptom.signature, number, ?own, ?its);
        measured.trials.add(number, own.ok(), its.clone().ok());
        measured.handicap = measured.handicap.take().or(its.err());

        let [candidate, base] = [candidate, base].map(|it| first.is_closed_by(symptom, it).into());
        measured.trials.exact = measured.trials.exact.and(Score { candidate, base });

        if number.is_multiple_of(PACES.len()) && trial.pair.gap(symptom) >= Some(Gap::Fewer) {
            measured.example.get_or_insert(trial);
        }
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
                trial.is_some_and(|it| first.is_closed_by(self.symptom, &it.pair.base))
            })
        })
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
        let mut varied = stretched(scenario.clone().unforked(), pace);

        // Shrinking removes a wait that the start or the recovery supplies anyway.
        if !scenario.op.is_empty() && pace > 1.0 {
            varied.time_limit.0 += self.unscripted(scenario).mul_f64(pace - 1.0);
        }
        Settings { seed: Some(seed), rate: scenario.rate.map(|it| it / pace), ..varied }
    }
}
