//! The generator of `list-append` and `rw-register`: transactions on several keys.
//!
//! No value is written twice to a key, so each read identifies its writer.

mod convergence;
mod round;

use std::collections::{HashMap, HashSet};

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Map, Value as Json, json};

use crate::client_streams::{ClientStreams, OpContext};
use crate::generator::{Generator, ModelRef, Start};
use crate::live_keys::{KeyNames, LiveKeys, round_robin};
use crate::replica_reads::{ReplicaReads, without_retry};
use crate::{Operation, Outcome, ReplyOutcome, reply};
use convergence::Convergence;

/// Maximum number of micro-operations in a transaction.
const STEPS_MAX: u64 = 4;
const WRITE_SHARE: f64 = 0.5;
/// Maximum number of keys in a final read.
const FINAL_KEYS_MAX: usize = 8;

pub(crate) struct Transactions {
    /// The name of the writing micro-operation: `append` or `w`.
    write: &'static str,
    model: &'static str,
    streams: ClientStreams,
    clients: usize,
    keys: LiveKeys<()>,
    names: KeyNames,
    /// By client: a stack of the keys with outstanding final reads.
    last: Option<Vec<Vec<u64>>>,
    /// Acknowledged values by key name, because a script may use any key.
    acknowledged: HashMap<Json, Vec<Json>>,
    /// What reads have returned, by key name. The final reads must confirm that.
    observed: HashMap<Json, HashSet<Json>>,
    /// The keys of both, in the order in which they were added.
    written_keys: Vec<Json>,
    /// The keys and values of indeterminate writes to registers.
    indeterminate: HashSet<(Json, Json)>,
    /// The final reads at each node, once they have begun.
    convergence: Option<Convergence>,
}

impl Transactions {
    pub fn begin(
        write: &'static str,
        model: &'static str,
        start: &Start<'_>,
    ) -> Box<dyn Generator> {
        let Start { settings, names, .. } = *start;
        Box::new(Transactions {
            write,
            model,
            streams: ClientStreams::new(settings),
            clients: settings.clients,
            keys: LiveKeys::new(settings, names),
            names,
            last: None,
            acknowledged: HashMap::new(),
            observed: HashMap::new(),
            written_keys: Vec::new(),
            indeterminate: HashSet::new(),
            convergence: None,
        })
    }

    fn read_all(&self, keys: &[u64]) -> Operation {
        reads(keys.iter().map(|&key| self.keys.name(key)))
    }
}

/// A transaction that reads these keys.
pub(crate) fn reads(keys: impl Iterator<Item = Json>) -> Operation {
    let steps: Vec<Json> = keys.map(|key| json!(["r", key, null])).collect();
    Operation { f: "txn", key: None, value: steps.into() }
}

pub(crate) fn request(steps: &Json) -> AnyRequest {
    AnyRequest::new("txn", json!({ "txn": steps }))
}

/// Interprets the reply to a transaction. It must repeat the micro-operations, with the results of
/// reads filled in.
pub(crate) fn interpret(invoked: &Json, reply: &AnyReply) -> ReplyOutcome {
    let steps = |body: &Map<String, Json>| {
        let done = body.get("txn")?.as_array()?;
        let invoked = invoked.as_array()?;
        let is_same = |(invoked, done): (&Json, &Json)| {
            let is_read = invoked[0] == "r";
            done.as_array().is_some_and(|step| step.len() == 3)
                && invoked[0] == done[0]
                && invoked[1] == done[1]
                && (is_read || invoked[2] == done[2])
        };
        let is_complete = invoked.len() == done.len() && invoked.iter().zip(done).all(is_same);
        is_complete.then(|| done.clone().into())
    };
    reply::of_reply(reply, "txn_ok", steps)
}

/// The micro-operations with this function name.
fn named<'a>(steps: &'a Json, name: &'a str) -> impl Iterator<Item = &'a Json> {
    steps.as_array().into_iter().flatten().filter(move |step| step[0] == name)
}

/// The distinct keys of a transaction.
fn touched(steps: &Json) -> Vec<Json> {
    let mut keys: Vec<Json> = Vec::new();
    for step in steps.as_array().into_iter().flatten() {
        if !keys.contains(&step[1]) {
            keys.push(step[1].clone());
        }
    }
    keys
}

impl Transactions {
    fn appends(&self) -> bool {
        self.write == "append"
    }

    fn is_written(&self, key: &Json) -> bool {
        self.acknowledged.contains_key(key) || self.observed.contains_key(key)
    }

    /// Records what the final reads must reflect of a committed transaction.
    fn acknowledged(&mut self, steps: &Json) {
        for step in named(steps, self.write) {
            self.written_keys.extend((!self.is_written(&step[1])).then(|| step[1].clone()));
            self.acknowledged.entry(step[1].clone()).or_default().push(step[2].clone());
        }

        for read in named(steps, "r") {
            let (key, is_new) = (&read[1], !self.is_written(&read[1]));
            let values = match &read[2] {
                Json::Null => &[],
                Json::Array(elements) => &elements[..],
                value => std::slice::from_ref(value),
            };
            if !values.is_empty() {
                self.written_keys.extend(is_new.then(|| key.clone()));
                self.observed.entry(key.clone()).or_default().extend(values.iter().cloned());
            }
        }
    }

    /// Whether a read lacks an append that took effect, or finds a written register in its initial
    /// state.
    fn lacks_a_write(&self, read: &Json) -> bool {
        let (key, result) = (&read[1], &read[2]);
        let acknowledged = self.acknowledged.get(key);
        if self.appends() {
            let shown: HashSet<&Json> = result.as_array().into_iter().flatten().collect();
            let observed = self.observed.get(key).into_iter().flatten();
            return acknowledged
                .into_iter()
                .flatten()
                .chain(observed)
                .any(|it| !shown.contains(it));
        }

        let Some(values) = acknowledged else { return self.is_written(key) && result.is_null() };
        !values.contains(result) && !self.indeterminate.contains(&(key.clone(), result.clone()))
    }

    fn has_all_writes(&self, outcome: &Outcome) -> bool {
        let Outcome::Ok(steps) = outcome else { return self.written_keys.is_empty() };
        !named(steps, "r").any(|it| self.lacks_a_write(it))
    }
}

impl Generator for Transactions {
    fn reseed(&mut self, seed: u64) {
        self.streams.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        ModelRef::model(self.model)
    }

    fn next(&mut self, client: usize) -> Operation {
        let OpContext { fresh, mut draw, .. } = self.streams.take(client);
        let count = draw.range(1..STEPS_MAX + 1);
        let mut keys = Vec::new();
        let mut steps = Vec::new();
        for at in 0..count {
            let key = self.keys.draw(&mut draw);
            keys.push(key);
            let name = self.keys.name(key);
            steps.push(match draw.chance(WRITE_SHARE) {
                true => json!([self.write, name, fresh * STEPS_MAX + at]),
                false => json!(["r", name, null]),
            });
        }
        keys.into_iter().for_each(|key| self.keys.used(key));
        Operation { f: "txn", key: None, value: steps.into() }
    }

    fn round(&mut self, client: usize) -> Vec<Operation> {
        let keys = [(); 2].map(|()| self.keys.unused());
        round::draw(self.write, &keys, &mut self.streams.take(client).draw)
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        request(&operation.value)
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        let outcome = interpret(&operation.value, reply);
        if self.convergence.is_some() { without_retry(outcome) } else { outcome }
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        let outcome = self.interpret(client, operation, reply);
        if let ReplyOutcome::Done(Outcome::Ok(steps)) = &outcome {
            self.acknowledged(steps);
        }
        Some(outcome)
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        if let Some(mut convergence) = self.convergence.take() {
            convergence.completed(client, outcome, self.has_all_writes(outcome));
            self.convergence = Some(convergence);
            return;
        }

        let numbers =
            touched(&operation.value).into_iter().filter_map(|key| self.keys.number(&key));
        let numbers: Vec<u64> = numbers.collect();
        if matches!(outcome, Outcome::Info(_)) {
            numbers.iter().for_each(|&key| self.keys.unknown(key));
            let writes = named(&operation.value, "w");
            self.indeterminate.extend(writes.map(|it| (it[1].clone(), it[2].clone())));
        }
        let Outcome::Ok(steps) = outcome else { return };
        self.acknowledged(steps);
        if let Some(last) = &mut self.last {
            while last[client].pop_if(|key| numbers.contains(key)).is_some() {}
        }
    }

    fn is_unconfirmed(&self, outcome: &Outcome) -> bool {
        self.convergence.is_none() && self.appends() && !self.has_all_writes(outcome)
    }

    fn read_each_node(&mut self, nodes: &[NodeId], awaited: &[NodeId]) {
        let reads = ReplicaReads::new(nodes, awaited);
        self.convergence = Some(Convergence::new(reads, &self.written_keys));
    }

    fn node_of_client(&self, client: usize) -> Option<&str> {
        self.convergence.as_ref()?.node(client)
    }

    fn expire(&mut self) {
        self.convergence.iter_mut().for_each(|it| it.reads.is_expired = true);
    }

    fn probe(&self) -> AnyRequest {
        request(&reads([self.names.spare()].into_iter()).value)
    }

    fn quiet(&mut self, _: usize) -> Operation {
        self.read_all(self.keys.live())
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        if let Some(convergence) = &mut self.convergence {
            return convergence.next(client);
        }
        let last =
            self.last.get_or_insert_with(|| round_robin(self.keys.all().collect(), self.clients));
        let keys = last[client].rchunks(FINAL_KEYS_MAX).next()?.to_vec();
        Some(self.read_all(&keys))
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        Some(reads(touched(&operation.value).into_iter()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::{Common, named};
    use crate::{Keys, Settings};

    #[test]
    fn a_final_read_must_show_an_unacknowledged_append_once_it_was_read() {
        let settings =
            &Settings { seed: 1, clients: 1, keys: 1, ops_per_key: 9, unknowns_per_key: 9 };
        let nodes = &["n1".into(), "n2".into()];
        let common = Common { settings, keys: Keys::Text, nodes, has_stale_reads: true };
        let mut generator = common.begin(&[named("list-append")], 0).unwrap();
        let shows = |list: Json| Outcome::Ok(json!([["r", "x", list]]));
        assert!(!generator.is_unconfirmed(&shows(json!([]))));

        generator.completed(0, &reads([json!("x")].into_iter()), &shows(json!([7])));
        assert!(generator.is_unconfirmed(&shows(json!([]))));
        assert!(!generator.is_unconfirmed(&shows(json!([7]))));
    }
}
