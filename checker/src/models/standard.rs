//! An enum over the built-in models, so that the generic algorithms are compiled once for all of
//! them.
//!
//! Two models are monomorphised separately: the register, because it checks most histories, and the
//! counter, whose steps are so cheap that dispatch would take a sixth of the time.

use std::mem;

use super::{KvAppend, Log, MultiRegister, Mutex, Queue, Resumable, Set};
use crate::history::Operation;
use crate::model::{Call, Effect, Model, ModelError};
use crate::value::Value;

/// Defines the model, its operations and its states, each an enum with a variant for each model.
macro_rules! standard {
    ($($kind:ident),*) => {
        /// Any standard model but the register and the counter.
        #[derive(Clone, Debug)]
        pub(crate) enum Standard {
            $($kind($kind)),*
        }

        /// An operation of a [`Standard`] model.
        #[derive(Clone, Debug, PartialEq)]
        pub(crate) enum StandardOp {
            $($kind(<$kind as Model>::Op)),*
        }

        /// A state of a [`Standard`] model.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub(crate) enum StandardState {
            $($kind(<$kind as Model>::State)),*
        }

        $(impl OwnOp for <$kind as Model>::Op {
            fn of(op: StandardOp) -> Self {
                match op {
                    StandardOp::$kind(op) => op,
                    _ => mixed(),
                }
            }
        })*

        impl Model for Standard {
            type State = StandardState;
            type Op = StandardOp;

            fn name(&self) -> &'static str {
                match self {
                    $(Self::$kind(model) => model.name()),*
                }
            }

            fn splits_by_key(&self) -> bool {
                match self {
                    $(Self::$kind(model) => model.splits_by_key()),*
                }
            }

            fn initial(&self) -> StandardState {
                match self {
                    $(Self::$kind(model) => StandardState::$kind(model.initial())),*
                }
            }

            fn encode(&mut self, operation: &Operation) -> Result<Option<StandardOp>, ModelError> {
                match self {
                    $(Self::$kind(model) => {
                        model.encode(operation).map(|op| op.map(StandardOp::$kind))
                    })*
                }
            }

            fn step(&self, state: &StandardState, op: &StandardOp) -> Option<StandardState> {
                match (self, state, op) {
                    $((Self::$kind(model), StandardState::$kind(state), StandardOp::$kind(op)) => {
                        model.step(state, op).map(StandardState::$kind)
                    })*
                    _ => mixed(),
                }
            }

            fn state_after(&self, op: &StandardOp) -> Option<StandardState> {
                match (self, op) {
                    $((Self::$kind(model), StandardOp::$kind(op)) => {
                        model.state_after(op).map(StandardState::$kind)
                    })*
                    _ => mixed(),
                }
            }

            fn effect(&self, op: &StandardOp) -> Effect {
                match (self, op) {
                    $((Self::$kind(model), StandardOp::$kind(op)) => model.effect(op),)*
                    _ => mixed(),
                }
            }

            fn some_commute(&self) -> bool {
                match self {
                    $(Self::$kind(model) => model.some_commute()),*
                }
            }

            fn commutes(&self, one: &StandardOp, other: &StandardOp) -> bool {
                match (self, one, other) {
                    $((Self::$kind(model), StandardOp::$kind(one), StandardOp::$kind(other)) => {
                        model.commutes(one, other)
                    })*
                    _ => mixed(),
                }
            }

            fn is_idle(&self, op: &StandardOp, state: &StandardState) -> bool {
                match (self, op, state) {
                    $((Self::$kind(model), StandardOp::$kind(op), StandardState::$kind(state)) => {
                        model.is_idle(op, state)
                    })*
                    _ => mixed(),
                }
            }

            fn hides(&self, op: &StandardOp, hidden: &StandardOp) -> bool {
                match (self, op, hidden) {
                    $((Self::$kind(model), StandardOp::$kind(op), StandardOp::$kind(hidden)) => {
                        model.hides(op, hidden)
                    })*
                    _ => mixed(),
                }
            }

            fn can_need(&self, other: &StandardOp) -> bool {
                match (self, other) {
                    $((Self::$kind(model), StandardOp::$kind(other)) => model.can_need(other),)*
                    _ => mixed(),
                }
            }

            fn needs(&self, other: &StandardOp, state: &StandardState, optional: &StandardOp) -> bool {
                match (self, other, state, optional) {
                    $((
                        Self::$kind(model),
                        StandardOp::$kind(other),
                        StandardState::$kind(state),
                        StandardOp::$kind(optional),
                    ) => model.needs(other, state, optional),)*
                    _ => mixed(),
                }
            }

            fn is_lost<'a>(
                &self,
                call: &Call<StandardOp>,
                state: &StandardState,
                now: u32,
                left: impl Iterator<Item = &'a StandardOp>,
            ) -> bool {
                match (self, &call.op, state) {
                    $((Self::$kind(model), StandardOp::$kind(op), StandardState::$kind(state)) => {
                        let left = left.map(|op| match op {
                            StandardOp::$kind(op) => op,
                            _ => mixed(),
                        });
                        model.is_lost(&with_op(call, op.clone()), state, now, left)
                    })*
                    _ => mixed(),
                }
            }

            fn viable(&self, state: &StandardState, position: u32) -> bool {
                match (self, state) {
                    $((Self::$kind(model), StandardState::$kind(state)) => {
                        model.viable(state, position)
                    })*
                    _ => mixed(),
                }
            }

            fn refine(&mut self, calls: &mut Vec<Call<StandardOp>>) {
                match self {
                    $(Self::$kind(model) => {
                        let mut own = convert(mem::take(calls), OwnOp::of);
                        model.refine(&mut own);
                        *calls = convert(own, StandardOp::$kind);
                    })*
                }
            }

            fn state_bytes(&self, state: &StandardState) -> u64 {
                match (self, state) {
                    $((Self::$kind(model), StandardState::$kind(state)) => model.state_bytes(state),)*
                    _ => mixed(),
                }
            }

            fn describe(&self, state: &StandardState) -> String {
                match (self, state) {
                    $((Self::$kind(model), StandardState::$kind(state)) => model.describe(state),)*
                    _ => mixed(),
                }
            }
        }

        impl Resumable for Standard {
            fn as_initial(&self, state: &StandardState) -> Option<Value> {
                match (self, state) {
                    $((Self::$kind(model), StandardState::$kind(state)) => model.as_initial(state),)*
                    _ => mixed(),
                }
            }

            fn state_of(&mut self, init: &Value) -> StandardState {
                match self {
                    $(Self::$kind(model) => StandardState::$kind(model.state_of(init))),*
                }
            }

            fn is_exact(&self, state: &StandardState) -> bool {
                match (self, state) {
                    $((Self::$kind(model), StandardState::$kind(state)) => model.is_exact(state),)*
                    _ => mixed(),
                }
            }

            fn known_until(&self, calls: &[Call<StandardOp>], horizon: u32) -> u32 {
                match self {
                    $(Self::$kind(model) => {
                        model.known_until(&convert(calls.to_vec(), OwnOp::of), horizon)
                    })*
                }
            }
        }
    };
}

standard!(KvAppend, Log, MultiRegister, Mutex, Queue, Set);

/// The operation type of one model, which [`StandardOp`] wraps.
pub(crate) trait OwnOp {
    /// Unwraps the enum.
    fn of(op: StandardOp) -> Self;
}

/// The same calls with operations of another type.
pub(crate) fn convert<From, To>(
    calls: Vec<Call<From>>,
    mut to: impl FnMut(From) -> To,
) -> Vec<Call<To>> {
    let convert = |Call { op, invoked, until, required, source }| Call {
        op: to(op),
        invoked,
        until,
        required,
        source,
    };
    calls.into_iter().map(convert).collect()
}

fn with_op<From, To>(call: &Call<From>, op: To) -> Call<To> {
    let Call { invoked, until, required, source, .. } = *call;
    Call { op, invoked, until, required, source }
}

/// Unreachable, because a model receives only the operations and states that it produced.
#[cold]
fn mixed() -> ! {
    unreachable!("an operation or a state of another model")
}
