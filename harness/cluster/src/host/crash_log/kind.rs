//! Classifies an error by its message. Each excuse applies only to its own kind.

use super::memory_fault::names_fault;
use crate::host::ansi::without_colours;

/// The ends of the names of error types, and lower-case parts of messages.
struct Words {
    types: &'static [&'static str],
    messages: &'static [&'static str],
}

const LOST_CONNECTION: Words = Words {
    types: &[
        // Java
        "ConnectException",
        "SocketException",
        "SocketTimeoutException",
        // Python
        "BrokenPipeError",
        "ConnectionAbortedError",
        "ConnectionError",
        "ConnectionRefusedError",
        "ConnectionResetError",
        "RemoteDisconnected",
        // Node.js
        "ECONNREFUSED",
        "ECONNRESET",
        "EPIPE",
    ],
    messages: &[
        "connection reset",
        "connection refused",
        "broken pipe",
        "endpoint is not connected",
    ],
};

const END_OF_FILE: Words =
    Words { types: &["EOFException", "EOFError"], messages: &["unexpectedeof"] };
const END_OF_STREAM: Words = Words { types: &["IncompleteReadError"], messages: &[] };

const INTERRUPTION: Words = Words {
    types: &[
        // Java
        "AsynchronousCloseException",
        "CancellationException",
        "CancelledKeyException",
        "ClosedByInterruptException",
        "ClosedChannelException",
        "ClosedException",
        "ClosedSelectorException",
        "InterruptedException",
        "InterruptedIOException",
        "RejectedExecutionException",
        // Python
        "CancelledError",
        "InterruptedError",
        "KeyboardInterrupt",
        "SystemExit",
        // Node.js
        "AbortError",
        // Rust
        "ChannelClosed",
        "RecvError",
        "SendError",
    ],
    messages: &[
        "bad file descriptor",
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
    ],
};

/// Errors of the program itself, even if their message quotes a disconnection.
const MISTAKES: [&str; 6] = [
    "AttributeError",
    "java.lang.ClassCastException",
    "KeyError",
    "NameError",
    "ReferenceError",
    "TypeError",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    MemoryFault,
    Assertion,
    /// The other end closed a connection in the ordinary way.
    EndOfStream,
    /// A connection or a file ended early.
    EndOfInput,
    /// A connection was reset or refused.
    LostConnection,
    /// A thread was interrupted, or its own process closed its socket or its channel.
    Interruption,
    Other,
}

impl Words {
    fn describe(&self, error: &str, lower: &str) -> bool {
        let mut words = error.split(|it: char| !it.is_alphanumeric());
        words.any(|word| self.types.iter().any(|it| word.ends_with(it)))
            || self.messages.iter().any(|it| lower.contains(it))
    }
}

impl ErrorKind {
    pub fn of(error: &str) -> ErrorKind {
        let lower = error.to_lowercase();
        let is = |words: &Words| words.describe(error, &lower);

        if names_fault(error) {
            ErrorKind::MemoryFault
        } else if lower.contains("assert") {
            ErrorKind::Assertion
        } else if is_mistake(error) {
            ErrorKind::Other
        } else if is(&END_OF_STREAM) {
            ErrorKind::EndOfStream
        } else if is(&END_OF_FILE) {
            ErrorKind::EndOfInput
        } else if is(&LOST_CONNECTION) {
            ErrorKind::LostConnection
        } else if is(&INTERRUPTION) {
            ErrorKind::Interruption
        } else {
            ErrorKind::Other
        }
    }

    /// Whether no correct program has such an error, whatever happens to it.
    pub fn is_defect(self) -> bool {
        matches!(self, ErrorKind::MemoryFault | ErrorKind::Assertion)
    }

    pub fn may_follow_shutdown(self) -> bool {
        !self.is_defect() && self != ErrorKind::Other
    }
}

/// Whether an error is of a type that no program raises in order to stop.
pub(super) fn is_mistake(error: &str) -> bool {
    MISTAKES.iter().any(|it| error.starts_with(it))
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
    use super::ErrorKind::*;
    use super::*;

    #[test]
    fn an_error_is_known_by_its_type_or_by_its_exact_words() {
        for (error, kind) in [
            ("java.io.IOException: Stream closed", Interruption),
            ("SystemExit: 0", Interruption),
            ("panic: context canceled", Interruption),
            ("`Err` value: RecvError", Interruption),
            ("java.io.EOFException", EndOfInput),
            ("TypeError: can only concatenate str (not \"ConnectionResetError\")", Other),
            ("ConnectionAbortedError", LostConnection),
            ("Error: read ECONNRESET", LostConnection),
            ("asyncio.exceptions.IncompleteReadError: 0 bytes read", EndOfStream),
            ("the index fell in state Closed", Other),
            ("Interrupt received", Other),
            ("SenderStateCorruptException", Other),
            ("AssertionError: Broken pipe", Assertion),
            ("java.lang.NullPointerException: connection reset", MemoryFault),
        ] {
            assert_eq!(ErrorKind::of(error), kind, "{error}");
        }
    }
}
