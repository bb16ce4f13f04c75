//! Checks the trace files of a run, in which nodes record their votes, appends and commits, against
//! the rules of the node contract.
//!
//! Invariants are checked on these files, so a wrong trace could look like a consensus bug. The
//! judge's findings about them are therefore attributed to rules too.

use std::collections::{BTreeMap, BTreeSet};

use checker::families::raft;
use checker::invariants::{Invariant, TracingFault};
use protocol::NodeId;
use protocol::lockstep::quoted;
use protocol::trace::{Head, TraceEvent};
use results::Check;
use results::CheckVerdict::{Skipped, Unknown, Valid, Violation};
use results::evidence::Evidence;
use results::manifest::RunOutcome;
use results::trace_file::family_of;
use serde_json::Value as Json;

use super::recorded::Run;
use super::rules::TRACE_RULES;
use super::{Findings, Rule, Subject};
use crate::conform::Status;

/// The items of a list; none for any other value.
pub fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Reads the events of one incarnation, and checks their syntax. A torn last line is ignored.
pub fn read(run: &Run, node: &NodeId, inc: u32, found: &mut Findings) -> Vec<Json> {
    let bytes = std::fs::read(run.dir.node_trace(node, inc)).unwrap_or_default();
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let lines = lines.filter(|line| line.ends_with(b"\n") && !line.trim_ascii().is_empty());
    let (mut events, is_partial) = (Vec::new(), run.manifest.trace_events.is_some());
    let is_raft = family_of(&run.manifest).is_none_or(|family| *family == raft::FAMILY);
    let original = run.manifest.twins.get(node).cloned();
    let ids = Vec::from_iter(original.iter().chain([node]));
    for (seq, line) in lines.enumerate() {
        let at = format!("event {seq} of {node} (incarnation {inc}) is {}", quoted(line));
        let error = match is_partial || !is_raft {
            true => serde_json::from_slice::<Head>(line).err(),
            false => TraceEvent::parse(line).err(),
        };
        if let Some(error) = error {
            found.fail(Rule::TraceFields, format!("{error}: {at}"));
            continue;
        }
        let event: Json = serde_json::from_slice(line).unwrap_or_default();
        found.pass(Rule::TraceFields);
        found.require(Rule::TraceStart, is_partial || (event["ev"] == "start") == (seq == 0), &at);
        found.require(Rule::TraceSeq, event["seq"] == seq, &at);
        let is_named = ids.iter().any(|id| event["node"] == id.as_str());
        let is_own = event["v"] == 1 && is_named && event["inc"] == inc;
        found.require(Rule::TraceHead, is_own, &at);
        events.push(event);
    }
    events
}

pub fn check(subject: &Subject, run: &Run, found: &mut Findings) {
    let manifest = &run.manifest;
    if !manifest.traces || manifest.times.ready.is_none() || !manifest.breaches.is_empty() {
        return;
    }
    if !subject.system.is_observed() && !files(subject, run, found) {
        return;
    }
    // The verdict on a malformed trace is meaningless, and the defect is already reported.
    if TRACE_RULES.iter().any(|rule| found.has_failed(*rule)) {
        return;
    }

    // Under faults, a violation is more likely a bug in the consensus code than in its tracing.
    let is_calm = manifest.scenario.faults.is_empty() && manifest.scenario.fault.is_empty();
    let is_doubtful =
        |it: &Check| ["vacuity", "observers"].contains(&&*it.name) && it.verdict == Unknown;
    let is_decidable = manifest.outcome == RunOutcome::Completed
        && manifest.byzantine.is_empty()
        && subject.system.model.family != "none"
        && run.checks.iter().all(|it| it.verdict != Violation && !is_doubtful(it));
    let names: Vec<&str> = match subject.system.family() {
        family if *family == raft::FAMILY => Invariant::ALL.map(Invariant::name).into(),
        family => family.properties().map(|property| property.name).collect(),
    };

    for check in run.checks.iter().filter(|it| names.contains(&it.name.as_str())) {
        let rule = match check.name.as_str() {
            "log-matching" => Rule::HashEqual,
            "durable-before-sent" => Rule::TraceOrder,
            _ => Rule::Consistent,
        };

        let mut gaps = Evidence::of(check).gaps.into_iter().flatten();
        match gaps.find_map(|gap| Some((TracingFault::of(&gap)?, gap))) {
            Some((TracingFault::Unreadable, gap)) => found.fail(Rule::TraceFields, gap),
            Some((_, gap)) => found.fail(Rule::Consistent, gap),
            None => {}
        }

        let reason = format!("{}: {}", check.name, check.reason);
        match check.verdict {
            Valid => [rule, Rule::TraceFields].into_iter().for_each(|rule| found.pass(rule)),
            Violation
                if is_calm && (rule != Rule::Consistent || !found.has_failed(Rule::HashEqual)) =>
            {
                found.fail(rule, reason)
            }
            // It gets a row of its own, from `Findings::violation`.
            Violation if !is_calm => {}
            // `run` would be undecided for the same reason.
            Unknown if is_decidable && !found.has_failed(Rule::TraceFields) => {
                found.fail(Rule::Consistent, reason)
            }
            Skipped if rule != Rule::Consistent => found.add(rule, Status::NotOffered, reason),
            _ => found.add(rule, Status::NotReached, reason),
        }
    }
}

/// Checks the files that nodes wrote. Returns whether they trace at all.
fn files(subject: &Subject, run: &Run, found: &mut Findings) -> bool {
    let (mut events, mut empty) = (Vec::new(), None);
    for (node, incarnations) in &run.manifest.incarnations {
        for (inc, incarnation) in (0..).zip(incarnations) {
            let own = read(run, node, inc, found);
            if own.is_empty() && incarnation.sent == Some(true) {
                let is_open =
                    run.dir.node_trace(node, inc).exists() && !subject.applies(Rule::Idle);
                let rule = if is_open { Rule::Unbuffered } else { Rule::TraceStart };
                empty = Some((
                    rule,
                    format!("{node} (incarnation {inc}) sent messages, but left no event"),
                ));
            }
            events.extend(own);
        }
    }
    if found.has_failed(Rule::TraceFields) || run.manifest.trace_events.is_some() {
        return true;
    }
    if events.is_empty() && !subject.offers("trace") {
        TRACE_RULES.iter().for_each(|rule| found.add(*rule, Status::NotOffered, "no trace"));
        return false;
    }
    match empty {
        Some((rule, why)) => found.fail(rule, why),
        None if run.manifest.outcome == RunOutcome::Interrupted => found.pass(Rule::Unbuffered),
        None => {}
    }
    if run.manifest.scenario.faults.is_empty() {
        recovered(&events, run.manifest.scenario.clients.into(), found);
    }
    true
}

/// Compares the logs that nodes recovered with those that they traced before they were all killed.
fn recovered(events: &[Json], clients: u64, found: &mut Findings) {
    let (mut hashes, mut indexes) = (BTreeMap::new(), BTreeSet::new());
    let id = |event: &Json, entry: &Json| {
        (event["node"].to_string(), entry[0].as_u64(), entry[1].as_u64())
    };
    for event in events.iter().filter(|it| it["ev"] == "append" && it["inc"] == 0) {
        for entry in items(&event["ents"]) {
            hashes.insert(id(event, entry), &entry[3]);
            indexes.extend(entry[0].as_u64());
        }
    }
    for start in events.iter().filter(|it| it["ev"] == "start" && it["inc"] == 1) {
        let (node, last) = (&start["node"], start["last"].as_u64().unwrap_or(0));
        // Allow one untraced entry per client: a node may be killed after it writes an entry but
        // before it emits the trace event.
        if let Some(traced) = indexes.last().filter(|it| last.saturating_sub(**it) > clients + 1) {
            found.fail(
                Rule::Unbuffered,
                format!("{node} recovered {last} entries, but all traces end at entry {traced}"),
            );
        }
        for entry in items(&start["tail"]) {
            if let Some(before) = hashes.get(&id(start, entry)).filter(|it| ***it != entry[3]) {
                found.fail(
                    Rule::HashEqual,
                    format!("{node} recovered {entry}, which it had appended with {before}"),
                );
            }
        }
    }
}
