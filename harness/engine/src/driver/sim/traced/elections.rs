//! Infers the elections of nodes that have neither traces nor `status` from their message types.
//!
//! A node *broadcasts* when it sends requests of one type to two peers in a row. A broadcast that
//! asks for votes makes the node a candidate. Its next broadcast of another type makes it the
//! leader. The result only guides faults and clients. No check uses the result, so a wrong guess
//! cannot cause a false violation.

use protocol::lockstep::Routed;

/// Parts of the message types that start an election in Raft, Paxos and their relatives.
const CAMPAIGNS: [&str; 3] = ["vote", "prepare", "elect"];
/// Endings of the types of replies, which need not have `in_reply_to`.
const REPLIES: [&str; 7] = ["ok", "res", "resp", "response", "reply", "result", "ack"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Role {
    Candidate,
    Leader,
}

/// The state of one node.
#[derive(Default)]
pub(super) struct Elections {
    /// The type and receiver of its latest request.
    latest: (String, String),
    is_candidate: bool,
}

impl Elections {
    /// Returns the node's new role, if this message to a peer shows one.
    pub(super) fn sent(&mut self, message: &Routed<'_>) -> Option<Role> {
        let kind = message.kind.to_ascii_lowercase();
        if message.in_reply_to.is_some() || REPLIES.iter().any(|it| kind.ends_with(it)) {
            return None;
        }
        let is_broadcast = self.latest.0 == kind && self.latest.1 != message.dest;
        let campaigns = CAMPAIGNS.iter().any(|it| kind.contains(it));
        self.latest = (kind, message.dest.to_string());
        if !is_broadcast {
            return None;
        }
        match std::mem::replace(&mut self.is_candidate, campaigns) {
            _ if campaigns => Some(Role::Candidate),
            was_candidate => was_candidate.then_some(Role::Leader),
        }
    }
}
