//! Shrinking in lockstep, where one run settles whether a scenario fails.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use results::scenario::Mode;
use results::timeline::Detail;
use results::{Resolved, RunDir, RunVerdict, Span};

use super::explicit;
use super::find::find;
use super::finding_time::{cut, finding_time};
use super::job::{BUDGET, Job};
use super::outcome::{Confirmed, Found, keep, once_more};
use super::passes::{reseeded, shrink as least_of};
use super::shrinker::{Runner as _, Shrinker};
use super::smaller;
use super::smaller_runs::SmallerRuns;
use super::trial::Tally;
use crate::judge::signature::Signature;
use crate::manifest::Manifest;
use crate::search::executor;
use crate::search::launcher::Launcher;

/// Seeds that fewer faults are tried with where the nodes are programs as they are shipped: which of their threads
/// runs next is another matter after each change.
const SEEDS_OF_UNMODIFIED: u64 = 3;
/// Longest run that a search in lockstep tries: bugs show early or not at all.
const SEARCH_LENGTH: Duration = Duration::from_secs(8);
/// Operations a second in such runs, where the scenario sets no rate.
const SEARCH_RATE: f64 = 200.0;
/// Times that the result is run to see whether it fails every time.
const CONFIRMATIONS: u32 = 3;
/// Other seeds that the result is run with.
const OTHER_SEEDS: u64 = 8;
/// Seeds that the faults of a run in real time are tried with, before drawn ones are.
const SEEDS_OF_RECORDED: u64 = 24;
/// How long the failure of a run in real time is looked for: the rest is needed to shrink it there.
const SEARCH_MAX: Duration = Duration::from_mins(1);

/// A scenario of at most this size can be read at a glance: no smaller one is looked for.
const SMALL_FAULTS: usize = 3;
const SMALL_OPERATIONS: usize = 10;
/// Parts of the time: after the first a run that does not get small is left for others that fail in the same way,
/// which are looked for and shrunk for so long each.
const SHARE_OF_FIRST: u32 = 6;
const SHARE_OF_SEARCH: u32 = 4;
const SHARE_OF_SMALLER: u32 = 3;
/// Most others that are looked for.
const TURNS_MAX: u64 = 12;

/// A failing scenario to start from, and its check.
struct Start {
    scenario: Resolved,
    check: Signature,
    /// Where to look for smaller runs that fail in the same way.
    smaller: Option<SmallerRuns>,
}

/// The smallest scenario so far.
#[derive(Default)]
struct Best(Mutex<Option<Resolved>>);

impl Best {
    /// Takes a scenario that fails; whether it is smaller.
    fn offer(&self, scenario: &Resolved) -> bool {
        let mut best = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_smaller = best.as_ref().is_none_or(|best| weight(scenario) < weight(best));
        if is_smaller {
            *best = Some(scenario.clone());
        }
        is_smaller
    }

    fn get(&self) -> Option<Resolved> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn is_small(&self) -> bool {
        self.get().is_some_and(|best| {
            is_spelt_out(&best)
                && best.fault.len() <= SMALL_FAULTS
                && best.op.len() <= SMALL_OPERATIONS
        })
    }
}

/// How much there is to read in a scenario. Clients that do what the seed says do a lot. Of equally many events
/// those that take fewer words are simpler.
fn weight(scenario: &Resolved) -> (bool, usize, u32, usize, Duration) {
    let events = scenario.fault.len() + scenario.op.len();
    let words = serde_json::to_string(&(&scenario.fault, &scenario.op, &scenario.options));
    let words = words.map_or(usize::MAX, |text| text.len());
    (!is_spelt_out(scenario), events, scenario.nodes, words, scenario.time_limit.0)
}

/// Shrinks in lockstep. `None` if a run in real time does not fail there.
///
/// # Errors
/// Why the failure could not be had again, in a sentence.
pub fn shrink(job: &Job<'_>) -> Result<Option<Found>, String> {
    let Some(Start { scenario, check, smaller }) = start(job)? else { return Ok(None) };
    let recovery_limit = job.target.scenario.recovery_limit;
    // Ten minutes are for what has to be shrunk in real time.
    let limit = match job.budget {
        Some(budget) => budget,
        None if job.prepared.backend().is_traced() => job.budget(),
        None => BUDGET.max(job.began.elapsed() + BUDGET / 2),
    };
    let is_over = || (job.is_interrupted)() || job.began.elapsed() >= limit;
    // Until then what is being done may go on, in milliseconds.
    let turn = AtomicU64::new(u64::MAX);
    let give = |time: Duration| {
        turn.store((job.began.elapsed() + time).as_millis() as u64, Ordering::Relaxed);
    };
    let turn_is_over =
        || is_over() || job.began.elapsed().as_millis() as u64 >= turn.load(Ordering::Relaxed);
    let display = (job.display)(check.check(), job.began, limit);
    let launcher = Launcher { should_stop: &turn_is_over, ..job.launcher };
    let best = Best::default();
    let keep = |one: &Resolved, tally: Tally| {
        if best.offer(one) {
            keep(job, one, &check, tally);
        }
    };
    keep(&scenario, Tally { runs: 1, failed: 1 });
    let options = job.prepared.nodes_options();
    let shrinker = Shrinker::new(&launcher, &check, job.workers(), &turn_is_over)
        .lowering(smaller::numbers(options))
        .reseeding(if job.prepared.backend().is_traced() { SEEDS_OF_UNMODIFIED } else { 1 })
        .shown_to(&*display)
        .kept_by(&keep);
    give(limit / SHARE_OF_FIRST);
    let mut least = least_of(&shrinker, scenario);
    let mut smaller = smaller;
    for turn in 0..TURNS_MAX {
        if best.is_small() || is_over() {
            break;
        }
        give(limit / SHARE_OF_SEARCH);
        least = best.get().unwrap_or(least);
        let next = match (turn % 2 == 0, &mut smaller) {
            (false, Some(smaller)) => {
                smaller.next(job, &turn_is_over, |run, manifest, scenario| {
                    Some(spelt_out(job, run, manifest, scenario, &check).ok()?.scenario)
                })
            }
            _ => smaller::steadied(&shrinker, &least, options, turn),
        };
        if let Some(next) = next {
            keep(&next, Tally { runs: 1, failed: 1 });
            give(limit / SHARE_OF_SMALLER);
            least_of(&shrinker, next);
        }
    }
    give(limit);
    least = least_of(&shrinker, best.get().unwrap_or(least));
    // What could not be spelt out of the long run often can be of the short one.
    while !is_spelt_out(&least)
        && !is_over()
        && let Some(start) = from_its_run(job, &least, &check)
        && is_spelt_out(&start)
    {
        least = least_of(&shrinker, start);
    }
    if !is_over() {
        least = smaller::released(&shrinker, least, recovery_limit);
    }
    let is_least = !is_over();
    let runs = shrinker.runs();
    drop(display);
    let confirmed = (0..CONFIRMATIONS)
        .map(|_| once_more(&job.launcher, &least, &check, Detail::Everything))
        .fold(Confirmed::default(), Confirmed::and);
    if confirmed.tally.failed == 0 {
        let _ = std::fs::remove_file(job.out);
        return Err(format!(
            "the shrunk scenario violated {check} in none of {} confirmation runs: nothing is \
             written",
            confirmed.tally.runs
        ));
    }
    let other_seeds = Some(with_other_seeds(job, &least, &check));
    let (path, took) = (job.out.to_owned(), job.began.elapsed());
    let least = job.marked(&least);
    Ok(Some(Found {
        path,
        least,
        check,
        runs,
        took,
        is_least,
        confirmed,
        is_deterministic: true,
        other_seeds,
    }))
}

/// Measures whether the scenario also fails with other seeds.
fn with_other_seeds(job: &Job<'_>, scenario: &Resolved, check: &Signature) -> Tally {
    let began = Instant::now();
    let is_over = || (job.is_interrupted)() || began.elapsed() >= job.budget() / SHARE_OF_SEARCH;
    let launcher = Launcher { should_stop: job.is_interrupted, ..job.launcher };
    let run = |offset: u64| {
        let seed = Some(scenario.seed.unwrap_or_default().wrapping_add(offset));
        launcher.violates(&reseeded(scenario, seed), check)
    };
    let mut tally = Tally::default();
    executor::for_each((1..=OTHER_SEEDS).take_while(|_| !is_over()), job.workers(), run, |fails| {
        if let Some(fails) = fails {
            tally.add(fails);
        }
        true
    });
    tally
}

/// Whether a scenario names its operations, so that they can be left out one by one.
fn is_spelt_out(scenario: &Resolved) -> bool {
    !scenario.op.is_empty()
}

/// Runs a scenario once more and spells out what happened.
fn from_its_run(job: &Job<'_>, scenario: &Resolved, check: &Signature) -> Option<Resolved> {
    let run = job.launcher.run(scenario)?.run_dir;
    let manifest = Manifest::read(&run.manifest()).ok()?;
    let start = spelt_out(job, &run, &manifest, scenario, check);
    let _ = std::fs::remove_dir_all(run.path());
    Some(start.ok()?.scenario)
}

/// Finds a scenario that fails and is spelt out as far as possible.
fn start(job: &Job<'_>) -> Result<Option<Start>, String> {
    let target = job.target;
    let check = job.check();
    let is_in_real_time = !job.prepared.backend().is_deterministic();
    if let (Some((run, manifest, _)), Some(check), false) = (&target.run, &check, is_in_real_time) {
        return spelt_out(job, run, manifest, &target.scenario, check).map(Some);
    }
    let limit = if is_in_real_time { (job.budget() / 3).min(SEARCH_MAX) } else { job.budget() };
    let is_over = || job.is_over(job.budget() - limit);
    if let Some(start) = recorded_faults(job, check.as_ref(), limit / 2)? {
        return Ok(Some(start));
    }
    job.frontend.step("looking for the failure in lockstep");
    let length = target.scenario.time_limit.0.min(SEARCH_LENGTH);
    let search = Resolved {
        mode: Mode::Lockstep,
        time_limit: Span(length),
        rate: target.scenario.rate.or(Some(SEARCH_RATE)),
        ..target.scenario.clone()
    };
    let own = target.scenario.seed.map(|seed| seed..seed.saturating_add(1));
    let seeds = own.into_iter().chain([job.seeds.clone()]);
    for seeds in seeds {
        let launcher = Launcher { should_stop: &is_over, ..job.launcher };
        let found = find(&launcher, &search, seeds, job.workers(), check.as_ref(), &is_over);
        if let Some(found) = found {
            let check = check.or_else(|| job.choose(&found.violated)).unwrap_or_default();
            job.frontend.step(&format!("seed {} violates {check}", found.seed));
            let run = found.finished.run_dir;
            let manifest = Manifest::read(&run.manifest()).map_err(|error| error.to_string())?;
            return spelt_out(job, &run, &manifest, &search, &check).map(Some);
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

/// A run in real time that fails in lockstep, too, when its recorded faults come at the same times.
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
    let recorded = Resolved {
        mode: Mode::Lockstep,
        system: job.target.scenario.system.clone(),
        rate: recorded.rate.or(Some(SEARCH_RATE)),
        ..recorded
    };
    let began = Instant::now();
    let is_over = || job.is_over(Duration::ZERO) || began.elapsed() >= limit;
    let first = manifest.seed;
    let seeds = first..first.saturating_add(SEEDS_OF_RECORDED);
    let launcher = Launcher { should_stop: &is_over, ..job.launcher };
    let found = find(&launcher, &recorded, seeds, job.workers(), Some(check), &is_over);
    let Some(found) = found else { return Ok(None) };
    job.frontend.step(&format!("with seed {} they violate {check}", found.seed));
    let run = found.finished.run_dir;
    let manifest = Manifest::read(&run.manifest()).map_err(|error| error.to_string())?;
    spelt_out(job, &run, &manifest, &recorded, check).map(Some)
}

/// A run in lockstep, spelt out as far as it still fails.
fn spelt_out(
    job: &Job<'_>,
    run: &RunDir,
    manifest: &Manifest,
    scenario: &Resolved,
    check: &Signature,
) -> Result<Start, String> {
    let text = |error: results::Error| error.to_string();
    let common = |one: Resolved| Resolved {
        mode: Mode::Lockstep,
        system: scenario.system.clone(),
        min_ok: 1,
        ..one
    };
    let verdict = RunVerdict::read(&run.verdict()).map_err(text)?;
    let violated = check.find(&verdict);
    let mut candidates = match violated {
        Some(found) => explicit::of_evidence(run, manifest, found).map_err(text)?,
        None => Vec::new(),
    };
    candidates.extend([
        explicit::of_run(run, manifest).map_err(text)?,
        explicit::with_faults(run, manifest).map_err(text)?,
        Resolved { seed: Some(manifest.seed), ..manifest.scenario.clone() },
    ]);
    // A run that ends behind the finding makes every later try shorter.
    let found_at = violated.and_then(|found| finding_time(run, manifest, found));
    let with_cut = |whole: Resolved| {
        let cut = found_at.and_then(|found_at| cut(&whole, found_at));
        cut.into_iter().chain([whole])
    };
    let whole: Vec<Resolved> = candidates.into_iter().map(common).flat_map(with_cut).collect();
    let quick = |one: &Resolved| Resolved {
        recovery_limit: smaller::recovery_limit(one, check),
        ..one.clone()
    };
    let candidates: Vec<Resolved> = whole.iter().map(quick).chain(whole.iter().cloned()).collect();
    let is_over = || job.is_over(Duration::ZERO);
    let shrinker = Shrinker::new(&job.launcher, check, job.workers(), &is_over);
    match shrinker.first_failing(&candidates) {
        Some(at) => {
            let scenario = candidates.into_iter().nth(at).expect("it was among them");
            let smaller = SmallerRuns::of_run(job, run, manifest, check, found_at);
            Ok(Start { scenario, check: check.clone(), smaller })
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
