//! Superseded public names, one file per topic. Each is re-exported at its old path.

pub(crate) mod verify;
