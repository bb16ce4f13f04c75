//! Drives one run on its backend, from the first process to the last record.
//!
//! It joins the plan, the nodes' launcher and the recorder, hands them to the engine's real-time or
//! lockstep driver, and records how the run ended. The caller, `execute`, then judges the run.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::{Duration, Instant};

use cluster::host::machine;
use cluster::manifest::Manifest;
use cluster::net::Subnet;
use cluster::system::Backend;
use engine::coordinator::event::Ending;
use engine::coordinator::{Plan, Selection, end_of_log};
use engine::driver::sim::lockstep::{Lockstep, LockstepSetup, Stats, Transcript};
use engine::driver::storage;
use engine::driver::{DriveError, Launcher, RealTime, RealTransport, Recorder, Setup, Watcher};
use results::manifest::RunOutcome;
use results::{Error, RunDir};
use tokio::sync::mpsc;

use super::Prepared;
use super::wall_limit::{Interrupts, WallLimit};

/// A usage text begins within this many bytes of a log.
const USAGE_BYTES: u64 = 2_048;

/// Multiples of `time_limit` that a traced run adds to the default `wall_limit`.
const TRACED_SLOWDOWN: u32 = 15;

/// The results that only a lockstep run has.
#[derive(Default)]
pub(super) struct Repeatable {
    pub transcript: Option<Transcript>,
    pub stats: Option<Stats>,
    pub digest: BTreeMap<String, String>,
    /// The lockstep turns after which the run was interrupted.
    pub stopped: Vec<u64>,
    /// The files of the host that traced programs used.
    pub used: BTreeMap<std::path::PathBuf, tracer::computer::Use>,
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
        interrupts: &Interrupts,
        watcher: &mut dyn Watcher,
    ) -> Result<Ending, String> {
        let nodes = self.nodes();
        for node in &nodes {
            run_dir.create_node_dir(node).map_err(|e| storage::explain(&e))?;
        }
        let transport = self.real_transport()?;
        let workload = match self.workload(seed, &self.client_nodes(seed)) {
            Ok(workload) => workload,
            // Nothing was started yet.
            Err(why) => return Ok(Ending::NeverServed(why)),
        };

        let subnet = match &transport {
            Some(RealTransport::Tcp(subnet)) => Some(format!("{}/24", subnet.ip(0))),
            _ => None,
        };
        let manifest = self.manifest(seed, run_dir, epoch_ns, &nodes, subnet, &workload);
        let recorder = self.begin_recording(run_dir, manifest).map_err(|e| storage::explain(&e))?;
        let plan = self.plan(seed, nodes, workload);
        let launcher = self.launcher(seed, run_dir, epoch_ns).map_err(|e| e.to_string())?;

        let limit = self.wall_limit(&plan);
        let (wall_limit, interrupts) = WallLimit::start(limit, interrupts.clone());
        let driven = match transport {
            Some(transport) => {
                let setup = Setup { plan, launcher, recorder, transport, began };
                let driven = RealTime::run(setup, interrupts, watcher).await;
                driven.map(|(ending, recorder)| {
                    (ending, recorder, cluster::time::nanos(began.elapsed()))
                })
            }
            None => self.simulate(plan, launcher, recorder, repeatable, interrupts, watcher).await,
        };

        let (mut ending, mut recorder, end) = driven.map_err(|it| drive_error(&it, run_dir))?;
        let is_reached = wall_limit.end().await;
        if let Some(caveat) = self.inspect_pack(&repeatable.used, epoch_ns) {
            recorder.update(|it| it.caveats.push(caveat)).map_err(|e| storage::explain(&e))?;
        }

        if let Ending::NeverServed(why) = &mut ending {
            *why = start_error(why, &recorder, run_dir);
        }
        recorder
            .update(|manifest| {
                manifest.times.end = Some(end);
                manifest.outcome = outcome(&ending);
                manifest.internal.stopped_after_turns.clone_from(&repeatable.stopped);
                let syscalls = repeatable.stats.map_or(0, |it| it.syscalls);
                manifest.internal.stopped_after_syscalls =
                    self.syscalls_max.filter(|it| syscalls > *it && ending == Ending::Interrupted);
                if is_reached && ending == Ending::Interrupted {
                    manifest.stopped_at_wall_limit = Some(results::Span(limit));
                }
            })
            .map_err(|e| format!("cannot record how the run ended: {}", storage::explain(&e)))?;
        Ok(ending)
    }

    /// How the nodes communicate; `None` in lockstep.
    fn real_transport(&self) -> Result<Option<RealTransport>, String> {
        Ok(Some(match self.backend() {
            Backend::RealTimeTcp if self.has_own_networks() => RealTransport::OwnNetworks,
            Backend::RealTimeTcp => {
                RealTransport::Tcp(Subnet::claim(machine::entropy()).map_err(|e| e.to_string())?)
            }
            Backend::RealTimeStdio => RealTransport::Stdio(self.peers()),
            Backend::ProtocolLockstep | Backend::TracedLockstep | Backend::TracedStdio => {
                return Ok(None);
            }
        }))
    }

    /// Writes the copies of the inputs before the manifest, which must not list an incomplete copy.
    fn begin_recording(&self, run_dir: &RunDir, mut manifest: Manifest) -> Result<Recorder, Error> {
        let snapshot = self.snapshot();

        // The fingerprints precede every file that may hold a secret.
        let given = cluster::secrets::seen::add_given(&manifest.scenario, Some(&snapshot.inputs));
        manifest.internal.has_secrets = Some(!given.is_empty());
        if !given.is_empty() {
            given.write(run_dir.path())?;
        }

        snapshot.write(run_dir)?;
        manifest.internal.inputs = Some(snapshot.inputs.clone());
        Recorder::create(run_dir.clone(), manifest)
    }

    /// The scenario's `wall_limit`, or a default that allows for everything in the plan.
    fn wall_limit(&self, plan: &Plan) -> Duration {
        let (scenario, recovery) = (&self.scenario, &plan.recovery);
        if scenario.wall_limit.is_some() {
            return scenario.wall_limit();
        }

        let mut extra = vec![recovery.limit.saturating_sub(scenario.recovery_limit.0)];
        extra.push(recovery.longest_wait());
        extra.extend(plan.commands.iter().map(Selection::extra_time));
        if !recovery.verification_time.is_zero() {
            extra.extend([recovery.verification_time, recovery.durable_within.unwrap_or_default()]);
        }
        if self.backend().is_traced() {
            // A cluster of JVMs runs slower than real time even on an idle machine.
            extra.push(scenario.time_limit.0.saturating_mul(TRACED_SLOWDOWN));
        }
        extra.into_iter().fold(scenario.wall_limit(), Duration::saturating_add)
    }

    /// Runs in lockstep, and also returns the virtual time at the end.
    async fn simulate(
        &self,
        plan: Plan,
        launcher: Launcher,
        recorder: Recorder,
        repeatable: &mut Repeatable,
        interrupts: mpsc::Receiver<()>,
        watcher: &mut dyn Watcher,
    ) -> Result<(Ending, Recorder, u64), DriveError> {
        let setup = LockstepSetup {
            disk: self.disk(plan.seed),
            plan,
            launcher,
            recorder,
            peers: self.peers(),
            disk_model: self.scenario.disk_model.unwrap_or_default(),
            draws: self.scenario.draws,
            forks: self.scenario.branch.clone(),
            can_halt: self.can_halt(),
            transcript: repeatable.transcript.take(),
            stops: self.stops.clone(),
            syscalls_max: self.syscalls_max,
        };

        let driven = match self.backend().is_traced() {
            #[cfg(target_arch = "x86_64")]
            true => engine::driver::sim::traced::Traced::run(setup, interrupts, watcher).await,
            #[cfg(not(target_arch = "x86_64"))]
            true => unreachable!("`check_mode` refuses unmodified binaries without the tracer"),
            false => Lockstep::run(setup, interrupts, watcher).await,
        }?;

        repeatable.transcript = driven.transcript;
        repeatable.stats = Some(driven.stats);
        repeatable.used = driven.used;
        repeatable.digest = driven.digest;
        repeatable.stopped = driven.stopped.unwrap_or_default();
        Ok((driven.ending, driven.recorder, driven.stats.virtual_ns))
    }
}

/// Adds to the reason why a cluster never served what a user needs to find the cause.
fn start_error(why: &str, recorder: &Recorder, run_dir: &RunDir) -> String {
    let manifest = recorder.manifest();
    // The lines after the first quote a log.
    let (first, quoted) = why.split_at(why.find('\n').unwrap_or(why.len()));
    let mut error = manifest.name_services(first, &[]) + quoted;
    if let Some(unready) = &manifest.internal.unready
        && let Some(node) = &unready.node
    {
        if !unready.listeners.is_empty() {
            let all = Vec::from_iter(unready.listeners.iter().map(ToString::to_string)).join(", ");
            error += &manifest.name_services(&format!("; {node} listens on {all}"), &[]);
        }
        let is_reachable =
            |port| unready.listeners.iter().any(|it| it.port() == port && !it.ip().is_loopback());
        if !unready.listeners.iter().all(|it| is_reachable(it.port())) {
            error += ", and other hosts cannot reach loopback: bind to {ip} or 0.0.0.0";
        }
        error += &format!("; {}", end_of_log(&recorder.last_output(node)));
    }
    let ended = manifest.nodes.iter().find(|it| first.starts_with(&format!("node {it} ")));
    let refusal = ended.and_then(|it| usage_error(&run_dir.node_log(it)));
    if let Some(line) = refusal.filter(|it| !error.contains(it)) {
        error += &format!("\nits log begins with:\n  {line}");
    }

    let notes = manifest.internal.commands.iter().flat_map(|it| &it.notes);
    for caveat in manifest.caveats.iter().chain(notes) {
        error += &format!("\nwarning: {}", manifest.name_services(caveat, &[]));
    }
    if manifest.caveats.iter().any(|it| it.contains("io_uring")) {
        error += "\nif the server needs io_uring, run it in real time: --mode tcp";
    }
    if manifest.scenario.jvm_sites == Some(true) {
        error += "\nthe JVM ran rewritten copies of its classes: if the server starts without them, set `jvm_sites = false`";
    }
    error
}

/// The first line of a log that goes on with a usage text, whose end would hide the wrong flag.
fn usage_error(log: &std::path::Path) -> Option<String> {
    let mut start = Vec::new();
    std::fs::File::open(log).ok()?.take(USAGE_BYTES).read_to_end(&mut start).ok()?;
    let start = String::from_utf8_lossy(&start);
    start
        .lines()
        .find(|it| !it.trim().is_empty())
        .filter(|_| {
            start.lines().any(|it| it.to_lowercase().contains("usage:") || it.starts_with("Usage"))
        })
        .map(str::to_owned)
}

/// Describes the error, and records whether the client program is at fault.
fn drive_error(error: &DriveError, run_dir: &RunDir) -> String {
    let path = run_dir.manifest();
    if let (DriveError::Client(_), Ok(mut manifest)) = (error, Manifest::read(&path)) {
        manifest.internal.client_program_failed = true;
        let _ = manifest.write(&path);
    }
    error.to_string()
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
