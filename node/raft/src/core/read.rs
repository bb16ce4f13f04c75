//! Linearizable reads without log entries: by ReadIndex (section 8; dissertation 6.4) or by lease
//! (dissertation 6.4.1).
//!
//! The leader serves a read from its state machine once:
//!
//! 1. it has committed an entry of its own term, so its commit index covers every acknowledged
//!    write;
//! 2. a quorum has acknowledged a message sent after the read arrived, so it was not yet deposed;
//! 3. it has applied the read index, which is the commit index at the start of the round.
//!
//! Every heartbeat broadcast starts a round. Rounds are numbered within a term; requests carry the
//! latest number and replies echo it. A reply therefore also confirms all earlier rounds, which
//! tolerates message loss, and a delayed or duplicated reply cannot confirm a later round. One
//! batch of reads is in flight at a time, and reads that arrive meanwhile form the next.
//!
//! A lease replaces (2). A node that acknowledges a round grants no vote for the minimum election
//! timeout after receiving it (`has_live_leader` in `election.rs`), or after restarting. So no
//! other leader is elected within that time of the round being *sent*, provided that clock drift
//! stays within the configured bound. Leases are disabled unless a bound is configured.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::NodeId;
use protocol::trace::Read;
use serde_json::Value as Json;

use crate::bugs::Bug;

use super::message::{Answer, Effect, RequestToken};
use super::quorum::Quorum;
use super::types::Index;
use super::{Raft, Role};

/// The limit on pending reads.
const READS_MAX: usize = 20_000;
/// The number of recent rounds whose send time is kept.
const ROUNDS_MAX: usize = 64;

/// A leader's pending reads.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The round that confirms `in_round`.
    round: u64,
    /// The commit index at the start of that round.
    read_index: Index,
    /// The batch in flight.
    in_round: Vec<PendingRead>,
    /// The next batch.
    queued: Vec<PendingRead>,
    /// The send times of recent rounds.
    sent: VecDeque<(u64, Duration)>,
}

#[derive(Debug)]
struct PendingRead {
    token: RequestToken,
    key: Json,
}

impl Reads {
    /// The tokens of all pending reads.
    pub(super) fn into_tokens(self) -> impl Iterator<Item = RequestToken> {
        self.in_round.into_iter().chain(self.queued).map(|read| read.token)
    }

    /// Records a round's send time.
    pub(super) fn sent(&mut self, round: u64, now: Duration) {
        self.sent.push_back((round, now));
        if self.sent.len() > ROUNDS_MAX {
            self.sent.pop_front();
        }
    }
}

impl Raft {
    pub(super) fn on_read(&mut self, token: RequestToken, key: Json) {
        let holds_lease = self.holds_lease();
        let Role::Leader(leadership) = &mut self.role else { return self.reject_not_leader(token) };
        let round = leadership.round;
        if self.bugs.has(Bug::ReadWithoutQuorum) {
            let reads = vec![PendingRead { token, key }];
            return self.release_reads("index", reads, round, self.commit, vec![self.id.clone()]);
        }
        if holds_lease {
            let reads = vec![PendingRead { token, key }];
            return self.release_reads("lease", reads, round, self.commit, Vec::new());
        }
        let reads = &mut leadership.reads;
        if reads.in_round.len() + reads.queued.len() >= READS_MAX {
            return self.effects.push(Effect::Reply { token, answer: Answer::Overloaded });
        }
        reads.queued.push(PendingRead { token, key });
        self.begin_read_round();
    }

    /// Starts a round for the queued reads, if no batch is in flight and an entry of the current
    /// term is committed.
    pub(super) fn begin_read_round(&mut self) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let has_committed_in_term =
            self.commit >= leadership.term_start || self.bugs.has(Bug::ReadBeforeOwnCommit);
        let reads = &mut leadership.reads;
        if reads.queued.is_empty() || !reads.in_round.is_empty() || !has_committed_in_term {
            return;
        }
        reads.in_round = std::mem::take(&mut reads.queued);
        reads.read_index = self.commit;
        self.heartbeat();
        if let Role::Leader(leadership) = &mut self.role {
            leadership.reads.round = leadership.round;
        }
        self.release_confirmed();
    }

    /// Records that a follower acknowledged this node's leadership in `round`.
    pub(super) fn on_round_ack(&mut self, from: &NodeId, round: u64) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(progress) = leadership.followers.get_mut(from) else { return };
        if round > leadership.round {
            return;
        }
        let round = match self.bugs.has(Bug::ReadRoundMixedUp) {
            true => leadership.round,
            false => round,
        };
        if round > progress.round {
            progress.round = round;
            self.release_confirmed();
        }
    }

    /// Serves the batch in flight if a quorum has confirmed its round.
    pub(super) fn release_confirmed(&mut self) {
        let Role::Leader(leadership) = &mut self.role else { return };
        if leadership.reads.in_round.is_empty() {
            return;
        }
        let due = leadership.reads.round;
        let followers = &leadership.followers;
        let needs_exact_round = self.bugs.has(Bug::ReadAnswerLost);
        let has_confirmed = |id: &NodeId| {
            *id == self.id
                || followers.get(id).is_some_and(|progress| match needs_exact_round {
                    true => progress.round == due,
                    false => progress.round >= due,
                })
        };
        let configuration = self.configurations.latest();
        if !Quorum::of(configuration, self.bugs).is_reached(has_confirmed) {
            return;
        }
        let acks = configuration.all_voters().into_iter().filter(has_confirmed).collect();
        let reads = std::mem::take(&mut leadership.reads.in_round);
        let read_index = leadership.reads.read_index;
        self.release_reads("index", reads, due, read_index, acks);
        self.begin_read_round();
    }

    fn release_reads(
        &mut self,
        mode: &str,
        reads: Vec<PendingRead>,
        round: u64,
        read_index: Index,
        acks: Vec<NodeId>,
    ) {
        // Entries are applied as soon as they commit, so the state covers the read index.
        self.trace(Read { mode: mode.to_owned(), ctx: round.into(), idx: read_index.0, acks });
        for PendingRead { token, key } in reads {
            let answer = Answer::Read(self.state.read(&key).cloned());
            self.effects.push(Effect::Reply { token, answer });
        }
    }

    /// Whether lease reads are enabled.
    pub(super) fn lease_reads(&self) -> bool {
        self.lease_drift_permille.is_some()
            || self.bugs.has(Bug::LeaseOutlivesLeadership)
            || self.bugs.has(Bug::LeaseDuringTransfer)
    }

    /// Whether this node holds a lease, so that no other node can be leader now.
    fn holds_lease(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let may_be_deposed = leadership.has_transferred && !self.bugs.has(Bug::LeaseDuringTransfer);
        if !self.lease_reads() || may_be_deposed || self.commit < leadership.term_start {
            return false;
        }
        if self.bugs.has(Bug::LeaseOutlivesLeadership) {
            return self.seeded_lease();
        }
        let quorum = Quorum::of(self.configurations.latest(), self.bugs);
        let confirmed = quorum.highest_shared(|id| match *id == self.id {
            true => leadership.round,
            false => leadership.followers.get(id).map_or(0, |progress| progress.round),
        });
        let sent = leadership.reads.sent.iter().find(|(round, _)| *round == confirmed);
        // Our clock may run slow and a voter's fast.
        let drift = 2 * self.lease_drift_permille.unwrap_or(0);
        let length = self.timing.election_timeout_min * 1000_u32.saturating_sub(drift) / 1000;
        sent.is_some_and(|(_, sent_at)| self.now < *sent_at + length)
    }
}
