//! Compares the local states of the nodes, because reads through the consensus protocol can hide a
//! replica that has diverged.

pub(crate) mod bursts;
pub(crate) mod continuity;
pub(crate) mod replicas;
