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
    Put(Value),
    Take(Value),
    FindNothing,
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
            ("enqueue", _) => Some(BagOp::Put(operation.input.clone())),
            ("dequeue", Outcome::Ok(Value::Null)) => Some(BagOp::FindNothing),
            ("dequeue", Outcome::Ok(value)) => Some(BagOp::Take(value.clone())),
            _ => return Err(unknown_operation(operation, ModelKind::Queue)),
        })
    }

    fn step(&self, state: &Vec<Value>, op: &BagOp) -> Option<Vec<Value>> {
        let mut state = state.clone();
        match op {
            BagOp::Put(value) => {
                let place = state.partition_point(|other| other < value);
                state.insert(place, value.clone());
            }
            BagOp::Take(value) => {
                let place = state.binary_search(value).ok()?;
                state.remove(place);
            }
            BagOp::FindNothing if state.is_empty() => {}
            BagOp::FindNothing => return None,
        }
        Some(state)
    }

    fn effect(&self, op: &BagOp) -> Effect {
        match op {
            BagOp::Put(_) => Effect::Blind,
            BagOp::Take(_) => Effect::Conditional,
            BagOp::FindNothing => Effect::Observe,
        }
    }

    fn some_commute(&self) -> bool {
        true
    }

    fn commutes(&self, one: &BagOp, other: &BagOp) -> bool {
        match (one, other) {
            (BagOp::Put(_), BagOp::Put(_)) | (BagOp::FindNothing, BagOp::FindNothing) => true,
            (BagOp::Put(one) | BagOp::Take(one), BagOp::Put(other) | BagOp::Take(other)) => {
                one != other
            }
            (BagOp::FindNothing, _) | (_, BagOp::FindNothing) => false,
        }
    }

    fn state_bytes(&self, state: &Vec<Value>) -> u64 {
        std::mem::size_of_val(state.as_slice()) as u64
    }

    fn describe(&self, state: &Vec<Value>) -> String {
        Value::list(state.iter().cloned()).to_string()
    }
}
