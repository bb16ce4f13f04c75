//! A run's timeline, with one sentence per step: for a whole small run ([`of_run`]), or for an
//! interval of any run ([`between`]).
//!
//! Operations come from the history, faults from the fault log, protocol events from the traces,
//! and message faults from the message log. A log entry is labelled with its client operation if an
//! `apply` event names its request. A long timeline keeps its start and a longer tail, where the
//! finding usually is.

mod family;
mod faults;
mod kills;
mod links;
pub mod merged;
mod operations;
mod own;
mod subject;

pub use crate::window::traces_between;

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;

use protocol::trace::Fact;
use serde::Deserialize;
use serde_json::Value as Json;

use crate::calls::ApiCalls;
use crate::entry_ops::{EntryOps, number, text};
use crate::marks::RunTimes;
use crate::message_log::{Fate, MessageRecord};
use crate::ops::Op;
use crate::predecessors::Predecessors;
use crate::window::{self, ALWAYS};
use crate::{FaultEvent, FaultOp, RunDir};
use faults::push_faults;
use kills::effective_faults;

pub use faults::describe_fault;
pub use own::own_steps;
pub use subject::Subject;

/// The number of steps kept at the start and at the end of a long timeline.
const STEPS_FIRST: usize = 30;
const STEPS_LAST: usize = 90;

/// One line of a timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// Its node or client; empty for faults.
    pub at: String,
    /// The description.
    pub text: String,
}

impl Step {
    fn new(time: u64, at: &str, text: String) -> Step {
        Step { time, at: at.to_owned(), text }
    }
}

/// The level of detail of a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// All events, for runs with few operations.
    Everything,
    /// Faults and leaders only, for runs of many operations.
    Outline,
}

/// The steps of a run, in time order. Unreadable files contribute none.
pub fn of_run(run: &RunDir, detail: Detail) -> Vec<Step> {
    let mut steps = Vec::new();
    let (faults, mut traces) = records(run, &ALWAYS, detail, &mut steps);
    steps
        .extend(ApiCalls::of_operator(run).iter().map(|it| Step::new(it.time, "", it.to_string())));
    if detail == Detail::Outline {
        traces.retain(is_outline);
        push_trace_events(&traces, &EntryOps::default(), &mut steps);
        return collapsed(merge_faults(steps, faults));
    }
    let messages = crate::message_log::read_message_log(&run.messages());
    let messages = messages.map_or_default(|log| log.records);
    let is_duplicated = |client: &str| {
        let mut sent = messages.iter().filter(|message| message.src == client).peekable();
        sent.peek()?;
        Some(sent.any(|message| matches!(message.fate, Fate::Duplicated | Fate::Replayed)))
    };
    steps.extend(operations::steps(run, &ALWAYS));
    let entry_ops = EntryOps::of(Op::as_clients_saw(run), &traces, &is_duplicated);
    push_trace_events(&traces, &entry_ops, &mut steps);
    push_messages(&messages, &mut steps);
    collapsed(merge_faults(steps, faults))
}

/// The steps in an interval, without messages. Large files are read only around the interval.
pub fn between(run: &RunDir, times: &RangeInclusive<u64>) -> Vec<Step> {
    let mut steps = Vec::new();
    let (faults, traces) = records(run, times, Detail::Everything, &mut steps);
    steps.extend(operations::steps(run, times));
    let entry_ops = EntryOps::of(Op::within(run, times), &traces, &|_| None);
    push_trace_events(&traces, &entry_ops, &mut steps);
    merge_faults(steps, faults)
}

/// The faults, restarts, leaders and installed snapshots in an interval, and the entries that a follower accepted
/// despite a log mismatch.
pub fn outline_between(run: &RunDir, times: &RangeInclusive<u64>) -> Vec<Step> {
    let mut steps = Vec::new();
    let (faults, mut traces) = records(run, times, Detail::Outline, &mut steps);
    push_mismatches(&traces, &mut steps);
    traces.retain(is_outline);
    push_trace_events(&traces, &EntryOps::default(), &mut steps);
    merge_faults(steps, faults)
}

/// Earlier faults that may explain the state at `time`: those still active, and the latest kill of
/// each of `nodes` with the writes that it lost.
pub fn faults_before(run: &RunDir, time: u64, nodes: &[protocol::NodeId]) -> Vec<Step> {
    let mut faults = effective_faults(run, &RunTimes::read(run));
    faults.retain(|event| event.time < time);
    let healed = faults.iter().filter(|event| event.op == FaultOp::Heal);
    let mut omitted: HashSet<u64> = healed.map(|event| event.id).collect();
    for node in nodes {
        if let Some(kill) =
            faults.iter().rfind(|it| kills::is_kill(it) && it.targets.contains(node))
        {
            omitted.remove(&kill.id);
        }
    }
    faults.retain(|event| !omitted.contains(&event.id));
    merge_faults(Vec::new(), faults)
}

/// The events of the fault log that a timeline shows, each with its sentence.
pub fn fault_steps(run: &RunDir) -> Vec<(FaultEvent, String)> {
    let step = |event: FaultEvent| {
        let text = merge_faults(Vec::new(), vec![event.clone()]).pop()?.text;
        Some((event, text))
    };
    effective_faults(run, &RunTimes::read(run)).into_iter().filter_map(step).collect()
}

/// Returns the faults and Raft events of an interval, in run time. For another protocol family,
/// appends the events to `steps` instead.
fn records(
    run: &RunDir,
    times: &RangeInclusive<u64>,
    detail: Detail,
    steps: &mut Vec<Step>,
) -> (Vec<FaultEvent>, Vec<Json>) {
    let clock = RunTimes::read(run);
    let mut faults = effective_faults(run, &clock);
    faults.retain(|event| times.contains(&event.time));
    let mut traces = window::traces(run, &clock, times);
    if let Some(family) = family::of(run) {
        family::push_events(family, std::mem::take(&mut traces), detail, steps);
    }
    (faults, traces)
}

/// Adds the faults and sorts by time. At equal times, causes come first: a heal precedes the steps
/// that it enables, and an injection follows the steps that triggered it.
fn merge_faults(steps: Vec<Step>, faults: Vec<FaultEvent>) -> Vec<Step> {
    let (heals, faults) = split_heals(faults);
    let mut all = Vec::new();
    push_faults(&heals, &mut all);
    all.extend(steps);
    push_faults(&faults, &mut all);
    all.sort_by_key(|step| step.time);
    all
}

/// The heals that come first among simultaneous steps, and the other events. A fault of no duration
/// still begins before it ends.
fn split_heals(faults: Vec<FaultEvent>) -> (Vec<FaultEvent>, Vec<FaultEvent>) {
    let injections = faults.iter().filter(|it| it.op == FaultOp::Inject).map(|it| (it.id, it.time));
    let injections = HashSet::<_>::from_iter(injections);
    faults
        .into_iter()
        .partition(|it| it.op == FaultOp::Heal && !injections.contains(&(it.id, it.time)))
}

/// Whether a trace event is part of an outline.
fn is_outline(event: &Json) -> bool {
    matches!((text(event, "ev"), text(event, "op")), ("start" | "leader", _) | ("snap", "install"))
}

/// Adds the messages that faults affected. Messages of one type and fate that a node sent at the
/// same time share a step.
fn push_messages(messages: &[MessageRecord], steps: &mut Vec<Step>) {
    let hit: Vec<&MessageRecord> = messages.iter().filter(|m| m.fault.is_some()).collect();
    let is_one = |a: &&MessageRecord, b: &&MessageRecord| {
        (a.time, &a.src, &a.kind, a.fate) == (b.time, &b.src, &b.kind, b.fate)
    };
    for alike in hit.chunk_by(is_one) {
        let message = alike[0];
        let fate = match message.fate {
            Fate::Dropped => "is dropped",
            Fate::Delayed => "is delayed",
            Fate::Duplicated => "is duplicated",
            Fate::Reordered => "is reordered",
            Fate::Replayed => "will be replayed",
            _ => continue,
        };
        let dests = listed(alike.iter().map(|message| message.dest.as_str()));
        let text = format!("{} from {} to {dests} {fate}", message.kind, message.src);
        steps.push(Step::new(message.time, &message.src, text));
    }
}

/// Collapses consecutive equal steps into one with a count. Within a sequence of reads, also
/// collapses non-adjacent reads with the same key, result and node.
fn collapsed(steps: Vec<Step>) -> Vec<Step> {
    let mut collapsed: Vec<(Step, usize)> = Vec::new();
    // The start of the current sequence of reads.
    let mut reads = 0;
    for step in steps {
        let found = read_summary(&step.text);
        let alike = match found {
            Some(found) => collapsed[reads..]
                .iter()
                .position(|(other, _)| read_summary(&other.text) == Some(found)),
            None => collapsed.last().is_some_and(|(last, _)| last.text == step.text).then_some(0),
        };
        match (alike, found) {
            (Some(at), Some(_)) => collapsed[reads + at].1 += 1,
            (Some(_), None) => collapsed.last_mut().expect("it is alike").1 += 1,
            (None, Some(_)) => collapsed.push((step, 1)),
            (None, None) => {
                collapsed.push((step, 1));
                reads = collapsed.len();
            }
        }
    }
    let with_count = |(step, count): (Step, usize)| match (count, read_summary(&step.text)) {
        (1, _) => step,
        (_, Some(found)) => Step { text: format!("clients: {found} ({count} times)"), ..step },
        (_, None) => Step { text: format!("{} ({count} times)", step.text), ..step },
    };
    elide_middle(collapsed.into_iter().map(with_count).collect())
}

/// If a step is a completed read, its text without the client.
fn read_summary(text: &str) -> Option<&str> {
    let (_, found) = text.strip_prefix("client ")?.split_once(": ")?;
    found.starts_with("read ").then_some(found)
}

/// Replaces the middle of a long timeline by a count.
fn elide_middle(mut steps: Vec<Step>) -> Vec<Step> {
    let Some(left_out) = steps.len().checked_sub(STEPS_FIRST + STEPS_LAST).filter(|&it| it > 1)
    else {
        return steps;
    };
    let time = steps[STEPS_FIRST].time;
    let gap = Step::new(time, "", format!("… {left_out} steps are left out here …"));
    steps.splice(STEPS_FIRST..STEPS_FIRST + left_out, [gap]);
    steps
}

fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
    names.join(", ")
}

fn push_trace_events(events: &[Json], entry_ops: &EntryOps, steps: &mut Vec<Step>) {
    let mut written: BTreeMap<String, (usize, u64, u64)> = BTreeMap::new();
    let mut applied: HashSet<(u64, String)> = HashSet::new();
    let mut committed: HashSet<(u64, u64)> = HashSet::new();
    let mut led = HashSet::new();
    let previous = Predecessors::of(events);

    for event in events {
        let (node, term) = (text(event, "node"), number(event, "term"));
        let time = event.get("t_ns").and_then(Json::as_i64).unwrap_or(0).max(0) as u64;
        let description = match text(event, "ev") {
            "start" if number(event, "inc") > 0 && event["last"].is_null() => {
                format!("{node} restarts")
            }
            // Partial traces may repeat an event, and may omit any field.
            "leader" if !led.insert((node, number(event, "inc"), term)) => continue,
            "leader" if event["granted_by"][0].is_null() => format!("{node} leads term {term}"),
            "commit"
                if event["src"].is_null() && !committed.insert((term, number(event, "idx"))) =>
            {
                continue;
            }
            _ if is_fact(event) => {
                let Ok(fact) = Fact::deserialize(event) else { continue };
                format!("{node} {fact}")
            }

            "start" if number(event, "inc") > 0 => {
                let vote = event.get("vote").and_then(Json::as_str).unwrap_or("none");
                let last = number(event, "last");
                let from = match number(event, "snap_idx") {
                    0 => String::new(),
                    index => format!(", from a snapshot up to index {index}"),
                };
                format!("{node} restarts: term {term}, vote {vote}, log up to index {last}{from}")
            }

            // A pre-vote is not binding.
            "vote" if event.get("pre") == Some(&Json::Bool(true)) => continue,
            "vote"
                if event.get("granted") == Some(&Json::Bool(true))
                    && text(event, "cand") != node =>
            {
                format!("{node} votes for {} in term {term}", text(event, "cand"))
            }
            "step" if text(event, "role") == "candidate" => {
                format!("{node} becomes a candidate in term {term}")
            }
            "leader" => {
                let votes = event.get("granted_by").and_then(Json::as_array);
                let votes = listed(votes.into_iter().flatten().filter_map(Json::as_str));
                format!("{node} leads term {term}, with the votes of {votes}")
            }

            "append" => {
                let entries = event.get("ents").and_then(Json::as_array);
                let names: Vec<String> = entries
                    .into_iter()
                    .flatten()
                    .map(|entry| describe_entry(entry, entry_ops))
                    .collect();
                let sender = text(event, "src");
                match sender == node {
                    true => format!("{node} appends {}", names.join(", ")),
                    false => {
                        let mismatch = previous.mismatch(node, sender, &event["ents"][0]);
                        let (names, mismatch) = (names.join(", "), mismatch.unwrap_or_default());
                        format!("{node} appends {names} from {sender}{mismatch}")
                    }
                }
            }
            "trunc" => {
                format!("{node} truncates its log from index {}", number(event, "from_idx"))
            }

            "synced" => {
                // A sync with the same timestamp as its append is merged into the append's step.
                let at = written.remove(node);
                match at.filter(|(_, inc, t)| (*inc, *t) == (number(event, "inc"), time)) {
                    Some((step, ..)) => {
                        let step: &mut Step = &mut steps[step];
                        step.text += ", durable";
                        continue;
                    }
                    None => {
                        let idx = number(event, "idx");
                        format!("the log of {node} is durable up to index {idx}")
                    }
                }
            }

            "commit" if text(event, "src") == node => {
                let idx = number(event, "idx");
                if !committed.insert((term, idx)) {
                    continue;
                }
                format!("{node}, leader of term {term}, commits up to index {idx}")
            }

            "apply" => {
                // Shows only the first node that applies an entry, and any node that applies a
                // different entry at the same index.
                let ch = event.get("ch").map_or_default(Json::to_string);
                if !applied.insert((number(event, "idx"), ch)) {
                    continue;
                }
                let entry = serde_json::json!([
                    event.get("idx"),
                    event.get("entry_term"),
                    "",
                    event.get("ch")
                ]);
                format!("{node} applies {}", describe_entry(&entry, entry_ops))
            }
            _ => continue,
        };

        if text(event, "ev") == "append" {
            written.insert(node.to_owned(), (steps.len(), number(event, "inc"), time));
        }
        steps.push(Step::new(time, node, description));
    }
}

/// Whether an event lacks the fields of a complete trace, and must be described as a [`Fact`].
fn is_fact(event: &Json) -> bool {
    match text(event, "ev") {
        "ack" | "fresh" | "snap" => true,
        "append" | "commit" => event["src"].is_null(),
        "trunc" => event["from_idx"].is_null(),
        "synced" => event["idx"].is_null(),
        "apply" => event["entry_term"].is_null(),
        _ => false,
    }
}

fn push_mismatches(events: &[Json], steps: &mut Vec<Step>) {
    let previous = Predecessors::of(events);
    for event in events.iter().filter(|event| text(event, "ev") == "append") {
        let (node, entry) = (text(event, "node"), &event["ents"][0]);
        if let Some(mismatch) = previous.mismatch(node, text(event, "src"), entry) {
            let description =
                format!("{node} appends {}{mismatch}", describe_entry(entry, &EntryOps::default()));
            steps.push(Step::new(number(event, "t_ns"), node, description));
        }
    }
}

/// Describes an entry by its position and, if known, its operation.
fn describe_entry(entry: &Json, entry_ops: &EntryOps) -> String {
    let (idx, term) = (&entry[0], &entry[1]);
    match entry_ops.by_hash(&entry[3]) {
        Some(name) => format!("{name} (index {idx}, term {term})"),
        None => format!("the entry at index {idx}, term {term}"),
    }
}

#[cfg(test)]
mod tests {
    use crate::fault_log::FaultLogWriter;

    use super::*;

    #[test]
    fn simultaneous_drops_share_a_step() {
        let message = |time, dest: &str, fault| MessageRecord {
            fault,
            ..MessageRecord::new(time, "n5", dest, "append_entries", Fate::Dropped)
        };
        let mut steps = Vec::new();
        let lost = [(1, "n1", Some(3)), (1, "n2", Some(3)), (1, "n3", None), (2, "n1", Some(3))];
        push_messages(&lost.map(|(time, dest, fault)| message(time, dest, fault)), &mut steps);
        let description: Vec<&str> = steps.iter().map(|step| step.text.as_str()).collect();
        assert_eq!(
            description,
            [
                "append_entries from n5 to n1, n2 is dropped",
                "append_entries from n5 to n1 is dropped"
            ]
        );
    }

    #[test]
    fn a_long_timeline_keeps_its_ends_and_collapses_equal_reads() {
        let step = |time, text: String| Step::new(time, "", text);
        let mut steps: Vec<Step> = (0..500).map(|at| step(at, format!("step {at}"))).collect();
        for at in 500..600 {
            let text = format!("client c{}: read k{} sees 7 (reply from n1)", at % 7, at % 2);
            steps.push(step(at, text));
        }
        let description = collapsed(steps);
        assert_eq!(description.len(), STEPS_FIRST + 1 + STEPS_LAST);
        assert_eq!(description[STEPS_FIRST].text, "… 382 steps are left out here …");
        assert_eq!(description[STEPS_FIRST + 1].text, "step 412");
        let last: Vec<&str> =
            description.iter().rev().take(2).map(|step| step.text.as_str()).collect();
        assert_eq!(
            last,
            [
                "clients: read k1 sees 7 (reply from n1) (50 times)",
                "clients: read k0 sees 7 (reply from n1) (50 times)"
            ]
        );
    }

    #[test]
    fn a_small_run_has_a_step_per_event() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        std::fs::write(
            run.history(),
            concat!(
                r#"{"time":10,"process":0,"type":"invoke","f":"write","key":"k0","value":7,"client":"c0","msg_ids":[1],"node":"n1"}"#,
                "\n",
                r#"{"time":50,"process":0,"type":"ok","f":"write","key":"k0","value":7,"msg_ids":[1],"node":"n1"}"#,
                "\n",
            ),
        )
        .unwrap();
        let mut faults = FaultLogWriter::create(&run.faults()).unwrap();
        let mut kill = FaultEvent::new(1, 30, FaultOp::Inject, "kill-one");
        kill.targets = vec!["n1".into()];
        faults.write(&kill).unwrap();
        faults.flush().unwrap();
        let node = run.nodes_dir().join("n1");
        std::fs::create_dir_all(&node).unwrap();
        std::fs::write(
            node.join("trace.0.jsonl"),
            concat!(
                r#"{"ev":"leader","node":"n1","term":2,"t_ns":5,"granted_by":["n1","n2"]}"#,
                "\n",
                r#"{"ev":"append","node":"n1","term":2,"t_ns":12,"src":"n1","ents":[[3,2,"cmd","ab"]]}"#,
                "\n",
                r#"{"ev":"synced","node":"n1","term":2,"t_ns":12,"idx":3}"#,
                "\n",
                r#"{"ev":"apply","node":"n1","term":2,"t_ns":20,"idx":3,"entry_term":2,"ch":"ab","req":{"client":"c0","msg_id":1}}"#,
                "\n",
            ),
        )
        .unwrap();
        let description = |detail| -> Vec<String> {
            of_run(&run, detail).into_iter().map(|step| step.text).collect()
        };
        assert_eq!(
            description(Detail::Outline),
            ["n1 leads term 2, with the votes of n1, n2", "n1 is killed"]
        );
        assert_eq!(
            description(Detail::Everything),
            [
                "n1 leads term 2, with the votes of n1, n2",
                "client c0 invokes write k0 7 at n1",
                "n1 appends write k0 7 (index 3, term 2), durable",
                "n1 applies write k0 7 (index 3, term 2)",
                "n1 is killed",
                "client c0: write k0 7 succeeds (reply from n1)",
            ]
        );
    }
}
