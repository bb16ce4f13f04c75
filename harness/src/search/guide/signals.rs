//! Reads the states that a run reached from its records.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;

use results::coverage::Coverage;
use results::coverage_events::{self, template};
use results::marks::RunTimes;
use results::message_log::{self, Fate};
use results::status_log::read_status_log;
use results::{FaultOp, RunDir, RunVerdict, fault_log, vacuity};

use super::protocol_states::{Cluster, Event};
use super::source::Signal;
use crate::manifest::Manifest;
use crate::nemesis::heuristics::{Heuristic, Heuristics};

/// The maximum number of events, lines or messages read per node.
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

/// The states of a run.
#[derive(Clone, Debug, Default)]
pub struct Reached {
    /// When its workload began.
    pub(super) ready: u64,
    /// For each state, its first occurrence before the run's last branch point, and its first
    /// occurrence after that point.
    pub(super) states: Vec<Occurrence>,
}

impl Reached {
    pub(super) fn has(&self, signal: Signal, name: &str) -> bool {
        self.states.iter().any(|it| it.signal == signal && it.name == name)
    }
}

/// Keeps the first occurrences of states while faults may be injected.
struct Collector {
    window: RangeInclusive<u64>,
    branched_at: u64,
    /// The key is the signal, whether the state follows the last branch, and the state's name.
    first: BTreeMap<(Signal, bool, String), Place>,
}

/// The `time`, `node` and `halt_after` of an [`Occurrence`].
type Place = (u64, Option<u32>, Option<u32>);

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
            let this = (time, node.map(|at| at as u32 + 1), halt);
            let first = self.first.entry((signal, time > self.branched_at, name)).or_insert(this);
            *first = this.min(*first);
        }
    }
}

/// The states of a judged run. Unreadable records are skipped, because states only guide the
/// search.
pub(super) fn read(run: &RunDir, verdict: &RunVerdict, heuristics: Heuristics) -> Option<Reached> {
    let manifest = Manifest::read(&run.manifest()).ok()?;
    let ready = manifest.times.ready?;
    let branch = manifest.scenario.branch.last().copied();
    let limit = ready.saturating_add(super::nanos(manifest.scenario.time_limit.0));
    let end = branch.and_then(|it| it.heal_at).map_or(limit, |it| limit.min(super::nanos(it.0)));
    let mut found = Collector {
        window: ready.saturating_add(1)..=end,
        branched_at: branch.map_or(0, |it| super::nanos(it.at.0)),
        first: BTreeMap::new(),
    };
    let times = RunTimes::read(run);
    if heuristics.has(Heuristic::States) {
        protocol(run, &manifest, &times, &mut found);
        // An SDK reports its assertions without a time.
        let held = Coverage::of(verdict).into_iter().flat_map(|it| it.sometimes).filter(|it| it.1);
        for (name, _) in held {
            found.add(
                Signal::Protocol,
                format!("sometimes {name:.200}"),
                ready.midpoint(end),
                None,
            );
        }
    }
    if heuristics.has(Heuristic::Logs) {
        for (at, node) in manifest.nodes.iter().enumerate() {
            for (time, line) in times.log(run, node, found.window.clone()).take(RECORDS_MAX) {
                found.add(Signal::Log, log_template(&line), time, Some(at));
            }
        }
    }
    if heuristics.has(Heuristic::Messages) {
        messages(run, &manifest, &mut found);
    }
    for it in coverage_events::read(run) {
        let (signal, heuristic) = match it.halt_after {
            _ if it.is_site => (Signal::Site, Heuristic::Sites),
            Some(_) => (Signal::CrashPoint, Heuristic::CrashPoints),
            None => (Signal::Message, Heuristic::Messages),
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
    let states = found.first.into_iter().map(|((signal, _, name), (time, node, halt_after))| {
        Occurrence { signal, name, time, node, halt_after }
    });
    Some(Reached { ready, states: states.collect() })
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
        let traces =
            times.lifetimes(node).flat_map(|it| times.trace(run, node, it.0, until.clone()));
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
        let now = u8::from(time >= *found.window.start()) + u8::from(time > found.branched_at);
        if std::mem::replace(&mut stage, now) != now {
            cluster.report_again();
        }
        for (signal, name) in cluster.step(time, at, event) {
            found.add(signal, name, time, Some(at));
        }
    }
}

/// Pairs of different consecutive message types that peers send to a node.
fn messages(run: &RunDir, manifest: &Manifest, found: &mut Collector) {
    let mut latest: HashMap<usize, String> = HashMap::new();
    let _ = message_log::each(&run.messages(), |message| {
        let to = position(manifest, &message.src).and(position(manifest, &message.dest));
        let Some(to) = to.filter(|_| !matches!(message.fate, Fate::Dropped | Fate::Lost)) else {
            return;
        };
        let before = latest.entry(to).or_default();
        if *before != message.kind {
            let name = format!("{:.80} after {before:.80}", message.kind);
            found.add(Signal::Message, name, message.time, Some(to));
            *before = message.kind;
        }
    });
}

/// The template of a log line. Absolute paths are masked too, because they may name a temporary
/// directory of the run.
fn log_template(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    let words =
        text.split(' ').take(100).map(|word| if word.starts_with('/') { "0" } else { word });
    template(&words.collect::<Vec<_>>().join(" "))
}
