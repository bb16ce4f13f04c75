//! Generates the scenarios with which `reproduce` tries to repeat the anomaly of a given history.
//!
//! They start from the history's faults and operations, translated for the system under test. The
//! seed decides the details that the history does not record, and a `Tactic` how much of it is
//! kept.

mod schedule;
mod window;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::time::Duration;

use checker::history::EventKind;
use checker::{message_stream, revisioned};
use cluster::system::Options;
use cluster::system::options::Draws;
use judge::WRITE_VERIFY;
use protocol::NodeId;
use results::script::ScriptedOp;
use results::{Settings, Span};
use serde::Serialize;
use workloads::Keys;

pub use self::schedule::{DELAY, GUESSES};
use self::window::{WATCH_LEADS, Window};
use super::choices::Choices;
use super::faults::{Fault, Outage};
use super::leaders::{Leaders, Reply};
use super::operations::{Translator, keys};
use super::recording::{Operation, Recording, Seconds};
use super::requests::{STRUCTURAL, is_whole_watch};
use crate::guide::{guided, switched_off};

/// Operations per second above which a history is thinned, if the scenario has no rate.
const RATE_MAX: f64 = 500.0;
/// The shortest run, and how long before its first use a stream is created.
const MARGIN: Seconds = 0.5;
/// Watches get this many clients of their own, because opening one may block.
const WATCHERS: u32 = 16;

/// How much of the history a scenario keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tactic {
    Counterexample,
    History,
    Faults,
    #[serde(rename = "situation")]
    Case,
    Random,
}

impl Tactic {
    pub fn summary(self) -> &'static str {
        match self {
            Tactic::Counterexample => "the keys and the time window of the counterexample",
            Tactic::History => "the history up to the counterexample",
            Tactic::Faults => "the history's fault schedule with generated operations",
            Tactic::Case => "a case of the Raft suite",
            Tactic::Random => "an ordinary run of a soak",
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
    /// The periods in which no write succeeded.
    pub gaps: Vec<Range<Seconds>>,
    /// The operations that succeeded, in order of completion.
    pub replies: Vec<Reply>,
    pub leaders: Leaders,
    /// Whether scenarios may exchange nodes for others of the same role.
    pub has_roles: bool,
    /// Whether a run learns which node leads, and whether a stage can wait for an election.
    pub knows_leader: bool,
    pub may_await_elections: bool,
    pub election_timeout: Seconds,
    /// Whether the anomaly is a lost write.
    pub is_loss: bool,
    /// The faults that may explain an outage, and that the system admits.
    pub guesses: Vec<&'static str>,
    pub nodes: Vec<NodeId>,
    /// Those that serve clients.
    pub serving: Vec<NodeId>,
    /// The system's node for each name in the history.
    pub names: BTreeMap<String, NodeId>,
    /// The size of the recorded cluster. Clients are bound only to that many nodes.
    pub homes: usize,
    pub keys: Keys,
    pub options: Options,
}

pub fn span(seconds: Seconds) -> Span {
    Span(Duration::from_micros((seconds * 1e6) as u64))
}

impl Candidates {
    /// The tactics that keep a part of the history.
    pub fn tactics(&self) -> Vec<Tactic> {
        let mut tactics = Vec::new();
        if self.scriptable > 0 {
            tactics.extend([Tactic::Counterexample, Tactic::History]);
        }
        if !self.faults.is_empty() || !self.outages.is_empty() {
            tactics.push(Tactic::Faults);
        }
        tactics
    }

    /// The `nth` scenario of such a tactic, from 0.
    pub fn scenario(&self, tactic: Tactic, seed: u64, nth: usize) -> Settings {
        let choices = &mut Choices::new(seed, nth == 0);
        let mut scenario = Settings { seed: Some(seed), ..self.base.clone() };
        if self.may_verify && choices.of(&[tactic != Tactic::Counterexample, true, true, false]) {
            WRITE_VERIFY.clone_into(&mut scenario.workload);
        }
        self.with_window(scenario, tactic, choices)
    }

    fn with_window(
        &self,
        mut scenario: Settings,
        tactic: Tactic,
        choices: &mut Choices,
    ) -> Settings {
        let mut window = self.window(tactic, choices);
        scenario.time_limit = span(window.clock.end().max(MARGIN));
        scenario.fault = std::mem::take(&mut window.faults);
        scenario.keep_roles = window.leaders.as_ref().map(|it| !it.terms.is_empty());
        if choices.of(&[true, !scenario.fault.is_empty()]) {
            scenario.faults = vec!["none".into()];
        }
        if tactic == Tactic::Faults {
            return guided(&scenario, switched_off());
        }

        scenario.op = self.operations(tactic, &scenario.workload, &window, choices);
        scenario.time_limit.0 += self.quiescence;
        let clients = scenario.op.iter().map(|op| op.client + 1).max();
        scenario.clients = clients.unwrap_or(scenario.clients);

        // A request that waited at a paused node must be able to do so again.
        for op in window.cited.iter().filter(|it| it.outcome == EventKind::Ok) {
            let waited = window.clock.at(op.end) - window.clock.at(op.start);
            scenario.op_timeout = scenario.op_timeout.max(span(waited + MARGIN));
        }

        // A scenario with scripted operations does not draw node options, so draw them here.
        let sets_clocks = scenario.fault.iter().any(|fault| fault.kind.starts_with("clock"));
        let draws = if sets_clocks { Draws::NoTrustInClocks } else { Draws::All };
        let seed = scenario.seed.unwrap_or_default();
        scenario.options.extend(self.options.settle(&self.base.options, seed, draws));
        scenario
    }

    /// The operations of the window, thinned to the rate.
    fn select(
        &self,
        takes_all_keys: bool,
        window: &Window<'_>,
        choices: &mut Choices,
    ) -> Vec<&Operation> {
        let (all, period) = (self.recording.operations.iter(), &window.period);
        let cited: HashSet<_> = all.clone().filter(|op| op.is_cited).flat_map(keys).collect();
        let is_open = |op: &Operation| {
            ["create", "subscribe"].contains(&&*op.invocation.f)
                || is_whole_watch(op) && op.end >= period.start
        };
        let is_anchor = |op: &Operation| window.cited.iter().any(|it| std::ptr::eq(*it, op));
        let is_inside = |op: &&Operation| {
            period.contains(&op.start)
                || op.start < period.end && is_open(op)
                || op.is_cited && is_anchor(op)
        };
        let has_key = |op: &&Operation| {
            takes_all_keys || cited.is_empty() || keys(op).iter().any(|key| cited.contains(key))
        };
        let mut chosen: Vec<&Operation> = all.filter(is_inside).filter(has_key).collect();

        // Our clients retry at the leader, so a refused request would succeed this time.
        if choices.of(&[true, true, false]) {
            chosen.retain(|op| op.is_cited || op.outcome != EventKind::Fail);
        }

        let rate = self.base.rate.map_or(RATE_MAX, |rate| rate * choices.of(&[3.0, 1.5]));
        let recorded_rate = chosen.len() as f64 / (period.end - period.start);
        chosen.retain(|op| {
            let share = rate * window.clock.slope(op.start) / recorded_rate;
            op.is_cited || STRUCTURAL.contains(&&*op.invocation.f) || choices.draw.unit() < share
        });
        chosen
    }

    fn operations(
        &self,
        tactic: Tactic,
        workload: &str,
        window: &Window<'_>,
        choices: &mut Choices,
    ) -> Vec<ScriptedOp> {
        let chosen =
            self.select(tactic == Tactic::History || workload == WRITE_VERIFY, window, choices);
        let watch_lead = choices.of(&WATCH_LEADS);
        let clients = chosen.iter().map(|it| it.client + 1).max().unwrap_or(0);
        let mut watchers = (clients..clients + WATCHERS).cycle();
        let compactions =
            Vec::from_iter(chosen.iter().copied().filter(|it| &*it.invocation.f == "compact"));
        let (mut translator, mut scripts) = (Translator::new(workload, self.keys), Vec::new());

        // With one client per stream, a `fetch` follows its `subscribe`, and an `ack` its `fetch`.
        let (is_serial, mut streams) =
            (workload == message_stream::NAME && choices.of(&[true, false]), BTreeMap::new());

        // The counterexample must not wait behind requests that time out in this run.
        let has_sessions = [message_stream::NAME, revisioned::NAME].contains(&workload);
        let are_apart = !has_sessions && choices.of(&[true, true, false]);
        let cited = chosen.iter().filter(|it| it.is_cited && are_apart).map(|it| it.client);
        let reserved = Vec::from_iter(BTreeSet::from_iter(cited));

        for op in chosen {
            let Some(mut script) = translator.translate(op) else { continue };
            let node = self.node_of(op);
            (script.client, script.node) =
                (op.client, self.serving.contains(node).then(|| node.clone()));
            if let (false, Ok(place)) = (op.is_cited, reserved.binary_search(&op.client)) {
                script.client = clients + place as u32;
            }
            if is_serial || ["create", "subscribe"].contains(&&*script.f) {
                let next = streams.len() as u32 % clients;
                script.client = *streams.entry(&op.invocation.key).or_insert(next);
            }
            if script.value.get("node").is_some() || is_whole_watch(op) {
                let pinned = script.value["node"].as_str().and_then(|it| self.names.get(it));
                script.value["node"] = pinned.unwrap_or(node).as_str().into();
            }

            // A request that waited for its node's election is sent after that.
            let leaders = window.leaders.as_ref();
            let elected = leaders.and_then(|it| it.term_within(node, op.start, op.end));
            let start = elected.filter(|_| op.outcome == EventKind::Ok).unwrap_or(op.start);
            script.leader = leaders.and_then(|it| it.at(start)).cloned();

            let early = if script.f == "create" { MARGIN } else { 0.0 };
            let mut times = vec![window.clock.at(start) - early];
            if is_whole_watch(op) {
                script.client = watchers.next().unwrap_or(0);
                times = window.polls(op, watch_lead, &compactions);
            }
            scripts
                .extend(times.into_iter().map(|at| ScriptedOp { at: span(at), ..script.clone() }));
        }

        scripts.sort_by_key(|it| it.at.0);
        scripts
    }

    /// The node that a client addressed.
    pub fn node_of(&self, op: &Operation) -> &NodeId {
        let recorded = op.served_by.as_ref().or(op.node.as_ref());
        recorded.and_then(|name| self.names.get(name)).unwrap_or(self.home(op.client))
    }

    /// Jepsen binds clients to nodes round-robin.
    pub fn home(&self, client: u32) -> &NodeId {
        &self.nodes[client as usize % self.homes]
    }

    /// The node of the counterexample's last operation.
    pub fn witness(&self) -> Option<&NodeId> {
        self.recording.operations.iter().rfind(|it| it.is_cited).map(|it| self.node_of(it))
    }
}
