//! Compares the local state of all replicas after the final reads.
//!
//! Reads through the consensus protocol can hide a diverged replica. So each key is read from every
//! node with `local-read`, which involves no peer. Replicas may converge late, so a differing key
//! is read again until a deadline.

mod reader;
mod versioned;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::error_code::TEMPORARILY_UNAVAILABLE;
use protocol::message::Reply;
use results::evidence::Omitted;
use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::coordinator::event::{Action, ClientIndex, Nanos, nanos};
use crate::coordinator::plan::ClientPlan;
use crate::coordinator::progress::failure_detector::WaitLimit;
pub(crate) use reader::{LOCAL_READ, Reader};
pub use versioned::Versioned;

/// Only this many of the most recently used keys are compared.
const KEYS_MAX: usize = 1_000;
/// How long replicas may take to converge.
pub const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before a failed request or a differing key is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The pause once a replica has been unavailable for longer than it may take to converge.
const OUTAGE_PAUSE: Duration = Duration::from_secs(3);
/// The comparison ends after this many keys that some node does not serve.
const UNSERVED_MAX: usize = 100;

/// A key that a node did not serve.
#[derive(Serialize)]
struct Unserved {
    node: NodeId,
    key: Json,
    problem: String,
    /// The time of the last attempt, if the client program said that the node is unavailable. Any
    /// other error may be that program's own.
    unavailable_at: Option<Nanos>,
}

/// Reads every key from every node.
pub struct Replicas {
    /// The comparison during the workload, if nodes support `versioned-read`.
    pub versioned: Option<Versioned>,
    /// The keys to compare in addition to the workload's.
    pub extra_keys: Vec<Json>,
    reader: Reader,
    nodes: Vec<NodeId>,
    /// An LRU set: `keys` maps the sequence number of a key's last use to the key, and `used` maps
    /// the key's JSON text back to that number.
    keys: BTreeMap<u64, Json>,
    used: BTreeMap<String, u64>,
    next_use: u64,
    /// The keys that remain to be compared.
    queue: VecDeque<Json>,
    /// The values of the current key, in node order. `None`: the node holds no replica of it.
    answers: Vec<Option<Json>>,
    due: Nanos,
    until: Nanos,
    compared: usize,
    differing: Vec<Json>,
    /// The end of the recovery limit, until which an unavailable replica is awaited.
    pub recovery_end: Nanos,
    /// The first such refusal since all nodes last answered.
    unavailable_since: Option<Nanos>,
    unserved: Vec<Unserved>,
    pub wait_limit: Option<WaitLimit>,
    /// Without one, no replica is expected to return or to converge.
    pub has_quorum: bool,
    began: Nanos,
    /// Why a key was left undecided.
    unconverged: Option<String>,
    /// The values of the current key at the previous attempt, and when a node last caught up a little.
    previous: BTreeMap<NodeId, Json>,
    progressed_at: Option<Nanos>,
}

impl Replicas {
    /// `None` unless the nodes support `local-read`. `length` is the duration of the fault phase.
    pub fn new(plan: &ClientPlan, length: Duration) -> Option<Replicas> {
        let versioned = || {
            Versioned::new(plan.count + 1, plan.nodes.clone(), length).reusing(plan.reuses_versions)
        };
        (plan.has_local_reads || plan.has_versioned_reads).then(|| Replicas {
            versioned: plan.has_versioned_reads.then(versioned),
            extra_keys: plan.replica_keys.clone(),
            reader: Reader::new(plan.count),
            nodes: plan.nodes.clone(),
            keys: BTreeMap::new(),
            used: BTreeMap::new(),
            next_use: 0,
            queue: VecDeque::new(),
            answers: Vec::new(),
            due: 0,
            until: 0,
            compared: 0,
            differing: Vec::new(),
            recovery_end: 0,
            unavailable_since: None,
            unserved: Vec::new(),
            wait_limit: None,
            has_quorum: true,
            began: 0,
            unconverged: None,
            previous: BTreeMap::new(),
            progressed_at: None,
        })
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
        msg_id >= crate::coordinator::limits::FIRST_LOCAL_READ_ID
    }

    /// Leaves nodes out of the comparison, before it begins.
    pub fn exclude(&mut self, is_excluded: impl Fn(&NodeId) -> bool) {
        self.nodes.retain(|node| !is_excluded(node));
    }

    /// Starts the comparison of the workload's `replica_keys`, and then of the used keys.
    pub fn begin(&mut self, now: Nanos, mut replica_keys: Vec<Json>) {
        replica_keys.extend(self.extra_keys.clone());
        replica_keys.retain(|key| self.used.insert(key.to_string(), 0).is_none());
        self.queue = replica_keys.into();
        self.queue.extend(std::mem::take(&mut self.keys).into_values());
        self.queue.retain(|_| !self.nodes.is_empty());
        self.began = now;
        (self.due, self.until) = (now, now.saturating_add(self.convergence_time()));
    }

    /// Without a quorum, it is only long enough to notice a node that does not answer.
    fn convergence_time(&self) -> Nanos {
        nanos(if self.has_quorum {
            CONVERGENCE_TIMEOUT
        } else {
            reader::REQUEST_TIMEOUT + RETRY_PAUSE
        })
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        self.reader.deadline().or((!self.queue.is_empty()).then_some(self.due))
    }

    /// Sends the next request, or abandons one that has timed out.
    pub fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        if self.reader.poll(now, out)
            && let Some(key) = self.queue.front().filter(|_| now >= self.due)
        {
            self.reader.send(now, &self.nodes[self.answers.len()], json!({ "key": key }), out);
        }
    }

    /// Handles the end of a request.
    pub fn ended(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        msg_id: u64,
        reply: Result<&AnyReply, &str>,
    ) {
        let answer = reply.map_err(str::to_owned).and_then(reader::answer);
        if let Some(versioned) = &mut self.versioned
            && versioned.reader.end(client, msg_id)
        {
            return versioned.answered(answer);
        }
        if !self.reader.end(client, msg_id) {
            return;
        }
        match answer {
            Ok(replica) => {
                self.answers.push(replica.map(|it| it.value));
                self.compare(now);
            }
            Err(why) => {
                let is_refused = matches!(
                    reply,
                    Ok(AnyReply::Known(Reply::Error { code: TEMPORARILY_UNAVAILABLE, .. }))
                );
                self.failed(now, &why, is_refused);
            }
        }
    }

    /// Retries a failed request until the deadline, and then gives up its key.
    fn failed(&mut self, now: Nanos, why: &str, is_unavailable: bool) {
        self.unavailable_since = self.unavailable_since.or(is_unavailable.then_some(now));
        let is_first = self.unserved.iter().all(|it| it.unavailable_at.is_none());
        let outage_end = self
            .unavailable_since
            .filter(|_| is_first && self.has_quorum)
            .map(|since| since.saturating_add(nanos(CONVERGENCE_TIMEOUT)).max(self.recovery_end));
        let node = &self.nodes[self.answers.len()];
        let is_awaited = self
            .wait_limit
            .as_ref()
            .is_some_and(|it| it.awaited.contains(node) && (now - self.began) / 2 < it.longest);
        if is_awaited {
            // If it returns, it needs time to catch up.
            self.progressed_at = Some(now);
        }
        if is_awaited || now < self.until.max(outage_end.unwrap_or(0)) {
            let pause = if now < self.until { RETRY_PAUSE } else { OUTAGE_PAUSE };
            self.due = now.saturating_add(nanos(pause));
            return;
        }

        let at = std::mem::take(&mut self.answers).len();
        let node = &self.nodes[at];
        self.previous.clear();
        self.unserved.push(Unserved {
            node: node.clone(),
            key: self.queue.front().cloned().unwrap_or_default(),
            problem: format!("{node} did not answer `{LOCAL_READ}`: {why}"),
            unavailable_at: is_unavailable.then_some(now),
        });

        // The failure of one node or replica may be known, and must not hide a difference elsewhere.
        if !is_unavailable {
            self.nodes.remove(at);
            (self.until, self.progressed_at) = (now.saturating_add(self.convergence_time()), None);
        } else {
            self.queue.pop_front();
        }
        if self.nodes.is_empty() || self.unserved.len() >= UNSERVED_MAX {
            self.queue.clear();
        }
    }

    fn compare(&mut self, now: Nanos) {
        if self.answers.len() < self.nodes.len() {
            return;
        }

        // A replica that returns within the recovery limit needs time to catch up.
        if self.unavailable_since.take().is_some_and(|since| since < self.recovery_end) {
            self.until = now.saturating_add(self.convergence_time());
        }

        let answers = self.nodes.iter().zip(std::mem::take(&mut self.answers));
        let values = answers.filter_map(|(node, value)| Some((node.clone(), value?))).collect();
        let agree = agree(&values);
        let is_catching_up = self.is_catching_up(now, &values);
        let longest = self.wait_limit.as_ref().map_or(0, |it| it.longest);
        if !agree && (now < self.until || is_catching_up && now - self.began < longest) {
            (self.due, self.previous) = (now.saturating_add(nanos(RETRY_PAUSE)), values);
            return;
        }
        if !agree && is_catching_up {
            self.unconverged = self
                .queue
                .pop_front()
                .map(|key| format!("the copies of {key} still differ, and still change"));
            return;
        }
        let Some(key) = self.queue.pop_front() else { return };
        self.compared += usize::from(values.len() >= self.nodes.len().min(2));
        if !agree {
            self.differing.push(json!({ "key": key, "values": values }));
        }
    }

    /// Whether some nodes, but not all, have lately changed their value of a differing key.
    fn is_catching_up(&mut self, now: Nanos, values: &BTreeMap<NodeId, Json>) -> bool {
        let previous = std::mem::take(&mut self.previous);
        let changed = previous.iter().filter(|(node, it)| values.get(*node) != Some(*it)).count();
        if self.wait_limit.is_some() && (1..previous.len()).contains(&changed) {
            self.progressed_at = Some(now);
        }
        self.progressed_at.is_some_and(|at| now - at < nanos(CONVERGENCE_TIMEOUT))
    }

    /// The result of both comparisons, once the final one is over.
    pub fn result(&self) -> Option<Json> {
        self.queue.is_empty().then(|| {
            let earlier = self.versioned.iter().flat_map(|it| &it.differing);
            let unserved = self.unserved.first().map(|it| &it.problem);
            let reuse = self.versioned.as_ref().and_then(|it| it.reuse.as_ref());
            let mut result = json!({
                "compared": self.compared,
                "differing": Vec::from_iter(earlier.chain(&self.differing)),
                "problem": unserved.or(self.unconverged.as_ref()).or(reuse),
            });

            if let Some(Unserved { key, unavailable_at: Some(at), .. }) = self.unserved.first() {
                (result["unserved"], result["unavailable_at"]) = (key.clone(), json!(at));
            }
            if !self.unserved.is_empty() {
                result["all_unserved"] = json!(self.unserved);
            }
            if self.unserved.len() >= UNSERVED_MAX {
                result["omitted"] = json!(Omitted::Findings);
            } else if self.versioned.as_ref().is_some_and(|it| it.has_more) {
                result["omitted"] = json!(Omitted::Repeats);
            }
            if let Some(versioned) = &self.versioned {
                result["versioned"] = versioned.compared.into();
            }
            result
        })
    }
}

fn agree(values: &BTreeMap<NodeId, Json>) -> bool {
    values.values().all(|value| Some(value) == values.values().next())
}

#[cfg(test)]
mod tests {
    use protocol::any::AnyRequest;

    use super::*;

    const RECOVERY_END: Nanos = 100_000_000_000;

    /// Runs a comparison. `answer` gives a node's value for a key at a time, null for no replica, or
    /// `down` for a refusal.
    fn ask(keys: &[&str], answer: impl Fn(&str, &str, Nanos) -> Option<Json>) -> Json {
        let nodes = ["n1", "n2"].map(NodeId::new).to_vec();
        let plan = ClientPlan { count: 4, nodes, has_local_reads: true, ..ClientPlan::default() };
        let mut replicas = Replicas::new(&plan, Duration::ZERO).unwrap();
        keys.iter().for_each(|key| replicas.used(&json!(key)));
        replicas.recovery_end = RECOVERY_END;
        replicas.wait_limit = Some(WaitLimit { longest: RECOVERY_END, ..WaitLimit::default() });
        replicas.begin(0, vec![json!("a")]);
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
                        let fields = json!({ "value": value, "replica": !value.is_null() });
                        let (code, text) = (TEMPORARILY_UNAVAILABLE, String::new());
                        let reply = match value == "down" {
                            true => AnyReply::Known(Reply::Error { code, text, leader: None }),
                            false => AnyReply::new("local-read_ok", fields),
                        };
                        replicas.ended(now, 4, *msg_id, Ok(&reply));
                    }
                }
                [Action::Abandon { msg_id, .. }] => replicas.ended(now, 4, *msg_id, Err("timeout")),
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
    fn a_node_without_a_replica_is_left_out() {
        let result = ask(&[], |node, _, _| Some(json!((node == "n1").then_some(1))));
        assert_eq!(result, json!({ "compared": 0, "differing": [], "problem": null }));
    }

    #[test]
    fn only_a_node_that_says_so_has_no_replica() {
        for fields in [json!({ "value": null }), json!({ "value": null, "replica": true })] {
            let answer = reader::answer(&AnyReply::new("local-read_ok", fields));
            assert!(matches!(answer, Ok(Some(it)) if it.value.is_null()));
        }

        // The declaration covers one key.
        let value = |node: &str, key: &str| (node == "n1" || key == "b").then(|| node.to_owned());
        let result = ask(&["a", "b"], |node, key, _| Some(json!(value(node, key))));
        assert_eq!(result["differing"][0]["key"], "b");
    }

    #[test]
    fn a_node_that_does_not_answer_is_named() {
        let result = ask(&["a"], |node, _, _| (node == "n1").then_some(json!(1)));
        assert_eq!(result["problem"], "n2 did not answer `local-read`: timeout");
        assert!(result["unavailable_at"].is_null(), "the client program may hang");
    }

    #[test]
    fn the_other_nodes_are_still_read_after_one_has_failed() {
        let result = ask(&["b"], |node, _, _| (node == "n2").then_some(json!(1)));
        assert_eq!(result["compared"], 2, "{result}");
    }

    #[test]
    fn an_unavailable_replica_is_awaited_and_hides_no_other_key() {
        let returning = |node: &str, _: &str, now| match (node, now * 10 / RECOVERY_END) {
            ("n2", ..9) => Some(json!("down")),
            ("n2", 9) => Some(json!("lagging")),
            _ => Some(json!("current")),
        };
        assert_eq!(ask(&[], returning), json!({ "compared": 1, "differing": [], "problem": null }));

        let lost = ask(&["b"], |node, key, _| Some(json!(if key == "a" { "down" } else { node })));
        assert!(lost["unavailable_at"].as_u64() >= Some(RECOVERY_END), "{lost}");
        assert_eq!([&lost["unserved"], &lost["differing"][0]["key"]], ["a", "b"]);
    }

    #[test]
    fn a_replica_that_catches_up_is_awaited_and_never_accused() {
        let after = |seconds: u64| {
            ask(&[], |node, _, now| {
                Some(json!(if node == "n1" { seconds } else { seconds.min(now / 1_000_000_000) }))
            })
        };
        assert_eq!(after(80), json!({ "compared": 1, "differing": [], "problem": null }));
        assert!(after(800)["problem"].is_string() && after(800)["differing"] == json!([]));
    }
}
