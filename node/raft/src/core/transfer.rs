//! Leadership transfer (dissertation 3.10).
//!
//! The leader stops accepting commands, brings the target's log up to date, and sends it
//! TimeoutNow. If no other node has taken over within an election timeout, the leader resumes. A
//! delayed TimeoutNow can still depose it at any time, so it serves no lease reads for the rest of
//! its term.
//!
//! A leader also transfers its leadership at shutdown, which saves clients an election timeout.

use std::time::Duration;

use protocol::NodeId;

use super::message::{Answer, Campaign, Effect, MessageBody, RequestToken};
use super::{Raft, Role};

/// A leadership transfer in progress.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) to: NodeId,
    /// The client's request, or `None` for a transfer at shutdown.
    token: Option<RequestToken>,
    deadline: Duration,
    /// When to retransmit TimeoutNow, or `None` if it is unsent.
    retry_at: Option<Duration>,
}

impl Raft {
    pub(super) fn on_transfer_leader(&mut self, token: RequestToken, to: NodeId) {
        let is_voter = self.configurations.latest().is_voter(&to);
        let deadline = self.now + self.timing.election_timeout_max;
        let Role::Leader(leadership) = &mut self.role else { return self.reject_not_leader(token) };
        let answer = if to == self.id {
            Answer::LeaderTransferred
        } else if !is_voter {
            Answer::Refused(format!("{to} is no voter"))
        } else if let Some(transfer) = &leadership.transfer {
            Answer::Transferring { to: transfer.to.clone() }
        } else {
            let token = Some(token);
            return self.begin_transfer(Transfer { to, token, deadline, retry_at: None });
        };
        self.effects.push(Effect::Reply { token, answer });
    }

    /// At shutdown, a leader transfers to the voter with the highest `matchIndex`.
    pub(super) fn on_retire(&mut self) {
        let Role::Leader(leadership) = &self.role else { return };
        if leadership.transfer.is_some() {
            return;
        }
        let voters = self.configurations.latest().voters.iter();
        let progress = voters.filter_map(|id| Some((id, leadership.followers.get(id)?)));
        let best = progress.max_by_key(|(_, progress)| (progress.matched, progress.heard_at));
        if let Some((to, _)) = best {
            let deadline = self.now + self.timing.election_timeout_max;
            let to = to.clone();
            self.begin_transfer(Transfer { to, token: None, deadline, retry_at: None });
        }
    }

    /// Whether this node is a leader with a transfer in progress.
    pub fn is_handing_over(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.transfer.is_some())
    }

    fn begin_transfer(&mut self, transfer: Transfer) {
        if let Role::Leader(leadership) = &mut self.role {
            leadership.transfer = Some(transfer);
            leadership.has_transferred = true;
        }
        self.advance_transfer();
    }

    fn end_transfer(&mut self, transfer: &Transfer, answer: Answer) {
        if let Some(token) = transfer.token {
            self.effects.push(Effect::Reply { token, answer });
        }
    }

    /// Sends TimeoutNow once the target has the whole log, or aborts at the deadline. Runs after
    /// every AppendEntries reply, so retransmission is limited to once per heartbeat interval.
    pub(super) fn advance_transfer(&mut self) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let is_over = |transfer: &mut Transfer| transfer.deadline <= self.now;
        if let Some(transfer) = leadership.transfer.take_if(is_over) {
            return self.end_transfer(&transfer, Answer::TimedOut);
        }
        let Some(transfer) = &mut leadership.transfer else { return };
        let progress = leadership.followers.get(&transfer.to);
        let is_caught_up =
            progress.is_some_and(|progress| progress.matched == self.log.last_index());
        if is_caught_up && transfer.retry_at.is_none_or(|due| due <= self.now) {
            transfer.retry_at = Some(self.now + self.timing.heartbeat);
            let to = transfer.to.clone();
            self.send(to, MessageBody::TimeoutNow);
        }
    }

    /// Handles a TimeoutNow of the current term.
    pub(super) fn on_timeout_now(&mut self, from: &NodeId) {
        let is_follower = matches!(self.role, Role::Follower);
        if is_follower
            && self.leader.as_ref() == Some(from)
            && self.election_configuration().is_voter(&self.id)
        {
            self.start_election(Campaign::Transfer, "the leader hands over");
        }
    }

    /// Resolves the pending transfer, now that the new leader is known.
    pub(super) fn resolve_pending_transfer(&mut self, leader: &NodeId) {
        if let Some(transfer) = self.pending_transfer.take() {
            let answer = match transfer.to == *leader {
                true => Answer::LeaderTransferred,
                false => Answer::TimedOut,
            };
            self.end_transfer(&transfer, answer);
        }
    }

    /// Fails the pending transfer after an election timeout without a leader.
    pub(super) fn abandon_pending_transfer(&mut self) {
        if let Some(transfer) = self.pending_transfer.take() {
            self.end_transfer(&transfer, Answer::TimedOut);
        }
    }
}
