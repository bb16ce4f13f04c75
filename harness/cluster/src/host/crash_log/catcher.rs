//! Finds out who caught an error that a log shows with its stack.
//!
//! A framework catches whatever escapes a request handler, and logs it in words of its own, which
//! change between releases. So the stack decides, and not those words.

use tracer::jvm::is_own_class;

use super::kind::is_mistake;
use super::place::{self, GoFrame};
use super::{ErrorKind, ends_traceback, is_frame, java, python};

/// An error that reaches one of these has escaped a thread, a callback or a child process, whatever
/// words a hook of the program puts before it.
const PYTHON_ENDS: [[&str; 2]; 3] = [
    ["/threading.py", "_bootstrap_inner"],
    ["/asyncio/events.py", "_run"],
    ["/multiprocessing/process.py", "_bootstrap"],
];
/// The servers of the standard library. Its executors and tasks store an error for their caller instead.
const PYTHON_SERVERS: [&str; 4] = ["/socketserver.py", "/http/", "/wsgiref/", "/xmlrpc/"];
/// asyncio's exception handler prints some of these before a traceback, and the interpreter the last
/// for an error in a finalizer.
const PYTHON_CONTEXTS: [&str; 7] = [
    "asyncgen: <",
    "future: <",
    "handle: <",
    "protocol: <",
    "task: <",
    "transport: <",
    "Exception ignored ",
];
/// A signal handler may raise an exception in order to stop the program.
const STOP_REQUESTS: [&str; 4] = ["SIGTERM", "SIGINT", "Shutdown", "Terminated"];
/// Lower-case words with which such an exception may be described, but also a failed shutdown.
const STOP_WORDS: [&str; 6] = ["sigterm", "sigint", "signal", "shutdown", "terminated", "graceful"];
/// The interpreter's exit codes after an exception that nobody caught, and if it then cannot flush.
const PYTHON_UNCAUGHT: [i32; 2] = [1, 120];
/// Netty's and Tomcat's words, for a log that does not name its loggers.
const JAVA_CONTAINERS: [&str; 2] = ["reached at the tail of the pipeline", "Servlet.service() "];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Catcher {
    /// The error has ended a thread or a task.
    Nobody,
    /// It escaped the server's code, into a library that called that code.
    Framework,
    /// A framework and the server's own handler would have printed the same.
    Unclear,
    /// As `Unclear`, but the stack shows no framework. V8 omits the callers before an `await`.
    LikelyServer,
    Server,
}

/// `record` has the lines before the `report`.
pub(super) fn of(record: &str, report: &[String]) -> Catcher {
    let lines = Vec::from_iter(report.iter().map(String::as_str).enumerate());
    if report[0].contains(python::TRACEBACK) {
        of_python(record, report)
    } else if report[0].contains("panic") {
        of_go(&place::go_frames(&lines))
    } else if java::Trace::at(report, 0).is_some() {
        of_java(record, report)
    } else {
        of_javascript(&place::javascript_frames(&lines))
    }
}

fn of_python(record: &str, report: &[String]) -> Catcher {
    let end = (1..report.len()).find(|at| !is_frame(&report[*at])).unwrap_or(report.len());
    let frames = python::frames(report, end);
    let Some(first) = frames.first() else { return Catcher::Server };
    if PYTHON_ENDS.iter().any(|[file, name]| first.path.ends_with(file) && first.function == *name)
    {
        return Catcher::Nobody;
    }

    let raiser = frames.iter().rfind(|it| !it.is_of_standard_library());
    let Some(raiser) = raiser.filter(|it| !it.is_of_known_framework()) else {
        return Catcher::Server;
    };
    let is_of_runtime =
        record.lines().any(|line| PYTHON_CONTEXTS.iter().any(|it| line.starts_with(it)));
    let is_standard_server =
        first.is_of_standard_library() && PYTHON_SERVERS.iter().any(|it| first.path.contains(it));
    match is_of_runtime || is_standard_server || first.is_of_known_framework() {
        true => Catcher::Framework,
        false => by_packages(first.library(), raiser.library()),
    }
}

/// Compares the installed packages that caught and that raised an error. The server may be one too.
fn by_packages(catcher: Option<&str>, raiser: Option<&str>) -> Catcher {
    match (catcher, raiser) {
        (Some(_), None) => Catcher::Framework,
        (Some(catcher), Some(raiser)) if catcher != raiser => Catcher::Unclear,
        _ => Catcher::Server,
    }
}

/// The deferred function that recovered lies just above `panic`.
fn of_go(frames: &[GoFrame<'_>]) -> Catcher {
    let panic = frames.iter().position(|it| it.function == "panic");
    let Some((above, below)) = panic.map(|it| (&frames[..it], &frames[it + 1..])) else {
        return Catcher::Server;
    };
    let (Some(recoverer), Some(raiser)) =
        (above.last(), below.iter().find(|it| !it.is_of_standard_library()))
    else {
        return Catcher::Server;
    };

    match recoverer.is_of_standard_library() {
        true => Catcher::Framework,
        false => by_packages(go_module(recoverer), go_module(raiser)),
    }
}

/// The directory of a dependency. The main module's has no version.
fn go_module<'a>(frame: &GoFrame<'a>) -> Option<&'a str> {
    let vendored = || frame.file.split_once("vendor/")?.1.rsplit_once('/');
    frame.file.split_once("@v").or_else(vendored).map(|it| it.0)
}

/// A stack trace does not show who caught it, but the record before it names the logger's class.
fn of_java(record: &str, report: &[String]) -> Catcher {
    let stack = report[1..].iter().take_while(|it| is_frame(it) || it.starts_with("Caused by"));
    let classes = Vec::from_iter(stack.filter_map(|it| Some(java::call(it)?.rsplit_once('.')?.0)));
    let Some(raiser) = classes.iter().position(|it| is_own_class(it)) else {
        return Catcher::Server;
    };

    let is_logger = |class: &&str| {
        let name = class.rsplit('.').next().unwrap_or(class).split('$').next().unwrap_or(class);
        record
            .split([' ', '\n', ':', '[', ']', '(', ')'])
            .any(|it| it.rsplit_once('.').is_some_and(|it| it.1 == name))
    };
    let logger = classes[raiser..].iter().copied().find(is_logger);
    match logger.map_or_else(
        || JAVA_CONTAINERS.iter().any(|it| record.contains(it)),
        |it| !is_own_class(it),
    ) {
        true => Catcher::Framework,
        false => Catcher::Server,
    }
}

/// Express and Koa print the bare stack of a handler's error.
fn of_javascript(frames: &[(usize, &str)]) -> Catcher {
    let is_installed = |call: &str| call.contains("/node_modules/");
    let scripts = frames.iter().map(|it| it.1).filter(|it| place::is_of_script(it));
    match scripts.skip_while(|it| is_installed(it)).any(is_installed) {
        true => Catcher::Unclear,
        false if frames.is_empty() => Catcher::Server,
        false => Catcher::LikelyServer,
    }
}

/// Whether the error in line `at` was caught and logged, or was the program's own way to stop. If
/// not, it has ended the process with this exit `code`.
pub(super) fn was_logged(lines: &[String], at: usize, code: i32) -> bool {
    let record = |at: usize| at.checked_sub(1).map_or("", |it| &lines[it]);
    if !ends_traceback(&lines[..at]) {
        // Each runtime has words of its own for an error that ends the process.
        let stack = Vec::from_iter(lines.iter().map(String::as_str).enumerate().skip(at));
        let is_recovered = place::go_frames(&stack)
            .first()
            .is_some_and(|it| it.function.starts_with("runtime/debug."));
        let is_exception = super::is_exception(&lines[at]) || java::exception(&lines[at]).is_some();
        let is_of_runtime = lines[at].contains("Exception in thread \"")
            || java::uncaught(record(at), &lines[at]).is_some()
            || super::node_js_error(lines).is_some();
        return is_recovered || is_exception && !is_of_runtime;
    }

    let frames = python::frames(lines, at);
    let Some(first) = frames.first().filter(|it| record(it.at).contains(python::TRACEBACK)) else {
        return false;
    };
    let is_at_top = ["", "<module>", "_run_module_as_main"].contains(&first.function);
    let has_own_code = !PYTHON_UNCAUGHT.contains(&code) && follows_record(lines, at);
    !is_at_top || (has_own_code || is_stop_request(&lines[at])) && !is_bug(&lines[at])
}

/// Whether a log ends with a traceback that the interpreter and a handler at the top level would
/// print alike, or with an error that the program may have raised in order to stop.
pub fn may_be_handled(log: &[String], code: i32) -> bool {
    let Some(&[at, ..]) = super::locate_crash(log).as_deref() else { return false };
    let has_own_code = !PYTHON_UNCAUGHT.contains(&code);
    // An error of the operating system quotes a path, which may have any word.
    let error = log[at].to_lowercase();
    let mentions_stop =
        !error.contains("[errno ") && STOP_WORDS.iter().any(|it| error.contains(it));

    let is_open = has_own_code || follows_record(log, at) || mentions_stop;
    ends_traceback(&log[..at]) && is_open && !is_bug(&log[at])
}

/// Whether the traceback of the error in line `at` may be attached to a log record.
fn follows_record(lines: &[String], at: usize) -> bool {
    let Some(header) = python::frames(lines, at).first().and_then(|it| it.at.checked_sub(1)) else {
        return false;
    };
    match &lines[..header] {
        // The record precedes the first error of a chain. Blank lines surround the link.
        [.., _error, _, link, _] if python::is_chain_link(link) => {
            follows_record(lines, header - 4)
        }
        [.., record] => ["WARNING", "ERROR", "CRITICAL"].iter().any(|it| record.contains(it)),
        [] => false,
    }
}

/// Whether an exception has the name of the request, or only that as its message.
/// `UncleanShutdown` and `OSError: SIGTERM lost a write` have neither.
fn is_stop_request(error: &str) -> bool {
    let (path, message) = error.split_once(": ").unwrap_or((error, ""));
    let name = path.rsplit('.').next().unwrap_or(path);
    STOP_REQUESTS.contains(&message) || STOP_REQUESTS.contains(&name)
}

fn is_bug(error: &str) -> bool {
    ErrorKind::of(error).is_defect() || is_mistake(error)
}
