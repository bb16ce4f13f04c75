//! Sets up a run with `availability`, which requires progress during the faults that the system
//! tolerates, and not just after they are healed.
//!
//! This module derives the conditions under which progress is required, raises the default timeout
//! and length of the run to suit them, and selects the kinds of random faults.

use std::time::Duration;

use cluster::nemesis::schedule::availability::{OP_TIMEOUT_MIN, Terms, typical_impact};
use cluster::nemesis::{FaultKind, Need};
use cluster::system::{System, model};
use engine::coordinator::Schedule;
use judge::ELECTIONS_MIN;
use protocol::launch::Timing;
use results::{PartialSettings, Settings, Span};

use super::Prepared;

/// The minimum outage limit, in operation timeouts. A request to a node in the minority blocks its
/// client for two timeouts.
const OP_TIMEOUTS: u32 = 6;
/// The number of consecutive faults that must fit in a run of the default length.
const EPISODES: u32 = 3;

fn terms(scenario: &Settings, system: &System, timing: Timing) -> Option<Terms> {
    scenario.availability.filter(|is_on| *is_on)?;
    let tolerates = model::tolerated(&system.model, scenario.nodes);
    let elections = Duration::from_millis(timing.election_timeout_ms_max) * ELECTIONS_MIN;
    Some(Terms {
        tolerates: tolerates as usize,
        partial_partitions: false,
        disk_stalls: false,
        byzantine: 0,
        twins: 0,
        outage_limit: Span(elections.max(scenario.op_timeout.0.saturating_mul(OP_TIMEOUTS))),
    })
}

/// See [`Schedule::has_quiet_times`]. It is the same for all seeds.
pub(super) fn has_quiet_times(scenario: &Settings, system: &System) -> bool {
    Schedule::choose(terms(scenario, system, scenario.timing), system, scenario).has_quiet_times()
}

/// Raises `op_timeout` and `time_limit`, except where the user gave them.
pub(super) fn raise_defaults(run: &mut Settings, system: &System, given: &PartialSettings) {
    if run.availability == Some(true) && given.op_timeout.is_none() {
        run.op_timeout.0 = run.op_timeout.0.max(OP_TIMEOUT_MIN);
    }
    if given.time_limit.is_none()
        && let Some(terms) = terms(run, system, system.real_timing(run.timing, None))
    {
        let (pause, lasts) = terms.episode(run.fault_interval.0, run.fault_duration.0);
        let length = pause.saturating_add(lasts).saturating_mul(EPISODES);
        run.time_limit.0 = run.time_limit.0.max(length);
    }
}

impl Prepared {
    /// The availability requirements of the run with this seed, if the scenario has `availability`.
    pub fn availability(&self, seed: u64) -> Option<Terms> {
        let terms = terms(&self.scenario, &self.built.system, self.timing())?;
        let promises = &self.built.system.promises;
        let partial_partitions = promises.serves_in_partial_partitions(&self.options(seed));
        let (nodes, cast) = (self.nodes(), self.byzantine(seed));
        let byzantine = (0..nodes.len()).filter(|at| cast.contains(&nodes[*at])).map(|at| 1 << at);
        Some(Terms {
            partial_partitions,
            disk_stalls: promises.serves_in_disk_stalls(&self.options(seed)),
            byzantine: byzantine.sum(),
            twins: cast.twins.len(),
            ..terms
        })
    }

    /// Whether one fault of this kind leaves no connected majority.
    pub(super) fn takes_majority(&self, kind: &FaultKind) -> bool {
        let mut nodes = self.nodes();
        nodes.truncate(nodes.len() - self.built.system.spared(&nodes));
        typical_impact(kind, &nodes, None).is_some_and(|it| it.majority() == 0)
    }

    /// The fault kinds to draw from. With `availability`, `all` selects only the kinds under which
    /// progress is required, and a fault group selects only the kinds that the system tolerates.
    pub(super) fn tolerated_kinds(&self, seed: u64) -> Vec<&'static FaultKind> {
        let mut kinds = self.kinds(seed);
        if self.built.system.model.needs_majority {
            kinds.retain(|it| self.is_named(it) || !self.takes_majority(it));
        }

        // A turn that goes to a fault between nodes would be lost. Test hosts are nodes too.
        let is_alone = self.nodes().len() == 1;
        if is_alone && cluster::nemesis::are_all(&self.scenario.faults) {
            kinds.retain(|it| !it.group.is_some_and(|group| group.acts_on_peer_messages()));
        }

        let Some(terms) = self.availability(seed) else { return kinds };
        // A Byzantine node already counts as faulty, so a fault on it adds no faulty node.
        // Byzantine nodes are therefore ignored here, and accounted for when a fault is admitted.
        let terms = Terms { byzantine: 0, twins: 0, ..terms };
        let nodes = self.built.system.nodes(self.scenario.nodes);
        let quorum = model::byzantine_quorum(self.built.system.family(), nodes.len());
        kinds.retain(|kind| {
            let by_group = self.scenario.faults.iter().any(|name| name == kind.group_name());
            self.is_named(kind)
                || kind.needs == Some(Need::Lie)
                || typical_impact(kind, &nodes, quorum).is_some_and(|impact| match by_group {
                    true => terms.tolerate(&impact, nodes.len()),
                    false => terms.majority(&impact, nodes.len()).is_some(),
                })
        });
        kinds
    }
}
