//! The result of a syscall handler.

use nix::errno::Errno;

use crate::scheduler::thread::Condition;
use crate::time::Nanos;

pub(crate) enum Action {
    /// The kernel executes the syscall unchanged.
    Passthrough,
    /// The syscall is skipped and returns this value.
    Return(i64),
    /// The handler has already executed the syscall.
    Done,
    /// The thread blocks until the deadline or the condition.
    Block(Option<Nanos>, Condition),
    /// Like `Block`, but after a non-blocking attempt. On wakeup the syscall is entered again.
    Retry(Option<Nanos>, Condition),
    Exited,
}

impl Action {
    pub(super) fn error(errno: Errno) -> Action {
        Action::Return(-(errno as i64))
    }
}
