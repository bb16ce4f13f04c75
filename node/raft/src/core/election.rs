//! Leader election (section 5.2) and the election restriction (section 5.4.1).
//!
//! - Pre-vote (dissertation 9.6): a node asks whether it could win before it starts an election, so
//!   a partitioned or removed node does not raise the term.
//! - Leader stickiness (section 6; dissertation 4.2.3): a node that has heard from a leader within
//!   the minimum election timeout neither grants a vote nor adopts a candidate's term, except
//!   during a leadership transfer. Leases depend on this.
//! - Check-quorum (dissertation 6.2): a leader steps down if it has not heard from a quorum within
//!   the maximum election timeout.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::NodeId;
use protocol::trace::{Leader, Step, Vote};
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};

use crate::bugs::Bug;

use super::command::Payload;
use super::configuration::Configuration;
use super::durability::Action;
use super::message::{Answer, Campaign, Effect, MessageBody};
use super::quorum::Quorum;
use super::replication::Leadership;
use super::types::{Index, Term};
use super::{Raft, Role};

impl Raft {
    /// Sets the election timer to a random time ahead (section 5.2: "randomized election
    /// timeouts").
    pub(super) fn reset_election_timer(&mut self) {
        let (min, max) = (self.timing.election_timeout_min, self.timing.election_timeout_max);
        let span = u64::try_from(max.saturating_sub(min).as_nanos()).unwrap_or(u64::MAX);
        // The high half of the 128-bit product maps 64 random bits to 0..span.
        let bits = match self.per_term_timeout_seed {
            Some(seed) => ChaCha8Rng::seed_from_u64(seed ^ self.term.0.rotate_left(32)).next_u64(),
            None => self.random_bits(),
        };
        let ahead = (u128::from(bits) * u128::from(span)) >> 64;
        self.election_due = self.now + min + Duration::from_nanos(ahead as u64);
    }

    /// The configuration for elections: the latest in the log, committed or not (section 6: "a
    /// server always uses the latest configuration in its log").
    pub(super) fn election_configuration(&self) -> &Configuration {
        if self.bugs.has(Bug::MembershipWhenApplied) {
            return self.configurations.at(self.applied).1;
        }
        self.configurations.latest()
    }

    /// Records contact with the leader of the current term.
    pub(super) fn heard_leader(&mut self) {
        self.reset_election_timer();
        self.leader_alive_until = self.now + self.timing.election_timeout_min;
    }

    /// Whether this node leads, or has heard from a leader within the minimum election timeout.
    fn has_live_leader(&self) -> bool {
        if self.bugs.has(Bug::LeaseNeverEnds) && !matches!(self.role, Role::Leader(_)) {
            return self.seeded.last_leader.is_some();
        }
        matches!(self.role, Role::Leader(_)) || self.now < self.leader_alive_until
    }

    /// Whether this node is a voter, or was removed by a change that is not known to be committed.
    /// A removed node may be the only node with that change's entry, so it must remain electable
    /// (dissertation 4.2.2).
    fn may_campaign(&self) -> bool {
        let changed = self.configurations.latest_index();
        self.election_configuration().is_voter(&self.id)
            || (changed > self.commit
                && self.configurations.at(changed.prev()).1.is_voter(&self.id))
    }

    /// Starts a pre-vote, if this node may campaign.
    pub(super) fn on_election_timeout(&mut self) {
        self.reset_election_timer();
        if !self.may_campaign() {
            return;
        }
        self.leader = None;
        self.role = Role::PreCandidate { votes: BTreeSet::new() };
        self.trace_step("election timeout");
        self.request_votes(Campaign::PreVote);
        self.count_vote(self.id.clone());
    }

    /// Figure 2, candidates: "increment currentTerm, vote for self, reset election timer, send
    /// RequestVote RPCs to all other servers". The RPCs wait until the vote is durable.
    pub(super) fn start_election(&mut self, campaign: Campaign, reason: &str) {
        self.term = self.term.next();
        self.vote = Some(self.id.clone());
        self.leader = None;
        self.role = Role::Candidate { votes: BTreeSet::new() };
        self.hard_state_changed();
        self.reset_election_timer();
        self.trace_step(reason);
        let ticket = self.persist_hard_state();
        if self.bugs.has(Bug::CampaignBeforeSync) {
            self.request_votes(campaign);
        }
        self.after(ticket, Action::Campaign(campaign));
    }

    /// Counts the node's own vote, now durable, and requests the others.
    pub(super) fn campaign(&mut self, campaign: Campaign) {
        self.trace(Vote {
            cand: self.id.clone(),
            granted: true,
            pre: false,
            cand_last_term: self.log.last_term().0,
            cand_last_idx: self.log.last_index().0,
        });
        if !matches!(self.role, Role::Candidate { .. }) {
            // Another candidate won this term while the vote was being written.
            return;
        }
        self.request_votes(campaign);
        self.count_vote(self.id.clone());
    }

    fn request_votes(&mut self, kind: Campaign) {
        let (last_index, last_term) = (self.log.last_index(), self.log.last_term());
        let mut voters = self.election_configuration().all_voters();
        voters.retain(|id| *id != self.id);
        for to in voters {
            self.send(to, MessageBody::RequestVote { kind, last_index, last_term });
        }
    }

    /// Whether to drop a RequestVote without adopting its term. A pre-vote with a term up to ours
    /// is always answered, because the reply may tell the sender of a later term.
    pub(super) fn ignores_campaign(&self, kind: Campaign, term: Term) -> bool {
        match kind {
            Campaign::PreVote => term > self.term && self.has_live_leader(),
            Campaign::Election => self.has_live_leader(),
            Campaign::Transfer => false,
        }
    }

    /// Figure 2, RequestVote RPC, receiver implementation. The caller has already adopted a higher
    /// term, so `term <= self.term`.
    pub(super) fn on_request_vote(
        &mut self,
        candidate: NodeId,
        term: Term,
        kind: Campaign,
        (last_index, last_term): (Index, Term),
    ) {
        if self.bugs.has(Bug::LearnerRefusesVote)
            && !self.election_configuration().is_voter(&self.id)
        {
            return;
        }

        let pre = kind == Campaign::PreVote;
        let may_vote = match pre {
            // A pre-vote is for the next term, in which this node has not voted.
            true => !self.has_live_leader(),
            false => {
                let follows = matches!(self.role, Role::Follower | Role::PreCandidate { .. });
                follows && self.vote.as_ref().is_none_or(|vote| *vote == candidate)
            }
        };
        let skips_logs = self.bugs.has(Bug::VoteTorn) && !pre && self.vote.is_some();
        let is_up_to_date = skips_logs || self.is_up_to_date(last_index, last_term);
        let granted = term == self.term && may_vote && is_up_to_date;

        if granted && !pre {
            self.reset_election_timer();
            if self.vote.is_none() {
                self.vote = Some(candidate.clone());
                self.hard_state_changed();
            }
        }

        let ticket = self.persist_hard_state();
        let vote = Vote {
            cand: candidate.clone(),
            granted,
            pre,
            cand_last_term: last_term.0,
            cand_last_idx: last_index.0,
        };
        self.trace_after(ticket, vote);
        self.send(candidate, MessageBody::Vote { granted, pre });
    }

    /// Section 5.4.1: whether a candidate's log is at least as up-to-date as ours. The later last
    /// term wins; with equal terms, the longer log.
    fn is_up_to_date(&self, last_index: Index, last_term: Term) -> bool {
        if self.bugs.has(Bug::VoteWithoutLogCheck) {
            return true;
        }
        if self.bugs.has(Bug::VoteByLastIndex) {
            return last_index >= self.log.last_index();
        }
        (last_term, last_index) >= (self.log.last_term(), self.log.last_index())
    }

    /// Handles a RequestVote reply of the current term.
    pub(super) fn on_vote(&mut self, from: NodeId, granted: bool, pre: bool) {
        if granted && pre == matches!(self.role, Role::PreCandidate { .. }) {
            self.count_vote(from);
        }
    }

    fn count_vote(&mut self, voter: NodeId) {
        let (Role::PreCandidate { votes } | Role::Candidate { votes }) = &mut self.role else {
            return;
        };
        votes.insert(voter);
        let votes = votes.clone();
        if !Quorum::of(self.election_configuration(), self.bugs).is_reached(|id| votes.contains(id))
        {
            return;
        }
        match self.role {
            Role::PreCandidate { .. } => self.start_election(Campaign::Election, "could win"),
            _ => self.become_leader(votes.into_iter().collect()),
        }
    }

    /// Figure 2, leaders: "upon election: send initial empty AppendEntries RPCs". Here they carry
    /// the no-op of section 8, whose commit establishes the leader's commit index.
    fn become_leader(&mut self, granted_by: Vec<NodeId>) {
        let last = self.log.last_index();
        self.leader = Some(self.id.clone());
        self.resolve_pending_transfer(&self.id.clone());
        let others = self.others();
        self.role = Role::Leader(Box::new(Leadership::begin(others, last, self.now)));
        self.trace_step("won the election");
        self.trace(Leader { last: last.0, last_term: self.log.last_term().0, granted_by });
        self.append_as_leader(Payload::Noop);
        self.heartbeat();
    }

    /// Figure 2, all servers: "if RPC request or response contains term T > currentTerm: set
    /// currentTerm = T, convert to follower".
    pub(super) fn enter_term(&mut self, term: Term) {
        self.term = term;
        self.vote = None;
        self.hard_state_changed();
        self.become_follower(None, "saw a higher term");
    }

    /// Follows `leader`, if one is known, in the current term.
    pub(super) fn become_follower(&mut self, leader: Option<NodeId>, reason: &str) {
        if self.bugs.has(Bug::VoteClearedInTerm) && leader.is_some() && self.leader.is_none() {
            self.vote = None;
        }
        if let Some(leader) = &leader {
            self.seeded.last_leader = Some(leader.clone());
            self.resolve_pending_transfer(leader);
        }
        self.leader = leader;
        let role = std::mem::replace(&mut self.role, Role::Follower);
        match role {
            Role::Follower => return,
            Role::PreCandidate { .. } | Role::Candidate { .. } => {}
            Role::Leader(leadership) => {
                self.resign(*leadership);
                self.reset_election_timer();
            }
        }
        self.trace_step(reason);
    }

    /// Resolves the requests that were pending at a leader that steps down.
    fn resign(&mut self, leadership: Leadership) {
        self.seeded_at_resignation(&leadership);
        // A pending read has had no effect, so it can fail definitely. Proposals stay pending,
        // because their entries may still be committed and applied here.
        for token in leadership.reads.into_tokens() {
            let answer = Answer::NotLeader { leader: self.leader.clone() };
            self.effects.push(Effect::Reply { token, answer });
        }
        if let Some(change) = leadership.change {
            let answer = Answer::Lost;
            self.effects.push(Effect::Reply { token: change.token, answer });
        }
        // The transfer's outcome is unknown until a new leader is known.
        self.pending_transfer = leadership.transfer;
    }

    /// Check-quorum: whether a quorum has replied within the maximum election timeout.
    pub(super) fn has_active_quorum(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let since = self.now.saturating_sub(self.timing.election_timeout_max);
        Quorum::of(self.configurations.latest(), self.bugs).is_reached(|id| {
            *id == self.id
                || leadership.followers.get(id).is_some_and(|progress| progress.heard_at >= since)
        })
    }

    fn trace_step(&mut self, reason: &str) {
        self.trace(Step { role: self.role.name().to_owned(), reason: reason.to_owned() });
    }

    /// Appends an entry of the current term to the leader's own log.
    pub(super) fn append_as_leader(&mut self, payload: Payload) -> Index {
        let entry = super::command::Entry { term: self.term, payload };
        let index = self.append(self.id.clone(), vec![entry]);
        self.replication_due = true;
        self.advance_commit_as_leader();
        index
    }
}
