//! Shrinking in real time: dozens of tries at best, each of them seconds long.

use std::time::Duration;

use results::timeline::Detail;
use results::{Resolved, Span};

use super::explicit;
use super::finding_time::finding_time;
use super::job::{Job, NotReproduced};
use super::outcome::{Confirmed, Found, keep, once_more};
use super::real_time::{Reproduced, cuts, reproduce, shrink as least_of};
use super::shrinker::Shrinker;
use super::trial::Tally;
use crate::judge::signature::Signature;
use crate::judge::{AVAILABILITY, DURABILITY, LIVENESS};
use crate::search::capacity::Machine;
use crate::search::launcher::Launcher;
use crate::search::{executor, frontend::usage};

/// Runs of the result, to say how often it fails.
const CONFIRMATIONS: usize = 10;
/// What a run takes beyond its `time_limit`, where nothing is recorded of it.
const AROUND: Duration = Duration::from_secs(3);

/// How long tries wait for progress after the last heal, where the check does not turn on it.
const RECOVERY_MAX: Duration = Duration::from_secs(3);

/// Shrinks, and writes each new best scenario.
pub fn shrink(job: &Job<'_>) -> anyhow::Result<Found> {
    let check = job.check().ok_or_else(|| {
        usage("name the check to preserve: --check, or `[expect]` in the scenario")
    })?;
    let cuts = what_to_try(job, &check).map_err(usage)?;
    let display = (job.display)(check.check(), job.began, job.budget());
    // What cannot be had again by then would not be shrunk in the rest either.
    let is_given_up = || job.is_over(job.budget() / 2);
    let is_timed = [LIVENESS, AVAILABILITY, DURABILITY].contains(&check.check());
    let recovery_max = (!is_timed).then_some(RECOVERY_MAX);
    let job = &Job { launcher: Launcher { recovery_max, ..job.launcher }, ..*job };
    let launcher = Launcher { should_stop: &is_given_up, ..job.launcher };
    let jobs = match job.jobs {
        Some(jobs) => jobs as usize,
        // It turns on time itself: runs beside each other could break it.
        None if is_timed => 1,
        None => usize::MAX,
    };
    let search = Shrinker::new(&launcher, &check, jobs, &is_given_up).shown_to(&*display);
    let reproduced = match reproduce(&cuts, &search) {
        Ok(reproduced) => reproduced,
        Err(tally) => {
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
            return Err(NotReproduced(not_again(&check, tally, (job.is_interrupted)())).into());
        }
    };
    let Reproduced { scenario, tally, need, takes } = reproduced;
    let at_once = match job.jobs {
        Some(jobs) => jobs as usize,
        None => Machine::here().fits(need).min(jobs),
    };
    let left = job.budget().saturating_sub(job.began.elapsed());
    job.frontend.step(&format!(
        "{check} reproduced in {} of {} runs; an attempt takes {:.1} s, {at_once} in parallel: \
         about {} attempts in the remaining {}",
        tally.failed,
        tally.runs,
        takes.as_secs_f64(),
        at_once as u64 * (left.as_secs_f64() / takes.as_secs_f64().max(0.1)) as u64,
        Span(Duration::from_secs(left.as_secs())),
    ));
    let keep = |best: &Resolved, tally: Tally| keep(job, best, &check, tally);
    keep(&scenario, tally);
    let reserved = takes * CONFIRMATIONS.div_ceil(at_once) as u32;
    let is_over = || job.is_over(reserved.min(job.budget() / 4));
    let launcher = Launcher { should_stop: &is_over, ..job.launcher };
    let shrinker = Shrinker::new(&launcher, &check, at_once, &is_over)
        .trying(tally.tries())
        .shown_to(&*display)
        .kept_by(&keep);
    least_of(&shrinker, scenario.clone());
    let is_least = !is_over();
    let runs = shrinker.runs();
    let mut trail = vec![(scenario, tally)];
    trail.extend(shrinker.into_trail());
    drop(display);
    let (least, confirmed) = confirm(job, &check, at_once, trail);
    let (path, took) = (job.out.to_owned(), job.began.elapsed());
    let least = job.marked(&least);
    Ok(Found {
        path,
        least,
        check,
        runs,
        took,
        is_least,
        confirmed,
        is_deterministic: false,
        other_seeds: None,
    })
}

/// Says what is ahead and gives the scenarios to try, the cheapest first.
fn what_to_try(job: &Job<'_>, check: &Signature) -> Result<Vec<Resolved>, results::Error> {
    let scenario = &job.target.scenario;
    let mut around = AROUND;
    let (whole, found_at) = match &job.target.run {
        Some((run, manifest, verdict)) => {
            let ended = manifest.times.end.map(Duration::from_nanos);
            around = ended.map_or(around, |end| end.saturating_sub(scenario.time_limit.0));
            let violated = check.find(verdict);
            let found_at = violated.and_then(|violated| finding_time(run, manifest, violated));
            (explicit::with_faults(run, manifest)?, found_at)
        }
        None => (scenario.clone(), None),
    };
    // Nothing but the failure matters here.
    let whole = Resolved {
        system: scenario.system.clone(),
        seed: Some(scenario.seed.unwrap_or(1)),
        min_ok: 1,
        ..whole
    };
    let cuts = cuts(whole, found_at);
    let seconds = |one: &Resolved| (one.time_limit.0 + around).as_secs_f64();
    let (first, last) = (seconds(&cuts[0]), seconds(&cuts[cuts.len() - 1]));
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
    Ok(cuts)
}

fn not_again(check: &Signature, tally: Tally, is_interrupted: bool) -> String {
    let why = match is_interrupted {
        true => "stopped before it failed often enough to be shrunk",
        false => "more time (--budget) may help",
    };
    format!(
        "with the recorded faults {check} was violated again in {tally}: {why}; nothing is written"
    )
}

/// How often the smallest one fails: by runs of its own, since those that chose it flatter it.
/// Where it never does, the one before it is taken.
fn confirm(
    job: &Job<'_>,
    check: &Signature,
    at_once: usize,
    trail: Vec<(Resolved, Tally)>,
) -> (Resolved, Confirmed) {
    let mut trail = trail;
    let launcher = Launcher { should_stop: job.is_interrupted, ..job.launcher };
    loop {
        let (least, on_the_way) = trail.pop().expect("it begins with what was reproduced");
        let mut confirmed = Confirmed::default();
        let mut left = CONFIRMATIONS;
        while left > 0 && !(job.is_interrupted)() {
            let runs = at_once.min(left);
            let more = executor::map(0..runs, runs, |_| {
                once_more(&launcher, &least, check, Detail::Outline)
            });
            confirmed = more.into_iter().fold(confirmed, Confirmed::and);
            left -= runs;
            if job.is_over(Duration::ZERO) {
                break;
            }
        }
        if confirmed.tally.failed > 0 {
            return (least, confirmed);
        }
        if trail.is_empty() || (job.is_interrupted)() {
            // Runs that were stopped say nothing against it.
            let confirmed = Confirmed { tally: on_the_way.and(confirmed.tally), ..confirmed };
            return (least, confirmed);
        }
    }
}
