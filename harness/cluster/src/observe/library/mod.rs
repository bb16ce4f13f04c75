//! Reads the lines that etcd-raft, raft-rs, hashicorp/raft, Ratis and KRaft log by default.
//!
//! These lines show terms, elections and, in part, votes. Some Raft invariants can thus be checked
//! on an unmodified product that embeds such a library. Runs use this module, and so does
//! `whitewater check` on existing logs.
//!
//! Ratis and KRaft log a vote after its fsync. The others log it before, so their vote binds after
//! a crash only if its candidate has logged its arrival. A start logs no vote, so a lost one shows
//! only if the node answers another request in that term, which is rare without pre-vote.

mod formats;
mod membership;
mod reader;
mod replica;

use protocol::NodeId;

pub use formats::{is_unreadable, recognise};
pub use membership::{Components, Membership};
pub use reader::Reader;
pub use replica::{Replica, Step};

/// Why a run or log has no verdict if it has [`Says::WinsUnknownTerm`].
pub const NO_TERM: &str = "`election won` has no term, which hashicorp/raft logs only from 1.3.10";

/// A line that concerns elections.
#[derive(Debug)]
pub struct Line {
    /// The id of its replica. For hashicorp/raft, it is an address, and need not be unique.
    pub own: Option<NodeId>,
    pub group: Option<String>,
    /// The logger, if it is that of a known product.
    pub logger: Option<&'static str>,
    /// The replica's current term.
    pub term: Option<u64>,
    /// The other replicas that it names.
    pub peers: Vec<NodeId>,
    /// Those of `peers` that it lists as members of a configuration.
    pub members: Vec<NodeId>,
    pub says: Says,
}

/// The last entry of a log.
#[derive(Clone, Copy, Debug)]
pub struct End {
    term: u64,
    index: u64,
}

#[derive(Debug)]
pub enum Says {
    /// The replica has loaded its state. `is_blank`: that may be the state of a new group.
    Starts {
        commit: Option<u64>,
        is_blank: bool,
    },
    /// `peers` are members of its configuration.
    Configures,
    Becomes(&'static str),
    /// It asks for pre-votes or votes in the next term.
    Proposes,
    /// It asks for votes in this term.
    Requests(End),
    /// It answers or ignores a request, while it has the vote `held`.
    Answers {
        held: NodeId,
        grant: Option<Grant>,
    },
    /// The vote of this replica has arrived.
    Counts(NodeId),
    Wins,
    WinsUnknownTerm,
    /// It has heard from the leader of the term.
    Follows(NodeId),
    Truncates(u64),
}

/// A vote other than a pre-vote.
#[derive(Debug)]
pub struct Grant {
    pub candidate: NodeId,
    /// The ends of the voter's log and of the candidate's, if the line has them.
    ends: Option<[End; 2]>,
}
