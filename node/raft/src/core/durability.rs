//! Defers messages until the state that they depend on is durable.
//!
//! Figure 2: term, vote and log are "updated on stable storage before responding to RPCs". The core
//! does not block on the disk. An action that depends on a write is queued here under the write's
//! ticket, and dropped if the term has changed by then. That is safe, because any message may be
//! lost.
//!
//! Invariant: a message is sent only after its term and vote are durable, and an acknowledgement
//! only after its entries are. A leader may replicate entries while it is still writing them
//! (dissertation 10.2.1), because it counts itself towards a quorum only once they are durable.

use std::collections::VecDeque;

use protocol::NodeId;
use protocol::trace::{HardState, Synced, TraceKind};

use crate::bugs::Bug;

use super::Raft;
use super::message::{AppendResult, Campaign, Effect, Message, MessageBody};
use super::restored::Record;
use super::types::{Index, Term, Ticket};

/// Tracks durable writes and the actions that wait for pending ones.
#[derive(Debug, Default)]
pub(super) struct Durability {
    /// The last ticket issued.
    issued: Ticket,
    /// Everything up to this ticket is durable.
    synced: Ticket,
    /// Whether something was written since the last `Sync` effect.
    needs_sync: bool,
    /// Whether term or vote changed since they were last written.
    hard_state_changed: bool,
    /// The ticket of the latest write of term and vote.
    hard_state: Ticket,
    /// The log is durable up to here.
    log: Index,
    /// Pending log writes: once the ticket is durable, so is the log up to the index.
    log_writes: VecDeque<(Ticket, Index)>,
    waiting: Vec<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    ticket: Ticket,
    term: Term,
    action: Action,
}

/// An action deferred until a ticket is durable.
#[derive(Debug)]
pub(super) enum Action {
    Emit(Effect),
    /// Count the node's own vote and request the others.
    Campaign(Campaign),
}

impl Durability {
    /// The recovered log, up to `last`, is already durable.
    pub(super) fn restored(last: Index) -> Durability {
        Durability { log: last, ..Durability::default() }
    }
}

impl Raft {
    /// The highest index that this node may acknowledge, or count for itself as leader.
    pub(super) fn ackable_index(&self) -> Index {
        let is_single = self.configurations.latest().all_voters() == [self.id.clone()];
        if self.bugs.has(Bug::AckBeforeWrite)
            || self.bugs.has(Bug::AckBeforeSync)
            || (self.bugs.has(Bug::SingleAnswersBeforeSync) && is_single)
        {
            return self.log.last_index();
        }
        self.durability.log
    }

    /// Marks term and vote as dirty.
    pub(super) fn hard_state_changed(&mut self) {
        self.durability.hard_state_changed = true;
    }

    /// Writes term and vote if they are dirty. Returns the ticket of their latest write.
    pub(super) fn persist_hard_state(&mut self) -> Ticket {
        if std::mem::take(&mut self.durability.hard_state_changed) {
            self.seeded_before_hard_state();
            let ticket = self.next_ticket();
            self.durability.hard_state = ticket;
            let (term, vote) = (self.term, self.seeded_vote(self.vote.clone()));
            if !self.bugs.has(Bug::ForgetTermAndVote) {
                self.effects.push(Effect::Persist(Record::HardState { term, vote: vote.clone() }));
            }
            self.trace_after(ticket, HardState { vote });
        }
        self.durability.hard_state
    }

    /// Records that a durable snapshot covers the log up to `index`.
    pub(super) fn durable_to(&mut self, index: Index) {
        self.durability.log = self.durability.log.max(index);
    }

    pub(super) fn persist_log(&mut self, record: Record) {
        // An entry's term must be durable no later than the entry.
        self.persist_hard_state();
        if self.bugs.has(Bug::AckBeforeWrite) {
            return self.seeded_buffer(record);
        }
        self.effects.push(Effect::Persist(record));
        self.log_written();
    }

    /// Records that the next sync makes the current log durable.
    pub(super) fn log_written(&mut self) {
        let write = (self.next_ticket(), self.log.last_index());
        self.durability.log_writes.push_back(write);
    }

    /// Lowers the durable index, and the index of each pending write, to below `from`.
    pub(super) fn truncate_durable_log(&mut self, from: Index) {
        self.durability.log = self.durability.log.min(from.prev());
        for (_, index) in &mut self.durability.log_writes {
            *index = (*index).min(from.prev());
        }
    }

    /// Issues a ticket for a write, and schedules a sync for the end of this step.
    pub(super) fn next_ticket(&mut self) -> Ticket {
        self.durability.needs_sync = true;
        self.durability.issued.0 += 1;
        self.durability.issued
    }

    /// Ends a step by requesting one sync for all its writes.
    pub(super) fn request_sync(&mut self) {
        self.persist_hard_state();
        if std::mem::take(&mut self.durability.needs_sync) {
            self.effects.push(Effect::Sync(self.durability.issued));
        }
    }

    /// Sends a message once the current term and vote are durable.
    pub(super) fn send(&mut self, to: NodeId, body: MessageBody) {
        let mut ticket = self.persist_hard_state();
        if self.bugs.has(Bug::CampaignBeforeSync) && self.vote.as_ref() == Some(&self.id) {
            ticket = self.durability.synced;
        }
        let message = Message { term: self.term, body };
        self.after(ticket, Action::Emit(Effect::Send { to, message }));
    }

    /// Acknowledges AppendEntries once the log is durable up to `matched`.
    pub(super) fn acknowledge(&mut self, to: NodeId, matched: Index, round: u64) {
        let mut ticket = self.persist_hard_state();
        if matched > self.ackable_index() {
            ticket = self.durability.issued;
        }
        let result = AppendResult::Matched(matched);
        let message = Message { term: self.term, body: MessageBody::AppendReply { round, result } };
        // The leader retransmits while a slow disk delays our reply. Keep only the latest
        // acknowledgement.
        self.durability.waiting.retain(|waiting| {
            !matches!(&waiting.action, Action::Emit(Effect::Send { to: other, message: Message {
                body: MessageBody::AppendReply { round: old, result: AppendResult::Matched(index) },
                ..
            }}) if *other == to && *index <= matched && *old <= round && waiting.ticket == ticket)
        });
        self.after(ticket, Action::Emit(Effect::Send { to, message }));
    }

    /// Emits a trace event once `ticket` is durable.
    pub(super) fn trace_after(&mut self, ticket: Ticket, kind: impl Into<TraceKind>) {
        let effect = Effect::Trace { term: self.term, kind: kind.into() };
        self.after(ticket, Action::Emit(effect));
    }

    /// Runs `action` once `ticket` is durable, unless the term has changed by then.
    pub(super) fn after(&mut self, ticket: Ticket, action: Action) {
        if ticket <= self.durability.synced {
            return self.act(action);
        }
        self.durability.waiting.push(Waiting { ticket, term: self.term, action });
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Emit(effect) => self.effects.push(effect),
            Action::Campaign(campaign) => self.campaign(campaign),
        }
    }

    /// Handles [`super::message::Input::Synced`] by running the actions that waited for `ticket`.
    pub(super) fn on_synced(&mut self, ticket: Ticket) {
        let durability = &mut self.durability;
        durability.synced = durability.synced.max(ticket.min(durability.issued));
        let ticket = durability.synced;
        let log_before = durability.log;
        while let Some(&(write, index)) = durability.log_writes.front()
            && write <= ticket
        {
            durability.log = durability.log.max(index);
            durability.log_writes.pop_front();
        }
        let (ready, waiting) = std::mem::take(&mut durability.waiting)
            .into_iter()
            .partition(|waiting| waiting.ticket <= ticket);
        durability.waiting = waiting;
        let mut ready: Vec<Waiting> = ready;
        // Trace term and vote first, because the other events depend on them.
        ready.sort_by_key(|waiting| !waiting.is_hard_state());
        let hard_states = ready.iter().take_while(|waiting| waiting.is_hard_state()).count();
        let rest = ready.split_off(hard_states);
        self.release(ready);
        if self.durability.log > log_before {
            self.trace(Synced { idx: self.durability.log.0 });
        }
        self.release(rest);
        self.seeded_after_sync();
        self.advance_commit_as_leader();
    }

    fn release(&mut self, ready: Vec<Waiting>) {
        for waiting in ready {
            if waiting.term == self.term {
                self.act(waiting.action);
            }
        }
    }
}

impl Waiting {
    fn is_hard_state(&self) -> bool {
        matches!(&self.action, Action::Emit(Effect::Trace { kind: TraceKind::HardState(_), .. }))
    }
}
