//! The heuristic `slow-syncs`: a short disk stall on the victims precedes a kill.
//!
//! An fsync takes a few milliseconds, so a kill rarely falls between an early acknowledgement and the
//! fsync. A system that promises to survive power loss must tolerate a slow one.

use std::ops::Range;
use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::kinds::disk::DISK_STALL;
use cluster::nemesis::schedule::Due;
use results::Span;
use results::fault_group::Group;
use results::script::ScriptedFault;
use workloads::random::Draw;

use super::{EffectState, Faults};
use crate::coordinator::event::{Action, Nanos, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::nodes::Nodes;

/// The share of drawn kills that follow a stall.
const SHARE: f64 = 0.5;
/// The share of those that hit all nodes. Replication repairs the loss of fewer.
const OF_ALL_SHARE: f64 = 0.6;
const STALL_MS: Range<u64> = 50..300;

/// The kill after a stall that replaces a drawn fault, if any. `allowed` has all kinds of the run.
pub(super) fn draw(
    due: Due,
    kinds: &[&'static FaultKind],
    allowed: &[&'static FaultKind],
    draw: &mut Draw,
) -> Option<PendingFault> {
    let is_plain_kill = kinds[due.kind].group == Some(Group::Kill)
        && due.turn.is_none()
        && due.joins_after.is_none();
    if !is_plain_kill || !draw.chance(SHARE) {
        return None;
    }

    let mut kill = PendingFault::drawn(Due { moment: None, ..due }, kinds);
    kill.slow_sync = Some(Duration::from_millis(draw.range(STALL_MS)));
    let of_all =
        allowed.iter().find(|it| it.name == "kill-all").filter(|_| draw.chance(OF_ALL_SHARE));
    kill.kind = of_all.copied().unwrap_or(kill.kind);
    Some(kill)
}

impl Faults {
    /// Stalls the disks of a kill's victims, and queues the kill for the end of the stall.
    pub(super) fn stall_before(
        &mut self,
        mut kill: PendingFault,
        lasts: Duration,
        now: Nanos,
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) {
        let Ok(plan) = self.resolve(&kill, &nodes.view(), nodes) else {
            return self.inject(kill, now, nodes, out);
        };

        // The leader must keep writing, or its followers would have nothing to acknowledge.
        let leader = nodes.likely_leader().and_then(|at| nodes.iter().nth(at));
        let spared =
            leader.map(|it| &it.id).or(plan.targets.first()).filter(|_| plan.targets.len() > 1);
        let script = ScriptedFault {
            id: Some(kill.id.0),
            lasts: Some(Span(lasts)),
            targets: plan.targets.iter().filter(|it| Some(*it) != spared).cloned().collect(),
            params: [("skip".to_owned(), 0.into())].into_iter().collect(),
            ..ScriptedFault::default()
        };
        self.inject(PendingFault::unscripted(script, &DISK_STALL), now, nodes, out);
        self.triggers_rush = true;

        // The stall must end with the kill, even if it has blocked nothing.
        self.active.entry(kill.id).and_modify(|it| it.effect_state = EffectState::Observed);
        kill.targets = plan.targets;
        self.queue.add(now.saturating_add(nanos(lasts)), kill);
    }
}
