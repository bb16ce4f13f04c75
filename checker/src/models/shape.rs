//! Helpers for encoding operations: errors for malformed values, and value interning.

use rustc_hash::FxHashMap;

use crate::history::Operation;
use crate::model::{ModelError, ModelKind};
use crate::value::Value;

/// The model has no operation of this name.
pub(super) fn unknown_operation(operation: &Operation, kind: ModelKind) -> ModelError {
    ModelError::UnknownOperation {
        line: operation.invoked.line,
        model: kind.name(),
        f: operation.f.to_string(),
        known: kind.operation_names(),
    }
}

/// The input is malformed.
pub(super) fn wrong_input(operation: &Operation, expected: &'static str) -> ModelError {
    ModelError::WrongShape {
        line: operation.invoked.line,
        f: operation.f.to_string(),
        what: "is invoked with",
        found: operation.input.clone(),
        expected,
    }
}

pub(super) fn wrong_answer(
    operation: &Operation,
    found: &Value,
    expected: &'static str,
) -> ModelError {
    ModelError::WrongShape {
        line: operation.completed.unwrap_or(operation.invoked).line,
        f: operation.f.to_string(),
        what: "answers",
        found: found.clone(),
        expected,
    }
}

/// The items that a read returned. An absent collection is empty.
pub(super) fn listed(answer: &Value) -> Option<&[Value]> {
    if *answer == Value::Null { Some(&[]) } else { answer.items() }
}

/// Numbers values densely, in order of first appearance.
///
/// Most histories use small increasing integers, so these are looked up in an array and only other
/// values are hashed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interner {
    /// The number of each small integer, or `NONE`.
    small: Vec<u32>,
    integers: FxHashMap<i64, u32>,
    others: FxHashMap<Value, u32>,
    count: u32,
}

const NONE: u32 = u32::MAX;
/// Integers below this always use the array.
const SMALL_ALWAYS: usize = 1 << 12;
/// A larger integer uses the array if it is below this multiple of the number of interned values.
const SMALL_PER_VALUE: usize = 4;

impl Interner {
    /// Interns a value. The fast path is a known small integer.
    #[inline]
    pub(crate) fn number(&mut self, value: &Value) -> u32 {
        if let &Value::Int(integer) = value
            && let Ok(index) = usize::try_from(integer)
            && let Some(&number) = self.small.get(index)
            && number != NONE
        {
            return number;
        }
        self.number_rare(value)
    }

    fn number_rare(&mut self, value: &Value) -> u32 {
        let &Value::Int(integer) = value else {
            if let Some(&number) = self.others.get(value) {
                return number;
            }
            let number = self.next();
            self.others.insert(value.clone(), number);
            return number;
        };
        if !self.integers.is_empty()
            && let Some(&number) = self.integers.get(&integer)
        {
            return number;
        }
        let number = self.next();
        let index = usize::try_from(integer).unwrap_or(usize::MAX);
        if index >= self.small.len() {
            let small_end = SMALL_ALWAYS.max(SMALL_PER_VALUE * self.count as usize);
            if index >= small_end {
                self.integers.insert(integer, number);
                return number;
            }
            self.small.resize(small_end, NONE);
        }
        self.small[index] = number;
        number
    }

    /// Allocates a number that belongs to no value.
    pub(crate) fn reserve(&mut self) -> u32 {
        self.next()
    }

    fn next(&mut self) -> u32 {
        assert!(self.count < NONE, "there are fewer values than positions");
        self.count += 1;
        self.count - 1
    }

    /// The value with this number. A linear scan, since only messages and stream cuts need it.
    pub(crate) fn value(&self, number: u32) -> Option<Value> {
        let small = self.small.iter().position(|&known| known == number && known != NONE);
        if let Some(integer) = small {
            return Some(Value::Int(integer as i64));
        }
        let integer = self.integers.iter().find(|(_, known)| **known == number);
        if let Some((&integer, _)) = integer {
            return Some(Value::Int(integer));
        }
        self.others.iter().find(|(_, known)| **known == number).map(|(value, _)| value.clone())
    }

    /// All values, by their numbers; null where a number was reserved.
    pub(crate) fn values(&self) -> Vec<Value> {
        let mut values = vec![Value::Null; self.len()];
        for (integer, &number) in (0_i64..).zip(&self.small) {
            if number != NONE {
                values[number as usize] = Value::Int(integer);
            }
        }
        for (&integer, &number) in &self.integers {
            values[number as usize] = Value::Int(integer);
        }
        for (value, &number) in &self.others {
            values[number as usize] = value.clone();
        }
        values
    }

    pub(crate) fn len(&self) -> usize {
        self.count as usize
    }
}

/// Interns the elements of an initial state that must be a list.
pub(super) fn initial_list(
    init: Option<&Value>,
    values: &mut Interner,
    model: &'static str,
    expected: &'static str,
) -> Result<Vec<u32>, ModelError> {
    match init {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::List(items)) => Ok(items.iter().map(|item| values.number(item)).collect()),
        Some(other) => Err(ModelError::WrongInit { model, found: other.clone(), expected }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_stable_in_every_table() {
        let mut interner = Interner::default();
        let far = SMALL_ALWAYS as i64 * 2;
        let values: Vec<Value> = [0, 5, -1, far, i64::MAX]
            .map(Value::Int)
            .into_iter()
            .chain([Value::Null, "5".into()])
            .collect();
        for (number, value) in values.iter().enumerate() {
            assert_eq!(interner.number(value), number as u32);
        }
        // The array grows past an integer that is already in the hash map.
        for integer in 0..far {
            interner.number(&Value::Int(integer));
        }
        for (number, value) in values.iter().enumerate() {
            assert_eq!(interner.number(value), number as u32);
            assert_eq!(interner.value(number as u32).as_ref(), Some(value));
        }
        assert_eq!(interner.value(interner.len() as u32), None);
    }
}
