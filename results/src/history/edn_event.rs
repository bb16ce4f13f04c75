//! The EDN history format: converts top-level maps to events.

use std::borrow::Cow;
use std::io::{self, BufReader};

use checker::history::EventKind;
use checker::value::Value;

use super::edn::{EdnError, EdnReader};
use super::event_reader::{EventReader, Parsed, ReadError, not_closed};
use super::fields::{
    ANONYMOUS, Fields, KeyedValue, ParsedEvent, TXN, is_transaction, kind_of, may_be_unnamed,
    process_in_text, process_of_client,
};
use super::form::Form;
use super::format::{Content, Format, Source};
use super::jsonl::NO_PROCESS;
use super::observed;
use super::torn::{self, Attempt, Recording};
use crate::lines::LINE_BYTES_MAX;

/// The hint that ends an error message.
const HINT: &str = "an event is a map such as {:process 0, :type :invoke, :f :read, :value nil}";

struct Edn;

/// Recognises EDN by its first character. JSON must have been ruled out.
pub(super) fn recognise(start: &[u8]) -> Option<Box<dyn Format>> {
    let first = start.trim_ascii_start().first()?;
    b"{[(#;".contains(first).then(|| Box::new(Edn) as Box<dyn Format>)
}

impl Format for Edn {
    fn events(&self, source: Source) -> io::Result<Box<dyn EventReader>> {
        // The parser reads byte by byte, which is too slow through the boxed source.
        Ok(Box::new(EdnReader::new(BufReader::new(Recording::new(source)), LINE_BYTES_MAX)))
    }

    fn are_pairs_keys(&self) -> bool {
        true
    }

    fn content(&self, start: &[u8]) -> Content {
        match EdnReader::new(start, LINE_BYTES_MAX).next_form() {
            Ok(Some((_, form))) if has_event_field(&form) => Content::History,
            Ok(Some(_)) => Content::SomethingElse,
            // Jepsen's results.edn is one map, usually longer than the sniffed prefix.
            Err(EdnError::Truncated { .. })
                if memchr::memmem::find(start, b":valid?").is_some() =>
            {
                Content::SomethingElse
            }
            Ok(None) | Err(_) => Content::Unclear,
        }
    }
}

impl EventReader for EdnReader<BufReader<Recording<Source>>> {
    fn next(&mut self) -> Result<Parsed, ReadError> {
        let buffered = self.source().buffer().len();
        self.source().get_mut().begin_record(buffered);

        match self.next_form() {
            Ok(None) => Ok(Parsed::End),
            Ok(Some((line, form))) => match event(form) {
                Ok(event) => Ok(Parsed::Event(line, event)),
                Err(problem) => Err(ReadError::Malformed(line, problem)),
            },
            Err(EdnError::Truncated { began, ends_with_newline: false }) => {
                match torn::hides_a_record(self.source().get_ref().record(), attempt) {
                    true => Err(ReadError::Malformed(began, torn::NOT_TORN.to_owned())),
                    false => Ok(Parsed::Torn(began)),
                }
            }
            Err(EdnError::Truncated { began, .. }) => Err(not_closed(began)),
            Err(EdnError::Malformed(line, problem)) => Err(ReadError::Malformed(line, problem)),
            Err(EdnError::Io(error)) => Err(ReadError::Io(error)),
        }
    }
}

fn attempt(text: &[u8]) -> Attempt {
    let mut reader = EdnReader::new(text, LINE_BYTES_MAX);
    let form = reader.next_form().ok().flatten();
    let is_record = form.is_some_and(|(_, form)| event(form).is_ok());
    Attempt { is_record, bytes: text.len() - reader.source().len() }
}

/// Converts a map to an event.
///
/// # Errors
/// It is not a valid event. Fields that no checker reads are not validated.
pub(super) fn event(form: Form) -> Result<ParsedEvent<'static>, String> {
    let Form::Map(entries) = form.untagged() else {
        return Err(format!("not a map; {HINT}"));
    };
    let (mut fields, mut client) = (EventForm::default(), None);
    for (key, value) in entries {
        let place = match key.as_name() {
            Some("process") => &mut fields.process,
            Some("client") => &mut client,
            Some("type") => &mut fields.kind,
            Some("f") => &mut fields.f,
            Some("time") => &mut fields.time,
            Some("key") => &mut fields.key,
            Some("value") => &mut fields.value,
            Some("error") => &mut fields.error,
            _ => continue,
        };
        *place = Some(value);
    }
    if matches!(fields.process, None | Some(Form::Atom(Value::Null))) {
        let number = client.as_ref().and_then(Form::as_name).and_then(process_of_client);
        fields.process = number.map(|number| Form::Atom(Value::Int(number))).or(client);
    }
    fields.validate()
}

/// Whether a form is a map with at least one event field.
fn has_event_field(form: &Form) -> bool {
    match form {
        Form::Map(entries) => {
            entries.iter().any(|(key, _)| matches!(key.as_name(), Some("process" | "type" | "f")))
        }
        Form::Tagged(_, form) => has_event_field(form),
        _ => false,
    }
}

/// The unvalidated fields of an event.
#[derive(Debug, Default)]
pub(super) struct EventForm {
    pub process: Option<Form>,
    pub kind: Option<Form>,
    pub f: Option<Form>,
    pub time: Option<Form>,
    pub key: Option<Form>,
    pub value: Option<Form>,
    pub error: Option<Form>,
}

impl EventForm {
    /// Validates the fields and converts their types.
    pub fn validate(self) -> Result<ParsedEvent<'static>, String> {
        let null = Form::Atom(Value::Null);
        if self.kind.is_none() && self.process.is_none() && self.f.is_none() {
            return Err(format!("a map without any field of an event; {HINT}"));
        }

        let word = self.kind.as_ref().and_then(Form::as_name);
        let kind = match word {
            Some(word) => kind_of(word.as_bytes())
                .ok_or_else(|| format!("`type` is {word}, not one of invoke, ok, fail, info"))?,
            None => return Err("`type` is missing: invoke, ok, fail or info".to_owned()),
        };

        let value_or_null = || {
            let value = self.value.clone().and_then(|value| value.into_value().ok());
            value.unwrap_or(Value::Null)
        };
        let process = match self.process.as_ref().unwrap_or(&null) {
            Form::Atom(Value::Int(process)) => *process,
            Form::Atom(Value::Null) if is_transaction(&value_or_null()) => ANONYMOUS,
            // An `info` without a process is an annotation.
            Form::Atom(Value::Null) if kind == EventKind::Info => {
                return Ok(ParsedEvent::Named { kind: None });
            }
            Form::Atom(Value::Null) => return Err(NO_PROCESS.to_owned()),
            other => match (other.as_name().map(|name| process_in_text(name).ok_or(name)), other) {
                (Some(Ok(process)), _) => process,
                (Some(Err(name)), _) => return Ok(ParsedEvent::named(name.as_bytes(), Some(kind))),
                (None, odd) => {
                    let odd = odd.clone().into_value().map_or_else(|odd| odd, |it| it.to_string());
                    return Err(format!("`process` is {odd}, neither an integer nor a name"));
                }
            },
        };

        let f = match self.f.as_ref().and_then(Form::as_name) {
            Some(f) => f.to_owned(),
            None if may_be_unnamed(kind, &value_or_null()) => TXN.to_owned(),
            None => return Err("`f` is missing: the operation's name, such as :read".to_owned()),
        };

        let key = self.key.map(Form::into_value).transpose();
        let key = key.map_err(|problem| format!("`key` is {problem}"))?;
        let key = key.filter(|key| *key != Value::Null);

        let value = self.value.unwrap_or(null);
        let named = match &value {
            Form::Map(entries) if key.is_none() => {
                let fields = entries.iter().map(|(name, value)| (name.as_name(), value));
                KeyedValue::of(fields, kind, |form| form.clone().into_value().ok())
            }
            _ => None,
        };

        let value = value.into_value();
        let value = match kind {
            EventKind::Invoke | EventKind::Ok => {
                value.map_err(|problem| format!("`value` is {problem}"))?
            }
            // The value of a `fail` or `info` often holds an error, and no checker reads it.
            EventKind::Fail | EventKind::Info => value.unwrap_or(Value::Null),
        };

        let time_ns = match self.time {
            Some(Form::Atom(Value::Int(time))) => u64::try_from(time).ok(),
            _ => None,
        };
        Ok(ParsedEvent::Client(Fields {
            process,
            kind,
            f: Cow::Owned(f),
            time_ns,
            key,
            named,
            value,
            failure: self.error.as_ref().and_then(observed::in_form),
        }))
    }
}
