//! The effect of faults on the quorum. It follows from a fault's record alone, so the coordinator
//! and the judge agree on it.

use protocol::NodeId;
use results::fault_group::Group;
use serde_json::{Map, Value as Json};

use super::effects;
use super::kinds::disk;
use super::kinds::flap;
use super::kinds::membership;
use crate::net::Effect;

/// A set of nodes, one bit per index. A cluster has at most 63 nodes.
pub type NodeSet = u64;

/// The indexes in a set.
pub fn members(set: NodeSet) -> impl Iterator<Item = usize> {
    (0..(NodeSet::BITS - set.leading_zeros()) as usize).filter(move |node| (set >> node) & 1 == 1)
}

/// For how long a fault excuses a lack of progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Excuse {
    None,
    WhileActive,
    /// The fault's effect may outlast the heal, as with a pending configuration change, lost data
    /// or a dead connection.
    RestOfRun,
}

/// The combined effect of any number of faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    pub down: NodeSet,
    pub excuse: Excuse,
    /// Whether a node is down only in that its disk blocks. A leader may still send heartbeats.
    pub blocks_disk: bool,
    /// For each node, the nodes that its messages reach, including itself.
    reaches: Vec<NodeSet>,
}

impl Impact {
    /// A healthy cluster.
    pub fn none(nodes: usize) -> Impact {
        Impact {
            down: 0,
            excuse: Excuse::None,
            blocks_disk: false,
            reaches: vec![(1 << nodes) - 1; nodes],
        }
    }

    /// The effect of one fault. An unknown fault counts its targets as down, and excuses the rest
    /// of the run.
    pub fn of(
        fault: &str,
        targets: &[NodeId],
        params: &Map<String, Json>,
        nodes: &[NodeId],
    ) -> Impact {
        let index = |id: &NodeId| nodes.iter().position(|node| node == id);
        let set = |ids: &[NodeId]| ids.iter().filter_map(index).fold(0, |set, at| set | (1 << at));

        let mut impact = Impact::none(nodes.len());
        let links = effects::read(params).ok().flatten().unwrap_or_default();
        let mut is_stable = !links.is_empty() && fault != flap::KIND.name;
        for (from, to, effect) in &links {
            match (index(from), index(to), effect) {
                (Some(from), Some(to), Effect::Block | Effect::Cut) => {
                    impact.reaches[from] &= !(1 << to);
                }
                _ => is_stable = false,
            }
        }

        impact.blocks_disk = fault == disk::DISK_STALL.name;
        (impact.down, impact.excuse) = match Group::of_fault(fault) {
            _ if impact.blocks_disk => (set(targets), Excuse::None),
            Some(Group::Kill | Group::Pause | Group::Process) => (set(targets), Excuse::None),
            // A leader with one stalled thread may keep sending heartbeats.
            Some(Group::Stall) => (set(targets), Excuse::WhileActive),
            // Byzantine nodes count as down throughout.
            Some(Group::Lie) => (0, Excuse::None),
            Some(Group::Partition) if is_stable => (0, Excuse::None),
            Some(
                Group::Partition
                | Group::Drop
                | Group::Delay
                | Group::Duplicate
                | Group::Reorder
                | Group::Replay
                | Group::Adversary
                | Group::Mitm
                | Group::ClientLinks
                | Group::Twins
                | Group::Transfer,
            ) => (0, Excuse::WhileActive),
            Some(Group::Clock | Group::Tcp) => (0, Excuse::RestOfRun),
            Some(Group::Membership) => {
                let steps = membership::read(params).ok().flatten().unwrap_or_default();
                let removed = steps.iter().fold(0, |removed, step| removed | !set(&step.voters));
                (removed & set(nodes), Excuse::RestOfRun)
            }
            _ => (set(targets), Excuse::RestOfRun),
        };
        impact
    }

    /// The combined effect of `self` and `other`.
    pub fn and(mut self, other: &Impact) -> Impact {
        self.down |= other.down;
        self.blocks_disk |= other.blocks_disk;
        self.excuse = self.excuse.max(other.excuse);
        self.reaches.iter_mut().zip(&other.reaches).for_each(|(ours, theirs)| *ours &= theirs);
        self
    }

    /// Whether reachability is asymmetric or not transitive.
    pub fn is_partial(&self) -> bool {
        self.reaches.iter().any(|&set| members(set).any(|node| self.reaches[node] != set))
    }

    /// The largest set of running nodes in which each has two-way links to `quorum` members,
    /// counting itself (a k-core). It is empty if the faults leave no quorum.
    pub fn core(&self, quorum: usize) -> NodeSet {
        let mut core = ((1 << self.reaches.len()) - 1) & !self.down;
        while let Some(node) = members(core).find(|&node| self.degree(node, core) < quorum) {
            core &= !(1 << node);
        }
        core
    }

    /// The running nodes that all reach each other, if they are a majority. A partial partition has
    /// none, because either end of a broken link may be expelled.
    pub fn majority(&self) -> NodeSet {
        let core = self.core(self.reaches.len() / 2 + 1);
        if members(core).all(|node| self.reaches[node] & core == core) { core } else { 0 }
    }

    fn degree(&self, node: usize, among: NodeSet) -> usize {
        let peers = members(self.reaches[node] & among);
        peers.filter(|&peer| (self.reaches[peer] >> node) & 1 == 1).count()
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    #[test]
    fn the_core_is_the_union_of_all_sets_whose_members_have_a_quorum() {
        for seed in 0..500 {
            let mut draw = Stream::new(seed, "core").at(0);
            let reaches = (0..5).map(|at| draw.below(32) | draw.below(32) | (1 << at)).collect();
            let down = draw.below(32) & draw.below(32);
            let impact = Impact { down, excuse: Excuse::None, blocks_disk: false, reaches };
            let sends = |a: usize, b: usize| impact.reaches[a] & (1 << b) != 0;
            let degree = |a, set| members(set).filter(|&b| sends(a, b) && sends(b, a)).count();
            let sets = (0..32).filter(|&set| set & down == 0);
            let sets = sets.filter(|&set| members(set).all(|node| degree(node, set) >= 3));
            assert_eq!(impact.core(3), sets.fold(0, |all, set| all | set), "{impact:?}");
        }
    }
}
