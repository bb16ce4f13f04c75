//! Ordinary programs as the workload: the table `[commands]`, and directories of Antithesis test
//! commands.
//!
//! Users can thus run their existing tests under faults. A command's `Kind` says whether it runs
//! before, during or after the faults; in an Antithesis directory, the prefix of its file name
//! gives the kind.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use protocol::NodeId;
use results::Span;
use serde::Deserialize;

use crate::manifest::HistoryModel;
use crate::net::{CLIENTS_HOST, Ports, Protocol};
use crate::system::paths::placeholder::literal;
use crate::system::{
    Client, Commands, Container, Places, Role, Roles, System, Tests, fill, is_program,
};

/// The workload name that selects a system file's own `[commands]`.
pub const WORKLOAD: &str = "commands";

/// The name of the main command of the tests' image.
pub const ENTRYPOINT: &str = "entrypoint";

/// The features of a client program that are independent of its workloads.
const KEPT_FEATURES: [&str; 5] = ["setup", "after-start", "status", "transfer", "upgrade"];

const TIMEOUT: Duration = Duration::from_secs(60);

/// When a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Every command of this kind runs before the faults.
    Before,
    /// One command of this kind runs before the faults.
    First,
    Parallel,
    /// Excludes other drivers while it runs.
    Serial,
    /// Runs once, as the only driver of its run.
    Singleton,
    Anytime,
    /// A run ends with one `Eventually` or `Finally` command. Before an `Eventually`, the drivers
    /// are killed.
    Eventually,
    Finally,
    /// Every command of this kind runs after the last heal.
    After,
}

/// From <https://antithesis.com/docs/product/test_templates/test_composer_reference/>.
const PREFIXES: [(&str, Kind); 7] = [
    ("first_", Kind::First),
    ("parallel_driver_", Kind::Parallel),
    ("serial_driver_", Kind::Serial),
    ("singleton_driver_", Kind::Singleton),
    ("anytime_", Kind::Anytime),
    ("eventually_", Kind::Eventually),
    ("finally_", Kind::Finally),
];

impl Kind {
    pub fn is_driver(self) -> bool {
        matches!(self, Kind::Parallel | Kind::Serial | Kind::Singleton)
    }

    pub fn runs_under_faults(self) -> bool {
        self.is_driver() || self == Kind::Anytime
    }

    /// The `f` of its invocations in the run's history.
    pub fn phase(self) -> &'static str {
        match self {
            Kind::Before | Kind::First => "before",
            Kind::Eventually | Kind::Finally | Kind::After => "after",
            _ => "during",
        }
    }
}

/// An outcome that is a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "toml::Value")]
#[cfg_attr(feature = "schema", schemars(!try_from, rename_all = "kebab-case"))]
pub enum Violation {
    /// Any failure but a hang, SIGKILL and the shell's codes 126 and 127.
    Nonzero,
    /// The command exceeds `timeout`.
    Hang,
    /// An exit code. A signal counts as 128 plus its number.
    #[cfg_attr(feature = "schema", schemars(untagged, extend("minimum" = 1, "maximum" = 255)))]
    Code(i32),
}

impl TryFrom<toml::Value> for Violation {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Violation, String> {
        match (value.as_integer(), value.as_str()) {
            (Some(code @ 1..=255), _) => Ok(Violation::Code(code as i32)),
            (_, Some("nonzero")) => Ok(Violation::Nonzero),
            (_, Some("hang")) => Ok(Violation::Hang),
            _ => Err("expected an exit code from 1 to 255, \"nonzero\" or \"hang\"".to_owned()),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
struct Violations {
    /// The outcomes of `before` that are violations. Default: none.
    before: Vec<Violation>,
    /// The outcomes of `during` that are violations. Default: none, but `["nonzero"]` with
    /// `directory` or `entrypoint`.
    during: Option<Vec<Violation>>,
    /// The outcomes of `after` that are violations. Default: `["nonzero"]`.
    after: Option<Vec<Violation>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestCommand {
    /// Distinct within a run, and the same on every machine.
    pub name: String,
    pub kind: Kind,
    /// With placeholders.
    pub argv: Vec<String>,
    pub violations: Vec<Violation>,
    /// The role in whose nodes it runs; `None` for the clients' host.
    pub role: Option<String>,
}

/// Test commands by the name of their template.
type Templates = BTreeMap<String, Vec<TestCommand>>;

/// The table `[commands]`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TestCommands {
    /// Commands that run once each, before the faults.
    before: Commands,
    /// Commands that run repeatedly under the faults.
    during: Commands,
    /// Commands that run once each, after the last heal.
    after: Commands,
    /// An Antithesis test template, or a directory of templates.
    directory: Option<String>,
    /// Whether the entrypoint of `container` is the only driver.
    pub entrypoint: bool,
    /// The outcomes that are violations: exit codes, `nonzero` or `hang`.
    violations: Violations,
    /// A command that runs this long without faults hangs, and is killed. Default: 60s.
    timeout: Option<Span>,
    /// A command that exits with 0 if the node `{node}` is ready.
    pub ready: Vec<String>,
    /// Environment variables of the commands, in addition to the system's `env`.
    pub env: BTreeMap<String, String>,
    /// How to check the history that the commands write to `$WHITEWATER_HISTORY`.
    pub history: HistoryModel,
    /// The image in which the commands run.
    pub container: Option<Role>,
    /// The commands of each template. A run uses one template.
    #[serde(skip)]
    pub templates: Vec<Vec<TestCommand>>,
    /// Whether the tests are those of an Antithesis project: they come with the images.
    #[serde(skip)]
    pub is_project: bool,
    /// Whether a command runs inside a product that exposes no port, such as an embedded database.
    #[serde(skip)]
    pub is_embedded: bool,
    /// Executables in a template whose names have no known prefix.
    #[serde(skip)]
    pub ignored: Vec<String>,
    /// The system's own client program, which still serves the health checks.
    #[serde(skip)]
    pub client: Option<Client>,
}

/// A workload file with commands.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    commands: TestCommands,
}

impl TestCommands {
    /// Whether a scenario's `workload` selects commands.
    pub fn is_workload(name: &str) -> bool {
        let (path, is_path) = (Path::new(name), name.contains('/') || name.ends_with(".toml"));
        let table = || toml::from_str::<toml::Table>(&std::fs::read_to_string(path).ok()?).ok();
        name == WORKLOAD
            || is_path
                && match path.is_file().then(table).flatten() {
                    Some(table) if !table.is_empty() => table.contains_key(WORKLOAD),
                    _ => path.exists() && !name.ends_with(".toml"),
                }
    }

    /// The settings under which a client's command lines run.
    pub fn of_client(client: &Client) -> TestCommands {
        TestCommands {
            container: client.container.clone(),
            env: client.env.clone(),
            client: client.program().map(|_| client.clone()),
            ..TestCommands::default()
        }
    }

    /// How long a command may run without faults.
    pub fn timeout(&self) -> Duration {
        self.timeout.map_or(TIMEOUT, |it| it.0)
    }

    /// Whether the commands may expect the environment of Antithesis.
    pub fn are_for_antithesis(&self) -> bool {
        self.directory.is_some() || self.entrypoint
    }

    /// Loads the commands from a workload file, a directory or a program. For the latter two, the
    /// other settings come from `own`.
    fn load(name: &str, own: TestCommands, places: &mut Places) -> Result<TestCommands, String> {
        let path = std::path::absolute(name).map_err(|error| format!("{name}: {error}"))?;
        // The path is on the host, so drop the settings that were written for the image.
        let own = match own.container {
            None => own,
            Some(_) => TestCommands {
                violations: own.violations,
                timeout: own.timeout,
                ..TestCommands::default()
            },
        };
        if path.is_dir() {
            let directory = Some(literal(path.display()));
            return Ok(TestCommands { directory, during: Commands::default(), ..own });
        }
        if !name.ends_with(".toml") {
            if !is_program(&path) {
                return Err(not_executable(&path));
            }
            let during = Commands(vec![vec![literal(path.display())]]);
            return Ok(TestCommands { directory: None, during, ..own });
        }
        places.set("dir", path.parent().unwrap_or(&path).display().to_string());
        let text = std::fs::read_to_string(&path).map_err(|error| format!("{name}: {error}"))?;
        crate::system::parse_toml::<File>(&text, name).map(|file| file.commands)
    }

    fn command(&self, name: String, kind: Kind, argv: Vec<String>, strict: bool) -> TestCommand {
        let given = match kind {
            Kind::Before | Kind::First => Some(self.violations.before.clone()),
            _ if kind.runs_under_faults() => self.violations.during.clone(),
            _ => self.violations.after.clone(),
        };
        let default = || Vec::from_iter(strict.then_some(Violation::Nonzero));
        TestCommand { name, kind, argv, violations: given.unwrap_or_else(default), role: None }
    }

    /// The commands of `before`, `during` and `after`.
    fn listed(&self) -> Result<Vec<TestCommand>, String> {
        let mut all: Vec<TestCommand> = Vec::new();
        let lists = [&self.before, &self.during, &self.after];
        for (list, kind) in lists.into_iter().zip([Kind::Before, Kind::Parallel, Kind::After]) {
            for (number, argv) in (1..).zip(&list.0) {
                if argv.is_empty() {
                    return Err(format!("`commands.{}` has an empty command", kind.phase()));
                }
                // Name the command after its script, not its interpreter.
                let is_file = |it: &&String| it.contains("dir}/") && !it.contains(' ');
                let program = argv.iter().take(2).find(is_file).unwrap_or(&argv[0]);
                let mut name = program.rsplit('/').next().unwrap_or_default().to_owned();
                if all.iter().any(|it| it.name == name) {
                    name = format!("{name}-{}-{number}", kind.phase());
                }
                all.push(self.command(name, kind, argv.clone(), kind == Kind::After));
            }
        }
        Ok(all)
    }

    /// The template in a directory or, if `may_descend`, those in its subdirectories.
    fn read(
        &self,
        container: Option<&Container>,
        dir: &Path,
        may_descend: bool,
        ignored: &mut Vec<String>,
    ) -> Result<Templates, String> {
        let on_host = |path: &Path| {
            container.map_or(path.to_owned(), |it| it.host_path(path).unwrap_or_default())
        };
        let mounted = |path: &Path| container.map_or_default(|it| it.mount_points(path));

        let mut names = mounted(dir);
        match std::fs::read_dir(on_host(dir)).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
            Ok(entries) => {
                names.extend(entries.iter().map(|it| it.file_name().display().to_string()))
            }
            Err(_) if !names.is_empty() => {}
            Err(error) => return Err(format!("cannot read {}: {error}", dir.display())),
        }
        names.retain(|it| !it.starts_with("helper_") && !it.starts_with('.') && !it.ends_with('~'));
        names.sort();
        names.dedup();

        let (mut own, mut below) = (Vec::new(), Vec::new());
        for name in names {
            let path = dir.join(&name);
            if on_host(&path).is_dir() || !mounted(&path).is_empty() {
                below.extend(may_descend.then_some(path));
            } else if let Some((_, kind)) = PREFIXES.iter().find(|it| name.starts_with(it.0)) {
                if !is_program(&on_host(&path)) {
                    return Err(not_executable(&path));
                }
                own.push(self.command(name, *kind, vec![literal(path.display())], true));
            } else if is_program(&on_host(&path)) {
                ignored.push(path.display().to_string());
            }
        }

        if !own.is_empty() {
            let name = dir.file_name().unwrap_or_default().display().to_string();
            return Ok(Templates::from([(name, own)]));
        }
        let mut templates = Templates::new();
        for dir in below {
            templates.extend(self.read(container, &dir, false, ignored)?);
        }
        Ok(templates)
    }

    /// As in Antithesis, the templates of one name in several containers form one template.
    fn find_templates(&mut self, places: &Places, roles: &Roles) -> Result<(), String> {
        let mut templates = vec![Vec::new()];
        if self.entrypoint {
            if self.container.is_none() || self.directory.is_some() {
                return Err("`commands.entrypoint` needs `container`, and no `directory`".into());
            }
            templates[0].push(self.command(ENTRYPOINT.into(), Kind::Singleton, Vec::new(), true));
        } else if let Some(directory) = &self.directory {
            let directory = fill(directory, places).map_err(|error| error.to_string())?;
            let path = std::path::absolute(&directory).map_err(|error| error.to_string())?;
            let testing = Vec::from_iter(roles.0.iter().filter(|it| it.1.tests.is_some()));
            let (mut merged, mut ignored) = (Templates::new(), Vec::new());
            if self.container.is_some() || testing.is_empty() {
                let container = self.container.as_ref().and_then(|it| it.container.as_ref());
                merged = self.read(container, &path, true, &mut ignored)?;
            }

            for (name, role) in testing {
                let found = self.read(role.container.as_ref(), &path, true, &mut ignored);
                for (template, commands) in found.map_err(|why| format!("{name}: {why}"))? {
                    let template = merged.entry(template).or_default();
                    for mut command in commands {
                        if template.iter().any(|it| it.name == command.name) {
                            command.name = format!("{}@{name}", command.name);
                        }
                        template.push(TestCommand { role: Some(name.clone()), ..command });
                    }
                }
            }

            templates = merged.into_values().collect();
            self.ignored = ignored;
            if templates.is_empty() {
                let prefixes = PREFIXES.map(|it| it.0).join(", ");
                return Err(format!(
                    "{directory} has no test command: names begin with {prefixes}"
                ));
            }
        }

        for template in &mut templates {
            template.splice(..0, self.listed()?);
            if !template.iter().any(|it| it.kind.runs_under_faults()) {
                let why = "no command would run under faults: add `commands.during`, or a driver \
                           or `anytime_` command to each template";
                return Err(why.to_owned());
            }
        }
        self.templates = templates;
        Ok(())
    }
}

fn not_executable(path: &Path) -> String {
    format!("the test command {} is not executable (chmod +x)", path.display())
}

impl System {
    /// Whether test commands are the default workload. Beside a client's command lines, the table
    /// `[commands]` may hold only settings for `--commands`.
    pub fn defaults_to_commands(&self) -> bool {
        let has_driver = |it: &TestCommands| !it.during.is_empty() || it.are_for_antithesis();
        self.commands
            .as_ref()
            .is_some_and(|it| has_driver(it) || !self.has_tool() && self.api.is_none())
    }

    /// Sets `commands` to the test commands that the workload selects, if any, and makes their
    /// runner the client program. That program's actions and membership changes are disabled,
    /// because they may discard data, and only the system's own workloads allow for that.
    ///
    /// # Errors
    /// The commands are invalid, or the workload has no way to reach the nodes.
    pub fn select_commands(&mut self, workload: &str, places: &mut Places) -> Result<(), String> {
        self.select_api(workload)?;
        let (own, name) = (self.commands.take(), &self.name);
        let has_client_port = self.ports.number(Ports::CLIENT).is_some();
        if !TestCommands::is_workload(workload) {
            if self.client.is_none() && self.compose.is_some() && !has_client_port {
                let why = "no service has tests in /opt/antithesis/test/v1: name yours with --commands PATH";
                return Err(format!(
                    "{why}, or give `x-whitewater` a `client` with two command lines (docs/guide/compose.md)"
                ));
            }
            if self.client.is_none() && self.has_networks() && !has_client_port {
                return Err(format!(
                    "system {name} has no `client` program, and `ports` has none called `client` for \
                     the requests of PROTOCOL.md: add one, or run your own tests with --commands PATH"
                ));
            }
            return self.place_command_lines(places);
        }

        let mut commands = match workload {
            WORKLOAD => own.ok_or_else(|| {
                format!("system {name} has no `[commands]`: name your tests with --commands PATH")
            })?,
            path => TestCommands::load(path, own.unwrap_or_default(), places)?,
        };
        if !self.has_networks() {
            return Err(format!("commands need the `ports` of system {name}, to reach its nodes"));
        }

        commands.container.iter_mut().try_for_each(|it| it.open_image(places))?;
        // The user's own commands replace those of the images.
        let roles = if workload == WORKLOAD { &self.roles } else { &Roles::default() };
        commands.find_templates(places, roles)?;

        let testing = || roles.0.iter().map(|it| &it.1).filter(|it| it.tests.is_some());
        commands.is_project = commands.are_for_antithesis()
            && (commands.container.is_some() || testing().next().is_some());
        commands.is_embedded = testing().any(|it| it.tests == Some(Tests::Product) && !it.serves());
        let words = commands.templates.iter().flatten().flat_map(|it| &it.argv);
        let names_history = words.chain(commands.env.values()).any(|it| it.contains("{history}"));
        commands.history.required |= names_history;

        commands.client =
            self.client.take().filter(|it| it.program().is_some() && commands.container.is_none());
        let mut client = commands.client.clone().unwrap_or_default();
        client.features.retain(|it| KEPT_FEATURES.contains(&it.as_str()));
        client.features.push("after-start".to_owned());

        // Do not draw options that configure the client program: test commands would not adapt to
        // them.
        for (name, option) in &mut self.options {
            let place = format!("{{options.{name}}}");
            if client
                .command
                .all()
                .into_iter()
                .flatten()
                .chain(client.env.values())
                .any(|it| it.contains(&place))
            {
                option.draw.clear();
            }
        }

        let unusable = self.action.extract_if(.., |_, it| !it.is_described() || it.stops_clients);
        self.actions_for_workloads = unusable.map(|(name, _)| name).collect();
        (self.client, self.commands, self.membership) = (Some(client), Some(commands), None);
        Ok(())
    }

    /// The hosts of an Antithesis project's test services, whose links also get network faults.
    pub fn test_hosts(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let Some(commands) = self.commands.as_ref().filter(|it| it.is_project) else {
            return Vec::new();
        };
        let is_test_service = |it: &Role| it.tests == Some(Tests::Service) && !it.spared;
        let others = nodes.iter().filter(|it| self.role(it, nodes).is_some_and(is_test_service));
        let own = commands.container.iter().filter(|it| !it.spared).map(|_| CLIENTS_HOST.into());
        own.chain(others.cloned()).collect()
    }

    /// A node is ready when it listens on one of these TCP ports.
    pub fn ready_ports(&self, has_clients: bool) -> Vec<u16> {
        let tcp = Vec::from_iter(self.ports.of(Protocol::Tcp));
        let client = self.ports.number(Ports::CLIENT).filter(|it| has_clients && tcp.contains(it));
        client.map_or(tcp, |port| vec![port])
    }
}
