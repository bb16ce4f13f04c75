//! The objects and nodes that a finding is about, and the earlier steps that touched them.

use std::collections::{BTreeSet, HashMap};

use protocol::NodeId;
use serde_json::Value as Json;

use super::Step;
use crate::calls::{ApiCall, ApiCalls};
use crate::evidence::{Evidence, FindingRecord, line_times};
use crate::ops::Op;
use crate::{Check, RunDir};

/// The latest steps of each kind that [`Subject::lead_up`] keeps, and its limit for all kinds.
const STEPS_PER_KIND: usize = 2;
const STEPS_MAX: usize = 20;
/// The findings whose failed attempts are traced back. Each takes a pass over the history.
const TRACED_MAX: usize = 16;

/// What a finding is about.
#[derive(Clone, Debug)]
pub struct Subject {
    /// The nodes that its evidence names.
    pub nodes: BTreeSet<NodeId>,
    /// When its evidence was complete; `u64::MAX` if that is unknown.
    pub time: u64,
    /// The first symptom. It precedes `time` if the evidence is the last of many failed attempts.
    pub onset: u64,
    /// The operations of the counterexample.
    pub cited: Vec<Op>,
    keys: BTreeSet<String>,
    reason: String,
    revision: Option<i64>,
}

/// Whether `is_it` holds for a field of this name, at any depth.
fn has_field(value: &Json, name: &str, is_it: &dyn Fn(&Json) -> bool) -> bool {
    match value {
        Json::Object(fields) => {
            fields.get(name).is_some_and(is_it)
                || fields.values().any(|it| has_field(it, name, is_it))
        }
        Json::Array(items) => items.iter().any(|it| has_field(it, name, is_it)),
        _ => false,
    }
}

/// Whether `is_it` holds for an operation's key, or for a key within its argument.
fn names_key(op: &Op, is_it: &dyn Fn(&Json) -> bool) -> bool {
    !op.key.is_null() && is_it(&op.key) || has_field(&op.argument, "key", is_it)
}

fn are_failures(cited: &[Op]) -> bool {
    !cited.is_empty() && !cited.iter().any(Op::is_ok)
}

/// If no cited operation succeeded: when the unbroken series of such failures began.
fn first_attempt(cited: &[Op], history: impl Iterator<Item = Op>) -> Option<u64> {
    let last = cited.last().filter(|_| are_failures(cited))?;

    // A read's argument may select a replica, whereas each write has a new one.
    let is_same = |op: &Op| {
        op.f == last.f && op.key == last.key && (last.writes || op.argument == last.argument)
    };
    let attempts = history.take_while(|it| it.line != last.line).filter(is_same);
    attempts.fold(None, |first, op| first.or(op.completed).filter(|_| !op.is_ok()))
}

impl Subject {
    /// The subject of a violated check's first finding.
    pub fn of(run: &RunDir, check: &Check) -> Subject {
        Subject::all(run, &[check]).remove(0)
    }

    /// The subjects of several findings, for which the history is read together.
    pub fn all(run: &RunDir, checks: &[&Check]) -> Vec<Subject> {
        let decoded = checks.iter().map(|check| {
            // The details of an assertion may name a key too.
            let reason = format!("{} {}", check.reason, check.evidence["failures"][0]["details"]);
            (Evidence::of(check), FindingRecord::of(check).unwrap_or_default(), reason)
        });
        Subject::of_findings(run, decoded.collect())
    }

    /// The same for findings that are not stored, each with its reason.
    #[doc(hidden)]
    pub fn of_findings(
        run: &RunDir,
        findings: Vec<(Evidence, FindingRecord, String)>,
    ) -> Vec<Subject> {
        let lines = findings.iter().flat_map(|(evidence, ..)| &evidence.lines);
        let invoked = BTreeSet::from_iter(lines.clone().filter_map(|it| it.first()));
        let ops = Op::all(run).filter(|it| invoked.contains(&it.line)).take(invoked.len());
        let ops = Vec::from_iter(ops);
        let onsets = findings.iter().flat_map(|(_, finding, _)| &finding.onset_line);
        let times = line_times(run, &lines.flatten().chain(onsets).copied().collect());

        let (mut all, mut traced) = (Vec::new(), 0);
        for (evidence, finding, reason) in findings {
            let own = BTreeSet::from_iter(evidence.lines.iter().filter_map(|it| it.first()));
            let cited = Vec::from_iter(ops.iter().filter(|it| own.contains(&it.line)).cloned());

            let mut nodes = finding.nodes;
            nodes.extend(evidence.named_nodes().cloned());
            nodes.extend(cited.iter().filter_map(Op::server).cloned());

            let time = finding.time_ns.or(evidence.first_record_time());
            let time = time.or_else(|| evidence.times_with(run, &times).into_iter().max());
            let time = time.unwrap_or(u64::MAX);

            let stated = finding.onset_line.and_then(|it| times.get(&it).copied());
            let mut onset = finding.onset_ns.or(stated).or(evidence.onset_ns);
            if onset.is_none() && are_failures(&cited) && traced < TRACED_MAX {
                traced += 1;
                onset = first_attempt(&cited, Op::as_clients_saw(run));
            }

            let onset = onset.map_or(time, |it| it.min(time));
            let (revision, keys) = (evidence.revision, finding.keys);
            all.push(Subject { nodes, time, onset, cited, keys, reason, revision });
        }
        all
    }

    /// The time at which to look for the cause of a violated check: its wrong step, or else its first
    /// symptom. A check of the whole run, such as a threshold, has the time of the last invocation.
    pub fn origin_of(run: &RunDir, check: &Check) -> Option<u64> {
        let step = Evidence::of(check).wrong_step.map(|it| it.time_ns);
        let onset =
            step.or_else(|| Some(Subject::of(run, check).onset).filter(|it| *it != u64::MAX));
        onset.or_else(|| Op::all(run).map(|it| it.invoked).max())
    }

    /// Whether the counterexample has this operation.
    pub fn cites(&self, op: &Op) -> bool {
        self.cited.iter().any(|it| it.line == op.line)
    }

    /// Whether this key is an object of the finding.
    pub fn has_key(&self, key: &Json) -> bool {
        let is_cited = !key.is_null() && self.cited.iter().any(|it| it.key == *key);
        let text = key.to_string();
        is_cited || self.keys.contains(&text) || key.is_string() && self.reason.contains(&text)
    }

    /// Whether an operation requests the finding's revision, or a write returns it.
    pub fn has_revision(&self, op: &Op) -> bool {
        let is_it = |it: &Json| self.revision.is_some_and(|revision| *it == revision);
        is_it(&op.argument["revision"]) || op.writes && is_it(&op.value()["revision"])
    }

    /// Whether an operation concerns an object of the finding. One that names no key, such as a
    /// compaction, concerns all objects.
    pub fn is_touched_by(&self, op: &Op) -> bool {
        if let Some(steps) = op.steps() {
            // A finding that names none of its keys is about all that its transactions have.
            let cited = self.cited.iter().filter_map(Op::steps).flatten().map(|it| &it[1]);
            let are_named = cited.clone().any(|it| self.has_key(it));
            let is_object =
                |key: &Json| self.has_key(key) || !are_named && cited.clone().any(|it| it == key);
            return steps.iter().any(|it| is_object(&it[1]));
        }

        let is_repeated = |it: &Op| it.key.is_null() && it.request() == op.request();
        names_key(op, &|key| self.has_key(key))
            || !names_key(op, &|key| !key.is_null()) && !self.cited.is_empty()
            || self.has_revision(op)
            || self.cited.iter().any(is_repeated)
    }

    /// The operator's calls before the onset, except those on other objects.
    pub fn operator_calls(&self, run: &RunDir) -> Vec<ApiCall> {
        let mut calls = ApiCalls::of_operator(run);
        calls.retain(|it| {
            it.time <= self.onset && it.key.as_deref().is_none_or(|key| self.has_key(&key.into()))
        });
        calls
    }

    /// The latest writes to the finding's objects and the latest calls of the operator, of each
    /// kind, in time order. The counterexample's own operations are omitted.
    pub fn lead_up(&self, run: &RunDir) -> Vec<Step> {
        let mut kinds: HashMap<String, Vec<Step>> = HashMap::new();
        let mut keep = |kind: String, step: Step| {
            let latest = kinds.entry(kind).or_default();
            latest.push(step);
            latest.drain(..latest.len().saturating_sub(STEPS_PER_KIND));
        };
        let is_write = |it: &Op| it.writes && !it.has_failed();
        for op in Op::all(run).filter(|it| it.invoked <= self.onset && is_write(it)) {
            if self.is_touched_by(&op) && !self.cites(&op) {
                let (client, f) = (&op.client, &op.f);
                let step =
                    format!("client {client}: {:.300} -> {:.200}", op.request(), op.result());
                // A refusal may be a reply of another shape, and must not displace a success.
                let reply = op.value();
                let fields = reply.as_object().map(|it| Vec::from_iter(it.keys()));
                let shape = (op.outcome.name(), reply.is_string(), fields);
                keep(
                    format!("{f} {} {shape:?}", self.has_revision(&op)),
                    Step::new(op.invoked, client, step),
                );
            }
        }
        for call in self.operator_calls(run) {
            let has_failed = call.results.iter().any(|it| it.1.is_err());
            keep(format!("{} {has_failed}", call.name), Step::new(call.time, "", call.to_string()));
        }
        let mut steps = Vec::from_iter(kinds.into_values().flatten());
        steps.sort_by(|a, b| (a.time, &a.text).cmp(&(b.time, &b.text)));
        steps.split_off(steps.len().saturating_sub(STEPS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::Outcome;

    #[test]
    fn the_onset_is_the_first_failure_after_the_last_success() {
        let op = |(line, (key, kind)): (u64, (&str, &str))| Op {
            line,
            key: key.into(),
            argument: line.into(),
            writes: true,
            completed: Some(line),
            outcome: match kind {
                "ok" => Outcome::Ok(Json::Null),
                "fail" => Outcome::Failed(String::new()),
                _ => Outcome::default(),
            },
            ..Op::default()
        };
        let ops =
            [("a", "fail"), ("a", "ok"), ("a", "info"), ("b", "ok"), ("a", "fail"), ("a", "fail")];
        let ops = Vec::from_iter((1..).zip(ops).map(op));

        assert_eq!(first_attempt(&ops[5..], ops.iter().cloned()), Some(3));
        assert_eq!(first_attempt(&ops[1..], ops.iter().cloned()), None);
    }

    #[test]
    fn refused_repeats_do_not_displace_a_success_from_the_lead_up() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let mut history = String::new();
        for time in 1..=5 {
            let request = serde_json::json!({"revision": 81});
            let reply = if time == 1 { request.clone() } else { Json::from("compacted") };
            for (kind, value) in [("invoke", request), ("ok", reply)] {
                let event = serde_json::json!({
                    "process": 0, "type": kind, "f": "compact", "value": value, "time": time,
                });
                history.push_str(&event.to_string());
                history.push('\n');
            }
        }
        std::fs::write(run.history(), history).unwrap();

        let subject = Subject {
            nodes: BTreeSet::new(),
            time: 9,
            onset: 9,
            cited: Vec::new(),
            keys: BTreeSet::new(),
            reason: String::new(),
            revision: Some(81),
        };
        let times = Vec::from_iter(subject.lead_up(&run).iter().map(|it| it.time));
        assert_eq!(times, [1, 4, 5]);
    }
}
