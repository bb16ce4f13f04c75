//! Finds a node that refuses for ever, although other nodes serve the same requests.
//!
//! Clients fail over, so the history hides such a node. A refusal alone proves nothing, because in
//! many systems only a leader serves. Then the nodes serve one after the other, and a node refuses
//! once it has been replaced. So a node is suspect only if several others have taken turns at serving
//! with no refusal in between, and they serve nearly all that they are asked.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::{RefusingNode, Response};
use protocol::NodeId;

/// Nodes serve at the same time once the node that serves has changed this often.
const TURNS_MIN: u32 = 8;
/// A node is reported after this many refusals in a row since the last heal.
const REFUSALS_MIN: u64 = 5;
/// A node serves steadily if it refuses at most one request in this many. One that serves only the
/// keys that it leads refuses more.
const REQUESTS_PER_REFUSAL: u64 = 5;
/// After this many responses since the last heal, it is clear whether several nodes serve steadily.
const RESPONSES_MAX: u64 = 100;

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
    nodes: BTreeMap<NodeId, Responses>,
    /// The nodes that have served since one of them refused, the latest first.
    serving: Vec<NodeId>,
    /// The changes of the first of those.
    turns: u32,
    /// Whether several nodes have served at the same time: ever, and since the last heal.
    have_overlapped: bool,
    overlap_again: bool,
}

/// A node's responses. The counts begin at the last heal.
#[derive(Clone, Copy, Default)]
struct Responses {
    was_last_refusal: bool,
    served: u64,
    refused: u64,
    refused_in_a_row: u64,
}

impl Requests {
    fn served(&mut self, node: &NodeId) {
        let own = self.nodes.entry(node.clone()).or_default();
        *own = Responses { served: own.served + 1, refused: own.refused, ..Responses::default() };

        if self.serving.first() != Some(node) {
            self.turns += u32::from(!self.serving.is_empty());
            self.serving.retain(|it| it != node);
            self.serving.insert(0, node.clone());
        }
        self.overlap_again |= self.turns >= TURNS_MIN;
        self.have_overlapped |= self.overlap_again;
    }

    fn refused(&mut self, node: &NodeId) {
        if let Some(own) = self.nodes.get_mut(node) {
            own.was_last_refusal = true;
            own.refused += 1;
            own.refused_in_a_row += 1;
        }
        if self.serving.contains(node) {
            (self.serving, self.turns) = (Vec::new(), 0);
        }
    }

    fn heal(&mut self, must_serve: impl Fn(&NodeId) -> bool) {
        self.nodes.retain(|node, _| must_serve(node));
        for own in self.nodes.values_mut() {
            *own = Responses { was_last_refusal: own.was_last_refusal, ..Responses::default() };
        }
        (self.serving, self.turns, self.overlap_again) = (Vec::new(), 0, false);
    }

    /// Whether several nodes have served them steadily, and at the same time, since the last heal.
    fn are_served_by_several(&self) -> bool {
        let is_steady = |it: &&Responses| {
            it.served > 0 && it.refused * REQUESTS_PER_REFUSAL <= it.served + it.refused
        };
        self.overlap_again && self.nodes.values().filter(is_steady).count() > 1
    }

    /// Whether that is so, or may yet turn out to be.
    fn may_be_served_by_several(&self) -> bool {
        let responses: u64 = self.nodes.values().map(|it| it.served + it.refused).sum();
        self.have_overlapped && responses < RESPONSES_MAX || self.are_served_by_several()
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
            Response::Refused => requests.refused(node),
            // The failure detector follows timeouts.
            Response::NotAsked | Response::Silent => {}
        }
    }

    /// Notes the last heal, after which only some nodes must serve.
    pub fn heal(&mut self, must_serve: impl Fn(&NodeId) -> bool) {
        self.is_healed = true;
        self.reads.heal(&must_serve);
        self.writes.heal(&must_serve);
    }

    /// The nodes that have yet to show that they serve again.
    pub fn awaited(&self) -> BTreeSet<&NodeId> {
        let all = [&self.reads, &self.writes].into_iter();
        let nodes = all
            .filter(|it| self.is_healed && it.may_be_served_by_several())
            .flat_map(|it| &it.nodes);
        let missing =
            nodes.filter(|(node, it)| it.was_last_refusal || !self.recovered.contains(node));
        missing.map(|(node, _)| node).collect()
    }

    /// The nodes that keep refusing, while several others serve.
    pub fn suspects(&self) -> Vec<RefusingNode> {
        let mut all = Vec::new();
        for (requests, are_writes) in [(&self.reads, false), (&self.writes, true)] {
            if !self.is_healed || !requests.are_served_by_several() {
                continue;
            }
            for (node, own) in
                requests.nodes.iter().filter(|(_, it)| it.refused_in_a_row >= REFUSALS_MIN)
            {
                all.push(RefusingNode {
                    node: node.clone(),
                    are_writes,
                    count: own.refused_in_a_row,
                });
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
        let busy = format!("{}a", "13b".repeat(9));
        assert_eq!(after(&everywhere, &format!("{}1", busy.repeat(40))), [["n2"], ["n2"]]);
        assert_eq!(after(&everywhere, "13"), [&NONE[..], &["n2"]]);
        assert_eq!(after(&everywhere, &format!("{}2", "13b".repeat(9))), [NONE, NONE]);
    }

    #[test]
    fn no_node_is_suspect_if_only_a_leader_serves() {
        let (changing, sharded) = ("11ba33bc".repeat(30), "1c3ab13b".repeat(30));
        for after_heal in ["1bc".repeat(30), changing, sharded] {
            assert_eq!(after("222b111a333", &after_heal), [NONE, NONE], "{after_heal}");
        }
        let lucky = format!("{}{}", "13".repeat(5), "1c3ab13b".repeat(30));
        assert_eq!(after(&"123".repeat(4), &lucky), [NONE, NONE]);

        // A witness has never served.
        assert_eq!(after("13b", &"13b".repeat(9)), [NONE, NONE]);
    }
}
