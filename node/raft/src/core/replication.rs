//! Log replication (section 5.3), with that section's fast backtracking, and with batching and
//! pipelining (dissertation 10.2).
//!
//! Flow control is in `progress.rs`, and bounds the memory and traffic that a slow follower costs.
//! New entries are sent when effects are taken, so that a batch of proposals shares messages.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;
use protocol::trace::{Append, Trunc};

use crate::bugs::Bug;

use super::command::{Entry, Payload};
use super::membership::Change;
use super::message::{Answer, AppendResult, Effect, MessageBody};
use super::progress::{Progress, State, Window};
use super::read::Reads;
use super::restored::Record;
use super::transfer::Transfer;
use super::types::{Index, Term};
use super::{Raft, Role};

pub(super) const BATCH_ENTRIES_MAX: usize = 512;
/// The payload limit per message. A single larger entry is sent alone.
pub(super) const BATCH_BYTES_MAX: usize = 256 << 10;
/// The in-flight limit per follower.
const WINDOW: Window = Window { messages_max: 64, bytes_max: 2 << 20 };

/// Figure 2, volatile state on leaders.
#[derive(Debug)]
pub(super) struct Leadership {
    /// The index of this term's first entry, the no-op.
    pub(super) term_start: Index,
    pub(super) heartbeat_due: Duration,
    /// The number of heartbeat broadcasts in this term. Every request carries the latest.
    pub(super) round: u64,
    pub(super) followers: BTreeMap<NodeId, Progress>,
    /// Reads that wait for a quorum.
    pub(super) reads: Reads,
    /// The pending membership change.
    pub(super) change: Option<Change>,
    /// The leadership transfer in progress.
    pub(super) transfer: Option<Transfer>,
    /// Whether a transfer has ever begun in this term.
    pub(super) has_transferred: bool,
}

impl Leadership {
    /// Initialises each follower's `nextIndex` to `last + 1` and its `matchIndex` to 0.
    pub(super) fn begin(others: Vec<NodeId>, last: Index, now: Duration) -> Leadership {
        let mut leadership = Leadership {
            term_start: last.next(),
            heartbeat_due: now,
            round: 0,
            followers: BTreeMap::new(),
            reads: Reads::default(),
            change: None,
            transfer: None,
            has_transferred: false,
        };
        leadership.set_followers(&others, last.next(), now);
        leadership
    }

    /// Tracks exactly `others`. New followers start with `nextIndex = next`.
    pub(super) fn set_followers(&mut self, others: &[NodeId], next: Index, now: Duration) {
        self.followers.retain(|id, _| others.contains(id));
        for id in others {
            self.followers.entry(id.clone()).or_insert_with(|| Progress::new(next, now));
        }
    }
}

impl Raft {
    /// Runs the leader's periodic tasks.
    pub(super) fn on_heartbeat_due(&mut self) {
        if !self.has_active_quorum() {
            return self.become_follower(None, "heard from no quorum");
        }
        self.advance_transfer();
        self.advance_change();
        self.heartbeat();
        // A configuration change may have removed the voters that a read was waiting for.
        self.release_confirmed();
    }

    /// Starts a new round by broadcasting AppendEntries.
    pub(super) fn heartbeat(&mut self) {
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.heartbeat_due = self.now + self.timing.heartbeat;
        leadership.round += 1;
        leadership.reads.sent(leadership.round, self.now);
        for to in self.others() {
            self.append_entries(to, true);
        }
    }

    /// Sends each follower its missing entries, subject to flow control.
    pub(super) fn replicate(&mut self) {
        if self.is_leader() {
            for to in self.others() {
                self.append_entries(to, false);
            }
        }
    }

    /// Figure 2, leaders: "if last log index >= nextIndex for a follower: send AppendEntries RPC
    /// with log entries starting at nextIndex", until the window is full. With `heartbeat`, sends a
    /// message even if there are no entries.
    fn append_entries(&mut self, to: NodeId, heartbeat: bool) {
        let mut must_send = heartbeat;
        loop {
            let Role::Leader(leadership) = &mut self.role else { return };
            let Some(progress) = leadership.followers.get_mut(&to) else { return };
            let round = leadership.round;

            let is_snapshot = matches!(progress.state, State::Snapshot { .. });
            if !is_snapshot && progress.next < self.log.first_index() {
                self.begin_snapshot(&to);
                self.send_chunk(&to);
                return;
            }
            if is_snapshot {
                if !self.send_chunk(&to) && must_send {
                    // A heartbeat with `prev_index` 0 matches any log.
                    let body = MessageBody::AppendEntries {
                        prev_index: Index(0),
                        prev_term: Term(0),
                        entries: Vec::new(),
                        commit: Index(0),
                        round,
                    };
                    self.send(to, body);
                }
                return;
            }

            let prev_index = progress.next.prev();
            let entries = match progress.may_send(WINDOW) {
                true => self.log.batch(progress.next, BATCH_ENTRIES_MAX, BATCH_BYTES_MAX),
                false => Vec::new(),
            };
            let is_empty = entries.is_empty();
            if is_empty && !must_send {
                return;
            }

            if !is_empty {
                let bytes = entries.iter().map(|entry| entry.payload.text().len()).sum();
                progress.sent(prev_index.plus(entries.len() as u64), bytes);
            }
            must_send = false;
            let prev_term = self.log.term_at(prev_index).unwrap_or_default();
            let commit = self.commit;
            let body = MessageBody::AppendEntries { prev_index, prev_term, entries, commit, round };
            self.send(to.clone(), body);

            if is_empty {
                return;
            }
        }
    }

    /// Figure 2, AppendEntries RPC, receiver implementation, from the leader of our term.
    pub(super) fn on_append_entries(
        &mut self,
        from: NodeId,
        prev: (Index, Term),
        mut entries: Vec<Entry>,
        leader_commit: Index,
        round: u64,
    ) {
        if self.is_leader() {
            // Two leaders in one term violate Election Safety, and there is no recovery from that.
            return;
        }

        self.become_follower(Some(from.clone()), "found the leader");
        self.heard_leader();

        let (mut prev_index, mut prev_term) = prev;
        let base = self.log.base();
        if prev_index < base.index && !self.bugs.has(Bug::PurgedPrevIsConflict) {
            // Compacted entries are committed and therefore match. Skip them.
            let covered = base.index.0 - prev_index.0;
            if (entries.len() as u64) < covered {
                return self.acknowledge(from, prev_index.plus(entries.len() as u64), round);
            }
            entries.drain(..covered as usize);
            (prev_index, prev_term) = (base.index, base.term);
        }

        let matches = match self.bugs.has(Bug::PrevTermUnchecked) {
            true => self.log.term_at(prev_index).is_some(),
            false => self.log.term_at(prev_index) == Some(prev_term),
        };
        if !matches || self.seeded_refusal() {
            self.seeded_at_rejection(prev_index);
            let result = self.conflict(prev_index);
            return self.send(from, MessageBody::AppendReply { round, result });
        }

        let matched = prev_index.plus(entries.len() as u64);
        self.seeded_before_storing(prev_index, matched, leader_commit);
        self.store(&from, prev_index, entries);
        self.seeded_after_storing(matched);

        // Figure 2 says "min(leaderCommit, index of last new entry)", because beyond `matched` this
        // node's log may differ from the leader's.
        let verified = match self.bugs.has(Bug::CommitBeyondVerified) {
            true => self.log.last_index(),
            false => matched,
        };
        self.advance_commit(leader_commit.min(verified), from.clone(), BTreeMap::new());
        self.acknowledge(from, matched, round);
    }

    /// The hint of section 5.3: the term of the conflicting entry and the first index of that
    /// term, or the end of a log that is too short.
    fn conflict(&self, prev_index: Index) -> AppendResult {
        let hint_term = self.log.term_at(prev_index);
        let hint_index = match hint_term {
            Some(_) => self.log.first_of_term_run(prev_index),
            None => self.log.last_index().next(),
        };
        AppendResult::Conflict { prev_index, hint_index, hint_term }
    }

    /// Receiver steps 3 and 4: truncates at the first conflict and appends the new entries. Without
    /// a conflict nothing is removed, because the request may be stale.
    fn store(&mut self, from: &NodeId, prev_index: Index, entries: Vec<Entry>) {
        let mut index = prev_index;
        let mut new = entries.into_iter().peekable();
        while let Some(entry) = new.peek() {
            match self.log.term_at(index.next()) {
                Some(term) if term == entry.term => {
                    index = index.next();
                    new.next();
                }
                Some(_) => {
                    self.truncate(index.next(), "conflicts with the leader's log");
                    break;
                }
                None => break,
            }
        }
        let new: Vec<Entry> = new.collect();
        if !new.is_empty() {
            self.append(from.clone(), new);
        }
    }

    /// Appends entries at the end of the log; returns the index of the last.
    pub(super) fn append(&mut self, src: NodeId, entries: Vec<Entry>) -> Index {
        let first = self.log.last_index().next();
        let mut has_configuration = false;
        for entry in entries {
            let index = self.log.append(entry.clone());
            if let Payload::Members(members) = &entry.payload {
                has_configuration = true;
                self.configurations.push(index, members.configuration.clone());
            }
            self.persist_log(Record::Append { index, entry });
        }
        let request_term = self.request_term.map(|term| term.0);
        self.trace(Append { src, ents: self.log.traced(first), request_term });
        if has_configuration {
            // A configuration takes effect when it is appended, not when it commits.
            self.trace_configuration();
            self.update_followers();
        }
        self.log.last_index()
    }

    /// Removes the entries starting at `from`.
    pub(super) fn truncate(&mut self, from: Index, reason: &str) {
        if from > self.log.last_index() {
            return;
        }
        self.log.truncate(from);
        self.truncate_durable_log(from);
        self.persist_log(Record::Truncate { from });
        self.trace(Trunc { from_idx: from.0, reason: reason.to_owned() });
        let is_rolled_back = !self.bugs.has(Bug::MembershipNotRolledBack);
        if is_rolled_back && self.configurations.truncate(from) {
            self.trace_configuration();
        }
        // Only a seeded bug truncates committed or applied entries. The node then applies their
        // replacements without rolling the state machine back.
        self.commit = self.commit.min(from.prev());
        self.applied = self.applied.min(from.prev());
        for (_, token) in self.proposals.split_off(&from) {
            self.effects.push(Effect::Reply { token, answer: Answer::Lost });
        }
    }

    /// Handles an AppendEntries reply of the current term.
    pub(super) fn on_append_reply(&mut self, from: NodeId, round: u64, result: AppendResult) {
        let last = self.log.last_index();
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(progress) = leadership.followers.get_mut(&from) else { return };
        progress.heard_at = self.now;
        match result {
            AppendResult::Matched(_) if self.bugs.has(Bug::MatchedByNext) => {
                progress.matched(progress.next.prev());
            }
            AppendResult::Matched(index) => progress.matched(index.min(last)),
            AppendResult::Conflict { prev_index, hint_index, hint_term } => {
                let limit = prev_index.prev();
                let shared = hint_term.and_then(|term| self.log.last_of_term(term, limit));
                progress.rejected(prev_index, shared.map_or(hint_index, Index::next));
            }
        }
        self.replication_due = true;
        self.advance_commit_as_leader();
        self.on_round_ack(&from, round);
        self.advance_transfer();
        self.advance_change();
    }
}
