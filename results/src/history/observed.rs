//! Recognises errors that reveal the state: a missing key, a failed comparison, an empty queue.
//!
//! Jepsen and Maelstrom clients record such an error as a name, a code or a message. It may stand
//! alone, come first in a vector, or be a field of a map: `:key-does-not-exist`,
//! `[:key-does-not-exist "…"]`, `20`, `{:code 20}`.

use checker::history::Failure;
use checker::value::Value;
use serde_json::Value as Json;

use super::form::Form;

/// An error that reveals the state of the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Observed {
    KeyDoesNotExist,
    PreconditionFailed,
    Empty,
}

impl Observed {
    pub fn name(self) -> &'static str {
        self.failure().map_or("empty", Failure::name)
    }

    /// The corresponding failure of a register or lock operation; `None` for an empty queue.
    pub fn failure(self) -> Option<Failure> {
        match self {
            Observed::KeyDoesNotExist => Some(Failure::KeyDoesNotExist),
            Observed::PreconditionFailed => Some(Failure::PreconditionFailed),
            Observed::Empty => None,
        }
    }
}

/// Maelstrom's codes: <https://github.com/jepsen-io/maelstrom/blob/main/doc/protocol.md#errors>.
const CODES: [(i64, Observed); 2] =
    [(20, Observed::KeyDoesNotExist), (22, Observed::PreconditionFailed)];

/// Error names, in lower case and without separators.
const NAMES: [(&str, Observed); 12] = [
    ("empty", Observed::Empty),
    ("emptyqueue", Observed::Empty),
    ("exhausted", Observed::Empty),
    ("queueempty", Observed::Empty),
    ("keydoesnotexist", Observed::KeyDoesNotExist),
    ("keynotfound", Observed::KeyDoesNotExist),
    ("nosuchkey", Observed::KeyDoesNotExist),
    ("errnokey", Observed::KeyDoesNotExist),
    ("notfound", Observed::KeyDoesNotExist),
    ("preconditionfailed", Observed::PreconditionFailed),
    ("comparefailed", Observed::PreconditionFailed),
    ("casfailed", Observed::PreconditionFailed),
];

/// The map fields that may name an error, in order of precedence.
const FIELDS: [&str; 6] = ["code", "type", "name", "error", "text", "message"];

/// The maximum length of an error name. A longer text is prose, and matches none of [`NAMES`].
const NAME_BYTES_MAX: usize = 40;

/// Classifies an error name or message.
pub(super) fn by_name(text: &str) -> Option<Observed> {
    // Fast path for the two most common names.
    let name = text.trim_prefix(':');
    for failure in [Observed::PreconditionFailed, Observed::KeyDoesNotExist] {
        if name == failure.name() {
            return Some(failure);
        }
    }
    if text.len() > NAME_BYTES_MAX {
        return None;
    }
    // Some clients put the code before the message.
    let name = text.trim_start_matches(|c: char| !c.is_alphabetic());
    let name: String = name.chars().filter(|c| c.is_alphanumeric()).collect();
    let name = name.to_lowercase();
    NAMES.iter().find(|(known, _)| *known == name).map(|(_, failure)| *failure)
}

fn by_code(code: i64) -> Option<Observed> {
    CODES.iter().find(|(known, _)| *known == code).map(|(_, failure)| *failure)
}

/// Classifies a scalar or a list.
pub(super) fn in_value(error: &Value) -> Option<Observed> {
    match error {
        Value::Int(code) => by_code(*code),
        Value::List(_) => error.items()?.first().and_then(in_value),
        other => by_name(other.as_name()?),
    }
}

pub(super) fn in_json(error: &Json) -> Option<Observed> {
    match error {
        Json::String(text) => by_name(text),
        Json::Number(number) => by_code(number.as_i64()?),
        Json::Array(items) => items.first().and_then(in_json),
        Json::Object(fields) => FIELDS.iter().find_map(|name| fields.get(*name).and_then(in_json)),
        Json::Null | Json::Bool(_) => None,
    }
}

pub(super) fn in_form(error: &Form) -> Option<Observed> {
    match error {
        Form::Atom(value) => in_value(value),
        Form::List(items) | Form::Set(items) => items.first().and_then(in_form),
        Form::Map(entries) => FIELDS.iter().find_map(|name| {
            let named = |(key, _): &&(Form, Form)| key.as_name() == Some(name);
            entries.iter().find(named).and_then(|(_, value)| in_form(value))
        }),
        Form::Tagged(_, form) => in_form(form),
        Form::Unreadable(_) => None,
    }
}

/// Classifies the error at the end of a line of Jepsen's `history.txt`. It is printed without
/// quotes, so it cannot be parsed as EDN.
pub(super) fn in_text(error: &str) -> Option<Observed> {
    let text = error.trim().trim_start_matches(['[', '(', '{']);
    let first = text.split([' ', ',', ']', ')', '}']).find(|word| !word.is_empty())?;
    if let Ok(code) = first.parse::<i64>() {
        return by_code(code);
    }
    // In a map, the error name follows the field name.
    let is_field = error.trim().starts_with('{') && first.starts_with(':');
    if is_field && FIELDS.contains(&&first[1..]) {
        return in_text(text[first.len()..].trim_end_matches('}'));
    }
    by_name(first).or_else(|| by_name(text.trim_end_matches([']', ')', '}'])))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn errors_are_recognised_in_every_form() {
        use Observed::{KeyDoesNotExist as Missing, PreconditionFailed as Other};
        for (error, expected) in [
            (json!("key-does-not-exist"), Some(Missing)),
            (json!(":precondition-failed"), Some(Other)),
            (json!("Key does not exist."), Some(Missing)),
            (json!("KeyDoesNotExist"), Some(Missing)),
            (json!("20: key does not exist"), Some(Missing)),
            (json!(20), Some(Missing)),
            (json!([22, "had 3"]), Some(Other)),
            (json!({"code": 20, "text": "x"}), Some(Missing)),
            (json!({"type": "error", "code": 22}), Some(Other)),
            (json!("node-not-found"), None),
            (json!("timeout"), None),
            (json!(11), None),
            (json!({"code": 11}), None),
            (json!(null), None),
        ] {
            assert_eq!(in_json(&error), expected, "{error}");
        }
        for (error, expected) in [
            ("[:key-does-not-exist key does not exist]", Some(Missing)),
            (":key-does-not-exist", Some(Missing)),
            ("{:code 20, :text not found}", Some(Missing)),
            ("[22 had 3]", Some(Other)),
            (":timeout", None),
            ("java.net.ConnectException: Connection refused", None),
            ("", None),
        ] {
            assert_eq!(in_text(error), expected, "{error}");
        }
    }
}
