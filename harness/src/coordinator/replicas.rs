//! Compares what each node holds by itself, once clients have done their last reads.
//!
//! A node that has lost something, or has done something that the others have not, may hide it behind reads
//! that all of them agree on. So every node is asked for each key as it has it, without asking the others. They
//! may take a while to agree: what differs is asked again until the time is up.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Value as Json, json};

use super::event::{Action, ClientIndex, Nanos, nanos};

/// The request for a key as a node has it.
const LOCAL_READ: &str = "local-read";
/// The numbers of these requests count from here; those of the operator, who is the same client, are smaller.
const FIRST_MSG_ID: u64 = 1 << 32;
/// Keys that are compared: the last ones that were used.
const KEYS_MAX: usize = 1_000;
/// How long nodes may take to agree.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long a node may take to answer.
const ANSWER: Duration = Duration::from_secs(3);
/// Until what differs is asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// Asks all nodes for all keys.
pub struct Replicas {
    client: ClientIndex,
    nodes: Vec<NodeId>,
    /// By when they were used last; and when that was, by the key's text.
    keys: BTreeMap<u64, Json>,
    used: BTreeMap<String, u64>,
    next_use: u64,
    /// What nodes have answered for the key that it is at.
    answers: Vec<Json>,
    next_msg_id: u64,
    /// What is asked now, and when that is given up.
    asked: Option<(u64, Nanos)>,
    due: Nanos,
    until: Nanos,
    compared: usize,
    differing: Vec<Json>,
    /// Why a node did not answer.
    problem: Option<String>,
}

impl Replicas {
    /// For these nodes; the requests are this client's.
    pub fn new(client: ClientIndex, nodes: Vec<NodeId>) -> Replicas {
        Replicas {
            client,
            nodes,
            keys: BTreeMap::new(),
            used: BTreeMap::new(),
            next_use: 0,
            answers: Vec::new(),
            next_msg_id: FIRST_MSG_ID,
            asked: None,
            due: 0,
            until: 0,
            compared: 0,
            differing: Vec::new(),
            problem: None,
        }
    }

    /// Clients use this key.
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

    /// Whether the number is that of a request of this kind.
    pub fn is_own(msg_id: u64) -> bool {
        msg_id >= FIRST_MSG_ID
    }

    /// Leaves nodes out of the comparison, before it begins.
    pub fn exclude(&mut self, is_excluded: impl Fn(&NodeId) -> bool) {
        self.nodes.retain(|node| !is_excluded(node));
    }

    /// Begins to ask.
    pub fn begin(&mut self, now: Nanos) {
        (self.due, self.until) = (now, now.saturating_add(nanos(PATIENCE)));
    }

    /// When it has something to do.
    pub fn next_wakeup(&self) -> Option<Nanos> {
        match self.asked {
            Some((_, until)) => Some(until),
            None => (!self.keys.is_empty()).then_some(self.due),
        }
    }

    /// Asks the next node, or gives up waiting.
    pub fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let client = self.client;
        if let Some((msg_id, until)) = &mut self.asked {
            if now >= *until {
                *until = Nanos::MAX;
                out.push(Action::Abandon { client, msg_id: *msg_id });
            }
            return;
        }
        let Some(key) = self.keys.values().next().filter(|_| now >= self.due) else { return };
        let (msg_id, node) = (self.next_msg_id, self.nodes[self.answers.len()].clone());
        self.next_msg_id += 1;
        self.asked = Some((msg_id, now.saturating_add(nanos(ANSWER))));
        let request = AnyRequest::new(LOCAL_READ, json!({ "key": key }));
        out.push(Action::Try { client, node, msg_id, request });
    }

    /// A node has answered.
    pub fn answered(&mut self, now: Nanos, msg_id: u64, reply: &AnyReply) {
        match reply {
            AnyReply::Other(body) => {
                if self.asked.take_if(|(asked, _)| *asked == msg_id).is_some() {
                    self.answers.push(body.get("value").cloned().unwrap_or_default());
                    self.compare(now);
                }
            }
            AnyReply::Known(reply) => self.unanswered(now, msg_id, &format!("{reply:?}")),
        }
    }

    /// There is no answer.
    pub fn unanswered(&mut self, now: Nanos, msg_id: u64, why: &str) {
        if self.asked.take_if(|(asked, _)| *asked == msg_id).is_none() {
            return;
        }
        self.due = now.saturating_add(nanos(PAUSE));
        if now >= self.until {
            let node = &self.nodes[self.answers.len()];
            self.problem = Some(format!("{node} did not say what it holds: {why}"));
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
            self.due = now.saturating_add(nanos(PAUSE));
            return;
        }
        let Some((_, key)) = self.keys.pop_first() else { return };
        self.compared += 1;
        if !agree {
            let values: BTreeMap<&NodeId, Json> = self.nodes.iter().zip(answers).collect();
            self.differing.push(json!({ "key": key, "values": values }));
        }
    }

    /// What came of it, once there is nothing more to ask.
    pub fn result(&self) -> Option<Json> {
        let is_over = self.keys.is_empty() && self.asked.is_none();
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

    /// Asks until nothing is left; `answer` is what a node says of a key at a time.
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
                [Action::Try { client: 4, node, msg_id, request: AnyRequest::Other(body) }] => {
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
    fn nodes_that_agree_late_agree() {
        let late = |node: &str, _: &str, now| Some(json!(node == "n1" || now > nanos(PAUSE) * 9));
        let result = ask(&["a", "b", "a"], late);
        assert_eq!(result, json!({ "compared": 2, "differing": [], "problem": null }));
    }

    #[test]
    fn what_differs_for_good_is_told_with_all_values() {
        let result =
            ask(&["a", "b"], |node, key, _| Some(json!(if key == "a" { "same" } else { node })));
        let differing = json!([{ "key": "b", "values": { "n1": "n1", "n2": "n2" } }]);
        assert_eq!((&result["compared"], &result["differing"]), (&json!(2), &differing));
    }

    #[test]
    fn a_node_that_does_not_answer_is_named() {
        let result = ask(&["a"], |node, _, _| (node == "n1").then_some(json!(1)));
        assert_eq!(result["problem"], "n2 did not say what it holds: timeout");
    }
}
