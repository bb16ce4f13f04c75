//! Checks the history of the conformance workload, [`super::ledger::Ledger`].
//!
//! A linearizability checker would say that the history is wrong. These checks say which rule of
//! the node contract was broken, such as a failed write that took effect or a lost acknowledged
//! one.

use std::collections::BTreeMap;

use anyhow::Result;
use results::{CheckVerdict, FaultEvent, FaultOp};
use serde::Deserialize;
use serde_json::Value as Json;

use super::ledger::stored;
use super::recorded::Run;
use super::records::took_effect;
use super::{Findings, Rule, Subject};
use crate::conform::Status;

/// Requests that are invoked this far apart reach the client program in order.
const ORDERED_NS: u64 = 50_000_000;
/// A request that takes this long was blocked.
const BLOCKED_NS: u64 = 400_000_000;

/// A completed operation.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Op {
    process: Json,
    #[serde(rename = "type")]
    outcome: String,
    f: String,
    key: Json,
    value: Json,
    error: String,
    node: String,
    time: u64,
    invoked: u64,
    msg_ids: Vec<u64>,
}

impl Op {
    fn is_read(&self) -> bool {
        self.f == "read" && self.outcome == "ok"
    }

    fn shows(&self, value: u64) -> bool {
        self.is_read()
            && (self.value == value
                || self.value.as_array().is_some_and(|set| set.contains(&value.into())))
    }

    /// The rule that this operation breaks, if any, given that a write of `value` was acknowledged
    /// before the operation began.
    fn misses(&self, value: u64) -> Option<Rule> {
        let is_last = value % 2 == 1;
        match self.error.as_str() {
            "key-does-not-exist" if self.f == "cas" => Some(Rule::Observations),
            "precondition-failed" if is_last && self.value[0] == value => Some(Rule::Observations),
            _ if self.is_read() && self.value.is_null() => Some(Rule::Observations),
            _ if self.is_read() && self.value.as_u64()? < value => Some(Rule::ReadWrite),
            _ => None,
        }
    }

    fn text(&self) -> String {
        let Op { f, key, value, node, error, .. } = self;
        let what = match self.outcome.as_str() {
            "ok" if self.is_read() && value.is_null() => "found no key".into(),
            "ok" if self.is_read() && value.is_array() => "returned it".into(),
            "ok" if self.is_read() => format!("returned {value}"),
            "ok" => format!("with {value} was acknowledged"),
            _ => format!("with {value} failed ({error})"),
        };
        format!("at {:.3} s, `{f}` of key {key} on {node} {what}", self.time as f64 / 1e9)
    }
}

pub fn check(
    subject: &Subject,
    run: &Run,
    faults: &[FaultEvent],
    found: &mut Findings,
) -> Result<()> {
    let (mut ops, mut invoked) = (Vec::new(), BTreeMap::new());
    for line in std::fs::read_to_string(run.dir.history())?.lines() {
        let op: Op = serde_json::from_str(line)?;
        let previous = invoked.insert(op.process.to_string(), op.time);
        if let Some(invoked) = previous.filter(|_| op.outcome != "invoke") {
            ops.push(Op { invoked, ..op });
        }
    }

    if subject.applies(Rule::Concurrent) && took_effect(faults, "pause") {
        concurrency(&ops, run.manifest.scenario.op_timeout.0.as_nanos() as u64, found);
    }

    let mut by_key: BTreeMap<String, Vec<&Op>> = BTreeMap::new();
    ops.iter().for_each(|op| by_key.entry(op.key.to_string()).or_default().push(op));
    let kill = faults.iter().find(|it| it.fault == "kill-all" && it.op == FaultOp::Inject);
    let is_set = subject.base.workload == "set";
    for ops in by_key.values() {
        if subject.has_registers || is_set {
            definite(ops, found);
        }
        if subject.has_registers {
            acknowledged(ops, kill.map(|it| it.time), found);
        }
    }
    found.miss(Rule::Definite, "no write failed and was read back");

    // The first check of a run is the workload's own.
    if let Some(check) = run.checks.first().filter(|_| !subject.has_registers && kill.is_some()) {
        match check.verdict {
            CheckVerdict::Valid => found.pass(Rule::Durable),
            CheckVerdict::Violation if is_set && !found.has_failed(Rule::Definite) => {
                found.fail(Rule::Durable, &check.reason)
            }
            _ => found.add(Rule::Durable, Status::NotReached, &check.reason),
        }
    }
    Ok(())
}

/// Checks that no read of this key returns the value of a failed write.
fn definite(ops: &[&Op], found: &mut Findings) {
    for write in ops.iter().filter(|it| it.outcome != "ok") {
        let Some(value) = stored(&write.f, &write.value) else { continue };
        match ops.iter().find(|it| it.shows(value)) {
            Some(read) if write.outcome == "fail" => {
                found.fail(Rule::Definite, format!("{}; {}", write.text(), read.text()))
            }
            _ if ops.iter().any(|it| it.is_read() && it.invoked > write.time) => {
                found.pass(Rule::Definite)
            }
            _ => {}
        }
    }
}

/// Checks that every operation on this key observes the writes acknowledged before it began.
fn acknowledged(ops: &[&Op], kill: Option<u64>, found: &mut Findings) {
    for write in ops.iter().filter(|it| it.outcome == "ok") {
        let Some(value) = stored(&write.f, &write.value) else { continue };
        let spans_kill =
            |op: &Op| kill.is_some_and(|kill| (write.invoked..op.time).contains(&kill));
        let later = || ops.iter().filter(|it| it.invoked > write.time);
        let survived = later()
            .any(|it| it.shows(value) && kill.is_some_and(|kill| it.invoked > kill + BLOCKED_NS));
        for op in later() {
            if let Some(rule) = op.misses(value) {
                let (rule, then) = match spans_kill(op) && !survived {
                    true => (Rule::Durable, "; all nodes were killed"),
                    false => (rule, ""),
                };
                found.fail(rule, format!("{}{then}; {}", write.text(), op.text()));
            } else if op.is_read() {
                found.pass(if spans_kill(op) && survived {
                    Rule::Durable
                } else {
                    Rule::Observations
                });
            }
        }
    }
}

/// Checks that requests are handled concurrently: while a node is paused, requests to other nodes
/// must overtake the requests to that node. `ops` are in order of completion.
fn concurrency(ops: &[Op], timeout: u64, found: &mut Findings) {
    let (mut newest, mut was_blocked) = (0, false);
    for op in ops {
        // Ignore resent requests: they were queued twice, so their order proves nothing.
        let is_single = op.msg_ids.len() == 1 && op.time - op.invoked < timeout;
        if is_single && newest > op.invoked + ORDERED_NS {
            return found.pass(Rule::Concurrent);
        }
        if is_single {
            newest = newest.max(op.invoked);
        }
        was_blocked |= is_single && op.outcome != "info" && op.time - op.invoked > BLOCKED_NS;
    }
    if was_blocked {
        found.fail(
            Rule::Concurrent,
            "no reply ever overtook another, even while one node was paused",
        );
    }
}
