//! Scenarios: the settings of a run.
//!
//! [`PartialSettings`] holds the keys that a scenario file, a system's defaults or flags set.
//! [`Settings`] has every default filled in, and is stored in `run.json`. The `scenario_keys!`
//! table below defines both structs and the defaults. Unknown keys are rejected: a misspelt key
//! would silently test something else.

mod byzantine;
mod case;
mod choices;
mod episode;
mod fork;
pub mod heuristics;
mod maelstrom;
mod overrides;
mod stored;

use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use protocol::launch::{Disk, Timing};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

pub use byzantine::ByzantineNodes;
pub use case::CaseRun;
pub use choices::{Draws, Mark, Mode, TimingKeys};
pub use episode::{Aftermath, Episode};
pub use fork::Fork;
pub use maelstrom::{LatencyDist, Topology};
pub use overrides::Overrides;

pub use crate::toml_file::parse_toml;

use self::heuristics::Changes;
use crate::power_loss::DiskModel;
use crate::script::{EventTrigger, Expectation, ScriptedFault, ScriptedOp};
use crate::vacuity::MIN_OK_DEFAULT;
use crate::{BudgetLimits, Date, Error, Span};

/// The maximum cluster size.
pub const NODES_MAX: u32 = 63;
/// The maximum number of concurrent clients.
pub const CLIENTS_MAX: u32 = 10_000;
/// The default start date of the virtual clock: 2023-11-14.
const DATE_DEFAULT: Date = Date::from_days(19_675);

/// The prefix that switches off a heuristic, a fault or a command template.
pub const OFF: &str = "no-";

/// The tables of a scenario file for which there is no flag of the same name.
pub const TABLES: &[&str] = &["options", "fault", "op", "expect"];

macro_rules! scenario_keys {
    (
        with_default { $($(#[$doc:meta])* $key:ident: $ty:ty = $default:expr,)* }
        nullable { $($(#[$nullable_doc:meta])* $nullable:ident: $inner:ty,)* }
        optional { $(
            $(#[doc = $text:literal])*
            $(#[serde($attribute:meta)] #[schemars($schema:meta)])?
            $optional:ident: $value:ty,
        )* }
    ) => {
        /// The keys of a scenario file. Each is optional.
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(default, deny_unknown_fields)]
        pub struct PartialSettings {
            $($(#[$doc])* pub $key: Option<$ty>,)*
            /// Raft's timeouts.
            pub timing: TimingKeys,
            $($(#[$nullable_doc])* pub $nullable: Option<$inner>,)*
            $(
                $(#[doc = $text])*
                $(#[serde($attribute)] #[cfg_attr(feature = "schema", schemars($schema))])?
                pub $optional: $value,
            )*
            /// Node options, by the names in `describe` or the system file.
            pub options: BTreeMap<String, Json>,
            /// Additional environment variables of the nodes.
            pub env: BTreeMap<String, String>,
        }

        /// The settings of a run, with every default filled in.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Settings {
            $($(#[$doc])* pub $key: $ty,)*
            $($(#[$nullable_doc])* pub $nullable: Option<$inner>,)*
            /// Raft's timeouts.
            pub timing: Timing,
            /// Node options. An absent one is drawn from the seed or keeps the node's default; a
            /// run's manifest has the drawn values.
            pub options: BTreeMap<String, Json>,
            $($(#[doc = $text])* pub $optional: $value,)*
            /// Additional environment variables of the nodes.
            pub env: BTreeMap<String, String>,
        }

        /// The fields as they are stored. A key that a file lacks gets its default.
        #[derive(serde::Serialize, Deserialize)]
        #[serde(remote = "Settings", default = "Settings::default")]
        struct Fields {
            $($key: $ty,)*
            $($nullable: Option<$inner>,)*
            timing: Timing,
            #[serde(skip_serializing_if = "is_unset")]
            options: BTreeMap<String, Json>,
            $(#[serde(skip_serializing_if = "is_unset")] $optional: $value,)*
            #[serde(skip)]
            env: BTreeMap<String, String>,
        }

        /// The keys that every stored scenario has. Each has a flag.
        pub const KEYS: &[&str] = &[$(stringify!($key),)* $(stringify!($nullable),)* "timing"];

        impl PartialSettings {
            /// These settings, with each key that `over` sets replaced. Tables merge by key.
            #[must_use]
            pub fn overlaid_by(mut self, over: PartialSettings) -> PartialSettings {
                self.options.extend(over.options);
                self.env.extend(over.env);
                PartialSettings {
                    $($key: over.$key.or(self.$key),)*
                    $($nullable: over.$nullable.or(self.$nullable),)*
                    $($optional: if is_set(&over.$optional) { over.$optional } else { self.$optional },)*
                    timing: self.timing.overlaid_by(over.timing),
                    options: self.options,
                    env: self.env,
                }
            }

            /// The names of the keys that are set.
            pub fn keys(&self) -> Vec<&'static str> {
                let all = [
                    $((stringify!($key), self.$key.is_some()),)*
                    $((stringify!($nullable), self.$nullable.is_some()),)*
                    $((stringify!($optional), is_set(&self.$optional)),)*
                    ("timing", is_set(&self.timing)),
                    ("options", is_set(&self.options)),
                    ("env", is_set(&self.env)),
                ];
                all.into_iter().filter_map(|(key, is_set)| is_set.then_some(key)).collect()
            }

            fn fill_in(self) -> Settings {
                Settings {
                    $($key: self.$key.unwrap_or_else(|| $default),)*
                    $($nullable: self.$nullable,)*
                    $($optional: self.$optional,)*
                    timing: self.timing.resolve(),
                    options: self.options,
                    env: self.env,
                }
            }
        }
    };
}

// `PartialSettings::with_mode_defaults` has the defaults that differ in lockstep.
scenario_keys! {
    with_default {
        /// The system under test: a built-in name or the path of a system file. Default: `raft`.
        system: String = "raft".to_string(),
        /// The cluster size. Default: 5.
        nodes: u32 = 5,
        /// The clients' workload. Default: `register`.
        workload: String = "register".to_string(),
        /// The isolation level to check transactions against. Default: the system's promise.
        consistency: String = String::new(),
        /// Concurrent clients. Default: 10; in lockstep 12.
        clients: u32 = 10,
        /// Active keys; a retired key is replaced by a fresh one. Default: 5; in lockstep 2.
        keys: u32 = 5,
        /// Operations after which a key is retired. Default: 500.
        ops_per_key: u32 = 500,
        /// Indeterminate operations after which a key is retired. Default: 8.
        unknowns_per_key: u32 = 8,
        /// The clients' request timeout. Default: 1s; in lockstep 250ms.
        op_timeout: Span = Span(Duration::from_secs(1)),
        /// Names of faults and fault groups; empty for none. Default: `all`.
        faults: Vec<String> = vec!["all".to_string()],
        /// The mean interval between fault injections. Default: 1500ms; in lockstep 300ms.
        fault_interval: Span = Span(Duration::from_millis(1_500)),
        /// The mean duration of a fault. Default: 2s; in lockstep 500ms.
        fault_duration: Span = Span(Duration::from_secs(2)),
        /// The duration of the workload under faults. Default: 60s; in lockstep 4s.
        time_limit: Span = Span(Duration::from_mins(1)),
        /// The timeout for the nodes to become ready at first start. Default: 60s.
        start_limit: Span = Span(Duration::from_mins(1)),
        /// The timeout for the healed cluster to make progress. Default: 30s.
        recovery_limit: Span = Span(Duration::from_secs(30)),
        /// The transport and clock of the run. Default: `tcp`.
        mode: Mode = Mode::Tcp,
        /// The disk model in lockstep without ptrace, if the node supports it. With `late-sync`,
        /// fsync has latency and a kill loses unsynced writes; `forget-unsynced` has only the loss;
        /// `real` has neither. Default: `late-sync`.
        disk: Disk = Disk::LateSync,
        /// In lockstep, the input from which random latency, loss and fsync time are derived,
        /// together with the seed: the event's sequence number (`by-number`) or its virtual time
        /// (`by-time`). Default: `by-number`.
        draws: Draws = Draws::ByNumber,
        /// The start date of the virtual clock in lockstep under ptrace. Default: 2023-11-14.
        date: Date = DATE_DEFAULT,
        /// Seeded bugs to enable, by their names in `describe`. Default: none.
        bug: Vec<String> = Vec::new(),
        /// Whether nodes write traces, if they can. Default: true.
        trace: bool = true,
        /// The time and memory limit of the checks. Default: `60s,4GiB`.
        budget: BudgetLimits = BudgetLimits::default(),
        /// With fewer successful operations, the run is vacuous. Default: 100; in lockstep 20.
        min_ok: u64 = MIN_OK_DEFAULT,
    }
    nullable {
        /// The seed of all random choices; the harness draws one if it is absent.
        seed: u64,
        /// Total operations per second. Without it, or with infinity, clients run in a closed loop.
        /// Default in lockstep: 100.
        rate: f64,
        /// The wall-clock limit of the whole run. The [default](Settings::wall_limit) is derived
        /// from the other limits.
        wall_limit: Span,
    }
    optional {
        /// Scripted faults, in addition to the random ones.
        fault: Vec<ScriptedFault>,
        /// Scripted operations. If there are any, clients issue no others.
        op: Vec<ScriptedOp>,
        /// The failure that the scenario is known to reproduce. A run does not store the expected
        /// signature.
        expect: Option<Expectation>,
        /// The outcome that the scenario must have as a regression test.
        mark: Option<Mark>,
        /// The states that power loss can leave in lockstep under ptrace.
        disk_model: Option<DiskModel>,
        /// Whether faults stay within `model.tolerates`, and the majority must make progress.
        availability: Option<bool>,
        /// The global stabilisation time. The harness replaces it by a scripted fault.
        gst: Option<Span>,
        /// The initial state of the workload's objects, as `check --init` takes it.
        #[serde(deserialize_with = "any_as_text")]
        #[schemars(with = "Json")]
        init: Option<String>,
        /// The nodes that need not follow the protocol.
        byzantine: Option<ByzantineNodes>,
        /// Whether the Byzantine nodes have twins even if the `twins` fault is not selected.
        twins: bool,
        /// The path of the user's own build of the system.
        binary: Option<String>,
        /// The version or path to which the nodes switch during the run.
        upgrade_to: Option<String>,
        /// Whether the nodes switch back after the upgrade.
        rollback: bool,
        /// Changes of seed during a lockstep run, in order of time.
        branch: Vec<Fork>,
        /// The number of variants to run when the scenario is used as a regression test.
        variants: Option<u32>,
        /// Changes to the default heuristics, in order: `NAME` or `no-NAME`.
        heuristics: Option<Changes>,
        /// Arguments that are appended to the nodes' command.
        args: Option<Vec<String>>,
        /// The mean added latency of stdio messages, except those from and to clients.
        latency: Option<Span>,
        /// The distribution of `latency`. Default: `constant`.
        latency_dist: Option<LatencyDist>,
        /// The topology of the `broadcast` workload. Default: `grid`.
        topology: Option<Topology>,
        /// The fraction of operations that must succeed. Clients then do not retry.
        min_ok_fraction: Option<f64>,
        /// Episodes. If there are any, they determine all faults and operations of the workload.
        episode: Option<Vec<Episode>>,
        /// A case of the Raft suite, which the seed varies. Its script replaces the random faults.
        situation: Option<String>,
        /// A case of the Raft suite, which is run and judged as by `conform --raft`.
        case: Option<CaseRun>,
        /// Whether a node name that has stood for the leader keeps its node in the rest of the script.
        keep_roles: Option<bool>,
        /// Whether a JVM runs copies of its classes that have sites. Default: if the run uses sites.
        jvm_sites: Option<bool>,
    }
}

/// Whether an optional key has a value.
fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    !is_set(value)
}

/// Reads a string as itself, and any other value as its JSON text.
fn any_as_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let text = |value: Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Ok(Option::deserialize(from)?.map(text))
}

impl Default for Settings {
    fn default() -> Self {
        PartialSettings::default().fill_in()
    }
}

impl PartialSettings {
    /// Lockstep runs are short and dense by default, since many short runs find more bugs than one
    /// long run. Short election timeouts give many elections. The request timeout is shorter than
    /// the time until a partitioned leader steps down, so some clients write to the new leader
    /// while the old one still serves requests.
    fn with_mode_defaults(self) -> PartialSettings {
        if self.mode != Some(Mode::Lockstep) {
            return self;
        }
        let span = |ms| Some(Span(Duration::from_millis(ms)));
        let mut timing = self.timing;
        if (timing.election_timeout_ms_min, timing.election_timeout_ms_max) == (None, None) {
            timing.election_timeout_ms_min = Some(150);
            timing.election_timeout_ms_max = Some(300);
        }
        PartialSettings {
            timing,
            clients: self.clients.or(Some(12)),
            op_timeout: self.op_timeout.or(span(250)),
            keys: self.keys.or(Some(2)),
            rate: self.rate.or(Some(100.0)),
            fault_interval: self.fault_interval.or(span(300)),
            fault_duration: self.fault_duration.or(span(500)),
            time_limit: self.time_limit.or(span(4_000)),
            min_ok: self.min_ok.or(Some(20)),
            ..self
        }
    }

    /// Reads a scenario file.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Config`] with line and column, and the known keys if one is unknown.
    pub fn read(path: &Path) -> Result<PartialSettings, Error> {
        let text = std::fs::read_to_string(path).map_err(Error::io("read", path))?;
        parse_toml(&text, path)
    }

    /// Fills in the defaults and validates the result.
    ///
    /// # Errors
    /// [`Error::Setting`] names the first invalid key.
    pub fn resolve(self) -> Result<Settings, Error> {
        let mut settings = self.with_mode_defaults().fill_in();
        // `rate = inf` removes a default rate.
        settings.rate = settings.rate.filter(|rate| *rate != f64::INFINITY);
        settings.args.take_if(|args| args.is_empty());
        settings.check()?;
        Ok(settings)
    }
}

impl Settings {
    /// The defaults of a mode.
    pub fn of_mode(mode: Mode) -> Settings {
        let keys = PartialSettings { mode: Some(mode), ..PartialSettings::default() };
        keys.with_mode_defaults().fill_in()
    }

    /// The value of `heuristics`; empty if it is not set.
    pub fn heuristics(&self) -> Changes {
        self.heuristics.unwrap_or_default()
    }

    /// Switches on heuristics or drawn settings, except those that are switched off.
    pub fn suggest(&mut self, suggested: impl IntoIterator<Item: Into<heuristics::Change>>) {
        let suggested = Changes::from_iter(suggested);
        if !suggested.is_empty() {
            self.heuristics.get_or_insert_default().suggest(suggested);
        }
    }

    /// Returns the settings that are left to the seed, and no longer leaves them.
    pub fn take_open(&mut self) -> heuristics::Open {
        let open = self.heuristics().open();
        self.heuristics.iter_mut().for_each(|it| it.close(open));
        open
    }

    /// The wall-clock limit of the whole run. The default is generous, since the speed of virtual
    /// time depends on the system.
    pub fn wall_limit(&self) -> Duration {
        let derived = match self.mode {
            Mode::Lockstep => {
                Duration::from_mins(2).saturating_add(self.time_limit.0.saturating_mul(5))
            }
            Mode::Tcp | Mode::Stdio => Duration::from_mins(5)
                .saturating_add(self.start_limit.0)
                .saturating_add(self.time_limit.0)
                .saturating_add(self.recovery_limit.0),
        };
        self.wall_limit.map_or(derived, |limit| limit.0)
    }

    /// Validates the keys and their combination.
    ///
    /// # Errors
    /// [`Error::Setting`] names the first invalid key.
    pub fn check(&self) -> Result<(), Error> {
        let within = |key: &str, value: u32, max: u32| {
            if (1..=max).contains(&value) {
                Ok(())
            } else {
                Err(Error::setting(&format!("{key} = {value}"), format!("from 1 to {max}")))
            }
        };

        self.check_forks()?;
        self.check_episodes()?;
        within("nodes", self.nodes, NODES_MAX)?;
        within("clients", self.clients, CLIENTS_MAX)?;
        within("keys", self.keys, u32::MAX)?;
        within("ops_per_key", self.ops_per_key, u32::MAX)?;
        within("unknowns_per_key", self.unknowns_per_key, u32::MAX)?;

        for (key, span) in [
            ("op_timeout", self.op_timeout),
            ("fault_interval", self.fault_interval),
            ("fault_duration", self.fault_duration),
            ("time_limit", self.time_limit),
            ("start_limit", self.start_limit),
            ("recovery_limit", self.recovery_limit),
            ("wall_limit", Span(self.wall_limit())),
        ] {
            if span.0.is_zero() {
                return Err(Error::setting(&format!("{key} = \"{span}\""), "a positive duration"));
            }
        }

        if let Some(rate) = self.rate
            && !(rate.is_finite() && rate > 0.0)
        {
            let wanted = "a number of operations per second above 0";
            return Err(Error::setting(&format!("rate = {rate}"), wanted));
        }
        if let Some(fraction) = self.min_ok_fraction.filter(|it| !(0.0..=1.0).contains(it)) {
            return Err(Error::setting(&format!("min_ok_fraction = {fraction}"), "from 0 to 1"));
        }

        let Timing { election_timeout_ms_min: min, election_timeout_ms_max: max, heartbeat_ms } =
            self.timing;
        if heartbeat_ms == 0 || heartbeat_ms >= min || min >= max {
            let given = format!(
                "heartbeat_ms = {heartbeat_ms}, election_timeout_ms_min = {min}, \
                 election_timeout_ms_max = {max}"
            );
            let wanted = "a usable timing: 0 < heartbeat < shortest < longest election timeout";
            return Err(Error::setting(&given, wanted));
        }

        self.fault.iter().try_for_each(ScriptedFault::validate)?;
        self.op.iter().flat_map(|op| &op.when).try_for_each(EventTrigger::validate)?;
        match self.op.iter().find(|op| op.client >= self.clients) {
            None => Ok(()),
            Some(op) => {
                let given = format!("client = {} of an operation", op.client);
                Err(Error::setting(&given, format!("below clients = {}", self.clients)))
            }
        }
    }
}

/// One seed, `7`, or a half-open range, `1..51`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seeds(pub std::ops::Range<u64>);

impl FromStr for Seeds {
    type Err = Error;
    fn from_str(text: &str) -> Result<Seeds, Error> {
        let wanted = "a seed such as `7`, or a half-open range such as `1..51`";
        let number = |text: &str| text.parse::<u64>().map_err(|_| ());
        let range = match text.split_once("..") {
            Some((first, end)) => number(first).and_then(|first| Ok(first..number(end)?)),
            None => number(text).and_then(|seed| Ok(seed..seed.checked_add(1).ok_or(())?)),
        };
        match range {
            Ok(range) if !range.is_empty() => Ok(Seeds(range)),
            _ => Err(Error::setting(text, wanted)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<PartialSettings, Error> {
        parse_toml(text, Path::new("s.toml"))
    }

    #[test]
    fn flags_win_over_the_file_and_defaults_fill_the_rest() {
        let file = parse(
            "nodes = 3\nclients = 4\nfaults = []\ntime_limit = \"20s\"\nrate = 100.0\n\
             bug = [\"no-vote\"]\n[timing]\nheartbeat_ms = 20\n[options]\na = 1\nb = 2\n",
        )
        .unwrap();
        let flags = PartialSettings {
            clients: Some(7),
            timing: TimingKeys { election_timeout_ms_max: Some(900), ..TimingKeys::default() },
            options: [("b".to_owned(), Json::from(3))].into(),
            ..PartialSettings::default()
        };
        let resolved = file.overlaid_by(flags).resolve().unwrap();
        assert_eq!((resolved.nodes, resolved.clients, resolved.keys), (3, 7, 5));
        assert_eq!(resolved.faults, Vec::<String>::new());
        assert_eq!(resolved.time_limit.0, Duration::from_secs(20));
        let Timing { election_timeout_ms_max, heartbeat_ms, .. } = resolved.timing;
        assert_eq!((election_timeout_ms_max, heartbeat_ms), (900, 20));
        assert_eq!(resolved.rate, Some(100.0));
        assert_eq!(Json::from_iter(resolved.options), serde_json::json!({ "a": 1, "b": 3 }));
    }

    #[test]
    fn explicit_keys_win_over_lockstep_defaults() {
        let resolved = |text: &str| parse(text).unwrap().resolve().unwrap();
        let plain = resolved("mode = \"lockstep\"");
        assert_eq!(plain, Settings::of_mode(Mode::Lockstep));
        assert_eq!((plain.rate, plain.time_limit.0), (Some(100.0), Duration::from_secs(4)));
        let said = resolved("mode = \"lockstep\"\nrate = inf\ntime_limit = \"1m\"\nkeys = 9");
        assert_eq!((said.rate, said.time_limit.0, said.keys), (None, Duration::from_mins(1), 9));
        assert_eq!(resolved("mode = \"stdio\"").clients, Settings::default().clients);
    }

    #[test]
    fn errors_name_line_column_and_expected_value() {
        for (text, expected) in [
            (
                "nodes = 3\nnode = 4\n",
                "s.toml:2:1: unknown field `node`: did you mean `mode` or `nodes`?",
            ),
            ("\ntime_limit = 60\n", "s.toml:2:14: "),
            ("time_limit = \"60\"", "`60` is not a duration"),
            ("nodes = ", "s.toml:1:"),
            ("[timing]\nheartbeat = 3\n", "s.toml:2:1: unknown field `heartbeat`"),
            ("mode = \"udp\"", "there are tcp, stdio, lockstep"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text:?} gives {error}");
        }
    }

    #[test]
    fn invalid_values_are_named() {
        for (text, expected) in [
            ("nodes = 0", "`nodes = 0` is not from 1 to 63"),
            ("time_limit = \"0s\"", "time_limit"),
            ("rate = nan", "rate"),
            ("[timing]\nheartbeat_ms = 5000", "heartbeat_ms = 5000"),
        ] {
            let error = parse(text).unwrap().resolve().unwrap_err().to_string();
            assert!(error.contains(expected), "{text:?} gives {error}");
        }
    }

    #[test]
    fn a_resolved_scenario_round_trips_and_every_key_is_listed() {
        let resolved = Settings { seed: Some(u64::MAX), ..Settings::default() };
        let json = serde_json::to_value(&resolved).unwrap();
        for key in KEYS {
            assert!(json.get(key).is_some(), "{key}");
        }
        assert_eq!(json.as_object().unwrap().len(), KEYS.len());
        assert_eq!(serde_json::from_value::<Settings>(json.clone()).unwrap(), resolved);
        let mut older = json;
        older.as_object_mut().unwrap().remove("start_limit");
        assert_eq!(serde_json::from_value::<Settings>(older).unwrap(), resolved);
    }

    #[test]
    fn seeds() {
        for (text, expected) in [
            ("7", Some(7..8)),
            ("1..51", Some(1..51)),
            ("5..5", None),
            ("x", None),
            ("-1", None),
            ("18446744073709551615", None),
        ] {
            assert_eq!(text.parse::<Seeds>().ok().map(|seeds| seeds.0), expected, "{text}");
        }
    }

    /// `docs/reference/scenarios.md` has only the keys without a flag. The schema has them all.
    #[test]
    fn the_documentation_names_real_keys_and_every_table() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
        let page = std::fs::read_to_string(docs.join("reference/scenarios.md")).unwrap();
        let schema = std::fs::read_to_string(docs.join("schemas/scenario.json")).unwrap();
        let schema: serde_json::Value = serde_json::from_str(&schema).unwrap();

        let introduction = page.split("\n## ").next().unwrap();
        let rows = introduction.lines().filter_map(|line| line.strip_prefix("| `"));
        let listed: Vec<&str> =
            rows.map(|row| row.split('`').next().unwrap().trim_matches(['[', ']'])).collect();
        assert!(!listed.is_empty());
        for key in listed.iter().chain(KEYS) {
            assert!(schema["properties"].get(*key).is_some(), "the schema lacks `{key}`");
        }

        assert!(page.contains("`mark = \"must-stay-fixed\"`"));
        for table in TABLES {
            assert!(
                ["[[", "["].iter().any(|open| page.contains(&format!("`{open}{table}"))),
                "{table}"
            );
        }
    }
}
