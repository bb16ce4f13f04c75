//! Detects where a history stores its keys: in their own field, or inside the values, as
//! `[key, value]` or `{"key": "x", "value": 1}`.

use checker::history::{Event, EventKind, Failure};
use checker::value::Value;

use super::fields::{Fields, Timed, is_transaction};
use super::intern::Interner;
use super::observed::Observed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyLayout {
    /// In the event's `key` field, if anywhere.
    Fields,
    /// In the values, as `[key, value]`.
    Tuples,
    /// In the values, in a field called `key`.
    Objects,
}

/// The possible readings of an invocation's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Certainly a key and an argument.
    Keyed,
    /// Either `[key, value]`, or a value that is a pair.
    Pair,
    /// Certainly without a key.
    Plain,
}

fn is_pair_of_nulls(value: &Value) -> bool {
    matches!(value.as_list(), Some([Value::Null, Value::Null]))
}

fn is_send_or_poll(step: &Value) -> bool {
    matches!(step.as_list().and_then(|step| step.first()?.as_name()), Some("send" | "poll"))
}

impl Fields<'_> {
    /// Builds the event, extracting its key according to `keys`.
    pub(crate) fn into_event(mut self, line: u64, keys: KeyLayout, intern: &mut Interner) -> Timed {
        match keys {
            KeyLayout::Fields => {}
            KeyLayout::Tuples => self.split(),
            KeyLayout::Objects => {
                if let Some(named) = self.named.take() {
                    (self.key, self.value) = (Some(named.key), named.value);
                }
            }
        }
        if self.kind == EventKind::Fail
            && self.failure == Some(Observed::KeyDoesNotExist)
            && matches!(&*self.f, "read" | "get")
        {
            // A read of a missing key is a successful read of null.
            (self.kind, self.value) = (EventKind::Ok, Value::Null);
        }
        // The cause of a failure matters only for the operations listed here.
        let failure = match (self.failure.filter(|_| self.kind == EventKind::Fail), &*self.f) {
            (Some(observed), "cas" | "acquire" | "release") => observed.failure(),
            (Some(Observed::Empty), "dequeue" | "drain") => Some(Failure::KeyDoesNotExist),
            _ => None,
        };
        let event = Event {
            line,
            process: self.process,
            kind: self.kind,
            f: intern.name(&self.f),
            key: self.key,
            value: self.value,
            failure,
        };
        Timed { event, time_ns: self.time_ns }
    }

    fn shape(&self) -> Shape {
        let is_cas = self.f == "cas";
        match self.value.as_list() {
            _ if is_transaction(&self.value) => Shape::Plain,
            // The `subscribe` of a message stream.
            Some([Value::Text(_), request])
                if self.f == "subscribe" && request.entries().is_some() =>
            {
                Shape::Pair
            }
            // In Jepsen's Kafka workload, a list holds partitions or Kafka micro-operations, and is
            // never a `[key, value]` pair.
            _ if matches!(&*self.f, "assign" | "subscribe") => Shape::Plain,
            Some([first, _]) if is_send_or_poll(first) => Shape::Plain,
            Some([key, answer]) if takes_no_argument(&self.f) => match (key, answer) {
                (Value::Null, _) => Shape::Plain,
                (_, Value::Null) => Shape::Keyed,
                (_, pair) if is_pair_of_nulls(pair) => Shape::Keyed,
                _ => Shape::Pair,
            },
            Some([_, _, _]) if is_cas => Shape::Keyed,
            Some([Value::Null, _]) => Shape::Plain,
            Some([_, pair]) if is_cas => match pair.as_list() {
                Some([_, _]) => Shape::Pair,
                _ => Shape::Plain,
            },
            Some([_, _]) => Shape::Pair,
            _ => Shape::Plain,
        }
    }

    /// Moves the key out of a tuple value.
    pub fn split(&mut self) {
        let taken = match (self.shape(), self.value.as_list()) {
            (Shape::Keyed | Shape::Pair, Some([key, value])) => (key.clone(), value.clone()),
            (Shape::Keyed, Some([key, expected, new])) => {
                (key.clone(), Value::list([expected.clone(), new.clone()]))
            }
            _ => return,
        };
        let (key, value) = taken;
        self.value = value;
        // The value of an `info` or `fail` may be anything.
        if matches!(self.kind, EventKind::Invoke | EventKind::Ok) {
            self.key = Some(key);
        }
    }
}

/// Whether an operation has no argument besides its key.
fn takes_no_argument(f: &str) -> bool {
    matches!(
        f,
        "read" | "r" | "get" | "dequeue" | "drain" | "acquire" | "release" | "lock" | "unlock"
    )
}

/// After this many keyless invocations, the history is assumed to have no keys, although a later
/// invocation might have a key.
const PLAIN_MAX: u32 = 1_024;

/// Evidence of the key layout, collected from invocations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyEvidence {
    /// The number of invocations of [`Shape::Plain`].
    plain: u32,
    /// A value has a `key` field, which may be the operation's key or part of a stored document.
    has_ambiguous: bool,
    /// A value is certainly `[key, value]`, such as `[key, null]` in a read.
    has_tuple: bool,
    /// A value certainly contains its key, such as `{"key": "x"}` in a read.
    has_name: bool,
    /// An event has a `key` field.
    has_field: bool,
    /// There was an invocation.
    has_any: bool,
}

impl KeyEvidence {
    pub fn observe(&mut self, fields: &Fields<'_>) {
        if fields.kind != EventKind::Invoke {
            return;
        }
        self.has_any = true;
        self.has_field |= fields.key.is_some();
        match (&fields.named, fields.shape()) {
            (Some(named), _) if named.is_cas || takes_no_argument(&fields.f) => {
                self.has_name = true
            }
            (Some(_), _) => self.has_ambiguous = true,
            (None, Shape::Keyed) => self.has_tuple = true,
            (None, Shape::Pair) => {}
            (None, Shape::Plain) => self.plain = self.plain.saturating_add(1),
        }
    }

    pub fn join(&mut self, other: KeyEvidence) {
        self.plain = self.plain.saturating_add(other.plain);
        self.has_ambiguous |= other.has_ambiguous;
        self.has_tuple |= other.has_tuple;
        self.has_name |= other.has_name;
        self.has_field |= other.has_field;
        self.has_any |= other.has_any;
    }

    /// Whether detection can stop.
    pub fn is_settled(self) -> bool {
        self.has_tuple || self.has_name || self.has_field || self.plain >= PLAIN_MAX
    }

    /// The detected layout. With `pairs_suffice`, as for EDN, values are read as `[key, value]` if
    /// every one is a pair. In JSON a pair is as likely to be a plain value.
    pub fn keys(self, pairs_suffice: bool) -> KeyLayout {
        let are_all_pairs = pairs_suffice && self.has_any && self.plain == 0 && !self.has_ambiguous;
        match self {
            KeyEvidence { has_field: true, .. } => KeyLayout::Fields,
            KeyEvidence { has_tuple: true, .. } => KeyLayout::Tuples,
            KeyEvidence { has_name: true, .. } => KeyLayout::Objects,
            _ if are_all_pairs => KeyLayout::Tuples,
            _ => KeyLayout::Fields,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fields::{Argument, parts};
    use super::super::jsonl;
    use super::*;

    #[test]
    fn only_objects_with_a_key_and_known_fields_are_split() {
        let of =
            |names: &'static str| parts(names.split_whitespace().map(|name| (Some(name), name)));
        assert_eq!(of("key value"), Some(("key", Argument::One("value"))));
        assert_eq!(of("v k"), Some(("k", Argument::One("v"))));
        assert_eq!(of("key from to"), Some(("key", Argument::Pair("from", "to"))));
        assert_eq!(of("key"), Some(("key", Argument::Absent)));
        for names in ["value", "key value version", "key value v", "key old"] {
            assert_eq!(of(names), None, "{names}");
        }
    }

    #[test]
    fn invocations_determine_the_key_layout() {
        let keys = |invocations: &[(&str, &str)], pairs_suffice| {
            let mut evidence = KeyEvidence::default();
            for (f, value) in invocations {
                let line = format!(r#"{{"process":0,"type":"invoke","f":"{f}","value":{value}}}"#);
                let event = jsonl::event_with_serde(line.as_bytes()).unwrap();
                evidence.observe(&event.client().unwrap());
            }
            evidence.keys(pairs_suffice)
        };
        let document = ("write", r#"{"key":"a","value":1}"#);
        for (invocations, expected) in [
            (vec![document, ("read", "null")], KeyLayout::Fields),
            (vec![document], KeyLayout::Fields),
            (vec![document, ("read", r#"{"key":"a"}"#)], KeyLayout::Objects),
            (vec![document, ("read", r#"{"key":"a","value":null}"#)], KeyLayout::Objects),
            (vec![document, ("cas", r#"{"key":"a","old":1,"new":2}"#)], KeyLayout::Objects),
            (vec![("write", r#"["a",1]"#), ("read", r#"["a",null]"#)], KeyLayout::Tuples),
            (vec![("write", r#"["a",1]"#), ("read", "null")], KeyLayout::Fields),
        ] {
            assert_eq!(keys(&invocations, true), expected, "{invocations:?}");
            assert_eq!(keys(&invocations, false), expected, "{invocations:?}");
        }
        assert_eq!(keys(&[("write", r#"["a",1]"#)], true), KeyLayout::Tuples);
        assert_eq!(keys(&[("write", r#"["a",1]"#)], false), KeyLayout::Fields);
    }
}
