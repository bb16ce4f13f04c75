//! Finds the errors that a runtime or a sanitizer reports while the node goes on running.
//!
//! A thread that dies takes its work with it, and nothing else may show that. Only a runtime's own
//! words count, because a server also logs the stack traces of exceptions that it has caught.

use super::memory_fault::names_fault;
use super::{PANIC_PREFIXES, Race, java};
use crate::host::ansi::without_colours;

/// Python prints a traceback at most this many lines after the words that say whose it is.
const HEADER_LINES: u32 = 8;

const TRACEBACK: &str = "Traceback (most recent call last)";
/// What `_thread` and asyncio print before the traceback of an error that no code has caught.
const PYTHON_DEATHS: [&str; 2] = [" in thread started by", "Task exception was never retrieved"];
/// A traceback begins in the function that caught the error. In these it has escaped a thread, a
/// callback or a child process, whatever words a hook of the program puts before it.
const PYTHON_CATCHERS: [[&str; 2]; 3] = [
    ["/threading.py", "in _bootstrap_inner"],
    ["/asyncio/events.py", "in _run"],
    ["/multiprocessing/process.py", "in _bootstrap"],
];
/// What Ruby prints for a thread, and Node.js for a promise.
const OTHER_DEATHS: [&str; 2] =
    ["terminated with exception (report_on_exception", "UnhandledPromiseRejectionWarning: Error"];
/// The sanitizers whose reports prove undefined behaviour. [`Race`] reads those of races.
const SANITIZERS: [&str; 3] =
    ["ERROR: AddressSanitizer: ", "ERROR: HWAddressSanitizer: ", "WARNING: MemorySanitizer: "];
/// The last words of a C or C++ process, and a shell's words for them.
const PROCESS_DEATHS: [&str; 4] =
    [": Assertion `", "terminate called ", "Segmentation fault", "Aborted (core dumped)"];
/// What a thread gets if a shutdown interrupts it, or closes its connection or its channel: the ends
/// of the names of error types, and lower-case messages.
const DISCONNECTION_TYPES: &[&str] = &[
    // Java
    "AsynchronousCloseException",
    "CancellationException",
    "CancelledKeyException",
    "ClosedByInterruptException",
    "ClosedChannelException",
    "ClosedException",
    "ClosedSelectorException",
    "ConnectException",
    "EOFException",
    "InterruptedException",
    "InterruptedIOException",
    "RejectedExecutionException",
    "SocketException",
    "SocketTimeoutException",
    // Python
    "BrokenPipeError",
    "CancelledError",
    "ConnectionAbortedError",
    "ConnectionError",
    "ConnectionRefusedError",
    "ConnectionResetError",
    "EOFError",
    "InterruptedError",
    "KeyboardInterrupt",
    // Rust
    "ChannelClosed",
    "RecvError",
    "SendError",
];
const DISCONNECTIONS: &[&str] = &[
    "connection reset",
    "connection refused",
    "broken pipe",
    "bad file descriptor",
    "unexpectedeof",
    "stream closed",
    "closed file",
    "closed network connection",
    "context canceled",
    ": interrupted",
    "server closed",
    "terminating connection due to administrator command",
    "is shutting down",
    "value: cancel",
    "joinerror::cancelled",
    "value: closed",
    "value: disconnected",
    "after interpreter shutdown",
];

/// What a report shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uncaught {
    /// A thread or a task has died, or a sanitizer has seen undefined behaviour.
    Error,
    /// A process may have crashed. The node may also be quoting such words.
    Process,
    /// A leak, a possible deadlock or a lack of threads, which may be harmless or the host's fault.
    Hazard,
}

/// Reads a log line by line.
#[derive(Default)]
pub struct UncaughtReader {
    /// The last line that is not blank.
    previous: String,
    /// For how many more lines a Python traceback would be that of a dead thread.
    header_lines: u32,
    /// Whether the latest thread's header has been reported, and its catcher is still to come.
    awaits_catcher: bool,
}

impl UncaughtReader {
    /// The report that begins in this line, and its text so far. A record in JSON has all of it.
    pub fn read(&mut self, line: &str) -> Option<(Uncaught, String)> {
        let found = match java::uncaught(&self.previous, line) {
            Some(trace) if trace.contains("native thread") => Some((Uncaught::Hazard, trace)),
            Some(trace) => Some((Uncaught::Error, trace)),
            None if self.is_new_escape(line) => {
                Some((Uncaught::Error, format!("{}\n{line}", self.previous.trim_end())))
            }
            None => self.kind_of(line).map(|kind| (kind, line.to_owned())),
        };

        self.awaits_catcher |= is_thread_header(line);
        self.header_lines = match found {
            Some(_) => 0,
            None if is_python_header(line) => HEADER_LINES,
            None => self.header_lines.saturating_sub(1),
        };
        if !line.trim().is_empty() {
            line.clone_into(&mut self.previous);
        }
        found
    }

    /// Whether the line is the first frame of an uncaught error that had no header.
    fn is_new_escape(&mut self, line: &str) -> bool {
        let is_catcher = |[file, function]: &[&str; 2]| {
            line.trim_end().ends_with(function) && line.contains(file)
        };
        PYTHON_CATCHERS.iter().any(is_catcher)
            && self.previous.contains(TRACEBACK)
            && !std::mem::take(&mut self.awaits_catcher)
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

impl Uncaught {
    /// Whether the lines of a report show that the program caught the error itself. Go's runtime
    /// follows a panic with a stack, and never takes that from `debug.Stack`.
    pub fn was_caught(report: &[String]) -> bool {
        let mut stack = report.iter().skip_while(|it| !it.starts_with("goroutine "));
        is_go_panic(&report[0]) && stack.nth(1).is_none_or(|it| it.starts_with("runtime/debug."))
    }
}

/// Whether an error says that a thread was interrupted, or lost its connection or its channel.
pub fn is_disconnection(error: &str) -> bool {
    let lower = error.to_lowercase();
    let is_defect = names_fault(error) || lower.contains("assert");
    let mut words = error.split(|it: char| !it.is_alphanumeric());
    let has_type = words.any(|word| DISCONNECTION_TYPES.iter().any(|it| word.ends_with(it)));

    (has_type || DISCONNECTIONS.iter().any(|it| lower.contains(it))) && !is_defect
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

/// UndefinedBehaviorSanitizer prints `FILE:LINE:COLUMN: runtime error: …`. Go's logger puts no column
/// before a panic that was recovered.
pub(super) fn is_undefined(line: &str) -> bool {
    if !line.contains("runtime error: ") {
        return false;
    }
    let line = without_colours(line);
    let Some((before, _)) = line.split_once(": runtime error: ") else { return false };

    let is_number = |text: &str| text.parse::<u32>().is_ok();
    match Vec::from_iter(before.rsplitn(3, ':'))[..] {
        [column, line, file] => {
            is_number(column) && is_number(line) && file.ends_with(char::is_alphabetic)
        }
        _ => before.ends_with("<unknown>"),
    }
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
        log.lines().filter_map(|line| Some(reader.read(line)?.0)).collect()
    }

    #[test]
    fn every_error_that_ends_a_thread_is_a_report() {
        for log in [
            "thread 'a' (7) panicked at a.rs:1:2:\ngap",
            "ERROR panicked at src/a.rs:1:2:\ngap",
            "Exception in thread \"a\" Store$Corrupt: gap",
            "ERROR [Fetcher-0]: Error due to (kafka.server.Fetcher)\njava.io.IOException",
            &format!("ERROR:root:a hook's own words\n{ESCAPED}"),
            &format!("Exception in thread a:\n{ESCAPED}"),
            &format!(
                "Exception in thread a:\n{TRACEBACK}\n\nDuring handling of the above\n\n{ESCAPED}"
            ),
            "Exception in thread \"a\" org.opentest4j.AssertionFailedError: 1\n\tat a.B.c(B.java:3)",
            "Exception in thread \"a\" java.lang.StackOverflowError",
            "ERROR Uncaught exception in thread a\njava.lang.NullPointerException",
            &format!("Exception in thread Thread-1 (apply):\nINFO elected\n{TRACEBACK}"),
            &format!("Task exception was never retrieved\nfuture: <Task>\n{TRACEBACK}"),
            "#<Thread:0x1 a.rb:1 run> terminated with exception (report_on_exception is true):",
            "a.c:3:5: runtime error: signed integer overflow",
            "\x1b[1ma.c:3:5:\x1b[1m\x1b[31m runtime error: \x1b[0mload of null pointer",
            "==1==ERROR: AddressSanitizer: heap-use-after-free on address 0x6",
        ] {
            assert_eq!(reports(log), [Uncaught::Error], "{log}");
        }
    }

    #[test]
    fn an_error_that_was_caught_is_none() {
        for log in [
            &format!("ERROR:root:a request failed\n{TRACEBACK}"),
            &format!("ERROR:root:Unhandled exception in compaction, will retry\n{TRACEBACK}"),
            &format!("ERROR:root:Exception in callback on_change, ignoring\n{TRACEBACK}"),
            "WARN a request failed\njava.lang.AssertionError\n\tat a.B.c(B.java:3)",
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

        let panic =
            |call: &str| ["panic: gap", "", "goroutine 1 [running]:", call].map(String::from);
        assert!(Uncaught::was_caught(&panic("runtime/debug.Stack()")));
        assert!(!Uncaught::was_caught(&panic("main.apply()")));
    }

    #[test]
    fn a_disconnection_is_known_by_its_type_or_by_its_exact_words() {
        for error in [
            "java.io.IOException: Stream closed",
            "ConnectionAbortedError",
            "panic: context canceled",
            "`Err` value: RecvError",
            "KeyboardInterrupt",
            "FATAL http: Server closed",
        ] {
            assert!(is_disconnection(error), "{error}");
        }
        for error in [
            "the index fell in state Closed",
            "Interrupt received",
            "SenderStateCorruptException",
            "AssertionError: Broken pipe",
        ] {
            assert!(!is_disconnection(error), "{error}");
        }
    }
}
