//! Tracer errors.

use nix::errno::Errno;

/// A failure to start or trace a program.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// ptrace or waitpid failed.
    #[error("cannot {what} thread {thread}: {}", errno.desc())]
    Refused {
        /// The operation.
        what: &'static str,
        /// The TID.
        thread: i32,
        /// The cause.
        errno: Errno,
    },
    /// A program could not be started.
    #[error("cannot start {program}: {why}")]
    Start {
        /// Its `argv[0]`.
        program: String,
        /// The cause.
        why: String,
    },
    /// An operation on the tracer's own files or sockets failed.
    #[error("cannot {what}: {}", errno.desc())]
    Own {
        /// The operation.
        what: &'static str,
        /// The cause.
        errno: Errno,
    },
    /// A thread does not return control to the scheduler.
    #[error(
        "{program} does not yield: thread {thread} is {state}. In lockstep a program must not \
         spin or compute for long without a system call, or wait for a process outside the run"
    )]
    Stuck {
        /// The name of its executable.
        program: String,
        /// The thread's number in creation order, from 0.
        thread: u32,
        /// Whether it is computing or blocked in a syscall.
        state: String,
    },
}

impl TraceError {
    /// Whether the tracee was killed externally.
    pub(crate) fn is_tracee_gone(&self) -> bool {
        matches!(self, TraceError::Refused { errno: Errno::ESRCH | Errno::ECHILD, .. })
    }

    pub(crate) fn own(what: &'static str, error: &std::io::Error) -> TraceError {
        TraceError::Own { what, errno: Errno::from_raw(error.raw_os_error().unwrap_or(0)) }
    }
}
