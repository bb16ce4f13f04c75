//! Finds where a crash happened in the server's own code, by the stack that its runtime printed.
//!
//! Two bugs may have one message, and a runtime's messages are the same for all programs.

use super::{GAP, SIGNALS, TRACE_LINES, ends_traceback, is_frame, python};

/// The top-level packages of Go's standard library.
const GO_STANDARD: &str = "bufio bytes cmp compress container context crypto database encoding errors fmt \
    hash internal io iter log maps math net os path reflect regexp runtime slices sort strconv strings sync \
    syscall testing text time unicode unique weak";
/// The methods of Go's loggers that panic on behalf of their caller.
const GO_LOGGERS: [&str; 8] =
    ["Panic", "Panicf", "Panicln", "Panicw", "DPanic", "Fatal", "Fatalf", "Fatalln"];
/// Any function may be the one that needs the last byte, or the last to block.
const ANYWHERE: [&str; 3] = ["stack overflow", "out of memory", "all goroutines are asleep"];
const RUST_STANDARD: [&str; 4] = ["std::", "core::", "alloc::", "__rust"];
const NATIVE_RUNTIME: [&str; 6] =
    ["libasan", "libtsan", "libsanitizer", "compiler-rt", "/include/c++/", "/libc.so"];

/// A place in a program.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Place {
    Function(String),
    /// The source line, if the report has no name for it.
    Line(u32),
}

/// The place of the error whose message is in line `at`, and the line that shows it.
pub(super) fn find(lines: &[String], at: usize) -> Option<(usize, Place)> {
    let message = &lines[at];
    if ends_traceback(&lines[..at]) {
        let frame =
            python::frames(lines, at).into_iter().rfind(|it| !it.is_of_standard_library())?;
        return Some((frame.at, Place::Function(frame.function.to_owned())));
    }

    if message.starts_with("Fatal Python error: ") {
        return of_faulthandler(lines, at);
    }

    let after = (at + 1..lines.len().min(at + TRACE_LINES)).map(|at| (at, lines[at].as_str()));
    let after = Vec::from_iter(after.take_while(|(_, line)| *line != GAP));
    if let Some((_, location)) = message.split_once("panicked at ") {
        let location = location.trim_end_matches(':');
        of_rust(location, &after).or_else(|| Some((at, line_of(location)?)))
    } else if super::kind::is_undefined(message) {
        Some((at, line_of(message.split_once(": runtime error: ")?.0)?))
    } else if ANYWHERE.iter().any(|it| message.contains(it)) {
        None
    } else if message.contains("panic") || message.starts_with("fatal error: ") {
        of_go(&after)
    } else if SIGNALS.iter().any(|it| message.contains(it)) {
        of_sanitizer(&after)
    } else {
        of_javascript(&after)
    }
}

type Lines<'a> = [(usize, &'a str)];

/// The module `faulthandler` prints the stack of each thread, the innermost frame first.
fn of_faulthandler(lines: &[String], at: usize) -> Option<(usize, Place)> {
    let is_header =
        |line: &str| line.starts_with("Current thread 0x") || line.starts_with("Stack (most");
    let header = (at..lines.len()).find(|at| is_header(&lines[*at]))?;
    let mut frames = (header + 1..lines.len()).map_while(|at| python::Frame::of(lines, at));
    let own = frames.find(|it| !it.is_of_standard_library())?;
    Some((own.at, Place::Function(own.function.to_owned())))
}

/// The line in `FILE:LINE:COLUMN`.
fn line_of(location: &str) -> Option<Place> {
    location.rsplit(':').nth(1)?.parse().ok().map(Place::Line)
}

/// A function that was inlined has a frame only with debug information. So a frame counts if it has
/// the panic's location, or if that lies in the standard library.
fn of_rust(location: &str, after: &Lines<'_>) -> Option<(usize, Place)> {
    let is_in_library = location.starts_with("/rustc/") || location.starts_with("library/");
    let start = after.iter().position(|(_, line)| *line == "stack backtrace:")?;
    let stack = &after[start + 1..];
    let stack = &stack[..stack.iter().take_while(|(_, line)| line.starts_with(' ')).count()];

    stack.iter().enumerate().find_map(|(nth, (at, line))| {
        let (_, name) = line.split_once(": ")?;
        let path = name.trim_start_matches(['<', '&']).split(' ').next()?;
        let is_own = path.contains("::") && !RUST_STANDARD.iter().any(|it| path.starts_with(it));
        let source = stack.get(nth + 1).filter(|(_, line)| line.ends_with(location));

        let function = Place::Function(name.split("::{").next()?.to_owned());
        (is_own && (is_in_library || source.is_some()))
            .then(|| (source.map_or(*at, |it| it.0), function))
    })
}

/// A frame of Go's stack: its line, its function with the package's path, and its source file.
pub(super) struct GoFrame<'a> {
    pub at: usize,
    pub function: &'a str,
    pub file: &'a str,
}

impl GoFrame<'_> {
    pub fn is_of_standard_library(&self) -> bool {
        let first = self.function.split(['/', '.']).next().unwrap_or_default();
        GO_STANDARD.split(' ').any(|it| it == first)
    }
}

/// The frames of the first goroutine in these lines, the innermost first.
pub(super) fn go_frames<'a>(lines: &Lines<'a>) -> Vec<GoFrame<'a>> {
    let start = lines.iter().position(|(_, line)| line.starts_with("goroutine "));
    let stack = start.map_or(&[][..], |it| &lines[it + 1..]);
    let calls = stack.as_chunks().0.iter().map_while(|[(at, call), (_, file)]| {
        Some(GoFrame {
            at: *at + 1,
            function: call.rsplit_once('(')?.0,
            file: file.strip_prefix('\t')?,
        })
    });
    calls.collect()
}

fn of_go(after: &Lines<'_>) -> Option<(usize, Place)> {
    // Deferred functions and a logger's internals lie above the call that raised the panic.
    let raises = |frame: &GoFrame<'_>| {
        let method = frame.function.rsplit('.').next().unwrap_or_default();
        frame.function == "panic" || GO_LOGGERS.contains(&method)
    };
    let frames = go_frames(after);
    let callers = &frames[frames.iter().rposition(raises).map_or(0, |it| it + 1)..];
    let own = callers.iter().find(|it| !it.is_of_standard_library())?;
    Some((own.at, Place::Function(own.function.rsplit('/').next()?.to_owned())))
}

/// The frames look like `#1 0x55 in apply(int) /src/a.cc:5`.
fn of_sanitizer(after: &Lines<'_>) -> Option<(usize, Place)> {
    let is_numbered = |(_, line): &&(usize, &str)| line.trim_start().starts_with('#');
    let mut stack = after.iter().skip_while(|it| !is_numbered(it)).take_while(is_numbered);
    stack.find_map(|(at, line)| {
        let name = line.split_once(" in ")?.1.split([' ', '(']).next()?;
        let is_runtime =
            NATIVE_RUNTIME.iter().any(|it| line.contains(it)) || name.starts_with("__");
        (!is_runtime && !name.is_empty()).then(|| (*at, Place::Function(name.to_owned())))
    })
}

/// The frames of V8's first stack in these lines: `    at NAME (LOCATION)`, or `    at LOCATION`.
pub(super) fn javascript_frames<'a>(lines: &Lines<'a>) -> Vec<(usize, &'a str)> {
    let frame = |(at, line): &(usize, &'a str)| {
        let call = line.trim_start_matches(' ').strip_prefix("at ").filter(|_| is_frame(line))?;
        Some((*at, call.trim_start_matches("async ").trim_end_matches(" {")))
    };
    lines.iter().map(frame).skip_while(Option::is_none).map_while(|it| it).collect()
}

/// Whether a frame is of a script, as opposed to a built-in function or a module of Node.js.
pub(super) fn is_of_script(call: &str) -> bool {
    let location = call.rsplit_once(" (").map_or(call, |it| it.1);
    !location.starts_with("node:") && line_of(location).is_some()
}

fn of_javascript(after: &Lines<'_>) -> Option<(usize, Place)> {
    let (at, call) = javascript_frames(after).into_iter().find(|it| is_of_script(it.1))?;
    Some((at, of_call(call)?))
}

fn of_call(call: &str) -> Option<Place> {
    match call.rsplit_once(" (") {
        Some((name, _)) if !name.ends_with("<anonymous>") => {
            Some(Place::Function(name.split(" [as ").next()?.to_owned()))
        }
        _ => line_of(call),
    }
}

/// A frame of the stack that Node.js prints when it aborts: `2: NAME (LOCATION)`.
pub(super) fn numbered_call(line: &str) -> Option<&str> {
    let (number, call) = line.split_once(": ")?;
    let is_located =
        ["node:", "js:", "ts:"].iter().any(|it| call.contains(it)) && line_of(call).is_some();
    (number.len() <= 2 && number.parse::<u8>().is_ok() && is_located).then_some(call)
}

/// Where the script was when Node.js aborted. The tracer sees only the functions of Node.js itself.
pub fn place_of_abort(log: &[String]) -> Option<Place> {
    let header = log.iter().rposition(|it| it.contains("- JavaScript stack trace -"))?;
    let is_anywhere = log.iter().any(|line| ANYWHERE.iter().any(|it| line.contains(it)));
    let mut calls = log[header..].iter().filter_map(|it| numbered_call(it));
    of_call(calls.find(|it| is_of_script(it) && !is_anywhere)?)
}
