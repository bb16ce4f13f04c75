//! The fast path for JSON Lines: one flat object with scalar or list values and no escapes.
//!
//! It makes a single pass and copies only the strings that the event keeps. On anything else (an
//! escape, a float, a large number, a nested object, a duplicate field, a possible error) it
//! returns [`Fast::Fallback`], and serde_json parses the line instead.
//!
//! Invariant: every line that the fast path accepts yields the same event as with serde_json. A
//! property test in `tests/parsing.rs` checks this.

use std::borrow::Cow;

use checker::history::EventKind;
use checker::transactions::PlainEvents;
use checker::value::Value;

use super::fields::{Fields, ParsedEvent, TXN, kind_of, may_be_unnamed};
use super::intern::Interner;
use super::limits::NESTING_MAX;
use super::observed;

#[derive(Debug)]
pub(super) enum Fast<'a> {
    Event(ParsedEvent<'a>),
    /// The line must be parsed by serde_json.
    Fallback,
}

/// Longest run of digits that always fits 64 bits.
const DIGITS_MAX: usize = 18;

/// Reads a line, without its newline.
pub(super) fn parse<'a>(line: &'a [u8], intern: &mut Interner) -> Fast<'a> {
    intern.items.clear();
    Parser { rest: line, intern }.line().unwrap_or(Fast::Fallback)
}

/// Parses a list-append transaction with integer keys and values into `events`. Returns `None` for
/// any other line, possibly after adding some of its micro-operations.
pub(super) fn transaction(
    line: &[u8],
    number: u64,
    intern: &mut Interner,
    events: &mut PlainEvents,
) -> Option<()> {
    Parser { rest: line, intern }.transaction(number, events)
}

/// The length of a prefix without quotes, backslashes, control characters and non-ASCII bytes.
/// Scans eight bytes at a time (SWAR), and leaves a shorter tail to the caller.
fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    const HIGH: u64 = ONES << 7;
    let mut length = 0;
    while let Some(eight) = bytes[length..].first_chunk::<8>() {
        let word = u64::from_le_bytes(*eight);
        // Sets the high bit of each byte that is less than `bound`. A borrow can cause false flags
        // in later bytes, but the first flag is exact, and only that one is used.
        let below = |word: u64, bound: u64| word.wrapping_sub(ONES * bound) & !word & HIGH;
        let quote = below(word ^ (ONES * u64::from(b'"')), 1);
        let backslash = below(word ^ (ONES * u64::from(b'\\')), 1);
        let special = quote | backslash | below(word, 0x20) | (word & HIGH);
        if special != 0 {
            return length + (special.trailing_zeros() / 8) as usize;
        }
        length += 8;
    }
    length
}

/// The count and value of the leading decimal digits in eight bytes (SWAR).
fn leading_digits(bytes: [u8; 8]) -> (usize, i64) {
    const ONES: u64 = u64::MAX / 0xff;
    // Maps a digit to its value, and any other byte to more than 9.
    let values = u64::from_le_bytes(bytes) ^ (ONES * u64::from(b'0'));
    // Flags bytes above 9. Flags after the first may be caused by a carry, and are ignored.
    let others = (values.wrapping_add(ONES * (0x80 - 10)) | values) & (ONES << 7);
    let length = (others.trailing_zeros() / 8) as usize;
    if length == 0 {
        return (0, 0);
    }
    // Left-pads the digits with zeros, then merges adjacent lanes of 1, 2 and 4 digits.
    let digits = values << (64 - 8 * length);
    let pairs = (digits * 10 + (digits >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    let number = (fours * 10_000 + (fours >> 32)) & 0xffff_ffff;
    (length, number as i64)
}

struct Parser<'a, 'i> {
    rest: &'a [u8],
    intern: &'i mut Interner,
}

/// The fields that checkers read, as bit flags to detect duplicates.
#[derive(Clone, Copy)]
enum Field {
    Process = 1,
    Type = 2,
    F = 4,
    Time = 8,
    Key = 16,
    Value = 32,
    Error = 64,
}

impl<'a> Parser<'a, '_> {
    /// `None` if the line needs the fallback.
    fn line(mut self) -> Option<Fast<'a>> {
        let mut process = None;
        let mut process_name = None;
        let mut kind = None;
        let mut f = None;
        let mut time_ns = None;
        let mut key = Value::Null;
        let mut value = Value::Null;
        let mut failure = None;
        let mut seen = 0;

        self.skip_blanks();
        self.expect(b'{')?;
        loop {
            self.skip_blanks();
            let name = self.name()?;
            self.skip_blanks();
            let Some(field) = name else {
                self.skip(0)?;
                if self.ends_with(b'}')? {
                    break;
                }
                continue;
            };
            if seen & field as u32 != 0 {
                return None;
            }
            seen |= field as u32;
            match field {
                Field::Process if self.peek()? == b'"' => {
                    let name = self.string()?;
                    // A quoted number, such as "3", is a process id. Leave such a line to
                    // serde_json.
                    if !name.first()?.is_ascii_alphabetic() {
                        return None;
                    }
                    process_name = Some(name);
                }
                Field::Process => process = Some(self.integer()?),
                Field::Type => kind = Some(self.kind()?),
                Field::F => f = Some(self.text()?),
                Field::Time => time_ns = Some(self.integer()?),
                Field::Key => key = self.value(0)?,
                Field::Value => value = self.value(0)?,
                Field::Error if self.peek()? == b'"' => failure = observed::by_name(self.text()?),
                Field::Error => failure = observed::in_value(&self.value(0)?),
            }
            if self.ends_with(b'}')? {
                break;
            }
        }
        self.skip_blanks();
        if !self.rest.is_empty() {
            return None;
        }
        if let Some(name) = process_name {
            return Some(Fast::Event(ParsedEvent::named(name, kind)));
        }
        Some(Fast::Event(ParsedEvent::Client(Fields {
            process: process?,
            kind: kind?,
            f: Cow::Borrowed(f.or_else(|| may_be_unnamed(kind?, &value).then_some(TXN))?),
            time_ns: time_ns.and_then(|time| u64::try_from(time).ok()),
            key: (key != Value::Null).then_some(key),
            // The fast path never parses an object value, so there is no `KeyedValue`.
            named: None,
            value,
            failure,
        })))
    }

    fn transaction(mut self, line: u64, events: &mut PlainEvents) -> Option<()> {
        let (mut process, mut kind, mut seen) = (None, None, 0);
        self.skip_blanks();
        self.expect(b'{')?;
        loop {
            self.skip_blanks();
            let name = self.name()?;
            self.skip_blanks();
            if let Some(field) = name {
                if seen & field as u32 != 0 {
                    return None;
                }
                seen |= field as u32;
            }
            match name {
                Some(Field::Process) => process = Some(self.integer()?),
                Some(Field::Type) => kind = Some(self.kind()?),
                Some(Field::Value) => self.steps(events)?,
                Some(Field::Key) => return None,
                Some(Field::F | Field::Time | Field::Error) | None => self.skip(0)?,
            }
            if self.ends_with(b'}')? {
                break;
            }
        }
        self.skip_blanks();
        if !self.rest.is_empty() || seen & Field::Value as u32 == 0 {
            return None;
        }
        events.end(line, process?, kind?);
        Some(())
    }

    /// Parses micro-operations: `[["append",1,2],["r",1,null]]`.
    fn steps(&mut self, events: &mut PlainEvents) -> Option<()> {
        self.expect(b'[')?;
        self.skip_blanks();
        if self.peek()? == b']' {
            return self.expect(b']');
        }
        loop {
            self.skip_blanks();
            self.expect(b'[')?;
            self.skip_blanks();
            let is_append = match self.string()? {
                b"append" => true,
                b"r" => false,
                _ => return None,
            };
            self.comma()?;
            let key = self.integer()?;
            self.comma()?;
            match (is_append, self.peek()?) {
                (true, _) => events.append(key, self.integer()?),
                (false, b'n') => {
                    self.word(b"null", Value::Null)?;
                    events.unread(key);
                }
                (false, _) => {
                    events.read(key);
                    self.integers(&mut |item| events.item(item))?;
                }
            }
            self.skip_blanks();
            self.expect(b']')?;
            if self.ends_with(b']')? {
                return Some(());
            }
        }
    }

    fn integers(&mut self, take: &mut impl FnMut(i64)) -> Option<()> {
        self.expect(b'[')?;
        self.skip_blanks();
        if self.peek()? == b']' {
            return self.expect(b']');
        }
        loop {
            self.skip_blanks();
            take(self.integer()?);
            if self.ends_with(b']')? {
                return Some(());
            }
        }
    }

    /// Consumes a `,` or `close`, and returns whether it was `close`.
    fn ends_with(&mut self, close: u8) -> Option<bool> {
        self.skip_blanks();
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        (*first == b',' || *first == close).then_some(*first == close)
    }

    fn comma(&mut self) -> Option<()> {
        self.skip_blanks();
        self.expect(b',')?;
        self.skip_blanks();
        Some(())
    }

    /// Parses a field name and its colon; `Some(None)` for an ignored field.
    ///
    /// The colon usually follows without white space, so one prefix comparison suffices.
    fn name(&mut self) -> Option<Option<Field>> {
        let (word, field): (&[u8], _) = match self.rest {
            [_, b'p', ..] => (br#""process":"#, Some(Field::Process)),
            [_, b't', b'y', ..] => (br#""type":"#, Some(Field::Type)),
            [_, b't', ..] => (br#""time":"#, Some(Field::Time)),
            [_, b'f', ..] => (br#""f":"#, Some(Field::F)),
            [_, b'k', ..] => (br#""key":"#, Some(Field::Key)),
            [_, b'v', ..] => (br#""value":"#, Some(Field::Value)),
            _ => (br#""index":"#, None),
        };
        if let Some(rest) = self.rest.strip_prefix(word) {
            self.rest = rest;
            return Some(field);
        }
        let name = self.string()?;
        self.skip_blanks();
        self.expect(b':')?;
        Some(match name {
            b"process" => Some(Field::Process),
            b"type" => Some(Field::Type),
            b"f" => Some(Field::F),
            b"time" => Some(Field::Time),
            b"key" => Some(Field::Key),
            b"value" => Some(Field::Value),
            b"error" => Some(Field::Error),
            // This cannot be a known name written with escapes, because `string` rejects escapes.
            _ => None,
        })
    }

    fn kind(&mut self) -> Option<EventKind> {
        for (word, kind) in [(&br#""invoke""#[..], EventKind::Invoke), (br#""ok""#, EventKind::Ok)]
        {
            if let Some(rest) = self.rest.strip_prefix(word) {
                self.rest = rest;
                return Some(kind);
            }
        }
        kind_of(self.string()?)
    }

    fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    fn expect(&mut self, byte: u8) -> Option<()> {
        let (first, rest) = self.rest.split_first()?;
        if *first != byte {
            return None;
        }
        self.rest = rest;
        Some(())
    }

    fn skip_blanks(&mut self) {
        while let [b' ' | b'\t', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    /// The bytes of a valid UTF-8 string without escapes.
    fn string(&mut self) -> Option<&'a [u8]> {
        self.expect(b'"')?;
        let mut at = 0;
        let mut is_ascii = true;
        loop {
            at += plain_length(&self.rest[at..]);
            match self.rest.get(at)? {
                b'"' => break,
                0x80.. => is_ascii = false,
                b'\\' | ..0x20 => return None,
                _ => {}
            }
            at += 1;
        }
        let (text, rest) = (&self.rest[..at], &self.rest[at + 1..]);
        self.rest = rest;
        // Leave a line with invalid UTF-8 to serde_json, which may accept it in an ignored field.
        (is_ascii || std::str::from_utf8(text).is_ok()).then_some(text)
    }

    fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.string()?).ok()
    }

    /// Parses an integer. The caller validates the byte that follows.
    fn integer(&mut self) -> Option<i64> {
        // Fast path: non-negative, with fewer than eight digits.
        if let Some(eight) = self.rest.first_chunk::<8>()
            && let (length @ 1..8, number) = leading_digits(*eight)
            && (eight[0] != b'0' || length == 1)
            && !matches!(eight[length], b'.' | b'e' | b'E')
        {
            self.rest = &self.rest[length..];
            return Some(number);
        }
        self.any_integer()
    }

    /// The slow path of `integer`. It also handles long and negative integers, and integers near
    /// the end of the line.
    fn any_integer(&mut self) -> Option<i64> {
        let digits = match self.rest {
            [b'-', digits @ ..] => digits,
            digits => digits,
        };
        let is_negative = digits.len() != self.rest.len();
        let (mut number, mut length) = match digits.first_chunk::<8>().map(|it| leading_digits(*it))
        {
            Some((8, number)) => (number, 8),
            _ => (0, 0),
        };
        while let Some(digit @ b'0'..=b'9') = digits.get(length) {
            if length == DIGITS_MAX {
                return None;
            }
            number = number * 10 + i64::from(digit - b'0');
            length += 1;
        }
        // JSON forbids leading zeros, and serde_json parses `-0` as a float.
        let has_leading_zero = digits.first() == Some(&b'0') && (length > 1 || is_negative);
        let is_float = matches!(digits.get(length), Some(b'.' | b'e' | b'E'));
        if length == 0 || has_leading_zero || is_float {
            return None;
        }
        self.rest = &digits[length..];
        Some(if is_negative { -number } else { number })
    }

    fn word(&mut self, word: &[u8], value: Value) -> Option<Value> {
        self.rest = self.rest.strip_prefix(word)?;
        Some(value)
    }

    /// Parses any value but an object, at nesting level `depth`.
    fn value(&mut self, depth: usize) -> Option<Value> {
        match self.peek()? {
            b'"' => {
                let text = self.text()?;
                Some(self.intern.text(text))
            }
            b'n' => self.word(b"null", Value::Null),
            b't' => self.word(b"true", Value::Bool(true)),
            b'f' => self.word(b"false", Value::Bool(false)),
            b'[' => self.list(depth),
            _ => self.integer().map(Value::Int),
        }
    }

    fn list(&mut self, depth: usize) -> Option<Value> {
        // The enclosing object counts as a level.
        if depth + 2 > NESTING_MAX {
            return None;
        }
        self.expect(b'[')?;
        self.skip_blanks();
        if self.peek()? == b']' {
            self.expect(b']')?;
            return Some(Value::List([].into()));
        }
        let begin = self.intern.items.len();
        loop {
            self.skip_blanks();
            let item = self.value(depth + 1)?;
            self.intern.items.push(item);
            if self.ends_with(b']')? {
                break;
            }
        }
        Some(Value::List(self.intern.items.drain(begin..).collect()))
    }

    /// Skips the value of an ignored field.
    fn skip(&mut self, depth: usize) -> Option<()> {
        match self.peek()? {
            b'"' => self.string().map(drop),
            b'[' => {
                if depth + 2 > NESTING_MAX {
                    return None;
                }
                self.expect(b'[')?;
                self.skip_blanks();
                if self.peek()? == b']' {
                    return self.expect(b']');
                }
                loop {
                    self.skip_blanks();
                    self.skip(depth + 1)?;
                    if self.ends_with(b']')? {
                        return Some(());
                    }
                }
            }
            _ => self.value(depth).map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_read_eight_at_a_time() {
        for (text, expected) in [
            ("12345678", (8, 12_345_678)),
            ("99999999", (8, 99_999_999)),
            ("00000000", (8, 0)),
            ("7,\"value", (1, 7)),
            ("1234567,", (7, 1_234_567)),
            ("90/12345", (2, 90)),
            ("90:12345", (2, 90)),
            ("1\u{ff}23456", (1, 1)),
            (",1234567", (0, 0)),
        ] {
            let bytes = text.as_bytes()[..8].try_into().unwrap();
            assert_eq!(leading_digits(bytes), expected, "{text}");
        }
        let integer =
            |text: &str| Parser { rest: text.as_bytes(), intern: &mut Interner::new() }.integer();
        for number in [0, 7, 12_345_678, 123_456_789, -9_876_543_210, 999_999_999_999_999_999] {
            for end in ["", "}", ",\"value\":null}"] {
                assert_eq!(integer(&format!("{number}{end}")), Some(number), "{number}{end}");
            }
        }
        for special in ["1234567890123456789", "01", "-0", "1.5,       ", "12345678e5", "-", "x"] {
            assert_eq!(integer(special), None, "{special}");
        }
    }

    #[test]
    fn typical_lines_take_the_fast_path() {
        for line in [
            r#"{"index":0,"time":12,"process":3,"type":"invoke","f":"write","key":"k1","value":7,"client":"c3","msg_ids":[41]}"#,
            r#"{"index":2,"time":5,"process":3,"type":"info","f":"write","key":"k1","value":7,"error":"timeout","msg_ids":[41,42],"node":"n2"}"#,
            r#"{"index": 4, "time": 3, "process": 1, "type": "fail", "f": "cas", "value": [1, null], "error": ["precondition-failed", "had 3"]}"#,
            r#"{"process":0,"type":"ok","f":"txn","value":[["read","x",1],["write","y",-5]]}"#,
            r#"{"process":0,"type":"ok","f":"get","value":"é"}"#,
        ] {
            let parsed = parse(line.as_bytes(), &mut Interner::new());
            std::assert_matches!(parsed, Fast::Event(ParsedEvent::Client(_)), "{line}: {parsed:?}");
        }
        let nemesis =
            br#"{"index":1,"time":5,"process":"nemesis","type":"info","f":"kill","value":null}"#;
        let parsed = parse(nemesis, &mut Interner::new());
        std::assert_matches!(parsed, Fast::Event(ParsedEvent::Named { kind: None }), "{parsed:?}");
    }
}
