//! Messages between clients (and the harness) and nodes: Maelstrom's envelope and lin-kv bodies.
//!
//! One JSON object per line:
//! `{"src":"c1","dest":"n1","body":{"type":"read","msg_id":1,"key":"k"}}`. Keys and values are any
//! JSON. Unknown fields are ignored, and an unknown `type` gets error 10. `hello`, `status` and the
//! `leader` hint of error 11 are optional extensions: a node that answers `hello` with error 10 is
//! a plain Maelstrom node.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::NodeId;
use crate::launch::NodeConfig;

/// Maelstrom's envelope. `B` is the [`Body`] of a request or a reply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Envelope<B> {
    /// The sender: a node (`n1`) or a client (`c1`).
    pub src: NodeId,
    /// The recipient.
    pub dest: NodeId,
    /// The body.
    pub body: B,
}

/// A body: ids that tie a reply to its request, and the payload selected by `type`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Body<P> {
    /// Unique per sender; a reply to this message carries it in `in_reply_to`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub msg_id: Option<u64>,
    /// In a reply: the `msg_id` of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_reply_to: Option<u64>,
    /// The request or reply.
    #[serde(flatten)]
    pub payload: P,
}

/// A request from a client or the harness.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Request {
    /// Maelstrom's first message on stdio: the node's id and all node ids.
    Init {
        /// The receiving node's id.
        node_id: NodeId,
        /// All nodes, including the recipient.
        node_ids: Vec<NodeId>,
        /// The content of `node.json`. An extension to Maelstrom.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        launch: Option<Box<NodeConfig>>,
    },
    /// Linearizable read of a key. Answered with `read_ok`, or error 20 if it was never written.
    Read {
        /// The key.
        key: Json,
    },
    /// Write of a key. Answered with `write_ok`.
    Write {
        /// The key.
        key: Json,
        /// The new value.
        value: Json,
    },
    /// Compare and set. Answered with `cas_ok`, error 20 (no such key) or 22 (another value).
    Cas {
        /// The key.
        key: Json,
        /// The expected value.
        from: Json,
        /// The new value.
        to: Json,
    },
    /// Asks for the contract's version and the node's features. Optional.
    Hello {
        /// The harness's [`crate::PROTOCOL_VERSION`].
        version: u32,
    },
    /// Asks for the node's status. Optional; answered from local state, without a quorum.
    Status {},
    /// Requests a leadership transfer. Optional. Answered with `transfer_leader_ok` once `to`
    /// leads.
    TransferLeader {
        /// The voter that is to become leader.
        to: NodeId,
    },
    /// Requests a membership change. Optional. Answered with `change_members_ok` once the new
    /// configuration is committed.
    ChangeMembers {
        /// The new voters.
        voters: Vec<NodeId>,
        /// The new learners, which receive the log but do not vote.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        learners: Vec<NodeId>,
    },
}

impl Request {
    /// The request's `type`.
    pub fn kind(&self) -> &'static str {
        match self {
            Request::Init { .. } => "init",
            Request::Read { .. } => "read",
            Request::Write { .. } => "write",
            Request::Cas { .. } => "cas",
            Request::Hello { .. } => "hello",
            Request::Status {} => "status",
            Request::TransferLeader { .. } => "transfer_leader",
            Request::ChangeMembers { .. } => "change_members",
        }
    }
}

/// A node's reply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Reply {
    /// The node is initialised.
    InitOk {},
    /// The value read.
    ReadOk {
        /// The key's value.
        value: Json,
    },
    /// The write succeeded.
    WriteOk {},
    /// The compare-and-set succeeded.
    CasOk {},
    /// The node's version and features.
    HelloOk {
        /// The [`crate::PROTOCOL_VERSION`] the node speaks.
        version: u32,
        /// Optional parts of the contract that the node offers: `status`, `trace`, …
        #[serde(default)]
        features: Vec<String>,
    },
    /// The node's status.
    StatusOk(Status),
    /// The requested node is the leader.
    TransferLeaderOk {},
    /// The requested configuration is committed.
    ChangeMembersOk {},
    /// The request was refused or its outcome is unknown; see [`crate::error_code`].
    Error {
        /// One of [`crate::error_code::ALL`], or a system-specific code, which is indefinite.
        code: u32,
        /// A human-readable message.
        #[serde(default)]
        text: String,
        /// With code 11: the leader, if known.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        leader: Option<NodeId>,
    },
}

/// A node's local status, for the progress display, faults that target the leader, and the liveness
/// check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// `leader`, `follower`, `candidate` or a system-specific role.
    pub role: String,
    /// Current term.
    pub term: u64,
    /// The leader of this term, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// Commit index.
    #[serde(default)]
    pub commit: u64,
    /// Index of the last entry applied.
    #[serde(default)]
    pub applied: u64,
}

/// The optional field `raft` of `status_ok`: the state of the node's log, for sampled invariants.
///
/// The state may be stale, and need not be read atomically. If a value differs from the one that
/// this incarnation reported before, it must have been read later than that earlier value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftStatus {
    /// The current term.
    pub term: u64,
    /// The commit index, or a lower bound of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<u64>,
    /// The last index of the log, including its snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<u64>,
    /// The term of the entry at `last`, read atomically with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_term: Option<u64>,
    /// Whether `term` is on stable storage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub synced: bool,
    /// Whether the cluster may have discarded state by design, as in a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fresh: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_maelstroms_read() {
        let line = r#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":7,"key":"k","x":1}}"#;
        let message: Envelope<Body<Request>> = serde_json::from_str(line).unwrap();
        assert_eq!(message.body.msg_id, Some(7));
        assert_eq!(message.body.payload, Request::Read { key: "k".into() });
    }

    #[test]
    fn an_error_carries_its_hint() {
        let body = Body {
            msg_id: None,
            in_reply_to: Some(7),
            payload: Reply::Error {
                code: 11,
                text: "not the leader".into(),
                leader: Some("n2".into()),
            },
        };
        assert_eq!(
            serde_json::to_string(&body).unwrap(),
            r#"{"in_reply_to":7,"type":"error","code":11,"text":"not the leader","leader":"n2"}"#
        );
    }
}
