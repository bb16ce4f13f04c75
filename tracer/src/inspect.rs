//! A debugger's requests: where to freeze, and which syscalls to log.

use std::ops::Range;
use std::sync::Arc;

use crate::time::Nanos;

/// A line of the syscall log.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct Request {
    /// Freezes before anything happens at or after this time.
    pub at: Nanos,
    /// Runs on from `at` to the first syscall entry or signal whose text contains this.
    pub before: Option<String>,
    /// Logs the syscalls of this interval.
    pub log: Option<(Range<Nanos>, Sink)>,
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
#[non_exhaustive]
pub struct Hit {
    /// The TID in the tracer's PID namespace.
    pub tid: i32,
    /// The syscall, which has not been executed, or the undelivered signal.
    pub line: Line,
}

#[cfg(target_arch = "x86_64")]
pub use crate::strace::follower::Follower;

/// Syscalls cannot be followed on this architecture.
#[cfg(not(target_arch = "x86_64"))]
#[non_exhaustive]
pub struct Follower;

#[cfg(not(target_arch = "x86_64"))]
impl Follower {
    /// # Errors
    /// Always.
    pub fn attach(_: Vec<i32>, _: Request, _: Nanos) -> std::io::Result<Follower> {
        Err(std::io::Error::other(crate::Unsupported))
    }

    /// Does nothing.
    pub fn set_time(&self, _: Nanos) {}

    /// Always `None`.
    pub fn hit(&self) -> Option<Hit> {
        None
    }
}
