//! Advancing the commit index (sections 5.3 and 5.4.2) and applying committed entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::{Apply, Commit, RequestId};
use serde_json::Value as Json;

use crate::bugs::Bug;

use super::command::{Command, Outcome, Payload};
use super::message::{Answer, Effect, RequestToken};
use super::quorum::Quorum;
use super::state_machine::Applied;
use super::types::Index;
use super::{Raft, Role};

/// The limit on a leader's uncommitted entries.
const UNCOMMITTED_MAX: u64 = 4096;

impl Raft {
    /// Appends a client's command if this node leads, and otherwise rejects it.
    pub(super) fn on_propose(&mut self, token: RequestToken, command: Command) {
        if !matches!(self.role, Role::Leader(_)) {
            return self.reject_not_leader(token);
        }
        if let Role::Leader(leadership) = &self.role
            && let Some(transfer) = &leadership.transfer
        {
            let answer = Answer::Transferring { to: transfer.to.clone() };
            return self.effects.push(Effect::Reply { token, answer });
        }
        if self.log.last_index().0.saturating_sub(self.commit.0) >= UNCOMMITTED_MAX {
            return self.effects.push(Effect::Reply { token, answer: Answer::Overloaded });
        }
        // Register the proposal first: a single-node cluster may commit during the append.
        let index = self.log.last_index().next();
        self.proposals.insert(index, token);
        self.append_as_leader(Payload::Command(Arc::new(command)));
    }

    /// Replies `NotLeader`, with a leader hint.
    pub(super) fn reject_not_leader(&mut self, token: RequestToken) {
        let answer = Answer::NotLeader { leader: self.leader.clone() };
        self.effects.push(Effect::Reply { token, answer });
    }

    /// Figure 2, leaders: "if there exists an N such that N > commitIndex, a majority of
    /// `matchIndex[i]` >= N, and `log[N].term` == currentTerm: set commitIndex = N". The last
    /// condition is section 5.4.2: entries of earlier terms commit only indirectly (see figure 8).
    pub(super) fn advance_commit_as_leader(&mut self) {
        let Role::Leader(leadership) = &self.role else { return };
        let own_match = self.ackable_index();
        let matched = |id: &NodeId| match *id == self.id {
            true => own_match.0,
            false => leadership.followers.get(id).map_or(0, |progress| progress.matched.0),
        };
        let configuration = self.configurations.latest();
        let shared = Index(Quorum::of(configuration, self.bugs).highest_shared(matched));
        let is_current_term = self.log.term_at(shared) == Some(self.term);
        if shared <= self.commit || !(is_current_term || self.bugs.has(Bug::CommitOlderTerm)) {
            return;
        }
        let voters = configuration.all_voters().into_iter();
        let matched = voters.map(|id| (id.clone(), matched(&id))).collect();
        self.advance_commit(shared, self.id.clone(), matched);
        self.begin_read_round();
        self.advance_change();
    }

    /// Raises the commit index to `to` and applies the newly committed entries.
    pub(super) fn advance_commit(
        &mut self,
        to: Index,
        src: NodeId,
        matched: BTreeMap<NodeId, u64>,
    ) {
        if self.bugs.has(Bug::CommitGoesBack) && to < self.commit {
            self.applied = self.applied.min(to);
        } else if to <= self.commit {
            return;
        }
        self.commit = to;
        self.trace(Commit { idx: to.0, src, matched });
        self.apply_up_to(to);
        self.take_snapshot_if_due();
    }

    /// Figure 2, all servers: "if commitIndex > lastApplied: increment lastApplied, apply
    /// log[lastApplied] to state machine". Commands proposed here are answered with their result.
    pub(super) fn apply_up_to(&mut self, to: Index) {
        while self.applied < to {
            let index = self.applied.next();
            let Some((entry, hash)) = self.log.get(index) else { return };
            let (entry, hash) = (entry.clone(), *hash);
            self.applied = index;
            self.applied_bytes += entry.payload.text().len();
            let (req, applied) = match &entry.payload {
                Payload::Noop | Payload::Members(_) => (None, None),
                Payload::Command(command) => {
                    let req = RequestId { client: command.client.clone(), msg_id: command.msg_id };
                    (Some(req), Some(self.state.apply(command, self.bugs)))
                }
            };
            let result =
                applied.as_ref().map_or(Json::Null, |applied| trace_result(applied).into());
            self.trace(Apply { idx: index.0, entry_term: entry.term.0, ch: hash, req, result });
            self.seeded_at_apply(index, &entry.payload);
            // Truncation removes an entry's proposal, so this is the entry that was proposed.
            if let Some(token) = self.proposals.remove(&index) {
                let answer = match applied {
                    Some(Applied::New(outcome) | Applied::Again(outcome)) => {
                        Answer::Applied(outcome)
                    }
                    Some(Applied::Forgotten) | None => Answer::Lost,
                };
                self.effects.push(Effect::Reply { token, answer });
            }
        }
    }
}

/// The `result` of an `apply` trace event.
fn trace_result(applied: &Applied) -> &'static str {
    match applied {
        Applied::New(Outcome::Written) => "write_ok",
        Applied::New(Outcome::Swapped) => "cas_ok",
        Applied::New(Outcome::Done { .. }) => "ok",
        Applied::New(Outcome::Absent) => "key-does-not-exist",
        Applied::New(Outcome::Mismatch { .. }) => "precondition-failed",
        Applied::Again(_) | Applied::Forgotten => "duplicate",
    }
}
