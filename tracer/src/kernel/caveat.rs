//! The places where a run differs from Linux, or may not repeat.

use std::fmt;

/// Something that a program did, and that the tracer cannot emulate or control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caveat {
    /// The name of the executable.
    pub program: String,
    /// The name of its host.
    pub host: String,
    /// What the program did, such as "called io_uring_setup, which is unsupported".
    pub what: String,
    /// Whether real time or real randomness may have reached the run.
    pub may_diverge: bool,
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {} {}", self.program, self.host, self.what)
    }
}
