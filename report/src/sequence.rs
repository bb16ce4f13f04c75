//! A sequence diagram of the messages and events up to a given time. It has a column per node, and
//! one for all clients.
//!
//! The script steps through its lines, and shows each node's state at that time.

use std::collections::BTreeMap;

use maud::{Html, html};
use results::manifest::RunManifest;
use results::marks::RunTimes;
use results::message_log::{self, Fate, MessageRecord};
use results::status_log::StatusRecord;
use results::{RunDir, timeline, window};
use serde_json::Value as Json;

use crate::shown::{Shown, json, seconds};

/// The maximum number of messages in the diagram, and of lines of any kind.
const MESSAGES_MAX: usize = 700;
const LINES_MAX: usize = 1_800;
/// The diagram's length in nanoseconds if no messages were recorded.
const DEFAULT_LENGTH_NS: u64 = 1_000_000_000;
/// The width of a column, in SVG user units.
const COLUMN: usize = 100;

struct Line {
    time: u64,
    /// The columns of sender and recipient. They are equal for an event, and absent for a fault.
    columns: Option<(usize, usize)>,
    text: String,
    class: &'static str,
}

/// The rendered diagram.
#[derive(Debug, Default)]
pub(crate) struct Diagram {
    /// `None` if nothing was recorded.
    pub markup: Option<Html>,
    /// Whether the message log is truncated before the diagram's end.
    pub is_truncated: bool,
}

/// The diagram up to the time `until`. Client events start hidden, unless the finding cites
/// operations.
pub fn diagram(
    run: &RunDir,
    manifest: &RunManifest,
    until: u64,
    is_about_clients: bool,
) -> Diagram {
    let nodes: Vec<&str> = manifest.nodes.iter().map(|id| id.as_str()).collect();
    let clients = nodes.len();
    let column = |name: &str| nodes.iter().position(|node| *node == name).unwrap_or(clients);

    let last = message_log::last_until(&run.messages(), until, MESSAGES_MAX);
    let (messages, is_truncated) = last.map_or_default(|last| (last.messages, last.is_cut));
    let first = messages.first().map(|message| message.time);
    let from = first.unwrap_or_else(|| until.saturating_sub(DEFAULT_LENGTH_NS));

    let clock = RunTimes::read(run);
    let line = |message: &MessageRecord| {
        let mut line = of_message(message, &column, clients);
        // A message is recorded when it is forwarded, which may be after its sender has exited.
        if clock.is_down(&message.src.as_str().into(), message.time) {
            line.text += " (in flight when its sender exited)";
        }
        line
    };
    let mut lines: Vec<Line> = messages.iter().map(line).collect();

    lines.extend(timeline::between(run, &(from..=until)).into_iter().map(|step| {
        let columns = (!step.at.is_empty()).then(|| (column(&step.at), column(&step.at)));
        let class = match columns {
            None => "fault",
            Some((at, _)) if at == clients && !is_about_clients => "quiet",
            Some(_) => "did",
        };
        Line { time: step.time, columns, text: step.text, class }
    }));

    // Faults and routine lines alone make no diagram.
    if lines.iter().all(|it| it.columns.is_none() || it.class == "quiet")
        && messages
            .iter()
            .all(|it| column(it.src.as_str()).max(column(it.dest.as_str())) == clients)
    {
        return Diagram { markup: None, is_truncated };
    }

    lines.sort_by_key(|line| line.time);
    let lines = &lines[lines.len().saturating_sub(LINES_MAX)..];
    let states = states(run, &clock, &nodes, from, until);
    let width = (clients + 1) * COLUMN;

    let markup = html! {
        div #sequence .sequence data-columns=(clients + 1) data-from=[lines.first().map(|it| it.time)] data-to=(until) {
            div .head {
                p .controls hidden {
                    button type="button" data-step="-1" { "◀ previous" }
                    button type="button" data-step="1" { "next ▶" }
                    label { input type="checkbox" data-hide="quiet" checked; " hide routine messages" }
                    span .hint { " Step with the ↑ and ↓ keys." }
                }
                div .columns {
                    div .names {
                        @for node in &manifest.nodes { div { b { (Shown(&manifest.label(node))) } span .state {} } }
                        div { b { "clients" } }
                    }
                }
            }
            ol tabindex="0" aria-label="Messages and events up to the finding" {
                @for line in lines {
                    li class=(line.class) data-t=(line.time) {
                        time { (seconds(line.time)) }
                        (drawing(line, width))
                        span { (Shown(&line.text)) }
                    }
                }
            }
            script type="application/json" id="states" { (json(&states)) }
        }
    };
    Diagram { markup: Some(markup), is_truncated }
}

fn of_message(message: &MessageRecord, column: &dyn Fn(&str) -> usize, clients: usize) -> Line {
    let MessageRecord { src, dest, kind, .. } = message;
    let fate = match message.fate {
        Fate::Delivered => "",
        Fate::Dropped => ", lost",
        Fate::Delayed => ", late",
        Fate::Duplicated => ", twice",
        Fate::Held => ", delayed until now",
        Fate::Reordered => ", reordered",
        Fate::Replayed => ", to be redelivered",
        Fate::Lost => ", lost with its connection",
    };
    let is_of_client = column(src).max(column(dest)) == clients;
    let class = match message.fate {
        // De-emphasise client messages, because other steps already describe the clients'
        // operations.
        Fate::Delivered if is_routine(message) || is_of_client => "quiet",
        Fate::Delivered => "sent",
        Fate::Dropped | Fate::Lost => "lost",
        _ => "odd",
    };
    Line {
        time: message.time,
        columns: Some((column(src), column(dest))),
        text: format!("{src} → {dest}: {kind}{fate}"),
        class,
    }
}

/// Routine messages: successful replies, appends and heartbeats.
fn is_routine(message: &MessageRecord) -> bool {
    let kind = message.kind.to_lowercase();
    let is_refusal = ["conflict", "reject", "error", "fail"].iter().any(|word| kind.contains(word));
    let is_usual =
        ["_ok", "response", "append", "heartbeat"].iter().any(|word| kind.contains(word));
    is_usual && !is_refusal
}

fn drawing(line: &Line, width: usize) -> Html {
    let middle = |column: usize| column * COLUMN + COLUMN / 2;
    html! {
        svg viewBox=(format!("0 0 {width} 16")) preserveAspectRatio="none" aria-hidden="true" {
            @match line.columns {
                Some((from, to)) if from != to => {
                    @let (from, to) = (middle(from), middle(to));
                    @let head = if to > from { to - 12 } else { to + 12 };
                    path d=(format!("M{from} 8H{to}M{head} 3L{to} 8L{head} 13")) {}
                },
                Some((at, _)) => rect x=(middle(at) - 5) y="3" width="10" height="10" {},
                None => path d=(format!("M0 8H{width}")) {},
            }
        }
    }
}

/// The state changes of the nodes, as time, column and text.
fn states(
    run: &RunDir,
    clock: &RunTimes,
    nodes: &[&str],
    from: u64,
    until: u64,
) -> Vec<(u64, usize, String)> {
    let mut known: BTreeMap<usize, NodeState> = BTreeMap::new();
    let mut states = Vec::new();
    let column = |name: &str| nodes.iter().position(|node| *node == name);

    let before = from.saturating_sub(DEFAULT_LENGTH_NS)..=from;
    let samples = window::lines(&run.statuses(), "time", &before);
    for sample in
        samples.into_iter().filter_map(|it| serde_json::from_value::<StatusRecord>(it).ok())
    {
        let Some(at) = column(sample.node.as_str()) else { continue };
        let state = known.entry(at).or_default();
        (state.role, state.term, state.commit) =
            (Some(sample.role), Some(sample.term), Some(sample.commit));
    }
    for (at, state) in &known {
        states.push((from, *at, state.text()));
    }

    let mut events = timeline::traces_between(run, &(from..=until));
    let time = |event: &Json| event["t_ns"].as_u64().unwrap_or(0);
    events.sort_by_key(time);
    for event in &events {
        let Some(at) = column(event["node"].as_str().unwrap_or_default()) else { continue };
        let state = known.entry(at).or_default();
        let old = state.text();
        let before = std::mem::replace(&mut state.term, event["term"].as_u64());
        // A partial trace may not show that a leader steps down, so infer it from a higher term.
        state.role.take_if(|role| role == "leader" && state.term > before);

        match event["ev"].as_str() {
            Some("start") => {
                (state.role, state.last_index) =
                    (Some("follower".to_owned()), event["last"].as_u64())
            }
            Some("leader") => state.role = Some("leader".to_owned()),
            Some("step") => {
                state.role = Some(event["role"].as_str().unwrap_or_default().to_owned())
            }
            Some("append") if event["ents"][0].is_array() => {
                let last = event["ents"].as_array().and_then(|entries| entries.last());
                state.last_index = last.and_then(|entry| entry[0].as_u64());
            }
            Some("trunc") if event["from_idx"].is_u64() => {
                state.last_index = event["from_idx"].as_u64().map(|from| from.saturating_sub(1));
            }
            Some("commit") => state.commit = event["idx"].as_u64().or(state.commit),
            _ => {}
        }

        let new = state.text();
        if new != old {
            states.push((time(event), at, new));
        }
    }

    for (at, &node) in nodes.iter().enumerate() {
        let node = node.into();
        if clock.is_down(&node, from) {
            states.push((from, at, "down".to_owned()));
        }
        for (_, start, exit) in clock.lifetimes(&node) {
            // Subtract 1 ns, so that "started" sorts before any state that the new incarnation
            // reports at its start time.
            let start = start.checked_sub(1);
            for (time, state) in [(start, "started"), (exit, "down")] {
                let time = time.filter(|time| (from..=until).contains(time));
                states.extend(time.map(|time| (time, at, state.to_owned())));
            }
        }
    }

    states.sort_by_key(|(time, ..)| *time);
    states
}

/// The known part of a node's Raft state.
#[derive(Default)]
struct NodeState {
    role: Option<String>,
    term: Option<u64>,
    last_index: Option<u64>,
    commit: Option<u64>,
}

impl NodeState {
    fn text(&self) -> String {
        let numbers = [("term", self.term), ("log to", self.last_index), ("commit", self.commit)];
        let numbers = numbers.map(|(label, number)| Some(format!("{label} {}", number?)));
        Vec::from_iter(self.role.clone().into_iter().chain(numbers.into_iter().flatten()))
            .join("\n")
    }
}
