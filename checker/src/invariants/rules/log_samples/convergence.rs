//! Detects when a cluster has converged after stored state was discarded, as in a restore.
//!
//! A node that lost entries may later vote for a leader that lacks them, while other nodes still
//! report those entries as committed. This remains possible until all nodes hold every entry that
//! the node could have acknowledged. Convergence therefore requires all nodes to report the same
//! term, and then, within that term, to commit beyond the end of the longest of their logs.

use std::collections::BTreeMap;

use protocol::NodeId;

use super::Sample;

/// The number of times that a node's sample must change before the sample is known to postdate the
/// state loss. The first changed sample may have been read before the loss, and the second may have
/// been read while the reply with the first was in flight.
const CHANGES_MIN: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Convergence {
    /// The number of changed samples of each node's latest incarnation.
    changes: BTreeMap<NodeId, u32>,
    /// The common term, and the highest index when all nodes first reported it.
    barrier: Option<(u64, Option<u64>)>,
}

impl Convergence {
    /// Returns whether the cluster has converged. `latest` includes `sample`.
    pub fn push(
        &mut self,
        sample: &Sample,
        previous: Option<&Sample>,
        latest: &BTreeMap<NodeId, Sample>,
    ) -> bool {
        let changes = self.changes.entry(sample.node.clone()).or_default();
        *changes = previous.map_or(0, |it| changes.saturating_add(sample.follows(it).into()));
        let term = sample.status.term;
        let is_current = |it: &Sample| self.changes.get(&it.node) >= Some(&CHANGES_MIN);
        if !latest.values().all(|it| is_current(it) && it.status.term == term) {
            return false;
        }
        let highest = latest.values().filter_map(|it| it.status.last.max(it.status.commit)).max();
        self.barrier.take_if(|barrier| barrier.0 != term);
        let (_, index) = *self.barrier.get_or_insert((term, highest));
        latest.values().all(|it| it.status.commit > index)
    }
}
