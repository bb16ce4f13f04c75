//! The protocol between the harness and a node under test.
//!
//! This crate has only types and codecs: client messages ([`message`], [`any`]), the launch
//! configuration ([`launch`]), the lockstep protocol ([`lockstep`]), the output of `describe`
//! ([`describe`]), state lines ([`state`]), trace events ([`trace`]) and stream framing
//! ([`framing`]). It uses no I/O, clock or randomness. `PROTOCOL.md` is the specification, and takes
//! precedence over this crate.

#![forbid(unsafe_code)]

pub mod any;
pub mod describe;
pub mod error_code;
pub mod framing;
pub mod launch;
pub mod lockstep;
pub mod message;
pub mod state;
pub mod trace;

mod node_id;
mod text;
pub use node_id::NodeId;

/// Version of the node contract that this crate describes; `hello_ok` and `describe` carry it.
pub const PROTOCOL_VERSION: u32 = 1;
