//! Finds the moment at which a lockstep run's failure became likely, by branching it.
//!
//! The cause of a failure can lie long before its symptom. A *fork* repeats the run up to some
//! time, and then continues with a new seed. Forks that start after the decisive event fail more
//! often than those before it, so `explain` lists the events at which that rate rises.

mod bisect;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use cluster::manifest::Manifest;
use judge::finding::locate;
use judge::signature::Signature;
use judge::triage::statistics::Rate;
use results::scenario::Fork;
use results::timeline::{self, Step};
use results::{RunVerdict, Settings, Span};
use workloads::random::Stream;

use super::executor;
use super::executor::early_stop::Question;
use super::executor::frontend::{Frontend, usage};
use super::executor::launcher::{Launcher, shows_failure};
use super::replay::Replay;
use super::shrink::job::NotReproduced;
use crate::run::RunResult;
pub use bisect::{Probe, Rise, is_significant, trend};

/// Each rerun heals its faults this long after the original violation and a client timeout.
/// Otherwise an unrelated later occurrence of the bug would count as the same failure.
const MARGIN: Duration = Duration::from_millis(500);
/// `explain` finds the interval in which the failure rate of reruns jumps. It also lists this many
/// events after that interval, because a random draw takes effect slightly after it is made.
const EVENTS_AFTER: usize = 6;

/// The result of `explain`.
pub struct Explanation {
    /// The time of the finding, if its evidence has one.
    pub found_at: Option<u64>,
    pub probes: Vec<Probe>,
    pub rise: Option<Rise>,
    /// The faults, restarts and elections before the rise.
    pub before: Vec<Step>,
    /// The events during the rise.
    pub events: Vec<Step>,
    pub after: Vec<Step>,
    /// Why bisection ended early, if it did.
    pub incomplete: Option<&'static str>,
}

/// Replays the run, then bisects with up to `samples` forks per probe, `jobs` at a time.
pub fn explain(
    replay: &Replay,
    check: &Signature,
    samples: u32,
    jobs: usize,
    launcher: &Launcher<'_>,
    frontend: &dyn Frontend,
) -> anyhow::Result<Explanation> {
    let base = &replay.scenario;
    let replayed = launcher.run_on_sound_disk(base)?.context("cannot create a run directory")?;
    let has_diverged = replayed.digest != replay.manifest.digest;
    if has_diverged && !(launcher.should_stop)() {
        replay.accept_divergence()?;
    }

    let verdict = match &replayed.result {
        RunResult::Judged(verdict) if shows_failure(verdict, check) == Some(true) => verdict,
        _ if (launcher.should_stop)() => {
            return Err(NotReproduced("stopped during the replay: raise --budget".into()).into());
        }
        RunResult::Judged(verdict) => {
            if let Some(failure) = verdict.harness_failures.first() {
                anyhow::bail!("the replay failed while {}: {}", failure.during, failure.reason);
            }
            let why = format!("the replay does not violate {check}: `whitewater replay` says why");
            return Err(NotReproduced(why).into());
        }
        RunResult::NeverServed(why) | RunResult::Unsupported(why) => return Err(usage(why).into()),
    };
    if has_diverged {
        frontend.note("the replay differs from the recording: times and events are the replay's");
    }

    let run = &replayed.run_dir;
    let end = Manifest::read(&run.manifest())?.times.end.unwrap_or(0);
    let found_at = found_at(run, verdict, check).map(|time| time.min(end));
    let heal_at = found_at.map(|time| Duration::from_nanos(time) + base.op_timeout.0 + MARGIN);

    let (mut incomplete, mut failure) = (None, None);
    let last = heal_at.map_or(end, |time| end.min(time.as_nanos() as u64));
    let question = Some(Question { failure: check, is_cancelled: launcher.should_stop });
    let launcher = &Launcher { question, ..*launcher };
    let mut inconclusive = BTreeMap::<u64, u32>::new();
    let probes = bisect::bisect(last, samples, jobs as u32, |time, numbers| {
        let tried = numbers.len() as u32;
        let rate = measure(base, time, heal_at, check, numbers, jobs, launcher);
        let rate = rate.map_err(|error| failure = Some(error)).ok()?;

        let lost = inconclusive.entry(time).or_default();
        *lost += tried - rate.runs;
        if *lost * 2 >= samples || (rate.runs < tried && (launcher.should_stop)()) {
            incomplete = Some(match (launcher.should_stop)() {
                true => "it was interrupted, or --budget ran out",
                false => "most forks could not be completed",
            });
            return None;
        }

        let seconds = time as f64 / 1e9;
        frontend.step(&format!("forks at {seconds:.3} s: {} of {} fail", rate.failed, rate.runs));
        Some(rate)
    });
    if let Some(error) = failure {
        return Err(error);
    }

    let rise = bisect::rise(&probes);
    let (mut before, mut events, mut after) = (Vec::new(), Vec::new(), Vec::new());
    if let Some(Rise { from, to }) = rise {
        let finding = check.find(verdict);
        let run = &finding.map_or_else(|| run.clone(), |it| it.evidence.traces_in(run));
        before = timeline::outline_between(run, &(0..=from.time.saturating_sub(1)));
        // Read a wider interval, because describing a completion needs its invocation, which may
        // precede the rise.
        let context = base.op_timeout.0.as_nanos() as u64;
        events = timeline::between(run, &(from.time.saturating_sub(context)..=to.time + context));
        events.retain(|step| step.time >= from.time);
        after = events.split_off(events.partition_point(|step| step.time < to.time));
        after.truncate(EVENTS_AFTER);
    }

    Ok(Explanation { found_at, probes, rise, before, events, after, incomplete })
}

/// When a check's evidence first proved a failure.
pub fn found_at(run: &results::RunDir, verdict: &RunVerdict, check: &Signature) -> Option<u64> {
    let mut found = [check.find(verdict)?];
    locate(run, &mut found);
    found[0].time_ns
}

/// Runs forks at one time. All probes use the same seeds, which reduces the variance of their
/// differences.
fn measure(
    base: &Settings,
    time: u64,
    heal_at: Option<Duration>,
    check: &Signature,
    numbers: Range<u32>,
    jobs: usize,
    launcher: &Launcher<'_>,
) -> anyhow::Result<Rate> {
    let seeds = Stream::new(base.seed.unwrap_or(0), "explain");
    let fails = |number: u32| -> anyhow::Result<Option<bool>> {
        let seed = seeds.at(number.into()).bits();
        let mut fork = Fork::new(Span(Duration::from_nanos(time)), seed);
        fork.heal_at = heal_at.map(Span);
        let Some(finished) = launcher.run_on_sound_disk(&base.forked(fork))? else {
            return Ok(None);
        };
        let _ = std::fs::remove_dir_all(finished.run_dir.path());
        let RunResult::Judged(verdict) = finished.result else { return Ok(None) };
        let is_undecided = |it: &results::Check| {
            check.is_of(&it.name) && it.verdict == results::CheckVerdict::Unknown
        };
        Ok(shows_failure(&verdict, check)
            .filter(|fails| *fails || !verdict.checks.iter().any(is_undecided)))
    };

    let numbers = numbers.take_while(|_| !(launcher.should_stop)());
    let mut rate = Rate::default();
    for fails in executor::map(numbers, jobs, fails) {
        if let Some(fails) = fails? {
            rate.add(fails);
        }
    }
    Ok(rate)
}
