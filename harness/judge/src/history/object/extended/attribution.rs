//! Gives each update the value that it stored: its result, or else an observed value that no other
//! update explains.

use std::collections::{HashMap, HashSet};

use checker::history::{Operation, Outcome, Point};
use checker::value::Value;

use super::{is_cas, is_update, new_value, observation, result_differs};
use crate::history::init::Init;
use crate::history::object::rules::{Rules, result};
use crate::history::wrapper::Wrapper;

/// How the stored values relate to the arguments of updates.
#[derive(Clone, Copy)]
pub enum Stored<'a> {
    /// The server chooses them, and the arguments are null.
    Chosen,
    Wrapped(&'a Wrapper),
    /// The relation is not understood, so any update may have stored any value.
    Opaque,
}

pub struct Attribution {
    /// The argument of each update is the value that it stored.
    pub operations: Vec<Operation>,
    /// The observed values that may have another source than the one that they were given.
    pub guesses: HashSet<Value>,
}

/// The updates without a result that have one key and one argument, and the values that they may
/// have stored.
#[derive(Default)]
struct Group {
    /// Indexes of operations, in the order of invocation.
    updates: Vec<usize>,
    /// The first observation of each value, in the order of completion.
    sightings: Vec<Sighting>,
}

struct Sighting {
    value: Value,
    invoked: Point,
    completed: Point,
}

impl Stored<'_> {
    /// The argument of an update that stored this value.
    fn argument_in(self, value: &Value) -> Option<Value> {
        match self {
            Stored::Wrapped(wrapper) => wrapper.argument_in(value),
            Stored::Chosen | Stored::Opaque => Some(Value::Null),
        }
    }

    /// An update's argument, as far as it shows in the stored value.
    fn argument_of(self, update: &Operation) -> Value {
        match self {
            Stored::Wrapped(_) | Stored::Chosen => update.input.clone(),
            Stored::Opaque => Value::Null,
        }
    }
}

impl Attribution {
    pub fn of(operations: &[Operation], stored: Stored<'_>, rules: &Rules<'_>) -> Attribution {
        let initial = rules.initial_values(operations);
        let groups = groups(operations, stored, &initial);
        let (mut operations, mut guesses) = (operations.to_vec(), HashSet::new());
        for update in operations.iter_mut().filter(|it| result_differs(it)) {
            update.input = result(update).expect("its result differs").clone();
        }

        let mut wrapped_initials = HashMap::new();
        for ((key, argument), group) in groups {
            let wraps_initial = matches!(stored, Stored::Wrapped(_)) && initial.contains(&argument);
            let is_guess = matches!(stored, Stored::Opaque)
                || wraps_initial
                || rules.init == Some(&Init::Unknown)
                || group.has_other_assignments(&operations);
            if is_guess && !group.updates.is_empty() {
                guesses.extend(group.sightings.iter().map(|it| it.value.clone()));
            }

            let unassigned = group.assign(&mut operations).into_iter().filter(|_| wraps_initial);
            wrapped_initials.extend(unassigned.map(|it| ((key.clone(), it), argument.clone())));
        }

        for (place, operation) in operations.iter_mut().enumerate() {
            let seen = observation(operation).map(|it| (operation.key.clone(), it.clone()));
            if let Some(bare) = seen.and_then(|it| wrapped_initials.get(&it)) {
                operation.outcome = Outcome::Ok(bare.clone());
            }

            // The remaining chosen values are unique, and nothing observes them.
            let is_chosen = operation.input == Value::Null && !matches!(stored, Stored::Wrapped(_));
            if is_chosen && lacks_result(operation) && operation.outcome == Outcome::Unknown {
                operation.input = Value::Other(format!("(chosen by the server, {place})").into());
            }
        }
        Attribution { operations, guesses }
    }
}

impl Group {
    /// Gives each value to the earliest free update, because that may take effect at any later time.
    /// Returns the values for which no update was invoked in time.
    fn assign(self, operations: &mut [Operation]) -> Vec<Value> {
        let (mut updates, mut unassigned) = (self.updates.into_iter().peekable(), Vec::new());
        for Sighting { value, completed, .. } in self.sightings {
            match updates.next_if(|place| operations[*place].invoked < completed) {
                Some(place) => operations[place].input = value,
                None => unassigned.push(value),
            }
        }
        unassigned
    }

    /// Whether another assignment than that of [`Group::assign`] may explain more: the order of the
    /// values is open, or an update was acknowledged, and so cannot take effect late.
    fn has_other_assignments(&self, operations: &[Operation]) -> bool {
        let overlap =
            self.sightings.array_windows().any(|[one, next]| next.invoked < one.completed);
        let is_acknowledged = |place: &usize| operations[*place].outcome != Outcome::Unknown;
        self.updates.len() > 1 && (overlap || self.updates.iter().any(is_acknowledged))
    }
}

/// Whether an update may have stored a value that it does not tell.
fn lacks_result(operation: &Operation) -> bool {
    is_update(operation) && !is_cas(operation) && !result_differs(operation)
}

/// The groups by key and argument.
fn groups(
    operations: &[Operation],
    stored: Stored<'_>,
    initial: &HashSet<Value>,
) -> HashMap<(Option<Value>, Value), Group> {
    let mut groups: HashMap<_, Group> = HashMap::new();
    let mut explained = HashSet::new();
    for (place, update) in operations.iter().enumerate().filter(|(_, it)| is_update(it)) {
        let values = result(update).filter(|_| result_differs(update)).into_iter();
        explained
            .extend(values.chain([&update.input]).map(|it| (&update.key, new_value(update, it))));
        if lacks_result(update) {
            let group = groups.entry((update.key.clone(), stored.argument_of(update))).or_default();
            group.updates.push(place);
        }
    }

    let reads = operations.iter().filter_map(|it| Some((it.completed?, it, observation(it)?)));
    let mut reads = Vec::from_iter(reads);
    reads.sort_unstable_by_key(|(completed, ..)| *completed);
    for (completed, read, value) in reads {
        if !initial.contains(value)
            && explained.insert((&read.key, value))
            && let Some(argument) = stored.argument_in(value)
        {
            let sighting = Sighting { value: value.clone(), invoked: read.invoked, completed };
            groups.entry((read.key.clone(), argument)).or_default().sightings.push(sighting);
        }
    }
    groups
}
