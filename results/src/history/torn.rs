//! Tells a torn last record from an unclosed one that has swallowed the rest of the file.

use std::io::{self, Read};

use super::limits::NESTING_MAX;
use super::roles::looks_like_a_record;
use crate::lines::LINE_BYTES_MAX;

/// The error for an unfinished record that is no tear.
pub(super) const NOT_TORN: &str = "the record that starts here is not closed, and others follow it";

/// An attempt to parse a record at the start of a text.
pub(super) struct Attempt {
    pub is_record: bool,
    /// The number of bytes that it examined.
    pub bytes: usize,
}

/// Whether a complete record begins within an unfinished one, other than as the value of a field.
/// Every brace is tried, because a stray quote turns the records after it into strings.
pub(super) fn hides_a_record(tail: &[u8], attempt: impl Fn(&[u8]) -> Attempt) -> bool {
    // Attempts overlap only where values nest, so a real tear stays within this limit.
    let mut bytes_left = tail.len().saturating_mul(NESTING_MAX);

    let mut braces = memchr::memchr_iter(b'{', tail).skip(1);
    braces.any(|at| {
        let Attempt { is_record, bytes } = attempt(&tail[at..]);
        bytes_left = bytes_left.saturating_sub(bytes);
        bytes_left == 0 || is_record && !ends_with_a_field_name(&tail[..at])
    })
}

pub(super) fn hides_a_json_record(tail: &[u8]) -> bool {
    hides_a_record(tail, |text| {
        let mut rest = text;
        let first = serde_json::Deserializer::from_reader(&mut rest).into_iter().next();
        let is_record = matches!(first, Some(Ok(record)) if looks_like_a_record(&record));
        Attempt { is_record, bytes: text.len() - rest.len() }
    })
}

/// Whether a text ends like `"name": ` in JSON or `:name ` in EDN, and not at the start of a line.
fn ends_with_a_field_name(text: &[u8]) -> bool {
    let is_boundary = |byte: &u8| byte.is_ascii_whitespace() || b"{}[](),\"".contains(byte);
    let word = text.trim_ascii_end().rsplit(is_boundary).next().unwrap_or_default();
    word.starts_with(b":") && !text.ends_with(b"\n")
}

/// Keeps the text of the current record, for a parser that does not.
pub(super) struct Recording<R> {
    source: R,
    bytes: Vec<u8>,
    /// The offset of the current record in `bytes`.
    start: usize,
}

impl<R> Recording<R> {
    pub fn new(source: R) -> Recording<R> {
        Recording { source, bytes: Vec::new(), start: 0 }
    }

    /// Starts the next record, of which the parser has `buffered` bytes already.
    pub(crate) fn begin_record(&mut self, buffered: usize) {
        self.start = self.bytes.len().saturating_sub(buffered);
    }

    pub fn record(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

impl<R: Read> Read for Recording<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // The parser's limit on a record excludes comments and white space.
        if self.record().len() > 2 * LINE_BYTES_MAX {
            self.start += LINE_BYTES_MAX;
        }
        self.bytes.drain(..std::mem::take(&mut self.start));

        let count = self.source.read(buffer)?;
        self.bytes.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}
