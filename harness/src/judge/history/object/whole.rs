//! Histories that have to be seen as a whole before they can be judged.
//!
//! Most are judged while they are read. A few say at the end of an operation what it was: servers
//! choose or extend the values that they are given, a drain tells how many values it took, and what a
//! store held at first shows in the first answers. Here all operations are at hand with their outcomes,
//! and are put as the checker's models know them.

use std::collections::{BTreeMap, HashMap, HashSet};

use checker::UnorderedQueue;
use checker::budget::Budget;
use checker::history::{Failure, History, Operation, Outcome, Point};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{KEYS_NAMED_MAX, Stats, Unknown, Verdict, Violation};

use crate::judge::history::init::Init;
use crate::judge::history::model::Model;

/// What the operations are judged by.
pub struct Rules<'a> {
    pub model: Model,
    pub init: Option<&'a Init>,
    pub budget: Budget<'a>,
}

/// What came of it.
pub struct Outcomes {
    pub verdict: Verdict,
    /// The operations as they were judged.
    pub operations: Vec<Operation>,
    /// What must be known beside the verdict.
    pub note: Option<String>,
    /// The servers added versions or the like to the values, and these were not compared.
    pub drops_versions: bool,
}

/// Puts the operations as the model knows them, and judges them.
///
/// # Errors
/// What the history contradicts itself in, or the model does not know; with the line.
pub fn judge(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Outcomes, String> {
    let has_versions = has_versions(&operations);
    let mut outcomes = by_replies(reads_given_nothing(operations)?, rules)?;
    outcomes.drops_versions |= has_versions;
    Ok(outcomes)
}

fn by_replies(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Outcomes, String> {
    let operations = refused(operations);
    let operations = without_drains(operations)?;
    if rules.model == Model::Standard(ModelKind::Log) {
        return by_indexes(operations, rules);
    }
    let answers: Vec<&Operation> =
        operations.iter().filter(|operation| says_otherwise(operation)).collect();
    let Some(first) = answers.first() else {
        return rules.outcomes(operations, None);
    };
    let line = first.completed.unwrap_or(first.invoked).line;
    if let Some(nonsense) = answers.iter().find(|it| &*it.f == "cas" && pair(&it.outcome).is_none())
    {
        return Err(format!(
            "{nonsense}: a cas must return nothing, a success flag, or its old and new values"
        ));
    }
    let is_chosen = answers.iter().all(|operation| operation.input == Value::Null);
    let part = extended_part(&answers);
    if !is_chosen && part.is_none() {
        // Either the answers tell what was written, or they tell something else.
        let by_answers = rules.outcomes(answered(&operations, None), None)?;
        if !matches!(by_answers.verdict, Verdict::Violation(_)) {
            return Ok(by_answers);
        }
        let by_inputs = rules.outcomes(operations.clone(), None)?;
        return match by_inputs.verdict {
            Verdict::Violation(_) => Ok(by_answers),
            _ => Err(format!(
                "line {line}: {} was invoked with {} and returns {}; the history is a violation \
                 if it stored the result, and valid if it stored the argument: omit results \
                 that are not values, such as revisions",
                first.f,
                first.input,
                answer(first).unwrap_or(&Value::Null),
            )),
        };
    }
    let has_cas = operations.iter().any(|operation| &*operation.f == "cas");
    match part {
        // The expected value of a cas does not have what the server adds.
        Some(part) if has_cas => {
            let outcomes = rules.outcomes(only_part(&operations, part), None)?;
            Ok(Outcomes { drops_versions: true, ..outcomes })
        }
        _ => {
            let by_answers = rules.outcomes(answered(&operations, part), None)?;
            if !matches!(by_answers.verdict, Verdict::Violation(_)) || part.is_none() {
                return Ok(by_answers);
            }
            // Reads may answer without what was added.
            let by_inputs = rules.outcomes(operations, None)?;
            let is_bare = !matches!(by_inputs.verdict, Verdict::Violation(_));
            Ok(if is_bare { Outcomes { drops_versions: true, ..by_inputs } } else { by_answers })
        }
    }
}

fn answer(operation: &Operation) -> Option<&Value> {
    match &operation.outcome {
        Outcome::Ok(answer) => Some(answer),
        _ => None,
    }
}

fn pair(outcome: &Outcome) -> Option<[Value; 2]> {
    let Outcome::Ok(answer) = outcome else { return None };
    match answer.as_list() {
        Some([expected, new]) => Some([expected.clone(), new.clone()]),
        _ => None,
    }
}

/// Whether an operation answers with another value than it was given. Some `cas` answer one of their
/// two values, which says nothing new.
fn says_otherwise(operation: &Operation) -> bool {
    operation.answers_otherwise(&operation.outcome)
        && !(&*operation.f == "cas"
            && answer(operation).is_some_and(|answer| {
                operation.input.as_list().is_some_and(|pair| pair.contains(answer))
            }))
}

fn observes(operation: &Operation) -> bool {
    matches!(&*operation.f, "read" | "get" | "contains")
}

/// Why operations without a key, beside others that have one, leave it open whether a violation is
/// one: they may have been on its key.
fn unkeyed_doubt(operations: &[Operation], found: &Violation) -> Option<String> {
    if operations.iter().all(|operation| operation.key.is_none()) {
        return None;
    }
    let matters = |operation: &&Operation| {
        operation.key.is_none()
            && !matches!(operation.outcome, Outcome::Failed(_))
            && (found.key.is_none() || !observes(operation))
    };
    let unkeyed = operations.iter().find(matters)?;
    Some(format!(
        "{unkeyed} has no key, but other operations do, and the verdict depends on its key"
    ))
}

/// Whether a read's argument is a placeholder for a version and a value.
fn is_room(value: &Value) -> bool {
    matches!(value.as_list(), Some([Value::Null, Value::Null]))
}

fn has_versions(operations: &[Operation]) -> bool {
    operations.iter().any(|it| observes(it) && is_room(&it.input))
}

/// A read is given nothing. Some histories repeat its answer, and those of registers with versions
/// leave room for both.
fn reads_given_nothing(mut operations: Vec<Operation>) -> Result<Vec<Operation>, String> {
    let has_versions = has_versions(&operations);
    for operation in operations.iter_mut().filter(|it| matches!(&*it.f, "read" | "get")) {
        let is_repeated = answer(operation).is_none_or(|answer| *answer == operation.input);
        if operation.input == Value::Null || is_repeated || is_room(&operation.input) {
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
        // Versions are the server's; what was written stands behind them.
        for operation in operations.iter_mut().filter(|operation| !observes(operation)) {
            if let Some([Value::Null, value]) = operation.input.as_list() {
                operation.input = value.clone();
            }
            if let Outcome::Ok(answer) = &mut operation.outcome {
                *answer = Value::Null;
            }
        }
        operations = only_part(&operations, 1);
    }
    Ok(operations)
}

/// A `cas` that answers false found another value. Of anything else that puts a value, false does not
/// say that it did, unless truth values are what it puts.
fn refused(mut operations: Vec<Operation>) -> Vec<Operation> {
    for operation in &mut operations {
        if answer(operation) != Some(&Value::Bool(false)) {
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

/// Judges a log by the indexes that its appends answer. Some histories repeat there what was appended,
/// as Jepsen's clients do, and some servers count from 1: neither is a violation.
fn by_indexes(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Outcomes, String> {
    let found = rules.outcomes(operations.clone(), None)?;
    let index = |operation: &Operation| match answer(operation) {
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
    // No append is at an index from 0 that is as large as the number of those that had begun.
    let is_certain = indexed.len() > 1
        && indexed.iter().any(|(append, index)| {
            let before = |at: &Point| append.completed.is_some_and(|done| *at < done);
            begun[&append.key].partition_point(before) as i64 <= *index
        });
    let note = match are_repeated {
        true => "what its appends answer is what was appended, and no index",
        false => "the indexes that its appends answer begin with 1",
    };
    let line = indexed[0].0.completed.unwrap_or(indexed[0].0.invoked).line;
    let mut others = operations.clone();
    for operation in &mut others {
        if let Some(index) = index(operation) {
            let answer = if are_repeated { Value::Null } else { Value::Int(index - 1) };
            operation.outcome = Outcome::Ok(answer);
        }
    }
    let otherwise = rules.outcomes(others, Some(note.to_owned()))?;
    match otherwise.verdict {
        Verdict::Violation(_) => Ok(found),
        _ if is_certain => Ok(otherwise),
        _ => Err(format!(
            "line {line}: the log is valid if {note}, and a violation if they are indexes from 0: leave \
             out answers that are no such indexes"
        )),
    }
}

/// Where in the answers the values stand that were written, if that is so of all of them.
fn extended_part(answers: &[&Operation]) -> Option<usize> {
    fn parts<'a>(operation: &'a &Operation) -> Option<&'a [Value]> {
        answer(operation)?.as_list()
    }
    let writes = || answers.iter().filter(|operation| &*operation.f != "cas");
    let length = parts(writes().next()?)?.len();
    (0..length).find(|&part| {
        writes().all(|operation| {
            parts(operation).is_some_and(|it| it.len() == length && it[part] == operation.input)
        })
    })
}

/// The operations with the values that were answered. One of unknown outcome may have brought a value
/// that was seen and that nothing else explains: the earliest that fits is taken, as it may have taken
/// effect at any later time.
fn answered(operations: &[Operation], part: Option<usize>) -> Vec<Operation> {
    let mut operations = operations.to_vec();
    let mut written: HashSet<(Option<Value>, Value)> = HashSet::new();
    for operation in operations.iter_mut().filter(|operation| !observes(operation)) {
        if says_otherwise(operation)
            && let Outcome::Ok(answer) = &operation.outcome
        {
            operation.input = answer.clone();
        }
        if matches!(operation.outcome, Outcome::Ok(_)) {
            written.insert((operation.key.clone(), operation.input.clone()));
        }
    }
    let fits = |given: &Value, seen: &Value| match part {
        Some(part) => seen.as_list().and_then(|it| it.get(part)) == Some(given),
        None => *given == Value::Null,
    };
    let is_open = |operation: &Operation| {
        operation.outcome == Outcome::Unknown
            && matches!(&*operation.f, "write" | "put" | "enqueue")
    };
    let mut open: HashMap<Option<Value>, Vec<usize>> = HashMap::new();
    for (place, operation) in operations.iter().enumerate().filter(|(_, it)| is_open(it)) {
        open.entry(operation.key.clone()).or_default().push(place);
    }
    let mut seen: Vec<(Point, Option<Value>, Value)> = operations
        .iter()
        .filter(|operation| matches!(&*operation.f, "read" | "get" | "dequeue"))
        .filter_map(|it| Some((it.completed?, it.key.clone(), answer(it)?.clone())))
        .filter(|(_, _, value)| *value != Value::Null)
        .collect();
    seen.sort_unstable();
    for (at, key, value) in seen {
        if written.contains(&(key.clone(), value.clone())) {
            continue;
        }
        let Some(places) = open.get_mut(&key) else { continue };
        let fitting = places.iter().position(|&place| {
            operations[place].invoked < at && fits(&operations[place].input, &value)
        });
        if let Some(fitting) = fitting {
            operations[places.remove(fitting)].input = value.clone();
            written.insert((key, value));
        }
    }
    // A value that no operation saw is some value of the server's.
    for place in open.into_values().flatten() {
        operations[place].input = Value::Other(format!("(chosen by the server, {place})").into());
    }
    operations
}

/// The operations with one part of each value.
fn only_part(operations: &[Operation], part: usize) -> Vec<Operation> {
    let take = |value: &Value| value.as_list().and_then(|it| it.get(part)).unwrap_or(value).clone();
    let mut operations = operations.to_vec();
    for operation in &mut operations {
        if let (true, Outcome::Ok(answer)) = (observes(operation), &operation.outcome) {
            operation.outcome = Outcome::Ok(take(answer));
        }
    }
    operations
}

/// Dequeues of unknown outcome that a drain of unknown outcome may stand for, at most.
const UNSEEN_MAX: usize = 10_000;

/// A drain as the dequeues that it is: one for each value, and one that finds nothing. While other
/// operations run, nothing tells when each took effect.
fn without_drains(operations: Vec<Operation>) -> Result<Vec<Operation>, String> {
    if !operations.iter().any(|operation| &*operation.f == "drain") {
        return Ok(operations);
    }
    // Where events stand among those of the drains.
    let mut timed: Vec<([(u64, usize); 2], Operation)> = Vec::new();
    let came = |key: &Option<Value>| {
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
                let unseen = came(&operation.key);
                if unseen > UNSEEN_MAX {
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
    // Positions without gaps, in the same order.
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

impl Rules<'_> {
    fn outcomes(
        &self,
        operations: Vec<Operation>,
        note: Option<String>,
    ) -> Result<Outcomes, String> {
        let history = History::from_operations(operations.clone());
        let verdict = self.judge_history(&history)?;
        if let Verdict::Violation(found) = &verdict
            && let Some(doubt) = unkeyed_doubt(&operations, found)
        {
            return Err(doubt);
        }
        Ok(Outcomes { verdict, operations, note, drops_versions: false })
    }

    /// Judges operations as they are.
    ///
    /// # Errors
    /// What the model does not know.
    pub fn judge_history(&self, history: &History) -> Result<Verdict, String> {
        let named = named(history.operations());
        let kind = match self.model {
            Model::Standard(kind) => kind,
            Model::UnorderedQueue => {
                let init = match self.init {
                    Some(Init::Unknown) => return Err(no_unknown_init(self.model)),
                    Some(init) => init.resolve(ModelKind::Queue, None).0.init,
                    None => None,
                };
                return checker::check(history, &UnorderedQueue { init }, &self.budget)
                    .map_err(|error| error.to_string());
            }
        };
        let natural = (ModelSpec::natural(kind), Vec::new());
        let (spec, own) = self.init.map_or(natural, |init| init.resolve(kind, named.as_ref()));
        let is_unknown = self.init == Some(&Init::Unknown);
        let has_stores = kind == ModelKind::MultiRegister
            && history.operations().iter().any(|operation| operation.key.is_some());
        if own.is_empty() && !is_unknown && !has_stores {
            return checker::check(history, &spec, &self.budget).map_err(|error| error.to_string());
        }
        let mut keys: BTreeMap<&Option<Value>, Vec<Operation>> = BTreeMap::new();
        for operation in history.operations() {
            keys.entry(&operation.key).or_default().push(operation.clone());
        }
        let mut all: Option<Verdict> = None;
        for (key, operations) in keys {
            let inits = match (is_unknown, key) {
                (true, _) => {
                    possible_inits(&operations, kind).ok_or_else(|| no_unknown_init(self.model))?
                }
                (false, Some(key)) => {
                    let own = own.iter().find(|(known, _)| known == key);
                    vec![own.map(|(_, init)| init.clone()).or(spec.init.clone())]
                }
                (false, None) => vec![spec.init.clone()],
            };
            let of_key = History::from_operations(operations);
            let mut best: Option<Verdict> = None;
            for init in inits {
                let found = checker::check(&of_key, &ModelSpec { kind, init }, &self.budget);
                let found = found.map_err(|error| error.to_string())?;
                let is_better = match (&best, &found) {
                    (None, _)
                    | (Some(Verdict::Violation(_)), Verdict::Valid(_) | Verdict::Unknown(_)) => {
                        true
                    }
                    (Some(Verdict::Unknown(_)), Verdict::Valid(_)) => true,
                    (Some(Verdict::Violation(one)), Verdict::Violation(two)) => two.cut > one.cut,
                    _ => false,
                };
                if is_better {
                    best = Some(found);
                }
                if matches!(best, Some(Verdict::Valid(_))) {
                    break;
                }
            }
            if let (true, Some(Verdict::Violation(found))) = (is_unknown, &mut best) {
                found.why = format!("whatever was there at first: {}", found.why);
            }
            all = match (all, best) {
                (Some(one), Some(two)) => Some(joined(one, two)),
                (one, two) => one.or(two),
            };
        }
        Ok(all.unwrap_or_else(|| {
            Verdict::Valid(Stats { operations: 0, keys: 0, methods: BTreeMap::new() })
        }))
    }
}

/// A key or register of the history.
pub fn named(operations: &[Operation]) -> Option<Value> {
    let register = || {
        let steps = operations.iter().find(|operation| &*operation.f == "txn")?.input.as_list()?;
        steps.first()?.as_list()?.get(1).cloned()
    };
    register().or_else(|| operations.iter().find_map(|operation| operation.key.clone()))
}

fn no_unknown_init(model: Model) -> String {
    format!(
        "--init unknown is for registers and locks, whose first results reveal the initial \
         state; give the initial state of the {}",
        model.name()
    )
}

/// What an object may have held at first, as its first answers tell; `None` where they do not.
///
/// The first operation to end that tells a register's value saw the first one, or what another put
/// there that had begun by then. So an operation that saw the first value had begun by then as well.
fn possible_inits(operations: &[Operation], kind: ModelKind) -> Option<Vec<Option<Value>>> {
    let told = |operation: &Operation| match (&*operation.f, &operation.outcome) {
        ("read", Outcome::Ok(seen)) => Some(Some(seen.clone())),
        ("cas", Outcome::Ok(_)) => Some(operation.input.as_list()?.first().cloned()),
        ("cas", Outcome::Failed(Some(Failure::KeyDoesNotExist))) => Some(Some(Value::Null)),
        ("write", Outcome::Ok(_)) => Some(None),
        _ => None,
    };
    match kind {
        ModelKind::Mutex => Some(vec![Some(false.into()), Some(true.into())]),
        ModelKind::CasRegister => {
            let tellers = || operations.iter().filter_map(|it| Some((it, told(it)?)));
            let first_end = tellers().filter_map(|(operation, _)| operation.completed).min();
            let is_early =
                |operation: &Operation| first_end.is_some_and(|end| operation.invoked < end);
            let mut inits: Vec<Option<Value>> = tellers()
                .filter(|(operation, value)| value.is_some() && is_early(operation))
                .map(|(_, value)| value)
                .collect();
            inits.dedup();
            // Some value that no operation is about.
            inits.push(Some(Value::Other("(unknown)".into())));
            Some(inits)
        }
        _ => None,
    }
}

/// The verdict on two keys together.
fn joined(one: Verdict, two: Verdict) -> Verdict {
    let add = |mut stats: Stats, other: &Stats| {
        stats.operations += other.operations;
        stats.keys += other.keys;
        for (method, keys) in &other.methods {
            *stats.methods.entry(*method).or_default() += keys;
        }
        stats
    };
    let stats_of = |verdict: &Verdict| match verdict {
        Verdict::Valid(stats) => stats.clone(),
        Verdict::Violation(violation) => violation.stats.clone(),
        Verdict::Unknown(unknown) => unknown.decided.clone(),
    };
    let stats = add(stats_of(&one), &stats_of(&two));
    match (one, two) {
        (Verdict::Violation(one), Verdict::Violation(two)) => {
            let first = if two.cut < one.cut { two } else { one };
            Verdict::Violation(Box::new(Violation { stats, ..*first }))
        }
        (Verdict::Violation(found), _) | (_, Verdict::Violation(found)) => {
            Verdict::Violation(Box::new(Violation { stats, ..*found }))
        }
        (Verdict::Unknown(mut one), Verdict::Unknown(two)) => {
            one.undecided.extend(two.undecided);
            one.undecided.truncate(KEYS_NAMED_MAX);
            let undecided_keys = one.undecided_keys + two.undecided_keys;
            Verdict::Unknown(Unknown { decided: stats, undecided_keys, ..one })
        }
        (Verdict::Unknown(unknown), _) | (_, Verdict::Unknown(unknown)) => {
            Verdict::Unknown(Unknown { decided: stats, ..unknown })
        }
        (Verdict::Valid(_), Verdict::Valid(_)) => Verdict::Valid(stats),
    }
}
