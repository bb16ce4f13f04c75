//! The random faults of a run, as a function of the seed.

use checker::families::Confirmation;
use protocol::NodeId;
use results::scenario::Branch;

use super::Setup;
use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::pending_fault::PendingFault;
use crate::nemesis::availability::Terms;
use crate::nemesis::finale;
use crate::nemesis::focus::{Focus, focus};
use crate::nemesis::follow_up::{self, FaultPool};
use crate::nemesis::heuristics::{Heuristic, Heuristics};
use crate::nemesis::moments::Moment;
use crate::nemesis::relay::Relay;
use crate::nemesis::schedule::{Due, Pace, follow, schedule};
use crate::nemesis::{FaultKind, HALT_KEYS, confirmation};

/// The parameters of a fault schedule. They stay the same when a run branches.
pub(super) struct Source {
    pub kinds: Vec<&'static FaultKind>,
    /// The moments that independent faults wait for.
    pub awaited: Vec<&'static Moment>,
    /// All moments that the backend reports.
    pub moments: Vec<&'static Moment>,
    pub pace: Pace,
    pub has_rolling_crashes: bool,
    pub availability: Option<Terms>,
    pub confirmation: Option<Confirmation>,
    pub heuristics: Heuristics,
    pub pool: FaultPool,
}

/// The faults of `nemesis::finale`, each with its time.
pub(super) fn fixed(setup: &Setup) -> Vec<(Nanos, PendingFault)> {
    let all = finale::faults(setup.seed, &setup.kinds, setup.pace, setup.heuristics).into_iter();
    all.map(|due| (nanos(due.at), PendingFault::drawn(due, &setup.kinds))).collect()
}

impl Source {
    pub fn new(setup: &Setup) -> Source {
        let Setup { seed, pace, availability, confirmation, heuristics, .. } = *setup;
        let pace = Pace { length: finale::writing_time(pace.length, heuristics), ..pace };
        let (kinds, moments) = (setup.kinds.clone(), setup.moments.clone());
        let Focus { kinds, moments: mut awaited } =
            match setup.is_focused && heuristics.has(Heuristic::Focus) {
                true => focus(seed, kinds, &moments, pace),
                false => Focus { kinds, moments: moments.clone() },
            };
        awaited.retain(|_| heuristics.has(Heuristic::Moments));
        // A rolling crash needs peers to catch up from, and more time than a short run has.
        let has_rolling_crashes = setup.nodes > 2
            && setup.has_rolling_crashes
            && heuristics.has(Heuristic::RollingCrashes);
        let pool = FaultPool::new(&setup.kinds, &kinds);
        Source {
            kinds,
            awaited,
            moments,
            pace,
            has_rolling_crashes,
            availability,
            confirmation,
            heuristics,
            pool,
        }
    }

    /// The faults of a seed, in order of time.
    pub fn draw(&self, seed: u64) -> impl Iterator<Item = PendingFault> + Send + use<> {
        let kinds = self.kinds.clone();
        let drawn: Box<dyn Iterator<Item = Due> + Send> = match self.availability {
            Some(terms) => Box::new(terms.schedule(seed, kinds.len(), self.pace, &self.awaited)),
            None if self.confirmation.is_some() => {
                Box::new(confirmation::draw(seed, kinds.len(), self.pace))
            }
            None => {
                let relay = Relay::new(seed, &kinds).filter(|_| self.has_rolling_crashes);
                let drawn = schedule(seed, kinds.len(), self.pace, &self.awaited).with_relay(relay);
                Box::new(follow(drawn, seed, kinds.clone(), self.moments.clone(), self.heuristics))
            }
        };
        drawn.map(move |due| PendingFault::drawn(due, &kinds))
    }

    /// The follow-up faults of a seed (`nemesis::follow_up`), in order of time. There are none with
    /// `availability` or `confirmation`, whose schedules guarantee fault-free periods.
    pub fn follow_ups(&self, seed: u64) -> impl Iterator<Item = PendingFault> + Send + use<> {
        let is_free = self.availability.is_none() && self.confirmation.is_none();
        let are_wanted = is_free && self.heuristics.has(Heuristic::FollowUps);
        let moments = if are_wanted { &self.moments[..] } else { &[] };
        let kinds = self.pool.kinds.clone();
        follow_up::draw(seed, self.pool.clone(), moments, self.pace)
            .map(move |due| PendingFault::drawn(due, &kinds))
    }

    /// The faults for the node that a branch's `strike` selects, each with its delay.
    pub fn strikes(&self, branch: Branch, node: &NodeId) -> Vec<(Nanos, PendingFault)> {
        let kinds = &self.pool.kinds;
        let mut volley = follow_up::volley(branch.seed, &self.pool, self.pace);
        let kill = kinds.iter().position(|kind| kind.name == "kill-one");
        if branch.halt_after.is_some() {
            // Inject only a kill: another fault could keep the node from reaching its crash point.
            let lasts = self.pace.duration;
            volley = Vec::from_iter(volley.first().zip(kill).map(|(due, kind)| Due {
                kind,
                lasts,
                ..*due
            }));
        }
        let strike = |due: Due| {
            let mut fault = PendingFault::drawn(due, kinds);
            fault.params.extend(branch.halt_after.map(|it| (HALT_KEYS[0].to_owned(), it.into())));
            fault.actor = Some(node.clone());
            (nanos(due.at), fault)
        };
        volley.into_iter().map(strike).collect()
    }
}
