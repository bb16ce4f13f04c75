//! Builds the faults and operations of a case as a sequence of stages.
//!
//! A stage connects some nodes and pauses the others, for a time or until a trace event. That lets
//! `steering` choose who wins an election and who gets an entry, from outside the nodes. Durations
//! are in maximum election timeouts. Nodes are numbered from 1.

use std::time::Duration;

use cluster::nemesis::schedule::stage::{AGREE, ASK, STAGE};
use protocol::NodeId;
use protocol::launch::Timing;
use results::script::{Roles, SCRIPT_IDS, ScriptedFault, ScriptedOp};
use results::{Settings, Span};
use serde_json::{Value as Json, json};
use workloads::random::Stream;

pub type Node = usize;
pub const ALL: [Node; 5] = [1, 2, 3, 4, 5];

/// One-way latency between peers. The harness sees a trigger's event with a delay. This latency
/// lets the trigger still fire before the messages sent after the event are delivered.
pub const LATENCY: Duration = Duration::from_millis(5);
/// Each operation of a burst has its own client.
const CLIENTS: usize = 32;
/// Enough that each client's first read after the script suffices to show the recovery.
const CLIENTS_MIN: usize = 12;
/// The number of times that the voters are paused so that a candidate gets the highest term.
const ROUNDS: usize = 4;

/// A variation multiplies the length of each stage by one of these.
const STRETCHES: [f64; 6] = [0.7, 0.85, 1.0, 1.0, 1.0, 1.3];

/// The first ids of the faults of [`Script::mark`] and [`Script::expect`].
pub(crate) const MARKS: u32 = 10_000;
pub(crate) const EXPECTATIONS: u32 = 20_000;

/// The properties of a system and its backend that a script adapts to.
#[derive(Clone, Copy)]
pub struct Terms {
    pub timing: Timing,
    pub is_durable: bool,
    /// Peer messages may be delivered twice.
    pub may_repeat: bool,
    /// The time in which a connected majority must make progress.
    pub patience: Duration,
}

/// The nodes that run, and the pairs that are connected. All other nodes are paused, so that their
/// terms stay as they are.
#[derive(Default)]
pub struct Topology {
    running: Vec<Node>,
    pairs: Vec<(Node, Node)>,
}

impl Topology {
    /// Severs one direction of a pair.
    pub fn without(mut self, link: (Node, Node)) -> Topology {
        self.pairs.retain(|pair| *pair != link);
        self
    }

    /// Opens links, even of paused nodes.
    pub fn with(mut self, links: &[(Node, Node)]) -> Topology {
        self.pairs.extend(links);
        self
    }
}

/// Fully connected groups.
pub fn groups(groups: &[&[Node]]) -> Topology {
    Topology { running: groups.concat(), pairs: groups.iter().flat_map(|it| pairs(it)).collect() }
}

/// One fully connected group.
pub fn only(nodes: &[Node]) -> Topology {
    groups(&[nodes])
}

/// Only the centre of a star reaches a majority of five.
pub(crate) fn star(centre: Node, leaves: &[Node]) -> Topology {
    let pairs = leaves.iter().flat_map(|&leaf| [(centre, leaf), (leaf, centre)]).collect();
    Topology { running: [&[centre], leaves].concat(), pairs }
}

fn pairs(nodes: &[Node]) -> impl Iterator<Item = (Node, Node)> {
    nodes.iter().flat_map(move |&a| nodes.iter().map(move |&b| (a, b))).filter(|(a, b)| a != b)
}

/// A scenario under construction.
pub struct Script {
    nodes: Vec<NodeId>,
    group: Option<String>,
    pub terms: Terms,
    /// Selects the variation.
    pub attempt: u64,
    /// `cut` or `block`.
    effect: &'static str,
    /// In a variation, draws the lengths of the stages.
    stretches: Option<Stream>,
    now: Duration,
    faults: Vec<ScriptedFault>,
    operations: Vec<ScriptedOp>,
}

impl Script {
    pub fn new(nodes: Vec<NodeId>, terms: Terms, attempt: u64) -> Script {
        Script {
            nodes,
            group: None,
            terms,
            attempt,
            // Some transports reconnect slowly after a reset; others deliver stale data once a
            // blocked connection resumes.
            effect: if attempt % 4 < 2 { "cut" } else { "block" },
            stretches: None,
            now: Duration::ZERO,
            faults: Vec::new(),
            operations: Vec::new(),
        }
    }

    /// Lets the seed choose which node plays which part, and how long each stage lasts.
    pub fn varied(mut self, seed: u64) -> Script {
        Stream::new(seed, "parts").at(0).shuffle(&mut self.nodes);
        Script { stretches: Some(Stream::new(seed, "stages")), ..self }
    }

    /// Lets only the events of this Raft group end a stage.
    pub fn of_group(self, group: Option<String>) -> Script {
        Script { group, ..self }
    }

    pub fn id(&self, node: Node) -> NodeId {
        self.nodes[node - 1].clone()
    }

    /// The heartbeat interval, in election timeouts.
    pub fn heartbeat(&self) -> f64 {
        self.terms.timing.heartbeat_ms as f64 / self.terms.timing.election_timeout_ms_max as f64
    }

    /// The minimum election timeout, in maximum ones.
    pub fn lease(&self) -> f64 {
        self.terms.timing.election_timeout_ms_min as f64
            / self.terms.timing.election_timeout_ms_max as f64
    }

    fn duration(&self, timeouts: f64) -> Duration {
        Duration::from_millis(
            (self.terms.timing.election_timeout_ms_max as f64 * timeouts).ceil() as u64
        )
    }

    /// A trigger on a trace event of a node.
    pub fn event(&self, node: Node, ev: &str, fields: Json) -> Json {
        json!({ "trace": ev, "node": self.id(node), "where": fields })
    }

    /// A trigger on a vote that is not a pre-vote.
    pub fn vote(&self, voter: Node, candidate: Node) -> Json {
        let fields = json!({ "cand": self.id(candidate), "granted": true, "pre": { "not": true } });
        self.event(voter, "vote", fields)
    }

    /// Adds a fault that lasts from `since` until now.
    fn fault(&mut self, kind: &str, since: Duration, targets: Vec<NodeId>, params: Json) {
        let mut params = params.as_object().cloned().unwrap_or_default();
        params.entry(STAGE).or_insert(json!(true));
        self.faults.push(ScriptedFault {
            id: None,
            kind: kind.to_owned(),
            at: Span(since),
            when: None,
            patience: None,
            lasts: Some(Span(self.now - since)),
            targets,
            roles: Roles::default(),
            params,
        });
    }

    fn links(&self, pairs: impl Iterator<Item = (Node, Node)>) -> Vec<String> {
        pairs.map(|(from, to)| format!("{}->{}", self.id(from), self.id(to))).collect()
    }

    /// Lets time pass while all nodes except `running` are paused.
    fn run(&mut self, running: &[Node], timeouts: f64) {
        let draw = self.stretches.as_ref().map(|it| it.at(self.faults.len() as u64));
        let stretch = draw.and_then(|mut it| it.pick(&STRETCHES)).unwrap_or(&1.0);
        let (since, length) = (self.now, self.duration(timeouts * stretch));
        self.now += length;

        for node in ALL.into_iter().filter(|node| !running.contains(node)) {
            let targets = vec![self.id(node)];
            let is_its = |it: &&mut ScriptedFault| it.kind == "pause-one" && it.targets == targets;
            match self.faults.iter_mut().rfind(is_its) {
                Some(ScriptedFault { at, lasts: Some(lasts), .. }) if at.0 + lasts.0 == since => {
                    lasts.0 += length
                }
                _ => self.fault("pause-one", since, targets, Json::Null),
            }
        }
    }

    /// Limits the trigger that ends a stage to the script's Raft group.
    fn in_group(&self, mut end: Json) -> Json {
        if let Some(group) = self.group.as_ref().filter(|_| end.is_object()) {
            end["where"]["group"] = json!(group);
        }
        end
    }

    fn sever(&mut self, since: Duration, topology: &Topology, end: Json) {
        let links = self.links(pairs(&ALL).filter(|pair| !topology.pairs.contains(pair)));
        if !links.is_empty() {
            let params =
                json!({ "links": links, "effect": self.effect, STAGE: self.in_group(end) });
            self.fault("partition-halves", since, self.nodes.clone(), params);
        }
    }

    /// Keeps a topology for a fixed time.
    pub fn hold(&mut self, topology: Topology, timeouts: f64) {
        self.hold_until(topology, timeouts, json!(true));
    }

    /// Keeps a topology until an event, or at most for this time.
    pub fn hold_until(&mut self, topology: Topology, timeouts: f64, end: Json) {
        let since = self.now;
        self.run(&topology.running, timeouts);
        self.sever(since, &topology, end);
    }

    /// Marks the latest stage or link fault as a decisive step, for `Record::mark`.
    pub fn mark(&mut self) {
        self.number(MARKS);
    }

    fn number(&mut self, first: u32) {
        let id = (first..).find(|id| self.faults.iter().all(|it| it.id != Some(*id)));
        self.faults.last_mut().into_iter().for_each(|fault| fault.id = id);
    }

    /// Keeps a topology until an event. If that never occurs, its nodes must still have elected a
    /// leader and caught up.
    pub fn expect(&mut self, topology: Topology, end: Json) {
        let timeouts = self.terms.patience.div_duration_f64(self.duration(1.0));
        self.hold_until(topology, timeouts, end);
        self.number(EXPECTATIONS);
    }

    /// Lets a candidate campaign until an event. Without PreVote its voters campaign too, so they
    /// are paused from time to time.
    pub fn campaign(&mut self, candidate: Node, voters: &[Node], end: Json) {
        self.campaign_for(ROUNDS, candidate, voters, end);
    }

    /// Lets a candidate campaign that must lose, as a decisive step.
    pub(crate) fn canvass(&mut self, candidate: Node, voters: &[Node]) {
        self.campaign_for(2, candidate, voters, self.event(candidate, "leader", json!({})));
        self.mark();
    }

    fn campaign_for(&mut self, rounds: usize, candidate: Node, voters: &[Node], end: Json) {
        let (since, topology) = (self.now, star(candidate, voters));
        self.run(&topology.running, 3.0);
        for _ in 0..rounds {
            self.run(&[candidate], 3.0);
            self.run(&topology.running, 3.0);
        }
        self.sever(since, &topology, end);
    }

    /// Elects a leader. The stage ends at the moment of the election, before the leader has
    /// replicated anything.
    pub fn elect(&mut self, leader: Node, voters: &[Node]) {
        self.campaign(leader, voters, self.event(leader, "leader", json!({})));
    }

    /// Makes a node the leader of all five nodes, and lets their logs become identical.
    pub fn establish(&mut self, leader: Node) {
        self.elect(leader, &[2, 3]);
        self.hold(star(leader, &[2, 3]), 0.3);
        let others: Vec<Node> = ALL.into_iter().filter(|&node| node != leader).collect();
        // Without PreVote, the nodes that resume may depose the leader.
        self.hold(star(leader, &others), 1.0);
        self.write(leader, 1);
        self.campaign(leader, &others, self.event(leader, "commit", json!({})));
        self.hold(star(leader, &others), 1.0);
    }

    /// Writes at the first of `nodes`, and lets the writes replicate only to the rest of `nodes`.
    pub fn replicate(&mut self, nodes: &[Node], writes: usize) {
        self.write(nodes[0], writes);
        self.hold(only(nodes), 1.0);
        if nodes.len() < 3 {
            self.abandon_writes();
        }
    }

    /// Waits until the clients time out. Otherwise they would retry at the next leader.
    pub(crate) fn abandon_writes(&mut self) {
        self.hold(Topology::default(), 1.5);
    }

    /// Runs stages that hold back the messages on these links, as a decisive step. They arrive with
    /// the first later stage that opens their link.
    pub(crate) fn withholding(&mut self, links: &[(Node, Node)], stages: impl FnOnce(&mut Self)) {
        // A reset would discard the messages.
        self.effect = "block";
        self.during("delay-all", links, json!({ "effect": "withhold", "types": [] }), stages);
        self.mark();
    }

    /// Runs stages in which these links deliver each message twice, if the system tolerates that.
    pub fn duplicating(&mut self, links: &[(Node, Node)], stages: impl FnOnce(&mut Self)) {
        let params = json!({ "effect": "duplicate", "probability": 1.0 });
        if self.terms.may_repeat {
            self.during("duplicate-all", links, params, stages)
        } else {
            stages(self)
        }
    }

    /// Runs stages whose messages, or copies of them, arrive up to this much later, as a decisive
    /// step.
    pub(crate) fn scattering(&mut self, timeouts: f64, stages: impl FnOnce(&mut Self)) {
        let (effect, probability) =
            if self.terms.may_repeat { ("replay", 1.0) } else { ("reorder", 0.3) };
        let params = json!({ "effect": effect, "probability": probability, "max": Span(self.duration(timeouts)) });
        self.during(&format!("{effect}-all"), &Vec::from_iter(pairs(&ALL)), params, stages);
        self.mark();
    }

    fn during(
        &mut self,
        kind: &str,
        links: &[(Node, Node)],
        mut params: Json,
        stages: impl FnOnce(&mut Self),
    ) {
        let since = self.now;
        stages(self);
        params["links"] = json!(self.links(links.iter().copied()));
        self.fault(kind, since, self.nodes.clone(), params);
    }

    /// Runs stages with an additional delay on one link.
    pub(crate) fn delaying(
        &mut self,
        link: (Node, Node),
        timeouts: f64,
        stages: impl FnOnce(&mut Self),
    ) {
        let since = self.now;
        stages(self);
        self.delay(since, self.links([link].into_iter()), self.duration(timeouts));
    }

    /// Runs stages with this additional delay on all links, as a decisive step.
    pub fn slowing(&mut self, by: Duration, stages: impl FnOnce(&mut Self)) {
        let since = self.now;
        stages(self);
        self.delay(since, self.links(pairs(&ALL)), by);
        self.mark();
    }

    fn delay(&mut self, since: Duration, links: Vec<String>, by: Duration) {
        let by = Span(by);
        let params =
            json!({ "links": links, "effect": "delay", "min": by, "max": by, "shape": "uniform" });
        self.fault("delay-all", since, self.nodes.clone(), params);
    }

    /// Runs stages while the leader is asked to change the membership to these voters.
    pub(crate) fn reconfiguring(
        &mut self,
        leader: Node,
        voters: &[Node],
        stages: impl FnOnce(&mut Self),
    ) {
        let since = self.now;
        stages(self);
        let removed =
            ALL.into_iter().filter(|it| !voters.contains(it)).map(|it| self.id(it)).collect();
        let voters: Vec<NodeId> = voters.iter().map(|&node| self.id(node)).collect();
        let params = json!({ "members": [{ "voters": voters }], ASK: self.id(leader) });
        self.fault("membership-churn", since, removed, params);
    }

    /// Isolates and kills one node or all. They restart with the next stage.
    pub fn crash(&mut self, nodes: &[Node]) {
        let since = self.now;
        self.hold(Topology { running: nodes.to_vec(), pairs: Vec::new() }, 0.2);
        let kind = if nodes.len() == 1 { "kill-one" } else { "kill-all" };
        self.fault(kind, since, nodes.iter().map(|it| self.id(*it)).collect(), Json::Null);
    }

    /// Starts concurrent writes of distinct values with the next stage.
    pub fn write(&mut self, node: Node, count: usize) {
        for nth in 0..count {
            // Few indeterminate writes per key keep the history cheap to check.
            self.write_key(node, nth / 4);
        }
    }

    pub(crate) fn write_key(&mut self, node: Node, key: usize) {
        self.operation(node, "write", key, json!(self.operations.len()));
    }

    /// Reads a key. A single write goes to key 0.
    pub fn read(&mut self, node: Node, key: usize) {
        self.operation(node, "read", key, Json::Null);
    }

    fn operation(&mut self, node: Node, f: &str, key: usize, value: Json) {
        self.operations.push(ScriptedOp {
            client: (self.operations.len() % CLIENTS) as u32,
            at: Span(self.now),
            f: f.to_owned(),
            key: Some(json!(format!("k{key}"))),
            value,
            node: Some(self.id(node)),
            ..ScriptedOp::default()
        });
    }

    /// Connects all nodes until they have committed the pending writes, or at most for this time.
    fn hold_until_committed(&mut self, timeouts: f64) {
        let (since, end) = (self.now, self.in_group(json!({ "trace": "commit" })));
        self.run(&ALL, timeouts);
        self.delay(since, self.links(pairs(&ALL)), LATENCY);

        let stage = self.faults.last_mut().expect("the delay is a fault");
        stage.params.extend([(STAGE.to_owned(), end), (AGREE.to_owned(), json!("idx"))]);
    }

    /// Heals the cluster and writes, so that all logs must converge.
    pub fn finish(mut self, base: Settings) -> Settings {
        self.hold(only(&ALL), 1.5);
        self.delay(Duration::ZERO, self.links(pairs(&ALL)), LATENCY);
        for (node, timeouts) in [(2, 1.5), (3, 1.5), (4, 1.0)] {
            self.write(node, 1);
            self.hold_until_committed(timeouts);
        }
        self.faults.sort_by_key(|fault| fault.at.0);

        // An `id` marks a fault as generated, so that a run may skip it.
        for (default, fault) in (SCRIPT_IDS..).zip(&mut self.faults) {
            fault.id.get_or_insert(default);
        }

        Settings {
            nodes: ALL.len() as u32,
            clients: self.operations.len().clamp(CLIENTS_MIN, CLIENTS) as u32,
            op_timeout: Span(self.duration(1.0)),
            time_limit: Span(self.now),
            min_ok: 1,
            faults: Vec::new(),
            fault: self.faults,
            op: self.operations,
            ..base
        }
    }
}
