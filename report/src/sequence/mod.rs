//! A sequence diagram of the messages and events around a run's findings and elections. It has a
//! column per node, and one for all clients.
//!
//! The script steps through its lines, and shows each node's state at that time.

mod selection;
mod states;

use std::collections::HashMap;

use maud::{Html, html};
use results::manifest::RunManifest;
use results::marks::RunTimes;
use results::message_log::{Fate, Message};
use results::{RunDir, timeline};

use self::selection::Selection;
pub(crate) use self::selection::{ELECTION_WORDS, Focus};
use self::states::{DOWN, States};
use crate::activity::Activity;
use crate::shown::{Shown, json, seconds};

/// A window shows at most this many events, or as many as it has messages.
const EVENTS_MIN: usize = 40;

#[derive(Default)]
struct Line {
    time: u64,
    /// The columns of sender and recipient. They are equal for an event, and absent for a fault.
    columns: Option<(usize, usize)>,
    text: String,
    /// Further lines of small print.
    notes: Vec<String>,
    class: &'static str,
    id: Option<String>,
}

/// The rendered diagram.
#[derive(Debug, Default)]
pub(crate) struct Diagram {
    /// `None` if nothing was recorded.
    pub markup: Option<Html>,
    /// Whether the message log is truncated.
    pub is_truncated: bool,
}

/// The id of a message's line.
pub(crate) fn anchor(message: &Message) -> String {
    format!("message-{:.12}", blake3::hash(format!("{:?}", message.id()).as_bytes()).to_hex())
}

/// The diagram. `logs` is the command that prints all messages.
pub fn diagram(
    run: &RunDir,
    manifest: &RunManifest,
    activity: &Activity,
    foci: &[Focus<'_>],
    logs: &Html,
) -> Diagram {
    let selection = Selection::read(run, activity, foci);
    let columns = Columns { manifest, activity, clock: RunTimes::read(run) };
    let clients = manifest.nodes.len();

    let mut lines = columns.events(run, foci, &selection);
    let is_telling = |it: &Line| it.columns.is_some() && it.class != "quiet";
    let is_between_nodes =
        |it: &Message| <[usize; 2]>::from(columns.of_ends(it)).iter().all(|it| *it < clients);
    if !lines.iter().any(is_telling) && !selection.messages.iter().any(is_between_nodes) {
        return Diagram { markup: None, is_truncated: selection.is_truncated };
    }

    let arrivals = selection
        .messages
        .iter()
        .filter(|it| is_of_election(it))
        .flat_map(|it| it.arrivals.first());
    let times =
        lines.iter().map(|it| it.time).chain(selection.messages.iter().map(|it| it.record.time));
    let times = times.chain(arrivals.map(|it| it.saturating_sub(1))).collect();
    let states = States::read(run, manifest, &columns.clock, &times, selection.windows.first());

    // A message is sent after the events of its instant, and a finding comes last.
    lines.extend(columns.messages(&selection.messages, foci, &states));
    lines.extend(foci.iter().filter_map(finding_line));
    lines.sort_by_key(|line| line.time);

    let spans = selection.windows.iter().map(|it| format!("{}-{}", it.start(), it.end()));
    let markup = html! {
        p .hint {
            "The numbers count on each link. "
            @if selection.omitted > 0 { (selection.omitted) " messages of elections are left out. " }
            "For all messages: " code .command tabindex="0" { (logs) " --only message" }
        }
        div #sequence .sequence style={ "--columns:" (clients + 1) } data-spans=(Vec::from_iter(spans).join(" ")) {
            (head(manifest))
            ol tabindex="0" aria-label="Messages and events" {
                @for (at, line) in lines.iter().enumerate() {
                    (line.render(at > 0 && selection.has_gap(lines[at - 1].time, line.time)))
                }
            }
            script type="application/json" id="states" { (json(&states.changes())) }
        }
    };
    Diagram { markup: Some(markup), is_truncated: selection.is_truncated }
}

fn head(manifest: &RunManifest) -> Html {
    html! {
        div .head {
            p .controls hidden {
                button type="button" data-step="-1" { "◀ previous" }
                button type="button" data-step="1" { "next ▶" }
                label { input type="checkbox" data-hide="quiet" autocomplete="off" checked; " hide routine messages" }
                span .hint { " Step with the ↑ and ↓ keys. Tick nodes to see only their messages." }
            }
            div .columns {
                div .names {
                    @for (at, node) in manifest.nodes.iter().enumerate() {
                        div {
                            label { input type="checkbox" data-node=(at) autocomplete="off" hidden; b { (Shown(&manifest.label(node))) } }
                            span .state {}
                        }
                    }
                    div { b { "clients" } }
                }
            }
        }
    }
}

fn finding_line(focus: &Focus<'_>) -> Option<Line> {
    let told = focus.finding?;
    let (text, id) = (format!("finding: {}", told.check.name), format!("at-{}", told.anchor));
    Some(Line { time: focus.time, text, class: "found", id: Some(id), ..Line::default() })
}

impl Line {
    /// The style sheet draws the arrow.
    fn render(&self, follows_gap: bool) -> Html {
        let shape = match self.columns {
            Some((from, to)) if from == to => Some("dot"),
            Some((from, to)) if from > to => Some("left"),
            _ => None,
        };
        html! {
            li class={ (self.class) @if follows_gap { " later" } } id=[&self.id] data-t=(self.time)
                style=[self.columns.map(|(from, to)| format!("--a:{from};--b:{to}"))] {
                time { (seconds(self.time)) }
                i class=[shape] {}
                span { (Shown(&self.text)) @for note in &self.notes { small { (Shown(note)) } } }
            }
        }
    }
}

/// Places a run's records in the columns.
struct Columns<'a> {
    manifest: &'a RunManifest,
    activity: &'a Activity,
    clock: RunTimes,
}

impl Columns<'_> {
    fn clients(&self) -> usize {
        self.manifest.nodes.len()
    }

    fn of(&self, name: &str) -> usize {
        self.manifest.nodes.iter().position(|it| it.as_str() == name).unwrap_or(self.clients())
    }

    fn of_ends(&self, message: &Message) -> (usize, usize) {
        (self.of(&message.record.src), self.of(&message.record.dest))
    }

    /// All steps within the windows, and the faults and new leaders between them.
    fn events(&self, run: &RunDir, foci: &[Focus<'_>], selection: &Selection) -> Vec<Line> {
        let mut lines = Vec::new();
        for window in &selection.windows {
            let is_about_clients =
                foci.iter().any(|it| it.is_about_clients && window.contains(&it.time));
            let messages = selection.messages.iter().filter(|it| window.contains(&it.record.time));
            let mut steps = timeline::between(run, window);
            steps.drain(..steps.len().saturating_sub(EVENTS_MIN.max(2 * messages.count())));

            lines.extend(steps.into_iter().map(|step| {
                let column = (!step.at.is_empty()).then(|| self.of(&step.at));
                let class = match column {
                    None => "fault",
                    Some(at) if at == self.clients() && !is_about_clients => "quiet",
                    Some(_) => "did",
                };
                let columns = column.zip(column);
                Line { time: step.time, columns, text: step.text, class, ..Line::default() }
            }));
        }

        let faults = timeline::fault_steps(run).into_iter();
        let faults = faults.map(|(it, text)| Line {
            time: it.time,
            text,
            class: "fault",
            ..Line::default()
        });
        let leaders = self.activity.nodes.iter().enumerate().flat_map(|(at, node)| {
            node.leads.iter().map(move |it| Line {
                time: it.from * 1_000,
                columns: Some((at, at)),
                text: format!("{} leads {}", node.name, it.what),
                class: "did",
                ..Line::default()
            })
        });
        lines.extend(faults.chain(leaders).filter(|it| selection.needs_context(it.time)));
        lines
    }

    fn messages(&self, messages: &[Message], foci: &[Focus<'_>], states: &States) -> Vec<Line> {
        let by_number = messages
            .iter()
            .filter_map(|it| Some(((&it.record.src, &it.record.dest, it.record.number?), it)));
        let by_number = HashMap::<_, _>::from_iter(by_number);

        let line = |message: &Message| {
            let record = &message.record;
            let is_cause = foci.iter().filter_map(Focus::cause).any(|it| it.id() == message.id());
            let (from, to) = self.of_ends(message);
            let class = match record.fate {
                _ if is_cause => "cause",
                // Other lines describe the clients' operations.
                Fate::Delivered if is_routine(message) || from.max(to) == self.clients() => "quiet",
                Fate::Delivered => "sent",
                Fate::Dropped | Fate::Lost => "lost",
                _ => "odd",
            };

            let mut text = message.to_string();
            // A proxy records a message when it forwards it.
            if self.clock.is_down(&record.src.as_str().into(), record.time) {
                text += " (in flight when its sender exited)";
            }
            let request = message.answers.filter(|_| class != "quiet");
            let request = request.and_then(|it| by_number.get(&(&record.dest, &record.src, it)));
            let request = request.map(|it| format!("in reply to {}", it.content()));
            let refuser = states
                .at(from, record.time)
                .filter(|_| is_of_election(message) && is_refusal(message));
            let refuser = refuser.map(|it| format!("{} now reports: {it}", record.src));
            Line {
                time: record.time,
                columns: Some((from, to)),
                text,
                notes: [request, refuser, self.reception(message, states)]
                    .into_iter()
                    .flatten()
                    .collect(),
                class,
                id: is_cause.then(|| anchor(message)),
            }
        };
        messages.iter().map(line).collect()
    }

    /// The state in which a message of an election found its receiver, which explains the answer.
    fn reception(&self, message: &Message, states: &States) -> Option<String> {
        let arrival = *message.arrivals.first().filter(|_| is_of_election(message))?;
        let (dest, column) = (&message.record.dest, self.of(&message.record.dest));
        let mut outages = self.activity.nodes.get(column).into_iter().flat_map(|it| &it.outages);
        match outages
            .find(|it| it.what == "stopped" && (it.from..it.to).contains(&(arrival / 1_000)))
        {
            Some(pause) => {
                Some(format!("finds {dest} paused, until {}", seconds(pause.to * 1_000)))
            }
            None => {
                // A node may report a change only once that is durable.
                Some(match states.at(column, arrival.saturating_sub(1))? {
                    state if state == DOWN => format!("finds {dest} down"),
                    state => format!("at its arrival, {dest} has last reported: {state}"),
                })
            }
        }
    }
}

fn is_of_election(message: &Message) -> bool {
    Message::is_about(&message.record.kind, ELECTION_WORDS)
}

fn is_refusal(message: &Message) -> bool {
    let content = message.content().to_lowercase();
    Message::is_about(&message.record.kind, &["conflict", "reject", "error", "fail"])
        || ["success=false", "granted=false", "reject=true"].iter().any(|it| content.contains(it))
}

/// Successful replies, appends and heartbeats.
fn is_routine(message: &Message) -> bool {
    let kind = &message.record.kind;
    let is_usual = kind.ends_with("_ok") || Message::is_about(kind, &["resp", "app", "heartbeat"]);
    is_usual && !is_refusal(message) && !is_of_election(message)
}
