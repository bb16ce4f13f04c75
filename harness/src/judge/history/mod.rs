//! Checks one client history: selects the model, runs its checker and words the findings.

pub(super) mod by;
mod coverage;
pub(super) mod durability;
pub(super) mod events;
pub(super) mod file;
pub(super) mod findings;
pub(super) mod init;
mod maelstrom;
pub(super) mod model;
pub(super) mod object;
mod performance;
pub(super) mod questions;
mod quiet;
pub(super) mod revisioned;
mod rivals;
pub(super) mod tally;
pub(super) mod transactions;
mod workload;
