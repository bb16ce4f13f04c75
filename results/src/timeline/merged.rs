//! Node logs, traces, messages, faults and operations as one stream in run time: a k-way merge of
//! their files.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use protocol::NodeId;
use serde::Serialize;
use serde_json::Value as Json;

use super::{effective_faults, push_faults, text};
use crate::calls::ApiCalls;
use crate::marks::{RunTimes, UNKNOWN};
use crate::message_log::{self, Message, Messages};
use crate::ops::{self, Event, Op, Phase};
use crate::run_dir::traced_incarnations;
use crate::{FaultEvent, RunDir, RunManifest};

/// The history is read from this long before the interval, because a completion takes its client
/// and keys from its invocation.
const LOOK_BACK_NS: u64 = 30_000_000_000;

/// The source of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A line of a node's log.
    Log,
    /// An event of the fault log, or an API call of the operator.
    Fault,
    /// An invocation or completion.
    Op,
    /// A trace event.
    Trace,
    /// A message, at the time at which it was sent.
    Message,
    /// The start or exit of an incarnation.
    Process,
    /// The output of a print statement in a replay.
    Print,
}

impl Kind {
    /// All kinds.
    pub const ALL: &[Kind] =
        &[Kind::Log, Kind::Fault, Kind::Op, Kind::Trace, Kind::Message, Kind::Process, Kind::Print];

    /// Its name in flags and output.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Log => "log",
            Kind::Fault => "fault",
            Kind::Op => "op",
            Kind::Trace => "trace",
            Kind::Message => "message",
            Kind::Process => "process",
            Kind::Print => "print",
        }
    }
}

/// A line of the merged view.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// Nanoseconds since the start of the run, if known.
    pub time: Option<u64>,
    /// Whether the time is an estimate.
    pub approximate: bool,
    /// Its source.
    pub kind: Kind,
    /// The node that wrote it, or that the operation was sent to.
    pub node: Option<NodeId>,
    /// The log line, or a description. Not escaped.
    pub text: String,
    /// The record of the operation, trace event or message.
    #[serde(skip_serializing_if = "Json::is_null")]
    pub record: Json,
    /// The history's line of an operation's invocation.
    #[serde(skip)]
    pub line: Option<u64>,
}

impl Entry {
    /// An entry without a record.
    pub fn new(time: u64, kind: Kind, node: Option<&NodeId>, text: String) -> Entry {
        let time = (time != UNKNOWN).then_some(time);
        let (node, record) = (node.cloned(), Json::Null);
        Entry { time, approximate: false, kind, node, text, record, line: None }
    }
}

/// Selects entries.
#[derive(Clone, Debug)]
pub struct Filter {
    /// The interval. Lines of unknown time are included if it ends at `u64::MAX`.
    pub times: RangeInclusive<u64>,
    /// The nodes. Does not apply to faults. A message must be between them, or else of the only one.
    pub nodes: Vec<NodeId>,
    /// The kinds.
    pub kinds: Vec<Kind>,
    /// The key to select. This filter applies to operations only.
    pub key: Option<String>,
}

impl Filter {
    /// Everything about these nodes in an interval.
    pub fn new(nodes: &[NodeId], times: RangeInclusive<u64>) -> Filter {
        Filter { times, nodes: nodes.to_vec(), kinds: Kind::ALL.to_vec(), key: None }
    }
}

type Source<'a> = Box<dyn Iterator<Item = Entry> + 'a>;

/// Streams the selected entries in time order. Unreadable files contribute none.
pub fn entries<'a>(
    run: &'a RunDir,
    clock: &'a RunTimes,
    filter: &'a Filter,
) -> impl Iterator<Item = Entry> + 'a {
    entries_with(run, clock, filter, Vec::new())
}

/// Like [`entries`], merged with further entries in time order, which the filter's kinds do not affect.
pub fn entries_with<'a>(
    run: &'a RunDir,
    clock: &'a RunTimes,
    filter: &'a Filter,
    more: Vec<Entry>,
) -> impl Iterator<Item = Entry> + 'a {
    let (heals, faults) = super::split_heals(effective_faults(run, clock));
    // The order of the sources breaks ties.
    let mut sources = vec![(Kind::Fault, of_faults(&heals))];
    sources.extend(filter.nodes.iter().map(|node| (Kind::Process, of_process(clock, node, false))));
    sources.push((Kind::Print, Box::new(more.into_iter())));
    for node in &filter.nodes {
        sources.push((Kind::Trace, of_traces(run, clock, node, filter)));
        sources.push((Kind::Log, of_log(run, clock, node, filter)));
    }
    sources.push((Kind::Op, of_history(run, filter)));
    if filter.kinds.contains(&Kind::Message) {
        sources.push((Kind::Message, of_messages(run, filter)));
    }
    sources.push((Kind::Fault, of_faults(&faults)));
    sources.extend(filter.nodes.iter().map(|node| (Kind::Process, of_process(clock, node, true))));
    if filter.kinds.contains(&Kind::Fault) {
        let calls = ApiCalls::of_operator(run).into_iter();
        let calls = calls.map(|it| Entry::new(it.time, Kind::Fault, None, it.to_string()));
        sources.push((Kind::Fault, Box::new(calls)));
    }
    sources.retain(|(kind, _)| filter.kinds.contains(kind) || *kind == Kind::Print);
    let mut sources: Vec<_> = sources.into_iter().map(|(_, source)| source.peekable()).collect();
    let time = |entry: &Entry| entry.time.unwrap_or(UNKNOWN);
    std::iter::from_fn(move || {
        let heads = sources.iter_mut().enumerate();
        let (_, at) = heads.filter_map(|(at, source)| Some((time(source.peek()?), at))).min()?;
        sources[at].next()
    })
    .filter(move |entry| filter.times.contains(&time(entry)))
}

fn of_faults<'a>(faults: &[FaultEvent]) -> Source<'a> {
    let mut steps = Vec::new();
    push_faults(faults, &mut steps);
    Box::new(steps.into_iter().map(|step| Entry::new(step.time, Kind::Fault, None, step.text)))
}

fn of_process<'a>(clock: &'a RunTimes, node: &'a NodeId, exits: bool) -> Source<'a> {
    let lifetimes = clock.lifetimes(node).filter(|_| !clock.is_estimated());
    Box::new(lifetimes.filter_map(move |(number, start, exit)| {
        let (time, text) = match (exits, number) {
            (true, _) => (exit?, "the process exits".to_owned()),
            (false, 0) => (start, "the process starts".to_owned()),
            (false, _) => (start, format!("the process starts again (restart {number})")),
        };
        Some(Entry::new(time, Kind::Process, Some(node), text))
    }))
}

fn of_log<'a>(run: &RunDir, clock: &'a RunTimes, node: &'a NodeId, filter: &Filter) -> Source<'a> {
    Box::new(clock.log(run, node, filter.times.clone()).map(move |(time, line)| {
        let text = String::from_utf8_lossy(line.trim_ascii_end()).into_owned();
        Entry { approximate: clock.is_estimated(), ..Entry::new(time, Kind::Log, Some(node), text) }
    }))
}

fn of_traces<'a>(
    run: &'a RunDir,
    clock: &'a RunTimes,
    node: &'a NodeId,
    filter: &'a Filter,
) -> Source<'a> {
    let incarnations = traced_incarnations(&run.trace_dir(node)).unwrap_or_default().into_iter();
    let lines = incarnations.flat_map(move |it| clock.trace(run, node, it, filter.times.clone()));
    let mut latest = 0;
    Box::new(lines.filter_map(move |(time, line)| {
        let record: Json = serde_json::from_slice(&line).ok()?;
        let mut words = format!("{} term={}", text(&record, "ev"), record["term"]);
        for (name, value) in record.as_object()? {
            if !["v", "node", "inc", "seq", "t_ns", "ev", "term"].contains(&name.as_str()) {
                let _ = write!(words, " {name}={value}");
            }
        }
        // Threads may write their events out of timestamp order.
        latest = time.max(latest);
        let entry = Entry::new(latest, Kind::Trace, Some(node), words);
        Some(Entry { record, approximate: clock.is_estimated(), ..entry })
    }))
}

/// The messages of clients are left out if their operations are shown.
fn of_messages<'a>(run: &'a RunDir, filter: &'a Filter) -> Source<'a> {
    let nodes = RunManifest::read(&run.manifest()).map_or_default(|it| it.nodes);
    let is_selected = move |Message { record, .. }: &Message| {
        let ends = [&record.src, &record.dest];
        let count = |among: &[NodeId]| {
            ends.iter().filter(|end| among.iter().any(|it| it.as_str() == **end)).count()
        };
        match count(&nodes) {
            2 => count(&filter.nodes) >= filter.nodes.len().min(2),
            _ => count(&filter.nodes) > 0 && !filter.kinds.contains(&Kind::Op),
        }
    };

    let since = filter.times.start().saturating_sub(message_log::LOOK_BACK_NS);
    let all = Messages::read(run, *filter.times.end(), move |it| it.time >= since);
    Box::new(all.filter(is_selected).map(|message| {
        let (record, sender) = (&message.record, message.record.src.as_str().into());
        let entry = Entry::new(record.time, Kind::Message, Some(&sender), message.to_string());
        let text = serde_json::to_string(record).expect("a record has string keys");
        Entry { record: text.parse().unwrap_or_default(), ..entry }
    }))
}

fn of_history<'a>(run: &RunDir, filter: &'a Filter) -> Source<'a> {
    let is_selected = |op: &Op| {
        op.node.as_ref().is_none_or(|node| filter.nodes.contains(node))
            && filter.key.as_ref().is_none_or(|key| {
                is_key(&op.key, key) || has_key(&op.argument, key) || has_key(op.value(), key)
            })
    };
    let events = ops::events(run, &filter.times, LOOK_BACK_NS);
    Box::new(events.filter(move |event| is_selected(&event.op)).map(|event| Entry {
        record: event.record(),
        line: Some(event.op.line),
        ..Entry::new(event.time, Kind::Op, event.op.node.as_ref(), describe(&event))
    }))
}

/// `c0 ok read k1 7`.
fn describe(Event { phase, op, .. }: &Event) -> String {
    let client = match op.client.as_str() {
        "" => format!("process {}", op.process),
        client => client.to_owned(),
    };
    let kind = if *phase == Phase::Invocation { "invoke" } else { op.outcome.name() };
    let value = if op.is_ok() { op.value() } else { &op.argument };

    let mut words = format!("{client} {kind} {}", op.label(value));
    if !op.error().is_empty() {
        let _ = write!(words, " error={}", Json::from(op.error()));
    }
    match phase {
        Phase::Timeout => words + " (a late reply follows)",
        Phase::LateReply => words + " (late reply)",
        Phase::Invocation | Phase::Completion => words,
    }
}

fn is_key(value: &Json, key: &str) -> bool {
    match value {
        Json::Number(number) => key.parse().is_ok_and(|key: serde_json::Number| key == *number),
        other => other == key,
    }
}

/// Looks for a `key` field at any depth, and for micro-operations `[f, key, …]`.
fn has_key(value: &Json, key: &str) -> bool {
    match value {
        Json::Object(fields) => {
            is_key(&value["key"], key) || fields.values().any(|field| has_key(field, key))
        }
        Json::Array(items) => items
            .iter()
            .any(|item| (item[0].is_string() && is_key(&item[1], key)) || has_key(item, key)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::tests::{LATE_REPLY, run_with};

    #[test]
    fn a_late_reply_and_its_timeout_refer_to_each_other() {
        let (_out, run) = run_with(LATE_REPLY);
        let filter = Filter { key: Some("k1".into()), ..Filter::new(&["n2".into()], 20..=50) };

        assert_eq!(
            Vec::from_iter(of_history(&run, &filter).map(|entry| entry.text)),
            [
                r#"c0 info write k1 101 error="timeout" (a late reply follows)"#,
                "c0 ok write k1 101 (late reply)",
            ]
        );
    }
}
