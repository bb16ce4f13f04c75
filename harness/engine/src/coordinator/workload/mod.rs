//! What clients do: their operations or test commands, and when and where they invoke them.

pub(crate) mod aim;
pub(crate) mod client;
pub(crate) mod clients;
pub(crate) mod command_service;
pub(crate) mod commands;
pub(crate) mod lulls;
pub(crate) mod op_script;
pub(crate) mod op_source;
pub(crate) mod overdue;
pub(crate) mod pacing;
pub(crate) mod positions;
pub(crate) mod selection;
pub(crate) mod support;
pub(crate) mod totals;
pub(crate) mod unclear;
