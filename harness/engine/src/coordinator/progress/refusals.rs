//! Finds a node that refuses for ever, although other nodes serve the same requests.
//!
//! Clients fail over, so the history hides such a node. A refusal alone proves nothing, because in
//! many systems only a leader serves. Then the nodes serve one after the other, and a node refuses
//! once it has been replaced. So a node is suspect only while several others take turns at serving,
//! and none of those refuses in between.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::{RefusingNode, Response};
use protocol::NodeId;

/// Nodes serve at the same time once the node that serves has changed this often.
const TURNS_MIN: u32 = 8;
/// A node is reported after this many refusals in a row since the last heal.
const REFUSALS_MIN: u64 = 5;
/// If nodes that serve begin to refuse this often after the last heal, they do so by design, for
/// example because each key has a leader of its own.
const INTERRUPTIONS_MAX: u32 = 20;

#[derive(Default)]
pub struct Refusals {
    /// Replicas may serve reads, and refuse writes.
    reads: Requests,
    writes: Requests,
    is_healed: bool,
    /// The nodes that have served since the last heal.
    recovered: BTreeSet<NodeId>,
}

/// The responses to reads, or to writes.
#[derive(Default)]
struct Requests {
    /// The nodes that have served them at any time.
    nodes: BTreeMap<NodeId, Streak>,
    /// The nodes that have served since one of them refused, the latest first.
    serving: Vec<NodeId>,
    /// The changes of the first of those.
    turns: u32,
    /// Whether several nodes have ever served at the same time.
    have_overlapped: bool,
    /// How often `serving` was cleared since the last heal.
    interruptions: u32,
}

/// A node's refusals since it last served.
#[derive(Clone, Copy, Default)]
struct Streak {
    has_refused: bool,
    since_heal: u64,
}

impl Requests {
    fn served(&mut self, node: &NodeId) {
        self.nodes.insert(node.clone(), Streak::default());
        if self.serving.first() != Some(node) {
            self.turns += u32::from(!self.serving.is_empty());
            self.serving.retain(|it| it != node);
            self.serving.insert(0, node.clone());
        }
        self.have_overlapped |= self.turns >= TURNS_MIN;
    }

    fn refused(&mut self, node: &NodeId, is_healed: bool) {
        if let Some(streak) = self.nodes.get_mut(node) {
            streak.has_refused = true;
            streak.since_heal += u64::from(is_healed);
        }
        if self.serving.contains(node) {
            (self.serving, self.turns) = (Vec::new(), 0);
            self.interruptions += u32::from(is_healed);
        }
    }

    /// Whether every node that served these requests can be expected to serve them again.
    fn are_served_anywhere(&self) -> bool {
        self.have_overlapped && self.interruptions < INTERRUPTIONS_MAX
    }
}

impl Refusals {
    pub fn record(&mut self, node: &NodeId, is_write: bool, response: Response) {
        let requests = if is_write { &mut self.writes } else { &mut self.reads };
        match response {
            Response::Served => {
                requests.served(node);
                self.recovered.extend(self.is_healed.then(|| node.clone()));
            }
            Response::Refused => requests.refused(node, self.is_healed),
            // The failure detector follows timeouts.
            Response::NotAsked | Response::Silent => {}
        }
    }

    /// Notes the last heal, after which only some nodes must serve.
    pub fn heal(&mut self, must_serve: impl Fn(&NodeId) -> bool) {
        self.is_healed = true;
        for requests in [&mut self.reads, &mut self.writes] {
            requests.nodes.retain(|node, _| must_serve(node));
            (requests.serving, requests.turns) = (Vec::new(), 0);
        }
    }

    /// The nodes that have yet to show that they serve again.
    pub fn awaited(&self) -> BTreeSet<&NodeId> {
        let all = [&self.reads, &self.writes].into_iter();
        let nodes =
            all.filter(|it| self.is_healed && it.are_served_anywhere()).flat_map(|it| &it.nodes);
        let missing = nodes.filter(|(node, it)| it.has_refused || !self.recovered.contains(node));
        missing.map(|(node, _)| node).collect()
    }

    /// The nodes that keep refusing, while several others serve.
    pub fn suspects(&self) -> Vec<RefusingNode> {
        let mut all = Vec::new();
        for (requests, are_writes) in [(&self.reads, false), (&self.writes, true)] {
            if requests.turns < TURNS_MIN || !requests.are_served_anywhere() {
                continue;
            }
            for (node, streak) in
                requests.nodes.iter().filter(|(_, it)| it.since_heal >= REFUSALS_MIN)
            {
                all.push(RefusingNode { node: node.clone(), are_writes, count: streak.since_heal });
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The suspects, and the awaited nodes. A digit is a node that serves a write, and a letter one
    /// that refuses it: `a` is n1.
    fn after(before_heal: &str, after_heal: &str) -> [Vec<String>; 2] {
        let mut refusals = Refusals::default();
        for step in format!("{before_heal}|{after_heal}").bytes() {
            match step {
                b'|' => refusals.heal(|_| true),
                b'1'..=b'9' => refusals.record(
                    &NodeId::new(format!("n{}", step - b'0')),
                    true,
                    Response::Served,
                ),
                _ => refusals.record(
                    &NodeId::new(format!("n{}", step - b'a' + 1)),
                    true,
                    Response::Refused,
                ),
            }
        }
        [
            refusals.suspects().iter().map(|it| it.node.to_string()).collect(),
            refusals.awaited().iter().map(|it| it.to_string()).collect(),
        ]
    }

    const NONE: [&str; 0] = [];

    #[test]
    fn a_node_is_suspect_if_it_refuses_while_several_others_serve() {
        let everywhere = "123".repeat(4);
        assert_eq!(after(&everywhere, &"13b".repeat(5)), [["n2"], ["n2"]]);
        assert_eq!(after(&everywhere, &format!("2{}", "13b".repeat(6))), [["n2"], ["n2"]]);
        assert_eq!(after(&everywhere, "13"), [&NONE[..], &["n2"]]);
        assert_eq!(after(&everywhere, &format!("{}2", "13b".repeat(9))), [NONE, NONE]);
    }

    #[test]
    fn no_node_is_suspect_if_only_a_leader_serves() {
        let (changing, sharded) = ("11ba33bc".repeat(30), "1c3ab13b".repeat(30));
        for after_heal in ["1bc".repeat(30), changing, sharded] {
            assert_eq!(after("222b111a333", &after_heal), [NONE, NONE], "{after_heal}");
        }
        // A witness has never served.
        assert_eq!(after("13b", &"13b".repeat(9)), [NONE, NONE]);
    }
}
