//! Draws scenarios from a translated history. The seed decides the details that the history does
//! not record.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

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
use crate::system::Options;
use crate::system::options::Draws;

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
}

impl Window {
    /// Converts a recorded time to a time in the scenario.
    fn at(&self, time: Seconds) -> Seconds {
        (time.min(self.end) - self.start).max(0.0) * self.scale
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
            scenario.op = self.operations(tactic, &window, choices);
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
        let (first, last) = self.recording.window();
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
        Window { start, end: start + length, scale }
    }

    fn operations(
        &self,
        tactic: Tactic,
        window: &Window,
        choices: &mut Choices,
    ) -> Vec<ScriptedOp> {
        let all = self.recording.operations.iter();
        let cited: HashSet<_> = all.clone().filter(|op| op.is_cited).flat_map(keys).collect();
        let takes_all_keys = tactic == Tactic::History || cited.is_empty();
        let mut chosen: Vec<&Operation> = all
            .filter(|op| (window.start..window.end).contains(&op.start))
            .filter(|op| takes_all_keys || keys(op).iter().any(|key| cited.contains(key)))
            .collect();
        let rate = self.base.rate.map_or(RATE_MAX, |rate| rate * choices.of(&[3.0, 1.5]));
        let share = rate * window.at(window.end) / chosen.len() as f64;
        chosen.retain(|op| op.is_cited || choices.draw.unit() < share);

        let keeps_nodes = choices.of(&[true, false]);
        let mut translator = Translator::new(&self.base.workload, self.keys);
        let script = |op: &Operation| {
            let (f, key, value) = translator.translate(op)?;
            let recorded = op.node.as_ref().and_then(|name| self.names.get(name));
            let node = recorded.filter(|_| keeps_nodes).unwrap_or(self.home(op.client)).clone();
            let at = span(window.at(op.start));
            Some(update!(ScriptedOp {
                client: op.client,
                at,
                f: f.into(),
                key,
                value,
                node: Some(node),
                ..ScriptedOp::default()
            }))
        };
        chosen.into_iter().filter_map(script).collect()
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
