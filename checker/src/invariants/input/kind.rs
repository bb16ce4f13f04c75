//! The kinds of input, and what each can show.
//!
//! A rule asks for one of the properties below, and never for the kind.

/// A kind of evidence about a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Input {
    /// Complete traces that the nodes write themselves.
    #[default]
    EventLog,
    /// Complete traces of a declared set of events, such as a decoder derives from files.
    Observed,
    /// Complete traces that are derived from the differences between state lines.
    StateLines,
    /// Traces without `start`, in which each event is an independent fact.
    Facts,
    /// Replies to `status`.
    Samples,
}

impl Input {
    /// Each node's log can be replayed.
    pub(crate) fn shows_logs(self) -> bool {
        matches!(self, Input::EventLog | Input::Observed | Input::StateLines)
    }

    /// The states between two events are unknown, so the absence of an event proves nothing. A node
    /// may have passed through a term, a configuration or an applied index unseen.
    pub(crate) fn skips_states(self) -> bool {
        self == Input::StateLines
    }

    /// The node vouches that each term, vote and snapshot is durable together with its log. No
    /// second event needs to confirm them, but their fsync is not ordered against messages.
    pub(crate) fn vouches_for_storage(self) -> bool {
        self == Input::StateLines
    }

    /// The whole log is known as each step leaves it, from the snapshot on. A truncation is then
    /// final, and an empty log is not an unknown one.
    pub(crate) fn shows_log_after_steps(self) -> bool {
        self == Input::StateLines
    }

    /// Each fsync appears in the term in which it happened, so the fsyncs of a quorum prove a
    /// commit. Otherwise the nodes' commit indexes say what is committed.
    pub(crate) fn shows_each_fsync(self) -> bool {
        self != Input::StateLines
    }

    /// Votes are known only as the nodes store them. A node may clear its vote, or replace it with
    /// the term's winner, without granting anything.
    pub(crate) fn shows_only_stored_votes(self) -> bool {
        self == Input::StateLines
    }

    /// A `hard` event is the term and the vote on disk, and not one of two separate writes.
    pub(crate) fn reads_votes_from_disk(self) -> bool {
        self == Input::Observed
    }

    /// A hash covers an entry with all its predecessors, and snapshots have one too.
    pub(crate) fn has_chain_hashes(self) -> bool {
        self != Input::StateLines
    }

    /// The events of a step show the request that caused it: its sender, and its term.
    pub(crate) fn shows_requests(self) -> bool {
        self == Input::EventLog
    }

    /// The supplied events are declared, so a kind that never appears did not occur.
    pub(crate) fn declares_events(self) -> bool {
        self != Input::EventLog
    }

    /// Events may name nodes by a product's internal ids.
    pub(crate) fn may_rename_nodes(self) -> bool {
        self == Input::Facts
    }

    /// The reason for skipping the rules on membership, if no configuration is supplied.
    pub(crate) fn without_configurations(self) -> &'static str {
        match self {
            Input::StateLines => "the state lines do not give the configuration",
            _ => "no observer supplies `cfg`",
        }
    }
}
