//! Membership changes by joint consensus (section 6; dissertation 4.3).
//!
//! A change starts only when the latest configuration is committed and the leader has committed an
//! entry of its own term. New voters first join as learners (dissertation 4.2.1). When they have
//! caught up, the leader appends C_old,new, and when that commits, C_new. A new leader resumes from
//! the configuration in its log. A leader outside C_new does not count itself, and steps down once
//! C_new commits (dissertation 4.2.2).

use std::sync::Arc;
use std::time::Duration;

use protocol::NodeId;

use crate::bugs::Bug;

use super::command::{Members, Payload};
use super::configuration::Configuration;
use super::message::{Answer, Effect, RequestToken};
use super::{Raft, Role};

/// A learner within this many entries of the commit index has caught up.
const CAUGHT_UP_LAG_MAX: u64 = 64;
/// A change whose learners have not caught up is abandoned after this many election timeouts.
const CATCH_UP_ELECTION_TIMEOUTS: u32 = 20;

/// A pending membership change.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) token: RequestToken,
    wanted: Configuration,
    deadline: Duration,
}

impl Raft {
    pub(super) fn on_change_members(
        &mut self,
        token: RequestToken,
        voters: Vec<NodeId>,
        learners: Vec<NodeId>,
    ) {
        let Role::Leader(leadership) = &self.role else { return self.reject_not_leader(token) };
        let (term_start, is_changing) = (leadership.term_start, leadership.change.is_some());
        let transfer = leadership.transfer.as_ref().map(|transfer| transfer.to.clone());
        let latest = self.configurations.latest();
        let is_settled = self.configurations.latest_index() <= self.commit && !latest.is_joint();
        // Otherwise this change could race with an uncommitted configuration of an earlier term,
        // and their quorums need not intersect (Ongaro, raft-dev, 2015).
        let has_committed_in_term =
            self.commit >= term_start || self.bugs.has(Bug::MembershipBeforeOwnCommit);
        let answer = match Configuration::wanted(voters, learners) {
            Err(error) => Answer::Refused(error.to_string()),
            _ if is_changing || !is_settled => {
                Answer::Refused("another change of the members is under way".to_owned())
            }
            _ if !has_committed_in_term => {
                Answer::Refused("this leader has not yet committed an entry".to_owned())
            }
            Ok(wanted) => match transfer {
                Some(to) => Answer::Transferring { to },
                None => return self.begin_change(token, wanted),
            },
        };
        self.effects.push(Effect::Reply { token, answer });
    }

    fn begin_change(&mut self, token: RequestToken, wanted: Configuration) {
        let deadline = self.now + self.timing.election_timeout_max * CATCH_UP_ELECTION_TIMEOUTS;
        if let Role::Leader(leadership) = &mut self.role {
            leadership.change = Some(Change { token, wanted, deadline });
        }
        self.advance_change();
    }

    /// Takes the next step of a membership change, if one is possible. Called after commits,
    /// replies and heartbeats.
    pub(super) fn advance_change(&mut self) {
        let Role::Leader(leadership) = &self.role else { return };
        let latest = self.configurations.latest().clone();
        if self.configurations.latest_index() > self.commit {
            return;
        }
        if latest.is_joint() {
            return self.append_configuration(latest.left());
        }
        if let Some(change) = &leadership.change {
            if *latest == change.wanted {
                self.end_change(Answer::MembersChanged);
            } else if let Some(next) = self.next_step(&latest, &change.wanted) {
                return self.append_configuration(next);
            } else if change.deadline <= self.now {
                self.end_change(Answer::TimedOut);
            }
        }
        if !latest.is_voter(&self.id) {
            // Broadcast the commit of C_new before stepping down.
            self.heartbeat();
            self.become_follower(None, "is no voter any more");
        }
    }

    /// The next configuration on the way to `wanted`, or `None` while new voters catch up.
    fn next_step(&self, latest: &Configuration, wanted: &Configuration) -> Option<Configuration> {
        let Role::Leader(leadership) = &self.role else { return None };
        let added = || wanted.voters.iter().filter(|id| !latest.voters.contains(id));
        let removed = latest.voters.iter().filter(|id| !wanted.voters.contains(id)).count();
        let one_step = self.bugs.has(Bug::OneStepMembership)
            || (self.bugs.has(Bug::MembershipBeforeOwnCommit) && added().count() + removed <= 1);
        if one_step {
            return Some(wanted.clone());
        }
        let learning = latest.with_learners(added());
        if learning != *latest {
            return Some(learning);
        }
        let has_caught_up = |id: &NodeId| {
            let progress = leadership.followers.get(id);
            progress.is_some_and(|progress| progress.matched.0 + CAUGHT_UP_LAG_MAX >= self.commit.0)
        };
        added().all(has_caught_up).then(|| latest.towards(wanted))
    }

    fn append_configuration(&mut self, configuration: Configuration) {
        let members = Arc::new(Members::new(configuration));
        self.append_as_leader(Payload::Members(members));
    }

    fn end_change(&mut self, answer: Answer) {
        let Role::Leader(leadership) = &mut self.role else { return };
        if let Some(change) = leadership.change.take() {
            self.effects.push(Effect::Reply { token: change.token, answer });
        }
    }

    /// Updates a leader's set of followers after a configuration change.
    pub(super) fn update_followers(&mut self) {
        let others = self.others();
        let next = self.log.last_index().next();
        let now = self.now;
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.set_followers(&others, next, now);
    }
}
