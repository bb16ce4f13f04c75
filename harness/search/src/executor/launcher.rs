//! Runs one scenario on the calling thread: the body of an executor job.
//!
//! Searches such as shrinking run many scenarios on one built system, and mostly ask only whether a
//! given failure occurs. A `Launcher` holds what those runs share, such as the build and the
//! condition for stopping.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use cluster::host::{doctor, panics};
use cluster::manifest::Manifest;
use engine::coordinator::Snapshot;
use engine::driver::{Watcher, storage};
use judge::causes::{causes, findings, recurs};
use judge::finding::Finding;
use judge::signature::Signature;
use results::{CheckVerdict, RunDir, RunVerdict, Settings, Span};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::executor::early_stop::{EarlyStop, Question};
use crate::run::{Finished, Prepared, Repeated, RunResult, UsageError};

/// The recovery limit of a run that is only asked whether it has the stack of a known hang. A verdict
/// needs a long wait, but a stack does not.
const STACKS_AFTER: Duration = Duration::from_secs(2);

/// Runs scenarios of one system.
#[derive(Clone, Copy)]
pub struct Launcher<'a> {
    /// The built system. Its own scenario is ignored.
    pub prepared: &'a Prepared,
    /// The parent directory for run directories.
    pub out: &'a Path,
    pub runtime: &'a Handle,
    /// True once no more runs are needed. Runs in progress are then interrupted.
    pub should_stop: &'a (dyn Fn() -> bool + Sync),
    /// Caps the scenario's recovery limit. A cluster that a bug has broken may never recover, and
    /// most findings do not depend on recovery.
    pub recovery_max: Option<Duration>,
    /// Receives the first storage problem of any run, for searches that discard their runs.
    pub storage_problem: Option<&'a OnceLock<String>>,
    /// Receives the signatures of every run, likewise.
    pub signatures: Option<&'a Mutex<BTreeSet<Signature>>>,
    /// A lockstep run is stopped as soon as it shows this failure. Real-time runs are not checked
    /// while they run, because the checks would delay the clients.
    pub question: Option<Question<'a>>,
    /// See [`engine::coordinator::FaultPlan::optional_sites`].
    pub optional_sites: bool,
    /// Decides for [`Launcher::violates`], in place of the signature.
    pub filter: Option<&'a dyn Filter>,
    /// The finding that is being shrunk. [`Launcher::violates`] accepts no other bug with a similar signature.
    pub original: Option<&'a Finding>,
}

/// Narrows a search to some of the findings with its signature.
pub trait Filter: Sync {
    /// The finding of a run that the search is about.
    fn find(&self, run: &RunDir, verdict: &RunVerdict) -> Option<Finding>;
    /// Whether a complete run counts as failed. The filter must delete the run.
    fn accepts(&self, launcher: &Launcher<'_>, finished: Finished) -> bool;
}

/// Shows no progress.
pub struct Unwatched;

impl Watcher for Unwatched {
    fn show(&mut self, _: Duration, _: &Snapshot) {}
}

impl<'a> Launcher<'a> {
    /// A launcher whose runs are never stopped early.
    pub fn new(prepared: &'a Prepared, out: &'a Path, runtime: &'a Handle) -> Self {
        Launcher {
            prepared,
            out,
            runtime,
            should_stop: &|| false,
            recovery_max: None,
            storage_problem: None,
            signatures: None,
            question: None,
            optional_sites: false,
            filter: None,
            original: None,
        }
    }

    /// Like [`Launcher::run`], for callers that must not mistake a full disk for a result.
    ///
    /// # Errors
    /// The run failed because of its storage. The error names the disk.
    pub(crate) fn run_on_sound_disk(
        &self,
        scenario: &Settings,
    ) -> anyhow::Result<Option<Finished>> {
        let finished = self.run(scenario);
        match self.storage_problem_of(finished.as_ref()) {
            Some(problem) => Err(anyhow::anyhow!(problem)),
            None => Ok(finished),
        }
    }

    fn storage_problem_of(&self, finished: Option<&Finished>) -> Option<String> {
        let failures = match finished.map(|it| &it.result) {
            Some(RunResult::Judged(it)) if it.harness_failures.is_empty() => return None,
            Some(RunResult::Judged(verdict)) => &verdict.harness_failures[..],
            _ => &[],
        };
        // The run may have freed disk space since it failed, so also check the reasons of its
        // failures.
        let failure = failures.iter().find(|it| storage::lack_of_space(&it.reason).is_some());
        storage::problem_above(self.out).or(failure.map(|it| it.reason.clone()))
    }

    /// Runs a scenario once, with its seed; `None` if it cannot be run.
    pub fn run(&self, scenario: &Settings) -> Option<Finished> {
        let finished = self.launch(scenario);
        if let Some(first) = self.storage_problem
            && let Some(problem) = self.storage_problem_of(finished.as_ref())
        {
            first.get_or_init(|| problem);
        }
        if let (Some(all), Some(RunResult::Judged(verdict))) =
            (self.signatures, finished.as_ref().map(|it| &it.result))
        {
            let own = causes(verdict).into_iter().map(|it| it.signature);
            all.lock().unwrap_or_else(PoisonError::into_inner).extend(own);
        }
        finished
    }

    /// Whether one run of the scenario has the failure; `None` if the run was inconclusive. The run
    /// is not kept.
    pub fn violates(&self, scenario: &Settings, question: Question<'_>) -> Option<bool> {
        if let Some(filter) = self.filter {
            let is_accepted = filter.accepts(self, self.run(scenario)?);
            return (is_accepted || !(self.should_stop)()).then_some(is_accepted);
        }

        let hang = self.original.filter(|it| judge::is_located_hang(it));
        let recovery_max = hang.map(|_| STACKS_AFTER).or(self.recovery_max);
        let finished =
            Launcher { question: Some(question), recovery_max, ..*self }.run(scenario)?;

        let is_stuck = hang.is_some_and(|hang| {
            let manifest = Manifest::read(&finished.run_dir.manifest());
            manifest.is_ok_and(|it| judge::is_stuck_alike(hang, &it))
        });
        let _ = std::fs::remove_dir_all(finished.run_dir.path());
        match &finished.result {
            RunResult::Judged(_) if is_stuck => Some(true),
            RunResult::Judged(verdict) => {
                let is_same = self.original.is_none_or(|it| recurs(it, verdict));
                shows_failure(verdict, question.failure).map(|shows| shows && is_same)
            }
            RunResult::NeverServed(_) | RunResult::Unsupported(_) => None,
        }
    }

    /// The signature of a complete run's hang, if a thread is stuck where one of `hang` was. The run is
    /// not kept.
    pub(crate) fn signature_of_hang(
        &self,
        scenario: &Settings,
        hang: &Finding,
    ) -> Option<Signature> {
        let finished = self.run(scenario)?;
        let manifest = Manifest::read(&finished.run_dir.manifest());
        let _ = std::fs::remove_dir_all(finished.run_dir.path());

        let RunResult::Judged(verdict) = &finished.result else { return None };
        let own = causes(verdict).into_iter().find(judge::is_located_hang)?;
        judge::is_stuck_alike(hang, &manifest.ok()?).then(|| own.signature.recurrence())
    }

    fn launch(&self, given: &Settings) -> Option<Finished> {
        let mut scenario = given.clone();
        if let Some(most) = self.recovery_max {
            scenario.recovery_limit = Span(scenario.recovery_limit.0.min(most));
        }
        let seed = scenario.seed.unwrap_or(0);
        let mut prepared = self.prepared.for_scenario(scenario).ok()?;
        prepared.hooks.optional_sites = self.optional_sites;

        let (interrupt, interrupts) = mpsc::channel(1);
        let question = self.question.filter(|_| prepared.backend().is_deterministic());
        let should_stop =
            || (self.should_stop)() || self.question.is_some_and(|it| (it.is_cancelled)());
        let mut watcher =
            EarlyStop::new(question.map(|it| it.failure), &should_stop, interrupt.clone());
        watcher.original = self.original;
        let finished =
            self.runtime.block_on(prepared.run(seed, self.out, interrupts, &mut watcher)).ok()?;

        if let (Some(question), RunResult::Judged(verdict)) = (question, &finished.result)
            && watcher.has_found
            && !should_stop()
            && shows_failure(verdict, question.failure).is_none()
        {
            // The run was stopped early, but its final records no longer show the failure. Repeat
            // it without the early stop.
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            return Launcher { question: None, ..*self }.launch(given);
        }
        Some(finished)
    }
}

/// Fails early if the process lacks the privileges that runs need. Otherwise every run would end as
/// a harness failure.
pub fn require_privileges(prepared: &Prepared) -> Result<(), UsageError> {
    let (system, is_traced) = (prepared.system_name(), prepared.backend().is_traced());
    if !is_traced && !prepared.has_own_networks() {
        return Ok(());
    }
    doctor::probe_privileges(is_traced)
        .map_err(|why| UsageError(format!("system {system} needs {why}")))
}

/// Why a seed has no result.
pub enum Failure {
    /// The run could not start.
    Usage(UsageError),
    /// The harness panicked, with this location and message.
    Panic(String),
}

/// Executes a run, and converts a panic into an error, so that other runs are still reported.
pub fn caught(run: impl FnOnce() -> Result<Repeated, UsageError>) -> Result<Repeated, Failure> {
    let before = panics::count();
    match std::panic::catch_unwind(AssertUnwindSafe(run)) {
        Ok(repeated) => repeated.map_err(Failure::Usage),
        Err(_) => {
            let reason = panics::first_since(before).unwrap_or_else(|| "a panic".to_owned());
            Err(Failure::Panic(reason))
        }
    }
}

/// Whether the run has this failure; `None` if it is incomplete and does not show it.
pub(crate) fn shows_failure(verdict: &RunVerdict, failure: &Signature) -> Option<bool> {
    if failure.find(verdict).is_some() {
        return Some(true);
    }
    let is_cut =
        |one: &results::Check| one.name == "completed" && one.verdict == CheckVerdict::Unknown;
    let is_whole = verdict.harness_failures.is_empty() && !verdict.checks.iter().any(is_cut);
    (is_whole && !failure.may_be_untraced_in(verdict)).then_some(false)
}

/// The names of the violated checks.
pub fn violations(verdict: &RunVerdict) -> Vec<String> {
    let violated = verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Violation);
    violated.map(|check| check.name.clone()).collect()
}

/// For each finding of a verdict, the pattern that matches its recurrence in another run. The one that
/// names the run comes first.
pub fn recurrences(verdict: &RunVerdict) -> Vec<Signature> {
    let mut seen = BTreeSet::new();
    let all =
        causes(verdict).into_iter().chain(findings(verdict)).map(|it| it.signature.recurrence());
    all.filter(|signature| seen.insert(signature.clone())).collect()
}

#[cfg(test)]
mod tests {
    use results::{Check, HarnessFailure};

    use super::*;

    #[test]
    fn a_run_that_was_cut_short_shows_only_what_it_violated() {
        let verdict = |checks: &[(&str, CheckVerdict)], failed: bool| {
            let checks = checks.iter().map(|(name, it)| Check::new(name, *it, "")).collect();
            let failure = HarnessFailure { during: String::new(), reason: String::new() };
            RunVerdict::new("x", checks, if failed { vec![failure] } else { vec![] })
        };
        use CheckVerdict::{Unknown, Valid, Violation};
        assert_eq!(
            shows_failure(&verdict(&[("a", Violation), ("completed", Unknown)], true), &"a".into()),
            Some(true)
        );
        assert_eq!(
            shows_failure(&verdict(&[("a", Unknown), ("completed", Valid)], false), &"a".into()),
            Some(false)
        );
        assert_eq!(
            shows_failure(&verdict(&[("a", Valid), ("completed", Unknown)], false), &"a".into()),
            None
        );
        assert_eq!(
            shows_failure(&verdict(&[("a", Valid), ("completed", Valid)], true), &"a".into()),
            None
        );
    }
}
