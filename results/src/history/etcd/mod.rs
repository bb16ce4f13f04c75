//! Translates the records of an etcd robustness report (`operations.json`, `watch.json`) into
//! operations of [`checker::revisioned`].
//!
//! Unknown fields are passed on to the checker, so that the verdict can name them.
//!
//! The types: <https://github.com/etcd-io/etcd/blob/main/tests/robustness/model/types.go>, and its
//! earlier versions back to May 2023.

mod record;
mod request;
mod watch;

use std::collections::BTreeSet;

use checker::revisioned::OMITTED;
use checker::value::Value;
use serde_json::Value as Json;

use super::by_time::Operation;
use super::outcome::Outcome;
use super::timestamp;
use super::value::json_to_value;
use record::Record;

/// Whether a file starts with a record of etcd's robustness suite. The record may be longer than
/// `start`.
pub(super) fn is_report(start: &[u8]) -> bool {
    if let Some(first) = super::json_records::layout(start).1 {
        return is_request(&first) || is_watch(&first);
    }
    let head = start.iter().filter(|byte| !byte.is_ascii_whitespace()).take(HEAD_BYTES);
    let head: String = head.map(|byte| char::from(*byte)).collect();
    head.starts_with(r#"{"Request":{"Key":"#)
        || head.starts_with(r#"{"ClientId":"#) && head.contains(r#","LeaseGrant":"#)
}

/// The length of a prefix that contains a record's first field names, not counting white space.
const HEAD_BYTES: usize = 100;

fn is_request(record: &Json) -> bool {
    let input = &record["Input"];
    let bodies = ["Range", "Txn", "LeaseGrant", "LeaseRevoke", "Compact", "Defragment"];
    input["Type"].is_string()
        && bodies.iter().any(|body| input.get(body).is_some())
        && record.get("Call").is_some()
}

fn is_watch(record: &Json) -> bool {
    record["Request"].get("WithPrefix").is_some()
        || record["Request"].is_object() && record["Responses"].is_array()
}

/// The state of one report's translation.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The latest operation and its request, held back for [`Report::finish`].
    last: Option<(Operation, Json)>,
    /// Observations that the model cannot represent.
    omitted: BTreeSet<String>,
}

/// A translated request.
struct Translated {
    f: String,
    input: Json,
    /// `None` if the outcome is indeterminate.
    output: Option<Json>,
}

impl Report {
    /// Whether a record belongs to a report. After the first translated record, all records are
    /// accepted.
    pub fn accepts(&self, record: &Json) -> bool {
        self.last.is_some() || is_request(record) || is_watch(record)
    }

    /// Translates a record, and returns the previous operation.
    ///
    /// # Errors
    /// If a request lacks its times.
    pub fn translate(&mut self, record: Json, line: u64) -> Result<Option<Operation>, String> {
        let mut omit = |what: &str| _ = self.omitted.insert(what.to_owned());
        let mut record = Record::from(record);
        let (translated, call, returned) = if record.has("Input") {
            let translated = request::translate(&mut record, &mut omit);
            let call = timestamp::of(&record.take("Call")).ok_or("`Call` is not a timestamp")?;
            let returned = timestamp::of(&record.take("Return")).filter(|at| *at >= call);
            if returned.is_none() && translated.output.is_some() {
                return Err("`Return` is missing, or earlier than `Call`".to_owned());
            }
            (translated, call, returned)
        } else if record.has("Request") {
            let (translated, times) = watch::translate(&mut record, &mut omit);
            (translated, *times.start(), Some(*times.end()))
        } else {
            omit("records without a request, such as those of a watch.json before July 2023");
            return Ok(None);
        };
        let client = json_to_value(&record.first(&["ClientId", "ClientID"]));
        // A copy of the response, for the suite's visualization.
        record.take("Metadata");
        record.rest().for_each(|(name, _)| omit(&format!("field `{name}`")));
        let Translated { f, input, output } = translated;
        let outcome = output.map_or(Outcome::Unknown, |output| Outcome::Ok(json_to_value(&output)));
        let operation =
            Operation { line, client, f, key: None, input: Value::Null, outcome, call, returned };
        Ok(self.last.replace((operation, input)).map(with_input))
    }

    /// Returns the last operation. Its input lists the observations that were omitted from the
    /// whole report.
    pub fn finish(self) -> Option<Operation> {
        let (operation, mut input) = self.last?;
        if !self.omitted.is_empty() {
            input[OMITTED] = Vec::from_iter(self.omitted).join("; ").into();
        }
        Some(with_input((operation, input)))
    }
}

fn with_input((operation, input): (Operation, Json)) -> Operation {
    Operation { input: json_to_value(&input), ..operation }
}
