//! The heuristic `recover`: a drawn fault waits until the cluster has recovered from the previous
//! one.
//!
//! A product may need many seconds to restart a node or to form a new view. If faults keep coming
//! meanwhile, no operation succeeds and the run tests nothing.

use std::time::Duration;

use workloads::random::Stream;

use super::{ActiveFault, EffectState, Faults};
use crate::coordinator::Totals;
use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::nodes::Nodes;
use crate::coordinator::pending_fault::PendingFault;
use crate::nemesis::heuristics::{Heuristic, Heuristics};
use crate::nemesis::stall;

/// The share of seeds with short faults in which the heuristic applies. The others keep
/// overlapping faults.
const SHARE: f64 = 0.75;
/// A fault waits at most this long after the previous heal, plus the mean duration of a fault.
const PATIENCE: Duration = Duration::from_secs(8);
/// The cluster has recovered after this many successes in a row.
const SUCCESSES: u64 = 2;

pub struct Respite {
    totals: Totals,
    /// The successes that are still needed since the last failure.
    owed: u64,
    healed_at: Option<Nanos>,
}

impl Respite {
    /// `None` if the heuristic does not apply to this seed.
    pub fn new(seed: u64, heuristics: Heuristics) -> Option<Respite> {
        let is_drawn = heuristics.has(Heuristic::PlainFaults)
            || Stream::new(seed, "recover").at(0).chance(SHARE);
        (heuristics.has(Heuristic::Recover) && is_drawn).then(|| Respite {
            totals: Totals::default(),
            owed: 0,
            healed_at: None,
        })
    }

    pub fn count(&mut self, totals: Totals) {
        let before = std::mem::replace(&mut self.totals, totals);
        let ok = totals.ok - before.ok;
        self.owed =
            if totals.all() - before.all() > ok { SUCCESSES } else { self.owed.saturating_sub(ok) };
    }

    pub fn healed(&mut self, now: Nanos) {
        self.healed_at = Some(now);
    }
}

impl Faults {
    /// Whether a due fault must wait for the cluster to recover.
    pub(super) fn must_wait(&self, pending: &PendingFault, now: Nanos, nodes: &Nodes) -> bool {
        let Some(respite) = &self.respite else { return false };
        if !pending.is_independent() {
            return false;
        }
        // A fault that only waits for its effect disturbs nothing.
        let disturbs = |it: &ActiveFault| match it.effect_state {
            EffectState::ExtendedUntil(_) => false,
            EffectState::Unobserved => !it.links.is_empty(),
            _ => !stall::is_stall(it.kind),
        };
        let pace = self.source.pace;
        let is_recovering = |since: Nanos| {
            since < nanos(pace.interval / 2)
                || since < nanos(PATIENCE + pace.duration)
                    && (respite.owed > 0 || !nodes.are_serving())
        };
        self.active.values().any(disturbs)
            || respite.healed_at.is_some_and(|at| is_recovering(now.saturating_sub(at)))
    }
}
