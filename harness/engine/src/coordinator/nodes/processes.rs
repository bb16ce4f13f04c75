//! Tracks the nodes that run under a supervisor: their `init`, and faults on single processes.
//!
//! The *supervisor* is a process of the harness inside a node. It runs the system file's `init`
//! command before the product starts. In a node with several processes, it kills, stops or restarts
//! one of them on request, while the others keep running.

use std::collections::BTreeMap;

use cluster::host::supervisor::{Operation, Request};
use cluster::nemesis::kinds::process::{Hit, ProcessView};
use cluster::net::FaultId;
use protocol::NodeId;

use super::super::event::Action;
use super::{Node, Nodes};

/// The supervised state of an incarnation.
#[derive(Default)]
pub(super) struct Supervised {
    /// Empty unless the node has several processes.
    names: Vec<String>,
    /// The active fault on each process.
    hits: BTreeMap<String, (FaultId, Hit)>,
    was_hit: bool,
    pub(super) is_initializing: bool,
}

impl Supervised {
    /// Clears the state at an exit, since the next incarnation starts all processes again.
    pub(super) fn reset(&mut self) {
        self.hits.clear();
        self.was_hit = false;
        self.is_initializing = false;
    }

    pub(super) fn view(&self) -> Vec<ProcessView> {
        let hit = |name| self.hits.get(name).map(|(_, hit)| *hit);
        self.names.iter().map(|name| ProcessView { name: name.clone(), hit: hit(name) }).collect()
    }

    pub(super) fn is_unaffected(&self) -> bool {
        self.hits.is_empty()
    }
}

impl Nodes {
    /// Sets the process names of the nodes that have several.
    pub fn with_processes(mut self, mut names: BTreeMap<NodeId, Vec<String>>) -> Nodes {
        for node in &mut self.nodes {
            node.supervised.names = names.remove(&node.id).unwrap_or_default();
        }
        self
    }

    /// Records that an incarnation has begun or completed its `init`.
    pub fn initializing(&mut self, id: &NodeId, incarnation: u32, is_done: bool) {
        if let Some(node) = self.current(id, incarnation) {
            node.supervised.is_initializing = !is_done;
        }
    }

    /// Whether a fault has killed or paused a process of a node's latest incarnation.
    pub fn has_lost_a_process(&self, id: &NodeId) -> bool {
        self.iter().any(|node| node.id == *id && node.supervised.was_hit)
    }

    /// A node whose `init` has not completed.
    pub fn in_init(&self) -> Option<&NodeId> {
        self.iter().find(|node| node.supervised.is_initializing).map(|node| &node.id)
    }

    /// Kills or pauses a process until the fault is released.
    pub fn hit_process(
        &mut self,
        id: &NodeId,
        process: &str,
        (fault, hit): (FaultId, Hit),
        out: &mut Vec<Action>,
    ) {
        let Some(node) = self.get_mut(id) else { return };
        node.supervised.was_hit = true;
        node.supervised.hits.insert(process.to_owned(), (fault, hit));
        let operation = if hit == Hit::Kill { Operation::Kill } else { Operation::Stop };
        out.push(node.request(process, operation, Some(fault)));
    }
}

impl Node {
    fn request(&self, process: &str, operation: Operation, fault: Option<FaultId>) -> Action {
        let request = Request { process: process.to_owned(), operation, id: fault.map(|it| it.0) };
        Action::Supervise { node: self.id.clone(), request }
    }

    /// Restarts or continues the process that a fault holds.
    pub(super) fn release_process(&mut self, fault: FaultId, out: &mut Vec<Action>) {
        let held = self.supervised.hits.iter().find(|(_, (by, _))| *by == fault);
        let Some((process, hit)) = held.map(|(name, (_, hit))| (name.clone(), *hit)) else {
            return;
        };
        self.supervised.hits.remove(&process);
        let operation = if hit == Hit::Kill { Operation::Start } else { Operation::Continue };
        out.push(self.request(&process, operation, None));
    }

    /// Stops the individually paused processes again. The SIGCONT that ended a pause of the whole
    /// node has resumed them too.
    pub(super) fn renew_pauses(&self, out: &mut Vec<Action>) {
        let paused = self.supervised.hits.iter().filter(|(_, (_, hit))| *hit == Hit::Pause);
        out.extend(paused.map(|(process, _)| self.request(process, Operation::Stop, None)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_fault_outlasts_a_pause_of_its_node_but_not_a_kill() {
        let (id, out) = (NodeId::new("n1"), &mut Vec::new());
        let names = BTreeMap::from([(id.clone(), vec!["main".to_owned()])]);
        let mut nodes = Nodes::new(std::slice::from_ref(&id)).with_processes(names);
        nodes.start_missing(out);
        nodes.started(&id, 0);
        nodes.hit_process(&id, "main", (FaultId(1), Hit::Pause), out);
        nodes.continued(&id, 0, out);
        nodes.hit_process(&id, "main", (FaultId(2), Hit::Kill), out);
        assert!(nodes.view()[0].targets_of(Hit::Kill).is_empty());
        nodes.release(FaultId(1), out);
        nodes.release(FaultId(2), out);
        nodes.hit_process(&id, "main", (FaultId(3), Hit::Kill), out);
        nodes.exited(&id, 0);
        nodes.release(FaultId(3), out);
        let operations = out.iter().filter_map(|action| match action {
            Action::Supervise { request, .. } => Some(request.operation),
            _ => None,
        });
        use Operation::{Kill, Start, Stop};
        assert_eq!(Vec::from_iter(operations), [Stop, Stop, Kill, Start, Kill]);
    }
}
