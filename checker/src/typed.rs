//! Linearizability of typed operations against your own sequential specification.
//!
//! Implement [`Specification`] (an initial state and a step function) and call
//! [`check_operations`]. The [crate documentation](crate) has an example.
//!
//! This module is an adapter: it ranks the timestamps, builds a [`History`] and runs the general
//! search through [`crate::check()`]. Implement [`Model`] instead to use all of the search's
//! reductions, or to obtain the linearization.

use std::fmt::Debug;
use std::hash::Hash;

use rustc_hash::FxHashMap;

use crate::budget::{Budget, Exhausted};
use crate::history::{self, History, Name, Outcome, Point};
use crate::model::{Effect, Model, ModelError};
use crate::value::Value;
use crate::verdict;

/// A sequential specification: a deterministic state machine that validates outputs.
pub trait Specification: Sync {
    /// The object's state. Equal states must behave identically.
    type State: Clone + Eq + Hash + Debug;
    /// A request. Equal inputs must behave identically.
    type Input: PartialEq + Sync;
    /// A response. Equal outputs must behave identically.
    type Output: PartialEq + Sync;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// The state after applying `input`, or `None` if `output` is impossible in `state`.
    ///
    /// `output` is `None` for an indeterminate operation: return the state that results if it is
    /// executed. The checker also considers that it was never executed.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Whether `input` leaves every state unchanged. Optional: declaring reads speeds up the search
    /// and removes irrelevant reads from counterexamples. A wrong `true` causes wrong verdicts.
    fn is_read_only(&self, _input: &Self::Input) -> bool {
        false
    }
}

/// An operation with its call time and, unless it is indeterminate, its output and return time.
///
/// Times are of any ordered type, and must come from one clock. As in Porcupine, intervals are
/// closed: an operation that returns at time 20 is concurrent with one that is called at time 20.
/// A coarse clock can therefore hide a violation, but cannot cause one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operation<I, O, T = u64> {
    /// The request.
    pub input: I,
    /// When it was sent.
    pub call_time: T,
    /// The output and the return time; `None` if the operation is indeterminate.
    pub response: Option<(O, T)>,
}

impl<I, O, T> Operation<I, O, T> {
    /// An operation that took effect at one instant between its call and its return.
    pub fn completed(input: I, output: O, call_time: T, return_time: T) -> Self {
        Operation { input, call_time, response: Some((output, return_time)) }
    }

    /// An operation without a response, for example after a timeout. It may take effect at any
    /// time after its call, or never. Omit operations that are known to have had no effect.
    pub fn indeterminate(input: I, call_time: T) -> Self {
        Operation { input, call_time, response: None }
    }
}

/// The result of [`check_operations`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub enum Verdict {
    /// Some order of the operations respects real time and the specification.
    Linearizable,
    /// No order of the operations respects both real time and the specification.
    NotLinearizable(Counterexample),
    /// The budget was exhausted before a decision.
    Unknown(Exhausted),
}

/// Operations that are not linearizable, as indices into the checked slice.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counterexample {
    /// The first operation to return whose output no order can explain. The bug may lie in an
    /// earlier one.
    pub culprit: usize,
    /// The operations of the culprit's key that were called by the time it returned, in call order,
    /// except irrelevant [read-only](Specification::is_read_only) ones. Includes the culprit.
    pub operations: Vec<usize>,
}

/// An operation whose return time is earlier than its call time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("operation {index} returns before it is called")]
#[non_exhaustive]
pub struct ReturnBeforeCall {
    /// The index of the first such operation.
    pub index: usize,
}

/// Checks whether operations on one object are linearizable. They may be given in any order.
///
/// # Errors
///
/// If an operation returns before it is called.
///
/// # Panics
///
/// If there are 2^31 operations or more.
pub fn check_operations<S: Specification, T: Ord>(
    specification: &S,
    operations: &[Operation<S::Input, S::Output, T>],
    budget: &Budget<'_>,
) -> Result<Verdict, ReturnBeforeCall> {
    check_operations_by_key(specification, operations, |_| (), budget)
}

/// Like [`check_operations`], for independent objects such as the keys of a key-value store.
///
/// The specification describes a single object, and `key` names the object of an input. Keys are
/// checked separately and in parallel, which is much faster than one search over a map. A violation
/// on one key outranks an exhausted budget on another.
///
/// # Errors
///
/// If an operation returns before it is called.
///
/// # Panics
///
/// If there are 2^31 operations or more.
pub fn check_operations_by_key<'a, S: Specification, T: Ord, K: Eq + Hash>(
    specification: &S,
    operations: &'a [Operation<S::Input, S::Output, T>],
    key: impl Fn(&'a S::Input) -> K,
    budget: &Budget<'_>,
) -> Result<Verdict, ReturnBeforeCall> {
    let history = to_history(operations, key)?;
    let calls: Vec<_> = operations
        .iter()
        .map(|operation| (&operation.input, operation.response.as_ref().map(|(output, _)| output)))
        .collect();
    let verdict = crate::check(&history, &Adapter { specification, calls: &calls }, budget);
    Ok(match verdict.expect("the adapter encodes every operation") {
        verdict::Verdict::Valid(_) => Verdict::Linearizable,
        verdict::Verdict::Unknown(unknown) => Verdict::Unknown(unknown.exhausted),
        verdict::Verdict::Violation(violation) => {
            let shown = violation.operations.iter();
            let culprit = shown.clone().find(|shown| shown.completed == Some(violation.cut));
            Verdict::NotLinearizable(Counterexample {
                culprit: index_of(culprit.expect("the cut is the culprit's completion")),
                operations: shown.map(index_of).collect(),
            })
        }
    })
}

/// A history with the same real-time order. Each operation is its own process, numbered by its
/// index.
fn to_history<'a, I, O, T: Ord, K: Eq + Hash>(
    operations: &'a [Operation<I, O, T>],
    key: impl Fn(&'a I) -> K,
) -> Result<History, ReturnBeforeCall> {
    // At equal times calls sort before returns, which makes the intervals closed.
    let mut events: Vec<(&T, bool, usize)> = Vec::with_capacity(2 * operations.len());
    for (index, operation) in operations.iter().enumerate() {
        events.push((&operation.call_time, false, index));
        if let Some((_, return_time)) = &operation.response {
            if *return_time < operation.call_time {
                return Err(ReturnBeforeCall { index });
            }
            events.push((return_time, true, index));
        }
    }
    events.sort_unstable();

    let name = Name::from("operation");
    let mut key_numbers: FxHashMap<K, i64> = FxHashMap::default();
    let mut untyped: Vec<history::Operation> = Vec::with_capacity(operations.len());
    let mut call_ranks = vec![0; operations.len()];
    for (position, (_, is_return, index)) in (0..).zip(events) {
        let point = Point { position, line: position + 1 };
        if is_return {
            let operation = &mut untyped[call_ranks[index]];
            (operation.outcome, operation.completed) = (Outcome::Ok(Value::Null), Some(point));
            continue;
        }

        let next_number = key_numbers.len() as i64;
        let number = *key_numbers.entry(key(&operations[index].input)).or_insert(next_number);
        call_ranks[index] = untyped.len();
        untyped.push(history::Operation {
            process: index as i64,
            f: name.clone(),
            key: Some(number.into()),
            input: Value::Null,
            outcome: Outcome::Unknown,
            invoked: point,
            completed: None,
        });
    }

    Ok(History::from_operations(untyped))
}

fn index_of(operation: &history::Operation) -> usize {
    operation.process as usize
}

/// An input, and its output unless the operation is indeterminate.
type TypedCall<'a, S> = (&'a <S as Specification>::Input, Option<&'a <S as Specification>::Output>);

/// A [`Specification`] as a [`Model`] of the history that [`to_history`] builds.
struct Adapter<'a, S: Specification> {
    specification: &'a S,
    calls: &'a [TypedCall<'a, S>],
}

// Implemented by hand, because deriving `Clone` would require `S: Clone`.
impl<S: Specification> Clone for Adapter<'_, S> {
    fn clone(&self) -> Self {
        Adapter { specification: self.specification, calls: self.calls }
    }
}

impl<'a, S: Specification> Model for Adapter<'a, S> {
    type State = S::State;
    type Op = TypedCall<'a, S>;

    fn name(&self) -> &'static str {
        "specification"
    }

    fn initial(&self) -> S::State {
        self.specification.initial()
    }

    fn encode(&mut self, operation: &history::Operation) -> Result<Option<Self::Op>, ModelError> {
        Ok(Some(self.calls[index_of(operation)]))
    }

    fn step(&self, state: &S::State, &(input, output): &Self::Op) -> Option<S::State> {
        self.specification.step(state, input, output)
    }

    fn effect(&self, (input, _): &Self::Op) -> Effect {
        if self.specification.is_read_only(input) { Effect::Observe } else { Effect::Conditional }
    }
}
