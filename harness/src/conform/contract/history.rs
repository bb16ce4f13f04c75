//! Checks the history of the conformance workload, [`super::ledger::Ledger`].
//!
//! A linearizability checker would say that the history is wrong. These checks say which rule of
//! the node contract was broken, such as a failed write that took effect or a lost acknowledged
//! one.

use std::collections::BTreeMap;

use results::ops::{Op, Outcome};
use results::{CheckVerdict, FaultEvent, FaultOp};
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

fn is_read(op: &Op) -> bool {
    op.f == "read" && op.is_ok()
}

fn shows(op: &Op, value: u64) -> bool {
    let is_member = op.value().as_array().is_some_and(|set| set.contains(&value.into()));
    is_read(op) && (*op.value() == value || is_member)
}

/// The rule that an operation breaks, if any, given that a write of `value` was acknowledged
/// before the operation began.
fn misses(op: &Op, value: u64) -> Option<Rule> {
    let is_last = value % 2 == 1;
    match op.error() {
        "key-does-not-exist" if op.f == "cas" => Some(Rule::Observations),
        "precondition-failed" if is_last && op.argument[0] == value => Some(Rule::Observations),
        _ if is_read(op) && op.value().is_null() => Some(Rule::Observations),
        _ if is_read(op) && op.value().as_u64()? < value => Some(Rule::ReadWrite),
        _ => None,
    }
}

fn text(op: &Op) -> String {
    let Op { f, key, argument, .. } = op;
    let what = match &op.outcome {
        Outcome::Ok(Json::Null) if is_read(op) => "found no key".into(),
        Outcome::Ok(Json::Array(_)) if is_read(op) => "returned it".into(),
        Outcome::Ok(value) if is_read(op) => format!("returned {value}"),
        Outcome::Ok(_) => format!("with {argument} was acknowledged"),
        Outcome::Failed(error) | Outcome::Unknown(error) => {
            format!("with {argument} failed ({error})")
        }
    };
    let node = op.node.as_ref().map_or("", |it| it.as_str());
    format!("at {:.3} s, `{f}` of key {key} on {node} {what}", op.end() as f64 / 1e9)
}

pub fn check(subject: &Subject, run: &Run, faults: &[FaultEvent], found: &mut Findings) {
    let ops = Vec::from_iter(Op::as_clients_saw(&run.dir).filter(|it| it.completed.is_some()));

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
}

/// Checks that no read of this key returns the value of a failed write.
fn definite(ops: &[&Op], found: &mut Findings) {
    for write in ops.iter().filter(|it| !it.is_ok()) {
        let Some(value) = stored(&write.f, &write.argument) else { continue };
        match ops.iter().find(|it| shows(it, value)) {
            Some(read) if write.has_failed() => {
                found.fail(Rule::Definite, format!("{}; {}", text(write), text(read)))
            }
            _ if ops.iter().any(|it| is_read(it) && it.invoked > write.end()) => {
                found.pass(Rule::Definite)
            }
            _ => {}
        }
    }
}

/// Checks that every operation on this key observes the writes acknowledged before it began.
fn acknowledged(ops: &[&Op], kill: Option<u64>, found: &mut Findings) {
    for write in ops.iter().filter(|it| it.is_ok()) {
        let Some(value) = stored(&write.f, &write.argument) else { continue };
        let spans_kill =
            |op: &Op| kill.is_some_and(|kill| (write.invoked..op.end()).contains(&kill));
        let later = || ops.iter().filter(|it| it.invoked > write.end());
        let survived = later()
            .any(|it| shows(it, value) && kill.is_some_and(|kill| it.invoked > kill + BLOCKED_NS));
        for op in later() {
            if let Some(rule) = misses(op, value) {
                let (rule, then) = match spans_kill(op) && !survived {
                    true => (Rule::Durable, "; all nodes were killed"),
                    false => (rule, ""),
                };
                found.fail(rule, format!("{}{then}; {}", text(write), text(op)));
            } else if is_read(op) {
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
        let is_single = op.msg_ids.len() == 1 && op.end() - op.invoked < timeout;
        if is_single && newest > op.invoked + ORDERED_NS {
            return found.pass(Rule::Concurrent);
        }
        if is_single {
            newest = newest.max(op.invoked);
        }
        was_blocked |=
            is_single && (op.is_ok() || op.has_failed()) && op.end() - op.invoked > BLOCKED_NS;
    }
    if was_blocked {
        found.fail(
            Rule::Concurrent,
            "no reply ever overtook another, even while one node was paused",
        );
    }
}
