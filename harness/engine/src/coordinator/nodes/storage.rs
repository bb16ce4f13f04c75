//! Nodes with failing disks or corrupt files. They may stop, and are then restarted.
//!
//! A correct node may abort on an I/O error or a bad checksum. This module remembers which storage
//! faults have hit each node, so that such an exit is attributed to the fault and not reported as a
//! crash. A memory fault is still reported.

use std::collections::BTreeSet;

use cluster::host::guardian::NodeSignal;
use cluster::net::FaultId;
use protocol::NodeId;

use super::super::event::{Action, DiskHit, Nanos, Report};
use super::{Node, Nodes, highest_commit};

/// The maximum number of restarts after a corruption. A node that exits again stays down.
const RESTARTS_MAX: u32 = 2;
/// A node that answers for this long after the heal has survived a disk error, so that the error
/// explains no later exit. An orderly shutdown takes less.
const SURVIVAL: Nanos = 2_000_000_000;

/// The storage faults that a node is exposed to.
#[derive(Default)]
pub(super) struct Exposure {
    /// The active disk faults that gave the latest incarnation an I/O error.
    hits: BTreeSet<FaultId>,
    /// The healed fault that gave the latest incarnation an I/O error, until it has survived that.
    healed: Option<FaultId>,
    /// Since when it has answered each health check after that heal.
    answers_since: Option<Nanos>,
    /// Whether the system promises that it then serves again without a restart.
    recovers: bool,
    /// The latest fault that damaged a corrupt node, and the number of exits since then.
    pub(super) corruption: Option<(FaultId, u32)>,
}

impl Nodes {
    /// Says whether the system promises to recover from disk errors without a restart.
    pub fn with_disk_recovery(mut self, is_promised: bool) -> Self {
        self.nodes.iter_mut().for_each(|node| node.exposure.recovers = is_promised);
        self
    }

    /// Notes after a health check whether a node has survived a disk error.
    pub fn note_survival(&mut self, id: &NodeId, now: Nanos, out: &mut Vec<Action>) {
        let Some(node) = self.get_mut(id).filter(|it| it.exposure.recovers) else { return };
        let Exposure { hits, healed, answers_since, .. } = &mut node.exposure;
        if healed.is_none() || node.report == Report::Silent {
            *answers_since = None;
        } else if now - *answers_since.get_or_insert(now) >= SURVIVAL {
            *healed = None;
            if hits.is_empty() && !node.is_corrupt {
                out.push(Action::EndExcuse { node: id.clone(), incarnation: node.incarnation });
            }
        }
    }

    /// The targets that fit into the minority that may lose durable data. Byzantine members count
    /// as part of that minority.
    pub fn corruptible(&self, targets: &[NodeId]) -> Vec<NodeId> {
        let mut corrupt: Vec<&NodeId> =
            self.correct().filter(|it| it.is_corrupt).map(|it| &it.id).collect();
        corrupt.extend(&self.byzantine.originals);
        for target in targets {
            if !corrupt.contains(&target) && corrupt.len() < self.minority() {
                corrupt.push(target);
            }
        }
        targets.iter().filter(|it| corrupt.contains(it)).cloned().collect()
    }

    /// Adds a node to the minority that may lose durable data. Returns `false` if the minority is
    /// full.
    pub fn corrupt(&mut self, id: &NodeId) -> bool {
        let has_room = !self.corruptible(std::slice::from_ref(id)).is_empty();
        let Some(node) = self.get_mut(id) else { return false };
        node.is_corrupt |= has_room;
        node.is_corrupt
    }

    /// Whether a node is corrupt and has stopped serving or replicating.
    pub fn has_failed(&self, id: &NodeId) -> bool {
        self.iter().filter(|it| it.id == *id && it.is_damaged()).any(|node| match &node.report {
            Report::Status(status) => status.applied < highest_commit(self),
            report => *report != Report::NoStatus { serves: true },
        })
    }

    /// Whether a fault has corrupted a node's files.
    pub fn has_corrupt_files(&self, id: &NodeId) -> bool {
        self.iter().any(|it| it.id == *id && (it.is_damaged() || it.damaged_by.is_some()))
    }

    /// Whether a storage fault has affected the latest incarnation of a node.
    pub fn has_storage_fault(&self, id: &NodeId) -> bool {
        let was_hit = |it: &Exposure| !it.hits.is_empty() || it.healed.is_some();
        self.has_corrupt_files(id) || self.iter().any(|it| it.id == *id && was_hit(&it.exposure))
    }

    /// Records that an active disk fault affected a node. A stall explains no exit, because a race
    /// that a slow disk exposes ends in one too.
    pub fn disk_hit(&mut self, hit: &DiskHit, out: &mut Vec<Action>) {
        let Some(node) = self.current(&hit.node, hit.incarnation) else { return };
        if hit.is_error {
            node.exposure.hits.insert(hit.fault);
            out.push(Action::Excuse { node: node.id.clone(), incarnation: hit.incarnation });
        }
    }

    /// Returns the storage fault, if any, that explains why an incarnation exited by itself. An
    /// active disk fault holds the node down until it is healed.
    pub fn stopped_by_storage(
        &mut self,
        id: &NodeId,
        incarnation: u32,
        out: &mut Vec<Action>,
    ) -> Option<FaultId> {
        let node = self.get_mut(id)?;
        let Exposure { hits, healed, corruption, .. } = &mut node.exposure;
        if let Some(fault) = hits.first().copied().or(*healed) {
            node.held_down_by.extend(hits.iter());
            out.push(Action::Excuse { node: id.clone(), incarnation });
            return Some(fault);
        }
        let mut fault = node.damaged_by.take();
        if let Some((by, exits)) = corruption {
            *exits += 1;
            node.stays_down |= *exits > RESTARTS_MAX;
            fault = Some(*by);
        }
        out.extend(fault.map(|_| Action::Repair(id.clone())));
        fault
    }
}

impl Node {
    /// Whether its files were corrupted, so that it need not make progress.
    pub fn is_damaged(&self) -> bool {
        self.exposure.corruption.is_some()
    }

    /// Heals a disk fault. A node that got an I/O error from it may have stopped serving, and is
    /// therefore restarted, unless the system promises that it recovers.
    pub(super) fn heal_disk(&mut self, fault: FaultId, out: &mut Vec<Action>) {
        if self.exposure.hits.remove(&fault) {
            (self.exposure.healed, self.exposure.answers_since) = (Some(fault), None);
            if !self.signals.is_terminating && !self.exposure.recovers {
                self.signal(NodeSignal::Kill, out);
            }
        }
    }
}

impl Exposure {
    /// Forgets the disk faults of the previous incarnation.
    pub(super) fn restart(&mut self) {
        self.hits.clear();
        self.healed = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> (Nodes, [NodeId; 3]) {
        let ids = ["n1", "n2", "n3"].map(NodeId::new);
        let mut nodes = Nodes::new(&ids);
        nodes.start_missing(&mut Vec::new());
        (nodes, ids)
    }

    #[test]
    fn a_disk_error_explains_the_exit_of_one_incarnation() {
        let (mut nodes, [node, ..]) = cluster();
        let (fault, out, file) = (FaultId(1), &mut Vec::new(), String::new());
        nodes.disk_hit(
            &DiskHit { node: node.clone(), incarnation: 0, fault, file, is_error: true },
            out,
        );
        nodes.exited(&node, 0);
        assert_eq!(nodes.stopped_by_storage(&node, 0, out), Some(fault));
        nodes.start_missing(out);
        assert_eq!(nodes.release(fault, out).1.len(), 1);
        nodes.exited(&node, 1);
        assert_eq!(nodes.stopped_by_storage(&node, 1, out), None);
    }

    #[test]
    fn a_disk_stall_explains_no_exit() {
        let (mut nodes, [node, ..]) = cluster();
        let (fault, file) = (FaultId(1), String::new());
        let hit = DiskHit { node: node.clone(), incarnation: 0, fault, file, is_error: false };
        nodes.disk_hit(&hit, &mut Vec::new());

        nodes.exited(&node, 0);
        assert!(!nodes.has_storage_fault(&node));
        assert_eq!(nodes.stopped_by_storage(&node, 0, &mut Vec::new()), None);
    }

    #[test]
    fn a_node_that_promises_to_recover_keeps_running_and_then_has_no_excuse() {
        let (nodes, [node, ..]) = cluster();
        let mut nodes = nodes.with_disk_recovery(true);
        nodes.nodes[0].process = super::super::Process::Running;
        let (fault, file) = (FaultId(1), String::new());
        let hit = DiskHit { node: node.clone(), incarnation: 0, fault, file, is_error: true };
        nodes.disk_hit(&hit, &mut Vec::new());

        let mut actions = Vec::new();
        nodes.release(fault, &mut actions);
        assert!(actions.is_empty());

        nodes.polled(&node, 0, &Report::NoStatus { serves: true });
        for (now, is_excused) in [(0, true), (SURVIVAL - 1, true), (SURVIVAL, false)] {
            nodes.note_survival(&node, now, &mut actions);
            assert_eq!(actions.is_empty(), is_excused);
            assert_eq!(nodes.has_storage_fault(&node), is_excused);
        }
    }

    #[test]
    fn only_a_minority_is_corrupted_and_its_restarts_are_bounded() {
        let (mut nodes, [node, other, _]) = cluster();
        assert!(nodes.corrupt(&node) && !nodes.corrupt(&other) && nodes.corrupt(&node));
        nodes.damaged(&node, FaultId(1));
        for incarnation in 0..=RESTARTS_MAX {
            assert!(nodes.exited(&node, incarnation).is_some());
            assert!(nodes.stopped_by_storage(&node, incarnation, &mut Vec::new()).is_some());
            let mut starts = Vec::new();
            nodes.start_missing(&mut starts);
            assert_eq!(starts.is_empty(), incarnation == RESTARTS_MAX);
        }
        assert!(nodes.has_failed(&node) && !nodes.has_failed(&other));
    }
}
