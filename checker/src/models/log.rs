//! `log`: `append` adds a value and may return its index; `read` returns the whole list.

use std::sync::Arc;

use super::chain::{Chain, hash_of};
use super::resumable::Resumable;
use super::shape::{Interner, initial_list, listed, unknown_operation, wrong_answer};
use crate::history::{Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The log of one key, with interned values.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    values: Interner,
    initial: Vec<u32>,
    /// The invocation and result of the last read. Every earlier state must be a prefix of that
    /// result.
    last_read: Option<(u32, Arc<[u32]>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LogOp {
    /// The value, and its index if the append returned one.
    Append(u32, Option<i64>),
    Read(Arc<[u32]>, u64),
}

impl Log {
    pub(crate) fn new(init: Option<&Value>) -> Result<Log, ModelError> {
        let mut values = Interner::default();
        let initial = initial_list(init, &mut values, "log", "it is a list")?;
        Ok(Log { values, initial, last_read: None })
    }
}

impl Model for Log {
    type State = Chain;
    type Op = LogOp;

    fn name(&self) -> &'static str {
        "log"
    }

    fn initial(&self) -> Chain {
        Chain::of(&self.initial)
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<LogOp>, ModelError> {
        match (&*operation.f, &operation.outcome) {
            ("append" | "read", Outcome::Failed(_)) | ("read", Outcome::Unknown) => Ok(None),
            ("append", outcome) => {
                let index = match outcome {
                    Outcome::Ok(Value::Int(index)) => Some(*index),
                    Outcome::Ok(value)
                        if *value != operation.input && !value.is_acknowledgement() =>
                    {
                        let expected = "an append answers an index or null";
                        return Err(wrong_answer(operation, value, expected));
                    }
                    _ => None,
                };
                Ok(Some(LogOp::Append(self.values.number(&operation.input), index)))
            }
            ("read", Outcome::Ok(value)) => {
                let items = listed(value)
                    .ok_or_else(|| wrong_answer(operation, value, "a read answers a list"))?;
                let items: Arc<[u32]> = items.iter().map(|item| self.values.number(item)).collect();
                let hash = hash_of(&items);
                Ok(Some(LogOp::Read(items, hash)))
            }
            _ => Err(unknown_operation(operation, ModelKind::Log)),
        }
    }

    fn step(&self, state: &Chain, op: &LogOp) -> Option<Chain> {
        match op {
            LogOp::Append(value, index) => match index {
                Some(index) if *index != state.len() as i64 => None,
                _ => Some(state.with(*value)),
            },
            LogOp::Read(items, hash) => state.is(items, *hash).then(|| state.clone()),
        }
    }

    fn state_after(&self, op: &LogOp) -> Option<Chain> {
        match op {
            LogOp::Read(items, _) => Some(Chain::of(items)),
            LogOp::Append(..) => None,
        }
    }

    fn effect(&self, op: &LogOp) -> Effect {
        match op {
            LogOp::Append(_, None) => Effect::Blind,
            LogOp::Append(_, Some(_)) => Effect::Conditional,
            LogOp::Read(..) => Effect::Observe,
        }
    }

    fn viable(&self, state: &Chain, position: u32) -> bool {
        match &self.last_read {
            // The previous state was viable, so only the last item needs comparing.
            Some((invoked, items)) if position < *invoked => match state.backwards().next() {
                Some(item) => items.get(state.len() - 1) == Some(&item),
                None => true,
            },
            _ => true,
        }
    }

    fn needs(&self, other: &LogOp, state: &Chain, optional: &LogOp) -> bool {
        let LogOp::Append(value, _) = optional else { return false };
        match other {
            LogOp::Append(_, None) => true,
            LogOp::Append(_, Some(index)) => *index > state.len() as i64,
            LogOp::Read(items, _) => items.get(state.len()) == Some(value),
        }
    }

    /// Compares only the last item with a read's result; earlier items were compared when they were
    /// appended.
    fn is_lost<'a>(
        &self,
        call: &Call<LogOp>,
        state: &Chain,
        _now: u32,
        _left: impl Iterator<Item = &'a LogOp>,
    ) -> bool {
        match (&call.op, state.backwards().next()) {
            (LogOp::Read(items, _), Some(last)) => items.get(state.len() - 1) != Some(&last),
            (LogOp::Append(_, Some(index)), _) => *index < state.len() as i64,
            _ => false,
        }
    }

    fn refine(&mut self, calls: &mut Vec<Call<LogOp>>) {
        self.last_read = calls.iter().rev().find_map(|call| match &call.op {
            LogOp::Read(items, _) => Some((call.invoked, items.clone())),
            LogOp::Append(..) => None,
        });
    }

    fn state_bytes(&self, _state: &Chain) -> u64 {
        // Count only the chain's last link, because earlier links are shared with other states.
        Chain::ITEM_BYTES
    }

    fn describe(&self, state: &Chain) -> String {
        const ITEMS_SHOWN: usize = 8;
        let last: Vec<u32> = state.backwards().take(ITEMS_SHOWN).collect();
        let mut text = if state.len() > last.len() {
            format!("[… {} more", state.len() - last.len())
        } else {
            "[".to_owned()
        };
        for item in last.iter().rev() {
            if text.len() > 1 {
                text.push(',');
            }
            text.push_str(
                &self.values.value(*item).map_or(String::new(), |value| value.to_string()),
            );
        }
        text.push(']');
        text
    }
}

impl Resumable for Log {
    fn as_initial(&self, state: &Chain) -> Option<Value> {
        let values = self.values.values();
        let mut items: Vec<Value> =
            state.backwards().map(|item| values[item as usize].clone()).collect();
        items.reverse();
        Some(Value::list(items))
    }

    fn state_of(&mut self, init: &Value) -> Chain {
        let items = init.as_list().unwrap_or_default().iter();
        Chain::of(&items.map(|item| self.values.number(item)).collect::<Vec<_>>())
    }
}
