//! The places where a run differs from Linux, or may not repeat.

use std::fmt;

use crate::kernel::state::Kernel;
use crate::limits;

/// Something that a program did, and that the tracer cannot emulate or control.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Caveat {
    /// The name of the executable.
    pub program: String,
    /// The name of its host.
    pub host: String,
    /// A predicate, such as "called io_uring_setup, which is unsupported".
    pub what: String,
    /// Whether real time or real randomness may have reached the run.
    pub may_diverge: bool,
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {} {}", self.program, self.host, self.what)
    }
}

impl Kernel {
    /// Records a caveat about a thread's program, once per host.
    pub(crate) fn caveat(&mut self, at: usize, what: String, may_diverge: bool) {
        let (program, host) = (self.process(at).name.clone(), self.host(at).name.clone());
        let caveat = Caveat { program, host, what, may_diverge };
        let has_room = self.caveats.iter().filter(|it| it.may_diverge == may_diverge).count()
            < limits::CAVEATS_MAX;
        if has_room && !self.caveats.contains(&caveat) {
            if let Some(journal) = self.digest.journal() {
                journal.caveat(caveat.clone());
            }
            self.caveats.push(caveat);
        }
    }
}
