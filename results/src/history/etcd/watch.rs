//! The records of `watch.json`.

use std::ops::RangeInclusive;

use serde_json::Value as Json;

use super::Translated;
use super::record::Record;
use crate::history::timestamp;

/// A watch, and the times of its first and last responses.
pub(super) fn translate(
    record: &mut Record,
    omit: &mut dyn FnMut(&str),
) -> (Translated, RangeInclusive<i128>) {
    omit("times and header revisions of watch responses");
    let mut request = Record::from(record.take("Request"));
    // The suite added `IsCreate` together with `WithPrevKV`, and later versions omit `IsCreate`
    // when it is false. If the request has `WithPrevKV`, an absent `IsCreate` therefore means
    // false.
    let has_is_create = !request.take("WithPrevKV").is_null();
    request.take("WithProgressNotify");
    let fields = [
        ("key", request.key()),
        ("prefix", request.nonzero("WithPrefix")),
        ("untimed", true.into()),
        ("revision", request.nonzero("Revision")),
    ];
    let (mut responses, mut times) = (Vec::new(), Vec::new());
    for mut response in record.records(&["Responses"]) {
        times.extend(timestamp::of(&response.take("Time")));
        if response.flag("Error") {
            omit("errors that ended watches");
        }
        let revision = response.take("Revision");
        let progress = if response.flag("IsProgressNotify") { revision } else { Json::Null };
        let events = response.records(&["Events"]).into_iter().map(|it| event(it, has_is_create));
        responses.push(response.finish([("events", events.collect()), ("progress", progress)]));
    }
    let [first, last] = [times.iter().min(), times.iter().max()].map(|it| it.copied().unwrap_or(0));
    let output = Some(Record::default().finish([("responses", responses.into())]));
    (Translated { f: "watch".to_owned(), input: request.finish(fields), output }, first..=last)
}

fn event(mut record: Record, has_is_create: bool) -> Json {
    let kind = record.take("Type");
    let kind = kind.as_str().unwrap_or_default().trim_end_matches("-operation");
    let is_create = match record.take("IsCreate") {
        Json::Null if has_is_create => false.into(),
        recorded => recorded,
    };
    let previous = match record.take("PrevValue") {
        Json::Null => Json::Null,
        previous => Record::from(previous).into_kv(Json::Null, false),
    };
    let fields = [
        ("type", kind.into()),
        ("key", record.key()),
        ("value", if kind == "put" { record.value() } else { Json::Null }),
        ("mod_revision", record.int("Revision")),
        ("is_create", is_create),
        ("prev_kv", previous),
    ];
    record.finish(fields)
}
