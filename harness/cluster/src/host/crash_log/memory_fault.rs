//! Distinguishes a memory fault from a deliberate exit.
//!
//! After a storage fault, a node may stop deliberately: with an exit code, a fatal log record, a
//! failed assertion or an explicit panic. A nil dereference or an out-of-bounds index is still a
//! bug, whether the kernel or the language's runtime detects it.

use nix::libc::{SIGBUS, SIGFPE, SIGILL, SIGSEGV};

use super::{ends_traceback, is_exception, is_frame, locate, panic_at};
use crate::host::guardian::ExitStatus;

/// A shell exits with this plus the signal number if its child died of a signal.
const SHELL_SIGNAL_BASE: i32 = 128;

/// Messages that come from runtimes and signal handlers, not from application code.
const FAULTS: &[&str] = &[
    // Signal handlers, sanitizers and glibc
    "SIGSEGV",
    "SIGBUS",
    "SIGILL",
    "SIGFPE",
    "Segmentation fault",
    "signal: 11",
    "signal 11",
    "ERROR: AddressSanitizer",
    "double free",
    "(): invalid pointer",
    "stack smashing detected",
    // Go
    "nil pointer dereference",
    "runtime error: index out of range",
    "runtime error: slice bounds out of range",
    "runtime error: integer divide by zero",
    "runtime error: makeslice",
    "assignment to entry in nil map",
    "interface conversion: ",
    "send on closed channel",
    "close of closed channel",
    "close of nil channel",
    "fatal error: concurrent map ",
    "fatal error: fault",
    "fatal error: stack overflow",
    "fatal error: unexpected signal",
    // Rust
    "on a `None` value",
    "index out of bounds: the len is",
    "out of range for slice",
    "slice index starts at",
    "attempt to divide by zero",
    " with overflow",
    " has overflowed its stack",
    // Java
    "NullPointerException",
    "IndexOutOfBoundsException",
    "NegativeArraySizeException",
    "StackOverflowError",
    // Python and Node.js
    "'NoneType' object",
    "IndexError: ",
    "UnboundLocalError: ",
    "TypeError: Cannot read propert",
    "TypeError: Cannot set propert",
];

/// Whether a process died of a memory fault, given the [excerpt](super::excerpt) of its log.
///
/// With `has_corrupt_files`, SIGBUS does not count: the kernel raises it for an access beyond the
/// end of a truncated mapped file.
pub fn is_memory_fault(status: ExitStatus, log: &[String], has_corrupt_files: bool) -> bool {
    let signal = signal_of(status);
    let cause = locate(log);
    let first = cause.first().copied().unwrap_or(0);
    let is_bus_error = signal == SIGBUS || log[first..].iter().any(|it| it.contains("SIGBUS"));
    if has_corrupt_files && is_bus_error {
        return false;
    }
    // Some assertions abort by a deliberate invalid access, so a signal after a failed assertion is
    // not a memory fault. Rust panics are excluded: a panic only unwinds one thread, and cannot be
    // the cause of the signal.
    let has_asserted = cause
        .first()
        .is_some_and(|&at| panic_at(log, at).is_some() && !log[at].contains(" panicked at "));
    let is_signalled = matches!(signal, SIGSEGV | SIGBUS | SIGILL | SIGFPE) && !has_asserted;
    // A program that wraps a fault in an exception of its own has handled it.
    let is_unhandled = |&at: &usize| !is_root_cause(&log[at]) && names_fault(&log[at]);
    is_signalled || cause.iter().any(is_unhandled) && !may_be_survived(log, first)
}

pub(super) fn names_fault(message: &str) -> bool {
    FAULTS.iter().any(|fault| message.contains(fault))
}

/// The signal that ended a process, or the child of a shell. Other exits give no valid signal.
pub fn signal_of(status: ExitStatus) -> i32 {
    match status {
        ExitStatus::Signal { signal, .. } => signal,
        ExitStatus::Code { code } => code - SHELL_SIGNAL_BASE,
    }
}

fn is_root_cause(line: &str) -> bool {
    line.starts_with("Caused by:")
}

/// Whether line `at` is an exception after which the process kept logging.
fn may_be_survived(log: &[String], at: usize) -> bool {
    (is_exception(&log[at]) || ends_traceback(&log[..at]))
        && !log[at].starts_with("Exception in thread \"main\"")
        && log[at + 1..].iter().any(|line| !is_frame(line) && !is_root_cause(line))
}

#[cfg(test)]
mod tests {
    use super::super::excerpt;
    use super::*;

    /// Each row is `verdict | status | log`. A negative status is a signal. The verdict `bus` is a
    /// fault unless files are corrupt.
    const EXITS: &str = "
        fault | 2 | panic: runtime error: invalid memory address or nil pointer dereference\n\
            [signal SIGSEGV: segmentation violation]\n\ngoroutine 1 [running]:\nmain.f()
        fault | 2 | panic: runtime error: index out of range [3] with length 0 [recovered]\n\tpanic: job
        fault | 1 | {\"level\":\"fatal\",\"panic\":\"runtime error: slice bounds out of range\"}
        fault | 2 | fatal error: fault\n[signal SIGSEGV: segmentation violation]
        fault | 101 | thread 'a' panicked at a.rs:1:2:\nindex out of bounds: the len is 0 but the index is 0
        fault | 1 | java.io.IOException: full\njava.lang.NullPointerException\n\tat a.B.run(B.java:3)
        fault | 1 | Exception in thread \"main\" java.lang.NullPointerException\nclosing
        fault | 1 | Traceback (most recent call last):\n  File \"a.py\"\nTypeError: 'NoneType' object
        fault | -6 | free(): double free detected in tcache 2
        fault | -11 | cannot write: Input/output error
        fault | -11 | thread 'a' panicked at a.rs:1:2:\ncannot write
        fault | -4 |
        fault | 139 | starting
        bus | -7 | starting
        bus | 2 | fatal error: fault\n[signal SIGBUS: bus error]
        refusal | 1 |
        refusal | 1 | {\"level\":\"fatal\",\"msg\":\"failed to save\",\"error\":\"input/output error\"}
        refusal | 2 | panic: sync: input/output error\n\ngoroutine 1 [running]:\nmain.f()
        refusal | 2 | panic: bad checksum\n\tpanic: runtime error: nil pointer dereference
        refusal | 1 | http: panic serving: runtime error: nil pointer dereference\ncannot write
        refusal | 101 | thread 'a' panicked at a.rs:1:2:\ncalled `Result::unwrap()` on an `Err` value
        refusal | 1 | java.lang.NullPointerException\n\tat a.B.run(B.java:3)\nthe disk has failed
        refusal | 1 | java.io.IOException: corrupt\nCaused by: java.lang.IndexOutOfBoundsException
        refusal | 1 | runtime error: cannot write
        refusal | -6 | a: a.c:3: main: Assertion `written > 0' failed.
        refusal | -11 | === ASSERTION FAILED ===\n==> aof.c:1 'written' is not true";

    #[test]
    fn memory_faults_are_distinguished_from_deliberate_exits() {
        for row in EXITS.split("\n        ").skip(1) {
            let [verdict, status, log] = Vec::from_iter(row.split('|').map(str::trim))[..] else {
                panic!("{row}")
            };
            let status = match status.parse::<i32>().unwrap() {
                code @ 0.. => ExitStatus::Code { code },
                signal => ExitStatus::Signal { signal: -signal, core: false },
            };
            let found =
                [false, true].map(|corrupt| is_memory_fault(status, &excerpt(log), corrupt));
            assert_eq!(found, [verdict != "refusal", verdict == "fault"], "{row}");
        }
    }
}
