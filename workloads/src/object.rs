//! A helper for workloads that keep one independent object per key.
//!
//! [`ObjectGenerator`] implements [`Generator`] once for all of them: key choice and retirement,
//! error replies, health checks, and the distribution of final reads. A workload supplies only its
//! operations and their encoding, as an [`Object`].

use std::borrow::Cow;

use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Reply;
use protocol::{NodeId, error_code};
use serde_json::{Map, Value as Json};

use crate::client_streams::{ClientStreams, OpContext};
use crate::generator::{Generator, ModelRef, Start};
use crate::live_keys::{KeyNames, LiveKeys};
use crate::{Keys, Operation, Outcome, ReplyOutcome, reply};

/// An operation without its key: `f` and the argument.
pub(crate) type Op = (&'static str, Json);

/// A type of object under test. An instance is the clients' state for one live key.
pub(crate) trait Object: Default + Send + 'static {
    /// The model that checks the history.
    const MODEL: &'static str;

    /// A client's next operation on the object.
    fn next(&mut self, context: &mut OpContext) -> Op;

    /// Whether the client holds the object. If so, its next operation uses this key.
    fn is_held_by(&self, _client: usize) -> bool {
        false
    }

    /// The type and fields of an operation's request, without the key.
    fn request(f: &str, value: &Json) -> (&'static str, Json);

    /// Adds the key to the request.
    fn set_key(_f: &str, fields: &mut Json, key: &Json) {
        fields["key"] = key.clone();
    }

    /// Extracts the completion's value from a reply; `None` if the body is malformed.
    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json>;

    /// The part of a reply that concerns `key`, for replies that cover several keys.
    fn reply_for_key<'a>(body: &'a Map<String, Json>, _key: &Json) -> Cow<'a, Map<String, Json>> {
        Cow::Borrowed(body)
    }

    /// The completion's value for `key-does-not-exist`; `None` treats that reply as an error.
    fn absent_value(_f: &str) -> Option<Json> {
        None
    }

    /// Records an outcome. Returns `true` to retire the key.
    fn completed(&mut self, _client: usize, _f: &str, _value: &Json, _outcome: &Outcome) -> bool {
        false
    }

    /// Records the late outcome of an indeterminate operation. An eventually consistent object
    /// needs it, because its final reads continue until they show every acknowledged write.
    fn completed_late(&mut self, _client: usize, _f: &str, _value: &Json, _outcome: &Outcome) {}

    /// Whether every client makes final reads of every key. Otherwise each key has one reader.
    const ALL_CLIENTS_READ: bool = false;

    /// Whether there is a single object without a key, of which each node holds a replica.
    const IS_REPLICATED: bool = false;

    /// Whether each client uses one node only.
    const IS_STICKY: bool = Self::IS_REPLICATED;

    /// Whether reads may be stale. If so, each client makes its final reads at a fixed node, so
    /// that every node is read.
    const HAS_STALE_READS: bool = false;

    /// Whether keys are text regardless of the system's key type.
    const HAS_TEXT_KEYS: bool = false;

    /// Whether keys retire.
    const RETIRES: bool = true;

    /// A client's next final operation on the object; `None` when it has finished.
    fn final_op(&mut self, context: &mut OpContext) -> Option<Op>;

    /// An operation that observes the object, if there is one.
    fn read_op() -> Option<Op>;

    /// The health check, which is sent with a spare key.
    fn probe(_nodes: &[NodeId]) -> Op {
        Self::read_op().expect("an object without a read defines its own probe")
    }
}

/// A list field. Some languages' libraries encode an empty list as null.
pub(crate) fn list(body: &Map<String, Json>, field: &str) -> Option<Json> {
    match body.get(field)? {
        Json::Null => Some(Json::Array(Vec::new())),
        list => list.is_array().then(|| list.clone()),
    }
}

/// The generator of an [`Object`] workload.
pub(crate) struct ObjectGenerator<O: Object> {
    streams: ClientStreams,
    clients: usize,
    keys: LiveKeys<O>,
    names: KeyNames,
    nodes: Vec<NodeId>,
    /// By client: the keys with outstanding final reads. `None` before the final phase.
    last: Option<Vec<Vec<u64>>>,
}

impl<O: Object> ObjectGenerator<O> {
    fn key_number(&self, operation: &Operation) -> Option<u64> {
        match &operation.key {
            Some(name) => self.keys.number(name),
            None => Some(self.keys.live()[0]),
        }
    }

    pub fn begin(start: &Start<'_>) -> Box<dyn Generator> {
        let mut settings = start.settings.clone();
        if O::IS_REPLICATED {
            settings.keys = 1;
        }
        let mut names = start.names;
        if O::HAS_TEXT_KEYS {
            names.keys = Keys::Text;
        }
        if O::IS_REPLICATED || !O::RETIRES {
            (settings.ops_per_key, settings.unknowns_per_key) = (u64::MAX, u64::MAX);
        }
        Box::new(ObjectGenerator::<O> {
            streams: ClientStreams::new(&settings),
            clients: settings.clients,
            keys: LiveKeys::new(&settings, names),
            names,
            nodes: start.nodes.to_vec(),
            last: None,
        })
    }

    /// The key as it appears in histories and requests.
    fn name(&self, key: u64) -> Option<Json> {
        (!O::IS_REPLICATED).then(|| self.keys.name(key))
    }

    /// A key whose object the client holds.
    fn held_by(&mut self, client: usize) -> Option<u64> {
        let live = self.keys.live().to_vec();
        live.into_iter()
            .find(|&key| self.keys.get(key).is_some_and(|object| object.is_held_by(client)))
    }

    fn keys_by_client(&mut self) -> Vec<Vec<u64>> {
        match O::ALL_CLIENTS_READ || O::IS_REPLICATED {
            true => vec![self.keys.revive(1).concat(); self.clients],
            false => self.keys.revive(self.clients),
        }
    }
}

impl<O: Object> Generator for ObjectGenerator<O> {
    fn reseed(&mut self, seed: u64) {
        self.streams.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        ModelRef::model(O::MODEL)
    }

    fn next(&mut self, client: usize) -> Operation {
        let mut context = self.streams.take(client);
        let any = self.keys.draw(&mut context.draw);
        let key = self.held_by(client).unwrap_or(any);
        let (f, value) = self.keys.get(key).expect("the key is live").next(&mut context);
        self.keys.used(key);
        Operation { f, key: self.name(key), value }
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        let (kind, mut fields) = O::request(operation.f, &operation.value);
        if let Some(key) = &operation.key {
            O::set_key(operation.f, &mut fields, key);
        }
        AnyRequest::new(kind, fields)
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        let (kind, _) = O::request(operation.f, &operation.value);
        if let AnyReply::Known(Reply::Error { code: error_code::KEY_DOES_NOT_EXIST, .. }) = reply
            && let Some(value) = O::absent_value(operation.f)
        {
            return ReplyOutcome::Done(Outcome::Ok(value));
        }
        let value = |body: &Map<String, Json>| match &operation.key {
            Some(key) => {
                O::parse_reply(operation.f, &operation.value, &O::reply_for_key(body, key))
            }
            None => O::parse_reply(operation.f, &operation.value, body),
        };
        reply::of_reply(reply, &format!("{kind}_ok"), value)
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        let result = self.interpret(client, operation, reply);
        if let ReplyOutcome::Done(outcome) = &result
            && let Some(object) = self.key_number(operation).and_then(|key| self.keys.get(key))
        {
            object.completed_late(client, operation.f, &operation.value, outcome);
        }
        Some(result)
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        let Some(key) = self.key_number(operation) else { return };
        let Some(object) = self.keys.get(key) else { return };
        if object.completed(client, operation.f, &operation.value, outcome) {
            self.keys.retire(key);
        } else if matches!(outcome, Outcome::Info(_)) {
            self.keys.unknown(key);
        }
    }

    fn stays(&self, is_last: bool) -> bool {
        O::IS_STICKY || is_last && O::HAS_STALE_READS
    }

    fn probe(&self) -> AnyRequest {
        let (f, value) = O::probe(&self.nodes);
        let key = (!O::IS_REPLICATED).then(|| self.names.spare());
        self.request(0, &Operation { f, key, value })
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        if self.last.is_none() {
            self.last = Some(self.keys_by_client());
        }
        loop {
            let key = *self.last.as_ref()?.get(client)?.last()?;
            let mut context = self.streams.take(client);
            // A key that has retired in the meantime needs no final read.
            let op = self.keys.get(key).and_then(|object| object.final_op(&mut context));
            if let Some((f, value)) = op {
                return Some(Operation { f, key: self.name(key), value });
            }
            self.last.as_mut()?[client].pop();
        }
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        let (f, value) = O::read_op()?;
        Some(Operation { f, key: operation.key.clone(), value })
    }
}

/// A single final operation, retried until it succeeds.
#[derive(Default)]
pub(crate) struct FinalOp {
    is_due: bool,
    is_done: bool,
}

impl FinalOp {
    /// Enters the final phase. Returns `op` unless it has succeeded.
    pub fn take(&mut self, op: Op) -> Option<Op> {
        self.is_due = true;
        (!self.is_done).then_some(op)
    }

    /// Records the outcome of an operation on the object.
    pub fn completed(&mut self, outcome: &Outcome) {
        self.is_done |= self.is_due && matches!(outcome, Outcome::Ok(_));
    }
}
