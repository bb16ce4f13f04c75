//! Jepsen's human-readable format: `history.txt`, and the operation lines of a `jepsen.log`.
//!
//! A line has a process, type, operation and value, separated by tabs, and optionally an error
//! (`jepsen.util/prn-op` and `op->str`,
//! <https://github.com/jepsen-io/jepsen/blob/main/jepsen/src/jepsen/util.clj>). The first four
//! fields are EDN. The error is free text and may span lines. In a log, each operation has a
//! prefix, and unrelated lines are interleaved.

use std::io::{self, BufRead};

use checker::value::Value;

use super::edn::{EdnError, one_form};
use super::edn_event::EventForm;
use super::event_reader::{EventReader, Parsed, ReadError};
use super::fields::ParsedEvent;
use super::form::Form;
use super::format::{Format, Source};
use super::{json_log, observed, timestamp};
use crate::lines::LINE_BYTES_MAX;

struct Text {
    /// Whether the file is a log, in which unrelated lines are interleaved with the operations.
    is_log: bool,
    is_json: bool,
}

/// Recognises a Jepsen log whose lines are wrapped in JSON.
pub(super) fn recognise_json(start: &[u8]) -> Option<Box<dyn Format>> {
    json_log::is_log(start).then(|| Box::new(Text { is_log: true, is_json: true }) as _)
}

/// Recognises a `history.txt` by its first line, and a log by any operation or Jepsen log line.
pub(super) fn recognise(start: &[u8]) -> Option<Box<dyn Format>> {
    let mut lines = start.split(|byte| *byte == b'\n');
    let first = lines.clone().find(|line| !line.trim_ascii().is_empty())?;
    let is_log = start_of(first, false).is_none();
    if is_log && !lines.any(|line| start_of(line, true).is_some() || is_logged(line)) {
        return None;
    }
    Some(Box::new(Text { is_log, is_json: false }))
}

impl Format for Text {
    fn events(&self, source: Source) -> io::Result<Box<dyn EventReader>> {
        Ok(Box::new(Printed { is_json: self.is_json, ..Printed::new(source, self.is_log) }))
    }

    fn are_pairs_keys(&self) -> bool {
        true
    }
}

struct Printed<R> {
    source: R,
    line: u64,
    /// Whether the file is a log, in which unrelated lines are interleaved with the operations.
    is_log: bool,
    is_json: bool,
    /// The last event had an error, which the following lines may continue.
    had_error: bool,
    /// An event has been read.
    has_any: bool,
}

#[derive(Debug)]
struct Line {
    number: u64,
    text: Vec<u8>,
    is_complete: bool,
}

impl<R: BufRead> Printed<R> {
    pub fn new(source: R, is_log: bool) -> Printed<R> {
        Printed { source, line: 0, is_log, is_json: false, had_error: false, has_any: false }
    }

    fn next_line(&mut self) -> Result<Option<Line>, ReadError> {
        let mut text = Vec::new();
        let limit = LINE_BYTES_MAX as u64 + 1;
        let read = std::io::Read::take(&mut self.source, limit).read_until(b'\n', &mut text);
        if read.map_err(ReadError::Io)? == 0 {
            return Ok(None);
        }
        self.line += 1;
        let is_complete = text.ends_with(b"\n");
        if !is_complete && text.len() > LINE_BYTES_MAX {
            let problem = format!("a line of more than {LINE_BYTES_MAX} bytes");
            return Err(ReadError::Malformed(self.line, problem));
        }
        while text.last().is_some_and(|byte| b"\r\n".contains(byte)) {
            text.pop();
        }
        Ok(Some(Line { number: self.line, text, is_complete }))
    }
}

impl<R: BufRead + Send> EventReader for Printed<R> {
    fn next(&mut self) -> Result<Parsed, ReadError> {
        loop {
            let Some(mut line) = self.next_line()? else {
                if self.is_log && !self.has_any {
                    let problem = "the log contains no operations";
                    return Err(ReadError::Malformed(self.line.max(1), problem.to_owned()));
                }
                return Ok(Parsed::End);
            };

            let mut time_ns = None;
            let names_a_logger = || memchr::memmem::find(&line.text, br#""logger_name""#).is_some();
            if self.is_json && (line.text.starts_with(b"{") || names_a_logger()) {
                (line.text, time_ns) = match json_log::message(&line.text) {
                    Some(message) => message,
                    None if !line.is_complete => return Ok(Parsed::Torn(line.number)),
                    None => {
                        let problem = "not a JSON log entry with a `message`";
                        return Err(ReadError::Malformed(line.number, problem.to_owned()));
                    }
                };
            }

            // In a JSON log, the message is the operation, without a prefix.
            let Some(start) = start_of(&line.text, self.is_log && !self.is_json) else {
                let is_blank = line.text.iter().all(u8::is_ascii_whitespace);
                let is_other_text = (self.is_log || self.had_error) && !has_columns(&line.text);
                if is_other_text || is_blank || line.text.starts_with(b"#") {
                    continue;
                }
                if !line.is_complete {
                    return Ok(Parsed::Torn(line.number));
                }
                let problem = "not an operation: expected a process, a type such as :invoke, a \
                               function and a value, separated by tabs";
                return Err(ReadError::Malformed(line.number, problem.to_owned()));
            };

            let number = line.number;
            loop {
                match event(&line.text[start..]) {
                    Ok((mut event, had_error)) => {
                        if let ParsedEvent::Client(fields) = &mut event {
                            fields.time_ns =
                                time_ns.or_else(|| timestamp::in_log(&line.text[..start]));
                        }
                        self.had_error = had_error;
                        self.has_any = true;
                        return Ok(Parsed::Event(number, event));
                    }
                    Err(EdnError::Malformed(_, problem)) => {
                        return Err(ReadError::Malformed(number, problem));
                    }
                    Err(EdnError::Io(error)) => return Err(ReadError::Io(error)),
                    Err(EdnError::Truncated { .. }) if self.is_json => {
                        return Err(ReadError::Malformed(
                            number,
                            "the value is not closed".to_owned(),
                        ));
                    }
                    // The value continues on the next line, unless that line is an event.
                    Err(EdnError::Truncated { .. }) => match self.next_line()? {
                        None if line.is_complete => {
                            let problem = "the value is not closed when the file ends";
                            return Err(ReadError::Malformed(number, problem.to_owned()));
                        }
                        None => return Ok(Parsed::Torn(number)),
                        Some(more) if start_of(&more.text, self.is_log).is_some() => {
                            let problem = "the value is not closed where the next operation begins";
                            return Err(ReadError::Malformed(number, problem.to_owned()));
                        }
                        Some(more) => {
                            line.text.push(b'\n');
                            line.text.extend_from_slice(&more.text);
                            line.is_complete = more.is_complete;
                            if line.text.len() > LINE_BYTES_MAX {
                                let problem =
                                    format!("a value of more than {LINE_BYTES_MAX} bytes");
                                return Err(ReadError::Malformed(number, problem));
                            }
                        }
                    },
                }
            }
        }
    }
}

const TYPES: [&[u8]; 4] = [b":invoke", b":ok", b":fail", b":info"];

/// Whether a line is a Jepsen log line. Such lines identify a log even if its first operation comes
/// after the prefix that format detection reads.
fn is_logged(line: &[u8]) -> bool {
    let has = |word: &[u8]| memchr::memmem::find(line, word).is_some();
    has(b"jepsen") && [&b"INFO"[..], b"WARN", b"DEBUG"].iter().any(|level| has(level))
}

/// Whether a line has the columns of an operation, although it may be damaged. An `info` says
/// nothing that a checker needs.
fn has_columns(line: &[u8]) -> bool {
    let columns = Vec::from_iter(line.split(|byte| *byte == b'\t'));
    let is_keyword =
        |column: &&[u8]| matches!(column, [b':', first, ..] if first.is_ascii_lowercase());
    let is_indented = columns[0].is_empty() && !columns.iter().any(|it| TYPES.contains(it));
    !is_indented && columns[1..].iter().any(is_keyword) && !columns.contains(&&b":info"[..])
}

/// The offset of the operation in a line, if it has one.
pub(super) fn start_of(line: &[u8], is_log: bool) -> Option<usize> {
    // Finds the first event type between blanks. The process is the preceding word.
    let mut from = 0;
    loop {
        let at = from + memchr::memchr(b':', &line[from..])?;
        from = at + 1;
        let kind = TYPES.iter().find(|kind| line[at..].starts_with(kind));
        let Some(kind) = kind else { continue };
        let is_apart = |byte: Option<&u8>| byte.is_some_and(|byte| b"\t ".contains(byte));
        if !is_apart(line.get(at + kind.len())) || !is_apart(line[..at].last()) {
            continue;
        }
        let before = line[..at].trim_ascii_end();
        let start = before.iter().rposition(|byte| b"\t ".contains(byte)).map_or(0, |at| at + 1);
        let process = &before[start..];
        let is_process = !process.is_empty()
            && (process.iter().all(u8::is_ascii_digit)
                || process == b"nil"
                || process.strip_prefix(b":").is_some_and(|name| !name.is_empty()));
        if is_process && (is_log || start == 0) {
            return Some(start);
        }
        if !is_log {
            return None;
        }
    }
}

/// Whether a line is an operation whose end nothing marks: `12` may be the start of `123`.
pub(super) fn may_be_cut(line: &[u8]) -> bool {
    line.last().is_some_and(|it| !b"\n\r]})\"".contains(it)) && start_of(line, true).is_some()
}

/// Parses an event, and returns whether an error follows it.
fn event(text: &[u8]) -> Result<(ParsedEvent<'static>, bool), EdnError> {
    let (process, rest) = one_form(text)?;
    let (kind, rest) = one_form(rest)?;
    let (f, rest) = one_form(rest)?;
    let is_info = !matches!(kind.as_name(), Some("invoke" | "ok"));
    let (value, rest) = match one_form(rest) {
        // Some versions omit the value, or print an error in its place.
        Err(_) if is_info || rest.trim_ascii().is_empty() => (Form::Atom(Value::Null), rest),
        value => value?,
    };
    if rest.split(|byte| *byte == b'\t').rev().skip(2).any(|column| TYPES.contains(&column)) {
        return Err(EdnError::Malformed(1, "two operations on one line".to_owned()));
    }

    // After a stray bracket, the rest of a value would pass for an error.
    let rest_of_column = rest.split(|byte| *byte == b'\t').next().unwrap_or_default();
    if !is_info && text.contains(&b'\t') && rest_of_column.iter().any(|it| b"[]{}\"".contains(it)) {
        return Err(EdnError::Malformed(
            1,
            "unbalanced brackets or quotes in the value".to_owned(),
        ));
    }

    let error = String::from_utf8_lossy(rest);
    let error = error.trim();
    let mut event = EventForm {
        process: Some(process),
        kind: Some(kind),
        f: Some(f),
        value: Some(value),
        ..EventForm::default()
    };
    if let Some(failure) = observed::in_text(error) {
        event.error = Some(Form::Atom(Value::text(failure.name())));
    }
    let event = event.validate().map_err(|problem| EdnError::Malformed(1, problem))?;
    Ok((event, !error.is_empty() || is_info))
}

#[cfg(test)]
mod tests {
    use checker::history::EventKind;

    use super::*;

    fn read(text: &str, is_log: bool) -> Result<Vec<(u64, ParsedEvent<'static>)>, ReadError> {
        let mut printed = Printed::new(text.as_bytes(), is_log);
        let mut events = Vec::new();
        loop {
            match printed.next()? {
                Parsed::Event(line, event) => events.push((line, event)),
                Parsed::Torn(_) | Parsed::End => return Ok(events),
            }
        }
    }

    #[test]
    fn errors_in_history_txt_may_span_lines() {
        let text = "0\t:invoke\t:cas\t[0 [4 1]]\n\
                    0\t:fail\t:cas\t[0 [4 1]]\t[:key-does-not-exist key does not exist]\n\
                    :nemesis\t:info\t:start\t{:a #{1 2}}\n\
                    1\t:invoke\t:write\t\"a\\tb\"\n\
                    1\t:info\t:write\t\"a\\tb\"\tjava.net.SocketException: reset\n\
                    \tat a.b.C(C.java:1)\n\
                    2\t:invoke\t:read\tnil\n";
        let events = read(text, false).unwrap();
        let lines: Vec<u64> = events.iter().map(|(line, _)| *line).collect();
        assert_eq!(lines, [1, 2, 3, 4, 5, 7]);
        let ParsedEvent::Client(failed) = &events[1].1 else { panic!("{events:?}") };
        assert_eq!(
            (failed.kind, failed.failure),
            (EventKind::Fail, Some(observed::Observed::KeyDoesNotExist))
        );
        std::assert_matches!(events[2].1, ParsedEvent::Named { kind: None });
        let ParsedEvent::Client(written) = &events[3].1 else { panic!("{events:?}") };
        assert_eq!(written.value, Value::text("a\tb"));
    }

    #[test]
    fn the_operations_in_a_log_are_found() {
        let text = "2026-01-02 10:31:29,707{GMT}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:invoke\t:write\t1\n\
                    INFO  jepsen.util - 4\t:invoke\t:read\tnil\n\
                    2026-01-02 10:31:30,000{GMT}\tINFO\t[main] jepsen.core: Relative time :ok now\n\
                    INFO  jepsen.util - 4\t:fail\t:read\t:timed-out\n\
                    INFO  jepsen.util - 1\t:ok\t:write\t[1\n  2]\n";
        let events = read(text, true).unwrap();
        let lines: Vec<u64> = events.iter().map(|(line, _)| *line).collect();
        assert_eq!(lines, [1, 2, 4, 5]);
        let ParsedEvent::Client(last) = &events[3].1 else { panic!("{events:?}") };
        assert_eq!(last.value.to_string(), "[1,2]");
    }

    #[test]
    fn a_malformed_line_is_reported_with_its_number() {
        let problem = read("0\t:invoke\t:read\tnil\n0\t:ok\t:read\t3\n0 invoke read\n", false);
        std::assert_matches!(problem, Err(ReadError::Malformed(3, _)), "{problem:?}");
    }
}
