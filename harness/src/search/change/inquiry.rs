//! Settles a suspicion: shrinks it while the base lacks the finding, and then runs the result on
//! both builds, under fresh seeds and at several paces.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use results::timeline::Detail;
use serde::{Deserialize, Serialize};

use super::history::Difference;
use super::pairs::{Builds, Compared, find};
use super::ratchet::{Reduction, reduce};
use super::series::{Measured, Series};
use crate::search::frontend::Silent;
use crate::search::issue;
use crate::search::launcher::Launcher;
use crate::search::shrink::explicit;
use crate::search::shrink::job::{Job, RecordedRun, Target};
use crate::search::shrink::outcome::{Confirmation, Shrunk, size};
use crate::secrets::seen;
use crate::triage::attribution::{Attribution, Rates, Standard, Trials};
use crate::triage::pair::{Gap, Instance, Symptom};
use crate::words::truncate;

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
    /// The further time for trials in which the candidate is ahead.
    pub overtime: Duration,
    /// Parallel trials.
    pub workers: usize,
    /// The scenario file to write.
    pub out: &'a Path,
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

        if let Some(rates) = self.similar_in_earlier_trials(original) {
            return Ok(Conclusion { rates, ..Conclusion::equal(symptom) });
        }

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
            began,
            budget: Some(self.shrinking),
            is_interrupted: &is_over,
        };

        self.examine(&job, original, finding)
    }

    /// One bug often has several symptoms, and the trials that excused the first may show the others.
    fn similar_in_earlier_trials(&self, original: &Compared) -> Option<Rates> {
        let mut trials = Trials::after(true);
        for (number, trial) in original.trials.get()?.iter().enumerate() {
            trials.add_finding(number, &original.pair, self.symptom, trial);
        }

        let standard = Standard { ordinal: self.ordinal, is_cheap: false, is_specific: true };
        (trials.decide(standard) == Ok(Attribution::InBase)).then(|| trials.rates())
    }

    fn examine(
        &self,
        job: &Job<'_>,
        original: &Arc<Compared>,
        finding: &Instance,
    ) -> anyhow::Result<Conclusion> {
        let Reduction { smallest, shared, is_minimal } =
            reduce(job, self.builds.base, original, finding);
        let compared = shared.as_ref().unwrap_or(&smallest);
        let builds = Builds { candidate: job.launcher, ..self.builds };
        let series = Series {
            builds,
            workers: self.workers,
            until: job.began + self.budget,
            finding,
            compared,
            scenario: &compared.scenario,
        };

        let is_isolated = is_minimal && smallest.pair.gap(self.symptom) >= Some(Gap::Fewer);
        let unspecific = Standard { ordinal: self.ordinal, is_cheap: false, is_specific: false };
        let standard = Standard { is_specific: is_isolated || shared.is_some(), ..unspecific };
        let measured = series.measure(standard, is_minimal || compared.identifies(self.symptom));
        if measured.decision != Ok(Attribution::InBase) {
            return self.conclude(job, &smallest, &measured, is_minimal);
        }

        // A removed step may have exposed an open bug, so the whole run must agree with the excuse.
        let script = explicit::of_run(&original.run, &original.manifest)?;
        let whole = Series { compared: original, scenario: &script, ..series };
        match whole.shows_rise(unspecific) {
            true => self.conclude(job, original, &whole.measure(unspecific, false), false),
            false => self.conclude(job, compared, &measured, is_minimal),
        }
    }

    /// Writes the scenario of the `fallback`, or of a trial if the failure was introduced.
    fn conclude(
        &self,
        job: &Job<'_>,
        fallback: &Compared,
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
        let example =
            measured.example.as_ref().filter(|_| measured.decision == Ok(Attribution::Introduced));
        let shown = example.unwrap_or(fallback);
        let Some(violation) = find(&shown.run, &shown.verdict, self.symptom) else {
            return Ok(conclusion);
        };

        // The rate is that of the trials' scenario, whose steps are tied to roles.
        let other_seeds = Some(example.map(|_| measured.rates.candidate).unwrap_or_default());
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

        let mut all = shrunk.save(job)?.confirmation.steps;
        let found_at = violation.time_ns.unwrap_or(u64::MAX);
        all.retain(|it| it.time <= Some(found_at));

        let text = |text: &str| truncate(&seen::masked(text), STEP_CHARS);
        let earlier = all.len().saturating_sub(STEPS_MAX);
        let omitted = (earlier > 0).then(|| format!("({earlier} earlier steps)"));
        Ok(Conclusion {
            scenario: Some(self.out.to_owned()),
            reason: text(&violation.check.reason),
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
