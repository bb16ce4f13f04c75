//! Commits the effects of a step: routes messages, records traces and schedules replies.
//!
//! In protocol lockstep, a *step* gives a node its due messages or a wake-up, and its *effects* are
//! the output with which it answers. Steps may run concurrently, but are committed in the order of
//! virtual time, which keeps the run deterministic. An effect may trigger a kill, which discards
//! the rest of the step.

use std::cmp::Reverse;
use std::rc::Rc;
use std::sync::Arc;

use cluster::manifest::Traffic;
use cluster::net::{Arrival, Decision, Endpoint};
use protocol::launch::Disk;
use protocol::lockstep::{Breach, quoted};
use protocol::message::Envelope;
use results::message_log::Fields;
use results::script::Point;
use serde_json::{Map, Value as Json};

use super::disk_faults::Operation;
use super::limits;
use super::machine::{Lockstep, Timer};
use super::node::{Addressee, Delivery, Message, Step, StepEffect, StepEnd};
use crate::coordinator::event::{ClientIndex, DiskHit, Event, Nanos, Report};
use crate::driver::record::digest::Part;
use crate::driver::sim::event_loop::Driver;
use crate::driver::sim::health::Poll;
use crate::driver::sim::transcript::Difference;
use crate::driver::storage;

impl Lockstep {
    /// Commits the step that is earliest in virtual time.
    pub(super) fn commit(&mut self, at: usize) {
        let Some(mut step) = self.nodes[at].in_flight.take() else { return };
        self.sim.now = step.at;
        self.sim.stats.steps += 1;
        let Some(end) = step.end.take() else { return };
        if let StepEnd::NoProcess = end {
            self.refuse(at, &step.delivered);
            return;
        }

        self.sim.records.recorder.marks.poll_log(step.at, at);
        self.reached(at, &step.delivered);
        if let Err(difference) = self.compare(at, &step) {
            match difference {
                Difference::Answer(breach) => self.broke(at, &breach),
                Difference::Steps(why) => self.dispatch(Event::HarnessFailed(why)),
            }
            return;
        }

        if let StepEnd::Flooded = end {
            return self.flooded(at, &step);
        }
        if step.number > 0 && step.delivered.is_empty() {
            self.sim.budget.wake(at);
        }

        // An effect of the step may heal the fault, which must still explain the node's exit.
        self.report_disk_hits(at, &step);

        let incarnation = self.nodes[at].incarnation;
        if self.records_whole_steps() {
            for effect in &step.effects {
                if let StepEffect::Trace(range) = effect {
                    self.record_trace(at, range.clone());
                }
            }
        }

        // A state line precedes the messages that depend on it, and so must its triggers.
        if self.sim.launcher.system.observer.state_lines {
            self.observe_log(at);
            if self.is_cut_short(at, incarnation) {
                return;
            }
        }

        for effect in std::mem::take(&mut step.effects) {
            if let Err(breach) = self.effect(at, step.number, effect) {
                self.broke(at, &breach);
                return;
            }
            if self.is_cut_short(at, incarnation) {
                return;
            }
        }

        if step.number == 0 && !self.nodes[at].has_begun && matches!(end, StepEnd::Idle(_)) {
            let line = quoted(self.nodes[at].pipe.as_ref().map_or(&b""[..], |pipe| pipe.bytes()));
            self.broke(at, &Breach::NoInitOk { node: self.nodes[at].id.clone(), line });
            return;
        }
        if let Some(pipe) = &mut self.nodes[at].pipe {
            pipe.forget();
        }

        self.end_step(at, &step, end);
    }

    /// Charges the messages of a step that ends the run, and does not route them.
    fn flooded(&mut self, at: usize, step: &Step) {
        for effect in &step.effects {
            let StepEffect::Message { to, kind, .. } = effect else { continue };
            let to = match to {
                Addressee::Endpoint(to) => self.router.name(*to),
                Addressee::Harness => &self.names.harness,
            };
            self.sim.budget.draw(&self.nodes[at].id, to, 1, Traffic::of_kind(Some(kind)));
        }
    }

    fn report_disk_hits(&mut self, at: usize, step: &Step) {
        let node = &mut self.nodes[at];
        let (id, incarnation) = (&node.id, node.incarnation);
        let hit = |(fault, is_error)| DiskHit {
            node: id.clone(),
            incarnation,
            fault,
            file: String::new(),
            is_error,
        };
        let operations = step.effects.iter().filter_map(|it| match it {
            StepEffect::Disk(operation) => Some(*operation),
            _ => None,
        });
        let hits = node.disk_faults.count(operations, incarnation);
        let hits = Vec::from_iter(hits.into_iter().map(hit));
        if !hits.is_empty() {
            self.dispatch(Event::DiskHits(hits));
        }
    }

    /// Whether a trigger has killed the node or ended the run, which discards the rest of its step.
    fn is_cut_short(&self, at: usize, incarnation: u32) -> bool {
        let node = &self.nodes[at];
        node.pipe.is_none()
            || node.incarnation != incarnation
            || self.sim.is_ending
            || self.sim.ending.is_some()
    }

    /// Observes the log of an idle node. Other nodes may be writing theirs.
    pub(super) fn observe_log(&mut self, at: usize) {
        if let Some(observer) = self.sim.observer() {
            observer.read_log(at, u64::MAX);
            self.report_observed();
        }
    }

    fn end_step(&mut self, at: usize, step: &Step, end: StepEnd) {
        let soon = self.sim.now + self.lookahead();
        match end {
            StepEnd::Idle(wake) => {
                let node = &mut self.nodes[at];
                let wake = wake.map(|own| node.clock.when(own, step.at).max(step.at + 1));
                node.wake = wake;
                if step.number == 0 {
                    let (id, incarnation) = (node.id.clone(), node.incarnation);
                    let started = Event::Started { node: id, incarnation, pid: None };
                    self.sim.post(soon, started);
                }
                if let Some(msg_id) = self.nodes[at].health.pending {
                    self.sim.schedule(
                        self.sim.now + limits::HEALTH_TIMEOUT,
                        Timer::HealthTimeout { node: at, msg_id },
                    );
                }

                // The step ended before reaching its crash point. A crash point that was set during
                // this step applies to the next step.
                if step.is_last || self.nodes[at].is_between_syncs(step) {
                    self.kill(at);
                }
            }

            StepEnd::Halted => match self.nodes[at].ran_past_halt(step) {
                Some(breach) => self.broke(at, &breach),
                None => self.kill(at),
            },
            StepEnd::Exited(exited) => {
                self.exits.insert((exited.node.clone(), exited.incarnation), exited);
                self.gone(at);
            }

            StepEnd::StartFailed(why) => {
                let node = &mut self.nodes[at];
                let (id, incarnation) = (node.id.clone(), node.incarnation);
                node.end(step.at);
                let failed = Event::StartFailed { node: id, incarnation, why };
                self.sim.post(soon, failed);
            }
            StepEnd::Broke(breach) => self.broke(at, &breach),
            StepEnd::NoProcess | StepEnd::Flooded => {}
        }
    }

    fn compare(&mut self, at: usize, step: &Step) -> Result<(), Difference> {
        let Some(transcript) = &mut self.sim.transcript else { return Ok(()) };
        let node = &self.nodes[at];
        let answer = match &node.pipe {
            Some(pipe) => &pipe.bytes()[..pipe.bytes().len() - pipe.rest().len()],
            None => &[],
        };
        transcript.take(at, &node.id, node.incarnation, step.number, step.at, answer)
    }

    /// Whether all trace events of a step are recorded even if one of its effects triggers a kill.
    /// The node has already executed the whole step, so its disk holds state that a trace cut off
    /// at the trigger would not show. A Raft node reports its recovered state in its `start` event,
    /// which fills that gap. Other families have no such event, so their trace would lack a vote
    /// that peers later see.
    fn records_whole_steps(&self) -> bool {
        *self.sim.launcher.system.family() != checker::families::raft::FAMILY
    }

    fn record_trace(&mut self, at: usize, range: std::ops::Range<usize>) {
        let node = &mut self.nodes[at];
        let Some(pipe) = &node.pipe else { return };
        node.has_traced = true;
        let event = &pipe.bytes()[range];
        self.sim.records.digest.add_number(Part::Traces, at as u64);
        self.sim.records.digest.add_number(Part::Traces, u64::from(node.incarnation));
        self.sim.records.digest.add(Part::Traces, event);
        let (now, bytes) = (self.sim.now, event.len() as u64 + 1);
        self.sim.records.recorder.marks.traced(now, at, bytes, node.clock.read(now) != now);
        if let Some(log) = &mut self.traces[at]
            && !self.sim.records.has_failed()
            && let Err(error) = log.add(event)
        {
            self.sim.records.fail(storage::explain(&error));
        }
    }

    /// Commits one effect.
    fn effect(&mut self, at: usize, step: u64, effect: StepEffect) -> Result<(), Breach> {
        let node = &mut self.nodes[at];
        let Some(pipe) = &node.pipe else { return Ok(()) };
        match effect {
            StepEffect::Disk(Operation::Sync) => {
                if self.sim.disk == Disk::LateSync {
                    node.syncs
                        .ask(self.sim.now, self.disks.takes(at, node.syncs_asked, self.sim.now));
                    node.syncs_asked += 1;
                }
                Ok(())
            }
            StepEffect::Disk(Operation::Write)
            | StepEffect::Disk(Operation::Error)
            | StepEffect::Other => Ok(()),

            StepEffect::Trace(range) => {
                if !self.records_whole_steps() {
                    self.record_trace(at, range.clone());
                }
                if self.sim.coordinator.armed().traces
                    && let Some(pipe) = &self.nodes[at].pipe
                    && let Ok(event) = serde_json::from_slice(&pipe.bytes()[range])
                {
                    let node = self.nodes[at].id.clone();
                    self.dispatch(Event::Traced { node, event, late: 0 });
                }
                Ok(())
            }

            StepEffect::Message { to, kind, in_reply_to, text } => {
                let mut text: Box<[u8]> = pipe.bytes()[text].into();
                if let Some(rewrite) = &self.sim.launcher.rewrite {
                    rewrite(&node.id, &mut text);
                }
                if step == 0 && &*kind == "init_ok" {
                    node.has_begun = true;
                    return Ok(());
                }
                node.has_sent = true;
                match to {
                    Addressee::Harness => self.status_answer(at, in_reply_to, &text),
                    Addressee::Endpoint(to) => self.message(at, to, &kind, in_reply_to, text),
                }
            }
        }
    }

    fn message(
        &mut self,
        from: usize,
        to: Endpoint,
        kind: &Arc<str>,
        in_reply_to: Option<u64>,
        text: Box<[u8]>,
    ) -> Result<(), Breach> {
        let is_service = to as usize >= self.first_service;
        let incarnation = is_service.then_some(self.nodes[from].incarnation);
        let (from_end, kind_of) = (from as Endpoint, Arc::clone(kind));
        let message =
            Rc::new(Message { text, request: None, from: from_end, kind: kind_of, incarnation });
        // Report the message before routing it, so that a fault that it triggers also applies to
        // the message itself.
        self.report_message(from as Endpoint, to, kind, Point::Sent);
        if (to as usize) < self.nodes.len() || is_service {
            if self.nodes[from].pipe.is_some() {
                let (to, twin) = self.twins.receivers(from_end, to);
                for to in [to].into_iter().chain(twin) {
                    self.route(from_end, to, kind, Rc::clone(&message));
                }
            }
            return Ok(());
        }
        let client = to as usize - self.nodes.len();
        let msg_id = in_reply_to.filter(|&id| self.tries.is_known(client, id));
        let Some(msg_id) = msg_id else {
            return Err(Breach::AnswersNothing {
                node: self.nodes[from].id.clone(),
                client: self.router.name(to).to_string(),
                line: quoted(&message.text),
            });
        };
        let decision = self.route(from as Endpoint, to, kind, message);
        self.tries.answered(client, msg_id, &decision);
        Ok(())
    }

    /// Reports a message to the coordinator while a message trigger is armed.
    pub(super) fn report_message(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        kind: &Arc<str>,
        point: Point,
    ) {
        if !self.sim.coordinator.armed().messages {
            return;
        }
        let (src, dest) = (self.router.name(from).clone(), self.router.name(to).clone());
        let kind = kind.to_string();
        self.dispatch(Event::Message { src, dest, kind, point, late: 0 });
    }

    /// Reports each imminent delivery once, while a message trigger is armed.
    pub(super) fn report_arrivals(&mut self, at: usize, now: Nanos) {
        if !self.sim.coordinator.armed().messages || self.nodes[at].init.is_some() {
            return;
        }
        let node = &mut self.nodes[at];
        let mut due: Vec<(u64, Endpoint, Arc<str>)> = node
            .inbox
            .iter()
            .filter(|Reverse(delivery)| delivery.at <= now)
            .filter(|Reverse(delivery)| !node.reported.contains(&delivery.number))
            .map(|Reverse(delivery)| {
                let message = &delivery.message;
                (delivery.number, message.from, Arc::clone(&message.kind))
            })
            .collect();
        due.sort_unstable_by_key(|(number, ..)| *number);
        node.reported.extend(due.iter().map(|(number, ..)| *number));
        for (_, from, kind) in due {
            self.report_message(from, at as Endpoint, &kind, Point::Arriving);
        }
    }

    /// Passes a message to the router.
    pub(super) fn route(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        kind: &Arc<str>,
        message: Rc<Message>,
    ) -> Decision {
        let mut arrivals = Vec::new();
        let bytes = message.text.len();
        let decision =
            self.router.send(self.sim.now, from, to, bytes, Rc::clone(&message), &mut arrivals);
        let (src, dest) = (self.router.name(from), self.router.name(to));
        self.sim.records.digest.add_number(Part::Messages, self.sim.now);
        self.sim.records.digest.add(Part::Messages, src.as_str().as_bytes());
        self.sim.records.digest.add(Part::Messages, dest.as_str().as_bytes());
        self.sim.records.digest.add_number(Part::Messages, decision.number);
        self.sim.records.digest.add(Part::Messages, decision.fate.name().as_bytes());
        self.sim
            .records
            .digest
            .add_number(Part::Messages, decision.fault.map_or(0, |f| u64::from(f.0) + 1));
        self.sim.records.digest.add(Part::Messages, &message.text);
        self.sim.log_message(
            src,
            dest,
            kind,
            bytes + 1,
            Fields::of_message(&message.text),
            &decision,
        );
        self.schedule_arrivals(arrivals);
        decision
    }

    /// Queues arrivals at their nodes, services or clients.
    pub(super) fn schedule_arrivals(&mut self, arrivals: Vec<Arrival<Rc<Message>>>) {
        for Arrival { at_ns, from, to, message } in arrivals {
            self.sim.stats.deliveries += 1;
            if let Some(node) = self.nodes.get_mut(to as usize) {
                let number = self.next_delivery;
                self.next_delivery += 1;
                node.inbox.push(Reverse(Delivery { at: at_ns, number, message }));
                continue;
            }
            if let Some(service) = (to as usize).checked_sub(self.first_service) {
                self.sim.schedule(at_ns, Timer::Service { service, message });
                continue;
            }
            let client = to as usize - self.nodes.len();
            let in_reply_to = serde_json::from_slice::<Envelope<ReplyHead>>(&message.text)
                .ok()
                .and_then(|envelope| envelope.body.in_reply_to);
            let Some(msg_id) = in_reply_to else { continue };
            let due = Timer::Reply { client, msg_id, node: from as usize, message };
            self.sim.schedule(at_ns, due);
        }
    }

    /// Executes a node's request to a service, and routes the reply.
    pub(super) fn serve(&mut self, service: usize, request: &Message) {
        let envelope = serde_json::from_slice::<Envelope<Map<String, Json>>>(&request.text);
        // The envelope was already validated.
        let Ok(Envelope { src, dest, body }) = envelope else { return };
        let reply = self.services.answer(service, src.as_str(), &body);
        let kind: Arc<str> = Arc::from(reply["type"].as_str().unwrap_or_default());
        let text = serde_json::to_vec(&Envelope { src: dest, dest: src, body: reply });
        let from = (self.first_service + service) as Endpoint;
        let reply = Rc::new(Message {
            text: text.expect("an answer is JSON").into(),
            request: None,
            from,
            kind: Arc::clone(&kind),
            incarnation: request.incarnation,
        });
        self.route(from, request.from, &kind, reply);
    }

    /// Delivers a reply to its client.
    pub(super) fn reply_arrives(
        &mut self,
        client: ClientIndex,
        msg_id: u64,
        node: usize,
        message: &Message,
    ) {
        let id = &self.nodes[node].id;
        let is_byzantine = self.sim.launcher.byzantine.contains(id);
        for event in self.tries.reply((client, msg_id), (node, id), is_byzantine, &message.text) {
            self.dispatch(event);
        }
    }

    /// Records the delivery of the client requests among these messages.
    fn reached(&mut self, at: usize, delivered: &[Rc<Message>]) {
        let incarnation = self.nodes[at].incarnation;
        for (client, msg_id) in delivered.iter().filter_map(|message| message.request) {
            self.tries.reached(client, msg_id, incarnation);
        }
    }

    /// Fails the client requests among messages that arrived while the node was down.
    fn refuse(&mut self, at: usize, delivered: &[Rc<Message>]) {
        let due = self.sim.now + self.lookahead();
        for (client, msg_id) in delivered.iter().filter_map(|message| message.request) {
            if let Some(ended) = self.tries.refused(client, msg_id, &self.nodes[at].id) {
                self.sim.post(due, ended);
            }
        }
    }

    /// Disconnects the clients that await a reply from this node.
    pub(super) fn hang_up(&mut self, at: usize) {
        // Mark the exit now, because the process is reaped only later in virtual time.
        self.sim.records.recorder.marks.exit(
            self.sim.now,
            &self.nodes[at].id,
            self.nodes[at].incarnation,
        );
        let node = &self.nodes[at];
        let due = self.sim.now + self.lookahead();
        for ended in self.tries.hang_up(at, node.incarnation, &node.id) {
            self.sim.post(due, ended);
        }
    }

    /// The health check to piggyback on this step, if one is due.
    pub(super) fn question(&mut self, at: usize, now: Nanos) -> Option<Vec<u8>> {
        let node = &mut self.nodes[at];
        let can_ask = node.pipe.is_some() && node.has_begun && node.health.pending.is_none();
        if !can_ask || now < node.next_poll {
            return None;
        }
        node.next_poll = now + node.health_checks().0;
        let id = node.identity.clone();
        match node.health.poll(node.incarnation, &mut self.sim.last_msg_id) {
            Poll::Ready(event) => {
                self.sim.post(now + self.lookahead(), event);
                None
            }
            Poll::Send(msg_id, request) => Some(self.harness_request(id, msg_id, request)),
        }
    }

    fn status_answer(
        &mut self,
        at: usize,
        in_reply_to: Option<u64>,
        text: &[u8],
    ) -> Result<(), Breach> {
        let node = &mut self.nodes[at];
        let Some(events) = in_reply_to.and_then(|id| node.health.reply(node.incarnation, id, text))
        else {
            return match in_reply_to {
                // Ignore a late reply to an earlier request.
                Some(id) if id <= self.sim.last_msg_id => Ok(()),
                _ => Err(Breach::AnswersNothing {
                    node: node.id.clone(),
                    client: self.names.harness.to_string(),
                    line: quoted(text),
                }),
            };
        };
        if events.is_empty() {
            // The health check needs another request.
            node.next_poll = self.sim.now;
        }
        for event in events {
            self.sim.post(self.sim.now + self.lookahead(), event);
        }
        Ok(())
    }

    /// Handles the timeout of a health check.
    pub(super) fn unanswered(&mut self, at: usize, msg_id: u64) {
        let node = &mut self.nodes[at];
        let Some(events) = node.health.timeout(node.incarnation, msg_id) else { return };
        node.next_poll = self.sim.now;
        for event in events {
            self.dispatch(event);
        }
    }

    /// Reports a node as unresponsive if the same pause is still in force.
    pub(super) fn silent(&mut self, at: usize, stops: u64) {
        let node = &self.nodes[at];
        if node.paused && node.stops == stops {
            let (id, incarnation) = (node.id.clone(), node.incarnation);
            self.dispatch(Event::Polled {
                node: id,
                incarnation,
                report: Report::Silent,
                raft: None,
            });
        }
    }
}

/// The correlation field of a reply.
#[derive(serde::Deserialize)]
struct ReplyHead {
    #[serde(default)]
    in_reply_to: Option<u64>,
}
