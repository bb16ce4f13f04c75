//! Loads and builds the system under test, and runs its `describe` command, which reports its
//! version and features.
//!
//! A build may take minutes, so all scenarios of the system share the result.

use cluster::host::command::Watch;
use cluster::nemesis::{self, kinds::operators};
use cluster::system::{self, ElectionTimeouts, Options, Places, System, SystemError};
use protocol::describe::Describe;
use results::Settings;
use results::scenario::Mode;
use results::spelling;

use super::identity::Cache;
use super::{SetupError, UsageError};

#[derive(Clone)]
pub struct Built {
    pub system: System,
    pub places: Places,
    /// The output of its `describe` command, if it has one.
    pub describe: Option<Describe>,
    pub described_timeouts: Option<ElectionTimeouts>,
    pub options: Options,
    pub cache: Cache,
}

impl Built {
    /// Applies the scenario's overrides to its system, calls `before_build`, and builds it.
    pub fn new(
        scenario: &Settings,
        watch: Watch,
        before_build: impl FnOnce(&System) -> Result<(), UsageError>,
    ) -> Result<Built, SetupError> {
        let usage = |error: &dyn std::fmt::Display| UsageError(error.to_string());
        let system = System::load_for(&scenario.system, Some(&scenario.workload));
        let mut system = system.map_err(|e| usage(&e))?;
        check_mode(scenario.mode, &system)?;

        let mut places = Places::of_this_binary()
            .map_err(|e| UsageError(format!("cannot find the directory of this executable: {e}")))?
            .of_system(&scenario.system, &system)
            .map_err(|e| usage(&e))?;
        let (release, its_places) = (system.clone(), places.clone());
        system.apply(&scenario.overrides(), &mut places).map_err(UsageError)?;
        if system.has_images() && scenario.upgrade_to.is_some() {
            return Err(usage(&"--upgrade-to does not support images").into());
        }
        system.open_images(&places).map_err(UsageError)?;
        system.select_commands(&scenario.workload, &mut places).map_err(UsageError)?;
        system.check_requirements(&places).map_err(|e| usage(&e))?;

        before_build(&system)?;
        system.upgrade = system::Upgrade::prepare(scenario, watch).map_err(UsageError)?;
        system::build(&system, &places, watch).map_err(|e| usage(&e))?;
        if system.build.is_empty() {
            build_tools(scenario, &release, &its_places, watch);
        }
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
        let replaces_traces = system.is_observed() && !system.observer.state_lines;
        if replaces_traces && system.offers(describe.as_ref(), "trace") {
            return Err(usage(
                &"`observer` would replace the nodes' own traces: remove it, or the feature `trace`",
            ).into());
        }

        let options = Options::of(&system, describe.as_ref());
        system.check_launch(&places, &options).map_err(|e| usage(&e))?;
        Ok(Built { system, places, describe, described_timeouts, options, cache: Cache::default() })
    }

    /// Checks that the system has the scenario's seeded bugs and options.
    pub fn check(&self, scenario: &Settings) -> Result<(), UsageError> {
        check_bugs(scenario, &self.system, self.describe.as_ref())?;
        self.options.check(&scenario.options).map_err(UsageError)?;
        self.system.check_promised_options(&scenario.options).map_err(UsageError)
    }
}

/// `--binary` skips the release's build, but a selected action may need a `tool` from it. If that
/// build fails, the verdict lists the action as not covered.
fn build_tools(scenario: &Settings, release: &System, places: &Places, watch: Watch) {
    let is_needed = |(name, action): (&String, &system::Action)| {
        operators::declare(name, &action.summary);
        let selected = nemesis::select(&scenario.faults).unwrap_or_default().into_iter();
        let scripted = scenario.fault.iter().filter_map(|it| nemesis::by_name(&it.kind));
        action.tool.as_ref().is_some_and(|it| !release.has_built(it))
            && selected
                .chain(scripted)
                .any(|it| it.group.is_none() && operators::request(it) == name)
    };

    // Any other output may be the very file that `--binary` names.
    let is_in_cache = release.builds.starts_with("{cache_dir}");
    if is_in_cache
        && release.action.iter().any(is_needed)
        && let Err(error) = system::build(release, places, watch)
    {
        anstream::eprintln!("note: {error}");
    }
}

pub fn check_mode(mode: Mode, system: &System) -> Result<(), UsageError> {
    let is_traced = system.backend(mode).is_traced();
    if is_traced
        && let Err(why) = tracer::check_architecture()
            .map_err(|it| it.to_string())
            .and_then(|()| Ok(tracer::check_kernel()?))
    {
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

fn check_bugs(
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Result<(), UsageError> {
    let known: Vec<&str> =
        describe.map_or_default(|d| d.bugs.iter().map(|bug| bug.name.as_str()).collect());
    match scenario.bug.iter().find(|bug| !known.contains(&bug.as_str())) {
        None => Ok(()),
        Some(unknown) if known.is_empty() => Err(UsageError(format!(
            "no bug called `{unknown}`: system {} has no seeded bugs",
            system.name
        ))),
        Some(unknown) => Err(UsageError(format!(
            "no bug called `{unknown}` in system {}: {}",
            system.name,
            spelling::hint(unknown, known, "`whitewater list bugs`")
        ))),
    }
}
