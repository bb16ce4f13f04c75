//! Flags for the keys of a scenario, shared by all commands that start runs.

use clap::Args;
use cluster::system::maelstrom::NodeCommand;
use protocol::launch::Disk;
use results::power_loss::DiskModel;
use results::scenario::heuristics::Change;
use results::scenario::{
    ByzantineNodes, Draws, LatencyDist, Mode, Overrides, TimingKeys, Topology,
};
use results::{BudgetLimits, Date, PartialSettings, Span};
use serde_json::Value as Json;

/// Flags that override the system file.
#[derive(Args, Default)]
pub struct OverrideFlags {
    /// Run your own build of the system instead of building it.
    #[arg(long, value_name = "PATH", help_heading = "System")]
    binary: Option<String>,
    /// Set an environment variable of the nodes; it is recorded with the run.
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable, help_heading = "System")]
    #[arg(hide_short_help = true)]
    env: Vec<(String, String)>,
    /// Outcomes of power loss under ptrace: `ext4-xfs` or the stricter `posix` [default:
    /// ext4-xfs].
    #[arg(long, value_name = "MODEL", help_heading = "System", hide_short_help = true)]
    disk_model: Option<DiskModel>,
    /// Switch one node at a time to this newer or older version, or to the build at this path.
    #[arg(long, value_name = "VERSION", help_heading = "System", hide_short_help = true)]
    upgrade_to: Option<String>,
    /// After the upgrade, switch all nodes back.
    #[arg(long, help_heading = "System", hide_short_help = true)]
    rollback: bool,
    /// Run commands from the system and workload files embedded in the run directory.
    #[arg(long, help_heading = "System")]
    trust_embedded: bool,
}

/// Hides and rejects `--trust-embedded` in a command that reads no run directory.
pub fn no_embedded(flag: clap::Arg) -> clap::Arg {
    flag.hide(true)
        .value_parser(|it: &str| (it == "false").then_some(false).ok_or("it needs a run directory"))
}

impl OverrideFlags {
    pub fn get(&self) -> Overrides {
        let mut overrides = Overrides::new(self.binary.clone(), self.env.iter().cloned().collect());
        overrides.disk_model = self.disk_model;
        overrides.upgrade_to.clone_from(&self.upgrade_to);
        overrides.rollback = self.rollback;
        overrides.trust_embedded = self.trust_embedded;
        search::run::make_absolute(&mut overrides.binary, &mut overrides.upgrade_to);
        overrides
    }

    /// The flags as scenario keys.
    pub fn keys(&self) -> PartialSettings {
        let Overrides { binary, env, disk_model, upgrade_to, rollback, .. } = self.get();
        PartialSettings {
            binary,
            env,
            disk_model,
            upgrade_to,
            rollback,
            ..PartialSettings::default()
        }
    }
}

/// Each key of a scenario file has a flag; flags win.
#[derive(Args)]
pub struct ScenarioFlags {
    /// The system under test: a built-in name (see `list systems`), a system file, or a directory with
    /// a system.toml or a solution of MIT's Raft lab [default: raft].
    #[arg(long, value_parser = cluster::system::as_typed, help_heading = "System")]
    pub system: Option<String>,
    /// Test a Maelstrom node instead of a system: a program, or a quoted command with arguments.
    #[arg(long, value_name = "COMMAND", conflicts_with = "system", help_heading = "System")]
    #[arg(hide_short_help = true)]
    node: Option<NodeCommand>,
    /// Test the services of a Compose file.
    #[arg(long, value_name = "FILE", value_parser = compose, conflicts_with_all = ["system", "node"])]
    #[arg(help_heading = "System")]
    compose: Option<String>,
    #[command(flatten)]
    pub overrides: OverrideFlags,
    /// Cluster size [default: the system file's, else 5; stdio under ptrace 3].
    #[arg(long, help_heading = "System")]
    nodes: Option<u32>,
    /// `lockstep` is deterministic; `tcp` and `stdio` run in real time [default: the system file's
    /// default or only mode, else tcp].
    ///
    /// Lockstep, or `deterministic`, is deterministic simulation in virtual time: unmodified binaries
    /// run under ptrace, and other nodes use the lockstep protocol. In `stdio`, nodes talk over standard input and output.
    #[arg(long, help_heading = "System")]
    mode: Option<Mode>,
    /// Seeded bugs to enable (see `list bugs`).
    #[arg(long, value_delimiter = ',', help_heading = "System", hide_short_help = true)]
    bug: Option<Vec<String>>,
    /// Set a node option (see `list options`) to a value or to `default`; unset options are
    /// randomised per seed.
    #[arg(long, value_name = "NAME=VALUE", value_parser = option, help_heading = "System")]
    #[arg(hide_short_help = true)]
    option: Vec<(String, Json)>,
    /// Disk model in lockstep, if the node supports it: `late-sync` (fsync has latency, and a kill
    /// loses unsynced writes), `forget-unsynced` (only the latter) or `real` (neither) [default:
    /// late-sync].
    #[arg(long, value_parser = disk, help_heading = "System", hide_short_help = true)]
    disk: Option<Disk>,
    /// Key of the random choices of latency, message loss and fsync time in lockstep: the sequence
    /// number (`by-number`) or the virtual time (`by-time`) [default: by-number].
    #[arg(long, help_heading = "System", hide_short_help = true)]
    draws: Option<Draws>,
    /// Start date of the virtual clock for unmodified binaries in lockstep, such as 2026-01-31
    /// [default: 2023-11-14].
    #[arg(long, help_heading = "System", hide_short_help = true)]
    date: Option<Date>,
    /// Disable node traces, which skips the invariant checks.
    #[arg(long, help_heading = "System", hide_short_help = true)]
    no_trace: bool,
    /// Minimum election timeout, in milliseconds [default: 300; lockstep 150].
    #[arg(long, help_heading = "System", hide_short_help = true)]
    election_timeout_ms_min: Option<u64>,
    /// Maximum election timeout, in milliseconds [default: 600; lockstep 300].
    #[arg(long, help_heading = "System", hide_short_help = true)]
    election_timeout_ms_max: Option<u64>,
    /// Heartbeat interval of the nodes, in milliseconds [default: 50].
    #[arg(long, help_heading = "System", hide_short_help = true)]
    heartbeat_ms: Option<u64>,
    /// Mean latency to add to the messages between stdio nodes, for the whole run.
    #[arg(long, value_name = "DURATION", help_heading = "System", hide_short_help = true)]
    latency: Option<Span>,
    /// Distribution of --latency: `constant`, `uniform` or `exponential` [default: constant].
    #[arg(long, value_name = "NAME", value_parser = variant::<LatencyDist>)]
    #[arg(help_heading = "System", hide_short_help = true)]
    latency_dist: Option<LatencyDist>,

    /// Client workload (see `list workloads`) [default: the system file's, else register].
    #[arg(long, help_heading = "Workload")]
    workload: Option<String>,
    /// Run ordinary programs as the workload: an executable, a directory of Antithesis test
    /// commands, or a TOML file with `[commands]`.
    #[arg(long, value_name = "PATH", value_parser = existing, conflicts_with = "workload")]
    #[arg(help_heading = "Workload", hide_short_help = true)]
    commands: Option<String>,
    /// Isolation level to check transactions against [default: the one the system declares].
    #[arg(long, value_name = "LEVEL", help_heading = "Workload", hide_short_help = true)]
    consistency: Option<String>,
    /// Initial state of the workload's objects, as for `check`; in `reproduce`, that of the
    /// history [default: the model's initial state].
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true, help_heading = "Workload")]
    #[arg(hide_short_help = true)]
    pub init: Option<String>,
    /// Concurrent clients [default: the system file's, else 10; lockstep 12; ptrace 6].
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    clients: Option<u32>,
    /// Total operations per second, or `inf` for no limit [default: the system file's or the
    /// workload's, else inf; lockstep 100; ptrace 10].
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    rate: Option<f64>,
    /// Number of active keys [default: 5; lockstep 2].
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    keys: Option<u32>,
    /// Operations after which a key is retired [default: 500].
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    ops_per_key: Option<u32>,
    /// Indeterminate operations after which a key is retired [default: 8].
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    unknowns_per_key: Option<u32>,
    /// Client request timeout [default: the system file's, else 1s; lockstep 250ms; ptrace 1s].
    #[arg(long, help_heading = "Workload", hide_short_help = true)]
    op_timeout: Option<Span>,
    /// Neighbours in the `broadcast` workload: `grid`, `line`, `total`, `tree2`, `tree3` or `tree4`
    /// [default: grid].
    #[arg(long, value_parser = variant::<Topology>)]
    #[arg(help_heading = "Workload", hide_short_help = true)]
    topology: Option<Topology>,

    /// Faults or their groups, such as `kill,pause,partition` (see `list faults`), or `none`;
    /// `no-NAME` omits one [default: all].
    #[arg(long, value_delimiter = ',', help_heading = "Faults")]
    faults: Option<Vec<String>>,
    /// Keep faults within `model.tolerates`, and check that the majority makes progress during
    /// them. Faults and the default time limit are longer.
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    availability: bool,
    /// Global stabilisation time: the fault `adversary` holds deciding messages until then. Other
    /// faults need --faults, and the default time limit grows by this time.
    #[arg(long, value_name = "DURATION", help_heading = "Faults", hide_short_help = true)]
    gst: Option<Span>,
    /// Byzantine nodes for the faults `twins` and `lie`: a number, or ids such as `n1,n3` [default:
    /// `model.tolerates`, at least 1].
    #[arg(long, value_name = "N", help_heading = "Faults", hide_short_help = true)]
    byzantine: Option<ByzantineNodes>,
    /// Comma-separated heuristics to switch on (`NAME`, `all`) or off (`no-NAME`); see
    /// docs/internals/search.md#heuristics.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = "Faults")]
    #[arg(hide_short_help = true)]
    heuristics: Option<Vec<Change>>,
    /// Mean interval between fault injections [default: the system file's, else 1500ms; lockstep
    /// 300ms; ptrace 800ms].
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    fault_interval: Option<Span>,
    /// Mean fault duration [default: the system file's, else 2s; lockstep 500ms; ptrace 800ms].
    #[arg(long, help_heading = "Faults", hide_short_help = true)]
    fault_duration: Option<Span>,

    /// Duration of the workload under faults [default: the system file's, else 60s; lockstep 4s;
    /// ptrace 20s].
    #[arg(long, help_heading = "Length")]
    time_limit: Option<Span>,
    /// Timeout for the nodes to become ready at first start [default: the system file's, else 60s].
    #[arg(long, help_heading = "Length", hide_short_help = true)]
    start_limit: Option<Span>,
    /// Timeout for the healed cluster to make progress [default: the system file's, else 30s].
    #[arg(long, help_heading = "Length", hide_short_help = true)]
    recovery_limit: Option<Span>,
    /// Wall-clock limit, after which the run is stopped and checked [default: the limits above plus
    /// 5m; in lockstep 2m plus 5 times the time limit, or 20 times under ptrace].
    #[arg(long, help_heading = "Length", hide_short_help = true)]
    wall_limit: Option<Span>,

    /// Time and memory limit of the checks [default: 60s,4GiB].
    #[arg(long, help_heading = "Verdict", hide_short_help = true)]
    budget: Option<BudgetLimits>,
    /// Minimum number of successful operations; with fewer, the run is `unknown` [default: the system
    /// file's, else 100; lockstep 20].
    #[arg(long, help_heading = "Verdict", hide_short_help = true)]
    min_ok: Option<u64>,
    /// Fraction of operations that must succeed, from 0 to 1; clients then do not retry.
    #[arg(long, value_name = "FRACTION", help_heading = "Verdict", hide_short_help = true)]
    min_ok_fraction: Option<f64>,
}

impl ScenarioFlags {
    /// The value of `--system` or `--compose`.
    pub fn system_file(&self) -> Option<&str> {
        self.system.as_deref().or(self.compose.as_deref())
    }

    /// The flags as a scenario; the seed is not part of it.
    pub fn scenario(&self) -> PartialSettings {
        PartialSettings { init: self.init.clone(), ..self.without_init() }
    }

    /// Like [`PartialSettingsFlags::scenario`], without `--init`.
    pub fn without_init(&self) -> PartialSettings {
        PartialSettings {
            system: self
                .system
                .clone()
                .or_else(|| self.compose.clone())
                .or_else(|| Some(self.node.as_ref()?.program.clone())),
            args: self.node.as_ref().map(|it| it.args.clone()),
            latency: self.latency,
            latency_dist: self.latency_dist,
            topology: self.topology,
            min_ok_fraction: self.min_ok_fraction,
            nodes: self.nodes,
            workload: self.workload.clone().or_else(|| self.commands.clone()),
            consistency: self.consistency.clone(),
            clients: self.clients,
            rate: self.rate,
            keys: self.keys,
            ops_per_key: self.ops_per_key,
            unknowns_per_key: self.unknowns_per_key,
            op_timeout: self.op_timeout,
            faults: self.faults.clone(),
            fault_interval: self.fault_interval,
            fault_duration: self.fault_duration,
            time_limit: self.time_limit,
            start_limit: self.start_limit,
            recovery_limit: self.recovery_limit,
            wall_limit: self.wall_limit,
            mode: self.mode,
            disk: self.disk,
            draws: self.draws,
            date: self.date,
            bug: self.bug.clone(),
            trace: self.no_trace.then_some(false),
            budget: self.budget,
            min_ok: self.min_ok,
            availability: self.availability.then_some(true),
            byzantine: self.byzantine.clone(),
            gst: self.gst,
            heuristics: self.heuristics.as_ref().map(|all| all.iter().copied().collect()),
            options: self.option.iter().cloned().collect(),
            timing: TimingKeys {
                election_timeout_ms_min: self.election_timeout_ms_min,
                election_timeout_ms_max: self.election_timeout_ms_max,
                heartbeat_ms: self.heartbeat_ms,
            },
            ..self.overrides.keys()
        }
    }
}

/// `NAME=VALUE`; a value that is not valid JSON is a string.
pub fn option(text: &str) -> Result<(String, Json), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let value = serde_json::from_str(value).unwrap_or_else(|_| value.into());
    Ok((name.to_owned(), value))
}

pub fn compose(path: &str) -> Result<String, &'static str> {
    cluster::system::is_compose(path.as_ref())
        .then(|| path.to_owned())
        .ok_or("expected a .yml or .yaml file")
}

/// A path in a form that cannot be taken for a built-in name.
pub fn existing(path: &str) -> std::io::Result<String> {
    if std::fs::metadata(path)?.is_dir() {
        // Directories are not embedded in a run. Make the path absolute, so that a replay finds the
        // directory from any working directory.
        return Ok(std::path::absolute(path)?.display().to_string());
    }
    Ok(if path.contains('/') { path.to_owned() } else { format!("./{path}") })
}

/// An enum's variant, by its name in scenario files.
fn variant<T: serde::de::DeserializeOwned>(name: &str) -> serde_json::Result<T> {
    serde_json::from_value(name.into())
}

fn variable(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn disk(text: &str) -> Result<Disk, String> {
    match text {
        "real" => Ok(Disk::Real),
        "forget-unsynced" => Ok(Disk::ForgetUnsynced),
        "late-sync" => Ok(Disk::LateSync),
        _ => Err("expected `late-sync`, `forget-unsynced` or `real`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_of_a_scenario_has_a_flag() {
        let command = <ScenarioFlags as clap::Args>::augment_args(clap::Command::new("run"));
        let flags: Vec<String> = command
            .get_arguments()
            .filter_map(|argument| argument.get_long())
            .map(|flag| flag.replace('-', "_"))
            .collect();
        for key in results::scenario::KEYS {
            // Each command defines its own --seed.
            let known = flags.iter().any(|flag| flag == key)
                || *key == "seed"
                || (*key == "trace" && flags.contains(&"no_trace".to_owned()))
                || (*key == "timing" && flags.contains(&"heartbeat_ms".to_owned()));
            assert!(known, "no flag for {key}");
        }
    }
}
