//! A binary encoding of values for the sorter's temporary file. It is never stored permanently.

use checker::value::Value;

/// Type tags.
const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INT: u8 = 3;
const TEXT: u8 = 4;
const LIST: u8 = 5;
const OTHER: u8 = 6;

/// Writes an unsigned LEB128 varint.
pub(super) fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn put_text(text: &str, out: &mut Vec<u8>) {
    put_number(text.len() as u64, out);
    out.extend_from_slice(text.as_bytes());
}

/// Encodes a value. The recursion is bounded, because the parsers limit nesting.
pub(super) fn put_value(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(truth) => out.push(if *truth { TRUE } else { FALSE }),
        Value::Int(number) => {
            out.push(INT);
            out.extend_from_slice(&number.to_le_bytes());
        }
        Value::Text(text) => {
            out.push(TEXT);
            put_text(text, out);
        }
        Value::List(items) => {
            out.push(LIST);
            put_number(items.len() as u64, out);
            items.iter().for_each(|item| put_value(item, out));
        }
        Value::Other(text) => {
            out.push(OTHER);
            put_text(text, out);
        }
    }
}

/// The decoder. Its methods return `None` for malformed input.
#[derive(Debug)]
pub(super) struct Decoder<'a>(pub &'a [u8]);

impl<'a> Decoder<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    pub fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|byte| byte[0])
    }

    pub fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    pub fn text(&mut self) -> Option<&'a str> {
        let length = usize::try_from(self.number()?).ok()?;
        std::str::from_utf8(self.take(length)?).ok()
    }

    pub fn value(&mut self) -> Option<Value> {
        Some(match self.byte()? {
            NULL => Value::Null,
            FALSE => Value::Bool(false),
            TRUE => Value::Bool(true),
            INT => Value::Int(i64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            TEXT => Value::text(self.text()?),
            LIST => {
                let length = self.number()?;
                Value::List((0..length).map(|_| self.value()).collect::<Option<_>>()?)
            }
            OTHER => Value::Other(self.text()?.into()),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn values() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            any::<i64>().prop_map(Value::Int),
            any::<String>().prop_map(|text| Value::text(&text)),
            any::<String>().prop_map(|text| Value::Other(text.into())),
        ];
        scalar.prop_recursive(3, 20, 5, |inner| {
            prop::collection::vec(inner, 0..5).prop_map(Value::list)
        })
    }

    proptest! {
        #[test]
        fn encoding_round_trips(value in values(), number in any::<u64>(), text in ".*") {
            let mut bytes = Vec::new();
            put_number(number, &mut bytes);
            put_value(&value, &mut bytes);
            put_text(&text, &mut bytes);
            let mut unpacked = Decoder(&bytes);
            prop_assert_eq!(unpacked.number(), Some(number));
            prop_assert_eq!(unpacked.value(), Some(value));
            prop_assert_eq!(unpacked.text(), Some(&*text));
            prop_assert!(unpacked.0.is_empty());
        }
    }
}
