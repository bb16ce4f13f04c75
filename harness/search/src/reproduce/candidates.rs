//! Generates the scenarios with which `reproduce` tries to repeat the anomaly of a given history.
//!
//! They start from the history's faults and operations, translated for the system under test. The
//! seed decides the details that the history does not record, and a `Tactic` how much of it is
//! kept.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use checker::message_stream;
use cluster::system::Options;
use cluster::system::options::Draws;
use judge::WRITE_VERIFY;
use protocol::NodeId;
use results::script::{EventTrigger, Roles, ScriptedFault, ScriptedOp};
use results::{Settings, Span};
use serde::Serialize;
use serde_json::json;
use workloads::Keys;
use workloads::random::{Draw, Stream};

use super::faults::{Fault, Outage, rename};
use super::operations::{Translator, keys};
use super::recording::{Operation, Recording, Seconds};
use super::requests::{STRUCTURAL, is_whole_watch};

/// Faults that may explain an outage.
pub const GUESSES: [&str; 5] =
    ["partition-halves", "partition-one", "partition-leader", "kill-one", "pause-one"];
/// How long before the counterexample a window starts.
const LEADS: [Seconds; 4] = [3.0, 1.0, 6.0, 15.0];
/// How long after the counterexample a window ends.
const TAIL: Seconds = 0.5;
/// Factors on recorded times: the system's timeouts may differ from those of the recording.
const SCALES: [f64; 5] = [1.0, 1.0, 0.5, 0.5, 2.0];
/// The smallest factor on recorded times. A window that would need a smaller factor is truncated
/// instead.
const SCALE_MIN: f64 = 0.2;
/// The largest random shift of a fault.
const JITTERS: [Seconds; 3] = [0.0, 0.02, 0.2];
/// How long before and after its recorded time a fault waits for its trigger.
const TRIGGER_SLACK: Seconds = 0.2;
/// Operations per second above which a history is thinned, if the scenario has no rate.
const RATE_MAX: f64 = 500.0;

/// A new cluster may be unable to place a stream at once, and a script does not retry.
const STREAM_DELAY: Seconds = 3.0;
/// The time between the polls of a watch.
const POLL_INTERVAL: Seconds = 0.5;
/// Watches get this many clients of their own, because opening one may block.
const WATCHERS: u32 = 16;
/// How long before its first response a watch may have been opened.
const WATCH_LEADS: [Seconds; 3] = [0.0, 0.1, 0.2];

/// How much of the history a scenario keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tactic {
    Counterexample,
    History,
    Faults,
    Random,
}

impl Tactic {
    pub fn summary(self) -> &'static str {
        match self {
            Tactic::Counterexample => "the keys and the time window of the counterexample",
            Tactic::History => "the history up to the counterexample",
            Tactic::Faults => "the history's fault schedule with generated operations",
            Tactic::Random => "random faults with generated operations",
        }
    }
}

/// A history, translated for one system.
pub struct Candidates {
    pub base: Settings,
    pub recording: Recording,
    /// The number of operations that can be scripted.
    pub scriptable: usize,
    /// Whether some scenarios give each write its own key, so that no later write hides its loss.
    pub may_verify: bool,
    /// The idle time after a script, without which its final reads would be inconclusive.
    pub quiescence: Duration,
    pub faults: Vec<Fault>,
    pub outages: Vec<Outage>,
    /// The faults in [`GUESSES`] that the system admits.
    pub guesses: Vec<&'static str>,
    /// The groups of the recorded faults.
    pub groups: Vec<String>,
    pub nodes: Vec<NodeId>,
    /// The system's node for each name in the history.
    pub names: BTreeMap<String, NodeId>,
    /// The size of the recorded cluster. Clients are bound only to that many nodes.
    pub homes: usize,
    pub keys: Keys,
    pub options: Options,
}

/// The part of the history that a scenario covers.
struct Window {
    start: Seconds,
    end: Seconds,
    scale: f64,
    /// The idle time before it.
    delay: Seconds,
}

impl Window {
    /// Converts a recorded time to a time in the scenario.
    fn at(&self, time: Seconds) -> Seconds {
        (time.min(self.end) - self.start).max(0.0) * self.scale + self.delay
    }

    /// The times at which a watch is opened and polled. A report has only those of its responses.
    fn polls(&self, watch: &Operation, lead: Seconds, compactions: &[&Operation]) -> Vec<Seconds> {
        let revision = |op: &Operation| op.invocation.value.field("revision")?.as_int();
        let start = revision(watch);
        let opened = match start {
            // It was not cancelled, so it preceded the compaction of its revision.
            Some(_) => compactions
                .iter()
                .find(|it| revision(it) > start)
                .map_or(f64::MAX, |it| it.start - 0.01),
            None => watch.start - WATCH_LEADS[1],
        };

        let (first, last) = (
            self.at(opened.min(watch.start - lead)),
            self.at(watch.end.min(self.end - TAIL) + TAIL / 2.0),
        );
        let polls =
            (0..).map(|it| first + f64::from(it) * POLL_INTERVAL).take_while(|it| *it < last);
        polls.chain([last.max(first)]).collect()
    }
}

fn span(seconds: Seconds) -> Span {
    Span(Duration::from_micros((seconds * 1e6) as u64))
}

/// Random choices. The first scenario of a tactic takes the first option, which follows the
/// history.
struct Choices {
    draw: Draw,
    is_first: bool,
}

impl Choices {
    fn of<T: Copy>(&mut self, options: &[T]) -> T {
        options[if self.is_first { 0 } else { self.draw.below(options.len() as u64) as usize }]
    }
}

impl Candidates {
    pub fn tactics(&self) -> Vec<Tactic> {
        let mut tactics = Vec::new();
        if self.scriptable > 0 {
            tactics.extend([Tactic::Counterexample, Tactic::History]);
        }
        if !self.faults.is_empty() || !self.outages.is_empty() {
            tactics.push(Tactic::Faults);
        }
        tactics.push(Tactic::Random);
        tactics
    }

    pub fn scenario(&self, tactic: Tactic, seed: u64, is_first: bool) -> Settings {
        let choices = &mut Choices { draw: Stream::new(seed, "reproduce").at(0), is_first };
        let mut scenario = update!(Settings { seed: Some(seed), ..self.base.clone() });
        if self.may_verify && choices.of(&[tactic != Tactic::Counterexample, true, true, false]) {
            WRITE_VERIFY.clone_into(&mut scenario.workload);
        }
        if tactic == Tactic::Random {
            if !self.groups.is_empty() && choices.of(&[true, true, true, false]) {
                scenario.faults.clone_from(&self.groups);
            }
            return scenario;
        }

        let window = self.window(tactic, choices);
        scenario.time_limit = span(window.at(window.end).max(TAIL));
        scenario.fault = self.schedule(&window, choices);
        if choices.of(&[true, !scenario.fault.is_empty()]) {
            scenario.faults = vec!["none".into()];
        }
        if tactic != Tactic::Faults {
            scenario.op = self.operations(tactic, &scenario.workload, &window, choices);
            scenario.time_limit.0 += self.quiescence;
            let clients = scenario.op.iter().map(|op| op.client + 1).max();
            scenario.clients = clients.unwrap_or(scenario.clients);
            // A scenario with scripted operations does not draw node options, so draw them here.
            let sets_clocks = scenario.fault.iter().any(|fault| fault.kind.starts_with("clock"));
            let draws = if sets_clocks { Draws::NoTrustInClocks } else { Draws::All };
            scenario.options.extend(self.options.settle(&self.base.options, seed, draws));
        }
        scenario
    }

    fn window(&self, tactic: Tactic, choices: &mut Choices) -> Window {
        let Range { start: first, end: last } = self.recording.window();
        let is_whole =
            tactic == Tactic::History || tactic == Tactic::Faults && choices.of(&[false, true]);
        let start = if is_whole { 0.0 } else { (first - choices.of(&LEADS)).max(0.0) };
        let end = last.max(first) + TAIL;
        let longest = self.base.time_limit.0.as_secs_f64() * if is_whole { 4.0 } else { 2.0 };
        let scale = choices.of(&SCALES).min(longest / (end - start)).max(SCALE_MIN);
        let length = (end - start).min(longest / scale);
        // If the counterexample is longer than the window, its cause may lie at either end, so
        // choose one of the two ends.
        let latest = (end - length).max(start);
        let start = choices.of(&[latest, (first - length / 2.0).clamp(start, latest)]);
        let delay = if self.base.workload == message_stream::NAME { STREAM_DELAY } else { 0.0 };
        Window { start, end: start + length, scale, delay }
    }

    /// The operations of the window, thinned to the rate.
    fn select(
        &self,
        takes_all_keys: bool,
        window: &Window,
        choices: &mut Choices,
    ) -> Vec<&Operation> {
        let all = self.recording.operations.iter();
        let cited: HashSet<_> = all.clone().filter(|op| op.is_cited).flat_map(keys).collect();
        let is_open = |op: &Operation| {
            ["create", "subscribe"].contains(&&*op.invocation.f)
                || is_whole_watch(op) && op.end >= window.start
        };
        let mut chosen: Vec<&Operation> = all
            .filter(|op| op.start < window.end && (op.start >= window.start || is_open(op)))
            .filter(|op| {
                takes_all_keys || cited.is_empty() || keys(op).iter().any(|key| cited.contains(key))
            })
            .collect();

        let rate = self.base.rate.map_or(RATE_MAX, |rate| rate * choices.of(&[3.0, 1.5]));
        let share = rate * window.at(window.end) / chosen.len() as f64;
        chosen.retain(|op| {
            op.is_cited || STRUCTURAL.contains(&&*op.invocation.f) || choices.draw.unit() < share
        });
        chosen
    }

    fn operations(
        &self,
        tactic: Tactic,
        workload: &str,
        window: &Window,
        choices: &mut Choices,
    ) -> Vec<ScriptedOp> {
        let chosen =
            self.select(tactic == Tactic::History || workload == WRITE_VERIFY, window, choices);
        let (keeps_nodes, watch_lead) = (choices.of(&[true, false]), choices.of(&WATCH_LEADS));
        let clients = chosen.iter().map(|it| it.client + 1).max().unwrap_or(0);
        let mut watchers = (clients..clients + WATCHERS).cycle();
        let compactions =
            Vec::from_iter(chosen.iter().copied().filter(|it| &*it.invocation.f == "compact"));
        let (mut translator, mut scripts) = (Translator::new(workload, self.keys), Vec::new());

        // With one client per stream, a `fetch` follows its `subscribe`, and an `ack` its `fetch`.
        let (is_serial, mut streams) =
            (workload == message_stream::NAME && choices.of(&[true, false]), BTreeMap::new());

        for op in chosen {
            let Some(mut script) = translator.translate(op) else { continue };
            let recorded = op.node.as_ref().and_then(|name| self.names.get(name));
            let node = recorded.filter(|_| keeps_nodes).unwrap_or(self.home(op.client));
            (script.client, script.node) = (op.client, Some(node.clone()));
            if is_serial || ["create", "subscribe"].contains(&&*script.f) {
                let next = streams.len() as u32 % clients;
                script.client = *streams.entry(&op.invocation.key).or_insert(next);
            }
            if script.value.get("node").is_some() || is_whole_watch(op) {
                let pinned = script.value["node"].as_str().and_then(|it| self.names.get(it));
                script.value["node"] = pinned.unwrap_or(node).as_str().into();
            }

            let mut times =
                vec![window.at(op.start) - if script.f == "create" { TAIL } else { 0.0 }];
            if is_whole_watch(op) {
                script.client = watchers.next().unwrap_or(0);
                times = window.polls(op, watch_lead, &compactions);
            }
            scripts.extend(
                times.into_iter().map(|at| update!(ScriptedOp { at: span(at), ..script.clone() })),
            );
        }

        scripts.sort_by_key(|it| it.at.0);
        scripts
    }

    /// Jepsen binds clients to nodes round-robin.
    fn home(&self, client: u32) -> &NodeId {
        &self.nodes[client as usize % self.homes]
    }

    fn schedule(&self, window: &Window, choices: &mut Choices) -> Vec<ScriptedFault> {
        let overlaps = |start, end| start < window.end && end > window.start;
        let (jitter, kept) = (choices.of(&JITTERS), choices.of(&[1.0, 1.0, 0.8]));
        let (follows_leader, waits) =
            (choices.of(&[true, true, false]), choices.of(&[false, true]));

        let mut timed = Vec::new();
        for fault in &self.faults {
            let end = fault.end.unwrap_or(window.end);
            if !overlaps(fault.start, end) || !choices.draw.chance(kept) {
                continue;
            }

            let mut script = self.script(fault);
            script.when.take_if(|_| !waits);
            if !follows_leader {
                script.roles.leader = None;
            } else if fault.leader.is_none() && choices.of(&[false, true]) {
                script.roles.leader = choices.draw.pick(&script.targets).cloned();
            }
            timed.push((script, fault.start, end));
        }

        for outage in self.outages.iter().filter(|it| overlaps(it.start, it.end)) {
            // A gap without timeouts may be a pause of the clients.
            let is_likely = !outage.clients.is_empty() || !self.recording.nemesis.is_empty();
            if !choices.of(&[is_likely, true, true]) {
                continue;
            }

            // Reads may succeed while a fault is still active, so the fault may have outlasted the
            // outage.
            let end = outage.end + choices.of(&[1.0, 0.0, 3.0]);
            timed.push((self.guess(outage, choices), outage.start, end));
        }

        let place = |(script, start, end): (ScriptedFault, Seconds, Seconds)| {
            let slack = script.when.as_ref().map(|_| TRIGGER_SLACK);
            let shift = jitter * (2.0 * choices.draw.unit() - 1.0) - slack.unwrap_or(0.0);
            update!(ScriptedFault {
                at: span(window.at(start) + shift),
                lasts: Some(span((window.at(end) - window.at(start)).max(0.001))),
                patience: slack.map(|slack| span(2.0 * slack)),
                ..script
            })
        };
        let mut scripts: Vec<ScriptedFault> = timed.into_iter().map(place).collect();
        scripts.retain(|script| script.at.0 < span(window.at(window.end)).0);
        scripts.sort_by_key(|script| script.at.0);
        scripts
    }

    /// A fault that explains an outage. A partition cuts off the nodes whose clients timed out.
    fn guess(&self, outage: &Outage, choices: &mut Choices) -> ScriptedFault {
        let kind = choices.of(&self.guesses);
        let mut script = self.script(&Fault { kind: kind.into(), ..Fault::default() });
        let is_hit = |node: &NodeId| outage.clients.iter().any(|it| self.home(*it) == node);
        let (hit, rest): (Vec<_>, Vec<_>) = self.nodes.iter().cloned().partition(is_hit);
        if kind == "partition-halves" && (1..rest.len()).contains(&hit.len()) {
            let pairs = hit.iter().flat_map(|a| rest.iter().map(move |b| (a, b)));
            let links = pairs.flat_map(|(a, b)| [format!("{a}->{b}"), format!("{b}->{a}")]);
            script.params.insert("links".into(), links.collect());
            script.params.insert("effect".into(), json!("block"));
            script.targets = hit;
        }
        script
    }

    /// A fault with the system's node names, at time zero.
    pub fn script(&self, fault: &Fault) -> ScriptedFault {
        let node = |name: &String| self.names.get(name).cloned();
        let mut params = fault.params.clone();
        params.values_mut().for_each(|value| rename(value, &self.names));
        update!(ScriptedFault {
            id: None,
            kind: fault.kind.clone(),
            at: span(0.0),
            when: fault.trigger.clone().map(|when| update!(EventTrigger { count: None, ..when })),
            patience: None,
            lasts: fault.end.map(|end| span((end - fault.start).max(0.001))),
            targets: fault.targets.iter().filter_map(node).collect(),
            roles: Roles { leader: fault.leader.as_ref().and_then(node), node: None },
            params,
            ..ScriptedFault::default()
        })
    }
}
