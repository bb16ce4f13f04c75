//! Withdraws a violation if the reads return the written values within a structure, such as
//! `{:value v :version n}`, and the checker compared them with the bare values.
//!
//! Only the results of updates can show what the structure means (see `object::extended`). Without
//! them, each read would look like a read of an unwritten value.

use std::collections::HashSet;
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::history::{HistoryReader, HistorySource, is_transaction};
use results::{Check, CheckVerdict};

use super::wrapper;
use crate::HistoryJudged;
use crate::watch::Watch;

/// Each pair of separators in a string costs a hash.
const SEPARATORS_MAX: usize = 8;

/// What a model's reads return.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Returned {
    /// One written value, as from a register.
    Value,
    /// A collection of written values, as from a set.
    Elements,
    /// The concatenation of written strings.
    Appended,
}

/// Downgrades a violation to `unknown` if no read returns a bare value, and some read a wrapped one.
pub fn qualify(
    mut judged: HistoryJudged,
    source: &HistorySource,
    returned: Returned,
    watch: &Arc<Watch>,
) -> HistoryJudged {
    if judged.is(CheckVerdict::Violation)
        && source.is_lasting()
        && let Some((line, value)) = first_wrapped(source, returned, watch)
    {
        let reason = format!(
            "no read returns a value as it was written, but line {line} may have one within {value}"
        );
        let doubt = Check::new(&judged.checks[0].name, CheckVerdict::Unknown, reason);
        judged.checks = vec![doubt.with_advice("Record only the value of each read.").into()];
    }
    judged
}

/// The first wrapped value, with its line. `None` also if any read returns a bare value.
fn first_wrapped(
    source: &HistorySource,
    returned: Returned,
    watch: &Arc<Watch>,
) -> Option<(u64, Value)> {
    let (mut written, mut first) = (HashSet::new(), None);
    let events = HistoryReader::open_source(source, &watch.for_reader()).ok()?;
    for event in events.map_while(Result::ok) {
        match event.kind {
            EventKind::Invoke => {
                written.extend(arguments(&event).into_iter().filter(|it| *it != Value::Null));
            }
            EventKind::Ok => {
                for value in observations(&event, returned) {
                    if written.contains(&value) {
                        return None;
                    }
                    let is_labelled =
                        || returned != Returned::Appended && has_label(&value, &written);
                    if first.is_none() && (may_hold(&value, &written) || is_labelled()) {
                        first = Some((event.line, value));
                    }
                }
            }
            EventKind::Fail | EventKind::Info => {}
        }
    }
    first
}

/// Whether a result may stand for a written value: it contains one, or adds fields to one, or is a
/// structure although all of them are plain.
fn may_hold(result: &Value, written: &HashSet<Value>) -> bool {
    let is_other_form = || {
        written.iter().any(|it| wrapper::extends(result, it))
            || !written.is_empty() && !written.iter().any(wrapper::has_parts)
    };
    wrapper::wraps(result, &|it| written.contains(it))
        || wrapper::has_parts(result) && is_other_form()
}

/// Whether a string is a written value with a prefix or a suffix, as in `"b@2"`.
fn has_label(result: &Value, written: &HashSet<Value>) -> bool {
    let Value::Text(text) = result else { return false };
    let is_written = |part: &str| {
        let is_number = part.parse().is_ok_and(|it| written.contains(&Value::Int(it)));
        !part.is_empty() && part.len() < text.len() && (is_number || written.contains(&part.into()))
    };
    let separators = text.match_indices(|it: char| it.is_ascii_punctuation() || it == ' ');
    let cuts =
        Vec::from_iter(separators.map(|(at, _)| at).take(SEPARATORS_MAX).chain([text.len()]));
    let mut starts = [0].into_iter().chain(cuts.iter().map(|it| it + 1));
    starts.any(|start| cuts.iter().any(|end| text.get(start..*end).is_some_and(is_written)))
}

fn is_read(f: &str) -> bool {
    matches!(f, "r" | "read" | "get" | "dequeue" | "drain")
}

/// The values of a transaction's reads, or else of its other micro-operations.
fn of_steps(transaction: &Value, are_reads: bool) -> Vec<Value> {
    let value = |step: &Value| match step.as_list()? {
        [f, _, value] if f.as_name().is_some_and(is_read) == are_reads => Some(value.clone()),
        _ => None,
    };
    transaction.as_list().unwrap_or_default().iter().filter_map(value).collect()
}

fn arguments(Event { f, value, .. }: &Event) -> Vec<Value> {
    match value.as_list() {
        _ if is_transaction(value) => of_steps(value, false),
        _ if is_read(f) => Vec::new(),
        Some([_, new]) if &**f == "cas" => vec![new.clone()],
        _ => vec![value.clone()],
    }
}

fn observations(Event { f, value, .. }: &Event, returned: Returned) -> Vec<Value> {
    let results = match is_transaction(value) {
        true => of_steps(value, true),
        false => Vec::from_iter(is_read(f).then(|| value.clone())),
    };
    match returned == Returned::Elements || &**f == "drain" {
        true => results.iter().flat_map(|it| it.items().unwrap_or_default().to_vec()).collect(),
        false => results,
    }
}
