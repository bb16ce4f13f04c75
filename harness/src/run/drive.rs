//! Drives one run on its backend, from the first process to the last record.

use std::time::{Duration, Instant};

use results::RunDir;
use results::manifest::RunOutcome;
use tokio::sync::mpsc;

use super::Prepared;
use super::execute::Repeatable;
use super::wall_limit::WallLimit;
use crate::coordinator::event::Ending;
use crate::coordinator::{Selection, end_of_log};
use crate::driver::sim::lockstep::{Lockstep, LockstepSetup};
use crate::driver::storage;
use crate::driver::{RealTime, RealTransport, Recorder, Setup, Watcher};
use crate::host::machine;
use crate::net::Subnet;
use crate::system::Backend;

/// Multiples of `time_limit` that a traced run adds to the default `wall_limit`.
const TRACED_SLOWDOWN: u32 = 15;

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
        // Write the copies of the inputs before the manifest, so that it never lists an incomplete
        // copy.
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
        if !plan.verification_time.is_zero() {
            longer = longer
                .saturating_add(plan.verification_time)
                .saturating_add(plan.durable_within.unwrap_or_default());
        }
        if backend.is_traced() {
            // A cluster of JVMs runs slower than real time even on an idle machine.
            longer = longer.saturating_add(scenario.time_limit.0.saturating_mul(TRACED_SLOWDOWN));
        }
        let longer = if scenario.wall_limit.is_none() { longer } else { Duration::ZERO };
        let limit = scenario.wall_limit().saturating_add(longer);
        let (wall_limit, interrupts) = WallLimit::start(limit, interrupts);
        let (mut ending, mut recorder, end) = match transport {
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
                    stops: self.compatibility.stops.clone(),
                    digest_format: self.compatibility.digest_format,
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
        if let Ending::NeverServed(why) = &mut ending {
            *why = start_error(why, &recorder);
        }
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
}

/// Adds to the reason why a cluster never served what a user needs to find the cause.
fn start_error(why: &str, recorder: &Recorder) -> String {
    let manifest = recorder.manifest();
    // The lines after the first quote a log.
    let (first, quoted) = why.split_at(why.find('\n').unwrap_or(why.len()));
    let mut error = manifest.name_services(first, &[]) + quoted;
    if let Some(node) = manifest.internal.unready.as_ref().and_then(|it| it.node.as_ref()) {
        error += &format!("; {}", end_of_log(&recorder.log_tail(node)));
    }
    let notes = manifest.internal.commands.iter().flat_map(|it| &it.notes);
    for caveat in manifest.caveats.iter().chain(notes) {
        error += &format!("\ncaveat: {}", manifest.name_services(caveat, &[]));
    }
    error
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
