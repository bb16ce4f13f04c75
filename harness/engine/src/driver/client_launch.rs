//! Prepares the command line, environment and files of the client program.
//!
//! The client program translates the harness's requests into a product's own protocol. If the
//! system file has test commands or command lines, it is the built-in *runner*, which executes them
//! and gets its settings from here. The real-time driver and the ptrace driver share this code.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cluster::host::antithesis::{self, QUIET_REQUESTS, STOP_FAULTS, STOP_FAULTS_NAME};
use cluster::host::supervisor;
use cluster::host::supervisor::container::{Lifecycle, READY, RECORDS};
use cluster::net::Ports;
use cluster::programs::runner::{self, ContainerState, Readiness, Request};
use cluster::programs::{http_client, line_client};
use cluster::system::test_commands::TestCommands;
use cluster::system::{ClientCommand, CommandLine, MAIN_PROCESS, Places, fill, sdk_library};
use protocol::NodeId;
use results::assertions::{CLIENT_PROGRAM, SDK_DIR};
use tracer::rootfs::{Access, Rootfs};

use super::container::{NODE_FOLDER, complete_env};
use super::node_files::{Launcher, PrepareError, prepare_supervisor, write_file};
use crate::coordinator::Selection;
use crate::coordinator::event::Event;

/// The nodes' directories, within the run directory.
const NODES: &str = "nodes";

/// A client program that is ready to start.
pub struct ClientStart {
    pub argv: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// The subdirectories of the run directory that it uses.
    pub directories: Vec<&'static str>,
    pub rootfs: Option<Rootfs>,
    /// The library to provide on the host. A `rootfs` has its own.
    pub sdk_library: Option<PathBuf>,
}

impl Launcher {
    fn client_places(&self) -> Result<Places, PrepareError> {
        let mut places = self.seen(&self.places);
        for (name, value) in &self.options {
            places.set_option(name, value);
        }
        let name = CLIENT_PROGRAM.into();
        self.system.set_node_places(&mut places, &name, &self.nodes, &self.byzantine)?;
        Ok(places)
    }

    /// Writes the client program's files. `folder` is the run directory as the program sees it.
    ///
    /// # Errors
    /// `PrepareError`.
    pub fn prepare_client(&self, folder: &Path) -> Result<ClientStart, PrepareError> {
        let places = self.client_places()?;
        let (mut env, mut directories) =
            (self.system.client_env(&places, self.base_env())?, Vec::new());
        let whitewater = fill("{whitewater}", &places)?;

        let port = self.system.ports.on_own_host(Ports::CLIENT).to_string();
        let mut argv = match self.system.client.as_ref().map(|it| (&it.command, &it.http)) {
            None => vec![whitewater.clone(), line_client::SUBCOMMAND.to_owned(), port],
            Some((_, Some(http))) => {
                let http = serde_json::to_string(&http.clone().filled(&places))
                    .expect("exchanges are JSON");
                vec![whitewater.clone(), http_client::SUBCOMMAND.to_owned(), port, http]
            }
            Some((ClientCommand::Lines(_), None)) => Vec::new(),
            Some((ClientCommand::Program(command), None)) => {
                antithesis::prepare(self.run_dir.path(), folder, 0, &mut env)?;
                directories.push(SDK_DIR);
                places.fill_all(command)?
            }
        };

        let mut rootfs = None;
        if let Some(commands) = &self.runner_commands() {
            let run = self.run_dir.path();
            if !self.system.described_steps().is_empty() && directories.is_empty() {
                antithesis::prepare(run, folder, 0, &mut env)?;
                directories.push(SDK_DIR);
            }

            let container =
                commands.container.as_ref().and_then(|role| Some((role, role.container.as_ref()?)));
            let folder = if container.is_some() { RECORDS.as_ref() } else { folder };
            let mut spec = self.runner_spec(commands, argv, folder, places.clone())?;
            let path = Path::new(runner::DIRECTORY).join(runner::SPEC);
            argv = vec![
                whitewater,
                runner::SUBCOMMAND.into(),
                folder.join(&path).display().to_string(),
            ];

            directories.extend([runner::DIRECTORY, READY]);
            directories.extend(commands.is_project.then_some(NODES));
            let script = run.join(READY).join(STOP_FAULTS_NAME);
            let wait = if self.scratch.is_some() { "" } else { antithesis::AWAIT_TCP_SCRIPT };
            write_file(&script, [antithesis::STOP_FAULTS_SCRIPT, wait].concat().as_bytes())?;
            std::fs::set_permissions(&script, Permissions::from_mode(0o755))
                .map_err(|source| results::Error::Io { doing: "create", path: script, source })?;

            if let Some((role, container)) = container {
                let mounts = directories.drain(..).filter(|dir| *dir != READY).map(|dir| {
                    self.records_mount(
                        if dir == NODES { Access::ReadOnly } else { Access::Records },
                        dir,
                    )
                });
                let rootfs = rootfs.insert(self.rootfs(None, container, mounts.collect())?);

                env = places.fill_env(&role.env);
                antithesis::prepare(run, folder, 0, &mut env)?;
                spec.env.extend(complete_env(&mut env, container, rootfs));
                spec.cwd.clone_from(&container.workdir);
                spec.awaits = self.awaits(role);
                spec.entrypoint = places.fill_all(
                    &[role.command.clone().unwrap_or_default(), role.args.clone()].concat(),
                )?;

                // An entry point of `sleep` or `tail` only keeps a container alive, and would delay
                // the start.
                let is_idle = |it: &String| {
                    ["sleep", "tail"].iter().any(|name| Path::new(it).ends_with(name))
                };
                if !commands.entrypoint && spec.entrypoint.first().is_some_and(is_idle) {
                    spec.entrypoint.clear();
                }

                let command = self.own_command(runner::SUBCOMMAND, &folder.join(&path));
                let supervision = supervisor::Spec {
                    checks_daemons: false,
                    user: Some(container.user),
                    init: Vec::new(),
                    processes: vec![supervisor::Process {
                        name: MAIN_PROCESS.into(),
                        command,
                        env: BTreeMap::new(),
                    }],
                    is_traced: self.scratch.is_some(),
                    container: Some(Lifecycle {
                        workdir: container.workdir.clone(),
                        ..Default::default()
                    }),
                    agent: Vec::new(),
                    stop_signal: Default::default(),
                };
                prepare_supervisor(&run.join(runner::DIRECTORY), &supervision)?;
                argv = self.enter_command(
                    rootfs,
                    &folder.join(runner::DIRECTORY).join(supervisor::DIRECTORY),
                    &env,
                )?;
            }

            write_file(
                &run.join(path),
                &serde_json::to_vec_pretty(&spec).expect("a spec is JSON"),
            )?;
        }

        let variable = http_client::OP_TIMEOUT_VARIABLE.to_owned();
        env.insert(variable, self.op_timeout.as_millis().to_string());

        let has_tests = self.system.commands.as_ref().is_some_and(TestCommands::are_for_antithesis);
        let needs_library = (self.system.antithesis || has_tests) && rootfs.is_none();
        let sdk_library = needs_library.then(sdk_library).transpose()?;
        Ok(ClientStart { argv, env, directories, rootfs, sdk_library })
    }

    /// The settings of the runner, if the run has one.
    fn runner_commands(&self) -> Option<TestCommands> {
        let has_lines = self.system.has_tool() || !self.system.described_steps().is_empty();
        let of_client =
            || self.system.client.as_ref().filter(|_| has_lines).map(TestCommands::of_client);
        self.system.commands.clone().or_else(of_client)
    }

    /// Writes the spec of the runner inside a node, and returns its command. That is empty if no
    /// command runs there. `own` has the node's placeholders.
    pub(super) fn prepare_agent(
        &self,
        node: &NodeId,
        own: &Places,
        env: BTreeMap<String, String>,
    ) -> Result<Vec<String>, PrepareError> {
        let Some(commands) = self.runner_commands().filter(|_| self.has_agent(node)) else {
            return Ok(Vec::new());
        };
        let (container, folder) = (self.container(node), PathBuf::from(fill("{node_dir}", own)?));
        let (records, cwd) = match container {
            Some((_, container)) => (Path::new(RECORDS), &container.workdir),
            None if self.scratch.is_some() => (Path::new("/"), &folder),
            None => (self.run_dir.path(), &folder),
        };

        let mut spec = self.runner_spec(&commands, Vec::new(), records, self.client_places()?)?;
        spec.described = self.described(own, &|argv| argv)?;
        spec.env.extend(env);
        (spec.cwd, spec.node) = (cwd.clone(), Some(node.to_string()));
        let path = Path::new(supervisor::DIRECTORY).join(runner::SPEC);
        let text = serde_json::to_vec_pretty(&spec).expect("a spec is JSON");
        write_file(&self.run_dir.node_dir(node).join(&path), &text)?;

        Ok(match container {
            Some(_) => self.own_command(runner::SUBCOMMAND, &Path::new(NODE_FOLDER).join(path)),
            None => vec![
                fill("{whitewater}", own)?,
                runner::SUBCOMMAND.into(),
                folder.join(path).display().to_string(),
            ],
        })
    }

    /// Sets `ANTITHESIS_STOP_FAULTS` in a run with test commands. `folder` is the run directory as
    /// the program sees it.
    pub(super) fn offer_stop_faults(&self, folder: &Path, env: &mut BTreeMap<String, String>) {
        let script = folder.join(READY).join(STOP_FAULTS_NAME).display().to_string();
        env.extend(self.system.commands.as_ref().map(|_| (STOP_FAULTS.to_owned(), script)));
    }

    /// Returns an event if a program has asked for a quiet period since the previous call.
    pub(super) fn poll_quiet(&mut self) -> Option<Event> {
        self.system.commands.as_ref()?;
        let path = self.run_dir.path().join(READY).join(QUIET_REQUESTS);
        path.metadata().ok().filter(|it| it.len() > self.quiet_requests_read)?;
        let text = std::fs::read_to_string(path).ok()?;
        let read = std::mem::replace(&mut self.quiet_requests_read, text.len() as u64);
        antithesis::quiet_period(text.get(read as usize..)?).map(Event::Quiet)
    }

    /// Tells the program of `ANTITHESIS_STOP_FAULTS` whether it has to wait.
    pub(super) fn mark_tcp_disrupted(&self, is_disrupted: bool) -> std::io::Result<()> {
        let path = self.run_dir.path().join(READY).join(antithesis::TCP_DISRUPTED);
        if is_disrupted { std::fs::write(path, "") } else { std::fs::remove_file(path) }
    }

    fn runner_spec(
        &self,
        commands: &TestCommands,
        client: Vec<String>,
        folder: &Path,
        mut places: Places,
    ) -> Result<runner::Spec, PrepareError> {
        let anchored = |argv| {
            if commands.container.is_some() {
                argv
            } else {
                self.surroundings.relocation.anchored(argv)
            }
        };
        let cwd = folder.join(runner::DIRECTORY);
        let history = cwd.join(runner::HISTORY).display().to_string();
        places.set("history", &history);
        let mut spec = runner::Spec {
            cwd,
            records: folder.to_owned(),
            start_limit: self.start_limit,
            awaits_ports: true,
            is_project: commands.is_project,
            ..Default::default()
        };

        let serving = self.system.client_nodes(&self.nodes);
        spec.env = places.fill_env(&commands.env);
        spec.env.insert("WHITEWATER_HISTORY".to_owned(), history);
        self.offer_stop_faults(folder, &mut spec.env);
        let names = Vec::from_iter(serving.iter().map(NodeId::as_str));
        spec.env.insert("WHITEWATER_NODES".to_owned(), names.join(" "));

        for command in Selection::draw(commands, self.seed).commands {
            let mut argv = places.fill_all(&command.argv)?;
            match &command.role {
                Some(role) => {
                    let nodes = self.system.nodes_named(role, &self.nodes);
                    spec.homes.insert(
                        command.name.clone(),
                        nodes.iter().map(NodeId::to_string).collect(),
                    );
                }
                None => argv = anchored(argv),
            }
            spec.commands.insert(command.name, argv);
        }

        spec.described = self.described(&places, &anchored)?;
        spec.sql = self.sql_tool(&places, &anchored);
        spec.lines = self.system.command_lines().map(|lines| {
            let host =
                |it: &NodeId| (it.to_string(), self.system.distinct_hostname(it, &self.nodes));
            let commands = lines.map(|line| CommandLine {
                run: anchored(line.run.iter().map(|it| places.fill_known(it)).collect()),
                stdin: places.fill_known(&line.stdin),
                ..line.clone()
            });
            let has_integer_keys = self.system.keys() == workloads::Keys::Integers;
            runner::Lines {
                commands,
                hosts: serving.iter().map(host).collect(),
                has_integer_keys,
                op_timeout: self.op_timeout,
            }
        });

        for node in &self.nodes {
            places.set("node", node.as_str());
            let readiness = match commands.ready.is_empty() || !serving.contains(node) {
                true => match self.container(node) {
                    Some((role, it)) => Readiness::Container(ContainerState {
                        ports: it.tcp_ports.clone(),
                        awaits: self.awaits(role),
                        has_check: !it.healthcheck.is_empty(),
                        is_job: role.job,
                        is_test_service: role.tests == Some(cluster::system::Tests::Service),
                    }),
                    None => Readiness::Ports(self.system.ready_ports(serving.contains(node))),
                },
                false => Readiness::Command(anchored(places.fill_all(&commands.ready)?)),
            };
            spec.nodes.insert(node.to_string(), readiness);
        }

        spec.client = commands.client.as_ref().filter(|_| !client.is_empty()).map(|program| {
            let checks = (!program.offers("after-start")).then_some("after_start");
            let of_tests =
                Request::OWN_TYPES.into_iter().filter(|_| self.system.commands.is_some());
            let described =
                Request::DESCRIBED_TYPES.into_iter().filter(|_| spec.described.is_some());
            let own = of_tests.chain(checks).chain(described).map(str::to_owned);
            (anchored(client), own.collect())
        });
        Ok(spec)
    }
}
