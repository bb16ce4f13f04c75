//! What a scenario comes to before anything runs: its system is built, its every name is known, and
//! what the seed decides of nodes and faults is known.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use protocol::describe::Describe;
use protocol::launch::{Disk, Timing};
use protocol::lockstep::{FEATURE_FORGETFUL_DISK, FEATURE_LATE_SYNC};
use results::manifest::PeerDelivery;
use results::scenario::Mode;
use results::script::{ScriptedFault, ScriptedOp};
use results::{RunDir, Settings};
use workloads::{Keys, Operation};

use super::byzantine::Quota;
use super::faults::{self, Faults};
use super::inputs::{Digests, Snapshot};
use super::workloads::Workloads;
use super::{SetupError, UsageError, maelstrom};
use crate::driver::{DIGEST_FORMAT, digest_format};
use crate::host::command::Watch;
use crate::host::machine;
use crate::judge::ELECTIONS_MIN;
use crate::manifest::Manifest;
use crate::nemesis::heuristics::Heuristics;
use crate::nemesis::moments::{self, Moment};
use crate::nemesis::{self, Assumption, FaultKind, Need, mitm};
use crate::net::Delivery;
use crate::system::options::{Draws, Values};
use crate::system::test_commands::TestCommands;
use crate::system::{self, Backend, ElectionTimeouts, Options, Places, System, SystemError};

/// A scenario whose system is built and whose every name is known.
pub struct Prepared {
    pub(super) scenario: Settings,
    pub(super) system: System,
    pub(super) workloads: Workloads,
    pub(super) places: Places,
    pub(super) describe: Option<Describe>,
    pub(super) described_timeouts: Option<ElectionTimeouts>,
    pub(super) options: Options,
    pub(super) faults: Vec<&'static FaultKind>,
    pub(super) script: Vec<(ScriptedFault, &'static FaultKind)>,
    pub(super) operations: Vec<(ScriptedOp, Operation)>,
    pub(super) outside_model: Vec<String>,
    pub(super) left_out: Vec<String>,
    pub(super) quota: Quota,
    /// Digests of the programs that take part; the same for every run.
    pub(super) programs: OnceLock<BTreeMap<String, String>>,
    /// Shared by all scenarios of this system.
    pub(super) digests: Arc<Mutex<Digests>>,
    /// The inputs by workload, shared by all scenarios of this system.
    pub(super) snapshots: Arc<Mutex<BTreeMap<String, Arc<Snapshot>>>>,
    pub(super) hooks: super::Hooks,
    pub(crate) heuristics: Heuristics,
    /// Which runs `latest` links to while they go on.
    links: Links,
    /// After which turns a run in lockstep is to end early.
    pub(super) stops: Vec<u64>,
    /// The latest digest format that its runs use.
    pub(super) digest_format: u32,
    /// False if runs replay a run from before [`crate::manifest::Service`] existed.
    pub(super) awaits_service: bool,
    /// False if runs continue a run or a soak from before stalls existed.
    may_draw_stalls: bool,
}

/// Which runs `latest` links to while they go on.
#[derive(Default)]
struct Links {
    first_only: bool,
    /// The id of the newest run that was linked.
    linked: Mutex<Option<String>>,
}

impl Prepared {
    /// Loads and builds the system and checks every name of the scenario.
    ///
    /// # Errors
    /// [`UsageError`] says what is wrong and what would be right.
    pub fn new(scenario: Settings) -> Result<Prepared, UsageError> {
        Ok(Prepared::new_watched(scenario, &mut |_| ())?)
    }

    /// The same; `watch` sees how far the system's build command is.
    ///
    /// # Errors
    /// As for [`Prepared::new`].
    pub fn new_watched(scenario: Settings, watch: Watch) -> Result<Prepared, SetupError> {
        let usage = |error: &dyn std::fmt::Display| UsageError(error.to_string());
        let mut system = System::load(&scenario.system).map_err(|e| usage(&e))?;
        check_mode(scenario.mode, &system)?;
        let mut places = Places::of_this_binary()
            .map_err(|e| UsageError(format!("cannot find the directory of this executable: {e}")))?
            .of_system(&scenario.system, &system)
            .map_err(|e| usage(&e))?;
        system.apply(&scenario.overrides(), &mut places).map_err(UsageError)?;
        if system.has_images() && scenario.upgrade_to.is_some() {
            return Err(usage(&"--upgrade-to does not support images").into());
        }
        system.open_images(&places).map_err(UsageError)?;
        system.select_commands(&scenario.workload, &mut places).map_err(UsageError)?;
        system.check_requirements(&places).map_err(|e| usage(&e))?;
        check_roles(&scenario, &system)?;
        maelstrom::check(&scenario, &system)?;
        let workloads = Workloads::new(&scenario, &system)?;
        let operations = faults::operations(&scenario, workloads.has_own())?;
        system.upgrade = system::Upgrade::prepare(&scenario, watch).map_err(UsageError)?;
        system::build(&system, &places, watch).map_err(|e| usage(&e))?;
        system::build_client(&system, &places, watch).map_err(|e| usage(&e))?;
        if scenario.trace {
            system::build_decoder(&system, &places, watch).map_err(|e| usage(&e))?;
        }
        let description = system.description(&places).map_err(|error| match error {
            SystemError::Command { role: "describe", .. } => {
                SetupError::Describe(error.to_string())
            }
            _ => usage(&error).into(),
        })?;
        let described_timeouts = description.as_ref().and_then(|description| description.timing);
        let describe = description.map(|description| description.describe);
        if system.is_observed() && system.offers(describe.as_ref(), "trace") {
            return Err(usage(
                &"`observer` would replace the nodes' own traces: remove it, or the feature `trace`",
            ).into());
        }
        let options = Options::of(&system, describe.as_ref());
        system.check_launch(&places, &options).map_err(|e| usage(&e))?;
        check_bugs(&scenario, &system, describe.as_ref())?;
        options.check(&scenario.options).map_err(UsageError)?;
        let Faults { chosen: faults, script, outside: outside_model, left_out, quota } =
            faults::choose(&scenario, &system, describe.as_ref())?;
        Ok(Prepared {
            heuristics: maelstrom::heuristics(&scenario, &system)?,
            scenario,
            system,
            workloads,
            places,
            describe,
            described_timeouts,
            options,
            faults,
            script,
            operations,
            outside_model,
            left_out,
            quota,
            programs: OnceLock::new(),
            digests: Arc::default(),
            snapshots: Arc::default(),
            hooks: super::Hooks::default(),
            links: Links::default(),
            stops: Vec::new(),
            digest_format: DIGEST_FORMAT,
            awaits_service: true,
            may_draw_stalls: true,
        })
    }

    /// The same system, ready for another scenario of it.
    ///
    /// # Errors
    /// [`UsageError`] as for [`Prepared::new`]; another system is one, too.
    pub fn for_scenario(&self, scenario: Settings) -> Result<Prepared, UsageError> {
        if scenario.system != self.scenario.system {
            return Err(UsageError(format!(
                "system {} was prepared, not {}",
                self.scenario.system, scenario.system
            )));
        }
        if !self.has_overrides_of(&scenario) {
            return Err(UsageError(
                "the system was prepared with another `binary`, `env` or other commands".into(),
            ));
        }
        check_mode(scenario.mode, &self.system)?;
        check_roles(&scenario, &self.system)?;
        maelstrom::check(&scenario, &self.system)?;
        check_bugs(&scenario, &self.system, self.describe.as_ref())?;
        self.options.check(&scenario.options).map_err(UsageError)?;
        let workloads = Workloads::new(&scenario, &self.system)?;
        let operations = faults::operations(&scenario, workloads.has_own())?;
        let Faults { chosen, script, outside, left_out, quota } =
            faults::choose(&scenario, &self.system, self.describe.as_ref())?;
        Ok(Prepared {
            heuristics: maelstrom::heuristics(&scenario, &self.system)?,
            scenario,
            system: self.system.clone(),
            workloads,
            places: self.places.clone(),
            describe: self.describe.clone(),
            described_timeouts: self.described_timeouts,
            options: self.options.clone(),
            faults: chosen,
            script,
            operations,
            outside_model: outside,
            left_out,
            quota,
            programs: self.programs.clone(),
            digests: Arc::clone(&self.digests),
            snapshots: Arc::clone(&self.snapshots),
            hooks: super::Hooks::default(),
            links: Links::default(),
            stops: self.stops.clone(),
            digest_format: self.digest_format,
            awaits_service: self.awaits_service,
            may_draw_stalls: true,
        }
        .with_stalls(self.may_draw_stalls))
    }

    /// The same system for one run of a search, which `latest` does not link to.
    pub(crate) fn for_search(&self, scenario: Settings) -> Result<Prepared, UsageError> {
        let links = Links { first_only: true, linked: Mutex::new(Some(String::new())) };
        Ok(Prepared { links, ..self.for_scenario(scenario)? })
    }

    pub(crate) fn scenario(&self) -> &Settings {
        &self.scenario
    }

    /// Whether random faults include a kind with such a name.
    pub(crate) fn draws(&self, is_named: impl Fn(&str) -> bool) -> bool {
        self.faults.iter().any(|kind| is_named(kind.name))
    }

    /// Whether checks rely on the spacing of faults.
    pub(crate) fn promises_quiet_times(&self) -> bool {
        self.scenario.availability == Some(true) || self.system.promises.confirmation().is_some()
    }

    /// The names of the system's seeded bugs.
    pub(crate) fn seeded_bugs(&self) -> impl Iterator<Item = &str> {
        self.describe.iter().flat_map(|it| &it.bugs).map(|bug| bug.name.as_str())
    }

    /// The open bugs of the version under test. A user's own build, or a second version, may have
    /// fixed them.
    pub(crate) fn known_bugs(&self) -> impl Iterator<Item = &system::KnownBug> {
        let Settings { binary, upgrade_to, .. } = &self.scenario;
        self.system.known_bugs().filter(move |_| binary.is_none() && upgrade_to.is_none())
    }

    /// The system as the scenario names it.
    pub fn system_name(&self) -> &str {
        &self.scenario.system
    }

    /// The scenario's `binary`.
    pub fn binary(&self) -> Option<&str> {
        self.scenario.binary.as_deref()
    }

    /// Whether `other` overrides the system file in the same way. Byzantine nodes do not affect
    /// how the system is prepared.
    pub fn has_overrides_of(&self, other: &Settings) -> bool {
        if other.workload != self.scenario.workload
            && (self.system.commands.is_some() || TestCommands::is_workload(&other.workload))
        {
            return false;
        }
        let (own, mut other) = (self.scenario.overrides(), other.overrides());
        (other.byzantine, other.twins) = (own.byzantine.clone(), own.twins);
        own == other
    }

    /// Lets `latest` link to the first run only. Of runs side by side the newest is any of them: which
    /// one matters is known when all have ended.
    pub fn link_first_run_only(&mut self) {
        self.links.first_only = true;
    }

    /// The id of the newest run that `latest` was linked to when it began.
    pub fn linked_run(&self) -> Option<String> {
        self.links.linked.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes a directory for a run that begins now.
    pub(super) fn create_run_dir(&self, out: &Path, unix_ms: u64) -> Result<RunDir, UsageError> {
        let failed = |error| UsageError(format!("cannot create a run directory: {error}"));
        let random = || machine::entropy() as u32;
        let mut linked = self.links.linked.lock().unwrap_or_else(PoisonError::into_inner);
        if self.links.first_only && linked.is_some() {
            drop(linked);
            return RunDir::create_unlinked(out, unix_ms, random).map_err(failed);
        }
        let run = RunDir::create(out, unix_ms, random).map_err(failed)?;
        *linked = Some(run.id().to_owned());
        Ok(run)
    }

    /// The same, but it ends early where a recorded run in lockstep did.
    #[must_use]
    pub fn with_stops_of(mut self, recorded: &Manifest) -> Prepared {
        self.stops.clone_from(&recorded.internal.stopped_after_turns);
        self
    }

    /// The same, but its digests are comparable with that of a recorded run.
    #[must_use]
    pub fn with_digest_format_of(self, recorded: &Manifest) -> Prepared {
        let awaits_service = recorded.internal.service.is_some();
        Prepared { digest_format: digest_format(recorded), awaits_service, ..self }
    }

    /// The same, but runs are not ended early.
    #[must_use]
    pub fn without_stops(self) -> Prepared {
        Prepared { stops: Vec::new(), ..self }
    }

    /// The same, but clients call their keys as they did in a recorded run, options that a product
    /// has gained since keep their defaults, and stalls are drawn only if they were then.
    #[must_use]
    pub fn with_keys_of(mut self, recorded: &Manifest) -> Prepared {
        let keys = recorded.internal.keys;
        self.system.keys = Some(keys.unwrap_or(Keys::Text));
        if self.system.client.is_some() {
            self.options.draw_only(&recorded.scenario.options);
        }
        self.with_stalls(recorded.internal.draws_stalls)
    }

    /// The same, but unless `may_draw`, seeds keep the schedules that they had without stalls.
    #[must_use]
    pub fn with_stalls(mut self, may_draw: bool) -> Prepared {
        self.may_draw_stalls = may_draw;
        self.faults.retain(|it| may_draw || !nemesis::stall::is_stall(it));
        self
    }

    /// The backend that executes the scenario.
    pub fn backend(&self) -> Backend {
        self.system.backend(self.scenario.mode)
    }

    /// The backend that `--mode lockstep` selects, if the system runs in lockstep.
    pub fn lockstep_backend(&self) -> Option<Backend> {
        check_mode(Mode::Lockstep, &self.system).ok().map(|()| self.system.backend(Mode::Lockstep))
    }

    /// Whether the system runs in lockstep, on either backend.
    pub fn offers_lockstep(&self) -> bool {
        self.lockstep_backend().is_some()
    }

    /// Warnings about the system's `[model]`, and about unsupported faults of requested groups.
    pub fn warnings(&self) -> Vec<String> {
        let Prepared { scenario, system, describe, .. } = self;
        let mut warnings = system::model::warnings(&system.model, scenario.nodes);
        for kind in nemesis::all() {
            if scenario.faults.iter().any(|name| name == kind.group_name())
                && !faults::is_unrequested(kind, scenario, system)
                && let Err(why) = faults::check_fault(kind, scenario, system, describe.as_ref())
            {
                warnings.push(format!("not injected: {why}"));
            }
        }
        warnings.extend(faults::unsupported_triggers(scenario, system, describe.as_ref()));
        warnings.extend(self.idle_byzantine());
        let ignored = system.commands.iter().flat_map(|it| &it.ignored);
        warnings.extend(
            ignored.map(|it| format!("{it} is ignored: it lacks the prefix of a test command")),
        );
        if let Some(compose) = &system.compose {
            let services = system
                .services(&self.nodes())
                .into_iter()
                .map(|(node, name)| format!("{node} is {name}"));
            warnings.push(Vec::from_iter(services).join(", "));
            warnings
                .extend(compose.notes.iter().filter(|it| !it.starts_with("first run")).cloned());
        }
        if self.scenario.disk_model.is_some()
            && (!self.backend().is_traced() || scenario.disk == Disk::Real)
        {
            warnings.push("`disk_model` is ignored: it needs power loss in traced lockstep".into());
        }
        if scenario.variants.is_some() {
            warnings.push("`variants` is ignored: it applies to `run --regressions`".into());
        }
        warnings
    }

    /// Whether each node runs in real time in a network namespace.
    pub fn has_own_networks(&self) -> bool {
        self.backend() == Backend::RealTimeTcp && self.system.has_networks()
    }

    /// The options that the system's nodes have.
    pub fn nodes_options(&self) -> &Options {
        &self.options
    }

    /// The check that each of these seeded bugs breaks, as far as the system says.
    pub fn properties(&self, bugs: &[String]) -> Vec<String> {
        let known = self.describe.iter().flat_map(|describe| &describe.bugs);
        known.filter(|bug| bugs.contains(&bug.name)).map(|bug| bug.property.clone()).collect()
    }

    /// The opt-in faults of the requested groups that `promises.faults` does not list.
    pub fn unlisted(&self) -> Vec<&'static str> {
        let kinds = nemesis::select(&self.scenario.faults).unwrap_or_default().into_iter();
        let unlisted =
            kinds.filter(|kind| faults::is_unrequested(kind, &self.scenario, &self.system));
        unlisted.map(|kind| kind.name).collect()
    }

    /// Faults that were asked for by group and are not fair to the system, and why.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// Whether nodes that promise to survive kills in lockstep offer no disk that forgets, so that
    /// missing syncs are not noticed.
    pub fn syncs_go_unseen(&self) -> bool {
        self.backend().capabilities().disk_faults
            && self.system.model.durable
            && self.scenario.disk != Disk::Real
            && !(self.backend().is_traced() && self.system.promises.power_loss.is_some())
            && self.disk(self.scenario.seed.unwrap_or_default()) == Disk::Real
    }

    /// Whether the scenario sets a date that no program sees.
    pub fn ignores_date(&self) -> bool {
        self.scenario.date != Settings::default().date && !self.backend().is_traced()
    }

    /// What the nodes are set to in the run with this seed.
    pub(super) fn options(&self, seed: u64) -> Values {
        let errs = |kind: &FaultKind| kind.assumes == Some(Assumption::ClockBound);
        let is_bounded = self.system.model.clock_bound.is_some();
        // Clocks that somebody wants to err are not to be trusted by accident, unless they stay within a
        // bound.
        let is_wanted = self.script.iter().any(|(_, kind)| errs(kind))
            || self.faults.iter().any(|kind| errs(kind) && self.is_named(kind))
            || (!is_bounded
                && !self.faults.is_empty()
                && self.faults.iter().all(|kind| errs(kind)));
        let draws = match self.scenario.op.is_empty() {
            // A scenario that spells out what clients do leaves nothing to chance.
            false => Draws::Nothing,
            true if is_wanted => Draws::NoTrustInClocks,
            true => Draws::All,
        };
        let mut given = self.scenario.options.clone();
        if self.is_named(mitm::KIND) || self.script.iter().any(|it| it.1.name == mitm::KIND.name) {
            given.entry(mitm::OPTION.to_owned()).or_insert(true.into());
        }
        self.options.settle(&given, seed, draws)
    }

    /// Whether clocks of nodes are set in real time.
    pub(super) fn sets_clocks(&self) -> bool {
        let scripted = self.script.iter().map(|(_, kind)| kind);
        !self.backend().capabilities().virtual_time
            && self.faults.iter().chain(scripted).any(|kind| kind.needs == Some(Need::OwnedClocks))
    }

    /// Whether the fault was asked for by its own name.
    pub(super) fn is_named(&self, kind: &FaultKind) -> bool {
        self.scenario.faults.iter().any(|name| name == kind.name)
    }

    /// The kinds that faults of the run with this seed are drawn from.
    pub(super) fn kinds(&self, seed: u64) -> Vec<&'static FaultKind> {
        let is_bounded = self.system.model.clock_bound.is_some();
        let trusts_clocks = !is_bounded && self.options.trust_clocks(&self.options(seed));
        let is_fair = |kind: &&&'static FaultKind| {
            !trusts_clocks || kind.assumes != Some(Assumption::ClockBound) || self.is_named(kind)
        };
        let is_plaintext = self.options(seed).get(mitm::OPTION).is_some_and(|it| *it == false);
        let applies = |kind: &&&'static FaultKind| {
            !is_plaintext || kind.name != mitm::KIND.name || self.is_named(kind)
        };
        self.faults.iter().filter(is_fair).filter(applies).copied().collect()
    }

    /// The timing that nodes really have.
    pub(super) fn timing(&self) -> Timing {
        self.system.real_timing(self.scenario.timing, self.described_timeouts)
    }

    /// The timing that the system declares, or else the scenario's.
    pub(crate) fn nominal_timing(&self) -> Timing {
        match self.system.timing.or(self.described_timeouts) {
            Some(_) => self.timing(),
            None => self.scenario.timing,
        }
    }

    /// How long the healed cluster may take to make progress. Where the scenario leaves that open, long
    /// enough to tell a cluster that is stuck from one whose elections take their time.
    pub(super) fn recovery_limit(&self) -> Duration {
        let limit = self.scenario.recovery_limit;
        if limit != Settings::of_mode(self.scenario.mode).recovery_limit {
            return limit.0;
        }
        let longest = Duration::from_millis(self.timing().election_timeout_ms_max);
        limit.0.max(longest.saturating_mul(ELECTIONS_MIN))
    }

    /// What the system says that it offers.
    pub(crate) fn offers(&self, feature: &str) -> bool {
        self.system.offers(self.describe.as_ref(), feature)
    }

    /// Whether nodes can be killed in the middle of what they do: those that offer it, and all that are traced.
    pub(super) fn can_halt(&self) -> bool {
        faults::offers(Need::Halt, &self.scenario, &self.system, self.describe.as_ref())
    }

    /// The triggers that random schedules draw from.
    pub(super) fn moments(&self) -> Vec<&'static Moment> {
        let can = self.backend().capabilities();
        if self.system.is_observed() {
            // The table's message types are not those of the product.
            let is_observed = |moment: &&Moment| {
                self.scenario.trace
                    && moments::trigger_of(moment).trace.is_some_and(|ev| self.system.observes(&ev))
            };
            return self.system.family().moments.iter().filter(is_observed).collect();
        }
        if self.backend() == Backend::TracedStdio && self.system.is_opaque_maelstrom() {
            return moments::all().filter(|it| maelstrom::MOMENTS.contains(&it.name)).collect();
        }
        // Stdio nodes may trace without declaring it; a drawn trigger that never fires expires.
        let has_traces = (self.scenario.trace && self.offers("trace"))
            || self.backend() == Backend::RealTimeStdio;
        let is_drawn = |moment: &&Moment| match moment.is_about_traces() {
            true => can.draws_trace_triggers && has_traces,
            false => can.draws_message_triggers,
        };
        moments::of_family(&self.system.model.family).into_iter().filter(is_drawn).collect()
    }

    /// What peers rely on where messages are whole.
    pub(super) fn peers(&self) -> Delivery {
        match self.system.model.peer_delivery {
            PeerDelivery::Lossy => Delivery::Lossy,
            PeerDelivery::Fifo => Delivery::Stream,
        }
    }

    /// Whether the system promises to survive power loss, with the options of this seed.
    pub fn promises_power_loss(&self, seed: u64) -> bool {
        self.offers(FEATURE_FORGETFUL_DISK)
            || self.system.promises.survives_power_loss(&self.options(seed))
    }

    /// Whether a sync takes time, and a kill loses what was not synced: as far as nodes can do
    /// that, because a system that survives a crash of its machine must bear it.
    pub(super) fn disk(&self, seed: u64) -> Disk {
        match self.scenario.disk {
            Disk::Real => Disk::Real,
            // Asked for, it goes beyond what the system promises.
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

fn check_mode(mode: Mode, system: &System) -> Result<(), UsageError> {
    let is_traced = system.backend(mode).is_traced();
    if is_traced && let Err(why) = tracer::check_architecture() {
        let name = &system.name;
        let other = system.modes.first().map_or("tcp", String::as_str);
        return Err(UsageError(format!(
            "cannot run system {name} in lockstep: {why}; use --mode {other}"
        )));
    }
    if !system.modes.contains(&mode.to_string()) && !is_traced {
        return Err(UsageError(format!(
            "system {} does not offer mode {mode}: it offers {} (--mode)",
            system.name,
            system.modes.join(", ")
        )));
    }
    Ok(())
}

fn check_roles(scenario: &Settings, system: &System) -> Result<(), UsageError> {
    system.check_node_count(scenario.nodes).map_err(UsageError)?;
    let nodes = system.nodes(scenario.nodes);
    let spared = &nodes[nodes.len() - system.spared(&nodes)..];
    if let Some(node) = spared.iter().find(|node| {
        scenario.fault.iter().flat_map(|it| &it.targets).any(|it| it.as_str() == node.as_str())
    }) {
        return Err(UsageError(format!("a `[[fault]]` names {node}, which is spared")));
    }
    let serving = system.client_nodes(&nodes);
    let mut named = scenario.op.iter().filter_map(|op| op.node.as_ref());
    match named.find(|node| nodes.contains(node) && !serving.contains(node)) {
        Some(node) => Err(UsageError(format!("an `[[op]]` names {node}, which serves no clients"))),
        None => Ok(()),
    }
}

fn check_bugs(
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Result<(), UsageError> {
    let known: Vec<&str> =
        describe.map(|d| d.bugs.iter().map(|bug| bug.name.as_str()).collect()).unwrap_or_default();
    match scenario.bug.iter().find(|bug| !known.contains(&bug.as_str())) {
        None => Ok(()),
        Some(unknown) if known.is_empty() => Err(UsageError(format!(
            "no bug called `{unknown}`: system {} has no seeded bugs",
            system.name
        ))),
        Some(unknown) => Err(UsageError(format!(
            "no bug called `{unknown}`: system {} has {}",
            system.name,
            known.join(", ")
        ))),
    }
}
