//! The wait after the last heal, in which the cluster must show that it has recovered.
//!
//! It must serve clients. If its nodes answer `status`, they must also apply what was committed before
//! the heal, and have a leader if the protocol has one. The wait ends as soon as that holds. Otherwise
//! it ends at its limit with the unmet conditions, which the judge's check `liveness` weighs against
//! the probes of the host's load.
//!
//! The wait begins with a [`ReadOnlyPhase`]. Some lagging nodes catch up only with the next write
//! or snapshot, and a steady write load would hide that.
//!
//! A slow node is not a stuck node. While a lagging node keeps applying entries, the wait is
//! extended up to [`limits::CATCH_UP_FACTOR`] times its limit, and the node is not reported.

use std::collections::BTreeMap;

use checker::families::Progress;
use cluster::manifest::LivenessFailure;
use protocol::NodeId;

use super::answers::Answers;
use crate::coordinator::event::{Nanos, Recovery, Report, nanos};
use crate::coordinator::limits;
use crate::coordinator::nodes::{Node, Nodes, Process, highest_commit};
use crate::coordinator::plan::RecoveryPlan;
use crate::coordinator::workload::clients::Served;

/// The wait for progress.
pub struct RecoveryWait {
    since: Nanos,
    limit: Nanos,
    /// A probe later than this indicates an overloaded host.
    late_after: Nanos,
    /// The commit index that every correct node must apply.
    commit: u64,
    served: u64,
    /// When the count of served operations began.
    counted_since: Nanos,
    probes: u64,
    late_probes: u64,
    /// Each node's applied index, and when it last increased.
    applied: BTreeMap<NodeId, (u64, Nanos)>,
    read_only: ReadOnlyPhase,
    progress: Progress,
    /// Whether a node may forward a request to its leader, which then replies to the client.
    forwards: bool,
    /// The wait lasts until this time even if all conditions hold.
    earliest_end: Nanos,
    is_extended: bool,
}

/// The phase in which nodes must catch up without new writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadOnlyPhase {
    /// Waits for a few answers first: a leader commits entries of earlier terms only together with
    /// one of its own term.
    Pending,
    /// Clients only read.
    Active,
    /// All nodes have caught up, or the run has no such phase.
    Over,
}

/// Operations that must be served after the last heal.
const SERVED_MIN: u64 = 10;

/// Conditions that do not hold yet.
struct Unmet {
    /// The unmet conditions that are reported as a lack of progress.
    stuck: Vec<(LivenessFailure, String)>,
    /// The nodes that `stuck` names as lagging or silent.
    lagging: Vec<NodeId>,
    /// A node lags, but has advanced within the last `limit`.
    catching_up: bool,
    /// An operation type has not been answered yet. It is in `stuck` only after several failures.
    unanswered: bool,
}

impl RecoveryWait {
    /// Begins the wait, at the last heal.
    pub fn begin(now: Nanos, plan: &RecoveryPlan, late_after: Nanos, nodes: &Nodes) -> Self {
        let quiet = plan.confirmation.map_or_default(|it| it.quiet());
        let mut wait = RecoveryWait {
            since: now,
            limit: nanos(plan.limit),
            late_after,
            commit: highest_commit(nodes),
            served: 0,
            counted_since: now,
            probes: 0,
            late_probes: 0,
            applied: BTreeMap::new(),
            read_only: ReadOnlyPhase::Over,
            progress: plan.progress,
            forwards: plan.forwards,
            earliest_end: now.saturating_add(nanos(quiet.min(plan.limit))),
            is_extended: false,
        };
        // Entries applied before the heal do not count as progress.
        for (node, status) in nodes.statuses() {
            wait.applied.insert(node.id.clone(), (status.applied, 0));
        }
        wait
    }

    /// Requires no served operations.
    #[must_use]
    pub fn without_clients(self) -> RecoveryWait {
        RecoveryWait { served: SERVED_MIN, ..self }
    }

    /// Begins the wait with a read-only phase.
    #[must_use]
    pub fn with_read_only_phase(self) -> RecoveryWait {
        RecoveryWait { read_only: ReadOnlyPhase::Pending, ..self }
    }

    /// Advances the read-only phase, and returns whether it ends now. `is_read_only` says whether
    /// the clients have stopped writing.
    pub fn ends_read_only(
        &mut self,
        now: Nanos,
        is_read_only: bool,
        nodes: &Nodes,
        members: Option<String>,
    ) -> bool {
        match self.read_only {
            ReadOnlyPhase::Pending if is_read_only => {
                self.commit = self.commit.max(highest_commit(nodes));
                self.read_only = ReadOnlyPhase::Active;
                false
            }
            ReadOnlyPhase::Active if members.is_none() && self.have_caught_up(nodes) => {
                // Restart the count of served operations, so that reads alone cannot satisfy it.
                (self.read_only, self.served) = (ReadOnlyPhase::Over, 0);
                self.counted_since = now;
                true
            }
            ReadOnlyPhase::Pending | ReadOnlyPhase::Active | ReadOnlyPhase::Over => false,
        }
    }

    fn have_caught_up(&self, nodes: &Nodes) -> bool {
        due_to_catch_up(nodes).all(|node| match &node.report {
            Report::Status(status) => status.applied >= self.commit,
            Report::NoStatus { .. } => true,
            _ => false,
        })
    }

    /// The next time at which the wait may end.
    pub fn until(&self, now: Nanos) -> Nanos {
        let limit = self.since.saturating_add(self.limit);
        let mut ends = [self.earliest_end, limit, self.count_ends()].into_iter();
        ends.find(|time| now < *time).unwrap_or(self.last())
    }

    /// The count of served operations gets half of the limit, even if the read-only phase ends late.
    fn count_ends(&self) -> Nanos {
        self.counted_since.saturating_add(self.limit / 2)
    }

    /// Extends the wait if its limit has passed, and the system `is_down` or has served no client.
    /// The system may only be slow, and waiting is cheap in virtual time.
    pub fn extend_if(&mut self, now: Nanos, is_down: bool) {
        let is_short = self.limit < nanos(limits::EXTENDED_RECOVERY_BELOW);
        self.is_extended |= is_short && self.is_late(now) && (is_down || self.served == 0);
    }

    /// Whether the unextended limit has passed.
    fn is_late(&self, now: Nanos) -> bool {
        now >= self.since.saturating_add(self.limit)
    }

    /// Whether the wait cannot be extended further.
    fn is_exhausted(&self, now: Nanos) -> bool {
        now >= self.last()
    }

    fn last(&self) -> Nanos {
        self.since.saturating_add(self.limit.saturating_mul(limits::CATCH_UP_FACTOR))
    }

    /// Whether all conditions hold, or the wait has timed out. `members` is the reason why the full
    /// membership is not restored. `awaits_service` means that work that succeeded before has yet
    /// to succeed again.
    pub fn is_over(
        &self,
        now: Nanos,
        nodes: &Nodes,
        members: Option<(LivenessFailure, String)>,
        answers: &Answers,
        awaits_service: bool,
    ) -> bool {
        let unmet = self.unmet(now, nodes, members, answers);
        if unmet.catching_up {
            return self.is_exhausted(now);
        }

        let has_recovered = self.read_only == ReadOnlyPhase::Over
            && unmet.stuck.is_empty()
            && !unmet.unanswered
            && !awaits_service;
        if has_recovered && now >= self.earliest_end {
            return true;
        }

        let has_expired = if self.is_extended { self.is_exhausted(now) } else { self.is_late(now) };
        let is_counting = self.served < SERVED_MIN && now < self.count_ends();
        has_expired && !is_counting
    }

    /// Counts a successful operation.
    pub fn served(&mut self, served: Served) {
        if served.invoked_at >= self.since {
            self.served += 1;
        }
    }

    /// Counts a probe of the host.
    pub fn probed(&mut self, late: Nanos) {
        self.probes += 1;
        if late > self.late_after {
            self.late_probes += 1;
        }
    }

    /// Records a node's applied index.
    pub fn polled(&mut self, now: Nanos, node: &NodeId, report: &Report) {
        let Report::Status(status) = report else { return };
        let (applied, at) = self.applied.entry(node.clone()).or_insert((0, now));
        if status.applied > *applied {
            (*applied, *at) = (status.applied, now);
        }
    }

    fn unmet(
        &self,
        now: Nanos,
        nodes: &Nodes,
        members: Option<(LivenessFailure, String)>,
        answers: &Answers,
    ) -> Unmet {
        let mut unmet = Unmet {
            stuck: Vec::new(),
            lagging: Vec::new(),
            catching_up: false,
            unanswered: !answers.are_complete(),
        };
        for why in answers.missing() {
            unmet.stuck.push((LivenessFailure::UnansweredOperation, why));
        }
        if self.served < SERVED_MIN {
            let why = format!(
                "{} operations invoked after the last heal were served, fewer than the required {SERVED_MIN}",
                self.served
            );
            unmet.stuck.push((LivenessFailure::NoProgress, why));
        }

        // A removed node does not learn of commits, so while the membership is incomplete, lag is
        // not reported as a separate condition.
        if let Some((failure, why)) = members {
            self.add_membership(now, nodes, failure, why, &mut unmet);
            return unmet;
        }

        // Without `status`, only the clients' operations can show progress.
        let lacks_status =
            |node: &Node| node.has_clients && matches!(node.report, Report::NoStatus { .. });
        if nodes.iter().any(lacks_status) {
            return unmet;
        }

        if self.progress == Progress::Leader && nodes.leader().is_none() {
            let why = "no node reports being the leader";
            unmet.stuck.push((LivenessFailure::NoLeader, why.into()));
        }
        self.add_lagging(now, nodes, &mut unmet);
        unmet
    }

    /// Adds an incomplete membership, unless a node that the change may wait for is catching up.
    fn add_membership(
        &self,
        now: Nanos,
        nodes: &Nodes,
        failure: LivenessFailure,
        why: String,
        unmet: &mut Unmet,
    ) {
        let mut behind = Vec::new();
        for (node, status) in nodes.statuses() {
            if status.applied >= self.commit {
                continue;
            }
            if self.catches_up(now, &node.id) {
                unmet.catching_up = true;
                return;
            }
            behind.push(format!("{} up to {}", node.id, status.applied));
        }
        unmet.stuck.push((failure, why));

        // Their lag may be the cause of the failed membership change, or its consequence.
        if !behind.is_empty() {
            let (behind, commit) = (behind.join(", "), self.commit);
            let why =
                format!("of {commit} committed entries, lagging nodes have applied: {behind}");
            unmet.stuck.push((failure, why));
        }
    }

    fn add_lagging(&self, now: Nanos, nodes: &Nodes, unmet: &mut Unmet) {
        for node in due_to_catch_up(nodes) {
            let (failure, problem) = match &node.report {
                Report::Status(status) if status.applied >= self.commit => continue,
                Report::NoStatus { .. } => continue,
                Report::Status(_) if self.catches_up(now, &node.id) => {
                    unmet.catching_up = true;
                    continue;
                }
                Report::Status(status) => (
                    LivenessFailure::LaggingReplica,
                    format!(
                        "has applied up to {}, but {} was committed before the last heal",
                        status.applied, self.commit
                    ),
                ),
                _ => (LivenessFailure::UnresponsiveNode, "does not answer `status`".to_owned()),
            };
            unmet.stuck.push((failure, format!("{} {problem}", node.id)));
            unmet.lagging.push(node.id.clone());
        }
    }

    /// Whether the node has applied an entry since the last heal, and within the last `limit`.
    fn catches_up(&self, now: Nanos, node: &NodeId) -> bool {
        let moved = self.applied.get(node).map_or(0, |(_, at)| *at);
        moved > self.since && now.saturating_sub(moved) < self.limit
    }

    /// The result of the wait.
    pub fn end(
        &self,
        now: Nanos,
        nodes: &Nodes,
        members: Option<(LivenessFailure, String)>,
        answers: &Answers,
    ) -> Recovery {
        let Unmet { stuck, lagging, .. } = self.unmet(now, nodes, members, answers);
        let (failures, unmet): (Vec<_>, Vec<_>) = stuck.into_iter().unzip();
        let leader = nodes.byzantine_leader(answers.refusal.as_ref(), self.forwards);
        Recovery {
            byzantine_leader: leader.filter(|_| !unmet.is_empty()).cloned(),
            waited: now.saturating_sub(self.since),
            limit: self.limit,
            lagging,
            down: nodes.down().into_iter().cloned().collect(),
            unmet,
            failures,
            probes: self.probes,
            late_probes: self.late_probes,
            is_extended: self.is_extended,
            absences: Box::new(nodes.absences()),
            answers: answers.nodes.clone().unwrap_or_default(),
            refusing: answers.refusals.suspects(),
        }
    }
}

/// The nodes that must catch up. One without a process is left out: its exit is a separate finding.
fn due_to_catch_up(nodes: &Nodes) -> impl Iterator<Item = &Node> {
    nodes.correct().filter(|node| node.process != Process::None && !node.is_damaged())
}
