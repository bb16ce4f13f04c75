//! The result of shrinking: its confirmation runs and its scenario file.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use cluster::nemesis::needs::Steps;
use cluster::secrets::seen;
use cluster::system::originals;
use cluster::words::truncate;
use judge::finding::Finding;
use judge::signature::Signature;
use judge::triage::recurrence::{Measurement, needed};
use judge::triage::statistics::Rate;
use report::story::Story;
use results::evidence::Evidence;
use results::ops::Op;
use results::script::{Expectation, FailureEvidence};
use results::timeline::{self, Detail};
use results::{RunDir, RunManifest, RunVerdict, Settings};

use super::job::Job;
use crate::executor::launcher::{Launcher, shows_failure};
use crate::issue::trials::Trials;
use crate::issue::{self, Issue};
use crate::known::findings::steps_before;
use crate::run::RunResult;

/// An outline also shows the scripted operations, if there are at most this many.
const OPERATIONS_SHOWN: usize = 50;
/// If shrinking ran out of time, more classes of faults or more operations than these are mostly
/// what it had yet to remove.
const NEEDED_FAULTS_MAX: usize = 3;
const NEEDED_OPERATIONS_MAX: usize = 20;

/// The result of shrinking.
pub struct Shrunk {
    /// The file that holds `scenario`.
    pub path: PathBuf,
    /// The shell script beside the bug report, once it is saved.
    pub script: Option<PathBuf>,
    pub scenario: Settings,
    /// The preserved failure.
    pub check: Signature,
    /// The number of candidate runs.
    pub runs: u64,
    pub elapsed: Duration,
    /// Whether the passes finished within the budget.
    pub is_minimal: bool,
    pub confirmation: Confirmation,
    /// Whether the scenario must fail in every run.
    pub is_deterministic: bool,
    /// Whether the passes tried to remove whole kinds of operation.
    pub has_tried_kinds: bool,
    pub trials: Trials,
    /// What was shrunk.
    pub original: Settings,
}

impl Shrunk {
    /// The faults that remain before the failure, if they are few.
    pub fn needs(&self) -> Option<String> {
        let trigger = self.confirmation.issue.as_ref()?.trigger.as_deref()?;
        Some(if self.is_minimal || trigger == issue::NO_FAULT {
            trigger.to_owned()
        } else {
            format!("{trigger} (or less: shrinking did not finish)")
        })
    }

    /// The `needs` of an entry for this failure.
    pub fn steps(&self) -> Steps {
        let mut needs = self.confirmation.before.as_needs();
        let are_drawn = self.scenario.episodes().is_empty()
            && self.scenario.faults.iter().any(|it| it != "none");
        if are_drawn || !self.is_minimal && needs.faults.len() > NEEDED_FAULTS_MAX {
            needs.faults.clear();
        }

        // A script is never emptied, so its last kind of operation may be arbitrary.
        let kinds = BTreeSet::from_iter(self.scenario.op.iter().map(|it| &it.f));
        let is_small = self.is_minimal || self.scenario.op.len() <= NEEDED_OPERATIONS_MAX;
        let are_tested = self.has_tried_kinds && is_small && kinds.len() > 1;
        needs.operations.retain(|it| are_tested && kinds.contains(it));
        needs
    }

    /// The name of the violated check.
    pub fn violated(&self) -> &str {
        self.confirmation.violated.as_ref().map_or(self.check.check(), |check| &check.name)
    }

    /// Whether any fault, operation, node or time was removed. A scenario that draws its faults or
    /// operations has as many as the original.
    pub fn is_smaller(&self) -> bool {
        let (now, then) = (&self.scenario, &self.original);
        now.faults == then.faults && now.fault.len() < then.fault.len()
            || (1..then.op.len()).contains(&now.op.len())
            || then.op.is_empty() && !now.op.is_empty()
            || now.episodes().len() < then.episodes().len()
            || (now.nodes, now.clients) < (then.nodes, then.clients)
            || now.time_limit < then.time_limit
    }

    /// The size before and after, in words.
    pub fn reduction(&self) -> String {
        match self.is_smaller() {
            true => format!("shrunk to {}", size(&self.scenario)),
            false if self.runs == 0 => {
                format!("no smaller run ended in time, which leaves its {}", size(&self.original))
            }
            false => format!("nothing could be removed from its {}", size(&self.original)),
        }
    }

    /// The reproduction rate, in words.
    pub fn how_often(&self) -> String {
        let rate = self.confirmation.rate;
        match self.is_deterministic {
            true if self.confirmation.violated.is_none() => {
                "failed once, and no time was left for a confirmation, a timeline or a bug report"
                    .to_owned()
            }
            true => format!("fails in {} of {} runs", rate.failed, rate.runs),
            false => format!("fails in {rate}"),
        }
    }

    /// Whether another seed avoids the violation; `None` if that was not measured.
    pub fn depends_on_seed(&self) -> Option<bool> {
        self.trials.other_seeds.filter(|it| it.runs > 0).map(|it| it.failed < it.runs)
    }

    /// [`Shrunk::depends_on_seed`] as a sentence; `None` in real time.
    pub fn seed_dependence(&self) -> Option<String> {
        let Rate { runs, failed } = self.trials.other_seeds?;
        let fix = match needed(self.trials.other_seeds.map(Measurement::current)) {
            Some(needed) => {
                format!("At that rate, it takes {needed} passing seeds to confirm a fix.")
            }
            None => "It cannot show that another build is fixed: try a larger --budget.".to_owned(),
        };

        let rate = match self.depends_on_seed() {
            Some(true) => {
                format!("It fails with {failed} of {runs} other seeds.")
            }
            Some(false) => format!("It also fails with {failed} of {runs} other seeds."),
            None => {
                "It may depend on its seed: no run with another seed was conclusive.".to_owned()
            }
        };
        Some(format!("{rate} {fix}"))
    }

    /// Writes the final scenario file, and its bug report.
    pub fn save(mut self, job: &Job<'_>) -> anyhow::Result<Shrunk> {
        let mut comments = vec![
            format!("Violates {}; {}.", self.check, self.reduction()),
            format!("It {}.", self.how_often()),
        ];
        comments.extend(self.seed_dependence());
        comments.push(String::new());
        comments.extend(self.confirmation.steps.iter().map(Step::to_string));
        let rate = self.trials.other_seeds.unwrap_or(self.confirmation.rate);
        let text =
            render(job, self.scenario.clone(), self.violated(), &self.check, rate, &comments);
        results::write_atomically(job.out, text.as_bytes())
            .map_err(|error| Unsaved { error, text })?;

        if let Some(names) = seen::all().held_by(&self.scenario).names() {
            job.frontend.note(&format!(
                "{} holds the values of {names}, which its runs need: review it before you commit it",
                results::shown(job.out)
            ));
        }

        if let Some(page) = &self.confirmation.page {
            let path = std::path::absolute(&self.path).unwrap_or_else(|_| self.path.clone());
            let page =
                report::relocated(page, &cluster::host::shell::quoted(&results::shown(&path)));
            results::write_atomically(&crate::run::page::beside(&self.path), page.as_bytes())?;
        }

        // Confirming the script may take minutes, and the report is useful without that.
        self.save_issue(job)?;
        if let (Some(issue), Some(_)) = (&mut self.confirmation.issue, &self.script) {
            issue.script.confirm(job.frontend, job.is_interrupted);
            self.save_issue(job)?;
        }
        Ok(self)
    }

    fn save_issue(&mut self, job: &Job<'_>) -> Result<(), results::Error> {
        let Some(issue) = &self.confirmation.issue else { return Ok(()) };
        let path = issue::beside(&self.path);
        self.script = issue.script.write_beside(&path)?;

        let scenario = Settings { mark: None, expect: None, ..self.scenario.clone() };
        let page = issue.page(&self.trials, &scenario, self.script.as_deref());
        let page = originals::restore(page, &self.scenario, &job.prepared.build());
        results::write_atomically(&path, page.as_bytes())
    }
}

/// A line of a failure's timeline.
#[derive(Debug)]
pub struct Step {
    /// In nanoseconds; `None` for the finding and its counterexample.
    pub time: Option<u64>,
    pub text: String,
}

impl Step {
    pub fn time_text(&self) -> Option<String> {
        self.time.map(|time| format!("{:9.3} ms", time as f64 / 1e6))
    }
}

impl std::fmt::Display for Step {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.time_text().map_or(Ok(()), |time| write!(out, "{time}  "))?;
        out.write_str(&self.text)
    }
}

/// The confirmation runs of the result.
#[derive(Debug, Default)]
pub struct Confirmation {
    pub rate: Rate,
    /// The timeline of the first run that failed.
    pub steps: Vec<Step>,
    /// The story of its failure.
    pub story: Option<Story>,
    /// The violated check of that run.
    pub violated: Option<results::Check>,
    /// What preceded that violation.
    pub before: Steps,
    pub issue: Option<Issue>,
    /// Its HTML report.
    pub page: Option<String>,
}

/// Runs a scenario once, and records its timeline if it fails.
pub(crate) fn confirm_once(
    launcher: &Launcher<'_>,
    scenario: &Settings,
    check: &Signature,
    detail: Detail,
) -> Confirmation {
    let mut confirmation = Confirmation::default();
    let Some(finished) = launcher.run(scenario) else { return confirmation };
    if let RunResult::Judged(verdict) = &finished.result
        && let Some(fails) = shows_failure(verdict, check)
    {
        confirmation.rate.add(fails);
        if let Some(violation) = check.find(verdict).as_ref() {
            confirmation =
                Confirmation::of(&finished.run_dir, verdict, violation, scenario, detail);
        }
    }

    // Delete the run now: the scratch directory may be on a tmpfs, where it uses memory.
    let _ = std::fs::remove_dir_all(finished.run_dir.path());
    confirmation
}

impl Confirmation {
    /// One run of the scenario, which has this violation.
    pub fn of(
        run: &RunDir,
        verdict: &RunVerdict,
        finding: &Finding,
        scenario: &Settings,
        detail: Detail,
    ) -> Confirmation {
        let (mut confirmation, violation) = (Confirmation::default(), &finding.check);
        confirmation.rate.add(true);
        confirmation.violated = Some(violation.clone());
        confirmation.before = steps_before(run, std::slice::from_ref(finding)).remove(0);
        confirmation.issue = Issue::of(run, verdict, violation).ok();
        confirmation.page = crate::run::page::of_shrunk(run, verdict);
        let manifest = RunManifest::read(&run.manifest()).ok();
        confirmation.story = manifest.map(|it| Story::of(run, &it, violation));

        let line = |it: timeline::Step| Step { time: Some(it.time), text: it.text };
        let untimed = |text| Step { time: None, text };
        let (shown, _) = results::trace_file::shown_group(run, [violation]);
        confirmation.steps = timeline::of_run(&shown, detail).into_iter().map(line).collect();
        if detail == Detail::Outline && (1..=OPERATIONS_SHOWN).contains(&scenario.op.len()) {
            let mut ops = Vec::from_iter(Op::all(&shown));
            ops.sort_by_key(|it| it.line);

            // A final read is not scripted, but may be the one that shows the failure.
            let subject = timeline::Subject::of(&shown, violation);
            let (scripted, later) = ops.split_at(scenario.op.len().min(ops.len()));
            let cited = later.iter().filter(|it| subject.cites(it)).take(OPERATIONS_SHOWN);
            let ops = scripted.iter().chain(cited).map(|it| Step {
                time: Some(it.invoked),
                text: format!("{} -> {}", it.request(), truncate(&it.result(), 200)),
            });
            confirmation.steps.extend(ops);
            confirmation.steps.sort_by_key(|it| it.time);
        }

        // A lack of progress begins at its time. Any other finding is complete by then.
        if finding.time_ns.is_some() && !finding.signature.is_about_progress() {
            confirmation.steps.retain(|it| it.time <= finding.time_ns);
        }
        confirmation.steps.push(untimed(format!("{}: {}", violation.name, violation.reason)));
        if detail == Detail::Outline {
            // An outline timeline omits the counterexample, so append it.
            let Evidence { operations, events, .. } = Evidence::of(violation);
            confirmation
                .steps
                .extend(operations.iter().chain(&events).map(|it| untimed(format!("  {it}"))));
        }
        confirmation
    }

    /// Merges two sets of runs.
    #[must_use]
    pub fn and(self, other: Confirmation) -> Confirmation {
        let rate = self.rate.and(other.rate);
        Confirmation { rate, ..if self.violated.is_some() { self } else { other } }
    }
}

/// The result could not be written.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct Unsaved {
    error: results::Error,
    /// The scenario file.
    pub text: String,
}

/// A scenario file with a comment header and an `[expect]` table.
fn render(
    job: &Job<'_>,
    scenario: Settings,
    violated: &str,
    check: &Signature,
    Rate { failed, runs }: Rate,
    comments: &[String],
) -> String {
    let signature = (!check.cause().is_empty()).then(|| check.masked().to_string());
    let (schedule, binaries) = (job.prepared.schedule_version(), job.prepared.build());
    let mut expect = Expectation::new(violated.to_owned(), signature);
    expect.evidence = Some(FailureEvidence { failed, runs, schedule, binaries });

    let expect = Some(expect);
    let comments = Vec::from_iter(comments.iter().map(|it| seen::masked(it)));
    let scenario = Settings { expect, ..scenario };
    originals::restore(
        scenario.to_toml_for(&comments, &crate::run::resolve),
        &scenario,
        &job.prepared.build(),
    )
}

/// Writes the best scenario so far, so that it survives even SIGKILL.
pub fn checkpoint(job: &Job<'_>, best: &Settings, check: &Signature, rate: Rate) {
    let comments = [
        format!("Violates {check}; {} so far: shrinking has not ended.", size(best)),
        format!("It failed in {} of {} runs.", rate.failed, rate.runs),
    ];
    let unmeasured = Rate::default();
    let text = render(job, job.marked(best), check.check(), check, unmeasured, &comments);
    if let Err(error) = results::write_atomically(job.out, text.as_bytes()) {
        job.frontend.note(&error.to_string());
    }
}

/// The size of a scenario, such as `2 fault events, 3 operations, 3 nodes`.
pub fn size(scenario: &Settings) -> String {
    let counted = |count: usize, one: &str| match count {
        1 => format!("1 {one}"),
        count => format!("{count} {one}s"),
    };
    let operations = match scenario.op.len() {
        0 => counted(scenario.clients as usize, "client"),
        operations => counted(operations, "operation"),
    };
    let faults = match scenario.episodes().len() {
        0 if scenario.faults.iter().any(|it| it != "none") => "random faults".to_owned(),
        0 => counted(scenario.fault.len(), "fault event"),
        episodes => counted(episodes, "targeted test"),
    };
    format!("{faults}, {operations}, {}", counted(scenario.nodes as usize, "node"))
}
