//! Reads a sequence of JSON objects in any layout: an array, an array inside a wrapper object, or
//! concatenated objects, whether compact or pretty-printed.

use std::io::{self, BufRead, Read as _};

use serde::de::IgnoredAny;
use serde_json::Value as Json;

use super::event_reader::{EventReader, Parsed, ReadError, not_closed};
use super::format::{Content, Format, Source};
use super::jsonl::{self, LineError};
use super::limits::NESTING_MAX;
use super::roles::looks_like_a_record;
use super::torn;
use crate::lines::LINE_BYTES_MAX;

/// JSON events in a layout other than JSON Lines.
struct JsonSequence(Layout);

/// Recognises any JSON. JSON Lines and timed operations must have been ruled out.
pub(super) fn recognise(start: &[u8]) -> Option<Box<dyn Format>> {
    is_json(start).then(|| Box::new(JsonSequence(layout(start).0)) as Box<dyn Format>)
}

impl Format for JsonSequence {
    fn events(&self, source: Source) -> io::Result<Box<dyn EventReader>> {
        Ok(Box::new(JsonRecords::new(source, self.0)?))
    }

    fn content(&self, start: &[u8]) -> Content {
        content(start)
    }
}

/// Classifies a JSON file by its first object.
pub(super) fn content(start: &[u8]) -> Content {
    match layout(start).1 {
        // One known field name is enough to classify the file as a history. Invalid values are
        // reported when the file is read.
        Some(first) if ["process", "type", "f"].iter().any(|it| first.get(it).is_some()) => {
            Content::History
        }
        Some(_) => Content::SomethingElse,
        None => Content::Unclear,
    }
}

/// Whether a text starts like a sequence of JSON objects, as opposed to EDN.
pub(super) fn is_json(start: &[u8]) -> bool {
    let mut significant = start.iter().copied().filter(|byte| !byte.is_ascii_whitespace());
    let first = [significant.next(), significant.next(), significant.next()];
    let is_possible = matches!(
        first,
        [Some(b'{'), Some(b'"' | b'}') | None, _]
            | [Some(b'['), Some(b'{'), Some(b'"')]
            | [Some(b'['), Some(b']') | None, _]
    );
    is_possible && !has_edn_names(start)
}

/// Whether the first string is followed by something other than a colon, as in an EDN map with
/// string keys.
fn has_edn_names(text: &[u8]) -> bool {
    let Some(quote) = memchr::memchr(b'"', text) else { return false };
    let name = &text[quote + 1..];
    let Some(end) = memchr::memchr(b'"', name) else { return false };
    let next = name[end + 1..].iter().find(|byte| !byte.is_ascii_whitespace());
    next.is_some_and(|next| *next != b':')
}

/// Yields the text of each object, buffering only one.
pub(super) struct JsonRecords<R> {
    source: R,
    line: u64,
    last_byte: u8,
    position: Position,
    /// The object that was read last.
    record: Vec<u8>,
    /// Whether all objects share one line, in which case their ordinals serve as line numbers.
    numbers_records: bool,
    count: u64,
    /// The maximum size of an object.
    pub bytes_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// At the top level.
    TopLevel,
    /// In an array that starts on line `began`.
    Array { began: u64, is_member: bool },
    /// After the array of a wrapper object, whose other members are ignored.
    AfterArray,
}

impl<R: BufRead> JsonRecords<R> {
    /// Skips to the first object. `layout.member` is the number of bytes to skip in a wrapper
    /// object.
    ///
    /// # Errors
    /// If the source cannot be read.
    pub fn new(mut source: R, layout: Layout) -> io::Result<JsonRecords<R>> {
        let mut line = 1;
        let mut position = Position::TopLevel;
        if let Some(mut left) = layout.member {
            while left > 0 {
                let buffer = source.fill_buf()?;
                let length = buffer.len().min(left);
                if length == 0 {
                    break;
                }
                line += memchr::memchr_iter(b'\n', &buffer[..length]).count() as u64;
                source.consume(length);
                left -= length;
            }
            position = Position::Array { began: line, is_member: true };
        }
        let (record, numbers_records) = (Vec::new(), layout.is_one_line);
        let bytes_max = LINE_BYTES_MAX;
        Ok(JsonRecords {
            source,
            line,
            last_byte: b'\n',
            position,
            record,
            numbers_records,
            count: 0,
            bytes_max,
        })
    }

    fn peek(&mut self) -> Result<Option<u8>, ReadError> {
        loop {
            match self.source.fill_buf() {
                Ok(buffer) => return Ok(buffer.first().copied()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(ReadError::Io(error)),
            }
        }
    }

    fn bump(&mut self, byte: u8) {
        self.source.consume(1);
        self.last_byte = byte;
        self.line += u64::from(byte == b'\n');
    }

    /// The next object and its line; `None` at the end.
    pub(crate) fn next_record(&mut self) -> Result<Option<(u64, RawRecord<'_>)>, ReadError> {
        loop {
            let Some(byte) = self.peek()? else {
                return match self.position {
                    Position::Array { began, .. } if self.last_byte == b'\n' => {
                        Err(not_closed(began))
                    }
                    Position::Array { .. } => Ok(Some((self.line, RawRecord::Torn))),
                    Position::TopLevel | Position::AfterArray => Ok(None),
                };
            };

            match (byte, self.position) {
                (_, Position::AfterArray) => return self.skip_other_members().map(|()| None),
                (b',' | b' ' | b'\t' | b'\r' | b'\n', _) => self.bump(byte),
                (b'[', Position::TopLevel) => {
                    self.bump(byte);
                    self.position = Position::Array { began: self.line, is_member: false };
                }
                (b']', Position::Array { is_member, .. }) => {
                    self.bump(byte);
                    self.position =
                        if is_member { Position::AfterArray } else { Position::TopLevel };
                }
                (b'{', _) => {
                    let began = self.line;
                    let is_complete = self.object(began)?;
                    self.count += 1;
                    let number = if self.numbers_records { self.count } else { began };
                    let found = match is_complete {
                        true => RawRecord::Object(&self.record),
                        false if self.last_byte == b'\n' => return Err(not_closed(began)),
                        false if torn::hides_a_json_record(&self.record) => {
                            return Err(ReadError::Malformed(number, torn::NOT_TORN.to_owned()));
                        }
                        false => RawRecord::Torn,
                    };
                    return Ok(Some((number, found)));
                }
                (other, _) => {
                    let other = char::from(other).escape_default();
                    let problem = format!("`{other}` where a JSON object should begin");
                    return Err(ReadError::Malformed(self.line, problem));
                }
            }
        }
    }

    /// Reads the rest of a wrapper object. After a stray bracket, that would hold further records.
    fn skip_other_members(&mut self) -> Result<(), ReadError> {
        let rest = br#"{"":[]"#.chain(&mut self.source);
        match serde_json::from_reader::<_, IgnoredAny>(rest) {
            Err(error) if error.is_io() => Err(ReadError::Io(error.into())),
            Err(error) if !error.is_eof() => {
                let problem =
                    "the array of records ends here, but its object does not end the file";
                Err(ReadError::Malformed(self.line, problem.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Reads an object; `false` if the file ends in it.
    fn object(&mut self, began: u64) -> Result<bool, ReadError> {
        self.record.clear();
        let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
        loop {
            if self.peek()?.is_none() {
                return Ok(false);
            }

            let buffer = self.source.fill_buf().map_err(ReadError::Io)?;
            let mut length = 0;
            let mut is_over = false;
            for &byte in buffer {
                length += 1;
                match byte {
                    b'\n' => self.line += 1,
                    _ if is_escaped => is_escaped = false,
                    b'\\' if in_string => is_escaped = true,
                    b'"' => in_string = !in_string,
                    b'{' | b'[' if !in_string => depth += 1,
                    b'}' | b']' if !in_string => depth -= 1,
                    _ => {}
                }
                if depth == 0 || depth > NESTING_MAX {
                    is_over = true;
                    break;
                }
            }

            self.record.extend_from_slice(&buffer[..length]);
            self.last_byte = buffer[length - 1];
            self.source.consume(length);

            if depth > NESTING_MAX {
                let problem = format!("a value nested more than {NESTING_MAX} deep");
                return Err(ReadError::Malformed(began, problem));
            }
            if self.record.len() > self.bytes_max {
                let problem = format!("an event of more than {} bytes", self.bytes_max);
                return Err(ReadError::Malformed(began, problem));
            }
            if is_over {
                return Ok(true);
            }
        }
    }
}

#[derive(Debug)]
pub(super) enum RawRecord<'a> {
    /// An object's text.
    Object(&'a [u8]),
    /// The file ends inside the object.
    Torn,
}

impl<R: BufRead + Send> EventReader for JsonRecords<R> {
    fn next(&mut self) -> Result<Parsed, ReadError> {
        match self.next_record()? {
            None => Ok(Parsed::End),
            Some((line, RawRecord::Torn)) => Ok(Parsed::Torn(line)),
            Some((line, RawRecord::Object(text))) => match jsonl::event_with_serde(text) {
                Ok(event) => Ok(Parsed::Event(line, event.into_owned())),
                Err(LineError::Eof(problem) | LineError::Malformed(problem)) => {
                    Err(ReadError::Malformed(line, problem))
                }
            },
        }
    }
}

/// The arrangement of objects in a file, as detected from its first bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    /// The offset of the array's content, if the array is a member of a wrapper object.
    pub member: Option<usize>,
    /// The first two objects share a line.
    pub is_one_line: bool,
    /// The file is JSON Lines.
    pub is_lines: bool,
}

/// Detects the layout, and parses the first object if `start` contains all of it.
pub(super) fn layout(start: &[u8]) -> (Layout, Option<Json>) {
    let mut layout = Layout::default();
    let mut rest = start;
    let first = start.trim_ascii_start();
    if let Some(b'{') = first.first()
        && let Some(member) = find_record_array(first)
    {
        let offset = start.len() - first.len() + member;
        layout.member = Some(offset);
        rest = &start[offset..];
    }
    let open = rest.trim_ascii_start().strip_prefix(b"[").unwrap_or(rest.trim_ascii_start());
    let one = open.trim_ascii_start();
    let Some(length) = object_length(one) else {
        // The first object is longer than `start`.
        layout.is_lines = layout.member.is_none()
            && first.first() != Some(&b'[')
            && memchr::memchr(b'\n', first).is_none();
        return (layout, None);
    };
    let between: Vec<u8> = one[length..]
        .iter()
        .copied()
        .take_while(|byte| byte.is_ascii_whitespace() || *byte == b',')
        .collect();
    let next = one.get(length + between.len());
    let is_apart = between.contains(&b'\n') || next.is_none();
    layout.is_one_line = next == Some(&b'{') && !is_apart;
    layout.is_lines = layout.member.is_none()
        && first.first() == Some(&b'{')
        && is_apart
        && !between.contains(&b',')
        && memchr::memchr(b'\n', &one[..length]).is_none();
    (layout, serde_json::from_slice(&one[..length]).ok())
}

/// The length of the leading object or array, if it ends within `text`.
fn object_length(text: &[u8]) -> Option<usize> {
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for (at, &byte) in text.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth = depth.checked_sub(1)?,
            _ => {}
        }
        if depth == 0 {
            return matches!(text[0], b'{' | b'[').then_some(at + 1);
        }
    }
    None
}

/// For a wrapper object, the offset of the content of its first array of events or operations.
/// `None` if the object is itself an event.
fn find_record_array(object: &[u8]) -> Option<usize> {
    let mut at = 1;
    let next_at = |at: usize| {
        let blank = object[at..].iter().take_while(|b| b.is_ascii_whitespace() || **b == b',');
        at + blank.count()
    };

    loop {
        at = next_at(at);
        if object.get(at) != Some(&b'"') {
            return None;
        }
        let name_end = string_length(&object[at..])? + at;
        if [&b"\"process\""[..], b"\"type\"", b"\"f\"", b"\"value\""]
            .contains(&&object[at..name_end])
        {
            return None;
        }

        at = next_at(name_end);
        if object.get(at) != Some(&b':') {
            return None;
        }
        at = next_at(at + 1);

        match object.get(at)? {
            b'[' => {
                let content = next_at(at + 1);
                let has_records = object_length(&object[content..]).is_some_and(|length| {
                    let first = serde_json::from_slice(&object[content..content + length]);
                    first.is_ok_and(|first: Json| looks_like_a_record(&first))
                });
                if has_records {
                    return Some(at + 1);
                }
                at += object_length(&object[at..])?;
            }
            b'{' => at += object_length(&object[at..])?,
            b'"' => at += string_length(&object[at..])?,
            _ => {
                let scalar = object[at..].iter().take_while(|b| !b",}".contains(b));
                at += scalar.count();
            }
        }
    }
}

/// The length of a string with its quotes.
fn string_length(text: &[u8]) -> Option<usize> {
    let mut is_escaped = false;
    for (at, &byte) in text.iter().enumerate().skip(1) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return Some(at + 1),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::fields::ParsedEvent;
    use super::*;

    const ONE: &str = r#"{"process":0,"type":"invoke","f":"write","value":[1,{"a":"}]\""}]}"#;
    const TWO: &str = r#"{"process":0,"type":"ok","f":"write","value":1}"#;

    fn lines(text: &str) -> Vec<u64> {
        let (layout, _) = layout(text.as_bytes());
        let mut records = JsonRecords::new(text.as_bytes(), layout).unwrap();
        let mut lines = Vec::new();
        loop {
            match records.next().unwrap_or_else(|wrong| panic!("{text}: {wrong:?}")) {
                Parsed::Event(line, ParsedEvent::Client(_)) => lines.push(line),
                Parsed::End => return lines,
                other => panic!("{text}: {other:?}"),
            }
        }
    }

    #[test]
    fn objects_are_found_in_every_layout() {
        let pretty = serde_json::from_str::<Json>(TWO).unwrap();
        let pretty = serde_json::to_string_pretty(&pretty).unwrap();
        for (text, expected) in [
            (format!("[{ONE},\n{TWO}]"), vec![1, 2]),
            (format!("[\n  {ONE},\n  {TWO}\n]\n"), vec![2, 3]),
            (format!("[{ONE},{TWO}]"), vec![1, 2]),
            (format!("{ONE}{TWO}"), vec![1, 2]),
            (format!("{ONE}\n{pretty}\n{pretty}\n"), vec![1, 2, 8]),
            (format!("[{ONE}]\n[{TWO}]"), vec![1, 2]),
            (
                format!(r#"{{"name":"x","n":1,"a":[1],"b":{{}},"ops":[{ONE},"#)
                    + "\n"
                    + TWO
                    + "],\"c\":3}",
                vec![1, 2],
            ),
            (format!("{{\"history\":[{ONE},{TWO}]}}"), vec![1, 2]),
            ("[]".to_owned(), vec![]),
        ] {
            assert_eq!(lines(&text), expected, "{text}");
        }
    }

    #[test]
    fn json_lines_are_distinguished_from_other_layouts() {
        for (text, is_lines) in [
            (format!("{ONE}\n{TWO}\n"), true),
            (format!("\n{ONE}"), true),
            (format!("{ONE},\n{TWO}"), false),
            (format!("{ONE}{TWO}"), false),
            (format!("[{ONE}]"), false),
            ("{\"process\":0,\n\"type\":\"ok\"}".to_owned(), false),
            (format!("{{\"value\":\"{}", "x".repeat(99)), true),
        ] {
            assert_eq!(layout(text.as_bytes()).0.is_lines, is_lines, "{text}");
        }
    }

    #[test]
    fn truncated_and_malformed_input_is_reported() {
        let next = |text: &str| {
            let mut records = JsonRecords::new(text.as_bytes(), Layout::default()).unwrap();
            loop {
                match records.next() {
                    Ok(Parsed::Event(..)) => {}
                    other => return other,
                }
            }
        };
        std::assert_matches!(next(&format!("[{ONE},\n{{\"a\"")), Ok(Parsed::Torn(2)));
        std::assert_matches!(next(&format!("[{ONE},")), Ok(Parsed::Torn(1)));
        std::assert_matches!(next(&format!("[{ONE},\n")), Err(ReadError::Malformed(1, _)));
        std::assert_matches!(next(&format!("[{ONE},\n7]")), Err(ReadError::Malformed(2, _)));
        let deep = format!("{{\"a\":{}", "[".repeat(1_000_000));
        std::assert_matches!(next(&deep), Err(ReadError::Malformed(1, _)));
    }
}
