//! Reads the stack traces of the JVM.
//!
//! Futures, executors and reflection wrap an exception, so only its root cause tells two bugs apart.
//! A server also logs many exceptions that it survives, and may log a long shutdown after one that it
//! does not.

use tracer::jvm::{is_of_jdk, is_own_class};

use super::{ErrorKind, GAP, is_frame};
use crate::host::ansi::without_colours;

const CAUSED_BY: &str = "Caused by: ";
const DEFAULT_HANDLER: &str = "Exception in thread \"";
/// HotSpot prints this after the class if the handler itself fails, as on a full heap.
const FAILED_HANDLER: &str = " thrown from the UncaughtExceptionHandler";
/// HotSpot's last words with `-XX:+ExitOnOutOfMemoryError`.
pub(super) const OUT_OF_MEMORY: &str = "Terminating due to java.lang.OutOfMemoryError";
/// The lines of a message that may lie between an exception and its first frame.
const MESSAGE_LINES: usize = 10;
/// Beyond this many frames, the product's own is not looked for.
const FRAMES_MAX: usize = 80;

/// Classes that throw on behalf of their caller, by the end of their name.
const CHECKERS: [&str; 9] = [
    "Preconditions",
    "Precondition",
    "Requires",
    "Assert",
    "Asserts",
    "Assertions",
    "Validate",
    "Verify",
    "Checks",
];
/// Lower-case words of a handler of uncaught exceptions: any handler's, and those of ZooKeeper,
/// Cassandra and Elasticsearch.
const DEATHS: [&str; 9] = [
    "uncaught exception",
    "uncaught error",
    "uncaught throwable",
    "uncaughtexception",
    "thread died",
    "exception occurred from thread",
    "unrecoverable error, from thread",
    "exception in thread thread[",
    "fatal error in thread",
];
/// Those of Hadoop and of Kafka's `ShutdownableThread`. In mid-sentence, they say nothing of a thread.
const FINAL_DEATHS: [&str; 3] =
    ["] threw an exception.", "] threw an error.  shutting down now...", "]: error due to"];
/// Lower-case stems of the messages of a shutdown.
const SHUTDOWN: [&str; 6] = ["shut", "stop", "clos", "terminat", "abort", "interrupt"];
/// Those that mean the whole process, and not a connection or a role.
const EXIT: [&str; 4] = ["exit", "halt", "unrecoverable", "fatal"];
/// A shutdown begins within this many messages of its cause.
const SHUTDOWN_WITHIN: usize = 3;
/// One exception of a chain of causes.
struct Link {
    header: usize,
    frames: std::ops::Range<usize>,
}

/// An exception and its causes, the outermost first.
pub(super) struct Trace(Vec<Link>);

/// The exception and its message, if the line may begin a stack trace or a cause.
pub fn exception(line: &str) -> Option<&str> {
    let text = of_handler(line).or(line.strip_prefix(CAUSED_BY)).unwrap_or(line).trim_end();
    let class = text.split(':').next()?;
    let is_name = class.chars().all(|it| it.is_alphanumeric() || "._$".contains(it));
    let is_qualified =
        class.rsplit_once('.').is_some_and(|it| it.1.starts_with(char::is_uppercase));
    let is_usual = ["Exception", "Error"].iter().any(|it| class.ends_with(it));
    (is_name && (is_qualified || is_usual || of_handler(line).is_some())).then_some(text)
}

/// What follows the words of the JVM's own handler. Other output may precede them in the line.
fn of_handler(line: &str) -> Option<&str> {
    match line.split_once(FAILED_HANDLER) {
        Some((before, _)) => before.rsplit(' ').next(),
        None => Some(line.rsplit_once(DEFAULT_HANDLER)?.1.split_once("\" ")?.1),
    }
}

/// The stack trace of an exception that has ended its thread, if it begins in this line. A record in
/// JSON has all of it. `previous` is the last line that is not blank.
pub fn uncaught(previous: &str, line: &str) -> Option<String> {
    let (record, trace) = match line.starts_with('{') && line.contains("\\n\\tat ") {
        true => (line, trace_in(&serde_json::from_str(line).ok()?)?.to_owned().into()),
        false => (previous, without_colours(line)),
    };
    ends_thread(record, trace.lines().next()?).then(|| trace.into_owned())
}

fn trace_in(value: &serde_json::Value) -> Option<&str> {
    match value.as_object() {
        Some(fields) => fields.values().find_map(trace_in),
        None => value.as_str().filter(|it| it.contains("\n\tat ")),
    }
}

fn ends_thread(previous: &str, line: &str) -> bool {
    if line.starts_with(CAUSED_BY) || exception(line).is_none() {
        return false;
    }
    let previous = previous.to_lowercase();
    // Kafka's logger appends its own name in parentheses.
    let message = previous.trim_end().rsplit_once(" (").map_or(previous.trim_end(), |it| it.0);
    of_handler(line).is_some()
        || DEATHS.iter().any(|it| previous.contains(it))
        || FINAL_DEATHS.iter().any(|it| message.ends_with(it))
}

/// The class and method of a frame. Logback appends the jar, and a class loader or module may precede it.
pub(super) fn call(line: &str) -> Option<&str> {
    let (name, source) = line.trim_start().strip_prefix("at ")?.split_once('(')?;
    let name = name.split("/0x").next()?.rsplit('/').next()?;
    // Node.js has a space before the parenthesis, and .NET has parameters in it.
    let is_java = !name.contains(' ') && name.contains('.') && line.starts_with('\t');
    (is_java && !source.starts_with(')')).then_some(name)
}

fn is_checker(call: &str) -> bool {
    call.rsplit_once('.').is_some_and(|(class, _)| CHECKERS.iter().any(|it| class.ends_with(it)))
}

impl Trace {
    /// The stack trace that begins at this line.
    pub(super) fn at(lines: &[String], first: usize) -> Option<Trace> {
        exception(&lines[first])?;
        let (mut links, mut header) = (Vec::new(), first);
        loop {
            let rest = lines[header + 1..].iter().take(MESSAGE_LINES);
            let mut rest = rest.take_while(|it| *it != GAP && exception(it).is_none());
            let start = header + 1 + rest.position(|it| it.starts_with('\t')).unwrap_or(0);
            let frames =
                start..start + lines[start..].iter().take_while(|it| call(it).is_some()).count();

            // Suppressed exceptions and their causes are indented.
            let end = frames.end + lines[frames.end..].iter().take_while(|it| is_frame(it)).count();
            links.push(Link { header, frames });
            match lines.get(end) {
                Some(next) if next.starts_with(CAUSED_BY) => header = end,
                _ => break,
            }
        }
        links.iter().any(|it| !it.frames.is_empty()).then_some(Trace(links))
    }

    /// The lines of the exception and of its root cause, which may be one.
    pub(super) fn ends(&self) -> [usize; 2] {
        [self.0[0].header, self.0[self.0.len() - 1].header]
    }

    /// The header of an exception and its frame that names the crash. A cause omits the frames that it
    /// shares with its wrapper.
    fn place(&self, lines: &[String]) -> Option<(&Link, usize)> {
        let find = |is_wanted: fn(&str) -> bool| {
            self.0.iter().rev().find_map(|link| {
                let mut frames = link.frames.clone().take(FRAMES_MAX);
                let at = frames.find(|at| {
                    call(&lines[*at]).is_some_and(|it| is_wanted(it) && !is_checker(it))
                })?;
                Some((link, at))
            })
        };
        find(is_own_class).or_else(|| find(|it| !is_of_jdk(it)))
    }

    /// The root cause, and the product's method in which it arose.
    pub(super) fn identity(&self, lines: &[String]) -> String {
        let root = &lines[self.ends()[1]];
        let root = exception(root).unwrap_or(root);
        match self.place(lines).and_then(|(_, at)| call(&lines[at])) {
            Some(method) => format!("{root} in {method}"),
            None => root.to_owned(),
        }
    }

    /// The lines from which [`Trace::at`] reads the same identity.
    pub(super) fn context(&self, lines: &[String]) -> Vec<usize> {
        let headers =
            self.0.iter().flat_map(|it| it.header..it.frames.start + it.frames.len().min(1));
        headers
            .chain(self.place(lines).into_iter().flat_map(|(link, at)| link.header..=at))
            .collect()
    }
}

/// The exception after which a server has shut down, however much it has logged since.
pub(super) fn cause_of_shutdown(lines: &[String]) -> Option<Trace> {
    let is_start =
        |at: &usize| !lines[*at].starts_with(CAUSED_BY) && exception(&lines[*at]).is_some();

    // An excerpt begins with the cause, after the record that logged it.
    if let Some(trace) =
        (0..lines.len().min(2)).find(is_start).filter(|_| lines.iter().any(|it| it == GAP))
    {
        return Trace::at(lines, trace);
    }

    // From the end, as long as at least half of the later messages speak of a shutdown.
    let (mut messages, mut of_shutdown, mut since_last, mut found) = (0, 0, 0, Vec::new());
    for at in (0..lines.len()).rev() {
        if is_start(&at) {
            let record = lines[..at]
                .iter()
                .rev()
                .take(2)
                .find(|it| !it.trim().is_empty())
                .map_or("", |it| it);
            let begins_shutdown =
                speaks_of_shutdown(record) || of_shutdown > 0 && since_last < SHUTDOWN_WITHIN;
            if begins_shutdown && 2 * of_shutdown >= messages && is_severe(record, &lines[at]) {
                found.extend(Trace::at(lines, at).map(|it| (it, has_any(record, &EXIT))));
            }
        } else if !is_frame(&lines[at]) && !lines[at].starts_with(CAUSED_BY) {
            messages += 1;
            since_last += 1;
            if speaks_of_shutdown(&lines[at]) {
                (of_shutdown, since_last) = (of_shutdown + 1, 0);
            }
            // The server was at work here, so it has survived all earlier exceptions.
            if since_last > super::RECENT_MESSAGES {
                break;
            }
        }
    }

    // The earliest of those that are likeliest to be no mere consequence, and to have ended the process.
    let is_disconnection = |error: &str| ErrorKind::of(error).may_follow_shutdown();
    let ranked = found
        .into_iter()
        .rev()
        .map(|(trace, says_exit)| ((is_disconnection(&lines[trace.ends()[1]]), !says_exit), trace));
    ranked.filter(|it| it.0 != (true, true)).min_by_key(|it| it.0).map(|it| it.1)
}

fn speaks_of_shutdown(line: &str) -> bool {
    has_any(line, &SHUTDOWN) || has_any(line, &EXIT)
}

fn has_any(line: &str, stems: &[&str]) -> bool {
    let line = line.to_lowercase();
    stems.iter().any(|it| line.contains(it))
}

fn is_severe(record: &str, line: &str) -> bool {
    ends_thread(record, line) || ["ERROR", "FATAL", "SEVERE"].iter().any(|it| record.contains(it))
}

#[cfg(test)]
mod tests {
    use super::super::{excerpt, identify};
    use super::*;

    const WRAPPED: &str = "java.util.concurrent.ExecutionException: a.Gap\n\tat java.base/java.util.Future.get(F.java:1)\n\
        \tat a.Main.main(Main.java:2)\nCaused by: a.Gap: two\nlines\n\tat com.google.common.Maps.get(M.java:3)\n\
        \tat a.util.Preconditions.check(P.java:4)\nFRAMES\tat app//a.Log.load(Log.java:5) ~[a.jar:?]\n\t... 1 more\n";

    fn identity(log: &str) -> Option<String> {
        let whole = identify(&Vec::from_iter(log.lines().map(str::to_owned)));
        assert_eq!(identify(&excerpt(log)), whole, "{:#?}", excerpt(log));
        whole
    }

    #[test]
    fn the_root_cause_and_the_own_frame_name_a_crash_however_long_the_shutdown() {
        let noise =
            "WARN while stopping\njava.lang.InterruptedException\n\tat a.Timer.run(T.java:1)\n";
        for (frames, services) in [(0, 0), (0, 15), (50, 3), (50, 500)] {
            let trace =
                WRAPPED.replace("FRAMES", &"\tat java.util.List.each(L.java:1)\n".repeat(frames));
            let shutdown = "INFO stopped a service\nINFO saved\n".repeat(services);
            let log = format!("INFO up\nERROR exiting\n{trace}{shutdown}{noise}INFO exit\n");
            assert_eq!(identity(&log).unwrap(), "a.Gap: two in a.Log.load");
        }
    }

    #[test]
    fn an_exception_that_was_survived_is_no_cause() {
        let trace = WRAPPED.replace("FRAMES", "");
        let log = format!("ERROR closing a connection\n{trace}{}", "INFO elected\n".repeat(20));
        assert_eq!(identity(&(log + &"INFO stopped\n".repeat(40))), None);
    }

    #[test]
    fn the_error_of_a_connection_does_not_hide_the_one_that_ended_the_process() {
        let frame = "\n\tat a.Net.read(Net.java:9)\n";
        let closing = format!("ERROR Closing a socket\njava.io.EOFException{frame}INFO closed\n");
        let shutdown = "INFO stopping\n".repeat(30);
        for (end, expected) in [
            (format!("ERROR run failed\n\na.Gap{frame}{shutdown}"), "a.Gap in a.Net.read"),
            (
                format!("ERROR closing\na.Old{frame}FATAL exiting\na.Gap{frame}"),
                "a.Gap in a.Net.read",
            ),
            (
                format!("FATAL\njava.net.BindException{frame}{shutdown}"),
                "java.net.BindException in",
            ),
            ("FATAL Halting, because of a gap\n".to_owned(), "because of a gap"),
            (format!("{OUT_OF_MEMORY}: Java heap space\n"), "OutOfMemoryError"),
        ] {
            let found = identity(&format!("{closing}{end}"));
            assert!(found.as_ref().is_some_and(|it| it.contains(expected)), "{found:?}");
        }
    }

    #[test]
    fn only_a_handler_shows_that_a_thread_has_ended() {
        let error = "java.lang.AssertionError: x";
        assert!(ends_thread("", &format!("Exception in thread \"a\" {error}")));
        assert!(ends_thread("WARN Exception occurred from thread a", error));
        assert!(!ends_thread("WARN [uncaught-monitor] rejected a request", error));
        for (previous, line) in [
            ("", format!("tick{DEFAULT_HANDLER}a\" {DEFAULT_HANDLER}b\" {error}")),
            ("", format!("Exception: java.lang.AssertionError{FAILED_HANDLER} in thread \"a\"")),
            ("Uncaught exception", format!("\x1b[31m{error}")),
            ("", format!(r#"{{"m":"Uncaught exception","e":{{"s":"{error}\n\tat a.B.c(B)"}}}}"#)),
        ] {
            let trace = uncaught(previous, &line).unwrap();
            let first = exception(trace.lines().next().unwrap()).unwrap();
            assert!(first.starts_with("java.lang.AssertionError"), "{line}");
        }
        assert!(
            !ends_thread("WARN a request failed", error)
                && !ends_thread("Uncaught exception", "INFO up")
        );
    }
}
