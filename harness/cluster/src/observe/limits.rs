//! Limits of observers. Exceeding one makes the observation fail, unless noted.

/// Raft groups in a run.
pub const GROUPS_MAX: usize = 4_096;

/// Only this much of a log line is matched.
pub const LOG_LINE_BYTES_MAX: usize = 1 << 20;

/// The limit if the node prints state lines, the first of which lists its whole log.
pub const STATE_LINE_BYTES_MAX: usize = 64 << 20;

/// Records are sent to the decoder once this many bytes are buffered.
pub const BATCH_BYTES: usize = 256 << 10;

/// Files are read, and sent to the decoder, in chunks of this size.
pub const CHUNK_BYTES: usize = 256 << 10;
