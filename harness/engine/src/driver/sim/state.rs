//! The state that both virtual-time drivers share.
//!
//! `Sim` holds the coordinator, the virtual clock, the timer queue and the records. Protocol
//! lockstep and the ptrace driver each add their nodes and their network. This file also defines
//! the configuration that such a run takes, and the result that it returns.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::host::guardian::ExitStatus;
use cluster::host::scratch::Scratch;
use cluster::manifest::Traffic;
use cluster::nemesis::{Damage, DamageKind};
use cluster::net::{Decision, Delivery, FaultId, MessageRecord};
use cluster::observe::Observer;
use protocol::NodeId;
use protocol::launch::Disk;
use results::assertions::{client_sdk_files, library_file, sdk_files};
use results::fault_log::FaultEvent;
use results::fault_log::FaultEvidence;
use results::message_log::Fields;
use results::power_loss::{DiskModel, PowerLoss};
use results::scenario::{Draws, Fork};
use results::suppressed_output::SuppressedOutput;
use tokio::sync::mpsc;

use super::budget::Budget;
use super::damage::{self, Undo};
use super::freeze::{Frozen, Stopped};
use super::limits;
use super::timers::TimerQueue;
use super::transcript::Transcript;
use crate::coordinator::event::{Ending, Event, Nanos, nanos};
use crate::coordinator::{Coordinator, Plan};
use crate::driver::record::kept_data::keep_data;
use crate::driver::record::records::Records;
use crate::driver::{DriveError, Launcher, Recorder, storage};

/// The process state in the evidence of a pause: the node is descheduled, without a signal.
const VIRTUALLY_STOPPED: char = 'V';

/// The configuration of a run in virtual time.
pub struct LockstepSetup {
    /// The coordinator's plan.
    pub plan: Plan,
    /// The nodes' launch settings.
    pub launcher: Launcher,
    /// Writes the run's records.
    pub recorder: Recorder,
    /// Whether peers tolerate message loss.
    pub peers: Delivery,
    /// The effect of a crash on unsynced writes.
    pub disk: Disk,
    /// The states that power loss can leave in traced lockstep.
    pub disk_model: DiskModel,
    /// How random latencies, losses and sync times are keyed.
    pub draws: Draws,
    /// Changes of seed during the run.
    pub forks: Vec<Fork>,
    /// Whether nodes can be killed between two effects of a step.
    pub can_halt: bool,
    /// The transcript to record, or to compare with.
    pub transcript: Option<Transcript>,
    /// The turns after which the recorded run was interrupted.
    pub stops: Vec<u64>,
    /// The syscalls of traced programs after which the run is interrupted.
    pub syscalls_max: Option<u64>,
}

/// Performance counters of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    /// Steps answered.
    pub steps: u64,
    /// Messages delivered to nodes and clients.
    pub deliveries: u64,
    /// The syscalls of traced programs.
    pub syscalls: u64,
    /// Virtual time at the end, in ns.
    pub virtual_ns: u64,
    /// Wall-clock time from the first start of a node to the last exit.
    pub real: Duration,
    /// The part of `real` spent waiting for nodes.
    pub waiting: Duration,
    /// The part of `real` spent on pipe I/O.
    pub pipes: Duration,
    /// The part of `real` spent starting and reaping processes.
    pub processes: Duration,
    /// CPU time of the driver thread.
    pub cpu: Duration,
    /// CPU time of the nodes from each start until they listen or answer.
    pub starts: Duration,
}

/// A finished run.
pub struct Driven {
    /// The outcome.
    pub ending: Ending,
    /// The records, still open for the outcome.
    pub recorder: Recorder,
    /// Performance counters.
    pub stats: Stats,
    /// The transcript, if requested.
    pub transcript: Option<Transcript>,
    /// The digest of the run and of its parts, by name.
    pub digest: BTreeMap<String, String>,
    /// Turns after which it was interrupted; `None` if that happened mid-turn.
    pub stopped: Option<Vec<u64>>,
    /// The files of the host that traced programs used.
    pub used: BTreeMap<std::path::PathBuf, tracer::computer::Use>,
}

/// An entry of the timer queue: an event for the coordinator, a change of seed, or a driver's own
/// timer.
pub(super) enum Timer<T> {
    Event(Event),
    Fork(Fork),
    Driver(T),
}

/// A run in virtual time, apart from its nodes and network. `T` is the driver's timer type.
pub(super) struct Sim<T> {
    pub coordinator: Coordinator,
    pub launcher: Launcher,
    pub records: Records,
    pub now: Nanos,
    pub timers: TimerQueue<Timer<T>>,
    /// The coordinator's next deadline.
    pub wakeup: Option<Nanos>,
    /// The `msg_id` of the harness's latest own request.
    pub last_msg_id: u64,
    pub transcript: Option<Transcript>,
    pub disk: Disk,
    /// The effect of each node's latest kill, if it simulated power loss.
    pub power_losses: BTreeMap<NodeId, PowerLoss>,
    /// Holds the nodes' data directories, on tmpfs if available.
    pub scratch: Scratch,
    /// Nodes are shutting down, and timers no longer fire.
    pub is_ending: bool,
    pub ending: Option<Ending>,
    pub stats: Stats,
    /// The nodes that are still starting, with their index and their CPU time before.
    pub starting: BTreeMap<NodeId, (usize, Duration)>,
    pub budget: Budget,
    /// Completed turns: the deterministic position of an interrupt.
    pub turns: u64,
    /// Turns after which a replay is interrupted.
    pub stops: Vec<u64>,
    /// See [`LockstepSetup::syscalls_max`]. It is taken when the run reaches it.
    pub syscalls_max: Option<u64>,
    /// Turns after which this run was interrupted; `None` if that happened mid-turn.
    pub stopped: Option<Vec<u64>>,
    observer: Option<Observer>,
    pub(super) excuses: Excuses,
    /// Corruptions per node, oldest first.
    damages: BTreeMap<NodeId, Vec<Undo>>,
    message_log: mpsc::Sender<MessageRecord>,
    /// Message records are batched, because waking the recorder costs more than routing a message.
    message_batch: Vec<MessageRecord>,
}

/// The output of nodes that follows an injected storage fault.
#[derive(Default)]
pub(super) struct Excuses {
    /// The output since each node's latest start or disk fault.
    pub marks: BTreeMap<NodeId, SuppressedOutput>,
    pub granted: Vec<SuppressedOutput>,
    /// The nodes whose further incarnations are excused, each with the digest of its files before
    /// the first corruption.
    pub corrupt: BTreeMap<NodeId, Option<u64>>,
}

impl<T> Sim<T> {
    pub fn new(
        setup: LockstepSetup,
        message_log: mpsc::Sender<MessageRecord>,
        scratch_name: &str,
    ) -> Result<Self, DriveError> {
        let scratch = Scratch::new_unless(scratch_name, storage::is_nearly_full);
        let scratch = scratch.map_err(DriveError::Scratch)?;
        let Launcher { observe, run_dir, nodes, system, .. } = &setup.launcher;
        let mut timers = TimerQueue::new();
        for fork in setup.forks {
            timers.insert(nanos(fork.at.0), Timer::Fork(fork));
        }
        Ok(Sim {
            observer: observe.as_ref().map(|it| Observer::start(it, run_dir, nodes)).transpose()?,
            budget: Budget::new(nodes, system.model.work_budget),
            coordinator: Coordinator::new(setup.plan),
            launcher: Launcher { scratch: Some(scratch.path().to_owned()), ..setup.launcher },
            records: Records::new(setup.recorder),
            now: 0,
            timers,
            wakeup: None,
            last_msg_id: 0,
            transcript: setup.transcript,
            disk: setup.disk,
            power_losses: BTreeMap::new(),
            scratch,
            is_ending: false,
            ending: None,
            stats: Stats::default(),
            starting: BTreeMap::new(),
            turns: 0,
            stops: setup.stops,
            syscalls_max: setup.syscalls_max,
            stopped: Some(Vec::new()),
            damages: BTreeMap::new(),
            excuses: Excuses::default(),
            message_log,
            message_batch: Vec::new(),
        })
    }

    pub fn index(&self, node: &NodeId) -> Option<usize> {
        self.launcher.nodes.iter().position(|known| known == node)
    }

    /// Writes to the fault log. Adds the node's lost writes to the evidence of a kill.
    pub fn record_fault(&mut self, mut event: FaultEvent) {
        if let FaultEvidence::Killed { node, exit, .. } = event.observed() {
            let power_loss = self.power_losses.remove(&node);
            event = event.with_evidence(&FaultEvidence::Killed { node, exit, power_loss });
        }
        self.records.fault(&event);
    }

    /// The observer, ready for input of the current time.
    pub fn observer(&mut self) -> Option<&mut Observer> {
        Some(self.observer.as_mut()?.at(self.now, self.coordinator.armed().traces))
    }

    pub fn schedule(&mut self, at: Nanos, timer: T) {
        self.timers.insert(at, Timer::Driver(timer));
    }

    /// Schedules an event for the coordinator.
    pub fn post(&mut self, at: Nanos, event: Event) {
        self.timers.insert(at, Timer::Event(event));
    }

    pub fn next_deadline(&self) -> Option<Nanos> {
        [self.timers.next_deadline(), self.wakeup].into_iter().flatten().min()
    }

    pub fn is_running(&self) -> bool {
        !self.is_ending && self.ending.is_none()
    }

    /// Reports a pause or its end to the coordinator, one network latency later.
    pub fn confirm_pause(&mut self, node: &NodeId, incarnation: u32, is_paused: bool) {
        let event = match is_paused {
            true => Event::Stopped { node: node.clone(), incarnation, state: VIRTUALLY_STOPPED },
            false => Event::Continued { node: node.clone(), incarnation },
        };
        self.post(self.now + limits::LATENCY.min_ns, event);
    }

    /// Records a node's exit.
    pub fn exited(
        &mut self,
        node: NodeId,
        incarnation: u32,
        status: ExitStatus,
        by_us: bool,
        has_sent: bool,
    ) -> Event {
        if let (Some(at), Some(observer)) = (self.index(&node), self.observer()) {
            observer.exited(at, u64::MAX);
        }
        self.records.recorder.marks.exit(self.now, &node, incarnation);
        let dirs = [self.launcher.run_dir.path(), self.scratch.path()];
        let mut event = self.records.exited(node, incarnation, status, by_us, has_sent, &dirs);
        if let Event::Exited { node, excuse: excuse @ Some(_), .. } = &mut event
            && self.excuses.concern(node)
            && !self.records.has_failed()
        {
            // Ignore the node's log: an ENOSPC there may have been injected.
            *excuse = storage::excuse(&dirs, status, &[]);
        }
        event
    }

    pub fn create_data_dir(&self, node: &NodeId) -> Result<PathBuf, String> {
        let dir = self.scratch.path().join(node.as_str());
        std::fs::create_dir_all(&dir)
            .map_err(|error| format!("cannot make {}: {error}", dir.display()))?;
        Ok(dir)
    }

    /// Corrupts a file of a crashed node.
    pub fn damage(&mut self, node: NodeId, fault: FaultId, damage: Damage) -> Event {
        let dir = self.scratch.path().join(node.as_str());
        let corrupts = damage.kind != DamageKind::EarlyFlip;
        let intact = corrupts.then(|| damage::digest_all(&dir).ok()).flatten();

        let done = damage::apply(&dir, damage);
        let done = done.unwrap_or_else(|error| {
            self.records.fail(format!("cannot damage the files of {node}: {error}"));
            None
        });
        let what = done.map(|(undo, record)| {
            self.damages.entry(node.clone()).or_default().push(undo);
            record
        });
        if what.is_some() && corrupts {
            self.excuses.corrupt.entry(node.clone()).or_insert(intact);
            if let Some(observer) = self.observer() {
                observer.damaged(&node);
            }
        }

        let files_of = node.clone();
        let evidence = match (damage.kind, what) {
            (DamageKind::Truncate, Some(truncated)) => {
                FaultEvidence::Truncated { files_of, truncated }
            }
            (_, what) => FaultEvidence::Flipped { files_of, flipped: what.into() },
        };
        Event::Damaged { node, fault, evidence }
    }

    /// Undoes the corruptions of a node.
    pub fn repair(&mut self, node: &NodeId) {
        for undo in self.damages.remove(node).into_iter().flatten().rev() {
            if let Err(error) = damage::repair(&undo) {
                self.records.fail(format!("cannot repair the files of {node}: {error}"));
            }
        }
        self.excuses.end_if_intact(node, &self.scratch.path().join(node.as_str()));
    }

    /// Appends a message that is sent now to the message log. An empty `kind` is unknown.
    pub fn log_message(
        &mut self,
        src: &NodeId,
        dest: &NodeId,
        kind: &Arc<str>,
        bytes: usize,
        fields: Option<Fields>,
        decision: &Decision,
    ) {
        let kind = Some(Arc::clone(kind)).filter(|kind| !kind.is_empty());
        let record = decision.record(self.now, src.clone(), dest.clone());
        self.log(MessageRecord { kind, bytes, fields, ..record });
    }

    /// Appends to the message log, and charges the message to the budget.
    pub fn log(&mut self, record: MessageRecord) {
        self.budget.send(&record.src, &record.dest, 1, || Traffic::of_kind(record.kind.as_deref()));
        self.message_batch.push(record);
        if self.message_batch.len() >= limits::MESSAGE_BATCH {
            self.flush_messages();
        }
    }

    fn flush_messages(&mut self) {
        // A recorder that has stopped has already reported its error.
        let _ = self
            .message_batch
            .drain(..)
            .all(|record| self.message_log.blocking_send(record).is_ok());
    }

    /// Flushes all records, and writes a checkpoint that is consistent with them.
    pub fn flush(&mut self) {
        if let Some(observer) = &mut self.observer {
            self.records.write(|_| observer.flush());
            self.message_batch.extend(observer.take_messages());
        }
        self.flush_messages();
        self.records.write(Recorder::flush);
    }

    /// Closes the flushed records of a frozen run.
    pub fn frozen(&mut self, at: usize, node: Stopped) -> Result<Frozen, String> {
        // The message log is complete only when its channel closes.
        self.message_log = mpsc::channel(1).0;
        self.records.recorder.finish().map_err(|error| storage::explain(&error))?;
        let data = self.scratch.path().join(self.launcher.nodes[at].as_str());
        Ok(Frozen { run_dir: self.launcher.run_dir.clone(), recorded_until: self.now, data, node })
    }

    /// Harness failures to report to the coordinator.
    pub fn failures(&mut self) -> Vec<Event> {
        // Treat a nearly full scratch disk as a harness failure: a node may tolerate ENOSPC and
        // silently do less work.
        if storage::is_nearly_full(self.scratch.path())
            && let Some(why) = storage::problem(self.scratch.path())
        {
            self.records.fail(why);
        }
        self.records.panic().into_iter().chain(self.records.take_failure()).collect()
    }

    /// The files to which the nodes and the client program write events.
    fn event_files(&self, writes_traces: bool) -> Vec<PathBuf> {
        let Launcher { run_dir, nodes, system, .. } = &self.launcher;
        let mut paths = client_sdk_files(run_dir);
        for node in nodes {
            for incarnation in 0..self.records.recorder.incarnations(node) {
                paths.extend(writes_traces.then(|| run_dir.node_trace(node, incarnation)));
                if system.antithesis {
                    paths.extend(sdk_files(&run_dir.node_dir(node), incarnation));
                    // An empty file must not change the digests of runs that predate it.
                    let library = library_file(&run_dir.node_dir(node), incarnation);
                    paths.extend(
                        Some(library).filter(|it| it.metadata().is_ok_and(|file| file.len() > 0)),
                    );
                }
            }
        }
        paths
    }

    /// Saves the nodes' data and closes the records. All nodes must have exited. `writes_traces`
    /// means that the nodes wrote their traces to files, which must still be added to the digest.
    pub fn finish(mut self, writes_traces: bool) -> Driven {
        for node in &self.launcher.nodes {
            let kept = self.launcher.run_dir.node_data(node);
            if let Err(error) = keep_data(&self.scratch.path().join(node.as_str()), &kept) {
                tracing::warn!(%node, %error, "cannot save the node's data");
            }
        }
        let mut events = self.event_files(writes_traces);
        if let Some(mut observer) = self.observer.take() {
            self.records.write(|recorder| {
                let paths = observer.finish()?;
                events.extend_from_slice(&paths);
                recorder.add_traces(paths);
                Ok(())
            });
            self.message_batch.extend(observer.take_messages());
            self.flush_messages();
        }
        drop(self.message_log);
        let mut digest = std::mem::take(&mut self.records.digest);
        for path in &events {
            if let Err(error) = digest.events(self.launcher.run_dir.path(), path) {
                self.records.fail(format!("cannot read {}: {error}", path.display()));
            }
        }
        let (format, digest) = (digest.format(), digest.finish());
        let (ending, mut recorder) = self.records.finish(self.ending);
        let recorded = recorder.update(|manifest| {
            manifest.digest.clone_from(&digest);
            manifest.internal.digest_format = Some(format);
        });
        if let Err(error) = recorded {
            tracing::error!(%error, "cannot record the digest");
        }
        let Sim { stats, transcript, stopped, .. } = self;
        Driven { ending, recorder, stats, transcript, digest, stopped, used: BTreeMap::new() }
    }
}
