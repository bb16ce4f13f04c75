//! Parses one JSON object into an event.
//!
//! The fast parser handles the common case. serde_json handles the rest and reports all errors. It
//! is also the reference with which the fast parser must agree.

use std::borrow::Cow;

use checker::history::EventKind;
use checker::value::Value;
use serde::Deserialize;
use serde_json::Value as Json;

use super::fast::{self, Fast};
use super::fields::{
    ANONYMOUS, Fields, KeyedValue, ParsedEvent, TXN, is_transaction, kind_of, may_be_unnamed,
    process_in_text, process_of_client,
};
use super::intern::Interner;
use super::limits::NESTING_MAX;
use super::value::json_to_value;
use super::{numbers, observed};
use crate::json_log::describe_json_error;

/// The hint that ends an error message.
pub(super) const HINT: &str = "an event is one JSON object a line with process, type, f and value, such as \
    {\"index\":0,\"time\":0,\"process\":0,\"type\":\"invoke\",\"f\":\"read\",\"value\":null}";

pub(super) const NO_PROCESS: &str =
    "`process` is missing; it is an integer, or a name such as \"nemesis\"";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum LineError {
    /// The JSON is incomplete. If no newline follows, the line is torn.
    Eof(String),
    Malformed(String),
}

pub(super) fn event<'a>(
    line: &'a [u8],
    intern: &mut Interner,
) -> Result<ParsedEvent<'a>, LineError> {
    match fast::parse(line, intern) {
        Fast::Event(event) => Ok(event),
        Fast::Fallback => event_with_serde(line),
    }
}

/// Parses a line without the fast path.
pub(super) fn event_with_serde(line: &[u8]) -> Result<ParsedEvent<'_>, LineError> {
    if is_too_deep(line) {
        return Err(LineError::Malformed(format!("a value nested more than {NESTING_MAX} deep")));
    }
    let marked = match numbers::marked(line) {
        Cow::Borrowed(line) => return event_of(line),
        Cow::Owned(marked) => marked,
    };
    event_of(&marked).map(ParsedEvent::into_owned)
}

fn event_of(line: &[u8]) -> Result<ParsedEvent<'_>, LineError> {
    match serde_json::from_slice::<JsonFields<'_>>(line) {
        Ok(mut fields) => {
            if fields.process.is_null() {
                fields.process = client(line);
            }
            fields.validate().map_err(LineError::Malformed)
        }
        Err(error) if error.is_eof() => Err(LineError::Eof(describe_json_error(&error))),
        Err(error) if error.is_syntax() => {
            Err(LineError::Malformed(format!("not JSON: {}", describe_json_error(&error))))
        }
        Err(error) => Err(LineError::Malformed(describe_json_error(&error))),
    }
}

/// The field `client`, which stands for a missing `process` and is ignored otherwise.
fn client(line: &[u8]) -> Json {
    #[derive(Deserialize)]
    struct Client {
        client: Json,
    }
    let Ok(Client { client }) = serde_json::from_slice(line) else { return Json::Null };
    client.as_str().and_then(process_of_client).map_or(client, Json::from)
}

/// Whether brackets outside strings nest deeper than [`NESTING_MAX`].
fn is_too_deep(line: &[u8]) -> bool {
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for &byte in line {
        if in_string {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = true,
                b'"' => in_string = false,
                _ => {}
            }
            continue;
        }
        match byte {
            b'"' => in_string = true,
            b'[' | b'{' => {
                depth += 1;
                if depth > NESTING_MAX {
                    return true;
                }
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    false
}

/// The unvalidated fields of an event. Unknown fields are ignored.
#[derive(Debug, Deserialize)]
pub(super) struct JsonFields<'a> {
    #[serde(default)]
    pub process: Json,
    #[serde(default, borrow)]
    pub r#type: Option<Cow<'a, str>>,
    #[serde(default, borrow)]
    pub f: Option<Cow<'a, str>>,
    #[serde(default)]
    pub time: Json,
    #[serde(default)]
    pub key: Json,
    #[serde(default)]
    pub value: Json,
    #[serde(default)]
    pub error: Json,
}

impl<'a> JsonFields<'a> {
    /// Validates the fields and converts their types.
    pub fn validate(self) -> Result<ParsedEvent<'a>, String> {
        let kind = self.r#type.as_deref().and_then(|word| kind_of(word.as_bytes()));
        let process = match &self.process {
            Json::String(text) if numbers::unmarked(text).is_none() => {
                match process_in_text(text) {
                    Some(process) => process,
                    None => return Ok(ParsedEvent::named(text.as_bytes(), kind)),
                }
            }
            Json::Null if is_transaction(&json_to_value(&self.value)) => ANONYMOUS,
            // An `info` without a process is an annotation.
            Json::Null if kind == Some(EventKind::Info) => {
                return Ok(ParsedEvent::Named { kind: None });
            }
            Json::Null => return Err(NO_PROCESS.to_owned()),
            other => match json_to_value(other) {
                Value::Int(process) => process,
                number if other.is_number() || other.is_string() => {
                    return Err(format!("`process` is {number}, not a 64-bit integer"));
                }
                other => {
                    return Err(format!("`process` is {other}, neither an integer nor a name"));
                }
            },
        };

        let Some(word) = self.r#type.as_deref() else {
            return Err("`type` is missing: invoke, ok, fail or info".to_string());
        };
        let kind =
            kind.ok_or_else(|| format!("`type` is {word:?}, not one of invoke, ok, fail, info"))?;

        let value = json_to_value(&self.value);
        let f = match self.f {
            Some(f) => f,
            None if may_be_unnamed(kind, &value) => Cow::Borrowed(TXN),
            None => {
                return Err("`f` is missing: the operation's name, such as read".to_string());
            }
        };

        let key = json_to_value(&self.key);
        let named = match &self.value {
            Json::Object(fields) if key == Value::Null => {
                let fields = fields.iter().map(|(name, value)| (Some(&**name), value));
                KeyedValue::of(fields, kind, |value| Some(json_to_value(value)))
            }
            _ => None,
        };

        Ok(ParsedEvent::Client(Fields {
            process,
            kind,
            f,
            time_ns: self.time.as_u64(),
            key: (key != Value::Null).then_some(key),
            named,
            value,
            failure: observed::in_json(&self.error),
        }))
    }
}
