//! Limits on memory that several parts of the checker share.

/// Maximum number of log entries in memory, at about 100 bytes each.
pub const ENTRIES_MAX: u64 = 4_000_000;

/// Maximum number of other records (votes, elections, requests) per invariant. Beyond this limit,
/// the outcome is unknown unless a violation is found.
pub(crate) const RECORDS_MAX: usize = 4_000_000;

/// Maximum number of nodes whose traces are checked.
pub const NODES_MAX: usize = 64;
