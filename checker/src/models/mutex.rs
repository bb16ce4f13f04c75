//! `mutex`: `acquire` requires a free lock and `release` a held one. Ownership is not tracked.
//!
//! An `acquire` that returns false is a failed try-lock, and observes that the lock was held. A
//! `release` that returns false observes that it was free.

use super::resumable::Resumable;
use super::shape::unknown_operation;
use crate::history::{Operation, Outcome};
use crate::model::{Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// One lock. The state is whether it is held.
#[derive(Clone, Debug)]
pub(crate) struct Mutex {
    held: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum MutexOp {
    Acquire,
    Release,
    /// A refused call, which observed the lock's state.
    Refused {
        held: bool,
    },
}

impl Mutex {
    pub(crate) fn new(init: Option<&Value>) -> Result<Mutex, ModelError> {
        let held = match init {
            None | Some(Value::Null | Value::Bool(false)) => false,
            Some(Value::Bool(true)) => true,
            Some(Value::Text(text)) if &**text == "free" => false,
            Some(Value::Text(text)) if &**text == "held" => true,
            Some(other) => {
                return Err(ModelError::WrongInit {
                    model: "mutex",
                    found: other.clone(),
                    expected: "it is \"free\" or \"held\"",
                });
            }
        };
        Ok(Mutex { held })
    }
}

impl Model for Mutex {
    type State = bool;
    type Op = MutexOp;

    fn name(&self) -> &'static str {
        "mutex"
    }

    fn initial(&self) -> bool {
        self.held
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<MutexOp>, ModelError> {
        let op = match &*operation.f {
            "acquire" => MutexOp::Acquire,
            "release" => MutexOp::Release,
            _ => return Err(unknown_operation(operation, ModelKind::Mutex)),
        };
        Ok(match operation.outcome {
            Outcome::Failed(_) => None,
            Outcome::Ok(Value::Bool(false)) => {
                Some(MutexOp::Refused { held: op == MutexOp::Acquire })
            }
            Outcome::Ok(_) | Outcome::Unknown => Some(op),
        })
    }

    fn step(&self, held: &bool, op: &MutexOp) -> Option<bool> {
        match op {
            MutexOp::Acquire => (!held).then_some(true),
            MutexOp::Release => held.then_some(false),
            MutexOp::Refused { held: seen } => (held == seen).then_some(*held),
        }
    }

    fn state_after(&self, op: &MutexOp) -> Option<bool> {
        Some(match op {
            MutexOp::Acquire => true,
            MutexOp::Release => false,
            MutexOp::Refused { held } => *held,
        })
    }

    fn effect(&self, op: &MutexOp) -> Effect {
        match op {
            MutexOp::Acquire | MutexOp::Release => Effect::Conditional,
            MutexOp::Refused { .. } => Effect::Observe,
        }
    }

    fn describe(&self, held: &bool) -> String {
        if *held { "held".to_owned() } else { "free".to_owned() }
    }
}

impl Resumable for Mutex {
    fn as_initial(&self, held: &bool) -> Option<Value> {
        Some(Value::Bool(*held))
    }

    fn state_of(&mut self, init: &Value) -> bool {
        *init == Value::Bool(true)
    }
}
