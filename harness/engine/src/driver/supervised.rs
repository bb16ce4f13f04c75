//! Talks to a node's supervisor, and explains its exit.
//!
//! The *supervisor* is a process of the harness inside a node, which runs `init` and starts the
//! product. Its own exit status does not say whether `init` failed or which process ended, so it
//! leaves a record of the cause. The coordinator needs that to tell a failed launch from a crash.

use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::os::fd::OwnedFd;
use std::path::Path;

use cluster::host::guardian::ExitStatus;
use cluster::host::supervisor::{DIRECTORY, EXIT_CAUSE, ExitCause, INIT_LOG, Report, Request};
use protocol::NodeId;

use super::initialization;
use super::node_files::{Launcher, log_tail};
use super::real_time::node_pipes::non_blocking;
use crate::coordinator::end_of_log;
use crate::coordinator::event::{Culprit, Event};

/// The product's exit status and the part of the node that caused the exit, given the status of the
/// node's first process. Call this at every exit, since it consumes the supervisor's record.
pub fn explain_exit(node_dir: &Path, status: ExitStatus) -> (ExitStatus, Option<Culprit>) {
    let directory = node_dir.join(DIRECTORY);
    let record = std::fs::read(directory.join(EXIT_CAUSE)).unwrap_or_default();
    let Ok(cause) = serde_json::from_slice(&record) else { return (status, None) };
    // The next incarnation may run without a supervisor.
    let _ = std::fs::remove_file(directory.join(EXIT_CAUSE));
    match cause {
        ExitCause::Launch(why) => (status, Some(Culprit::Launch(why))),
        ExitCause::Init { command, status } => {
            let output = end_of_log(&log_tail(&directory.join(INIT_LOG)));
            let why = format!("its `init` failed ({status}): {command}; {output}");
            (status, Some(Culprit::Launch(why)))
        }
        ExitCause::Process { name, status } => (status, Some(Culprit::Process(name))),
        ExitCause::Terminated(status) => (status, None),
        ExitCause::Completed => (ExitStatus::Code { code: 0 }, Some(Culprit::Completed)),
    }
}

/// The request pipe to a supervisor that manages several processes.
pub struct Control(PipeWriter);

impl Control {
    /// Creates the pipes. Also returns the reader of the supervisor's output, and the descriptors
    /// for its stdin and stdout.
    pub fn open() -> io::Result<(Control, PipeReader, [OwnedFd; 2])> {
        let ((stdin, requests), (reports, stdout)) = (io::pipe()?, io::pipe()?);
        let requests = non_blocking(requests.into())?.into();
        Ok((Control(requests), reports, [stdin.into(), stdout.into()]))
    }

    /// Sends a request. It is not an error if the node has exited.
    pub fn send(&mut self, request: &Request) -> Result<(), String> {
        let line = serde_json::to_string(request).expect("a request is JSON") + "\n";
        match self.0.write_all(line.as_bytes()) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                Err(format!("cannot reach the supervisor of a node: {error}"))
            }
            _ => Ok(()),
        }
    }
}

/// Parses whole lines of a supervisor's output.
pub fn reports(output: &[u8]) -> Vec<Report> {
    serde_json::Deserializer::from_slice(output).into_iter().map_while(Result::ok).collect()
}

impl Launcher {
    pub(super) fn has_processes(&self, node: &NodeId) -> bool {
        !self.system.process_names(node, &self.nodes).is_empty()
    }

    /// Returns an event if a running incarnation has begun or completed `init` since the previous
    /// call.
    pub(super) fn poll_init(&mut self, node: &NodeId, incarnation: u32) -> Option<Event> {
        let marker = || initialization::marker(&self.run_dir.node_dir(node)).metadata();
        let state = self.init_states.entry(node.clone()).or_default();
        if state.completed == Some(incarnation) {
            return None;
        }
        // The marker file is empty only while `init` has not completed.
        let is_done = !marker().is_ok_and(|file| file.len() == 0);
        let has_begun = state.begun.replace(incarnation) == Some(incarnation);
        state.completed = is_done.then_some(incarnation);
        (is_done == has_begun).then(|| Event::Init { node: node.clone(), incarnation, is_done })
    }
}
