//! The progress requirements of a run with `availability`, and its schedule of long faults.
//!
//! Such a run checks that a connected majority keeps serving clients during a fault, and not just
//! after the heal. A fault must therefore outlast the longest permitted outage, so faults come
//! alone or in pairs, with pauses for recovery.

use std::time::Duration;

use protocol::NodeId;
use workloads::random::Stream;

use super::moments::Moment;
use super::{Due, Pace, SHORTEST, schedule};
pub use crate::manifest::Terms;
use crate::nemesis::impact::{Excuse, Impact, NodeSet};
use crate::nemesis::targets::majority;
use crate::nemesis::{FaultKind, NodeView, View};

/// With a shorter `op_timeout`, a slow cluster looks like an outage.
pub const OP_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Share of faults that are paired with a second fault, if the system tolerates several failures.
const PAIR_SHARE: f64 = 0.4;

impl Terms {
    /// Whether the faults leave enough nodes running and connected.
    pub fn tolerate(&self, impact: &Impact, nodes: usize) -> bool {
        let members = nodes.saturating_sub(self.twins);
        self.tolerates >= members || self.core(impact, members - self.tolerates) != 0
    }

    fn core(&self, impact: &Impact, quorum: usize) -> NodeSet {
        let mut impact = impact.clone();
        impact.down |= self.byzantine;
        impact.core(quorum)
    }

    /// The nodes that must make progress under these faults, if any.
    pub fn majority(&self, impact: &Impact, nodes: usize) -> Option<NodeSet> {
        let is_covered = (self.partial_partitions || !impact.is_partial())
            && (self.disk_stalls || !impact.blocks_disk);
        let members = nodes.saturating_sub(self.twins);
        let core = self.core(impact, majority(members).max(members.saturating_sub(self.tolerates)));
        (is_covered && impact.excuse == Excuse::None && core != 0).then_some(core)
    }

    /// Returns the pause before each fault, and the fault's duration. A fault lasts longer than the
    /// outage limit, so that clients have time to try every node after the limit has passed.
    pub fn episode(&self, interval: Duration, duration: Duration) -> (Duration, Duration) {
        let limit = self.outage_limit.0;
        (interval.max(limit / 4), duration.max(limit.saturating_mul(7) / 4))
    }

    /// Retimes the seeded schedule: faults come alone or in pairs, with pauses for recovery.
    pub fn schedule(
        self,
        seed: u64,
        kinds: usize,
        pace: Pace,
        moments: &[&'static Moment],
    ) -> impl Iterator<Item = Due> + use<> {
        let (pause, lasts) = self.episode(pace.interval, pace.duration);
        let pairs = Stream::new(seed, "nemesis-pairs");
        let endless = Pace { length: Duration::MAX, interval: pause / 4, ..pace };
        let (mut at, mut is_second) = (pause, false);
        schedule(seed, kinds, endless, moments).map_while(move |due| {
            let left = pace.length.checked_sub(at).filter(|left| *left >= SHORTEST)?;
            let due = Due { at, lasts: lasts.min(left), ..due };
            is_second = !is_second && self.tolerates > 1 && pairs.at(due.id).chance(PAIR_SHARE);
            if !is_second {
                at = at.saturating_add(lasts).saturating_add(pause);
            }
            Some(due)
        })
    }
}

/// The impact of one draw of this kind on a healthy cluster; `None` if it does not apply.
pub fn typical_impact(kind: &FaultKind, ids: &[NodeId], quorum: Option<usize>) -> Option<Impact> {
    let node = |id: &NodeId| {
        let processes =
            vec![crate::nemesis::kinds::process::ProcessView { name: String::new(), hit: None }];
        NodeView { id: id.clone(), up: true, paused: false, applied: 0, processes }
    };
    let view = View {
        nodes: &ids.iter().map(node).collect::<Vec<_>>(),
        byzantine: &Default::default(),
        quorum,
        clients: &["c0".into()],
        can_halt: false,
        leader: Some(0),
        previous_leader: None,
        trigger_node: None,
        clock_error_max: None,
        aim: Default::default(),
    };
    let plan = (kind.plan)(&view, &mut Stream::new(0, kind.name).at(0)).ok()?;
    Some(Impact::of(kind.name, &plan.targets, &plan.params, ids))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_demanded_only_under_tolerated_stable_faults() {
        let ids = ["n1", "n2", "n3", "n4", "n5"].map(NodeId::new);
        // The size of the majority without and with the promises.
        for (name, is_tolerated, sizes) in [
            ("kill-minority", true, [3, 3]),
            ("pause-majority", false, [0, 0]),
            ("partition-leader", true, [4, 4]),
            ("partition-one-way", true, [0, 4]),
            ("partition-bridge", true, [0, 5]),
            ("partition-ring", true, [0, 5]),
            ("disk-stall", true, [0, 4]),
            ("partition-flap", true, [0, 0]),
            ("delay-zones", true, [0, 0]),
            ("adversary", true, [0, 0]),
            ("membership-remove", true, [0, 0]),
        ] {
            let impact =
                typical_impact(crate::nemesis::by_name(name).unwrap(), &ids, None).unwrap();
            for (partial_partitions, size) in [false, true].into_iter().zip(sizes) {
                let terms = Terms {
                    tolerates: 2,
                    partial_partitions,
                    disk_stalls: partial_partitions,
                    outage_limit: results::Span(SHORTEST),
                    byzantine: 0,
                    twins: 0,
                };
                assert_eq!(terms.tolerate(&impact, 5), is_tolerated, "{name}");
                assert_eq!(terms.majority(&impact, 5).map_or(0, u64::count_ones), size, "{name}");
            }
        }
    }
}
