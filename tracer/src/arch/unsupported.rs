//! The interface of a build without the tracer. There is no `Machine`, and clocks cannot be
//! intercepted.

use std::io;
use std::process::{Child, Command, ExitCode};

/// There is no helper process to run.
pub fn run_if_asked() -> Option<ExitCode> {
    None
}

/// Starts a command. There are no machines to synchronise with.
///
/// # Errors
/// As for [`Command::spawn`].
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    command.spawn()
}

/// The syscall journal of a traced run: uninhabited.
#[derive(Debug)]
pub enum Journal {}

impl Journal {
    /// Cannot be called.
    pub fn first_difference(&self, _other: &Journal) -> Option<String> {
        match *self {}
    }
}

/// There is no instruction decoder, so binaries cannot be compared.
pub mod symbols {
    use std::path::Path;

    pub use crate::changes::{Changed, Changes, Incomparable};

    /// Refuses to compare two builds.
    ///
    /// # Errors
    /// Always [`Incomparable::Architecture`].
    pub fn changes(_base: &Path, _candidate: &Path) -> Result<Changes, Incomparable> {
        Err(Incomparable::Architecture)
    }
}

/// Clock faults in real time: every operation fails.
pub mod real_time {
    use std::io;
    use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

    use crate::Unsupported;
    pub use crate::skew::ClockError;

    /// Refuses to intercept the clocks of this process.
    ///
    /// # Errors
    /// Always [`Unsupported`].
    pub fn filter() -> io::Result<OwnedFd> {
        Err(io::Error::other(Unsupported))
    }

    #[doc(hidden)]
    pub use filter as filter_users;

    /// Clocks that cannot be set.
    #[derive(Debug)]
    pub struct Clocks(OwnedFd);

    impl Clocks {
        /// Takes the descriptor that [`filter`] would return.
        pub fn new(calls: OwnedFd) -> Clocks {
            Clocks(calls)
        }

        #[doc(hidden)]
        pub fn for_users(calls: OwnedFd) -> Clocks {
            Clocks(calls)
        }

        /// There is no drift to inherit.
        #[must_use]
        pub fn after(self, _before: &Clocks) -> Clocks {
            self
        }

        /// Returns false: the clocks were not set.
        pub fn set(
            &mut self,
            _error: ClockError,
            _processes: impl IntoIterator<Item = i32>,
        ) -> bool {
            false
        }

        /// Refuses to answer a system call.
        ///
        /// # Errors
        /// Always [`Unsupported`].
        pub fn answer(&mut self) -> io::Result<()> {
            Err(io::Error::other(Unsupported))
        }
    }

    impl AsFd for Clocks {
        fn as_fd(&self) -> BorrowedFd<'_> {
            self.0.as_fd()
        }
    }
}
