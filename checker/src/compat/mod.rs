//! Superseded public names, one file per topic. Each is re-exported at its old path.

pub mod questions;
mod transactions;
