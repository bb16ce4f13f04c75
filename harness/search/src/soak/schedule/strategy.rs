//! The strategy of a soak: schedules runs, records them, and shrinks each new kind of failure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cluster::host::cpu_meter::{CpuMeter, NodeTime};
use cluster::host::machine;
use engine::driver::storage;
use judge::signature::RAFT_SUITE;
use judge::triage::attribution::Standing;
use judge::triage::origin::RunKind;
use results::{Overall, RunDir, exit_code};

use super::attributions::{self, AttributionQueue, Clock, Phase};
use super::experiments::{self, Experiments, Planned};
use super::guides::Guides;
use super::jobs::{Change, Job, Output, Ran, RunJob, Setup, Visited};
use super::observe::{self, Place};
use super::retries::Retries;
use super::{suppression, templates};
use crate::change::pairs::Compared;
use crate::executor::capacity::{Gauge, Machine};
use crate::executor::{self, Strategy};
use crate::guide::{Allowance, Origin, Search, Turn};
use crate::known::file::today;
use crate::run::{FileStamps, RunResult, is_scripted, storage_problem};
use crate::soak::criteria::Extent;
use crate::soak::reports::summary::{Problem, State, Summary, can_shrink};
use crate::soak::store::log::{AttributionRecord, Omitted, Record};
use crate::soak::store::{self, FirstFailure, Store};
use crate::soak::tally::Tally;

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

#[derive(Clone)]
struct Build {
    stamps: FileStamps,
    version: String,
}

/// A soak in progress.
struct Scheduler<'a, D> {
    setup: &'a Setup<'a>,
    store: Store,
    display: D,
    guides: Guides,
    /// The time of the Raft suite, and the time that was left of the soak when this process began.
    allowance: Allowance,
    length: Option<Duration>,
    next_save: Instant,
    cpu: CpuMeter,
    /// The CPU time already attributed to records, in milliseconds.
    cpu_recorded: u64,
    node_cpu_recorded: NodeTime,
    /// The file stamps and version of each cell's system.
    systems: Vec<Build>,
    /// Failed runs to repeat on the current version, scheduled before new runs.
    reruns: BTreeSet<u64>,
    retries: Retries,
    experiments: Experiments,
    attributions: AttributionQueue,
    phase: Phase,
    /// The retry or the experiment in progress. Its result decides on the next.
    extra: Option<u64>,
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
    let plan = store.plan().clone();

    let mut scheduler = Scheduler {
        setup,
        failures: store.unshrunk_failures(today()).into(),
        attributions: AttributionQueue::resume(
            store.tally().suspicions.as_ref(),
            workers.unwrap_or(1),
            setup.deadline.is_some(),
        ),
        store,
        display,
        guides,
        allowance: Allowance::default(),
        length: setup.left(),
        next_save: Instant::now() + REPORT_EVERY,
        cpu: CpuMeter::start(),
        cpu_recorded: 0,
        node_cpu_recorded: NodeTime::total(),
        systems: Vec::new(),
        reruns: BTreeSet::new(),
        retries: Retries::default(),
        experiments: Experiments::default(),
        extra: None,
        phase: Phase::Search,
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
    executor::execute(&mut scheduler, usize::MAX, |job| job.run(setup, &plan, &folder, &running));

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
            && let Some(failure) = self.store.next_to_shrink(&mut self.failures, today())
        {
            let is_shrinkable = can_shrink(&failure.signature);
            if self.setup.shrinker.is_enabled() && is_shrinkable && plan.base.is_none() {
                self.is_shrinking = true;
                let backend = self.setup.prepared[plan.cell_of(failure.run)].backend();
                let earlier = self.store.shrunk_signatures(failure.run);
                return Some(Job::Shrink(failure, earlier, backend.is_deterministic()));
            }
        }

        let workers = self.workers.saturating_sub(usize::from(self.is_shrinking)).max(1);
        let free =
            workers.checked_sub(self.running + self.attributions.busy()).filter(|it| *it > 0)?;
        let has_runs = !self.missing.is_empty() || plan.next_from(self.next).is_some();
        let left = self.setup.left().zip(plan.length);
        if let Some(suspicions) = &self.store.tally().suspicions {
            let (runs, length) = (self.store.tally().counts.runs, plan.length.map(|it| it.0));
            let clock = Clock { runs, has_runs, length, left: self.setup.left() };
            self.phase = self.attributions.phase(suspicions, clock);
            let inquiry = self.attributions.next(suspicions, free, self.phase);
            if inquiry.is_some() || self.phase == Phase::Closing {
                return inquiry.map(|it| Job::Attribution(it.into()));
            }
        }

        let is_last = self.running == 0 && !has_runs;
        if let Some(job) = self.experiment(is_last) {
            return Some(job);
        }

        // Retries come late, because most earlier failures recur without them.
        let plan = self.store.plan();
        let is_late = left.is_some_and(|(left, length)| left < length.0 / 4)
            && self.setup.criteria.unmet(self.store.tally(), Extent::Part, today()).is_none();
        let may_retry = !self.is_shrinking && self.extra.is_none() && plan.base.is_none();
        let retry = ((is_late || is_last) && may_retry)
            .then(|| self.retries.next(self.store.tally(), plan, |cell| self.setup.budget(cell)));
        let (retry, origin) = retry.flatten().map(|it| (it.run, it.origin)).unzip();
        self.extra = self.extra.or(retry);

        let rerun = retry.or_else(|| self.reruns.pop_first());
        let run = rerun.or_else(|| self.missing.pop_front());
        let run = run.or_else(|| plan.next_from(self.next).inspect(|run| self.next = run + 1))?;
        let origin = origin.or_else(|| self.store.tally().failed_branches.get(&run).cloned());
        let origin = origin.unwrap_or(Origin::fresh(plan.seed_of(run)));
        let seed = if run < Record::FIRST_RETRY { plan.seed_of(run) } else { origin.seed };
        let cell = plan.cell_of(run);

        let place = self.place(run, cell, seed);
        let mut origin = if rerun.is_some() { origin } else { self.choose(run) };
        let omitted =
            if rerun.is_some() { Omitted::new() } else { self.suppress(cell, &mut origin) };

        // A rerun has to be decided, whatever it costs.
        let syscalls_max = self.syscalls_max(cell, &origin).filter(|_| rerun.is_none());

        let plan = self.store.plan();
        let is_plain = plan.search_of(cell) == Search::Random
            && !plan.profiles.contains_key(&cell)
            && origin == Origin::fresh(seed);
        let change = match is_plain {
            true => Change::None,
            false => Change::Steered(Box::new(origin.of(&plan.scenario(cell)))),
        };
        Some(self.start(Place { omitted, ..place }, origin, change, syscalls_max))
    }

    fn observe(&mut self, output: Output) {
        self.check_builds();
        match output {
            Output::Attribution(visited) => {
                let Visited { job, result, took } = *visited;
                let (run, cpu_ms) = (job.suspicion.run, self.take_cpu_ms());
                self.attributions.end(job, result.as_ref().ok(), took);

                // After a problem such as a full disk, its trials cannot be trusted.
                let logged = result.and_then(|conclusion| match self.problem.is_some() {
                    true => Ok(()),
                    false => Ok(self.store.add_attribution(AttributionRecord {
                        run,
                        cpu_ms,
                        conclusion,
                    })?),
                });
                match logged {
                    Ok(()) => self.report(),
                    Err(error) => self.stop(exit_code::HARNESS_FAILURE, error.to_string()),
                }
            }
            Output::Run(mut ran) => {
                self.running -= 1;
                self.attributions.of_runs += ran.took;
                self.allowance.end(is_planned_case(ran.record.run, &ran.origin), ran.took);
                self.extra.take_if(|it| *it == ran.record.run);
                self.experiments.add_time(ran.record.experiment.as_ref(), ran.took);
                if let Some(gauge) = self.gauge.take() {
                    let nodes = self.store.plan().cells[ran.record.cell].scenario.nodes;
                    self.workers = Machine::here().fits(gauge.stop(1, nodes));
                }

                let (runs, features) = (self.store.tally().counts.runs, ran.features.take());
                self.record(*ran);
                if let Some(features) = features.filter(|_| self.store.tally().counts.runs > runs) {
                    self.store.add_features(features);
                }
            }
            Output::Shrink(shrink_result) => {
                self.is_shrinking = false;
                if let Some(Err(error)) = shrink_result.map(|it| self.store.add_shrink_result(*it))
                {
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
        } else if self.setup.is_over() || self.is_past_deadline() {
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
    fn place(&mut self, run: u64, cell: usize, seed: u64) -> Place {
        // The system may be replaced during the soak.
        if self.systems[cell].stamps != self.setup.prepared[cell].system_stamps() {
            self.refresh_versions();
        }
        let system = self.systems[cell].version.clone();
        Place {
            run,
            cell,
            seed,
            system,
            omitted: Omitted::new(),
            experiment: None,
            ended_unix_ms: 0,
        }
    }

    /// Aborts a soak with `--base` if its comparisons can no longer be trusted.
    fn check_builds(&mut self) {
        let mut builds = self.setup.bases.iter().zip(self.setup.prepared);
        if let Some(problem) = self.setup.storage_problem.get() {
            self.stop(exit_code::HARNESS_FAILURE, problem.clone());
        } else if builds.any(|(base, candidate)| base.was_either_replaced(candidate)) {
            self.stop(exit_code::UNKNOWN, "a build was replaced during the soak".to_owned());
        }
    }

    /// The CPU time since the previous call.
    fn take_cpu_ms(&mut self) -> u64 {
        let cpu_ms = self.cpu.elapsed().as_millis() as u64;
        cpu_ms - std::mem::replace(&mut self.cpu_recorded, cpu_ms)
    }

    fn syscalls_max(&self, cell: usize, origin: &Origin) -> Option<u64> {
        let work_limit =
            &self.store.tally().cells[cell].work_limit[usize::from(!origin.episodes.is_empty())];
        work_limit.limit().filter(|_| {
            origin.stage != Some(RunKind::Rounds)
                && origin.case.is_none()
                && self.store.plan().cells[cell].scenario.wall_limit.is_none()
        })
    }

    fn start(
        &mut self,
        place: Place,
        origin: Origin,
        change: Change,
        syscalls_max: Option<u64>,
    ) -> Job {
        self.running += 1;
        let garbage = std::mem::take(&mut self.garbage);
        self.allowance.begin(is_planned_case(place.run, &origin));

        let is_paired = self.store.tally().suspicions.as_ref().is_some_and(|it| {
            let is_open =
                it.has(Standing::Doubt) || it.has(Standing::Lead) || it.base_problem().is_some();
            self.phase == Phase::Opening || is_open || !it.has_base_run(place.cell)
        });
        Job::Run(Box::new(RunJob { place, origin, change, syscalls_max, is_paired, garbage }))
    }

    fn experiment(&mut self, is_last: bool) -> Option<Job> {
        let tally = self.extra.is_none().then(|| self.store.tally())?;
        let Planned { experiment, original, folder } = self.experiments.next(
            tally,
            |cell| self.setup.budget(cell),
            !self.is_shrinking,
            is_last,
        )?;
        let (cell, origin) = (original.cell, original.origin());
        let run = *self.extra.insert(tally.next_extra(self.store.plan(), cell)?);

        let place = Place { experiment: Some(experiment), ..self.place(run, cell, origin.seed) };
        let syscalls_max = self.syscalls_max(cell, &origin);
        Some(self.start(place, origin, Change::Repeats(folder), syscalls_max))
    }

    /// Holds a failed run for attributions or experiments, or else has its directory deleted.
    fn dispose(&mut self, record: Record, run: &RunDir, compared: Option<Compared>) {
        let kept = record.kept.as_ref().map(|it| self.store.folder().join(it));
        if let Some((mut compared, suspicions)) =
            compared.zip(self.store.tally().suspicions.as_ref())
        {
            match kept.and_then(|it| RunDir::open(&it).ok()) {
                Some(kept) => compared.run = kept,
                None => compared.is_temporary = true,
            }
            return self.attributions.offer(record.run, compared, suspicions);
        }

        // An experiment changes the script, and so has no expectation of a case.
        let is_original_failure = record.causes.iter().any(|it| !it.signature.is_of(RAFT_SUITE))
            && record.experiment.is_none();
        let has_experiments = self.setup.shrinker.is_enabled() && self.setup.bases.is_empty();
        if !is_original_failure || !has_experiments {
            return self.garbage.push(run.path().to_owned());
        }

        // The nodes' files are most of a run, and no experiment reads them.
        self.garbage.push(run.nodes_dir());
        self.garbage.extend(self.experiments.offer(record, kept.unwrap_or(run.path().to_owned())));
    }

    fn choose(&mut self, run: u64) -> Origin {
        let plan = self.store.plan();
        let (cell, index) = (plan.cell_of(run), run / plan.cells.len() as u64);
        let time = self.length.map(|it| it.saturating_mul(self.workers as u32));
        let turn = Turn {
            prepared: &self.setup.prepared[cell],
            seed: plan.seed_of(run),
            index,
            index_in_shard: index / plan.shard.of,
            has_room_for_cases: self.allowance.has_room(time, plan.shard_runs()),
        };
        self.guides.of(cell).choose(&turn)
    }

    /// Takes from a run what frequent failures need, so that those do not hide others.
    fn suppress(&self, cell: usize, origin: &mut Origin) -> Omitted {
        let (tally, prepared) = (self.store.tally(), &self.setup.prepared[cell]);
        let (search, mut omitted) = (self.store.plan().search_of(cell), Omitted::new());

        if origin.is_fresh() && matches!(search, Search::Sequences | Search::Episodes) {
            omitted = suppression::omitted(tally, cell, origin.seed, prepared.drawn_kinds());
            origin.omitted = omitted.values().cloned().collect();
        }
        if let Some(api) = prepared.api().filter(|_| !is_scripted(prepared.scenario())) {
            let suppressed = templates::suppressed(tally, api, cell, origin.seed);
            origin.damped = suppressed.values().cloned().collect();
            origin.damped.extend(templates::futile_groups(tally, api, cell, origin.seed));
            omitted.extend(suppressed);
        }
        omitted
    }

    fn is_past_deadline(&self) -> bool {
        self.setup.left().is_some_and(|it| it.is_zero())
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
            let read =
                || Build { stamps: prepared.system_stamps(), version: prepared.system_version() };
            let name = (prepared.system_name(), prepared.binary());
            self.systems.push(by_name.entry(name).or_insert_with(read).clone());
        }
        self.store.set_current(self.systems.iter().map(|it| it.version.clone()).collect());
        self.reruns = self.store.tally().pending_reruns(today());
    }

    fn record(&mut self, Ran { mut record, origin, repeated, lesson, compared, took, .. }: Ran) {
        let overtime = self.over_since.map_or(Duration::ZERO, |it| it.elapsed());
        record.wall_ms = Some(took.saturating_sub(overtime).as_millis() as u64);
        let (run, limits) = (record.run, self.store.plan().limits);
        let problem = storage_problem(repeated.as_ref(), self.store.folder());
        if repeated.as_ref().is_some_and(|it| it.runs.is_empty()) {
            return;
        }

        let finished = repeated.and_then(|it| it.runs.into_iter().next());
        let checks = Vec::from_iter(finished.iter().flat_map(|it| {
            observe::checks(&it.result).into_iter().chain(limits.names().map(str::to_owned))
        }));
        if let Some(mut experiment) = record.experiment.take() {
            experiment.has_stayed =
                experiments::is_unexplained(self.store.tally(), &record, &experiment.signature);
            record.experiment = Some(experiment);
        }

        // A run that was cancelled, or could not be recorded, is repeated when the soak resumes.
        let is_discarded = match record.verdict {
            Overall::Valid | Overall::Violation => false,
            Overall::Unknown | Overall::HarnessFailure => self.setup.is_over() || problem.is_some(),
        };

        if is_discarded && self.is_past_deadline() && problem.is_none() {
            let is_plain = origin == Origin::fresh(record.seed);
            let (origin, cpu_ms) = ((!is_plain).then_some(origin), Some(self.take_cpu_ms()));
            let node_cpu = Some(self.node_cpu_recorded.take());
            if let Err(error) =
                self.store.add_cancelled(Record { origin, cpu_ms, node_cpu, ..record.clone() })
            {
                self.stop(exit_code::HARNESS_FAILURE, storage::explain(&error));
            }
        } else if !is_discarded {
            record.cpu_ms = Some(self.take_cpu_ms());
            record.node_cpu = Some(self.node_cpu_recorded.take());
            let plan = self.store.plan();
            let lacks_faults = record.faults.iter().flatten().all(|(_, it)| it.effective == 0);
            let lacks_successes = record.ok_under_faults == Some(0)
                || record.ok < plan.cells[record.cell].scenario.min_ok;
            record.is_starved =
                if lacks_faults { plan.draws_pace(record.cell) } else { lacks_successes };

            record.is_steered = origin != Origin::fresh(record.seed);
            if !record.is_retry() {
                self.guides.of(record.cell).learn(
                    &origin,
                    &lesson,
                    &self.setup.prepared[record.cell],
                );
            }
            // The episodes of a valid run are not worth their space in the log.
            let is_cited = record.is_retry() || record.verdict != Overall::Valid;
            record.origin =
                (record.is_steered && is_cited || origin.case.is_some()).then_some(origin);

            let is_current = self.store.tally().night.is_current(record.cell, &record.system);
            let kinds = self.store.tally().groups.len();
            let exercised = finished.as_ref().and_then(|it| observe::exercised(&it.result));
            let logged = exercised.map_or(Ok(()), |exercised| self.store.log_exercised(exercised));
            let logged = logged.and_then(|()| match finished.as_ref().map(|it| &it.result) {
                Some(RunResult::Judged(verdict)) => {
                    self.store.log_limitations(record.cell, verdict)
                }
                _ => Ok(()),
            });
            let logged = logged.and_then(|()| {
                let untested = self.setup.prepared[record.cell].untested();
                untested
                    .iter()
                    .try_for_each(|it| self.store.log_caveat(&format!("not covered: {it}")))?;
                let base = self.setup.bases.get(record.cell);
                base.iter()
                    .flat_map(|it| it.caveats())
                    .try_for_each(|it| self.store.log_caveat(it))?;
                let mut suspected = compared.iter().zip(&self.store.tally().suspicions);
                suspected
                    .try_for_each(|(it, all)| attributions::save(self.store.folder(), run, it, all))
            });
            let run_dir = finished.as_ref().map(|it| &it.run_dir);
            match logged.and_then(|()| self.store.add_run(&mut record, checks, run_dir)) {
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

        if let Some(finished) = finished {
            self.dispose(record, &finished.run_dir, compared);
        }
        if let Some(problem) = problem {
            self.stop(exit_code::HARNESS_FAILURE, problem);
        }
    }
}

/// Whether a run takes the time of the Raft suite. Retries and experiments have their own.
fn is_planned_case(run: u64, origin: &Origin) -> bool {
    run < Record::FIRST_RETRY && origin.case.is_some()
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
