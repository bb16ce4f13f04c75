//! Workloads: the operations that clients issue, and the model that checks their history.
//!
//! A workload is a [`generator::Generator`]. It generates operations lazily, encodes each as a
//! request of the node protocol, and maps replies to outcomes. It has no clock and does no I/O.
//! Each random choice is a function of the seed, a stream name and a counter ([`random`]), so a
//! seed yields the same operations, except those that depend on earlier replies. [`catalogue`]
//! lists the built-in workloads.
//!
//! # Example
//!
//! One operation of a built-in workload, from its request to its outcome:
//!
//! ```
//! use protocol::any::AnyReply; // From the package `whitewater-protocol`.
//! use serde_json::json;
//! use whitewater_workloads::catalogue::{self, Common};
//! use whitewater_workloads::{Keys, Outcome, ReplyOutcome, Settings};
//!
//! let settings = Settings { seed: 1, clients: 1, keys: 1, ops_per_key: 100, unknowns_per_key: 5 };
//! let nodes = &["n1".into()];
//! let common = Common { settings: &settings, keys: Keys::Text, nodes, has_stale_reads: false };
//! let mut workload = catalogue::begin(&[catalogue::named("echo").unwrap()], &common);
//!
//! let client = 0;
//! let operation = workload.next(client);
//! let request = workload.request(client, &operation);
//! assert_eq!(request.kind(), "echo");
//!
//! // The caller sends the request to a node, and receives this reply.
//! let reply = AnyReply::new("echo_ok", json!({ "echo": operation.value }));
//! let ReplyOutcome::Done(outcome) = workload.interpret(client, &operation, &reply) else {
//!     panic!("the reply completes the operation");
//! };
//! workload.completed(client, &operation, &outcome);
//! assert_eq!(outcome, Outcome::Ok(operation.value));
//! ```

#![forbid(unsafe_code)]

mod bank;
mod broadcast;
pub mod catalogue;
mod client_streams;
mod converging;
mod counter;
mod echo;
mod g_set;
pub mod generator;
mod kafka;
mod live_keys;
mod lock;
mod log;
mod message_stream;
mod object;
mod pn_counter;
mod queue;
pub mod random;
mod register;
mod replica_reads;
mod reply;
mod revisioned;
mod set;
mod transactions;
mod unique_ids;
mod watch;
mod write_verify;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use reply::of_error as error_meaning;

/// One operation of a client, as the history records it.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation {
    /// The function's name: `read`, `write`, `cas`, …
    pub f: &'static str,
    /// The key, where the model has keys.
    pub key: Option<Json>,
    /// The argument; null for a read.
    pub value: Json,
}

/// How an operation ended, as the history records it.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The operation took effect. Holds the completion's value.
    Ok(Json),
    /// The operation definitely had no effect. Holds the history's `error`. A failure reveals
    /// nothing about the state, unless it is a CAS that fails with `precondition-failed` or
    /// `key-does-not-exist`.
    Fail(String),
    /// Indeterminate: the operation may have taken effect, or may do so later.
    Info(String),
}

/// The client's interpretation of a reply.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplyOutcome {
    /// The operation is complete.
    Done(Outcome),
    /// The request had no effect, and may succeed at another node or later.
    Retry(String),
    /// The reply violates the node protocol. The operation is indeterminate.
    Breach(String),
}

/// Settings common to all workloads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Seed of the run.
    pub seed: u64,
    /// Number of clients.
    pub clients: usize,
    /// Number of live keys.
    pub keys: usize,
    /// A key retires (is replaced by a fresh key) after this many operations.
    pub ops_per_key: u64,
    /// A key retires after this many indeterminate operations.
    pub unknowns_per_key: u64,
}

/// A workload's entry in `list workloads`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    /// The value of `--workload`.
    pub name: &'static str,
    /// One line of description.
    pub summary: &'static str,
    /// The model that checks its histories.
    pub model: &'static str,
}

/// The JSON type of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Keys {
    /// 0, 1, 2, … as in Maelstrom's `lin-kv` workload.
    Integers,
    /// `k0`, `k1`, `k2`, …
    #[default]
    Text,
}
