//! The brute-force oracle: it tries every order.
//!
//! It shares only the history types with the crate. Values are not interned, states are plain
//! lists, and nothing is memoised.

use checker::history::{Failure, Operation, Outcome};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Linearization, Violation};

/// Whether every key is linearizable.
pub fn linearizable(operations: &[Operation], spec: &ModelSpec) -> bool {
    linearizable_until(operations, spec, u64::MAX)
}

/// Whether every key is linearizable if operations that complete after `cut` are optional.
pub fn linearizable_until(operations: &[Operation], spec: &ModelSpec, cut: u64) -> bool {
    if spec.kind == ModelKind::MultiRegister {
        return key_linearizable(&operations.iter().collect::<Vec<_>>(), spec, cut);
    }
    let mut keys: Vec<&Option<Value>> = operations.iter().map(|op| &op.key).collect();
    keys.sort();
    keys.dedup();
    keys.into_iter().all(|key| {
        let of_key: Vec<&Operation> = operations.iter().filter(|op| &op.key == key).collect();
        key_linearizable(&of_key, spec, cut)
    })
}

/// The flaw in a counterexample, if any: it is not part of the history, omits a relevant operation,
/// or is linearizable.
///
/// An operation may be omitted if it is invoked after the cut, is read-only, or concerns a value
/// that the counterexample does not mention. For a register, omitted writes are over-approximated
/// by an anonymous value that may appear at any time. An indeterminate dequeue may be omitted if
/// every copy of each mentioned value has a known dequeue.
pub fn counterexample_flaw(
    operations: &[Operation],
    spec: &ModelSpec,
    violation: &Violation,
) -> Option<String> {
    let shown = &violation.operations;
    let split = spec.kind != ModelKind::MultiRegister;
    if shown.iter().any(|op| split && op.key != violation.key) {
        return Some("it is about two keys".to_owned());
    }
    if let Some(foreign) = shown.iter().find(|op| !operations.contains(op)) {
        return Some(format!("{foreign} is not in the history"));
    }
    // Operations that completed before the anchor began are irrelevant.
    let anchor = match violation.since {
        None => None,
        Some(begun) => {
            let anchor = shown.iter().find(|op| op.invoked == begun);
            match anchor.and_then(|op| Some((op, anchor_state(op, spec.kind)?))) {
                Some((op, state)) if op.completed.unwrap() <= violation.cut => Some((op, state)),
                _ => return Some("it begins with a state that nothing tells".to_owned()),
            }
        }
    };
    let had_completed = |op: &Operation, before: &Operation| {
        op.outcome != Outcome::Unknown && op.completed.is_some_and(|done| done < before.invoked)
    };
    let mut left_out = Vec::new();
    for op in operations.iter().filter(|op| !shown.contains(op)) {
        if anchor.as_ref().is_some_and(|(anchor, _)| had_completed(op, anchor)) {
            continue;
        }
        let of_key = !split || op.key == violation.key;
        let early = op.invoked.position < violation.cut.position;
        if !of_key || !early || has_no_effect(op, spec.kind) {
            continue;
        }
        let put = match &*op.f {
            "cas" => &op.input.as_list().unwrap()[1],
            _ => &op.input,
        };
        let missed = match spec.kind {
            ModelKind::CasRegister => shown.iter().any(|shown| mentions(shown, put)),
            ModelKind::Queue => match queued(op) {
                Some(value) => shown.iter().any(|shown| queued(shown) == Some(value)),
                None => shown.iter().filter_map(queued).any(|value| {
                    has_undequeued_copy(value, operations, &violation.key, &initial(spec))
                }),
            },
            ModelKind::Set => shown.iter().any(|shown| &*shown.f != "read" && shown.input == *put),
            _ => true,
        };
        if missed {
            return Some(format!("{op} may have mattered"));
        }
        left_out.push(op);
    }
    // Drop the initial values that an omitted operation may have dequeued.
    let mut state = initial(spec);
    if spec.kind == ModelKind::Queue {
        state.retain(|value| {
            let is_shown = shown.iter().any(|shown| queued(shown) == Some(value));
            is_shown || left_out.iter().all(|op| queued(op).is_some_and(|other| other != value))
        });
    }
    // Remove the elements of omitted operations from all reads.
    let mut shown = shown.clone();
    let mut anchor = anchor.map(|(op, state)| (op.clone(), state));
    if spec.kind == ModelKind::Set {
        let counts = |value: &Value| left_out.iter().all(|op| op.input != *value);
        for op in shown.iter_mut().filter(|op| &*op.f == "read") {
            if let Outcome::Ok(Value::List(seen)) = &op.outcome {
                let seen: Vec<Value> = seen.iter().filter(|value| counts(value)).cloned().collect();
                op.outcome = Outcome::Ok(Value::list(seen));
            }
        }
        state.retain(counts);
        if let Some((_, state)) = &mut anchor {
            state.retain(counts);
        }
    }
    let anonymous = !left_out.is_empty() && spec.kind == ModelKind::CasRegister;
    let rules = Rules { kind: spec.kind, cut: violation.cut.position, anonymous };
    let Some((anchor, state)) = &anchor else {
        let shown: Vec<&Operation> = shown.iter().collect();
        return explore(&shown, &mut vec![true; shown.len()], &state, rules)
            .then(|| "some order explains it".to_owned());
    };
    // Each operation concurrent with the anchor may precede or follow it. Try every split.
    let done = anchor.completed.unwrap();
    let later = shown.iter().filter(|op| op.invoked > done);
    let beside: Vec<&Operation> = shown
        .iter()
        .filter(|op| {
            op.invoked < done && !had_completed(op, anchor) && op.invoked != anchor.invoked
        })
        .collect();
    (0..1_u32 << beside.len())
        .any(|choice| {
            let chosen = (0..).zip(&beside).filter(|(place, _)| choice >> place & 1 == 1);
            let mut after: Vec<&Operation> = later.clone().collect();
            after.extend(chosen.map(|(_, op)| *op));
            explore(&after, &mut vec![true; after.len()], state, rules)
        })
        .then(|| "some order explains it".to_owned())
}

/// The state after an operation that determines it.
fn anchor_state(op: &Operation, kind: ModelKind) -> Option<Vec<Value>> {
    let seen = match &op.outcome {
        Outcome::Ok(seen) => seen,
        Outcome::Failed(Some(Failure::KeyDoesNotExist)) => return Some(vec![Value::Null]),
        _ => return None,
    };
    match (&*op.f, kind) {
        ("read", ModelKind::CasRegister | ModelKind::Counter) => Some(vec![seen.clone()]),
        ("read", ModelKind::Set | ModelKind::Log) => Some(seen.as_list().unwrap().to_vec()),
        ("get", _) => Some(vec![if *seen == Value::Null { "".into() } else { seen.clone() }]),
        ("write" | "put", _) => Some(vec![op.input.clone()]),
        ("cas", _) => Some(vec![op.input.as_list().unwrap()[1].clone()]),
        // The lock is held after any `acquire`, refused or not, and free after any `release`.
        ("acquire" | "release", _) => Some(vec![(&*op.f == "acquire").into()]),
        _ => None,
    }
}

/// Whether an operation failed or is read-only.
fn has_no_effect(op: &Operation, kind: ModelKind) -> bool {
    let answer = match &op.outcome {
        Outcome::Failed(_) => return true,
        Outcome::Unknown => None,
        Outcome::Ok(answer) => Some(answer),
    };
    match (kind, &*op.f) {
        (_, "read" | "get" | "contains") => true,
        (_, "cas") => op.input.as_list().is_some_and(|pair| pair[0] == pair[1]),
        (ModelKind::Counter, "add") => op.input == 0.into(),
        (ModelKind::KvAppend, "append") => op.input == "".into(),
        (_, "remove" | "acquire" | "release") => answer == Some(&false.into()),
        (_, "dequeue") => answer == Some(&Value::Null),
        (_, "txn") => op
            .input
            .as_list()
            .unwrap()
            .iter()
            .all(|step| step.as_list().unwrap()[0] != "write".into()),
        _ => false,
    }
}

/// The value that a queue operation enqueues or dequeues, if known.
fn queued(op: &Operation) -> Option<&Value> {
    match (&*op.f, &op.outcome) {
        ("enqueue", Outcome::Ok(_) | Outcome::Unknown) => Some(&op.input),
        ("dequeue", Outcome::Ok(value)) => Some(value).filter(|value| **value != Value::Null),
        _ => None,
    }
}

/// Whether a value has more enqueues than known dequeues.
fn has_undequeued_copy(
    value: &Value,
    operations: &[Operation],
    key: &Option<Value>,
    initial: &[Value],
) -> bool {
    let count = |f: &str| {
        let on_value = |op: &&Operation| op.key == *key && &*op.f == f && queued(op) == Some(value);
        operations.iter().filter(on_value).count()
    };
    let came = count("enqueue") + initial.iter().filter(|item| *item == value).count();
    came > count("dequeue")
}

/// Whether a register operation writes `value` or compares with it.
fn mentions(op: &Operation, value: &Value) -> bool {
    match (&*op.f, &op.outcome) {
        ("read", Outcome::Ok(seen)) => seen == value,
        ("write", Outcome::Ok(_) | Outcome::Unknown) => op.input == *value,
        ("cas", Outcome::Failed(Some(Failure::KeyDoesNotExist))) => *value == Value::Null,
        ("cas", Outcome::Failed(Some(Failure::PreconditionFailed))) => {
            op.input.as_list().unwrap()[0] == *value
        }
        ("cas", Outcome::Ok(_) | Outcome::Unknown) => op.input.as_list().unwrap().contains(value),
        _ => false,
    }
}

/// The flaw in the linearizations, if any. Real time is compared pair by pair.
pub fn linearization_flaw(
    operations: &[Operation],
    spec: &ModelSpec,
    orders: &[Linearization],
) -> Option<String> {
    let mut times = vec![0; operations.len()];
    for (place, Linearization { key, order }) in orders.iter().enumerate() {
        let split = spec.kind != ModelKind::MultiRegister;
        if orders[..place].iter().any(|other| other.key == *key) {
            return Some("a key has two orders".to_owned());
        }
        let mut state = initial(spec);
        for (at, &index) in order.iter().enumerate() {
            let Some(op) = operations.get(index as usize) else {
                return Some(format!("there is no operation {index}"));
            };
            times[index as usize] += 1;
            if split && op.key != *key {
                return Some(format!("{op} is of another key"));
            }
            let precedes = |later: &Operation, op: &Operation| {
                later.outcome != Outcome::Unknown
                    && later.completed.unwrap().position < op.invoked.position
            };
            let late = order[at..].iter().any(|&later| {
                operations.get(later as usize).is_some_and(|later| precedes(later, op))
            });
            if late {
                return Some(format!("{op} stands before what completed before it began"));
            }
            let observes = &*op.f == "cas" && op.outcome != Outcome::Failed(None);
            if matches!(op.outcome, Outcome::Failed(_)) && !observes {
                return Some(format!("{op} did not happen"));
            }
            match apply(&state, op, spec.kind) {
                Some(after) => state = after,
                None => return Some(format!("{op} does not fit")),
            }
        }
    }
    let wrong = operations.iter().zip(times).find(|(op, times)| match &op.outcome {
        Outcome::Ok(_) => *times != 1,
        Outcome::Failed(Some(_)) if &*op.f == "cas" => *times != 1,
        _ => *times > 1,
    });
    wrong.map(|(op, times)| format!("{op} stands in it {times} times"))
}

fn key_linearizable(operations: &[&Operation], spec: &ModelSpec, cut: u64) -> bool {
    let rules = Rules { kind: spec.kind, cut, anonymous: false };
    explore(operations, &mut vec![true; operations.len()], &initial(spec), rules)
}

#[derive(Clone, Copy)]
struct Rules {
    kind: ModelKind,
    /// Operations that complete after this position are optional.
    cut: u64,
    /// Whether an anonymous value may be written at any time.
    anonymous: bool,
}

/// Whether the remaining operations have a legal order from `state`.
fn explore(operations: &[&Operation], left: &mut [bool], state: &[Value], rules: Rules) -> bool {
    let must = |op: &Operation| {
        op.outcome != Outcome::Unknown
            && op.completed.is_some_and(|point| point.position <= rules.cut)
    };
    if operations.iter().zip(&*left).all(|(op, left)| !left || !must(op)) {
        return true;
    }
    for next in 0..operations.len() {
        if !left[next] {
            continue;
        }
        // Real-time order: every operation that completed before `next` was invoked must come
        // first.
        let too_early = operations.iter().zip(&*left).any(|(other, left)| {
            *left
                && must(other)
                && other.completed.unwrap().position < operations[next].invoked.position
        });
        if too_early {
            continue;
        }
        let anonymous = [Value::Other("\0".into())];
        let states = if rules.anonymous { &[state, &anonymous][..] } else { &[state][..] };
        for state in states {
            if let Some(after) = apply(state, operations[next], rules.kind) {
                left[next] = false;
                let found = explore(operations, left, &after, rules);
                left[next] = true;
                if found {
                    return true;
                }
            }
        }
    }
    false
}

/// A state is a list: one value for registers, counters, strings and locks; all values for a set
/// (in any order), a queue and a log; pairs for several registers.
fn initial(spec: &ModelSpec) -> Vec<Value> {
    let natural = match spec.kind {
        ModelKind::CasRegister => Value::Null,
        ModelKind::KvAppend => "".into(),
        ModelKind::Mutex => false.into(),
        ModelKind::Counter => 0.into(),
        ModelKind::MultiRegister | ModelKind::Set | ModelKind::Queue | ModelKind::Log => {
            Value::list([])
        }
    };
    let init = spec.init.clone().unwrap_or(natural);
    match spec.kind {
        ModelKind::MultiRegister | ModelKind::Set | ModelKind::Queue | ModelKind::Log => {
            init.as_list().unwrap().to_vec()
        }
        _ => vec![init],
    }
}

/// The state after an operation, or `None` if its result is impossible.
fn apply(state: &[Value], op: &Operation, kind: ModelKind) -> Option<Vec<Value>> {
    let answer = match &op.outcome {
        Outcome::Ok(value) => Some(value),
        _ => None,
    };
    // An indeterminate operation has no result to contradict.
    let agrees = |value: &Value| answer.is_none_or(|answer| answer == value);
    let same = Some(state.to_vec());
    if let Outcome::Failed(failure) = &op.outcome {
        let fits = match failure {
            Some(Failure::PreconditionFailed) if &*op.f == "cas" => {
                state[0] != op.input.as_list().unwrap()[0]
            }
            Some(Failure::KeyDoesNotExist) if &*op.f == "cas" => state[0] == Value::Null,
            _ => true,
        };
        return if fits { same } else { None };
    }
    let position = |value: &Value| state.iter().position(|item| item == value);
    match (kind, &*op.f) {
        (ModelKind::CasRegister, "read") => {
            if agrees(&state[0]) {
                same
            } else {
                None
            }
        }
        (ModelKind::CasRegister, "write") => Some(vec![op.input.clone()]),
        (ModelKind::CasRegister, "cas") => {
            let pair = op.input.as_list().unwrap();
            (pair[0] == state[0]).then(|| vec![pair[1].clone()])
        }
        (ModelKind::MultiRegister, "txn") => transaction(state, op, answer),
        (ModelKind::KvAppend, "get") => {
            if agrees(&state[0]) {
                same
            } else {
                None
            }
        }
        (ModelKind::KvAppend, "put") => Some(vec![op.input.clone()]),
        (ModelKind::KvAppend, "append") => {
            let whole = format!("{}{}", state[0].as_text().unwrap(), op.input.as_text().unwrap());
            Some(vec![Value::text(&whole)])
        }
        (ModelKind::Mutex, "acquire" | "release") if answer == Some(&false.into()) => {
            let was_held = state[0] == true.into();
            if was_held == (&*op.f == "acquire") { same } else { None }
        }
        (ModelKind::Mutex, "acquire") => (state[0] == false.into()).then(|| vec![true.into()]),
        (ModelKind::Mutex, "release") => (state[0] == true.into()).then(|| vec![false.into()]),
        (ModelKind::Set, "add") => {
            let mut after = state.to_vec();
            if position(&op.input).is_none() {
                after.push(op.input.clone());
            }
            Some(after)
        }
        (ModelKind::Set, "remove") => {
            let there = position(&op.input);
            let mut after = state.to_vec();
            if let Some(place) = there {
                after.remove(place);
            }
            agrees(&there.is_some().into()).then_some(after)
        }
        (ModelKind::Set, "contains") => {
            if agrees(&position(&op.input).is_some().into()) {
                same
            } else {
                None
            }
        }
        (ModelKind::Set, "read") => {
            let mut seen =
                answer.map_or_else(|| state.to_vec(), |list| list.as_list().unwrap().to_vec());
            seen.sort();
            let mut state = state.to_vec();
            state.sort();
            if seen == state { same } else { None }
        }
        (ModelKind::Counter, "add") => {
            Some(vec![(state[0].as_int().unwrap() + op.input.as_int().unwrap()).into()])
        }
        (ModelKind::Counter, "read") => {
            if agrees(&state[0]) {
                same
            } else {
                None
            }
        }
        (ModelKind::Queue, "enqueue") | (ModelKind::Log, "append") => {
            let index = Value::Int(state.len() as i64);
            let told =
                kind == ModelKind::Log && answer.is_some_and(|answer| *answer != Value::Null);
            if told && !agrees(&index) {
                return None;
            }
            let mut after = state.to_vec();
            after.push(op.input.clone());
            Some(after)
        }
        (ModelKind::Queue, "dequeue") => match state.split_first() {
            None => {
                if agrees(&Value::Null) {
                    same
                } else {
                    None
                }
            }
            Some((first, rest)) => agrees(first).then(|| rest.to_vec()),
        },
        (ModelKind::Log, "read") => {
            if agrees(&Value::list(state.to_vec())) {
                same
            } else {
                None
            }
        }
        (kind, f) => panic!("the oracle knows no {f} of {kind}"),
    }
}

fn transaction(state: &[Value], op: &Operation, answer: Option<&Value>) -> Option<Vec<Value>> {
    let mut pairs: Vec<(Value, Value)> = state
        .iter()
        .map(|pair| (pair.as_list().unwrap()[0].clone(), pair.as_list().unwrap()[1].clone()))
        .collect();
    for (place, step) in op.input.as_list().unwrap().iter().enumerate() {
        let step = step.as_list().unwrap();
        let found = pairs.iter().position(|(register, _)| *register == step[1]);
        if step[0] == "write".into() {
            match found {
                Some(found) => pairs[found].1 = step[2].clone(),
                None => pairs.push((step[1].clone(), step[2].clone())),
            }
        } else if let Some(answer) = answer {
            let seen = &answer.as_list().unwrap()[place].as_list().unwrap()[2];
            let now = found.map_or(Value::Null, |found| pairs[found].1.clone());
            if *seen != now {
                return None;
            }
        }
    }
    Some(pairs.into_iter().map(|(register, value)| Value::list([register, value])).collect())
}
