//! Injected disk faults: which file operations they affect, and how.

/// What a fault does to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskEffect {
    /// A write or `fallocate` fails with this errno and changes nothing.
    WriteError(i32),
    /// A sync, or a write with `O_DSYNC`, fails.
    SyncError {
        /// The error number.
        errno: i32,
        /// The file's unsynced writes are lost, and a later sync succeeds without them.
        drop_dirty: bool,
    },
    /// A write ends early, at a sector boundary.
    ShortWrite,
    /// Writes and syncs block until the fault is removed.
    Stall,
}

/// A fault of one host's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskFault {
    /// What it does.
    pub effect: DiskEffect,
    /// The number of matching operations that succeed before the fault takes effect.
    pub skip: u64,
    /// Whether the fault affects only one operation. A disk stall ignores this flag.
    pub once: bool,
}

impl DiskFault {
    /// Creates a fault from its fields.
    pub fn new(effect: DiskEffect, skip: u64, once: bool) -> DiskFault {
        DiskFault { effect, skip, once }
    }
}
