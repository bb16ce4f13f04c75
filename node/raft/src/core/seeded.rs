//! Hooks for the seeded bugs that need extra state or extra steps.
//!
//! With no bug enabled these hooks have no effect, and a reader of the algorithm can skip their
//! calls. Bugs that only change a condition are inline at that condition.

use std::time::Duration;

use protocol::NodeId;
use protocol::trace::HardState;

use crate::bugs::Bug;

use super::message::Effect;
use super::quorum::Quorum;
use super::restored::Record;
use super::types::Index;
use super::{Raft, Role};

/// [`Bug::AckBeforeWrite`]: the buffer is flushed when it exceeds this size.
const BUFFER_BYTES_MAX: usize = 16 << 10;
/// [`Bug::AckBeforeWrite`]: the buffer is flushed when its oldest record reaches this age.
const BUFFER_AGE_MAX: Duration = Duration::from_secs(1);

/// State that only seeded bugs use.
#[derive(Debug, Default)]
pub(super) struct Seeded {
    /// [`Bug::LeaseNeverEnds`]: the last leader that this node followed.
    pub(super) last_leader: Option<NodeId>,
    /// [`Bug::BootDemandsCommit`]: the node ignores all input.
    pub(super) is_stuck: bool,
    /// [`Bug::RollbackAfterRejection`]: the last AppendEntries was rejected.
    has_rejected: bool,
    /// [`Bug::VoteAfterTerm`]: the vote is still to be written.
    is_vote_deferred: bool,
    /// [`Bug::AckBeforeWrite`]: the unwritten records, and their size in bytes.
    buffer: (Vec<Record>, usize),
    pub(super) flush_at: Option<Duration>,
}

impl Raft {
    /// Called when an AppendEntries is rejected.
    pub(super) fn seeded_at_rejection(&mut self, prev_index: Index) {
        self.seeded.has_rejected = true;
        if self.bugs.has(Bug::PurgedPrevIsConflict) && prev_index < self.log.base().index {
            self.truncate(self.log.first_index(), "conflicts with the leader's log");
        }
    }

    /// Called before the entries of an AppendEntries, up to `matched`, are stored.
    pub(super) fn seeded_before_storing(&mut self, prev: Index, matched: Index, commit: Index) {
        let persists_commit =
            self.bugs.has(Bug::CommitAheadOfLog) || self.bugs.has(Bug::BootDemandsCommit);
        let index = commit.min(matched);
        if persists_commit && index > self.log.last_index() {
            // The commit index is synced before the entries are written.
            self.effects.push(Effect::Persist(Record::Commit { index }));
            let ticket = self.next_ticket();
            self.effects.push(Effect::Sync(ticket));
        }
        if self.bugs.has(Bug::TruncateOnEveryAppend) {
            self.truncate(prev.next(), "lies behind the leader's request");
        }
    }

    /// Called after the entries of an AppendEntries are stored.
    pub(super) fn seeded_after_storing(&mut self, matched: Index) {
        let has_rejected = std::mem::take(&mut self.seeded.has_rejected);
        if has_rejected && self.bugs.has(Bug::RollbackAfterRejection) {
            self.truncate(matched.next(), "lies behind the leader's request");
        }
        if self.bugs.has(Bug::ApplyOnAppend) {
            self.apply_up_to(matched);
        }
    }

    /// [`Bug::CommitAheadOfLog`]: whether to reject entries because the log ends before the commit
    /// index.
    pub(super) fn seeded_refusal(&self) -> bool {
        self.bugs.has(Bug::CommitAheadOfLog) && self.log.last_index() < self.commit
    }

    /// The vote to persist with the term. [`Bug::VoteAfterTerm`] defers it to a second write.
    pub(super) fn seeded_vote(&mut self, vote: Option<NodeId>) -> Option<NodeId> {
        self.seeded.is_vote_deferred = self.bugs.has(Bug::VoteAfterTerm) && vote.is_some();
        vote.filter(|_| !self.seeded.is_vote_deferred)
    }

    /// Called after a sync. [`Bug::VoteAfterTerm`] now writes the deferred vote.
    pub(super) fn seeded_after_sync(&mut self) {
        if std::mem::take(&mut self.seeded.is_vote_deferred) {
            let ticket = self.next_ticket();
            let (term, vote) = (self.term, self.vote.clone());
            self.effects.push(Effect::Persist(Record::HardState { term, vote: vote.clone() }));
            self.trace_after(ticket, HardState { vote });
        }
    }

    /// [`Bug::AckBeforeWrite`]: buffers a log record instead of writing it.
    pub(super) fn seeded_buffer(&mut self, record: Record) {
        let (records, bytes) = &mut self.seeded.buffer;
        *bytes += match &record {
            Record::Append { entry, .. } => 32 + entry.payload.text().len(),
            _ => 32,
        };
        records.push(record);
        let is_full = *bytes > BUFFER_BYTES_MAX;
        self.seeded.flush_at.get_or_insert(self.now + BUFFER_AGE_MAX);
        if is_full {
            self.seeded_flush();
        }
    }

    /// [`Bug::AckBeforeWrite`]: flushes the buffer.
    pub(super) fn seeded_flush(&mut self) {
        let (records, _) = std::mem::take(&mut self.seeded.buffer);
        self.seeded.flush_at = None;
        if !records.is_empty() {
            self.effects.extend(records.into_iter().map(Effect::Persist));
            self.log_written();
        }
    }

    /// [`Bug::LeaseOutlivesLeadership`]: whether a quorum has replied within the maximum election
    /// timeout.
    pub(super) fn seeded_lease(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let heard = Quorum::of(self.configurations.latest(), self.bugs).highest_shared(|id| {
            let heard_at = match *id == self.id {
                true => self.now,
                false => leadership.followers.get(id).map_or(Duration::ZERO, |it| it.heard_at),
            };
            u64::try_from(heard_at.as_nanos()).unwrap_or(u64::MAX)
        });
        self.now < Duration::from_nanos(heard) + self.timing.election_timeout_max
    }
}
