//! Prepares each start of a node, and reads the end of its log.
//!
//! It turns the system file into a command line, an environment, `node.json` and the product's own
//! configuration files. All drivers share this code. The end of the log is attached to an
//! unexpected exit, to explain it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use cluster::host::guardian::StartNode;
use cluster::host::supervisor::container::{Lifecycle, RECORDS};
use cluster::host::supervisor::{self, DIRECTORY, EXIT_CAUSE, INIT_LOG, INITIALIZED, SPEC};
use cluster::host::{crash_log, python};
use cluster::manifest::Start;
use cluster::net::Addresses;
use cluster::net::{Ports, netns};
use cluster::system::{
    Byzantine, MAIN_PROCESS, NodeSpec, Places, RestartData, SystemError, Upgrade, file_path, fill,
    sdk_library,
};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::{LAUNCH_FORMAT, Lockstep, NodeConfig};
use results::write_atomically;
use tracer::mounts::NamedPaths;

use super::container::{NODE_FOLDER, complete_env};
use super::health_check::HealthCheck;
use super::initialization;
pub use super::launcher::{Launcher, PrepareError};
use super::{data_dir, limits};
use crate::coordinator::event::{Change, DataChange};

impl Launcher {
    /// Writes `node.json` for an incarnation and returns its launch settings.
    ///
    /// # Errors
    /// `PrepareError`.
    pub fn prepare(
        &self,
        node: &NodeId,
        incarnation: u32,
        addresses: &Addresses,
    ) -> Result<StartNode, PrepareError> {
        if self.container(node).is_some() {
            let (start, _) = self.prepare_on_host(
                node,
                incarnation,
                NODE_FOLDER.as_ref(),
                &self.storage(Some(node)),
                false,
            )?;
            return Ok(StartNode { cwd: self.run_dir.node_dir(node), ..start });
        }
        let own = addresses.node(node).expect("every node of the run has addresses");
        let peers = addresses.peers(node);
        let config = NodeConfig {
            client_addr: own.client.to_string(),
            peer_addr: own.peer.to_string(),
            peers: peers.into_iter().map(|(peer, address)| (peer, address.to_string())).collect(),
            ..self.config(node, incarnation, self.run_dir.node_data(node))
        };
        self.start(&config, "tcp")
    }

    /// Prepares a stdio node with its data in `data_dir`. The returned configuration has no
    /// addresses, and is sent in `init`. A twin gets the id of its original, and no node learns of
    /// twins.
    ///
    /// # Errors
    /// `PrepareError`.
    pub fn prepare_piped(
        &self,
        node: &NodeId,
        incarnation: u32,
        data_dir: PathBuf,
        lockstep: Option<Lockstep>,
    ) -> Result<(StartNode, NodeConfig), PrepareError> {
        let config = self.without_addresses(self.config(node, incarnation, data_dir));
        // In lockstep the trace path only signals that tracing is on. Use a dummy value, because no
        // real path may reach the node.
        let in_band = |_| PathBuf::from("in-band");
        let config = NodeConfig {
            trace: if lockstep.is_some() { config.trace.map(in_band) } else { config.trace },
            lockstep,
            ..config
        };
        let mode = if lockstep.is_some() { "lockstep" } else { "stdio" };
        Ok((self.start_in(node, &config, mode, &self.run_dir.node_dir(node), None)?, config))
    }

    /// Adapts a configuration to a node that uses standard input and output.
    fn without_addresses(&self, config: NodeConfig) -> NodeConfig {
        let id = self.byzantine.identity(&config.id).clone();
        let peers = self.members().iter().filter(|peer| **peer != id);
        let peers = peers.map(|peer| (peer.clone(), String::new())).collect();
        NodeConfig { id, peers, client_addr: String::new(), peer_addr: String::new(), ..config }
    }

    /// The nodes without twins.
    pub fn members(&self) -> &[NodeId] {
        self.byzantine.members(&self.nodes)
    }

    /// Prepares a traced node, which sees its directory and its data at the same paths in every
    /// run. `data` is the real data directory.
    ///
    /// # Errors
    /// `PrepareError`.
    pub fn prepare_on_host(
        &self,
        node: &NodeId,
        incarnation: u32,
        folder: &Path,
        data: &Path,
        is_piped: bool,
    ) -> Result<(StartNode, NodeConfig), PrepareError> {
        let address = |of: &NodeId, port| {
            let number = self.nodes.iter().position(|known| known == of).map_or(0, |at| at + 1);
            let port = self.system.ports.on_own_host(port);
            format!("{}:{port}", netns::address(number))
        };
        let peers = self.nodes.iter().filter(|peer| *peer != node);
        let config = self.config(node, incarnation, folder.join("data"));
        // The trace path as seen in the node's mount namespace.
        let seen = |path: PathBuf| match path.strip_prefix(self.run_dir.node_dir(node)) {
            Ok(inside) => folder.join(inside),
            Err(_) => path,
        };
        let config = NodeConfig {
            trace: config.trace.map(seen),
            // A traced node's clocks start at `begins_ns`.
            epoch_ns: if self.scratch.is_some() { self.begins_ns } else { self.epoch_ns },
            client_addr: address(node, Ports::CLIENT),
            peer_addr: address(node, Ports::PEER),
            peers: peers.map(|peer| (peer.clone(), address(peer, Ports::PEER))).collect(),
            ..config
        };
        let (config, mode) = match is_piped {
            true => (self.without_addresses(config), "stdio"),
            false => (config, "tcp"),
        };
        Ok((self.start_in(node, &config, mode, folder, Some(data))?, config))
    }

    /// Applies a change to a node that has its files in `data`. Returns whether the change emptied
    /// that directory.
    ///
    /// # Errors
    /// The directory cannot be changed.
    pub fn prepare_restart(
        &mut self,
        node: &NodeId,
        change: &Change,
        data: &Path,
    ) -> Result<bool, String> {
        let mut steps = Vec::new();
        match change {
            Change::Named(name) | Change::Recover(name) => {
                let restart = self.system.restart[name].clone();
                if restart.data == RestartData::Empty {
                    steps.extend([DataChange::Empty, DataChange::Commit]);
                }
                self.restarts.insert(node.clone(), restart);
            }
            Change::Args(args) => {
                self.restarts.entry(node.clone()).or_default().args.extend_from_slice(args)
            }
            Change::Recovered => _ = self.restarts.remove(node),
            Change::Version { upgraded: true } => _ = self.upgraded.insert(node.clone()),
            Change::Version { upgraded: false } => _ = self.upgraded.remove(node),
            Change::Data(step) => steps.push(*step),
        }
        let files = self.system.node_spec(node, &self.nodes).files;
        let once = files.iter().filter(|(_, file)| file.is_once()).map(|(key, _)| file_path(key));
        let once: Vec<PathBuf> = once.filter(|path| !path.starts_with("data")).collect();
        let saved = self.init_states.entry(node.clone()).or_default();
        for step in &steps {
            let verb = if *step == DataChange::Backup { "back up" } else { "replace" };
            data_dir::apply(*step, data)
                .and_then(|()| saved.apply(*step, &self.run_dir.node_dir(node), &once))
                .map_err(|error| format!("cannot {verb} {}: {error}", data.display()))?;
        }
        Ok(steps.contains(&DataChange::Empty))
    }

    fn upgrade(&self, node: &NodeId) -> Option<&Upgrade> {
        self.system.upgrade.as_ref().filter(|_| self.upgraded.contains(node))
    }

    /// A configuration without addresses.
    fn config(&self, node: &NodeId, incarnation: u32, data_dir: PathBuf) -> NodeConfig {
        NodeConfig {
            format: LAUNCH_FORMAT,
            id: node.clone(),
            incarnation,
            data_dir,
            client_addr: String::new(),
            peer_addr: String::new(),
            peers: BTreeMap::new(),
            trace: self.trace.then(|| self.run_dir.node_trace(node, incarnation)),
            timing: self.timing,
            seed: self.seed,
            epoch_ns: self.epoch_ns,
            bugs: self.bugs.clone(),
            options: self.options.clone(),
            lockstep: None,
        }
    }

    /// The system file's `outside_paths`, filled in for every node.
    pub fn outside_paths(&self) -> BTreeSet<PathBuf> {
        let mut paths = BTreeSet::new();
        for node in &self.nodes {
            let config = self.config(node, 0, PathBuf::new());
            let mut places = self.node_places(node, &config, Path::new(""), "tcp");
            // This cannot fail, because `check_launch` has already validated the placeholders.
            let _ = self.system.set_node_places(&mut places, node, &self.nodes, &self.byzantine);
            let filled = self.system.outside_paths.iter().filter_map(|it| fill(it, &places).ok());
            paths.extend(filled.map(PathBuf::from).filter(|it| it.is_absolute()));
        }
        paths
    }

    /// The health check of a node; `probe` is the workload's readiness request.
    pub(super) fn health_check(&self, node: &NodeId, probe: &AnyRequest) -> HealthCheck {
        let check = HealthCheck::new(node.clone(), self.system.extensions(), probe.clone());
        let has_clients =
            self.system.client_nodes(&self.nodes).contains(node) && !self.byzantine.contains(node);
        if self.container(node).is_some_and(|it| it.0.job) && self.system.commands.is_none() {
            check.for_job()
        } else if has_clients {
            check
        } else {
            check.without_clients()
        }
    }

    pub fn start(&self, config: &NodeConfig, mode: &str) -> Result<StartNode, PrepareError> {
        self.start_in(&config.id, config, mode, &self.run_dir.node_dir(&config.id), None)
    }

    /// Writes a node's files. `folder` is where the node sees them. A traced node sees
    /// `traced_data` as its data directory.
    fn start_in(
        &self,
        node: &NodeId,
        config: &NodeConfig,
        mode: &str,
        folder: &Path,
        traced_data: Option<&Path>,
    ) -> Result<StartNode, PrepareError> {
        let incarnation = config.incarnation;
        let (path, node_dir) = (self.run_dir.node_config(node), self.run_dir.node_dir(node));
        let text = serde_json::to_vec_pretty(config).expect("a node's configuration is JSON");
        results::write_atomically(&path, &text)?;

        let seen_as = path.file_name().map_or_else(|| path.clone(), |name| folder.join(name));
        let mut places = self.node_places(node, config, &seen_as, mode);
        places.set("node_dir", folder.display().to_string());
        let (nodes, byzantine) = match mode {
            "tcp" => (&self.nodes[..], &self.byzantine),
            _ => (self.members(), &Byzantine::default()),
        };
        self.system.set_node_places(&mut places, &config.id, nodes, byzantine)?;

        let system = self.upgrade(node).map_or(&self.system, |it| &it.system);
        let mut spec = system.node_spec(node, &self.nodes);
        let is_initialized = initialization::is_initialized(&node_dir);
        if is_initialized {
            spec.init.clear();
        }

        let container = self.container(node).zip(self.node_rootfs(node)?);
        let inner_data = container.as_ref().map(|_| self.storage(Some(node)).join("data"));
        let data = inner_data.as_deref().or(traced_data).unwrap_or(&config.data_dir);
        let files = self.write_files(&spec, &places, [&node_dir, data], is_initialized)?;
        let mut texts = Vec::from_iter(files.values().cloned());

        let (mut argv, mut env) = (places.fill_all(&spec.command)?, places.fill_env(&spec.env));
        if let Some(restart) = self.restarts.get(node) {
            argv = [places.fill_all(&restart.wrapper)?, argv, places.fill_all(&restart.args)?]
                .concat();
            env.extend(places.fill_env(&restart.env));
        }
        env.extend(self.system.scenario_env.clone());

        // Without a port `client`, the address has a default that no service listens on.
        let exposed = self.container(node).and_then(|(_, it)| it.tcp_ports.first());
        let exposed = exposed.filter(|_| self.system.ports.number(Ports::CLIENT).is_none());
        let address = match config.client_addr.rsplit_once(':').zip(exposed) {
            Some(((ip, _), port)) => format!("{ip}:{port}"),
            None => config.client_addr.clone(),
        };

        let command = argv.clone();
        let init = spec.init.iter().map(|it| places.fill_all(it)).collect::<Result<_, _>>()?;
        let supervised = self.supervision(&spec, Vec::new(), &places, |argv| argv)?.processes;
        let processes = supervised.into_iter().skip(1).map(command_line).collect();
        let has_empty_data = data.read_dir().is_ok_and(|mut it| it.next().is_none());
        Start {
            v: Default::default(),
            node: node.clone(),
            incarnation,
            address,
            has_empty_data,
            init,
            command,
            processes,
            env: env.clone(),
            files,
        }
        .without_secrets(container.is_some(), cluster::secrets::seen::masked)
        .append_to(&self.run_dir)?;

        env = self.base_env().into_iter().chain(env).collect();
        let mut stop_signal = self.system.stop_signal(&places)?;
        if self.system.antithesis {
            cluster::host::antithesis::prepare(&node_dir, folder, incarnation, &mut env)?;
        }

        let has_image = container.is_some();
        if let Some(((role, container), rootfs)) = container {
            self.offer_stop_faults(RECORDS.as_ref(), &mut env);
            let of_image =
                container.image.stop_signal.as_ref().filter(|_| system.stop_signal.is_none());
            stop_signal = of_image.and_then(|it| it.parse().ok()).unwrap_or(stop_signal);

            let mut supervision = self.supervision(&spec, argv, &places, |argv| argv)?;
            let of_loader = complete_env(&mut env, container, &rootfs);
            supervision.processes.iter_mut().for_each(|it| it.env.extend(of_loader.clone()));
            let lifecycle = self.lifecycle((role, container), (node, incarnation), &places)?;
            let agent = self.prepare_agent(node, &places, of_loader)?;
            supervision.container = Some(Lifecycle { agent, ..lifecycle });
            (supervision.user, supervision.is_traced) =
                (Some(container.user), self.scratch.is_some());

            prepare_supervisor(&node_dir, &supervisor::Spec { stop_signal, ..supervision })?;
            argv = self.enter_command(&rootfs, &folder.join(DIRECTORY), &env)?;
        } else {
            system.extend_path(&mut env, &places);
            // Under ptrace, a shim's syscalls are part of what a seed gives.
            if self.surroundings.host.is_none() {
                python::bypass_shim(&argv[0], &mut env);
            }

            let user = system.user.as_ref().map(|user| user.account_in(&places)).transpose();
            let user = user.map_err(SystemError::Malformed)?;
            if let Some(name) = user.as_ref().and_then(|user| user.name.as_ref()) {
                for variable in ["USER", "LOGNAME"] {
                    env.entry(variable.to_owned()).or_insert_with(|| name.clone());
                }
            }

            let agent = self.prepare_agent(node, &places, BTreeMap::new())?;
            if user.is_some()
                || !agent.is_empty()
                || !spec.init.is_empty()
                || !spec.processes.is_empty()
            {
                let user = user.map(|user| (user.uid, user.gid));
                let supervision = self
                    .supervision(&spec, argv, &places, |argv| places.relocation.anchored(argv))?;
                let commands =
                    supervision.processes.iter().map(|it| &it.command).chain(&supervision.init);
                let values = supervision.processes.iter().flat_map(|it| it.env.values());
                texts.extend(commands.flatten().chain(values).cloned());

                let is_traced = traced_data.is_some();
                prepare_supervisor(
                    &node_dir,
                    &supervisor::Spec { user, is_traced, agent, ..supervision },
                )?;
                let directory = folder.join(supervisor::DIRECTORY).display().to_string();
                argv =
                    vec![fill("{whitewater}", &places)?, supervisor::SUBCOMMAND.into(), directory];
            } else if Path::new(&argv[0]).is_relative() {
                argv = places.relocation.anchored(argv);
            }
        }

        // A private `/dev/shm` keeps only the entries that the command or environment names.
        let kept = NamedPaths::new(texts).in_shm();
        if !kept.is_empty() {
            let kept: Vec<_> = kept.iter().map(|path| path.to_string_lossy()).collect();
            env.insert("WHITEWATER_KEPT_PATHS".to_owned(), kept.join(":"));
        }

        Ok(StartNode {
            node: node.clone(),
            incarnation,
            program: argv[0].clone().into(),
            args: argv[1..].to_vec(),
            env,
            cwd: folder.to_owned(),
            log_path: self.run_dir.node_log(node),
            is_piped: false,
            network: None,
            sets_clocks: self.sets_clocks,
            stop_signal,
            switches_users: has_image && tracer::check_architecture().is_ok(),
            sdk_library: (self.system.antithesis && !has_image).then(sdk_library).transpose()?,
        })
    }

    /// Writes `[files]`, after clearing the remains of an interrupted `init`. Returns their texts by path.
    fn write_files(
        &self,
        spec: &NodeSpec,
        places: &Places,
        [node_dir, data]: [&Path; 2],
        is_initialized: bool,
    ) -> Result<BTreeMap<PathBuf, String>, PrepareError> {
        if !spec.init.is_empty() {
            let failed = |source| results::Error::Io { doing: "empty", path: data.into(), source };
            data_dir::remove(data).and_then(|()| std::fs::create_dir(data)).map_err(failed)?;
        }
        let files = self.system.filled_files(spec, places)?;
        for file in files.iter().filter(|file| !(file.is_once && is_initialized)) {
            let own = node_dir.join(&file.path);
            write_file(&own, file.text.as_bytes())?;
            // In lockstep the data directory is in scratch space.
            let in_data = file.path.strip_prefix("data").map(|inside| data.join(inside));
            if let Some(path) = in_data.ok().filter(|path| *path != own) {
                write_file(&path, file.text.as_bytes())?;
            }
        }
        if !is_initialized && spec.init.is_empty() && files.iter().any(|file| file.is_once) {
            write_file(&initialization::marker(node_dir), b"\n")?;
        }
        Ok(files.into_iter().map(|file| (file.path, file.text)).collect())
    }

    /// The commands for the supervisor. The placeholders in `main` are already expanded.
    fn supervision(
        &self,
        spec: &NodeSpec,
        main: Vec<String>,
        places: &Places,
        anchored: impl Fn(Vec<String>) -> Vec<String> + Copy,
    ) -> Result<supervisor::Spec, SystemError> {
        let (name, command) = (MAIN_PROCESS.to_owned(), anchored(main));
        let mut processes = vec![supervisor::Process { name, command, env: BTreeMap::new() }];
        for (name, process) in &spec.processes {
            let (command, mut env) =
                (places.fill_all(&process.command)?, places.fill_env(&process.env));
            env.retain(|name, _| !self.system.scenario_env.contains_key(name));
            processes.push(supervisor::Process {
                name: name.clone(),
                command: anchored(command),
                env,
            });
        }
        let init = spec.init.iter().map(|command| places.fill_all(command).map(anchored));
        let init = init.collect::<Result<_, _>>()?;
        Ok(supervisor::Spec {
            user: None,
            checks_daemons: processes.len() > 1,
            init,
            processes,
            is_traced: false,
            container: None,
            agent: Vec::new(),
            stop_signal: self.system.stop_signal(places)?,
        })
    }

    fn node_places(&self, node: &NodeId, config: &NodeConfig, path: &Path, mode: &str) -> Places {
        let mut places = self.seen(self.upgrade(node).map_or(&self.places, |it| &it.places));
        places.set("config", path.display().to_string());
        places.set("id", config.id.as_str());
        places.set("data_dir", config.data_dir.display().to_string());
        places.set("client_addr", config.client_addr.as_str());
        places.set("peer_addr", config.peer_addr.as_str());
        places.set("mode", mode);
        for (name, value) in &self.options {
            places.set_option(name, value);
        }
        places
    }
}

/// Creates the supervisor's files for an incarnation. The supervisor does not create them itself,
/// because a simulated power loss could undo the creation.
pub(super) fn prepare_supervisor(
    node_dir: &Path,
    spec: &supervisor::Spec,
) -> Result<(), results::Error> {
    let write = |name, content: &[u8]| write_file(&node_dir.join(DIRECTORY).join(name), content);
    write(SPEC, &serde_json::to_vec_pretty(spec).expect("a spec is JSON"))?;
    write(EXIT_CAUSE, b"")?;
    if !spec.init.is_empty() {
        write(INIT_LOG, b"")?;
        write(INITIALIZED, b"")?;
    }
    Ok(())
}

/// Writes a file atomically, and creates its parent directories.
pub(super) fn write_file(path: &Path, content: &[u8]) -> Result<(), results::Error> {
    let parent = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(parent).map_err(|source| results::Error::Io {
        doing: "create",
        path: parent.to_owned(),
        source,
    })?;
    write_atomically(path, content)
}

/// The last lines of a log, and earlier lines that explain the exit. Empty if the log is
/// unreadable.
pub fn log_tail(path: &Path) -> Vec<String> {
    log_tail_from(path, 0)
}

/// Like [`log_tail`], for the part of the log after `offset`.
pub fn log_tail_from(path: &Path, offset: u64) -> Vec<String> {
    let read = || -> std::io::Result<Vec<u8>> {
        let mut file = std::fs::File::open(path)?;
        let length = file.metadata()?.len();
        // The node may have truncated its log.
        let offset = if offset > length { 0 } else { offset };
        file.seek(SeekFrom::Start(length.saturating_sub(limits::LOG_TAIL_BYTES).max(offset)))?;
        let mut bytes = Vec::new();
        file.take(limits::LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    crash_log::excerpt(&String::from_utf8_lossy(&read().unwrap_or_default()))
}

fn command_line(process: supervisor::Process) -> Vec<String> {
    let launcher = (!process.env.is_empty()).then(|| "env".to_owned());
    let variables = process.env.iter().map(|(name, value)| format!("{name}={value}"));
    launcher.into_iter().chain(variables).chain(process.command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_panic_of_an_earlier_incarnation_is_not_quoted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        assert!(log_tail(&path).is_empty());
        std::fs::write(&path, "panic: old\nnew\n").unwrap();
        assert_eq!(log_tail(&path), ["panic: old", "new"]);
        assert_eq!(log_tail_from(&path, 11), ["new"]);
    }
}
