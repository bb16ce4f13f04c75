//! The text in which Jepsen prints operations for people: `history.txt`, and the lines of a
//! `jepsen.log` that tell of operations.
//!
//! A line is process, type, operation and value, with tabs between them, and an error if there was one
//! (`jepsen.util/prn-op` and `op->str`,
//! <https://github.com/jepsen-io/jepsen/blob/main/jepsen/src/jepsen/util.clj>). The first four are
//! EDN; the error is printed for people and may take several lines. In a log something stands before
//! them, and other lines lie between.

use std::io::{self, BufRead};

use checker::value::Value;

use super::edn::one_form;
use super::edn_event::EventForm;
use super::fields::Whose;
use super::form::Form;
use super::format::{Format, Source};
use super::steps::{Step, Steps, Wrong};
use super::{json_log, observed};
use crate::lines::LINE_BYTES_MAX;

/// Operations that are printed a line each.
struct Text {
    /// Whether other lines lie between.
    is_log: bool,
    is_json: bool,
}

/// A log whose lines are wrapped in JSON.
pub(super) fn recognise_json(start: &[u8]) -> Option<Box<dyn Format>> {
    json_log::is_log(start).then(|| Box::new(Text { is_log: true, is_json: true }) as _)
}

/// Jepsen's text, by the first line of a file, or a log that has such lines or Jepsen's name.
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
    fn steps(&self, source: Source) -> io::Result<Box<dyn Steps>> {
        Ok(Box::new(Printed { is_json: self.is_json, ..Printed::new(source, self.is_log) }))
    }

    fn are_pairs_keys(&self) -> bool {
        true
    }
}

/// Reads operations that are printed a line each.
struct Printed<R> {
    source: R,
    line: u64,
    /// Whether other lines lie between.
    is_log: bool,
    is_json: bool,
    /// Whether the last event had an error, which goes on over lines that are no events.
    had_error: bool,
    /// Whether there was an event.
    has_any: bool,
}

#[derive(Debug)]
struct Line {
    number: u64,
    text: Vec<u8>,
    is_whole: bool,
}

impl<R: BufRead> Printed<R> {
    /// Of a file.
    pub fn new(source: R, is_log: bool) -> Printed<R> {
        Printed { source, line: 0, is_log, is_json: false, had_error: false, has_any: false }
    }

    fn next_line(&mut self) -> Result<Option<Line>, Wrong> {
        let mut text = Vec::new();
        let limit = LINE_BYTES_MAX as u64 + 1;
        let read = std::io::Read::take(&mut self.source, limit).read_until(b'\n', &mut text);
        if read.map_err(Wrong::Io)? == 0 {
            return Ok(None);
        }
        self.line += 1;
        let is_whole = text.ends_with(b"\n");
        if !is_whole && text.len() > LINE_BYTES_MAX {
            let problem = format!("a line of more than {LINE_BYTES_MAX} bytes");
            return Err(Wrong::At(self.line, problem));
        }
        while text.last().is_some_and(|byte| b"\r\n".contains(byte)) {
            text.pop();
        }
        Ok(Some(Line { number: self.line, text, is_whole }))
    }
}

impl<R: BufRead + Send> Steps for Printed<R> {
    fn next(&mut self) -> Result<Step, Wrong> {
        loop {
            let Some(mut line) = self.next_line()? else {
                if self.is_log && !self.has_any {
                    let problem = "the log contains no operations";
                    return Err(Wrong::At(self.line.max(1), problem.to_owned()));
                }
                return Ok(Step::End);
            };
            if self.is_json && line.text.starts_with(b"{") {
                line.text = match json_log::message(&line.text) {
                    Some(message) => message,
                    None if !line.is_whole => return Ok(Step::Torn(line.number)),
                    None => {
                        let problem = "not a JSON log entry with a `message`";
                        return Err(Wrong::At(line.number, problem.to_owned()));
                    }
                };
            }
            // An operation is a message of its own.
            let Some(start) = start_of(&line.text, self.is_log && !self.is_json) else {
                let is_blank = line.text.iter().all(u8::is_ascii_whitespace);
                if self.is_log || self.had_error || is_blank || line.text.starts_with(b"#") {
                    continue;
                }
                if !line.is_whole {
                    return Ok(Step::Torn(line.number));
                }
                let problem = "not an operation; one is a process, a type such as :invoke, an \
                               operation and its value, with tabs between them";
                return Err(Wrong::At(line.number, problem.to_owned()));
            };
            let number = line.number;
            loop {
                match event(&line.text[start..]) {
                    Ok((event, had_error)) => {
                        self.had_error = had_error;
                        self.has_any = true;
                        return Ok(Step::Event(number, event));
                    }
                    Err(Some(problem)) => return Err(Wrong::At(number, problem)),
                    Err(None) if self.is_json => {
                        return Err(Wrong::At(number, "the value is not closed".to_owned()));
                    }
                    // A value that goes on in the next line, unless that is an event.
                    Err(None) => match self.next_line()? {
                        None if line.is_whole => {
                            let problem = "the value is not closed when the file ends";
                            return Err(Wrong::At(number, problem.to_owned()));
                        }
                        None => return Ok(Step::Torn(number)),
                        Some(more) if start_of(&more.text, self.is_log).is_some() => {
                            let problem = "the value is not closed where the next operation begins";
                            return Err(Wrong::At(number, problem.to_owned()));
                        }
                        Some(more) => {
                            line.text.push(b'\n');
                            line.text.extend_from_slice(&more.text);
                            line.is_whole = more.is_whole;
                            if line.text.len() > LINE_BYTES_MAX {
                                let problem =
                                    format!("a value of more than {LINE_BYTES_MAX} bytes");
                                return Err(Wrong::At(number, problem));
                            }
                        }
                    },
                }
            }
        }
    }
}

/// Types of events as they are printed.
const TYPES: [&[u8]; 4] = [b":invoke", b":ok", b":fail", b":info"];

/// Whether a line is one that Jepsen logs. Its logs begin with much else than operations.
fn is_logged(line: &[u8]) -> bool {
    let has = |word: &[u8]| memchr::memmem::find(line, word).is_some();
    has(b"jepsen") && [&b"INFO"[..], b"WARN", b"DEBUG"].iter().any(|level| has(level))
}

/// Where the operation begins that a line tells of; `None` if it tells of none.
pub(super) fn start_of(line: &[u8], is_log: bool) -> Option<usize> {
    // The type is the first word of its kind that blanks surround, and the process stands before.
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

/// The event that a text begins with, and whether it has an error. `None` if its value goes on.
fn event(text: &[u8]) -> Result<(Whose<'static>, bool), Option<String>> {
    let (process, rest) = one_form(text)?;
    let (kind, rest) = one_form(rest)?;
    let (f, rest) = one_form(rest)?;
    let is_info = !matches!(kind.as_name(), Some("invoke" | "ok"));
    let (value, rest) = match one_form(rest) {
        // Some versions print an error in the place of the value, or nothing.
        Err(_) if is_info || rest.trim_ascii().is_empty() => (Form::Atom(Value::Null), rest),
        value => value?,
    };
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
    Ok((event.checked().map_err(Some)?, !error.is_empty() || is_info))
}

#[cfg(test)]
mod tests {
    use checker::history::EventKind;

    use super::*;

    fn read(text: &str, is_log: bool) -> Result<Vec<(u64, Whose<'static>)>, Wrong> {
        let mut printed = Printed::new(text.as_bytes(), is_log);
        let mut events = Vec::new();
        loop {
            match printed.next()? {
                Step::Event(line, event) => events.push((line, event)),
                Step::Torn(_) | Step::End => return Ok(events),
            }
        }
    }

    #[test]
    fn a_history_txt_is_read_with_errors_of_several_lines() {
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
        let Whose::Client(failed) = &events[1].1 else { panic!("{events:?}") };
        assert_eq!(
            (failed.kind, failed.failure),
            (EventKind::Fail, Some(observed::Observed::KeyDoesNotExist))
        );
        assert!(matches!(events[2].1, Whose::Named { kind: None }));
        let Whose::Client(written) = &events[3].1 else { panic!("{events:?}") };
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
        let Whose::Client(last) = &events[3].1 else { panic!("{events:?}") };
        assert_eq!(last.value.to_string(), "[1,2]");
    }

    #[test]
    fn a_line_that_is_no_operation_is_refused_with_its_number() {
        let problem = read("0\t:invoke\t:read\tnil\n0\t:ok\t:read\t3\n0 invoke read\n", false);
        assert!(matches!(problem, Err(Wrong::At(3, _))), "{problem:?}");
    }
}
