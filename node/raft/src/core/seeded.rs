//! Hooks for the seeded bugs that need extra state or extra steps.
//!
//! With no bug enabled these hooks have no effect, and a reader of the algorithm can skip their
//! calls. Bugs that only change a condition are inline at that condition.

use std::time::Duration;

use protocol::NodeId;
use protocol::trace::{Append, HardState};

use crate::bugs::Bug;

use super::command::Payload;
use super::message::{Effect, Message, MessageBody};
use super::quorum::Quorum;
use super::replication::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, Leadership};
use super::restored::Record;
use super::types::{Index, Term};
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
    /// [`Bug::VoteTorn`]: the candidate of the last vote that was written.
    last_candidate: Option<NodeId>,
    /// [`Bug::DeposedLeaderSends`]: the term that this node led, and each follower's match index.
    old_senders: Vec<(Term, NodeId, Index)>,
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

    /// [`Bug::VoteTorn`]: syncs the term of a new vote while the previous candidate is still stored.
    pub(super) fn seeded_before_hard_state(&mut self) {
        if !self.bugs.has(Bug::VoteTorn) || self.vote.is_none() {
            return;
        }
        let vote = std::mem::replace(&mut self.seeded.last_candidate, self.vote.clone());
        self.effects.push(Effect::Persist(Record::HardState { term: self.term, vote }));
        let ticket = self.next_ticket();
        self.effects.push(Effect::Sync(ticket));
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

    /// Called when a leader steps down. With [`Bug::DeposedLeaderSends`], its senders survive.
    pub(super) fn seeded_at_resignation(&mut self, leadership: &Leadership) {
        if self.bugs.has(Bug::DeposedLeaderSends)
            && let Some(term) = self.log.term_at(leadership.term_start)
        {
            let followers = leadership.followers.iter();
            self.seeded.old_senders =
                followers.map(|(id, progress)| (term, id.clone(), progress.matched)).collect();
        }
    }

    /// Called at a tick. The senders of [`Bug::DeposedLeaderSends`] run once a later term has
    /// committed an entry.
    pub(super) fn seeded_at_tick(&mut self) {
        if self.seeded.flush_at.is_some_and(|due| due <= self.now) {
            self.seeded_flush();
        }

        let (commit, log) = (self.commit, &self.log);
        let is_due = |(term, ..): &mut (Term, _, _)| log.term_at(commit) > Some(*term);
        for (term, to, prev_index) in self.seeded.old_senders.extract_if(.., is_due) {
            let Some(prev_term) = log.term_at(prev_index) else { continue };
            let entries = log.batch(prev_index.next(), BATCH_ENTRIES_MAX, BATCH_BYTES_MAX);
            let body =
                MessageBody::AppendEntries { prev_index, prev_term, entries, commit, round: 0 };
            self.effects.push(Effect::Send { to, message: Message { term, body } });
        }
    }

    /// The index to acknowledge after installing a snapshot up to `last`.
    /// [`Bug::SnapshotKeepsLaterEntries`] treats the rest of the log as the leader's.
    pub(super) fn seeded_after_install(&mut self, src: &NodeId, last: Index) -> Index {
        if !self.bugs.has(Bug::SnapshotKeepsLaterEntries) || self.log.last_index() <= last {
            return last;
        }
        let ents = self.log.traced(last.next());
        self.trace(Append { src: src.clone(), ents, request_term: None });
        self.log.last_index()
    }

    /// Called when an entry is applied. [`Bug::MembershipNotRestored`] now uses its configuration.
    pub(super) fn seeded_at_apply(&mut self, index: Index, payload: &Payload) {
        if self.bugs.has(Bug::MembershipNotRestored)
            && let Payload::Members(members) = payload
            && index > self.configurations.latest_index()
        {
            self.configurations.push(index, members.configuration.clone());
            self.trace_configuration();
            self.update_followers();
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
    fn seeded_flush(&mut self) {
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
