//! The result of shrinking: its confirmation runs and its scenario file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use results::Resolved;
use results::evidence::Evidence;
use results::script::Expectation;
use results::timeline::{self, Detail};

use super::job::Job;
use super::trial::Tally;
use crate::judge::signature::Signature;
use crate::run::RunResult;
use crate::search::launcher::{Launcher, says};

/// What is written.
pub struct Found {
    pub path: PathBuf,
    /// The scenario.
    pub least: Resolved,
    /// What it violates.
    pub check: Signature,
    /// Runs made on the way.
    pub runs: u64,
    /// How long all of it took.
    pub took: Duration,
    /// Whether everything was tried, so that nothing more can be left out.
    pub is_least: bool,
    /// Runs of the result.
    pub confirmed: Confirmed,
    /// Whether it must fail in every run.
    pub is_deterministic: bool,
    /// In lockstep: runs of the result with other seeds.
    pub other_seeds: Option<Tally>,
}

impl Found {
    /// The name of the violated check.
    pub fn violated(&self) -> &str {
        self.confirmed.violated.as_ref().map_or(self.check.check(), |check| &check.name)
    }

    /// The reproduction rate, in words.
    pub fn how_often(&self) -> String {
        let tally = self.confirmed.tally;
        match self.is_deterministic {
            true => format!("fails in {} of {} runs", tally.failed, tally.runs),
            false => format!("fails in {tally}"),
        }
    }

    /// Whether another seed avoids the violation; `None` if that was not measured.
    pub fn depends_on_seed(&self) -> Option<bool> {
        self.other_seeds.filter(|it| it.runs > 0).map(|it| it.failed < it.runs)
    }

    /// The same in a sentence, in lockstep.
    pub fn seed_dependence(&self) -> Option<String> {
        let Tally { runs, failed } = self.other_seeds?;
        Some(match self.depends_on_seed() {
            Some(true) => format!(
                "It depends on its seed: it fails with {failed} of {runs} other seeds, so another \
                 build may pass by chance."
            ),
            Some(false) => format!("It also fails with {failed} of {runs} other seeds."),
            None => {
                "It may depend on its seed: no run with another seed was conclusive.".to_owned()
            }
        })
    }

    /// Writes the final scenario file.
    pub(super) fn written(self) -> anyhow::Result<Found> {
        let mut comments = vec![
            format!("Violates {}; shrunk to {}.", self.check, size(&self.least)),
            format!("It {}.", self.how_often()),
        ];
        comments.extend(self.seed_dependence());
        comments.push(String::new());
        comments.extend(self.confirmed.steps.iter().cloned());
        write(&self.path, self.least.clone(), (self.violated(), &self.check), &comments)
            .map_err(anyhow::Error::msg)?;
        Ok(self)
    }
}

/// Runs of a scenario, to see how often it fails.
#[derive(Debug, Default)]
pub struct Confirmed {
    /// What they came to.
    pub tally: Tally,
    /// What happened in one that failed.
    pub steps: Vec<String>,
    /// The check that it violated.
    pub violated: Option<results::Check>,
}

/// Runs a scenario once more, and tells what happened if it failed.
pub fn once_more(
    launcher: &Launcher<'_>,
    scenario: &Resolved,
    check: &Signature,
    detail: Detail,
) -> Confirmed {
    let mut confirmed = Confirmed::default();
    let Some(finished) = launcher.run(scenario) else { return confirmed };
    if let RunResult::Judged(verdict) = &finished.result
        && let Some(fails) = says(verdict, check)
    {
        confirmed.tally.add(fails);
        if let Some(violation) = check.find(verdict) {
            confirmed.violated = Some(violation.clone());
            let line =
                |step: timeline::Step| format!("{:9.3} ms  {}", step.time as f64 / 1e6, step.text);
            let (shown, _) = results::trace_file::shown_group(&finished.run_dir, [violation]);
            confirmed.steps = timeline::of_run(&shown, detail).into_iter().map(line).collect();
            confirmed.steps.push(format!("{}: {}", violation.name, violation.reason));
            if detail == Detail::Outline {
                // The outline leaves out what the finding rests on.
                let Evidence { operations, events, .. } = Evidence::of(violation);
                confirmed
                    .steps
                    .extend(operations.iter().chain(&events).map(|it| format!("  {it}")));
            }
        }
    }
    // There may be many, and they lie in memory.
    let _ = std::fs::remove_dir_all(finished.run_dir.path());
    confirmed
}

impl Confirmed {
    /// What both say.
    #[must_use]
    pub fn and(self, other: Confirmed) -> Confirmed {
        let steps = if self.steps.is_empty() { other.steps } else { self.steps };
        let violated = self.violated.or(other.violated);
        Confirmed { tally: self.tally.and(other.tally), steps, violated }
    }
}

/// Writes a scenario file with what is known of it.
///
/// # Errors
/// It cannot be written.
pub fn write(
    path: &Path,
    scenario: Resolved,
    (violated, check): (&str, &Signature),
    comments: &[String],
) -> Result<(), results::Error> {
    let signature = (!check.cause().is_empty()).then(|| check.to_string());
    let expect = Some(Expectation::new(violated.to_owned(), signature));
    let text = Resolved { expect, ..scenario }.to_toml_for(comments, &crate::run::resolve);
    results::write_atomically(path, text.as_bytes())
}

/// Writes the best so far: what was reached is on disk, whatever ends this program.
pub fn keep(job: &Job<'_>, best: &Resolved, check: &Signature, tally: Tally) {
    let comments = [
        format!("Violates {check}; {} so far: shrinking has not ended.", size(best)),
        format!("It failed in {} of {} runs.", tally.failed, tally.runs),
    ];
    if let Err(error) = write(job.out, job.marked(best), (check.check(), check), &comments) {
        job.frontend.note(&error.to_string());
    }
}

/// How large it is, in words.
pub fn size(scenario: &Resolved) -> String {
    let counted = |count: usize, one: &str| match count {
        1 => format!("1 {one}"),
        count => format!("{count} {one}s"),
    };
    let operations = match scenario.op.len() {
        0 => counted(scenario.clients as usize, "client"),
        operations => counted(operations, "operation"),
    };
    let faults = counted(scenario.fault.len(), "fault event");
    format!("{faults}, {operations}, {}", counted(scenario.nodes as usize, "node"))
}
