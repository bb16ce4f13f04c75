//! Shrinking in real time, where failures are intermittent and the budget covers only dozens of
//! runs.
//!
//! The search first reproduces the failure in the cheapest of the [`starting_points`]. Truncation
//! makes all later runs shorter, and a low request rate lets several of them share the machine. The
//! measured failure rate then calibrates the statistical oracle.

use std::time::{Duration, Instant};

use judge::signature::Signature;
use judge::triage::statistics::Rate;
use judge::{AVAILABILITY, DURABILITY, LIVENESS};
use results::timeline::Detail;
use results::{Settings, Span};

use super::explicit;
use super::finding_time::{finding_time, truncate_after};
use super::job::{Job, NotReproduced, RecordedRun};
use super::outcome::{Confirmation, Shrunk, checkpoint, confirm_once};
use super::passes::reduce;
use super::shrinker::{Accepted, FAILURES_MIN, Oracle, Shrinker};
use crate::executor::capacity::{Gauge, Machine, Need};
use crate::executor::launcher::Launcher;
use crate::issue::trials::Trials;
use crate::{executor, executor::frontend::usage};

/// Runs that measure the failure rate of the result.
const CONFIRMATIONS: usize = 10;
/// The assumed duration of a run beyond its `time_limit`, if no run is recorded.
const OVERHEAD: Duration = Duration::from_secs(3);
/// The recovery limit of candidates, unless the check depends on timing.
const RECOVERY_MAX: Duration = Duration::from_secs(3);
/// A request rate, per second, that leaves the machine mostly idle.
const LOW_RATE: f64 = 100.0;
/// Runs of one starting point before [`reproduce`] moves to the next.
const BATCH: usize = 4;

/// Shrinks the job's target, and writes each improvement to its output file.
pub fn shrink(job: &Job<'_>) -> anyhow::Result<Shrunk> {
    let check = job.check().ok_or_else(|| {
        usage("name the check to preserve: --check, or `[expect]` in the scenario")
    })?;
    let starts = plan(job, &check).map_err(usage)?;
    let display = (job.display)(check.check(), job.began, job.budget());

    // A failure that takes half the budget to reproduce cannot be shrunk in the other half.
    let should_give_up = || job.is_over(job.budget() / 2);
    let depends_on_timing = [LIVENESS, AVAILABILITY, DURABILITY].contains(&check.check());
    let recovery_max = (!depends_on_timing).then_some(RECOVERY_MAX);
    let job = &Job { launcher: Launcher { recovery_max, ..job.launcher }, ..*job };
    let launcher = Launcher { should_stop: &should_give_up, ..job.launcher };
    let jobs = match job.jobs {
        Some(jobs) => jobs as usize,
        // CPU contention between parallel runs could itself violate a check that depends on timing.
        None if depends_on_timing => 1,
        None => usize::MAX,
    };

    let search = Shrinker::new(&launcher, &check, jobs, &should_give_up).on_progress(&*display);
    let reproduced = match reproduce(&starts, &search) {
        Ok(reproduced) => reproduced,
        Err(rate) => {
            drop(display);
            let others: Vec<String> = job
                .target
                .violated
                .iter()
                .filter(|one| !check.matches(one))
                .map(|one| format!("`{one}`"))
                .collect();
            if !others.is_empty() {
                let others = others.join(", ");
                job.frontend
                    .note(&format!("the run also violated {others}: select one with --check"));
            }
            return Err(NotReproduced(not_reproduced(&check, rate, (job.is_interrupted)())).into());
        }
    };

    let Reproduced { scenario, rate, need, run_time } = reproduced;
    let parallel = match job.jobs {
        Some(jobs) => jobs as usize,
        None => Machine::here().fits(need).min(jobs),
    };
    let left = job.budget().saturating_sub(job.began.elapsed());
    job.frontend.step(&format!(
        "{check} reproduced in {} of {} runs; an attempt takes {:.1} s, {parallel} in parallel: \
         about {} attempts in the remaining {}",
        rate.failed,
        rate.runs,
        run_time.as_secs_f64(),
        parallel as u64 * (left.as_secs_f64() / run_time.as_secs_f64().max(0.1)) as u64,
        Span(Duration::from_secs(left.as_secs())),
    ));

    let save = |best: &Settings, rate: Rate| checkpoint(job, best, &check, rate);
    save(&scenario, rate);
    let reserved = run_time * CONFIRMATIONS.div_ceil(parallel) as u32;
    let is_over = || job.is_over(reserved.min(job.budget() / 4));
    let launcher = Launcher { should_stop: &is_over, ..job.launcher };
    let shrinker = Shrinker::new(&launcher, &check, parallel, &is_over)
        .with_oracle(Oracle::for_rate(rate))
        .on_progress(&*display)
        .on_accept(&save);
    reduce(&shrinker, scenario.clone());

    let is_minimal = !is_over();
    let runs = shrinker.runs();
    let mut accepted = vec![Accepted { scenario, rate }];
    accepted.extend(shrinker.into_accepted());
    drop(display);

    let Confirmed { smallest, confirmation } = confirm(job, &check, parallel, accepted);
    let trials = Trials { other_seeds: None, real_time: Some(Ok(confirmation.rate)) };
    Ok(Shrunk {
        script: None,
        path: job.out.to_owned(),
        scenario: job.marked(&smallest),
        check,
        runs,
        elapsed: job.began.elapsed(),
        is_minimal,
        confirmation,
        is_deterministic: false,
        has_tried_kinds: false,
        original: job.target.scripted(),
        trials,
    })
}

/// Returns the target's starting points, and reports how many attempts the budget allows.
fn plan(job: &Job<'_>, check: &Signature) -> Result<Vec<Settings>, results::Error> {
    let scenario = &job.target.scenario;
    let mut overhead = OVERHEAD;
    let (full, found_at) = match &job.target.run {
        Some(RecordedRun { run, manifest, verdict }) => {
            let ended = manifest.times.end.map(Duration::from_nanos);
            overhead = ended.map_or(overhead, |end| end.saturating_sub(scenario.time_limit.0));
            let violated = check.find(verdict);
            let found_at = violated.and_then(|violated| finding_time(run, manifest, &violated));
            (explicit::with_faults(run, manifest)?, found_at)
        }
        None => (scenario.clone(), None),
    };

    // A short candidate must not be judged vacuous.
    let full = Settings {
        system: scenario.system.clone(),
        seed: Some(scenario.seed.unwrap_or(1)),
        min_ok: 1,
        ..full
    };
    let starts = starting_points(full, found_at);

    let seconds = |one: &Settings| (one.time_limit.0 + overhead).as_secs_f64();
    let (first, last) = (seconds(&starts[0]), seconds(&starts[starts.len() - 1]));
    if !job.prepared.offers_lockstep() {
        job.frontend.step(&format!(
            "system {} offers no lockstep: each attempt is a real-time run",
            scenario.system
        ));
    }
    if let Some(found_at) = found_at.filter(|_| first < last) {
        job.frontend.step(&format!(
            "{check} was violated {:.1} s into the workload: truncated there, an attempt takes \
             about {first:.0} s instead of {last:.0} s",
            found_at.as_secs_f64()
        ));
    }

    job.frontend.step(&format!(
        "about {:.0} attempts of {first:.0} s fit into {} (--budget), more if they can run in \
         parallel; Ctrl-C keeps the best so far",
        job.budget().as_secs_f64() / first,
        Span(job.budget())
    ));
    Ok(starts)
}

/// Scenarios in which to reproduce a failure, cheapest first: the scenario truncated after the
/// finding, then the full scenario. Each is tried at a low request rate, and then at its original
/// rate.
pub fn starting_points(full: Settings, found_at: Option<Duration>) -> Vec<Settings> {
    let throttled = |one: &Settings| {
        let rate = Some(one.rate.map_or(LOW_RATE, |rate| rate.min(LOW_RATE)));
        (one.op.is_empty() && one.rate != rate).then(|| Settings { rate, ..one.clone() })
    };
    let prefix = found_at.and_then(|found_at| truncate_after(&full, found_at));
    let lengths = prefix.into_iter().chain([full]);
    lengths.flat_map(|one| throttled(&one).into_iter().chain([one])).collect()
}

/// A scenario that has failed [`FAILURES_MIN`] times.
#[derive(Clone, Debug)]
pub struct Reproduced {
    pub scenario: Settings,
    pub rate: Rate,
    /// The CPU and memory use of one run.
    need: Need,
    /// The wall-clock time of one run.
    run_time: Duration,
}

/// Runs the scenarios round-robin until one has failed [`FAILURES_MIN`] times.
///
/// # Errors
/// The failure rate of all runs, if the shrinker stops first.
pub fn reproduce(scenarios: &[Settings], shrinker: &Shrinker<'_>) -> Result<Reproduced, Rate> {
    let mut candidates: Vec<(&Settings, Rate)> =
        scenarios.iter().map(|scenario| (scenario, Rate::default())).collect();
    loop {
        for (scenario, rate) in &mut candidates {
            shrinker.report("reproducing the failure", scenario);
            // CPU use has not been measured yet. Assume that a run needs half a CPU if its request
            // rate is limited, and all CPUs otherwise.
            let processors = if scenario.rate.is_some() { 0.5 } else { f64::INFINITY };
            let parallel = Machine::here().fits(Need { processors, ..Need::default() });
            let parallel = parallel.min(shrinker.workers);
            for _ in 0..BATCH.div_ceil(parallel) {
                let (gauge, began) = (Gauge::start(), Instant::now());
                *rate = rate.and(shrinker.sample(scenario, parallel));
                if rate.failed >= FAILURES_MIN {
                    let (scenario, rate, run_time) = ((*scenario).clone(), *rate, began.elapsed());
                    let need = gauge.stop(parallel, scenario.nodes);
                    return Ok(Reproduced { scenario, rate, need, run_time });
                }
                if shrinker.should_stop() {
                    return Err(shrinker.rate());
                }
            }
        }
    }
}

fn not_reproduced(check: &Signature, rate: Rate, is_interrupted: bool) -> String {
    let why = match is_interrupted {
        true => "stopped before it failed often enough to be shrunk",
        false => "more time (--budget) may help",
    };
    format!(
        "with the recorded faults {check} was violated again in {rate}: {why}; nothing is written"
    )
}

struct Confirmed {
    smallest: Settings,
    confirmation: Confirmation,
}

/// Measures the failure rate of the last accepted scenario with fresh runs, because the runs that
/// selected it overestimate the rate. If no fresh run fails, falls back to the previously accepted
/// scenario.
fn confirm(
    job: &Job<'_>,
    check: &Signature,
    parallel: usize,
    mut accepted: Vec<Accepted>,
) -> Confirmed {
    let launcher = Launcher { should_stop: job.is_interrupted, ..job.launcher };
    loop {
        let Accepted { scenario: smallest, rate: at_selection } =
            accepted.pop().expect("the first entry always returns");
        let mut confirmation = Confirmation::default();
        let mut left = CONFIRMATIONS;
        while left > 0 && !(job.is_interrupted)() {
            let runs = parallel.min(left);
            let more = executor::map(0..runs, runs, |_| {
                confirm_once(&launcher, &smallest, check, Detail::Outline)
            });
            confirmation = more.into_iter().fold(confirmation, Confirmation::and);
            left -= runs;
            if job.is_over(Duration::ZERO) {
                break;
            }
        }
        if confirmation.rate.failed > 0 {
            return Confirmed { smallest, confirmation };
        }
        if accepted.is_empty() || (job.is_interrupted)() {
            // No fallback is possible, so also count the runs that selected this scenario.
            let confirmation =
                Confirmation { rate: at_selection.and(confirmation.rate), ..confirmation };
            return Confirmed { smallest, confirmation };
        }
    }
}
