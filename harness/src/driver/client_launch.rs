//! Prepares the command line, environment and files of the client program.

use std::collections::BTreeMap;
use std::path::Path;

use protocol::NodeId;
use results::assertions::{CLIENT_PROGRAM, SDK_DIR};
use tracer::rootfs::{Access, Rootfs};

use super::container::{complete_env, own_command};
use super::node_files::{Launcher, PrepareError, anchored, prepare_supervisor, write_file};
use crate::coordinator::Selection;
use crate::host::supervisor::container::{READY, RECORDS};
use crate::host::{antithesis, supervisor};
use crate::net::Ports;
use crate::programs::runner::{self, Readiness, Request};
use crate::programs::{http_client, line_client};
use crate::system::test_commands::TestCommands;
use crate::system::{MAIN_PROCESS, Places, fill};

/// A client program that is ready to start.
pub struct ClientStart {
    pub argv: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// The subdirectories of the run directory to which it writes.
    pub directories: Vec<&'static str>,

    pub rootfs: Option<Rootfs>,
}

impl Launcher {
    /// Writes the client program's files. `folder` is the run directory as the program sees it.
    ///
    /// # Errors
    /// `PrepareError`.
    pub fn prepare_client(&self, folder: &Path) -> Result<ClientStart, PrepareError> {
        let mut places = self.places.clone();
        for (name, value) in &self.options {
            places.set_option(name, value);
        }
        let name = CLIENT_PROGRAM.into();
        self.system.set_node_places(&mut places, &name, &self.nodes, &self.byzantine)?;
        let (mut env, mut directories) = (self.system.client_env(&places)?, Vec::new());
        let whitewater = fill("{whitewater}", &places)?;
        let port = self.system.ports.on_own_host(Ports::CLIENT).to_string();
        let mut argv = match self.system.client.as_ref().map(|it| (&it.command, &it.http)) {
            None => vec![whitewater.clone(), line_client::SUBCOMMAND.to_owned(), port],
            Some((_, Some(http))) => {
                let http = serde_json::to_string(http).expect("exchanges are JSON");
                vec![whitewater.clone(), http_client::SUBCOMMAND.to_owned(), port, http]
            }
            Some((command, None)) => {
                antithesis::prepare(self.run_dir.path(), folder, 0, &mut env)?;
                directories.push(SDK_DIR);
                places.fill_all(command)?
            }
        };
        let mut rootfs = None;
        if let Some(commands) = &self.system.commands {
            let run = self.run_dir.path();
            let container =
                commands.container.as_ref().and_then(|it| Some((it, it.container.as_ref()?)));
            let folder = if container.is_some() { RECORDS.as_ref() } else { folder };
            let mut spec = self.runner_spec(commands, argv, folder, places.clone())?;
            let path = Path::new(runner::DIRECTORY).join(runner::SPEC);
            argv = vec![
                whitewater,
                runner::SUBCOMMAND.into(),
                folder.join(&path).display().to_string(),
            ];
            directories.push(runner::DIRECTORY);
            if let Some((role, container)) = container {
                let mounts = directories
                    .drain(..)
                    .map(|it| (Access::Records, run.join(it), folder.join(it)));
                let rootfs = rootfs.insert(self.rootfs(None, container, mounts.collect())?);
                env = places.fill_env(&role.env);
                spec.env.extend(complete_env(&mut env, container, rootfs));
                spec.cwd.clone_from(&container.workdir);
                spec.entrypoint = places.fill_all(
                    &[role.command.clone().unwrap_or_default(), role.args.clone()].concat(),
                )?;
                // An entry point of `sleep` or `tail` only keeps a container alive, and would delay
                // the start.
                if spec.entrypoint.first().is_some_and(|it| {
                    ["sleep", "tail"].iter().any(|name| Path::new(it).ends_with(name))
                }) {
                    spec.entrypoint.clear();
                }
                let command = own_command(runner::SUBCOMMAND, &folder.join(&path));
                let supervision = supervisor::Spec {
                    user: Some(container.user),
                    init: Vec::new(),
                    processes: vec![supervisor::Process {
                        name: MAIN_PROCESS.into(),
                        command,
                        env: BTreeMap::new(),
                    }],
                    is_traced: self.scratch.is_some(),
                    container: Some(self.lifecycle((role, container), Vec::new(), &places)?),
                    stop_signal: Default::default(),
                };
                prepare_supervisor(&run.join(runner::DIRECTORY), &supervision)?;
                argv = self.enter_command(
                    rootfs,
                    &folder.join(runner::DIRECTORY).join(supervisor::DIRECTORY),
                    &env,
                )?;
            } else if self.system.has_images() {
                write_file(&run.join(READY).join("clients"), b"")?;
                directories.push(READY);
            }
            write_file(
                &run.join(path),
                &serde_json::to_vec_pretty(&spec).expect("a spec is JSON"),
            )?;
        }
        Ok(ClientStart { argv, env, directories, rootfs })
    }

    fn runner_spec(
        &self,
        commands: &TestCommands,
        client: Vec<String>,
        folder: &Path,
        mut places: Places,
    ) -> Result<runner::Spec, PrepareError> {
        let anchored = |argv| if commands.container.is_some() { argv } else { anchored(argv) };
        let cwd = folder.join(runner::DIRECTORY);
        let history = cwd.join(runner::HISTORY).display().to_string();
        places.set("history", &history);
        let mut spec = runner::Spec { cwd, records: folder.to_owned(), ..Default::default() };
        let serving = self.system.client_nodes(&self.nodes);
        spec.env = places.fill_env(&commands.env);
        spec.env.insert("WHITEWATER_HISTORY".to_owned(), history);
        let names = Vec::from_iter(serving.iter().map(NodeId::as_str));
        spec.env.insert("WHITEWATER_NODES".to_owned(), names.join(" "));
        for command in Selection::draw(commands, self.seed).commands {
            spec.commands.insert(command.name, anchored(places.fill_all(&command.argv)?));
        }
        for node in &self.nodes {
            places.set("node", node.as_str());
            let readiness = match commands.ready.is_empty() || !serving.contains(node) {
                true => match self.container(node) {
                    Some((role, it)) if role.job || !it.healthcheck.is_empty() => {
                        Readiness::Container(Vec::new())
                    }
                    Some((_, it)) => Readiness::Container(it.tcp_ports.clone()),
                    None => Readiness::Ports(self.system.ready_ports(serving.contains(node))),
                },
                false => Readiness::Command(anchored(places.fill_all(&commands.ready)?)),
            };
            spec.nodes.insert(node.to_string(), readiness);
        }
        spec.client = commands.client.as_ref().map(|it| {
            let checks = (!it.offers("after-start")).then_some("after_start");
            let own = Request::OWN_TYPES.into_iter().chain(checks).map(str::to_owned);
            (anchored(client), own.collect())
        });
        Ok(spec)
    }
}
