//! The operations of a run's `history.jsonl`, each with its invocation and its outcome.
//!
//! An operation that timed out may get a late reply. [`Op::all`] takes that reply as its
//! completion, as the checker does. [`Op::as_clients_saw`] ignores it, because the client had moved
//! on. Both stream the file, and skip the lines that they cannot read, such as a torn last one.

mod cursor;
mod effect;
mod reader;
mod record;
#[cfg(test)]
pub(crate) mod tests;

use std::ops::RangeInclusive;

use protocol::NodeId;
use serde_json::Value as Json;

use crate::RunDir;
use crate::script::{ScriptedStatement, micro_operations};
use reader::Reader;

pub use effect::{Effect, Reads};
pub(crate) use reader::{Event, Phase, events};

/// An operation of a run's history. Times are in nanoseconds since the run began.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Op {
    /// The line of its invocation, from 1.
    pub line: u64,
    /// Its process. A client gets a new one after each unknown outcome.
    pub process: i64,
    /// Its client, such as `c3`.
    pub client: String,
    /// Its type, such as `read` or `cas`.
    pub f: String,
    /// Its key; null if it has none.
    pub key: Json,
    /// The value of its invocation.
    pub argument: Json,
    /// The time of its invocation.
    pub invoked: u64,
    /// The time of its completion, which is the late reply if there is one.
    pub completed: Option<u64>,
    /// The node of its last attempt.
    pub node: Option<NodeId>,
    /// The node of its first attempt.
    pub first_node: Option<NodeId>,
    /// How it ended.
    pub outcome: Outcome,
    /// Whether it may change the state: its [`Effect`] is not [`Effect::Read`].
    pub writes: bool,
    /// The message ids of its attempts.
    pub msg_ids: Vec<u64>,
    /// The plan of an SQL transaction.
    pub statements: Vec<ScriptedStatement>,
    /// When and why its client gave up, if a late reply followed.
    pub timeout: Option<Timeout>,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// It took effect, and returned this value.
    Ok(Json),
    /// It had no effect, because of this error.
    Failed(String),
    /// It may have taken effect. The error is empty if the operation never completed.
    Unknown(String),
}

/// The `info` completion that a late reply has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timeout {
    /// Its time.
    pub time: u64,
    /// Its error.
    pub error: String,
}

/// Whether an operation with this error was executed, and observed the state.
pub fn is_observation(error: &str) -> bool {
    matches!(error, "precondition-failed" | "key-does-not-exist")
}

impl Default for Outcome {
    fn default() -> Outcome {
        Outcome::Unknown(String::new())
    }
}

impl Outcome {
    /// The `type` of its completion in the history: `ok`, `fail` or `info`.
    pub fn name(&self) -> &'static str {
        match self {
            Outcome::Ok(_) => "ok",
            Outcome::Failed(_) => "fail",
            Outcome::Unknown(_) => "info",
        }
    }
}

impl Op {
    /// The operations of a run as the checker sees them, in the order of their completions. Those
    /// that never completed come last.
    pub fn all(run: &RunDir) -> impl Iterator<Item = Op> + use<> {
        Reader::whole(run).with_late_replies().ops()
    }

    /// Like [`Op::all`], but without late replies: for measures of the service that clients got.
    pub fn as_clients_saw(run: &RunDir) -> impl Iterator<Item = Op> + use<> {
        Reader::whole(run).ops()
    }

    /// Like [`Op::as_clients_saw`], as if the history consisted of this interval. Lines count from
    /// its start.
    pub(crate) fn within(
        run: &RunDir,
        times: &RangeInclusive<u64>,
    ) -> impl Iterator<Item = Op> + use<> {
        Reader::interval(run, times.clone()).ops()
    }

    /// Whether it took effect.
    pub fn is_ok(&self) -> bool {
        matches!(self.outcome, Outcome::Ok(_))
    }

    /// Whether it definitely had no effect.
    pub fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_))
    }

    /// Whether it was executed, and failed only because of the state that it found.
    pub fn is_observation(&self) -> bool {
        is_observation(self.error())
    }

    /// The value that it returned; null unless it succeeded.
    pub fn value(&self) -> &Json {
        match &self.outcome {
            Outcome::Ok(value) => value,
            Outcome::Failed(_) | Outcome::Unknown(_) => &Json::Null,
        }
    }

    /// Its error; empty if it has none.
    pub fn error(&self) -> &str {
        match &self.outcome {
            Outcome::Ok(_) => "",
            Outcome::Failed(error) | Outcome::Unknown(error) => error,
        }
    }

    /// The time of its completion; `u64::MAX` without one.
    pub fn end(&self) -> u64 {
        self.completed.unwrap_or(u64::MAX)
    }

    /// The node of its completion.
    pub fn server(&self) -> Option<&NodeId> {
        self.completed.and(self.node.as_ref())
    }

    /// Its micro-operations, if it is a transaction.
    pub fn steps(&self) -> Option<&[Json]> {
        micro_operations(&self.argument)
    }

    /// Its type, key and argument: `write k0 7`.
    pub fn request(&self) -> String {
        self.label(&self.argument)
    }

    /// Its result, or why it has none.
    pub fn result(&self) -> String {
        match &self.outcome {
            Outcome::Ok(value) if !self.writes || *value != self.argument => value.to_string(),
            Outcome::Ok(_) => "ok".to_owned(),
            Outcome::Failed(error) => format!("failed ({error})"),
            Outcome::Unknown(error) if error.is_empty() => "unknown outcome".to_owned(),
            Outcome::Unknown(error) => format!("unknown outcome ({error})"),
        }
    }

    /// Its type and key, followed by a value.
    pub(crate) fn label(&self, value: &Json) -> String {
        let mut label = self.f.clone();
        for part in [&self.key, value] {
            match part {
                Json::Null => {}
                Json::String(part) => label.extend([" ", part]),
                part => label.extend([" ", &part.to_string()]),
            }
        }
        label
    }
}
