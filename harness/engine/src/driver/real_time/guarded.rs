//! Translates the guardian's reports about processes into events for the coordinator.
//!
//! The *guardian* is a child of the harness that starts, signals and reaps the nodes, so that none
//! outlives the run. It also runs helpers, such as the client program. A helper's early exit, or
//! the guardian's own, is a harness failure and not a finding about the product.

use cluster::host::guardian::{Exited, GuardianEvent};
use cluster::net::netns::is_holder;
use protocol::NodeId;

use super::super::node_files::log_tail;
use super::RealTime;
use super::transport::Transport;
use crate::coordinator::end_of_log;
use crate::coordinator::event::{Ending, Event};
use crate::driver::client_program::CLIENT_PROGRAM;

impl RealTime {
    pub(super) fn take_guardian_event(&mut self, event: Option<GuardianEvent>) -> Option<Event> {
        let Some(event) = event else {
            self.ending.get_or_insert_with(|| {
                Ending::HarnessFailed("the guardian ended unexpectedly".to_owned())
            });
            return None;
        };

        match event {
            GuardianEvent::Started { node, .. } if is_helper(&node) => None,
            GuardianEvent::StartFailed { node, why, .. } if is_helper(&node) => {
                let why = format!("cannot start the {node}: {why}");
                Some(self.records.helper_failed(node.as_str(), why))
            }
            GuardianEvent::Exited(Exited { node, status, .. }) if is_helper(&node) => {
                if self.coordinator.is_stopping() {
                    return None;
                }
                let said = match node.as_str() == CLIENT_PROGRAM {
                    true => end_of_log(&log_tail(&self.launcher.run_dir.client_log())),
                    false => String::new(),
                };
                let why = format!("the {node} ended: {status}; {said}");
                Some(self.records.helper_failed(node.as_str(), why))
            }

            GuardianEvent::Started { node, incarnation, pid, host_pid } => {
                let pid = host_pid.or(Some(pid));
                self.pids.extend(pid.map(|it| (node.clone(), it)));
                tracing::info!(%node, incarnation, pid, "node started");
                Some(Event::Started { node, incarnation, pid })
            }
            GuardianEvent::StartFailed { node, incarnation, why } => {
                Some(Event::StartFailed { node, incarnation, why })
            }
            GuardianEvent::Stopped { node, incarnation, state, .. } => {
                Some(Event::Stopped { node, incarnation, state })
            }
            GuardianEvent::Continued { node, incarnation, .. } => {
                Some(Event::Continued { node, incarnation })
            }

            GuardianEvent::ClockSet { node, clock } => Some(Event::ClockSet { node, clock }),
            GuardianEvent::ClockFailed { node } => {
                // Without evidence the fault counts as ineffective.
                tracing::warn!(%node, "a process of the node reads clocks that cannot be set");
                None
            }
            GuardianEvent::Exited(exited) if exited.descendants_lingering > 0 => {
                // Such an exit is no evidence of a kill, and the node cannot be restarted.
                self.ending = Some(Ending::HarnessFailed(format!(
                    "a process of {} outlived SIGKILL: it belongs to another user, or is in \
                     uninterruptible sleep",
                    exited.node
                )));
                None
            }
            GuardianEvent::Exited(exited) => Some(self.exited(exited)),
            GuardianEvent::SignalFailed { node, signal, why, .. } => {
                // A node that has just exited cannot be signalled; its exit is reported as well.
                tracing::warn!(%node, %signal, why, "signal had no effect");
                None
            }

            GuardianEvent::BadCommand { why } => {
                Some(Event::HarnessFailed(format!("the guardian refused a command: {why}")))
            }
            GuardianEvent::Refused { why } | GuardianEvent::Died { why, .. } => {
                // The nodes died with the guardian, so their exits will not be reported.
                self.close_incarnations();
                self.ending = Some(Ending::HarnessFailed(format!("the guardian ended: {why}")));
                None
            }
            GuardianEvent::Ready { .. } | GuardianEvent::Finished { .. } => None,
        }
    }

    pub(super) fn exited(&mut self, exited: Exited) -> Event {
        let Exited { node, incarnation, status, by_us, was_server_killed, .. } = exited;
        if was_server_killed {
            self.records.killed_server(self.now(), &node);
        }
        tracing::info!(%node, incarnation, %status, by_us, "node ended");
        self.records.recorder.marks.exit(self.now(), &node, incarnation);
        self.running.remove(&node);
        if let Some(observing) = &self.observing {
            observing.feed.exited(&node);
        }
        if let Transport::Tcp(connections) = &self.transport {
            connections.network.has_ended(&node);
        }
        let sent = self.transport.has_sent(&node, incarnation);
        if let Transport::Stdio(stdio) = &mut self.transport {
            self.follow_ups.extend(stdio.router.ended(&node, incarnation));
        }
        self.records.exited(node, incarnation, status, by_us, sent, &[self.launcher.run_dir.path()])
    }

    /// Records the remaining nodes as killed by the harness.
    pub(super) fn close_incarnations(&mut self) {
        for (node, incarnation) in std::mem::take(&mut self.running) {
            let sent = self.transport.has_sent(&node, incarnation);
            self.records.recorder.incarnation(&node, incarnation, sent, true);
        }
    }

    /// Kills a guardian that ignores shutdown. Its descendants are cleaned up when it is reaped.
    pub(super) fn kill_guardian(&mut self) {
        let why = "the guardian did not exit on request".to_owned();
        tracing::error!(why, "the harness failed");
        self.ending = Some(Ending::HarnessFailed(why));
        self.guardian.kill();
    }
}

/// Whether this names a helper process rather than a node.
pub(super) fn is_helper(name: &NodeId) -> bool {
    is_holder(name) || name.as_str() == CLIENT_PROGRAM
}
