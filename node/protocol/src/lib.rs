//! The protocol between the harness and a node under test.
//!
//! This crate has only types and codecs: client messages ([`message`], [`any`]), the launch
//! configuration ([`launch`]), the lockstep protocol ([`lockstep`]), the output of `describe`
//! ([`describe`]), state lines ([`state`]), trace events ([`trace`]) and stream framing
//! ([`framing`]). It uses no I/O, clock or randomness. `PROTOCOL.md` is the specification, and takes
//! precedence over this crate.
//!
//! # Example
//!
//! A node decodes a client's request, and encodes its reply:
//!
//! ```
//! use whitewater_protocol::message::{Body, Envelope, Reply, Request};
//!
//! let line = r#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":7,"key":"k"}}"#;
//! let request: Envelope<Body<Request>> = serde_json::from_str(line)?;
//! assert_eq!(request.body.payload, Request::Read { key: "k".into() });
//!
//! let payload = Reply::ReadOk { value: 3.into() };
//! let body = Body { msg_id: None, in_reply_to: request.body.msg_id, payload };
//! let reply = Envelope { src: request.dest, dest: request.src, body };
//! assert_eq!(
//!     serde_json::to_string(&reply)?,
//!     r#"{"src":"n1","dest":"c1","body":{"in_reply_to":7,"type":"read_ok","value":3}}"#
//! );
//! # Ok::<(), serde_json::Error>(())
//! ```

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
