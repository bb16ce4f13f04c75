//! Writes the history, fault log, message log and manifest.
//!
//! Records are flushed every [`crate::driver::limits::FLUSH`], at the end and, except for messages,
//! before each fault. Each flush checkpoints the file lengths. A write error voids the run:
//! recording stops, and the files stay readable.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread::JoinHandle;

use checker::history::EventKind;
use cluster::host::supervisor::container::{HEALED, READY};
use cluster::manifest::{Manifest, Service};
use cluster::net::MessageRecord;
use cluster::programs::runner::{DIRECTORY, HISTORY};
use nix::errno::Errno;
use protocol::NodeId;
use protocol::message::{RaftStatus, Status};
use results::assertions::{client_sdk_files, library_file, sdk_files};
use results::checkpoints::{CHECKPOINTS_FORMAT, CheckpointWriter, name_within};
use results::fault_log::{FaultEvent, FaultLogWriter, FaultOp};
use results::history::{HistoryWriter, LATE_PROCESS, Process, Record};
use results::manifest::RunOutcome;
use results::message_log::MessageLogWriter;
use results::suppressed_output::SuppressedOutput;
use results::{Error, RunDir};
use serde_json::json;
use tokio::sync::mpsc;
use walkdir::{DirEntry, WalkDir};
use workloads::Outcome;

use super::marker::Marker;
use super::messages::write_messages;
use super::reserve::Reserve;
use super::statuses::Statuses;
use crate::coordinator::event::{BreachKind, Complete, Invoke, Nanos, Note, client_name};
use crate::driver::node_files::log_tail_from;
use crate::driver::{limits, storage};

/// The records of a run.
pub struct Recorder {
    run_dir: RunDir,
    pub(in crate::driver) marks: Marker,
    history: HistoryWriter,
    faults: FaultLogWriter,
    pub statuses: Statuses,
    manifest: Manifest,
    /// The manifest has changed since it was written.
    manifest_is_old: bool,
    checkpoints: CheckpointWriter,
    /// Traces that may have grown since the last checkpoint. The value is `true` if the trace's
    /// incarnation has ended.
    traces: BTreeMap<PathBuf, bool>,
    logs: BTreeMap<NodeId, NodeLog>,
    /// Whether recording has failed. After a failure, only the outcome is still recorded.
    has_failed: bool,
    reserve: Reserve,
    messages: Option<JoinHandle<Result<(), Error>>>,
}

/// Offsets in the log that all incarnations of a node append to.
#[derive(Default)]
struct NodeLog {
    /// Where the latest incarnation begins.
    start: u64,
    /// The greatest length seen. A truncation during the run does not reduce the recorded length.
    length_max: u64,
}

impl Recorder {
    /// Creates the files and writes the manifest for the first time.
    ///
    /// # Errors
    /// A file cannot be created or written.
    pub fn create(run_dir: RunDir, mut manifest: Manifest) -> Result<Self, Error> {
        manifest.checkpoints = Some(CHECKPOINTS_FORMAT);
        manifest.write(&run_dir.manifest())?;
        Ok(Recorder {
            reserve: Reserve::create(&run_dir)?,
            checkpoints: CheckpointWriter::create(&run_dir.checkpoints())?,
            traces: BTreeMap::new(),
            logs: BTreeMap::new(),
            marks: Marker::create(&run_dir, &manifest.logging(), manifest.antithesis)?,
            has_failed: false,
            history: HistoryWriter::create(&run_dir.history())?,
            faults: FaultLogWriter::create(&run_dir.faults())?,
            statuses: Statuses::create(&run_dir, &manifest)?,
            run_dir,
            manifest,
            manifest_is_old: false,
            messages: None,
        })
    }

    /// Starts the message log, and returns the channel that feeds it.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn start_messages(&mut self) -> Result<mpsc::Sender<MessageRecord>, Error> {
        let log = MessageLogWriter::create(&self.run_dir.messages())?;
        let (sender, receiver) = mpsc::channel(limits::MESSAGES_MAX);
        let thread = std::thread::Builder::new().name("message-log".into());
        let handle = thread.spawn(move || write_messages(log, receiver));
        let handle = handle.map_err(|source| Error::Io {
            doing: "start a thread for",
            path: self.run_dir.messages(),
            source,
        })?;
        self.messages = Some(handle);
        Ok(sender)
    }

    /// Records the invocation of an operation.
    ///
    /// # Errors
    /// The record cannot be written.
    pub fn invoke(&mut self, time: Nanos, invoke: &Invoke) -> Result<(), Error> {
        let client = client_name(invoke.client);
        let record = Record {
            time,
            process: Process::Client(invoke.process),
            kind: EventKind::Invoke,
            f: invoke.f,
            key: invoke.key.as_ref(),
            value: &invoke.value,
            error: None,
            client: Some(&client),
            msg_ids: &[invoke.msg_id],
            node: Some(&invoke.node),
        };
        self.history.write_planned(&record, &invoke.statements).map(drop)
    }

    /// Records the completion of an operation.
    ///
    /// # Errors
    /// The record cannot be written.
    pub fn complete(&mut self, time: Nanos, complete: &Complete) -> Result<(), Error> {
        self.write_completion(time, Process::Client(complete.process), complete)
    }

    /// Records the real outcome of an operation that has already completed as `info`.
    ///
    /// # Errors
    /// The record cannot be written.
    pub fn complete_late(&mut self, time: Nanos, complete: &Complete) -> Result<(), Error> {
        self.manifest_is_old |=
            !std::mem::replace(&mut self.manifest.internal.has_late_replies, true);
        let process = format!("{LATE_PROCESS}{}", complete.process);
        self.write_completion(time, Process::Named(&process), complete)
    }

    fn write_completion(
        &mut self,
        time: Nanos,
        process: Process<'_>,
        complete: &Complete,
    ) -> Result<(), Error> {
        let (kind, value, error) = match &complete.outcome {
            Outcome::Ok(value) => (EventKind::Ok, value, None),
            Outcome::Fail(error) => (EventKind::Fail, &complete.value, Some(json!(error))),
            Outcome::Info(error) => (EventKind::Info, &complete.value, Some(json!(error))),
        };
        self.history.write(&Record {
            time,
            process,
            kind,
            f: complete.f,
            key: complete.key.as_ref(),
            value,
            error: error.as_ref(),
            client: None,
            msg_ids: &complete.msg_ids,
            node: complete.node.as_ref(),
        })?;
        Ok(())
    }

    /// Records the injection, heal, skip or effect of a fault. The event goes to the fault log, and
    /// also to the history as a `nemesis` event, where users expect it.
    ///
    /// # Errors
    /// The record cannot be written.
    pub fn fault(&mut self, event: &FaultEvent) -> Result<(), Error> {
        self.faults.write(event)?;
        self.statuses.fault(event);
        if event.op == FaultOp::Inject && self.manifest.times.first_fault.is_none() {
            self.manifest.times.first_fault = Some(event.time);
            self.manifest_is_old = true;
        }
        let mut value = json!({ "id": event.id, "op": event.op, "targets": event.targets });
        // `reproduce` has only the history, and needs a partition's links to cut them again.
        if event.op == FaultOp::Inject && !event.params.is_empty() {
            value["params"] = json!(event.params);
        }
        self.history.write(&Record {
            time: event.time,
            process: Process::Named("nemesis"),
            kind: EventKind::Info,
            f: &event.fault,
            key: None,
            value: &value,
            error: None,
            client: None,
            msg_ids: &[],
            node: None,
        })?;
        Ok(())
    }

    /// Records a node's reply to `status`.
    ///
    /// # Errors
    /// The record cannot be written.
    pub fn status(
        &mut self,
        time: Nanos,
        incarnation: (&NodeId, u32),
        status: &Status,
        raft: Option<RaftStatus>,
    ) -> Result<(), Error> {
        if raft.is_some() && !self.manifest.internal.samples_logs {
            (self.manifest.internal.samples_logs, self.manifest_is_old) = (true, true);
        }
        self.statuses.write(time, incarnation, status, raft)
    }

    /// Notes a fact in the manifest.
    ///
    /// # Errors
    /// The manifest cannot be written; the old one is then still in place.
    pub fn note(&mut self, time: Nanos, note: Note) -> Result<(), Error> {
        // Every run has these notes. They excuse nothing, so a killed run may lack them.
        let can_wait = matches!(
            note,
            Note::WorkloadBegan
                | Note::Healed
                | Note::Recovery(_)
                | Note::Service(_)
                | Note::Silences(_)
                | Note::Replicas(_)
        );

        let manifest = &mut self.manifest;
        match note {
            Note::WorkloadBegan => manifest.times.ready = Some(time),
            Note::Unready(unready) => manifest.internal.unready = Some(unready),
            Note::Obstacle(why) => manifest.internal.obstacle = Some(why),
            Note::Backoff(period) => manifest.internal.backoffs.push(period),
            Note::MajorityLost => manifest.internal.majority_lost_at = Some(time),
            Note::ReadsEachNode(nodes) => {
                manifest.internal.node_reads =
                    Some(cluster::manifest::NodeReads { since: time, nodes });
            }
            Note::Unclear(outputs) => manifest.internal.unclear_outputs = outputs,
            Note::Healed => {
                manifest.times.healed_at = Some(time);
                // Containers wait for this file to repeat their health checks.
                let ready = self.run_dir.path().join(READY);
                if ready.is_dir() {
                    results::write_atomically(&ready.join(HEALED), b"")?;
                }
            }
            Note::UnexpectedExit { node, incarnation, status, excuse, log_tail } => {
                manifest.exits.push(results::manifest::UnexpectedExit {
                    time,
                    node,
                    incarnation,
                    status,
                    excuse,
                    log_tail,
                });
            }
            Note::Shutdown(nodes) => {
                for node in nodes {
                    let from = self.run_dir.node_log(&node).metadata().map_or(0, |it| it.len());
                    let own = manifest.internal.shutdowns.entry(node).or_default();
                    if own.last().is_none_or(|it| it.to.is_some()) {
                        own.push(cluster::manifest::Shutdown { from, ..Default::default() });
                    }
                }
            }
            Note::Breach { node, kind, what } => self.breach(time, node, kind, what),
            Note::SparedSwitch(node) => manifest.internal.spared_switch = Some(node),
            Note::GuessedLeader => manifest.internal.guessed_leader = true,
            Note::Overloaded(intervals) => manifest.internal.host_overloaded = Some(intervals),
            Note::States(results) => manifest.internal.states = Some(results),
            Note::Silences(all) => manifest.internal.silences = Some(all),
            Note::Actions(results) => manifest.internal.actions = Some(results),
            Note::Commands(results) => manifest.internal.commands = Some(results),

            Note::Service(service) => {
                let recorded = &mut manifest.internal.service;
                let client_log_bytes = self.run_dir.client_log().metadata().ok().map(|it| it.len());
                // These fields come from `Note::Recovery`.
                let Service { unmet, lagging, down, is_late, absences, .. } =
                    std::mem::take(recorded);
                *recorded = Service {
                    unmet,
                    lagging,
                    down,
                    is_late,
                    absences,
                    client_log_bytes,
                    ..service
                };
            }

            Note::Unfired(why) => manifest.unsupported_triggers.push(why),
            Note::PartialEpisodes => manifest.internal.has_partial_episodes = true,
            Note::Untested(f) => {
                manifest.untested = vec![f.to_string()];
            }
            Note::Replicas(found) => {
                manifest.replicas = Some(found);
            }

            Note::Recovery(recovery) => {
                if let Some(leader) = recovery.byzantine_leader {
                    manifest.byzantine_leader = Some(leader);
                }
                let service = &mut manifest.internal.service;
                (service.lagging, service.nodes) = (recovery.lagging, recovery.answers);
                (service.absences, service.refusing) = (recovery.absences, recovery.refusing);
                (service.unmet, service.down) = (recovery.failures, recovery.down);
                service.is_late = recovery.is_extended;
                manifest.recovery = Some(results::manifest::Recovery {
                    waited_ns: recovery.waited,
                    limit_ns: recovery.limit,
                    unmet: recovery.unmet,
                    probes: recovery.probes,
                    late_probes: recovery.late_probes,
                });
            }
        }

        self.manifest_is_old = true;
        if can_wait { Ok(()) } else { self.write_manifest() }
    }

    /// Records that a request or a health check was given up.
    pub fn timed_out(&mut self, now: Nanos) {
        if self.manifest.times.ready.is_some() && self.manifest.internal.first_timeout.is_none() {
            (self.manifest.internal.first_timeout, self.manifest_is_old) = (Some(now), true);
        }
    }

    /// Records the start of an incarnation, which may write a trace.
    pub fn begin_incarnation(&mut self, node: &NodeId, incarnation: u32) {
        self.track(node, incarnation, false);
        self.statuses.started(node, incarnation);
        let log = std::fs::metadata(self.run_dir.node_log(node));
        let start = log.map_or(0, |log| log.len());
        self.logs.entry(node.clone()).or_default().start = start;
        if let Some(last) =
            self.manifest.internal.shutdowns.get_mut(node).and_then(|it| it.last_mut())
        {
            last.to.get_or_insert(start);
        }
    }

    /// Includes an incarnation's trace and SDK output in checkpoints.
    fn track(&mut self, node: &NodeId, incarnation: u32, has_ended: bool) {
        self.traces.insert(self.run_dir.node_trace(node, incarnation), has_ended);
        if self.manifest.antithesis {
            let dir = self.run_dir.node_dir(node);
            let files =
                sdk_files(&dir, incarnation).into_iter().chain([library_file(&dir, incarnation)]);
            self.traces.extend(files.map(|path| (path, has_ended)));
        }
    }

    /// Includes finished traces in the next checkpoint.
    pub fn add_traces(&mut self, paths: Vec<PathBuf>) {
        if self.run_dir.observers().exists() {
            (self.manifest.observed, self.manifest.traces) = (true, true);
        }
        self.traces.extend(paths.into_iter().map(|path| (path, true)));
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// How often a node was started.
    pub fn incarnations(&self, node: &NodeId) -> u32 {
        self.manifest.incarnations.get(node).map_or(0, |all| all.len() as u32)
    }

    /// The end of the log of the node's latest incarnation. After a stop signal, it has survived
    /// whatever it logged earlier.
    pub fn log_tail(&self, node: &NodeId) -> Vec<String> {
        let start = self.logs.get(node).map_or(0, |log| log.start);
        let shutdown = self.manifest.internal.shutdowns.get(node).and_then(|it| it.last());
        log_tail_from(&self.run_dir.node_log(node), shutdown.map_or(start, |it| it.from.max(start)))
    }

    /// Like [`Recorder::log_tail`], but a service in a restart loop has the output of its earlier starts.
    pub fn last_output(&self, node: &NodeId) -> Vec<String> {
        log_tail_from(&self.run_dir.node_log(node), 0)
    }

    pub(super) fn node_dir(&self, node: &NodeId) -> std::path::PathBuf {
        self.run_dir.node_dir(node)
    }

    /// Excuses all output of an incarnation that has just exited.
    ///
    /// # Errors
    /// The manifest cannot be written.
    pub fn excuse_exited(&mut self, node: NodeId, incarnation: u32) -> Result<(), Error> {
        let start = self.logs.get(&node).map_or(0, |log| log.start);
        let end = self.run_dir.node_log(&node).metadata().map_or(start, |log| log.len());
        let mut output = SuppressedOutput::new(node, incarnation, start, [0; 2]);
        output.log_to = Some(end);
        self.update(|manifest| manifest.suppressed_output.push(output))
    }

    /// Records whether an incarnation sent anything and whether it was killed. Called when the
    /// incarnation or the run ends.
    pub fn incarnation(&mut self, node: &NodeId, incarnation: u32, sent: bool, killed: bool) {
        if self.traces.contains_key(&self.run_dir.node_trace(node, incarnation)) {
            self.track(node, incarnation, true);
        }
        let list = self.manifest.incarnations.entry(node.clone()).or_default();
        let at = incarnation as usize;
        if list.len() <= at {
            list.resize_with(at + 1, Default::default);
        }
        list[at].sent = Some(sent);
        list[at].killed = Some(killed);
        self.manifest_is_old = true;
    }

    /// Updates the manifest for ended incarnations that `has_sent` now reports as having sent data.
    pub fn add_senders(&mut self, has_sent: impl Fn(&NodeId, u32) -> bool) {
        for (node, incarnations) in &mut self.manifest.incarnations {
            for (number, facts) in (0..).zip(incarnations) {
                if facts.sent == Some(false) && has_sent(node, number) {
                    facts.sent = Some(true);
                    self.manifest_is_old = true;
                }
            }
        }
    }

    /// Records a breach of the node contract. It is written with the next flush.
    pub fn breach(&mut self, time: Nanos, node: NodeId, kind: BreachKind, what: String) {
        self.manifest.internal.breach_kinds.push(kind);
        self.manifest.breaches.push(results::manifest::Breach { time, node, what });
        self.manifest_is_old = true;
    }

    /// Changes the manifest and writes it.
    ///
    /// # Errors
    /// The manifest cannot be written; the old one is then still in place.
    pub fn update(&mut self, change: impl FnOnce(&mut Manifest)) -> Result<(), Error> {
        change(&mut self.manifest);
        self.write_manifest()
    }

    fn write_manifest(&mut self) -> Result<(), Error> {
        if let Err(error) = self.manifest.write(&self.run_dir.manifest()) {
            self.stop(&storage::explain(&error));
            return Err(error);
        }
        self.manifest_is_old = false;
        if self.manifest.outcome != RunOutcome::Running {
            self.reserve.forget_failure();
        }
        Ok(())
    }

    /// Stops recording after an error, so that the files have no gaps.
    pub fn stop(&mut self, why: &str) {
        self.has_failed = true;
        self.reserve.note_failure(why);
    }

    /// Flushes the history, the fault log and the manifest to the operating system, and checkpoints
    /// the file lengths. The caller must first flush the traces that the harness writes.
    ///
    /// # Errors
    /// One of these files or the message log cannot be written.
    pub fn flush(&mut self) -> Result<(), Error> {
        // The message channel is still open, so the writer thread can have exited only on an error.
        if self.messages.as_ref().is_some_and(JoinHandle::is_finished) {
            self.finish_messages()?;
        }
        self.flush_files()?;
        self.checkpoint(false)
    }

    fn flush_files(&mut self) -> Result<(), Error> {
        self.history.flush()?;
        self.faults.flush()?;
        self.statuses.flush()?;
        self.marks.flush()?;
        if self.manifest_is_old {
            self.write_manifest()?;
        }
        Ok(())
    }

    fn checkpoint(&mut self, last: bool) -> Result<(), Error> {
        let run = &self.run_dir;
        let length = |path: PathBuf| match std::fs::metadata(&path) {
            Ok(file) => Ok((name_within(run, &path), file.len())),
            Err(source) => Err(Error::Io { doing: "find", path, source }),
        };
        let own = [run.history(), run.faults(), run.statuses()];
        let mut lengths = own.into_iter().map(length).collect::<Result<Vec<_>, Error>>()?;
        for path in self.traces.keys().cloned().chain(client_sdk_files(run)) {
            let name = name_within(run, &path);
            // A missing file has no events yet.
            let (name, bytes) = length(path.clone()).unwrap_or((name, 0));
            if storage::is_at_size_limit(bytes) {
                return Err(Error::Io { doing: "write", path, source: Errno::EFBIG.into() });
            }
            lengths.push((name, bytes));
        }
        for (node, log) in &mut self.logs {
            if let Ok((name, bytes)) = length(run.node_log(node)) {
                log.length_max = log.length_max.max(bytes);
                lengths.push((name, log.length_max));
            }
        }
        if last {
            let of_commands = regular_files(run.path().join(DIRECTORY).join(HISTORY));
            let finished = of_commands.chain([run.messages()]);
            lengths.extend(finished.filter_map(|path| length(path).ok()));
        }
        self.traces.retain(|_, has_ended| !*has_ended);
        if storage::is_nearly_full(run.path()) {
            self.checkpoints.note_nearly_full();
        }
        self.checkpoints.write(lengths, last)
    }

    /// Flushes all records to the operating system. All nodes must have exited, and all senders to
    /// the message log must have been dropped.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn finish(&mut self) -> Result<(), Error> {
        let messages = self.finish_messages();
        let flushed = match self.has_failed {
            true => Ok(()),
            false => self.flush_files().and_then(|()| self.checkpoint(true)),
        };
        let finished = flushed.and(messages);
        if let Err(error) = &finished {
            self.stop(&storage::explain(error));
        }
        // Free the reserved space for the outcome and the verdict, which are still to be written.
        self.reserve.release();
        finished
    }

    fn finish_messages(&mut self) -> Result<(), Error> {
        let writer = self.messages.take().inspect(|it| it.thread().unpark());
        match writer.map(JoinHandle::join) {
            Some(Ok(result)) => result,
            Some(Err(_)) => {
                let source = std::io::Error::other("the writer thread panicked");
                Err(Error::Io { doing: "write", path: self.run_dir.messages(), source })
            }
            None => Ok(()),
        }
    }
}

/// The files at or below a path. A checkpoint can name only those with UTF-8 names.
fn regular_files(path: PathBuf) -> impl Iterator<Item = PathBuf> {
    let entries = WalkDir::new(path).follow_root_links(false).into_iter();
    let named = entries.filter_entry(|it| it.file_name().to_str().is_some()).flatten();
    named.filter(|it| it.file_type().is_file()).map(DirEntry::into_path)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster::testing::manifest;
    use results::checkpoints::Lengths;
    use results::message_log::read_message_log;

    use super::*;

    fn recorder(out: &std::path::Path) -> Recorder {
        let run_dir = RunDir::create(out, 0, || 7).unwrap();
        Recorder::create(run_dir, manifest()).unwrap()
    }

    fn saved(recorder: &Recorder) -> Manifest {
        Manifest::read(&recorder.run_dir.manifest()).unwrap()
    }

    #[test]
    fn what_is_known_of_incarnations_is_on_disk_after_a_flush() {
        let out = tempfile::tempdir().unwrap();
        let mut recorder = recorder(out.path());
        let node = NodeId::new("n1");
        recorder.incarnation(&node, 1, false, true);
        recorder.breach(5, node.clone(), BreachKind::Framing, "a frame of 9 GiB".into());
        assert!(saved(&recorder).incarnations.is_empty());
        recorder.flush().unwrap();
        let manifest = saved(&recorder);
        assert_eq!(manifest.breaches[0].what, "a frame of 9 GiB");
        assert_eq!(manifest.internal.breach_kinds, [BreachKind::Framing]);
        let known = &manifest.incarnations[&node];
        assert_eq!((known[0].sent, known[0].killed), (None, None), "nobody said anything of it");
        assert_eq!((known[1].sent, known[1].killed), (Some(false), Some(true)));
        // A byte was still in flight when its sender exited.
        recorder.add_senders(|_, incarnation| incarnation == 1);
        recorder.flush().unwrap();
        assert_eq!(saved(&recorder).incarnations[&node][1].sent, Some(true));
    }

    #[test]
    fn a_checkpoint_knows_every_file_and_none_follows_a_failure() {
        let out = tempfile::tempdir().unwrap();
        let mut recorder = recorder(out.path());
        let run = recorder.run_dir.clone();
        let node = NodeId::new("n1");
        run.create_node_dir(&node).unwrap();
        let length = |path: PathBuf| {
            Lengths::read(&run).unwrap().expect("there are checkpoints").of(&run, &path)
        };
        recorder.begin_incarnation(&node, 0);
        recorder.fault(&FaultEvent::new(0, 1, FaultOp::Inject, "kill-one")).unwrap();
        recorder.flush().unwrap();
        let written = std::fs::metadata(run.faults()).unwrap().len();
        assert!(written > 0 && length(run.faults()) == Some(written));
        assert_eq!(length(run.node_trace(&node, 0)), Some(0));
        // An incarnation's last events are in its trace file by the time its exit is known.
        std::fs::write(run.node_trace(&node, 0), "12345").unwrap();
        recorder.incarnation(&node, 0, true, true);
        recorder.flush().unwrap();
        assert_eq!(length(run.node_trace(&node, 0)), Some(5));

        recorder.fault(&FaultEvent::new(1, 2, FaultOp::Inject, "kill-one")).unwrap();
        recorder.stop("the disk is full");
        recorder.finish().unwrap();
        assert!(run.record_failure().exists(), "the outcome is not written yet");
        assert_eq!(std::fs::metadata(run.faults()).unwrap().len(), written);
        assert!(!Lengths::read(&run).unwrap().unwrap().is_last);
        recorder.update(|manifest| manifest.outcome = RunOutcome::Interrupted).unwrap();
        assert_eq!(saved(&recorder).outcome, RunOutcome::Interrupted);
        assert!(!run.record_failure().exists());
    }

    #[test]
    fn the_first_fault_and_its_moment_are_noted() {
        let out = tempfile::tempdir().unwrap();
        let mut recorder = recorder(out.path());
        for (id, time, op) in
            [(0, 3, FaultOp::Skip), (1, 5, FaultOp::Inject), (2, 9, FaultOp::Inject)]
        {
            recorder.fault(&FaultEvent::new(id, time, op, "kill-one")).unwrap();
        }
        recorder.flush().unwrap();
        assert_eq!(saved(&recorder).times.first_fault, Some(5));
    }

    #[test]
    fn a_message_reaches_the_disk_though_none_follows_it() {
        let out = tempfile::tempdir().unwrap();
        let mut recorder = recorder(out.path());
        let messages = recorder.start_messages().unwrap();
        let message = MessageRecord {
            time_ns: 1,
            delivered_ns: Some(2),
            repeated_ns: None,
            fields: None,
            number: 0,
            src: NodeId::new("n1"),
            dest: NodeId::new("n2"),
            kind: None,
            fate: cluster::net::MessageFate::Passed,
            fault: None,
            bytes: 10,
        };
        messages.blocking_send(message).unwrap();
        let path = recorder.run_dir.messages();
        let began = std::time::Instant::now();
        while read_message_log(&path).map_or(0, |log| log.records.len()) < 1 {
            assert!(began.elapsed() < Duration::from_secs(60), "it never reached the disk");
            std::thread::yield_now();
        }
        drop(messages);
        recorder.finish().unwrap();
    }
}
