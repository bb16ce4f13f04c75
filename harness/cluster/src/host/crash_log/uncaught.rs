//! Finds the errors that a runtime or a sanitizer reports while the node goes on running.
//!
//! A thread that dies takes its work with it, and nothing else may show that. A server also logs the
//! stacks of errors that it has caught, so a report counts only by the runtime's own words, or by
//! who [caught](catcher) it.

use super::catcher::{self, Catcher};
use super::kind::is_undefined;
use super::python::{self, TRACEBACK};
use super::{
    ErrorKind, PANIC_PREFIXES, Race, identify_first, identity, is_frame, java, middleware,
};
use crate::host::ansi::without_colours;

/// Python prints a traceback at most this many lines after the words that say whose it is.
const HEADER_LINES: u32 = 8;

/// What `_thread` and asyncio print before the traceback of an error that has ended a thread or a task.
const PYTHON_DEATHS: [&str; 3] = [
    " in thread started by",
    "Task exception was never retrieved",
    "Unhandled exception in client_connected_cb",
];
/// What Ruby prints for a thread, Node.js for a promise, and C++ for a contract.
const OTHER_DEATHS: [&str; 3] = [
    "terminated with exception (report_on_exception",
    "UnhandledPromiseRejectionWarning: Error",
    super::CONTRACT,
];
/// The sanitizers whose reports prove undefined behaviour. [`Race`] reads those of races.
const SANITIZERS: [&str; 3] =
    ["ERROR: AddressSanitizer: ", "ERROR: HWAddressSanitizer: ", "WARNING: MemorySanitizer: "];
/// The last words of a C or C++ process, and a shell's words for them.
const PROCESS_DEATHS: [&str; 4] =
    [": Assertion `", "terminate called ", "Segmentation fault", "Aborted (core dumped)"];

/// What a report shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uncaught {
    /// A thread, a task or a handler has died, or a sanitizer has seen undefined behaviour.
    Error,
    /// A process may have crashed. The node may also be quoting such words.
    Process,
    /// A leak, a possible deadlock or a lack of threads, which may be harmless or the host's fault. Or a
    /// defect that the server may have caught itself.
    Hazard,
    /// A defect that the server has caught, unless the reply to a client shows that it escaped.
    Logged,
}

/// The beginning of a report, which its later lines may show to be harmless.
pub struct Opening {
    /// Its lines so far. A record in JSON has all of them.
    pub text: String,
    /// `None` if only its stack can tell.
    kind: Option<Uncaught>,
    /// The two lines before it.
    record: String,
}

/// Reads a log line by line.
#[derive(Default)]
pub struct UncaughtReader {
    /// The last line that is not blank, and the one before.
    previous: String,
    earlier: String,
    /// For how many more lines a Python traceback would be that of a dead thread.
    header_lines: u32,
    tracebacks: python::Overlap,
}

impl UncaughtReader {
    /// The report that begins in this line.
    pub fn read(&mut self, line: &str) -> Option<Opening> {
        let found = match java::uncaught(&self.previous, line) {
            Some(trace) if trace.contains("native thread") => Some((Some(Uncaught::Hazard), trace)),
            Some(trace) => Some((Some(Uncaught::Error), trace)),
            None => match self.kind_of(line) {
                Some(kind) => Some((Some(kind), line.to_owned())),
                None => self.logged_error(line).map(|text| (None, text)),
            },
        };

        self.header_lines = match found {
            Some((Some(_), _)) => 0,
            _ if is_python_header(line) => HEADER_LINES,
            _ => self.header_lines.saturating_sub(1),
        };
        // Overlapping tracebacks make one report.
        let found = found.filter(|_| !self.tracebacks.is_open() || !line.contains(TRACEBACK));
        self.tracebacks.read(line);
        let opening = found.map(|(kind, text)| {
            let record = match line.starts_with('{') {
                true => line.split("\\n").next().unwrap_or(line).replace('"', " "),
                false => format!("{}\n{}", self.earlier, self.previous),
            };
            Opening { text, kind, record }
        });
        if !line.trim().is_empty() {
            std::mem::swap(&mut self.earlier, &mut self.previous);
            line.clone_into(&mut self.previous);
        }
        opening
    }

    /// The start of an error's report that anybody may have logged.
    fn logged_error(&self, line: &str) -> Option<String> {
        let begins_report = |line: &str| {
            let is_recovered = || {
                let line = line.to_lowercase();
                line.contains("panic serving") || line.contains("panic") && line.contains("recover")
            };
            let is_defect = || {
                let name = line.trim_start().split([':', ' ', '\n']).next().unwrap_or_default();
                (name.ends_with("Error") || name.ends_with("Exception"))
                    && ErrorKind::of(line).is_defect()
            };
            line.contains(TRACEBACK) && !python::is_in_group(line)
                || (line.contains("anic") || line.contains("ANIC"))
                    && !is_frame(line)
                    && is_recovered()
                || line.starts_with(middleware::CHI)
                || is_defect()
        };

        // A record in JSON or logfmt has its whole stack in one string.
        let stacks = ["\\n  File ", "\\ngoroutine ", "\\n\\tat ", "\\n    at "];
        if let Some(stack) =
            line.contains('\\').then(|| stacks.iter().find_map(|it| line.find(it))).flatten()
        {
            let record =
                if line.starts_with('{') { line } else { &line[line[..stack].rfind("=\"")? + 1..] };
            let value = serde_json::Deserializer::from_str(record).into_iter().next()?.ok()?;
            return text_in(&value, &begins_report);
        }
        // Python's exception follows its frames, and Rust's message its location.
        let is_continued = self.tracebacks.is_open()
            || python::is_chain_link(&self.previous)
            || python::is_in_group(line)
            || self.previous.contains("panicked at ");
        (!is_continued && begins_report(&without_colours(line))).then(|| line.to_owned())
    }

    fn kind_of(&self, line: &str) -> Option<Uncaught> {
        let has = |markers: &[&str]| markers.iter().any(|it| line.contains(it));
        let is_python = self.header_lines > 0 && line.contains(TRACEBACK);
        let is_rust = line
            .split_once("panicked at ")
            .is_some_and(|(before, after)| before.contains("thread '") || after.contains(".rs:"));

        if is_python || is_rust || has(&OTHER_DEATHS) || has(&SANITIZERS) || is_undefined(line) {
            Some(Uncaught::Error)
        } else if Race::is_suggested(line) || line.contains("ERROR: LeakSanitizer: ") {
            Some(Uncaught::Hazard)
        } else if has(&PROCESS_DEATHS) || PANIC_PREFIXES.iter().any(|it| line.starts_with(it)) {
            Some(Uncaught::Process)
        } else {
            None
        }
    }
}

impl Opening {
    /// Its kind and its error's lines, unless the server's own code caught it. `report` has its
    /// first lines, and any that follow.
    pub fn conclude(&self, report: &[String]) -> Option<(Uncaught, Vec<String>)> {
        let overlap = &report[..python::Overlap::extent(report)];
        let count = |words: &str| overlap.iter().filter(|it| it.contains(words)).count();
        let (tracebacks, deaths) = (count(TRACEBACK), count("in _bootstrap_inner"));

        let mut report = identity::plain(report);
        if tracebacks > 1 && (deaths > 0 || self.kind.is_some()) {
            // Unless every thread has died, the gravest error may be one that was caught.
            return Some((
                if deaths == tracebacks { Uncaught::Error } else { Uncaught::Hazard },
                report,
            ));
        }
        if let Some(panic) = middleware::as_panic(&report) {
            return Some((Uncaught::Error, panic));
        }
        report[0] = report[0].trim_start().to_owned();
        let report = python::last_of_chain(&report).to_vec();
        if let Some(kind) = self.kind {
            return (!is_recovered(&report)).then_some((kind, report));
        }

        // A panic is Go's assertion.
        let is_defect = || report[0].contains("anic") || kind_of_error(&report).is_defect();
        let kind = match catcher::of(&self.record, &report) {
            Catcher::Nobody => Uncaught::Error,
            Catcher::Framework if is_defect() => Uncaught::Error,
            Catcher::Unclear if is_defect() => Uncaught::Hazard,
            Catcher::LikelyServer if is_defect() => Uncaught::Logged,
            _ => return None,
        };
        Some((kind, report))
    }
}

/// The kind of the error whose report begins at the first line.
pub fn kind_of_error(report: &[String]) -> ErrorKind {
    let message = identify_first(report).unwrap_or_else(|| report[0].clone());
    // The function at the end of the message is no part of the error.
    let error = match message.rsplit_once(" in ") {
        Some((error, function)) if !function.contains(' ') => error,
        _ => &message,
    };
    ErrorKind::of(error)
}

/// Whether the program printed a panic itself. Go's runtime follows one with a stack, and never takes
/// that from `debug.Stack`.
fn is_recovered(report: &[String]) -> bool {
    let mut stack = report.iter().skip_while(|it| !it.starts_with("goroutine "));
    is_go_panic(&report[0]) && stack.nth(1).is_none_or(|it| it.starts_with("runtime/debug."))
}

/// A text of several lines in a record, from its first wanted line on.
fn text_in(value: &serde_json::Value, is_start: &dyn Fn(&str) -> bool) -> Option<String> {
    if let Some(fields) = value.as_object() {
        return fields.values().find_map(|it| text_in(it, is_start));
    }
    let lines = value.as_str()?.lines().skip_while(|it| !is_start(it));
    Some(Vec::from_iter(lines)).filter(|it| it.len() > 1).map(|it| it.join("\n"))
}

/// The JVM quotes the name of the thread, and Python does not.
fn is_thread_header(line: &str) -> bool {
    line.contains("Exception in thread ") && line.trim_end().ends_with(':')
}

fn is_python_header(line: &str) -> bool {
    line.contains("xception")
        && (is_thread_header(line) || PYTHON_DEATHS.iter().any(|it| line.contains(it)))
}

fn is_go_panic(line: &str) -> bool {
    line.starts_with("panic: ") || line.starts_with("fatal error: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACEBACK: &str =
        "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 7";

    const ESCAPED: &str = "Traceback (most recent call last):\n  File \"/lib/threading.py\", line 9, \
        in _bootstrap_inner\n    self.run()\nKeyError: 7";

    fn reports(log: &str) -> Vec<Uncaught> {
        let mut reader = UncaughtReader::default();
        let lines = Vec::from_iter(log.lines().map(str::to_owned));
        let report =
            |(at, line): (usize, &String)| Some(reader.read(line)?.conclude(&lines[at..])?.0);
        lines.iter().enumerate().filter_map(report).collect()
    }

    #[test]
    fn every_error_that_ends_a_thread_is_a_report() {
        for log in [
            "ERROR panicked at src/a.rs:1:2:\ngap",
            "Exception in thread \"a\" Store$Corrupt: gap",
            "ERROR [Fetcher-0]: Error due to (kafka.server.Fetcher)\njava.io.IOException",
            &format!("ERROR:root:a hook's own words\n{ESCAPED}"),
            &format!(
                "Exception in thread a:\n{TRACEBACK}\n\nDuring handling of the above\n\n{ESCAPED}"
            ),
            "Exception in thread \"a\" org.opentest4j.AssertionFailedError: 1\n\tat a.B.c(B.java:3)",
            "Exception in thread \"a\" java.lang.StackOverflowError",
            "ERROR Uncaught exception in thread a\njava.lang.NullPointerException",
            &format!("Exception in thread Thread-1 (apply):\nINFO elected\n{TRACEBACK}"),
            "#<Thread:0x1 a.rb:1 run> terminated with exception (report_on_exception is true):",
            "\x1b[1ma.c:3:5:\x1b[1m\x1b[31m runtime error: \x1b[0mload of null pointer",
            "==1==ERROR: AddressSanitizer: heap-use-after-free on address 0x6",
        ] {
            assert_eq!(reports(log), [Uncaught::Error], "{log}");
        }
    }

    #[test]
    fn overlapping_tracebacks_are_one_report_of_the_gravest_error() {
        let twice = String::from_iter(ESCAPED.lines().take(3).map(|it| format!("{it}\n{it}\n")));
        for errors in
            ["BrokenPipeError\nAssertionError: 7", "AssertionError: 7\nINFO 1\nBrokenPipeError"]
        {
            let log = format!("{twice}{errors}");
            assert_eq!(reports(&log), [Uncaught::Error], "{log}");
            let lines = Vec::from_iter(log.lines().map(str::to_owned));
            assert_eq!(kind_of_error(&lines), ErrorKind::Assertion);
        }
    }

    #[test]
    fn an_error_that_was_caught_is_none() {
        for log in [
            &format!("ERROR:root:Unhandled exception in compaction, will retry\n{TRACEBACK}"),
            &format!("ERROR:root:Exception in callback on_change, ignoring\n{TRACEBACK}"),
            "main.go:12: runtime error: index out of range [3] with length 0",
            "12:30:05: runtime error: index out of range [3] with length 0",
            "http: panic serving 10.0.0.1:7: runtime error: gap",
            "WARN the peer panicked at startup",
            "WARN Caught exception in thread worker-1, retrying\njava.io.IOException",
            "WARN Task [sync] threw an exception, will retry\njava.io.IOException",
            "WARN request [17]: error due to a timeout\njava.io.IOException",
        ] {
            assert_eq!(reports(log), [], "{log}");
        }
        let twice = format!("Exception in thread a:\n{TRACEBACK}\n{TRACEBACK}");
        assert_eq!(reports(&twice).len(), 1);
    }

    #[test]
    fn a_report_that_proves_nothing_is_kept_apart() {
        let threads =
            "Exception in thread \"a\" java.lang.OutOfMemoryError: unable to create native thread";
        for log in [threads, "WARNING: ThreadSanitizer: lock-order-inversion (potential deadlock)"]
        {
            assert_eq!(reports(log), [Uncaught::Hazard], "{log}");
        }
        assert_eq!(reports("run.sh: line 3: 7 Segmentation fault ./a"), [Uncaught::Process]);

        let panic = |call: &str| reports(&format!("panic: gap\n\ngoroutine 1 [running]:\n{call}"));
        assert_eq!(panic("runtime/debug.Stack()"), []);
        assert_eq!(panic("main.apply()"), [Uncaught::Process]);
    }

    /// The table of real servers has only the standard libraries.
    #[test]
    fn a_defect_that_a_framework_caught_is_a_report() {
        let python = |catcher: &str, raiser: &str, error: &str| {
            format!(
                "Traceback (most recent call last):\n  File \"{catcher}.py\", line 1, in run\n  \
                 File \"{raiser}.py\", line 2, in put\n{error}: gap"
            )
        };
        let go = |recoverer: &str| {
            format!(
                "panic recovered: gap\ngoroutine 7 [running]:\na.org/web.Recover.func1()\n\t{recoverer}.go:1\n\
                 panic({{0x1}})\n\t/go/src/runtime/panic.go:1\nmain.put()\n\t/src/main.go:2"
            )
        };
        let java = |logger: &str| {
            format!(
                "WARN {logger} - failed\njava.lang.AssertionError: gap\n\tat a.Store.put(S.java:1)\n\
                 \tat io.netty.channel.Pipeline$Head.read(P.java:2)"
            )
        };
        let javascript = |caller: &str| {
            format!(
                "AssertionError [ERR_ASSERTION]: gap\n    at put (/a.js:1:2)\n    at run ({caller}.js:3:4)"
            )
        };
        let (web, raft) = ("/v/site-packages/web/app", "/v/site-packages/raft/log");
        let in_json = |log: String| serde_json::json!({ "stack": log }).to_string();
        let (error, none) = (&[Uncaught::Error][..], &[][..]);

        for (log, expected) in [
            (python(web, "/a", "AssertionError"), error),
            (python("/v/site-packages/flask/app", raft, "IndexError"), error),
            (python(web, raft, "IndexError"), &[Uncaught::Hazard]),
            (python("/lib/python3.15/asyncio/tasks", "/a", "AssertionError"), none),
            (python(web, "/a", "INFO:root:served\nraft: elected\nAssertionError"), error),
            (python("/vendor/aiohttp/web_protocol", "/aiohttp/a", "AssertionError"), error),
            (python("/flask/app", "/store/log", "AssertionError"), none),
            (python(web, "/a", "ValueError"), none),
            (python(raft, raft, "AssertionError"), none),
            (python("/a", raft, "AssertionError"), none),
            (python("/lib/python3.15/concurrent/futures/thread", "/a", "AssertionError"), none),
            (go("/mod/a.org/web@v1.2.0/recover"), error),
            (go("/src/web/recover"), none),
            ("[Recovery] panic recovered:\ngap\n/a.go:1 (0xa9)\n\tput: panic(1)".to_owned(), error),
            (" panic: gap\n \n -> main.put\n ->   /a.go:1".to_owned(), error),
            (java("i.n.channel.Pipeline"), error),
            (java("a.Store"), none),
            (javascript("/node_modules/router/layer"), &[Uncaught::Hazard]),
            (javascript("/b"), &[Uncaught::Logged]),
        ] {
            assert_eq!(reports(&log), expected, "{log}");
        }

        let in_logfmt = format!("level=INFO msg={:?} n=1", go("/mod/a.org/web@v1.2.0/recover"));
        for record in [in_json(python(web, "/a", "AssertionError")), in_logfmt] {
            let opening = UncaughtReader::default().read(&record).unwrap();
            let report = Vec::from_iter(opening.text.lines().map(str::to_owned));
            assert!(opening.conclude(&report).is_some(), "{record}");
        }
    }
}
