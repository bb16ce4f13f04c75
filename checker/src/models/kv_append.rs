//! `kv-append`: `get`, `put` and `append` of strings.
//!
//! All results of `get` are stored in a trie, and a state is a node of it. All strings outside the
//! trie share one state, since no `get` returned them or any extension of them. This abstraction is
//! exact, and keeps states small however long the strings are.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::resumable::Resumable;
use super::shape::{unknown_operation, wrong_answer, wrong_input};
use crate::history::{Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The string of one key.
#[derive(Clone, Debug)]
pub(crate) struct KvAppend {
    initial: Arc<str>,
    seen: Trie,
    /// Calls that change the string, by invocation.
    changes: Arc<[(u32, KvOp)]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum KvOp {
    /// The trie node of the result.
    Get(u32),
    Put(Arc<str>),
    Append(Arc<str>),
}

/// The trie's root.
const EMPTY: u32 = 0;
/// Any string that is not a prefix of an observed one.
const UNOBSERVED: u32 = u32::MAX;

/// A trie with one byte per edge.
#[derive(Clone, Debug)]
struct Trie {
    /// Each node's parent and edge label. The root's entry is unused.
    from: Vec<(u32, u8)>,
    to: FxHashMap<(u32, u8), u32>,
}

impl Trie {
    fn add(&mut self, text: &str) -> u32 {
        text.bytes().fold(EMPTY, |place, byte| {
            let next = self.from.len() as u32;
            let next = *self.to.entry((place, byte)).or_insert(next);
            if next as usize == self.from.len() {
                self.from.push((place, byte));
            }
            next
        })
    }

    fn follow(&self, mut place: u32, text: &str) -> u32 {
        for byte in text.bytes() {
            match self.to.get(&(place, byte)) {
                Some(&next) => place = next,
                None => return UNOBSERVED,
            }
        }
        place
    }

    /// Whether `prefix` is the node `place` or one of its ancestors.
    fn begins_with(&self, mut place: u32, prefix: u32) -> bool {
        // A node's number is greater than its parent's.
        while place > prefix {
            place = self.from[place as usize].0;
        }
        place == prefix
    }

    fn text(&self, mut place: u32) -> String {
        let mut bytes = Vec::new();
        while place != EMPTY {
            let (before, byte) = self.from[place as usize];
            bytes.push(byte);
            place = before;
        }
        bytes.reverse();
        String::from_utf8_lossy_owned(bytes)
    }
}

impl KvAppend {
    pub(crate) fn new(init: Option<&Value>) -> Result<KvAppend, ModelError> {
        let initial = match init {
            None | Some(Value::Null) => "".into(),
            Some(Value::Text(text)) => text.clone(),
            Some(other) => {
                return Err(ModelError::WrongInit {
                    model: "kv-append",
                    found: other.clone(),
                    expected: "it is the string that every key holds",
                });
            }
        };
        let seen = Trie { from: vec![(EMPTY, 0)], to: FxHashMap::default() };
        Ok(KvAppend { initial, seen, changes: Arc::new([]) })
    }

    /// The string that a `get` returned.
    pub(crate) fn text(&self, place: u32) -> String {
        self.seen.text(place)
    }
}

impl Model for KvAppend {
    type State = u32;
    type Op = KvOp;

    fn name(&self) -> &'static str {
        "kv-append"
    }

    fn initial(&self) -> u32 {
        self.seen.follow(EMPTY, &self.initial)
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<KvOp>, ModelError> {
        let given = || match &operation.input {
            Value::Text(text) => Ok(text.clone()),
            _ => Err(wrong_input(operation, "it takes a string")),
        };
        match (&*operation.f, &operation.outcome) {
            ("get" | "put" | "append", Outcome::Failed(_)) | ("get", Outcome::Unknown) => Ok(None),
            ("get", Outcome::Ok(value)) => match value {
                Value::Text(text) => Ok(Some(KvOp::Get(self.seen.add(text)))),
                // An absent key holds the empty string.
                Value::Null => Ok(Some(KvOp::Get(EMPTY))),
                other => Err(wrong_answer(operation, other, "a get answers a string")),
            },
            ("put", Outcome::Ok(_) | Outcome::Unknown) => Ok(Some(KvOp::Put(given()?))),
            ("append", Outcome::Ok(_) | Outcome::Unknown) => Ok(Some(KvOp::Append(given()?))),
            _ => Err(unknown_operation(operation, ModelKind::KvAppend)),
        }
    }

    fn step(&self, state: &u32, op: &KvOp) -> Option<u32> {
        match op {
            KvOp::Get(place) => (state == place).then_some(*state),
            KvOp::Put(text) => Some(self.seen.follow(EMPTY, text)),
            KvOp::Append(text) if *state == UNOBSERVED && !text.is_empty() => Some(UNOBSERVED),
            KvOp::Append(text) => Some(self.seen.follow(*state, text)),
        }
    }

    fn state_after(&self, op: &KvOp) -> Option<u32> {
        match op {
            KvOp::Get(place) => Some(*place),
            KvOp::Put(text) => Some(self.seen.follow(EMPTY, text)),
            KvOp::Append(_) => None,
        }
    }

    fn effect(&self, op: &KvOp) -> Effect {
        match op {
            KvOp::Get(_) => Effect::Observe,
            KvOp::Put(_) => Effect::Overwrite,
            KvOp::Append(text) if text.is_empty() => Effect::Observe,
            KvOp::Append(_) => Effect::Blind,
        }
    }

    /// Any append is a no-op in the unobserved state.
    fn is_idle(&self, op: &KvOp, state: &u32) -> bool {
        self.step(state, op) == Some(*state)
    }

    fn can_need(&self, other: &KvOp) -> bool {
        !matches!(other, KvOp::Put(_))
    }

    fn needs(&self, other: &KvOp, state: &u32, optional: &KvOp) -> bool {
        let after = self.step(state, optional).filter(|after| after != state);
        after.is_some_and(|after| match other {
            KvOp::Get(place) => self.seen.begins_with(*place, after),
            KvOp::Append(_) => self.step(&after, other) != Some(UNOBSERVED),
            KvOp::Put(_) => false,
        })
    }

    /// A `get` can still obtain its result only if a remaining put or append leads from this state
    /// to a prefix of that result.
    fn is_lost<'a>(
        &self,
        call: &Call<KvOp>,
        state: &u32,
        now: u32,
        mut left: impl Iterator<Item = &'a KvOp>,
    ) -> bool {
        let KvOp::Get(seen) = call.op else { return false };
        if *state == seen {
            return false;
        }
        let leads_there = |op: &KvOp| {
            let after = self.step(state, op).filter(|after| after != state);
            after.is_some_and(|after| self.seen.begins_with(seen, after))
        };
        let next = self.changes.partition_point(|(invoked, _)| *invoked <= now);
        let mut later = self.changes[next..].iter().take_while(|(at, _)| *at < call.until);
        !left.any(leads_there) && !later.any(|(_, op)| leads_there(op))
    }

    /// An indeterminate call expires after the last `get` that may contain its text. If the call
    /// were placed later, no `get` could come between it and the next `put`, so placing the call
    /// later is equivalent to omitting it.
    fn refine(&mut self, calls: &mut Vec<Call<KvOp>>) {
        let changes = calls.iter().filter(|call| self.effect(&call.op) != Effect::Observe);
        self.changes = changes.map(|call| (call.invoked, call.op.clone())).collect();
        if calls.iter().all(|call| call.required) {
            return;
        }
        let gets: Vec<(u32, String)> = calls
            .iter()
            .filter_map(|call| match call.op {
                KvOp::Get(place) => Some((call.until, self.seen.text(place))),
                _ => None,
            })
            .collect();
        calls.retain_mut(|call| {
            if !call.required {
                let shows = |seen: &String| match &call.op {
                    KvOp::Put(text) => seen.starts_with(&**text),
                    KvOp::Append(text) => seen.contains(&**text),
                    KvOp::Get(_) => false,
                };
                let until = gets.iter().filter(|(_, seen)| shows(seen)).map(|(until, _)| *until);
                call.until = until.max().unwrap_or(0);
            }
            call.until > call.invoked
        });
    }

    fn describe(&self, state: &u32) -> String {
        if *state == UNOBSERVED {
            return "a string that no get saw".to_owned();
        }
        Value::text(&self.seen.text(*state)).to_string()
    }
}

impl Resumable for KvAppend {
    fn as_initial(&self, state: &u32) -> Option<Value> {
        (*state != UNOBSERVED).then(|| Value::text(&self.seen.text(*state)))
    }

    fn state_of(&mut self, init: &Value) -> u32 {
        self.seen.follow(EMPTY, init.as_text().unwrap_or_default())
    }

    fn is_exact(&self, state: &u32) -> bool {
        *state != UNOBSERVED
    }

    /// The unobserved state cannot be saved, since a future `get` might return one of the strings
    /// that it stands for. States before a completed `get` are not affected: for that `get` to
    /// return its result, a put must have replaced the unobserved string, so no future `get` can
    /// return that string.
    fn known_until(&self, calls: &[Call<KvOp>], horizon: u32) -> u32 {
        let last =
            calls.iter().rev().find(|call| matches!(call.op, KvOp::Get(_)) && call.until < horizon);
        last.map_or(0, |get| get.invoked)
    }
}
