//! Finds the panic message, failed assertion or uncaught exception in a crashed process's log.
//!
//! Findings quote the result and take their signatures from it. A verdict depends on it only where
//! an exit is expected: after a storage fault, [`is_memory_fault`] separates crashes from deliberate
//! exits; for a child process, [`is_crash`] does; and after the stop signal, [`has_crashed`].
//! [`UncaughtReader`] finds the errors that a node survives.

mod catcher;
mod fatal;
mod identity;
pub mod java;
mod kind;
mod memory_fault;
mod middleware;
mod place;
mod python;
mod race;
mod uncaught;

use std::collections::BTreeSet;

pub use catcher::may_be_handled;
pub use fatal::{has_crashed, is_crash};
pub use identity::{
    LAST_LINE, continues, first_place, identify, identify_first, identify_plain, is_distinctive,
    last_place, last_words, previous_message,
};
pub use kind::ErrorKind;
pub use memory_fault::{is_memory_fault, signal_of};
pub use middleware::ErrorPage;
pub use place::{Place, place_of_abort};
pub use race::{MUTEX_MISUSE, RACE, Race};
pub use uncaught::{Opening, Uncaught, UncaughtReader, kind_of_error};

/// Lines that an excerpt keeps from the cause onwards, and from the end of the log.
const CAUSE_LINES: usize = 10;
/// The lines of a stack that a report quotes.
const FRAME_LINES: usize = 8;
const TAIL_LINES: usize = 20;
/// Length limits for each line of an excerpt, and for the quoted cause.
const LINE_CHARS_MAX: usize = 4_096;
const CAUSE_CHARS_MAX: usize = 600;
/// Servers log exceptions and survive them, so an exception counts as the cause only if it is
/// within this many messages of the end of the log.
const RECENT_MESSAGES: usize = 10;
/// How many lines are searched for a message's stack frame.
const TRACE_LINES: usize = 80;
/// Stands for omitted lines in an excerpt.
const GAP: &str = "...";

/// The words of libstdc++ for a violated contract.
const CONTRACT: &str = "contract violation in function ";
/// The last line of Node.js after an uncaught exception begins with this.
const NODE_JS: &str = "Node.js v";

/// Panics and assertions: a marker, and whether the message continues on the next line.
const PANICS: &[(&str, bool)] = &[
    // Rust
    (" panicked at ", false),
    (" has overflowed its stack", false),
    // glibc, libstdc++, musl, glog, Redis, PostgreSQL
    (": Assertion `", false),
    (": Assertion '", false),
    ("Assertion failed", false),
    ("Check failed: ", false),
    ("=== ASSERTION FAILED ===", true),
    ("Guru Meditation: ", false),
    ("TRAP: ", false),
    ("PANIC: ", false),
    // C++ runtimes
    (CONTRACT, false),
    ("terminate called ", false),
    ("terminating due to uncaught exception", false),
];
/// Panic markers at the start of a line: Go, CPython, Rust's allocator.
const PANIC_PREFIXES: &[&str] =
    &["panic: ", "fatal error: ", "Fatal Python error: ", "memory allocation of "];
/// Panics that are caused by an earlier panic, and the end of a process that violated a contract.
const SECONDARY: &[&str] = &[
    "PoisonError",
    "JoinError::Panic",
    "Any { .. }",
    "a scoped thread panicked",
    "cannot unwind",
    "panic in a destructor",
    "terminate called without an active exception",
];
/// Reports of sanitizers and signal handlers, which may follow a failed assertion.
const SIGNALS: &[&str] = &[
    "ERROR: AddressSanitizer",
    "WARNING: ThreadSanitizer",
    "WARNING: MemorySanitizer",
    "crashed by signal",
    ") at pc=0x",
    "#  Internal Error",
    "SIGSEGV: ",
    "SIGABRT: ",
    "*** SIG",
];
/// Log records after which a process exits.
const FATAL: &[&str] = &["FATAL", "\"fatal\"", "\"level\":\"panic\"", "fatal: ", "[FTL]"];
const FRAME_PREFIXES: &[&str] = &[
    " ",
    "\t",
    GAP,
    "goroutine ",
    "created by ",
    "stack backtrace:",
    "note: ",
    NODE_JS,
    "(Use `node ",
];

/// Markers of exceptions that terminate only a thread or task: Python and Java, asyncio, Ruby,
/// Node.js, .NET, and Go's HTTP server.
const UNCAUGHT: &[&str] = &[
    "Exception in thread ",
    "Traceback (most recent call last)",
    "exception was never retrieved",
    "terminated with exception",
    "UnhandledPromiseRejection",
    "Unhandled exception",
    "Uncaught exception",
    "http: panic serving",
    "Segmentation fault",
];

/// Whether the line begins a Go or Rust panic.
pub fn is_panic(line: &str) -> bool {
    PANIC_PREFIXES.iter().any(|prefix| line.starts_with(prefix)) || line.contains(" panicked at ")
}

/// Whether a panic's message says that an earlier panic has caused it.
pub fn is_secondary(message: &str) -> bool {
    SECONDARY.iter().any(|it| message.contains(it))
}

/// Whether the line begins the report of a panic or an uncaught exception.
pub fn is_uncaught(line: &str) -> bool {
    is_panic(line) || UNCAUGHT.iter().any(|marker| line.contains(marker))
}

/// Whether a log ends with a crash report. A fatal record alone may be a deliberate exit.
pub fn shows_defect(log: &[String]) -> bool {
    let markers = PANICS.iter().map(|(marker, _)| marker).chain(SIGNALS);
    let is_report =
        |line: &String| is_uncaught(line) || markers.clone().any(|it| line.contains(it));
    locate_last_report(&identity::plain(log)).is_some() && log.iter().any(is_report)
}

/// The cause of the exit, on one line: the crash message, or else the last message.
pub fn cause(log: &[String]) -> Option<String> {
    let lines = identity::plain(log);
    let parts =
        Vec::from_iter(locate(&lines).into_iter().map(|at| identity::abridged(lines[at].trim())));
    (!parts.is_empty()).then(|| parts.join(" ").chars().take(CAUSE_CHARS_MAX).collect())
}

/// The last messages of a log, without stack frames.
pub fn last_messages(log: &[String]) -> impl Iterator<Item = &String> {
    log.iter().rev().filter(|it| !is_frame(it)).take(RECENT_MESSAGES)
}

/// The first line of the crash report in a log. A stack trace or a banner may precede the cause.
pub fn report_start(log: &[String]) -> Option<&String> {
    let before = &log[..=locate_crash(log)?[0]];
    before.iter().find(|it| is_uncaught(it) || it.contains("BUG REPORT")).or(before.last())
}

/// The lines next to the cause of a crash, without that cause. Most runtimes print the innermost
/// frame just after it, and Python just before.
pub fn innermost_frames(log: &[String]) -> Vec<String> {
    let located = locate(log);
    let (Some(&first), Some(&last)) = (located.first(), located.last()) else { return Vec::new() };
    // Our adapters print lines for the harness.
    let is_said = |line: &str| {
        !line.trim().is_empty()
            && !["whitewater ", "whitewater_"].iter().any(|it| line.starts_with(it))
    };
    let said = |lines: &[String]| Vec::from_iter(lines.iter().filter(|it| is_said(it)).cloned());

    let (mut before, mut after) = (said(&log[..first]), said(&log[last + 1..]));
    after.truncate(FRAME_LINES);
    match after.is_empty() {
        true => before.split_off(before.len().saturating_sub(FRAME_LINES)),
        false => after,
    }
}

/// The lines of a log that are kept with a finding: the cause, its first frames, and the tail.
pub fn excerpt(log: &str) -> Vec<String> {
    let lines = log.lines().filter(|line| !protocol::state::StateLine::is_in(line));
    let lines = identity::plain(&Vec::from_iter(lines.map(str::to_owned)));
    let located = locate(&lines);
    let mut kept: BTreeSet<usize> = located.iter().copied().collect();
    if let Some(&first) = kept.first() {
        kept.extend(first..lines.len().min(first + CAUSE_LINES));
    }
    let is_java = |at: &&usize| java::Trace::at(&lines, **at).is_some();
    kept.extend(located.first().filter(is_java).and_then(|it| it.checked_sub(1)));
    kept.extend(identity::context(&lines, &located));
    kept.extend(lines.len().saturating_sub(TAIL_LINES)..lines.len());
    let mut excerpt = Vec::new();
    for &at in &kept {
        if !excerpt.is_empty() && !kept.contains(&(at - 1)) {
            excerpt.push(GAP.to_owned());
        }
        excerpt.push(lines[at].chars().take(LINE_CHARS_MAX).collect());
    }
    excerpt
}

/// Indexes of the lines that state the cause, in ascending order.
fn locate(lines: &[String]) -> Vec<usize> {
    locate_crash(lines).unwrap_or_else(|| {
        let last = lines.iter().rposition(|line| !is_frame(line));
        last.or_else(|| lines.iter().rposition(|line| !line.trim().is_empty()))
            .into_iter()
            .collect()
    })
}

/// Like [`locate`], but `None` unless the log has a crash message.
fn locate_crash(lines: &[String]) -> Option<Vec<usize>> {
    if lines.last().is_some_and(|it| it.starts_with(java::OUT_OF_MEMORY)) {
        return Some(vec![lines.len() - 1]);
    }
    if let Some(error) = node_js_error(lines) {
        // `Promise.any` rejects with a group that has no stack.
        let is_group = lines[error].starts_with("[AggregateError") && error + 2 < lines.len();
        return Some([error].into_iter().chain(is_group.then_some(error + 2)).collect());
    }

    let last = locate_last_report(lines);
    // The JVM's report of a signal, or a native library's assertion, says more than an exception.
    let is_native = |at: usize| {
        panic_at(lines, at).is_some() && java::exception(&lines[at]).is_none()
            || SIGNALS.iter().any(|it| lines[at].contains(it))
    };
    if last.as_ref().is_some_and(|it| is_native(it[0])) {
        return last;
    }

    let Some(trace) = java::cause_of_shutdown(lines) else { return last };
    Some(BTreeSet::from(trace.ends()).into_iter().collect())
}

/// The first line of what ended Node.js. Any value can be thrown, so only its position tells: it
/// follows the source line that threw it, which a caret marks.
fn node_js_error(lines: &[String]) -> Option<usize> {
    let is_blank = |at: &usize| lines[*at].trim().is_empty();
    let last =
        (0..lines.len()).rfind(|at| !is_blank(at)).filter(|at| lines[*at].starts_with(NODE_JS))?;
    let is_caret = |at: &usize| !is_blank(at) && lines[*at].trim().bytes().all(|it| it == b'^');
    (((0..last).rfind(is_caret)? + 1)..last).find(|at| !is_blank(at))
}

/// The last panic or signal, or else a recent exception or fatal record.
fn locate_last_report(lines: &[String]) -> Option<Vec<usize>> {
    let backwards = || (0..lines.len()).rev();
    let has = |at: usize, markers: &[&str]| markers.iter().any(|it| lines[at].contains(it));
    let panics = || backwards().filter_map(|at| panic_at(lines, at));
    let primary = panics().find(|panic| !panic.iter().any(|&at| has(at, SECONDARY)));
    let mut recent = backwards().filter(|&at| !is_frame(&lines[at])).take(RECENT_MESSAGES);
    let is_fatal =
        |&at: &usize| is_exception(&lines[at]) || ends_traceback(&lines[..at]) || has(at, FATAL);
    if let Some(mut panic) = primary.or_else(|| panics().next()) {
        // A Rust process survives a thread's panic, and may exit later for another reason.
        let is_later = |at: &usize| Some(at) > panic.last() && !has(*at, SECONDARY);
        let fatal = recent.find(is_fatal).filter(is_later);
        let fatal = fatal.filter(|_| has(panic[0], &[" panicked at "]));
        panic.extend(fatal);
        return Some(panic);
    }
    if let Some(signal) = backwards().find(|&at| has(at, SIGNALS)) {
        return Some(vec![signal]);
    }
    recent.find(is_fatal).map(|fatal| with_root_cause(lines, fatal))
}

/// Java and anyhow print the root cause of an error last.
fn with_root_cause(lines: &[String], at: usize) -> Vec<usize> {
    let root = (at + 1..lines.len()).rfind(|&at| lines[at].starts_with("Caused by:"));
    let root = root.map(|root| match lines[root].trim_end() == "Caused by:" {
        true => root + lines[root + 1..].iter().take_while(|line| line.starts_with(' ')).count(),
        false => root,
    });
    [at].into_iter().chain(root).collect()
}

/// The lines of the panic or assertion message that starts at this line, if one does.
fn panic_at(lines: &[String], at: usize) -> Option<Vec<usize>> {
    let line = &lines[at];
    if PANIC_PREFIXES.iter().any(|prefix| line.starts_with(prefix)) {
        // Go indents a message's continuation lines, and any later panic.
        let is_more = |next: &usize| {
            let text = lines[*next].strip_prefix('\t');
            text.is_some_and(|text| !text.starts_with("panic: ") && !text.starts_with('/'))
        };
        let more = (at + 1..lines.len().min(at + CAUSE_LINES)).take_while(is_more);
        return Some([at].into_iter().chain(more).collect());
    }
    let (_, continues) = PANICS.iter().find(|(marker, _)| line.contains(marker))?;
    let is_detail = |next: &usize| {
        let text = lines[*next].trim_start();
        (*next == at + 1 && (*continues || line.ends_with(':')))
            || ["what():", "left:", "right:"].iter().any(|label| text.starts_with(label))
    };
    let details = (at + 1..lines.len().min(at + CAUSE_LINES)).take_while(is_detail);
    Some([at].into_iter().chain(details).collect())
}

/// Whether the line is part of a stack trace, or blank.
fn is_frame(line: &str) -> bool {
    // Consul and Nomad indent every record.
    if begins_with_date(line.trim_start()) && line.starts_with(' ') {
        return false;
    }

    let is_go_call = line.ends_with(')')
        && line.split_once('(').is_some_and(|(name, _)| name.contains('.') && !name.contains(' '));
    // backtrace_symbols(3) and gdb.
    let is_native = (line.ends_with(']') && line.contains("[0x"))
        || line.strip_prefix('#').is_some_and(|rest| rest.starts_with(char::is_numeric));
    line.is_empty()
        || place::numbered_call(line).is_some()
        || is_go_call
        || is_native
        || FRAME_PREFIXES.iter().any(|prefix| line.starts_with(prefix))
}

fn begins_with_date(text: &str) -> bool {
    let shape = text.bytes().take(10).map(|it| if it.is_ascii_digit() { b'0' } else { it });
    matches!(&Vec::from_iter(shape)[..], b"0000-00-00" | b"0000/00/00")
}

/// Whether the line names an exception, as in `java.io.IOException: closed` or `KeyError: 3`.
fn is_exception(line: &str) -> bool {
    let name = line.split(':').next().unwrap_or_default();
    line.starts_with("Exception in thread \"")
        || (!name.contains(' ') && (name.ends_with("Error") || name.ends_with("Exception")))
}

/// Whether `before` ends with the frames of a Python traceback, so that the next line is the
/// exception.
fn ends_traceback(before: &[String]) -> bool {
    let mut frames = before.iter().rev().take_while(|line| line.starts_with(' '));
    frames.any(|line| line.starts_with("  File \""))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case has a log in which `FRAMES` stands for a stack trace, one frame of that trace, and
    /// the expected quote.
    const CRASHES: &[(&str, &str, &str)] = &[
        (
            "thread 'a' panicked at a.rs:1:2:\ngap\nFRAMESthread 'b' panicked at b.rs:3:4:\nPoisonError",
            "   0: a::main\n",
            "thread 'a' panicked at a.rs:1:2: gap",
        ),
        (
            "\x1b[1;31mpanic: bad index\x1b[0m\n\nFRAMESexit status 2",
            "goroutine 1 [running]:\nmain.(*log).commit(0x1, 0x2)\n\t/a.go:5 +0x1d\n",
            "panic: bad index",
        ),
        (
            "F0101 a.go:5] bad term\nFRAMES",
            "goroutine 1 [running]:\nmain.(*log).commit(0x1, 0x2)\n\t/a.go:5 +0x1d\n",
            "F0101 a.go:5] bad term",
        ),
        (
            "Exception in thread \"main\" a.Wrapped\nFRAMESCaused by: java.lang.AssertionError: zxid\nFRAMES",
            "\tat a.B.run(B.java:3)\n",
            "Exception in thread \"main\" a.Wrapped Caused by: java.lang.AssertionError: zxid",
        ),
        (
            "ERROR exiting\njava.io.IOException: bad epoch\nFRAMESINFO Exiting JVM with code 1",
            "\tat a.B.run(B.java:3)\n",
            "java.io.IOException: bad epoch",
        ),
        (
            "Exception in thread Thread-1:\nTraceback (most recent call last):\nFRAMESlog.Gap: 7\nbye",
            "  File \"a.py\", line 1, in f\n    f()\n",
            "log.Gap: 7",
        ),
        (
            "a: a.c:3: main: Assertion `n > 0' failed.\n*** SIGABRT received\nFRAMES",
            "./a(+0x11)[0x55]\n",
            "a: a.c:3: main: Assertion `n > 0' failed.",
        ),
        (
            "terminate called after throwing an instance of 'E'\n  what():  gap\nFRAMES",
            "#1 0x55 in main\n",
            "terminate called after throwing an instance of 'E' what():  gap",
        ),
        (
            "==1==ERROR: AddressSanitizer: heap-use-after-free\nFRAMES==1==ABORTING",
            "    #0 0x55 in main\n",
            "==1==ERROR: AddressSanitizer: heap-use-after-free",
        ),
    ];

    #[test]
    fn the_cause_is_quoted_whatever_the_depth_of_the_stack() {
        for (log, frame, expected) in CRASHES {
            for depth in [1, 9, 500] {
                let kept = excerpt(&format!("up\n{}", log.replace("FRAMES", &frame.repeat(depth))));
                assert_eq!(cause(&kept).as_deref(), Some(*expected), "{kept:#?}");
                // Java adds the record before the exception, and its root cause with a frame.
                assert!(kept.len() <= CAUSE_LINES + TAIL_LINES + 6, "{kept:#?}");
            }
        }
    }

    #[test]
    fn an_exception_that_was_survived_is_not_the_cause() {
        let log = format!("java.io.IOException: reset\n{}giving up\n", "serving\n".repeat(50));
        let kept = excerpt(&log);
        assert_eq!((kept.len(), cause(&kept).as_deref()), (TAIL_LINES, Some("giving up")));
        assert_eq!(cause(&excerpt("\n")), None);
    }

    #[test]
    fn an_indented_record_is_no_stack_frame() {
        let log = excerpt("==> Started\n\n    2023-11-14T22:13:24.615Z [ERROR] store: damaged\n");
        assert!(identify_plain(&log, true).unwrap().ends_with("store: damaged"));
    }
}
