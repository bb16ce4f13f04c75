//! The objects and nodes that a finding is about, and the earlier steps that touched them.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use protocol::NodeId;
use serde_json::Value as Json;

use super::Step;
use crate::calls::ApiCalls;
use crate::entry_ops::{number, operation_label, text};
use crate::evidence::{Evidence, FindingRecord, line_times};
use crate::script::micro_operations;
use crate::time_scan::{self, ALWAYS};
use crate::{Check, RunDir};

/// The latest steps of each kind that [`Subject::lead_up`] keeps, and its limit for all kinds.
const STEPS_PER_KIND: usize = 2;
const STEPS_MAX: usize = 20;
/// The findings whose failed attempts are traced back. Each takes a pass over the history.
const TRACED_MAX: usize = 16;

/// An operation of a run's history.
#[derive(Clone, Debug)]
pub struct Op {
    /// The line of its invocation, from 1.
    pub line: u64,
    /// The record of its invocation.
    pub invoked: Json,
    /// The record of its completion; null without one.
    pub completed: Json,
}

impl Op {
    /// The operations that observe an object without changing it.
    pub const READS: &[&str] = &["get", "range", "read", "scan", "watch"];

    /// The operations of a run, in the order of their completions. Unreadable lines are skipped.
    pub fn all(run: &RunDir) -> impl Iterator<Item = Op> {
        let mut lines = (1..).zip(time_scan::scan(&run.history(), ALWAYS, |_, _| Some(0)));
        let mut open: BTreeMap<i64, Op> = BTreeMap::new();
        std::iter::from_fn(move || {
            for (line, (_, bytes)) in lines.by_ref() {
                let record: Json = serde_json::from_slice(&bytes).unwrap_or_default();
                let Some(process) = record["process"].as_i64() else { continue };
                if record["type"] == "invoke" {
                    open.insert(process, Op { line, invoked: record, completed: Json::Null });
                } else if let Some(op) = open.remove(&process) {
                    return Some(Op { completed: record, ..op });
                }
            }
            open.pop_first().map(|it| it.1)
        })
    }

    /// The time of its invocation.
    pub fn time(&self) -> u64 {
        number(&self.invoked, "time")
    }

    /// The node of its last attempt.
    pub fn node(&self) -> Option<&str> {
        self.completed["node"].as_str().or(self.invoked["node"].as_str())
    }

    /// Whether it only observes its object.
    pub fn is_read(&self) -> bool {
        Op::READS.contains(&text(&self.invoked, "f"))
            || self.steps().is_some_and(|all| all.iter().all(|it| it[0] == "r"))
    }

    fn steps(&self) -> Option<&[Json]> {
        micro_operations(&self.invoked["value"])
    }

    /// Its result, or why it has none.
    pub fn outcome(&self) -> String {
        match (text(&self.completed, "type"), &self.completed["value"]) {
            ("ok", value) if self.is_read() || *value != self.invoked["value"] => value.to_string(),
            ("ok", _) => "ok".to_owned(),
            ("fail", _) => format!("failed ({})", text(&self.completed, "error")),
            _ => match text(&self.completed, "error") {
                "" => "unknown outcome".to_owned(),
                error => format!("unknown outcome ({error})"),
            },
        }
    }

    /// Its type, key and argument.
    pub fn request(&self) -> String {
        operation_label(&self.invoked)
    }
}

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

fn is_ok(op: &Op) -> bool {
    op.completed["type"] == "ok"
}

fn are_failures(cited: &[Op]) -> bool {
    !cited.is_empty() && !cited.iter().any(is_ok)
}

/// If no cited operation succeeded: when the unbroken series of such failures began.
fn first_attempt(cited: &[Op], history: impl Iterator<Item = Op>) -> Option<u64> {
    let last = cited.last().filter(|_| are_failures(cited))?;

    // A read's argument may select a replica, whereas each write has a new one.
    let fields = if last.is_read() { &["f", "key", "value"][..] } else { &["f", "key"] };
    let is_same = |op: &Op| fields.iter().all(|it| op.invoked[it] == last.invoked[it]);
    let attempts = history.take_while(|it| it.line != last.line).filter(is_same);
    attempts.fold(None, |first, op| first.or(op.completed["time"].as_u64()).filter(|_| !is_ok(&op)))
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
            nodes.extend(
                cited.iter().filter_map(|it| it.completed["node"].as_str().map(NodeId::new)),
            );

            let time = finding.time_ns.or(evidence.first_record_time());
            let time = time.or_else(|| evidence.times_with(run, &times).into_iter().max());
            let time = time.unwrap_or(u64::MAX);

            let stated = finding.onset_line.and_then(|it| times.get(&it).copied());
            let mut onset = finding.onset_ns.or(stated).or(evidence.onset_ns);
            if onset.is_none() && are_failures(&cited) && traced < TRACED_MAX {
                traced += 1;
                onset = first_attempt(&cited, Op::all(run));
            }

            let onset = onset.map_or(time, |it| it.min(time));
            let (revision, keys) = (evidence.revision, finding.keys);
            all.push(Subject { nodes, time, onset, cited, keys, reason, revision });
        }
        all
    }

    /// The time of a violated check's first symptom. A check of the whole run, such as a
    /// threshold, has the time of the last invocation.
    pub fn onset_of(run: &RunDir, check: &Check) -> Option<u64> {
        let onset = Some(Subject::of(run, check).onset).filter(|it| *it != u64::MAX);
        onset.or_else(|| Op::all(run).map(|it| it.time()).max())
    }

    /// Whether the counterexample has this operation.
    pub fn cites(&self, op: &Op) -> bool {
        self.cited.iter().any(|it| it.line == op.line)
    }

    /// Whether this key is an object of the finding.
    pub fn has_key(&self, key: &Json) -> bool {
        let is_cited = !key.is_null() && self.cited.iter().any(|it| it.invoked["key"] == *key);
        let text = key.to_string();
        is_cited || self.keys.contains(&text) || key.is_string() && self.reason.contains(&text)
    }

    /// Whether an operation requests the finding's revision, or a write returns it.
    pub fn has_revision(&self, op: &Op) -> bool {
        let is_it = |it: &Json| self.revision.is_some_and(|revision| *it == revision);
        is_it(&op.invoked["value"]["revision"])
            || !op.is_read() && is_it(&op.completed["value"]["revision"])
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

        let is_repeated = |it: &Op| it.invoked["key"].is_null() && it.request() == op.request();
        has_field(&op.invoked, "key", &|key| self.has_key(key))
            || !has_field(&op.invoked, "key", &|key| !key.is_null()) && !self.cited.is_empty()
            || self.has_revision(op)
            || self.cited.iter().any(is_repeated)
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
        let is_write = |it: &Op| !it.is_read() && it.completed["type"] != "fail";
        for op in Op::all(run).filter(|it| it.time() <= self.onset && is_write(it)) {
            if self.is_touched_by(&op) && !self.cites(&op) {
                let (client, f) = (text(&op.invoked, "client"), text(&op.invoked, "f"));
                let step =
                    format!("client {client}: {:.300} -> {:.200}", op.request(), op.outcome());
                // A refusal may be a reply of another shape, and must not displace a success.
                let reply = &op.completed["value"];
                let fields = reply.as_object().map(|it| Vec::from_iter(it.keys()));
                let shape = (&op.completed["type"], reply.is_string(), fields);
                keep(
                    format!("{f} {} {shape:?}", self.has_revision(&op)),
                    Step::new(op.time(), client, step),
                );
            }
        }
        for call in ApiCalls::of_operator(run).into_iter().filter(|it| it.time <= self.onset) {
            if call.key.as_deref().is_none_or(|key| self.has_key(&key.into())) {
                let has_failed = call.results.iter().any(|it| it.1.is_err());
                keep(
                    format!("{} {has_failed}", call.name),
                    Step::new(call.time, "", call.to_string()),
                );
            }
        }
        let mut steps = Vec::from_iter(kinds.into_values().flatten());
        steps.sort_by(|a, b| (a.time, &a.text).cmp(&(b.time, &b.text)));
        steps.split_off(steps.len().saturating_sub(STEPS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_onset_is_the_first_failure_after_the_last_success() {
        let op = |(line, (key, kind)): (u64, (&str, &str))| Op {
            line,
            invoked: serde_json::json!({"f": "write", "key": key, "value": line}),
            completed: serde_json::json!({"type": kind, "time": line}),
        };
        let ops =
            [("a", "fail"), ("a", "ok"), ("a", "info"), ("b", "ok"), ("a", "fail"), ("a", "fail")];
        let ops = Vec::from_iter((1..).zip(ops).map(op));

        assert_eq!(first_attempt(&ops[5..], ops.iter().cloned()), Some(3));
        assert_eq!(first_attempt(&ops[1..], ops.iter().cloned()), None);
    }

    #[test]
    fn an_unknown_outcome_quotes_its_error() {
        let completed = serde_json::json!({"type": "info", "error": "over quota"});
        let op = Op { line: 1, invoked: serde_json::json!({"f": "write"}), completed };

        assert_eq!(op.outcome(), "unknown outcome (over quota)");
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
