//! The heuristic `recover`: a random fault waits until the cluster has recovered from the previous
//! one.
//!
//! A product may need many seconds to restart a node or to form a new view. If faults keep coming
//! meanwhile, no operation succeeds and the run tests nothing. With `calm-actions`, most operator
//! actions wait likewise, because an unhealthy cluster refuses them. Those inside a stall cannot
//! wait, and are skipped.

use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::kinds::stall;
use cluster::net::FaultId;
use results::scenario::heuristics::{Heuristic, Heuristics};
use workloads::random::Stream;

use super::{ActiveFault, EffectState, Faults};
use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::nodes::Nodes;
use crate::coordinator::{Schedule, Totals};

/// The share of seeds with short faults in which the heuristic applies. The others keep
/// overlapping faults.
const SHARE: f64 = 0.75;
/// A fault waits at most this long after the previous heal, plus the mean duration of a fault.
const PATIENCE: Duration = Duration::from_secs(8);
/// The cluster has recovered after this many successes in a row.
const SUCCESSES: u64 = 2;
/// The share of operator actions that need a healthy cluster.
pub const CALM_SHARE: f64 = 0.9;
/// The next fault waits at most this long for the effect of an action that has waited itself.
const ACTION_TIME: Duration = Duration::from_secs(4);

pub struct FaultDelay {
    /// Whether all independent faults wait in this seed.
    is_general: bool,
    /// The latest action that has waited, and when it was due.
    action: Option<(FaultId, Nanos)>,
    draws: Stream,
    totals: Totals,
    /// The successes that are still needed since the last failure.
    owed: u64,
    healed_at: Option<Nanos>,
}

impl FaultDelay {
    pub fn new(seed: u64, heuristics: Heuristics) -> FaultDelay {
        let draws = Stream::new(seed, "recover");
        let is_drawn = heuristics.has(Heuristic::PlainFaults) || draws.at(0).chance(SHARE);
        FaultDelay {
            is_general: heuristics.has(Heuristic::Recover) && is_drawn,
            action: None,
            draws,
            totals: Totals::default(),
            owed: 0,
            healed_at: None,
        }
    }

    pub fn count(&mut self, totals: Totals) {
        let before = std::mem::replace(&mut self.totals, totals);
        let ok = totals.ok - before.ok;
        self.owed =
            if totals.all() - before.all() > ok { SUCCESSES } else { self.owed.saturating_sub(ok) };
    }

    pub fn acts(&mut self, action: FaultId, now: Nanos) {
        self.action = Some((action, now));
    }

    pub fn healed(&mut self, now: Nanos) {
        self.healed_at = Some(now);
    }
}

/// A fault that only waits for its effect disturbs nothing.
pub(super) fn disturbs(fault: &ActiveFault) -> bool {
    match fault.effect_state {
        EffectState::ExtendedUntil(_) => false,
        EffectState::Unobserved => !fault.links.is_empty(),
        _ => !stall::is_stall(fault.kind),
    }
}

impl Faults {
    /// Whether this is an action that cannot wait, and that the cluster would probably refuse.
    pub(super) fn is_futile(&self, pending: &PendingFault, nodes: &Nodes) -> bool {
        let is_drawn = !pending.is_scripted && !matches!(self.plan.schedule, Schedule::Episodes(_));
        let is_action = |kind: &FaultKind| kind.group.is_none();
        let is_busy = |(id, it): (&FaultId, &ActiveFault)| {
            if is_action(it.kind) { self.operator.is_pending(*id) } else { disturbs(it) }
        };

        self.plan.heuristics.has(Heuristic::CalmActions)
            && is_drawn
            && is_action(pending.kind)
            && !pending.is_independent()
            && (self.active.iter().any(is_busy)
                || self.recovery_wait.owed > 0
                || !nodes.are_serving())
            && self.recovery_wait.draws.at(u64::from(pending.id.0) + 1).chance(CALM_SHARE)
    }

    /// Whether a due fault must wait for the cluster to recover.
    pub(super) fn must_wait(&self, pending: &PendingFault, now: Nanos, nodes: &Nodes) -> bool {
        let recovery_wait = &self.recovery_wait;
        let is_acting = recovery_wait.action.is_some_and(|(id, since)| {
            self.operator.is_pending(id) && now < since.saturating_add(nanos(ACTION_TIME))
        });
        if !pending.is_independent()
            || !(recovery_wait.is_general || pending.awaits_calm || is_acting)
        {
            return false;
        }

        let pace = self.source.pace;
        let is_recovering = |since: Nanos| {
            since < nanos(pace.interval / 2)
                || since < nanos(PATIENCE + pace.duration)
                    && (recovery_wait.owed > 0 || !nodes.are_serving())
        };
        is_acting
            || self.active.values().any(disturbs)
            || recovery_wait.healed_at.is_some_and(|at| is_recovering(now.saturating_sub(at)))
    }
}
