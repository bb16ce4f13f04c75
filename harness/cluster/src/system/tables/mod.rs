//! The tables and keys of a system file, each with its validation.

pub(super) mod action;
pub(super) mod client;
pub(super) mod command_lines;
pub(super) mod http;
pub(super) mod known_bug;
pub(super) mod membership;
pub mod model;
pub mod observer;
pub mod options;
pub(super) mod promises;
pub(super) mod roles;
pub(super) mod sites;
pub(super) mod templates;
pub mod test_commands;
pub(super) mod timing;
pub(super) mod user;
