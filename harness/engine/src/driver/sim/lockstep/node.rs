//! The driver's state for one node in protocol lockstep: its inbox, and the step in flight.
//!
//! A *step* gives the node its due messages or a wake-up, and the node answers with its effects,
//! such as messages and trace events. They are parsed and held here until `effects` commits them in
//! the order of virtual time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::host::guardian::Exited;
use cluster::net::{Endpoint, Payload};
use protocol::NodeId;
use protocol::lockstep::{
    ANSWER_BYTES_MAX, Answer, AnswerLine, Breach, Effect, Idle, StepFaults, push_step,
};
use rustc_hash::FxHashMap;

use super::clock::NodeClock;
use super::disk::Syncs;
use super::disk_faults::{DiskFaults, Operation};
use super::limits;
use super::pipe::{Filled, Pipe};
use crate::coordinator::event::{ClientIndex, HaltPoint, Nanos};
use crate::driver::health_check::HealthCheck;
use crate::driver::sim::budget::Budget;
use crate::driver::sim::health::HealthPoller;

/// A message in flight.
#[derive(Debug)]
pub(in crate::driver::sim) struct Message {
    /// The envelope, without a newline.
    pub(super) text: Box<[u8]>,
    /// For a client request: the client and the `msg_id`.
    pub(super) request: Option<(ClientIndex, u64)>,
    /// The sender.
    pub(super) from: Endpoint,
    /// Its type.
    pub(super) kind: Arc<str>,
    /// For a message between a node and a service: the node's incarnation, because `msg_id`s
    /// restart with each one.
    pub(super) incarnation: Option<u32>,
}

impl Payload for Message {
    fn kind(&self) -> Option<&str> {
        Some(&self.kind)
    }

    fn edited(&self, edit: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Self> {
        let (text, kind) = (edit(&self.text)?.into(), Arc::clone(&self.kind));
        Some(Message { text, kind, ..*self })
    }
}

/// A message in a node's inbox, waiting for its arrival time.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) at: Nanos,
    /// The send order, which breaks ties between simultaneous arrivals.
    pub(super) number: u64,
    pub(super) message: Rc<Message>,
}

pub(super) struct Node {
    pub(super) id: NodeId,
    /// The node id used in its messages. A twin uses the id of its original.
    pub(super) identity: NodeId,
    pub(super) clock: NodeClock,
    pub(super) incarnation: u32,
    /// Its pipes while it runs.
    pub(super) pipe: Option<Pipe>,
    /// The pipes of a signalled process, kept open so that it does not exit on EOF or EPIPE first.
    pub(super) dying: Option<Pipe>,
    /// A paused node receives no steps.
    pub(super) paused: bool,
    /// The number of pauses so far.
    pub(super) stops: u64,
    /// The earliest time of its next step, after a start or a resume.
    pub(super) not_before: Nanos,
    /// The number of its next step.
    pub(super) next_step: u64,
    /// The requested wake-up time.
    pub(super) wake: Option<Nanos>,
    /// Pending syncs.
    pub(super) syncs: Syncs,
    pub(super) disk_faults: DiskFaults,
    /// Syncs requested over all incarnations.
    pub(super) syncs_asked: u64,
    /// Wall-clock time spent on I/O on its pipes.
    pub(super) in_pipes: Duration,
    /// The `init` message, until it is delivered.
    pub(super) init: Option<Box<[u8]>>,
    /// Whether it has answered `init`.
    pub(super) has_begun: bool,
    pub(super) inbox: BinaryHeap<Reverse<Delivery>>,
    /// The numbers of the queued deliveries that were reported to the coordinator.
    pub(super) reported: BTreeSet<u64>,
    /// A pending kill.
    pub(super) crash_point: Option<CrashPoint>,
    pub(super) in_flight: Option<Step>,
    /// A protocol violation between steps.
    pub(super) stray: Option<Breach>,
    /// EOF was seen between steps.
    pub(super) hung_up: bool,
    /// Whether this incarnation sent anything.
    pub(super) has_sent: bool,
    /// Whether it ever traced anything.
    pub(super) has_traced: bool,
    pub(super) health: HealthPoller,
    /// When its next health check is due.
    pub(super) next_poll: Nanos,
}

/// A kill at a chosen point within a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct CrashPoint {
    pub(super) point: HaltPoint,
    /// The node is killed at this time if it has not reached the point.
    pub(super) deadline: Nanos,
}

impl CrashPoint {
    /// The number of effects to commit before the kill; `None` for all.
    fn halt_after(&self) -> Option<u64> {
        match self.point {
            HaltPoint::Effects(after) => Some(after.into()),
            HaltPoint::BetweenSyncs => None,
        }
    }

    /// Whether a step at this time is the last one before the kill.
    fn ends_with(&self, at: Nanos) -> bool {
        matches!(self.point, HaltPoint::Effects(_)) || at >= self.deadline
    }
}

/// A step in flight.
pub(super) struct Step {
    pub(super) at: Nanos,
    /// The step number within the incarnation. If the node is down, the step was never sent.
    pub(super) number: u64,
    /// The node will be killed during this step or at its end.
    pub(super) is_last: bool,
    /// The step reported to the node that a sync is done.
    pub(super) has_synced: bool,
    /// The start of its timeout.
    pub(super) sent: Instant,
    pub(super) answer: Answer,
    pub(super) effects: Vec<StepEffect>,
    /// The messages among the effects.
    messages: u64,
    /// The work budget at its start: see [`Step::is_flood`].
    messages_max: u64,
    reserve: u64,
    pub(super) delivered: Vec<Rc<Message>>,
    /// Its outcome, once complete.
    pub(super) end: Option<StepEnd>,
}

impl Step {
    fn add(&mut self, effect: StepEffect) {
        if matches!(effect, StepEffect::Message { .. }) {
            self.messages += 1;
            if self.messages.is_multiple_of(limits::MESSAGES_PER_TIMEOUT) {
                self.sent = Instant::now();
            }
        }
        self.effects.push(effect);
    }

    /// Whether the first `bytes` of its answer exceed the work budget. An answer that is too long
    /// to be read any further has no allowance.
    fn is_flood(&self, bytes: usize) -> bool {
        self.messages > if bytes > ANSWER_BYTES_MAX { self.reserve } else { self.messages_max }
    }

    /// Summarises the deliveries, for the message about a timeout.
    pub(super) fn carried(&self) -> String {
        let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
        for message in &self.delivered {
            *kinds.entry(&message.kind).or_default() += 1;
        }
        let most = kinds.iter().max_by_key(|(_, count)| **count);
        match (self.delivered.len(), most) {
            (_, None) => "no message".to_owned(),
            (1, Some((kind, _))) => format!("one message, `{kind}`"),
            (all, Some((kind, count))) => format!("{all} messages, {count} of them `{kind}`"),
        }
    }
}

/// The outcome of a step.
#[derive(Debug)]
pub(super) enum StepEnd {
    /// The node is idle. Holds its wake-up time, in its own clock.
    Idle(Option<u64>),
    /// The node reached its crash point.
    Halted,
    /// The node is down: the deliveries are lost.
    NoProcess,
    /// The process exited.
    Exited(Exited),
    /// The process failed to start.
    StartFailed(String),
    /// The node sent more messages than the work budget allows. The rest of its answer is not read.
    Flooded,
    /// The node violated the protocol.
    Broke(Breach),
}

/// A parsed effect. Ranges index the pipe's buffer.
#[derive(Debug)]
pub(super) enum StepEffect {
    Message {
        to: Addressee,
        kind: Arc<str>,
        in_reply_to: Option<u64>,
        text: Range<usize>,
    },
    Trace(Range<usize>),
    Disk(Operation),
    /// An effect that only counts towards `halt_after`.
    Other,
}

/// The receiver of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Addressee {
    /// A node or a client.
    Endpoint(Endpoint),
    /// The sender of health checks.
    Harness,
}

/// Interned endpoint names and message types.
pub(super) struct Names {
    endpoints: FxHashMap<Box<str>, Endpoint>,
    /// The client name under which the harness sends its own requests.
    pub(super) harness: NodeId,
    kinds: FxHashMap<Box<str>, Arc<str>>,
}

impl Names {
    /// Numbers the endpoints in order.
    pub(super) fn new<'a>(endpoints: impl Iterator<Item = &'a NodeId>, harness: NodeId) -> Names {
        let endpoints = (0..).zip(endpoints).map(|(at, name)| (Box::from(name.as_str()), at));
        Names { endpoints: endpoints.collect(), harness, kinds: FxHashMap::default() }
    }

    fn kind(&mut self, kind: &str) -> Arc<str> {
        /// Further types are not interned, because a system may generate them without bound.
        const KINDS_MAX: usize = 256;
        if let Some(known) = self.kinds.get(kind) {
            return Arc::clone(known);
        }
        let fresh: Arc<str> = Arc::from(kind);
        if self.kinds.len() < KINDS_MAX {
            self.kinds.insert(Box::from(kind), Arc::clone(&fresh));
        }
        fresh
    }
}

impl Node {
    /// A node that has never been started.
    pub(super) fn new(id: NodeId, identity: NodeId, health: HealthCheck) -> Node {
        Node {
            id,
            identity,
            clock: NodeClock::default(),
            incarnation: 0,
            pipe: None,
            dying: None,
            paused: false,
            stops: 0,
            not_before: 0,
            next_step: 0,
            wake: None,
            syncs: Syncs::default(),
            disk_faults: DiskFaults::default(),
            syncs_asked: 0,
            in_pipes: Duration::ZERO,
            init: None,
            has_begun: false,
            inbox: BinaryHeap::new(),
            reported: BTreeSet::new(),
            crash_point: None,
            in_flight: None,
            stray: None,
            hung_up: false,
            has_sent: false,
            has_traced: false,
            health: HealthPoller::new(health),
            next_poll: 0,
        }
    }

    /// Begins a new incarnation.
    pub(super) fn begin(&mut self, now: Nanos, incarnation: u32, pipe: Pipe, init: Box<[u8]>) {
        self.clock.restart();
        self.incarnation = incarnation;
        self.pipe = Some(pipe);
        self.paused = false;
        self.not_before = now;
        self.next_step = 0;
        self.wake = None;
        self.syncs = Syncs::default();
        self.init = Some(init);
        self.has_begun = false;
        self.crash_point = None;
        self.stray = None;
        self.hung_up = false;
        self.has_sent = false;
        self.next_poll = now;
        self.health.pending = None;
    }

    /// Marks the process as exited or killed.
    pub(super) fn end(&mut self, now: Nanos) {
        self.dying = self.pipe.take();
        self.not_before = now;
        self.paused = false;
        self.wake = None;
        self.init = None;
        self.crash_point = None;
        self.health.pending = None;
    }

    /// The time of the next step, unless one is in flight.
    pub(super) fn due(&self) -> Option<Nanos> {
        if self.in_flight.is_some() {
            return None;
        }
        let arrival = self.inbox.peek().map(|Reverse(delivery)| delivery.at);
        if self.pipe.is_none() {
            // Messages queued during a pause are lost in a crash.
            return arrival.map(|at| at.max(self.not_before));
        }
        if self.paused {
            return None;
        }
        if self.init.is_some() {
            return Some(self.not_before);
        }
        let (_, patience) = self.health_checks();
        let ask = self.health.pending.is_none().then(|| self.next_poll.saturating_add(patience));
        let crash_point = self.crash_point.map(|crash_point| crash_point.deadline);
        let synced = self.syncs.next().filter(|_| !self.disk_faults.blocks(self.incarnation));
        let earliest = [arrival, self.wake, synced, ask, crash_point].into_iter().flatten().min();
        earliest.map(|at| at.max(self.not_before))
    }

    /// The interval of health checks, and how long one waits for a step to piggyback on.
    pub(super) fn health_checks(&self) -> (Nanos, Nanos) {
        match self.health.check.has_status() && !self.has_traced {
            true => (limits::HEALTH_INTERVAL_UNTRACED, limits::HEALTH_PIGGYBACK_UNTRACED),
            false => (limits::HEALTH_INTERVAL, limits::HEALTH_PIGGYBACK),
        }
    }

    /// Whether the node reached a `between_syncs` crash point.
    pub(super) fn is_between_syncs(&self, step: &Step) -> bool {
        let is_awaited = self
            .crash_point
            .is_some_and(|crash_point| crash_point.point == HaltPoint::BetweenSyncs);
        is_awaited && step.has_synced && self.syncs.next().is_some()
    }

    /// Dequeues the messages that have arrived.
    fn arrived(&mut self, at: Nanos) -> Vec<Rc<Message>> {
        let mut arrived = Vec::new();
        while let Some(Reverse(delivery)) = self.inbox.peek()
            && delivery.at <= at
        {
            if let Some(Reverse(delivery)) = self.inbox.pop() {
                self.reported.remove(&delivery.number);
                let message = delivery.message;
                if message.incarnation.is_none_or(|asked| asked == self.incarnation) {
                    arrived.push(message);
                }
            }
        }
        arrived
    }

    /// Sends the step for this time; `question` is a piggybacked health check.
    pub(super) fn step(&mut self, at: Nanos, question: Option<&[u8]>, budget: &Budget) {
        let is_woken = self.wake.is_some_and(|wake| wake <= at);
        let own_now = if self.pipe.is_some() { self.clock.observe(at) } else { 0 };
        let halt_after = self.crash_point.and_then(|crash_point| crash_point.halt_after());
        let mut step = Step {
            at,
            number: self.next_step,
            is_last: self.crash_point.is_some_and(|crash_point| crash_point.ends_with(at)),
            has_synced: false,
            sent: Instant::now(),
            answer: Answer::to(self.next_step, own_now, halt_after),
            effects: Vec::new(),
            messages: 0,
            messages_max: budget.node_messages_max(),
            reserve: budget.reserve(),
            delivered: Vec::new(),
            end: None,
        };

        let init = self.init.take();
        if init.is_none() {
            step.delivered = self.arrived(at);
        }
        let Some(pipe) = &mut self.pipe else {
            step.end = Some(StepEnd::NoProcess);
            self.in_flight = Some(step);
            return;
        };

        let is_blocked = self.disk_faults.blocks(self.incarnation);
        let synced = if is_blocked { None } else { self.syncs.done(at) }.filter(|_| init.is_none());
        step.has_synced = synced.is_some();
        let has_work = init.is_some()
            || is_woken
            || synced.is_some()
            || question.is_some()
            || !step.delivered.is_empty();
        step.end = match (self.crash_point, self.stray.take()) {
            (_, Some(breach)) => Some(StepEnd::Broke(breach)),
            // The crash point's deadline has passed, and there is no work to interrupt.
            (Some(_), None) if step.is_last && !has_work => Some(StepEnd::Halted),
            _ => None,
        };

        if step.end.is_none() {
            self.next_step += 1;
            self.wake = self.wake.filter(|_| !is_woken);
            let deliver = init.as_deref().into_iter();
            let deliver = deliver.chain(step.delivered.iter().map(|message| &*message.text));
            let deliver = deliver.chain(question);
            let faults = StepFaults { halt_after, ..self.disk_faults.errors() };
            push_step(pipe.line(), step.number, own_now, deliver, synced, faults);
            let began = Instant::now();
            pipe.send();
            self.in_pipes += began.elapsed();
            if step.answer.is_halted() {
                step.end = Some(StepEnd::Halted);
            }
        }
        self.in_flight = Some(step);
    }

    /// Parses the available output. Returns `true` at EOF.
    pub(super) fn read(&mut self, names: &mut Names) -> bool {
        let Some(pipe) = &mut self.pipe else { return false };
        let began = Instant::now();
        let has_ended = pipe.fill() == Filled::End;
        self.in_pipes += began.elapsed();

        let Some(step) = self.in_flight.as_mut().filter(|step| step.end.is_none()) else {
            if !pipe.rest().is_empty() && self.stray.is_none() {
                let line = protocol::lockstep::quoted(pipe.rest());
                let step = self.next_step.saturating_sub(1);
                self.stray = Some(Breach::AfterIdle { step, line });
            }
            self.hung_up |= has_ended;
            return has_ended;
        };

        while let Some(line) = pipe.next_line() {
            let bytes = pipe.bytes();
            match step.answer.line(&bytes[line.clone()]) {
                Ok(AnswerLine::Idle(Idle { wake_ns, .. })) => {
                    step.end = Some(StepEnd::Idle(wake_ns));
                    break;
                }
                Ok(AnswerLine::Effect(effect)) => {
                    match note(&self.id, &self.identity, effect, bytes, names) {
                        Ok(noted) => step.add(noted),
                        Err(breach) => {
                            step.end = Some(StepEnd::Broke(breach));
                            break;
                        }
                    }
                    if step.is_flood(line.end) {
                        step.end = Some(StepEnd::Flooded);
                        break;
                    }
                    if step.answer.is_halted() {
                        step.end = Some(StepEnd::Halted);
                        break;
                    }
                }
                Err(breach) => {
                    step.end = Some(StepEnd::Broke(breach));
                    break;
                }
            }
        }

        match &step.end {
            None if pipe.is_overlong() => step.end = Some(StepEnd::Broke(Breach::LineTooLong)),
            None if pipe.bytes().len() - pipe.rest().len() > ANSWER_BYTES_MAX => {
                step.end = Some(StepEnd::Broke(Breach::AnswerTooLong { step: step.number }));
            }
            Some(StepEnd::Idle(_)) if !pipe.rest().is_empty() => {
                let line = protocol::lockstep::quoted(pipe.rest());
                self.stray = Some(Breach::AfterIdle { step: step.number, line });
            }
            _ => {}
        }

        // The node may exit after its last line.
        self.hung_up |= has_ended;
        has_ended && step.end.is_none()
    }

    /// Detects a node that ran past its crash point: its disk would no longer match its trace.
    pub(super) fn ran_past_halt(&mut self, step: &Step) -> Option<Breach> {
        let pipe = self.pipe.as_mut()?;
        if !pipe.rest().contains(&b'\n') && pipe.has_output_within(limits::HALT_GRACE) {
            pipe.fill();
        }
        let mut lines = pipe.rest().split_inclusive(|&byte| byte == b'\n');
        let line = lines.next().filter(|line| line.ends_with(b"\n"))?;
        step.answer.clone().line(line).err()
    }
}

fn note(
    id: &NodeId,
    identity: &NodeId,
    effect: Effect<'_>,
    bytes: &[u8],
    names: &mut Names,
) -> Result<StepEffect, Breach> {
    let part = |text: &str| {
        let from = text.as_ptr().addr() - bytes.as_ptr().addr();
        from..from + text.len()
    };
    Ok(match effect {
        Effect::Message(message) => {
            if *message.src != *identity.as_str() {
                let src = message.src.into_owned();
                return Err(Breach::ForgedSource { node: id.clone(), src });
            }
            let to = match names.endpoints.get(&*message.dest) {
                Some(endpoint) => Addressee::Endpoint(*endpoint),
                None if *message.dest == *names.harness.as_str() => Addressee::Harness,
                None => {
                    let dest = message.dest.into_owned();
                    return Err(Breach::UnknownDestination { node: id.clone(), dest });
                }
            };
            StepEffect::Message {
                to,
                kind: names.kind(&message.kind),
                in_reply_to: message.in_reply_to,
                text: part(message.text),
            }
        }
        Effect::Trace(event) => StepEffect::Trace(part(event)),
        Effect::Fsync => StepEffect::Disk(Operation::Sync),
        Effect::Write { .. } => StepEffect::Disk(Operation::Write),
        Effect::DiskError => StepEffect::Disk(Operation::Error),
        Effect::Apply { .. } | Effect::Other => StepEffect::Other,
    })
}

impl PartialEq for Delivery {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}

impl Eq for Delivery {}

impl PartialOrd for Delivery {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Delivery {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}
