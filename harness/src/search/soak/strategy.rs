//! The strategy of a soak: schedules runs, records them, and shrinks each new kind of failure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use results::{Overall, Settings, exit_code};
use tokio::runtime::Handle;

use super::criteria::Criteria;
use super::damping;
use super::downtime;
use super::features::Features;
use super::guides::Guides;
use super::known::Day;
use super::log::{Omitted, Record, ShrinkResult};
use super::observe::{self, Place, Thresholds};
use super::retries::Retries;
use super::shrinker::Shrinker;
use super::store::{self, FirstFailure, Store};
use super::summary::{Problem, State, Summary};
use super::tally::Tally;
use crate::driver::storage;
use crate::host::cpu_meter::CpuMeter;
use crate::host::machine;
use crate::judge::{self, UNEXPECTED_EXIT};
use crate::run::{FileStamps, Prepared, Repeated, RunResult, UsageError, storage_problem};
use crate::search::capacity::{Gauge, Machine};
use crate::search::executor::{self, Strategy};
use crate::search::frontend::Frontend;
use crate::search::guide::signals::Reached;
use crate::search::guide::{self, Origin, Proposal, Search};
use crate::search::interrupts::Interrupts;
use crate::search::launcher::{Failure, Unwatched, caught};

/// How often the reports are written.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The corpus is saved as often as the reports, but saving may take only 1/200 of the time.
const SAVE_TIME_DIVISOR: u32 = 200;
/// The time that cancelled runs get for judging.
const JUDGING_MAX: Duration = Duration::from_secs(5);
/// The soak aborts after this many runs if all are undecided, and the last one's nodes never
/// served.
const NEVER_SERVED_MAX: u64 = 3;
/// The soak aborts after this many runs if all are undecided.
const UNDECIDED_MAX: u64 = 50;
/// The soak aborts after this many harness failures, if they are at least half of its runs.
const HARNESS_FAILURES_MAX: u64 = 50;

/// The fixed inputs of the scheduler.
pub struct Setup<'a> {
    /// The built system of each cell.
    pub prepared: &'a [Prepared],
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
}

impl Setup<'_> {
    /// Whether all runs are cancelled.
    fn is_over(&self) -> bool {
        self.interrupts.was_signalled() || !self.interrupts.is_wanted(0)
    }
}

/// How a search changes a run of a cell.
struct Steering {
    proposal: Proposal,
    scenario: Settings,
    syscalls_max: Option<u64>,
}

enum Job {
    /// A run, with its scenario if the search changes it. The job first deletes an earlier run's directory,
    /// to keep that I/O off the scheduler's thread.
    Run(Place, Option<Box<Steering>>, Option<PathBuf>),
    /// A failure to shrink, the number of its run's signatures that were shrunk before, and whether
    /// its backend is deterministic.
    Shrink(FirstFailure, usize, bool),
}

enum Output {
    Run(Place, Result<Repeated, Failure>, Option<(Proposal, Option<Reached>)>, Option<Features>),
    Shrink(Option<ShrinkResult>),
}

/// A soak in progress.
struct Scheduler<'a, D> {
    setup: &'a Setup<'a>,
    store: Store,
    display: D,
    guides: Guides,
    next_save: Instant,
    cpu: CpuMeter,
    /// The CPU time already attributed to records, in milliseconds.
    cpu_recorded: u64,
    /// The file stamps and version of each cell's system.
    systems: Vec<(FileStamps, String)>,
    /// Failed runs to repeat on the current version, scheduled before new runs.
    reruns: BTreeSet<u64>,
    retries: Retries,
    /// Runs that an interruption left unfinished.
    missing: VecDeque<u64>,
    next: u64,
    /// Failures that wait to be shrunk, one at a time.
    failures: VecDeque<FirstFailure>,
    is_shrinking: bool,
    running: usize,
    workers: usize,
    /// In real time the first run executes alone, and its resource usage sets `workers`.
    gauge: Option<Gauge>,
    /// Directories of recorded runs, to be deleted.
    garbage: Vec<PathBuf>,
    reported: Instant,
    over_since: Option<Instant>,
    is_judging_interrupted: bool,
    problem: Option<Problem>,
}

fn today() -> Day {
    Day::of(machine::unix_ns() / 1_000_000)
}

/// Executes the soak's remaining runs and returns its summary.
pub fn run(
    setup: &Setup<'_>,
    store: Store,
    finished: store::Progress,
    guides: Guides,
    display: impl FnMut(&Store),
) -> Summary {
    let is_deterministic = setup.prepared.iter().all(|it| it.backend().is_deterministic());
    let workers = setup.jobs.or_else(|| is_deterministic.then(executor::processors));
    let folder = store.folder().to_owned();
    let running = folder.join("running");
    let cells = store.plan().cells.clone();
    let mut scheduler = Scheduler {
        setup,
        failures: store.unshrunk_failures(today()).into(),
        store,
        display,
        guides,
        next_save: Instant::now() + REPORT_EVERY,
        cpu: CpuMeter::start(),
        cpu_recorded: 0,
        systems: Vec::new(),
        reruns: BTreeSet::new(),
        retries: Retries::default(),
        missing: finished.missing.into(),
        next: finished.next,
        is_shrinking: false,
        running: 0,
        workers: workers.unwrap_or(1),
        gauge: None,
        garbage: Vec::new(),
        reported: Instant::now(),
        over_since: None,
        is_judging_interrupted: false,
        problem: None,
    };

    scheduler.refresh_versions();
    // Overwrite a resumed soak's previous summary at once, because that summary marks all of the
    // soak's failures as reported.
    scheduler.report();
    scheduler.gauge = workers.is_none().then(Gauge::start);

    // The scheduler applies its own limit, which varies.
    executor::execute(&mut scheduler, usize::MAX, |job| match job {
        Job::Run(place, guided, garbage) => {
            let _ = garbage.map(std::fs::remove_dir_all);
            let (proposal, scenario) =
                guided.map(|it| (it.proposal, (it.scenario, it.syscalls_max))).unzip();
            let (mut reached, mut features) = (None, None);
            let repeated = caught(|| {
                let cell = &setup.prepared[place.cell];
                let own = scenario
                    .map(|(it, most)| cell.for_search(it).map(|it| it.stopping_after(most)));
                let own = own.transpose()?;
                let (prepared, mut watcher) = (own.as_ref().unwrap_or(cell), Unwatched);
                let seed = proposal.as_ref().map_or(place.seed, |it| it.origin.seed);
                let interrupts = || setup.interrupts.receiver(place.run);
                let run = prepared.repeat(seed, 1, &running, interrupts, &mut watcher);
                let repeated = setup.runtime.block_on(run)?;
                reached =
                    own.zip(repeated.runs.first()).and_then(|(own, it)| guide::reached(it, &own));
                if let Some(run) = repeated.runs.first()
                    && let RunResult::Judged(verdict) = &run.result
                    && matches!(verdict.verdict, Overall::Valid | Overall::Violation)
                {
                    features = Features::read(&run.run_dir, verdict, &cells[place.cell].name);
                }
                Ok(repeated)
            });

            let place = Place { ended_unix_ms: machine::unix_ns() / 1_000_000, ..place };
            Output::Run(place, repeated, proposal.map(|it| (it, reached)), features)
        }
        Job::Shrink(failure, earlier, is_deterministic) => Output::Shrink(setup.shrinker.shrink(
            &failure,
            earlier,
            &folder,
            is_deterministic,
            || setup.is_over(),
        )),
    });

    let _ = std::fs::remove_dir_all(running);
    scheduler.save();
    scheduler.conclude()
}

impl<D: FnMut(&Store)> Strategy for Scheduler<'_, D> {
    type Job = Job;
    type Output = Output;

    fn next(&mut self) -> Option<Job> {
        if self.setup.is_over() {
            return None;
        }

        let plan = self.store.plan();
        while !self.is_shrinking
            && let Some(failure) = self.failures.pop_front()
        {
            // A run that only crossed a threshold cannot be shrunk, because `shrink` does not check
            // thresholds.
            let named = failure.signature.as_ref().map(|it| vec![it.check().to_owned()]);
            let is_threshold = Thresholds::are_all(named.as_ref().unwrap_or(&failure.violated));
            if self.setup.shrinker.is_enabled() && !is_threshold {
                self.is_shrinking = true;
                let backend = self.setup.prepared[plan.cell_of(failure.run)].backend();
                let earlier = self.store.shrunk_signatures(failure.run);
                return Some(Job::Shrink(failure, earlier, backend.is_deterministic()));
            }
        }

        if self.running >= self.workers.saturating_sub(usize::from(self.is_shrinking)).max(1) {
            return None;
        }
        // Retries come late, because most earlier failures recur without them.
        let left = self.setup.deadline.map(|it| it.saturating_duration_since(Instant::now()));
        let is_late = left.zip(plan.length).is_some_and(|(left, length)| left < length.0 / 4)
            && self.setup.criteria.unmet(self.store.tally(), false).is_none()
            || self.running == 0 && self.missing.is_empty() && plan.next_from(self.next).is_none();
        let budget = |cell: usize| {
            self.setup.shrinker.budget(self.setup.prepared[cell].backend().is_deterministic())
        };
        let retry = (is_late && !self.is_shrinking)
            .then(|| self.retries.next(self.store.tally(), plan, budget));
        let (retry, origin) = retry.flatten().unzip();

        let rerun = retry.or_else(|| self.reruns.pop_first());
        let run = rerun.or_else(|| self.missing.pop_front());
        let run = run.or_else(|| plan.next_from(self.next).inspect(|run| self.next = run + 1))?;
        let origin = origin.or_else(|| self.store.tally().failed_branches.get(&run).cloned());
        let origin = origin.unwrap_or(Origin::fresh(plan.seed_of(run)));
        let seed = if run < Record::FIRST_RETRY { plan.seed_of(run) } else { origin.seed };
        let cell = plan.cell_of(run);

        // The system may be replaced during the soak.
        if self.systems[cell].0 != self.setup.prepared[cell].system_stamps() {
            self.refresh_versions();
        }

        self.running += 1;
        let system = self.systems[cell].1.clone();
        let (proposal, omitted) = match rerun {
            Some(_) => (origin.into(), Omitted::new()),
            None => self.propose(cell, origin),
        };

        // A rerun has to be decided, whatever it costs.
        let effort = &self.store.tally().cells[cell].effort;
        let syscalls_max = effort[usize::from(!proposal.origin.episodes.is_empty())].limit();
        let plan = self.store.plan();
        let has_own_limit = plan.cells[cell].scenario.wall_limit.is_some();
        let syscalls_max = syscalls_max.filter(|_| rerun.is_none() && !has_own_limit);

        let is_plain = plan.search_of(cell) == Search::Random
            && !plan.profiles.contains_key(&cell)
            && proposal.origin == Origin::fresh(seed);
        let guided = (!is_plain).then(|| {
            let scenario = proposal.origin.of(&plan.scenario(cell));
            Box::new(Steering { proposal, scenario, syscalls_max })
        });
        Some(Job::Run(
            Place { run, cell, seed, system, omitted, ended_unix_ms: 0 },
            guided,
            self.garbage.pop(),
        ))
    }

    fn observe(&mut self, output: Output) {
        match output {
            Output::Run(place, repeated, guided, features) => {
                self.running -= 1;
                self.retries.running.take_if(|it| *it == place.run);
                if let Some(gauge) = self.gauge.take() {
                    let nodes = self.store.plan().cells[place.cell].scenario.nodes;
                    self.workers = Machine::here().fits(gauge.stop(1, nodes));
                }

                let runs = self.store.tally().counts.runs;
                self.record(place, repeated, guided);
                if let Some(features) = features.filter(|_| self.store.tally().counts.runs > runs) {
                    self.store.add_features(features);
                }
            }
            Output::Shrink(shrink_result) => {
                self.is_shrinking = false;
                if let Some(Err(error)) = shrink_result.map(|it| self.store.add_shrink_result(it)) {
                    self.stop(exit_code::HARNESS_FAILURE, storage::explain(&error));
                }
            }
        }
    }

    fn tick(&mut self) {
        if let Some(since) = self.over_since {
            if since.elapsed() >= JUDGING_MAX
                && !std::mem::replace(&mut self.is_judging_interrupted, true)
            {
                judge::interrupt();
            }
        } else if self.setup.is_over() || self.setup.deadline.is_some_and(|at| Instant::now() >= at)
        {
            self.cancel();
        } else if self.reported.elapsed() >= REPORT_EVERY {
            self.report();
        } else if Instant::now() >= self.next_save {
            self.save();
        }
        (self.display)(&self.store);
    }
}

impl<D> Scheduler<'_, D> {
    /// A cell's next run, and the faults that it omits. `fresh` is the run without a search.
    fn propose(&mut self, cell: usize, fresh: Origin) -> (Proposal, Omitted) {
        let Some(guide) = self.guides.of(cell) else { return (fresh.into(), Omitted::new()) };
        let mut proposal = guide.propose(fresh.seed);
        if proposal.origin != fresh || self.store.plan().search_of(cell) == Search::Guided {
            return (proposal, Omitted::new());
        }

        let drawn = self.setup.prepared[cell].drawn_kinds();
        let omitted = damping::omitted(self.store.tally(), cell, fresh.seed, drawn);
        proposal.origin.omitted = omitted.values().cloned().collect();
        (proposal, omitted)
    }

    fn cancel(&mut self) {
        if self.over_since.is_none() {
            self.over_since = Some(Instant::now());
            self.setup.interrupts.end_runs_from(0);
        }
    }

    /// Aborts the soak. The first problem is the one reported.
    fn stop(&mut self, exit_code: u8, text: String) {
        self.problem.get_or_insert(Problem { exit_code, text });
        self.cancel();
    }

    /// Writes interim reports.
    fn report(&mut self) {
        self.reported = Instant::now();
        if let Err(error) = self.store.report(&self.summary(State::Running)) {
            self.stop(exit_code::HARNESS_FAILURE, storage::explain(&error));
        }
    }

    /// Saves the corpora. An error is not fatal: later soaks merely start without them.
    fn save(&mut self) {
        let began = Instant::now();
        if let Err(error) = self.guides.save(self.store.folder()) {
            self.setup
                .frontend
                .note(&format!("the corpus was not saved: {}", storage::explain(&error)));
        }
        self.next_save = Instant::now() + REPORT_EVERY.max(began.elapsed() * SAVE_TIME_DIVISOR);
    }

    fn summary(&self, state: State) -> Summary {
        let summary =
            self.store.summary(state, machine::unix_ns() / 1_000_000, self.setup.criteria);
        let summary = self.guides.describe(summary);
        self.setup.inherited.iter().fold(summary, Summary::ended_by)
    }

    fn conclude(self) -> Summary {
        let was_stopped = self.problem.is_some() || self.setup.interrupts.was_signalled();
        let state = if was_stopped { State::Stopped } else { State::Ended };
        let summary = self.problem.iter().fold(self.summary(state), Summary::ended_by);
        drop(self.display);
        if self.store.is_over_budget() {
            self.setup.frontend.note(
                "not every first failure was kept: kept runs take half of the free disk space",
            );
        }
        let Err(error) = self.store.report(&summary) else { return summary };
        let text = storage::explain(&error);
        self.setup.frontend.error(&format!("the reports could not be written: {text}"));
        summary.ended_by(&Problem { exit_code: exit_code::HARNESS_FAILURE, text })
    }

    /// Reads the versions of all cells, and schedules reruns for the failures of other versions.
    fn refresh_versions(&mut self) {
        // Compute each system's version only once: cells share systems, and a version requires
        // hashing the binary.
        let mut by_name = BTreeMap::new();
        self.systems.clear();
        for prepared in self.setup.prepared {
            let read = || (prepared.system_stamps(), prepared.system_version());
            let name = (prepared.system_name(), prepared.binary());
            self.systems.push(by_name.entry(name).or_insert_with(read).clone());
        }
        self.store.set_current(self.systems.iter().map(|it| it.1.clone()).collect());
        self.reruns = self.store.tally().pending_reruns(today());
    }

    fn record(
        &mut self,
        place: Place,
        repeated: Result<Repeated, Failure>,
        guided: Option<(Proposal, Option<Reached>)>,
    ) {
        let (run, limits) = (place.run, self.store.plan().limits);
        let problem = storage_problem(repeated.as_ref().ok(), self.store.folder());
        let (mut record, checks, finished) = match repeated {
            Ok(repeated) => {
                let Some(finished) = repeated.runs.into_iter().next() else { return };
                let mut checks = observe::checks(&finished.result);
                checks.extend(limits.names().map(str::to_owned));
                let mut record = observe::record(place, &finished.result, limits);
                record.cut_short = record.violated.iter().any(|check| check == UNEXPECTED_EXIT)
                    && downtime::is_cut_short(&finished.run_dir);
                let has_episodes =
                    guided.as_ref().is_some_and(|it| !it.0.origin.episodes.is_empty());
                let syscalls = finished.stats.map(|it| it.syscalls).filter(|it| *it > 0);
                record.work = syscalls.filter(|_| !record.cut_short).map(|it| (it, has_episodes));
                record.cost_ms = observe::cost_ms(&finished);
                (record, checks, Some(finished))
            }
            Err(Failure::Usage(UsageError(reason)) | Failure::Panic(reason)) => {
                (place.record(Overall::HarnessFailure, reason), Vec::new(), None)
            }
        };

        // A run that was cancelled, or could not be recorded, is repeated when the soak resumes.
        let is_discarded = match record.verdict {
            Overall::Valid | Overall::Violation => false,
            Overall::Unknown | Overall::HarnessFailure => self.setup.is_over() || problem.is_some(),
        };

        if !is_discarded {
            let cpu_ms = self.cpu.elapsed().as_millis() as u64;
            record.cpu_ms = Some(cpu_ms - std::mem::replace(&mut self.cpu_recorded, cpu_ms));
            let plan = self.store.plan();
            record.is_starved = plan.draws_pace(record.cell)
                && (record.ok_under_faults == Some(0)
                    || record.faults.iter().flatten().all(|it| it.1.effective == 0)
                    || record.ok < plan.cells[record.cell].scenario.min_ok);

            record.is_steered =
                guided.as_ref().is_some_and(|it| it.0.origin != Origin::fresh(record.seed));
            if record.is_retry() {
                record.origin =
                    guided.map(|it| it.0.origin).filter(|it| *it != Origin::fresh(record.seed));
            } else if let Some(((proposal, reached), guide)) =
                guided.zip(self.guides.of(record.cell))
            {
                record.new_states = guide.learn(&proposal, reached.as_ref());
                // The episodes of a valid run are not worth their space in the log.
                let is_cited = record.verdict != Overall::Valid && record.is_steered;
                record.origin =
                    Some(proposal.origin).filter(|it| !it.branches.is_empty() || is_cited);
            }

            let is_current = self.store.tally().versions.is_current(&record);
            let kinds = self.store.tally().groups.len();
            let exercised = finished.as_ref().and_then(|it| observe::exercised(&it.result));
            let logged = exercised.map_or(Ok(()), |exercised| self.store.log_exercised(exercised));
            let logged = logged.and_then(|()| match finished.as_ref().map(|it| &it.result) {
                Some(RunResult::Judged(verdict)) => {
                    self.store.log_limitations(record.cell, verdict)
                }
                _ => Ok(()),
            });
            let run_dir = finished.as_ref().map(|it| &it.run_dir);
            match logged.and_then(|()| self.store.add_run(record, checks, run_dir)) {
                Ok(first) => self.failures.extend(first),
                Err(error) => self.stop(exit_code::HARNESS_FAILURE, storage::explain(&error)),
            }

            // If the system was replaced during this run, repeat the failed run on the new version.
            if !is_current && self.store.tally().pending_reruns(today()).contains(&run) {
                self.reruns.insert(run);
            }
            // Report at once, so that a kill cannot leave a report that omits this failure.
            if self.store.tally().groups.len() > kinds {
                self.report();
            }
            if let Some(problem) =
                reason_to_abort(self.store.tally(), finished.as_ref().map(|it| &it.result))
            {
                self.stop(problem.exit_code, problem.text);
            }
        }

        self.garbage.extend(finished.map(|it| it.run_dir.path().to_owned()));
        if let Some(problem) = problem {
            self.stop(exit_code::HARNESS_FAILURE, problem);
        }
    }
}

/// The reason to abort the soak, if further runs would be useless.
fn reason_to_abort(tally: &Tally, last: Option<&RunResult>) -> Option<Problem> {
    let counts = tally.counts;
    if let Some(RunResult::Unsupported(why)) = last {
        return Some(Problem { exit_code: exit_code::USAGE, text: why.clone() });
    }
    if let Some(RunResult::NeverServed(why)) = last
        && counts.runs == counts.undecided
        && counts.runs >= NEVER_SERVED_MAX
    {
        let text = format!("the nodes served in none of {} runs: {why}", counts.runs);
        return Some(Problem { exit_code: exit_code::USAGE, text });
    }
    if counts.runs == counts.undecided && counts.runs >= UNDECIDED_MAX {
        let first = tally.undecided.values().min_by_key(|set| set.first.run);
        let why = first.map_or("", |set| set.first.reason.as_str());
        let text = format!("none of {} runs could be decided: {why}", counts.runs);
        return Some(Problem { exit_code: exit_code::UNKNOWN, text });
    }
    let failed = counts.harness_failed;
    (failed >= HARNESS_FAILURES_MAX && failed * 2 >= counts.runs).then(|| Problem {
        exit_code: exit_code::HARNESS_FAILURE,
        text: format!("whitewater itself failed in {failed} of {} runs", counts.runs),
    })
}
