//! The jobs that a soak's worker threads execute: a run, the shrinking of a failure, or a step in
//! deciding whether a change introduced a failure (`--base`).
//!
//! A job also reads the files of its run, which keeps that I/O off the scheduler's thread.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use cluster::host::machine;
use cluster::manifest::Manifest;
use judge::UNEXPECTED_EXIT;
use results::{Overall, Settings};
use tokio::runtime::Handle;

use super::attributions::AttributionJob;
use super::downtime;
use super::experiments;
use super::features::Features;
use super::observe::{self, Place, Thresholds};
use super::shrinker::Shrinker;
use crate::change::attribute::Conclusion;
use crate::change::base::Base;
use crate::change::pairs::{Builds, Compared};
use crate::executor::frontend::{Frontend, usage};
use crate::executor::interrupts::Interrupts;
use crate::executor::launcher::{Failure, Launcher, Unwatched, caught};
use crate::guide::{Lesson, Origin};
use crate::run::{Finished, Prepared, Repeated, RunResult, UsageError};
use crate::soak::criteria::Criteria;
use crate::soak::plan::Plan;
use crate::soak::reports::summary::Problem;
use crate::soak::store::FirstFailure;
use crate::soak::store::log::{Record, ShrinkResult, Work};
use crate::soak::tally::suspicions::BaseRun;

/// One run in this many gives a JVM sites for coverage alone, besides those that stall it.
const COVERAGE_PERIOD: u64 = 4;

/// The fixed inputs of the scheduler.
pub struct Setup<'a> {
    /// The built system of each cell.
    pub prepared: &'a [Prepared],
    /// The base of each cell; empty without `--base`.
    pub bases: &'a [Arc<Base>],
    pub runtime: &'a Handle,
    pub interrupts: &'a Interrupts,
    pub criteria: Criteria,
    /// The unreported failure of an earlier soak, which fails this one.
    pub inherited: Option<Problem>,
    pub deadline: Option<Instant>,
    /// `--jobs`.
    pub jobs: Option<usize>,
    pub shrinker: Shrinker,
    pub frontend: &'a dyn Frontend,
    /// The first storage problem of the runs that are not logged, such as the base's.
    pub storage_problem: OnceLock<String>,
}

impl Setup<'_> {
    /// The time for shrinking, testing or retrying one failure of a cell.
    pub fn budget(&self, cell: usize) -> Duration {
        self.shrinker.budget(self.prepared[cell].backend().is_deterministic())
    }

    /// The time until the deadline.
    pub fn left(&self) -> Option<Duration> {
        self.deadline.map(|it| it.saturating_duration_since(Instant::now()))
    }

    /// Calls `work` with a cell's two builds; `None` without `--base`.
    fn on_both<T>(
        &self,
        cell: usize,
        prepared: &Prepared,
        running: &Path,
        work: impl FnOnce(Builds<'_>) -> T,
    ) -> Option<T> {
        let candidate = Launcher {
            should_stop: &|| self.is_over(),
            storage_problem: Some(&self.storage_problem),
            optional_sites: prepared.hooks.optional_sites,
            ..Launcher::new(prepared, running, self.runtime)
        };
        Some(work(Builds { candidate, base: self.bases.get(cell)? }))
    }

    /// Whether all runs are cancelled.
    pub fn is_over(&self) -> bool {
        self.interrupts.was_signalled() || !self.interrupts.is_wanted(0)
    }
}

/// How a run differs from its cell's scenario.
pub enum Change {
    None,
    Steered(Box<Settings>),
    /// An experiment on the run in this directory.
    Repeats(PathBuf),
}

pub struct RunJob {
    pub place: Place,
    pub origin: Origin,
    pub change: Change,
    pub syscalls_max: Option<u64>,
    /// Whether the base runs it too, even if it passes.
    pub is_paired: bool,
    /// Directories of earlier runs. The job deletes them, to keep that I/O off the scheduler's thread.
    pub garbage: Vec<PathBuf>,
}

pub enum Job {
    Run(Box<RunJob>),
    /// A failure to shrink, the number of its run's signatures that were shrunk before, and whether
    /// its backend is deterministic.
    Shrink(FirstFailure, usize, bool),
    Attribution(Box<AttributionJob>),
}

/// A run that has ended.
pub struct Ran {
    pub record: Record,
    pub origin: Origin,
    /// `None` if it could not start.
    pub repeated: Option<Repeated>,
    pub lesson: Lesson,
    pub features: Option<Features>,
    /// If it has findings that the base lacks.
    pub compared: Option<Compared>,
    pub took: Duration,
}

/// A visit to a suspicion that has ended.
pub struct Visited {
    pub job: AttributionJob,
    pub result: anyhow::Result<Conclusion>,
    pub took: Duration,
}

pub enum Output {
    Run(Box<Ran>),
    Shrink(Option<Box<ShrinkResult>>),
    Attribution(Box<Visited>),
}

impl Job {
    /// Executes the job of the soak in `folder`, with runs below `running`.
    pub fn run(self, setup: &Setup<'_>, plan: &Plan, folder: &Path, running: &Path) -> Output {
        match self {
            Job::Run(job) => Output::Run(Box::new(job.run(setup, plan, running))),
            Job::Shrink(failure, earlier, is_deterministic) => {
                let is_over = || setup.is_over();
                let result = setup.shrinker.shrink(
                    &failure,
                    earlier,
                    folder,
                    is_deterministic,
                    setup.left(),
                    is_over,
                );
                Output::Shrink(result.map(Box::new))
            }
            Job::Attribution(mut job) => {
                let (cell, began) = (plan.cell_of(job.suspicion.run), Instant::now());
                let result = setup.on_both(cell, &setup.prepared[cell], running, |builds| {
                    job.run(builds, folder, setup.budget(cell), setup.left())
                });
                let result = result.expect("a suspicion has a base");
                Output::Attribution(Box::new(Visited { job: *job, result, took: began.elapsed() }))
            }
        }
    }
}

impl RunJob {
    /// Makes the run below `running`, and reads its results.
    fn run(self, setup: &Setup<'_>, plan: &Plan, running: &Path) -> Ran {
        let RunJob { mut place, origin, change, syscalls_max, is_paired, garbage } = self;
        garbage.into_iter().for_each(|it| _ = std::fs::remove_dir_all(it));

        let began = Instant::now();
        let (mut lesson, mut features, mut compared) = (Lesson::default(), None, None);
        let repeated = caught(|| {
            let scenario = match (change, &place.experiment) {
                (Change::Steered(scenario), _) => Some(*scenario),
                (Change::Repeats(folder), Some(it)) => {
                    Some(experiments::scenario(&folder, &it.without).map_err(usage)?)
                }
                _ => None,
            };
            let cell = &setup.prepared[place.cell];
            let own = scenario.map(|it| cell.for_search(it)).transpose()?;
            let mut own = own.map(|it| it.stopping_after(syscalls_max));
            own.iter_mut().for_each(|it| it.hooks.optional_sites |= place.experiment.is_some());

            let prepared = own.as_ref().unwrap_or(cell);
            let is_measured = place.run % COVERAGE_PERIOD == 0 && place.experiment.is_none();
            let measured = is_measured.then(|| prepared.measuring_coverage()).transpose()?;

            let (prepared, mut watcher) = (measured.as_ref().unwrap_or(prepared), Unwatched);
            let interrupts = || setup.interrupts.receiver(place.run);
            let run = prepared.repeat(origin.seed, 1, running, interrupts, &mut watcher);
            let repeated = setup.runtime.block_on(run)?;

            let has_failed = |run: &&Finished| matches!(&run.result, RunResult::Judged(it) if matches!(it.verdict, Overall::Violation | Overall::Unknown));
            if let Some(run) = repeated.runs.first().filter(|it| is_paired || has_failed(it)) {
                compared =
                    setup.on_both(place.cell, prepared, running, |it| it.compare(run)).flatten();
            }
            if let Some(run) = repeated.runs.first().filter(|_| place.run < Record::FIRST_RETRY) {
                lesson = Lesson::of(run, &origin, cell);
                if let RunResult::Judged(verdict) = &run.result
                    && matches!(verdict.verdict, Overall::Valid | Overall::Violation)
                {
                    features = Features::read(&run.run_dir, verdict, &plan.cells[place.cell].name);
                }
            }
            Ok(repeated)
        });

        place.ended_unix_ms = machine::unix_ns() / 1_000_000;
        let mut record = match repeated.as_ref().map(|it| it.runs.first()) {
            Ok(Some(finished)) => record_of(finished, place, &origin, plan.limits),
            Ok(None) => place.record(Overall::Unknown, String::new()),
            Err(Failure::Usage(UsageError(reason)) | Failure::Panic(reason)) => {
                place.record(Overall::HarnessFailure, reason.clone())
            }
        };
        if let Some(size) = lesson.unserved_size {
            // The system never claimed to run with that many nodes.
            record.suspicions.clear();
            record.case_missed = Some(format!("a cluster of {size} nodes never served"));
        }
        record.base = compared.as_ref().map(|it| BaseRun::of(it, is_paired));
        let compared = compared.filter(|_| record.verdict == Overall::Violation);
        record.suspects = compared.as_ref().map(|it| it.pair.suspects());
        let compared = compared.filter(|_| record.suspects != Some(Vec::new()));
        Ran {
            record,
            compared,
            origin,
            repeated: repeated.ok(),
            lesson,
            features,
            took: began.elapsed(),
        }
    }
}

fn record_of(finished: &Finished, place: Place, origin: &Origin, limits: Thresholds) -> Record {
    // An experiment has another workload than the one for which the thresholds were chosen.
    let limits = if place.experiment.is_some() { Thresholds::default() } else { limits };
    let mut record = observe::record_in(Some(&finished.run_dir), place, &finished.result, limits);
    record.cut_short = record.violated.iter().any(|check| check == UNEXPECTED_EXIT)
        && downtime::is_cut_short(&finished.run_dir);

    let syscalls = finished.stats.map(|it| it.syscalls).filter(|it| *it > 0 && !record.cut_short);
    let is_dense = origin.stage.is_some_and(|it| it != judge::triage::origin::RunKind::Recoveries);
    let has_episodes = !origin.episodes.is_empty();
    let is_ordinary = !is_dense && origin.case.is_none();
    record.work = syscalls.filter(|_| is_ordinary).map(|syscalls| Work { syscalls, has_episodes });
    // Such a run has done all its work, but has tested as little.
    record.cut_short |= matches!(&finished.result, crate::run::RunResult::Judged(it) if crate::soak::tally::unexamined::is_most(it));
    record.cost_ms = observe::cost_ms(finished);
    record.case_missed = origin.attempt.and_then(|_| finished.case_missed());

    if !record.causes.is_empty()
        && let Ok(manifest) = Manifest::read(&finished.run_dir.manifest())
    {
        record.last_burst.extend(manifest.internal.states.into_iter().flat_map(|it| it.last_burst));
    }
    record
}
