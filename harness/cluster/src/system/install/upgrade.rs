//! Builds the second version of a rolling upgrade.

use results::Settings;
use results::scenario::Overrides;

use crate::host::command::Watch;
use crate::system::{Places, System, build, split_version};

/// How an upgraded node starts. All other settings are those of the initial version.
#[derive(Clone, Debug, PartialEq)]
pub struct Upgrade {
    /// The system at the target version, which provides the commands.
    pub system: Box<System>,
    pub places: Places,
    /// The initial and the target version, or their paths.
    pub versions: [Option<String>; 2],
}

impl Upgrade {
    /// Builds the scenario's `upgrade_to`, if it has one.
    ///
    /// # Errors
    /// The system cannot run that version, or the build fails.
    pub fn prepare(scenario: &Settings, watch: Watch) -> Result<Option<Upgrade>, String> {
        match &scenario.upgrade_to {
            None if scenario.rollback => Err("--rollback needs --upgrade-to".to_owned()),
            None => Ok(None),
            Some(target) => Upgrade::build(scenario, target, watch)
                .map(Some)
                .map_err(|why| format!("--upgrade-to {target}: {why}")),
        }
    }

    fn build(
        scenario: &Settings,
        target: &str,
        watch: Watch,
    ) -> Result<Upgrade, Box<dyn std::error::Error>> {
        let mut system = System::load(&scenario.system)?;
        let backend = system.backend(scenario.mode);
        if !backend.capabilities().restarts {
            return Err(format!("it needs another mode than {} (--mode)", backend.label()).into());
        }
        if !system.model.durable {
            return Err("it needs `model.durable`".into());
        }
        let initial = scenario.binary.clone().or_else(|| system.version.clone());
        if initial.as_deref() == Some(target) {
            return Err("the nodes start with it: give --system NAME@VERSION or --binary".into());
        }
        let is_path = Overrides::is_path(target);
        if !is_path {
            if !system.names_version() {
                return Err("the system's command has no version; a path needs a `/`".into());
            }
            system = System::load(&format!("{}@{target}", split_version(&scenario.system).0))?;
        }
        let mut places = Places::of_this_binary()?.of_system(&scenario.system, &system)?;
        if is_path {
            system.use_binary(target, &mut places)?;
        }
        system.append_args(scenario.args.as_deref())?;
        build(&system, &places, watch)?;
        Ok(Upgrade { system: Box::new(system), places, versions: [initial, Some(target.into())] })
    }
}

impl System {
    /// Whether the nodes' launch settings depend on the version.
    fn names_version(&self) -> bool {
        self.launch_texts().iter().any(|it| it.contains("{version}") || it.contains("{cache_dir}"))
    }
}
