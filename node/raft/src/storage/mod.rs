//! Stable storage: a checksummed write-ahead log for term, vote and entries, and a snapshot file.
//!
//! [`mod@format`] encodes records and classifies corruption, without I/O. [`wal`] reads and writes
//! the log, and rotates through its [`log_files`] on a [`disk`] that may lose unsynced writes.
//! [`snapshot_file`] replaces files atomically.
//!
//! The core never blocks on the disk. In real time, one thread writes and syncs the log
//! ([`writer`]) and another saves snapshots ([`saver`]). In virtual time, [`late`] holds the
//! pending writes.

pub mod disk;
pub mod error;
pub mod format;
pub mod late;
pub mod log_files;
pub mod saver;
pub mod snapshot_file;
pub mod wal;
pub mod writer;
