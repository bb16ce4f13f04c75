//! The parameters of a run that follow from the scenario, the system and the seed.
//!
//! Examples are the nodes' options, the kinds of random faults, the timeouts and the disk model.
//! They depend on each other: a seed whose options rely on clocks, for example, may get no clock
//! faults. `plan` and `setup` build the run from them.

use std::time::Duration;

use cluster::nemesis::kinds::mitm;
use cluster::nemesis::schedule::moments::{self, Moment};
use cluster::nemesis::{Assumption, FaultKind, Need};
use cluster::net::Delivery;
use cluster::system::Backend;
use cluster::system::options::{Draws, Values};
use engine::coordinator::Selection;
use judge::ELECTIONS_MIN;
use protocol::launch::{Disk, Timing};
use protocol::lockstep::{FEATURE_FORGETFUL_DISK, FEATURE_LATE_SYNC};
use results::Settings;
use results::manifest::PeerDelivery;
use results::scenario::heuristics::Heuristic;

use super::{Prepared, faults, maelstrom};

/// The groups of faults that stop a process or a thread while its clock runs on.
const PAUSE_GROUPS: [&str; 2] = ["pause", "stall"];

impl Prepared {
    /// The nodes' options in the run with this seed.
    pub(super) fn options(&self, seed: u64) -> Values {
        let skews_clocks = |kind: &FaultKind| kind.assumes == Some(Assumption::ClockBound);
        let is_bounded = self.built.system.model.clock_bound.is_some();
        // If clock faults were requested, drawn options must not rely on clocks, unless the faults
        // stay within the declared bound.
        let is_wanted = self.faults.script.iter().any(|(_, kind)| skews_clocks(kind))
            || self.faults.chosen.iter().any(|kind| skews_clocks(kind) && self.is_named(kind))
            || (!is_bounded
                && !self.faults.chosen.is_empty()
                && self.faults.chosen.iter().all(|kind| skews_clocks(kind)));
        let draws = match self.scenario.op.is_empty() {
            // A scenario with scripted operations uses the default node options.
            false => Draws::Nothing,
            true if is_wanted => Draws::NoTrustInClocks,
            true => Draws::All,
        };
        let mut given = self.scenario.options.clone();
        if self.is_named(mitm::KIND)
            || self.faults.script.iter().any(|it| it.1.name == mitm::KIND.name)
        {
            given.entry(mitm::OPTION.to_owned()).or_insert(true.into());
        }
        self.built.options.settle(&given, seed, draws)
    }

    /// Whether faults change the nodes' clocks in a real-time run.
    pub(super) fn sets_clocks(&self) -> bool {
        let scripted = self.faults.script.iter().map(|(_, kind)| kind);
        !self.backend().capabilities().virtual_time
            && self
                .faults
                .chosen
                .iter()
                .chain(scripted)
                .any(|kind| kind.needs == Some(Need::OwnedClocks))
    }

    /// Whether `faults` names this kind itself, and not only its group.
    pub(super) fn is_named(&self, kind: &FaultKind) -> bool {
        self.scenario.faults.iter().any(|name| name == kind.name)
    }

    /// The kinds from which this seed draws its faults.
    pub(super) fn kinds(&self, seed: u64) -> Vec<&'static FaultKind> {
        let is_bounded = self.built.system.model.clock_bound.is_some();
        let trusts_clocks = !is_bounded && self.built.options.trust_clocks(&self.options(seed));
        let is_fair = |kind: &&&'static FaultKind| {
            !trusts_clocks || kind.assumes != Some(Assumption::ClockBound) || self.is_named(kind)
        };
        let is_plaintext = self.options(seed).get(mitm::OPTION).is_some_and(|it| *it == false);
        let applies = |kind: &&&'static FaultKind| {
            !is_plaintext || kind.name != mitm::KIND.name || self.is_named(kind)
        };
        let mut kinds: Vec<&FaultKind> =
            self.faults.chosen.iter().filter(is_fair).filter(applies).copied().collect();
        if !self.built.system.promises.tolerates_pauses(&self.options(seed)) {
            kinds.retain(|it| self.is_named(it) || !PAUSE_GROUPS.contains(&it.group_name()));
        }
        let selection = self.built.system.commands.as_ref().map(|it| Selection::draw(it, seed));
        if cluster::nemesis::are_all(&self.scenario.faults)
            && selection.is_some_and(|it| it.would_lose_finally())
        {
            kinds.retain(|it| it.assumes != Some(Assumption::Durable));
        }
        if self.heuristics.has(Heuristic::PlainFaults) {
            super::profile::keep_plain(&mut kinds);
        }
        super::profile::narrow(&mut kinds, self.heuristics, seed);
        kinds
    }

    /// The nodes' actual timeouts.
    pub(super) fn timing(&self) -> Timing {
        self.built.system.real_timing(self.scenario.timing, self.built.described_timeouts)
    }

    /// The timing that the system declares, or else the scenario's.
    pub fn nominal_timing(&self) -> Timing {
        match self.built.system.timing.or(self.built.described_timeouts) {
            Some(_) => self.timing(),
            None => self.scenario.timing,
        }
    }

    /// The timeout for the healed cluster to make progress. The default is raised far enough that
    /// slow elections are not mistaken for a stuck cluster.
    pub fn recovery_limit(&self) -> Duration {
        let limit = self.scenario.recovery_limit;
        if limit != Settings::of_mode(self.scenario.mode).recovery_limit {
            return limit.0;
        }
        let longest = Duration::from_millis(self.timing().election_timeout_ms_max);
        limit.0.max(longest.saturating_mul(ELECTIONS_MIN))
    }

    /// Whether the system declares this feature.
    pub fn offers(&self, feature: &str) -> bool {
        self.built.system.offers(self.built.describe.as_ref(), feature)
    }

    /// Whether a node can be killed in the middle of handling an event. Traced nodes always can.
    pub(super) fn can_halt(&self) -> bool {
        faults::offers(Need::Halt, &self.scenario, &self.built.system, self.built.describe.as_ref())
    }

    /// Whether nodes have `leader` events, but no `status`.
    pub(super) fn only_traces_name_leaders(&self) -> bool {
        let (system, family) = (&self.built.system, self.built.system.family());
        let has_leaders = *family == checker::families::raft::FAMILY
            || family.event_kinds().any(|it| it.name == "leader");
        let has_events =
            self.scenario.trace && (self.offers("trace") || system.observer.has_event("leader"));
        has_leaders && has_events && !self.offers("status") && !self.client_offers("status")
    }

    /// The triggers that random schedules draw from.
    pub(super) fn moments(&self) -> Vec<&'static Moment> {
        let can = self.backend().capabilities();
        // Nodes that print state lines get the moments of those that trace, which include messages.
        let prints_states = self.built.system.observer.state_lines && can.routes_messages;
        if self.built.system.is_observed() && !prints_states {
            // The product has its own message types, so the built-in message triggers would not
            // match. Only triggers on observed trace events are drawn.
            let is_observed = |moment: &&Moment| {
                self.scenario.trace
                    && moments::trigger_of(moment)
                        .trace
                        .is_some_and(|ev| self.built.system.observer.has_event(&ev))
            };
            return self.built.system.family().moments.iter().filter(is_observed).collect();
        }
        if self.backend() == Backend::TracedStdio && self.built.system.is_opaque_maelstrom() {
            return moments::all().filter(|it| maelstrom::MOMENTS.contains(&it.name)).collect();
        }
        // Stdio nodes may write traces without declaring the feature. Assuming that they do is
        // harmless, because a drawn trigger that never fires expires.
        let has_traces = (self.scenario.trace && (self.offers("trace") || prints_states))
            || self.backend() == Backend::RealTimeStdio;
        let is_drawn = |moment: &&Moment| match moment.is_about_traces() {
            true => can.draws_trace_triggers && has_traces,
            false => can.draws_message_triggers,
        };
        moments::of_family(&self.built.system.model.family).into_iter().filter(is_drawn).collect()
    }

    /// The delivery guarantee between peers, on backends that route whole messages.
    pub(super) fn peers(&self) -> Delivery {
        match self.built.system.model.peer_delivery {
            PeerDelivery::Lossy => Delivery::Lossy,
            PeerDelivery::Fifo => Delivery::Stream,
        }
    }

    /// Whether the system promises to survive power loss, with the options of this seed.
    pub fn promises_power_loss(&self, seed: u64) -> bool {
        self.offers(FEATURE_FORGETFUL_DISK)
            || self.built.system.promises.survives_power_loss(&self.options(seed))
    }

    /// The harshest disk model that the scenario allows and the nodes support. A system that
    /// survives power loss must tolerate slow fsyncs and the loss of unsynced writes.
    pub(super) fn disk(&self, seed: u64) -> Disk {
        match self.scenario.disk {
            Disk::Real => Disk::Real,
            // An explicitly requested disk model applies even if the system does not promise to
            // tolerate it.
            Disk::ForgetUnsynced if self.backend().is_traced() => Disk::ForgetUnsynced,
            _ if self.backend().is_traced() && self.scenario.disk_model.is_some() => {
                Disk::ForgetUnsynced
            }
            Disk::LateSync if self.offers(FEATURE_LATE_SYNC) => Disk::LateSync,
            _ if self.offers(FEATURE_FORGETFUL_DISK) => Disk::ForgetUnsynced,
            _ if self.backend().is_traced() && self.promises_power_loss(seed) => {
                Disk::ForgetUnsynced
            }
            _ => Disk::Real,
        }
    }
}
