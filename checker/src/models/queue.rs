//! `queue`: a FIFO queue. `dequeue` returns null if it is empty.
//!
//! [`crate::fifo`] checks it. The states and steps here serve witness replay and stream
//! checkpoints.

use std::sync::Arc;

use super::resumable::Resumable;
use super::shape::{Interner, initial_list, unknown_operation};
use crate::history::{Operation, Outcome};
use crate::model::{Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The queue of one key, with interned values.
#[derive(Clone, Debug)]
pub(crate) struct Queue {
    values: Interner,
    initial: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum QueueOp {
    Enqueue(u32),
    Dequeue(u32),
    /// A dequeue that found nothing.
    Empty,
    /// An indeterminate dequeue: it removes the first value, if any.
    DequeueUnknown,
}

impl Queue {
    pub(crate) fn new(init: Option<&Value>) -> Result<Queue, ModelError> {
        let mut values = Interner::default();
        let initial = initial_list(
            init,
            &mut values,
            "queue",
            "it is a list, the value that leaves first standing first",
        )?;
        Ok(Queue { values, initial })
    }

    /// The number of interned values.
    pub(crate) fn values(&self) -> usize {
        self.values.len()
    }

    /// The interned initial contents.
    pub(crate) fn initial_numbers(&self) -> &[u32] {
        &self.initial
    }

    /// An interned value, for messages.
    pub(crate) fn value_text(&self, number: u32) -> String {
        self.values.value(number).map_or(String::new(), |value| value.to_string())
    }
}

impl Model for Queue {
    type State = Arc<[u32]>;
    type Op = QueueOp;

    fn name(&self) -> &'static str {
        "queue"
    }

    fn initial(&self) -> Arc<[u32]> {
        self.initial.as_slice().into()
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<QueueOp>, ModelError> {
        Ok(match (&*operation.f, &operation.outcome) {
            ("enqueue" | "dequeue", Outcome::Failed(_)) => None,
            ("enqueue", _) => Some(QueueOp::Enqueue(self.values.number(&operation.input))),
            ("dequeue", Outcome::Unknown) => Some(QueueOp::DequeueUnknown),
            ("dequeue", Outcome::Ok(Value::Null)) => Some(QueueOp::Empty),
            ("dequeue", Outcome::Ok(value)) => Some(QueueOp::Dequeue(self.values.number(value))),
            _ => return Err(unknown_operation(operation, ModelKind::Queue)),
        })
    }

    fn step(&self, state: &Arc<[u32]>, op: &QueueOp) -> Option<Arc<[u32]>> {
        match op {
            QueueOp::Enqueue(value) => Some(state.iter().copied().chain([*value]).collect()),
            QueueOp::Dequeue(value) => match state.split_first() {
                Some((first, rest)) if first == value => Some(rest.into()),
                _ => None,
            },
            QueueOp::Empty => state.is_empty().then(|| state.clone()),
            QueueOp::DequeueUnknown => {
                Some(state.split_first().map_or_else(|| state.clone(), |(_, rest)| rest.into()))
            }
        }
    }

    fn effect(&self, op: &QueueOp) -> Effect {
        match op {
            QueueOp::Enqueue(_) | QueueOp::DequeueUnknown => Effect::Blind,
            QueueOp::Dequeue(_) => Effect::Conditional,
            QueueOp::Empty => Effect::Observe,
        }
    }

    fn state_bytes(&self, state: &Arc<[u32]>) -> u64 {
        size_of_val(&state[..]) as u64 + 16
    }

    fn describe(&self, state: &Arc<[u32]>) -> String {
        const ITEMS_SHOWN: usize = 8;
        let mut text = "[".to_owned();
        for (place, item) in state.iter().enumerate() {
            if place > 0 {
                text.push(',');
            }
            if place == ITEMS_SHOWN {
                text.push_str(&format!("… {} more", state.len() - place));
                break;
            }
            text.push_str(
                &self.values.value(*item).map_or(String::new(), |value| value.to_string()),
            );
        }
        text.push(']');
        text
    }
}

impl Resumable for Queue {
    fn as_initial(&self, state: &Arc<[u32]>) -> Option<Value> {
        let values = self.values.values();
        let items = state.iter().map(|&item| values[item as usize].clone());
        Some(Value::list(items.collect::<Vec<_>>()))
    }

    fn state_of(&mut self, init: &Value) -> Arc<[u32]> {
        let items = init.as_list().unwrap_or_default();
        items.iter().map(|item| self.values.number(item)).collect()
    }
}
