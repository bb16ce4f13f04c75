//! The file system model: power loss, virtual inodes and a deterministic `/proc`.

pub(crate) mod directory;
pub(crate) mod disk;
pub(crate) mod etc;
pub(crate) mod faults;
pub(crate) mod file;
pub(crate) mod in_flight;
pub(crate) mod inodes;
mod journal;
pub(crate) mod lookups;
pub(crate) mod loss;
pub(crate) mod mappings;
pub(crate) mod outside;
pub(crate) mod procfs;
pub(crate) mod sysfs;
pub(crate) mod unsynced;
pub(crate) mod watch;

#[cfg(test)]
mod tests;
