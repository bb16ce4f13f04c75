//! Decides whether a change introduced a finding that the base build lacked under the same seed (a
//! *suspicion*).
//!
//! One seed proves little, because any change of timing gives another execution. So the scenario is
//! shrunk while the base lacks the finding. The result then runs on both builds, under fresh seeds
//! and with its times stretched by several factors; each such pair of runs is a *trial*. A *visit*
//! ends undecided once its time is up or the trials are unlikely to blame the change, and a later
//! visit may continue them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::secrets::seen;
use cluster::words::truncate;
use judge::triage::attribution::{Attribution, Focus, Open, Rates, Score, Standing, Trials};
use judge::triage::pair::{ComparedFinding, Gap, Symptom};
use results::Settings;
use results::timeline::Detail;
use serde::{Deserialize, Serialize};

use super::differential_shrink::{Reduction, reduce};
use super::history::Difference;
use super::pairs::{Builds, Compared, find};
use super::series::{Measured, Series};
use crate::executor::frontend::Silent;
use crate::executor::launcher::Launcher;
use crate::issue;
use crate::shrink::job::{Job, RecordedRun, Stopwatch, Target};
use crate::shrink::outcome::{Confirmation, Shrunk, size};

/// The last steps that reports show, and the length of each.
const STEPS_MAX: usize = 40;
const STEP_CHARS: usize = 300;

/// For each visit: the passes of the candidate after which a doubt is left.
const PATIENCE: [u32; 3] = [6, 24, 96];

/// The result for one suspicion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conclusion {
    #[serde(flatten)]
    pub symptom: Symptom,
    pub attribution: Attribution,
    /// Why it is undecided.
    pub doubt: Option<String>,
    /// The kind of that reason; `None` in older records.
    pub open: Option<Open>,
    /// In the trials that were conclusive on both builds.
    pub rates: Rates,
    /// In all trials. It counts the finding itself if that is a lead, and else its signature.
    pub score: Score,
    pub trials: u32,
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

    pub fn undecided(symptom: &Symptom, open: Open) -> Conclusion {
        Conclusion {
            symptom: symptom.clone(),
            doubt: Some(open.to_string()),
            open: Some(open),
            ..Conclusion::default()
        }
    }

    pub fn standing(&self) -> Standing {
        let Rates { candidate, base } = self.rates;
        let paired = Score { candidate: candidate.failed, base: base.failed };
        match (self.attribution, self.open) {
            (Attribution::InBase, _) => Standing::InBase,
            (Attribution::Introduced, _) => Standing::Introduced,
            (_, Some(Open::NoBase)) => Standing::Uncompared,
            (_, Some(_)) if self.score.is_lead() => Standing::Lead,
            (_, None) if paired.is_lead() => Standing::Lead,
            (_, None) if base.runs == 0 => Standing::Uncompared,
            _ => Standing::Doubt,
        }
    }
}

/// What the visits to a suspicion have established.
pub struct Progress {
    reduction: Reduction,
    /// The scenario of its trials.
    scenario: Settings,
    measured: Measured,
    visits: usize,
}

impl Progress {
    fn start(
        job: &Job<'_>,
        builds: Builds<'_>,
        original: &Arc<Compared>,
        finding: &ComparedFinding,
    ) -> Progress {
        let reduction = reduce(job, builds.base, original, finding);
        let Reduction { smallest, is_shared, is_minimal } = &reduction;

        // Under each seed, a generated workload would make other requests.
        let is_generated =
            smallest.scenario == original.scenario && original.scenario.op.is_empty();
        let scenario = if is_generated { job.target.scripted() } else { smallest.scenario.clone() };

        let focus = if *is_shared {
            Focus::SharedPart
        } else if *is_minimal && smallest.pair.gap(&finding.symptom) >= Some(Gap::Fewer) {
            Focus::Minimal
        } else if *is_minimal || finding.is_recognisable(!scenario.op.is_empty()) {
            Focus::Finding
        } else {
            Focus::None
        };
        let measured = Measured { trials: Trials::new(focus), ..Measured::default() };
        Progress { reduction, scenario, measured, visits: 0 }
    }
}

pub struct Visit {
    pub conclusion: Conclusion,
    /// `None` unless another visit may decide more.
    pub progress: Option<Progress>,
}

pub struct Attributor<'a> {
    pub builds: Builds<'a>,
    pub symptom: &'a Symptom,
    /// See [`judge::triage::attribution::Standard::ordinal`].
    pub ordinal: u32,
    /// The time for shrinking, and the time for the whole visit.
    pub shrinking: Duration,
    pub budget: Duration,
    /// The further time for a lead.
    pub overtime: Duration,
    /// Whether to leave a finding at once if the base has it in a part of the run.
    pub is_hurried: bool,
    /// Parallel trials.
    pub workers: usize,
    /// The scenario file to write.
    pub out: &'a Path,
}

impl Attributor<'_> {
    /// # Errors
    /// The scenario file cannot be written.
    pub fn visit(
        &self,
        original: &Arc<Compared>,
        progress: Option<Progress>,
    ) -> anyhow::Result<Visit> {
        let (began, symptom) = (Instant::now(), self.symptom);
        let Some(finding) = original.pair.suspect(symptom) else {
            // An interruption had cut the base's first run short.
            let is_equal = original.pair.candidate.findings.iter().any(|it| it.symptom == *symptom);
            let conclusion = match is_equal {
                true => Conclusion::equal(symptom),
                false => Conclusion::undecided(symptom, Open::NoRecurrence),
            };
            return Ok(Visit { conclusion, progress: None });
        };

        let target = Target {
            scenario: original.scenario.clone(),
            run: Some(RecordedRun {
                run: original.run.clone(),
                manifest: original.manifest.clone(),
                verdict: original.verdict.clone(),
            }),
            violated: Vec::new(),
        };
        let is_over = || {
            (self.builds.candidate.should_stop)() || began.elapsed() >= self.budget + self.overtime
        };
        let job = Job {
            frontend: &Silent,
            display: |_, _, _| Box::new(|_| {}),
            check: Some(&symptom.signature),
            seeds: &(0..0),
            jobs: None,
            target: &target,
            prepared: self.builds.candidate.prepared,
            launcher: Launcher {
                should_stop: &is_over,
                optional_sites: true,
                ..self.builds.candidate
            },
            out: self.out,
            mark: None,
            began: Stopwatch::since(began),
            budget: Some(self.shrinking),
            is_interrupted: &is_over,
        };

        let mut progress =
            progress.unwrap_or_else(|| Progress::start(&job, self.builds, original, finding));
        let decision = self.run_trials(&job, &mut progress);
        let conclusion = self.conclude(&job, &progress, decision)?;
        let is_open =
            decision.is_err_and(|it| it != Open::Timing) && progress.visits < PATIENCE.len();
        Ok(Visit { conclusion, progress: is_open.then_some(progress) })
    }

    fn run_trials(&self, job: &Job<'_>, progress: &mut Progress) -> Result<Attribution, Open> {
        let Progress { reduction, scenario, measured, visits } = progress;
        if self.is_hurried && reduction.is_shared {
            return Err(Open::SharedPart);
        }

        let series = Series {
            builds: Builds { candidate: job.launcher, ..self.builds },
            workers: self.workers,
            until: job.began.deadline(self.budget),
            symptom: self.symptom,
            compared: &reduction.smallest,
            scenario,
        };
        *visits += 1;
        series.measure(measured, self.ordinal, PATIENCE[*visits - 1])
    }

    /// Writes the smallest scenario, or that of a trial if the failure was introduced.
    fn conclude(
        &self,
        job: &Job<'_>,
        Progress { reduction, measured, .. }: &Progress,
        decision: Result<Attribution, Open>,
    ) -> anyhow::Result<Conclusion> {
        let trials = &measured.trials;
        let doubt = decision.err().map(|open| match (open, &measured.handicap) {
            (Open::NoBase, Some(why)) => format!("{open}, because {why}"),
            _ if trials.exact.is_lead() && !trials.score().is_lead() => format!(
                "both builds have the signature, but the new build has this very finding in {} runs, and the base in {}",
                trials.exact.candidate, trials.exact.base
            ),
            _ => open.to_string(),
        });
        let conclusion = Conclusion {
            symptom: self.symptom.clone(),
            attribution: decision.unwrap_or_default(),
            doubt,
            open: decision.err(),
            rates: trials.rates(),
            score: if trials.exact.is_lead() { trials.exact } else { trials.score() },
            trials: trials.count,
            ..Conclusion::default()
        };

        let example = measured.example.as_ref().filter(|_| decision == Ok(Attribution::Introduced));
        let shown = example.unwrap_or(&reduction.smallest);
        let Some(violation) = find(&shown.run, &shown.verdict, self.symptom) else {
            return Ok(conclusion);
        };

        // The rate is that of the trials' scenario, whose steps are tied to roles.
        let other_seeds = Some(example.map_or_default(|_| conclusion.rates.candidate));
        let shrunk = Shrunk {
            script: None,
            path: self.out.to_owned(),
            scenario: shown.scenario.clone(),
            check: self.symptom.signature.clone(),
            runs: 1,
            elapsed: job.began.elapsed(),
            is_minimal: reduction.is_minimal,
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

        let mut all = shrunk.save(job)?.confirmation.steps;
        let found_at = violation.time_ns.unwrap_or(u64::MAX);
        all.retain(|it| it.time <= Some(found_at));

        let text = |text: &str| truncate(&seen::masked(text), STEP_CHARS);
        let earlier = all.len().saturating_sub(STEPS_MAX);
        let omitted = (earlier > 0).then(|| format!("({earlier} earlier steps)"));
        Ok(Conclusion {
            scenario: Some(self.out.to_owned()),
            reason: text(&results::evidence::Wording::of(&violation.check).paragraph()),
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
