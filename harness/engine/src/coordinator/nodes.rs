//! The coordinator's view of the nodes: incarnations, the faults that hold them, and their status.
//!
//! An *incarnation* is one start of a node. Faults overlap, so each node lists the faults that hold
//! it down or paused, and restarts or resumes when the last of them is healed. Starts and signals
//! are asynchronous, and stay pending until the driver confirms them.

mod byzantine;
mod elections;
pub(crate) mod exits;
pub(crate) mod lost_data;
mod processes;
mod storage;
mod surveys;
pub(crate) mod transient;

use std::collections::BTreeSet;

use cluster::host::guardian::NodeSignal;
use cluster::nemesis::NodeView;
use cluster::nemesis::roles::KeptRoles;
use cluster::nemesis::schedule::Turn;
use cluster::net::FaultId;
use cluster::system::Byzantine;
use protocol::NodeId;
use protocol::message::Status;
use workloads::random::Draw;

use super::event::{Action, HaltPoint, Nanos, Report};

/// All nodes, in order.
pub struct Nodes {
    nodes: Vec<Node>,
    /// Their ids. A position in this list is also the number of the node's host.
    pub ids: Vec<NodeId>,
    pub byzantine: Byzantine,
    /// The quorum size, if the protocol uses Byzantine quorums.
    pub quorum: Option<usize>,
    /// The current or last leader, and its predecessor.
    leaders: (Option<usize>, Option<usize>),
    /// The number of nodes, counted from the last, that are exempt from faults.
    pub spared: usize,
    /// The leader that messages or writes suggest.
    pub presumed_leader: Option<usize>,
    /// Whether the driver has recognised a leader's messages.
    pub have_leader_messages: bool,
    election: Option<elections::Election>,
    /// The nodes for which a script's names stand, with `keep_roles`.
    kept_roles: Option<KeptRoles>,
    /// How many processes were started.
    starts: u64,
}

pub struct Node {
    pub id: NodeId,
    /// Whether it serves client requests.
    pub has_clients: bool,
    /// The incarnation that runs, or ran last.
    pub incarnation: u32,
    pub process: Process,
    /// How many processes were started before this one.
    starts_before: u64,
    /// Stopped by a signal, as the kernel confirmed.
    pub paused: bool,
    /// Faults that hold it down.
    pub held_down_by: BTreeSet<FaultId>,
    /// Faults that keep its current incarnation paused.
    pub paused_by: BTreeSet<FaultId>,
    /// The latest health check of this incarnation.
    pub report: Report,
    /// Whether any incarnation has served a read. In some systems, replicas never serve reads.
    has_served: bool,
    /// Why it does not serve according to health checks, such as `does not answer`; empty if
    /// unknown.
    pub problem: String,
    signals: Signals,
    /// Whether it is never started again.
    stays_down: bool,
    /// Whether it has ended as intended, after signalling `setup_complete`.
    pub has_completed: bool,
    /// Whether a membership change holds the node down.
    is_retired: bool,
    /// The fault that corrupted its files, until the node exits or answers a health check.
    damaged_by: Option<FaultId>,
    /// Whether the node belongs to the minority that may lose durable data.
    pub is_corrupt: bool,
    /// How often the node has exited by itself. Only the exits of Byzantine nodes are counted.
    exits: u32,
    exposure: storage::Exposure,
    supervised: processes::Supervised,
    surveyed: surveys::Surveyed,
}

/// The signals to the current process that have yet to take effect.
#[derive(Default)]
struct Signals {
    /// Whether the process was sent SIGTERM or SIGKILL, or is to be killed at a crash point.
    is_terminating: bool,
    /// Whether the node is to be killed at a crash point of its next step. That step may never
    /// come.
    halting: bool,
    /// Faults that killed the current process. Its exit is their evidence, even if they are healed
    /// first.
    killed_by: BTreeSet<FaultId>,
    /// Faults whose SIGSTOP is not confirmed yet.
    unconfirmed_stops: BTreeSet<FaultId>,
    /// A SIGCONT is not confirmed yet.
    continuing: bool,
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    None,
    /// The start is requested, and not confirmed yet.
    Starting,
    /// Running or paused.
    Running,
}

impl Nodes {
    /// Nodes that have never been started.
    pub fn new(ids: &[NodeId]) -> Self {
        let nodes = ids
            .iter()
            .map(|id| Node {
                id: id.clone(),
                has_clients: true,
                incarnation: 0,
                process: Process::None,
                starts_before: 0,
                paused: false,
                held_down_by: BTreeSet::new(),
                paused_by: BTreeSet::new(),
                report: Report::Silent,
                surveyed: Default::default(),
                has_served: false,
                problem: String::new(),
                signals: Signals::default(),
                stays_down: false,
                has_completed: false,
                is_retired: false,
                damaged_by: None,
                is_corrupt: false,
                exits: 0,
                exposure: storage::Exposure::default(),
                supervised: processes::Supervised::default(),
            })
            .collect();
        Nodes {
            nodes,
            ids: ids.to_vec(),
            byzantine: Byzantine::default(),
            quorum: None,
            leaders: (None, None),
            presumed_leader: None,
            have_leader_messages: false,
            election: None,
            kept_roles: None,
            starts: 0,
            spared: 0,
        }
    }

    /// Restricts client requests to these nodes.
    pub fn with_clients_at(mut self, serving: &[NodeId]) -> Self {
        self.nodes.iter_mut().for_each(|node| node.has_clients = serving.contains(&node.id));
        self
    }

    /// All nodes, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    fn get_mut(&mut self, id: &NodeId) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.id == *id)
    }

    /// Records why a node does not serve, according to a health check.
    pub fn set_problem(&mut self, id: &NodeId, problem: String) {
        if let Some(node) = self.get_mut(id) {
            node.problem = problem;
        }
    }

    /// The node, if this is its current incarnation.
    fn current(&mut self, id: &NodeId, incarnation: u32) -> Option<&mut Node> {
        self.get_mut(id).filter(|node| node.incarnation == incarnation)
    }

    /// The nodes as fault kinds see them.
    pub fn view(&self) -> Vec<NodeView> {
        self.nodes
            .iter()
            .map(|node| NodeView {
                id: node.id.clone(),
                up: node.process == Process::Running && !node.signals.is_terminating,
                paused: node.paused || !node.paused_by.is_empty(),
                processes: node.supervised.view(),
                applied: match &node.report {
                    Report::Status(status) => status.applied,
                    _ => 0,
                },
            })
            .collect()
    }

    /// Whether a node has answered `status`.
    pub fn have_status(&self) -> bool {
        self.nodes.iter().any(|node| matches!(node.report, Report::Status(_)))
    }

    /// The node that reports being the leader in the highest term. If that node is a twin, returns
    /// its original.
    pub fn leader(&self) -> Option<usize> {
        (0..self.nodes.len())
            .filter(|&at| self.nodes[at].process == Process::Running)
            .filter_map(|at| match &self.nodes[at].report {
                Report::Status(status) if status.role == "leader" => Some((status.term, at)),
                _ => None,
            })
            .max()
            .and_then(|(_, at)| self.member(&self.nodes[at].id))
    }

    /// The leader before the current or last one.
    pub fn previous_leader(&self) -> Option<usize> {
        self.leaders.1
    }

    /// Whether all correct nodes answer, except those under a fault. If nodes support `status`,
    /// there must also be a leader.
    pub fn are_serving(&self) -> bool {
        let is_free = |node: &&Node| {
            node.held_down_by.is_empty()
                && node.paused_by.is_empty()
                && node.supervised.is_unaffected()
                && !node.is_retired
                && !node.is_damaged()
        };
        let is_back = |node: &Node| match node.report {
            Report::Silent => false,
            Report::NoStatus { serves: false } if node.has_served => false,
            _ => node.process == Process::Running,
        };
        let mut free = self.correct().filter(is_free);
        free.all(is_back) && (self.leader().is_some() || !self.have_status())
    }

    /// The next victims of a rolling crash.
    pub fn next_in_turn(&self, turn: Turn, draw: &mut Draw) -> Vec<NodeId> {
        let runs = |at: &usize| {
            self.nodes[*at].process == Process::Running && !self.nodes[*at].signals.is_terminating
        };
        let mut running: Vec<usize> = (0..self.members()).filter(runs).collect();
        draw.shuffle(&mut running);
        let leads = |at: usize| self.known_leader() == Some(at);
        let returned_last = running.iter().copied().max_by_key(|&at| self.nodes[at].starts_before);
        let count = match turn {
            Turn::First | Turn::Follower => {
                running.sort_by_key(|&at| leads(at));
                1
            }
            Turn::Leader => {
                running.sort_by_key(|&at| (!leads(at), returned_last == Some(at)));
                self.minority()
            }
        };
        running.iter().take(count).map(|&at| self.nodes[at].id.clone()).collect()
    }

    /// The latest `status` of each correct node.
    pub fn statuses(&self) -> impl Iterator<Item = (&Node, &Status)> {
        self.correct().filter_map(|node| match &node.report {
            Report::Status(status) => Some((node, status)),
            _ => None,
        })
    }

    /// Starts every node that is down and not held by a fault, including those that exited by
    /// themselves.
    pub fn start_missing(&mut self, out: &mut Vec<Action>) {
        for node in &mut self.nodes {
            node.start_if_free(out);
        }
    }

    /// Starts this node if it is down and not held.
    pub fn start_if_free(&mut self, id: &NodeId, out: &mut Vec<Action>) {
        if let Some(node) = self.get_mut(id) {
            node.start_if_free(out);
        }
    }

    /// The nodes that have no process or have failed, except jobs that have done their work.
    pub fn down(&self) -> Vec<&NodeId> {
        let is_down = |it: &&Node| it.process == Process::None || self.has_failed(&it.id);
        self.iter().filter(|it| !it.has_completed).filter(is_down).map(|it| &it.id).collect()
    }

    /// Keeps a node down for the rest of the run.
    pub fn stay_down(&mut self, id: &NodeId) {
        if let Some(node) = self.get_mut(id) {
            node.stays_down = true;
        }
    }

    /// Keeps a container down that has done its work, and stops waiting for it.
    pub fn complete(&mut self, id: &NodeId) {
        if let Some(node) = self.get_mut(id) {
            (node.stays_down, node.is_retired, node.has_completed) = (true, true, true);
            node.report = Report::NoStatus { serves: false };
        }
    }

    /// Kills a removed member, and holds it down.
    pub fn retire(&mut self, id: &NodeId, out: &mut Vec<Action>) {
        let Some(node) = self.get_mut(id) else { return };
        node.is_retired = true;
        if !node.signals.is_terminating {
            node.signal(NodeSignal::Kill, out);
        }
    }

    /// Ends the hold of [`Nodes::retire`].
    pub fn reinstate(&mut self, id: &NodeId, out: &mut Vec<Action>) {
        if let Some(node) = self.get_mut(id)
            && std::mem::take(&mut node.is_retired)
        {
            node.start_if_free(out);
        }
    }

    /// Confirms the start of a process.
    pub fn started(&mut self, id: &NodeId, incarnation: u32) {
        let starts_before = self.starts;
        if let Some(node) = self.current(id, incarnation)
            && node.process == Process::Starting
        {
            (node.process, node.starts_before) = (Process::Running, starts_before);
            self.starts += 1;
        }
    }

    /// Confirms that a process is stopped. Returns the faults that waited for this confirmation.
    pub fn stopped(&mut self, id: &NodeId, incarnation: u32) -> BTreeSet<FaultId> {
        let Some(node) = self.current(id, incarnation) else { return BTreeSet::new() };
        node.paused = true;
        std::mem::take(&mut node.signals.unconfirmed_stops)
    }

    /// Confirms that a process runs again. Stops waiting for earlier SIGSTOPs, which can no longer
    /// be confirmed.
    pub fn continued(&mut self, id: &NodeId, incarnation: u32, out: &mut Vec<Action>) {
        if let Some(node) = self.current(id, incarnation) {
            node.paused = false;
            node.signals.continuing = false;
            node.signals.unconfirmed_stops.clear();
            node.renew_pauses(out);
        }
    }

    /// Records an exit, and advances the incarnation. Returns the faults that killed the process,
    /// or `None` for a stale event.
    pub fn exited(&mut self, id: &NodeId, incarnation: u32) -> Option<BTreeSet<FaultId>> {
        let node = self.current(id, incarnation)?;
        if node.process == Process::None {
            return None;
        }
        node.process = Process::None;
        node.incarnation += 1;
        node.paused = false;
        node.paused_by.clear();
        node.report = Report::Silent;
        node.supervised.reset();
        Some(std::mem::take(&mut node.signals).killed_by)
    }

    /// Records a health check. Returns `false` if it is not about the running process.
    pub fn polled(&mut self, id: &NodeId, incarnation: u32, report: &Report) -> bool {
        let node = self.current(id, incarnation).filter(|node| node.process == Process::Running);
        let is_current = node.is_some();
        if let Some(node) = node {
            node.report = report.clone();
            node.has_served |= *report == Report::NoStatus { serves: true };
            if *report != Report::Silent {
                // The node has accepted its corrupted files.
                node.damaged_by = None;
            }
        }
        self.note_leader();
        is_current
    }

    /// Records that a node's files were damaged while it was down.
    pub fn damaged(&mut self, id: &NodeId, fault: FaultId) {
        if let Some(node) = self.get_mut(id) {
            node.damaged_by = Some(fault);
            node.exposure.corruption = node.is_corrupt.then_some((fault, 0));
        }
    }

    /// Kills a node and holds it down for a fault.
    pub fn kill(&mut self, id: &NodeId, fault: FaultId, out: &mut Vec<Action>) {
        let Some(node) = self.get_mut(id) else { return };
        node.held_down_by.insert(fault);
        if node.signal(NodeSignal::Kill, out) {
            node.signals.killed_by.insert(fault);
        }
    }

    /// Kills a node at a crash point, and holds it down for a fault.
    pub fn halt(&mut self, id: &NodeId, point: HaltPoint, fault: FaultId, out: &mut Vec<Action>) {
        let Some(node) = self.get_mut(id) else { return };
        node.held_down_by.insert(fault);
        if node.process != Process::None {
            node.signals.killed_by.insert(fault);
            node.signals.is_terminating = true;
            node.signals.halting = true;
            let (node, incarnation) = (node.id.clone(), node.incarnation);
            out.push(Action::Halt { node, incarnation, point });
        }
    }

    /// Keeps a node from restarting until the fault is released, without killing it.
    pub fn hold(&mut self, id: &NodeId, fault: FaultId) {
        if let Some(node) = self.get_mut(id) {
            node.held_down_by.insert(fault);
        }
    }

    /// Pauses a running node for a fault.
    pub fn pause(&mut self, id: &NodeId, fault: FaultId, out: &mut Vec<Action>) {
        let Some(node) = self.get_mut(id) else { return };
        if node.process == Process::Running && node.signal(NodeSignal::Stop, out) {
            node.paused_by.insert(fault);
            node.signals.unconfirmed_stops.insert(fault);
        }
    }

    /// Ends a fault's hold on all nodes. Returns the nodes that were resumed and those that were
    /// restarted; other faults may still hold the rest.
    pub fn release(&mut self, fault: FaultId, out: &mut Vec<Action>) -> (Vec<NodeId>, Vec<NodeId>) {
        self.release_at(None, fault, out)
    }

    /// [`Nodes::release`] for `only` this node, if one is given.
    pub fn release_at(
        &mut self,
        only: Option<&NodeId>,
        fault: FaultId,
        out: &mut Vec<Action>,
    ) -> (Vec<NodeId>, Vec<NodeId>) {
        let mut continued = Vec::new();
        let mut started = Vec::new();
        for node in self.nodes.iter_mut().filter(|it| only.is_none_or(|id| it.id == *id)) {
            node.heal_disk(fault, out);
            node.release_process(fault, out);
            if node.paused_by.remove(&fault) && node.paused_by.is_empty() && node.resume(out) {
                continued.push(node.id.clone());
            }
            // A node whose process has not exited yet is restarted at its exit.
            if node.held_down_by.remove(&fault) {
                if std::mem::take(&mut node.signals.halting) {
                    node.signal(NodeSignal::Kill, out);
                }
                if node.start_if_free(out) {
                    started.push(node.id.clone());
                }
            }
        }
        (continued, started)
    }

    /// Sends SIGCONT to every stopped node, regardless of what stopped it.
    pub fn continue_all(&mut self, out: &mut Vec<Action>) {
        for node in self.nodes.iter_mut().filter(|node| node.paused && !node.signals.continuing) {
            node.resume(out);
        }
    }

    /// Signals every process at shutdown.
    pub fn stop_all(&mut self, signal: NodeSignal, out: &mut Vec<Action>) {
        for node in &mut self.nodes {
            node.signal(signal, out);
        }
    }

    /// Describes each unconfirmed start, exit, SIGCONT or `init`.
    pub fn unsettled(&self) -> Vec<String> {
        let describe = |node: &Node| match node.process {
            Process::None => None,
            _ if node.signals.is_terminating => Some(format!("{} has not exited", node.id)),
            Process::Starting => Some(format!("{} has not started", node.id)),
            Process::Running if node.paused || node.signals.continuing => {
                Some(format!("{} has not resumed after SIGCONT", node.id))
            }
            Process::Running if node.supervised.is_initializing => {
                Some(format!("{} has not completed `init`", node.id))
            }
            Process::Running => None,
        };
        self.nodes.iter().filter_map(describe).collect()
    }

    /// Whether no node has a process.
    pub fn are_all_down(&self) -> bool {
        self.nodes.iter().all(|node| node.process == Process::None)
    }
}

impl Node {
    /// Starts the node if it is down and not held. Returns whether it did.
    fn start_if_free(&mut self, out: &mut Vec<Action>) -> bool {
        let is_free = self.process == Process::None
            && self.held_down_by.is_empty()
            && !self.stays_down
            && !self.is_retired;
        if is_free {
            self.process = Process::Starting;
            self.exposure.restart();
            out.push(Action::Start { node: self.id.clone(), incarnation: self.incarnation });
        }
        is_free
    }

    /// Sends SIGCONT, unless the process is terminating. Returns whether it did.
    fn resume(&mut self, out: &mut Vec<Action>) -> bool {
        let resumes = !self.signals.is_terminating && self.signal(NodeSignal::Continue, out);
        self.signals.continuing |= resumes;
        resumes
    }

    /// Signals the process. Returns `false` if there is none.
    fn signal(&mut self, signal: NodeSignal, out: &mut Vec<Action>) -> bool {
        if self.process == Process::None {
            return false;
        }
        if matches!(signal, NodeSignal::Kill | NodeSignal::Terminate) {
            self.signals.is_terminating = true;
        }
        out.push(Action::Signal { node: self.id.clone(), incarnation: self.incarnation, signal });
        true
    }
}

/// The highest commit index that any node is known to have reached.
pub fn highest_commit(nodes: &Nodes) -> u64 {
    nodes.statuses().map(|(_, status)| status.commit).max().unwrap_or(0)
}

pub fn ms(milliseconds: u64) -> Nanos {
    milliseconds * 1_000_000
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    #[test]
    fn only_a_node_that_served_before_must_serve_again() {
        let ids = ["n1", "n2"].map(NodeId::new);
        let mut nodes = Nodes::new(&ids);
        nodes.start_missing(&mut Vec::new());
        for (id, serves) in ids.iter().zip([true, false]) {
            nodes.started(id, 0);
            nodes.polled(id, 0, &Report::NoStatus { serves });
        }
        assert!(nodes.are_serving());
        nodes.exited(&ids[0], 0);
        nodes.start_missing(&mut Vec::new());
        nodes.started(&ids[0], 1);
        nodes.polled(&ids[0], 1, &Report::NoStatus { serves: false });
        assert!(!nodes.are_serving());
    }

    #[test]
    fn a_rolling_crash_spares_the_node_that_restarted_last() {
        let ids = ["n1", "n2", "n3", "n4", "n5"].map(NodeId::new);
        let status = |role: &str| {
            let (role, leader) = (role.into(), None);
            Report::Status(Status { role, term: 1, leader, commit: 0, applied: 0 })
        };
        for seed in 0..20 {
            let mut draw = Stream::new(seed, "turns").at(0);
            let mut nodes = Nodes::new(&ids);
            nodes.start_missing(&mut Vec::new());
            ids.iter().for_each(|id| nodes.started(id, 0));
            assert!(!nodes.are_serving());
            for id in &ids {
                nodes.polled(
                    id,
                    0,
                    &status(if id.as_str() == "n2" { "leader" } else { "follower" }),
                );
            }
            assert!(nodes.are_serving());
            let next = nodes.next_in_turn(Turn::Follower, &mut draw);
            assert!(next.len() == 1 && next[0] != ids[1], "{next:?}");
            nodes.exited(&next[0], 0);
            nodes.start_missing(&mut Vec::new());
            nodes.started(&next[0], 1);
            assert!(!nodes.are_serving());
            nodes.polled(&next[0], 1, &status("follower"));
            assert!(nodes.are_serving());
            let last = nodes.next_in_turn(Turn::Leader, &mut draw);
            assert!(last.len() == 2 && last[0] == ids[1] && last[1] != next[0], "{last:?}");
        }
    }
}
