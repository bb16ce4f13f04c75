//! The parts of a violation's evidence that programs read: where its operations and trace events
//! stand.
//!
//! `operations` and `events` are sentences for people. Beside them `lines` and `places` say the same as
//! numbers. Verdicts that were written before these fields existed have only the sentences, whose
//! beginnings are read instead.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::RunDir;
use crate::marks::RunTimes;
use crate::window::{ALWAYS, time_of};

/// Where a trace event stands.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventPlace {
    /// The node that traced it.
    pub node: NodeId,
    /// The node's incarnation.
    pub incarnation: u32,
    /// The event's number within the incarnation.
    pub seq: u64,
}

/// Evidence that rests on operations: their sentences, and the lines of their events in the history.
pub fn of_operations(sentences: Vec<String>, lines: &[Vec<u64>]) -> Json {
    json!({ "operations": sentences, "lines": lines })
}

/// Evidence that rests on trace events: their sentences and places.
pub fn of_events(sentences: Vec<String>, places: &[EventPlace]) -> Json {
    json!({ "events": sentences, "places": places })
}

/// For each operation of the evidence the lines of its events: one, or two if it completed.
pub fn lines(evidence: &Json) -> Vec<Vec<u64>> {
    if let Some(lines) = field(evidence, "lines") {
        return lines;
    }
    // `line 9-10: process 0 write 5 -> ok`
    let of_sentence = |sentence: &str| -> Option<Vec<u64>> {
        let (lines, _) = sentence.strip_prefix("line ")?.split_once(':')?;
        lines.split('-').map(|line| line.parse().ok()).collect()
    };
    sentences(evidence, "operations").filter_map(of_sentence).collect()
}

/// For each operation of the evidence the places of its events among all events of the history that was judged;
/// `None` in verdicts of earlier versions.
pub fn order(evidence: &Json) -> Option<Vec<Vec<u64>>> {
    field(evidence, "order")
}

/// Where the trace events of the evidence stand.
pub fn places(evidence: &Json) -> Vec<EventPlace> {
    if let Some(places) = field(evidence, "places") {
        return places;
    }
    sentences(evidence, "events").filter_map(place_in).collect()
}

/// The index of the Raft group in whose traces the events of the evidence stand.
pub fn group(evidence: &Json) -> Option<usize> {
    field(evidence, "group_index")
}

/// The run with the traces that the evidence refers to.
pub fn in_group(run: &RunDir, evidence: &Json) -> RunDir {
    group(evidence).map_or_else(|| run.clone(), |group| run.of_group(group))
}

/// The place that a sentence about a trace event begins with, as in
/// `n2 (incarnation 1, event 642, term 3): leads term 3`.
pub fn place_in(sentence: &str) -> Option<EventPlace> {
    let (node, rest) = sentence.split_once(" (incarnation ")?;
    let (incarnation, rest) = rest.split_once(", event ")?;
    let seq = rest.split([',', ')']).next()?;
    Some(EventPlace {
        node: node.into(),
        incarnation: incarnation.parse().ok()?,
        seq: seq.parse().ok()?,
    })
}

/// When everything happened that the evidence names, in nanoseconds of the run. Operations count with all their
/// events.
pub fn times(run: &RunDir, evidence: &Json) -> Vec<u64> {
    let mut times = of_lines(run, &lines(evidence).into_iter().flatten().collect());
    times.extend(event_times(&in_group(run, evidence), &places(evidence)).into_values());
    // Exits bear their time themselves.
    let exits = evidence.as_array().into_iter().flatten();
    times.extend(exits.filter_map(|exit| exit.get("time").and_then(Json::as_u64)));
    times
}

/// The times of these lines of the history.
fn of_lines(run: &RunDir, named: &BTreeSet<u64>) -> Vec<u64> {
    let (Some(last), Ok(file)) = (named.last(), File::open(run.history())) else {
        return Vec::new();
    };
    let (mut file, mut line, mut times) = (BufReader::new(file), Vec::new(), Vec::new());
    for at in 1..=*last {
        line.clear();
        if !file.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            break;
        }
        if named.contains(&at) {
            times.extend(time_of(&line, "time"));
        }
    }
    times
}

/// When trace events happened, in nanoseconds of the run. Those that are not in the traces any more are left out.
pub fn event_times(run: &RunDir, places: &[EventPlace]) -> BTreeMap<EventPlace, u64> {
    let mut named: BTreeMap<(&NodeId, u32), BTreeSet<u64>> = BTreeMap::new();
    for EventPlace { node, incarnation, seq } in places {
        named.entry((node, *incarnation)).or_default().insert(*seq);
    }
    let mut times = BTreeMap::new();
    let clock = std::cell::LazyCell::new(|| RunTimes::read(run));
    for ((node, incarnation), events) in named {
        // Events are numbered from 0 without gaps, a line each.
        let numbers = 0..=events.last().copied().unwrap_or(0);
        let lines = numbers.zip(clock.trace(run, node, incarnation, ALWAYS));
        for (seq, (time, _)) in lines.filter(|(seq, _)| events.contains(seq)) {
            times.insert(EventPlace { node: node.clone(), incarnation, seq }, time);
        }
    }
    times
}

fn field<T: for<'a> Deserialize<'a>>(evidence: &Json, name: &str) -> Option<T> {
    T::deserialize(evidence.get(name)?).ok()
}

fn sentences<'a>(evidence: &'a Json, name: &str) -> impl Iterator<Item = &'a str> {
    let items = evidence.get(name).and_then(Json::as_array);
    items.into_iter().flatten().filter_map(Json::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_whatever_the_sentences_say() {
        let evidence =
            of_operations(vec!["a write".into(), "a read".into()], &[vec![9, 10], vec![19]]);
        assert_eq!(lines(&evidence), [vec![9, 10], vec![19]]);
        let place = EventPlace { node: "n2".into(), incarnation: 1, seq: 642 };
        let evidence = of_events(vec!["n2 leads".into()], std::slice::from_ref(&place));
        assert_eq!(places(&evidence), [place]);
        assert!(lines(&Json::Null).is_empty() && places(&Json::Null).is_empty());
    }

    #[test]
    fn verdicts_without_the_fields_are_read_by_their_sentences() {
        let evidence = json!({
            "operations": ["line 9-10: process 0 write key \"k0\" 5 -> ok", "line 19: process 1 read", "others"],
            "events": ["n2 (incarnation 1, event 642, term 3): leads term 3", "n1 (incarnation 0, event 7): starts"],
        });
        assert_eq!(lines(&evidence), [vec![9, 10], vec![19]]);
        let place =
            |node: &str, incarnation, seq| EventPlace { node: node.into(), incarnation, seq };
        assert_eq!(places(&evidence), [place("n2", 1, 642), place("n1", 0, 7)]);
    }
}
