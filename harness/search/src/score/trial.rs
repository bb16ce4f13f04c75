//! A trial: one search for the bugs of a scenario, until all are found or the CPU time is spent.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::host::cpu_meter::CpuMeter;
use results::{Overall, exit_code};
use serde::{Deserialize, Serialize};

use super::list::Bug;
use crate::executor::launcher::Launcher;
use crate::executor::{self, Strategy};
use crate::guide::{Allowance, Chooser, Lesson, Origin, SearchPlan, Turn};
use crate::run::{Finished, Prepared, RunResult};

/// A trial is abandoned after this many consecutive runs that test nothing.
const BROKEN_RUNS_MAX: usize = 3;

/// The result of a trial for one bug.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub runs: u64,
    pub undecided: u64,
    /// CPU seconds of the harness, the nodes and all helpers.
    pub cpu_s: f64,
    /// The checks that found the bug; empty if none did within the limit.
    pub checks: Vec<String>,
    /// The run that found it.
    pub origin: Option<Origin>,
}

/// An outcome, and the directory of the run that found the bug.
#[derive(Clone, Default)]
pub struct Find {
    pub outcome: Outcome,
    pub run: Option<PathBuf>,
}

/// Why a trial has no result, and the exit code for that.
pub struct Broken {
    pub exit_code: u8,
    pub why: String,
}

pub(super) struct Trial<'a> {
    pub bugs: &'a [&'a Bug],
    /// Its scenario has the heuristics of the search.
    pub prepared: &'a Prepared,
    pub plan: &'a SearchPlan,
    pub first_seed: u64,
    pub limit: Duration,
    pub jobs: usize,
}

/// The result of a proposed run.
struct Ran {
    origin: Origin,
    /// `None` if it could not start.
    finished: Option<Finished>,
    lesson: Lesson,
}

struct Searching<'a> {
    trial: &'a Trial<'a>,
    chooser: Chooser,
    allowance: Allowance,
    /// The CPU time when the latest run ended.
    observed: Duration,
    is_over: &'a AtomicBool,
    is_cancelled: &'a (dyn Fn() -> bool + Sync),
    started: u64,
    cpu: CpuMeter,
    /// By bug.
    finds: Vec<Find>,
    broken: Vec<Broken>,
}

impl Trial<'_> {
    /// Returns a result for each bug; `None` if cancelled.
    /// The process must do nothing else meanwhile, because its CPU time is the measure.
    pub fn run(&self, launcher: Launcher<'_>) -> Result<Option<Vec<Find>>, Broken> {
        let is_over = AtomicBool::new(false);
        let mut search = Searching {
            trial: self,
            chooser: Chooser::new(self.plan),
            allowance: Allowance::default(),
            observed: Duration::ZERO,
            is_over: &is_over,
            is_cancelled: launcher.should_stop,
            started: 0,
            cpu: CpuMeter::start(),
            finds: vec![Find::default(); self.bugs.len()],
            broken: Vec::new(),
        };
        let should_stop = || is_over.load(Ordering::Relaxed) || (launcher.should_stop)();
        let own = Launcher { should_stop: &should_stop, ..launcher };
        executor::execute(&mut search, self.jobs, |origin: Origin| {
            let finished = own.run(&origin.of(self.prepared.scenario()));
            let lesson = finished.as_ref().map(|it| Lesson::of(it, &origin, self.prepared));
            Ran { origin, finished, lesson: lesson.unwrap_or_default() }
        });
        if search.broken.len() >= BROKEN_RUNS_MAX || search.finds[0].outcome.runs == 0 {
            search.broken.pop().map_or(Ok(()), Err)?;
        }
        Ok(is_over.load(Ordering::Relaxed).then_some(search.finds))
    }
}

impl Searching<'_> {
    fn end(&mut self) {
        let cpu_s = self.cpu.elapsed().min(self.trial.limit).as_secs_f64();
        self.finds.iter_mut().filter(|it| it.run.is_none()).for_each(|it| it.outcome.cpu_s = cpu_s);
        self.is_over.store(true, Ordering::Relaxed);
    }

    fn count(&mut self, origin: &Origin, finished: &Finished) {
        let verdict = match &finished.result {
            RunResult::Judged(verdict) => verdict,
            RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
                return self.broken.push(Broken { exit_code: exit_code::USAGE, why: why.clone() });
            }
        };

        let shown = Vec::from_iter(self.trial.bugs.iter().map(|bug| bug.shown_by(verdict)));
        if let Some(failure) =
            verdict.harness_failures.first().filter(|_| shown.iter().all(Vec::is_empty))
        {
            let why = failure.reason.clone();
            return self.broken.push(Broken { exit_code: exit_code::HARNESS_FAILURE, why });
        }
        self.broken.clear();

        let cpu = self.cpu.elapsed();
        let open = self.finds.iter_mut().zip(shown).filter(|(find, _)| find.run.is_none());
        for (Find { outcome, run }, checks) in open {
            outcome.runs += 1;
            outcome.undecided += u64::from(verdict.verdict == Overall::Unknown);
            if !checks.is_empty() && cpu <= self.trial.limit {
                (outcome.checks, outcome.origin) = (checks, Some(origin.clone()));
                (outcome.cpu_s, *run) =
                    (cpu.as_secs_f64(), Some(finished.run_dir.path().to_owned()));
            }
        }

        if self.finds.iter().all(|it| it.run.is_some()) {
            self.end();
        }
    }
}

impl Strategy for Searching<'_> {
    type Job = Origin;
    type Output = Ran;

    fn next(&mut self) -> Option<Origin> {
        self.tick();
        if self.is_over.load(Ordering::Relaxed) || (self.is_cancelled)() {
            return None;
        }
        let origin = self.chooser.choose(&Turn {
            prepared: self.trial.prepared,
            seed: self.trial.first_seed.wrapping_add(self.started),
            index: self.started,
            index_in_shard: self.started,
            has_room_for_cases: self.allowance.has_room(Some(self.trial.limit), None),
        });
        self.started += 1;
        self.allowance.begin(origin.case.is_some());
        Some(origin)
    }

    fn observe(&mut self, Ran { origin, finished, lesson }: Self::Output) {
        let before = std::mem::replace(&mut self.observed, self.cpu.elapsed());
        self.allowance.end(origin.case.is_some(), self.observed.saturating_sub(before));

        let Some(finished) = finished else {
            let why = "a run could not start".into();
            return self.broken.push(Broken { exit_code: exit_code::HARNESS_FAILURE, why });
        };
        if !self.is_over.load(Ordering::Relaxed) && !(self.is_cancelled)() {
            self.chooser.learn(&origin, &lesson, self.trial.prepared);
            if lesson.unserved_size.is_none() {
                self.count(&origin, &finished);
            }
        }
        if self.finds.iter().all(|it| it.run.as_deref() != Some(finished.run_dir.path())) {
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
        }
    }

    fn tick(&mut self) {
        let is_spent =
            self.cpu.elapsed() >= self.trial.limit || self.broken.len() >= BROKEN_RUNS_MAX;
        if is_spent && !self.is_over.load(Ordering::Relaxed) {
            self.end();
        }
    }
}
