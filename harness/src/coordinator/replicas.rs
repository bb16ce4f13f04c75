//! Compares the local state of all replicas after the final reads.
//!
//! Reads through the consensus protocol can hide a diverged replica. So each key is read from every
//! node with `local-read`, which involves no peer. Replicas may converge late, so a differing key
//! is read again until a deadline.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Value as Json, json};

use super::event::{Action, ClientIndex, Nanos, nanos};

/// The request that reads a key from a node's local state.
const LOCAL_READ: &str = "local-read";
/// The first message id. The operator shares the client index, and uses lower ids.
const FIRST_MSG_ID: u64 = 1 << 32;
/// Only this many of the most recently used keys are compared.
const KEYS_MAX: usize = 1_000;
/// How long replicas may take to converge.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before a failed request or a differing key is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Reads every key from every node.
pub struct Replicas {
    client: ClientIndex,
    nodes: Vec<NodeId>,
    /// An LRU set: `keys` maps the sequence number of a key's last use to the key, and `used` maps
    /// the key's JSON text back to that number.
    keys: BTreeMap<u64, Json>,
    used: BTreeMap<String, u64>,
    next_use: u64,
    /// The replies for the current key, in node order.
    answers: Vec<Json>,
    next_msg_id: u64,
    /// The id and deadline of the request in flight.
    in_flight: Option<(u64, Nanos)>,
    due: Nanos,
    until: Nanos,
    compared: usize,
    differing: Vec<Json>,
    /// Why a node did not answer.
    problem: Option<String>,
}

impl Replicas {
    pub fn new(client: ClientIndex, nodes: Vec<NodeId>) -> Replicas {
        Replicas {
            client,
            nodes,
            keys: BTreeMap::new(),
            used: BTreeMap::new(),
            next_use: 0,
            answers: Vec::new(),
            next_msg_id: FIRST_MSG_ID,
            in_flight: None,
            due: 0,
            until: 0,
            compared: 0,
            differing: Vec::new(),
            problem: None,
        }
    }

    /// Records the use of a key.
    pub fn used(&mut self, key: &Json) {
        self.next_use += 1;
        if let Some(before) = self.used.insert(key.to_string(), self.next_use) {
            self.keys.remove(&before);
        }
        self.keys.insert(self.next_use, key.clone());
        if self.keys.len() > KEYS_MAX
            && let Some((_, oldest)) = self.keys.pop_first()
        {
            self.used.remove(&oldest.to_string());
        }
    }

    /// Whether a message id belongs to a `local-read` request.
    pub fn is_own(msg_id: u64) -> bool {
        msg_id >= FIRST_MSG_ID
    }

    /// Leaves nodes out of the comparison, before it begins.
    pub fn exclude(&mut self, is_excluded: impl Fn(&NodeId) -> bool) {
        self.nodes.retain(|node| !is_excluded(node));
    }

    /// Starts the comparison.
    pub fn begin(&mut self, now: Nanos) {
        (self.due, self.until) = (now, now.saturating_add(nanos(CONVERGENCE_TIMEOUT)));
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        match self.in_flight {
            Some((_, until)) => Some(until),
            None => (!self.keys.is_empty()).then_some(self.due),
        }
    }

    /// Sends the next request, or abandons one that has timed out.
    pub fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let client = self.client;
        if let Some((msg_id, until)) = &mut self.in_flight {
            if now >= *until {
                *until = Nanos::MAX;
                out.push(Action::Abandon { client, msg_id: *msg_id });
            }
            return;
        }
        let Some(key) = self.keys.values().next().filter(|_| now >= self.due) else { return };
        let (msg_id, node) = (self.next_msg_id, self.nodes[self.answers.len()].clone());
        self.next_msg_id += 1;
        self.in_flight = Some((msg_id, now.saturating_add(nanos(REQUEST_TIMEOUT))));
        let request = AnyRequest::new(LOCAL_READ, json!({ "key": key }));
        out.push(Action::Attempt { client, node, msg_id, request });
    }

    pub fn answered(&mut self, now: Nanos, msg_id: u64, reply: &AnyReply) {
        match reply {
            AnyReply::Other(body) => {
                if self.in_flight.take_if(|(id, _)| *id == msg_id).is_some() {
                    self.answers.push(body.get("value").cloned().unwrap_or_default());
                    self.compare(now);
                }
            }
            AnyReply::Known(reply) => self.unanswered(now, msg_id, &format!("{reply:?}")),
        }
    }

    /// Handles a failed request: retries it, or after the deadline ends the comparison.
    pub fn unanswered(&mut self, now: Nanos, msg_id: u64, why: &str) {
        if self.in_flight.take_if(|(id, _)| *id == msg_id).is_none() {
            return;
        }
        self.due = now.saturating_add(nanos(RETRY_PAUSE));
        if now >= self.until {
            let node = &self.nodes[self.answers.len()];
            self.problem = Some(format!("{node} did not answer `{LOCAL_READ}`: {why}"));
            self.keys.clear();
        }
    }

    fn compare(&mut self, now: Nanos) {
        if self.answers.len() < self.nodes.len() {
            return;
        }
        let answers = std::mem::take(&mut self.answers);
        let agree = answers.iter().all(|answer| *answer == answers[0]);
        if !agree && now < self.until {
            self.due = now.saturating_add(nanos(RETRY_PAUSE));
            return;
        }
        let Some((_, key)) = self.keys.pop_first() else { return };
        self.compared += 1;
        if !agree {
            let values: BTreeMap<&NodeId, Json> = self.nodes.iter().zip(answers).collect();
            self.differing.push(json!({ "key": key, "values": values }));
        }
    }

    /// The result, once the comparison is over.
    pub fn result(&self) -> Option<Json> {
        let is_over = self.keys.is_empty() && self.in_flight.is_none();
        is_over.then(|| {
            json!({
                "compared": self.compared,
                "differing": self.differing,
                "problem": self.problem,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a comparison. `answer` gives a node's value for a key at a time.
    fn ask(keys: &[&str], answer: impl Fn(&str, &str, Nanos) -> Option<Json>) -> Json {
        let mut replicas = Replicas::new(4, ["n1", "n2"].map(NodeId::new).to_vec());
        keys.iter().for_each(|key| replicas.used(&json!(key)));
        replicas.begin(0);
        loop {
            if let Some(result) = replicas.result() {
                return result;
            }
            let now = replicas.next_wakeup().expect("it is not done");
            let mut out = Vec::new();
            replicas.advance(now, &mut out);
            match &out[..] {
                [Action::Attempt { client: 4, node, msg_id, request: AnyRequest::Other(body) }] => {
                    let key = body["key"].as_str().unwrap();
                    if let Some(value) = answer(node.as_str(), key, now) {
                        let reply = AnyReply::new("local-read_ok", json!({ "value": value }));
                        replicas.answered(now, *msg_id, &reply);
                    }
                }
                [Action::Abandon { msg_id, .. }] => replicas.unanswered(now, *msg_id, "timeout"),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn replicas_may_converge_late() {
        let late =
            |node: &str, _: &str, now| Some(json!(node == "n1" || now > nanos(RETRY_PAUSE) * 9));
        let result = ask(&["a", "b", "a"], late);
        assert_eq!(result, json!({ "compared": 2, "differing": [], "problem": null }));
    }

    #[test]
    fn a_lasting_difference_is_reported_with_all_values() {
        let result =
            ask(&["a", "b"], |node, key, _| Some(json!(if key == "a" { "same" } else { node })));
        let differing = json!([{ "key": "b", "values": { "n1": "n1", "n2": "n2" } }]);
        assert_eq!((&result["compared"], &result["differing"]), (&json!(2), &differing));
    }

    #[test]
    fn a_node_that_does_not_answer_is_named() {
        let result = ask(&["a"], |node, _, _| (node == "n1").then_some(json!(1)));
        assert_eq!(result["problem"], "n2 did not answer `local-read`: timeout");
    }
}
