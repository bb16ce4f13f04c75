//! Smaller runs that may fail in the same way.
//!
//! A rare failure needs a certain order of events. Leaving out an operation changes latencies and elections
//! after it, and with them that order, so that the failure is gone and the operation has to stay. It is
//! quicker to find the failure once more, with other seeds, in runs that are short from the beginning and take
//! a snapshot after an entry or two. What is drawn in them depends on the time alone ([`Draws::ByTime`]), so
//! leaving something out changes nothing for the rest.

use std::time::Duration;

use protocol::describe::NodeOption;
use results::scenario::Draws;
use results::{Resolved, Span};
use serde_json::{Value as Json, json};

use super::passes::{STEADY_TIMEOUTS, better};
use super::shrinker::Shrinker;
use crate::judge::signature::Signature;
use crate::judge::{AVAILABILITY, ELECTIONS_MIN, LIVENESS, OP_TIMEOUTS_MIN};
use crate::system::options::{Options, Values};

/// The shortest runs last so many of the longest election timeouts: one passes before anybody leads.
const TIMEOUTS_MIN: u32 = 4;
/// Seeds that a scenario whose choices are let go is tried with.
const SEEDS_OF_RELEASED: u64 = 12;
/// Seeds that a scenario is tried with when its choices are fixed by time.
const SEEDS_OF_STEADIED: u64 = 40;
/// Nodes of the smaller cluster.
const NODES: u32 = 3;

/// Scenarios to look for the failure in, each with seeds of its own. `failed` is the run that failed, with the
/// values that its options had; `kinds` are the faults that it had by then.
pub fn scenarios(
    failed: &Resolved,
    check: &Signature,
    kinds: &[String],
    options: &Options,
) -> Vec<Resolved> {
    let shortest = Duration::from_millis(failed.timing.election_timeout_ms_max) * TIMEOUTS_MIN;
    let longest = failed.time_limit.0;
    let base = Resolved {
        seed: None,
        draws: Draws::ByTime,
        recovery_limit: recovery_limit(failed, check),
        faults: kinds.to_vec(),
        min_ok: 1,
        options: steady(&failed.options, options),
        expect: None,
        mark: None,
        ..failed.clone()
    }
    .unbranched();
    let lowered = lowered(options, &base.options);
    let of = |length: Duration, nodes: u32, options: &Values| Resolved {
        time_limit: Span(length.min(longest)),
        nodes,
        options: options.clone(),
        ..base.clone()
    };
    let few = if super::passes::has_fixed_size(&base) { base.nodes } else { base.nodes.min(NODES) };
    let mut all = vec![
        of(shortest, few, &lowered),
        of(shortest * 2, few, &lowered),
        of(shortest * 2, few, &base.options),
        of(longest, base.nodes, &base.options),
    ];
    all.dedup();
    all
}

/// How long runs that only look for a violation of `check` wait for progress after the last heal. A cluster
/// that a bug has broken may never make any, and waiting for it takes longer than all the rest. A lack of
/// progress itself shows after no less than the judge asks for.
pub fn recovery_limit(scenario: &Resolved, check: &Signature) -> Span {
    let timeout = Duration::from_millis(scenario.timing.election_timeout_ms_max);
    let least = match check.check() {
        // It is also the time that a node without `status` gets to catch up.
        AVAILABILITY => scenario.recovery_limit.0,
        // With less, a lagging replica would pass for a lost write.
        crate::judge::DURABILITY => scenario.recovery_limit.0,
        LIVENESS => {
            (timeout * ELECTIONS_MIN).max(scenario.op_timeout.0.saturating_mul(OP_TIMEOUTS_MIN))
        }
        _ => timeout * TIMEOUTS_MIN,
    };
    Span(least.min(scenario.recovery_limit.0))
}

/// Numbers at the smallest value that seeds draw, or at 1 where that is smaller, as for the entries after which
/// a snapshot is taken. Options by which nodes trust each other's clocks stay as they were: they decide what is
/// a failure.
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

/// Options that hold numbers which runs draw, and by which no node trusts another's clock.
pub fn numbers(options: &Options) -> Vec<String> {
    let is_number = |option: &NodeOption| {
        option.default.is_u64() && !option.trusts_clocks && !option.draw.is_empty()
    };
    options.iter().filter(|(_, option)| is_number(option)).map(|it| it.0.clone()).collect()
}

/// The same scenario with each of these options that is above 1 at 1, one at a time.
pub fn with_a_one(scenario: &Resolved, numbers: &[String]) -> Vec<(String, Resolved)> {
    let value = |name: &String| scenario.options.get(name).and_then(Json::as_u64);
    let lower = |name: &String| {
        let mut one = scenario.clone();
        one.options.insert(name.clone(), json!(1));
        (name.clone(), one)
    };
    numbers.iter().filter(|name| value(name) > Some(1)).map(lower).collect()
}

/// The same events, but what is drawn depends on the time alone, with whichever seed fails then: so the events
/// can be left out without changing the rest. `None` if none of the seeds tried does; each `turn` has others.
pub fn steadied(
    shrinker: &Shrinker<'_>,
    best: &Resolved,
    options: &Options,
    turn: u64,
) -> Option<Resolved> {
    shrinker.show("pinning random choices", best);
    let seed = best.seed.unwrap_or(0).wrapping_add(turn * SEEDS_OF_STEADIED + 1);
    let steady = |more: u64| Resolved {
        draws: Draws::ByTime,
        seed: Some(seed.wrapping_add(more)),
        options: steady(&best.options, options),
        ..best.clone()
    };
    let candidates: Vec<Resolved> =
        (0..SEEDS_OF_STEADIED).map(steady).map(Resolved::unbranched).collect();
    let at = shrinker.first_failing(&candidates)?;
    candidates.into_iter().nth(at)
}

/// Values with which nodes keep to what they have drawn, where they offer that.
fn steady(values: &Values, options: &Options) -> Values {
    let mut values = values.clone();
    let (steady, on) = STEADY_TIMEOUTS;
    if options.iter().any(|(name, _)| name == steady) {
        values.insert(steady.to_owned(), json!(on));
    }
    values
}

/// The same scenario as people would write it, where it still fails: each message and sync draws for itself
/// again, perhaps with another seed, and progress is waited for as long as it was.
pub fn released(shrinker: &Shrinker<'_>, best: Resolved, recovery_limit: Span) -> Resolved {
    shrinker.show("unpinning random choices", &best);
    let usual = Resolved::of_mode(best.mode);
    let patient = Resolved { recovery_limit, ..best.clone() };
    let seed = best.seed.unwrap_or(0);
    let free = |more: u64| {
        let mut free = patient.clone();
        free.options.remove(STEADY_TIMEOUTS.0);
        Resolved { draws: usual.draws, seed: Some(seed.wrapping_add(more)), ..free.unbranched() }
    };
    let candidates = match best.draws == usual.draws {
        true => vec![patient],
        false => (0..SEEDS_OF_RELEASED).map(free).chain([patient.clone()]).collect(),
    };
    better(shrinker, best, candidates)
}

#[cfg(test)]
mod tests {
    use results::scenario::Mode;

    use super::*;
    use crate::system::System;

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
            (STEADY_TIMEOUTS.0.to_owned(), option(0, json!([]), false)),
        ]
        .into();
        Options::of(&system, None)
    }

    #[test]
    fn the_first_is_the_smallest_and_the_last_is_like_the_run_that_failed() {
        let values = [("snapshot".to_owned(), json!(40)), ("lease".to_owned(), json!(10))];
        let failed = Resolved {
            nodes: 5,
            seed: Some(7),
            options: values.clone().into(),
            ..Resolved::of_mode(Mode::Lockstep)
        };
        let kinds = ["kill-one".to_owned()];
        let all = scenarios(&failed, &"linearizable".into(), &kinds, &options());
        let (first, last) = (&all[0], &all[all.len() - 1]);
        assert_eq!((first.nodes, last.nodes), (3, 5));
        assert!(first.time_limit.0 < last.time_limit.0 && last.time_limit == failed.time_limit);
        assert_eq!(
            (&first.options["snapshot"], &last.options["snapshot"]),
            (&json!(10), &json!(40))
        );
        for one in &all {
            assert_eq!(one.options["lease"], 10, "what nodes may assume of clocks is as it was");
            assert_eq!(one.options[STEADY_TIMEOUTS.0], 1);
            assert!(one.recovery_limit.0 < failed.recovery_limit.0);
            assert_eq!((one.draws, one.seed, &one.faults[..]), (Draws::ByTime, None, &kinds[..]));
        }
        let ones = with_a_one(first, &numbers(&options()));
        let names: Vec<&str> = ones.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["snapshot"]);
        assert_eq!(ones[0].1.options["snapshot"], 1);
    }
}
