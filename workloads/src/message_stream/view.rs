//! The clients' knowledge of one stream, and the final operations that follow from it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use serde_json::{Value as Json, json};

use crate::{Operation, Outcome};

/// An operation's name and value.
pub(super) type Request = (&'static str, Json);

/// Only this many indeterminate publishes are kept for a retry.
const RETRIES_MAX: usize = 8;

/// The lifecycle of a stream or a consumer. Creation and deletion are repeated until they succeed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    #[default]
    Creating,
    Live,
    Deleting,
}

#[derive(Default)]
pub(super) struct ConsumerView {
    pub stage: Stage,
    /// The value of its first `subscribe`.
    pub config: Json,
    /// The messages that were fetched and are not yet acknowledged.
    pub held: BTreeSet<u64>,
    is_drained: bool,
}

#[derive(Default)]
pub(super) struct StreamView {
    pub stage: Stage,
    /// The value of its `create`.
    pub config: Json,
    /// The highest acknowledged sequence number, overall and by subject.
    pub last: u64,
    pub last_of: BTreeMap<String, u64>,
    /// Deduplicated publishes that have not succeeded. `deduplicated` is the latest successful one.
    pub retries: Vec<Json>,
    pub deduplicated: Option<Json>,
    pub consumers: BTreeMap<String, ConsumerView>,
    /// The number of publishes and subscribes so far. The stream is dropped when this reaches a
    /// limit.
    pub age: u64,
    /// The nodes that must still be scanned before the stream is dropped, with one entry per
    /// attempt. `None` until the stream is due to be dropped.
    pub parting_scans: Option<Vec<NodeId>>,
    is_fenced: bool,
    final_scans: usize,
}

impl StreamView {
    pub fn new(config: Json) -> StreamView {
        StreamView { config, ..StreamView::default() }
    }

    pub(crate) fn live_consumers(&self) -> impl Iterator<Item = (&String, &ConsumerView)> {
        self.consumers.iter().filter(|(_, it)| it.stage == Stage::Live)
    }

    pub fn learn(&mut self, Operation { f, value: request, .. }: &Operation, outcome: &Outcome) {
        let reply = if let Outcome::Ok(reply) = outcome { Some(reply) } else { None };
        self.age += u64::from(matches!(*f, "publish" | "subscribe"));

        match (*f, reply) {
            ("create", Some(_)) => self.stage = self.stage.max(Stage::Live),
            ("drop", _) => self.stage = Stage::Deleting,
            ("publish" | "fence", Some(reply)) => {
                let sequence = reply["sequence"].as_u64().unwrap_or(0);
                let subject = request["subject"].as_str().unwrap_or_default().to_owned();
                for last in [&mut self.last, self.last_of.entry(subject).or_default()] {
                    *last = sequence.max(*last);
                }
                if request["deduplicate"] == true {
                    self.retries.retain(|it| it != request);
                    self.deduplicated = Some(request.clone());
                } else if *f == "fence" {
                    self.is_fenced = true;
                    // The drain acknowledges only what is delivered from now on. An ack of an older
                    // delivery would hide that the consumer no longer redelivers it.
                    for consumer in self.consumers.values_mut() {
                        (consumer.held, consumer.is_drained) = Default::default();
                    }
                }
            }

            ("publish", None) if request["deduplicate"] == true => {
                if self.retries.len() < RETRIES_MAX && !self.retries.contains(request) {
                    self.retries.push(request.clone());
                }
            }

            ("scan", Some(reply)) if self.is_fenced => {
                self.final_scans += usize::from(reply["behind"].is_null());
            }
            ("scan", _) => {
                let Some(due) = &mut self.parting_scans else { return };
                let attempts = due.extract_if(.., |it| request["node"] == it.as_str());
                attempts.take(if reply.is_some() { usize::MAX } else { 1 }).for_each(drop);
            }
            _ => self.learn_of_consumer(f, request, reply),
        }
    }

    fn learn_of_consumer(&mut self, f: &str, request: &Json, reply: Option<&Json>) {
        let Some(name) = request["consumer"].as_str() else { return };
        // A deleted consumer keeps its entry, so that a late reply cannot revive it.
        let it = self.consumers.entry(name.to_owned()).or_default();
        match (f, reply) {
            ("subscribe", Some(_)) => it.stage = it.stage.max(Stage::Live),
            ("unsubscribe", Some(_)) => (it.stage, it.config) = (Stage::Deleting, Json::Null),
            ("unsubscribe", None) => it.stage = Stage::Deleting,
            ("fetch", Some(reply)) => {
                let messages = reply["messages"].as_array().map_or(&[][..], Vec::as_slice);
                it.held.extend(messages.iter().filter_map(|it| it["sequence"].as_u64()));
                it.is_drained = messages.is_empty() && reply["pending"] == 0;
            }
            // Forget the messages whatever the outcome: if the request failed, they are
            // redelivered.
            ("ack" | "nak", _) => {
                let sequences = request["sequences"].as_array().into_iter().flatten();
                for sequence in sequences.filter_map(Json::as_u64) {
                    it.held.remove(&sequence);
                }
            }
            _ => {}
        }
    }

    /// Completes the retries, appends a last message, scans each replica up to it, and drains each
    /// consumer. `fresh` is an unused value.
    pub(crate) fn final_request(&self, nodes: &[NodeId], fresh: i64) -> Option<Request> {
        if !self.is_fenced {
            let marker = json!({ "subject": "end", "value": fresh });
            return Some(("fence", self.retries.first().cloned().unwrap_or(marker)));
        }
        let replicas = nodes.iter().map(|node| json!({ "node": node, "until": self.last }));
        let mirror = json!({ "via": "mirror", "until": self.last });
        let mut scans = replicas.chain((self.config["mirror"] == true).then_some(mirror));
        if let Some(scan) = scans.nth(self.final_scans) {
            return Some(("scan", scan));
        }
        let (name, consumer) = self.live_consumers().find(|(_, it)| !it.is_drained)?;
        Some(match consumer.held.is_empty() {
            true => ("fetch", json!({ "consumer": name, "limit": 100, "drain": true })),
            false => ("ack", json!({ "consumer": name, "sequences": consumer.held })),
        })
    }
}
