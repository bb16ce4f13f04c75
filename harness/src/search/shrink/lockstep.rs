//! Shrinking in lockstep, with the deterministic oracle.
//!
//! The passes stop at a local minimum. Until the result is small, they are restarted from other
//! failing runs ([`seed_search`]), and the best scenario of all restarts is kept.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use results::scenario::Mode;
use results::timeline::Detail;
use results::{RunDir, RunVerdict, Settings, Span};

use super::explicit;
use super::finding_time::{episodes_until, finding_time, truncate_after};
use super::job::{BUDGET, Job};
use super::outcome::{Confirmation, Shrunk, checkpoint, confirm_once};
use super::passes::{reduce, reseeded};
use super::seed_search::{self, SmallRunSearch, first_failing_seed};
use super::shrinker::{Oracle, Runner as _, Shrinker};
use crate::judge::signature::Signature;
use crate::manifest::Manifest;
use crate::search::early_stop::Question;
use crate::search::executor;
use crate::search::launcher::Launcher;
use crate::search::statistics::Rate;

/// The number of seeds to try for each subset of faults under the tracer, where any change alters
/// the thread schedule.
const TRACED_SEEDS: u64 = 3;
/// The maximum length of a run in the search for a failing seed. Many short runs find more failures
/// than a few long ones.
const SEARCH_LENGTH: Duration = Duration::from_secs(8);
/// Operations per second in that search, if the scenario sets no rate.
const SEARCH_RATE: f64 = 200.0;
/// The time limit for reproducing a real-time failure in lockstep. If that search fails, the rest
/// of the budget is needed to shrink in real time.
const SEARCH_MAX: Duration = Duration::from_mins(1);
/// The number of seeds to try with the recorded faults of a real-time run, before falling back to
/// random faults.
const RECORDED_FAULT_SEEDS: u64 = 24;
/// Runs that check that the result fails every time.
const CONFIRMATIONS: u32 = 3;
/// Runs that measure whether the result depends on its seed.
const OTHER_SEEDS: u64 = 8;

/// Restarts end once the best scenario is within both limits, because it is then small enough to
/// read.
const SMALL_FAULTS: usize = 3;
const SMALL_OPERATIONS: usize = 10;
/// The time limits of the first reduction, each seed search and each restart are the budget divided
/// by these numbers.
const FIRST_REDUCTION_DIVISOR: u32 = 6;
const SEARCH_DIVISOR: u32 = 4;
const RESTART_DIVISOR: u32 = 3;
const RESTARTS_MAX: u64 = 12;

/// The failing scenario from which shrinking starts.
struct Start {
    scenario: Settings,
    check: Signature,
    small_runs: Option<SmallRunSearch>,
}

/// The smallest scenario of all restarts.
#[derive(Default)]
struct Best(Mutex<Option<Settings>>);

impl Best {
    /// Keeps a failing scenario if it is the smallest so far, and returns whether it is.
    fn offer(&self, scenario: &Settings) -> bool {
        let mut best = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_smaller = best.as_ref().is_none_or(|best| size_key(scenario) < size_key(best));
        if is_smaller {
            *best = Some(scenario.clone());
        }
        is_smaller
    }

    fn get(&self) -> Option<Settings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn is_small(&self) -> bool {
        self.get().is_some_and(|best| {
            is_explicit(&best)
                && best.fault.len() <= SMALL_FAULTS
                && best.op.len() <= SMALL_OPERATIONS
        })
    }
}

/// The order of scenarios by size: those with scripted operations first, then by number of events,
/// number of nodes, serialized length and duration.
fn size_key(scenario: &Settings) -> (bool, usize, u32, usize, Duration) {
    let events = scenario.fault.len() + scenario.op.len() + scenario.episodes().len();
    let bytes = serde_json::to_string(&(&scenario.fault, &scenario.op, &scenario.options));
    let bytes = bytes.map_or(usize::MAX, |text| text.len());
    (!is_explicit(scenario), events, scenario.nodes, bytes, scenario.time_limit.0)
}

/// Shrinks the job's target. `None` if it is a real-time failure that lockstep does not reproduce.
///
/// # Errors
/// The reason why the failure could not be reproduced.
pub fn shrink(job: &Job<'_>) -> Result<Option<Shrunk>, String> {
    let Some(Start { scenario, check, mut small_runs }) = start(job)? else { return Ok(None) };
    let recovery_limit = job.target.scenario.recovery_limit;
    // A real-time failure that was reproduced in protocol lockstep does not need the longer default
    // budget of real time.
    let limit = match job.budget {
        Some(budget) => budget,
        None if job.prepared.backend().is_traced() => job.budget(),
        None => BUDGET.max(job.began.elapsed() + BUDGET / 2),
    };
    let is_over = || (job.is_interrupted)() || job.began.elapsed() >= limit;
    // The end of the current phase, in milliseconds since the job began.
    let deadline_ms = AtomicU64::new(u64::MAX);
    let begin_phase = |time: Duration| {
        deadline_ms.store((job.began.elapsed() + time).as_millis() as u64, Ordering::Relaxed);
    };
    let is_phase_over = || {
        is_over() || job.began.elapsed().as_millis() as u64 >= deadline_ms.load(Ordering::Relaxed)
    };
    let display = (job.display)(check.check(), job.began, limit);
    let launcher = Launcher { should_stop: &is_phase_over, ..job.launcher };
    let best = Best::default();
    let save = |one: &Settings, rate: Rate| {
        if best.offer(one) {
            checkpoint(job, one, &check, rate);
        }
    };
    save(&scenario, Rate { runs: 1, failed: 1 });
    let options = job.prepared.nodes_options();
    let seeds = if job.prepared.backend().is_traced() { TRACED_SEEDS } else { 1 };
    let shrinker = Shrinker::new(&launcher, &check, job.workers(), &is_phase_over)
        .with_numeric_options(seed_search::numeric_options(options))
        .with_oracle(Oracle::Deterministic { seeds })
        .on_progress(&*display)
        .on_accept(&save);
    begin_phase(limit / FIRST_REDUCTION_DIVISOR);
    let mut smallest = reduce(&shrinker, scenario.clone());
    for round in 0..RESTARTS_MAX {
        if best.is_small() || is_over() {
            break;
        }
        begin_phase(limit / SEARCH_DIVISOR);
        smallest = best.get().unwrap_or(smallest);
        let next = match &mut small_runs {
            Some(search) if round % 2 == 1 => search.next(job, &is_phase_over, |run, scenario| {
                Some(start_from_dir(job, run, scenario, &check).ok()?.scenario)
            }),
            _ => seed_search::pin(&shrinker, &smallest, options, round),
        };
        if let Some(next) = next {
            save(&next, Rate { runs: 1, failed: 1 });
            begin_phase(limit / RESTART_DIVISOR);
            reduce(&shrinker, next);
        }
    }
    begin_phase(limit);
    smallest = reduce(&shrinker, best.get().unwrap_or(smallest));
    // A shrunk run often still fails when its operations are scripted, even if the original run did
    // not.
    while !is_explicit(&smallest)
        && !is_over()
        && let Some(start) = rerun_as_explicit(job, &smallest, &check)
        && is_explicit(&start)
    {
        smallest = reduce(&shrinker, start);
    }
    if !is_over() {
        smallest = seed_search::unpin(&shrinker, smallest, recovery_limit);
    }
    let mut is_minimal = !is_over();
    let runs = shrinker.runs();
    let mut larger =
        Vec::from_iter(shrinker.into_accepted().into_iter().map(|it| it.0).chain([scenario]));
    larger.sort_by_cached_key(|it| Reverse(size_key(it)));
    drop(display);
    let confirm = |it: &Settings| confirm_once(&job.launcher, it, &check, Detail::Everything);
    let mut first = confirm(&smallest);
    // Candidate runs stop at the failure. In a complete run, the check may report a different
    // failure instead. If so, fall back to a larger scenario.
    while first.rate == (Rate { runs: 1, failed: 0 })
        && !(job.is_interrupted)()
        && let Some(next) = larger.pop()
    {
        (first, smallest, is_minimal) = (confirm(&next), next, false);
    }
    let confirmation =
        (1..CONFIRMATIONS).map(|_| confirm(&smallest)).fold(first, Confirmation::and);
    if confirmation.rate.failed == 0 {
        let _ = std::fs::remove_file(job.out);
        return Err(format!(
            "the shrunk scenario violated {check} in none of {} confirmation runs: nothing is \
             written",
            confirmation.rate.runs
        ));
    }
    let other_seeds = Some(with_other_seeds(job, &smallest, &check));
    Ok(Some(Shrunk {
        path: job.out.to_owned(),
        scenario: job.marked(&smallest),
        check,
        runs,
        elapsed: job.began.elapsed(),
        is_minimal,
        confirmation,
        is_deterministic: true,
        other_seeds,
    }))
}

/// Measures whether the scenario also fails with other seeds.
fn with_other_seeds(job: &Job<'_>, scenario: &Settings, check: &Signature) -> Rate {
    let began = Instant::now();
    let is_over = || (job.is_interrupted)() || began.elapsed() >= job.budget() / SEARCH_DIVISOR;
    let launcher = Launcher { should_stop: job.is_interrupted, ..job.launcher };
    let run = |offset: u64| {
        let seed = Some(scenario.seed.unwrap_or_default().wrapping_add(offset));
        launcher.violates(
            &reseeded(scenario, seed),
            Question { failure: check, is_cancelled: job.is_interrupted },
        )
    };
    let offsets = (1..=OTHER_SEEDS).take_while(|_| !is_over());
    executor::map(offsets, job.workers(), run).into_iter().flatten().collect()
}

/// Whether a scenario scripts its operations, so that the passes can remove them.
fn is_explicit(scenario: &Settings) -> bool {
    !scenario.op.is_empty()
}

/// Runs a scenario and converts that run into an explicit scenario.
fn rerun_as_explicit(job: &Job<'_>, scenario: &Settings, check: &Signature) -> Option<Settings> {
    let run = job.launcher.run(scenario)?.run_dir;
    let start = start_from_dir(job, &run, scenario, check);
    let _ = std::fs::remove_dir_all(run.path());
    Some(start.ok()?.scenario)
}

/// Finds a failing lockstep run to start from: the target itself, its recorded faults, or a seed.
fn start(job: &Job<'_>) -> Result<Option<Start>, String> {
    let target = job.target;
    let check = job.check();
    let is_in_real_time = !job.prepared.backend().is_deterministic();
    if let (Some((run, manifest, _)), Some(check), false) = (&target.run, &check, is_in_real_time) {
        return start_from_run(job, run, manifest, &target.scenario, check).map(Some);
    }
    let limit = if is_in_real_time { (job.budget() / 3).min(SEARCH_MAX) } else { job.budget() };
    let is_over = || job.is_over(job.budget() - limit);
    if let Some(start) = recorded_faults(job, check.as_ref(), limit / 2)? {
        return Ok(Some(start));
    }
    job.frontend.step("looking for the failure in lockstep");
    let length = target.scenario.time_limit.0.min(SEARCH_LENGTH);
    let search = update!(Settings {
        mode: Mode::Lockstep,
        time_limit: Span(length),
        rate: target.scenario.rate.or(Some(SEARCH_RATE)),
        ..target.scenario.clone()
    });
    let own = target.scenario.seed.map(|seed| seed..seed.saturating_add(1));
    let seeds = own.into_iter().chain([job.seeds.clone()]);
    for seeds in seeds {
        if let Some(found) = first_failing_seed(job, &search, seeds, check.as_ref(), &is_over) {
            let check = check.or_else(|| job.choose(&found.violated)).unwrap_or_default();
            job.frontend.step(&format!("seed {} violates {check}", found.seed));
            return start_from_dir(job, &found.run, &search, &check).map(Some);
        }
    }
    match is_in_real_time {
        true => Ok(None),
        false => Err(
            "the failure was not found in lockstep: try more seeds (--seed) or a larger --budget"
                .to_owned(),
        ),
    }
}

/// Tries to reproduce a real-time run in lockstep by injecting its faults at the recorded times.
fn recorded_faults(
    job: &Job<'_>,
    check: Option<&Signature>,
    limit: Duration,
) -> Result<Option<Start>, String> {
    let (Some((run, manifest, _)), Some(check)) = (&job.target.run, check) else {
        return Ok(None);
    };
    job.frontend.step("trying the recorded faults in lockstep");
    let recorded = explicit::with_faults(run, manifest).map_err(|error| error.to_string())?;
    let recorded = update!(Settings {
        mode: Mode::Lockstep,
        system: job.target.scenario.system.clone(),
        rate: recorded.rate.or(Some(SEARCH_RATE)),
        ..recorded
    });
    let began = Instant::now();
    let is_over = || job.is_over(Duration::ZERO) || began.elapsed() >= limit;
    let first = manifest.seed;
    let seeds = first..first.saturating_add(RECORDED_FAULT_SEEDS);
    let found = first_failing_seed(job, &recorded, seeds, Some(check), &is_over);
    let Some(found) = found else { return Ok(None) };
    job.frontend.step(&format!("with seed {} they violate {check}", found.seed));
    start_from_dir(job, &found.run, &recorded, check).map(Some)
}

/// [`start_from_run`] with the manifest in the run directory.
fn start_from_dir(
    job: &Job<'_>,
    run: &RunDir,
    scenario: &Settings,
    check: &Signature,
) -> Result<Start, String> {
    let manifest = Manifest::read(&run.manifest()).map_err(|error| error.to_string())?;
    start_from_run(job, run, &manifest, scenario, check)
}

/// The most explicit form of a lockstep run that still fails. In order of preference it scripts the
/// counterexample's operations, all operations, only the faults, or nothing.
fn start_from_run(
    job: &Job<'_>,
    run: &RunDir,
    manifest: &Manifest,
    scenario: &Settings,
    check: &Signature,
) -> Result<Start, String> {
    let text = |error: results::Error| error.to_string();
    let common = |one: Settings| {
        update!(Settings {
            mode: Mode::Lockstep,
            system: scenario.system.clone(),
            min_ok: 1,
            ..one
        })
    };
    let verdict = RunVerdict::read(&run.verdict()).map_err(text)?;
    let violated = check.find(&verdict);
    let violated = violated.as_deref();
    // Truncating after the finding shortens every later run.
    let found_at = violated.and_then(|found| finding_time(run, manifest, found));
    let own = update!(Settings { seed: Some(manifest.seed), ..manifest.scenario.clone() });
    let mut candidates = Vec::from_iter(episodes_until(run, &own, found_at));
    // A script of many episodes would hardly repeat their races, so it waits until few are left.
    if own.episodes().len() <= SMALL_FAULTS {
        candidates = match violated {
            Some(found) => explicit::of_evidence(run, manifest, found).map_err(text)?,
            None => Vec::new(),
        };
        candidates.push(explicit::of_run(run, manifest).map_err(text)?);
        candidates.push(explicit::with_faults(run, manifest).map_err(text)?);
    }
    candidates.push(own);
    let with_prefix = |full: Settings| {
        let prefix = found_at.and_then(|found_at| truncate_after(&full, found_at));
        prefix.into_iter().chain([full])
    };
    let full: Vec<Settings> = candidates.into_iter().map(common).flat_map(with_prefix).collect();
    let with_short_recovery = |one: &Settings| {
        update!(Settings { recovery_limit: seed_search::recovery_limit(one, check), ..one.clone() })
    };
    let candidates: Vec<Settings> =
        full.iter().map(with_short_recovery).chain(full.iter().cloned()).collect();
    let is_over = || job.is_over(Duration::ZERO);
    let shrinker = Shrinker::new(&job.launcher, check, job.workers(), &is_over);
    match shrinker.first_failing(&candidates) {
        Some(at) => {
            let scenario = candidates[at].clone();
            let small_runs = SmallRunSearch::of_run(job, run, manifest, check, found_at);
            Ok(Start { scenario, check: check.clone(), small_runs })
        }
        None if is_over() => Err(format!(
            "stopped before the violation of {check} was reproduced: try a larger --budget"
        )),
        None => Err(format!(
            "the same seed does not violate {check} again: `whitewater replay` shows where the \
             runs diverge"
        )),
    }
}
