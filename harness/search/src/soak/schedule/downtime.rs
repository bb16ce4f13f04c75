//! Recognises a run that a crash cut short: the system was down for most of the workload phase.
//!
//! Such a run may meet `min_ok` before the crash, or after the final restart, so `vacuity` does not
//! detect it. This matters if the crash is a known failure, because the run then passes.

use std::ops::Range;

use cluster::manifest::Manifest;
use protocol::NodeId;
use results::fault_log::read_fault_log;
use results::ops::Op;
use results::{FaultOp, RunDir};

/// The workload phase is divided into this many equal slices.
const SLICES: u64 = 12;
/// A run counts as cut short if the system was down in more slices than this after a crash.
const LOST_MAX: usize = 8;

/// The time from a node's crash to its restart.
struct Downtime<'a> {
    node: &'a NodeId,
    time: Range<u64>,
}

/// Whether a crash cut the run short. An unreadable history counts as an outage.
pub fn is_cut_short(run: &RunDir) -> bool {
    let Ok(manifest) = Manifest::read(&run.manifest()) else { return true };
    let Some((ready, healed)) = manifest.times.ready.zip(manifest.times.healed_at) else {
        return true;
    };
    // A crashed node is not restarted before the next heal.
    let faults = read_fault_log(&run.faults()).map_or_default(|log| log.records);
    let heals = faults.iter().filter(|it| it.op == FaultOp::Heal).map(|it| it.time);
    let down = manifest.exits.iter().map(|exit| {
        let restarted = heals.clone().find(|it| *it > exit.time).unwrap_or(healed);
        Downtime { node: &exit.node, time: exit.time..restarted }
    });
    let successes = Op::as_clients_saw(run).filter(Op::is_ok).map(|op| op.invoked..op.end());
    lost_slices(ready..healed, &manifest.nodes, &Vec::from_iter(down), successes) > LOST_MAX
}

/// Counts the slices after the first crash in which no operation succeeded, or all nodes were down.
/// The second condition covers test commands that succeed even without the nodes.
fn lost_slices(
    phase: Range<u64>,
    nodes: &[NodeId],
    down: &[Downtime<'_>],
    successes: impl Iterator<Item = Range<u64>>,
) -> usize {
    let width = (phase.end.saturating_sub(phase.start) / SLICES).max(1);
    let slice = |time: u64| (time.saturating_sub(phase.start) / width).min(SLICES - 1) as usize;
    let mut is_served = [false; SLICES as usize];
    for success in successes.filter(|it| phase.contains(&it.end)) {
        is_served[slice(success.start.min(success.end))..=slice(success.end)].fill(true);
    }
    let is_lost = |at: &u64| {
        let middle = phase.start + at * width + width / 2;
        let is_down = |node| down.iter().any(|it| it.node == node && it.time.contains(&middle));
        let follows_crash = down.iter().any(|it| it.time.start <= middle);
        follows_crash && (!is_served[*at as usize] || nodes.iter().all(is_down))
    };
    (0..SLICES).filter(is_lost).count()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_is_cut_short_unless_its_history_shows_service_after_the_crash() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = cluster::testing::manifest();
        (manifest.times.ready, manifest.times.healed_at) = (Some(0), Some(120));
        let exit =
            json!({ "time": 5, "node": "n1", "incarnation": 0, "status": "", "log_tail": [] });
        manifest.exits = vec![serde_json::from_value(exit).unwrap()];
        manifest.write(&run.manifest()).unwrap();
        for (outcome, expected) in [("ok", false), ("info", true)] {
            let event = |kind, time| json!({ "process": 0, "type": kind, "time": time });
            let history = format!("{}\n{}\n", event("invoke", 10), event(outcome, 60));
            std::fs::write(run.history(), history).unwrap();
            assert_eq!(is_cut_short(&run), expected);
        }
    }

    #[test]
    fn only_time_without_service_after_a_crash_is_lost() {
        let nodes = ["n1", "n2"].map(NodeId::new);
        let lost = |crashes: &[u64], served: &[u64]| {
            let down = Vec::from_iter(
                nodes.iter().zip(crashes).map(|(node, at)| Downtime { node, time: *at..220 }),
            );
            lost_slices(100..220, &nodes, &down, served.iter().map(|at| *at..at + 1))
        };
        let always = Vec::from_iter((100..220).step_by(5));
        assert_eq!(lost(&[112], &[101, 111, 225]), 10, "successes after the heal do not count");
        assert_eq!(lost(&[112], &always), 0, "the other node serves");
        assert_eq!(lost(&[112, 122], &always), 10, "no node can have served");
        assert_eq!(lost(&[200], &[]), 2, "the earlier outage has another cause");
    }
}
