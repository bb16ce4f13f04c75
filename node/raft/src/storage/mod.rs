//! Term, vote, log and snapshot on disk: a write-ahead log and a snapshot's file, checksummed.
//!
//! [`mod@format`] turns records into bytes and back and decides what a damaged file means, without
//! I/O; [`snapshot_file`] replaces files so that a crash leaves the old or the new; [`wal`] reads
//! and writes the log, which moves from one of its [`log_files`] to the next, on a [`disk`] that may
//! forget what is not synced.
//!
//! The core goes on while the disk works. In real time a thread writes and syncs the log
//! ([`writer`]) and another saves snapshots ([`saver`]); in virtual time [`late`] keeps what is not
//! yet durable.

pub mod disk;
pub mod error;
pub mod format;
pub mod late;
pub mod log_files;
pub mod saver;
pub mod snapshot_file;
pub mod wal;
pub mod writer;
