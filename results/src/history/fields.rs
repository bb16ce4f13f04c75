//! The fields of an event, independent of the file format.

use std::borrow::Cow;

use checker::history::{Event, EventKind};
use checker::value::Value;

use super::observed::Observed;

/// A client's event, before its key is extracted from its value.
#[derive(Debug, PartialEq)]
pub(super) struct Fields<'a> {
    pub process: i64,
    pub kind: EventKind,
    pub f: Cow<'a, str>,
    /// Present if the time is a non-negative integer.
    pub time_ns: Option<u64>,
    /// `None` if absent or null.
    pub key: Option<Value>,
    /// Present if `value` is an object such as `{"key": "x", "value": 1}`.
    pub named: Option<Box<KeyedValue>>,
    pub value: Value,
    /// The state that the error reveals, if any. The rest of the error is ignored.
    pub failure: Option<Observed>,
}

/// An event, classified by its process.
#[derive(Debug, PartialEq)]
pub(super) enum ParsedEvent<'a> {
    /// The process is an integer.
    Client(Fields<'a>),
    /// The process is a name. No checker sees the event.
    Named {
        /// `None` for the nemesis, which is not a client, and for a late reply.
        kind: Option<EventKind>,
    },
}

impl<'a> ParsedEvent<'a> {
    /// An event of the process with this name.
    pub fn named(name: &[u8], kind: Option<EventKind>) -> ParsedEvent<'a> {
        let is_nemesis = name.windows(7).any(|word| word.eq_ignore_ascii_case(b"nemesis"));
        // Skipping a late reply is safe: its operation then merely stays indeterminate.
        let is_late_reply =
            kind != Some(EventKind::Invoke) && super::late_replies::number(name).is_some();
        ParsedEvent::Named { kind: kind.filter(|_| !is_nemesis && !is_late_reply) }
    }

    pub fn into_owned(self) -> ParsedEvent<'static> {
        match self {
            ParsedEvent::Client(fields) => {
                ParsedEvent::Client(Fields { f: Cow::Owned(fields.f.into_owned()), ..fields })
            }
            ParsedEvent::Named { kind } => ParsedEvent::Named { kind },
        }
    }

    pub fn client(self) -> Option<Fields<'a>> {
        match self {
            ParsedEvent::Client(fields) => Some(fields),
            ParsedEvent::Named { .. } => None,
        }
    }
}

/// An event and its time. The time is used for display and statistics, not to order events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// The event.
    pub event: Event,
    /// Nanoseconds since the run began, if the history gives an integer.
    pub time_ns: Option<u64>,
}

/// Parses an event type, ignoring case and surrounding white space.
pub(super) fn kind_of(word: &[u8]) -> Option<EventKind> {
    match word {
        b"invoke" => Some(EventKind::Invoke),
        b"ok" => Some(EventKind::Ok),
        b"fail" => Some(EventKind::Fail),
        b"info" => Some(EventKind::Info),
        _ => {
            let plain = word.trim_ascii().to_ascii_lowercase();
            if plain == word { None } else { kind_of(&plain) }
        }
    }
}

/// Parses a process id that is written as a string.
pub(super) fn process_in_text(text: &str) -> Option<i64> {
    text.trim().parse().ok()
}

/// The process of a `client` such as `c3`, as Maelstrom names them.
pub(super) fn process_of_client(name: &str) -> Option<i64> {
    name.strip_prefix('c')?.parse().ok()
}

/// The placeholder for the missing process of a transaction. If the history has invocations, the
/// placeholder becomes process 0. Otherwise each such transaction gets its own process.
pub(super) const ANONYMOUS: i64 = i64::MIN;

/// The operation name of an event that has no `f`, as in Elle's histories.
pub(super) const TXN: &str = "txn";

/// Whether `f` may be absent: the event is a transaction, a `fail` or an `info`.
pub(super) fn may_be_unnamed(kind: EventKind, value: &Value) -> bool {
    let is_empty = value.as_list().is_some_and(<[Value]>::is_empty);
    matches!(kind, EventKind::Fail | EventKind::Info) || is_empty || is_transaction(value)
}

/// Whether a value is a list of micro-operations, such as `[["r", "x", null], ["w", "y", 1]]`.
pub fn is_transaction(value: &Value) -> bool {
    let is_step = |step: &Value| match step.as_list() {
        Some([name, _] | [name, _, _]) => {
            matches!(name.as_name(), Some("r" | "w" | "read" | "write" | "append"))
        }
        _ => false,
    };
    value.as_list().is_some_and(|steps| !steps.is_empty() && steps.iter().all(is_step))
}

/// The fields of a [`KeyedValue`] other than its key.
#[derive(Debug, PartialEq)]
pub(super) enum Argument<T> {
    Absent,
    One(T),
    /// The expected and new values of a cas.
    Pair(T, T),
}

impl<T> Argument<T> {
    /// `None` if `convert` fails for any part.
    fn into_value(self, convert: impl Fn(T) -> Option<Value>) -> Option<Value> {
        Some(match self {
            Argument::Absent => Value::Null,
            Argument::One(value) => convert(value)?,
            Argument::Pair(expected, new) => Value::list([convert(expected)?, convert(new)?]),
        })
    }
}

/// An object value that appears to contain the operation's key, such as `{"key": "x", "value": 1}`.
/// It could also be a stored document that happens to have these fields; `KeyEvidence` decides for
/// the whole history.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct KeyedValue {
    pub key: Value,
    pub value: Value,
    /// `value` is the pair of a compare-and-set.
    pub is_cas: bool,
}

impl KeyedValue {
    /// Interprets the fields of an event's value.
    pub fn of<'a, T>(
        fields: impl Iterator<Item = (Option<&'a str>, T)>,
        kind: EventKind,
        convert: impl Fn(T) -> Option<Value>,
    ) -> Option<Box<KeyedValue>> {
        // The value of an `info` or `fail` may be anything.
        if !matches!(kind, EventKind::Invoke | EventKind::Ok) {
            return None;
        }
        let (key, given) = parts(fields)?;
        let is_cas = matches!(given, Argument::Pair(..));
        Some(Box::new(KeyedValue { key: convert(key)?, value: given.into_value(convert)?, is_cas }))
    }
}

/// Splits an object into key and argument; `None` if it has no key, or any unknown field.
pub(super) fn parts<'a, T>(
    fields: impl Iterator<Item = (Option<&'a str>, T)>,
) -> Option<(T, Argument<T>)> {
    let (mut key, mut value, mut expected, mut new) = (None, None, None, None);
    for (name, field) in fields {
        let place = match name? {
            "key" | "k" => &mut key,
            "value" | "val" | "v" => &mut value,
            "old" | "expected" | "from" => &mut expected,
            "new" | "to" => &mut new,
            _ => return None,
        };
        if place.replace(field).is_some() {
            return None;
        }
    }
    let given = match (value, expected, new) {
        (None, None, None) => Argument::Absent,
        (Some(value), None, None) => Argument::One(value),
        (None, Some(expected), Some(new)) => Argument::Pair(expected, new),
        _ => return None,
    };
    Some((key?, given))
}
