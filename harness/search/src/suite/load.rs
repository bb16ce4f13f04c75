//! The cases that put one fault on a cluster under a steady load. They need no trace, and no
//! particular workload or number of nodes.
//!
//! The staged cases test safety, and the check `liveness` looks only at the time after the last
//! heal. Neither notices a cluster that stops serving for as long as a fault lasts. In the suite,
//! these cases switch on the check `availability`, which decides what the system owes during a fault.
//!
//! In a script, node 1 stands for whichever node leads when the fault begins.

use std::time::Duration;

use cluster::nemesis::kinds::disk::{DISK_STALL, SYNC_ERROR, WRITE_ERROR};
use cluster::nemesis::schedule::availability::{OP_TIMEOUT_MIN, Terms};
use cluster::nemesis::schedule::stage::STAGE;
use protocol::NodeId;
use results::scenario::heuristics::Heuristic;
use results::script::{Roles, ScriptedFault, ScriptedOp};
use results::{Settings, Span};
use serde_json::{Value as Json, json};
use workloads::random::Stream;

use super::script::{MARKS, Node};

const LEADER: Node = 1;
const FOLLOWER: Node = 2;

/// The suite's operations per second: enough to show an outage, and enough to fill a window of
/// appends.
const RATE: f64 = 20.0;
const HIGH_RATE: f64 = 400.0;
/// Each client draws its share of reads, so a few clients may hardly write.
const HIGH_RATE_CLIENTS: u32 = 12;
/// In a variation, a high rate is one of these multiples of the scenario's.
const RATE_FACTORS: [u32; 2] = [4, 8];
/// The number of writes of large values, and their lengths in bytes.
const LARGE_WRITES: u32 = 24;
const VALUE_BYTES: [usize; 4] = [32 << 10, 1 << 10, 4 << 10, 16 << 10];

pub(crate) const TRANSFERS: u32 = 3;
/// The voters and learners of each configuration that `membership_steps` asks for.
pub const STEPS: [(&[Node], &[Node]); 5] = [
    (&[1, 2, 3, 4], &[5]),
    (&[1, 2, 3], &[4, 5]),
    (&[1, 2, 3, 4], &[5]),
    (&[1, 2, 3, 4], &[]),
    (&[1, 2, 5], &[3]),
];

/// A scenario under construction.
pub struct Load {
    run: Settings,
    nodes: Vec<NodeId>,
    election_timeout: Duration,
    /// When the fault begins, how long it lasts, and the time that is left after it.
    start: Duration,
    length: Duration,
    rest: Duration,
    purpose: Purpose,
}

enum Purpose {
    /// The suite chooses the rate and the length of the run, and demands progress.
    Suite(Terms),
    /// A variation keeps those of its scenario, and has only the ordinary checks.
    Variation(Stream),
}

impl Load {
    /// The settings with which the suite demands progress.
    pub fn demanding(base: Settings) -> Settings {
        Settings {
            availability: Some(true),
            rate: Some(RATE),
            op_timeout: base.op_timeout.max(Span(OP_TIMEOUT_MIN)),
            ..base
        }
    }

    /// The fault outlasts the longest outage that `terms` permit for a [`Load::demanding`] run.
    pub fn of_suite(
        run: Settings,
        nodes: Vec<NodeId>,
        election_timeout: Duration,
        terms: Terms,
    ) -> Load {
        let (start, length) = terms.episode(Duration::ZERO, Duration::ZERO);
        let purpose = Purpose::Suite(terms);
        Load { run, nodes, election_timeout, start, length, rest: election_timeout, purpose }
    }

    /// The seed chooses the followers, and the time of the fault within the scenario's run.
    pub fn varied(
        run: Settings,
        mut nodes: Vec<NodeId>,
        election_timeout: Duration,
        seed: u64,
    ) -> Load {
        let stream = Stream::new(seed, "load");
        let mut draw = stream.at(0);
        draw.shuffle(&mut nodes);

        let percent = run.time_limit.0 / 100;
        let start = percent * draw.range(10..25) as u32;
        let length = percent * draw.range(30..60) as u32;
        let (rest, purpose) = (run.time_limit.0 - start - length, Purpose::Variation(stream));
        Load { run, nodes, election_timeout, start, length, rest, purpose }
    }

    /// Demands no progress, so that the suite can do with this many election timeouts.
    fn only_observe(&mut self, timeouts: u32) {
        if matches!(self.purpose, Purpose::Suite(_)) {
            self.run.availability = None;
            (self.start, self.length) = (self.election_timeout, self.election_timeout * timeouts);
        }
    }

    /// In the suite, the fault then lasts for this many seconds.
    fn raise_rate(&mut self, seconds: u64) {
        self.only_observe(0);
        match &self.purpose {
            Purpose::Suite(_) => {
                self.run.clients = self.run.clients.max(HIGH_RATE_CLIENTS);
                (self.run.rate, self.length) = (Some(HIGH_RATE), Duration::from_secs(seconds));
            }
            // The run has twice the usual number of operations. A closed loop cannot be faster.
            Purpose::Variation(stream) => {
                let Some(rate) = &mut self.run.rate else { return };
                let factor = *stream.at(1).pick(&RATE_FACTORS).expect("there are factors");
                *rate *= f64::from(factor);
                for period in [&mut self.start, &mut self.length, &mut self.rest] {
                    *period = *period * 2 / factor;
                }
            }
        }
    }

    /// In the suite, the second variation selects the second of `all`. Otherwise the seed picks one.
    fn choose<T: Copy>(&self, all: &[T], is_second: bool) -> T {
        match &self.purpose {
            Purpose::Suite(_) => all[usize::from(is_second)],
            Purpose::Variation(stream) => *stream.at(2).pick(all).expect("there is a choice"),
        }
    }

    fn id(&self, node: Node) -> NodeId {
        self.nodes[node - 1].clone()
    }

    fn add(&mut self, kind: &str, at: Duration, lasts: Duration, targets: &[Node], params: Json) {
        self.run.fault.push(ScriptedFault {
            // The first fault is the decisive one.
            id: Some(MARKS + self.run.fault.len() as u32),
            kind: kind.to_owned(),
            at: Span(at),
            lasts: Some(Span(lasts)),
            targets: targets.iter().map(|node| self.id(*node)).collect(),
            roles: Roles { leader: Some(self.id(LEADER)), node: None },
            params: params.as_object().cloned().unwrap_or_default(),
            ..ScriptedFault::default()
        });
    }

    /// The links from some nodes to others.
    fn links(&self, from: &[Node], to: &[Node]) -> Vec<String> {
        let mut links = Vec::new();
        for &from in from {
            links.extend(to.iter().map(|&to| format!("{}->{}", self.id(from), self.id(to))));
        }
        links
    }

    fn others(&self, nodes: &[Node]) -> Vec<Node> {
        (1..=self.nodes.len()).filter(|node| !nodes.contains(node)).collect()
    }

    /// Severs links for the whole length. They either reset connections or drop packets.
    fn sever(&mut self, kind: &str, targets: &[Node], links: Vec<String>, resets: bool) {
        let effect = if resets { "cut" } else { "block" };
        let params = json!({ "links": links, "effect": effect });
        self.add(kind, self.start, self.length, targets, params);
    }

    fn separate(&mut self, one: &[Node], other: &[Node], resets: bool) {
        let links = [self.links(one, other), self.links(other, one)].concat();
        self.sever("partition-halves", &[one, other].concat(), links, resets);
    }

    fn isolate(&mut self, node: Node, resets: bool) {
        self.separate(&[node], &self.others(&[node]), resets);
    }

    /// Prepares for a fault under which Raft itself promises no progress.
    fn demand_only_if(&mut self, is_promised: fn(&Terms) -> bool) {
        if matches!(&self.purpose, Purpose::Suite(terms) if !is_promised(terms)) {
            self.only_observe(9);
        }
    }

    fn drop_inbound(&mut self, node: Node, heard: &[Node]) {
        self.demand_only_if(|it| it.partial_partitions);

        // Over TCP, a reset would end both directions of a connection.
        let links = self.links(&self.others(&[&[node], heard].concat()), &[node]);
        self.sever("partition-one-way", &[node], links, false);
    }

    pub fn finish(self) -> Settings {
        let time_limit = Span(self.start + self.length + self.rest);
        Settings { time_limit, faults: Vec::new(), ..self.run }
    }
}

pub(crate) fn deposed_leader(load: &mut Load, resets: bool) {
    const ROUNDS: u32 = 2;
    load.only_observe(12);

    // Clients then read at the old leader after each of the first writes of the new one.
    load.run.suggest([Heuristic::Aim]);

    // The leader resumes before the partition heals, so it finds only the clients' requests.
    let (start, all) = (load.start, load.length + load.rest);
    let round = all / ROUNDS;
    for nth in 0..ROUNDS {
        (load.start, load.length) = (start + round * nth, round * 3 / 4);
        load.isolate(LEADER, resets);
        load.add("pause-one", load.start, round / 2, &[LEADER], Json::Null);
    }
    load.rest = round / 4;
}

pub(crate) fn absent_follower(load: &mut Load, is_second: bool) {
    load.raise_rate(2);
    match load.choose(&["partition-halves", "pause-one"], is_second) {
        "partition-halves" => load.isolate(FOLLOWER, true),
        kind => load.add(kind, load.start, load.length, &[FOLLOWER], Json::Null),
    }
}

pub(crate) fn large_values(load: &mut Load, is_second: bool) {
    load.only_observe(4);
    load.isolate(FOLLOWER, is_second);

    // Each write is followed by a read, and overwrites one of a few keys.
    let bytes = load.choose(&VALUE_BYTES, is_second);
    let interval = (load.start + load.length + load.rest) / (2 * LARGE_WRITES + 1);
    for nth in 0..2 * LARGE_WRITES {
        let is_write = nth % 2 == 0;
        load.run.op.push(ScriptedOp {
            client: nth % load.run.clients,
            at: Span(interval * nth),
            f: if is_write { "write" } else { "read" }.to_owned(),
            key: Some(json!(format!("k{}", nth / 2 % 4))),
            value: if is_write { json!(format!("{nth:x<bytes$}")) } else { Json::Null },
            ..ScriptedOp::default()
        });
    }
    load.run.min_ok = 1;
}

pub(crate) fn stable_leader(load: &mut Load, _: bool) {
    load.raise_rate(2);
}

pub fn transfers(load: &mut Load, _: bool) {
    load.only_observe(3 * TRANSFERS);

    // In the suite, each has little more than one election timeout.
    let interval = (load.length + load.rest) / TRANSFERS;
    for nth in 0..TRANSFERS {
        let asked = load.start + interval * nth;
        load.add("transfer-leader", asked, interval / 3, &[FOLLOWER], json!({ STAGE: true }));
    }
}

pub(crate) fn membership_steps(load: &mut Load, _: bool) {
    load.only_observe(20);

    let ids = |nodes: &[Node]| Vec::from_iter(nodes.iter().map(|node| load.id(*node)));
    let members =
        STEPS.map(|(voters, learners)| json!({ "voters": ids(voters), "learners": ids(learners) }));
    load.add(
        "membership-churn",
        load.start,
        load.length,
        &[3, 4, 5],
        json!({ "members": members }),
    );
}

pub(crate) fn leader_sends_only(load: &mut Load, hears_one: bool) {
    // Of three nodes, the leader and one follower are a majority.
    let hears_one = hears_one && load.nodes.len() > 3;
    load.drop_inbound(LEADER, if hears_one { &[FOLLOWER] } else { &[] });
}

pub(crate) fn follower_sends_only(load: &mut Load, _: bool) {
    load.drop_inbound(FOLLOWER, &[]);
}

pub(crate) fn one_link(load: &mut Load, resets: bool) {
    load.demand_only_if(|it| it.partial_partitions);
    load.separate(&[LEADER], &[FOLLOWER], resets);
}

pub(crate) fn absent_successor(load: &mut Load, resets: bool) {
    load.isolate(FOLLOWER, resets);

    // As a stage, the request is not retried beyond its time.
    let timeout = load.election_timeout.min(load.length / 2);
    let asked = load.start + timeout / 4;
    load.add("transfer-leader", asked, timeout, &[FOLLOWER], json!({ STAGE: true }));

    // A later transfer shows that the system acts on such requests at all.
    if matches!(load.purpose, Purpose::Suite(_)) {
        load.rest = 6 * timeout;
    }
    let asked = load.start + load.length + load.rest * 2 / 3;
    load.add("transfer-leader", asked, load.rest / 6, &[3], Json::Null);
}

pub(crate) fn nine_nodes(load: &mut Load, resets: bool) {
    let minority = [LEADER, 2, 3, 4];
    load.separate(&minority, &load.others(&minority), resets);
}

pub(crate) fn full_pipeline(load: &mut Load, blocks_replies: bool) {
    load.raise_rate(3);

    let links = load.links(&[FOLLOWER], &[LEADER]);
    if blocks_replies {
        load.sever("partition-one-way", &[FOLLOWER], links, false);
    } else {
        let by = Span(load.election_timeout / 3);
        let params =
            json!({ "links": links, "effect": "delay", "min": by, "max": by, "shape": "uniform" });
        load.add("delay-one-way", load.start, load.length, &[FOLLOWER], params);
    }
}

pub(crate) fn disk_error(load: &mut Load, is_second: bool) {
    load.only_observe(6);

    // A run has one fault. A second could end the node, whose restart would hide that it was stuck.
    let errors = [
        (LEADER, SYNC_ERROR),
        (FOLLOWER, WRITE_ERROR),
        (LEADER, WRITE_ERROR),
        (FOLLOWER, SYNC_ERROR),
    ];
    let (node, kind) = load.choose(&errors, is_second);
    let params = json!({ "errno": "EIO", "skip": 0, "once": false, "drop_dirty": false });
    load.add(kind, load.start, load.length / 3, &[node], params);
}

pub(crate) fn blocked_disk(load: &mut Load, is_second: bool) {
    load.demand_only_if(|it| it.disk_stalls);
    let node = load.choose(&[LEADER, FOLLOWER], is_second);
    load.add(DISK_STALL.name, load.start, load.length, &[node], json!({ "skip": 0 }));
}
