//! The operator's requests for the `lie` fault, which asks Byzantine nodes to alter and re-sign
//! their messages.
//!
//! The fault has taken effect only if a node has altered a message. A node reports its number of
//! lies only in the reply to `stop_lying`. So an expired fault first sends `stop_lying`, and then
//! sends `lie` with another seed to the nodes that have not lied yet. A process exit ends the
//! lying, so the next incarnation gets a new `lie` request.

use cluster::net::FaultId;
use protocol::NodeId;
use protocol::any::AnyRequest;
use results::fault_log::FaultEvidence;
use serde_json::{Map, Value as Json, json};

use crate::coordinator::event::Evidence;

/// The nodes that lie, or have a `lie` or `stop_lying` request outstanding.
#[derive(Default)]
pub struct LieRequests(Vec<LyingNode>);

struct LyingNode {
    node: NodeId,
    fault: FaultId,
    seed: u32,
    state: State,
    /// The fault is healed: only `stop_lying` remains.
    is_over: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// `lie` is to be sent.
    Starting,
    Lying,
    /// `stop_lying` is to be sent.
    Stopping,
}

impl LieRequests {
    /// The nodes that a `lie` fault has not released yet.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.iter().map(|liar| liar.node.clone()).collect()
    }

    pub fn begin(&mut self, fault: FaultId, node: NodeId, seed: u32) {
        self.0.push(LyingNode { node, fault, seed, state: State::Starting, is_over: false });
    }

    /// Asks the nodes of a fault to stop and report their counts.
    pub fn request_counts(&mut self, fault: FaultId) {
        for liar in self.0.iter_mut().filter(|it| it.fault == fault && it.state == State::Lying) {
            liar.state = State::Stopping;
        }
    }

    /// Asks all nodes of a healed fault to stop lying. Even a node that has not answered `lie` may
    /// have received it.
    pub fn end(&mut self, fault: FaultId) {
        for liar in self.0.iter_mut().filter(|liar| liar.fault == fault) {
            (liar.state, liar.is_over) = (State::Stopping, true);
        }
    }

    /// Makes the node's next incarnation lie again, unless its fault is healed.
    pub fn exited(&mut self, node: &NodeId) {
        self.0.retain(|liar| liar.node != *node || !liar.is_over);
        self.0.iter_mut().filter(|it| it.node == *node).for_each(|it| it.state = State::Starting);
    }

    /// The next request and its node, in round-robin order because a node may be down.
    pub fn pending_request(&self, turn: usize) -> Option<(&NodeId, AnyRequest)> {
        let waiting = self.0.iter().filter(|liar| liar.state != State::Lying);
        let liar = waiting.clone().nth(turn.checked_rem(waiting.count())?)?;
        let request = match liar.state {
            State::Starting => AnyRequest::new("lie", json!({ "seed": liar.seed })),
            _ => AnyRequest::new("stop_lying", Json::Null),
        };
        Some((&liar.node, request))
    }

    /// Handles a node's reply. A nonzero number of lies is the fault's evidence.
    pub fn answered(&mut self, node: &NodeId, body: &Map<String, Json>) -> Option<Evidence> {
        let at = self.0.iter().position(|liar| liar.node == *node)?;
        let liar = &mut self.0[at];
        match (liar.state, body.get("type")?.as_str()?) {
            (State::Starting, "lie_ok") => liar.state = State::Lying,
            (State::Stopping, "stop_lying_ok") => {
                let lies = body.get("lies").and_then(Json::as_u64).unwrap_or(0);
                if lies > 0 || liar.is_over {
                    let evidence = FaultEvidence::Lied { liar: node.clone(), lies };
                    return Some((self.0.remove(at).fault, evidence));
                }
                (liar.state, liar.seed) = (State::Starting, liar.seed.wrapping_add(1));
            }
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAULT: FaultId = FaultId(3);

    /// Answers the next request, which must be of this type.
    fn answer(lie_requests: &mut LieRequests, kind: &str, lies: u64) -> Option<Evidence> {
        let (node, request) = lie_requests.pending_request(0).unwrap();
        assert_eq!(request.kind(), kind);
        let body = json!({ "type": format!("{kind}_ok"), "lies": lies });
        lie_requests.answered(&node.clone(), body.as_object().unwrap())
    }

    #[test]
    fn a_node_is_asked_again_after_a_restart_and_until_it_has_lied() {
        let (mut lie_requests, node) = (LieRequests::default(), NodeId::new("n2"));
        lie_requests.begin(FAULT, node.clone(), 7);
        assert_eq!(answer(&mut lie_requests, "lie", 0), None);
        assert!(lie_requests.pending_request(0).is_none());
        lie_requests.exited(&node);
        answer(&mut lie_requests, "lie", 0);
        lie_requests.request_counts(FAULT);
        assert_eq!(answer(&mut lie_requests, "stop_lying", 0), None);
        answer(&mut lie_requests, "lie", 0);
        lie_requests.request_counts(FAULT);
        let evidence = FaultEvidence::Lied { liar: "n2".into(), lies: 4 };
        assert_eq!(answer(&mut lie_requests, "stop_lying", 4), Some((FAULT, evidence)));
        assert!(lie_requests.nodes().is_empty());
    }

    #[test]
    fn a_heal_stops_every_node_that_may_lie() {
        let mut lie_requests = LieRequests::default();
        ["n1", "n2"].into_iter().for_each(|node| lie_requests.begin(FAULT, node.into(), 7));
        lie_requests.end(FAULT);
        lie_requests.exited(&"n1".into());
        assert!(!answer(&mut lie_requests, "stop_lying", 0).unwrap().1.is_change(None));
        assert!(lie_requests.pending_request(0).is_none());
    }
}
