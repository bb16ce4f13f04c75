//! Virtual time.

/// Virtual time in nanoseconds since the machine was created.
pub type Nanos = u64;

#[cfg(target_arch = "x86_64")]
pub(crate) const SECOND: Nanos = 1_000_000_000;

/// The default CLOCK_REALTIME at virtual time 0: 2023-11-14 22:13:20 UTC.
pub const EPOCH_NS: u64 = 1_700_000_000_000_000_000;
