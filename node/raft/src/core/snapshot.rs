//! Log compaction and InstallSnapshot (section 7; dissertation 5.1).
//!
//! Each node snapshots its own applied state. If a follower needs compacted entries, the leader
//! sends its snapshot in chunks, one at a time; each reply gives the next offset. An interrupted
//! transfer resumes, even under a new leader with the same snapshot, because serialisation is
//! deterministic.
//!
//! Only a reply that advances the offset triggers the next chunk, so a duplicated reply cannot
//! start a second stream. If a chunk was lost or the follower restarted, the retransmission timer
//! resends from the follower's last reported offset.
//!
//! Saving a snapshot does not block the core, which emits a [`Draft`] and continues. Once the
//! snapshot is durable, the core discards the log prefix that it covers (dissertation 5.1.1). After
//! a crash between the two steps, `reconcile` in `restored.rs` keeps the log if it contains the
//! snapshot's last entry, and otherwise discards it (figure 13, steps 6 and 7).

use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::{Cfg, Snap};

use crate::bugs::Bug;

use super::command::{Payload, text_hash};
use super::configuration::Configurations;
use super::draft::{Content, Draft, Finished};
use super::log::{Base, LogAfter};
use super::message::{Answer, AppendResult, Effect, MessageBody};
use super::progress::State;
use super::restored::{Record, Snapshot};
use super::state_machine::StateMachine;
use super::types::{Index, Term};
use super::{Raft, Role};

/// An unacknowledged chunk is retransmitted after this many heartbeat intervals.
const RETRY_HEARTBEATS: u32 = 4;

/// When snapshots are taken, and how they are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The minimum number of entries applied between snapshots.
    pub entries: u64,
    /// The minimum payload applied between snapshots, as a multiple of the last snapshot's size.
    /// Bounds write amplification for a large state (dissertation 5.1.2).
    pub growth: usize,
    /// The number of entries up to the snapshot's last index that stay in the log, for slightly
    /// lagging followers.
    pub keep: u64,
    pub chunk_bytes_max: usize,
}

impl Default for Compaction {
    fn default() -> Compaction {
        Compaction { entries: 1000, growth: 4, keep: 200, chunk_bytes_max: 64 << 10 }
    }
}

/// A partly received snapshot.
#[derive(Debug)]
pub(super) struct Incoming {
    /// The metadata; `state` is empty.
    header: Snapshot,
    total_bytes: usize,
    /// The prefix received so far.
    text: String,
}

/// The purpose of a snapshot that is being saved.
#[derive(Debug)]
pub(super) enum Saving {
    /// A local snapshot.
    Compaction,
    /// A snapshot from the leader, which awaits an acknowledgement.
    Installation { from: NodeId, round: u64, term: Term },
}

impl Raft {
    /// Takes a snapshot if enough entries and bytes have been applied since the last snapshot.
    pub(super) fn take_snapshot_if_due(&mut self) {
        let last = self.snapshot.as_ref().map_or_default(|snapshot| snapshot.last.index);
        let size = self.snapshot.as_ref().map_or(0, |snapshot| snapshot.state.len());
        let is_due = self.applied.0.saturating_sub(last.0) >= self.compaction.entries
            && self.applied_bytes >= size.saturating_mul(self.compaction.growth);
        if is_due && self.saving.is_none() {
            self.take_snapshot();
        }
    }

    /// Starts saving a snapshot at the applied index.
    fn take_snapshot(&mut self) {
        let Some(last) = self.log.base_at(self.applied) else { return };
        let covers = match self.bugs.has(Bug::SnapshotWithUncommittedMembership) {
            true => self.log.last_index(),
            false => self.applied,
        };
        let (configuration_index, configuration) = self.configurations.at(covers);
        let header = Snapshot {
            last,
            configuration: configuration.clone(),
            configuration_index,
            state: String::new(),
            state_hash: 0,
        };
        let content = Content::State(self.state.for_snapshot(self.bugs));
        self.applied_bytes = 0;
        self.save(Draft { header, content }, Saving::Compaction);
    }

    fn save(&mut self, draft: Draft, purpose: Saving) {
        self.saving = Some(purpose);
        self.effects.push(Effect::SaveSnapshot(Box::new(draft)));
    }

    /// Handles [`super::message::Input::SnapshotSaved`].
    pub(super) fn on_snapshot_saved(&mut self, Finished { snapshot, state }: Finished) {
        match self.saving.take() {
            Some(Saving::Compaction) => self.compact(snapshot),
            Some(Saving::Installation { from, round, term }) => {
                self.install(&snapshot, state.unwrap_or_default());
                if term == self.term {
                    let matched = self.seeded_after_install(&from, snapshot.last.index);
                    let result = AppendResult::Matched(matched);
                    self.send(from, MessageBody::AppendReply { round, result });
                }
            }
            None => {}
        }
    }

    /// Discards the log prefix that a durable local snapshot covers, except for its last
    /// [`Compaction::keep`] entries.
    fn compact(&mut self, snapshot: Arc<Snapshot>) {
        let last = snapshot.last.index;
        let kept = Index(last.0.saturating_sub(self.compaction.keep));
        if let Some(base) = self.log.base_at(kept).filter(|_| kept > self.log.base().index) {
            self.rebase_log(LogAfter { base, keeps_tail: true });
        }
        self.configurations.compact(last);
        self.trace(snap_event("take", &snapshot));
        self.snapshot = Some(snapshot);
    }

    fn rebase_log(&mut self, after: LogAfter) {
        self.log.rebase(after);
        self.persist_log(Record::Rebase(after));
    }

    /// Starts sending the snapshot to a follower that needs compacted entries.
    pub(super) fn begin_snapshot(&mut self, to: &NodeId) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let (Some(progress), Some(snapshot)) =
            (leadership.followers.get_mut(to), self.snapshot.clone())
        else {
            return;
        };
        let event = snap_event("send", &snapshot);
        progress.needs(snapshot);
        self.trace(event);
    }

    /// Sends a follower its next snapshot chunk if one is due, and returns whether it did.
    pub(super) fn send_chunk(&mut self, to: &NodeId) -> bool {
        let Role::Leader(leadership) = &mut self.role else { return false };
        let Some(progress) = leadership.followers.get_mut(to) else { return false };
        let State::Snapshot { snapshot, offset, received, retry_at } = &mut progress.state else {
            return false;
        };
        if retry_at.is_some_and(|due| due > self.now) {
            return false;
        }
        if retry_at.is_some() {
            *offset = *received;
        }
        *retry_at = Some(self.now + self.timing.heartbeat * RETRY_HEARTBEATS);
        let rest = snapshot.state.get(*offset..).unwrap_or_default();
        let mut end = rest.len().min(self.compaction.chunk_bytes_max.max(4));
        while !rest.is_char_boundary(end) {
            end -= 1;
        }
        let message = MessageBody::InstallSnapshot {
            total_bytes: snapshot.state.len(),
            offset: *offset,
            chunk: rest[..end].to_owned(),
            snapshot: Arc::new(Snapshot { state: String::new(), ..(**snapshot).clone() }),
            round: leadership.round,
        };
        self.send(to.clone(), message);
        true
    }

    /// Handles an InstallSnapshot reply of the current term.
    pub(super) fn on_snapshot_reply(
        &mut self,
        from: NodeId,
        round: u64,
        index: Index,
        received: usize,
    ) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(progress) = leadership.followers.get_mut(&from) else { return };
        progress.heard_at = self.now;
        if let State::Snapshot { snapshot, offset, received: reported, retry_at } =
            &mut progress.state
            && snapshot.last.index == index
            && snapshot.state.is_char_boundary(received)
        {
            *reported = received;
            if received > *offset {
                *offset = received;
                *retry_at = None;
                self.send_chunk(&from);
            }
        }
        self.on_round_ack(&from, round);
    }

    /// Figure 13, InstallSnapshot RPC, receiver implementation, from the leader of our term.
    pub(super) fn on_install_snapshot(
        &mut self,
        from: NodeId,
        header: &Arc<Snapshot>,
        total_bytes: usize,
        (offset, chunk): (usize, &str),
        round: u64,
    ) {
        if self.is_leader() {
            return;
        }

        self.become_follower(Some(from.clone()), "found the leader");
        self.heard_leader();

        let index = header.last.index;
        if index <= self.commit && !self.bugs.has(Bug::OldSnapshotInstalled) {
            // Our committed log already covers the snapshot.
            self.incoming = None;
            return self.acknowledge(from, index, round);
        }
        if self.saving.is_some() {
            // Only one snapshot is saved at a time. The leader will retransmit.
            return;
        }

        let is_same_snapshot = self.incoming.as_ref().is_some_and(|incoming| {
            incoming.header == **header && incoming.total_bytes == total_bytes
        });
        if !is_same_snapshot {
            let header = (**header).clone();
            self.incoming = Some(Incoming { header, total_bytes, text: String::new() });
        }

        let Some(incoming) = &mut self.incoming else { return };
        if offset == incoming.text.len() && offset + chunk.len() <= total_bytes {
            incoming.text.push_str(chunk);
        }
        let received = incoming.text.len();
        if received < total_bytes {
            return self.send(from, MessageBody::SnapshotReply { round, index, received });
        }

        let Some(Incoming { header, text, .. }) = self.incoming.take() else { return };
        if text_hash(&text) != header.state_hash {
            // Corrupted in transit: restart from offset 0.
            return self.send(from, MessageBody::SnapshotReply { round, index, received: 0 });
        }
        let purpose = Saving::Installation { from, round, term: self.term };
        self.save(Draft { header, content: Content::Text(text) }, purpose);
    }

    /// Installs a received snapshot that is now durable, unless the commit index has reached it
    /// meanwhile.
    fn install(&mut self, snapshot: &Arc<Snapshot>, state: StateMachine) {
        let last = snapshot.last;
        if last.index <= self.commit && !self.bugs.has(Bug::OldSnapshotInstalled) {
            return;
        }
        let mut after =
            LogAfter { base: last, keeps_tail: self.log.term_at(last.index) == Some(last.term) };
        if self.bugs.has(Bug::SnapshotKeepsConflictingTail)
            && let Some(base) = self.log.base_at(last.index)
        {
            after = LogAfter { base, keeps_tail: true };
        }
        after.keeps_tail |= self.bugs.has(Bug::SnapshotKeepsLaterEntries);
        let keeps_tail = after.keeps_tail;
        if !keeps_tail {
            self.truncate_durable_log(last.index.next());
        }
        self.rebase_log(after);
        self.durable_to(last.index);
        // The outcome of a proposal whose entry is discarded is unknown.
        let kept = match keeps_tail {
            true => self.proposals.split_off(&last.index.next()),
            false => Default::default(),
        };
        for (_, token) in std::mem::replace(&mut self.proposals, kept) {
            self.effects.push(Effect::Reply { token, answer: Answer::Lost });
        }
        if self.bugs.has(Bug::SnapshotWithoutMembership) {
            self.configurations.truncate(self.log.last_index().next());
        } else {
            let (index, first) = (snapshot.configuration_index, &snapshot.configuration);
            self.configurations = Configurations::new(index, first.clone());
            self.find_configurations(last.index.next());
        }
        self.adopt_state(last.index, state);
        self.snapshot = Some(snapshot.clone());
        self.trace(snap_event("install", snapshot));
        self.trace_configuration();
    }

    /// Replaces the state machine with a snapshot's.
    pub(super) fn adopt_state(&mut self, applied: Index, state: StateMachine) {
        self.state = state;
        self.applied = applied;
        self.applied_bytes = 0;
        self.commit = self.commit.max(applied);
    }

    /// Pushes the configuration entries at or after `from` onto the stack.
    pub(super) fn find_configurations(&mut self, from: Index) {
        let mut index = from.max(self.log.first_index());
        while let Some((entry, _)) = self.log.get(index) {
            if let Payload::Members(members) = &entry.payload {
                self.configurations.push(index, members.configuration.clone());
            }
            index = index.next();
        }
    }

    pub(super) fn trace_configuration(&mut self) {
        let index = self.configurations.latest_index();
        let configuration = self.configurations.latest().clone();
        self.trace(Cfg {
            idx: index.0,
            voters: configuration.voters.clone(),
            voters_old: configuration.voters_old.clone(),
            learners: configuration.learners.clone(),
        });
    }
}

fn snap_event(op: &str, snapshot: &Snapshot) -> Snap {
    let Base { index, term, hash } = snapshot.last;
    Snap {
        op: op.to_owned(),
        idx: index.0,
        snap_term: term.0,
        ch: hash,
        sm_hash: format!("{:016x}", snapshot.state_hash).into(),
        cfg: snapshot.configuration.voters.clone(),
    }
}
