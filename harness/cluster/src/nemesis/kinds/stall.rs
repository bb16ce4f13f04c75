//! `stall`: holds the thread that reaches a chosen code location (a *site*), while the rest of its
//! node runs.
//!
//! A stall exposes a race only if the other side of the race happens meanwhile. A random stall
//! therefore comes with *rivals*: bursts of requests to its node, and other faults.
//!
//! Random stalls have a schedule of their own, because most of them wait long for their site.

use std::time::Duration;

use protocol::NodeId;
use results::Span;
use results::fault_group::Group;
use results::fault_log::{Cause, FaultParams};
use results::script::ScriptedFault;
use serde::Deserialize as _;
use serde_json::{Map, Value as Json};
use tracer::SiteWatch;
use workloads::random::{Draw, Stream};

use crate::nemesis::schedule::due::Pace;
use crate::nemesis::schedule::follow_up::log_uniform;
use crate::nemesis::{FaultAction, FaultKind, Hooks, Need, Plan, Skip};

pub const KIND: &FaultKind = &FaultKind {
    name: "stall",
    group: Some(Group::Stall),
    summary: "hold one thread at a function, a line, a lock or a channel operation",
    assumes: None,
    needs: Some(Need::Sites),
    plan: |view, _| {
        let node = view.trigger_node.map(|at| &view.nodes[at]).filter(|node| node.up);
        let node = node.ok_or_else(|| Skip(UNREACHED.into()))?.id.clone();
        Ok(Plan::new(vec![node.clone()], FaultAction::Stall(node, Vec::new())))
    },
    hooks: Hooks::NONE,
};

/// The parameter that lists when bursts of requests are sent to the stalled node, relative to the
/// start of the stall.
pub const BURSTS: &str = "bursts";
pub const UNREACHED: &str = "no thread reached its code location";

/// A site is drawn either from new sites or from counted sites (those that the workload has reached
/// before). A run enables each of the two methods with this probability (swarm testing), unless the
/// scenario names `stall`.
const RUN_SHARE: f64 = 0.7;
/// A run samples one in 2^N of the sites that are reached for the first time.
const NEW_SAMPLE_BITS: std::ops::Range<u64> = 4..9;
/// The share of stalls at counted sites that choose among locks and channel operations only.
const SYNC_SHARE: f64 = 0.6;
/// How long a stall waits for a thread to reach its counted site, in fault intervals.
const TIMEOUT_INTERVALS: u32 = 4;
/// The shortest stall is the smaller of the operation and election timeouts, divided by this. The
/// longest is the election timeout times [`LENGTH_FACTOR`].
const LENGTH_DIVISOR: u32 = 8;
pub const LENGTH_FACTOR: u32 = 3;
const BURST_COUNT: std::ops::Range<u64> = 0..4;
/// A rival's minimum delay is the stall's duration divided by this.
const DELAY_DIVISOR: u32 = 256;

/// Lists of candidate rivals by name prefix, each with the share of stalls that get a rival from
/// that list. Faults that stop the node are listed last, and a kill comes late in the stall.
const RIVALS: [(&[&str], f64); 4] = [
    (&["action-"], 0.5),
    (&["transfer-leader", "partition-leader"], 0.25),
    (&["restart-graceful"], 0.15),
    (&["kill-one"], 0.1),
];

pub fn is_stall(kind: &FaultKind) -> bool {
    kind.group == KIND.group
}

/// Whether a fault's recorded trigger is that of a rival: some time after a site.
pub fn is_rival(cause: &Cause) -> bool {
    cause.trigger().is_some_and(|it| it.site.is_some() && it.after.is_some())
}

pub(crate) fn params(bursts: Vec<Span>) -> FaultParams {
    FaultParams::Stall { bursts: Some(bursts).filter(|it| !it.is_empty()) }
}

pub(crate) fn read(params: &Map<String, Json>) -> Result<Vec<Span>, String> {
    let bursts = params.get(BURSTS).map_or(Ok(Vec::new()), Vec::deserialize);
    bursts.map_err(|error| format!("`{BURSTS}` must be a list of durations: {error}"))
}

/// Checks that a scripted stall says which thread it holds.
pub fn check(script: &ScriptedFault) -> Result<(), String> {
    let when = script.when.as_ref().filter(|it| it.site.is_some());
    let when = when.ok_or("it needs `when = { site = \"NAME\" }`")?;
    let is_its_node = |it: &NodeId| it.as_str() == "@node" || when.node.as_ref() == Some(it);
    if when.after.is_some() || script.patience.is_some() {
        Err("it begins at its site, so it has no `after` and no `patience`".into())
    } else if when.site.as_deref().is_some_and(crate::nemesis::episode::is_send_point) {
        Err("no thread can be held at a message".into())
    } else if !script.targets.iter().all(is_its_node) {
        Err("select its node in the trigger: `when = { site = \"NAME\", node = \"n1\" }`".into())
    } else {
        Ok(())
    }
}

/// The parameters of a run's drawn stalls.
#[derive(Clone)]
pub struct Stalls {
    /// All kinds that the scenario selects.
    pub kinds: Vec<&'static FaultKind>,
    pub pace: Pace,
    pub election_timeout: Duration,
    pub op_timeout: Duration,
    /// Whether the scenario names `stall`, so that every run must have stalls.
    pub is_named: bool,
}

/// A drawn stall that waits for its site.
#[derive(Clone, Debug)]
pub struct Trap {
    pub watch: SiteWatch,
    /// When it is armed and when it lapses, relative to the start of the workload.
    pub at: Duration,
    pub until: Duration,
    /// The seed of its duration and its rivals.
    pub seed: u64,
}

/// A fault that begins and ends within a stall.
pub struct Rival {
    pub kind: &'static FaultKind,
    pub after: Duration,
    /// Whether the rival hits the stalled node rather than the leader.
    pub is_aimed: bool,
}

impl Stalls {
    fn draw(&self, seed: u64, stream: &str, at: Duration) -> Option<(Draw, Draw)> {
        let stream = Stream::new(seed, stream);
        let mut run = stream.at(u64::MAX);
        let is_used = run.chance(RUN_SHARE) || self.is_named;
        (is_used && at < self.pace.length).then(|| (run, stream.at(at.as_nanos() as u64)))
    }

    /// The next stall at a site that its node has not reached before `after`. The trap stays armed
    /// until the time limit. It is not armed during the first fault interval, so the sites of
    /// ordinary requests are no longer new, and are left to [`Stalls::at_counted_site`].
    pub fn at_new_site(&self, seed: u64, after: Duration) -> Option<Trap> {
        let at = after.max(self.pace.interval);
        let (mut run, mut draw) = self.draw(seed, "stall-new", at)?;
        let (one_in, seed) = (1 << run.range(NEW_SAMPLE_BITS), draw.below(u64::MAX));
        Some(Trap { watch: SiteWatch::New { seed, one_in }, at, until: self.pace.length, seed })
    }

    /// The next stall at a site that the workload has reached before, however often.
    pub fn at_counted_site(&self, seed: u64, after: Duration) -> Option<Trap> {
        let (_, mut draw) = self.draw(seed, "stall-counted", after)?;
        let mean = self.pace.interval.min(self.pace.length / 3);
        let at = after.saturating_add(log_uniform(mean / 2, mean.saturating_mul(2), &mut draw));
        let (synchronises, seed) = (draw.chance(SYNC_SHARE), draw.below(u64::MAX));
        let until = at.saturating_add(self.pace.interval.saturating_mul(TIMEOUT_INTERVALS));
        Some(Trap { watch: SiteWatch::Counted { seed, synchronises }, at, until, seed })
    }

    /// The duration, the parameters and the rivals of a stall.
    pub fn episode(&self, seed: u64) -> (Duration, Map<String, Json>, Vec<Rival>) {
        let mut draw = Stream::new(seed, "stall-rivals").at(0);
        let least = self.election_timeout.min(self.op_timeout) / LENGTH_DIVISOR;
        let lasts = log_uniform(least, self.election_timeout * LENGTH_FACTOR, &mut draw);
        let early = |draw: &mut Draw| log_uniform(lasts / DELAY_DIVISOR, lasts / 2, draw);
        let mut rivals = Vec::new();
        for (prefixes, share) in RIVALS {
            let is_listed = |it: &&&FaultKind| prefixes.iter().any(|of| it.name.starts_with(of));
            let kinds: Vec<&FaultKind> = self.kinds.iter().filter(is_listed).copied().collect();
            let (is_drawn, after) = (draw.chance(share), early(&mut draw));
            if let Some(kind) = draw.pick(&kinds).filter(|_| is_drawn) {
                let after = if kind.group == Some(Group::Kill) {
                    lasts.saturating_sub(after)
                } else {
                    after
                };
                let is_aimed = !kind.name.ends_with("-leader");
                rivals.push(Rival { kind, after, is_aimed });
            }
        }
        let count = draw.range(BURST_COUNT).max(rivals.is_empty().into());
        let mut bursts: Vec<Span> = (0..count).map(|_| Span(early(&mut draw))).collect();
        // A burst just before the end observes the effect of the other rivals.
        bursts.extend(draw.chance(0.5).then(|| Span(lasts.saturating_sub(early(&mut draw) / 8))));
        bursts.sort_unstable();
        (lasts, params(bursts).encode(), rivals)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn stalls(faults: &[&str]) -> Stalls {
        let names: Vec<String> = faults.iter().map(|it| (*it).to_owned()).collect();
        let second = Duration::from_secs(1);
        let pace = Pace { length: 20 * second, interval: second, duration: second };
        let kinds = crate::nemesis::select(&names).unwrap();
        Stalls { kinds, pace, election_timeout: second, op_timeout: second, is_named: false }
    }

    #[test]
    fn every_stall_has_a_rival_inside_it_from_the_selected_faults() {
        for (faults, expected) in [
            (&["stall"][..], &[][..]),
            (&["pause", "kill", "restart"], &["kill-one", "restart-graceful"]),
            (&["partition", "transfer"], &["partition-leader", "transfer-leader"]),
        ] {
            let (stalls, mut kinds) = (stalls(faults), BTreeSet::new());
            for seed in 0..300 {
                let (lasts, params, rivals) = stalls.episode(seed);
                let bursts = read(&params).unwrap().into_iter().map(|it| it.0);
                let times: Vec<Duration> = bursts.chain(rivals.iter().map(|it| it.after)).collect();
                assert!(!times.is_empty() && times.iter().all(|at| *at < lasts), "seed {seed}");
                assert!(lasts <= Duration::from_secs(3));
                kinds.extend(rivals.iter().map(|it| it.kind.name));
            }
            assert_eq!(Vec::from_iter(kinds), expected);
        }
    }

    #[test]
    fn only_a_named_stall_is_in_every_run() {
        let runs = |stalls: Stalls| {
            (0..100).filter(|seed| stalls.at_counted_site(*seed, Duration::ZERO).is_some()).count()
        };
        assert!((50..90).contains(&runs(stalls(&[]))));
        assert_eq!(runs(Stalls { is_named: true, ..stalls(&[]) }), 100);
    }
}
