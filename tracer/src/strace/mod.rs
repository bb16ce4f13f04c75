//! Syscall logs in strace's notation, and the handover of tracees to a debugger.

pub(crate) mod follower;
mod format;
pub(crate) mod log;
pub(crate) mod release;
