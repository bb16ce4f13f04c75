//! Checks one client history: selects the checker, runs it and reports its findings.

mod accesses;
mod activity;
mod ambiguous_model;
pub(super) mod checker_choice;
mod coverage;
mod damage;
pub(super) mod durability;
pub(super) mod events;
pub(super) mod file;
pub(super) mod findings;
pub(super) mod init;
mod maelstrom;
pub(super) mod merge;
pub(super) mod message_stream;
pub(super) mod model;
pub(super) mod object;
mod performance;
mod quiescence;
pub(super) mod revisioned;
pub(super) mod split;
pub(super) mod staleness;
pub(super) mod tally;
pub(super) mod transactions;
pub(super) mod workload_checks;
mod workload_detection;
mod wrapped_reads;
mod wrapper;
