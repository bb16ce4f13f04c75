//! The file system model: power loss and a deterministic `/proc`.

pub(crate) mod directory;
pub(crate) mod disk;
pub(crate) mod faults;
pub(crate) mod procfs;
pub(crate) mod watch;
