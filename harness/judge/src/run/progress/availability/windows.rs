//! The windows in which progress is required: the active faults are constant, and leave a majority.

use std::collections::BTreeMap;

use cluster::nemesis::impact::{Excuse, Impact, NodeSet, members};
use cluster::nemesis::schedule::availability::Terms;
use cluster::time::Nanos;
use protocol::NodeId;
use results::status_log::StatusRecord;
use results::{FaultEvent, FaultOp};

pub struct Window<'a> {
    pub from: Nanos,
    pub to: Nanos,
    /// The `inject` events of the active faults.
    pub faults: Vec<&'a FaultEvent>,
    pub majority: NodeSet,
    /// Whether the partition is partial, in which case the leader may be outside the majority.
    pub is_partial: bool,
    /// Whether a disk blocks. Its node may still serve, as a leader that commits on its followers.
    pub blocks_disk: bool,
    /// The members of the majority that an earlier fault affected, each with the time at which it
    /// returned.
    pub returned: Vec<(usize, Nanos)>,
    /// A member that is not known to have caught up in time, which may explain an outage.
    pub lagging: Option<usize>,
}

impl Window<'_> {
    /// Delays the window's start until its last member is `ready`. If less than `limit` would
    /// remain, marks that member as lagging instead.
    pub fn await_members(&mut self, limit: Nanos, ready: impl Fn(&Self, usize, Nanos) -> Nanos) {
        match self.returned.iter().map(|&(at, time)| (ready(self, at, time), at)).max() {
            Some((time, at)) if self.to.saturating_sub(time) < limit => self.lagging = Some(at),
            Some((time, _)) => self.from = self.from.max(time),
            None => {}
        }
    }
}

/// The windows in order, and the fault, if any, that waives progress for the rest of the run.
pub fn of<'a>(
    events: &'a [FaultEvent],
    nodes: &[NodeId],
    terms: Terms,
) -> (Vec<Window<'a>>, Option<&'a FaultEvent>) {
    // A node runs until it reaches its crash point, which can be long after the injection.
    let stops =
        events.iter().filter(|it| it.shows_effect() && it.observed().signalled_node().is_some());
    let stopped_at: BTreeMap<u64, Nanos> = stops.map(|event| (event.id, event.time)).collect();

    let mut windows = Vec::new();
    let mut active: BTreeMap<u64, (&FaultEvent, Impact)> = BTreeMap::new();
    let mut returned = vec![None; nodes.len()];
    let mut from = 0;
    for event in events.iter().filter(|it| matches!(it.op, FaultOp::Inject | FaultOp::Heal)) {
        let impact = active.values().fold(Impact::none(nodes.len()), |all, (_, one)| all.and(one));
        let (majority, is_partial) = (terms.majority(&impact, nodes.len()), impact.is_partial());
        if let Some(majority) = majority.filter(|_| !active.is_empty()) {
            windows.push(Window {
                from: active
                    .keys()
                    .filter_map(|id| stopped_at.get(id).copied())
                    .fold(from, Nanos::max),
                to: event.time,
                faults: active.values().map(|(event, _)| *event).collect(),
                majority,
                is_partial,
                blocks_disk: impact.blocks_disk,
                lagging: None,
                returned: members(majority).filter_map(|at| Some((at, returned[at]?))).collect(),
            });
        }

        let unaffected = majority.filter(|_| !is_partial).unwrap_or(0);
        for at in members(!unaffected).take_while(|at| *at < nodes.len()) {
            returned[at] = Some(event.time);
        }

        from = event.time;
        if event.op == FaultOp::Heal {
            active.remove(&event.id);
            continue;
        }

        let impact = Impact::of(&event.fault, &event.targets, &event.params, nodes);
        if impact.excuse == Excuse::RestOfRun {
            return (windows, Some(event));
        }
        active.insert(event.id, (event, impact));
    }

    (windows, None)
}

/// The nodes' `status` replies, in order of time.
pub struct Statuses {
    samples: Vec<StatusRecord>,
    /// Element `i` is the highest commit index in the first `i` samples.
    committed: Vec<u64>,
}

impl Statuses {
    /// `None` if the system has no `status`.
    pub fn new(samples: Vec<StatusRecord>) -> Option<Statuses> {
        let mut committed = vec![0];
        for (at, sample) in samples.iter().enumerate() {
            committed.push(sample.commit.max(committed[at]));
        }
        (!samples.is_empty()).then_some(Statuses { samples, committed })
    }

    /// The first time in the window at which the node had applied every entry that was committed by
    /// the time `returned`.
    pub fn caught_up(&self, node: &NodeId, returned: Nanos, window: &Window<'_>) -> Option<Nanos> {
        let after = |time| self.samples.partition_point(|sample| sample.time <= time);
        let commit = self.committed[after(returned)];
        let samples = self.samples.get(after(returned)..after(window.to))?;
        let sample = samples.iter().find(|it| it.node == *node && it.applied >= commit)?;
        Some(sample.time.max(window.from))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn windows_begin_with_the_crash_and_end_with_an_unknown_fault() {
        use FaultOp::{Evidence, Heal, Inject};
        let nodes = ["n1", "n2", "n3"].map(NodeId::new);
        let events = [
            (0, 10, Inject, "kill-one", "n1"),
            (0, 15, Evidence, "kill-one", "n1"),
            (0, 20, Heal, "kill-one", "n1"),
            (1, 30, Inject, "pause-one", "n2"),
            (2, 40, Inject, "earthquake", "n2"),
            (2, 50, Heal, "earthquake", "n2"),
            (1, 60, Heal, "pause-one", "n2"),
        ]
        .map(|(id, time, op, fault, node)| FaultEvent {
            targets: vec![node.into()],
            evidence: json!({ "node": node, "exit": "SIGKILL" }),
            ..FaultEvent::new(id, time, op, fault)
        });
        let terms = Terms {
            tolerates: 1,
            partial_partitions: false,
            disk_stalls: false,
            outage_limit: "1s".parse().unwrap(),
            byzantine: 0,
            twins: 0,
        };
        for (ready, expected) in [(25, (30, None)), (35, (35, None)), (36, (30, Some(0)))] {
            let window = &mut of(&events, &nodes, terms).0[1];
            window.await_members(5, |_, _, _| ready);
            assert_eq!((window.from, window.lagging), expected);
        }
        let (windows, ended_by) = of(&events, &nodes, terms);
        let found: Vec<_> =
            windows.into_iter().map(|it| (it.from, it.to, it.majority, it.returned)).collect();
        assert_eq!(found, [(15, 20, 0b110, vec![]), (30, 40, 0b101, vec![(0, 20)])]);
        assert_eq!(ended_by, Some(&events[4]));
    }
}
