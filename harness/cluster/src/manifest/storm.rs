//! The record of a lockstep run that exceeded its budget of messages and wake-ups.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use tracer::hang::Frame;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storm {
    /// When the budget was exceeded.
    pub time: u64,
    /// The requests of clients until then.
    pub requests: u64,
    /// The flows that made up most of the excess. There is at least one.
    pub flows: Vec<Flow>,
}

/// The messages of one kind on one link, or the wake-ups of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    pub traffic: Traffic,
    pub from: NodeId,
    /// For wake-ups, the same as `from`.
    pub to: NodeId,
    /// How many exceeded the allowance.
    pub excess: u64,
    /// Under ptrace, the sender's stack. The innermost frame is first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stack: Vec<Frame>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Traffic {
    /// Messages with this type.
    Typed(String),
    Untyped,
    /// Writes to a TCP connection with this listening port.
    Tcp(Option<u16>),
    /// Attempts to connect.
    Syn,
    /// Datagrams to or from this port.
    Udp(u16),
    /// Steps of protocol lockstep that delivered no message.
    WakeUps,
}

impl Traffic {
    /// The traffic of messages whose type may be unknown or empty.
    pub fn of_kind(kind: Option<&str>) -> Traffic {
        kind.filter(|it| !it.is_empty())
            .map_or(Traffic::Untyped, |it| Traffic::Typed(it.to_owned()))
    }
}
