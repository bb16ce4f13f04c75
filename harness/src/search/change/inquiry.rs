//! Settles a suspicion: shrinks it while the base lacks the finding, and then runs the result on
//! both builds, under fresh seeds and at several paces.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use results::timeline::Detail;
use results::{Check, RunDir, RunVerdict, Settings};
use serde::{Deserialize, Serialize};
use workloads::random::Stream;

use super::history::Difference;
use super::pairs::{Builds, Compared, find};
use crate::manifest::Start;
use crate::run::{Finished, RunResult};
use crate::search::frontend::Silent;
use crate::search::launcher::{Filter, Launcher};
use crate::search::roles::Casting;
use crate::search::shrink::job::{Job, Target};
use crate::search::shrink::outcome::{Confirmation, Shrunk, size};
use crate::search::shrink::{self, stretched};
use crate::search::{executor, issue};
use crate::triage::attribution::{Attribution, Open, PACES, Rates, Standard, Trials};
use crate::triage::pair::{Gap, Instance, Symptom};
use crate::words::truncate;

/// Trials count as cheap until they have taken this long.
const CHEAP: Duration = Duration::from_secs(10);
const TRIALS_MAX: usize = 1_000;
/// The trials end if this many have shown nothing about the base.
const INCONCLUSIVE_MAX: usize = PACES.len();
/// They also end if the base has failed as often in this many, but never in the same way.
const UNSPECIFIC_MAX: usize = 4 * PACES.len();
/// The last steps that reports show, and the length of each.
const STEPS_MAX: usize = 40;
const STEP_CHARS: usize = 300;

/// The result for one suspicion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conclusion {
    #[serde(flatten)]
    pub symptom: Symptom,
    pub attribution: Attribution,
    /// Why it is undecided.
    pub doubt: Option<String>,
    pub rates: Rates,
    /// The file of the shrunk scenario.
    pub scenario: Option<PathBuf>,
    /// The rest describes one pair of runs of that scenario.
    pub reason: String,
    pub size: String,
    pub steps: Vec<String>,
    /// `None` if the histories are equal, or the base has none.
    pub first_difference: Option<Difference>,
}

impl Conclusion {
    /// The base has equal findings.
    pub fn equal(symptom: &Symptom) -> Conclusion {
        Conclusion {
            symptom: symptom.clone(),
            attribution: Attribution::InBase,
            ..Conclusion::default()
        }
    }

    pub fn undecided(symptom: &Symptom, doubt: &str) -> Conclusion {
        Conclusion {
            symptom: symptom.clone(),
            doubt: Some(doubt.to_owned()),
            ..Conclusion::default()
        }
    }
}

pub struct Inquiry<'a> {
    pub builds: Builds<'a>,
    pub symptom: &'a Symptom,
    /// See [`Standard::ordinal`].
    pub ordinal: u32,
    /// The time for shrinking, and the time for the whole inquiry.
    pub shrinking: Duration,
    pub budget: Duration,
    /// Parallel trials.
    pub workers: usize,
    /// The scenario file to write.
    pub out: &'a Path,
}

/// The filter of shrinking. A step may widen the gap between the builds, but never narrow it, or
/// the scenario could slide into an open bug with the same signature.
struct Ratchet<'a> {
    base: &'a super::base::Base,
    original: &'a Arc<Compared>,
    finding: &'a Instance,
    state: Mutex<Reduction>,
}

#[derive(Clone)]
struct Reduction {
    smallest: Arc<Compared>,
    /// A part of the original run in which both builds have the very finding that the base lacked.
    shared: Option<Arc<Compared>>,
    is_minimal: bool,
}

impl Ratchet<'_> {
    fn state(&self) -> MutexGuard<'_, Reduction> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Filter for Ratchet<'_> {
    fn find(&self, run: &RunDir, verdict: &RunVerdict) -> Option<Check> {
        find(run, verdict, &self.finding.symptom)
    }

    fn accepts(&self, launcher: &Launcher<'_>, finished: Finished) -> bool {
        if !matches!(&finished.result, RunResult::Judged(it) if self.find(&finished.run_dir, it).is_some())
        {
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            return false;
        }
        let builds = Builds { candidate: *launcher, base: self.base };
        let Some(next) = builds.adopt(finished).filter(|_| !(launcher.should_stop)()) else {
            return false;
        };

        let (mut state, symptom) = (self.state(), &self.finding.symptom);
        let gap = next.pair.gap(symptom);
        tracing::debug!(?symptom, ?gap, size = size(&next.scenario), "a step fails");
        let was_lacking = !self.original.pair.base.has(self.finding);
        let is_shared = was_lacking
            && next.pair.candidate.has(self.finding)
            && next.pair.base.has(self.finding)
            && gap < Some(Gap::Fewer);
        // Without cited writes, a finding is recognised only until shrinking has changed its run.
        let is_recognised =
            !self.finding.writes.is_empty() || Arc::ptr_eq(&state.smallest, self.original);
        if is_shared && is_recognised && identifies(&next.scenario, symptom) {
            state.shared = Some(next.into());
            return false;
        }

        // While both builds fail, only the finding itself tells the two bugs apart.
        let is_lacking = next.pair.candidate.has(self.finding) && !next.pair.base.has(self.finding);
        let least = if was_lacking && !is_lacking { Gap::Fewer } else { Gap::Different };
        let is_accepted = gap >= state.smallest.pair.gap(symptom).max(Some(least));
        if is_accepted {
            state.smallest = next.into();
        }
        is_accepted
    }
}

/// Whether equal findings in runs of this scenario point to one bug. A generated workload makes
/// other requests under each schedule, so only a message does.
fn identifies(scenario: &Settings, symptom: &Symptom) -> bool {
    !scenario.op.is_empty() || symptom.signature.is_message() && !symptom.signature.is_vague()
}

/// The result of the trials.
struct Measured {
    decision: Result<Attribution, String>,
    rates: Rates,
    /// A trial at the scenario's own pace in which only the candidate failed.
    example: Option<Compared>,
}

impl Inquiry<'_> {
    /// # Errors
    /// The scenario file cannot be written.
    pub fn settle(&self, original: &Arc<Compared>) -> anyhow::Result<Conclusion> {
        let (began, symptom) = (Instant::now(), self.symptom);
        let Some(finding) = original.pair.suspect(symptom) else {
            // An interruption had cut the base's first run short.
            let is_equal = original.pair.candidate.findings.iter().any(|it| it.symptom == *symptom);
            return Ok(match is_equal {
                true => Conclusion::equal(symptom),
                false => Conclusion::undecided(symptom, "its run did not repeat"),
            });
        };

        let target = Target {
            scenario: original.scenario.clone(),
            run: Some((original.run.clone(), original.manifest.clone(), original.verdict.clone())),
            violated: Vec::new(),
        };
        let is_over = || (self.builds.candidate.should_stop)() || began.elapsed() >= self.budget;
        let job = Job {
            frontend: &Silent,
            display: |_, _, _| Box::new(|_| {}),
            check: Some(&symptom.signature),
            seeds: &(0..0),
            // The ratchet needs the candidates in order.
            jobs: Some(1),
            target: &target,
            prepared: self.builds.candidate.prepared,
            launcher: Launcher {
                should_stop: &is_over,
                optional_sites: true,
                ..self.builds.candidate
            },
            out: self.out,
            mark: None,
            began,
            budget: Some(self.shrinking),
            is_interrupted: &is_over,
        };

        let reduction = self.reduce(&job, original, finding);
        let measured = self.measure(job.launcher, &reduction);
        let shown = match measured.decision {
            Ok(Attribution::Introduced) => measured.example.as_ref(),
            Ok(_) => reduction.shared.as_deref(),
            Err(_) => None,
        };
        self.conclude(&job, shown.unwrap_or(&reduction.smallest), &measured, reduction.is_minimal)
    }

    fn reduce(&self, job: &Job<'_>, original: &Arc<Compared>, finding: &Instance) -> Reduction {
        let start = Reduction { smallest: Arc::clone(original), shared: None, is_minimal: false };
        let has_base_served = original.pair.base.ok > 0 || original.pair.base.problem.is_none();
        if self.shrinking.is_zero() || !has_base_served {
            return start;
        }

        let ratchet = Ratchet { base: self.builds.base, original, finding, state: start.into() };
        let is_interrupted = &|| (job.is_interrupted)() || ratchet.state().shared.is_some();
        let launcher = Launcher { filter: Some(&ratchet), ..job.launcher };
        let is_minimal = shrink::reduce_only(&Job { launcher, is_interrupted, ..*job });
        Reduction { is_minimal, ..ratchet.state().clone() }
    }

    fn measure(&self, launcher: Launcher<'_>, reduction: &Reduction) -> Measured {
        let (began, symptom) = (Instant::now(), self.symptom);
        let Compared { scenario, run, pair, .. } =
            &**reduction.shared.as_ref().unwrap_or(&reduction.smallest);
        let threshold = pair.threshold(symptom);
        let may_close = reduction.is_minimal || identifies(scenario, symptom);

        let tied =
            Casting::of(run).map_or_else(|_| scenario.clone(), |it| it.tie_all(scenario.clone()));
        let builds = Builds { candidate: launcher, ..self.builds };
        let trial = |number| (number, builds.run(&variation(&tied, number)));

        let is_isolated = reduction.is_minimal && pair.gap(symptom) >= Some(Gap::Fewer);
        let is_specific = is_isolated || reduction.shared.is_some();
        let mut standard = Standard { ordinal: self.ordinal, is_cheap: true, is_specific };
        let mut of_base = pair.base.fails(symptom, threshold, &pair.candidate).err();
        let (mut trials, mut example) = (Trials::default(), None);
        let numbers = (0..TRIALS_MAX).take_while(|_| !(launcher.should_stop)());
        executor::for_each(numbers, self.workers, trial, |(number, compared)| {
            if let Some(compared) = compared.filter(|_| !(launcher.should_stop)()) {
                let (candidate, base) = (&compared.pair.candidate, &compared.pair.base);
                let own = candidate.fails(symptom, threshold, base).ok();
                let its =
                    base.fails(symptom, threshold, candidate).map_err(|it| of_base = Some(it)).ok();
                tracing::debug!(?symptom, number, ?own, ?its, "a trial has ended");
                trials.add(number, own, its);
                standard.is_specific |= may_close && pair.is_closed_by(symptom, base);

                let is_example =
                    number % PACES.len() == 0 && compared.pair.gap(symptom) >= Some(Gap::Fewer);
                example = example.take().or(is_example.then_some(compared));
            }

            standard.is_cheap = began.elapsed() < CHEAP;
            let is_hopeless = trials.rates().base.runs == 0 && number + 1 >= INCONCLUSIVE_MAX;
            match trials.decide(standard) {
                Ok(_) => false,
                Err(Open::Unspecific) => may_close && number < UNSPECIFIC_MAX,
                Err(_) => !is_hopeless,
            }
        });

        let rates = trials.rates();
        let doubt = |open: Open| match of_base
            .filter(|_| rates.candidate.failed == 0 && rates.base.runs == 0)
        {
            Some(why) => format!("the base shows nothing, because {why}"),
            None => open.to_string(),
        };
        let decision = trials.decide(Standard { is_cheap: false, ..standard }).map_err(doubt);
        Measured { decision, rates, example }
    }

    fn conclude(
        &self,
        job: &Job<'_>,
        shown: &Compared,
        measured: &Measured,
        is_minimal: bool,
    ) -> anyhow::Result<Conclusion> {
        let conclusion = Conclusion {
            symptom: self.symptom.clone(),
            attribution: measured.decision.clone().unwrap_or_default(),
            doubt: measured.decision.clone().err(),
            rates: measured.rates,
            ..Conclusion::default()
        };
        let Some(violation) = find(&shown.run, &shown.verdict, self.symptom) else {
            return Ok(conclusion);
        };

        // The rate is that of the trials' scenario, whose steps are tied to roles.
        let is_of_trial =
            measured.example.is_some() && measured.decision == Ok(Attribution::Introduced);
        let other_seeds =
            Some(if is_of_trial { measured.rates.candidate } else { Default::default() });
        let shrunk = Shrunk {
            path: self.out.to_owned(),
            scenario: shown.scenario.clone(),
            check: self.symptom.signature.clone(),
            runs: 1,
            elapsed: job.began.elapsed(),
            is_minimal,
            confirmation: Confirmation::of(
                &shown.run,
                &shown.verdict,
                &violation,
                &shown.scenario,
                Detail::Outline,
            ),
            is_deterministic: true,
            has_tried_kinds: false,
            trials: issue::trials::Trials { other_seeds, real_time: None },
            original: job.target.scripted(),
        };
        let all = shrunk.save(job)?.confirmation.steps;

        let text = |text: &str| truncate(&Start::masked(text), STEP_CHARS);
        let earlier = all.len().saturating_sub(STEPS_MAX);
        let omitted = (earlier > 0).then(|| format!("({earlier} earlier steps)"));
        Ok(Conclusion {
            scenario: Some(self.out.to_owned()),
            reason: text(&violation.reason),
            size: size(&shown.scenario),
            steps: omitted
                .into_iter()
                .chain(all[earlier..].iter().map(|it| text(&it.to_string())))
                .collect(),
            first_difference: shown.difference.clone(),
            ..conclusion
        })
    }
}

/// The scenario of the trial with this number.
fn variation(scenario: &Settings, number: usize) -> Settings {
    let seed = Stream::new(scenario.seed.unwrap_or(0), "trials").at(number as u64).below(1 << 32);
    // Episodes take their times from the run itself.
    let pace = if scenario.episodes().is_empty() { PACES[number % PACES.len()] } else { 1.0 };

    let rate = scenario.rate.map(|it| it / pace);
    update!(Settings { seed: Some(seed), rate, ..stretched(scenario.clone().unbranched(), pace) })
}
