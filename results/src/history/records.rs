//! The records of a history with all their fields, including those that no checker reads: nemesis
//! events, nodes and clients.

use std::io::{BufRead, BufReader, Read};

use checker::value::Value;
use serde_json::{Value as Json, json};

use super::edn::{EdnError, EdnReader, one_form};
use super::event_reader::ReadError;
use super::form::Form;
use super::json_records::{self, JsonRecords, RawRecord};
use super::source::HistorySource;
use super::{edn_event, json_log, printed, probe, timestamp};
use crate::Error;
use crate::lines::{LINE_BYTES_MAX, ShouldStop};

/// Visits each record as JSON, with its line. Stops silently at the first syntax error, which
/// [`HistoryReader`](super::HistoryReader) reports.
///
/// # Errors
/// [`Error::Io`]; [`Error::Stopped`].
pub fn for_each_record(
    source: &HistorySource,
    should_stop: &ShouldStop,
    visit: &mut dyn FnMut(u64, Json),
) -> Result<(), Error> {
    let failed = |error| Error::io("read", source.name())(error);
    let (start, mut bytes) = probe::peek(source.open(should_stop)?.source).map_err(failed)?;
    let is_json_log = json_log::is_log(&start);

    if !is_json_log && json_records::is_json(&start) {
        let mut records =
            JsonRecords::new(bytes, json_records::layout(&start).0).map_err(failed)?;
        loop {
            match records.next_record() {
                Ok(Some((line, RawRecord::Object(text)))) => {
                    visit(line, serde_json::from_slice(text).unwrap_or_default());
                }
                Err(ReadError::Io(error)) => return Err(failed(error)),
                _ => return Ok(()),
            }
        }
    }

    if !is_json_log && edn_event::recognise(&start).is_some() {
        let mut forms = EdnReader::new(BufReader::new(bytes), LINE_BYTES_MAX);
        loop {
            match forms.next_form() {
                Ok(Some((line, form))) => visit(line, to_json(form)),
                Err(EdnError::Io(error)) => return Err(failed(error)),
                _ => return Ok(()),
            }
        }
    }

    for line in 1.. {
        let mut text = Vec::new();
        let mut limited = bytes.by_ref().take(LINE_BYTES_MAX as u64);
        if limited.read_until(b'\n', &mut text).map_err(failed)? == 0 {
            break;
        }
        let mut time = None;
        if is_json_log {
            (text, time) = json_log::message(&text).unwrap_or_default();
        }

        let Some(start) = printed::start_of(&text, !is_json_log) else { continue };
        let (mut record, mut rest) = (json!({}), &text[start..]);
        for field in ["process", "type", "f", "value"] {
            let Ok((form, after)) = one_form(rest) else { break };
            (record[field], rest) = (to_json(form), after);
        }
        if let Some(time) = time.or_else(|| timestamp::in_log(&text[..start])) {
            record["time"] = time.into();
        }
        visit(line, record);
    }
    Ok(())
}

/// The first EDN form of a text as JSON: keywords become strings, and sets become arrays.
/// Map entries whose key is a collection are dropped.
pub fn edn_to_json(text: &str) -> Option<Json> {
    one_form(text.as_bytes()).ok().map(|(form, _)| to_json(form))
}

fn to_json(form: Form) -> Json {
    match form {
        Form::Atom(Value::Text(text)) => (*text).into(),
        Form::Atom(value) => {
            let text = value.to_string();
            serde_json::from_str(&text).unwrap_or_else(|_| text.trim_start_matches(':').into())
        }
        Form::Unreadable(_) => Json::Null,
        Form::List(items) | Form::Set(items) => items.into_iter().map(to_json).collect(),
        Form::Map(entries) => {
            let entry = |(key, value)| match to_json(key) {
                Json::String(name) => Some((name, to_json(value))),
                // As a JSON key, a collection would have to be escaped, which doubles its length at
                // each level of nesting.
                Json::Array(_) | Json::Object(_) => None,
                other => Some((other.to_string(), to_json(value))),
            };
            Json::Object(entries.into_iter().filter_map(entry).collect())
        }
        Form::Tagged(_, form) => to_json(*form),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collections_as_keys_are_dropped() {
        let read = edn_to_json("{{{:a 1} 1} 1, [:b] 2, 3 #{:c}, :d nil}");
        assert_eq!(read, Some(json!({ "3": ["c"], "d": null })));
    }
}
