//! Evidence of earlier versions, and the functions that [`Evidence`] supersedes.
//!
//! Current verdicts cite operations and events both as sentences and as typed fields. Earlier
//! verdicts have only the sentences. No other module parses these sentences.

use serde_json::{Value as Json, json};

use crate::RunDir;
use crate::evidence::fields::{Call, EventPlace, Evidence, summary};

/// Reads evidence, and recovers absent fields from its sentences.
pub(crate) fn read(json: &Json) -> Evidence {
    let mut it = Evidence::of_json(json);
    // A current finding without lines cites another history than that of its run.
    if it.lines.is_empty() && json.get("finding").is_none() {
        it.lines = it.operations.iter().filter_map(|sentence| parse_lines(sentence)).collect();
    }
    if it.calls.is_empty() {
        it.calls = it.operations.iter().map(|sentence| parse_call(sentence)).collect();
    }
    if it.places.is_empty() {
        it.places = it.events.iter().filter_map(|sentence| parse_place(sentence)).collect();
    }
    if it.around_places.is_empty() {
        it.around_places = it.around.iter().map(|sentence| parse_place(sentence)).collect();
    }
    if it.summaries.is_empty() {
        let summarise = |(sentence, place): (&String, &EventPlace)| {
            let action = it.around.iter().find_map(|other| description(other, place));
            description(sentence, place)
                .map_or_else(|| sentence.clone(), |claim| summary(&place.node, claim, action))
        };
        it.summaries = it.events.iter().zip(&it.places).map(summarise).collect();
    }
    it
}

/// Parses the line numbers in a sentence such as `line 9-10: process 0 write 5 -> ok`.
fn parse_lines(sentence: &str) -> Option<Vec<u64>> {
    let (lines, _) = sentence.strip_prefix("line ")?.split_once(':')?;
    lines.split('-').map(|line| line.parse().ok()).collect()
}

/// Parses the operation in a sentence such as
/// `line 9-10: process 0 write key "k" 5 -> ok [1.1505 to 1.1532 s at n2]`.
fn parse_call(sentence: &str) -> Call {
    let Some((process, rest)) =
        sentence.split_once(": process ").and_then(|(_, rest)| rest.split_once(' '))
    else {
        let text = sentence.split_once(": ").map_or(sentence, |(_, text)| text);
        return Call { f: text.to_owned(), ..Call::default() };
    };
    let (rest, note) = match rest.strip_suffix(']').and_then(|it| it.rsplit_once(" [")) {
        Some((rest, note)) if note.contains(" s at ") => (rest, Some(note.to_owned())),
        _ => (rest, None),
    };
    let (rest, outcome) = split(rest, " -> ");
    let (f, rest) = split(rest, " ");
    let (key, input) = match rest.and_then(|it| it.strip_prefix("key ")).map(|it| split(it, " ")) {
        Some((key, input)) => (Some(key), input),
        None => (None, rest),
    };
    let [key, input, outcome] = [key, input, outcome].map(|part| part.map(str::to_owned));
    Call { process: process.parse().ok(), f: f.to_owned(), key, input, outcome, note }
}

fn split<'a>(text: &'a str, separator: &str) -> (&'a str, Option<&'a str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

/// Parses the event position in a sentence such as
/// `n2 (incarnation 1, event 642, term 3): leads term 3`. Callers of [`of_events`] may pass the current wording.
fn parse_place(sentence: &str) -> Option<EventPlace> {
    let (node, rest) = sentence.split_once(" (")?;
    let (incarnation, rest) = match rest.strip_prefix("event ") {
        Some(rest) => ("0", rest),
        None => {
            let rest = rest.strip_prefix("incarnation ").or(rest.strip_prefix("after restart "))?;
            rest.split_once(", event ")?
        }
    };
    let seq = rest.split([',', ')']).next()?;
    Some(EventPlace {
        node: node.into(),
        incarnation: incarnation.parse().ok()?,
        seq: seq.parse().ok()?,
    })
}

/// The sentence without its prefix, if it is about the event at `place`.
fn description<'a>(sentence: &'a str, place: &EventPlace) -> Option<&'a str> {
    let (_, description) = sentence.split_once("): ")?;
    (parse_place(sentence)? == *place).then_some(description)
}

/// Evidence that cites operations by their sentences and history lines.
#[deprecated(note = "use `Evidence::of_operations` or `Evidence::of_calls`")]
pub fn of_operations(sentences: Vec<String>, lines: &[Vec<u64>]) -> Json {
    json!({ "operations": sentences, "lines": lines })
}

/// Evidence that cites trace events by their sentences and places.
#[deprecated(note = "use `Evidence::of_events`")]
pub fn of_events(sentences: Vec<String>, places: &[EventPlace]) -> Json {
    json!({ "events": sentences, "places": places })
}

/// The history lines of each cited operation.
#[deprecated(note = "use `Evidence::of(check).lines`")]
pub fn lines(evidence: &Json) -> Vec<Vec<u64>> {
    read(evidence).lines
}

/// The positions of each cited operation's events; `None` in verdicts of earlier versions.
#[deprecated(note = "use `Evidence::of(check).order`")]
pub fn order(evidence: &Json) -> Option<Vec<Vec<u64>>> {
    read(evidence).order
}

/// The positions of the cited trace events.
#[deprecated(note = "use `Evidence::of(check).places`")]
pub fn places(evidence: &Json) -> Vec<EventPlace> {
    read(evidence).places
}

/// The index of the Raft group whose traces have the cited events.
#[deprecated(note = "use `Evidence::of(check).group_index`")]
pub fn group(evidence: &Json) -> Option<usize> {
    read(evidence).group_index
}

/// The view of `run` whose traces have the cited events.
#[deprecated(note = "use `Evidence::traces_in`")]
pub fn in_group(run: &RunDir, evidence: &Json) -> RunDir {
    read(evidence).traces_in(run)
}

/// Parses the event position at the start of a trace event's sentence.
#[deprecated(note = "use `places` and `around_places` of `Evidence`")]
pub fn place_in(sentence: &str) -> Option<EventPlace> {
    parse_place(sentence)
}

/// The times of everything that the evidence cites, in nanoseconds of the run.
#[deprecated(note = "use `Evidence::times`")]
pub fn times(run: &RunDir, evidence: &Json) -> Vec<u64> {
    read(evidence).times(run)
}
