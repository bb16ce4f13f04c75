//! Searches for a seed that fails: either to get a first failing run, or to get a smaller one than
//! the shrinking passes can reach.
//!
//! A rare failure needs a particular order of events. Removing an operation changes later latencies
//! and elections, so the failure disappears and the passes get stuck. It is then faster to find the
//! failure again with other seeds, in short runs that take a snapshot after an entry or two. These
//! runs are *pinned*: their random draws are keyed by virtual time ([`Draws::ByTime`]), so removing
//! an event does not shift the draws of the others.

use std::ops::Range;
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::system::options::{Options, Values};
use judge::signature::{RAFT_SUITE, Signature};
use judge::{AVAILABILITY, ELECTIONS_MIN, LIVENESS, OP_TIMEOUTS_MIN};
use protocol::describe::NodeOption;
use results::scenario::Draws;
use results::{FaultOp, RunDir, Settings, Span};
use serde_json::{Value as Json, json};

use super::job::Job;
use super::passes::nodes::{NODES_MIN, STEADY_TIMEOUTS, has_fixed_size, lowered_to_one};
use super::passes::reseeded;
use super::shrinker::Shrinker;
use crate::executor;
use crate::executor::launcher::{Launcher, recurrences};
use crate::run::RunResult;

/// The minimum length of a run, in maximum election timeouts. The cluster has no leader during the
/// first timeout.
const TIMEOUTS_MIN: u32 = 4;
/// The longest run of the search is this multiple of the shortest.
const LONGEST_FACTOR: u32 = 4;
/// Seeds that [`pin`] tests per call.
const PIN_SEEDS: u64 = 40;
/// Seeds that [`unpin`] tests.
const UNPIN_SEEDS: u64 = 12;
/// Seeds per batch of the shortest template. Longer templates get proportionally fewer.
const BATCH: u64 = 32;
const BATCH_MIN: u64 = 4;

pub struct FailingRun {
    pub seed: u64,
    pub run: RunDir,
    pub violated: Vec<Signature>,
}

/// Runs `seeds` in parallel until one violates `check`, or any check if that is `None`. If several
/// parallel runs fail, returns the one with the lowest seed. Runs without the failure are deleted.
pub fn first_failing_seed(
    job: &Job<'_>,
    scenario: &Settings,
    seeds: Range<u64>,
    check: Option<&Signature>,
    should_stop: &(dyn Fn() -> bool + Sync),
) -> Option<FailingRun> {
    let launcher = Launcher { should_stop, ..job.launcher };
    let run = |seed| {
        let finished = launcher.run(&reseeded(scenario, Some(seed)))?;
        let violated = match &finished.result {
            RunResult::Judged(verdict) if check.is_none_or(|it| it.find(verdict).is_some()) => {
                // The expectation of a case needs its whole script.
                recurrences(verdict).into_iter().filter(|it| !it.is_of(RAFT_SUITE)).collect()
            }
            _ => Vec::new(),
        };
        if violated.is_empty() {
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
        }
        Some(FailingRun { seed, run: finished.run_dir, violated })
    };
    let mut failing = Vec::new();
    executor::for_each(seeds.take_while(|_| !should_stop()), job.workers(), run, |outcome| {
        let has_run = outcome.is_some();
        failing.extend(outcome.filter(|it| !it.violated.is_empty()));
        has_run && failing.is_empty()
    });
    failing.into_iter().min_by_key(|it| it.seed)
}

/// One of the [`templates`], and its next seed.
#[derive(Clone)]
struct Cursor {
    template: Settings,
    seed: u64,
}

/// A resumable search for small runs with the same failure.
pub struct SmallRunSearch {
    check: Signature,
    templates: Vec<Cursor>,
    /// The round-robin position in `templates`.
    next: usize,
    has_lowered_options: bool,
}

impl SmallRunSearch {
    /// The search for a run that failed at `found_at`. `None` if its scenario has scripted events.
    pub fn of_run(
        job: &Job<'_>,
        run: &RunDir,
        manifest: &Manifest,
        check: &Signature,
        found_at: Option<Duration>,
    ) -> Option<SmallRunSearch> {
        let drawn = &manifest.scenario;
        if !drawn.op.is_empty() || !drawn.fault.is_empty() {
            return None;
        }

        let until = found_at.map_or(u64::MAX, |at| {
            manifest.times.ready.unwrap_or(0).saturating_add(at.as_nanos() as u64)
        });
        let log = results::fault_log::read_fault_log(&run.faults()).ok()?;
        let injected = log.records.iter().filter(|it| it.op == FaultOp::Inject && it.time <= until);
        let mut faults: Vec<String> = injected.map(|event| event.fault.clone()).collect();
        faults.sort();
        faults.dedup();
        if faults.is_empty() {
            faults.push("none".to_owned());
        }

        let failed = Settings { system: job.target.scenario.system.clone(), ..drawn.clone() };
        let options = job.prepared.nodes_options();
        let first = manifest.seed.wrapping_add(1);
        let templates = templates(&failed, check, &faults, options);
        let templates =
            templates.into_iter().map(|template| Cursor { template, seed: first }).collect();
        Some(SmallRunSearch {
            check: check.clone(),
            templates,
            next: 0,
            has_lowered_options: false,
        })
    }

    /// Lowers each numeric option to 1 if a trial run shows that the nodes still serve with it.
    fn lower_options(&mut self, job: &Job<'_>) {
        let Some(Cursor { template: smallest, seed }) = self.templates.first().cloned() else {
            return;
        };
        for name in numeric_options(job.prepared.nodes_options()) {
            let Some(trial) = lowered_to_one(&smallest, &name) else { continue };
            let Some(finished) = job.launcher.run(&Settings { seed: Some(seed), ..trial }) else {
                continue;
            };
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            if matches!(finished.result, RunResult::Judged(_)) {
                for Cursor { template, .. } in &mut self.templates {
                    if template.options[&name] == smallest.options[&name] {
                        template.options.insert(name.clone(), 1.into());
                    }
                }
            }
        }
    }

    /// Finds the next failing run that `make_explicit` can convert, and returns that scenario.
    pub fn next(
        &mut self,
        job: &Job<'_>,
        should_stop: &(dyn Fn() -> bool + Sync),
        make_explicit: impl Fn(&RunDir, &Settings) -> Option<Settings>,
    ) -> Option<Settings> {
        if !std::mem::replace(&mut self.has_lowered_options, true) {
            self.lower_options(job);
        }

        let shortest = self.templates.first()?.template.time_limit.0;
        while !should_stop() {
            let at = self.next % self.templates.len();
            self.next += 1;
            let Cursor { template, seed } = &mut self.templates[at];
            let share = shortest.as_secs_f64() / template.time_limit.0.as_secs_f64();
            let end = seed.saturating_add(((BATCH as f64 * share) as u64).max(BATCH_MIN));
            let failing =
                first_failing_seed(job, template, *seed..end, Some(&self.check), should_stop);
            let Some(failing) = failing else {
                *seed = end;
                continue;
            };
            *seed = failing.seed.saturating_add(1);
            let explicit = make_explicit(&failing.run, template);
            let _ = std::fs::remove_dir_all(failing.run.path());
            if explicit.is_some() {
                // A template that has reproduced the failure is the most likely to do so again.
                self.next = at;
                return explicit;
            }
        }
        None
    }
}

/// The templates of the search: pinned scenarios without a seed, in increasing size up to that of
/// `failed`, but short. They draw their faults from `kinds`.
fn templates(
    failed: &Settings,
    check: &Signature,
    kinds: &[String],
    options: &Options,
) -> Vec<Settings> {
    let shortest = Duration::from_millis(failed.timing.election_timeout_ms_max) * TIMEOUTS_MIN;
    let longest = failed.time_limit.0.min(shortest * LONGEST_FACTOR);
    let base = Settings {
        seed: None,
        draws: Draws::ByTime,
        recovery_limit: recovery_limit(failed, check),
        faults: kinds.to_vec(),
        min_ok: 1,
        options: with_steady_timeouts(&failed.options, options),
        expect: None,
        mark: None,
        ..failed.clone()
    }
    .unforked();

    let lowered = lowered(options, &base.options);
    let of = |length: Duration, nodes: u32, options: &Values| Settings {
        time_limit: Span(length.min(longest)),
        nodes,
        options: options.clone(),
        ..base.clone()
    };

    let few = if has_fixed_size(&base) { base.nodes } else { base.nodes.min(NODES_MIN) };
    let mut all = vec![
        of(shortest, few, &lowered),
        of(shortest * 2, few, &lowered),
        of(shortest * 2, few, &base.options),
        of(longest, base.nodes, &base.options),
    ];
    all.dedup();
    all
}

/// The shortest recovery limit at which `check` is still sound. A broken cluster may never recover,
/// and waiting for it would dominate the run time of a candidate.
pub fn recovery_limit(scenario: &Settings, check: &Signature) -> Span {
    let timeout = Duration::from_millis(scenario.timing.election_timeout_ms_max);
    let least = match check.check() {
        // Do not shorten the limit: it is also the time that a node without `status` is given to
        // catch up.
        AVAILABILITY => scenario.recovery_limit.0,
        // With a shorter limit, a lagging replica would be mistaken for a lost write.
        judge::DURABILITY => scenario.recovery_limit.0,
        LIVENESS => {
            (timeout * ELECTIONS_MIN).max(scenario.op_timeout.0.saturating_mul(OP_TIMEOUTS_MIN))
        }
        _ => timeout * TIMEOUTS_MIN,
    };
    Span(least.min(scenario.recovery_limit.0))
}

/// Lowers each numeric option to the smallest value that a seed can draw for it. Options that
/// assume bounded clock drift are unchanged, because they determine the fault model.
fn lowered(options: &Options, values: &Values) -> Values {
    let lower = |(name, value): (&String, &Json)| {
        let option = options.iter().find(|(known, _)| *known == name).map(|(_, option)| option);
        let least = option
            .filter(|option| !option.trusts_clocks)
            .and_then(|option| option.draw.iter().filter_map(Json::as_u64).min());
        let value = match (least, value.as_u64()) {
            (Some(least), Some(now)) => json!(least.min(now)),
            _ => value.clone(),
        };
        (name.clone(), value)
    };
    values.iter().map(lower).collect()
}

/// The numeric options whose values are drawn from the seed, except those that assume bounded clock
/// drift.
pub fn numeric_options(options: &Options) -> Vec<String> {
    let is_number = |option: &NodeOption| {
        option.default.is_u64() && !option.trusts_clocks && !option.draw.is_empty()
    };
    options.iter().filter(|(_, option)| is_number(option)).map(|(name, _)| name.clone()).collect()
}

/// Pins the random draws of `best`, and returns it with the first seed that still fails. Each
/// `round` tests different seeds.
pub fn pin(
    shrinker: &Shrinker<'_>,
    best: &Settings,
    options: &Options,
    round: u64,
) -> Option<Settings> {
    shrinker.report("pinning random choices", best);
    let seed = best.seed.unwrap_or(0).wrapping_add(round * PIN_SEEDS + 1);
    let pinned = |offset: u64| Settings {
        draws: Draws::ByTime,
        seed: Some(seed.wrapping_add(offset)),
        options: with_steady_timeouts(&best.options, options),
        ..best.clone()
    };
    let candidates: Vec<Settings> = (0..PIN_SEEDS).map(pinned).map(Settings::unforked).collect();
    let at = shrinker.first_failing(&candidates)?;
    candidates.into_iter().nth(at)
}

/// Enables [`STEADY_TIMEOUTS`] if the nodes have that option.
fn with_steady_timeouts(values: &Values, options: &Options) -> Values {
    let mut values = values.clone();
    if options.iter().any(|(name, _)| name == STEADY_TIMEOUTS) {
        values.insert(STEADY_TIMEOUTS.to_owned(), json!(1));
    }
    values
}

/// Restores the default draws and the original recovery limit, trying several seeds. If no seed
/// fails, tries restoring only the limit. If that candidate does not fail either, returns `best`
/// unchanged.
pub fn unpin(shrinker: &Shrinker<'_>, best: Settings, recovery_limit: Span) -> Settings {
    shrinker.report("unpinning random choices", &best);
    let defaults = Settings::of_mode(best.mode);
    let restored = Settings { recovery_limit, ..best.clone() };
    let seed = best.seed.unwrap_or(0);
    let unpinned = |offset: u64| {
        let mut unpinned = restored.clone();
        unpinned.options.remove(STEADY_TIMEOUTS);
        Settings {
            draws: defaults.draws,
            seed: Some(seed.wrapping_add(offset)),
            ..unpinned.unforked()
        }
    };
    let candidates = match best.draws == defaults.draws {
        true => vec![restored],
        false => (0..UNPIN_SEEDS).map(unpinned).chain([restored.clone()]).collect(),
    };
    shrinker.improve(best, candidates)
}

#[cfg(test)]
mod tests {
    use cluster::system::System;
    use results::scenario::Mode;

    use super::*;

    fn options() -> Options {
        let option = |default: u64, draw: Json, trusts_clocks: bool| NodeOption {
            summary: String::new(),
            default: json!(default),
            draw: draw.as_array().cloned().unwrap_or_default(),
            trusts_clocks,
        };
        let mut system = System::load("raft").unwrap();
        system.options = [
            ("snapshot".to_owned(), option(1000, json!([10, 1000]), false)),
            ("lease".to_owned(), option(0, json!([0, 10]), true)),
            (STEADY_TIMEOUTS.to_owned(), option(0, json!([]), false)),
        ]
        .into();
        Options::of(&system, None)
    }

    #[test]
    fn templates_grow_from_the_smallest_to_the_size_of_the_failing_run() {
        let values = [("snapshot".to_owned(), json!(40)), ("lease".to_owned(), json!(10))];
        let failed = Settings {
            nodes: 5,
            seed: Some(7),
            options: values.clone().into(),
            ..Settings::of_mode(Mode::Lockstep)
        };
        let kinds = ["kill-one".to_owned()];
        let all = templates(&failed, &"linearizable".into(), &kinds, &options());
        let (first, last) = (&all[0], &all[all.len() - 1]);
        assert_eq!((first.nodes, last.nodes), (3, 5));
        assert!(first.time_limit.0 < last.time_limit.0 && last.time_limit == failed.time_limit);
        assert_eq!(
            (&first.options["snapshot"], &last.options["snapshot"]),
            (&json!(10), &json!(40))
        );
        for one in &all {
            assert_eq!(one.options["lease"], 10, "clock assumptions are unchanged");
            assert_eq!(one.options[STEADY_TIMEOUTS], 1);
            assert!(one.recovery_limit.0 < failed.recovery_limit.0);
            assert_eq!((one.draws, one.seed, &one.faults[..]), (Draws::ByTime, None, &kinds[..]));
        }
        assert_eq!(numeric_options(&options()), ["snapshot"]);
        assert_eq!(lowered_to_one(first, "snapshot").unwrap().options["snapshot"], 1);
    }
}
