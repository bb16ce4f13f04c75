//! The state that is replayed from the traces. The rules read it, and never change it.

pub(crate) mod campaigns;
pub(crate) mod claims;
pub(crate) mod cluster;
pub(crate) mod committed;
pub(crate) mod configuration;
pub(crate) mod durable_marks;
pub(crate) mod entry_table;
pub(crate) mod facts;
pub(crate) mod leader_order;
pub(crate) mod node_log;
pub(crate) mod node_state;
pub(crate) mod snapshot_effects;
pub(crate) mod term_starts;
pub(crate) mod unreadable;
