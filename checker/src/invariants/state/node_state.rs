//! The state of one node, reconstructed from its trace.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use protocol::NodeId;
use protocol::trace::{Append, ChainHash, TraceEvent, TraceKind};

use crate::invariants::place::Place;
use crate::invariants::state::configuration::{ConfigId, Configuration};
use crate::invariants::state::entry_table::{EntryRef, InternError};
use crate::invariants::state::node_log::{LogView, MismatchedEntry, NodeLog};

#[derive(Debug, Default)]
pub(crate) struct NodeState {
    pub has_started: bool,
    pub incarnation: u32,
    /// The term of the node's last event.
    pub term: u64,
    /// `None` while the log is unknown.
    pub log: Option<NodeLog>,
    /// The truncations that may have overtaken a pending fsync.
    pub overtaking: Vec<Truncation>,
    /// Set if the node is known to lead.
    pub leading: Option<Leading>,
    /// The term and event of this incarnation's latest campaign.
    pub campaign: Option<(u64, Place)>,
    /// The durable term and vote, if known.
    pub hard: Option<DurableVote>,
    /// The highest commit index that this incarnation claimed.
    pub commit: u64,
    /// The last log index at the start of this incarnation.
    pub start_last: u64,
    /// The commit index at the start of this incarnation.
    pub start_commit: u64,
    /// The applied index, if known.
    pub applied: Option<u64>,
    /// The highest index that a snapshot of this incarnation covers.
    pub snapshot: u64,
    /// The highest index that a snapshot of any incarnation covered.
    pub snapshot_ever: u64,
    /// The configuration changes that this incarnation has traced.
    pub traced_configs: BTreeSet<ConfigId>,
    /// The configuration that the node last traced.
    pub active_config: Option<Configuration>,
    /// The last few earlier configurations, each with the commit index at which it was replaced.
    pub past_configs: VecDeque<(u64, Configuration)>,
    /// The highest term of all incarnations.
    pub highest_term: u64,
    /// The index of the last bootstrap entry; see [`NodeState::bootstrapped_by`].
    pub bootstrapped_to: u64,
    /// The last event that changed the log.
    pub log_changed_at: Option<Place>,
    /// Whether that event was a `trunc`.
    pub was_truncated: bool,
    /// The configuration changes that the last event added to the log. If that event is the
    /// incarnation's last, the node never used them.
    pub new_changes: Vec<ConfigId>,
    /// The first event of a new term, until the end of its state line.
    pub entered_term_at: Option<Place>,
    /// The trace has ended.
    pub has_ended: bool,
}

/// A truncation in `term`, and the removed entries that were not yet durable.
#[derive(Debug)]
pub(crate) struct Truncation {
    pub term: u64,
    pub removed: RangeInclusive<u64>,
    pub unsynced: Vec<EntryRef>,
}

impl Truncation {
    /// The removal of the entries from `from_idx` on, which `log` still has.
    pub fn of(log: &NodeLog, from_idx: u64, term: u64) -> Truncation {
        let unsynced = from_idx.max(log.durable_to().saturating_add(1))..=log.last();
        let unsynced = Vec::from_iter(unsynced.filter_map(|idx| log.at(idx)));
        Truncation { term, removed: from_idx..=log.last(), unsynced }
    }
}

/// The index that an `apply` event refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppliedIndex {
    /// The index in the event.
    Named(u64),
    /// The event's index is wrong: its hash is that of the node's next entry, at this index.
    Misnamed(u64),
    /// The event's index is beyond the node's log, which ends here.
    BeyondLog(u64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Leading {
    pub term: u64,
    /// The index of the term's first entry, if known.
    pub first_idx: Option<u64>,
}

/// A durable term and vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DurableVote {
    pub term: u64,
    pub vote: Option<NodeId>,
}

/// The kinds of events that a node, or any node, has emitted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Emitted {
    pub hard: bool,
    /// A vote that was granted.
    pub vote: bool,
    /// Any vote, including refusals and pre-votes.
    pub ballot: bool,
    pub leader: bool,
    pub append: bool,
    pub synced: bool,
    pub commit: bool,
    pub matched: bool,
    pub apply: bool,
    pub request: bool,
    pub snapshot: bool,
    pub cfg: bool,
    pub read: bool,
    pub ack: bool,
}

/// The effect of an event.
#[derive(Debug, Default)]
pub(crate) struct Update {
    /// The index range of the current term's entries that became durable.
    pub durable: Option<(u64, u64)>,
    /// The first durable entry that is missing after a restart, or of the current term after a
    /// truncation.
    pub lost: Option<EntryRef>,
    /// The log with which the node was elected.
    pub elected: Option<ElectedLog>,
    /// The configuration that a `cfg` event names.
    pub configured: Option<Configuration>,
    /// The `cfg` event is stale: the node's snapshot covers a later change, at this index.
    pub stale: Option<u64>,
    /// Violations of Log Matching.
    pub mismatches: Vec<MismatchedEntry>,
    /// By index, the applied entries that could not be marked as such.
    pub unmarked: Vec<(u64, Unmarked)>,
    /// The event could not be replayed.
    pub is_contradiction: bool,
    /// A `trunc` that cannot have happened as traced, and the tracing fault that shows it.
    pub refuted: Option<(Place, String)>,
}

/// An event that applies or commits an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Applied {
    pub ch: ChainHash,
    pub entry_term: u64,
    pub place: Place,
    /// The node's term, if known.
    pub term: Option<u64>,
}

/// Why an entry was not marked as applied.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Unmarked {
    /// Another entry was applied at its index.
    Differs {
        earlier: Applied,
        applied: Applied,
    },
    NotInterned(InternError),
}

/// The log of a leader at its election.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ElectedLog {
    /// The replayed log, which agrees with the `leader` event.
    Replayed(LogView),
    /// The log is unknown; only the event's `last` and `last_term` are available.
    Unknown,
    /// The replayed log contradicts the event.
    Contradicted,
}

impl Emitted {
    pub fn note(&mut self, kind: &TraceKind) {
        match kind {
            TraceKind::HardState(_) => self.hard = true,
            TraceKind::Vote(vote) => {
                self.ballot = true;
                self.vote |= vote.granted && !vote.pre;
            }
            TraceKind::Leader(_) => self.leader = true,
            TraceKind::Append(_) => self.append = true,
            TraceKind::Synced(_) => self.synced = true,
            TraceKind::Commit(commit) => {
                self.commit = true;
                self.matched |= !commit.matched.is_empty();
            }
            TraceKind::Apply(apply) => {
                self.apply = true;
                self.request |= apply.req.is_some();
            }
            TraceKind::Snap(_) => self.snapshot = true,
            TraceKind::Cfg(_) => self.cfg = true,
            TraceKind::Read(_) => self.read = true,
            TraceKind::Start(_) | TraceKind::Step(_) | TraceKind::Trunc(_) => {}
            TraceKind::Other(_) => {}
        }
    }
}

/// Whether a background thread may trace this kind of event, with a term that is no longer current.
pub(crate) fn may_be_delayed(kind: &TraceKind) -> bool {
    matches!(
        kind,
        TraceKind::HardState(_)
            | TraceKind::Vote(_)
            | TraceKind::Synced(_)
            | TraceKind::Apply(_)
            | TraceKind::Cfg(_)
            | TraceKind::Snap(_)
            | TraceKind::Read(_)
    )
}

impl NodeState {
    /// Advances to the event's incarnation and term. Returns whether the event is a delayed one of
    /// an earlier term.
    pub fn advance(&mut self, event: &TraceEvent) -> bool {
        let term = event.head.term;
        if self.incarnation != event.head.inc && !matches!(event.kind, TraceKind::Start(_)) {
            // The `start` is missing, so the volatile state is unknown.
            *self = NodeState {
                has_started: self.has_started,
                snapshot: self.snapshot,
                snapshot_ever: self.snapshot_ever,
                highest_term: self.highest_term,
                bootstrapped_to: self.bootstrapped_to,
                ..NodeState::default()
            };
        }
        self.highest_term = self.highest_term.max(term);
        self.incarnation = event.head.inc;
        let is_delayed = term < self.term && may_be_delayed(&event.kind);
        if !is_delayed {
            self.term = term;
            self.leading = self.leading.filter(|leading| leading.term == term);
        }
        is_delayed
    }

    /// The index up to which the node's log or snapshot is durable, if known.
    pub fn durable_to(&self) -> Option<u64> {
        Some(self.log.as_ref()?.durable_to().max(self.snapshot))
    }

    /// Whether the node committed the change at `idx` before activating it; `None` if the node may
    /// merely be restoring the change from its log or a snapshot.
    pub(crate) fn was_committed_first(&self, idx: u64) -> Option<bool> {
        let is_committed = idx <= self.commit;
        let is_new = idx > self.start_last || is_committed && idx > self.start_commit;
        (is_new && idx > self.snapshot).then_some(is_committed)
    }

    /// The index of the last bootstrap entry after this append. Bootstrap entries are configuration
    /// changes at the start of the log that every node appends by itself, before the first
    /// election. They only restate the initial configuration.
    pub fn bootstrapped_by(&self, append: &Append, event: &TraceEvent) -> u64 {
        let to_idx = self.bootstrapped_to;
        let own = &event.head.node;
        let may_lead = self.leading.is_some()
            || self.hard.as_ref().is_some_and(|hard| hard.vote.as_ref() == Some(own));
        let continues =
            (to_idx + 1..).zip(&append.ents).all(|(idx, entry)| entry.0 == idx && entry.2 == "cfg");
        match append.ents.last() {
            Some(last) if continues && append.src == *own && !may_lead => last.0,
            _ => to_idx,
        }
    }
}
