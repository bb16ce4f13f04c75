//! The sequential objects that histories are judged against.
//!
//! A [`Model`] says which operations there are, what each does to a state and what it may answer.
//! The standard models are named by [`ModelKind`]; a user's own needs nothing but an
//! implementation of the trait, and is judged as they are, with [`crate::check`]:
//!
//! ```
//! use checker::history::{Operation, Outcome};
//! use checker::model::{Effect, Model, ModelError};
//! use checker::value::Value;
//!
//! /// A register that remembers the largest number it was ever given.
//! #[derive(Clone)]
//! struct MaxRegister;
//!
//! #[derive(Clone, PartialEq, Eq, Hash)]
//! enum Op {
//!     Raise(i64),
//!     Read(i64),
//! }
//!
//! impl Model for MaxRegister {
//!     type State = i64;
//!     type Op = Op;
//!
//!     fn name(&self) -> &'static str {
//!         "max-register"
//!     }
//!
//!     fn initial(&self) -> i64 {
//!         0
//!     }
//!
//!     fn encode(&mut self, operation: &Operation) -> Result<Option<Op>, ModelError> {
//!         let number = |value: &Value| {
//!             let wrong = || ModelError::WrongShape {
//!                 line: operation.invoked.line,
//!                 f: operation.f.to_string(),
//!                 what: "is about",
//!                 found: value.clone(),
//!                 expected: "an integer is needed",
//!             };
//!             value.as_int().ok_or_else(wrong)
//!         };
//!         Ok(match (&*operation.f, &operation.outcome) {
//!             // It did not happen, and says nothing of the state.
//!             (_, Outcome::Failed(_)) => None,
//!             ("raise", _) => Some(Op::Raise(number(&operation.input)?)),
//!             ("read", Outcome::Ok(value)) => Some(Op::Read(number(value)?)),
//!             // A read whose result is unknown says nothing either.
//!             ("read", Outcome::Unknown) => None,
//!             (f, _) => {
//!                 return Err(ModelError::UnknownOperation {
//!                     line: operation.invoked.line,
//!                     model: "max-register",
//!                     f: f.to_owned(),
//!                     known: "raise, read",
//!                 });
//!             }
//!         })
//!     }
//!
//!     fn step(&self, state: &i64, op: &Op) -> Option<i64> {
//!         match op {
//!             Op::Raise(number) => Some(*state.max(number)),
//!             Op::Read(number) => (state == number).then_some(*state),
//!         }
//!     }
//!
//!     fn effect(&self, op: &Op) -> Effect {
//!         match op {
//!             Op::Raise(_) => Effect::Blind,
//!             Op::Read(_) => Effect::Observe,
//!         }
//!     }
//! }
//!
//! # use checker::budget::Budget;
//! # use checker::history::{Event, EventKind, HistoryBuilder};
//! # use checker::verdict::{Method, Verdict};
//! // To get the order in which the operations took effect, pass a sink for it.
//! let judge = |seen: i64| {
//!     let mut builder = HistoryBuilder::new();
//!     for (line, process, kind, f, value) in [
//!         (1, 0, EventKind::Invoke, "raise", Value::Int(5)),
//!         (2, 1, EventKind::Invoke, "read", Value::Null),
//!         (3, 1, EventKind::Ok, "read", Value::Int(seen)),
//!         (4, 0, EventKind::Ok, "raise", Value::Int(5)),
//!     ] {
//!         let event = Event { line, process, kind, f: f.into(), key: None, value, failure: None };
//!         builder.push(event).unwrap();
//!     }
//!     let (history, budget, mut orders) = (builder.finish(), Budget::unlimited(), Vec::new());
//!     let mut sink = |found: checker::verdict::Linearization| orders.push(found.order);
//!     let verdict =
//!         checker::linearize(&history, &MaxRegister, &Method::ALL, &budget, &mut sink).unwrap();
//!     assert_eq!(checker::check(&history, &MaxRegister, &budget).unwrap(), verdict);
//!     (verdict, orders)
//! };
//! assert_eq!(judge(5).1, [[0, 1]]);
//! assert_eq!(judge(0).1, [[1, 0]]);
//! assert!(matches!(judge(3).0, Verdict::Violation(_)));
//! ```

mod kind;

use std::fmt;
use std::hash::Hash;

use crate::history::Operation;

pub use kind::{ModelError, ModelKind, ModelSpec, UnknownModel};

/// What a call can do to a state, whatever the state is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Effect {
    /// It never changes the state; it only agrees with it or not.
    Observe,
    /// It applies in every state and tells nothing of it; what comes of it depends on the state.
    Blind,
    /// It applies in every state, and the state after it is the same whatever was before.
    Overwrite,
    /// Anything else: it applies in some states only, or its answer tells of the state.
    Conditional,
}

/// A sequential object, with the operations that clients do on it.
///
/// An instance judges one key. The checker clones the given one for each key, lets the clone
/// encode the key's operations in the order of their invocations, and only then asks for the
/// initial state and steps.
pub trait Model: Clone + Send + Sync {
    /// A state. Two equal states must have the same future.
    type State: Clone + Eq + Hash + fmt::Debug;
    /// What the checker needs to know of an operation, its answer included.
    type Op: Clone + PartialEq + Send + Sync;

    /// The name in messages.
    fn name(&self) -> &'static str;

    /// Whether each key is an object of its own. If not, keys are ignored.
    fn splits_by_key(&self) -> bool {
        true
    }

    /// The state at the beginning.
    fn initial(&self) -> Self::State;

    /// What an operation says. `None` says nothing: it did not happen, or its answer is unknown
    /// of something that changes nothing. An operation of unknown outcome is encoded as its effect
    /// would be; the checker lets it happen or not.
    ///
    /// # Errors
    ///
    /// When the model does not know the operation or one of its values has the wrong shape.
    fn encode(&mut self, operation: &Operation) -> Result<Option<Self::Op>, ModelError>;

    /// The state after `op` took effect in `state`, or `None` where it cannot, as its answer does
    /// not agree with the state.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// The state right after `op` took effect, where its answer and what it was given tell all of it,
    /// whatever was before. `None` is always right; the more it says, the less of a history it takes
    /// to show a violation.
    fn state_after(&self, _op: &Self::Op) -> Option<Self::State> {
        None
    }

    /// What `op` can do. [`Effect::Conditional`] is always right; the others are faster, and
    /// wrong verdicts come of claiming them wrongly.
    fn effect(&self, _op: &Self::Op) -> Effect {
        Effect::Conditional
    }

    /// Whether any two calls ever commute, so that asking is worth the time.
    fn some_commute(&self) -> bool {
        false
    }

    /// Whether two calls commute in every state: each applies before the other just if it
    /// applies after it, and the state after both is the same. Must be symmetric.
    fn commutes(&self, _one: &Self::Op, _other: &Self::Op) -> bool {
        false
    }

    /// Whether a call that applies in any state would leave this one as it is. `false` is always
    /// right.
    fn is_idle(&self, _op: &Self::Op, _state: &Self::State) -> bool {
        false
    }

    /// Whether it makes no difference if `hidden`, which applies in any state, took effect right before
    /// `op`: that takes effect all the same, and what comes of it is the same. `false` is always
    /// right; of an [`Effect::Overwrite`] it need not be said.
    fn hides(&self, _op: &Self::Op, _hidden: &Self::Op) -> bool {
        false
    }

    /// Whether `other` can need a call of unknown outcome right before it. Only what is known by an
    /// answer can, or what changes such a call's effect in part. `true` is always right.
    fn can_need(&self, _other: &Self::Op) -> bool {
        true
    }

    /// Whether `other` can need `optional` right before it, in this state, perhaps with more such
    /// calls between the two: `other` can take effect with its answer only after it, or what comes
    /// of both in this order comes neither of the other order nor of `other` alone. Calls that
    /// commute with `optional` may take effect in between. Asked only of calls that may not have
    /// happened; `true` is always right.
    fn needs(&self, _other: &Self::Op, _state: &Self::State, _optional: &Self::Op) -> bool {
        true
    }

    /// Whether an open call that must happen, and whose answer does not agree with the state, will
    /// never agree with a later one either. Before it completes only these can still take effect:
    /// the calls `left`, and those that are invoked after `now` and before its completion, which a
    /// model knows from [`Model::refine`]. `false` is always right.
    fn is_lost<'a>(
        &self,
        _call: &Call<Self::Op>,
        _state: &Self::State,
        _now: u32,
        _left: impl Iterator<Item = &'a Self::Op>,
    ) -> bool
    where
        Self::Op: 'a,
    {
        false
    }

    /// Whether a state that is possible at `position` may still agree with all that was observed
    /// later. `true` is always right. Knowledge of the future comes from [`Model::refine`].
    fn viable(&self, _state: &Self::State, _position: u32) -> bool {
        true
    }

    /// Sees all calls of the key, in the order of their invocations, before the search begins. It
    /// may take out calls that are not required and that no observation can need, may shorten the
    /// time in which such a call is of use, and may put equal calls for equivalent ones.
    fn refine(&mut self, _calls: &mut Vec<Call<Self::Op>>) {}

    /// Bytes that a state holds beyond its own size, for budgets. What states share may be counted
    /// with each of them.
    fn state_bytes(&self, _state: &Self::State) -> u64 {
        0
    }

    /// A state in words, for messages.
    fn describe(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }
}

/// One encoded operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<Op> {
    /// What it says.
    pub op: Op,
    /// The position of its invocation.
    pub invoked: u32,
    /// Of a call that must happen, the position of its completion; of another, the position
    /// from which on it is of no use, or `u32::MAX`.
    pub until: u32,
    /// Whether it must happen.
    pub required: bool,
    /// The operation's index in the history.
    pub source: u32,
}
