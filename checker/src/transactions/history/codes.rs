//! Interns values as integer codes. Equal values have equal codes, and small integers are encoded
//! inline.

use rustc_hash::FxHashMap;

use super::plain::PLAIN_MAX;
use crate::value::Value;

/// A small integer shifted left by one bit, or a table index with the low bit set.
pub(crate) type Code = u64;

/// Integers in `-INLINE..INLINE` need no table entry.
const INLINE: i64 = PLAIN_MAX;

/// The code of a small integer.
pub(crate) fn of_integer(number: i64) -> Code {
    (number as u64) << 1
}

/// The table of values other than small integers.
#[derive(Debug, Default)]
pub(crate) struct Codes {
    numbers: FxHashMap<Value, u32>,
    values: Vec<Value>,
}

impl Codes {
    pub fn of(&mut self, value: &Value) -> Code {
        if let Value::Int(number) = value
            && (-INLINE..INLINE).contains(number)
        {
            return of_integer(*number);
        }
        let next = self.values.len() as u32;
        let number = *self.numbers.entry(value.clone()).or_insert_with(|| {
            self.values.push(value.clone());
            next
        });
        u64::from(number) << 1 | 1
    }

    /// A new code for the same value, unequal to all others.
    pub fn alias(&mut self, code: Code) -> Code {
        self.values.push(self.value(code));
        (self.values.len() as u64 - 1) << 1 | 1
    }

    pub fn value(&self, code: Code) -> Value {
        match code & 1 {
            0 => Value::Int(code as i64 >> 1),
            _ => self.values[(code >> 1) as usize].clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_round_trip() {
        let mut codes = Codes::default();
        let numbers = [0, 1, -1, INLINE - 1, INLINE, -INLINE, -INLINE - 1, i64::MIN, i64::MAX];
        let others = ["a".into(), "b".into(), "1".into(), Value::Null, Value::list([1.into()])];
        let values: Vec<Value> = numbers.map(Value::Int).into_iter().chain(others).collect();
        let known: Vec<Code> = values.iter().map(|value| codes.of(value)).collect();
        for (at, value) in values.iter().enumerate() {
            assert_eq!((codes.of(value), codes.value(known[at])), (known[at], value.clone()));
            assert_eq!(known.iter().filter(|code| **code == known[at]).count(), 1);
        }
    }
}
