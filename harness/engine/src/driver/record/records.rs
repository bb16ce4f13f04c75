//! The records of a run on any backend, its digest, and the handling of write errors.
//!
//! Drivers write through `Records`, which feeds the files and, in virtual time, the digest (the
//! hash that identifies an execution). After the first write error nothing more is recorded,
//! because a file with a gap is worse than a truncated one, and the run ends as a harness failure.

use std::path::Path;

use cluster::host::crash_log;
use cluster::host::guardian::ExitStatus;
use cluster::host::panics;
use cluster::host::stop_signal::is_orderly;
use protocol::NodeId;
use results::FaultEvent;

use super::digest::Digest;
use super::recorder::Recorder;
use crate::coordinator::event::{Complete, Ending, Event, Invoke, Nanos, Report};
use crate::driver::{storage, supervised};

/// The most messages of crashes that are kept for one node.
const CRASH_MESSAGES_MAX: usize = 64;

/// Records, digest, and the first failure of the records.
pub struct Records {
    pub recorder: Recorder,
    pub digest: Digest,
    failure: Option<String>,
    /// Whether the failure has been reported to the coordinator.
    is_reported: bool,
    /// The number of panics in this process before the run.
    panics_before: usize,
}

impl Records {
    /// Starts the records of a run.
    pub fn new(recorder: Recorder) -> Records {
        Records {
            recorder,
            digest: Digest::default(),
            failure: None,
            is_reported: false,
            panics_before: panics::count(),
        }
    }

    /// Writes a record, unless an earlier write failed: a file with a gap is worse than a truncated
    /// file.
    pub fn write(&mut self, write: impl FnOnce(&mut Recorder) -> Result<(), results::Error>) {
        if self.failure.is_none()
            && let Err(error) = write(&mut self.recorder)
        {
            self.fail(storage::explain(&error));
        }
    }

    /// Stops recording.
    pub fn fail(&mut self, why: String) {
        tracing::error!(why, "the harness failed");
        self.recorder.stop(&why);
        self.failure.get_or_insert(why);
    }

    /// The event that ends the run, because a helper process exited or could not be started.
    pub fn helper_failed(&mut self, helper: &str, why: String) -> Event {
        let is_client = helper == results::assertions::CLIENT_PROGRAM;
        self.write(|recorder| recorder.update(|it| it.internal.client_program_failed |= is_client));
        Event::HarnessFailed(why)
    }

    pub fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub fn invoke(&mut self, now: Nanos, invoke: &Invoke) {
        self.write(|recorder| recorder.invoke(now, invoke));
        self.digest.invoke(now, invoke);
    }

    pub fn complete(&mut self, now: Nanos, complete: &Complete) {
        self.write(|recorder| recorder.complete(now, complete));
        self.digest.complete(now, complete);
    }

    pub fn fault(&mut self, event: &FaultEvent) {
        self.write(|recorder| recorder.fault(event));
        self.digest.fault(event);
    }

    /// Records the status that a health check returned; ignores other events.
    pub fn status(&mut self, now: Nanos, event: &Event) {
        if let Event::Polled { node, incarnation, report: Report::Status(status), raft } = event {
            self.write(|recorder| recorder.status(now, (node, *incarnation), status, *raft));
        } else if let Event::Polled { report: Report::Silent, .. } = event {
            self.recorder.timed_out(now);
        }
    }

    /// Records that SIGKILL found a node's server in its shutdown.
    pub fn killed_server(&mut self, now: Nanos, node: &NodeId) {
        self.write(|recorder| {
            recorder.update(|manifest| {
                let last = manifest.internal.shutdowns.get_mut(node).and_then(|it| it.last_mut());
                last.into_iter().for_each(|it| it.server_killed_at = Some(now));
            })
        });
    }

    /// Records a node's exit. A storage problem in `dirs` excuses an unexpected one.
    pub fn exited(
        &mut self,
        node: NodeId,
        incarnation: u32,
        status: ExitStatus,
        by_us: bool,
        has_sent: bool,
        dirs: &[&Path],
    ) -> Event {
        let (status, culprit) = supervised::explain_exit(&self.recorder.node_dir(&node), status);
        self.recorder.incarnation(&node, incarnation, has_sent, by_us);
        if by_us && is_orderly(status) {
            let (excuse, log_tail) = (None, Vec::new());
            return Event::Exited { node, incarnation, status, by_us, excuse, culprit, log_tail };
        }

        let log_tail = self.recorder.log_tail(&node);
        if crash_log::has_crashed(status, &log_tail) {
            self.add_crash_message(&node, &log_tail);
        }
        let excuse = self.failure.clone().or_else(|| storage::excuse(dirs, status, &log_tail));
        Event::Exited { node, incarnation, status, by_us, excuse, culprit, log_tail }
    }

    /// Keeps the judge from taking the report of a crash for an error that the node survived.
    fn add_crash_message(&mut self, node: &NodeId, log_tail: &[String]) {
        let Some(message) = crash_log::identify(log_tail) else { return };
        self.write(|recorder| {
            recorder.update(|manifest| {
                let own = manifest.internal.crash_messages.entry(node.clone()).or_default();
                if own.len() < CRASH_MESSAGES_MAX && !own.contains(&message) {
                    own.push(message);
                }
            })
        });
    }

    /// The first panic of the harness during this run.
    pub fn panic(&self) -> Option<Event> {
        let panic = panics::first_since(self.panics_before)?;
        Some(Event::HarnessFailed(format!("the harness panicked: {panic}")))
    }

    /// The first write error, reported once.
    pub fn take_failure(&mut self) -> Option<Event> {
        let why = self.failure.as_ref().filter(|_| !self.is_reported)?;
        self.is_reported = true;
        Some(Event::HarnessFailed(format!("cannot record the run: {why}")))
    }

    /// Closes the records. All senders to the message log must have been dropped.
    pub fn finish(mut self, ending: Option<Ending>) -> (Ending, Recorder) {
        let finished = self.recorder.finish();
        let ending = ending.unwrap_or(Ending::HarnessFailed("the run did not end".to_owned()));
        let failure = self.failure.or(finished.err().map(|error| storage::explain(&error)));
        let ending = match (failure, panics::first_since(self.panics_before), ending) {
            (Some(why), ..) => Ending::HarnessFailed(format!("cannot record the run: {why}")),
            (
                None,
                Some(panic),
                Ending::Completed | Ending::Interrupted | Ending::ContractBroken,
            ) => Ending::HarnessFailed(format!("the harness panicked: {panic}")),
            (None, _, ending) => ending,
        };
        (ending, self.recorder)
    }
}
