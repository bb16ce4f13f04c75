//! Connects the failure detector to the rest of the coordinator.
//!
//! The detector only observes. These steps act on it: they probe slow nodes during the faults, retry
//! unanswered requests after the last heal, and pass what stays unanswered to the judge.

use cluster::manifest::{FinalState, Silences};
use protocol::NodeId;

use crate::coordinator::Coordinator;
use crate::coordinator::event::{Action, Nanos, Note};

impl Coordinator {
    /// Asks a slow node for a local read. Returns a node for whose answer restarts must wait.
    pub(crate) fn probe_nodes(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<NodeId> {
        if self.is_stopping() {
            return None;
        }
        let detector = &self.detector;

        let can_ask =
            self.is_under_faults() && self.health_probe.as_ref().is_some_and(|it| it.can_ask());
        let slow = if can_ask { detector.slow_node() } else { None };

        // Before a restart, every node must show that it does not hang.
        let restart_due_at = self.faults.restart_due_at;
        let unheard = if can_ask { detector.unheard(restart_due_at.unwrap_or(now)) } else { None };
        self.faults.has_unheard_node = unheard.is_some();

        if let Some(health_probe) = &mut self.health_probe {
            health_probe.advance(now, slow, restart_due_at.and(unheard), out);
        }
        detector.suspect(now).or(slow).cloned()
    }

    /// Sends the next retry if it is due. Returns whether the run must wait for an answer.
    pub(crate) fn retry_unanswered(&mut self, now: Nanos, out: &mut Vec<Action>) -> bool {
        let detector = &mut self.detector;
        while self.clients.pending() == 0
            && let Some(retry) = detector.retry(now)
        {
            self.clients.retry_unanswered(now, &retry, &mut self.generators, out);
        }
        self.clients.pending() > 0 || detector.retry_at().is_some()
    }

    /// Ends the bursts, so that a retried command cannot change their results.
    pub(crate) fn close_bursts(&mut self, out: &mut Vec<Action>) {
        if let Some(mut bursts) = self.workload.take_bursts() {
            let results = bursts.results();
            self.seems_stuck |=
                matches!(results.end, Some(FinalState::Lagging { .. } | FinalState::Unread(_)));
            out.push(Action::Note(Note::States(results.into())));
        }
    }

    /// Whether crashed nodes, which nothing restarts after the last heal, make progress impossible.
    pub(crate) fn is_quorum_lost(&self) -> bool {
        let down = self.nodes.down();
        let has_crash = down.iter().any(|it| self.exits.crashed.contains(*it));
        has_crash && self.recovery.quorum.as_ref().is_some_and(|it| it.is_lost(&down))
    }

    /// Whether to record the nodes' stacks. In real time, only a JVM shows them.
    pub(crate) fn needs_stacks(&self) -> bool {
        self.seems_stuck || self.detector.silences().iter().any(|it| it.overdue_ns.is_some())
    }

    pub(crate) fn note_silences(&self, out: &mut Vec<Action>) {
        let detector = &self.detector;
        let (probes, late_probes) = (self.host_load.probes, self.host_load.late_probes);
        let silences = Silences {
            all: detector.silences(),
            timeouts: detector.timeouts.clone(),
            refusing: detector.refusing(),
            probes,
            late_probes,
        };
        if silences != Silences::default() {
            out.push(Action::Note(Note::Silences(silences)));
        }
    }
}
