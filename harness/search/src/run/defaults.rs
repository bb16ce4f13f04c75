//! Resolves a scenario: each key that it leaves unset gets its value from the first layer that sets
//! the key.
//!
//! The order of precedence is the scenario, [`LAYERS`], the mode's defaults and the built-in
//! defaults. [`ADJUSTMENTS`] then derive some values from the others.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::nemesis::schedule::confirmation;
use cluster::secrets::omitted;
use cluster::system::test_commands::{self, TestCommands};
use cluster::system::{Backend, System, api, spread_rate};
use results::scenario::{Mode, Overrides};
use results::{Error, PartialSettings, Settings, Span};
use serde_json::{Value as Json, json};

use super::{availability, gst, maelstrom, profile, workloads};

/// A source of defaults.
struct Layer {
    /// Its name in `--verbose`.
    name: &'static str,
    /// Whether [`ADJUSTMENTS`] must leave this layer's values unchanged, like those of the
    /// scenario.
    is_firm: bool,
    /// Computes the layer's values from those of the scenario and the earlier layers.
    values: fn(&Sources<'_>, &PartialSettings) -> Option<PartialSettings>,
}

/// In order of precedence.
const LAYERS: [Layer; 12] = [
    // Running a test command costs far more than sending a request. The load for commands therefore
    // overrides the system file's load, which was chosen for requests.
    Layer {
        name: "test commands",
        is_firm: true,
        values: |sources, set| sources.command_load(set).filter(|_| !sources.has_commands()),
    },
    Layer { name: "the system file", is_firm: true, values: system_file },
    Layer {
        name: "test commands",
        is_firm: true,
        values: |sources, set| sources.command_load(set),
    },
    Layer { name: "command templates", is_firm: true, values: command_templates },
    Layer { name: "command lines", is_firm: true, values: command_lines },
    Layer { name: "the SQL client", is_firm: true, values: sql_client },
    Layer {
        name: "PATH",
        is_firm: true,
        values: |sources, set| {
            let binary = sources.system?.installation_in_path(set.system.as_ref()?);
            Some(PartialSettings { binary, ..PartialSettings::default() })
        },
    },
    Layer {
        name: "stdio under ptrace",
        is_firm: true,
        values: |sources, set| {
            let backend = sources.system?.backend(set.mode?);
            (backend == Backend::TracedStdio).then(|| maelstrom::traced_defaults(set))
        },
    },
    Layer {
        name: "the system's only mode",
        is_firm: true,
        values: |sources, _| {
            let mode = sources.system?.only_mode();
            Some(PartialSettings { mode, ..PartialSettings::default() })
        },
    },
    Layer {
        name: "the workload",
        is_firm: true,
        values: |_, set| workloads::rate(set.workload.as_deref()?).map(with_rate),
    },
    Layer {
        name: "the workload in lockstep under ptrace",
        is_firm: false,
        values: |sources, set| {
            let rate = workloads::traced_rate(set.workload.as_deref()?);
            rate.filter(|_| sources.is_traced(set)).map(with_rate)
        },
    },
    Layer {
        name: "lockstep under ptrace",
        is_firm: false,
        values: |sources, set| sources.is_traced(set).then(traced_lockstep),
    },
];

/// The settings that an adjustment must keep.
struct Fixed<'a> {
    scenario: &'a PartialSettings,
    /// The values of the scenario and of the system file.
    given: &'a PartialSettings,
    /// The values of the scenario and of the layers with `is_firm`.
    firm: &'a PartialSettings,
}

type Adjustment = fn(&System, &Fixed<'_>, &mut Settings);

/// The adjustments with their names, in the order of application.
const ADJUSTMENTS: [(&str, Adjustment); 3] = [
    ("the system's `timing`", pace_for_timing),
    ("the system's confirmation depth", pace_for_confirmations),
    ("`availability`", |system, fixed, run| {
        availability::raise_defaults(run, system, fixed.scenario);
    }),
];

/// The inputs of the layers.
struct Sources<'a> {
    /// `None` if the system cannot be loaded. That error is reported when the system is prepared.
    system: Option<&'a System>,
    /// The system file's `[defaults]`.
    defaults: Option<PartialSettings>,
}

impl Sources<'_> {
    fn has_commands(&self) -> bool {
        self.system.is_some_and(System::defaults_to_commands)
    }

    fn is_traced(&self, set: &PartialSettings) -> bool {
        self.system.is_some_and(|it| it.backend(set.mode.unwrap_or(Mode::Tcp)).is_traced())
    }

    /// The load, if the workload consists of test commands.
    fn command_load(&self, set: &PartialSettings) -> Option<PartialSettings> {
        let workload = set.workload.as_ref().or_else(|| self.defaults.as_ref()?.workload.as_ref());
        workload.map_or(self.has_commands(), |it| TestCommands::is_workload(it)).then(|| {
            PartialSettings {
                workload: Some(workload.map_or(test_commands::WORKLOAD, |it| it).to_owned()),
                clients: Some(4),
                rate: Some(4.0),
                min_ok: Some(1),
                ..PartialSettings::default()
            }
        })
    }
}

fn system_file(sources: &Sources<'_>, set: &PartialSettings) -> Option<PartialSettings> {
    let mut defaults = sources.defaults.clone()?;
    defaults.workload = defaults.workload.and_then(|it| workloads::for_script(it, &set.op));
    Some(defaults)
}

/// One client keeps the commands in order.
fn command_templates(sources: &Sources<'_>, set: &PartialSettings) -> Option<PartialSettings> {
    sources
        .system?
        .api
        .as_ref()
        .filter(|_| set.workload.as_deref().is_none_or(api::is_workload))?;
    let is_dense = set.faults.as_ref().is_some_and(|all| all.iter().all(|it| it == "none"))
        && set.fault.is_empty()
        && set.op.is_empty();

    Some(PartialSettings {
        workload: Some(api::WORKLOAD.to_owned()),
        clients: Some(1),
        rate: Some(if is_dense { api::DENSE_RATE } else { 40.0 }),
        time_limit: is_dense.then_some(api::DENSE_LENGTH),
        op_timeout: Some(Span(Duration::from_secs(3))),
        min_ok: Some(5),
        ..PartialSettings::default()
    })
}

/// Each request starts a process, which connects anew.
fn command_lines(sources: &Sources<'_>, set: &PartialSettings) -> Option<PartialSettings> {
    let system = sources
        .system
        .filter(|_| !set.workload.as_deref().is_some_and(TestCommands::is_workload))?;
    Some(PartialSettings {
        workload: Some(system.command_lines()?.workload(&system.promises).to_owned()),
        clients: Some(6),
        rate: Some(10.0),
        op_timeout: Some(Span(Duration::from_secs(3))),
        min_ok: Some(5),
        ..PartialSettings::default()
    })
}

/// A statement may wait a second for the server to detect a deadlock.
fn sql_client(sources: &Sources<'_>, set: &PartialSettings) -> Option<PartialSettings> {
    sources
        .system?
        .sql()
        .filter(|_| !set.workload.as_deref().is_some_and(TestCommands::is_workload))?;
    Some(PartialSettings {
        workload: Some("list-append".to_owned()),
        clients: Some(6),
        rate: Some(20.0),
        op_timeout: Some(Span(Duration::from_secs(3))),
        ..PartialSettings::default()
    })
}

fn with_rate(rate: f64) -> PartialSettings {
    PartialSettings { rate: Some(rate), ..PartialSettings::default() }
}

/// Products take seconds to start and to elect a leader, and a request costs them far more CPU time
/// than it costs a protocol node.
fn traced_lockstep() -> PartialSettings {
    let span = |ms| Some(Span(Duration::from_millis(ms)));
    PartialSettings {
        clients: Some(6),
        op_timeout: span(1_000),
        rate: Some(10.0),
        fault_interval: span(800),
        fault_duration: span(800),
        time_limit: span(20_000),
        ..PartialSettings::default()
    }
}

fn pace_for_timing(system: &System, fixed: &Fixed<'_>, run: &mut Settings) {
    let time_limit = run.time_limit;
    system.scale_pace(fixed.firm, run);
    if system.is_opaque_product() && fixed.given.rate.is_none() {
        run.rate = spread_rate(run.rate, time_limit, run.time_limit);
    }
}

fn pace_for_confirmations(system: &System, Fixed { firm, .. }: &Fixed<'_>, run: &mut Settings) {
    let Some(promised) = system.promises.confirmation() else { return };
    let (interval, duration) = confirmation::default_pace(promised);
    // In real time, TCP's backoff can more than double the length of a partition.
    let duration = if run.mode == Mode::Tcp { duration / 3 } else { duration };
    run.fault_interval = firm.fault_interval.unwrap_or(Span(interval));
    run.fault_duration = firm.fault_duration.unwrap_or(Span(duration));
    let enough = Span(run.recovery_limit.0.max(promised.time()));
    run.recovery_limit = firm.recovery_limit.unwrap_or(enough);
}

/// Settings, and the source of each value that is neither the scenario's nor a built-in default.
pub struct Resolution {
    pub settings: Settings,
    /// The name of a layer or an adjustment, by key.
    origins: BTreeMap<String, &'static str>,
}

impl Resolution {
    /// One line for each source, with the values that it set.
    pub fn explain(&self) -> Vec<String> {
        let values = json!(self.settings);
        let mut by_source = BTreeMap::<&str, Vec<String>>::new();
        for (key, source) in &self.origins {
            // The environment may hold credentials.
            let text =
                values.get(key).filter(|_| key != "env").map(|value| format!("{key} = {value}"));
            by_source.entry(source).or_default().push(text.unwrap_or_else(|| key.clone()));
        }
        let line =
            |(source, set): (_, Vec<_>)| format!("defaults from {source}: {}", set.join(", "));
        by_source.into_iter().map(line).collect()
    }

    /// Applies a change, and attributes the values that it alters to `source`.
    fn adjust<T>(&mut self, source: &'static str, change: impl FnOnce(&mut Settings) -> T) -> T {
        let before = self.settings.clone();
        let result = change(&mut self.settings);
        self.origins.extend(differing_keys(&before, &self.settings).map(|key| (key, source)));
        result
    }
}

fn differing_keys(old: &Settings, new: &Settings) -> impl Iterator<Item = String> + use<> {
    let (old, new) = (json!(old), if old == new { Json::Null } else { json!(new) });
    let new = new.as_object().cloned().unwrap_or_default().into_iter();
    new.filter(move |(key, value)| old[key] != *value).map(|(key, _)| key)
}

/// Fills in the keys that a scenario leaves open.
///
/// # Errors
/// [`Error::Setting`] names the first invalid key.
pub fn resolve(scenario: PartialSettings) -> Result<Settings, Error> {
    Ok(resolve_with_origins(scenario)?.settings)
}

/// [`resolve`], with the source of each default.
pub fn resolve_with_origins(scenario: PartialSettings) -> Result<Resolution, Error> {
    resolve_with(scenario, |system| system)
}

/// Like [`resolve`], but applies the system's `search_defaults` to a lockstep search with the
/// system's own workload. Other scenarios do not get these defaults, because scripts and users'
/// programs may name specific nodes, and some checks depend on the timing of faults.
pub fn resolve_for_search(scenario: PartialSettings) -> Result<Settings, Error> {
    let plain = resolve(scenario.clone())?;
    let is_scripted = !(plain.fault.is_empty() && plain.op.is_empty() && plain.branch.is_empty());
    let is_special = scenario.workload.is_some()
        || scenario.byzantine.is_some()
        || plain.upgrade_to.is_some()
        || plain.availability == Some(true);
    if plain.mode != Mode::Lockstep || is_scripted || is_special {
        return Ok(plain);
    }
    Ok(resolve_with(scenario, System::for_search)?.settings)
}

fn resolve_with(
    mut scenario: PartialSettings,
    adapt: fn(System) -> System,
) -> Result<Resolution, Error> {
    locate_files(&mut scenario);
    let gst = gst::Request::take(&mut scenario);
    let name = scenario.system.clone().unwrap_or_else(|| Settings::default().system);
    let system = System::load_for(&name, scenario.workload.as_deref()).ok().map(adapt);
    let defaults = system.as_ref().and_then(|it| it.scenario(&name));
    let sources = Sources { system: system.as_ref(), defaults };

    let (mut set, mut firm, mut origins) = (scenario.clone(), scenario.clone(), BTreeMap::new());
    for layer in LAYERS {
        let Some(values) = (layer.values)(&sources, &set) else { continue };
        let earlier = set.keys();
        set = completed(set, values.clone());
        let added = set.keys().into_iter().filter(|key| !earlier.contains(key));
        origins.extend(added.map(|key| (key.to_owned(), layer.name)));
        if layer.is_firm {
            firm = completed(firm, values);
        }
    }
    make_absolute(&mut set.binary, &mut set.upgrade_to);
    let (given, mut settings) = (set.keys(), set.resolve()?);
    omitted::supply(&mut settings);
    let of_mode = differing_keys(&Settings::default(), &Settings::of_mode(settings.mode));
    origins.extend(of_mode.filter(|it| !given.contains(&it.as_str())).map(|it| (it, "the mode")));

    let mut resolution = Resolution { settings, origins };
    let given = completed(scenario.clone(), sources.defaults.unwrap_or_default());
    if let Some(system) = &system {
        let fixed = Fixed { scenario: &scenario, given: &given, firm: &firm };
        for (name, adjustment) in ADJUSTMENTS {
            resolution.adjust(name, |run| adjustment(system, &fixed, run));
        }
    }
    resolution.adjust("`gst`", |run| gst.apply(run))?;
    if let Some(system) = &system {
        resolution.adjust("the kind of system", |run| profile::suggest(system, &given, run));
    }
    Ok(resolution)
}

/// [`resolve`] without the defaults of the system file, so that a regression test keeps its meaning
/// when they change.
///
/// # Errors
/// As for [`resolve`].
pub fn resolve_standalone(mut scenario: PartialSettings) -> Result<Settings, Error> {
    locate_files(&mut scenario);
    let gst = gst::Request::take(&mut scenario).if_given();
    make_absolute(&mut scenario.binary, &mut scenario.upgrade_to);
    let mut resolved = scenario.resolve()?;
    gst.map_or(Ok(()), |gst| gst.apply(&mut resolved))?;
    omitted::supply(&mut resolved);
    Ok(resolved)
}

/// Replaces missing files by their copies, and a directory by its system file. An error is reported when
/// the system is built.
fn locate_files(scenario: &mut PartialSettings) {
    cluster::system::originals::fall_back(scenario);
    if let Some(Ok(file)) = scenario.system.as_deref().map(cluster::system::file_of) {
        scenario.system = Some(file);
    }
}

/// Makes these keys' paths absolute: nodes and replays have other working directories.
pub fn make_absolute(binary: &mut Option<String>, upgrade_to: &mut Option<String>) {
    for path in binary.iter_mut().chain(upgrade_to.iter_mut().filter(|it| Overrides::is_path(it))) {
        if let Ok(absolute) = std::path::absolute(&path) {
            *path = absolute.display().to_string();
        }
    }
}

/// The scenario, with these defaults for its unset keys. Scripts and expectations have no defaults.
fn completed(scenario: PartialSettings, defaults: PartialSettings) -> PartialSettings {
    PartialSettings {
        fault: scenario.fault.clone(),
        op: scenario.op.clone(),
        expect: scenario.expect.clone(),
        mark: scenario.mark,
        ..defaults.overlaid_by(scenario)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_default_is_attributed_to_the_layer_that_set_it() {
        let explained = |keys: &str| {
            let text = format!("system = 'etcd'\nmode = 'lockstep'\n{keys}");
            resolve_with_origins(toml::from_str(&text).unwrap()).unwrap().explain()
        };
        let source_of = |key: &str, keys: &str| {
            let line = explained(keys).into_iter().find(|it| it.contains(&format!(" {key} = ")))?;
            Some(line.split(':').next()?.replace("defaults from ", ""))
        };
        assert!(explained("").concat().contains("rate = 40"));
        for (key, keys, expected) in [
            ("rate", "", Some("the workload in lockstep under ptrace")),
            ("rate", "workload = 'register'", Some("lockstep under ptrace")),
            ("rate", "workload = 'commands'", Some("test commands")),
            ("rate", "rate = 40", None),
            ("workload", "", Some("the system file")),
            ("min_ok", "", Some("the mode")),
            ("time_limit", "availability = true", Some("`availability`")),
            ("ops_per_key", "", None),
        ] {
            assert_eq!(source_of(key, keys).as_deref(), expected, "{key} with {keys}");
        }
    }

    #[test]
    fn the_only_mode_of_a_system_is_the_default() {
        let dir = tempfile::tempdir().unwrap();
        let mode = |modes: &str, given: Option<Mode>| {
            let path = dir.path().join("system.toml");
            let model = "family = \"raft\"\ndurable = true\nretry_safe = true\n\
                         peer_delivery = \"fifo\"";
            let text =
                format!("name = \"x\"\ncommand = [\"x\"]\nmodes = {modes}\n[model]\n{model}\n");
            std::fs::write(&path, text).unwrap();
            let system = Some(path.display().to_string());
            resolve(PartialSettings { system, mode: given, ..PartialSettings::default() }).unwrap()
        };
        assert_eq!(mode("[\"stdio\"]", None).mode, Mode::Stdio);
        let lockstep = mode("[\"lockstep\"]", None);
        assert_eq!(lockstep.time_limit, Settings::of_mode(Mode::Lockstep).time_limit);
        assert_eq!(mode("[\"stdio\", \"lockstep\"]", None).mode, Mode::Tcp);
        // An unsupported mode is kept here. `Prepared` rejects it later, and lists the supported
        // modes.
        assert_eq!(mode("[\"stdio\"]", Some(Mode::Tcp)).mode, Mode::Tcp);
    }

    #[test]
    fn search_defaults_apply_only_to_a_plain_search_in_lockstep() {
        let read = |text: &str| -> PartialSettings {
            let text = format!("system = 'etcd'\n{text}");
            results::scenario::parse_toml(&text, std::path::Path::new("")).unwrap()
        };
        let nodes = |text: &str| resolve_for_search(read(text)).unwrap().nodes;
        assert_eq!(resolve(read("mode = 'lockstep'")).unwrap().nodes, 5);
        assert_eq!(nodes("mode = 'lockstep'"), 3);
        assert_eq!(nodes("mode = 'lockstep'\nnodes = 7"), 7);
        assert_eq!(nodes("mode = 'tcp'"), 5);
        for own in [
            "workload = './load.sh'",
            "availability = true",
            "upgrade_to = '3.7.5'",
            "byzantine = ['n5']",
            "gst = '2s'",
            "fault = [{ kind = 'kill-one', targets = ['n5'] }]",
        ] {
            assert_eq!(nodes(&format!("mode = 'lockstep'\n{own}")), 5, "{own}");
        }
        // `run` must resolve the scenario file that a soak wrote to the same settings, so that it
        // reproduces the soak's failures.
        let searched = resolve_for_search(read("mode = 'lockstep'")).unwrap();
        let written = searched.to_toml_for(&[], &resolve);
        let written = results::scenario::parse_toml(&written, std::path::Path::new("")).unwrap();
        assert_eq!(resolve(written).unwrap(), searched);
    }

    #[test]
    fn a_written_scenario_keeps_values_that_only_its_system_would_change() {
        let given = "system = \"pbft\"\nmode = \"tcp\"\nnodes = 5\nrate = inf\n";
        let read = |text: &str| {
            resolve(results::scenario::parse_toml(text, std::path::Path::new("")).unwrap()).unwrap()
        };
        let scenario = read(given);
        assert_ne!(read(&scenario.to_toml(&[])), scenario);
        assert_eq!(read(&scenario.to_toml_for(&[], &resolve)), scenario);
    }
}
