//! An independent verifier for the checker's results, kept small so that it can be audited.
//!
//! It shares only the history types with the checker, and replays operations on plain values.
//! [`verify_linearization`] replays an order. [`verify_violation`] checks that a counterexample
//! omits nothing relevant from the history, and then searches all its orders, up to a fixed limit.

mod counter;
mod replay;

use std::collections::{HashMap, HashSet};

use crate::history::{Failure, History, Operation, Outcome};
use crate::model::{ModelKind, ModelSpec};
use crate::value::Value;
use crate::verdict::{Linearization, Violation};
use replay::Replay;

/// The result of verifying a counterexample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// The counterexample is not linearizable.
    Confirmed,
    /// The counterexample omits nothing relevant, but has too many orders to search.
    TooWide,
}

/// A disagreement with the checker. Each indicates a bug in the checker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The order names an operation twice, or one that is not in the history.
    #[error("operation {0} is repeated or out of place in the order")]
    NotOnce(u32),
    /// An operation that happened is missing.
    #[error("{0} took effect, but is missing from the order")]
    LeftOut(String),
    /// The order contradicts real time.
    #[error("{0} is ordered after an operation that it precedes in real time")]
    TooLate(String),
    /// A result is impossible at its place in the order.
    #[error("{0} has an impossible result at its place in the order")]
    DoesNotFit(String),
    /// The counterexample is not a part of the history.
    #[error("{0} is in the counterexample, but not in the history")]
    Foreign(String),
    /// The anchor ([`Violation::since`]) does not determine the state.
    #[error("the counterexample starts at line {0}, where no operation determines the state")]
    TellsNothing(u64),
    /// The counterexample omits an operation that may be relevant.
    #[error("{0} may be relevant, but is missing from the counterexample")]
    MayMatter(String),
    /// The counterexample is linearizable.
    #[error("the counterexample has a linearization")]
    Linearizable,
}

/// Replays the linearizations of all keys.
///
/// # Errors
///
/// When an order is not a linearization, or a key has none.
pub fn verify_linearization(
    history: &History,
    spec: &ModelSpec,
    orders: &[Linearization],
) -> Result<(), VerifyError> {
    let operations = history.operations();
    let mut placed = vec![false; operations.len()];
    let mut keys = HashSet::new();

    for Linearization { key, order } in orders.iter().filter(|one| !one.order.is_empty()) {
        let mut replay = Replay::new(spec);
        let mut last_invocation = 0;
        for &index in order {
            let fresh = placed.get_mut(index as usize).filter(|placed| !**placed);
            *fresh.ok_or(VerifyError::NotOnce(index))? = true;
            let operation = &operations[index as usize];

            let done = operation.completed.filter(|_| operation.outcome != Outcome::Unknown);
            if done.is_some_and(|point| point.position < last_invocation) {
                return Err(VerifyError::TooLate(operation.to_string()));
            }
            last_invocation = last_invocation.max(operation.invoked.position);

            replay
                .apply(operation)
                .ok_or_else(|| VerifyError::DoesNotFit(operation.to_string()))?;
        }

        // A second order for one key would restart from the initial state.
        let split = spec.kind != ModelKind::MultiRegister;
        let foreign = |&index: &u32| split && operations[index as usize].key != *key;
        if order.iter().any(foreign) || !keys.insert(key) {
            return Err(VerifyError::NotOnce(order[0]));
        }
    }

    match operations
        .iter()
        .zip(placed)
        .find(|(operation, placed)| !placed && is_required(operation))
    {
        Some((operation, _)) => Err(VerifyError::LeftOut(operation.to_string())),
        None => Ok(()),
    }
}

/// Verifies a counterexample.
///
/// # Errors
///
/// If it does not prove a violation.
pub fn verify_violation(
    history: &History,
    spec: &ModelSpec,
    violation: &Violation,
) -> Result<Verification, VerifyError> {
    let chosen: HashMap<u64, &Operation> =
        violation.operations.iter().map(|op| (op.invoked.position, op)).collect();
    let known: HashMap<u64, &Operation> =
        history.operations().iter().map(|op| (op.invoked.position, op)).collect();
    for (position, operation) in &chosen {
        if known.get(position) != Some(operation) {
            return Err(VerifyError::Foreign(operation.to_string()));
        }
    }

    // Operations that completed before the anchor began are irrelevant.
    let since = match violation.since {
        None => None,
        Some(point) => {
            let anchor = chosen.get(&point.position).copied();
            let done = anchor.and_then(|op| op.completed).filter(|done| *done <= violation.cut);
            let anchor_state = anchor.and_then(|op| state_after(op, spec.kind));
            let (Some(done), Some(state)) = (done, anchor_state) else {
                return Err(VerifyError::TellsNothing(point.line));
            };
            Some((point, done, state))
        }
    };
    let precedes_anchor = |operation: &Operation| {
        let done = operation.completed.filter(|_| operation.outcome != Outcome::Unknown);
        since.as_ref().is_some_and(|(begun, ..)| done.is_some_and(|done| done < *begun))
    };

    // An omitted operation must be invoked after the cut, be read-only, or concern a value that the
    // counterexample does not mention. In a register, unmentioned values are replaced by an
    // anonymous value that may be written at any time. In a queue, they do not affect the order of
    // the other values. In a set, they are ignored in reads.
    let register = spec.kind == ModelKind::CasRegister;
    let queue = spec.kind == ModelKind::Queue;
    let mut left_out = false;
    let mut others = Vec::new();
    let mut ignored = HashSet::new();
    let elements: HashSet<&Value> =
        violation.operations.iter().filter(|op| &*op.f != "read").map(|op| &op.input).collect();
    let mentioned: HashSet<&Value> = violation.operations.iter().flat_map(values_of).collect();

    for operation in history.operations() {
        let of_key = spec.kind == ModelKind::MultiRegister || operation.key == violation.key;
        let early = operation.invoked.position < violation.cut.position;
        let is_shown = chosen.contains_key(&operation.invoked.position);
        if !of_key || !early || is_shown || precedes_anchor(operation) {
            continue;
        }

        let Some(put) = changes(operation, spec.kind) else { continue };
        if queue && on_other_value(operation, violation, &initial(spec)) {
            others.push(queued(operation));
            continue;
        }
        if spec.kind == ModelKind::Set && !elements.contains(put) {
            ignored.insert(put.clone());
            continue;
        }
        if !register || mentioned.contains(put) {
            return Err(VerifyError::MayMatter(operation.to_string()));
        }
        left_out = true;
    }

    let is_relevant = |op: &&Operation| {
        let is_anchor = since.as_ref().is_some_and(|(begun, ..)| op.invoked == *begun);
        may_take_part(op) && !is_anchor && !precedes_anchor(op)
    };
    let mut search = Search {
        operations: violation.operations.iter().filter(is_relevant).collect(),
        kind: spec.kind,
        since: since.as_ref().map(|(_, done, _)| done.position),
        cut: violation.cut.position,
        anonymous: register && left_out,
        ignored,
        seen: HashSet::new(),
        steps_left: STEPS_MAX,
    };
    let left = vec![true; search.operations.len()];

    let mut state = initial(spec);
    // Drop the initial values of a queue that an omitted operation may have dequeued.
    state.retain(|value| {
        violation.operations.iter().any(|op| queued(op) == Some(value))
            || !others.iter().any(|other| other.is_none_or(|other| other == value))
    });
    if let Some((.., anchor_state)) = since {
        state = anchor_state;
    }
    state.retain(|value| !search.ignored.contains(value));

    if spec.kind == ModelKind::Counter && counter::is_out_of_bounds(&search, &state[0]) {
        return Ok(Verification::Confirmed);
    }
    match search.is_linearizable(left, state) {
        Some(true) => Err(VerifyError::Linearizable),
        Some(false) => Ok(Verification::Confirmed),
        None => Ok(Verification::TooWide),
    }
}

/// The limit on placements, beyond which the result is [`Verification::TooWide`].
const STEPS_MAX: u32 = 400_000;
/// The limit on the total size of the generated configurations, which bounds time and memory.
const BYTES_MAX: usize = 256 << 20;

/// Represents every value that the counterexample does not mention. No parser produces it.
fn anonymous() -> Value {
    Value::Other("\0".into())
}

struct Search<'a> {
    operations: Vec<&'a Operation>,
    kind: ModelKind,
    /// The anchor's completion. Operations invoked earlier are optional, since they may precede the
    /// anchor.
    since: Option<u64>,
    cut: u64,
    anonymous: bool,
    /// Set elements that are ignored in reads.
    ignored: HashSet<Value>,
    seen: HashSet<(Vec<bool>, Vec<Value>)>,
    steps_left: u32,
}

impl Search<'_> {
    fn must_place(&self, operation: &Operation) -> bool {
        is_required(operation)
            && operation.completed.is_some_and(|point| point.position <= self.cut)
            && self.since.is_none_or(|since| operation.invoked.position > since)
    }

    fn apply(&self, state: &[Value], operation: &Operation) -> Option<Vec<Value>> {
        match &operation.outcome {
            // Remove the ignored elements from a read, unless it has duplicates: such a read is
            // illegal even if the duplicates are ignored elements.
            Outcome::Ok(answer)
                if !self.ignored.is_empty()
                    && answer.items().is_some_and(|seen| {
                        seen.iter().collect::<HashSet<_>>().len() == seen.len()
                    }) =>
            {
                let mut seen = answer.items().unwrap_or_default().to_vec();
                seen.retain(|value| !self.ignored.contains(value));
                let outcome = Outcome::Ok(Value::list(seen));
                apply(state, &Operation { outcome, ..operation.clone() }, self.kind)
            }
            _ => apply(state, operation, self.kind),
        }
    }

    /// Whether the remaining operations have a legal order. `None` if a limit is exceeded.
    fn is_linearizable(&mut self, left: Vec<bool>, state: Vec<Value>) -> Option<bool> {
        let mut stack = vec![(left, state)];
        let mut bytes_left = BYTES_MAX;
        while let Some((left, state)) = stack.pop() {
            if !self.seen.insert((left.clone(), state.clone())) {
                continue;
            }
            self.steps_left = self.steps_left.checked_sub(1)?;

            let waiting = || self.operations.iter().zip(&left).filter(|(_, left)| **left);
            if !waiting().any(|(operation, _)| self.must_place(operation)) {
                return Some(true);
            }

            let first_done = waiting()
                .filter(|(operation, _)| self.must_place(operation))
                .filter_map(|(operation, _)| operation.completed)
                .min()?;
            for (place, operation) in self.operations.iter().enumerate() {
                let in_time = operation.invoked.position < first_done.position;
                if left[place]
                    && in_time
                    && let Some(after) = self.apply(&state, operation)
                {
                    let text = after.first().and_then(Value::as_text).map_or(0, str::len);
                    bytes_left =
                        bytes_left.checked_sub(left.len() + size_of_val(&after[..]) + text)?;

                    let mut left = left.clone();
                    left[place] = false;
                    // Optional operations that precede this one in real time can no longer be
                    // placed.
                    for (left, other) in left.iter_mut().zip(&self.operations) {
                        *left &= !is_required(other)
                            || other.completed.is_none_or(|done| done > operation.invoked);
                    }
                    stack.push((left, after));
                }
            }

            if self.anonymous {
                stack.push((left, vec![anonymous()]));
            }
        }

        Some(false)
    }
}

/// The state after an operation that determines it.
fn state_after(operation: &Operation, kind: ModelKind) -> Option<Vec<Value>> {
    let answer = match &operation.outcome {
        Outcome::Ok(answer) => answer,
        Outcome::Failed(Some(Failure::KeyDoesNotExist)) if &*operation.f == "cas" => {
            return Some(vec![Value::Null]);
        }
        Outcome::Failed(_) | Outcome::Unknown => return None,
    };
    match (kind, &*operation.f) {
        (ModelKind::Set | ModelKind::Log, "read") => listed(answer).map(<[Value]>::to_vec),
        (ModelKind::KvAppend, "get") if *answer == Value::Null => Some(vec!["".into()]),
        (ModelKind::Counter, "read") => Some(vec![Value::Int(answer.as_count()?)]),
        (_, "read" | "get") => Some(vec![answer.clone()]),
        (_, "write" | "put") => Some(vec![operation.input.clone()]),
        (_, "cas") => operation.input.as_list()?.get(1).map(|new| vec![new.clone()]),
        // The lock is held after any `acquire`, refused or not, and free after any `release`.
        (_, "acquire") => Some(vec![true.into()]),
        (_, "release") => Some(vec![false.into()]),
        _ => None,
    }
}

/// Whether an operation must be linearized: it succeeded, or is a `cas` whose failure observed the
/// state.
fn is_required(operation: &Operation) -> bool {
    match &operation.outcome {
        Outcome::Ok(_) => true,
        Outcome::Failed(failure) => failure.is_some() && &*operation.f == "cas",
        Outcome::Unknown => false,
    }
}

fn may_take_part(operation: &Operation) -> bool {
    is_required(operation) || operation.outcome == Outcome::Unknown
}

/// The items that a read returned. An absent collection is empty.
fn listed(answer: &Value) -> Option<&[Value]> {
    if *answer == Value::Null { Some(&[]) } else { answer.items() }
}

/// The value that an operation writes, if it may change the state.
fn changes(operation: &Operation, kind: ModelKind) -> Option<&Value> {
    let observes = matches!(&*operation.f, "read" | "get" | "contains");
    if observes || matches!(operation.outcome, Outcome::Failed(_)) {
        return None;
    }
    let answer = match &operation.outcome {
        Outcome::Ok(value) => Some(value),
        _ => None,
    };
    let idle = match (kind, &*operation.f) {
        (ModelKind::Counter, "add") => operation.input == Value::Int(0),
        (ModelKind::KvAppend, "append") => operation.input == Value::text(""),
        (ModelKind::Set, "remove") | (ModelKind::Mutex, _) => answer == Some(&Value::Bool(false)),
        (ModelKind::Queue, "dequeue") => answer == Some(&Value::Null),
        _ => false,
    };
    if idle {
        return None;
    }
    if kind == ModelKind::CasRegister && &*operation.f == "cas" {
        let [expected, new] = operation.input.as_list()? else { return None };
        return (expected != new).then_some(new);
    }
    if kind == ModelKind::MultiRegister {
        let steps = operation.input.as_list()?;
        let writes = steps.iter().any(|step| {
            step.as_list().is_some_and(|step| matches!(step[0].as_name(), Some("write" | "w")))
        });
        return writes.then_some(&operation.input);
    }
    Some(&operation.input)
}

/// The value that a queue operation enqueues or dequeues, if known.
fn queued(operation: &Operation) -> Option<&Value> {
    match (&*operation.f, &operation.outcome) {
        ("enqueue", _) => Some(&operation.input),
        ("dequeue", Outcome::Ok(value)) => Some(value),
        _ => None,
    }
}

/// Whether a queue operation cannot concern any value of the counterexample. For an indeterminate
/// dequeue, this holds only if the counterexample dequeues every copy of its values no later than
/// the cut.
fn on_other_value(operation: &Operation, violation: &Violation, initial: &[Value]) -> bool {
    let chosen = &violation.operations;
    if let Some(value) = queued(operation) {
        return chosen.iter().all(|other| queued(other) != Some(value));
    }
    let in_time = |op: &&Operation| op.completed.is_some_and(|point| point <= violation.cut);
    chosen.iter().filter_map(queued).all(|value| {
        let on_value = || chosen.iter().filter(|op| queued(op) == Some(value));
        let came = initial.iter().filter(|item| *item == value).count()
            + on_value().filter(|op| &*op.f == "enqueue").count();
        on_value().filter(|op| &*op.f == "dequeue").filter(in_time).count() >= came
    })
}

/// The values that a register operation mentions.
fn values_of(operation: &Operation) -> Vec<&Value> {
    match (&*operation.f, &operation.outcome) {
        ("read", Outcome::Ok(value)) => vec![value],
        ("write", _) => vec![&operation.input],
        ("cas", Outcome::Failed(Some(Failure::KeyDoesNotExist))) => vec![&Value::Null],
        ("cas", Outcome::Failed(None)) => vec![],
        ("cas", Outcome::Failed(Some(Failure::PreconditionFailed))) => {
            operation.input.as_list().unwrap_or_default().iter().take(1).collect()
        }
        ("cas", _) => operation.input.as_list().unwrap_or_default().iter().collect(),
        _ => vec![],
    }
}

/// A state is a list: of one value, of register-value pairs, or of a collection's items.
fn initial(spec: &ModelSpec) -> Vec<Value> {
    let one = |natural: Value| vec![spec.init.clone().unwrap_or(natural)];
    match spec.kind {
        ModelKind::CasRegister => one(Value::Null),
        ModelKind::KvAppend => one("".into()),
        ModelKind::Counter => one(0.into()),
        ModelKind::Mutex => match &spec.init {
            Some(Value::Bool(true)) => vec![true.into()],
            Some(Value::Text(word)) if &**word == "held" => vec![true.into()],
            _ => vec![false.into()],
        },
        ModelKind::MultiRegister => match &spec.init {
            Some(map @ Value::Other(_)) => map
                .entries()
                .unwrap_or_default()
                .into_iter()
                .map(|(register, value)| Value::list([register, value]))
                .collect(),
            init => init.as_ref().and_then(Value::as_list).unwrap_or_default().to_vec(),
        },
        ModelKind::Set | ModelKind::Queue | ModelKind::Log => {
            spec.init.as_ref().and_then(Value::items).unwrap_or_default().to_vec()
        }
    }
}

/// The state after an operation, or `None` if its result is impossible.
fn apply(state: &[Value], operation: &Operation, kind: ModelKind) -> Option<Vec<Value>> {
    let input = &operation.input;
    let same = |fits: bool| fits.then(|| state.to_vec());
    let answer = match &operation.outcome {
        Outcome::Ok(value) => Some(value),
        Outcome::Unknown => None,
        Outcome::Failed(Some(Failure::PreconditionFailed)) => {
            return same(input.as_list()?.first()? != &state[0]);
        }
        Outcome::Failed(Some(Failure::KeyDoesNotExist)) => return same(state[0] == Value::Null),
        Outcome::Failed(None) => return None,
    };

    let fits = |value: &Value| answer.is_none_or(|answer| answer == value);
    let place = state.iter().position(|item| item == input);
    match (kind, &*operation.f) {
        (ModelKind::Set, "read") => {
            let sorted = |list: &[Value]| {
                let mut list = list.to_vec();
                list.sort();
                list
            };
            same(answer.is_none_or(|answer| {
                listed(answer).is_some_and(|seen| sorted(seen) == sorted(state))
            }))
        }
        (ModelKind::Log, "read") => same(answer.is_none_or(|answer| listed(answer) == Some(state))),
        (ModelKind::KvAppend, "get") if answer == Some(&Value::Null) => same(state[0] == "".into()),
        (ModelKind::Counter, "read") => {
            same(answer.is_none_or(|answer| answer.as_count() == state[0].as_int()))
        }
        (_, "read" | "get") => same(fits(&state[0])),
        (_, "write" | "put") => Some(vec![input.clone()]),
        (_, "cas") => {
            let [expected, new] = input.as_list()? else { return None };
            (*expected == state[0]).then(|| vec![new.clone()])
        }
        (ModelKind::KvAppend, "append") => {
            let whole = format!("{}{}", state[0].as_text()?, input.as_text()?);
            Some(vec![Value::text(&whole)])
        }
        (_, "acquire" | "release") if answer == Some(&false.into()) => {
            same((state[0] == true.into()) == (&*operation.f == "acquire"))
        }
        (_, "acquire") => (state[0] == false.into()).then(|| vec![true.into()]),
        (_, "release") => (state[0] == true.into()).then(|| vec![false.into()]),
        (ModelKind::Counter, "add") => {
            Some(vec![Value::Int(state[0].as_int()?.checked_add(input.as_int()?)?)])
        }
        (ModelKind::Set, "add") if place.is_some() => same(true),
        (ModelKind::Set, "contains") => same(fits(&place.is_some().into())),
        // Only a boolean result reveals whether the element was present.
        (ModelKind::Set, "remove")
            if matches!(answer, Some(Value::Bool(_))) && !fits(&place.is_some().into()) =>
        {
            None
        }
        (ModelKind::Set, "remove") => {
            let mut after = state.to_vec();
            place.map(|place| after.remove(place));
            Some(after)
        }
        (ModelKind::Log, "append")
            if matches!(answer, Some(Value::Int(_)))
                && !fits(&Value::Int(i64::try_from(state.len()).ok()?)) =>
        {
            None
        }
        (_, "add" | "enqueue" | "append") => Some([state, std::slice::from_ref(input)].concat()),
        (_, "dequeue") => match state.split_first() {
            None => same(fits(&Value::Null)),
            Some((first, rest)) => fits(first).then(|| rest.to_vec()),
        },
        (_, "txn") => transact(state, input.as_list()?, answer),
        _ => None,
    }
}

fn transact(state: &[Value], steps: &[Value], answer: Option<&Value>) -> Option<Vec<Value>> {
    let mut after = state.to_vec();
    for (place, step) in steps.iter().enumerate() {
        let [kind, register, value] = step.as_list()? else { return None };
        let of_register = |pair: &Value| pair.as_list().is_some_and(|pair| pair[0] == *register);
        let found = after.iter().position(of_register);
        if matches!(kind.as_name(), Some("write" | "w")) {
            let value = match answer.filter(|_| *value == Value::Null) {
                Some(answer) => answer.as_list()?.get(place)?.as_list()?.get(2)?,
                None => value,
            };
            let pair = Value::list([register.clone(), value.clone()]);
            match found {
                Some(found) => after[found] = pair,
                None => after.push(pair),
            }
        } else if let Some(answer) = answer {
            let seen = answer.as_list()?.get(place)?.as_list()?.get(2)?;
            let now = match found {
                Some(found) => after[found].as_list()?[1].clone(),
                None => Value::Null,
            };
            if *seen != now {
                return None;
            }
        }
    }
    // Sorted, so that equal states compare equal.
    after.sort();
    Some(after)
}
