//! Reads the states that a run reached from its records.
//!
//! This is the feedback of the guided search, as coverage is a fuzzer's. A state is a protocol
//! event with its conditions, a crash point or a code location. Its time is kept, so that a later
//! run can repeat this one up to there, and continue with a new seed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use cluster::manifest::Manifest;
use cluster::nemesis::episode::Log;
use cluster::nemesis::schedule::heuristics::{Heuristic, Heuristics};
use results::coverage::Coverage;
use results::coverage_events;
use results::marks::RunTimes;
use results::status_log::read_status_log;
use results::{FaultOp, RunDir, RunVerdict, fault_log, vacuity};

use super::protocol_states::{Cluster, Event, State};
use super::source::Signal;

/// The maximum number of events read per node.
const RECORDS_MAX: usize = 200_000;

/// A state at a moment of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence {
    pub signal: Signal,
    pub name: String,
    pub time: u64,
    /// The number of the node, from 1.
    pub node: Option<u32>,
    pub halt_after: Option<u32>,
}

/// The episodes of a run, and its number of nodes.
#[derive(Clone, Debug)]
pub(super) struct EpisodeRun {
    pub log: Log,
    pub nodes: u32,
}

/// The states of a run.
#[derive(Clone, Debug, Default)]
pub struct Reached {
    /// When its workload began.
    pub(super) ready: u64,
    /// For each state, its first occurrence before the run's last fork point, and its first
    /// occurrence after that point.
    pub(super) states: Vec<Occurrence>,
    pub(super) episodes: Option<Box<EpisodeRun>>,
}

impl Reached {
    pub(super) fn has(&self, signal: Signal, name: &str) -> bool {
        self.states.iter().any(|it| it.signal == signal && it.name == name)
    }
}

/// Keeps the first occurrences of states while faults may be injected.
struct Collector {
    window: RangeInclusive<u64>,
    forked_at: u64,
    first: BTreeMap<StateKey, Place>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StateKey {
    signal: Signal,
    /// Whether the state follows the last fork.
    follows_fork: bool,
    name: String,
}

/// The position of an [`Occurrence`]. The earliest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    time: u64,
    node: Option<u32>,
    halt_after: Option<u32>,
}

impl Collector {
    fn add(&mut self, signal: Signal, name: String, time: u64, node: Option<usize>) {
        self.add_halt(signal, name, time, node, None);
    }

    fn add_halt(
        &mut self,
        signal: Signal,
        name: String,
        time: u64,
        node: Option<usize>,
        halt: Option<u32>,
    ) {
        if self.window.contains(&time) {
            let this = Place { time, node: node.map(|at| at as u32 + 1), halt_after: halt };
            let key = StateKey { signal, follows_fork: time > self.forked_at, name };
            let first = self.first.entry(key).or_insert(this);
            *first = this.min(*first);
        }
    }
}

/// The states of a judged run. Unreadable records are skipped, because states only guide the
/// search.
pub(super) fn read(run: &RunDir, verdict: &RunVerdict, heuristics: Heuristics) -> Option<Reached> {
    let manifest = Manifest::read(&run.manifest()).ok()?;
    let ready = manifest.times.ready?;
    let fork = manifest.scenario.branch.last().copied();
    let limit = ready.saturating_add(super::nanos(manifest.scenario.time_limit.0));
    let end = fork.and_then(|it| it.heal_at).map_or(limit, |it| limit.min(super::nanos(it.0)));
    let mut found = Collector {
        window: ready.saturating_add(1)..=end,
        forked_at: fork.map_or(0, |it| super::nanos(it.at.0)),
        first: BTreeMap::new(),
    };

    let times = RunTimes::read(run);
    if heuristics.has(Heuristic::States) {
        protocol(run, &manifest, &times, &mut found);
        // An SDK reports its assertions without a time.
        let assertions = Coverage::of(verdict).into_iter().flat_map(|it| it.sometimes);
        for (name, _) in assertions.filter(|(_, has_held)| *has_held) {
            found.add(
                Signal::Protocol,
                format!("sometimes {name:.200}"),
                ready.midpoint(end),
                None,
            );
        }
    }

    for it in coverage_events::read(run) {
        let (signal, heuristic) = match it.halt_after {
            _ if it.is_site => (Signal::Site, Heuristic::Sites),
            Some(_) => (Signal::CrashPoint, Heuristic::CrashPoints),
            None => continue,
        };
        if heuristics.has(heuristic) {
            found.add_halt(
                signal,
                it.what,
                it.time,
                position(&manifest, it.node.as_str()),
                it.halt_after,
            );
        }
    }

    let states = found.first.into_iter().map(|(key, Place { time, node, halt_after })| {
        Occurrence { signal: key.signal, name: key.name, time, node, halt_after }
    });
    Some(Reached { ready, states: states.collect(), episodes: None })
}

/// The episodes of a run, whatever its verdict.
pub(super) fn episodes(run: &RunDir) -> Option<Reached> {
    let log = Log::read(run).ok()??;
    let nodes = Manifest::read(&run.manifest()).ok()?.scenario.nodes;
    Some(Reached { episodes: Some(Box::new(EpisodeRun { log, nodes })), ..Reached::default() })
}

fn position(manifest: &Manifest, node: &str) -> Option<usize> {
    manifest.nodes.iter().position(|it| it.as_str() == node)
}

/// Collects protocol states by replaying trace events and faults through a `Cluster`, in time
/// order. Status samples are used instead of trace events if the run has none.
fn protocol(run: &RunDir, manifest: &Manifest, times: &RunTimes, found: &mut Collector) {
    let until = 0..=*found.window.end();
    let mut events: Vec<(u64, usize, Event)> = Vec::new();
    for (at, node) in manifest.nodes.iter().enumerate() {
        let traces = times
            .lifetimes(node)
            .flat_map(|(incarnation, ..)| times.trace(run, node, incarnation, until.clone()));
        let parsed = traces.filter_map(|(time, line)| Some((time, at, Event::parse(&line)?)));
        events.extend(parsed.take(RECORDS_MAX));
    }
    if events.is_empty() {
        for it in read_status_log(&run.statuses()).unwrap_or_default() {
            let at = position(manifest, it.node.as_str());
            events.extend(at.map(|at| (it.time, at, Event::status(it))));
        }
    }

    let faults = fault_log::read_fault_log(&run.faults()).map(|log| log.records);
    for fault in faults.unwrap_or_default() {
        if fault.op != FaultOp::Inject || fault.targets.len() > manifest.nodes.len().div_ceil(2) {
            continue;
        }
        let group = vacuity::kind_of(&fault.fault);
        let targets = fault.targets.iter().filter_map(|it| position(manifest, it.as_str()));
        events.extend(targets.map(|at| (fault.time, at, Event::fault(group))));
    }

    events.sort_by_key(|(time, ..)| *time);
    let mut cluster = Cluster::new(manifest.nodes.iter().map(ToString::to_string).collect());
    let mut stage = 0;
    for (time, at, event) in events {
        let now = u8::from(time >= *found.window.start()) + u8::from(time > found.forked_at);
        if std::mem::replace(&mut stage, now) != now {
            cluster.report_again();
        }
        for State { signal, name } in cluster.step(time, at, event) {
            found.add(signal, name, time, Some(at));
        }
    }
}
