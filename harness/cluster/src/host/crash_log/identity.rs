//! Derives the text that identifies a crash, for its signature.
//!
//! A runtime prints the same message for every nil dereference or missing key, so the text of such an
//! error includes its function or its source line, and no pattern can omit them. Any other crash has
//! its [`Place`] beside the text. A full log, its excerpt, and the lines after an alarm all give the
//! same result.

use std::borrow::Cow;
use std::ops::Range;

use super::java::Trace;
use super::kind::is_undefined;
use super::place::{self, Place};
use super::{
    CONTRACT, FATAL, GAP, SIGNALS, TRACE_LINES, ends_traceback, is_exception, is_frame,
    locate_crash, node_js_error, panic_at, python, with_root_cause,
};
use crate::host::ansi::without_colours;

/// Marks a message that may be unrelated to the exit.
pub const LAST_LINE: &str = " [last line]";

/// A signature has no room for a longer line.
const ASSERTION_BYTES_MAX: usize = 240;
/// How many of a log's last messages are searched for a diagnostic.
const FINAL_MESSAGES: usize = 3;

/// Panics that Go's runtime and standard library raise.
const GO_STOCK: &[&str] = &[
    "runtime error: ",
    "assignment to entry in nil map",
    "closed channel",
    "close of nil channel",
    "interface conversion: ",
    "concurrent map ",
    ": sync: ",
];
const GO_RUNTIME: &[&str] = &["runtime.", "sync.", "internal/"];
/// Rust panics whose message has no program-specific text, apart from numbers.
const RUST_STOCK: &[&str] = &[
    "on a `None` value",
    "right` failed left:",
    "index out of bounds",
    "out of range for slice",
    "attempt to ",
    "explicit panic",
    "entered unreachable code",
    "not implemented",
];
/// Node.js puts a code after the names of its own errors.
const NODE_JS_CODE: &str = "Error [ERR_";
const JAVA_RUNTIME: &[&str] = &["java.", "jdk.", "sun.", "scala.", "kotlin."];
/// Lower-case words that mark a line as a diagnostic.
const DIAGNOSTIC: &[&str] = &[
    "abort",
    "assert",
    "bug",
    "cannot",
    "corrupt",
    "err",
    "exception",
    "fail",
    "fatal",
    "invalid",
    "mismatch",
    "out of memory",
    "panic",
    "smashing",
    "unable",
    "violat",
    "(): ",
];

fn has_any(text: &str, markers: &[&str]) -> bool {
    markers.iter().any(|marker| text.contains(marker))
}

fn starts_with_any(text: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix))
}

/// The lines without colours, and with Python's tracebacks in their plain form.
pub(super) fn plain(log: &[String]) -> Vec<String> {
    let lines = log.iter().map(|line| without_colours(line).into_owned()).collect();
    python::untangled(&python::ungrouped(lines))
}

/// Replaces the long signature of a C++ template in a failed assertion or contract with its name.
pub(super) fn abridged(line: &str) -> Cow<'_, str> {
    let parts = || match line.split_once(CONTRACT) {
        Some((_, rest)) => {
            let (function, condition) = rest.rsplit_once(" at ")?;
            Some((CONTRACT, function, format!(" at {condition}")))
        }
        None => {
            let (head, condition) = line.split_once(": Assertion ")?;
            let (location, function) = head.rsplit_once(": ")?;
            Some((&head[..location.len() + 2], function, format!(": Assertion {condition}")))
        }
    };
    let Some((start, function, end)) = parts().filter(|_| line.len() > ASSERTION_BYTES_MAX) else {
        return line.into();
    };
    let name = function.split('(').next().and_then(|it| it.rsplit([':', ' ']).next());
    format!("{start}{}{end}", name.unwrap_or_default()).into()
}

/// Identifies the crash at the end of a log. `None` if the log has no crash message.
pub fn identify(log: &[String]) -> Option<String> {
    let lines = plain(log);
    let located = locate_crash(&lines)?;
    Some(match Trace::at(&lines, located[0]) {
        Some(trace) => trace.identity(&lines),
        None => identity(&lines, &located),
    })
}

/// Where the crash at the end of a log happened.
pub fn last_place(log: &[String]) -> Option<Place> {
    let lines = plain(log);
    Some(place::find(&lines, locate_crash(&lines)?[0])?.1)
}

/// The same for the report that begins at the first line.
pub fn first_place(report: &[String]) -> Option<Place> {
    let lines = plain(report);
    Some(place::find(&lines, locate_first(&lines)?[0])?.1)
}

/// The last line before an abort, or the error of Node.js, as a reader of the log would quote it.
pub fn last_words(log: &[String], has_aborted: bool) -> Option<String> {
    let lines = plain(log);
    match node_js_error(&lines) {
        Some(at) if is_exception(&lines[at]) => None,
        Some(_) => identify_plain(log, true).filter(|it| !it.starts_with('}')),
        None => identify_plain(log, false).filter(|_| has_aborted),
    }
}

/// Whether a log ends with a panic, an assertion or a report that names this function. Any other
/// message may be the fixed text of a signal handler.
pub fn is_distinctive(log: &[String], function: &str) -> bool {
    let lines = plain(log);
    let first = locate_crash(&lines).map(|located| located[0]);
    first.is_some_and(|at| {
        panic_at(&lines, at).is_some() || frame(&lines, at).is_some_and(|it| it.1 == function)
    })
}

/// Identifies an exit without a crash message by a diagnostic among the log's last messages. The
/// fallback is the very last message, but only if the process `has_exited`: after a fatal signal,
/// that line is arbitrary.
pub fn identify_plain(log: &[String], has_exited: bool) -> Option<String> {
    let lines = plain(log);
    let mut messages = lines.iter().rev().filter(|line| !is_frame(line));
    let mut last = messages.clone().take(if has_exited { FINAL_MESSAGES } else { 1 });
    let is_diagnostic = |line: &&String| {
        let line = line.to_lowercase();
        let starts_word = |at: usize| !line[..at].ends_with(char::is_alphabetic);
        DIAGNOSTIC.iter().any(|word| {
            line.match_indices(word).any(|(at, _)| starts_word(at) || word.starts_with('('))
        })
    };
    let marked = || messages.next().filter(|_| has_exited).map(|line| format!("{line}{LAST_LINE}"));
    last.find(is_diagnostic).cloned().or_else(marked)
}

/// The message before the one that identifies an exit, unless that has a stack trace or a panic's prefix.
pub fn previous_message(log: &[String], message: &str) -> Option<String> {
    let lines = plain(log);
    let message = message.trim_end_matches(LAST_LINE).trim();
    let at = lines.iter().rposition(|line| line.trim() == message)?;
    let previous = lines[..at].iter().rfind(|line| !line.trim().is_empty())?;
    (!is_frame(previous) && panic_at(&lines, at).is_none()).then(|| previous.clone())
}

/// Identifies the crash whose report begins at the first line. `None` if no report begins there.
pub fn identify_first(log: &[String]) -> Option<String> {
    let lines = plain(log);
    lines.first()?;
    match Trace::at(&lines, 0) {
        Some(trace) => Some(trace.identity(&lines)),
        None => Some(identity(&lines, &locate_first(&lines)?)),
    }
}

/// The lines that state the error of a report.
fn locate_first(lines: &[String]) -> Option<Vec<usize>> {
    let first = lines.first()?;
    let is_crash = || {
        let markers = [SIGNALS, FATAL, &["panic: ", "panic serving ", NODE_JS_CODE]];
        is_exception(first) || markers.iter().any(|it| has_any(first, it)) || is_undefined(first)
    };
    // Later lines belong to other events.
    let end = 1 + lines[1..].iter().take_while(|line| is_trace(line)).count();
    match panic_at(lines, 0) {
        Some(panic) => Some(panic),
        None if is_crash() => Some(with_root_cause(&lines[..end], 0)),
        None => (first.contains("Traceback (") && end < lines.len()).then(|| vec![end]),
    }
}

/// Whether `line` continues the stack trace of the partial crash `report`.
pub fn continues(report: &[String], line: &str) -> bool {
    let Some((first, rest)) = report.split_first() else { return false };
    let is_python = first.contains("Traceback (");
    rest.iter().all(|line| is_trace(line))
        && (is_trace(line) || is_python && ends_traceback(report))
        && (is_python || identify_first(&report[..1]).is_some())
}

fn is_trace(line: &str) -> bool {
    is_frame(line) || line.starts_with("Caused by:")
}

/// The lines besides the message that an excerpt must keep for [`identify`].
pub(super) fn context(lines: &[String], located: &[usize]) -> Vec<usize> {
    let Some(&at) = located.first() else { return Vec::new() };
    let shown = place::find(lines, at).map_or(at, |(shown, _)| shown);
    let to_place = at.min(shown)..=at.max(shown);
    if !ends_traceback(&lines[..at]) {
        // The caret of Node.js precedes its error.
        let caret = node_js_error(lines).into_iter().flat_map(|it| it.saturating_sub(2)..it);
        let of_java = Trace::at(lines, at).map_or_default(|it| it.context(lines));
        return frame(lines, at)
            .into_iter()
            .flat_map(|(frame, _)| at..=frame)
            .chain(of_java)
            .chain(to_place)
            .chain(caret)
            .collect();
    }
    let with_frame = |at: usize| python_frame(lines, at).unwrap_or(at)..at + 1;
    let chained = python_cause(lines, at).into_iter().flat_map(|it| with_frame(it.start).chain(it));
    // The first frame and the record before it show who caught the exception.
    let start = python::frames(lines, at).first().map(|it| it.at.saturating_sub(2)..=it.at);
    with_frame(at).chain(chained).chain(to_place).chain(start.into_iter().flatten()).collect()
}

fn identity(lines: &[String], located: &[usize]) -> String {
    let at = located[0];
    if ends_traceback(&lines[..at]) {
        let root = python_cause(lines, at).map(|root| python_exception(lines, root.start));
        return [python_exception(lines, at)]
            .into_iter()
            .chain(root)
            .collect::<Vec<_>>()
            .join("; ");
    }
    let first = &*abridged(lines[at].trim());
    let thread = first.strip_prefix("Exception in thread \"").and_then(|it| it.split_once("\" "));
    let mut text = thread.map_or(first, |(_, exception)| exception).to_owned();
    if let Some((_, function)) = frame(lines, at) {
        text = format!("{} in {function}", text.split(" [recovered").next().unwrap_or(&text));
    }
    let is_rust = first.contains(" panicked at ");
    for (nth, &next) in (1..).zip(&located[1..]) {
        text += if is_rust && next == at + nth { " " } else { "; " };
        text += lines[next].trim();
    }
    let number_after = |marker: &str| {
        let digits = first.split_once(marker)?.1.split(|it: char| !it.is_ascii_digit()).next();
        digits.filter(|digits| !digits.is_empty())
    };
    if let Some(line) = number_after(".rs:").filter(|_| is_rust && has_any(&text, RUST_STOCK)) {
        text += &format!(" [line {line}]");
    } else if let Some(signal) = number_after("crashed by signal: ") {
        text += &format!(" [signal {signal}]");
    }
    text
}

/// The line index and function name of the first frame outside the runtime. `None` if the message
/// at line `at` identifies the crash without a frame.
fn frame(lines: &[String], at: usize) -> Option<(usize, &str)> {
    let after = (at + 1..lines.len().min(at + TRACE_LINES)).map(|at| (at, lines[at].as_str()));
    if has_any(&lines[at], GO_STOCK) {
        let header = |line: &str| line.starts_with("goroutine ");
        let stack = after.skip_while(|(_, line)| !header(line)).skip(1);
        let stack = Vec::from_iter(stack.take_while(|(_, line)| !line.is_empty() && *line != GAP));
        // Frames above the last `panic` are deferred functions.
        let raised = stack.iter().rposition(|(_, line)| line.starts_with("panic("));
        return stack[raised.map_or(0, |raised| raised + 1)..].iter().find_map(|(at, line)| {
            let is_call = !line.starts_with('\t') && !starts_with_any(line, GO_RUNTIME);
            Some((*at, line.rsplit_once('(').filter(|_| is_call)?.0.rsplit('/').next()?))
        });
    }
    if has_any(&lines[at], SIGNALS) {
        // Parse a frame in the format of backtrace_symbols(3) or of a sanitizer.
        return after.take_while(|(_, line)| *line != GAP).find_map(|(at, line)| {
            let symbol = line.split_once("+0x").and_then(|(head, _)| head.rsplit_once('('));
            let is_numbered = line.trim_start().starts_with("#0 ");
            let named = line.split_once(" in ").filter(|_| is_numbered);
            let name = symbol.or(named)?.1.split([' ', '(']).next()?;
            (!name.is_empty()).then_some((at, name))
        });
    }
    let is_of_node_js = node_js_error(lines) == Some(at) || lines[at].contains(NODE_JS_CODE);
    if is_of_node_js && !is_exception(&lines[at]) {
        return None;
    }
    let calls = after.map_while(|(at, line)| Some((at, line.trim_start().strip_prefix("at ")?)));
    let mut names = calls.filter_map(|(at, call)| Some((at, call.split_once('(')?.0.trim_end())));
    let (at, name) = names.find(|(_, name)| !starts_with_any(name, JAVA_RUNTIME))?;
    Some((at, name.rsplit('/').next()?))
}

/// The innermost frame of the traceback that precedes line `at`.
fn python_frame(lines: &[String], at: usize) -> Option<usize> {
    lines[..at]
        .iter()
        .rposition(|line| line.starts_with("  File \""))
        .filter(|it| at - it < TRACE_LINES)
}

fn python_exception(lines: &[String], at: usize) -> String {
    let message = lines[at].trim();
    let Some(frame) = python_frame(lines, at) else { return message.to_owned() };
    let function = lines[frame].rsplit_once(", in ").map_or("", |(_, function)| function);
    // A bare `assert` has no message, so its source line identifies it.
    match message.contains(": ") || frame + 1 == at {
        true => format!("{message} in {function}"),
        false => format!("{message} in {function}: {}", lines[frame + 1].trim()),
    }
}

/// For a chained exception at line `at`: the lines from its cause to the separator.
fn python_cause(lines: &[String], at: usize) -> Option<Range<usize>> {
    let is_trace = |line: &String| is_frame(line) || line.starts_with("Traceback (");
    let link = lines[..at].iter().rposition(|line| !is_trace(line))?;
    let root = lines[..link].iter().rposition(|line| !line.is_empty())?;
    python::is_chain_link(&lines[link]).then_some(root..link + 1)
}
