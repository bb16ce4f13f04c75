//! Workloads on objects of one kind, one a key: what they have in common.

use std::borrow::Cow;

use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Reply;
use protocol::{NodeId, error_code};
use serde_json::{Map, Value as Json};

use crate::behaviour::{Behaviour, JudgedBy, Start};
use crate::live_keys::{LiveKeys, Names};
use crate::turns::{Turn, Turns};
use crate::{Keys, Meaning, Operation, Outcome, meaning};

/// An operation on an object: its name and its argument.
pub(crate) type Act = (&'static str, Json);

/// An object under test, and what clients know of it while its key is in use.
pub(crate) trait Object: Default + Send + 'static {
    /// What judges it.
    const MODEL: &'static str;

    /// What a client does to it next.
    fn next(&mut self, turn: &mut Turn) -> Act;

    /// Whether the client holds something of it that it is to give back first.
    fn is_held_by(&self, _client: usize) -> bool {
        false
    }

    /// The request for an operation: its type, and its fields but the key.
    fn request(f: &str, value: &Json) -> (&'static str, Json);

    /// Puts the key into the request.
    fn address(_f: &str, fields: &mut Json, key: &Json) {
        fields["key"] = key.clone();
    }

    /// The completion's value, from the body of the answer; `None` if something is missing there.
    fn answered(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json>;

    /// What an answer says of this key, where answers name keys.
    fn about<'a>(body: &'a Map<String, Json>, _key: &Json) -> Cow<'a, Map<String, Json>> {
        Cow::Borrowed(body)
    }

    /// The completion's value where the key was never written; `None`: that is no answer.
    fn nothing(_f: &str) -> Option<Json> {
        None
    }

    /// An operation of a client ended so. Gives whether the object is of no more use.
    fn ended(&mut self, _client: usize, _f: &str, _value: &Json, _outcome: &Outcome) -> bool {
        false
    }

    /// Whether in the end every client looks at every object, and not one client at each.
    const IS_SEEN_BY_ALL: bool = false;

    /// Whether there is only one, which needs no key, and of which each node has a copy of its own.
    const IS_COPIED: bool = false;

    /// Whether every client stays with its node.
    const STAYS: bool = Self::IS_COPIED;

    /// Whether nodes may show old states, so that in the end each of them is looked at.
    const HAS_OLD_COPIES: bool = false;

    /// Whether keys are text, whatever the system is used to.
    const HAS_TEXT_KEYS: bool = false;

    /// Whether a key is ever replaced by another.
    const RETIRES: bool = true;

    /// What a client does to it in the end; asked again and again until there is nothing more.
    fn last(&mut self, turn: &mut Turn) -> Option<Act>;

    /// An operation that shows what others did.
    fn look() -> Option<Act>;

    /// An operation that shows, on a key of its own, whether a node serves.
    fn probe(_nodes: &[NodeId]) -> Act {
        Self::look().expect("there is one, or a probe of its own")
    }
}

/// A field that is a list. Libraries of some languages write an empty one as null.
pub(crate) fn list(body: &Map<String, Json>, field: &str) -> Option<Json> {
    match body.get(field)? {
        Json::Null => Some(Json::Array(Vec::new())),
        list => list.is_array().then(|| list.clone()),
    }
}

/// Clients that work on such objects.
pub(crate) struct Objects<O: Object> {
    turns: Turns,
    clients: usize,
    keys: LiveKeys<O>,
    names: Names,
    nodes: Vec<NodeId>,
    /// The keys that each client still looks at in the end.
    last: Option<Vec<Vec<u64>>>,
}

impl<O: Object> Objects<O> {
    pub fn begin(start: &Start<'_>) -> Box<dyn Behaviour> {
        let mut settings = start.settings.clone();
        if O::IS_COPIED {
            settings.keys = 1;
        }
        let mut names = start.names;
        if O::HAS_TEXT_KEYS {
            names.keys = Keys::Text;
        }
        if O::IS_COPIED || !O::RETIRES {
            (settings.ops_per_key, settings.unknowns_per_key) = (u64::MAX, u64::MAX);
        }
        Box::new(Objects::<O> {
            turns: Turns::new(&settings),
            clients: settings.clients,
            keys: LiveKeys::new(&settings, names),
            names,
            nodes: start.nodes.to_vec(),
            last: None,
        })
    }

    /// What the key is called in the history and in messages.
    fn name(&self, key: u64) -> Option<Json> {
        (!O::IS_COPIED).then(|| self.keys.name(key))
    }

    /// A key on which the client has something to give back.
    fn held_by(&mut self, client: usize) -> Option<u64> {
        let live = self.keys.live().to_vec();
        live.into_iter()
            .find(|&key| self.keys.get(key).is_some_and(|object| object.is_held_by(client)))
    }

    fn keys_by_client(&self) -> Vec<Vec<u64>> {
        let keys = self.keys.live().to_vec();
        match O::IS_SEEN_BY_ALL || O::IS_COPIED {
            true => vec![keys; self.clients],
            false => crate::behaviour::shares(keys, self.clients),
        }
    }
}

impl<O: Object> Behaviour for Objects<O> {
    fn reseed(&mut self, seed: u64) {
        self.turns.reseed(seed);
    }

    fn judged_by(&self) -> JudgedBy {
        JudgedBy::model(O::MODEL)
    }

    fn next(&mut self, client: usize) -> Operation {
        let mut turn = self.turns.take(client);
        let any = self.keys.draw(&mut turn.draw);
        let key = self.held_by(client).unwrap_or(any);
        let (f, value) = self.keys.get(key).expect("it is in use").next(&mut turn);
        self.keys.used(key);
        Operation { f, key: self.name(key), value }
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        let (kind, mut fields) = O::request(operation.f, &operation.value);
        if let Some(key) = &operation.key {
            O::address(operation.f, &mut fields, key);
        }
        AnyRequest::new(kind, fields)
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> Meaning {
        let (kind, _) = O::request(operation.f, &operation.value);
        if let AnyReply::Known(Reply::Error { code: error_code::KEY_DOES_NOT_EXIST, .. }) = reply
            && let Some(nothing) = O::nothing(operation.f)
        {
            return Meaning::Done(Outcome::Ok(nothing));
        }
        let value = |body: &Map<String, Json>| match &operation.key {
            Some(key) => O::answered(operation.f, &operation.value, &O::about(body, key)),
            None => O::answered(operation.f, &operation.value, body),
        };
        meaning::of_reply(reply, &format!("{kind}_ok"), value)
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        let key = match &operation.key {
            Some(name) => self.keys.number(name),
            None => Some(self.keys.live()[0]),
        };
        let Some(key) = key else { return };
        let Some(object) = self.keys.get(key) else { return };
        if object.ended(client, operation.f, &operation.value, outcome) {
            self.keys.retire(key);
        } else if matches!(outcome, Outcome::Info(_)) {
            self.keys.unknown(key);
        }
    }

    fn stays(&self, is_last: bool) -> bool {
        O::STAYS || is_last && O::HAS_OLD_COPIES
    }

    fn probe(&self) -> AnyRequest {
        let (f, value) = O::probe(&self.nodes);
        let key = (!O::IS_COPIED).then(|| self.names.spare());
        self.request(0, &Operation { f, key, value })
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        if self.last.is_none() {
            self.last = Some(self.keys_by_client());
        }
        loop {
            let key = *self.last.as_ref()?[client].last()?;
            let mut turn = self.turns.take(client);
            // One that has retired meanwhile was looked at often enough.
            let act = self.keys.get(key).and_then(|object| object.last(&mut turn));
            if let Some((f, value)) = act {
                return Some(Operation { f, key: self.name(key), value });
            }
            self.last.as_mut()?[client].pop();
        }
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        let (f, value) = O::look()?;
        Some(Operation { f, key: operation.key.clone(), value })
    }
}

/// One look at an object in the end.
#[derive(Default)]
pub(crate) struct LastLook {
    is_due: bool,
    is_done: bool,
}

impl LastLook {
    /// The look, until there was an answer to it.
    pub fn take(&mut self, act: Act) -> Option<Act> {
        self.is_due = true;
        (!self.is_done).then_some(act)
    }

    /// It was looked at, with this outcome.
    pub fn ended(&mut self, outcome: &Outcome) {
        self.is_done |= self.is_due && matches!(outcome, Outcome::Ok(_));
    }
}
