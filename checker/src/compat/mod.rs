//! Superseded public names, one file per topic. Each is re-exported at its old path.

pub mod gap_tags;
pub mod questions;
mod transactions;
