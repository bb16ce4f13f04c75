//! Builds a [`Violation`], with its explanation, from the evidence of each algorithm.

use std::collections::BTreeMap;

use crate::budget::Meter;
use crate::fifo;
use crate::history::{Operation, Outcome, Point};
use crate::minimize::{Minimal, Reduction, minimize};
use crate::model::{Call, Model};
use crate::models::{Queue, QueueOp, Register, RegisterOp};
use crate::search::Stuck;
use crate::unique::{Anomaly, Evidence};
use crate::value::Value;
use crate::verdict::{Method, Stats, Violation};

/// A violation found by the general search. `left_out` is [`Reduction::description`].
pub(crate) fn of_stuck<Op>(
    operations: &[Operation],
    calls: &[Call<Op>],
    part: &Minimal,
    left_out: &str,
) -> Violation {
    let operation = |call: u32| &operations[calls[call as usize].source as usize];
    let Minimal { kept, stuck, since, values_left_out } = part;
    let culprit = operation(stuck.call);
    let cut = culprit.completed.unwrap_or(culprit.invoked);
    let since = since.map(operation);

    let begins = since.map_or(String::new(), |since| {
        format!(
            "{} determines the state, so operations that completed before it are irrelevant, and \
             concurrent ones may precede or follow it; ",
            brief(since)
        )
    });

    // If minimisation dropped elements of a set, the printed states lack those elements, and the
    // message must mention the omission.
    let apart = match *values_left_out && stuck.states.iter().any(|state| state.starts_with('{')) {
        true => ", ignoring irrelevant elements",
        false => "",
    };
    let values = if *values_left_out { format!(", or {left_out}") } else { String::new() };

    Violation {
        key: None,
        operations: select(operations, calls, kept),
        cut,
        since: since.map(|since| since.invoked),
        why: format!(
            "{} is not linearizable: in every valid order of the preceding operations, the state \
             is {}{apart}",
            brief(culprit),
            stuck.states.join(" or ")
        ),
        implies: format!(
            "{begins}the omitted operations of this key were invoked after line {}, or are \
             read-only{values}; operations still open at that line are optional",
            cut.line
        ),
        forgotten: false,
        failed_write: None,
        method: Method::Search,
        stats: Stats { operations: 0, keys: 0, methods: BTreeMap::new() },
    }
}

/// A short form of an operation, for use in a sentence.
pub(crate) fn brief(operation: &Operation) -> String {
    let Operation { f, input, outcome, invoked, completed, .. } = operation;
    let given = if *input == Value::Null { String::new() } else { format!(" {input}") };
    let answer = match outcome {
        Outcome::Ok(answer) if answer != input && *answer != Value::Null => format!(" -> {answer}"),
        Outcome::Ok(_) if *input == Value::Null && matches!(&**f, "read" | "get" | "dequeue") => {
            " -> null".to_owned()
        }
        Outcome::Ok(_) | Outcome::Unknown => String::new(),
        Outcome::Failed(_) => " (failed)".to_owned(),
    };
    let lines = match completed {
        Some(completed) => format!("lines {}-{}", invoked.line, completed.line),
        None => format!("line {}", invoked.line),
    };
    format!("{f}{given}{answer} ({lines})")
}

/// A violation that shows the key's entire history. It is used when the budget does not allow
/// minimisation.
pub(crate) fn of_all<Op>(operations: &[Operation], calls: &[Call<Op>]) -> Violation {
    let all: Vec<Operation> =
        calls.iter().map(|call| operations[call.source as usize].clone()).collect();
    let implies = "these are all operations of this key; the budget ran out before a smaller \
        counterexample was found";
    violation(all, "the operations have no linearization".to_owned(), implies, Method::Search)
}

/// A violation of a queue with unique values.
pub(crate) fn of_queue(
    operations: &[Operation],
    calls: &[Call<QueueOp>],
    evidence: &fifo::Evidence,
    queue: &Queue,
) -> Violation {
    let chosen = select(operations, calls, &evidence.calls);
    let values: Vec<String> =
        evidence.values.iter().map(|&value| queue.value_text(value)).collect();
    let value = values.join(", ");
    let why = match evidence.anomaly {
        fifo::Anomaly::NeverEnqueued => {
            format!("unexpected dequeue: the value {value} was never enqueued")
        }
        fifo::Anomaly::DequeuedTwice => {
            format!("duplicate dequeue: the value {value} was enqueued once, but dequeued twice")
        }
        fifo::Anomaly::DequeuedBefore => {
            format!("the value {value} was dequeued before its enqueue was invoked")
        }
        fifo::Anomaly::Overtaken => format!(
            "FIFO order violation: the value {} was enqueued before {}, which overtook it",
            values[0], values[1]
        ),
        fifo::Anomaly::NeverEmpty => format!(
            "spurious empty dequeue: at every instant of it, one of the values {value} was in the \
             queue"
        ),
    };
    let implies = "no value is enqueued twice, and these are all operations on their values; a \
        linearization of the whole history would remain valid without the other values and empty \
        dequeues";
    violation(chosen, why, implies, Method::UniqueValues)
}

/// A violation found by the queue's search.
pub(crate) fn of_queue_part(
    operations: &[Operation],
    calls: &[Call<QueueOp>],
    part: &fifo::Part,
) -> Violation {
    let operation = |call: u32| &operations[calls[call as usize].source as usize];
    let culprit = operation(part.culprit);
    let cut = culprit.completed.unwrap_or(culprit.invoked);
    let line = cut.line;
    Violation {
        key: None,
        cut,
        since: None,
        operations: select(operations, calls, &part.calls),
        why: format!(
            "{culprit}: no order of the operations invoked so far is FIFO; the history before \
             this completion is linearizable"
        ),
        implies: format!(
            "these are all operations on their values that were invoked before line {line}; the \
             other values, empty dequeues, and the operations linearized after line {line} can be \
             removed from any linearization of the whole history"
        ),
        forgotten: false,
        failed_write: None,
        method: Method::Search,
        stats: Stats { operations: 0, keys: 0, methods: BTreeMap::new() },
    }
}

/// Marks a violation that was found after a stream had discarded operations.
pub(crate) fn mark_forgotten(violation: &mut Violation) {
    if violation.forgotten {
        return;
    }
    violation.forgotten = true;
    violation.implies.push_str(
        "; this was found while streaming, after settled operations had been discarded: a value \
         that none of these operations wrote was already overwritten or never written, and \
         checking the history up to this line again gives a complete counterexample",
    );
}

/// Spells out null, which readers easily overlook.
fn describe(value: String) -> String {
    if value == "null" { "null (absent)".to_owned() } else { value }
}

/// A violation of a register with unique values.
pub(crate) fn of_evidence(
    operations: &[Operation],
    calls: &[Call<RegisterOp>],
    evidence: &Evidence,
    register: &Register,
) -> Violation {
    let chosen = select(operations, calls, &evidence.calls);
    let values: Vec<String> =
        evidence.values.iter().map(|&value| describe(register.value_text(value))).collect();
    let value = values.join(" and ");

    let named = |some: &[u32]| -> String {
        let some =
            some.iter().map(|&call| brief(&operations[calls[call as usize].source as usize]));
        some.collect::<Vec<_>>().join(" and ")
    };
    let ended_before = |pair: &[u32]| {
        format!("{} had ended before {} began", named(&pair[..1]), named(&pair[1..]))
    };

    let number_left_by = |call: u32| match calls[call as usize].op {
        RegisterOp::Read(value)
        | RegisterOp::NotEqual(value)
        | RegisterOp::Write(value)
        | RegisterOp::Cas(_, value) => value,
    };
    let text = |value: u32| describe(register.value_text(value));
    let left_by = |call: u32| text(number_left_by(call));

    let mut failed_write = None;
    let why = match evidence.anomaly {
        Anomaly::NeverWritten => {
            let initial = describe(register.value_text(register.initial_number()));
            let put = |operation: &Operation| match (&*operation.f, operation.input.as_list()) {
                ("write", _) => Some(operation.input.clone()),
                ("cas", Some([_, new])) => Some(new.clone()),
                _ => None,
            };
            let seen = register.value(evidence.values[0]);
            let is_failed = |operation: &Operation| matches!(operation.outcome, Outcome::Failed(_));
            let key = chosen.first().map(|it| &it.key);
            let operations = || operations.iter().filter(|it| Some(&it.key) == key);
            let refused = operations()
                .find(|operation| is_failed(operation) && seen.is_some() && put(operation) == seen);
            let alike = operations().filter(|operation| !is_failed(operation)).find(|operation| {
                let both = put(operation).zip(seen.as_ref());
                both.is_some_and(|(put, seen)| put.differs_only_in_type(seen))
            });

            failed_write = refused;
            match (refused, alike) {
                (Some(refused), _) => format!(
                    "the value {value} was observed but never written: {} was reported as a \
                     definite failure",
                    brief(refused)
                ),
                (None, Some(alike)) => format!(
                    "the value {value} was observed but never written: only the types differ from \
                     the value that {} wrote",
                    brief(alike)
                ),
                (None, None) => format!(
                    "the value {value} was observed but never written, and the register began with \
                     {initial}"
                ),
            }
        }

        Anomaly::Fork => format!(
            "{} both replaced the value {value}, which the register held only once",
            named(&evidence.cited)
        ),
        Anomaly::Cycle => format!(
            "cas cycle: each of the values {value} is written only by a cas from another of them"
        ),

        Anomaly::OutOfOrder => {
            let order = ended_before(&evidence.cited);
            match &values[..] {
                [later, earlier] => {
                    format!("{order}; but {later} superseded {earlier}, which cannot recur")
                }
                _ => format!("{order}, which is the only write of the value {value}"),
            }
        }

        Anomaly::Interleaved => {
            let pairs: Vec<String> = evidence
                .cited
                .chunks(2)
                .map(|pair| match pair {
                    [one, two] => format!(
                        "{}, so {} is ordered before {}",
                        ended_before(&[*one, *two]),
                        left_by(*one),
                        left_by(*two)
                    ),
                    _ => String::new(),
                })
                .collect();
            let initial = match &pairs[..] {
                [_] => {
                    let initial = describe(register.value_text(register.initial_number()));
                    format!("the register began with {initial}; but ")
                }
                _ => String::new(),
            };

            // Each cited pair orders one block (a chain of values linked by cas) before the other.
            // If the pairs cite different values of one block, also name the cas operations that
            // link those values.
            let cited: Vec<u32> = evidence.cited.iter().map(|&it| number_left_by(it)).collect();
            let blocks = match cited[..] {
                [first, other_last, other_first, last] => {
                    vec![[first, last], [other_first, other_last]]
                }
                [_, last] => vec![[register.initial_number(), last]],
                _ => Vec::new(),
            };

            let link = |[one, two]: [u32; 2]| {
                let (from, to, chain) =
                    [(one, two), (two, one)].into_iter().find_map(|(from, to)| {
                        Some((text(from), text(to), cas_chain(calls, &evidence.calls, from, to)?))
                    })?;
                let by = match chain.len() {
                    1..=CHAIN_NAMED_MAX => named(&chain),
                    count => format!("a chain of {count} cas operations"),
                };
                Some(format!("; yet {by} led from {from} to {to} with no other write in between"))
            };

            let links: String = blocks.into_iter().filter_map(link).collect();
            format!("{initial}{}{links}; no value was written twice", pairs.join("; but "))
        }

        Anomaly::SpuriousCasFailure => format!(
            "{} failed its precondition, but the register held {value} throughout: {}",
            named(&evidence.cited[..1]),
            match evidence.cited[1..] {
                [last] =>
                    format!("the register began with it, and {} saw it later", named(&[last])),
                [first, last] => format!(
                    "{} completed earlier, {} was invoked later, and the value cannot recur",
                    named(&[first]),
                    named(&[last])
                ),
                _ => String::new(),
            }
        ),
    };

    let implies = "every value is written at most once, and these include all writes of their \
        values; a linearization of the whole history would remain valid without the other values, \
        reads and failed cas";
    Violation {
        failed_write: failed_write.cloned(),
        ..violation(chosen, why, implies, Method::UniqueValues)
    }
}

/// Longer chains of cas operations are counted, not listed.
const CHAIN_NAMED_MAX: usize = 3;

/// The cas operations among `shown` that lead from one value to another, in order.
fn cas_chain(calls: &[Call<RegisterOp>], shown: &[u32], from: u32, to: u32) -> Option<Vec<u32>> {
    let link = |&call: &u32| match calls[call as usize].op {
        RegisterOp::Cas(expected, new) => Some((new, (expected, call))),
        _ => None,
    };
    let mut makers: BTreeMap<u32, (u32, u32)> = shown.iter().filter_map(link).collect();
    let (mut chain, mut value) = (Vec::new(), to);
    while value != from {
        let (expected, call) = makers.remove(&value)?;
        chain.push(call);
        value = expected;
    }
    chain.reverse();
    (!chain.is_empty()).then_some(chain)
}

/// Minimises and explains a failed search. `model` and `calls` must not be refined.
pub(crate) fn explain<M: Model>(
    operations: &[Operation],
    model: &M,
    calls: &[Call<M::Op>],
    mut stuck: Stuck,
    reduction: &Reduction<M::Op>,
    has_full_history: bool,
    meter: &mut Meter<'_>,
) -> Box<Violation> {
    // Refinement may have removed calls, which shifts their indexes.
    stuck.call =
        calls.iter().position(|call| call.until == stuck.position).map_or(0, |at| at as u32);
    let minimal = minimize(model, calls, stuck, reduction, has_full_history, meter);
    Box::new(of_stuck(operations, calls, &minimal, reduction.description))
}

fn select<Op>(operations: &[Operation], calls: &[Call<Op>], chosen: &[u32]) -> Vec<Operation> {
    chosen.iter().map(|&call| operations[calls[call as usize].source as usize].clone()).collect()
}

/// A violation that is cut at the last completion of its operations.
fn violation(operations: Vec<Operation>, why: String, implies: &str, method: Method) -> Violation {
    let last = operations.iter().filter_map(|operation| operation.completed).max();
    Violation {
        key: None,
        cut: last.unwrap_or(Point { position: 0, line: 0 }),
        since: None,
        operations,
        why,
        implies: implies.to_owned(),
        forgotten: false,
        failed_write: None,
        method,
        stats: Stats { operations: 0, keys: 0, methods: BTreeMap::new() },
    }
}
