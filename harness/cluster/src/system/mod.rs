//! The system under test: its system file, and the launch settings of its nodes.
//!
//! A system file is TOML. It gives the nodes' command with placeholders, the framing of peer
//! messages, and the fault model that the system claims to tolerate. Unknown keys are rejected with
//! file and line. The built-in systems, including `raft`, are such files too.

mod addresses;
mod advice;
pub mod api;
mod backend;
mod built_in;
mod byzantine;
mod compose;
mod container;
mod directory;
mod error;
pub mod image;
mod install;
pub mod kit;
mod lab;
pub mod maelstrom;
mod names;
mod paths;
pub mod sql;
mod tables;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use checker::families::{self, Family};
use protocol::NodeId;
use protocol::describe::{Describe, NodeOption};
use protocol::framing::Framing;
use results::Span;
use results::manifest::PeerDelivery;
use results::scenario::{Mode, PartialSettings};
use results::spelling;
use serde::{Deserialize, Serialize};
use workloads::Keys;

use crate::net::Ports;
pub use addresses::readdress;
pub use backend::Backend;
use built_in::{BUILT_IN, File};
pub use byzantine::Byzantine;
pub use cache::sdk_library;
pub use compose::yaml::parse as parse_yaml;
pub use compose::{env_file, translated};
pub use container::{Container, Volume, is_compose, keys_of, recall_images};
pub use directory::{SYSTEM_FILE, as_typed, file_of, is_solution};
pub use error::SystemError;
pub use install::build::{assume_built, build, build_client, build_decoder, force_rebuilds};
pub use install::cache;
pub use install::upgrade::Upgrade;
pub use options::Options;
pub use paths::originals;
pub use paths::placeholder::{Places, fill};
pub use paths::portable::Portable;
pub use paths::relocation::{Relocation, rebased};
pub use paths::unpacked::Unpacked;
pub use tables::action::{Action, Step, StepKind};
pub use tables::client::Client;
pub use tables::command_lines::{ClientCommand, CommandLine, CommandLines, Sign};
pub use tables::http::{Exchange, Http, Request};
pub use tables::known_bug::{KnownBug, Steps, vague_quotation};
pub use tables::membership::{Membership, Restart, RestartData};
pub use tables::promises::{Conditional, Promises, Reads};
pub use tables::roles::{
    Commands, MAIN_PROCESS, NodeSpec, Process, RestartPolicy, Role, Roles, Tests,
};
pub use tables::sites::Sites;
pub use tables::templates::{FileTemplate, Join, file_path};
pub use tables::timing::{ElectionTimeouts, spread_rate};
pub use tables::user::User;
pub use tables::{model, observer, options, test_commands};

/// The system file of a plain Maelstrom node, without its name and command.
const MAELSTROM_NODE: &str = "name = ''\nmodes = ['stdio']\nmaelstrom = true\n\
    model = { family = 'none', durable = false, retry_safe = false, peer_delivery = 'lossy' }";

/// A system file.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct System {
    /// The system's name in run records.
    pub name: String,
    /// A node's program and arguments, with placeholders such as `{id}` and `{data_dir}`.
    #[serde(default)]
    pub command: Vec<String>,
    /// The container image of the nodes.
    #[serde(default)]
    pub image: Option<String>,
    /// Present if the file is the translation of a Compose file.
    #[serde(skip)]
    pub compose: Option<compose::Translation>,
    /// The environment variables that the Compose translation read.
    #[serde(skip)]
    pub variables: BTreeMap<String, Option<String>>,
    /// Commands that initialise a node's data directory.
    #[serde(default)]
    pub init: Commands,
    /// Additional processes of each node.
    #[serde(default)]
    pub processes: BTreeMap<String, Process>,
    /// Groups of nodes with their own launch settings.
    #[serde(default)]
    pub roles: Roles,
    /// The user that the nodes' commands run as.
    #[serde(default)]
    pub user: Option<User>,
    /// Programs that must be installed, and how to install each.
    #[serde(default)]
    pub requires: BTreeMap<String, String>,
    /// Directories that are searched before `PATH`.
    #[serde(default)]
    pub path: Vec<String>,
    /// A command that builds the program before a run.
    #[serde(default)]
    pub build: Vec<String>,
    /// The output of `build`. It is cached if the system has `build_inputs`, or is a release in `{cache_dir}`.
    #[serde(default)]
    pub builds: String,
    /// The files and directories whose change triggers a rebuild of `builds`.
    #[serde(default)]
    pub build_inputs: Vec<String>,
    /// The part of `command` that `--binary` replaces. Default: `builds`, else the program.
    #[serde(default)]
    pub binary: String,
    /// Whether nodes get files for the assertions of the Antithesis SDK.
    #[serde(default)]
    pub antithesis: bool,
    /// Addresses to replace in the text files of containers' volumes.
    #[serde(default)]
    pub addresses: BTreeMap<String, String>,
    /// The scenario's `[env]`: literal values that override `env`, for nodes only.
    #[serde(skip)]
    pub scenario_env: BTreeMap<String, String>,
    /// The scenario's `upgrade_to`.
    #[serde(skip)]
    pub upgrade: Option<Upgrade>,
    /// The version under test. `--system NAME@VERSION` overrides it.
    #[serde(default)]
    pub version: Option<String>,
    /// The timeout of each build command.
    #[serde(default = "half_an_hour")]
    pub build_limit: Span,
    /// A command that prints the nodes' version, features and seeded bugs as JSON.
    #[serde(default)]
    pub describe: Vec<String>,
    /// The modes that the nodes support: `tcp`, `stdio`, `lockstep`.
    #[serde(default = "tcp_only")]
    pub modes: Vec<String>,
    /// How peers frame their messages on TCP.
    #[serde(default)]
    pub peer_framing: Framing,
    /// Added to the environment that nodes inherit.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Additions to `env`, by the first version that gets them.
    #[serde(default)]
    env_since: BTreeMap<String, BTreeMap<String, String>>,
    /// The optional parts of the node contract that the nodes implement, in addition to any that
    /// `describe` lists.
    #[serde(default)]
    pub features: Option<Vec<String>>,
    /// If not empty, the nodes write a partial trace, of which only these events are judged.
    #[serde(default)]
    pub trace_events: Vec<String>,
    /// Whether clients use strings or integers as keys. Default: `text`, but `integers` for plain
    /// Maelstrom nodes.
    #[serde(default)]
    pub keys: Option<Keys>,
    /// The nodes' tunable options, in addition to any that `describe` lists.
    #[serde(default)]
    pub options: BTreeMap<String, NodeOption>,
    /// The nodes' fixed election timeouts, which override the requested ones.
    #[serde(default)]
    pub timing: Option<ElectionTimeouts>,
    /// Whether to follow Maelstrom exactly: node ids start at `n0`, and the `init` message has no
    /// extra fields.
    #[serde(default)]
    pub maelstrom: bool,
    /// How many leaders a term may have.
    #[serde(default)]
    pub terms: Terms,
    /// The ports that nodes listen on. If set, each node gets a network namespace.
    #[serde(default)]
    pub ports: Ports,
    /// The client program, which translates requests to the server's own protocol.
    #[serde(default)]
    pub client: Option<Client>,
    /// Test commands, as an alternative to a generated workload.
    #[serde(default)]
    pub commands: Option<test_commands::TestCommands>,
    /// Templates of the server's commands, for the workload `api`.
    #[serde(default, rename = "api")]
    api_table: Option<Box<api::Table>>,
    /// The compiled `api_table`.
    #[serde(skip)]
    pub api: Option<std::sync::Arc<api::Api>>,
    /// Administrative operations that the nemesis can request.
    #[serde(default)]
    pub action: BTreeMap<String, Action>,
    /// The actions that were removed, because they cannot run beside test commands.
    #[serde(skip)]
    pub actions_for_workloads: Vec<String>,
    /// This system's defaults for scenario settings, except scripts, expectations and `gst`.
    #[serde(default)]
    pub defaults: Option<Box<PartialSettings>>,
    /// Overrides `defaults` in `soak` and `score`.
    #[serde(default)]
    pub search_defaults: Option<Box<PartialSettings>>,
    /// The numbers of nodes from which a search draws.
    #[serde(default)]
    pub sizes: Vec<u32>,
    /// Strings whose appearance in a node's log is a violation.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// Parts of the messages of errors that a node may survive without a finding, such as the class
    /// of an exception that ends a thread.
    #[serde(default)]
    pub allow_uncaught: Vec<String>,
    /// Open upstream bugs.
    #[serde(default)]
    pub known_bug: Vec<KnownBug>,
    /// A node that exits with one of these strings at the end of its log is restarted.
    #[serde(default)]
    pub transient_errors: Vec<String>,
    /// The cases and rules of `conform` whose situation cannot occur in this system, each with the
    /// reason. Such a case still runs, and is skipped if no run reaches its situation.
    #[serde(default)]
    pub impossible_cases: BTreeMap<String, String>,
    /// What this setup leaves untested, which each verdict then lists.
    #[serde(default)]
    pub not_covered: Vec<String>,
    /// The signal of a graceful shutdown, with placeholders.
    #[serde(default)]
    pub stop_signal: Option<String>,
    /// Templates of files in each node's directory, by path.
    #[serde(default)]
    pub files: BTreeMap<String, FileTemplate>,
    /// Paths outside the node directories that nodes may share, or keep across a power loss.
    #[serde(default)]
    pub outside_paths: Vec<String>,
    /// The definitions of the `{join.NAME}` placeholders, which list the nodes.
    #[serde(default)]
    pub join: BTreeMap<String, Join>,
    /// Log patterns and decoders that derive trace events from unmodified nodes.
    #[serde(default)]
    pub observer: observer::Observers,
    /// How membership changes affect processes.
    #[serde(default)]
    pub membership: Option<Membership>,
    /// Alternative ways to start a node, for rejoining and recovery.
    #[serde(default)]
    pub restart: BTreeMap<String, Restart>,
    /// The code in which threads can be stalled, and coverage is measured.
    #[serde(default)]
    pub sites: Sites,
    /// The guarantees to check: read consistency, isolation level, durability and finality.
    #[serde(default)]
    pub promises: Promises,
    /// The protocol family and fault model: how many nodes may fail, and the assumptions about
    /// storage, retries and message delivery.
    pub model: model::Model,
}

/// How many leaders a term may have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Terms {
    /// One, as in Raft.
    #[default]
    OneLeader,
    /// Several in succession, ordered by node id, as in openraft by default.
    SeveralLeaders,
}

/// The requests beyond Maelstrom's protocol that the harness may send. A node need not implement
/// them, but must survive them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extensions {
    pub hello: bool,
    pub status: bool,
    /// For client programs only: prepares the system, and reports when a node is ready.
    pub setup: bool,
    /// For client programs only: unseals or joins a node.
    pub after_start: bool,
}

impl Extensions {
    /// Only Maelstrom's messages.
    pub const NONE: Extensions =
        Extensions { hello: false, status: false, setup: false, after_start: false };
}

/// The node ids for a cluster of `count` nodes. They start at `n1` if the system cannot be loaded.
pub fn node_names(system: &str, count: u32) -> Vec<NodeId> {
    System::load(system).map_or_else(|_| names(1, count), |system| system.nodes(count))
}

fn names(first: u32, count: u32) -> Vec<NodeId> {
    (first..first + count).map(|node| NodeId::new(format!("n{node}"))).collect()
}

fn half_an_hour() -> Span {
    Span(Duration::from_mins(30))
}

fn tcp_only() -> Vec<String> {
    vec!["tcp".to_owned()]
}

/// Splits `NAME@VERSION`. The name of an existing file is not split.
pub fn split_version(name: &str) -> (&str, Option<&str>) {
    match name.rsplit_once('@') {
        Some((system, version)) if !Path::new(name).exists() => (system, Some(version)),
        _ => (name, None),
    }
}

/// The name or path in `NAME@VERSION`.
pub fn without_version(name: &str) -> &str {
    let (name, _) = split_version(name);
    name
}

/// Whether the path is an executable file without the extension `.toml`.
fn is_program(path: &Path) -> bool {
    let is_toml = path.extension().is_some_and(|ending| ending == "toml");
    !is_toml && std::fs::metadata(path).is_ok_and(|file| file.is_file() && file.mode() & 0o111 != 0)
}

fn is_outside_path(path: &str) -> bool {
    let is_own = path.contains("{data_dir}") || path.contains("{node_dir}");
    path.starts_with(['/', '{']) && !path.contains('*') && !is_own
}

/// The text of a built-in system's file.
pub fn built_in_text(name: &str) -> Option<&'static str> {
    BUILT_IN.iter().find(|it| it.0 == name).map(|it| it.1)
}

/// The embedded files of a built-in system.
fn files_of(name: &str) -> Option<&'static [File]> {
    BUILT_IN.iter().find(|(known, ..)| *known == name).map(|(_, _, files)| *files)
}

/// Names of the built-in systems.
pub fn built_in_names() -> Vec<&'static str> {
    BUILT_IN.iter().map(|(name, ..)| *name).collect()
}

impl System {
    /// Loads a built-in system by name, or a system file, Compose file, Maelstrom node or directory
    /// by path. A suffix `@VERSION` selects a version.
    ///
    /// # Errors
    /// The system is unknown, or its file is unreadable or invalid.
    pub fn load(name: &str) -> Result<System, SystemError> {
        let (name_or_path, version) = split_version(name);
        System::load_latest(&file_of(name_or_path)?)?.at_version(name_or_path, version)
    }

    /// Like [`System::load`], for a run with this workload, or with the default one.
    ///
    /// # Errors
    /// As for [`System::load`].
    pub fn load_for(name: &str, workload: Option<&str>) -> Result<System, SystemError> {
        match is_compose(name.as_ref()) && workload.is_none_or(|it| it == test_commands::WORKLOAD) {
            true => System::of_compose(name.as_ref(), true),
            false => System::load(name),
        }
    }

    fn load_latest(name_or_path: &str) -> Result<System, SystemError> {
        if let Some((name, text, _)) = BUILT_IN.iter().find(|(name, ..)| *name == name_or_path) {
            return System::parse(text, &format!("built-in system {name}"));
        }
        let path = Path::new(name_or_path);
        if is_compose(path) {
            return System::of_compose(path, false);
        }
        if !path.exists() && !name_or_path.contains('/') && !name_or_path.ends_with(".toml") {
            let source = "`whitewater list systems`, or give the path of a system file";
            let hint = advice::file_named(name_or_path)
                .unwrap_or_else(|| spelling::hint(name_or_path, built_in_names(), source));
            return Err(SystemError::Unknown { name: name_or_path.to_owned(), hint });
        }
        let unreadable = |source| SystemError::Unreadable { path: path.to_owned(), source };
        let bytes = std::fs::read(path).map_err(unreadable)?;
        let text = String::from_utf8(bytes).map_err(|error| {
            unreadable(std::io::Error::new(std::io::ErrorKind::InvalidData, error))
        });
        let parsed = text.and_then(|text| System::parse(&text, &path.display().to_string()));
        match parsed {
            Err(_) if is_program(path) => Ok(System::of_node(path).through_link(path)),
            parsed => parsed,
        }
    }

    /// The implicit system for a bare executable, which must speak Maelstrom's protocol.
    fn of_node(path: &Path) -> System {
        let name = path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
        let file = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
        System {
            name,
            command: vec![format!("{{system_dir}}/{file}")],
            ..toml::from_str(MAELSTROM_NODE).expect("it is a system file")
        }
    }

    /// Reads a system file's text; `origin` names it in errors.
    ///
    /// # Errors
    /// [`SystemError::Malformed`] with line and column.
    pub fn parse(text: &str, origin: &str) -> Result<System, SystemError> {
        System::parse_from(text, origin, &|| vec![(origin.to_owned(), text.to_owned())])
    }

    /// `sources` gives the names and texts of the files that the user wrote.
    fn parse_from(
        text: &str,
        origin: &str,
        sources: &dyn Fn() -> Vec<(String, String)>,
    ) -> Result<System, SystemError> {
        let mut system: System = parse_toml(text, origin)
            .map_err(advice::with_remedy)
            .map_err(SystemError::Malformed)?;
        system
            .validate_names()
            .map_err(|why| SystemError::Malformed(format!("{origin}: {why}")))?;
        system.adopt_api().map_err(|it| SystemError::Malformed(it.located(&sources())))?;
        if system.command.is_empty() && system.roles.is_empty() && system.image.is_none() {
            return Err(SystemError::Malformed(format!(
                "{origin}: `command` is empty or missing: give the program and its arguments, such as \
                 [\"./my-node\", \"--config\", \"{{config}}\"]"
            )));
        }

        // Scripts and expectations belong to one scenario. A recorded one stores `gst` as a `[[fault]]`,
        // so a replay would inject that fault twice.
        let mut defaults =
            system.defaults.iter().chain(&system.search_defaults).flat_map(|it| it.keys());
        if let Some(key) = defaults.find(|it| ["gst", "fault", "op", "expect", "mark"].contains(it))
        {
            return Err(SystemError::Malformed(format!(
                "{origin}: `{key}` cannot be a default: give it in a scenario"
            )));
        }

        system.imply_promises();
        let observers = system.observer.validate(&system.ports);
        observers.map_err(|why| SystemError::Malformed(format!("{origin}: {why}")))?;
        system
            .adopt_client()
            .and_then(|()| system.validate_sql())
            .and_then(|()| system.adopt_actions())
            .and_then(|()| system.validate_membership())
            .and_then(|()| system.validate_promises())
            .and_then(|()| system.validate_roles())
            .and_then(|()| system.validate_containers())
            .and_then(|()| system.validate_requirements())
            .map_err(|why| SystemError::Malformed(format!("{origin}: {why}")))?;

        let wrong = match &system.client {
            _ if system.trace_events.iter().any(|event| event == "start") => Some(
                "`trace_events` declares a partial trace: remove `start`, or the key for a complete one",
            ),
            _ if !system.trace_events.is_empty() && system.is_observed() => {
                Some("`trace_events` is for nodes that write traces; observers declare their own")
            }
            _ if (system.observer.state_lines || system.observer.library.is_some())
                && *system.family() != families::raft::FAMILY =>
            {
                Some("`observer.state_lines` and `observer.library` are only for Raft")
            }
            _ if system.builds.is_empty() && !system.build_inputs.is_empty() => {
                Some("`build_inputs` needs `builds`: without it, `build` runs every time")
            }
            _ if system.outside_paths.iter().any(|it| !is_outside_path(it)) => Some(
                "`outside_paths` are absolute paths without `*`, such as \"/var/cache/db\" or \
                 \"{system_dir}/shared\"; a directory covers all files below it",
            ),
            Some(_) if !system.has_networks() => {
                Some("`client` needs `ports`, the ports that nodes listen on")
            }
            Some(client) if client.kinds() != 1 && !(client.is_empty() && system.api.is_some()) => {
                Some("`client` has either a `command` or a table `http` or `sql`")
            }
            Some(client)
                if client.http.is_some() && system.ports.number(Ports::CLIENT).is_none() =>
            {
                Some("`client.http` needs a port called `client`")
            }
            Some(Client { http: Some(http), .. })
                if http.0.get("read").is_some_and(|read| read.value.is_none()) =>
            {
                Some(
                    "`client.http.read` needs `value`, a JSON pointer into the response body such \
                     as \"/value\"; \"\" selects the whole body",
                )
            }
            _ => None,
        };
        match wrong {
            Some(wrong) => Err(SystemError::Malformed(format!("{origin}: {wrong}"))),
            None => Ok(system),
        }
    }

    /// Applies `search_defaults` on top of `defaults`.
    pub fn for_search(mut self) -> System {
        if let Some(over) = self.search_defaults.take() {
            self.defaults = Some(Box::new(self.defaults.unwrap_or_default().overlaid_by(*over)));
        }
        self
    }

    /// The system's scenario defaults, including the node count that its roles fix. `name` is the
    /// value of `--system`.
    pub fn scenario(&self, name: &str) -> Option<PartialSettings> {
        let nodes = self.roles.fixed_count();
        let mut defaults = *self.defaults.clone().or_else(|| nodes.map(|_| Box::default()))?;
        defaults.nodes = defaults.nodes.or(nodes);
        // Errors are ignored here, and reported when the run is prepared.
        if let (Some(workload), Ok(places)) =
            (&mut defaults.workload, Places::default().of_system(name, self))
            && let Ok(filled) = fill(workload, &places)
        {
            *workload = filled;
        }
        Some(defaults)
    }

    /// Whether the harness may drop single peer messages. On TCP, that needs a known framing.
    pub fn is_lossy(&self, mode: Mode) -> bool {
        let can = self.backend(mode).capabilities();
        self.model.peer_delivery == PeerDelivery::Lossy
            && can.message_faults
            && (can.routes_messages || self.peer_framing != Framing::Opaque)
            || self.loses_only_datagrams(mode)
    }

    /// Whether message faults apply to its declared UDP ports, but not to its TCP streams.
    pub fn loses_only_datagrams(&self, mode: Mode) -> bool {
        let can = self.backend(mode).capabilities();
        self.model.peer_delivery == PeerDelivery::Lossy
            && self.ports.of(crate::net::Protocol::Udp).next().is_some()
            && !can.routes_messages
            && !(can.message_faults && self.peer_framing != Framing::Opaque)
    }

    /// The backend that runs this system in a mode.
    pub fn backend(&self, mode: Mode) -> Backend {
        let has_client_program = self.client.is_some() && !self.ports.is_empty();
        match Backend::of_mode(mode, has_client_program || self.only_mode() == Some(Mode::Tcp)) {
            Backend::ProtocolLockstep if self.has_plain_stdio() => Backend::TracedStdio,
            backend => backend,
        }
    }

    /// The framing of all TCP streams between nodes. Additional ports may carry any protocol.
    pub fn stream_framing(&self) -> Framing {
        if self.ports.has_others() { Framing::Opaque } else { self.peer_framing }
    }

    /// Whether nodes write traces when asked to. A system that declares no features is assumed to
    /// write them.
    pub fn writes_traces(&self, describe: Option<&Describe>) -> bool {
        let is_undeclared = describe.is_none() && self.features.is_none() && self.client.is_none();
        is_undeclared || self.offers(describe, "trace") || self.is_observed()
    }

    /// Whether observers write the traces, instead of the nodes.
    pub fn is_observed(&self) -> bool {
        !self.observer.is_empty()
    }

    /// The protocol family of its traces. The default is Raft.
    pub fn family(&self) -> &'static Family {
        families::by_name(&self.model.family).unwrap_or(&families::raft::FAMILY)
    }

    /// Whether a decoder splits TCP streams into messages.
    pub fn decodes(&self) -> bool {
        self.observer.decoder.as_ref().is_some_and(|decoder| !decoder.ports.is_empty())
    }

    /// Whether the system file or `describe` declares an optional part of the node contract.
    pub fn offers(&self, describe: Option<&Describe>, feature: &str) -> bool {
        let described = describe.map(|describe| &describe.features);
        self.features.iter().chain(described).flatten().any(|name| name == feature)
            || (feature == "trace" && !self.trace_events.is_empty())
    }

    /// The extensions that may be sent. If the system file has `features`, that list selects them.
    /// Nodes that support only `stdio` and declare no features get no extensions, because many
    /// plain Maelstrom nodes exit on an unknown message.
    pub fn extensions(&self) -> Extensions {
        if let Some(client) = &self.client {
            let (status, setup) = (client.offers("status"), client.offers("setup"));
            let after_start = client.offers("after-start");
            return Extensions { hello: false, status, setup, after_start };
        }
        if self.features.is_some() {
            let offers = |feature| self.offers(None, feature);
            return Extensions {
                hello: offers("hello"),
                status: offers("status"),
                ..Extensions::NONE
            };
        }
        let is_plain = self.only_mode() == Some(Mode::Stdio) && self.describe.is_empty();
        Extensions { hello: !is_plain, status: !is_plain, ..Extensions::NONE }
    }

    /// The type of the clients' keys. By default, plain Maelstrom nodes get integers, as from
    /// Maelstrom, and all others get strings.
    pub fn keys(&self) -> Keys {
        let is_plain = self.extensions() == Extensions::NONE && self.client.is_none();
        self.keys.unwrap_or(if is_plain { Keys::Integers } else { Keys::Text })
    }

    /// The node ids for a cluster of `count` nodes.
    pub fn nodes(&self, count: u32) -> Vec<NodeId> {
        names(u32::from(!self.maelstrom), count)
    }

    /// The system's mode, if it supports exactly one.
    pub fn only_mode(&self) -> Option<Mode> {
        match self.modes.as_slice() {
            [only] => only.parse().ok(),
            _ => None,
        }
    }
}

/// Parses TOML. An error begins with `origin`, line and column.
fn parse_toml<T: serde::de::DeserializeOwned>(text: &str, origin: &str) -> Result<T, String> {
    results::scenario::parse_toml(text, Path::new(origin)).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) use crate::testing::system as parse;

    #[test]
    fn gst_and_scripts_are_refused_as_defaults() {
        let script = parse("defaults.fault = [{ kind = 'kill-one' }]");
        assert!(script.unwrap_err().to_string().contains("`fault`"));
        assert!(parse("defaults.gst = '1s'").unwrap_err().to_string().contains("`gst`"));
    }

    #[test]
    fn built_in_systems_parse() {
        for name in built_in_names() {
            let system = System::load(name).unwrap();
            assert_eq!(system.name, name);
        }
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_line() {
        let text = "name = \"x\"\ncommand = [\"./x\"]\ncolour = 1\n[model]\n";
        let error = System::parse(text, "x.toml").unwrap_err().to_string();
        assert!(error.starts_with("x.toml:3:1: ") && error.contains("colour"), "{error}");
    }

    #[test]
    fn only_nodes_that_declare_nothing_but_stdio_are_plain_maelstrom_nodes() {
        let extensions = |keys: &str| {
            let model =
                "family = \"raft\"\ndurable = true\nretry_safe = true\npeer_delivery = \"fifo\"";
            let text = format!("name = \"x\"\ncommand = [\"x\"]\n{keys}\n[model]\n{model}\n");
            let Extensions { hello, status, .. } =
                System::parse(&text, "x.toml").unwrap().extensions();
            (hello, status)
        };
        let stdio = "modes = [\"stdio\"]";
        assert_eq!(extensions(stdio), (false, false));
        assert_eq!(extensions(&format!("{stdio}\ndescribe = [\"x\"]")), (true, true));
        assert_eq!(extensions(&format!("{stdio}\nfeatures = []")), (false, false));
        assert_eq!(extensions(&format!("{stdio}\nfeatures = [\"status\"]")), (false, true));
        assert_eq!(extensions("features = [\"hello\"]"), (true, false));
        assert_eq!(extensions("modes = [\"stdio\", \"lockstep\"]"), (true, true));
        assert_eq!(extensions(""), (true, true));
    }

    #[test]
    fn only_plain_maelstrom_nodes_get_integers_as_keys_by_default() {
        let keys = |settings: &str| {
            let model =
                "family = \"raft\"\ndurable = true\nretry_safe = true\npeer_delivery = \"fifo\"";
            let text = format!("name = \"x\"\ncommand = [\"x\"]\n{settings}\n[model]\n{model}\n");
            System::parse(&text, "x.toml").unwrap().keys()
        };
        assert_eq!(keys("modes = [\"stdio\"]"), Keys::Integers);
        assert_eq!(keys("modes = [\"stdio\"]\nkeys = \"text\""), Keys::Text);
        assert_eq!(keys("modes = [\"stdio\", \"tcp\"]"), Keys::Text);
        assert_eq!(keys(""), Keys::Text);
        assert_eq!(keys("keys = \"integers\""), Keys::Integers);
        assert_eq!(System::load("raft").unwrap().keys(), Keys::Text);
    }

    #[test]
    fn an_unknown_name_gets_the_nearest_built_in_system() {
        let error = System::load("rafd").unwrap_err().to_string();
        assert!(error.contains("`raft`") && error.contains("path of a system file"), "{error}");
    }

    #[test]
    fn a_missing_model_key_is_reported() {
        let text = "name = \"x\"\ncommand = [\"x\"]\n[model]\nfamily = \"raft\"\n";
        let error = System::parse(text, "x.toml").unwrap_err().to_string();
        assert!(error.contains("x.toml:3") && error.contains("durable"), "{error}");
    }
}
