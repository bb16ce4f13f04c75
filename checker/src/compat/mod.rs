//! Superseded public names, one file per topic. Each is re-exported at its old path.

pub mod gap_tags;
mod invariants;
pub mod questions;
mod transactions;
