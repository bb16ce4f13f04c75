//! A validated scenario and its built system, from which runs with any seed can be started.
//!
//! The build happens once, and not for each of a search's many runs. `Prepared` is the central type
//! of this folder, and the sibling modules add methods to it.

use cluster::host::command::Watch;
use cluster::system::test_commands::TestCommands;
use cluster::system::{self, Backend, Options, System};
use results::Settings;
use results::scenario::Mode;
use results::scenario::heuristics::Heuristics;
use results::script::ScriptedOp;
use workloads::Operation;

use super::availability::has_quiet_times;
use super::built::{Built, check_mode};
use super::faults::{self, Faults, script};
use super::links::Links;
use super::vocabulary::Vocabulary;
use super::workloads::Workloads;
use super::{Hooks, SetupError, UsageError, maelstrom, profile, service_names};

/// A scenario whose names are validated, and whose system is built.
pub struct Prepared {
    pub(super) scenario: Settings,
    pub(super) built: Built,
    pub(super) workloads: Workloads,
    pub(super) operations: Vec<(ScriptedOp, Operation)>,
    pub(super) faults: Faults,
    pub(super) heuristics: Heuristics,
    pub hooks: Hooks,
    pub(super) links: Links,
    /// The host of the run that is replayed, as far as it can be restored.
    pub(super) restored: Option<engine::driver::Surroundings>,
    /// The turns after which a lockstep run is interrupted.
    pub(super) stops: Vec<u64>,
    /// The syscalls after which a traced run is stopped.
    pub(super) syscalls_max: Option<u64>,
}

impl Prepared {
    /// Loads and builds the system, and validates the scenario against it.
    ///
    /// # Errors
    /// [`UsageError`] names the mistake and the alternatives.
    pub fn new(scenario: Settings) -> Result<Prepared, UsageError> {
        Ok(Prepared::new_watched(scenario, &mut |_| ())?)
    }

    /// [`Prepared::new`], which reports the progress of build commands to `watch`.
    ///
    /// # Errors
    /// As for [`Prepared::new`].
    pub fn new_watched(scenario: Settings, watch: Watch) -> Result<Prepared, SetupError> {
        cluster::secrets::seen::add(&scenario);

        cluster::secrets::omitted::check(&scenario).map_err(UsageError)?;
        super::recorded::check_pack(&scenario)?;

        // Most mistakes are reported before the build, which may take minutes.
        let built = Built::new(&scenario, watch, |system| {
            let scenario = service_names::resolve(scenario.clone(), system)?;
            let workloads = check(&scenario, system)?;
            script::operations(&scenario, workloads.has_own()).map(drop)
        })?;
        let prepared = Prepared::with_system(scenario, built)?;

        cluster::secrets::seen::add_given(&prepared.scenario, Some(&prepared.snapshot().inputs));
        Ok(prepared)
    }

    pub(super) fn with_system(scenario: Settings, built: Built) -> Result<Prepared, UsageError> {
        let scenario = service_names::resolve(scenario, &built.system)?;
        let workloads = check(&scenario, &built.system)?;
        built.check(&scenario)?;
        let prepared = Prepared {
            operations: script::operations(&scenario, workloads.has_own())?,
            faults: faults::choose(&scenario, &built.system, built.describe.as_ref())?,
            heuristics: profile::heuristics(&scenario, &built.system),
            scenario,
            built,
            workloads,
            hooks: Hooks::default(),
            links: Links::default(),
            restored: None,
            stops: Vec::new(),
            syscalls_max: None,
        };

        prepared.varied_case()?;
        prepared.case()?;
        Ok(prepared)
    }

    /// Prepares another scenario of the same system, without building it again.
    ///
    /// # Errors
    /// As for [`Prepared::new`], or the scenario has another system or other overrides.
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
        let mut prepared = Prepared::with_system(scenario, self.built.clone())?;
        prepared.hooks.optional_sites = self.hooks.optional_sites;
        prepared.hooks.measures_coverage = self.hooks.measures_coverage;
        prepared.restored.clone_from(&self.restored);
        prepared.stops.clone_from(&self.stops);
        prepared.syscalls_max = self.syscalls_max;
        Ok(prepared)
    }

    /// The same run, in which a JVM has sites unless the scenario refuses them.
    pub fn measuring_coverage(&self) -> Result<Prepared, UsageError> {
        let mut prepared = self.for_search(self.scenario.clone())?;
        prepared.hooks.measures_coverage = true;
        Ok(prepared)
    }

    /// Like [`Prepared::for_scenario`], for one run of a search. `latest` is not pointed at that
    /// run.
    pub fn for_search(&self, scenario: Settings) -> Result<Prepared, UsageError> {
        Ok(Prepared { links: Links::none(), ..self.for_scenario(scenario)? })
    }

    /// Stops a traced run once its programs have made this many syscalls.
    pub(crate) fn stopping_after(self, syscalls_max: Option<u64>) -> Prepared {
        Prepared { syscalls_max, ..self }
    }

    pub fn scenario(&self) -> &Settings {
        &self.scenario
    }

    /// The templates of the workload `api`.
    pub fn api(&self) -> Option<&system::api::Api> {
        self.workloads.api().map(|it| &it.api)
    }

    /// The kinds of the random faults.
    pub(crate) fn drawn_kinds(&self) -> &[&'static cluster::nemesis::FaultKind] {
        &self.faults.chosen
    }

    /// Whether the random faults include a kind whose name satisfies `is_named`.
    pub fn draws(&self, is_named: impl Fn(&str) -> bool) -> bool {
        self.faults.chosen.iter().any(|kind| is_named(kind.name))
    }

    /// Whether the system file lists a cluster of one node.
    pub(crate) fn runs_alone(&self) -> bool {
        self.built.system.sizes.contains(&1)
    }

    /// Whether checks rely on the spacing of faults.
    pub(crate) fn promises_quiet_times(&self) -> bool {
        has_quiet_times(&self.scenario, &self.built.system)
    }

    /// The names of the system's seeded bugs.
    pub(crate) fn seeded_bugs(&self) -> impl Iterator<Item = &str> {
        self.built.describe.iter().flat_map(|it| &it.bugs).map(|bug| bug.name.as_str())
    }

    /// The open bugs of the system's version.
    pub fn known_bugs(&self) -> impl Iterator<Item = &system::KnownBug> {
        self.built.system.known_bugs()
    }

    /// Whether the nodes run a build that may have fixed those bugs.
    pub(crate) fn is_other_build(&self) -> bool {
        self.scenario.binary.is_some() || self.scenario.upgrade_to.is_some()
    }

    /// The strings that its logs must not contain.
    pub fn alarms(&self) -> &[String] {
        &self.built.system.alarms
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
            && (self.built.system.commands.is_some() || TestCommands::is_workload(&other.workload))
        {
            return false;
        }
        if system::api::is_workload(&other.workload) != self.api().is_some() {
            return false;
        }
        let (own, mut other) = (self.scenario.overrides(), other.overrides());
        (other.byzantine, other.twins) = (own.byzantine.clone(), own.twins);
        other.availability = own.availability;
        own == other
    }

    /// Points `latest` only at the first run. With parallel runs, it is arbitrary which run starts
    /// last, and the run of interest is known only at the end.
    pub fn link_first_run_only(&mut self) {
        self.links.is_first_only = true;
    }

    /// The id of the newest run that `latest` was pointed at when the run started.
    pub fn linked_run(&self) -> Option<String> {
        self.links.linked()
    }

    /// The backend that executes the scenario.
    pub fn backend(&self) -> Backend {
        self.built.system.backend(self.scenario.mode)
    }

    /// The backend that `--mode lockstep` selects, if the system runs in lockstep.
    pub fn lockstep_backend(&self) -> Option<Backend> {
        check_mode(Mode::Lockstep, &self.built.system)
            .ok()
            .map(|()| self.built.system.backend(Mode::Lockstep))
    }

    /// Whether the system runs in lockstep, on either backend.
    pub fn offers_lockstep(&self) -> bool {
        self.lockstep_backend().is_some()
    }

    /// Whether each node runs in real time in a network namespace.
    pub fn has_own_networks(&self) -> bool {
        self.backend() == Backend::RealTimeTcp && self.built.system.has_networks()
    }

    /// The options of the system's nodes.
    pub fn nodes_options(&self) -> &Options {
        &self.built.options
    }

    /// The checks that these seeded bugs violate, according to `describe`.
    pub fn properties(&self, bugs: &[String]) -> Vec<String> {
        let known = self.built.describe.iter().flat_map(|describe| &describe.bugs);
        known.filter(|bug| bugs.contains(&bug.name)).map(|bug| bug.property.clone()).collect()
    }
}

/// The checks that need no build. Returns the workloads.
fn check(scenario: &Settings, system: &System) -> Result<Workloads, UsageError> {
    check_mode(scenario.mode, system)?;
    check_roles(scenario, system)?;
    maelstrom::check(scenario, system)?;
    Vocabulary::check_run(scenario, system).map_err(UsageError)?;
    if scenario.episode.is_some()
        && (system.backend(scenario.mode) != Backend::TracedLockstep
            || has_quiet_times(scenario, system)
            || scenario.upgrade_to.is_some())
    {
        let why = "needs an unmodified server in lockstep, without an upgrade, `availability` or a confirmation depth";
        return Err(UsageError(format!("`[[episode]]` {why}")));
    }
    Workloads::new(scenario, system)
}

fn check_roles(scenario: &Settings, system: &System) -> Result<(), UsageError> {
    system.check_node_count(scenario.nodes).map_err(UsageError)?;
    let nodes = system.nodes(scenario.nodes);
    let mut spared = nodes[nodes.len() - system.spared(&nodes)..].to_vec();
    spared.retain(|it| system.role(it, &nodes).is_none_or(|it| it.spared || it.job));
    if let Some(node) = spared.iter().find(|node| {
        scenario.fault.iter().flat_map(|it| &it.targets).any(|it| it.as_str() == node.as_str())
    }) {
        return Err(UsageError(format!("a `[[fault]]` names {node}, which is spared")));
    }
    if let Some(node) = scenario.op.iter().flat_map(|it| &it.leader).find(|it| !nodes.contains(it))
    {
        return Err(UsageError(format!("the `leader` of an `[[op]]` is {node}, which is no node")));
    }

    let serving = system.client_nodes(&nodes);
    let mut named = scenario.op.iter().filter_map(|op| op.node.as_ref());
    match named.find(|node| nodes.contains(node) && !serving.contains(node)) {
        Some(node) => Err(UsageError(format!("an `[[op]]` names {node}, which serves no clients"))),
        None => Ok(()),
    }
}
