//! After the last heal: does the cluster make progress again, and was the machine fit to show it?
//!
//! At first clients do little but read ([`Calm`]): some nodes come back only with the next snapshot, or
//! the next write, and a busy cluster hides that.
//!
//! Slow is not stuck: while a node that is behind catches up, the wait goes on beyond its limit
//! (up to [`limits::CATCH_UP_FACTOR`] times), and such a node is never held against the cluster.

use std::collections::BTreeMap;

use checker::families::Progress;
use protocol::NodeId;
use protocol::launch::Timing;
use protocol::message::Status;

use super::answers::Answers;
use super::clients::Served;
use super::event::{IS_SILENT, LAGS, Nanos, Recovery, Report};
use super::limits;
use super::nodes::{Nodes, Process, highest_commit};

/// The wait for progress.
pub struct Wait {
    since: Nanos,
    limit: Nanos,
    /// A probe later than this says that the machine did not schedule normally.
    late_after: Nanos,
    /// What had been committed by the last heal must be applied everywhere.
    commit: u64,
    served: u64,
    probes: u64,
    late_probes: u64,
    /// How far each node had applied, and when that last changed for the better.
    applied: BTreeMap<NodeId, (u64, Nanos)>,
    calm: Calm,
    progress: Progress,
    /// Whether a node may leave the reply to its leader.
    forwards: bool,
    /// The wait lasts until then even if all conditions hold.
    earliest_end: Nanos,
}

/// Whether nodes are to catch up without the help of new writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Calm {
    /// Some operations must be answered first: only a leader that has committed an entry of its own term can
    /// let the others apply what came before.
    Coming,
    /// Clients only read.
    Here,
    /// All nodes have caught up, or this is not asked for.
    Over,
}

/// Operations that must be served after the last heal.
const SERVED: u64 = 10;

/// Conditions that do not hold yet.
struct Unmet {
    /// Conditions that are not getting closer.
    stuck: Vec<String>,
    /// A node is behind, but has come nearer within the last `limit`.
    catching_up: bool,
    /// A kind of operation has not been answered yet, nor asked for often enough to say more.
    unanswered: bool,
}

impl Wait {
    /// Everything was healed just now.
    pub fn begin(now: Nanos, limit: Nanos, timing: &Timing, nodes: &Nodes) -> Self {
        let mut wait = Wait {
            since: now,
            limit,
            late_after: super::host_load::late_after(timing),
            commit: highest_commit(nodes),
            served: 0,
            probes: 0,
            late_probes: 0,
            applied: BTreeMap::new(),
            calm: Calm::Over,
            progress: Progress::Leader,
            forwards: false,
            earliest_end: now,
        };
        // What was applied before the heal is no progress after it.
        for (node, status) in nodes.statuses() {
            wait.applied.insert(node.id.clone(), (status.applied, 0));
        }
        wait
    }

    /// The same, for a family's notion of progress.
    #[must_use]
    pub fn demanding(self, progress: Progress) -> Wait {
        Wait { progress, ..self }
    }

    /// The same, for nodes that may leave the reply to their leader.
    #[must_use]
    pub fn forwarding(self, forwards: bool) -> Wait {
        Wait { forwards, ..self }
    }

    /// The same, with the workload going on for at least this long, within the limit.
    #[must_use]
    pub fn at_least(self, time: Nanos) -> Wait {
        Wait { earliest_end: self.since.saturating_add(time.min(self.limit)), ..self }
    }

    /// The same, with a calm before anything else.
    #[must_use]
    pub fn calmly(self) -> Wait {
        Wait { calm: Calm::Coming, ..self }
    }

    /// Whether the calm is over now; `is_quiet` says whether clients only read.
    pub fn ends_calm(&mut self, is_quiet: bool, nodes: &Nodes, members: Option<String>) -> bool {
        match self.calm {
            Calm::Coming if is_quiet => {
                self.commit = self.commit.max(highest_commit(nodes));
                self.calm = Calm::Here;
                false
            }
            Calm::Here if members.is_none() && self.have_caught_up(nodes) => {
                // From here on everything is to be served again, writes included.
                (self.calm, self.served) = (Calm::Over, 0);
                true
            }
            Calm::Coming | Calm::Here | Calm::Over => false,
        }
    }

    fn have_caught_up(&self, nodes: &Nodes) -> bool {
        nodes.correct().filter(|node| node.process != Process::None && !node.is_damaged()).all(
            |node| match &node.report {
                Report::Status(status) => status.applied >= self.commit,
                Report::Plain { .. } => true,
                _ => false,
            },
        )
    }

    /// When the wait is given up at the latest, or looked at again.
    pub fn until(&self, now: Nanos) -> Nanos {
        let limit = self.since.saturating_add(self.limit);
        [self.earliest_end, limit].into_iter().find(|time| now < *time).unwrap_or(self.last())
    }

    /// Whether its limit has passed.
    pub fn is_late(&self, now: Nanos) -> bool {
        now >= self.since.saturating_add(self.limit)
    }

    fn last(&self) -> Nanos {
        self.since.saturating_add(self.limit.saturating_mul(limits::CATCH_UP_FACTOR))
    }

    /// Whether there is nothing more to wait for: all conditions hold, or time is up. `members` says
    /// why not all nodes are known to be members.
    pub fn is_over(
        &self,
        now: Nanos,
        nodes: &Nodes,
        members: Option<String>,
        answers: &Answers,
    ) -> bool {
        let unmet = self.unmet(now, nodes, members, answers);
        if unmet.catching_up {
            return now >= self.last();
        }
        let holds = self.calm == Calm::Over && unmet.stuck.is_empty() && !unmet.unanswered;
        (holds && now >= self.earliest_end) || self.is_late(now)
    }

    /// An operation was served.
    pub fn served(&mut self, served: Served) {
        if served.invoked_at >= self.since {
            self.served += 1;
        }
    }

    /// The machine was probed.
    pub fn probed(&mut self, late: Nanos) {
        self.probes += 1;
        if late > self.late_after {
            self.late_probes += 1;
        }
    }

    /// A node said how far it is.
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
        members: Option<String>,
        answers: &Answers,
    ) -> Unmet {
        let mut unmet = Unmet {
            stuck: answers.missing(),
            catching_up: false,
            unanswered: !answers.are_complete(),
        };
        if self.served < SERVED {
            unmet.stuck.push(format!(
                "{} operations invoked after the last heal were served, {SERVED} are asked for",
                self.served
            ));
        }
        // A node that is no member does not learn what was committed.
        if let Some(why) = members {
            let is_behind = |status: &Status| status.applied < self.commit;
            let mut others = nodes.statuses().filter(|(_, status)| is_behind(status));
            match others.any(|(node, _)| self.catches_up(now, &node.id)) {
                true => unmet.catching_up = true,
                false => {
                    unmet.stuck.push(why);
                    // Perhaps because of them, perhaps because they are no members.
                    let behind = nodes.statuses().filter(|(_, status)| is_behind(status));
                    let behind: Vec<String> = behind
                        .map(|(node, status)| format!("{} up to {}", node.id, status.applied))
                        .collect();
                    if !behind.is_empty() {
                        let (behind, commit) = (behind.join(", "), self.commit);
                        unmet.stuck.push(format!("of {commit} entries are applied: {behind}"));
                    }
                }
            }
            return unmet;
        }
        if nodes.iter().any(|node| node.has_clients && matches!(node.report, Report::Plain { .. }))
        {
            return unmet;
        }
        if self.progress == Progress::Leader && nodes.leader().is_none() {
            unmet.stuck.push("no node says that it leads".into());
        }
        // A node that ended by itself is a finding of its own.
        for node in
            nodes.correct().filter(|node| node.process != Process::None && !node.is_damaged())
        {
            match &node.report {
                Report::Status(status) if status.applied >= self.commit => {}
                Report::Plain { .. } => {}
                Report::Status(_) if self.catches_up(now, &node.id) => unmet.catching_up = true,
                Report::Status(status) => unmet.stuck.push(format!(
                    "{}{LAGS}{}, but {} was committed before the last heal",
                    node.id, status.applied, self.commit
                )),
                _ => unmet.stuck.push(format!("{}{IS_SILENT}", node.id)),
            }
        }
        unmet
    }

    fn catches_up(&self, now: Nanos, node: &NodeId) -> bool {
        let moved = self.applied.get(node).map_or(0, |(_, at)| *at);
        moved > self.since && now.saturating_sub(moved) < self.limit
    }

    /// The wait is over.
    pub fn end(
        &self,
        now: Nanos,
        nodes: &Nodes,
        members: Option<String>,
        answers: &Answers,
    ) -> Recovery {
        let unmet = self.unmet(now, nodes, members, answers).stuck;
        let leader = nodes.byzantine_leader(answers.refusal.as_ref(), self.forwards);
        Recovery {
            byzantine_leader: leader.filter(|_| !unmet.is_empty()).cloned(),
            waited: now.saturating_sub(self.since),
            limit: self.limit,
            unmet,
            probes: self.probes,
            late_probes: self.late_probes,
        }
    }
}
