//! The unordered queue (a multiset): each enqueued value is dequeued at most once, in any order.
//!
//! This is the guarantee of a partitioned queue, or of one with several consumers. Values are
//! independent, so one sweep with counts per value decides a history in O(n log n). The algorithm
//! is ours:
//!
//! - At each completion of a dequeue, a value's completed dequeues must not outnumber its invoked
//!   enqueues. This is sufficient: the sets of eligible enqueues are nested, so by Hall's theorem
//!   each dequeue can be matched with an enqueue invoked before it completed.
//! - An empty dequeue needs an instant at which no value must be present: each value's completed
//!   enqueues do not outnumber its invoked dequeues, after allowing for indeterminate dequeues. For
//!   unique values this is sufficient, since a value's two operations can be placed on the same
//!   side of that instant. A value that is enqueued again after all its operations have completed
//!   counts as new, unless an indeterminate dequeue may have removed either copy.
//!
//! If an empty dequeue overlaps duplicate values, the conditions are only necessary. The general
//! search then decides, unless there is an indeterminate dequeue.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::budget::Exhausted;
use crate::check::{Job, JudgedBy, check};
use crate::history::{History, Operation, Outcome, Point};
use crate::model::ModelError;
use crate::models::Bag;
use crate::value::Value;
use crate::verdict::{KEYS_NAMED_MAX, Method, Stats, Undecided, Unknown, Verdict, Violation};

/// A queue without ordering: `enqueue` takes a value, and `dequeue` returns one, or null if the
/// queue is empty. Pass it to [`check`] like a [`ModelSpec`](crate::model::ModelSpec).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnorderedQueue {
    /// The initial contents, as a list.
    pub init: Option<Value>,
}

const NAME: &str = "unordered-queue";

impl JudgedBy for UnorderedQueue {
    fn judge(&self, job: Job<'_>) -> Result<Verdict, ModelError> {
        let initial = match &self.init {
            None | Some(Value::Null) => &[][..],
            Some(init) => init.items().ok_or_else(|| ModelError::WrongInit {
                model: NAME,
                found: init.clone(),
                expected: "it is a list of the values in it",
            })?,
        };

        let operations = job.history().operations();
        let mut places: FxHashMap<&Option<Value>, usize> = FxHashMap::default();
        let mut keys: Vec<(&Option<Value>, Vec<&Operation>)> = Vec::new();
        for operation in operations {
            let place = *places.entry(&operation.key).or_insert_with(|| {
                keys.push((&operation.key, Vec::new()));
                keys.len() - 1
            });
            keys[place].1.push(operation);
        }

        let mut stats =
            Stats { operations: operations.len() as u64, keys: 0, methods: BTreeMap::new() };
        let (mut first, mut undecided) = (None::<Violation>, Vec::new());
        let mut exhausted = Exhausted::Methods;
        for (key, of_key) in keys {
            let mut found = judge(&of_key, initial)?;
            let mut method = Method::UniqueValues;
            if found == KeyResult::Undecided
                && !of_key.iter().any(|operation| is_unknown_dequeue(operation))
            {
                method = Method::Search;
                let history = History::from_operations(of_key.iter().copied().cloned().collect());
                let bag = Bag { initial: initial.to_vec() };
                match check(&history, &bag, job.budget())? {
                    Verdict::Valid(_) => found = KeyResult::Valid,
                    Verdict::Violation(violation) => found = KeyResult::Violation(violation),
                    Verdict::Unknown(unknown) => exhausted = unknown.exhausted,
                }
            }

            if found == KeyResult::Undecided {
                let unknown = of_key.iter().filter(|op| op.outcome == Outcome::Unknown).count();
                let operations = of_key.len() as u64;
                let (key, unknown) = (key.clone(), unknown as u64);
                undecided.push(Undecided { key, operations, unknown });
                continue;
            }

            stats.keys += 1;
            *stats.methods.entry(method).or_default() += 1;
            if let KeyResult::Violation(mut violation) = found
                && first.as_ref().is_none_or(|known| violation.cut < known.cut)
            {
                violation.key = key.clone();
                first = Some(*violation);
            }
        }

        Ok(match first {
            Some(violation) => Verdict::Violation(Box::new(Violation { stats, ..violation })),
            None if undecided.is_empty() => Verdict::Valid(stats),
            None => {
                stats.operations -= undecided.iter().map(|key| key.operations).sum::<u64>();
                let undecided_keys = undecided.len() as u64;
                undecided.truncate(KEYS_NAMED_MAX);
                Verdict::Unknown(Unknown {
                    exhausted,
                    decided: stats,
                    decided_keys: Vec::new(),
                    undecided,
                    undecided_keys,
                })
            }
        })
    }
}

/// Whether this is an indeterminate dequeue.
fn is_unknown_dequeue(operation: &Operation) -> bool {
    matches!(role(operation), Ok(Some(Role::UnknownDequeue)))
}

/// The result of the sweep over one key.
#[derive(Debug, PartialEq)]
enum KeyResult {
    Valid,
    Violation(Box<Violation>),
    Undecided,
}

#[derive(Clone, Copy, Debug)]
enum Role<'a> {
    Enqueue(&'a Value),
    Dequeue(&'a Value),
    EmptyDequeue,
    /// An indeterminate dequeue.
    UnknownDequeue,
}

fn role(operation: &Operation) -> Result<Option<Role<'_>>, ModelError> {
    Ok(match (&*operation.f, &operation.outcome) {
        ("enqueue" | "dequeue", Outcome::Failed(_)) => None,
        ("enqueue", _) => Some(Role::Enqueue(&operation.input)),
        ("dequeue", Outcome::Ok(Value::Null)) => Some(Role::EmptyDequeue),
        ("dequeue", Outcome::Ok(value)) => Some(Role::Dequeue(value)),
        ("dequeue", Outcome::Unknown) => Some(Role::UnknownDequeue),
        (f, _) => {
            return Err(ModelError::UnknownOperation {
                line: operation.invoked.line,
                model: NAME,
                f: f.to_owned(),
                known: crate::model::ModelKind::Queue.operation_names(),
            });
        }
    })
}

/// The operations on one value so far.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    enqueues_invoked: i64,
    enqueues_completed: i64,
    dequeues_invoked: i64,
    dequeues_completed: i64,
    /// Possible enqueues minus known dequeues, over the whole history.
    spare: i64,
    /// The start of the current *period*, and the number of enqueues invoked before it. A period
    /// ends when the value is quiescent.
    since: Option<Point>,
    enqueues_before: i64,
}

impl Counts {
    /// How many copies must be present, unless indeterminate dequeues removed them.
    fn present(self) -> i64 {
        (self.enqueues_completed - self.dequeues_invoked).max(0)
    }

    /// Whether a copy must be present because a later dequeue returns it.
    fn is_pinned(self) -> bool {
        self.present() > self.spare.max(0)
    }

    /// Whether the current period has more than one enqueue.
    fn has_duplicates(self) -> bool {
        self.enqueues_invoked - self.enqueues_before > 1
    }

    /// Whether all operations have completed and no copy is left.
    fn is_quiescent(self) -> bool {
        let Counts {
            enqueues_invoked,
            enqueues_completed,
            dequeues_invoked,
            dequeues_completed,
            ..
        } = self;
        enqueues_invoked == enqueues_completed
            && enqueues_completed == dequeues_invoked
            && dequeues_invoked == dequeues_completed
    }
}

fn judge(operations: &[&Operation], initial: &[Value]) -> Result<KeyResult, ModelError> {
    let mut counts: FxHashMap<&Value, Counts> = FxHashMap::default();
    for value in initial {
        let of_value = counts.entry(value).or_default();
        of_value.enqueues_invoked += 1;
        of_value.enqueues_completed += 1;
        of_value.spare += 1;
        of_value.since = Some(Point { position: 0, line: 0 });
    }

    // Invocations and completions. Indeterminate operations never complete.
    let mut events: Vec<(Point, bool, usize)> = Vec::with_capacity(2 * operations.len());
    for (place, operation) in operations.iter().enumerate() {
        match role(operation)? {
            None => continue,
            Some(Role::Enqueue(value)) => counts.entry(value).or_default().spare += 1,
            Some(Role::Dequeue(value)) => counts.entry(value).or_default().spare -= 1,
            Some(Role::EmptyDequeue | Role::UnknownDequeue) => {}
        }
        events.push((operation.invoked, false, place));
        if let (Some(completed), true) =
            (operation.completed, operation.outcome != Outcome::Unknown)
        {
            events.push((completed, true, place));
        }
    }
    events.sort_unstable();

    let has_unknown_dequeue = operations.iter().any(|operation| is_unknown_dequeue(operation));
    let mut present: i64 = counts.values().map(|of_value| of_value.present()).sum();
    let mut pinned = counts.values().filter(|of_value| of_value.is_pinned()).count() as i64;
    let mut unknown_dequeues = 0;
    // The last event after which the queue may have been empty.
    let mut last_empty = None;
    let (mut duplicate_periods, mut empty) = (Vec::new(), Vec::new());

    for &(at, completes, place) in &events {
        let operation = operations[place];
        let Some(kind) = role(operation)? else { continue };
        if let Role::Enqueue(value) | Role::Dequeue(value) = kind {
            let of_value = counts.entry(value).or_default();
            let before = *of_value;
            of_value.since.get_or_insert(at);
            *(match (kind, completes) {
                (Role::Enqueue(_), false) => &mut of_value.enqueues_invoked,
                (Role::Enqueue(_), true) => &mut of_value.enqueues_completed,
                (_, false) => &mut of_value.dequeues_invoked,
                (_, true) => &mut of_value.dequeues_completed,
            }) += 1;
            if of_value.dequeues_completed > of_value.enqueues_invoked {
                return Ok(KeyResult::Violation(Box::new(unmatched_dequeue(
                    operations, operation, value, at,
                ))));
            }

            present += of_value.present() - before.present();
            pinned += i64::from(of_value.is_pinned()) - i64::from(before.is_pinned());
            if of_value.is_quiescent() && !has_unknown_dequeue {
                if of_value.has_duplicates() {
                    duplicate_periods.extend(of_value.since.map(|since| (since, at)));
                }
                (of_value.since, of_value.enqueues_before) = (None, of_value.enqueues_invoked);
            }
        }

        unknown_dequeues += i64::from(matches!(kind, Role::UnknownDequeue));
        if let (Role::EmptyDequeue, true) = (kind, completes) {
            if last_empty.is_none_or(|clear| clear < operation.invoked) {
                let violation = never_empty(operations, operation, at);
                return Ok(KeyResult::Violation(Box::new(violation)));
            }
            empty.push((operation.invoked, at));
        }

        if pinned == 0 && present <= unknown_dequeues {
            last_empty = Some(at);
        }
    }

    let end = events.last().map(|(at, ..)| *at);
    let left = counts.values().filter(|of_value| of_value.has_duplicates());
    // The initial contents precede every event.
    let start = Point { position: 0, line: 0 };
    duplicate_periods
        .extend(left.filter_map(|of_value| Some((of_value.since.unwrap_or(start), end?))));
    Ok(if overlap(&mut duplicate_periods, &empty) {
        KeyResult::Undecided
    } else {
        KeyResult::Valid
    })
}

/// Whether an interval of one list intersects an interval of the other.
fn overlap(some: &mut [(Point, Point)], others: &[(Point, Point)]) -> bool {
    some.sort_unstable();
    // Prefix maxima of the ends.
    let mut latest = Vec::with_capacity(some.len());
    for (_, end) in some.iter() {
        latest.push(latest.last().map_or(*end, |last: &Point| *end.max(last)));
    }
    others.iter().any(|(begin, end)| {
        let begun = some.partition_point(|(other, _)| other <= end);
        begun.checked_sub(1).is_some_and(|last| latest[last] >= *begin)
    })
}

fn violation(operations: Vec<Operation>, cut: Point, why: String, implies: &str) -> Violation {
    Violation {
        key: None,
        operations,
        cut,
        since: None,
        why,
        implies: implies.to_owned(),
        forgotten: false,
        failed_write: None,
        method: Method::UniqueValues,
        stats: Stats { operations: 0, keys: 0, methods: BTreeMap::new() },
    }
}

fn unmatched_dequeue(
    operations: &[&Operation],
    take: &Operation,
    value: &Value,
    cut: Point,
) -> Violation {
    let on_value = |operation: &&&Operation| {
        operation.invoked < cut
            && matches!(role(operation), Ok(Some(Role::Enqueue(other) | Role::Dequeue(other))) if other == value)
    };
    let shown: Vec<Operation> =
        operations.iter().filter(on_value).map(|operation| (*operation).clone()).collect();
    let why = match shown.iter().filter(|operation| &*operation.f == "enqueue").count() {
        0 => format!("unexpected dequeue: the value {value} had not been enqueued"),
        enqueues => format!(
            "{take}: the value {value} was dequeued more often than it was enqueued, which was \
             {enqueues} {}",
            if enqueues == 1 { "time" } else { "times" }
        ),
    };
    let implies = "these are all operations on the value up to that line, and values are \
        independent";
    violation(shown, cut, why, implies)
}

fn never_empty(operations: &[&Operation], empty_dequeue: &Operation, cut: Point) -> Violation {
    /// The maximum number of operations shown for the values that remain in the queue.
    const SHOWN_MAX: usize = 8;
    // For each value, a lower bound on its copies in the queue during the empty dequeue: the
    // enqueues that completed before the cut, minus the dequeues invoked before the empty dequeue.
    let mut left: FxHashMap<&Value, i64> = FxHashMap::default();
    for operation in operations {
        match role(operation) {
            Ok(Some(Role::Enqueue(value)))
                if operation.completed.is_some_and(|done| done < cut) =>
            {
                *left.entry(value).or_default() += 1;
            }
            Ok(Some(Role::Dequeue(value))) if operation.invoked < empty_dequeue.invoked => {
                *left.entry(value).or_default() -= 1;
            }
            _ => {}
        }
    }
    let on_value = |operation: &&&Operation| match role(operation) {
        Ok(Some(Role::Enqueue(value) | Role::Dequeue(value))) => {
            left.get(value).is_some_and(|it| *it > 0)
        }
        _ => false,
    };
    let mut shown: Vec<Operation> = operations
        .iter()
        .filter(on_value)
        .take(SHOWN_MAX)
        .map(|operation| (*operation).clone())
        .collect();
    shown.push(empty_dequeue.clone());
    shown.sort_by_key(|operation| operation.invoked);
    let why = format!(
        "{empty_dequeue}: spurious empty dequeue: the queue held a value at every instant of it"
    );
    violation(shown, cut, why, "a value stays in the queue from its enqueue until it is dequeued")
}
