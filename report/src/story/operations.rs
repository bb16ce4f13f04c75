//! The clients' operations in a story.

use std::collections::BTreeMap;

use results::ops::Op;
use results::timeline::Subject;

use super::{Call, Records, Scope, Step, leaders};
use crate::shown::truncate;

/// The cited operations that are told. A stale read needs only itself, the newer write, and the
/// source of its value.
const CITED_MAX: usize = 6;
const STALE_READ_MAX: usize = 2;
/// The story includes every operation of a script that has at most this many.
const SCRIPTED_MAX: usize = 6;
/// The earlier writes, and the calls of the operator, that are told.
const WRITES_MAX: usize = 3;
const CALLS_MAX: usize = 2;
/// A call such as a defragmentation goes on for a while after its time.
const CALLS_NS: u64 = 3_000_000_000;
const VALUE_CHARS: usize = 90;

/// The operations that show the anomaly.
pub(super) fn cited(records: &Records<'_>) -> Vec<Step> {
    let Records { subject, evidence, .. } = records;

    let mut all = Vec::from_iter(&subject.cited);
    let is_stale_read = evidence.anomaly.as_deref() == Some("stale-read");
    let most = if is_stale_read { STALE_READ_MAX } else { CITED_MAX };

    // Some only witness an anomaly among earlier ones. Of too many, those without a result go too.
    let is_early = |it: &&Op| if it.is_ok() { it.end() } else { it.invoked } <= subject.onset;
    let has_result = |it: &&Op| it.is_ok() || it.has_failed();
    for (is_kept, limit) in [(&is_early as &dyn Fn(&&Op) -> bool, 0), (&has_result, most)] {
        if all.len() > limit && all.iter().filter(|it| it.is_ok() && is_kept(it)).count() > 1 {
            all.retain(is_kept);
        }
    }

    let mut told = all.split_off(all.len().saturating_sub(most));
    let omitted = || subject.cited.iter().filter(|it| !told.contains(it));
    let source = told.last().and_then(|last| omitted().rfind(|it| supplies(it, last)));
    let write = omitted().rfind(|it| it.writes).filter(|_| !told.iter().any(|it| it.writes));
    told.extend(source.or(write));

    told.into_iter().map(|op| step(records, op).evidence()).collect()
}

/// Whether a write has stored the value that another operation returned or swapped.
fn supplies(write: &Op, later: &Op) -> bool {
    let written = if write.f == "cas" { &write.argument[1] } else { &write.argument };
    let seen = if later.f == "cas" { &later.argument[0] } else { later.value() };
    write.writes && !seen.is_null() && written == seen
}

/// The requests that are no evidence, but may have led to it. `told` has the steps so far.
pub(super) fn lead_up(records: &Records<'_>, scope: &Scope, told: &[Step]) -> Vec<Step> {
    let Records { run, manifest, subject, evidence, .. } = records;
    let is_new = |op: &Op| {
        let is_it = |call: &Call| call.time == op.invoked && call.client == op.client;
        !told.iter().filter_map(|it| it.call.as_ref()).any(is_it)
    };
    let before = || Op::all(run).filter(|it| it.invoked <= scope.end && is_new(it));

    // A counterexample of linearizability or a cycle is complete, and so is that of an invariant.
    let is_complete =
        evidence.method.is_some() || !evidence.cycle.is_empty() || !evidence.places.is_empty();

    let scripted = manifest.scenario.op.len();
    let ops = if (1..=SCRIPTED_MAX).contains(&scripted) && evidence.places.is_empty() {
        Vec::from_iter(before().take(scripted))
    } else if !evidence.records().is_empty() {
        // The request that a node was serving may have crashed it.
        let is_served = |it: &Op| it.node.as_ref().is_some_and(|it| scope.has(it.as_str()));
        let is_open = |it: &Op| !it.is_ok() && !it.has_failed() && it.end() >= scope.end;
        let open = before().filter(|it| is_open(it) && is_served(it));
        Vec::from_iter(open.max_by_key(|it| it.invoked))
    } else if is_complete {
        Vec::new()
    } else if subject.cited.is_empty() && records.check.name == "replicas" {
        // Nothing tells which write made the states differ, unless the finding names a key.
        let (own, other): (Vec<_>, _) =
            before().filter(|it| it.writes && it.is_ok()).partition(|it| subject.is_touched_by(it));
        let mut writes = if own.is_empty() { other } else { own };
        writes.split_off(writes.len().saturating_sub(SCRIPTED_MAX))
    } else {
        rare_writes(subject, before())
    };

    let mut calls = subject.operator_calls(run);
    calls.retain(|it| it.time >= scope.begin.saturating_sub(CALLS_NS));
    let calls = calls[calls.len().saturating_sub(CALLS_MAX)..].iter();
    let calls = calls.map(|it| Step::new(it.time, [""; 0], &it.to_string()));
    calls.chain(ops.iter().map(|op| step(records, op))).collect()
}

/// The latest write of each type to the finding's objects. Those of its revision come first, and
/// then the rarest: a purge explains more than one of a hundred puts.
fn rare_writes(subject: &Subject, ops: impl Iterator<Item = Op>) -> Vec<Op> {
    let mut kinds: BTreeMap<(bool, String), (usize, Op)> = BTreeMap::new();
    for op in ops.filter(|it| it.writes && !it.has_failed() && subject.is_touched_by(it)) {
        let (count, latest) = kinds.entry((!subject.has_revision(&op), op.f.clone())).or_default();
        *count += 1;
        // A repeat for one revision is refused, so there the first counts.
        if *count == 1 || !subject.has_revision(&op) {
            *latest = op;
        }
    }

    let mut all = Vec::from_iter(kinds);
    all.sort_by_key(|((is_other_revision, _), (count, _))| (*is_other_revision, *count));
    all.into_iter().take(WRITES_MAX).map(|(_, (_, op))| op).collect()
}

/// An operation at the time of its result, or else of its request.
pub(super) fn step(records: &Records<'_>, op: &Op) -> Step {
    let [request, outcome] =
        [op.request(), op.result()].map(|it| truncate(&it, VALUE_CHARS).into_owned());
    let node = op.node.as_ref().map_or("a node", |it| it.as_str());
    let time = if op.is_ok() { op.end() } else { op.invoked };

    // A finding names a transaction by its place in the counterexample.
    let number = records.evidence.lines.iter().position(|it| it.first() == Some(&op.line));
    let text = match number {
        _ if !op.is_ok() => format!("{node} is sent {request}, with the result: {outcome}"),
        Some(at) if op.f == "txn" => {
            let steps = op.value().to_string();
            format!("{node} commits T{}: {}", at + 1, truncate(&steps, 2 * VALUE_CHARS))
        }
        _ if outcome == "ok" => format!("{node} acknowledges {request}"),
        _ => format!("{node} answers {request} with {outcome}"),
    };
    let remarks = lacking(op, &records.subject.cited).unwrap_or_default()
        + &circumstance(records, node, op.invoked, time);

    let call = Call {
        time: op.invoked,
        answered: op.completed.filter(|_| op.is_ok() || op.has_failed()),
        client: op.client.clone(),
        request,
        outcome: outcome + &remarks,
    };
    Step { call: Some(call), ..Step::new(time, &op.node, &(text + &remarks)) }
}

/// Names an element that a cited operation had added before this read of its collection.
fn lacking(read: &Op, cited: &[Op]) -> Option<String> {
    let elements = read.value().as_array().filter(|_| read.f == "read")?;
    let is_addition = |op: &&Op| {
        let adds = op.f == "add" || op.f == "append";
        adds && op.is_ok() && op.end() < read.invoked && op.key == read.key
    };
    let mut added = cited.iter().filter(is_addition).map(|it| &it.argument);
    added.find(|it| !elements.contains(it)).map(|it| format!(", which lacks {it}"))
}

/// What was remarkable about a node when it answered.
fn circumstance(records: &Records<'_>, node: &str, sent: u64, answered: u64) -> String {
    let own = records.activity.nodes.iter().filter(|it| it.name == node);
    let mut pauses = own.flat_map(|it| &it.outages).filter(|it| it.what == "stopped");
    let has_waited = pauses.any(|it| sent / 1_000 < it.to && it.to <= answered / 1_000);

    let resumed = if has_waited { ", after it has resumed" } else { "" };
    match leaders::deposed(records.activity, node, answered) {
        Some(lead) => format!("{resumed}, as the deposed leader of {}", lead.what),
        None => resumed.to_owned(),
    }
}
