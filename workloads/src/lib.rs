//! What clients do, and which model judges it.
//!
//! A workload generates operations lazily, turns each into a request of the node contract,
//! and says what a reply means for the history. It knows neither time nor sockets; its
//! randomness is keyed ([`random`]), so the same seed asks for the same operations, as far as
//! they do not depend on what came back. [`catalogue`] has them all; each is a
//! [`behaviour::Behaviour`]. Those that need no more than `read`, `write` and `cas` are also a
//! [`Workload`] ([`by_name`]).

#![forbid(unsafe_code)]

mod bank;
pub mod behaviour;
mod broadcast;
pub mod catalogue;
mod converging;
mod counter;
mod echo;
mod g_set;
mod kafka;
mod list_append;
mod live_keys;
mod lock;
mod log;
mod meaning;
mod object;
mod pn_counter;
mod queue;
pub mod random;
mod read_write;
mod register;
mod revisioned;
mod rw_register;
mod set;
mod transactions;
mod turns;
mod unique_ids;
mod watch;

use checker::model::ModelSpec;
use protocol::message::{Reply, Request};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use meaning::of_error as error_meaning;
pub use read_write::ReadWrite;
pub use register::Register;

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
    /// It happened, and this is the value of the completion.
    Ok(Json),
    /// It certainly did not happen. The text is a history's `error`; `precondition-failed` and
    /// `key-does-not-exist` of a CAS are observations, everything else observes nothing.
    Fail(String),
    /// It may have happened, may happen later, or never.
    Info(String),
}

/// What a reply means to the client that waits for it.
#[derive(Clone, Debug, PartialEq)]
pub enum Meaning {
    /// The operation is over.
    Done(Outcome),
    /// Certainly not done here and now; another node, or a later moment, may do it.
    Retry(String),
    /// Not an answer to this request: the node breaches its contract. The outcome is unknown.
    Breach(String),
}

/// Settings that every workload understands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Seed of the run.
    pub seed: u64,
    /// Number of clients.
    pub clients: usize,
    /// How many keys live at once.
    pub keys: usize,
    /// A key retires after this many operations.
    pub ops_per_key: u64,
    /// A key retires after this many operations of unknown outcome.
    pub unknowns_per_key: u64,
}

/// A kind of client behaviour.
pub trait Workload: Send {
    /// The model that judges its histories.
    fn model(&self) -> ModelSpec;

    /// The next operation of this client, counted from 0.
    fn next(&mut self, client: usize) -> Operation;

    /// Draws all further operations from this seed. By default they keep the initial one.
    fn reseed(&mut self, _seed: u64) {}

    /// The request that asks a node for the operation.
    fn request(&self, operation: &Operation) -> Request;

    /// What a reply to that request means.
    fn interpret(&self, operation: &Operation, reply: &Reply) -> Meaning;

    /// The operation ended so; called once for each.
    fn completed(&mut self, operation: &Operation, outcome: &Outcome);

    /// Reads of every live object, for after the last heal. There is at least one, and the first is also sent
    /// to see whether a node serves.
    fn final_operations(&self) -> Vec<Operation>;
}

/// What a workload is called and does, for `list workloads`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    /// As `--workload` takes it.
    pub name: &'static str,
    /// In a sentence.
    pub summary: &'static str,
    /// The model that judges it.
    pub model: &'static str,
}

/// The workloads that [`by_name`] knows. [`catalogue::CATALOGUE`] has all.
pub const ALL: [Description; 2] =
    [catalogue::CATALOGUE[0].description, catalogue::CATALOGUE[1].description];

/// What clients call their keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Keys {
    /// 0, 1, 2, … as in Maelstrom's `lin-kv` workload.
    Integers,
    /// `k0`, `k1`, `k2`, …
    #[default]
    Text,
}

/// The workload of this name, if there is one, with text as keys.
pub fn by_name(name: &str, settings: Settings) -> Option<Box<dyn Workload>> {
    by_name_with_keys(name, settings, Keys::default())
}

/// The workload of this name, if there is one, with keys of this kind.
pub fn by_name_with_keys(name: &str, settings: Settings, keys: Keys) -> Option<Box<dyn Workload>> {
    match name {
        "register" => Some(Box::new(Register::with_keys(settings, keys))),
        "read-write" => Some(Box::new(ReadWrite::with_keys(settings, keys))),
        _ => None,
    }
}
