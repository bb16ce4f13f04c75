//! Nodes that had to be killed after their grace period.
//!
//! A server that is still there may have deadlocked in its shutdown. A leftover helper is no bug of it.

use std::collections::BTreeSet;

use cluster::manifest::Manifest;
use protocol::NodeId;
use results::fault_log::{FaultEvent, FaultEvidence, FaultOp};
use results::{Check, CheckVerdict};

use super::run_checks::UNEXPECTED_EXIT;

const CIRCUMSTANCE: &str = "no exit after the stop signal";

/// A kill at the end of a grace period.
struct Kill {
    node: NodeId,
    fault: u64,
    time: u64,
}

fn kills(faults: &[FaultEvent]) -> impl Iterator<Item = Kill> {
    faults.iter().enumerate().filter_map(|(at, event)| {
        let FaultEvidence::Terminated { terminated, .. } = event.observed() else { return None };
        // Another fault may have killed it within its grace period.
        let earlier = faults[..at].iter().rev().take_while(|it| it.time == event.time);
        let mut beside = earlier.chain(faults[at..].iter().take_while(|it| it.time == event.time));
        let was_killed = beside
            .any(|it| it.id == event.id && it.observed().signalled_node() == Some(&terminated));
        was_killed.then_some(Kill { node: terminated, fault: event.id, time: event.time })
    })
}

impl Kill {
    /// Whether the server's own process was still there, although nothing held it up.
    fn is_suspect(&self, manifest: &Manifest, faults: &[FaultEvent]) -> bool {
        let event = |id, op| faults.iter().find(|it| it.id == id && it.op == op);
        let Some(own) = event(self.fault, FaultOp::Inject) else { return false };

        let shutdowns = manifest.internal.shutdowns.get(&self.node).into_iter().flatten();
        let mut server_kills = shutdowns.filter_map(|it| it.server_killed_at);
        let had_server = server_kills.any(|it| (own.time..=self.time).contains(&it));

        // A shutdown may wait for its disk, or for a quorum that takes over its work.
        let overlaps = |other: &FaultEvent| {
            let is_earlier = other.op == FaultOp::Inject && other.time < self.time;
            let is_over = || event(other.id, FaultOp::Heal).is_some_and(|it| it.time <= own.time);
            other.id != self.fault && is_earlier && !is_over()
        };
        let has_crashed = manifest.exits.iter().any(|it| it.time < self.time);
        had_server && !has_crashed && !faults.iter().any(overlaps)
    }
}

/// The result of the check, if some server did not stop.
pub fn undecided(manifest: &Manifest, faults: &[FaultEvent]) -> Option<Check> {
    let is_judged = |it: &Kill| manifest.correct_nodes().contains(&it.node);
    let Kill { node, time, .. } =
        kills(faults).find(|it| is_judged(it) && it.is_suspect(manifest, faults))?;
    let reason = format!(
        "{node} had not exited at the end of its grace period, {:.3} s into the run, although no \
         fault held it up: its shutdown may hang",
        time as f64 / 1e9
    );
    let mut check = Check::new(UNEXPECTED_EXIT, CheckVerdict::Unknown, reason).with_advice(
        "If the server stops on another signal, set `stop_signal`. If it needs longer, raise the fault's `grace_ns`.",
    );
    check.add_evidence(|it| it.circumstance = Some(CIRCUMSTANCE.to_owned()));
    Some(check)
}

/// A sentence for each node that had to be killed.
pub fn notes(faults: &[FaultEvent]) -> BTreeSet<String> {
    let note = |it: Kill| {
        format!("{} did not exit within the grace period after SIGTERM, and was killed", it.node)
    };
    kills(faults).map(note).collect()
}
