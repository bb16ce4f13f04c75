//! The inputs and results of operations.
//!
//! Values compare by content, so they can be interned, hashed and sorted. Null, booleans, integers,
//! strings and lists have their own variants. Everything else (floats, big integers, objects, EDN
//! keywords and characters) is stored as canonical text, which suffices for comparison.

use std::fmt;
use std::sync::Arc;

mod map;
pub(crate) mod object;

/// One value of a history.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Value {
    /// JSON's `null`: no input, or an absent value.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer that fits 64 bits.
    Int(i64),
    /// A string.
    Text(Arc<str>),
    /// A list of values.
    List(Arc<[Value]>),
    /// Anything else, as canonical text (sorted keys, no white space), so that equal values have
    /// equal text. EDN values keep their syntax, such as `:a` and `\a`.
    Other(Arc<str>),
}

/// The first item of a list that represents a set. No parser produces this value.
const SET_MARK: &str = "#{}";

/// Words that clients record for an absent value, in lower case and without separators.
const ABSENCE_WORDS: [&str; 14] = [
    "absent",
    "empty",
    "emptyqueue",
    "exhausted",
    "keydoesnotexist",
    "keynotfound",
    "missing",
    "nil",
    "none",
    "nosuchkey",
    "nothing",
    "notfound",
    "null",
    "queueempty",
];

/// The maximum length of a reply that is matched against [`ABSENCE_WORDS`], including separators.
const WORD_BYTES_MAX: usize = 20;

impl Value {
    /// A text value.
    pub fn text(text: &str) -> Value {
        Value::Text(text.into())
    }

    /// A list value.
    pub fn list(items: impl IntoIterator<Item = Value>) -> Value {
        Value::List(items.into_iter().collect())
    }

    /// A set. It equals any set with the same items, and no list.
    pub fn set(items: impl IntoIterator<Item = Value>) -> Value {
        let mut items: Vec<Value> = items.into_iter().collect();
        items.sort_unstable();
        items.dedup();
        items.insert(0, Value::Other(SET_MARK.into()));
        Value::List(items.into())
    }

    /// The integer, if it is one.
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Value::Int(number) => Some(*number),
            _ => None,
        }
    }

    /// The text, if it is one.
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The items, if it is a list.
    pub fn as_list(&self) -> Option<&[Value]> {
        match self {
            Value::List(items) if !is_set_mark(items.first()) => Some(items),
            _ => None,
        }
    }

    /// The items, if it is a list or a set.
    pub fn items(&self) -> Option<&[Value]> {
        match self {
            Value::List(items) if is_set_mark(items.first()) => Some(&items[1..]),
            Value::List(items) => Some(items),
            _ => None,
        }
    }

    /// The keys and values, if it is a JSON object or an EDN map.
    pub fn entries(&self) -> Option<Vec<(Value, Value)>> {
        match self {
            Value::Other(text) => map::object_entries(text),
            _ => None,
        }
    }

    /// The value of a map's field, whose key is a string or a keyword.
    pub fn field(&self, name: &str) -> Option<Value> {
        let (_, value) =
            self.entries()?.into_iter().find(|(key, _)| key.as_name() == Some(name))?;
        Some(value)
    }

    /// The value as a JSON object would name it, so that the keys `1` and `"1"`, or `:a` and `"a"`,
    /// can be matched.
    pub(crate) fn as_label(&self) -> String {
        self.as_name().map_or_else(|| self.to_string(), str::to_owned)
    }

    /// The result of a counter's read: an integer, or 0 if the counter is absent.
    pub(crate) fn as_count(&self) -> Option<i64> {
        self.as_int().or_else(|| (*self == Value::Null || self.may_be_nothing()).then_some(0))
    }

    /// Whether a reply such as `:empty` or `"not-found"` may mean that there was no value. The
    /// caller must rule out that an operation stored the same word as a value.
    pub fn may_be_nothing(&self) -> bool {
        match self {
            Value::Bool(truth) => !truth,
            Value::Text(text) | Value::Other(text) if text.len() <= WORD_BYTES_MAX => {
                let word: String = text.chars().filter(|c| c.is_alphanumeric()).collect();
                ABSENCE_WORDS.contains(&&*word.to_lowercase())
            }
            _ => false,
        }
    }

    /// The text of a string, or the name of an EDN keyword or symbol. Operation names may be
    /// either.
    pub fn as_name(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            Value::Other(text) => {
                let name = text.trim_prefix(':');
                name.starts_with(|first: char| first.is_alphabetic()).then_some(name)
            }
            _ => None,
        }
    }

    /// Whether a result is a plain acknowledgement, such as null, `true` or `"ok"`.
    pub fn is_acknowledgement(&self) -> bool {
        match self {
            Value::Null | Value::Bool(true) => true,
            Value::Text(_) | Value::Other(_) => {
                self.as_name().is_some_and(|name| {
                    ["ok", "success", "done", "stored"]
                        .iter()
                        .any(|word| name.eq_ignore_ascii_case(word))
                }) || matches!(self, Value::Text(text) if text.is_empty())
                    || matches!(self, Value::Other(text) if &**text == "{}")
            }
            Value::List(items) => items.is_empty(),
            Value::Bool(false) | Value::Int(_) => false,
        }
    }

    /// Whether two values differ only in their type, as `1` and `"1"` do.
    pub fn differs_only_in_type(&self, other: &Value) -> bool {
        fn plain(value: &Value) -> Option<String> {
            let text = match value {
                Value::Text(text) => text.to_string(),
                Value::List(_) => return None,
                Value::Other(text) if text.starts_with(['{', '#']) => return None,
                Value::Other(text) => text.trim_start_matches([':', '\\']).to_owned(),
                Value::Null => "nil".to_owned(),
                scalar => scalar.to_string(),
            };
            // Strip EDN's `M` and `N` suffixes, and a trailing `.0`.
            let number = text.trim_suffix(['M', 'N']);
            Some(match number.parse::<f64>() {
                Ok(_) => number.trim_suffix(".0").to_owned(),
                Err(_) if text == "null" => "nil".to_owned(),
                Err(_) => text,
            })
        }
        self != other && plain(self).is_some() && plain(self) == plain(other)
    }

    /// An upper bound on the value's heap memory, for budgets. Shared text is counted each time.
    pub(crate) fn heap_bytes(&self) -> u64 {
        match self {
            Value::Null | Value::Bool(_) | Value::Int(_) => 0,
            Value::Text(text) | Value::Other(text) => text.len() as u64 + 16,
            Value::List(items) => {
                16 + items
                    .iter()
                    .map(|item| size_of::<Value>() as u64 + item.heap_bytes())
                    .sum::<u64>()
            }
        }
    }
}

fn is_set_mark(first: Option<&Value>) -> bool {
    matches!(first, Some(Value::Other(text)) if &**text == SET_MARK)
}

impl From<i64> for Value {
    fn from(number: i64) -> Value {
        Value::Int(number)
    }
}

impl From<bool> for Value {
    fn from(truth: bool) -> Value {
        Value::Bool(truth)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::text(text)
    }
}

impl fmt::Display for Value {
    /// Writes the value as JSON, except that sets and other EDN values keep their EDN syntax.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("null"),
            Value::Bool(truth) => write!(f, "{truth}"),
            Value::Int(number) => write!(f, "{number}"),
            Value::Text(text) => write_json_text(f, text),
            Value::List(all) => {
                let items = self.items().unwrap_or_default();
                let is_set = items.len() < all.len();
                f.write_str(if is_set { "#{" } else { "[" })?;
                for (position, item) in items.iter().enumerate() {
                    if position > 0 {
                        f.write_str(",")?;
                    }
                    write!(f, "{item}")?;
                }
                f.write_str(if is_set { "}" } else { "]" })
            }
            Value::Other(json) => f.write_str(json),
        }
    }
}

fn write_json_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    use fmt::Write as _;
    f.write_str("\"")?;
    for character in text.chars() {
        match character {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            hidden if is_hidden(hidden) => {
                for unit in hidden.encode_utf16(&mut [0; 2]) {
                    write!(f, "\\u{unit:04x}")?;
                }
            }
            other => f.write_char(other)?,
        }
    }
    f.write_str("\"")
}

/// Whether a character is a terminal control, zero-width or bidirectional formatting character.
fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_print_as_json() {
        let value = Value::list([
            Value::Null,
            true.into(),
            (-3).into(),
            "a\"b\\\n\u{1}é".into(),
            Value::list([]),
            Value::Other("{\"a\":1.5}".into()),
        ]);
        assert_eq!(value.to_string(), "[null,true,-3,\"a\\\"b\\\\\\n\\u0001é\",[],{\"a\":1.5}]");
    }

    #[test]
    fn sets_ignore_order_and_differ_from_lists() {
        let set = |items: &[i64]| Value::set(items.iter().copied().map(Value::Int));
        assert_eq!(set(&[1, 2]), set(&[2, 1]));
        assert_ne!(set(&[1, 2]), Value::list([1.into(), 2.into()]));
        assert_eq!(set(&[2, 1]).items(), Some(&[Value::Int(1), Value::Int(2)][..]));
        assert_eq!(set(&[1]).as_list(), None);
        assert_eq!(set(&[2, 1]).to_string(), "#{1,2}");
        assert_eq!(set(&[]).to_string(), "#{}");
    }

    #[test]
    fn a_number_and_its_text_differ_only_in_type() {
        let other = |text: &str| Value::Other(text.into());
        for (one, two, only_type) in [
            (Value::Int(1), "1".into(), true),
            (Value::Int(1), other("1.0"), true),
            (Value::Int(1), other("1M"), true),
            (other(":a"), "a".into(), true),
            (other("\\a"), "a".into(), true),
            (true.into(), "true".into(), true),
            (Value::Null, "null".into(), true),
            (Value::Int(1), "2".into(), false),
            (Value::Int(1), Value::Int(1), false),
            (Value::list([]), "[]".into(), false),
        ] {
            assert_eq!(one.differs_only_in_type(&two), only_type, "{one} and {two}");
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        let text = "\u{1b}[2J\u{7f}\u{9b}\u{202e}é";
        assert_eq!(Value::text(text).to_string(), "\"\\u001b[2J\\u007f\\u009b\\u202eé\"");
    }
}
