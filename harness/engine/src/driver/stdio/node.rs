//! A stdio node: its input queue and health checks.
//!
//! Each incarnation receives Maelstrom's `init`, extended by the content of `node.json`. Other
//! messages and health checks wait for `init_ok`.

use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::NodeConfig;
use protocol::lockstep::{Routed, quoted};
use protocol::message::{Body, Envelope, Request};
use tokio::sync::mpsc;

use crate::coordinator::event::{BreachKind, Event, Nanos, nanos};
use crate::driver::health_check::{HealthCheck, Question};
use crate::driver::limits;

/// The client identity under which the harness sends its own requests.
#[derive(Debug)]
pub(super) struct HarnessClient {
    pub(super) name: NodeId,
    next_msg_id: u64,
}

impl HarnessClient {
    pub(super) fn new(name: NodeId) -> HarnessClient {
        HarnessClient { name, next_msg_id: 1 }
    }

    /// Builds a request with a fresh `msg_id`.
    pub(super) fn request(&mut self, dest: NodeId, payload: AnyRequest) -> (u64, Vec<u8>) {
        let msg_id = self.next_msg_id;
        self.next_msg_id += 1;
        let body = Body { msg_id: Some(msg_id), in_reply_to: None, payload };
        (msg_id, line_of(&Envelope { src: self.name.clone(), dest, body }))
    }

    /// Whether the harness has sent a request with this id.
    pub(super) fn has_sent(&self, msg_id: u64) -> bool {
        (1..self.next_msg_id).contains(&msg_id)
    }
}

/// A stdio node, running or not.
pub(super) struct PipedNode {
    pub(super) id: NodeId,
    /// The node id that appears in its messages. A twin uses the id of its original.
    pub(super) identity: NodeId,
    pub(super) incarnation: u32,
    /// The channel to its writer task, while it runs.
    input: Option<mpsc::Sender<Vec<u8>>>,
    /// Whether `init_ok` was received.
    has_begun: bool,
    /// The `msg_id` of the last `init`.
    init: u64,
    waiting: Vec<Vec<u8>>,
    health: HealthCheck,
    polling: Polling,
    next_poll: Nanos,
    /// The pending health check and its send time.
    asked: Option<(u64, Nanos)>,
}

/// The timing of health checks.
#[derive(Clone, Copy)]
pub(super) struct Polling {
    pub(super) min_pause: Nanos,
    pub(super) timeout: Nanos,
}

/// The node's input queue is full, so it is presumably not reading.
pub(super) struct InputQueueFull;

impl PipedNode {
    pub(super) fn new(
        id: NodeId,
        identity: NodeId,
        health: HealthCheck,
        polling: Polling,
    ) -> PipedNode {
        PipedNode {
            id,
            identity,
            incarnation: 0,
            input: None,
            has_begun: false,
            init: 0,
            waiting: Vec::new(),
            health,
            polling,
            next_poll: 0,
            asked: None,
        }
    }

    /// Attaches a new process and sends `init`. Returns the lines for its standard input.
    pub(super) fn begin(
        &mut self,
        nodes: Vec<NodeId>,
        incarnation: u32,
        launch: Option<Box<NodeConfig>>,
        harness: &mut HarnessClient,
    ) -> mpsc::Receiver<Vec<u8>> {
        let node_id = self.identity.clone();
        let init = Request::Init { node_id, node_ids: nodes, launch };
        let (init_id, init) = harness.request(self.identity.clone(), init.into());
        let (input, lines) = mpsc::channel(limits::NODE_LINES_MAX);
        let _ = input.try_send(init);
        self.incarnation = incarnation;
        self.input = Some(input);
        self.has_begun = false;
        self.init = init_id;
        self.waiting.clear();
        self.asked = None;
        self.next_poll = 0;
        lines
    }

    /// Marks this incarnation as exited.
    pub(super) fn ended(&mut self, incarnation: u32) {
        if self.incarnation == incarnation {
            self.input = None;
            self.waiting.clear();
            self.asked = None;
        }
    }

    /// Whether there is a process that can be written to.
    pub(super) fn runs(&self) -> bool {
        self.input.is_some()
    }

    /// Consumes the reply to `init` and sends the queued messages. Any reply but `init_ok` ends the
    /// run.
    pub(super) fn takes_init(
        &mut self,
        incarnation: u32,
        message: &Routed<'_>,
        now: Nanos,
    ) -> Option<Vec<Event>> {
        if self.incarnation != incarnation || self.has_begun {
            return None;
        }
        if message.kind != "init_ok" {
            return (message.in_reply_to == Some(self.init)).then(|| {
                let (node, line) = (self.id.clone(), quoted(message.text.as_bytes()));
                let what = format!("{node} did not answer `init` with `init_ok`, but with {line}");
                vec![Event::Breached { node, kind: BreachKind::Init, what }, Event::Unusable]
            });
        }
        self.has_begun = true;
        self.next_poll = now;
        if let Some(input) = &self.input {
            for waiting in self.waiting.drain(..) {
                let _ = input.try_send(waiting);
            }
        }
        Some(Vec::new())
    }

    /// Sends a line, or queues it until `init_ok`. Service replies bypass the queue, because
    /// initialisation may depend on them.
    pub(super) fn hand(&mut self, line: Vec<u8>, by_service: bool) -> Result<(), InputQueueFull> {
        if !self.has_begun && !by_service {
            self.waiting.push(line);
            return Ok(());
        }
        match self.input.as_ref().map(|input| input.try_send(line)) {
            Some(Err(mpsc::error::TrySendError::Full(_))) => Err(InputQueueFull),
            // The writer task ends early only if its node has exited.
            _ => Ok(()),
        }
    }

    /// The next health check or its timeout.
    pub(super) fn next_due(&self) -> Option<Nanos> {
        let is_asked = self.input.is_some() && self.has_begun;
        is_asked.then(|| match self.asked {
            Some((_, at)) => at + self.polling.timeout,
            None => self.next_poll,
        })
    }

    /// Sends a health check if one is due.
    pub(super) fn ask(&mut self, now: Nanos, harness: &mut HarnessClient) -> Vec<Event> {
        let mut events = Vec::new();
        let Some(input) = self.input.as_ref().filter(|_| self.has_begun) else { return events };
        let incarnation = self.incarnation;
        if let Some((_, at)) = self.asked
            && now >= at + self.polling.timeout
        {
            self.asked = None;
            self.next_poll = now;
            let problem = format!("does not answer `{}`", self.health.asked());
            events.extend(self.health.unanswered(incarnation, &problem));
        }
        if self.asked.is_some() || now < self.next_poll {
            return events;
        }
        let pause = self.health.pause();
        self.next_poll = now + nanos(pause).max(self.polling.min_pause);
        match self.health.question(incarnation) {
            Question::Known(report) => {
                events.push(Event::Polled {
                    node: self.id.clone(),
                    incarnation,
                    report,
                    raft: None,
                });
            }
            Question::Ask(request) => {
                let (msg_id, line) = harness.request(self.identity.clone(), request);
                self.asked = Some((msg_id, now));
                let _ = input.try_send(line);
            }
        }
        events
    }

    /// Whether this request is the pending health check.
    pub(super) fn was_asked(&self, question: u64) -> bool {
        self.asked.is_some_and(|(msg_id, _)| msg_id == question)
    }

    /// Handles a health reply from the node, or from a peer to which it forwarded the request.
    pub(super) fn answered(&mut self, line: &[u8], now: Nanos) -> Vec<Event> {
        self.asked = None;
        let events = self.health.answered(self.incarnation, line);
        if events.is_empty() {
            // The health check needs another request.
            self.next_poll = now;
        }
        events
    }
}

/// Serializes a message as a line.
pub(super) fn line_of(message: &impl serde::Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("a request is JSON");
    line.push(b'\n');
    line
}
