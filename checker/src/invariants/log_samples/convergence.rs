//! Decides when the effects of discarded state are over.
//!
//! A node that lost entries may later elect a leader without them, while others still report them
//! as committed. That ends once all nodes hold every entry that it could have acknowledged. So all
//! must report one term, and then, in that term, commit beyond the longest of their logs.

use std::collections::BTreeMap;

use protocol::NodeId;

use super::Sample;

/// The first changed sample may have been read before the loss, and the second during its reply.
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
