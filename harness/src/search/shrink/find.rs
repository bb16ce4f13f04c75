//! Finds a seed with which a scenario fails.

use std::ops::Range;

use results::{Resolved, RunVerdict};

use super::passes::reseeded;
use crate::judge::signature::Signature;
use crate::run::{Finished, RunResult};
use crate::search::executor;
use crate::search::launcher::{Launcher, recurrences};

/// A run that failed.
pub struct Found {
    pub seed: u64,
    /// The run.
    pub finished: Finished,
    pub violated: Vec<Signature>,
}

/// Runs the scenario with these seeds, `workers` at once, until one of them violates `check` (or
/// anything, if none is named). Of those that fail at about the same time the lowest seed is taken.
/// Directories of runs that did not fail are removed.
pub fn find(
    launcher: &Launcher<'_>,
    scenario: &Resolved,
    seeds: Range<u64>,
    workers: usize,
    check: Option<&Signature>,
    should_stop: &(dyn Fn() -> bool + Sync),
) -> Option<Found> {
    let run = |seed| {
        let finished = launcher.run(&reseeded(scenario, Some(seed)))?;
        let violated = match &finished.result {
            RunResult::Judged(verdict) => matching(verdict, check),
            RunResult::NeverServed(_) | RunResult::Unsupported(_) => Vec::new(),
        };
        if violated.is_empty() {
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
        }
        Some(Found { seed, finished, violated })
    };
    let mut found = Vec::new();
    executor::for_each(seeds.take_while(|_| !should_stop()), workers, run, |outcome| {
        let has_run = outcome.is_some();
        found.extend(outcome.filter(|it| !it.violated.is_empty()));
        has_run && found.is_empty()
    });
    found.into_iter().min_by_key(|it| it.seed)
}

/// What the verdict says is violated, if the check asked for is among it.
fn matching(verdict: &RunVerdict, check: Option<&Signature>) -> Vec<Signature> {
    match check {
        Some(check) if check.find(verdict).is_none() => Vec::new(),
        _ => recurrences(verdict),
    }
}
