//! Handles process exits and the shutdown of a run, in protocol lockstep.
//!
//! Processes exit in real time, and the *guardian*, a child of the harness that starts and reaps
//! them, reports the exits in any order. The driver holds those reports until an exit is due in
//! virtual time, so that their real order does not affect the run.

use std::time::{Duration, Instant};

use cluster::host::guardian::{Exited, GuardianCommand, GuardianEvent};
use protocol::lockstep::Breach;
use tokio::time::timeout;

use super::limits;
use super::machine::{Lockstep, Timer};
use super::node::StepEnd;
use crate::coordinator::event::{Ending, Event, nanos};
use crate::driver::limits::GUARDIAN_END;
use crate::driver::sim::event_loop::Driver;
use crate::driver::sim::state::Driven;

impl Lockstep {
    /// Handles all pending guardian events.
    pub(super) fn drain_guardian(&mut self) {
        while let Ok(event) = self.guardian_events.try_recv() {
            self.take_guardian_event(event);
        }
    }

    fn take_guardian_event(&mut self, event: GuardianEvent) {
        match event {
            GuardianEvent::Exited(exited) => {
                self.exits.insert((exited.node.clone(), exited.incarnation), exited);
            }
            GuardianEvent::StartFailed { node, incarnation, why } => {
                self.start_failures.insert((node, incarnation), why);
            }
            GuardianEvent::BadCommand { why } => {
                self.sim.records.fail(format!("the guardian refused a command: {why}"));
            }
            GuardianEvent::Refused { why } | GuardianEvent::Died { why, .. } => {
                self.sim.ending = Some(Ending::HarnessFailed(format!("the guardian ended: {why}")));
            }
            GuardianEvent::Started { node, incarnation, pid, host_pid } => {
                tracing::info!(%node, incarnation, pid = host_pid.unwrap_or(pid), "node started");
                self.host_pids.insert((node, incarnation), host_pid);
            }
            GuardianEvent::SignalFailed { node, signal, why, .. } => {
                // A node that has just exited cannot be signalled; its exit is reported as well.
                tracing::warn!(%node, %signal, why, "signal had no effect");
            }
            GuardianEvent::Stopped { .. }
            | GuardianEvent::Continued { .. }
            | GuardianEvent::ClockSet { .. }
            | GuardianEvent::ClockFailed { .. }
            | GuardianEvent::Ready { .. }
            | GuardianEvent::Finished { .. } => {}
        }
    }

    /// Blocks until the guardian reports the process's exit or failed start.
    fn wait_for_end(&mut self, at: usize, incarnation: u32, limit: Duration) -> Option<ProcessEnd> {
        let key = (self.nodes[at].id.clone(), incarnation);
        let began = Instant::now();
        let ended = loop {
            self.drain_guardian();
            if let Some(exited) = self.exits.get(&key) {
                break Some(ProcessEnd::Exited(exited.clone()));
            }
            // Keep the entry: shutdown looks it up again.
            if let Some(why) = self.start_failures.get(&key) {
                break Some(ProcessEnd::StartFailed(why.clone()));
            }
            let rest = limit.saturating_sub(began.elapsed());
            if rest.is_zero() || self.sim.ending.is_some() {
                break None;
            }
            let next = self.guardian_events.recv();
            match self.runtime.block_on(async { timeout(rest, next).await }) {
                Ok(Some(event)) => self.take_guardian_event(event),
                Ok(None) => {
                    let why = "the guardian ended unexpectedly".to_owned();
                    self.sim.ending.get_or_insert(Ending::HarnessFailed(why));
                }
                Err(_) => break None,
            }
        };
        self.sim.stats.processes += began.elapsed();
        ended
    }

    /// Handles EOF during a step.
    pub(super) fn output_ended(&mut self, at: usize) {
        let incarnation = self.nodes[at].incarnation;
        let ended = self.wait_for_end(at, incarnation, limits::EXIT);
        let node = &mut self.nodes[at];
        let Some(step) = &mut node.in_flight else { return };
        step.end = Some(match ended {
            Some(ProcessEnd::Exited(exited)) => StepEnd::Exited(exited),
            Some(ProcessEnd::StartFailed(why)) => StepEnd::StartFailed(why),
            None => {
                StepEnd::Broke(Breach::EndOfOutput { node: node.id.clone(), step: step.number })
            }
        });
    }

    /// Handles an unexpected exit.
    pub(super) fn gone(&mut self, at: usize) {
        let incarnation = self.nodes[at].incarnation;
        self.hang_up(at);
        self.nodes[at].end(self.sim.now);
        self.sim.schedule(self.sim.now + self.lookahead(), Timer::Exit { node: at, incarnation });
    }

    /// Reports an exit to the coordinator.
    pub(super) fn exit_is_due(&mut self, at: usize, incarnation: u32) {
        match self.wait_for_end(at, incarnation, limits::KILLED) {
            Some(ProcessEnd::Exited(exited)) => {
                let event = self.exited(exited);
                self.dispatch(event);
            }
            _ => {
                let id = &self.nodes[at].id;
                let why = format!(
                    "{id} has not exited {} s after it was killed",
                    limits::KILLED.as_secs()
                );
                self.dispatch(Event::HarnessFailed(why));
            }
        }
    }

    fn exited(&mut self, exited: Exited) -> Event {
        let Exited { node, incarnation, status, by_us, .. } = exited;
        tracing::info!(%node, incarnation, %status, by_us, "node ended");
        let at = self.sim.index(&node);
        let sent = at.is_some_and(|at| self.nodes[at].has_sent);
        if let Some(at) = at {
            self.nodes[at].dying = None;
        }
        self.sim.exited(node, incarnation, status, by_us, sent)
    }

    /// Reaps the nodes in index order, so that the real order of exits does not affect the run.
    pub(super) fn end_nodes(&mut self) {
        self.inspection = None;
        for node in &mut self.nodes {
            node.in_flight = None;
            node.dying = node.pipe.take().or(node.dying.take());
        }
        let limit = crate::coordinator::ORDERLY_STOP;
        for at in 0..self.nodes.len() {
            if self.sim.ending.is_some() {
                return;
            }
            let incarnation = self.nodes[at].incarnation;
            match self.wait_for_end(at, incarnation, limit) {
                Some(ProcessEnd::Exited(exited)) => {
                    let event = self.exited(exited);
                    self.dispatch(event);
                }
                Some(ProcessEnd::StartFailed(why)) => {
                    let node = self.nodes[at].id.clone();
                    self.dispatch(Event::StartFailed { node, incarnation, why });
                }
                // Close the process's stdin, which also asks it to exit.
                None => self.nodes[at].dying = None,
            }
        }
        if self.sim.ending.is_none() {
            // Let the coordinator's shutdown timeout expire.
            self.sim.now += nanos(limit);
            self.sim.now = self.sim.wakeup.map_or(self.sim.now, |wakeup| wakeup.max(self.sim.now));
            self.dispatch(Event::Wakeup);
        }
    }

    /// Shuts down all processes and returns the records.
    pub(super) fn finish(mut self) -> Driven {
        self.flush();
        let _ = self.guardian.send(GuardianCommand::Shutdown);
        loop {
            let next = self.guardian_events.recv();
            match self.runtime.block_on(async { timeout(GUARDIAN_END, next).await }) {
                Ok(Some(GuardianEvent::Exited(exited))) => drop(self.exited(exited)),
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => {
                    let why = "the guardian did not exit on request".to_owned();
                    self.sim.ending = Some(Ending::HarnessFailed(why));
                    self.guardian.kill();
                }
            }
        }
        self.sim.stats.pipes = self.nodes.iter().map(|node| node.in_pipes).sum();
        self.traces.clear();
        self.sim.finish(false)
    }
}

/// The outcome of a process.
enum ProcessEnd {
    Exited(Exited),
    StartFailed(String),
}
