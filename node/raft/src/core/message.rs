//! Peer messages, and the inputs and effects of the core.

use std::sync::Arc;
use std::time::Duration;

use protocol::NodeId;
use protocol::trace::TraceKind;
use serde_json::Value as Json;

use super::command::{Command, Entry, Outcome};
use super::draft::{Draft, Finished};
use super::restored::{Record, Snapshot};
use super::types::{Index, Term, Ticket};

/// A peer message: a request or reply of RequestVote, AppendEntries (Figure 2) or InstallSnapshot
/// (figure 13), or the dissertation's TimeoutNow.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// The sender's current term.
    pub term: Term,
    pub body: MessageBody,
}

#[derive(Clone, Debug, PartialEq)]
pub enum MessageBody {
    /// From a candidate or pre-candidate.
    RequestVote {
        kind: Campaign,
        /// Index of the candidate's last entry.
        last_index: Index,
        /// Term of that entry.
        last_term: Term,
    },
    /// The reply to RequestVote.
    Vote {
        /// Whether the vote is granted in `term`, or, with `pre`, would be in the next term.
        granted: bool,
        /// Whether the request was a pre-vote.
        pre: bool,
    },
    /// From the leader of `term`.
    AppendEntries {
        /// Index of the entry before `entries`.
        prev_index: Index,
        /// Term of that entry.
        prev_term: Term,
        /// Entries to store; empty in a heartbeat.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: Index,
        /// The leader's latest heartbeat round, which the reply echoes.
        round: u64,
    },
    /// The reply to AppendEntries.
    AppendReply {
        /// The request's round.
        round: u64,
        result: AppendResult,
    },
    /// One chunk of a snapshot, from the leader of `term`.
    InstallSnapshot {
        /// The snapshot's metadata; its `state` is empty.
        snapshot: Arc<Snapshot>,
        /// The length of the serialised state.
        total_bytes: usize,
        /// The byte offset of `chunk` in the serialised state.
        offset: usize,
        chunk: String,
        /// As in AppendEntries.
        round: u64,
    },
    /// The reply to InstallSnapshot while chunks are missing. A complete snapshot is acknowledged
    /// with `AppendReply`.
    SnapshotReply {
        /// The request's round.
        round: u64,
        /// The snapshot's last index.
        index: Index,
        /// The bytes received so far, which is the offset of the next chunk.
        received: usize,
    },
    /// Leadership transfer: the recipient must start an election immediately.
    TimeoutNow,
}

/// The kind of a RequestVote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Campaign {
    /// Asks whether an election could succeed, without changing any state (dissertation 9.6).
    PreVote,
    Election,
    /// An election that the leader requested (dissertation 3.10). It overrides the leader's lease.
    Transfer,
}

/// A follower's result for AppendEntries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendResult {
    /// The logs match up to this index, and the follower has it durably.
    Matched(Index),
    /// The follower has no entry that matches `prev_index` and `prev_term`.
    Conflict {
        /// The request's `prev_index`.
        prev_index: Index,
        /// The next index to try: the first of the conflicting term, or the one after the
        /// follower's last entry.
        hint_index: Index,
        /// The term that the follower has at `prev_index`, if any.
        hint_term: Option<Term>,
    },
}

/// Identifies a pending client request. Chosen by the shell and opaque to the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestToken(pub u64);

#[derive(Clone, Debug, PartialEq)]
pub enum ClientRequest {
    /// A linearizable read of a key.
    Read(Json),
    /// A command for the log.
    Propose(Command),
    ChangeMembers {
        voters: Vec<NodeId>,
        learners: Vec<NodeId>,
    },
    TransferLeader {
        /// The voter that is to become leader.
        to: NodeId,
    },
    /// Fetches the unseen elements of a log object. Any node serves it locally.
    Watch {
        key: Json,
        /// The number of elements that the client has seen.
        after: u64,
    },
}

/// The reply to a client.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// A read's result, or `None` if the key was never written.
    Read(Option<Json>),
    /// Elements of a log object, each with its sequence number.
    Changes(Vec<(u64, Json)>),
    /// A command's result, decided when it was applied.
    Applied(Outcome),
    /// Not the leader; nothing was proposed.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The leader has too many pending requests; nothing was proposed.
    Overloaded,
    /// A leadership transfer is in progress; nothing was proposed.
    Transferring { to: NodeId },
    /// The request is invalid, or not allowed in the current state. It had no effect.
    Refused(String),
    /// The requested configuration is committed.
    MembersChanged,
    /// The requested node is the leader.
    LeaderTransferred,
    /// The change or transfer did not complete in time, but still may.
    TimedOut,
    /// The command was proposed, but its entry was replaced in this node's log; other nodes may
    /// still hold and commit it, so the outcome is unknown.
    Lost,
}

/// An input to the core.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A message from another node.
    Message { from: NodeId, message: Message },
    /// A client's request.
    Request {
        /// Returned with the reply.
        token: RequestToken,
        request: ClientRequest,
    },
    /// All writes up to this ticket are durable.
    Synced(Ticket),
    /// Completes [`Effect::SaveSnapshot`]: the snapshot is durable.
    SnapshotSaved(Finished),
    /// Checks the timers.
    Tick,
    /// The node is shutting down. A leader transfers its leadership.
    Retire,
}

/// An action for the shell. Effects must be executed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Write a record; it need not be durable yet.
    Persist(Record),
    /// Make all records so far durable, then deliver [`Input::Synced`] with this ticket. Other
    /// inputs may be delivered meanwhile.
    Sync(Ticket),
    /// Durably and atomically replace the previous snapshot, then deliver [`Input::SnapshotSaved`].
    /// This can be slow, and must not block log writes, syncs or other inputs. At most one is
    /// outstanding.
    SaveSnapshot(Box<Draft>),
    /// Write a trace event, before any later `Send` or `Reply`.
    Trace {
        /// The node's term at the time of the event.
        term: Term,
        kind: TraceKind,
    },
    /// Send a message. It may be lost.
    Send { to: NodeId, message: Message },
    /// Answer a client's request.
    Reply { token: RequestToken, answer: Answer },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The inclusive lower bound of election timeouts.
    pub election_timeout_min: Duration,
    /// The exclusive upper bound of election timeouts.
    pub election_timeout_max: Duration,
    /// Interval between a leader's heartbeats.
    pub heartbeat: Duration,
}
