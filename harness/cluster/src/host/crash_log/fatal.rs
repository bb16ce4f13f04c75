//! Tells an exit that a panic, an exception or a sanitizer caused from an ordinary one.
//!
//! A server may log a panic, survive it, and exit later for another reason. So a report counts only
//! if its runtime prints it for fatal errors alone, or if the process exits right after it.

use std::time::Duration;

use nix::libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};

use super::kind::is_undefined;
use super::memory_fault::{is_memory_fault, signal_of};
use super::{
    NODE_JS, PANIC_PREFIXES, catcher, ends_traceback, identity, is_exception, is_frame,
    locate_crash, panic_at,
};
use crate::host::guardian::ExitStatus;
use crate::host::stop_signal::is_orderly;

/// The time in which a runtime exits after its report.
const EXIT_TIME: Duration = Duration::from_millis(100);
/// The exit codes after a panic.
const GO_PANIC: i32 = 2;
const RUST_PANIC: i32 = 101;
/// Reports that end a process with any non-zero code.
const FATAL_REPORTS: &[&str] =
    &["ERROR: AddressSanitizer", "WARNING: MemorySanitizer", "Exception in thread \"main\""];
/// Go reports a signal outside Go code without a panic.
const GO_SIGNALS: &[&str] = &["SIGSEGV: ", "SIGBUS: ", "SIGILL: ", "SIGFPE: ", "SIGABRT: "];

/// Whether a node crashed, as opposed to being stopped or exiting by its own decision.
pub fn has_crashed(status: ExitStatus, log: &[String]) -> bool {
    let is_fatal =
        [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP].contains(&signal_of(status));
    match status {
        _ if is_orderly(status) => false,
        ExitStatus::Signal { .. } => true,
        _ if is_fatal => true,
        ExitStatus::Code { code } => match locate_crash(log).map(|it| it[0]) {
            Some(at) if catcher::was_logged(log, at, code) => false,
            // Python's exit handlers may log after its traceback.
            Some(at) if ends_traceback(&log[..at]) || is_memory_fault(status, log, false) => true,
            _ => is_crash(code, &log.join("\n"), Duration::ZERO),
        },
    }
}

/// Whether a process crashed, given its own stderr, and the `silence` between that and its exit.
pub fn is_crash(code: i32, stderr: &str, silence: Duration) -> bool {
    let lines = identity::plain(&Vec::from_iter(stderr.lines().map(str::to_owned)));
    match code {
        0 => false,
        GO_PANIC if has_go_traceback(&lines) => true,
        RUST_PANIC if stderr.contains(" panicked at ") => true,
        _ if FATAL_REPORTS.iter().any(|it| stderr.contains(it)) => true,
        _ => silence <= EXIT_TIME && ends_with_report(&lines),
    }
}

/// Whether Go's runtime printed the last panic. A program that recovers prints `debug.Stack`, or
/// goes on logging.
fn has_go_traceback(lines: &[String]) -> bool {
    let is_start =
        |line: &String| PANIC_PREFIXES.iter().chain(GO_SIGNALS).any(|it| line.starts_with(it));
    let Some(start) = lines.iter().rposition(is_start) else { return false };

    let mut stack = lines[start..].iter().skip_while(|it| !it.starts_with("goroutine "));
    let is_of_runtime = stack.nth(1).is_some_and(|it| !it.starts_with("runtime/debug.Stack"));
    // After a signal, the registers follow the stacks, and `gs` is the last.
    is_of_runtime && lines.last().is_some_and(|it| is_frame(it) || it.starts_with("gs "))
}

/// Whether the last message is a panic, a failed assertion, an exception or undefined behaviour.
fn ends_with_report(lines: &[String]) -> bool {
    let is_detail = |line: &str| {
        is_frame(line)
            || ["[signal ", "panic(", "SUMMARY: ", "}"].iter().any(|it| line.starts_with(it))
    };
    let Some(last) = lines.iter().rposition(|it| !is_detail(it)) else { return false };

    // Without a stack, `Error: …` is the usual form of a deliberate exit.
    let has_stack =
        lines[last + 1..].iter().any(|it| it.starts_with("    at ") || it.starts_with("\tat "));
    let is_node_js = lines[last..].iter().any(|it| it.starts_with(NODE_JS));
    let is_thrown = has_stack && is_exception(lines[last].trim_start_matches("Caused by: "));
    if is_thrown || is_node_js || ends_traceback(&lines[..last]) {
        return true;
    }

    let panic = locate_crash(lines).and_then(|located| panic_at(lines, located[0]));
    is_undefined(&lines[last]) || panic.is_some_and(|it| it.contains(&last))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GO: &str = "\n\ngoroutine 1 [running]:\nmain.f()\n\t/a.go:5 +0x1d\n";
    const RUST: &str = "thread 'a' panicked at a.rs:1:2:\ngap\nnote: run with a backtrace\n";
    const PYTHON: &str =
        "Traceback (most recent call last):\n  File \"a.py\", line 1\nlog.Gap: 7\n";

    #[test]
    fn a_report_is_a_crash_only_if_it_ended_the_process() {
        let (always, at_once, never) = ([true, true], [true, false], [false, false]);
        let recovered = GO.replace("main.f", "runtime/debug.Stack");

        for (code, stderr, expected) in [
            (2, &["fatal error: concurrent map writes", GO, GO][..], always),
            (2, &["SIGSEGV: segmentation violation", GO, "rax    0x0\ngs     0x0"], always),
            (101, &[RUST, "closing"], always),
            (1, &["Exception in thread \"main\" a.Gap\n\tat a.B.c(B.java:3)\nclosing"], always),
            (1, &["==1==ERROR: AddressSanitizer: heap-use-after-free\n==1==ABORTING"], always),
            (2, &["panic: gap", &recovered], at_once),
            (1, &[RUST], at_once),
            (1, &[PYTHON], at_once),
            (1, &["TypeError: x\n    at f (a.js:1:2) {\n  code: 1\n}\n\nNode.js v20.1.0"], at_once),
            (1, &["a.c:3:5: runtime error: signed integer overflow"], at_once),
            (0, &[PYTHON], never),
            (1, &[PYTHON, "reloading"], never),
            (1, &[RUST, "FATAL no leader"], never),
            (2, &["panic: gap", GO, "reloading"], never),
            (2, &["http: panic serving 10.0.0.1:7: runtime error: gap", GO], never),
            (2, &["SIGQUIT: quit", GO], never),
            (1, &["Error: no leader"], never),
            (101, &["no leader"], never),
        ] {
            let found = [0, 5].map(|it| is_crash(code, &stderr.concat(), Duration::from_secs(it)));
            assert_eq!(found, expected, "{code} {stderr:?}");
        }
    }

    #[test]
    fn a_node_that_was_asked_to_stop_may_only_exit_or_die_of_the_signal() {
        let has_crashed = |status: i32, log: &str| {
            let status = match status {
                0.. => ExitStatus::Code { code: status },
                _ => ExitStatus::Signal { signal: -status, core: false },
            };
            has_crashed(status, &super::super::excerpt(log))
        };
        for (status, log) in [(0, PYTHON), (-15, RUST), (-9, ""), (143, PYTHON), (1, "stopped")] {
            assert!(!has_crashed(status, log), "{status} {log}");
        }
        let recovered = format!(
            "panic: nil pointer dereference{}closed",
            GO.replace("main.f", "runtime/debug.Stack")
        );
        let in_thread = PYTHON.replace("line 1", "line 1, in serve");
        assert!(!has_crashed(1, &PYTHON.replace("log.Gap: 7", "Stop: SIGTERM")));
        for log in ["ignored: TypeError: Cannot read properties of null", &recovered, &in_thread] {
            assert!(!has_crashed(1, log), "{log}");
        }
        let mistake = format!("ERROR stopping\n{}", PYTHON.replace("log.Gap", "KeyError"));
        assert!(has_crashed(1, &format!("{PYTHON}INFO closed")) && has_crashed(1, &mistake));

        // The interpreter prints the same after an unrelated record, so the judge leaves these open.
        let after_record = format!("ERROR lost a peer\n{PYTHON}");
        let with = |error: &str| PYTHON.replace("log.Gap: 7", error);
        let chain = format!("{after_record}\nDuring handling of the above exception\n\n{PYTHON}");
        for (code, log) in [
            (1, &after_record),
            (1, &chain),
            (120, &after_record),
            (3, &PYTHON.to_owned()),
            (1, &with("UncleanShutdown: 7")),
            (1, &with("RuntimeError: received signal 15")),
        ] {
            assert!(has_crashed(code, log), "{log}");
            assert!(catcher::may_be_handled(&super::super::excerpt(log), code), "{log}");
        }
        for log in [PYTHON, &with("OSError: [Errno 2] No such file: 'shutdown.log'")] {
            assert!(!catcher::may_be_handled(&super::super::excerpt(log), 1), "{log}");
        }
        assert!(!has_crashed(3, &chain) && !has_crashed(1, &with("server.Shutdown")));

        let go = format!("panic: gap{GO}");
        for (status, log) in [(-11, ""), (-6, ""), (134, ""), (2, &go), (101, RUST), (1, PYTHON)] {
            assert!(has_crashed(status, log), "{status} {log}");
        }
    }
}
