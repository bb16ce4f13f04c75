//! `write-verify`: writes of new keys, which every node must return after the last heal.
//!
//! The workload assumes no consistency of reads, so it suits any replicated store. Some writes
//! overwrite one contended key, on whose final value the nodes must agree. A final read names its
//! node in its `value`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Value as Json, json};

use crate::client_streams::{ClientStreams, OpContext};
use crate::generator::{Generator, ModelRef, Start};
use crate::live_keys::KeyNames;
use crate::replica_reads::{Read, ReplicaReads, without_retry};
use crate::{Operation, Outcome, ReplyOutcome, register, reply};

/// The name of the workload and of its model.
pub(crate) const NAME: &str = "write-verify";

/// The reads before the final ones are not checked. They show that a backup still answers.
const READ_SHARE: f64 = 0.2;
const CONTENDED_SHARE: f64 = 0.15;
/// The number of the contended key. All other keys are numbered by their value, which is positive.
const CONTENDED: u64 = 0;
/// How often all nodes are asked for the contended key while they disagree.
const ROUNDS_MAX: u32 = 3;

pub(crate) struct WriteVerify {
    streams: ClientStreams,
    names: KeyNames,
    /// The last acknowledged value by key number, or `None` if the key was written several times.
    acknowledged: BTreeMap<u64, Option<Json>>,
    written: BTreeSet<u64>,
    finals: ReplicaReads,
    /// Whether the final phase has begun.
    is_last: bool,
    /// The value of the contended key at each node.
    contended: BTreeMap<String, Json>,
    rounds: u32,
    /// The keys that all nodes were asked for again.
    reread: BTreeSet<u64>,
    /// Whether the last completed read lacks a write, or contradicts another node.
    is_unconfirmed: bool,
}

impl WriteVerify {
    pub fn begin(start: &Start<'_>) -> Box<dyn Generator> {
        Box::new(WriteVerify {
            streams: ClientStreams::new(start.settings),
            names: start.names,
            acknowledged: BTreeMap::new(),
            written: BTreeSet::new(),
            finals: ReplicaReads::new(start.nodes, start.nodes),
            is_last: false,
            contended: BTreeMap::new(),
            rounds: 0,
            reread: BTreeSet::new(),
            is_unconfirmed: false,
        })
    }

    fn read(&self, key: u64, node: Option<&String>) -> Operation {
        Operation { f: "read", key: Some(self.names.name(key)), value: json!(node) }
    }

    fn do_nodes_disagree(&self) -> bool {
        self.contended.values().any(|it| Some(it) != self.contended.values().next() || it.is_null())
    }

    fn record_final_read(&mut self, key: u64, operation: &Operation, outcome: &Outcome) {
        let node = operation.value.as_str().filter(|it| self.is_last && self.finals.asks(it));
        let Some(node) = node else { return };
        self.finals.completed(node, outcome);
        let Outcome::Ok(value) = outcome else {
            if self.finals.asks(node) {
                self.finals.pending.push_back(Read { subject: key, node: node.to_owned() });
            } else {
                self.contended.remove(node);
            }
            return;
        };

        self.is_unconfirmed = match self.acknowledged.get(&key) {
            _ if key == CONTENDED => {
                self.contended.insert(node.to_owned(), value.clone());
                self.do_nodes_disagree()
            }
            Some(Some(expected)) => value != expected,
            _ => value.is_null(),
        };

        // A node that had the key may have lost it since, which is a loss and no divergence.
        let is_missing = self.is_unconfirmed && self.finals.is_expired && key != CONTENDED;
        if is_missing && self.reread.insert(key) {
            self.finals.read_everywhere(&[key]);
        }
    }
}

impl Generator for WriteVerify {
    fn reseed(&mut self, seed: u64) {
        self.streams.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        ModelRef::model(NAME)
    }

    fn next(&mut self, client: usize) -> Operation {
        let OpContext { fresh, mut draw, .. } = self.streams.take(client);
        if draw.chance(READ_SHARE) {
            return self.quiet(client);
        }
        let key = if draw.chance(CONTENDED_SHARE) { CONTENDED } else { fresh };
        Operation { f: "write", key: Some(self.names.name(key)), value: json!(fresh) }
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        register::request(operation).into()
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        let outcome = reply::of_known(operation, reply, register::interpret);
        if self.node(operation).is_some() { without_retry(outcome) } else { outcome }
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        let interpreted = self.interpret(client, operation, reply);
        if let ReplyOutcome::Done(Outcome::Ok(value)) = &interpreted
            && operation.f == "write"
        {
            let key = self.names.number(operation.key.as_ref()?)?;
            self.acknowledged.entry(key).or_insert(Some(value.clone()));
        }
        Some(interpreted)
    }

    fn completed(&mut self, _: usize, operation: &Operation, outcome: &Outcome) {
        self.is_unconfirmed = false;
        let Some(key) = operation.key.as_ref().and_then(|it| self.names.number(it)) else { return };
        if operation.f == "read" {
            return self.record_final_read(key, operation, outcome);
        }
        // A script may write any key several times.
        let only_value = self.written.insert(key).then(|| operation.value.clone());
        if matches!(outcome, Outcome::Ok(_)) || self.acknowledged.contains_key(&key) {
            self.acknowledged.insert(key, only_value);
        }
    }

    fn node<'a>(&self, operation: &'a Operation) -> Option<&'a str> {
        operation.value.as_str().filter(|_| operation.f == "read")
    }

    fn reuses_keys(&self) -> bool {
        false
    }

    fn reads_replicas(&self) -> bool {
        true
    }

    fn expire(&mut self) {
        self.finals.is_expired = true;
    }

    fn probe(&self) -> AnyRequest {
        self.request(0, &self.read(CONTENDED, None))
    }

    fn quiet(&mut self, _: usize) -> Operation {
        self.read(self.acknowledged.keys().next_back().copied().unwrap_or(CONTENDED), None)
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        if !std::mem::replace(&mut self.is_last, true) {
            let keys = self.acknowledged.keys().copied().filter(|it| *it != CONTENDED);
            self.finals.read_everywhere(&Vec::from_iter(keys));
        }

        // One client reads the contended key, so that the rounds do not overlap.
        let needs_round = match self.rounds {
            0 => self.acknowledged.contains_key(&CONTENDED),
            rounds => rounds < ROUNDS_MAX && self.do_nodes_disagree(),
        };
        if client == 0 && needs_round && self.finals.pending.is_empty() {
            self.rounds += 1;
            self.finals.read_everywhere(&[CONTENDED]);
        }

        let at =
            self.finals.pending.iter().position(|it| client == 0 || it.subject != CONTENDED)?;
        let Read { subject, node } = self.finals.pending.remove(at)?;
        Some(self.read(subject, Some(&node)))
    }

    fn is_unconfirmed(&self, _: &Outcome) -> bool {
        self.is_unconfirmed
    }

    fn finishes_scripts(&self) -> bool {
        true
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        Some(Operation { f: "read", key: operation.key.clone(), value: Json::Null })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::{Common, named};
    use crate::{Keys, Settings};

    #[test]
    fn a_node_that_had_a_key_is_read_again_if_another_lacks_it_in_the_end() {
        let settings =
            &Settings { seed: 1, clients: 1, keys: 1, ops_per_key: 9, unknowns_per_key: 9 };
        let nodes = &["n1".into(), "n2".into()];
        let common = Common { settings, keys: Keys::Text, nodes, has_stale_reads: true };
        let mut generator = common.begin(&[named(NAME)], 0).unwrap();
        let write = Operation { f: "write", key: Some("w7".into()), value: 7.into() };
        generator.completed(0, &write, &Outcome::Ok(7.into()));

        generator.expire();
        let mut reads_at_n1 = 0;
        while let Some(read) = generator.last(0) {
            reads_at_n1 += u32::from(read.value == "n1");
            generator.completed(0, &read, &Outcome::Ok(json!((read.value == "n1").then_some(7))));
        }
        assert_eq!(reads_at_n1, 2);
    }
}
