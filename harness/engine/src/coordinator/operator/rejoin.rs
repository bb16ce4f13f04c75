//! The processes of removed members: expected exits, and replacement by a new member.
//!
//! Only the client program knows the configuration, so it directs a replacement. It answers
//! `change_members` with `stop_node` once a removal is committed, and with `start_node` once it has
//! added a node that the request listed as `stopped`. A node's data is discarded only after both
//! answers. Lost and repeated answers are harmless, because every request carries the current
//! state.
//!
//! A disaster recovery removes all members but one at once. They then return in the same way.

use std::collections::{BTreeMap, BTreeSet};

use cluster::host::guardian::ExitStatus;
use cluster::nemesis::Members;
use cluster::system::Membership;
use protocol::NodeId;

use crate::coordinator::event::{Action, Change, Nanos, Report, nanos};
use crate::coordinator::limits;
use crate::coordinator::nodes::{Nodes, Process};

/// The number of lines at the end of a log that are searched for `join_errors` and
/// `removal_errors`.
const LAST_LINES: usize = 3;

/// The nodes that may have left the configuration.
pub struct Rejoin {
    pub rules: Membership,
    states: BTreeMap<NodeId, State>,
    /// When nodes that exited as expected may start again.
    retries: BTreeMap<NodeId, Nanos>,
    /// Nodes that exited as removed members, and stay down until they are needed.
    exited: BTreeSet<NodeId>,
    /// The arguments of each `start_node` that is not carried out yet.
    args: BTreeMap<NodeId, Vec<String>>,
    /// The node from which the cluster is being rebuilt.
    survivor: Option<(NodeId, Recovery)>,
}

enum Recovery {
    /// All nodes are being killed. The survivor then gets this `[restart.NAME]`.
    Stopping(String),
    /// The survivor runs with that `[restart.NAME]` until it answers a health check.
    Recovering,
    /// The survivor is being killed again, and then restarts with its plain command.
    Recovered,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The node's removal or demotion was requested.
    Leaving,
    /// The node's removal is committed, but its process may still run.
    Removed,
    /// The node is not a member, and is held down.
    Stopped,
    /// The node was added to the configuration while it was stopped.
    Added,
    /// The node was restarted as a new member, and is not a voter yet.
    Joining,
}

impl Rejoin {
    pub fn new(rules: Membership) -> Self {
        Rejoin {
            rules,
            states: BTreeMap::new(),
            retries: BTreeMap::new(),
            exited: BTreeSet::new(),
            args: BTreeMap::new(),
            survivor: None,
        }
    }

    /// Begins a disaster recovery.
    pub fn recover(&mut self, restart: &str, survivor: &NodeId, all: &[NodeId]) {
        *self = Rejoin::new(std::mem::take(&mut self.rules));
        let others = all.iter().filter(|node| *node != survivor);
        self.states.extend(others.map(|node| (node.clone(), State::Removed)));
        self.survivor = Some((survivor.clone(), Recovery::Stopping(restart.to_owned())));
    }

    /// Whether the survivor of a disaster recovery has yet to restart with its ordinary command.
    pub fn is_recovering(&self) -> bool {
        self.survivor.is_some()
    }

    fn advance_recovery(&mut self, nodes: &mut Nodes, out: &mut Vec<Action>) {
        let Some((id, stage)) = &mut self.survivor else { return };
        if let Recovery::Recovering = stage {
            if nodes.iter().all(|node| node.report == Report::Silent) {
                return;
            }
            *stage = Recovery::Recovered;
        }
        nodes.retire(id, out);
        if !nodes.are_all_down() {
            return;
        }
        let node = id.clone();
        let change = match std::mem::replace(stage, Recovery::Recovering) {
            Recovery::Stopping(restart) => Change::Recover(restart),
            _ => {
                self.survivor = None;
                Change::Recovered
            }
        };
        out.push(Action::PrepareRestart { node: node.clone(), change });
        nodes.reinstate(&node, out);
    }

    /// Whether removed nodes return as new members.
    pub fn replaces(&self) -> bool {
        self.rules.rejoin.is_some()
    }

    /// The nodes that may be added as new members.
    pub fn stopped(&self) -> Vec<&NodeId> {
        self.states.iter().filter(|(_, it)| **it == State::Stopped).map(|(id, _)| id).collect()
    }

    /// Notes that a configuration was requested.
    pub fn requested(&mut self, now: Nanos, all: &[NodeId], members: &Members) {
        for node in all.iter().filter(|node| !members.voters.contains(node)) {
            self.states.entry(node.clone()).or_insert(State::Leaving);
        }
        if !self.replaces() {
            self.recall(now, members);
        }
    }

    /// Notes that a configuration is committed. `is_final` means that no earlier request can still
    /// change the configuration.
    pub fn committed(&mut self, now: Nanos, members: &Members, is_final: bool) {
        self.recall(now, members);
        for node in members.voters.iter().filter(|_| is_final) {
            if self.states.remove(node).is_some() {
                self.retries.insert(node.clone(), now);
            }
        }
    }

    /// Schedules the start of members that have exited.
    fn recall(&mut self, now: Nanos, members: &Members) {
        for node in members.voters.iter().chain(&members.learners) {
            if self.exited.remove(node) {
                self.retries.insert(node.clone(), now.saturating_add(nanos(limits::JOIN_RETRY)));
            }
        }
    }

    /// Handles a `stop_node` or `start_node` answer; returns whether the node's state allows it.
    pub fn direct(&mut self, answer: &str, node: &NodeId, args: Vec<String>) -> bool {
        let Some(state) = self.states.get_mut(node) else { return false };
        *state = match (answer, *state) {
            ("stop_node", _) => State::Removed,
            ("start_node", State::Stopped) => State::Added,
            _ => return false,
        };
        self.args.insert(node.clone(), args);
        self.retries.remove(node);
        self.exited.remove(node);
        true
    }

    /// Whether a membership change explains why a node exited by itself.
    pub fn expects_exit(
        &mut self,
        now: Nanos,
        node: &NodeId,
        status: ExitStatus,
        log: &[String],
    ) -> bool {
        let (Some(state), ExitStatus::Code { code }) = (self.states.get(node), status) else {
            return false;
        };
        let logged = |errors: &[String]| {
            log.iter().rev().take(LAST_LINES).any(|line| errors.iter().any(|e| line.contains(e)))
        };
        let failed_to_join = logged(&self.rules.join_errors);
        let has_left = self.rules.exit_codes.contains(&code) || logged(&self.rules.removal_errors);
        match state {
            State::Joining if failed_to_join => {
                self.retries.insert(node.clone(), now.saturating_add(nanos(limits::JOIN_RETRY)));
                true
            }
            State::Leaving | State::Joining if has_left => {
                self.exited.insert(node.clone());
                true
            }
            State::Removed => has_left || failed_to_join,
            _ => false,
        }
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        self.retries.values().min().copied()
    }

    /// Stops and starts processes. A node that a fault holds down starts when the fault is healed.
    pub fn advance(&mut self, now: Nanos, nodes: &mut Nodes, out: &mut Vec<Action>) {
        for (id, state) in &mut self.states {
            match (*state, &self.rules.rejoin) {
                (State::Removed, _) => {
                    nodes.retire(id, out);
                    if nodes.iter().any(|node| node.id == *id && node.process == Process::None) {
                        *state = State::Stopped;
                    }
                }
                (State::Added, Some(restart)) => {
                    let change = Change::Named(restart.clone());
                    out.push(Action::PrepareRestart { node: id.clone(), change });
                    if let Some(args) = self.args.remove(id).filter(|args| !args.is_empty()) {
                        out.push(Action::PrepareRestart {
                            node: id.clone(),
                            change: Change::Args(args),
                        });
                    }
                    nodes.reinstate(id, out);
                    *state = State::Joining;
                }
                _ => {}
            }
        }
        self.advance_recovery(nodes, out);
        self.retries.retain(|id, due| {
            if now >= *due {
                nodes.reinstate(id, out);
            }
            now < *due
        });
    }
}

#[cfg(test)]
mod tests {
    use cluster::net::FaultId;
    use workloads::random::Stream;

    use super::*;

    /// Three running nodes; the removal of the third is requested.
    fn cluster(rejoin: Option<&str>) -> (Rejoin, Nodes, [NodeId; 3]) {
        let ids = ["n1", "n2", "n3"].map(NodeId::new);
        let mut nodes = Nodes::new(&ids);
        nodes.start_missing(&mut Vec::new());
        ids.iter().for_each(|id| nodes.started(id, 0));
        let mut rejoin = Rejoin::new(Membership {
            exit_codes: vec![0],
            removal_errors: vec!["stopping".into()],
            rejoin: rejoin.map(str::to_owned),
            join_errors: vec!["no peers".into()],
            ..Membership::default()
        });
        rejoin.requested(0, &ids, &voters(&ids[..2]));
        (rejoin, nodes, ids)
    }

    fn voters(ids: &[NodeId]) -> Members {
        Members::new(ids.to_vec(), Vec::new())
    }

    #[test]
    fn data_is_discarded_once_per_removal_and_never_under_a_process() {
        let mut discarded = 0;
        for seed in 0..200 {
            let (mut rejoin, mut nodes, ids) = cluster(Some("join"));
            let mut draw = Stream::new(seed, "rejoin").at(0);
            let (node, mut running, mut is_removed) = (&ids[2], Some(0), false);
            for step in 0..60 {
                let (now, mut out) = (step * 300_000_000, Vec::new());
                assert!(!rejoin.direct("stop_node", &ids[0], Vec::new()));
                match draw.below(6) {
                    0 => is_removed |= rejoin.direct("stop_node", node, Vec::new()),
                    1 => _ = rejoin.direct("start_node", node, Vec::new()),
                    2 => nodes.kill(node, FaultId(1), &mut out),
                    3 => _ = nodes.release(FaultId(1), &mut out),
                    4 => nodes.start_missing(&mut out),
                    _ => {
                        let Some(incarnation) = running.take() else { continue };
                        nodes.exited(node, incarnation);
                        let status = ExitStatus::Code { code: 1 };
                        rejoin.expects_exit(now, node, status, &["no peers".into()]);
                    }
                }
                rejoin.advance(now, &mut nodes, &mut out);
                for action in out {
                    if let Action::PrepareRestart { .. } = action {
                        assert!(is_removed && running.is_none(), "seed {seed}");
                        (is_removed, discarded) = (false, discarded + 1);
                    } else if let Action::Start { incarnation, .. } = action {
                        assert!(!is_removed, "seed {seed}");
                        running = Some(incarnation);
                    }
                }
            }
        }
        assert!(discarded > 200, "{discarded}");
    }

    #[test]
    fn only_the_survivor_runs_during_a_recovery() {
        for seed in 0..100 {
            let (mut rejoin, mut nodes, ids) = cluster(Some("join"));
            let mut draw = Stream::new(seed, "recovery").at(0);
            let mut running = BTreeMap::from(ids.clone().map(|id| (id, 0)));
            let mut changes = Vec::new();
            rejoin.recover("restore", &ids[1], &ids);
            rejoin.advance(0, &mut nodes, &mut Vec::new());
            for _ in 0..1_000 {
                let (node, mut out) = (draw.pick(&ids).unwrap(), Vec::new());
                match (draw.below(5), running.get(node).copied()) {
                    (0, _) => nodes.kill(node, FaultId(1), &mut out),
                    (1, _) => _ = nodes.release(FaultId(1), &mut out),
                    (2, Some(it)) => _ = nodes.polled(node, it, &Report::NoStatus { serves: true }),
                    (3, Some(it)) => _ = (running.remove(node), nodes.exited(node, it)),
                    _ => nodes.start_missing(&mut out),
                }
                rejoin.advance(0, &mut nodes, &mut out);
                for action in out {
                    if let Action::PrepareRestart { change, .. } = action {
                        assert!(running.is_empty(), "seed {seed}");
                        changes.push(change);
                    } else if let Action::Start { node, incarnation } = action {
                        assert!(node == ids[1] && !changes.is_empty(), "seed {seed}");
                        nodes.started(&node, incarnation);
                        running.insert(node, incarnation);
                    }
                }
            }
            std::assert_matches!(
                changes[..],
                [Change::Recover(_), Change::Recovered],
                "seed {seed}"
            );
            assert_eq!(rejoin.stopped(), [&ids[0], &ids[2]]);
        }
    }

    #[test]
    fn only_a_removed_member_may_exit_and_it_restarts_when_needed() {
        let (mut rejoin, mut nodes, ids) = cluster(None);
        let code = |code| ExitStatus::Code { code };
        assert!(!rejoin.expects_exit(0, &ids[0], code(0), &[]));
        assert!(!rejoin.expects_exit(0, &ids[2], code(2), &["no peers".into()]));
        assert!(!rejoin.expects_exit(0, &ids[0], code(1), &["stopping".into()]));
        assert!(rejoin.expects_exit(0, &ids[2], code(1), &["stopping".into()]));
        assert!(rejoin.expects_exit(0, &ids[2], code(0), &[]));
        let mut out = Vec::new();
        nodes.exited(&ids[2], 0);
        nodes.retire(&ids[2], &mut out);
        assert_eq!(rejoin.next_wakeup(), None);
        rejoin.requested(0, &ids, &voters(&ids));
        rejoin.advance(rejoin.next_wakeup().unwrap(), &mut nodes, &mut out);
        std::assert_matches!(out[..], [Action::Start { incarnation: 1, .. }]);
        rejoin.committed(0, &voters(&ids), true);
        assert!(!rejoin.expects_exit(0, &ids[2], code(0), &[]));
    }
}
