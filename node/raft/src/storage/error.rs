//! Storage errors.

use std::io;
use std::path::PathBuf;

use super::format::Damage;

/// A failure to read or write the log or the snapshot.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// A system call failed.
    #[error("cannot {what} {}: {source}", path.display())]
    Io {
        /// The operation, as a verb.
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The log file is corrupt, or is not this node's.
    #[error("cannot use the write-ahead log {}: {damage}", path.display())]
    Damaged { path: PathBuf, damage: Damage },
    /// The snapshot is corrupt, or inconsistent with the log.
    #[error("cannot use the snapshot {}: {what}", path.display())]
    Snapshot { path: PathBuf, what: String },
    /// A record is inconsistent with the preceding ones.
    #[error("cannot write to {}: {what}", path.display())]
    Record { path: PathBuf, what: String },
}
