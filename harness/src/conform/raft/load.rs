//! The cases of `conform --raft` that put one fault on a cluster under a steady load.
//!
//! The staged cases test safety, and the check `liveness` looks only at the time after the last
//! heal. Neither notices a cluster that stops serving for as long as a fault lasts. These cases
//! switch on the check `availability`, which decides what the system owes during a fault.
//!
//! In a script, node 1 stands for whichever node leads when the fault begins.

use std::time::Duration;

use cluster::nemesis::schedule::availability::Terms;
use cluster::nemesis::schedule::stage::STAGE;
use protocol::NodeId;
use results::script::{Roles, ScriptedFault};
use results::{PartialSettings, Span};
use serde_json::{Value as Json, json};

use super::script::{MARKS, Node};

const LEADER: Node = 1;
const FOLLOWER: Node = 2;

/// Operations per second: enough to show an outage, and enough to fill a window of appends.
const RATE: f64 = 20.0;
const HIGH_RATE: f64 = 400.0;

/// A scenario under construction.
pub struct Load {
    nodes: Vec<NodeId>,
    election_timeout: Duration,
    /// When the fault begins, and how long it must last to outlast the longest permitted outage.
    start: Duration,
    length: Duration,
    rate: f64,
    demands_progress: bool,
    promises_partial_partitions: bool,
    faults: Vec<ScriptedFault>,
}

impl Load {
    pub fn new(nodes: Vec<NodeId>, election_timeout: Duration, terms: Terms) -> Load {
        let (start, length) = terms.episode(Duration::ZERO, Duration::ZERO);
        Load {
            nodes,
            election_timeout,
            start,
            length,
            rate: RATE,
            demands_progress: true,
            promises_partial_partitions: terms.partial_partitions,
            faults: Vec::new(),
        }
    }

    fn id(&self, node: Node) -> NodeId {
        self.nodes[node - 1].clone()
    }

    fn add(&mut self, kind: &str, at: Duration, lasts: Duration, targets: &[Node], params: Json) {
        self.faults.push(update!(ScriptedFault {
            // The first fault is the decisive one.
            id: Some(MARKS + self.faults.len() as u32),
            kind: kind.to_owned(),
            at: Span(at),
            lasts: Some(Span(lasts)),
            targets: targets.iter().map(|node| self.id(*node)).collect(),
            roles: Roles { leader: Some(self.id(LEADER)), node: None },
            params: params.as_object().cloned().unwrap_or_default(),
            ..ScriptedFault::default()
        }));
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

    /// Prepares for a partition that is one-way or not transitive.
    fn demand_only_if_promised(&mut self) {
        if !self.promises_partial_partitions {
            // A mere report needs only the time for a few elections.
            self.demands_progress = false;
            self.start = self.election_timeout;
            self.length /= 4;
        }
    }

    fn drop_inbound(&mut self, node: Node) {
        self.demand_only_if_promised();

        // Over TCP, a reset would end both directions of a connection.
        let links = self.links(&self.others(&[node]), &[node]);
        self.sever("partition-one-way", &[node], links, false);
    }

    pub fn finish(self, base: PartialSettings) -> PartialSettings {
        let ends = self.faults.iter().filter_map(|fault| Some(fault.at.0 + fault.lasts?.0));
        update!(PartialSettings {
            availability: Some(self.demands_progress),
            rate: Some(self.rate),
            time_limit: Some(Span(ends.max().unwrap_or_default() + self.election_timeout)),
            fault: self.faults,
            ..base
        })
    }
}

pub fn leader_sends_only(load: &mut Load, _: bool) {
    load.drop_inbound(LEADER);
}

pub fn follower_sends_only(load: &mut Load, _: bool) {
    load.drop_inbound(FOLLOWER);
}

pub fn one_link(load: &mut Load, resets: bool) {
    load.demand_only_if_promised();
    load.separate(&[LEADER], &[FOLLOWER], resets);
}

pub fn absent_successor(load: &mut Load, resets: bool) {
    load.separate(&[FOLLOWER], &load.others(&[FOLLOWER]), resets);

    // As a stage, the request is not retried beyond its time.
    let timeout = load.election_timeout;
    let (asked, healed) = (load.start + timeout / 4, load.start + load.length);
    load.add("transfer-leader", asked, timeout, &[FOLLOWER], json!({ STAGE: true }));

    // A later transfer shows that the system acts on such requests at all.
    load.add("transfer-leader", healed + 4 * timeout, timeout, &[3], Json::Null);
}

pub fn nine_nodes(load: &mut Load, resets: bool) {
    let minority = [LEADER, 2, 3, 4];
    load.separate(&minority, &load.others(&minority), resets);
}

pub fn full_pipeline(load: &mut Load, blocks_replies: bool) {
    (load.rate, load.demands_progress) = (HIGH_RATE, false);
    (load.start, load.length) = (load.election_timeout, Duration::from_secs(3));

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
