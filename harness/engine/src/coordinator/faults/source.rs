//! The random faults of a run, as a function of the seed.
//!
//! The schedules come from `cluster::nemesis`. This module picks the one that the run's plan asks
//! for, and applies heuristics such as `slow-syncs` to it.

use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::schedule::confirmation;
use cluster::nemesis::schedule::final_faults;
use cluster::nemesis::schedule::follow_up::{self, FaultPool};
use cluster::nemesis::schedule::moments::Moment;
use cluster::nemesis::schedule::rolling_crashes::RollingCrashes;
use cluster::nemesis::schedule::swarm::{Swarm, focus};
use cluster::nemesis::schedule::{Due, Pace, follow, schedule};
use results::scenario::heuristics::Heuristic;
use workloads::random::Stream;

use super::recovery_wait::CALM_SHARE;
use super::slow_syncs;
use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::{FaultPlan, Schedule};

/// The part of the plan that a run focuses on. It stays the same when a run forks.
pub(super) struct Source {
    pub kinds: Vec<&'static FaultKind>,
    /// The moments that independent faults wait for.
    pub awaited: Vec<&'static Moment>,
    pub pace: Pace,
    pub pool: FaultPool,
}

/// The faults of `final_faults`, each with its time.
pub(super) fn fixed(plan: &FaultPlan, seed: u64) -> Vec<(Nanos, PendingFault)> {
    let all = final_faults::faults(seed, &plan.kinds, plan.pace, plan.heuristics).into_iter();
    all.map(|due| (nanos(due.at), PendingFault::drawn(due, &plan.kinds))).collect()
}

impl Source {
    pub fn new(plan: &FaultPlan, seed: u64) -> Source {
        let length = final_faults::writing_time(plan.pace.length, plan.heuristics);
        let pace = Pace { length, ..plan.pace };
        let Swarm { kinds, moments: mut awaited } = match plan.is_focused {
            true => focus(seed, plan.kinds.clone(), &plan.moments, pace),
            false => Swarm { kinds: plan.kinds.clone(), moments: plan.moments.clone() },
        };
        awaited.retain(|_| plan.heuristics.has(Heuristic::Moments));
        Source { pool: FaultPool::new(&plan.kinds, &kinds), kinds, awaited, pace }
    }

    /// The faults of a seed, in order of time.
    pub fn draw(&self, plan: &FaultPlan, seed: u64) -> impl Iterator<Item = PendingFault> + use<> {
        let kinds = self.kinds.clone();
        let drawn: Box<dyn Iterator<Item = Due> + Send> = match plan.schedule {
            Schedule::Availability(terms, _) => {
                Box::new(terms.schedule(seed, kinds.len(), self.pace, &self.awaited))
            }
            Schedule::Confirmation(_) => Box::new(confirmation::draw(seed, kinds.len(), self.pace)),
            Schedule::Episodes(_) => Box::new(std::iter::empty()),
            Schedule::Random => {
                let rolling_crashes =
                    RollingCrashes::new(seed, &kinds).filter(|_| plan.has_rolling_crashes);
                let drawn = schedule(seed, kinds.len(), self.pace, &self.awaited)
                    .with_rolling_crashes(rolling_crashes);
                Box::new(follow(drawn, seed, kinds.clone(), plan.moments.clone(), plan.heuristics))
            }
        };
        let opens =
            plan.heuristics.has(Heuristic::OpeningFault) && !plan.schedule.has_quiet_times();
        let calms = plan.heuristics.has(Heuristic::CalmActions).then(|| Stream::new(seed, "calms"));
        let has_slow_syncs =
            plan.heuristics.has(Heuristic::SlowSyncs) && !plan.schedule.has_quiet_times();
        let (slow, allowed) = (Stream::new(seed, "slow-syncs"), plan.kinds.clone());

        drawn
            .map(move |due| match opens && due.id == 0 && due.turn.is_none() {
                true => Due { at: Duration::ZERO, lasts: due.at + due.lasts, moment: None, ..due },
                false => due,
            })
            .map(move |due| {
                if has_slow_syncs
                    && let Some(kill) =
                        slow_syncs::draw(due, &kinds, &allowed, &mut slow.at(due.id))
                {
                    return kill;
                }

                let awaits_calm = calms.as_ref().is_some_and(|it| {
                    kinds[due.kind].group.is_none() && it.at(due.id).chance(CALM_SHARE)
                });
                let due =
                    if awaits_calm { Due { moment: None, joins_after: None, ..due } } else { due };
                let mut fault = PendingFault::drawn(due, &kinds);
                fault.awaits_calm = awaits_calm;
                fault
            })
    }

    /// The follow-up faults of a seed (`nemesis::follow_up`), in order of time.
    pub fn follow_ups(
        &self,
        plan: &FaultPlan,
        seed: u64,
    ) -> impl Iterator<Item = PendingFault> + use<> {
        let are_wanted =
            !plan.schedule.has_quiet_times() && plan.heuristics.has(Heuristic::FollowUps);
        let moments = if are_wanted { &plan.moments[..] } else { &[] };
        let kinds = self.pool.kinds.clone();
        follow_up::draw(seed, self.pool.clone(), moments, self.pace)
            .map(move |due| PendingFault::drawn(due, &kinds))
    }
}
