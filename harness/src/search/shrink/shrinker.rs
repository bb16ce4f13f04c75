//! Decides whether candidate scenarios still fail, and caches the answers.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};

use results::Resolved;

use super::trial::{FAILED_LEAST, Tally};
use crate::judge::signature::Signature;
use crate::run::RunResult;
use crate::search::executor;
use crate::search::launcher::{Launcher, says};

/// Runs of a candidate that could not be carried through, after which it counts as not failing.
const VOID_MAX: u32 = 2;

/// Finds out what a scenario leads to.
pub trait Runner: Sync {
    /// Runs it once: whether it violates this check. `None` if it could not be carried through.
    fn violates(&self, scenario: &Resolved, check: &Signature) -> Option<bool>;
}

impl Runner for Launcher<'_> {
    /// Nothing of the run is left.
    fn violates(&self, scenario: &Resolved, check: &Signature) -> Option<bool> {
        let finished = self.run(scenario)?;
        // There are many, and they are not looked at again.
        let _ = std::fs::remove_dir_all(finished.run_dir.path());
        match &finished.result {
            RunResult::Judged(verdict) => says(verdict, check),
            RunResult::NeverServed(_) | RunResult::Unsupported(_) => None,
        }
    }
}

/// How far it is, for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// What is being done, such as `leaving out fault events`.
    pub doing: &'static str,
    /// Runs so far, and how many of them failed.
    pub tally: Tally,
    /// Fault events left.
    pub faults: usize,
    /// Operations left; none if clients do what the seed says.
    pub operations: usize,
    /// Nodes left.
    pub nodes: u32,
}

/// What shrinking needs of its surroundings.
pub struct Shrinker<'a> {
    runner: &'a dyn Runner,
    /// The check that must stay violated.
    pub(super) check: Signature,
    /// Most runs of a candidate. Where one does not settle it, two of them must fail.
    pub(super) tries: u32,
    /// Seeds that a scenario with fewer faults is tried with.
    pub(super) seeds: u64,
    /// Scenarios run side by side.
    pub(super) workers: usize,
    /// Options of the nodes that may be lowered.
    pub(super) numbers: Vec<String>,
    /// Whether to stop with the best so far: time is up, or the user asked for it.
    should_stop: &'a (dyn Fn() -> bool + Sync),
    show: &'a (dyn Fn(&Progress) + Sync),
    keep: &'a (dyn Fn(&Resolved, Tally) + Sync),
    /// What runs of each scenario came to, by its digest.
    known: Mutex<HashMap<[u8; 32], (bool, Tally)>>,
    /// The candidates that failed and were gone on with, the last one last.
    trail: Mutex<Vec<(Resolved, Tally)>>,
    runs: AtomicU64,
    judged: AtomicU64,
    failed: AtomicU64,
}

impl<'a> Shrinker<'a> {
    /// Shrinks what violates `check`. Progress is not shown, and one run decides.
    pub fn new(
        runner: &'a dyn Runner,
        check: &Signature,
        workers: usize,
        should_stop: &'a (dyn Fn() -> bool + Sync),
    ) -> Self {
        Shrinker {
            runner,
            check: check.clone(),
            tries: 1,
            seeds: 1,
            workers: workers.max(1),
            numbers: Vec::new(),
            should_stop,
            show: &|_| {},
            keep: &|_, _| {},
            known: Mutex::new(HashMap::new()),
            trail: Mutex::new(Vec::new()),
            runs: AtomicU64::new(0),
            judged: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }
    }

    /// Runs a candidate up to so many times.
    #[must_use]
    pub fn trying(self, tries: u32) -> Self {
        Shrinker { tries: tries.max(1), ..self }
    }

    /// Tries a scenario with fewer faults with so many seeds, and goes on with the one that fails: for systems in
    /// which nothing that comes after a fault stays the same without it.
    #[must_use]
    pub fn reseeding(self, seeds: u64) -> Self {
        Shrinker { seeds: seeds.max(1), ..self }
    }

    /// Also lowers these options of the nodes, which hold numbers.
    #[must_use]
    pub fn lowering(self, numbers: Vec<String>) -> Self {
        Shrinker { numbers, ..self }
    }

    /// Shows how far it is.
    #[must_use]
    pub fn shown_to(self, show: &'a (dyn Fn(&Progress) + Sync)) -> Self {
        Shrinker { show, ..self }
    }

    /// Hands over every new best, with what its runs came to.
    #[must_use]
    pub fn kept_by(self, keep: &'a (dyn Fn(&Resolved, Tally) + Sync)) -> Self {
        Shrinker { keep, ..self }
    }

    /// Runs so far.
    pub fn runs(&self) -> u64 {
        self.runs.load(Ordering::Relaxed)
    }

    /// The runs so far that could be judged.
    pub(super) fn tally(&self) -> Tally {
        let count = |of: &AtomicU64| of.load(Ordering::Relaxed) as u32;
        Tally { runs: count(&self.judged), failed: count(&self.failed) }
    }

    /// The candidates that failed and were gone on with, each smaller than the one before, with
    /// what their runs came to.
    pub fn into_trail(self) -> Vec<(Resolved, Tally)> {
        self.trail.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether to stop with what there is.
    pub(super) fn is_over(&self) -> bool {
        (self.should_stop)()
    }

    pub(super) fn show(&self, doing: &'static str, best: &Resolved) {
        (self.show)(&Progress {
            doing,
            tally: self.tally(),
            faults: best.fault.len(),
            operations: best.op.len(),
            nodes: best.nodes,
        });
    }

    /// The first of these scenarios that violates the check, with which the search goes on. Several
    /// are run at once; those behind the first failing one may be left out.
    pub fn first_failing(&self, candidates: &[Resolved]) -> Option<usize> {
        for (chunk_at, chunk) in candidates.chunks(self.workers).enumerate() {
            if self.is_over() {
                return None;
            }
            let at_once = self.workers / chunk.len();
            let tried = executor::map(chunk.iter(), self.workers, |one| self.try_out(one, at_once));
            let first = tried.iter().position(|(fails, _)| *fails);
            if let Some(at) = first {
                let (best, tally) = (&chunk[at], tried[at].1);
                (self.keep)(best, tally);
                let mut trail = self.trail.lock().unwrap_or_else(PoisonError::into_inner);
                trail.push((best.clone(), tally));
                return Some(chunk_at * self.workers + at);
            }
        }
        None
    }

    /// Runs a scenario so often, side by side; what those came to that could be judged.
    pub(super) fn run(&self, scenario: &Resolved, times: usize) -> Tally {
        self.runs.fetch_add(times as u64, Ordering::Relaxed);
        let came = executor::map(0..times, times, |_| self.runner.violates(scenario, &self.check));
        let mut tally = Tally::default();
        came.into_iter().flatten().for_each(|fails| tally.add(fails));
        self.judged.fetch_add(tally.runs.into(), Ordering::Relaxed);
        self.failed.fetch_add(tally.failed.into(), Ordering::Relaxed);
        tally
    }

    /// Runs a scenario until it is decided whether it fails, so often at once.
    fn try_out(&self, scenario: &Resolved, at_once: usize) -> (bool, Tally) {
        // An invalid scenario fails nothing.
        if scenario.check().is_err() {
            return (false, Tally::default());
        }
        let text = serde_json::to_vec(scenario).expect("a scenario has string keys");
        let key = *blake3::hash(&text).as_bytes();
        let known = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(tried) = known().get(&key) {
            return *tried;
        }
        let (mut tally, mut void) = (Tally::default(), 0);
        let needed = self.tries.min(FAILED_LEAST);
        let fails = loop {
            let times = at_once.clamp(1, (self.tries - tally.runs) as usize);
            let more = self.run(scenario, times);
            void += times as u32 - more.runs;
            tally = tally.and(more);
            if tally.failed >= needed {
                break true;
            }
            // Those that are left are too few, or it cannot be run.
            if tally.runs - tally.failed > self.tries - needed || void >= VOID_MAX {
                break false;
            }
            if self.is_over() {
                // Undecided: it is not gone on with, and not known to be no good either.
                return (false, tally);
            }
        };
        known().insert(key, (fails, tally));
        (fails, tally)
    }
}
