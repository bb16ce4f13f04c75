//! Normalises a buffered history to the conventions of the checker's models, and checks it.
//!
//! In some histories only the completion reveals what an operation did: the server chose or
//! extended the written value, a drain returned several values, or the first results reveal the
//! initial state. Such histories cannot be streamed. If a history allows several interpretations, a
//! violation is reported only if every interpretation tried is invalid.

use std::collections::{BTreeMap, HashMap, HashSet};

use checker::UnorderedQueue;
use checker::budget::Budget;
use checker::history::{Failure, History, Operation, Outcome, Point};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{KEYS_NAMED_MAX, Stats, Unknown, Verdict, Violation};

use super::extended;
use crate::history::init::Init;
use crate::history::model::Model;

/// The settings for checking buffered operations.
pub struct Rules<'a> {
    pub model: Model,
    pub init: Option<&'a Init>,
    pub budget: Budget<'a>,
}

pub struct Checked {
    pub verdict: Verdict,
    /// The normalised operations.
    pub operations: Vec<Operation>,
    /// A remark to append to the check's reason.
    pub note: Option<String>,
    /// The servers added metadata, such as versions, to the values, and it was not compared.
    pub drops_versions: bool,
    /// Updates return more than an acknowledgement, and the check took that into account.
    pub has_other_results: bool,
    /// Why the verdict, which is no violation, proves nothing.
    pub doubt: Option<String>,
}

impl Checked {
    pub fn is_violation(&self) -> bool {
        matches!(self.verdict, Verdict::Violation(_))
    }

    /// After a violation, tries another interpretation. If both are invalid, the first is reported.
    pub fn or_else(
        self,
        other: impl FnOnce() -> Result<Checked, String>,
    ) -> Result<Checked, String> {
        if !self.is_violation() {
            return Ok(self);
        }
        Ok(Some(other()?).filter(|it| !it.is_violation()).unwrap_or(self))
    }
}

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

/// The result of a successful operation.
pub fn result(operation: &Operation) -> Option<&Value> {
    match &operation.outcome {
        Outcome::Ok(result) => Some(result),
        _ => None,
    }
}

fn observes(operation: &Operation) -> bool {
    matches!(&*operation.f, "read" | "get" | "contains")
}

/// An error if the history mixes keyed and keyless operations, and a keyless one may belong to the
/// violating key.
fn keyless_ambiguity(operations: &[Operation], found: &Violation) -> Option<String> {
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

impl Rules<'_> {
    /// The values that an object may hold before any update.
    pub fn initial_values(&self, operations: &[Operation]) -> HashSet<Value> {
        let kind = match self.model {
            Model::Standard(kind) => kind,
            Model::UnorderedQueue => ModelKind::Queue,
        };
        let mut values = HashSet::from([Value::Null]);
        if kind == ModelKind::KvAppend {
            values.insert("".into());
        }

        let Some(init) = self.init else { return values };
        let (spec, overrides) = init.resolve(kind, sample_key(operations).as_ref());
        for state in overrides.into_iter().map(|(_, state)| state).chain(spec.init) {
            match state.items().filter(|_| kind == ModelKind::Queue) {
                Some(elements) => values.extend(elements.iter().cloned()),
                None => _ = values.insert(state),
            }
        }
        values
    }

    /// Checks one interpretation of the operations.
    ///
    /// # Errors
    /// As for [`judge`].
    pub fn check(
        &self,
        operations: Vec<Operation>,
        note: Option<String>,
    ) -> Result<Checked, String> {
        let history = History::from_operations(operations.clone());
        let verdict = self.judge_history(&history)?;
        if let Verdict::Violation(found) = &verdict
            && let Some(ambiguity) = keyless_ambiguity(&operations, found)
        {
            return Err(ambiguity);
        }
        Ok(Checked {
            verdict,
            operations,
            note,
            drops_versions: false,
            has_other_results: false,
            doubt: None,
        })
    }

    /// Checks operations without normalising them.
    ///
    /// # Errors
    /// The model lacks an operation, or does not support the initial state.
    pub fn judge_history(&self, history: &History) -> Result<Verdict, String> {
        let sample_key = sample_key(history.operations());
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
        let (spec, overrides) =
            self.init.map_or(natural, |init| init.resolve(kind, sample_key.as_ref()));
        let is_unknown = self.init == Some(&Init::Unknown);
        let has_stores = kind == ModelKind::MultiRegister
            && history.operations().iter().any(|operation| operation.key.is_some());
        if overrides.is_empty() && !is_unknown && !has_stores {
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
                    let overrides = overrides.iter().find(|(known, _)| known == key);
                    vec![overrides.map(|(_, init)| init.clone()).or(spec.init.clone())]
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
                found.why = format!("for every initial state: {}", found.why);
            }
            all = match (all, best) {
                (Some(one), Some(two)) => Some(combine(one, two)),
                (one, two) => one.or(two),
            };
        }

        Ok(all.unwrap_or_else(|| {
            Verdict::Valid(Stats { operations: 0, keys: 0, methods: BTreeMap::new() })
        }))
    }
}

/// Any key or register of the history.
pub fn sample_key(operations: &[Operation]) -> Option<Value> {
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

/// The candidate initial states; `None` if the model's results cannot reveal them.
///
/// Consider the first completion that determines a register's value. An operation invoked after it
/// can observe the initial value only if an earlier-invoked operation observed it too. So the
/// candidates are the values observed by the operations invoked before that completion.
fn possible_inits(operations: &[Operation], kind: ModelKind) -> Option<Vec<Option<Value>>> {
    let revealed = |operation: &Operation| match (&*operation.f, &operation.outcome) {
        ("read", Outcome::Ok(seen)) => Some(Some(seen.clone())),
        ("cas", Outcome::Ok(_)) => Some(operation.input.as_list()?.first().cloned()),
        ("cas", Outcome::Failed(Some(Failure::KeyDoesNotExist))) => Some(Some(Value::Null)),
        ("write", Outcome::Ok(_)) => Some(None),
        _ => None,
    };
    match kind {
        ModelKind::Mutex => Some(vec![Some(false.into()), Some(true.into())]),
        ModelKind::CasRegister => {
            let revealing = || operations.iter().filter_map(|it| Some((it, revealed(it)?)));
            let first_end = revealing().filter_map(|(operation, _)| operation.completed).min();
            let is_early =
                |operation: &Operation| first_end.is_some_and(|end| operation.invoked < end);
            let mut inits: Vec<Option<Value>> = revealing()
                .filter(|(operation, value)| value.is_some() && is_early(operation))
                .map(|(_, value)| value)
                .collect();
            inits.dedup();
            // The initial value may also be one that no operation observes.
            inits.push(Some(Value::Other("(unknown)".into())));
            Some(inits)
        }
        _ => None,
    }
}

/// Combines the verdicts on two keys.
fn combine(one: Verdict, two: Verdict) -> Verdict {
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
