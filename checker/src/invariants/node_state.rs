//! What the traces say of one node: its log, its term, its role, what is durable.

use std::collections::{BTreeSet, VecDeque};

use protocol::NodeId;
use protocol::trace::{Append, TraceEvent, TraceKind};

use super::configuration::{Configuration, PointId};
use super::grid::EntryRef;
use super::node_log::{LogView, Mismatched, NodeLog};
use super::place::Place;

/// A node by its trace.
#[derive(Debug, Default)]
pub(super) struct NodeState {
    /// It has begun.
    pub has_started: bool,
    pub incarnation: u32,
    /// The term of its last event.
    pub term: u64,
    /// `None` while it is unknown.
    pub log: Option<NodeLog>,
    /// The term that it leads, if it is known to lead.
    pub leading: Option<Leading>,
    /// The term and vote that are durable, if they are known.
    pub hard: Option<Hard>,
    /// The highest commit index that this incarnation claimed.
    pub commit: u64,
    /// The last index of the log that this incarnation found.
    pub found: u64,
    /// The commit index that this incarnation found.
    pub found_commit: u64,
    /// The index of the last entry that this incarnation applied or found applied, if known.
    pub applied: Option<u64>,
    /// The highest index that a snapshot of this incarnation covers.
    pub snapshot: u64,
    /// The highest index that a snapshot of any incarnation covered.
    pub snapshot_ever: u64,
    /// The points of the configuration that this incarnation has traced.
    pub told: BTreeSet<PointId>,
    /// The configuration that it last traced.
    pub goes_by: Option<Configuration>,
    /// Those that it went by before, and its commit index when it left them; the latest few.
    pub left: VecDeque<(u64, Configuration)>,
    /// The highest term of all incarnations.
    pub highest_term: u64,
    /// The changes of the configuration that the node began its log with, before anybody led, end
    /// here. They only repeat what the cluster was founded with.
    pub bootstrapped_to: u64,
    /// The last event that changed the log.
    pub log_changed_at: Option<Place>,
    /// Changes of the configuration that its last event brought into its log. A node that ends
    /// there, before it could tell of them, did nothing by them.
    pub fresh: Vec<PointId>,
    /// Nothing more will come.
    pub has_ended: bool,
}

/// Which index an `apply` event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppliedIndex {
    Named(u64),
    /// This one: the hash is that of the node's next entry.
    Misnamed(u64),
    /// None that the node can have applied: its log ends here.
    BeyondLog(u64),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Leading {
    pub term: u64,
    /// The first index of the term, where it is known.
    pub first_idx: Option<u64>,
}

/// A durable term and vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hard {
    pub term: u64,
    pub vote: Option<NodeId>,
}

/// Which events were traced at all, by a node or by anyone.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Offered {
    pub hard: bool,
    /// A vote that was granted.
    pub vote: bool,
    /// Any answer to a candidate.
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

/// What an event changed.
#[derive(Debug, Default)]
pub(super) struct Update {
    /// Entries of the event's own term that became durable with it.
    pub durable: Option<(u64, u64)>,
    /// The first entry that was durable and that this incarnation did not find again.
    pub lost: Option<EntryRef>,
    /// The log with which the node was elected.
    pub elected: Option<KnownLog>,
    /// The configuration that a `cfg` event names.
    pub configured: Option<Configuration>,
    /// It names an older one than the log begins with, which comes from this index.
    pub stale: Option<u64>,
    /// Logs that do not match.
    pub mismatches: Vec<Mismatched>,
    /// The event contradicts what the node had said of its log.
    pub is_contradiction: bool,
}

/// The log of a leader at its election.
#[derive(Clone, Copy, Debug)]
pub(super) enum KnownLog {
    /// The trace tells it, and the event agrees.
    Is(LogView),
    /// A gap hides it; only what the event itself says is known.
    Hidden,
    /// Trace and event contradict each other.
    Contradicted,
}

impl Offered {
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

impl NodeState {
    /// The index up to which its log or a snapshot is durable, if known.
    pub fn durable_to(&self) -> Option<u64> {
        Some(self.log.as_ref()?.durable_to().max(self.snapshot))
    }

    /// Whether a change that takes effect now was committed first; `None` if the node may only be
    /// restoring it from its log or a snapshot.
    pub fn was_committed_first(&self, idx: u64) -> Option<bool> {
        let is_committed = idx <= self.commit;
        let is_new = idx > self.found || is_committed && idx > self.found_commit;
        (is_new && idx > self.snapshot).then_some(is_committed)
    }

    /// Up to where the log begins with changes of the configuration that the node appended of its own
    /// accord, when it did not lead: the same ones on all nodes, before anybody led.
    pub fn bootstrapped_by(&self, append: &Append, event: &TraceEvent) -> u64 {
        let to_idx = self.bootstrapped_to;
        let own = &event.head.node;
        let may_lead = self.leading.is_some()
            || self.hard.as_ref().is_some_and(|hard| hard.vote.as_ref() == Some(own));
        let goes_on =
            (to_idx + 1..).zip(&append.ents).all(|(idx, entry)| entry.0 == idx && entry.2 == "cfg");
        match append.ents.last() {
            Some(last) if goes_on && append.src == *own && !may_lead => last.0,
            _ => to_idx,
        }
    }
}
