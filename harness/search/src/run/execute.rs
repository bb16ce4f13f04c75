//! Runs a seed once or repeatedly, and judges and compares the runs.
//!
//! Repeating a seed in lockstep checks determinism: each run must have the replies, the digest and
//! the verdicts of the first.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::host::{logging, machine};
use cluster::manifest::Manifest;
use engine::coordinator::event::Ending;
use engine::driver::Watcher;
use engine::driver::sim::lockstep::{Stats, Transcript};
use engine::driver::{storage, tidy_containers};
use judge::JudgeError;
use results::manifest::RunOutcome;
use results::scenario::CaseRun;
use results::{HarnessFailure, Overall, RunDir, RunVerdict, Settings};
use tokio::sync::mpsc;

use super::admission::Admission;
use super::drive::Repeatable;
use super::repetitions::Repetitions;
use super::wall_limit::Interrupts;
use super::{Prepared, UsageError, profile};

/// A finished run.
pub struct Finished {
    /// Its directory.
    pub run_dir: RunDir,
    /// Its verdict, or the reason why it has none.
    pub result: RunResult,
    /// In lockstep, the counts of its events and its virtual time.
    pub stats: Option<Stats>,
    /// The run's wall-clock duration, excluding the time for judging.
    pub driven_in: Duration,
    /// In lockstep, the nodes' replies, if the caller asked for them.
    pub transcript: Option<Transcript>,
    /// In lockstep, the digest of the run and of its parts, by name.
    pub digest: BTreeMap<String, String>,
}

impl Finished {
    /// Why this run of a case of the Raft suite has not tested its situation; `None` if it has.
    pub fn case_missed(&self) -> Option<String> {
        let case = Manifest::read(&self.run_dir.manifest()).ok().and_then(|it| it.internal.case);
        match (&self.result, case) {
            (RunResult::Judged(_), Some(case)) if !case.outcome.is_reached() => Some(case.evidence),
            (RunResult::Judged(verdict), Some(_)) if verdict.verdict != Overall::Unknown => None,
            _ => Some("its run was undecided".to_owned()),
        }
    }
}

/// Several runs of one seed.
pub struct Repeated {
    /// In the order of execution.
    pub runs: Vec<Finished>,
    /// In lockstep, a description of the first divergence.
    pub difference: Option<String>,
    /// In lockstep, whether all runs completed with the same digest and verdicts.
    pub is_alike: bool,
}

/// The verdict of a run, or the reason why it has none.
pub enum RunResult {
    /// The run was judged.
    Judged(Box<RunVerdict>),
    /// The nodes never became ready, for this reason; exit code 2.
    NeverServed(String),
    /// The system does not implement the workload, whatever the seed. Also exit code 2.
    Unsupported(String),
}

impl Prepared {
    /// Runs this seed, records it under `out`, and judges it.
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

    /// Like [`Prepared::run`], with a transcript. In lockstep, the nodes' replies are either
    /// recorded in the transcript or compared with it. [`Finished`] returns the transcript.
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
        let drawn = self.drawn_settings(seed)?.map(|it| self.for_scenario(it)).transpose()?;
        let drawn = drawn.as_ref().unwrap_or(self);

        let _admission = match self.backend().is_traced() {
            true => {
                Some(Admission::wait(|| !interrupts.is_empty() || watcher.is_cancelled()).await)
            }
            false => None,
        };

        let epoch_ns = machine::unix_ns();
        let began = Instant::now();
        let run_dir = self.links.create_run_dir(out, epoch_ns / 1_000_000)?;
        watcher.begin(&run_dir);

        // Lockstep runs may execute in parallel, each on its own thread.
        let (log, log_of_thread) = match self.backend().is_deterministic() {
            true => (None, logging::redirect_thread_to_file(&run_dir.harness_log()).ok()),
            false => (logging::into_file(&run_dir.harness_log()).ok(), None),
        };
        let mut repeatable = Repeatable { transcript, ..Repeatable::default() };
        let interrupts = Interrupts::new(interrupts.into());
        let driven = drawn
            .drive(seed, &run_dir, epoch_ns, began, &mut repeatable, &interrupts, watcher)
            .await;
        let driven_in = began.elapsed();

        let driven = match driven {
            Ok(ending) => {
                let again = Repetitions { drawn, run_dir: &run_dir, epoch_ns, interrupts, watcher };
                let examined = again.examine(seed, &ending).await;
                examined.map(|()| ending).map_err(|it| storage::explain(&it))
            }
            Err(why) => Err(why),
        };
        drop((log, log_of_thread));

        let driven = driven.and_then(|ending| {
            // A user's checker could mistake the gaps of an incomplete history for a violation.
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
                let unrecorded = keep_failure(&run_dir, why).err();
                RunResult::Judged(Box::new(judge_and_keep(&run_dir, unrecorded)))
            }
        };

        let has_failed =
            matches!(&result, RunResult::Judged(it) if it.verdict == Overall::Violation);
        // No verdict depends on the listing, and `export` says if it is missing.
        let _ = drawn.record_files(&run_dir, &repeatable.used, epoch_ns, has_failed);
        if has_failed {
            drawn.record_provenance(&run_dir);
        }

        let is_valid = matches!(&result, RunResult::Judged(it) if it.verdict == Overall::Valid);
        tidy_containers(&run_dir, &drawn.nodes(), is_valid);
        let Repeatable { transcript, stats, digest, .. } = repeatable;
        Ok(Finished { run_dir, result, stats, driven_in, transcript, digest })
    }

    /// The settings of this seed, if the scenario leaves some to it.
    fn drawn_settings(&self, seed: u64) -> Result<Option<Settings>, UsageError> {
        if let Some(run @ CaseRun { attempt: Some(attempt), .. }) = &self.scenario.case {
            return self.attempt(run, *attempt, seed).map(Some);
        }
        Ok(match self.varied_case()? {
            Some(case) => Some(self.variation(case, seed)),
            None => profile::draw(&self.scenario, &self.built.system.sizes, seed),
        })
    }

    /// Runs a seed several times. In lockstep, each run is compared with the first: the nodes'
    /// replies as they arrive, and the digests at the end.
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
        let mut divergence = None;

        for _ in 0..times.max(1) {
            let interrupts = interrupts();
            if !runs.is_empty() && !interrupts.is_empty() {
                break;
            }

            let mut finished =
                self.run_compared(seed, out, transcript.take(), interrupts, watcher).await?;
            transcript = finished.transcript.take().map(Transcript::rewound);
            let diverged = transcript.as_ref().and_then(Transcript::divergence);
            divergence = divergence.or(diverged.map(str::to_owned));

            let outcome = Manifest::read(&finished.run_dir.manifest()).map(|it| it.outcome.clone());
            let was_interrupted = matches!(outcome, Ok(RunOutcome::Interrupted));
            let is_over = was_interrupted || !matches!(finished.result, RunResult::Judged(_));
            if was_interrupted {
                // The digest of an interrupted run is not comparable.
                finished.digest.clear();
            }
            runs.push(finished);
            if is_over {
                break;
            }
        }

        // A run that ended early has no digest.
        let whole: Vec<&Finished> = runs.iter().filter(|run| !run.digest.is_empty()).collect();
        let differing = whole.iter().skip(1).find(|run| run.digest != whole[0].digest);
        let difference = differing.map(|run| {
            let parts = whole[0].digest.iter().filter(|(part, digest)| {
                part.as_str() != "run" && run.digest.get(*part) != Some(digest)
            });
            let parts: Vec<&str> = parts.map(|(part, _)| part.as_str()).collect();
            let divergence = divergence.as_ref().map_or(String::new(), |divergence| {
                format!(": {divergence}; docs/internals/determinism.md#when-runs-differ lists common sources of nondeterminism")
            });
            format!(
                "seed {seed} is not deterministic: runs {} and {} differ in {}{divergence}",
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

/// The storage problem that made these runs fail, and would make further runs under `out` fail too.
/// `repeated` is `None` if no run could start.
pub fn storage_problem(repeated: Option<&Repeated>, out: &Path) -> Option<String> {
    let Some(Repeated { runs, .. }) = repeated else { return storage::problem_above(out) };
    let failures = |finished: &Finished| match &finished.result {
        RunResult::Judged(verdict) => verdict.harness_failures.clone(),
        RunResult::NeverServed(_) | RunResult::Unsupported(_) => Vec::new(),
    };
    let failures: Vec<HarnessFailure> = runs.iter().flat_map(failures).collect();
    if failures.iter().any(|it| storage::lack_of_space(&it.reason) == Some(nix::Error::EFBIG)) {
        // The disk has space, but the next run would reach RLIMIT_FSIZE too.
        return Some(storage::FILE_SIZE_LIMIT.to_owned());
    }
    (!failures.is_empty()).then(|| storage::problem_above(out)).flatten()
}

/// Records a harness failure in the manifest, so that a later `check` reports it too. Returns the
/// reason if it cannot be recorded.
fn keep_failure(run_dir: &RunDir, reason: String) -> Result<(), String> {
    let path = run_dir.manifest();
    let Ok(mut manifest) = Manifest::read(&path) else { return Err(reason) };
    manifest.outcome = RunOutcome::Failed { reason: reason.clone() };
    manifest.write(&path).map_err(|_| reason)?;
    // The manifest supersedes this file.
    let _ = std::fs::remove_file(run_dir.record_failure());
    Ok(())
}

/// Judges a run from its files and writes `verdict.json`. An error becomes a harness failure, which
/// is reported beside the findings.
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
    fn a_harness_failure_is_recorded_in_the_manifest_or_returned() {
        let out = tempfile::tempdir().unwrap();
        let run_dir = RunDir::create(out.path(), 0, || 7).unwrap();
        let why = || "no address is free".to_owned();
        assert_eq!(keep_failure(&run_dir, why()), Err(why()));
        let running = Manifest::new(results::RunManifest {
            outcome: RunOutcome::Running,
            ..(*cluster::testing::manifest()).clone()
        });
        running.write(&run_dir.manifest()).unwrap();
        assert_eq!(keep_failure(&run_dir, why()), Ok(()));
        let kept = Manifest::read(&run_dir.manifest()).unwrap().outcome.clone();
        assert_eq!(kept, RunOutcome::Failed { reason: why() });
    }
}
