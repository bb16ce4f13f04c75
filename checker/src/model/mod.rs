//! Sequential specifications over untyped [`Operation`]s.
//!
//! [`ModelKind`] names the built-in models. For your own, [`crate::typed`] is the simplest
//! interface. Implement [`Model`] instead to check a [`History`](crate::history::History), to
//! obtain linearizations, or to give the search more hints:
//!
//! ```
//! use checker::history::{Operation, Outcome};
//! use checker::model::{Effect, Model, ModelError};
//! use checker::value::Value;
//!
//! /// A register that holds the maximum of its inputs.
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
//!                 what: "has the value",
//!                 found: value.clone(),
//!                 expected: "an integer is needed",
//!             };
//!             value.as_int().ok_or_else(wrong)
//!         };
//!         Ok(match (&*operation.f, &operation.outcome) {
//!             // A failed operation constrains nothing.
//!             (_, Outcome::Failed(_)) => None,
//!             ("raise", _) => Some(Op::Raise(number(&operation.input)?)),
//!             ("read", Outcome::Ok(value)) => Some(Op::Read(number(value)?)),
//!             // Neither does an indeterminate read.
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
//! // `linearize` passes the linearization to a sink.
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
//! std::assert_matches!(judge(3).0, Verdict::Violation(_));
//! ```

mod kind;

use std::fmt;
use std::hash::Hash;

use crate::history::Operation;

pub use kind::{ModelError, ModelKind, ModelSpec, UnknownModel};

/// How a call interacts with the state. The search uses this for its reductions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Effect {
    /// Read-only (an *observer*): never changes the state.
    Observe,
    /// Legal in every state; the new state may depend on the old one. Example: an append.
    Blind,
    /// Legal in every state; the new state is independent of the old one. Example: a write.
    Overwrite,
    /// Anything else, such as a compare-and-set.
    Conditional,
}

/// A sequential specification over untyped operations.
///
/// The checker clones the model for each key. The clone encodes the key's operations in invocation
/// order, and only then is asked for the initial state and for steps.
///
/// The provided methods are hints for the search. Their defaults are always correct; a wrong
/// override causes wrong verdicts.
pub trait Model: Clone + Send + Sync {
    /// The object's state. Equal states must behave identically.
    type State: Clone + Eq + Hash + fmt::Debug;
    /// An encoded operation, including its result.
    type Op: Clone + PartialEq + Send + Sync;

    /// The name in messages.
    fn name(&self) -> &'static str;

    /// Whether each key is an independent object. If not, keys are ignored.
    fn splits_by_key(&self) -> bool {
        true
    }

    /// The initial state.
    fn initial(&self) -> Self::State;

    /// Encodes an operation, or returns `None` if it constrains nothing, as with a failure or an
    /// indeterminate read. Encode an indeterminate operation as if it took effect; the checker also
    /// considers that it did not.
    ///
    /// # Errors
    ///
    /// If the operation is unknown or has a malformed value.
    fn encode(&mut self, operation: &Operation) -> Result<Option<Self::Op>, ModelError>;

    /// The state after `op`, or `None` if its result is impossible in `state`.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// The state after `op`, if its input and result alone determine it. A counterexample can start
    /// at such an operation, and so omit the earlier history.
    fn state_after(&self, _op: &Self::Op) -> Option<Self::State> {
        None
    }

    /// Classifies `op`. [`Effect::Conditional`] is always correct; the others are faster.
    fn effect(&self, _op: &Self::Op) -> Effect {
        Effect::Conditional
    }

    /// Whether [`Model::commutes`] is ever `true`. If not, the search never calls that method.
    fn some_commute(&self) -> bool {
        false
    }

    /// Whether, in every state, both orders of two calls are equally legal and give the same state.
    /// Must be symmetric.
    fn commutes(&self, _one: &Self::Op, _other: &Self::Op) -> bool {
        false
    }

    /// Whether a call that is legal in every state is a no-op in this one.
    fn is_idle(&self, _op: &Self::Op, _state: &Self::State) -> bool {
        false
    }

    /// Whether `op` masks `hidden`, a call that is legal in every state: applying `hidden` directly
    /// before `op` changes neither the legality of `op` nor the resulting state. Implied for an
    /// [`Effect::Overwrite`].
    fn hides(&self, _op: &Self::Op, _hidden: &Self::Op) -> bool {
        false
    }

    /// Whether [`Model::needs`] can ever be `true` for `other`. That requires that the result of
    /// `other` constrains the state, or `other` overwrites part of another call's effect.
    fn can_need(&self, _other: &Self::Op) -> bool {
        true
    }

    /// Whether `other` can depend on the indeterminate call `optional` being applied in this state.
    /// There is a dependency if `other` is legal only after `optional`, or if this order gives a
    /// state that neither the reverse order nor `other` alone gives. Further indeterminate calls,
    /// and calls that commute with `optional`, may come between the two.
    fn needs(&self, _other: &Self::Op, _state: &Self::State, _optional: &Self::Op) -> bool {
        true
    }

    /// Whether a required call can no longer obtain its result, starting from this state. Only the
    /// unplaced open calls in `left`, and the calls invoked between `now` and the completion of
    /// `call`, can still precede it. The model can record those future calls in [`Model::refine`].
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

    /// Whether a state at `position` may be consistent with the later observations. The model can
    /// record those in [`Model::refine`].
    fn viable(&self, _state: &Self::State, _position: u32) -> bool {
        true
    }

    /// Preprocesses a key's calls, sorted by invocation, before the search. It may remove
    /// indeterminate calls that no observation can depend on, lower their [`Call::until`], and
    /// replace equivalent calls by equal ones.
    fn refine(&mut self, _calls: &mut Vec<Call<Self::Op>>) {}

    /// A state's heap memory, for the budget. Shared memory may be counted repeatedly.
    fn state_bytes(&self, _state: &Self::State) -> u64 {
        0
    }

    /// Describes a state in messages.
    fn describe(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }
}

/// One encoded operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<Op> {
    /// The operation and its result.
    pub op: Op,
    /// The position of its invocation.
    pub invoked: u32,
    /// For a required call, the position of its completion. For an indeterminate call, the position
    /// at which it expires because nothing later can depend on it, or `u32::MAX`.
    pub until: u32,
    /// Whether it must be linearized; `false` for an indeterminate call.
    pub required: bool,
    /// The operation's index in the history.
    pub source: u32,
}
