//! Normalises a buffered history to the conventions of the checker's models, and checks it.
//!
//! In some histories only the completion reveals what an operation did: the server chose or
//! extended the written value, a drain returned several values, or the first results reveal the
//! initial state. Such histories cannot be streamed. If a history allows several interpretations, a
//! violation is reported only if every interpretation tried is invalid.

use std::collections::HashMap;

use checker::history::{Failure, Operation, Outcome, Point};
use checker::model::ModelKind;
use checker::value::Value;
use checker::verdict::Verdict;

use super::extended;
use super::rules::{Checked, Rules, observes, result};
use crate::history::model::Model;

/// Normalises the operations and checks them.
///
/// # Errors
/// The history is ambiguous or ill-formed, or the model lacks one of its operations.
pub fn judge(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Checked, String> {
    let has_versions = has_versions(&operations);
    let mut checked = check_by_results(clear_read_arguments(operations)?, rules)?;
    checked.drops_versions |= has_versions;
    checked.has_other_results |= has_versions;
    Ok(checked)
}

fn check_by_results(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Checked, String> {
    let operations = interpret_false(operations);
    let operations = expand_drains(operations)?;
    if rules.model == Model::Standard(ModelKind::Log) {
        return check_log(operations, rules);
    }

    extended::judge(operations, rules)
}

/// Whether a read's argument is a placeholder for a version and a value.
fn is_version_placeholder(value: &Value) -> bool {
    matches!(value.as_list(), Some([Value::Null, Value::Null]))
}

fn has_versions(operations: &[Operation]) -> bool {
    operations.iter().any(|it| observes(it) && is_version_placeholder(&it.input))
}

/// Clears the arguments of reads. Some histories repeat the result as the argument. Histories of
/// versioned registers pass `[nil nil]`; their versions are then dropped from all values.
fn clear_read_arguments(mut operations: Vec<Operation>) -> Result<Vec<Operation>, String> {
    let has_versions = has_versions(&operations);
    for operation in operations.iter_mut().filter(|it| matches!(&*it.f, "read" | "get")) {
        let is_repeated = result(operation).is_none_or(|result| *result == operation.input);
        if operation.input == Value::Null || is_repeated || is_version_placeholder(&operation.input)
        {
            operation.input = Value::Null;
            continue;
        }
        return Err(format!(
            "line {}: {} is invoked with {}, but a read takes no argument; if that is its key, \
             call it `key`",
            operation.invoked.line, operation.f, operation.input
        ));
    }
    if has_versions {
        // Values are `[version value]`, and the server assigns the version.
        for operation in operations.iter_mut().filter(|operation| !observes(operation)) {
            if let Some([Value::Null, value]) = operation.input.as_list() {
                operation.input = value.clone();
            }
            if let Outcome::Ok(result) = &mut operation.outcome {
                *result = Value::Null;
            }
        }
        operations = project_reads(&operations, 1);
    }
    Ok(operations)
}

/// Interprets the result `false`. For a cas it is a failed comparison. A write or enqueue becomes
/// indeterminate, unless its argument is a boolean or null.
fn interpret_false(mut operations: Vec<Operation>) -> Vec<Operation> {
    for operation in &mut operations {
        if result(operation) != Some(&Value::Bool(false)) {
            continue;
        }
        match &*operation.f {
            "cas" => operation.outcome = Outcome::Failed(Some(Failure::PreconditionFailed)),
            "write" | "put" | "enqueue"
                if !matches!(operation.input, Value::Bool(_) | Value::Null) =>
            {
                operation.outcome = Outcome::Unknown;
            }
            _ => {}
        }
    }
    operations
}

/// Checks a log by the indexes that its appends return. Jepsen's clients echo the appended value
/// instead, and some servers count from 1. Neither convention is a violation.
fn check_log(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Checked, String> {
    let found = rules.check(operations.clone(), None)?;

    let index = |operation: &Operation| match result(operation) {
        Some(Value::Int(index)) if &*operation.f == "append" => Some(*index),
        _ => None,
    };
    let indexed: Vec<(&Operation, i64)> =
        operations.iter().filter_map(|operation| Some((operation, index(operation)?))).collect();
    let Some(lowest) = indexed.iter().map(|(_, index)| *index).min() else { return Ok(found) };
    let are_repeated = indexed.iter().all(|(append, index)| append.input == Value::Int(*index));
    if !matches!(found.verdict, Verdict::Violation(_)) || !(are_repeated || lowest == 1) {
        return Ok(found);
    }

    let mut begun: HashMap<&Option<Value>, Vec<Point>> = HashMap::new();
    for append in operations.iter().filter(|operation| &*operation.f == "append") {
        begun.entry(&append.key).or_default().push(append.invoked);
    }
    // A 0-based index is less than the number of appends invoked before its append completed. A
    // larger index proves that the history uses another convention.
    let is_certain = indexed.len() > 1
        && indexed.iter().any(|(append, index)| {
            let before = |at: &Point| append.completed.is_some_and(|done| *at < done);
            begun[&append.key].partition_point(before) as i64 <= *index
        });

    let note = match are_repeated {
        true => "its appends return the appended value instead of an index",
        false => "its appends return 1-based indexes",
    };
    let line = indexed[0].0.completed.unwrap_or(indexed[0].0.invoked).line;

    let mut others = operations.clone();
    for operation in &mut others {
        if let Some(index) = index(operation) {
            let result = if are_repeated { Value::Null } else { Value::Int(index - 1) };
            operation.outcome = Outcome::Ok(result);
        }
    }

    let otherwise = rules.check(others, Some(note.to_owned()))?;
    match otherwise.verdict {
        Verdict::Violation(_) => Ok(found),
        _ if is_certain => Ok(otherwise),
        _ => Err(format!(
            "line {line}: the log is valid if {note}, and a violation if they return \
             0-based indexes: omit results that are not 0-based indexes"
        )),
    }
}

/// Reduces each result of a read to its element at `part`.
fn project_reads(operations: &[Operation], part: usize) -> Vec<Operation> {
    let take = |value: &Value| value.as_list().and_then(|it| it.get(part)).unwrap_or(value).clone();
    let mut operations = operations.to_vec();
    for operation in &mut operations {
        if let (true, Outcome::Ok(result)) = (observes(operation), &operation.outcome) {
            operation.outcome = Outcome::Ok(take(result));
        }
    }
    operations
}

/// An indeterminate drain is expanded into at most this many indeterminate dequeues.
const DRAIN_DEQUEUES_MAX: usize = 10_000;

/// Expands each drain into one dequeue per value, plus a final dequeue that finds the queue empty.
/// The dequeues are sequential if the drain overlaps no other operation, and concurrent otherwise.
fn expand_drains(operations: Vec<Operation>) -> Result<Vec<Operation>, String> {
    if !operations.iter().any(|operation| &*operation.f == "drain") {
        return Ok(operations);
    }

    // Each event is ordered by its original position, then by its index within a drain.
    let mut timed: Vec<([(u64, usize); 2], Operation)> = Vec::new();
    let enqueued = |key: &Option<Value>| {
        let on_key = operations.iter().filter(|operation| operation.key == *key);
        on_key.filter(|it| &*it.f == "enqueue" && !matches!(it.outcome, Outcome::Failed(_))).count()
    };

    for operation in &operations {
        let begun = operation.invoked.position;
        let done = operation.completed.map_or(u64::MAX, |point| point.position);
        if &*operation.f != "drain" {
            timed.push(([(begun, 0), (done, 0)], operation.clone()));
            continue;
        }

        let dequeue = |outcome: Outcome| Operation {
            f: "dequeue".into(),
            input: Value::Null,
            outcome,
            ..operation.clone()
        };
        match &operation.outcome {
            Outcome::Failed(_) => {}
            Outcome::Ok(taken) if taken.items().is_some() => {
                let is_alone = operations.iter().all(|other| {
                    let ends = match other.outcome {
                        Outcome::Unknown => u64::MAX,
                        _ => other.completed.map_or(u64::MAX, |point| point.position),
                    };
                    let is_same = other.invoked == operation.invoked;
                    is_same || other.invoked.position > done || ends < begun
                });

                let taken = taken.items().unwrap_or_default().iter().cloned().chain([Value::Null]);
                for (place, value) in taken.enumerate() {
                    let places = match is_alone {
                        true => [(begun, 2 * place), (begun, 2 * place + 1)],
                        false => [(begun, place), (done, place)],
                    };
                    timed.push((places, dequeue(Outcome::Ok(value))));
                }
            }
            Outcome::Ok(_) | Outcome::Unknown => {
                let unseen = enqueued(&operation.key);
                if unseen > DRAIN_DEQUEUES_MAX {
                    return Err(format!(
                        "{operation}: the dequeued value is unknown, with {unseen} candidates"
                    ));
                }
                for place in 0..unseen {
                    timed.push(([(begun, place), (u64::MAX, place)], dequeue(Outcome::Unknown)));
                }
            }
        }
    }

    // Renumbers the positions consecutively.
    let mut places: Vec<((u64, usize), usize, usize)> = Vec::new();
    for (at, (both, operation)) in timed.iter().enumerate() {
        places.push((both[0], at, 0));
        if operation.completed.is_some() {
            places.push((both[1], at, 1));
        }
    }
    places.sort_unstable_by_key(|(place, at, end)| (*place, *end, *at));

    for (position, (_, at, end)) in (0..).zip(places) {
        let operation = &mut timed[at].1;
        match (end, &mut operation.completed) {
            (0, _) => operation.invoked.position = position,
            (_, Some(completed)) => completed.position = position,
            (_, None) => {}
        }
    }

    let mut operations: Vec<Operation> =
        timed.into_iter().map(|(_, operation)| operation).collect();
    operations.sort_unstable_by_key(|operation| operation.invoked.position);
    Ok(operations)
}
