//! Starts tracees, and untraced processes beside them.

pub(crate) mod helper;
pub(crate) mod open_files;
pub(crate) mod root;
pub(crate) mod seccomp;
pub(crate) mod spawn;
