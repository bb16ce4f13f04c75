//! Carries one run through: prepares the system, drives the cluster, judges what was recorded.

mod availability;
mod byzantine;
mod defaults;
mod drive;
mod faults;
mod gst;
mod hooks;
pub(crate) mod inputs;
mod maelstrom;
pub(crate) mod page;
mod prepared;
mod wall_limit;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use results::manifest::RunOutcome;
use results::{HarnessFailure, RunDir, RunVerdict};
use tokio::sync::mpsc;

use crate::coordinator::event::Ending;
use crate::driver::Watcher;
use crate::driver::sim::lockstep::{Stats, Transcript};
use crate::driver::storage;
use crate::host::{logging, machine};
use crate::judge::{self, JudgeError};
use crate::manifest::Manifest;
pub use crate::system::Backend;
pub use defaults::{make_absolute, resolve, resolve_standalone};
pub(crate) use defaults::{resolve_for_search, resolve_with_origins};
pub use drive::{FileStamps, begins_ns};
pub(crate) use hooks::Hooks;
pub use prepared::Prepared;

/// A run cannot begin as asked for; exit code 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Why a system could not be prepared. Only `conform` tells the cases apart.
#[derive(Debug)]
pub enum SetupError {
    /// Its `describe` command failed, which breaks the node contract.
    Describe(String),
    Usage(UsageError),
}

impl From<UsageError> for SetupError {
    fn from(error: UsageError) -> SetupError {
        SetupError::Usage(error)
    }
}

impl From<SetupError> for UsageError {
    fn from(error: SetupError) -> UsageError {
        match error {
            SetupError::Describe(why) => UsageError(why),
            SetupError::Usage(error) => error,
        }
    }
}

/// What came of a run.
pub struct Finished {
    /// Where it is recorded.
    pub run_dir: RunDir,
    /// What to make of it.
    pub result: RunResult,
    /// In lockstep: what it took.
    pub stats: Option<Stats>,
    /// Real time that it took, judging not included.
    pub driven_in: Duration,
    /// In lockstep: the nodes' answers, if they were asked for.
    pub transcript: Option<Transcript>,
    /// In lockstep: the digest of the run and of its parts, by name.
    pub digest: BTreeMap<String, String>,
}

/// The same run, several times.
pub struct Repeated {
    /// The runs, first one first.
    pub runs: Vec<Finished>,
    /// In lockstep: that a repetition did something else, in a sentence.
    pub difference: Option<String>,
    /// In lockstep: all of them came to their ends, and did the same.
    pub is_alike: bool,
}

/// What only a run in lockstep has.
#[derive(Default)]
struct Repeatable {
    transcript: Option<Transcript>,
    stats: Option<Stats>,
    digest: BTreeMap<String, String>,
    /// After which turns it ended early.
    stopped: Vec<u64>,
}

/// What to make of a run.
pub enum RunResult {
    /// It was judged.
    Judged(Box<RunVerdict>),
    /// The nodes never served: nothing was tested. A sentence for the user; exit code 2.
    NeverServed(String),
    /// The system does not implement the workload, whatever the seed. Also exit code 2.
    Unsupported(String),
}

impl Prepared {
    /// Runs with this seed, records under `out`, and judges.
    ///
    /// # Errors
    /// [`UsageError`] if the run directory cannot be made.
    pub async fn run(
        &self,
        seed: u64,
        out: &Path,
        interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<Finished, UsageError> {
        self.run_compared(seed, out, None, interrupts, watcher).await
    }

    /// The same; in lockstep `transcript` takes the nodes' answers, or is compared with them. It
    /// comes back in [`Finished`].
    ///
    /// # Errors
    /// [`UsageError`] if the run directory cannot be made.
    pub async fn run_compared(
        &self,
        seed: u64,
        out: &Path,
        transcript: Option<Transcript>,
        interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<Finished, UsageError> {
        let epoch_ns = machine::unix_ns();
        let began = Instant::now();
        let run_dir = self.create_run_dir(out, epoch_ns / 1_000_000)?;
        watcher.begin(&run_dir);
        // Runs in lockstep may go on side by side, each on a thread of its own.
        let (log, log_of_thread) = match self.backend().is_deterministic() {
            true => (None, logging::of_thread_into_file(&run_dir.harness_log()).ok()),
            false => (logging::into_file(&run_dir.harness_log()).ok(), None),
        };
        let mut repeatable = Repeatable { transcript, ..Repeatable::default() };
        let driven =
            self.drive(seed, &run_dir, epoch_ns, began, &mut repeatable, interrupts, watcher).await;
        drop((log, log_of_thread));
        let driven_in = began.elapsed();
        let driven = driven.and_then(|ending| {
            // Of a run that was cut short a checker may take what is missing for a violation.
            if ending == Ending::Completed {
                let asked = self.workloads.ask_checkers(&run_dir, self.scenario.budget.time);
                asked.map_err(|error| storage::explain(&error))?;
            }
            Ok(ending)
        });
        let result = match driven {
            Ok(Ending::NeverServed(why)) => RunResult::NeverServed(why),
            Ok(Ending::Unsupported(why)) => RunResult::Unsupported(why),
            Ok(_) => RunResult::Judged(Box::new(judge_and_keep(&run_dir, None))),
            Err(why) => {
                let untold = keep_failure(&run_dir, why).err();
                RunResult::Judged(Box::new(judge_and_keep(&run_dir, untold)))
            }
        };
        let Repeatable { transcript, stats, digest, .. } = repeatable;
        Ok(Finished { run_dir, result, stats, driven_in, transcript, digest })
    }

    /// Runs the same seed `times` over. In lockstep each run must do what the first one did: the
    /// nodes' answers are compared as they come, and the digests at the end.
    ///
    /// # Errors
    /// [`UsageError`] if a run directory cannot be made.
    pub async fn repeat(
        &self,
        seed: u64,
        times: u32,
        out: &Path,
        mut interrupts: impl FnMut() -> mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<Repeated, UsageError> {
        let mut transcript = (times > 1).then(Transcript::default);
        let mut runs: Vec<Finished> = Vec::new();
        let mut parting = None;
        for _ in 0..times.max(1) {
            let interrupts = interrupts();
            if !runs.is_empty() && !interrupts.is_empty() {
                break;
            }
            let mut finished =
                self.run_compared(seed, out, transcript.take(), interrupts, watcher).await?;
            transcript = finished.transcript.take().map(Transcript::rewound);
            let parted = transcript.as_ref().and_then(Transcript::parting);
            parting = parting.or(parted.map(str::to_owned));
            let outcome = Manifest::read(&finished.run_dir.manifest()).map(|it| it.outcome.clone());
            let was_interrupted = matches!(outcome, Ok(RunOutcome::Interrupted));
            let is_over = was_interrupted || !matches!(finished.result, RunResult::Judged(_));
            if was_interrupted {
                // How far it came says nothing of the others.
                finished.digest.clear();
            }
            runs.push(finished);
            if is_over {
                break;
            }
        }
        // One that ended early has no digest.
        let whole: Vec<&Finished> = runs.iter().filter(|run| !run.digest.is_empty()).collect();
        let differing = whole.iter().skip(1).find(|run| run.digest != whole[0].digest);
        let difference = differing.map(|run| {
            let parts = whole[0].digest.iter().filter(|(part, digest)| {
                part.as_str() != "run" && run.digest.get(*part) != Some(digest)
            });
            let parts: Vec<&str> = parts.map(|(part, _)| part.as_str()).collect();
            let parting = parting.as_ref().map_or(String::new(), |parting| {
                format!(": {parting}; docs/internals/determinism.md#when-runs-differ lists common sources of nondeterminism")
            });
            format!(
                "seed {seed} is not deterministic: runs {} and {} differ in {}{parting}",
                whole[0].run_dir.id(),
                run.run_dir.id(),
                parts.join(", ")
            )
        });
        let difference = difference.or_else(|| {
            let checks = |run: &Finished| differing_verdicts(&whole[0].result, &run.result);
            let (run, checks) = whole.iter().find_map(|run| Some((run, checks(run)?)))?;
            Some(format!(
                "seed {seed} is not deterministic: runs {} and {} have the same digest, but \
                 differ in {checks}; a checker or an observer may be at fault, or --budget too low",
                whole[0].run_dir.id(),
                run.run_dir.id(),
            ))
        });
        let is_alike = whole.len() == times as usize && difference.is_none();
        Ok(Repeated { runs, difference, is_alike })
    }
}

/// Names the verdicts in which two results differ, if any.
fn differing_verdicts(one: &RunResult, other: &RunResult) -> Option<String> {
    let verdicts = |result: &RunResult| -> BTreeSet<(String, String)> {
        let RunResult::Judged(verdict) = result else { return BTreeSet::new() };
        let checks = verdict.checks.iter().map(|it| (it.name.clone(), format!("{:?}", it.verdict)));
        checks.chain([("the verdict".to_owned(), verdict.verdict.as_str().to_owned())]).collect()
    };
    let (one, other) = (verdicts(one), verdicts(other));
    let names: BTreeSet<&str> = one.symmetric_difference(&other).map(|it| &*it.0).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

/// Why no further run can be recorded under `out`, if that is what failed this one. `None` stands for a
/// run that could not begin.
pub fn storage_problem(repeated: Option<&Repeated>, out: &Path) -> Option<String> {
    let Some(Repeated { runs, .. }) = repeated else { return storage::problem_above(out) };
    let failures = |finished: &Finished| match &finished.result {
        RunResult::Judged(verdict) => verdict.harness_failures.clone(),
        RunResult::NeverServed(_) | RunResult::Unsupported(_) => Vec::new(),
    };
    let failures: Vec<HarnessFailure> = runs.iter().flat_map(failures).collect();
    if failures.iter().any(|failure| failure.reason.contains(storage::FILE_SIZE_LIMIT)) {
        // The disk has space, but the next run would come no further.
        return Some(storage::FILE_SIZE_LIMIT.to_owned());
    }
    (!failures.is_empty()).then(|| storage::problem_above(out)).flatten()
}

/// Notes in the manifest why the run could not be carried through, so that judging it again says
/// the same. The reason comes back if it cannot be noted.
fn keep_failure(run_dir: &RunDir, reason: String) -> Result<(), String> {
    let path = run_dir.manifest();
    let Ok(mut manifest) = Manifest::read(&path) else { return Err(reason) };
    manifest.outcome = RunOutcome::Failed { reason: reason.clone() };
    manifest.write(&path).map_err(|_| reason)?;
    // The manifest says it now.
    let _ = std::fs::remove_file(run_dir.record_failure());
    Ok(())
}

/// Judges a run from its files and writes `verdict.json`. Whatever goes wrong with that is a
/// failure of the harness that stands beside what was found.
fn judge_and_keep(run_dir: &RunDir, failed: Option<String>) -> RunVerdict {
    let mut failures: Vec<HarnessFailure> = Vec::new();
    if let Some(reason) = failed {
        failures.push(HarnessFailure { during: "driving the run".to_owned(), reason });
    }
    let verdict = match judge::run_dir(run_dir, judge::Options::default()) {
        Ok(verdict) => verdict,
        Err(JudgeError::NeverServed(reason)) => {
            RunVerdict::new(run_dir.id(), Vec::new(), vec![failure("starting the nodes", reason)])
        }
        Err(error) => RunVerdict::new(
            run_dir.id(),
            Vec::new(),
            vec![failure("judging the run", error.to_string())],
        ),
    };
    let mut verdict = judge::with_failures(verdict, failures);
    if let Err(error) = verdict.write(&run_dir.verdict()) {
        let failure = failure("writing the verdict", error.to_string());
        verdict = judge::with_failures(verdict, vec![failure]);
    }
    verdict
}

fn failure(during: &str, reason: String) -> HarnessFailure {
    HarnessFailure { during: during.to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_differ_if_any_check_does() {
        use results::Check;
        use results::CheckVerdict::{Unknown, Valid, Violation};
        let judged = |[history, own]: [_; 2]| {
            let checks = vec![Check::new("linearizable", history, ""), Check::new("own", own, "")];
            RunResult::Judged(Box::new(RunVerdict::new("x", checks, Vec::new())))
        };
        let differing = |one, other| differing_verdicts(&judged(one), &judged(other));
        assert_eq!(differing([Valid, Unknown], [Valid, Unknown]), None);
        assert_eq!(differing([Valid, Valid], [Valid, Unknown]).unwrap(), "own, the verdict");
        assert_eq!(differing([Violation, Valid], [Violation, Violation]).unwrap(), "own");
    }

    #[test]
    fn why_a_run_could_not_be_driven_is_told_by_its_files_or_beside_them() {
        let out = tempfile::tempdir().unwrap();
        let run_dir = RunDir::create(out.path(), 0, || 7).unwrap();
        let why = || "no address is free".to_owned();
        assert_eq!(keep_failure(&run_dir, why()), Err(why()));
        let running =
            update!(Manifest { outcome: RunOutcome::Running, ..crate::testing::manifest() });
        running.write(&run_dir.manifest()).unwrap();
        assert_eq!(keep_failure(&run_dir, why()), Ok(()));
        let kept = Manifest::read(&run_dir.manifest()).unwrap().outcome.clone();
        assert_eq!(kept, RunOutcome::Failed { reason: why() });
    }
}
