//! A generic trace event. The protocol family defines the meaning of its fields.

use std::fmt::Write as _;

use protocol::NodeId;
use protocol::trace::Head;
use serde_json::{Map, Value as Json};

use crate::invariants::TracingFault;

/// Maximum length of a value in an event's description, in characters: enough for a SHA-256 hash in
/// hexadecimal.
const SHOWN_MAX: usize = 64;

/// A type of event.
#[derive(Debug)]
pub struct EventKind {
    /// The event type, from the field `ev`.
    pub name: &'static str,
    /// A template for the event's description, which follows the node's name. Fields are in braces:
    /// `decides {value} for slot {slot}`. A part in square brackets is left out if its field is
    /// absent.
    pub says: &'static str,
    /// Set for rare events, which appear in a run's outline and are counted under this plural
    /// label, such as `view changes`.
    pub counted_as: Option<&'static str>,
}

/// An event of a trace.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// The fields that all events have.
    pub head: Head,
    name: Box<str>,
    fields: Box<[(Box<str>, Json)]>,
}

/// The error for an event that lacks a field or contradicts the run's parameters. A check that
/// reads the event has the outcome `unknown`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed(pub String);

impl Event {
    /// Creates an event from the JSON object on a trace line.
    pub fn new(head: Head, mut object: Map<String, Json>) -> Event {
        let name = object.get("ev").and_then(Json::as_str).unwrap_or_default().into();
        for common in ["v", "node", "inc", "seq", "t_ns", "term", "ev"] {
            object.remove(common);
        }
        Event { head, name, fields: object.into_iter().map(|(k, v)| (k.into(), v)).collect() }
    }

    /// The event type, from the field `ev`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A field, unless it is absent or null.
    pub fn get(&self, field: &str) -> Option<&Json> {
        self.fields.iter().find(|it| *it.0 == *field).map(|it| &it.1).filter(|it| !it.is_null())
    }

    /// A required field, converted. `expected` names its type.
    ///
    /// # Errors
    /// The field is absent, or `convert` returns `None`.
    pub fn field<'a, T>(
        &'a self,
        field: &str,
        expected: &str,
        convert: impl FnOnce(&'a Json) -> Option<T>,
    ) -> Result<T, Malformed> {
        let value = self.get(field).ok_or_else(|| self.malformed(&format!("`{field}` is missing")));
        convert(value?).ok_or_else(|| self.malformed(&format!("`{field}` is not {expected}")))
    }

    /// A required unsigned integer.
    ///
    /// # Errors
    /// The field is absent, or has another type.
    pub fn number(&self, field: &str) -> Result<u64, Malformed> {
        self.field(field, "an unsigned integer", Json::as_u64)
    }

    /// A required string that is not empty.
    ///
    /// # Errors
    /// The field is absent, or has another type.
    pub fn text(&self, field: &str) -> Result<&str, Malformed> {
        self.field(field, "a non-empty string", |it| it.as_str().filter(|text| !text.is_empty()))
    }

    /// A required list of node ids, with duplicates preserved.
    ///
    /// # Errors
    /// The field is absent, or has another type.
    pub fn nodes(&self, field: &str) -> Result<Vec<NodeId>, Malformed> {
        self.field(field, "a list of node ids", |list| {
            list.as_array()?.iter().map(|id| id.as_str().map(NodeId::new)).collect()
        })
    }

    /// An error that reports `problem` as a tracing fault in this event.
    pub fn malformed(&self, problem: &str) -> Malformed {
        let (Head { node, inc, seq, .. }, name) = (&self.head, self.name.escape_debug());
        let event = format!("`{name}` of {node} (incarnation {inc}, event {seq})");
        Malformed(format!("{}{event} {}{problem}", TracingFault::PREFIX, TracingFault::UNREADABLE))
    }

    /// The same event under another name, with other fields.
    pub(super) fn restated<const N: usize>(&self, name: &str, fields: [(&str, Json); N]) -> Event {
        let fields = fields.map(|(field, value)| (field.into(), value)).into();
        Event { head: self.head.clone(), name: name.into(), fields }
    }
}

impl EventKind {
    pub(super) const fn new(name: &'static str, says: &'static str) -> EventKind {
        EventKind { name, says, counted_as: None }
    }

    pub(super) const fn counted_as(self, plural: &'static str) -> EventKind {
        EventKind { counted_as: Some(plural), ..self }
    }

    pub(super) fn narrate(&self, event: &Event) -> String {
        let mut text = String::new();
        for (part, is_optional) in self.says.split(['[', ']']).zip([false, true].iter().cycle()) {
            let start = text.len();
            for (piece, is_field) in part.split(['{', '}']).zip([false, true].iter().cycle()) {
                match (is_field, event.get(piece)) {
                    (false, _) => text.push_str(piece),
                    (true, _) if piece == "term" => drop(write!(text, "{}", event.head.term)),
                    (true, Some(value)) => text.push_str(&shown(value)),
                    (true, None) if *is_optional => {
                        text.truncate(start);
                        break;
                    }
                    (true, None) => text.push_str("nil"),
                }
            }
        }
        text
    }
}

/// Formats a traced value as text of bounded length, without control characters.
pub(super) fn shown(value: &Json) -> String {
    match value {
        Json::Array(items) => {
            let items = items.iter().take(SHOWN_MAX).map(|item| match item {
                Json::Array(_) => clipped(&item.to_string()),
                _ => shown(item),
            });
            items.collect::<Vec<_>>().join(", ")
        }
        Json::String(text) => clipped(text),
        other => clipped(&other.to_string()),
    }
}

pub(super) fn clipped(text: &str) -> String {
    let printable = |it: char| if it.is_control() { char::REPLACEMENT_CHARACTER } else { it };
    let rest = text.chars().nth(SHOWN_MAX).map(|_| '…');
    text.chars().take(SHOWN_MAX).map(printable).chain(rest).collect()
}
