//! The unordered queue as a model, for histories that [`crate::unordered`] cannot decide by
//! counting.

use super::shape::unknown_operation;
use crate::history::{Operation, Outcome};
use crate::model::{Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The unordered queue of one key. It rejects indeterminate dequeues, whose effect is
/// nondeterministic.
#[derive(Clone, Debug)]
pub(crate) struct Bag {
    pub initial: Vec<Value>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BagOp {
    Enqueue(Value),
    Dequeue(Value),
    Empty,
}

impl Model for Bag {
    /// The contents, sorted.
    type State = Vec<Value>;
    type Op = BagOp;

    fn name(&self) -> &'static str {
        "unordered-queue"
    }

    fn initial(&self) -> Vec<Value> {
        let mut initial = self.initial.clone();
        initial.sort_unstable();
        initial
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<BagOp>, ModelError> {
        Ok(match (&*operation.f, &operation.outcome) {
            ("enqueue" | "dequeue", Outcome::Failed(_)) => None,
            ("enqueue", _) => Some(BagOp::Enqueue(operation.input.clone())),
            ("dequeue", Outcome::Ok(Value::Null)) => Some(BagOp::Empty),
            ("dequeue", Outcome::Ok(value)) => Some(BagOp::Dequeue(value.clone())),
            _ => return Err(unknown_operation(operation, ModelKind::Queue)),
        })
    }

    fn step(&self, state: &Vec<Value>, op: &BagOp) -> Option<Vec<Value>> {
        let mut state = state.clone();
        match op {
            BagOp::Enqueue(value) => {
                let place = state.partition_point(|other| other < value);
                state.insert(place, value.clone());
            }
            BagOp::Dequeue(value) => {
                let place = state.binary_search(value).ok()?;
                state.remove(place);
            }
            BagOp::Empty if state.is_empty() => {}
            BagOp::Empty => return None,
        }
        Some(state)
    }

    fn effect(&self, op: &BagOp) -> Effect {
        match op {
            BagOp::Enqueue(_) => Effect::Blind,
            BagOp::Dequeue(_) => Effect::Conditional,
            BagOp::Empty => Effect::Observe,
        }
    }

    fn some_commute(&self) -> bool {
        true
    }

    fn commutes(&self, one: &BagOp, other: &BagOp) -> bool {
        match (one, other) {
            (BagOp::Enqueue(_), BagOp::Enqueue(_)) | (BagOp::Empty, BagOp::Empty) => true,
            (
                BagOp::Enqueue(one) | BagOp::Dequeue(one),
                BagOp::Enqueue(other) | BagOp::Dequeue(other),
            ) => one != other,
            (BagOp::Empty, _) | (_, BagOp::Empty) => false,
        }
    }

    fn state_bytes(&self, state: &Vec<Value>) -> u64 {
        std::mem::size_of_val(state.as_slice()) as u64
    }

    fn describe(&self, state: &Vec<Value>) -> String {
        Value::list(state.iter().cloned()).to_string()
    }
}
