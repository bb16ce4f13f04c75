//! The few recorded events that lead to a finding: the first screen of its page, and the diagram
//! of its bug report.
//!
//! They are facts of the run, chosen for being close to the finding. None is claimed to be its cause.

use results::evidence::{Evidence, event_times};
use results::fault_group::Group;
use results::marks::RunTimes;
use results::ops::Op;
use results::timeline::Subject;
use results::{Check, RunDir, RunManifest};
use serde::Serialize;

use crate::activity::{self, Activity, Fault, Span};
use crate::shown::truncate;

const FAULTS_MAX: usize = 3;
const ELECTIONS_MAX: usize = 2;
const OPERATIONS_MAX: usize = 3;
const TRACE_EVENTS_MAX: usize = 3;
/// A fault that ended this long before the evidence still counts as close to it.
const CLOSE_NS: u64 = 1_000_000_000;
const VALUE_CHARS: usize = 90;
const SENTENCE_CHARS: usize = 240;

/// The events, in time order.
#[derive(Debug, Default)]
pub struct Outline {
    /// The events.
    pub events: Vec<Event>,
    /// The number of other faults before the finding.
    pub other_faults: usize,
}

/// One sentence of an outline.
#[derive(Debug, Serialize)]
pub struct Event {
    /// In nanoseconds of the run.
    pub time: u64,
    /// The nodes at which it happened.
    pub nodes: Vec<String>,
    /// The id of the fault that it describes.
    pub fault: Option<u64>,
    /// The sentence, without its time.
    #[serde(skip)]
    pub text: String,
    /// The operation that it describes.
    #[serde(skip)]
    pub call: Option<Call>,
}

/// A request and its result.
#[derive(Debug)]
pub struct Call {
    /// When it was sent.
    pub time: u64,
    /// When its result arrived; `None` if the outcome is unknown.
    pub answered: Option<u64>,
    /// Its sender.
    pub client: String,
    /// Its type, key and argument.
    pub request: String,
    /// Its result, or why it has none.
    pub outcome: String,
}

impl Event {
    fn new(time: u64, nodes: Vec<String>, text: &str) -> Event {
        let text = truncate(text, SENTENCE_CHARS).into_owned();
        Event { time, nodes, fault: None, text, call: None }
    }
}

impl Outline {
    /// The outline of a violated check's first finding.
    pub fn of(run: &RunDir, manifest: &RunManifest, check: &Check) -> Outline {
        let (run, _) = results::trace_file::shown_group(run, [check]);
        let activity = activity::of_run(&run, manifest, manifest.times.end.unwrap_or(0) / 1_000);
        Outline::with_activity(&run, check, &activity)
    }

    pub(crate) fn with_activity(run: &RunDir, check: &Check, activity: &Activity) -> Outline {
        let (subject, evidence) = (Subject::of(run, check), Evidence::of(check));
        let mut events = of_evidence(run, &evidence, &subject);

        let operations = match subject.cited.is_empty() {
            true if evidence.places.is_empty() => last_requests(run, &subject),
            true => Vec::new(),
            false => cited(&subject),
        };
        for op in &operations {
            let number = evidence.lines.iter().position(|it| it.first() == Some(&op.line));
            events.push(of_operation(op, number, &subject.cited, activity));
        }

        let starts = events.iter().map(|it| it.call.as_ref().map_or(it.time, |call| call.time));
        let Some(begin) = starts.min() else { return Outline::default() };

        // A later success completes the evidence, whereas later failures only repeat it.
        let onset = if subject.onset == u64::MAX { begin } else { subject.onset };
        let successes = operations.iter().filter(|it| is_ok(it)).map(ended);
        let end = successes.fold(onset, u64::max);

        let (faults, other_faults) = faults(activity, &subject, begin, end);
        let since = faults.iter().map(|it| it.from * 1_000).fold(begin, u64::min);
        let clock = RunTimes::read(run);
        let mut context = Vec::from_iter(faults.iter().map(|it| of_fault(it, activity, &clock)));
        context.extend(elections(activity, since, end));

        // A trace event may be one of those elections.
        context.retain(|it| {
            it.fault.is_some() || events.iter().all(|own| own.time / 1_000 != it.time / 1_000)
        });
        events.splice(..0, context);
        events.sort_by_key(|it| it.time);
        Outline { events, other_faults }
    }
}

/// A time of the run, to the millisecond.
pub fn seconds(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

fn is_ok(op: &Op) -> bool {
    op.is_ok()
}

/// The cited trace events and records, or else the start of a failure that cites nothing.
fn of_evidence(run: &RunDir, evidence: &Evidence, subject: &Subject) -> Vec<Event> {
    let times = event_times(run, &evidence.places);
    let traced = evidence.summaries.iter().zip(&evidence.places).rev().take(TRACE_EVENTS_MAX);
    let mut events = Vec::from_iter(traced.filter_map(|(text, place)| {
        Some(Event::new(*times.get(place)?, vec![place.node.to_string()], text))
    }));
    events.reverse();

    if let Some(record) = evidence.records().first()
        && let (Some(node), Some(time)) = (&record.node, record.time)
    {
        let text = match (&*record.status, &*record.text) {
            ("", "") => format!("{node} reports: {}", record.message),
            ("", line) => format!("{node} logs: {line}"),
            (status, _) => format!("{node} exits ({status})"),
        };
        events.push(Event::new(time, vec![node.to_string()], &text));
    }

    if events.is_empty() && subject.cited.is_empty() && subject.onset != u64::MAX {
        events.push(Event::new(subject.onset, Vec::new(), "the failure first shows"));
    }
    events
}

fn ended(op: &Op) -> u64 {
    op.end()
}

/// The last cited operations, among them a write if there is one. Those that only witness an
/// anomaly among earlier ones are omitted.
fn cited(subject: &Subject) -> Vec<Op> {
    let mut all = subject.cited.clone();
    if all.iter().filter(|it| is_ok(it) && ended(it) <= subject.onset).count() > 1 {
        all.retain(|it| if is_ok(it) { ended(it) } else { it.invoked } <= subject.onset);
    }

    let mut last = all.split_off(all.len().saturating_sub(OPERATIONS_MAX));
    if !last.iter().any(|it| it.writes) {
        last.splice(..0, all.into_iter().rfind(|it| it.writes));
    }
    last
}

/// The last request that the finding's nodes answered before its onset, and the first that they then
/// left unanswered.
fn last_requests(run: &RunDir, subject: &Subject) -> Vec<Op> {
    let is_own = |op: &Op| {
        subject.nodes.is_empty() || subject.nodes.iter().any(|it| Some(it) == op.node.as_ref())
    };

    let (mut answered, mut unanswered) = (None, None::<Op>);
    for op in Op::all(run).filter(|it| it.invoked <= subject.onset && is_own(it)) {
        if is_ok(&op) && ended(&op) <= subject.onset {
            (answered, unanswered) = (Some(op), None);
        } else if !is_ok(&op) && unanswered.as_ref().is_none_or(|it| op.invoked < it.invoked) {
            unanswered = Some(op);
        }
    }
    answered.into_iter().chain(unanswered).filter(|_| subject.onset != u64::MAX).collect()
}

/// `number` is its place in the counterexample, by which a finding names a transaction.
fn of_operation(op: &Op, number: Option<usize>, cited: &[Op], activity: &Activity) -> Event {
    let [request, outcome] =
        [op.request(), op.result()].map(|it| truncate(&it, VALUE_CHARS).into_owned());
    let node = op.node.as_ref().map_or("a node", |it| it.as_str());
    let time = if is_ok(op) { ended(op) } else { op.invoked };

    let text = match number {
        _ if !is_ok(op) => format!("{node} is sent {request}, with the result: {outcome}"),
        Some(at) if op.f == "txn" => {
            let steps = op.value().to_string();
            format!("{node} commits T{}: {}", at + 1, truncate(&steps, 2 * VALUE_CHARS))
        }
        _ if outcome == "ok" => format!("{node} acknowledges {request}"),
        _ => format!("{node} answers {request} with {outcome}"),
    };
    let remarks = [lacking(op, cited), circumstance(activity, node, op.invoked, time)];
    let remarks = String::from_iter(remarks.into_iter().flatten());

    let client = op.client.clone();
    let answered = (is_ok(op) || op.has_failed()).then(|| ended(op));
    let call =
        Some(Call { time: op.invoked, answered, client, request, outcome: outcome + &remarks });
    let nodes = Vec::from_iter(op.node.as_ref().map(ToString::to_string));
    Event { call, ..Event::new(time, nodes, &(text + &remarks)) }
}

/// Names an element that a cited operation had added before this read of its collection.
fn lacking(read: &Op, cited: &[Op]) -> Option<String> {
    let elements = read.value().as_array().filter(|_| read.f == "read")?;
    let is_addition = |op: &&Op| {
        let adds = op.f == "add" || op.f == "append";
        adds && is_ok(op) && ended(op) < read.invoked && op.key == read.key
    };
    let mut added = cited.iter().filter(is_addition).map(|it| &it.argument);
    added.find(|it| !elements.contains(it)).map(|it| format!(", which lacks {it}"))
}

/// The leadership of a node at a time in microseconds.
fn lead_of<'a>(activity: &'a Activity, node: &str, time: u64) -> Option<&'a Span> {
    let node = activity.nodes.iter().find(|it| it.name == node)?;
    node.leads.iter().rfind(|it| (it.from..=it.to).contains(&time))
}

/// What was remarkable about a node when it answered.
fn circumstance(activity: &Activity, node: &str, sent: u64, answered: u64) -> Option<String> {
    let (sent, answered) = (sent / 1_000, answered / 1_000);
    let mut outages = activity.nodes.iter().filter(|it| it.name == node).flat_map(|it| &it.outages);
    let has_waited = outages.any(|it| it.what == "stopped" && sent < it.to && it.to <= answered);

    let lead = lead_of(activity, node, answered).filter(|own| {
        let mut all = activity.nodes.iter().flat_map(|it| &it.leads);
        all.any(|it| own.from < it.from && it.from <= answered)
    });
    let resumed = has_waited.then(|| ", after it has resumed".to_owned());
    let deposed = lead.map(|it| format!(", as the deposed leader of {}", it.what));
    resumed.into_iter().chain(deposed).reduce(|one, other| one + &other)
}

/// The faults that are closest to the evidence from `begin` to `end`, and the number of others.
fn faults<'a>(
    activity: &'a Activity,
    subject: &Subject,
    begin: u64,
    end: u64,
) -> (Vec<&'a Fault>, usize) {
    let earlier = activity.faults.iter().filter(|it| it.effective && it.from <= end / 1_000);
    let mut all = Vec::from_iter(earlier);
    let count = all.len();

    let is_close = |fault: &Fault| fault.to >= begin.saturating_sub(CLOSE_NS) / 1_000;
    all.sort_by_key(|fault| {
        let is_slight = matches!(Group::of_fault(&fault.name), Some(Group::Stall | Group::Delay));
        let hits = subject.nodes.iter().any(|it| fault.targets.contains(&it.to_string()));
        (!is_close(fault), is_slight, !hits, fault.from.abs_diff(subject.onset.min(end) / 1_000))
    });

    let kept = all.iter().filter(|it| is_close(it)).count().clamp(1, FAULTS_MAX);
    all.truncate(kept);
    let others = count - all.len();
    (all, others)
}

fn of_fault(fault: &Fault, activity: &Activity, clock: &RunTimes) -> Event {
    let (from, to) = (fault.from * 1_000, fault.to * 1_000);
    let mut text = fault.description.clone();
    if !fault.targets.iter().any(|it| text.contains(it)) && !fault.targets.is_empty() {
        text += &format!(" at {}", fault.targets.join(", "));
    }
    if fault.has_lost_writes {
        text += ", with a loss of unsynced writes";
    }

    let targets = Vec::from_iter(fault.targets.iter().map(|it| it.as_str().into()));
    let restarts = targets.iter().flat_map(|it| clock.lifetimes(it));
    let restart = restarts.map(|(_, start, _)| start).filter(|it| *it >= from).min();
    text += &match Group::of_fault(&fault.name) {
        Some(Group::Kill | Group::Damage | Group::Restart | Group::Upgrade) => {
            restart.map(|it| format!("; the restart is at {}", seconds(it))).unwrap_or_default()
        }
        Some(Group::Pause) => format!(" (SIGSTOP) until {}", seconds(to)),
        None | Some(Group::Transfer | Group::Membership) => String::new(),
        Some(_) => format!(", until {}", seconds(to)),
    };

    let lead = |node: &String| Some((node.clone(), lead_of(activity, node, fault.from)?));
    if let Some((node, span)) = fault.targets.iter().filter_map(lead).max_by_key(|it| it.1.from) {
        text += &format!(". {node} is the leader of {}", span.what);
    }

    // A kill may wait for its trigger, such as an fsync, and the node serves until then.
    let exits = targets.iter().filter_map(|it| clock.exit_in(it, &(from..=to)));
    let death = exits.min().filter(|_| Group::of_fault(&fault.name) == Some(Group::Kill));
    Event {
        fault: Some(fault.id),
        ..Event::new(death.unwrap_or(from), fault.targets.clone(), &text)
    }
}

/// The last elections from `begin` to `end`.
fn elections(activity: &Activity, begin: u64, end: u64) -> Vec<Event> {
    let all = activity.nodes.iter().flat_map(|node| node.leads.iter().map(move |it| (node, it)));
    let mut all = Vec::from_iter(all.filter(|(_, it)| (begin..=end).contains(&(it.from * 1_000))));
    all.sort_by_key(|(_, it)| it.from);

    let event = |(node, span): &(&activity::Node, &Span)| {
        let text = format!("{} becomes the leader of {}", node.name, span.what);
        Event::new(span.from * 1_000, vec![node.name.clone()], &text)
    };
    all[all.len().saturating_sub(ELECTIONS_MAX)..].iter().map(event).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kill_that_waited_for_its_trigger_is_dated_by_the_exit() {
        let dir = tempfile::tempdir().unwrap();
        let marks = "[0,\"n1\",{\"start\":0}]\n[7000,\"n1\",{\"exit\":0}]\n";
        std::fs::write(dir.path().join("run.json"), "{}").unwrap();
        std::fs::write(dir.path().join("marks.jsonl"), marks).unwrap();
        let clock = RunTimes::read(&RunDir::open(dir.path()).unwrap());

        for (name, time) in [("kill-one", 7_000), ("pause-one", 5_000)] {
            let fault = Fault {
                id: 0,
                name: name.into(),
                targets: vec!["n1".into()],
                description: String::new(),
                from: 5,
                to: 9,
                effective: true,
                has_lost_writes: false,
                evidence: Vec::new(),
            };
            assert_eq!(of_fault(&fault, &Activity::default(), &clock).time, time);
        }
    }
}
