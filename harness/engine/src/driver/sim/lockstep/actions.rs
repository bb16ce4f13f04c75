//! Executes the coordinator's actions in protocol lockstep, where nodes run only when the driver
//! sends them a step.
//!
//! This is that driver's implementation of `event_loop::Driver`. A kill is a real SIGKILL, whereas
//! pauses, clock faults and link faults only change the steps that a node receives.

use std::rc::Rc;
use std::sync::Arc;

use cluster::host::guardian::{GuardianCommand, NodeSignal};
use cluster::net::{Endpoint, FaultCounters, FaultId, LinkTable, TableError};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::Lockstep as LockstepLaunch;
use protocol::lockstep::{Breach, LOCKSTEP_VERSION};
use protocol::message::{Body, Envelope, Request};
use results::script::Point;

use super::limits;
use super::machine::{Inspection, Lockstep, Timer};
use super::node::{CrashPoint, Message};
use super::pipe::Pipe;
use super::trace_log::TraceLog;
use crate::coordinator::event::{
    BreachKind, ClientIndex, ClockSetting, Event, HaltPoint, client_name,
};
use crate::driver::sim::event_loop::Driver;
use crate::driver::sim::freeze::Stopped;
use crate::driver::sim::state::Sim;
use crate::driver::storage;

impl Driver for Lockstep {
    type Timer = Timer;
    // Check the wall clock only occasionally, because reading it costs more than a turn.
    const HOUSEKEEPING_TURNS: u32 = 64;

    fn sim(&mut self) -> &mut Sim<Timer> {
        &mut self.sim
    }

    fn turn(&mut self, _: &dyn Fn() -> bool) {
        self.advance();
    }

    fn reseed(&mut self, seed: u64) {
        self.router.reseed(seed);
        self.disks.reseed(seed);
    }

    fn on_timer(&mut self, due: Timer) {
        match due {
            Timer::Reply { client, msg_id, node, message } => {
                self.reply_arrives(client, msg_id, node, &message);
            }
            Timer::Service { service, message } => self.serve(service, &message),
            Timer::Exit { node, incarnation } => self.exit_is_due(node, incarnation),
            Timer::HealthTimeout { node, msg_id } => self.unanswered(node, msg_id),
            Timer::Silent { node, stops } => self.silent(node, stops),
        }
    }

    fn start(&mut self, at: usize, incarnation: u32) -> Result<Option<Event>, String> {
        // `Started` follows the reply to `init`.
        self.try_start(at, incarnation).map(|()| None)
    }

    fn inspect(&mut self, at: usize, request: tracer::inspect::Request) {
        self.inspection = Some(Inspection::new(at, request));
    }

    fn freeze(&mut self) -> Result<Option<Stopped>, String> {
        self.stop_if_due()
    }

    fn set_clock(&mut self, at: usize, clock: ClockSetting) {
        let now = self.sim.now;
        let node = &mut self.nodes[at];
        // The wake-up time is in the node's own clock.
        let wake = node.wake.map(|wake| node.clock.read(wake));
        node.clock.set(now, clock);
        node.wake = wake.map(|own| node.clock.when(own, now));
        node.not_before = node.not_before.max(now);
    }

    fn signal(&mut self, id: &NodeId, incarnation: u32, signal: NodeSignal) {
        if self.sim.coordinator.is_stopping() {
            // Any further effects of the nodes are ignored.
            self.sim.is_ending = true;
            self.signal_process(id, incarnation, signal);
            return;
        }
        let Some(at) = self.sim.index(id) else { return };
        let node = &mut self.nodes[at];
        if node.incarnation != incarnation || node.pipe.is_none() {
            return;
        }
        let now = self.sim.now;
        match signal {
            NodeSignal::Kill | NodeSignal::Terminate => {
                self.kill(at);
            }
            NodeSignal::Stop => {
                node.paused = true;
                node.stops += 1;
                let silent = Timer::Silent { node: at, stops: node.stops };
                self.sim.confirm_pause(id, incarnation, true);
                self.sim.schedule(now + limits::HEALTH_TIMEOUT, silent);
            }
            NodeSignal::Continue => {
                node.paused = false;
                node.not_before = node.not_before.max(now);
                node.next_poll = node.next_poll.min(now);
                self.sim.confirm_pause(id, incarnation, false);
            }
        }
    }

    /// Sets a crash point. A node that is paused or does not support `halt` is killed at once.
    fn halt(&mut self, id: &NodeId, incarnation: u32, point: HaltPoint) {
        let Some(at) = self.sim.index(id) else { return };
        let node = &mut self.nodes[at];
        if node.incarnation != incarnation || node.pipe.is_none() {
            return;
        }
        if self.can_halt && !node.paused {
            node.crash_point =
                Some(CrashPoint { point, deadline: self.sim.now + limits::CRASH_POINT_TIMEOUT });
        } else {
            self.kill(at);
        }
    }

    fn fail_disk(&mut self, node: &NodeId, id: FaultId, fault: tracer::DiskFault) {
        let Some(at) = self.sim.index(node) else { return };
        self.sim.mark_output(node, self.nodes[at].incarnation);
        self.nodes[at].disk_faults.add(id, fault);
    }

    fn cpu_time(&mut self, at: usize) -> std::time::Duration {
        if self.nodes[at].pipe.is_none() {
            return std::time::Duration::ZERO;
        }
        self.drain_guardian();
        let pid = self.host_pids.get(&(self.nodes[at].id.clone(), self.nodes[at].incarnation));
        pid.and_then(|pid| cluster::host::cpu_meter::of_process((*pid)?)).unwrap_or_default()
    }

    fn heal_disks(&mut self, id: FaultId) {
        for node in &mut self.nodes {
            if node.disk_faults.heal(id) {
                node.not_before = node.not_before.max(self.sim.now);
            }
        }
    }

    fn begin_try(&mut self, client: ClientIndex, node: &NodeId, msg_id: u64, asked: AnyRequest) {
        let Some(at) = self.sim.index(node) else { return };
        let envelope = Envelope {
            src: client_name(client),
            dest: node.clone(),
            body: Body { msg_id: Some(msg_id), in_reply_to: None, payload: &asked },
        };
        let text = serde_json::to_vec(&envelope).expect("a request is JSON").into();
        let from = (self.nodes.len() + client) as Endpoint;
        let kind: Arc<str> = Arc::from(asked.kind());
        let request = Some((client, msg_id));
        let message =
            Rc::new(Message { text, request, from, kind: Arc::clone(&kind), incarnation: None });
        let decision = self.route(from, at as Endpoint, &kind, message);
        self.tries.begin(client, msg_id, at, &decision, &asked);
        if self.sim.coordinator.armed().messages
            && self.awaited_sends.iter().any(|it| it == "*" || it == asked.kind())
        {
            let (src, dest, kind) = (client_name(client), node.clone(), kind.to_string());
            let sent = Event::Message { src, dest, kind, point: Point::Sent, late: 0 };
            self.sim.post(self.sim.now, sent);
        }
    }

    fn abandon(&mut self, client: ClientIndex, msg_id: u64) -> Option<Event> {
        self.tries.abandon(client, msg_id)
    }

    fn publish_links(&mut self, table: &LinkTable) -> Result<(), TableError> {
        let mut arrivals = Vec::new();
        let published = self.router.publish(table, self.sim.now, &mut arrivals);
        self.schedule_arrivals(arrivals);
        published
    }

    fn counters(&self, fault: FaultId) -> FaultCounters {
        self.router.counters(fault)
    }

    fn flush(&mut self) {
        for at in 0..self.traces.len() {
            self.trace(at, TraceLog::flush);
        }
        self.sim.flush();
    }

    fn supervise(&mut self) {
        self.drain_guardian();
    }
}

impl Lockstep {
    fn try_start(&mut self, at: usize, incarnation: u32) -> Result<(), String> {
        let id = self.nodes[at].id.clone();
        let data_dir = self.sim.create_data_dir(&id)?;
        let lockstep = LockstepLaunch { version: LOCKSTEP_VERSION, disk: self.sim.disk };
        let prepared = self.sim.launcher.prepare_piped(&id, incarnation, data_dir, Some(lockstep));
        let (start, config) = prepared.map_err(|error| error.to_string())?;
        // The previous incarnation's trace is complete.
        self.trace(at, TraceLog::flush);
        self.traces[at] = match &config.trace {
            Some(_) => Some(TraceLog::new(self.sim.launcher.run_dir.node_trace(&id, incarnation))),
            None => None,
        };
        let pipes = self.guardian.start_piped(start).map_err(|error| error.to_string())?;
        let pipe = Pipe::new(pipes).map_err(|error| format!("cannot use its pipes: {error}"))?;
        let (id, node_ids) = (config.id.clone(), self.sim.launcher.members().to_vec());
        let init = Request::Init { node_id: id.clone(), node_ids, launch: Some(Box::new(config)) };
        self.sim.last_msg_id += 1;
        let init = self.harness_request(id, self.sim.last_msg_id, init.into());
        self.nodes[at].begin(self.sim.now, incarnation, pipe, init.into());
        Ok(())
    }

    /// Builds a request from the harness to a node, with a fresh `msg_id`.
    pub(super) fn harness_request(
        &self,
        dest: NodeId,
        msg_id: u64,
        payload: AnyRequest,
    ) -> Vec<u8> {
        let body = Body { msg_id: Some(msg_id), in_reply_to: None, payload };
        let request = Envelope { src: self.names.harness.clone(), dest, body };
        serde_json::to_vec(&request).expect("a request is JSON")
    }

    /// Sends SIGKILL and schedules the exit event.
    pub(super) fn kill(&mut self, at: usize) {
        let (id, incarnation) = (self.nodes[at].id.clone(), self.nodes[at].incarnation);
        self.signal_process(&id, incarnation, NodeSignal::Kill);
        self.hang_up(at);
        self.nodes[at].end(self.sim.now);
        self.sim.schedule(self.sim.now + self.lookahead(), Timer::Exit { node: at, incarnation });
    }

    fn signal_process(&mut self, id: &NodeId, incarnation: u32, signal: NodeSignal) {
        let command = GuardianCommand::Signal { node: id.clone(), incarnation, signal };
        if let Err(error) = self.guardian.send(command) {
            self.sim.records.fail(error.to_string());
        }
    }

    pub(super) fn broke(&mut self, at: usize, breach: &Breach) {
        // A node that misses `init` has most likely not implemented lockstep.
        if let Breach::NoAnswer { node, step: step @ 1.., .. } = breach.clone() {
            let own = cluster::manifest::UnfinishedStep {
                node,
                step,
                time: self.sim.now,
                is_repeated: false,
            };
            self.sim.records.write(|recorder| {
                recorder.update(|it| _ = it.internal.unfinished_step.get_or_insert(own))
            });
        }
        self.report_breach(at, breach.into(), &breach.to_string());
    }

    /// Records a protocol violation and ends the run.
    pub(super) fn report_breach(&mut self, at: usize, kind: BreachKind, text: &str) {
        let id = self.nodes[at].id.clone();
        // Add the node's name, unless the text already has it.
        let what = match text.starts_with(id.as_str()) || text.contains(&format!("of {id} ")) {
            true => text.to_owned(),
            false => format!("{id} broke the lockstep contract: {text}"),
        };
        self.dispatch(Event::Breached { node: id, kind, what });
        self.dispatch(Event::Unusable);
    }

    /// Writes to a node's trace, unless recording has failed.
    pub(super) fn trace(
        &mut self,
        at: usize,
        write: impl FnOnce(&mut TraceLog) -> Result<(), results::Error>,
    ) {
        if let Some(log) = &mut self.traces[at]
            && !self.sim.records.has_failed()
            && let Err(error) = write(log)
        {
            self.sim.records.fail(storage::explain(&error));
        }
    }
}
