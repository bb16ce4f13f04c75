//! The request of a debugger, and its results.

use std::ops::Range;
use std::sync::Arc;

use crate::time::Nanos;

/// A line of the syscall log.
#[derive(Clone, Debug)]
pub struct Line {
    /// Virtual time.
    pub time: Nanos,
    /// The TID in the program's PID namespace.
    pub thread: i32,
    /// A syscall or signal in strace's notation.
    pub text: String,
}

/// Receives the syscall log.
pub type Sink = Arc<dyn Fn(Line) + Send + Sync>;

/// Where to freeze, and what to log until then.
#[derive(Clone, Default)]
pub struct Request {
    /// Freezes before anything happens at or after this time.
    pub at: Nanos,
    /// If set, execution continues past `at` to the first syscall entry or signal whose text
    /// contains this string.
    pub before: Option<String>,
    /// Logs the syscalls of this interval.
    pub log: Option<(Range<Nanos>, Sink)>,
    /// Serves gdb from that moment on. The machine then freezes only when the stub is done with it.
    #[doc(hidden)]
    pub stub: Option<super::Stub>,
}

impl Request {
    /// The time at which to freeze unconditionally.
    pub fn deadline(&self) -> Option<Nanos> {
        self.before.is_none().then_some(self.at)
    }

    /// Whether syscalls at this time must be decoded.
    pub fn follows(&self, now: Nanos) -> bool {
        self.log.as_ref().is_some_and(|(times, _)| times.contains(&now))
            || (self.before.is_some() && now >= self.at)
    }
}

/// The match of [`Request::before`].
#[derive(Clone, Debug)]
pub struct Hit {
    /// The TID in the tracer's PID namespace.
    pub tid: i32,
    /// The syscall, which has not been executed, or the undelivered signal.
    pub line: Line,
}
