//! Shrinking in lockstep, with the deterministic oracle.
//!
//! The passes stop at a local minimum. Without the tracer, they are then restarted from other
//! failing runs ([`seed_search`]), and the best scenario of all restarts is kept.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster::manifest::Manifest;
use judge::finding::Finding;
use judge::signature::Signature;
use judge::triage::statistics::Rate;
use results::scenario::Mode;
use results::timeline::{Detail, Subject};
use results::{RunDir, Settings, Span};

use super::finding_time::{episodes_until, finding_time, truncate_after, workload_end};
use super::job::{BUDGET, Job, RecordedRun, Stopwatch};
use super::outcome::{Confirmation, Shrunk, checkpoint, confirm_once};
use super::passes::nodes::on_one_node;
use super::passes::reduce;
use super::seed_search::{self, SmallRunSearch, first_failing_seed};
use super::shrinker::{Oracle, Progress, Shrinker};
use super::{cuts, explicit, robust, spacing};
use crate::executor::early_stop::Question;
use crate::executor::launcher::Launcher;
use crate::issue::trials::Trials;
use crate::regressions::roles::Casting;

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
/// The first candidates of a hang that are tried on one node.
const ALONE_MAX: usize = 6;
/// Runs that check that the result fails every time.
const CONFIRMATIONS: u32 = 3;
/// The share of the budget at which the first of them is cut short.
const CONFIRMED_BY: f64 = 0.9;
/// Its repetition may exceed the budget by this much.
const OVERTIME: Duration = Duration::from_secs(5);
/// The share of the budget that is left for [`robust`], those runs and the [`Trials`].
const RESERVE_DIVISOR: u32 = 3;
/// The share of the remaining budget that [`robust`] may use. The rest measures the failure rate,
/// without which the result cannot show a fix.
const ROBUST_SHARE: f64 = 0.4;
/// The most seeds with which the failure rate is measured.
const RATE_SEEDS_MAX: u32 = 128;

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

type Show<'a> = &'a (dyn Fn(&Progress) + Sync);

/// The failing scenario from which shrinking starts.
struct Start {
    scenario: Settings,
    check: Signature,
    small_runs: Option<SmallRunSearch>,
    /// See [`Launcher::original`].
    original: Option<Finding>,
}

/// The smallest scenario of all restarts.
#[derive(Default)]
struct Best {
    scenario: Mutex<Option<Settings>>,
}

impl Best {
    /// Keeps a failing scenario if it is the smallest so far, and returns whether it is.
    fn offer(&self, scenario: &Settings) -> bool {
        let mut best = self.scenario.lock().unwrap_or_else(PoisonError::into_inner);
        let is_smaller = best.as_ref().is_none_or(|best| size_key(scenario) < size_key(best));
        if is_smaller {
            *best = Some(scenario.clone());
        }
        is_smaller
    }

    fn get(&self) -> Option<Settings> {
        self.scenario.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn is_small(&self) -> bool {
        self.get().is_some_and(|best| {
            is_explicit(&best)
                && best.fault.len() <= SMALL_FAULTS
                && best.op.len() <= SMALL_OPERATIONS
        })
    }
}

/// Orders scenarios by size. The fields are compared in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SizeKey {
    /// Scenarios with scripted operations come first.
    is_generated: bool,
    events: usize,
    nodes: u32,
    highest_position: u64,
    /// The serialized length.
    bytes: usize,
    duration: Duration,
}

fn size_key(scenario: &Settings) -> SizeKey {
    let events = scenario.fault.len() + scenario.op.len() + scenario.episodes().len();
    let bytes = serde_json::to_string(&(&scenario.fault, &scenario.op, &scenario.options));
    let bytes = bytes.map_or(usize::MAX, |text| text.len());
    let last = scenario.op.iter().filter_map(|it| it.position).max().unwrap_or(0);
    SizeKey {
        is_generated: !is_explicit(scenario),
        events,
        nodes: scenario.nodes,
        highest_position: last,
        bytes,
        duration: scenario.time_limit.0,
    }
}

/// Shrinks the job's target. `None` if it is a real-time failure that lockstep does not reproduce.
///
/// # Errors
/// The reason why the failure could not be reproduced.
pub fn shrink(job: &Job<'_>) -> Result<Option<Shrunk>, String> {
    let Some(start) = start(job)? else { return Ok(None) };
    let clock = Clock::of(job);
    let hang = start.original.clone().filter(judge::is_located_hang);
    let mut reduced = minimise(job, &clock, start);

    let step = |text| {
        if !(job.is_interrupted)() {
            job.frontend.step(text)
        }
    };
    // The bug report needs this run, so it precedes everything optional.
    step("confirming the result");
    if let Some(hang) = &hang {
        settle_hang(job, &clock, hang, &mut reduced);
    }
    let mut first = confirm_spaced(job, &clock, &mut reduced)
        .unwrap_or_else(|| confirm_or_fall_back(job, &clock, &mut reduced));

    step("looking for a form that fails under more seeds");
    let until = robust_until(job.began.elapsed(), clock.limit);
    let is_late = || clock.is_past(until);
    let phase = Job { launcher: Launcher { should_stop: &is_late, ..job.launcher }, ..*job };
    if let Some(better) = robust::choose(&phase, &reduced.smallest, &reduced.larger, &reduced.check)
    {
        let is_late = || clock.is_past(clock.limit.mul_f64(CONFIRMED_BY));
        let launcher = Launcher { should_stop: &is_late, ..job.launcher };
        let confirmation = confirm_once(&launcher, &better, &reduced.check, detail(job));
        if confirmation.violated.is_some() {
            (reduced.smallest, first) = (better, confirmation);
        }
    }

    let Reduced { smallest, check, runs, is_minimal, .. } = reduced;

    // An interrupted run takes a moment to end.
    let should_stop = || clock.is_past(clock.limit.mul_f64(0.98));
    let is_traced = job.prepared.backend().is_traced();
    let question = is_traced.then_some(Question { failure: &check, is_cancelled: &|| false });
    let rest = Launcher { should_stop: &should_stop, question, ..job.launcher };
    let more = (1..CONFIRMATIONS).take_while(|_| !should_stop());
    let confirm = |_| confirm_once(&rest, &smallest, &check, detail(job));
    let mut confirmation = more.map(confirm).fold(first, Confirmation::and);
    match confirmation.rate {
        // No run could be completed, which leaves the run that selected this scenario.
        Rate { runs: 0, .. } => confirmation.rate.add(true),
        Rate { runs, failed: 0 } => {
            let out = results::shown(job.out);
            return Err(format!(
                "the scenario in {out} violated {check} once, but in none of {runs} confirmation runs"
            ));
        }
        _ => {}
    }

    step("trying the result with other seeds, and in real time");
    let deadline = job.began.deadline(clock.limit);
    let trials = Trials::of(&rest, &smallest, &check, RATE_SEEDS_MAX, job.workers(), deadline);

    Ok(Some(Shrunk {
        script: None,
        path: job.out.to_owned(),
        scenario: job.marked(&smallest),
        original: job.target.scripted(),
        check,
        runs,
        elapsed: job.began.elapsed(),
        is_minimal,
        confirmation,
        is_deterministic: true,
        has_tried_kinds: is_traced,
        trials,
    }))
}

/// Spends the whole budget on the passes, for a job whose filter retains the result. Returns whether
/// they finished.
pub fn reduce_only(job: &Job<'_>) -> bool {
    let budget = Some(job.budget() * RESERVE_DIVISOR / (RESERVE_DIVISOR - 1));
    let job = &Job { budget, ..*job };
    start(job).ok().flatten().is_some_and(|start| minimise(job, &Clock::of(job), start).is_minimal)
}

fn robust_until(elapsed: Duration, budget: Duration) -> Duration {
    elapsed + budget.saturating_sub(elapsed).mul_f64(ROBUST_SHARE)
}

/// The time limit of a job.
struct Clock<'a> {
    began: Stopwatch,
    limit: Duration,
    is_interrupted: &'a (dyn Fn() -> bool + Sync),
}

impl<'a> Clock<'a> {
    fn of(job: &Job<'a>) -> Self {
        // A real-time failure that was reproduced in protocol lockstep does not need the longer
        // default budget of real time.
        let limit = match job.budget {
            Some(budget) => budget,
            None if job.prepared.backend().is_traced() => job.budget(),
            None => BUDGET.max(job.began.elapsed() + BUDGET / 2),
        };
        Clock { began: job.began, limit, is_interrupted: job.is_interrupted }
    }

    fn is_past(&self, time: Duration) -> bool {
        (self.is_interrupted)() || self.began.elapsed() >= time
    }

    fn is_over(&self) -> bool {
        self.is_past(self.limit.saturating_sub(self.limit / RESERVE_DIVISOR))
    }
}

struct Reduced {
    smallest: Settings,
    /// The failing scenarios to fall back to, the smallest last.
    larger: Vec<Settings>,
    check: Signature,
    runs: u64,
    is_minimal: bool,
}

/// Searches for the smallest failing scenario, and saves each improvement.
fn minimise(job: &Job<'_>, clock: &Clock<'_>, start: Start) -> Reduced {
    let Start { scenario, check, mut small_runs, original } = start;
    // The end of the current phase, in milliseconds since the job began.
    let deadline_ms = AtomicU64::new(u64::MAX);
    let begin_phase = |time: Duration| {
        deadline_ms.store((job.began.elapsed() + time).as_millis() as u64, Ordering::Relaxed);
    };
    let is_phase_over = || {
        clock.is_over()
            || job.began.elapsed().as_millis() as u64 >= deadline_ms.load(Ordering::Relaxed)
    };

    let display = (job.display)(check.check(), job.began, clock.limit);
    let launcher =
        Launcher { should_stop: &is_phase_over, original: original.as_ref(), ..job.launcher };
    let best = Best::default();
    let save = |one: &Settings, rate: Rate| {
        if best.offer(one) {
            checkpoint(job, one, &check, rate);
        }
    };
    save(&scenario, Rate { runs: 1, failed: 1 });

    let options = job.prepared.nodes_options();
    let is_traced = job.prepared.backend().is_traced();
    let mut shrinker = Shrinker::new(&launcher, &check, job.workers(), &is_phase_over)
        .with_numeric_options(seed_search::numeric_options(options))
        .with_oracle(Oracle::Deterministic { seeds: if is_traced { TRACED_SEEDS } else { 1 } })
        .on_progress(&*display)
        .on_accept(&save);
    // A cluster that is too small to serve does not get stuck in the same function.
    shrinker.runs_alone =
        job.prepared.runs_alone() || original.as_ref().is_some_and(judge::is_located_hang);

    let phase = &Job { launcher, ..*job };
    // A shrunk run often still fails when its operations are scripted, even if the original run did
    // not. Scripting it again also gives it the positions that it really has.
    let script_again = |reduced: &Settings| {
        let is_stale = !is_explicit(reduced) || reduced.op.iter().any(|it| it.position.is_some());
        let scripted = (is_stale && !is_phase_over())
            .then(|| rerun_as_explicit(phase, reduced, &check, &*display))??;
        (is_explicit(&scripted) && size_key(&scripted) < size_key(reduced)).then(|| {
            save(&scripted, Rate { runs: 1, failed: 1 });
            scripted
        })
    };

    let mut smallest = scenario.clone();
    if is_traced && !is_explicit(&smallest) {
        // A generated workload stays expensive, so it gets only part of the budget at first.
        begin_phase(clock.limit / SEARCH_DIVISOR);
        smallest = reduce(&shrinker, smallest);
        begin_phase(clock.limit);
        smallest = script_again(&smallest).unwrap_or(smallest);
    }

    let reduce = |shrinker: &Shrinker<'_>, scenario| {
        let reduced = reduce(shrinker, scenario);
        script_again(&reduced).map_or(reduced, |scripted| reduce(shrinker, scripted))
    };

    begin_phase(if is_traced { clock.limit } else { clock.limit / FIRST_REDUCTION_DIVISOR });
    smallest = reduce(&shrinker, smallest);

    for round in (0..RESTARTS_MAX).filter(|_| may_take_other_runs(job)) {
        if best.is_small() || clock.is_over() {
            break;
        }

        begin_phase(clock.limit / SEARCH_DIVISOR);
        smallest = best.get().unwrap_or(smallest);
        let next = match &mut small_runs {
            Some(search) if round % 2 == 1 => {
                search.next(phase, &is_phase_over, |run, scenario| {
                    Some(start_from_dir(phase, run, scenario, &check, &*display).ok()?.scenario)
                })
            }
            _ => seed_search::pin(&shrinker, &smallest, options, round),
        };
        if let Some(next) = next {
            save(&next, Rate { runs: 1, failed: 1 });
            begin_phase(clock.limit / RESTART_DIVISOR);
            reduce(&shrinker, next);
        }
    }

    begin_phase(clock.limit);
    // Of equal scenarios, prefer the later one, which may have simpler settings.
    let other = best.get().filter(|it| size_key(it) < size_key(&smallest));
    smallest = reduce(&shrinker, other.unwrap_or(smallest));
    if !clock.is_over() {
        smallest = seed_search::unpin(&shrinker, smallest, job.target.scenario.recovery_limit);
    }

    let is_minimal = !clock.is_over();
    let runs = shrinker.runs();
    let mut larger = Vec::from_iter(
        shrinker.into_accepted().into_iter().map(|it| it.scenario).chain([scenario]),
    );
    larger.sort_by_cached_key(|it| Reverse(size_key(it)));
    Reduced { smallest, larger, check, runs, is_minimal }
}

/// The candidates of a deadlock were judged by their stacks alone. Its result is the smallest one in
/// which clients also notice the deadlock, and has the signature of what they notice.
fn settle_hang(job: &Job<'_>, clock: &Clock<'_>, hang: &Finding, reduced: &mut Reduced) {
    let is_late = || clock.is_past(clock.limit.mul_f64(CONFIRMED_BY));
    let launcher = Launcher { should_stop: &is_late, ..job.launcher };

    let mut all = Vec::from_iter(reduced.larger.iter().chain([&reduced.smallest]).cloned());
    all.dedup();
    while let Some(scenario) = all.pop().filter(|_| !is_late()) {
        if let Some(signature) = launcher.signature_of_hang(&scenario, hang) {
            (reduced.smallest, reduced.larger, reduced.check) = (scenario, all, signature);
            return;
        }
    }
}

/// Replaces the result by its [`spacing::spaced`] form, if that fails too.
fn confirm_spaced(job: &Job<'_>, clock: &Clock<'_>, reduced: &mut Reduced) -> Option<Confirmation> {
    let spaced = spacing::spaced(&reduced.smallest)?;

    // If it passes, the result itself still needs its run.
    let until = (job.began.elapsed() + clock.limit) / 2;
    let is_late = || clock.is_past(until);
    let launcher = Launcher { should_stop: &is_late, ..job.launcher };
    let confirmation = confirm_once(&launcher, &spaced, &reduced.check, detail(job));
    confirmation.violated.as_ref()?;

    reduced.smallest = spaced;
    Some(confirmation)
}

fn confirm_or_fall_back(job: &Job<'_>, clock: &Clock<'_>, reduced: &mut Reduced) -> Confirmation {
    let Reduced { smallest, larger, check, is_minimal, .. } = reduced;
    let detail = detail(job);
    let confirm = |launcher, it: &Settings| confirm_once(launcher, it, check, detail);

    // A broken cluster can make the rest of a run very slow, so the run may be cut short. Only if it
    // has not failed by then is it repeated, because the timeline and the bug report need it.
    let is_late = || clock.is_past(clock.limit.mul_f64(CONFIRMED_BY));
    let limited = Launcher { should_stop: &is_late, ..job.launcher };
    let is_overdue = || clock.is_past(clock.limit + OVERTIME);
    let last = Launcher { should_stop: &is_overdue, ..job.launcher };
    let mut first = if is_late() { Confirmation::default() } else { confirm(&limited, smallest) };
    if first.rate.runs == 0 && !is_overdue() {
        let question = Some(Question { failure: check, is_cancelled: &|| false });
        first = confirm_once(&Launcher { question, ..last }, smallest, check, detail);
    }

    // Candidate runs stop at the failure. In a complete run, the check may report a different
    // failure instead. If so, fall back to a larger scenario.
    while first.rate == (Rate { runs: 1, failed: 0 })
        && !is_overdue()
        && let Some(next) = larger.pop()
    {
        (first, *smallest, *is_minimal) = (confirm(&last, &next), next, false);
    }
    first
}

fn detail(job: &Job<'_>) -> Detail {
    // A product's trace events would bury the requests that a reader can repeat.
    if job.prepared.backend().is_traced() { Detail::Outline } else { Detail::Everything }
}

/// Whether a scenario scripts its operations, so that the passes can remove them.
fn is_explicit(scenario: &Settings) -> bool {
    !scenario.op.is_empty()
}

/// Runs a scenario and converts that run into an explicit scenario.
fn rerun_as_explicit(
    job: &Job<'_>,
    scenario: &Settings,
    check: &Signature,
    show: Show<'_>,
) -> Option<Settings> {
    let run = job.launcher.run(scenario)?.run_dir;
    let start = start_from_dir(job, &run, scenario, check, show);
    let _ = std::fs::remove_dir_all(run.path());
    Some(start.ok()?.scenario)
}

/// Finds a failing lockstep run to start from: the target itself, its recorded faults, or a seed.
fn start(job: &Job<'_>) -> Result<Option<Start>, String> {
    let target = job.target;
    let check = job.check();
    let is_in_real_time = !job.prepared.backend().is_deterministic();
    if let (Some(RecordedRun { run, manifest, .. }), Some(check), false) =
        (&target.run, &check, is_in_real_time)
    {
        let display = (job.display)(check.check(), job.began, job.budget());
        if let start @ Some(_) = start_from_short_run(job, run, manifest, check, &*display) {
            return Ok(start);
        }
        return start_from_run(job, run, manifest, &target.scenario, check, &*display).map(Some);
    }

    let limit = if is_in_real_time { (job.budget() / 3).min(SEARCH_MAX) } else { job.budget() };
    let is_over = || job.is_over(job.budget() - limit);
    if let Some(start) = recorded_faults(job, check.as_ref(), limit / 2)? {
        return Ok(Some(start));
    }

    job.frontend.step("looking for the failure in lockstep");
    let given = Settings { mode: Mode::Lockstep, ..target.scenario.clone() };
    // A script must keep its length, and a traced run its rate.
    let is_traced = job.prepared.lockstep_backend().is_some_and(|it| it.is_traced());
    let is_scripted = !given.op.is_empty() || !given.fault.is_empty();
    let is_fixed = is_traced || is_scripted && !is_in_real_time;
    let search = match is_fixed {
        true => given,
        false => Settings {
            time_limit: Span(given.time_limit.0.min(SEARCH_LENGTH)),
            rate: given.rate.or(Some(SEARCH_RATE)),
            ..given
        },
    };

    let own = target.scenario.seed.map(|seed| seed..seed.saturating_add(1));
    let seeds = own.into_iter().chain([job.seeds.clone()]);
    for seeds in seeds {
        if let Some(found) = first_failing_seed(job, &search, seeds, check.as_ref(), &is_over) {
            let check = check.or_else(|| job.choose(&found.violated)).unwrap_or_default();
            job.frontend.step(&format!("seed {} violates {check}", found.seed));
            let display = (job.display)(check.check(), job.began, job.budget());
            return start_from_dir(job, &found.run, &search, &check, &*display).map(Some);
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

/// Another run has other findings than the one that a filter follows. In a product, it may have
/// another bug with the same signature.
fn may_take_other_runs(job: &Job<'_>) -> bool {
    !job.prepared.backend().is_traced() && job.launcher.filter.is_none()
}

/// Looks for a short run with the failure of a long one. Each candidate of the long one is slow, and
/// it takes many.
fn start_from_short_run(
    job: &Job<'_>,
    run: &RunDir,
    manifest: &Manifest,
    check: &Signature,
    show: Show<'_>,
) -> Option<Start> {
    let found = check.find(&judge::stored_verdict(run).ok()?)?;
    let found_at = finding_time(run, manifest, &found);
    if !may_take_other_runs(job)
        || found_at.unwrap_or(manifest.scenario.time_limit.0) <= SEARCH_LENGTH
    {
        return None;
    }

    let mut search = SmallRunSearch::of_run(job, run, manifest, check, found_at)?;
    job.frontend.step("looking for a shorter run with the same failure");
    let is_over = || job.is_over(job.budget() / 2);
    let scenario = search.next(job, &is_over, |run, scenario| {
        Some(start_from_dir(job, run, scenario, check, show).ok()?.scenario)
    })?;
    Some(Start { scenario, check: check.clone(), small_runs: Some(search), original: None })
}

/// Tries to reproduce a real-time run in lockstep by injecting its faults at the recorded times.
fn recorded_faults(
    job: &Job<'_>,
    check: Option<&Signature>,
    limit: Duration,
) -> Result<Option<Start>, String> {
    let (Some(RecordedRun { run, manifest, .. }), Some(check)) = (&job.target.run, check) else {
        return Ok(None);
    };
    job.frontend.step("trying the recorded faults in lockstep");
    let recorded = explicit::with_faults(run, manifest).map_err(|error| error.to_string())?;
    let recorded = Settings {
        mode: Mode::Lockstep,
        system: job.target.scenario.system.clone(),
        rate: recorded.rate.or(Some(SEARCH_RATE)),
        ..recorded
    };
    let began = Instant::now();
    let is_over = || job.is_over(Duration::ZERO) || began.elapsed() >= limit;
    let first = manifest.seed;
    let seeds = first..first.saturating_add(RECORDED_FAULT_SEEDS);
    let found = first_failing_seed(job, &recorded, seeds, Some(check), &is_over);
    let Some(found) = found else { return Ok(None) };
    job.frontend.step(&format!("with seed {} they violate {check}", found.seed));
    start_from_dir(job, &found.run, &recorded, check, &|_| {}).map(Some)
}

/// [`start_from_run`] with the manifest in the run directory.
fn start_from_dir(
    job: &Job<'_>,
    run: &RunDir,
    scenario: &Settings,
    check: &Signature,
    show: Show<'_>,
) -> Result<Start, String> {
    let manifest = Manifest::read(&run.manifest()).map_err(|error| error.to_string())?;
    start_from_run(job, run, &manifest, scenario, check, show)
}

/// The most explicit form of a lockstep run that still fails. In order of preference it is one of the
/// [`cuts`], scripts all operations, only the faults, or nothing.
fn start_from_run(
    job: &Job<'_>,
    run: &RunDir,
    manifest: &Manifest,
    scenario: &Settings,
    check: &Signature,
    show: Show<'_>,
) -> Result<Start, String> {
    let text = |error: results::Error| error.to_string();
    let common = |one: Settings| Settings {
        mode: Mode::Lockstep,
        system: scenario.system.clone(),
        min_ok: 1,
        ..one
    };

    let verdict = judge::stored_verdict(run).map_err(text)?;
    let violated = match job.launcher.filter {
        Some(filter) => filter.find(run, &verdict),
        None => check.find(&verdict),
    };
    let violated = violated.as_ref();
    // Truncating after the finding shortens every later run.
    let found_at = violated.and_then(|found| finding_time(run, manifest, found));
    let subject = violated.map(|found| Subject::of(run, &found.check));

    let own = Settings { seed: Some(manifest.seed), case: None, ..manifest.scenario.clone() };
    let mut candidates = Vec::from_iter(episodes_until(run, &own, found_at));
    // A script of many episodes would hardly repeat their races, so it is tried only with few faults.
    let has_episodes = own.episodes().len() > SMALL_FAULTS;
    let mut cuts = subject
        .as_ref()
        .zip(violated)
        .map_or(Ok(Vec::new()), |(it, found)| cuts::cuts(run, manifest, it, &found.check.reason))
        .map_err(text)?;
    if has_episodes {
        // A comparison of builds needs a script, because episodes make other requests under each seed.
        cuts.retain(|it| it.fault.len() <= SMALL_FAULTS || job.launcher.filter.is_some());
        candidates.splice(..0, cuts);
    } else {
        candidates = cuts;
        candidates.push(explicit::of_run(run, manifest).map_err(text)?);
        candidates.push(explicit::with_faults(run, manifest).map_err(text)?);
    }

    // If all evidence precedes the final operations, the rest of a scripted run adds nothing.
    let is_early = subject.is_some_and(|it| it.time < workload_end(manifest));
    let is_traced = job.prepared.backend().is_traced();
    let with_prefix = |full: Settings| {
        let prefix = found_at.and_then(|found_at| truncate_after(&full, found_at));
        let is_enough = prefix.is_some() && is_early && is_traced && is_explicit(&full);
        prefix.into_iter().chain((!is_enough).then_some(full))
    };
    candidates.push(own);
    let full: Vec<Settings> = candidates.into_iter().map(common).flat_map(with_prefix).collect();

    let with_short_recovery = |one: &Settings| Settings {
        recovery_limit: seed_search::recovery_limit(one, check),
        ..one.clone()
    };
    let short = full.iter().filter(|_| !is_traced).map(with_short_recovery);
    let mut candidates: Vec<Settings> = short.chain(full.iter().cloned()).collect();

    let is_over = || job.is_over(job.budget() / RESERVE_DIVISOR) || (job.launcher.should_stop)();
    // A user who names only a check accepts any of its failures.
    let accepts_any = check.is_check() && !job.target.violated.contains(check);
    let mut original = violated.filter(|_| is_traced && !accepts_any).cloned();
    let is_hang = original.as_ref().is_some_and(judge::is_located_hang);
    if is_hang && job.prepared.runs_alone() {
        // A single node is much cheaper to wait for, and a lock is local to it.
        let alone = Vec::from_iter(candidates.iter().filter_map(on_one_node).take(ALONE_MAX));
        candidates.splice(..0, alone);
    }

    let launcher = Launcher { should_stop: &is_over, original: original.as_ref(), ..job.launcher };
    let shrinker = Shrinker::new(&launcher, check, job.workers(), &is_over).on_progress(show);
    shrinker.report("cutting around the finding", &explicit::of_run(run, manifest).map_err(text)?);
    let scenario = match shrinker.first_failing(&candidates) {
        Some(at) => candidates[at].clone(),
        // The run itself has failed, and the confirmation will run it again.
        None if is_over() && !(job.is_interrupted)() => full[full.len() - 1].clone(),
        None if is_over() => {
            return Err(format!("stopped before the violation of {check} was reproduced"));
        }
        // The thread gets stuck late, so candidates must wait for a verdict.
        None if is_hang => {
            let (scenario, check) = (full[full.len() - 1].clone(), check.clone());
            return Ok(Start { scenario, check, small_runs: None, original: None });
        }
        None => {
            return Err(format!(
                "the same seed does not violate {check} again: `whitewater replay` shows where the \
                 runs diverge"
            ));
        }
    };

    // Under the tracer, removing anything changes who leads afterwards.
    let tied =
        Casting::of(run).ok().filter(|_| is_traced).map(|it| it.tie_faults(scenario.clone()));
    let scenario = shrinker.improve(scenario, Vec::from_iter(tied));

    let small_runs = SmallRunSearch::of_run(job, run, manifest, check, found_at);
    // With other faults, a generated workload uses other keys.
    original.iter_mut().filter(|_| !is_explicit(&scenario)).for_each(|it| it.keys.clear());
    Ok(Start { scenario, check: check.clone(), small_runs, original })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_reduction_leaves_most_of_the_budget_for_the_rate() {
        let until = |seconds| robust_until(Duration::from_secs(seconds), Duration::from_secs(120));
        assert_eq!([10, 80, 130].map(|it| until(it).as_secs()), [54, 96, 130]);
    }
}
