//! One run, from its first process to its last record.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use protocol::NodeId;
use protocol::launch::Disk;
use results::RunDir;
use results::RunManifest;
use results::manifest::{RunOutcome, Versions, WorkloadModel, file_digest};
use results::scenario::Overrides;
use tokio::sync::mpsc;
use workloads::Settings;
use workloads::generator::Generators;

use super::faults::clock_errors_max;
use super::inputs::{self, Snapshot};
use super::wall_limit::WallLimit;
use super::{Prepared, Repeatable, maelstrom};
use crate::coordinator::event::Ending;
use crate::coordinator::{Plan, Selection};
use crate::driver::sim::lockstep::{Lockstep, LockstepSetup};
use crate::driver::storage;
use crate::driver::{Launcher, RealTime, RealTransport, Recorder, Setup, Watcher};
use crate::host::machine;
use crate::judge::note_parts;
use crate::manifest::Manifest;
use crate::nemesis::schedule::Pace;
use crate::nemesis::stall;
use crate::net::{AddedLatency, Subnet};
use crate::observe;
use crate::programs::OwnWorkload;
use crate::system::{self, Backend};

/// Multiples of `time_limit` that a traced run adds to the default `wall_limit`.
const TRACED_SLOWDOWN: u32 = 15;

/// Size and time of files; `None` for one that cannot be read.
pub type FileStamps = Vec<Option<(u64, SystemTime)>>;

const DAY_NS: u64 = 24 * 60 * 60 * 1_000_000_000;

/// CLOCK_REALTIME at the start of a traced run on this date.
pub fn begins_ns(date: results::Date) -> u64 {
    u64::from(date.days()) * DAY_NS + tracer::EPOCH_NS % DAY_NS
}

impl Prepared {
    #[expect(clippy::too_many_arguments, reason = "the parts of one run")]
    pub(super) async fn drive(
        &self,
        seed: u64,
        run_dir: &RunDir,
        epoch_ns: u64,
        began: Instant,
        repeatable: &mut Repeatable,
        interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<Ending, String> {
        let fail = |error: &dyn std::fmt::Display| error.to_string();
        let scenario = &self.scenario;
        let nodes = self.nodes();
        for node in &nodes {
            run_dir.create_node_dir(node).map_err(|e| storage::explain(&e))?;
        }
        let backend = self.backend();
        let on_loopback = backend == Backend::RealTimeTcp && !self.has_own_networks();
        let subnet = on_loopback.then(|| Subnet::claim(machine::entropy()));
        let subnet = subnet.transpose().map_err(|e| fail(&e))?;
        let workload = match self.workload(seed, &self.client_nodes(seed)) {
            Ok(workload) => workload,
            // Nothing was started yet.
            Err(why) => return Ok(Ending::NeverServed(why)),
        };
        let subnet_name = subnet.as_ref().map(|subnet| format!("{}/24", subnet.ip(0)));
        let mut manifest = self.manifest(seed, run_dir, epoch_ns, &nodes, subnet_name, &workload);
        // Copies first: a manifest never lists one that is incomplete.
        let snapshot = self.snapshot();
        snapshot.write(run_dir).map_err(|e| storage::explain(&e))?;
        manifest.internal.inputs = Some(snapshot.inputs.clone());
        let recorder = Recorder::create(run_dir.clone(), manifest);
        let recorder = recorder.map_err(|e| storage::explain(&e))?;
        let plan = self.plan(seed, nodes, workload);
        let launcher = self.launcher(seed, run_dir, epoch_ns).map_err(|e| fail(&e))?;
        let transport = match backend {
            Backend::RealTimeTcp => {
                Some(subnet.map_or(RealTransport::OwnNetworks, RealTransport::Tcp))
            }
            Backend::RealTimeStdio => Some(RealTransport::Stdio(self.peers())),
            Backend::ProtocolLockstep | Backend::TracedLockstep | Backend::TracedStdio => None,
        };
        let mut longer = self.recovery_limit().saturating_sub(scenario.recovery_limit.0);
        longer =
            plan.commands.iter().map(Selection::extra_time).fold(longer, Duration::saturating_add);
        if backend.is_traced() {
            // A cluster of JVMs runs slower than real time even on an idle machine.
            longer = longer.saturating_add(scenario.time_limit.0.saturating_mul(TRACED_SLOWDOWN));
        }
        let longer = if scenario.wall_limit.is_none() { longer } else { Duration::ZERO };
        let limit = scenario.wall_limit().saturating_add(longer);
        let (wall_limit, interrupts) = WallLimit::start(limit, interrupts);
        let (ending, mut recorder, end) = match transport {
            Some(transport) => {
                let setup = Setup { plan, launcher, recorder, transport, began };
                let (ending, recorder) =
                    RealTime::run(setup, interrupts, watcher).await.map_err(|e| fail(&e))?;
                (ending, recorder, began.elapsed().as_nanos() as u64)
            }
            None => {
                let setup = LockstepSetup {
                    plan,
                    launcher,
                    recorder,
                    peers: self.peers(),
                    disk: self.disk(seed),
                    disk_model: self.scenario.disk_model.unwrap_or_default(),
                    draws: scenario.draws,
                    branches: scenario.branch.clone(),
                    can_halt: self.can_halt(),
                    transcript: repeatable.transcript.take(),
                    stops: self.stops.clone(),
                    digest_format: self.digest_format,
                };
                let driven = match backend.is_traced() {
                    #[cfg(target_arch = "x86_64")]
                    true => {
                        crate::driver::sim::traced::Traced::run(setup, interrupts, watcher).await
                    }
                    #[cfg(not(target_arch = "x86_64"))]
                    true => {
                        unreachable!("`check_mode` refuses unmodified binaries without the tracer")
                    }
                    false => Lockstep::run(setup, interrupts, watcher).await,
                };
                let driven = driven.map_err(|e| fail(&e))?;
                repeatable.transcript = driven.transcript;
                repeatable.stats = Some(driven.stats);
                repeatable.digest = driven.digest;
                repeatable.stopped = driven.stopped.unwrap_or_default();
                (driven.ending, driven.recorder, driven.stats.virtual_ns)
            }
        };
        let is_reached = wall_limit.end().await;
        recorder
            .update(|manifest| {
                manifest.times.end = Some(end);
                manifest.outcome = outcome(&ending);
                manifest.internal.stopped_after_turns.clone_from(&repeatable.stopped);
                if is_reached && ending == Ending::Interrupted {
                    manifest.stopped_at_wall_limit = Some(results::Span(limit));
                }
            })
            .map_err(|e| format!("cannot record how the run ended: {}", storage::explain(&e)))?;
        Ok(ending)
    }

    /// How the nodes of the run with this seed are started.
    pub(crate) fn launcher(
        &self,
        seed: u64,
        run_dir: &RunDir,
        epoch_ns: u64,
    ) -> Result<Launcher, system::SystemError> {
        let (scenario, backend) = (&self.scenario, self.backend());
        // A process that restarts alone would find its incarnation's trace in use.
        let may_trace =
            !self.system.has_processes() || self.system.writes_traces(self.describe.as_ref());
        Ok(Launcher {
            run_dir: run_dir.clone(),
            system: self.system.clone(),
            restarts: BTreeMap::new(),
            scratch: None,
            upgraded: Default::default(),
            init_states: BTreeMap::new(),
            nodes: self.nodes(),
            byzantine: self.byzantine(seed),
            places: self.places.clone(),
            timing: scenario.timing,
            seed,
            // In virtual time nothing may depend on when the run really began.
            epoch_ns: if backend.is_deterministic() { 0 } else { epoch_ns },
            begins_ns: begins_ns(scenario.date),
            bugs: scenario.bug.clone(),
            options: self.options(seed),
            trace: scenario.trace && !self.system.is_observed() && may_trace,
            observe: self.observe(seed)?,
            sets_clocks: self.sets_clocks(),
            rewrite: self.hooks.rewrite.clone(),
        })
    }

    fn observe(&self, seed: u64) -> Result<Option<observe::Settings>, system::SystemError> {
        if !self.scenario.trace || !self.system.is_observed() {
            return Ok(None);
        }
        let (mut observers, mut ports) = (self.system.observer.clone(), BTreeMap::new());
        if let Some(decoder) = &mut observers.decoder {
            decoder.command = self.places.fill_all(&decoder.command)?;
            let port = |name: &String| Some((self.system.ports.number(name)?, name.clone()));
            ports.extend(decoder.ports.iter().filter_map(port));
        }
        Ok(Some(observe::Settings {
            observers,
            ports,
            version: self.system.version.clone(),
            options: self.options(seed),
            is_traced: self.backend().is_traced(),
            power_loss: self.promises_power_loss(seed),
            byzantine: self.byzantine(seed),
        }))
    }

    fn workload(&self, seed: u64, nodes: &[NodeId]) -> Result<Generators, String> {
        let settings = Settings {
            seed,
            clients: self.scenario.clients as usize,
            keys: self.scenario.keys as usize,
            ops_per_key: u64::from(self.scenario.ops_per_key),
            unknowns_per_key: u64::from(self.scenario.unknowns_per_key),
        };
        let workload = self.workloads.begin(&settings, self.system.keys(), nodes)?;
        Ok(match &self.hooks.workload {
            Some(wrap) => Generators::new(vec![(self.scenario.workload.clone(), wrap(workload))]),
            None => workload,
        })
    }

    fn plan(&self, seed: u64, nodes: Vec<NodeId>, workload: Generators) -> Plan {
        let scenario = &self.scenario;
        let can = self.backend().capabilities();
        let byzantine = self.byzantine(seed);
        let rollout = crate::nemesis::upgrade::rollout(scenario, seed, byzantine.members(&nodes));
        let offers = |feature| self.system.client.as_ref().is_some_and(|it| it.offers(feature));
        let has_hook = offers("upgrade");
        Plan {
            processes: nodes
                .iter()
                .map(|it| (it.clone(), self.system.process_names(it, &nodes)))
                .collect(),
            client_nodes: self.client_nodes(seed),
            spared: self.system.spared(&nodes),
            probe: scenario
                .topology
                .and_then(|it| maelstrom::topology_request(it, &self.client_nodes(seed))),
            backoff: maelstrom::backoff(scenario, self.backend()),
            latency: AddedLatency::of(scenario, seed),
            byzantine,
            nodes,
            seed,
            clients: scenario.clients as usize,
            rate: scenario.rate,
            op_timeout: scenario.op_timeout.0,
            faults: self.tolerated_kinds(seed),
            names_stalls: self.is_named(stall::KIND),
            availability: self.availability(seed),
            moments: self.moments(),
            aim: self.aim(),
            family: self.system.family(),
            confirmation: self.system.promises.confirmation(),
            is_focused: can.virtual_time,
            has_rolling_crashes: can.draws_rolling_crashes,
            heuristics: self.heuristics,
            min_ok: scenario.min_ok,
            is_deterministic: can.virtual_time,
            can_halt: self.can_halt(),
            script: [self.script.clone(), rollout].concat(),
            upgrade_hook: self.system.upgrade.clone().filter(|_| has_hook).map(|it| it.versions),
            clock_errors_max: clock_errors_max(scenario, &self.system),
            operations: self.operations.clone(),
            pace: Pace {
                length: scenario.time_limit.0,
                interval: scenario.fault_interval.0,
                duration: scenario.fault_duration.0,
            },
            start_limit: scenario.start_limit.0,
            recovery_limit: self.recovery_limit(),
            awaits_service: self.awaits_service,
            durable_within: self.workloads.final_time(self.recovery_limit()),
            durable: self.system.model.durable,
            forwards: self.system.model.forwards && can.routes_messages,
            transient_errors: self.system.transient_errors.clone(),
            membership: self.system.membership.clone(),
            retry_safe: self.system.model.retry_safe,
            timing: self.timing(),
            replica_keys: self
                .system
                .client
                .iter()
                .flat_map(|it| it.replica_keys.clone())
                .collect(),
            commands: self.system.commands.as_ref().map(|it| Selection::draw(it, seed)),
            has_local_reads: offers("local-read"),
            has_versioned_reads: offers("versioned-read"),
            workload,
        }
    }

    fn manifest(
        &self,
        seed: u64,
        run_dir: &RunDir,
        epoch_ns: u64,
        nodes: &[NodeId],
        subnet: Option<String>,
        workload: &Generators,
    ) -> Manifest {
        let parts = self.workloads.parts(workload, self.recovery_limit());
        let first = &parts[0];
        let is_foreign = self.system.client.is_some();
        let traces = self.scenario.trace && self.system.writes_traces(self.describe.as_ref());
        let byzantine = self.byzantine(seed);
        let promised = self.system.promises.confirmation();
        let describe = self.describe.as_ref();
        let model = WorkloadModel { name: first.model.clone(), init: first.init.clone() };
        let scenario = self.recorded_settings(seed);
        let mut manifest = Manifest::new(update!(RunManifest {
            started_at_unix_ns: epoch_ns,
            traces,
            nodes: nodes.to_vec(),
            subnet,
            versions: Versions {
                whitewater: env!("CARGO_PKG_VERSION").to_owned(),
                system: describe.map(|describe| describe.version.clone()),
                protocol: describe.map(|describe| describe.protocol),
            },
            binaries: self.programs.get_or_init(|| self.digests()).clone(),
            argv: std::env::args().collect(),
            environment: machine::environment(),
            machine: machine::describe(),
            outside_model: self.outside_model.clone(),
            twins: byzantine.pairs(),
            byzantine: [byzantine.originals, byzantine.twins].concat(),
            system_version: self.system.version.clone().filter(|_| self.binary().is_none()),
            status_is_a_hint: is_foreign && self.system.model.family != "raft",
            observed: traces && self.system.is_observed(),
            trace_events: Some(self.system.trace_events.clone())
                .filter(|it| traces && !it.is_empty()),
            antithesis: self.system.antithesis,
            alarms: self.system.alarms.clone(),
            backend: Some(self.backend().name().to_owned()),
            tolerated_failures: system::model::tolerated(&self.system.model, self.scenario.nodes),
            confirmations: promised.map(|it| it.depth),
            block_interval: promised.map(|it| results::Span(it.block_interval)),
            unsupported_triggers: super::faults::unsupported_triggers(
                &self.scenario,
                &self.system,
                describe
            ),
            real_election_timeout_ms_max: Some(self.timing().election_timeout_ms_max),
            several_leaders_a_term: self.system.terms == system::Terms::SeveralLeaders,
            ..RunManifest::new(run_dir.id(), scenario, model, self.system.model.clone())
        }));
        manifest.internal.draws_stalls = self.draws(|name| name == stall::KIND.name);
        manifest.internal.kills_discard_state = !self.system.model.durable
            || self.disk(seed) == Disk::ForgetUnsynced && !self.promises_power_loss(seed);
        manifest.internal.keys = Some(self.system.keys());
        manifest.internal.availability = self.availability(seed);
        if let Some(commands) = &self.system.commands {
            manifest.internal.commands = Some(Default::default());
            manifest.internal.history_model = commands.history.clone();
        }
        manifest.internal.service = self.awaits_service.then(Default::default);
        manifest.internal.services = self.system.services(nodes);
        note_parts(&mut manifest, &parts);
        manifest
    }

    /// What tells versions of the system apart: what it says of itself, and a digest of its system file and of
    /// the files that its command names.
    pub fn system_version(&self) -> String {
        let digests = self.system_files().into_iter().filter_map(|path| file_digest(&path).ok());
        let digests: Vec<String> =
            digests.chain(self.system.image_digests().into_values().flatten()).collect();
        let version = self.describe.as_ref().map(|describe| describe.version.as_str());
        let digest = match digests.as_slice() {
            [] => None,
            [only] => Some(only.clone()),
            several => Some(blake3::hash(several.join(" ").as_bytes()).to_hex().to_string()),
        };
        let digest = digest.map(|digest| format!("({})", &digest[..digest.len().min(8)]));
        version.into_iter().chain(digest.as_deref()).collect::<Vec<_>>().join(" ")
    }

    /// Size and time of the system's files: as long as these stay, its version is the same.
    pub fn system_stamps(&self) -> FileStamps {
        self.system_files().iter().map(|path| inputs::stamp(path)).collect()
    }

    /// The current inputs. Files are read again only after one has changed.
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        let mut all = self.snapshots.lock().unwrap_or_else(PoisonError::into_inner);
        let read = || Arc::new(self.read_inputs());
        let snapshot = all.entry(self.scenario.workload.clone()).or_insert_with(read);
        if !snapshot.is_current() {
            *snapshot = read();
        }
        Arc::clone(snapshot)
    }

    fn read_inputs(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let (name, _) = system::split_version(self.system_name());
        if !system::built_in_names().contains(&name) {
            let compose = self.system.compose.as_ref();
            snapshot.add_translated(
                name,
                "{system_dir}/",
                compose.map(|it| (&*it.text, &*it.files)),
            );
            for (name, value) in &self.system.variables {
                let digest = blake3::hash(format!("{value:?}").as_bytes()).to_hex().to_string();
                snapshot.inputs.programs.insert(format!("variable {name}"), Some(digest));
            }
        }
        snapshot.inputs.programs.extend(self.system.image_digests());
        let mut commands = self.host_commands();
        commands.extend(self.system.client.iter().map(|it| it.command.clone()));
        if self.scenario.binary.is_none() {
            // The product behind a wrapper script.
            commands.extend([&self.system.binary, &self.system.builds].map(|it| vec![it.clone()]));
        }
        for name in self.scenario.workload.split(',').map(str::trim) {
            if OwnWorkload::is_path(name)
                && let Ok(own) = OwnWorkload::load(name)
            {
                snapshot.add_bundle(name, "{dir}/");
                commands.extend([own.generator, own.checker]);
            }
        }
        if let Some(tests) = &self.system.commands {
            if Path::new(&self.scenario.workload).is_file() {
                snapshot.add_bundle(&self.scenario.workload, "{dir}/");
            }
            commands.extend(
                tests
                    .templates
                    .iter()
                    .flatten()
                    .filter(|_| tests.container.is_none())
                    .map(|it| it.argv.clone()),
            );
        }
        // The manifest's `binaries` covers these.
        let covered = [std::env::current_exe().ok(), self.binary().map(PathBuf::from)];
        let names = commands.iter().filter_map(|it| system::fill(it.first()?, &self.places).ok());
        for path in names.map(|name| self.program(&name)).chain(self.system_files()) {
            if !covered.iter().flatten().any(|it| *it == path) {
                snapshot.add_program(&path);
            }
        }
        snapshot
    }

    /// The nodes' commands, unless the digests of images cover them.
    fn host_commands(&self) -> Vec<Vec<String>> {
        let are_in_images =
            self.system.has_images() && self.system.all_roles().all(|it| it.image.is_some());
        if are_in_images { Vec::new() } else { self.system.node_commands() }
    }

    fn system_files(&self) -> Vec<PathBuf> {
        let own = Path::new(self.system_name());
        let own = own
            .extension()
            .is_some_and(|ending| ending == "toml" || system::is_compose(own))
            .then(|| own.to_owned());
        let commands = self.host_commands();
        let parts =
            commands.iter().flat_map(|it| it.iter().enumerate()).filter_map(|(at, part)| {
                let part = system::fill(part, &self.places).ok()?;
                // Only the program is looked for in PATH.
                Some(if at == 0 { self.program(&part) } else { part.into() })
            });
        let mut files: Vec<PathBuf> = own.into_iter().chain(parts).collect();
        if let Some(binary) = self.binary().map(PathBuf::from)
            && !files.contains(&binary)
        {
            // It may be a directory, such as one of JAR files.
            let inside = std::fs::read_dir(&binary).into_iter().flatten().flatten();
            files.extend(inside.map(|entry| entry.path()).chain([binary]));
            files.sort();
        }
        files.retain(|path| path.is_file());
        files
    }

    /// Digests of the programs that take part, as far as they are files.
    fn digests(&self) -> BTreeMap<String, String> {
        let mut programs: Vec<(&str, PathBuf)> = Vec::new();
        if let Ok(exe) = std::env::current_exe() {
            programs.push(("whitewater", exe));
        }
        let name =
            self.host_commands().first().and_then(|it| system::fill(&it[0], &self.places).ok());
        if let Some(name) = self.scenario.binary.clone().or(name) {
            programs.push(("node", self.program(&name)));
        }
        if let Some(path) = self.scenario.upgrade_to.clone().filter(|it| Overrides::is_path(it)) {
            programs.push(("upgrade", path.into()));
        }
        let mut digests = self.digests.lock().unwrap_or_else(PoisonError::into_inner);
        programs
            .into_iter()
            .filter_map(|(role, path)| Some((role.to_owned(), digests.of(&path)?)))
            .collect()
    }

    /// The file of a program that is named as in a shell.
    fn program(&self, name: &str) -> PathBuf {
        self.system.find_program(name, &self.places).unwrap_or_else(|| name.into())
    }
}

fn outcome(ending: &Ending) -> RunOutcome {
    match ending {
        Ending::Completed => RunOutcome::Completed,
        Ending::Interrupted => RunOutcome::Interrupted,
        Ending::ContractBroken => RunOutcome::ContractBroken,
        Ending::NeverServed(reason) | Ending::Unsupported(reason) => {
            RunOutcome::NeverServed { reason: reason.clone() }
        }
        Ending::HarnessFailed(reason) => RunOutcome::Failed { reason: reason.clone() },
    }
}
