//! Fatal errors of a node.

use std::io;
use std::path::PathBuf;

use crate::storage::error::WalError;

use super::launch::LaunchError;

/// An error on which the node exits.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// On stdio and in lockstep: `init` is invalid.
    #[error("init: {0}")]
    Launch(#[from] LaunchError),
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error("cannot listen on {address} for {whom}: {source}")]
    Listen {
        address: String,
        /// Clients or peers.
        whom: &'static str,
        source: io::Error,
    },
    #[error("cannot write the trace {}: {source}", path.display())]
    Trace { path: PathBuf, source: io::Error },
    /// I/O on stdin or stdout failed.
    #[error("cannot {what}: {source}")]
    Pipe {
        /// The operation, as a verb phrase.
        what: &'static str,
        source: io::Error,
    },
    /// A line on stdin violates the lockstep protocol.
    #[error("not a step: {0}")]
    Step(String),
    /// Setting up a thread, the runtime or signal handling failed.
    #[error("cannot {what}: {source}")]
    System {
        /// The operation, as a verb phrase.
        what: &'static str,
        source: io::Error,
    },
}
