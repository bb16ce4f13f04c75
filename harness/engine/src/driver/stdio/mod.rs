//! Maelstrom's transport: messages over standard input and output. The real-time driver and the
//! traced driver supply the clock and the pipes.
//!
//! Every message passes through the router, which applies the link rules. Nodes need no knowledge
//! of whitewater ([`PipedNode`]). A message to a node that is down is lost, and if it was a client
//! request, the client is notified. Messages to a paused node fill its pipe and then queue here.
//!
//! A node may forward a client request to a peer, as Maelstrom's own Raft nodes do, by resending
//! the envelope with another `dest`. The peer then replies to the client directly. Such a message
//! is delivered at most once even under duplication faults, because client requests need not be
//! idempotent.
//!
//! Calls to [`Services`] are exempt from faults. A reply reaches only the incarnation that sent the
//! request, because `msg_id`s restart with each incarnation.
//!
//! A malformed envelope, a forged sender, an unknown receiver or an unsolicited reply is recorded
//! as a breach and dropped.

mod node;

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster::net::{
    AddedLatency, Arrival, Decision, Endpoint, FaultCounters, FaultId, LinkTable, MessageRecord,
    Payload, Router, RouterConfig, TableError,
};
use cluster::system::Byzantine;
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::launch::NodeConfig;
use protocol::lockstep::{Breach, Routed, quoted};
use protocol::message::{Body, Envelope};
use results::message_log::Fields;
use results::script::Point;
use serde_json::{Map, Value as Json};
use tokio::sync::mpsc;

use crate::coordinator::event::{Armed, BreachKind, ClientIndex, Event, Nanos, client_name, nanos};
use crate::driver::health_check::HealthCheck;
use crate::driver::limits;
use crate::driver::services::{self, Services};
use crate::driver::tries::Tries;
use crate::driver::twins::Twins;
use node::{HarnessClient, InputQueueFull, PipedNode, Polling, line_of};

/// A message in flight.
#[derive(Debug)]
struct Message {
    /// The encoded message, including its newline.
    line: Vec<u8>,
    kind: Arc<str>,
    /// For a client request: the client and the `msg_id`.
    request: Option<(ClientIndex, u64)>,
    /// For a reply: the `msg_id` of its request.
    in_reply_to: Option<u64>,
    /// For a forwarded client request: whether a copy has been delivered.
    passed_on: Option<AtomicBool>,
    /// For a message between a node and a service: the node's incarnation.
    incarnation: Option<u32>,
}

impl Message {
    /// Whether to deliver this copy. Only the first copy of a forwarded client request is
    /// delivered.
    fn is_to_be_delivered(&self) -> bool {
        self.passed_on.as_ref().is_none_or(|done| !done.swap(true, Ordering::Relaxed))
    }
}

impl Payload for Message {
    fn kind(&self) -> Option<&str> {
        Some(&self.kind)
    }

    fn edited(&self, edit: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Self> {
        let (line, kind) = (edit(&self.line)?, Arc::clone(&self.kind));
        Some(Message { line, kind, passed_on: None, ..*self })
    }
}

/// A message that is due for delivery.
pub(super) struct Arrived(Arrival<Arc<Message>>);

/// Routes all messages of a run.
pub(super) struct StdioRouter {
    router: Router<Arc<Message>>,
    nodes: Vec<PipedNode>,
    byzantine: Byzantine,
    twins: Twins,
    tries: Tries,
    arrivals: BinaryHeap<Reverse<Waiting>>,
    next_number: u64,
    harness: HarnessClient,
    services: Services,
    /// The endpoint of the first service; the others follow.
    first_service: usize,
    latency: Option<AddedLatency>,
    /// Records for the message log. The driver drains them after each call.
    pub(super) records: Vec<MessageRecord>,
    senders: BTreeSet<(NodeId, u32)>,
}

#[derive(Debug)]
struct Waiting {
    arrival: Arrival<Arc<Message>>,
    number: u64,
}

impl StdioRouter {
    /// `check` creates a node's health check. Checks are at least `min_pause` apart.
    pub(super) fn new(
        mut config: RouterConfig,
        byzantine: &Byzantine,
        check: impl Fn(&NodeId) -> HealthCheck,
        min_pause: Nanos,
        latency: Option<AddedLatency>,
    ) -> StdioRouter {
        let clients = config.clients.len();
        config.clients.extend(services::NAMES.map(NodeId::new));
        let slowest = latency.as_ref().map_or(0, |it| it.mean_ns.saturating_mul(limits::POLL_HOPS));
        let polling = Polling { min_pause, timeout: nanos(limits::POLL_ANSWER).max(slowest) };
        let node = |id: &NodeId| {
            PipedNode::new(id.clone(), byzantine.identity(id).clone(), check(id), polling)
        };
        StdioRouter {
            nodes: config.nodes.iter().map(node).collect(),
            twins: Twins::new(&config.nodes, byzantine),
            byzantine: byzantine.clone(),
            tries: Tries::new(clients),
            harness: HarnessClient::new(client_name(clients)),
            services: Services::new(config.seed),
            first_service: config.nodes.len() + clients,
            router: Router::new(config),
            arrivals: BinaryHeap::new(),
            next_number: 0,
            latency,
            records: Vec::new(),
            senders: BTreeSet::new(),
        }
    }

    pub(super) fn index(&self, id: &NodeId) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == *id)
    }

    /// Sends `init` to a new process. Returns the lines for its standard input.
    pub(super) fn begin(
        &mut self,
        at: usize,
        incarnation: u32,
        launch: Option<Box<NodeConfig>>,
    ) -> mpsc::Receiver<Vec<u8>> {
        let nodes = self.byzantine.members(&self.nodes).iter().map(|it| it.id.clone()).collect();
        self.nodes[at].begin(nodes, incarnation, launch, &mut self.harness)
    }

    /// Draws the latency and loss of all further messages from this seed.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn reseed(&mut self, seed: u64) {
        self.router.reseed(seed);
        self.latency.iter_mut().for_each(|it| it.reseed(seed));
    }

    /// Fails the pending requests of an exited process.
    pub(super) fn ended(&mut self, id: &NodeId, incarnation: u32) -> Vec<Event> {
        let Some(at) = self.index(id) else { return Vec::new() };
        self.nodes[at].ended(incarnation);
        self.tries.hang_up(at, incarnation, id)
    }

    /// The next deadline.
    pub(super) fn next_due(&self) -> Option<Nanos> {
        let arrival = self.arrivals.peek().map(|Reverse(waiting)| waiting.arrival.at_ns);
        let ask = self.nodes.iter().filter_map(PipedNode::next_due);
        arrival.into_iter().chain(ask).min()
    }

    /// Applies link rules.
    pub(super) fn publish(&mut self, table: &LinkTable, now: Nanos) -> Result<(), TableError> {
        let mut arrivals = Vec::new();
        self.router.publish(table, now, &mut arrivals)?;
        self.schedule_arrivals(arrivals);
        Ok(())
    }

    /// A fault's counters.
    pub(super) fn counters(&self, fault: FaultId) -> FaultCounters {
        self.router.counters(fault)
    }

    /// Whether this incarnation has sent anything.
    pub(super) fn has_sent(&self, node: &NodeId, incarnation: u32) -> bool {
        self.senders.contains(&(node.clone(), incarnation))
    }

    /// Sends a client's request.
    pub(super) fn request(
        &mut self,
        client: ClientIndex,
        node: &NodeId,
        msg_id: u64,
        request: &AnyRequest,
        now: Nanos,
        armed: Armed,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        let Some(at) = self.index(node) else { return events };
        let envelope = Envelope {
            src: client_name(client),
            dest: node.clone(),
            body: Body { msg_id: Some(msg_id), in_reply_to: None, payload: request },
        };
        let parcel = Message {
            line: line_of(&envelope),
            kind: Arc::from(request.kind()),
            request: Some((client, msg_id)),
            in_reply_to: None,
            passed_on: None,
            incarnation: None,
        };
        let from = (self.nodes.len() + client) as Endpoint;
        let decision = self.route(now, from, at as Endpoint, parcel, armed, &mut events);
        self.tries.begin(client, msg_id, at, &decision, request);
        events
    }

    /// Cancels a request; returns its outcome if it was pending.
    pub(super) fn abandon(&mut self, client: ClientIndex, msg_id: u64) -> Option<Event> {
        self.tries.abandon(client, msg_id)
    }

    /// Reports output that cannot be split into lines, unless the node has restarted since.
    pub(super) fn broken(&self, at: usize, incarnation: u32, breach: &Breach) -> Option<Event> {
        (self.nodes[at].incarnation == incarnation).then(|| self.breach(at, breach))
    }

    fn breach(&self, at: usize, breach: &Breach) -> Event {
        self.breach_event(at, breach.into(), breach.to_string())
    }

    fn breach_event(&self, at: usize, kind: BreachKind, text: String) -> Event {
        let node = self.nodes[at].id.clone();
        let what = match text.starts_with(node.as_str()) {
            true => text,
            false => format!("{node} sent {text}"),
        };
        Event::Breached { node, kind, what }
    }

    /// Routes a line of a node's output, given without its newline.
    pub(super) fn line(
        &mut self,
        at: usize,
        incarnation: u32,
        mut line: Vec<u8>,
        now: Nanos,
        armed: Armed,
        events: &mut Vec<Event>,
    ) {
        let id = self.nodes[at].id.clone();
        let Some(routed) = std::str::from_utf8(&line).ok().and_then(Routed::parse) else {
            let breach = format!(
                "a line that is no message: {}; expected one JSON object with src, dest and body (logs \
                 belong on standard error)",
                quoted(&line)
            );
            events.push(self.breach_event(at, BreachKind::Malformed, breach));
            return;
        };

        // Record that this incarnation has sent a message, even if it has exited since.
        self.senders.insert((id.clone(), incarnation));
        if let Some(begun) = self.nodes[at].takes_init(incarnation, &routed, now) {
            events.extend(begun);
            return;
        }

        if let Some(to) = self.passed_on(&routed) {
            let kind = Arc::from(&*routed.kind);
            line.push(b'\n');
            let passed_on = Some(AtomicBool::new(false));
            let (request, in_reply_to, incarnation) = (None, None, None);
            let parcel = Message { line, kind, request, in_reply_to, passed_on, incarnation };
            self.route(now, at as Endpoint, to, parcel, armed, events);
            return;
        }

        if *routed.src != *self.nodes[at].identity.as_str() {
            let src = routed.src.into_owned();
            events.push(self.breach(at, &Breach::ForgedSource { node: id, src }));
            return;
        }

        if *routed.dest == *self.harness.name.as_str() {
            if let Some(question) = routed.in_reply_to {
                self.answer(question, &line, now, events);
            }
            return;
        }

        let Some(to) = self.router.endpoint(&routed.dest) else {
            let dest = routed.dest.into_owned();
            events.push(self.breach(at, &Breach::UnknownDestination { node: id, dest }));
            return;
        };

        let (kind, in_reply_to) = (Arc::from(&*routed.kind), routed.in_reply_to);
        let is_service = to as usize >= self.first_service;
        let client = (to as usize).checked_sub(self.nodes.len()).filter(|_| !is_service);
        if let Some(client) = client
            && !in_reply_to.is_some_and(|msg_id| self.tries.is_known(client, msg_id))
        {
            let client = self.router.name(to).to_string();
            let line = quoted(&line);
            events.push(self.breach(at, &Breach::AnswersNothing { node: id, client, line }));
            return;
        }

        line.push(b'\n');
        let incarnation = is_service.then_some(incarnation);
        let (request, passed_on) = (None, None);
        let (to, twin) = self.twins.receivers(at as Endpoint, to);
        if let Some(twin) = twin {
            let (line, kind) = (line.clone(), Arc::clone(&kind));
            let copy = Message { line, kind, request, in_reply_to, passed_on: None, incarnation };
            self.route(now, at as Endpoint, twin, copy, armed, events);
        }

        let parcel = Message { line, kind, request, in_reply_to, passed_on, incarnation };
        let decision = self.route(now, at as Endpoint, to, parcel, armed, events);
        if let (Some(client), Some(msg_id)) = (client, in_reply_to) {
            self.tries.answered(client, msg_id, &decision);
        }
    }

    /// The target node, if this message forwards a request of a client or the harness.
    fn passed_on(&self, message: &Routed<'_>) -> Option<Endpoint> {
        let to = self.router.endpoint(&message.dest)?;
        let is_node = (to as usize) < self.nodes.len();
        let msg_id = message.msg_id.filter(|_| is_node && message.in_reply_to.is_none())?;
        let is_known = if *message.src == *self.harness.name.as_str() {
            self.harness.has_sent(msg_id)
        } else {
            let src = self.router.endpoint(&message.src)? as usize;
            let client = src.checked_sub(self.nodes.len()).filter(|_| src < self.first_service);
            client.is_some_and(|client| self.tries.is_known(client, msg_id))
        };
        is_known.then_some(to)
    }

    fn route(
        &mut self,
        now: Nanos,
        from: Endpoint,
        to: Endpoint,
        parcel: Message,
        armed: Armed,
        events: &mut Vec<Event>,
    ) -> Decision {
        if armed.messages {
            events.push(self.message_event(from, to, &parcel.kind, Point::Sent));
        }
        let mut arrivals = Vec::new();
        let (bytes, kind) = (parcel.line.len(), Arc::clone(&parcel.kind));
        let fields = Fields::of_message(&parcel.line);
        let mut decision = self.router.send(now, from, to, bytes, Arc::new(parcel), &mut arrivals);
        decision.arrives_ns = decision.arrives_ns.map(|at| self.delayed(from, to, at));
        let [src, dest] = [from, to].map(|end| self.router.name(end).clone());
        let kind = Some(kind).filter(|kind| !kind.is_empty());
        self.records.push(MessageRecord { bytes, kind, fields, ..decision.record(now, src, dest) });
        self.schedule_arrivals(arrivals);
        decision
    }

    fn message_event(&self, from: Endpoint, to: Endpoint, kind: &Arc<str>, point: Point) -> Event {
        Event::Message {
            src: self.router.name(from).clone(),
            dest: self.router.name(to).clone(),
            kind: kind.to_string(),
            point,
            late: 0,
        }
    }

    /// Adds the scenario's latency to an arrival time. Client links get no added latency, because
    /// it would hide anomalies.
    fn delayed(&self, from: Endpoint, to: Endpoint, at: Nanos) -> Nanos {
        let is_client = |end| (self.nodes.len()..self.first_service).contains(&(end as usize));
        let latency = self.latency.as_ref().filter(|_| !is_client(from) && !is_client(to));
        at.saturating_add(latency.map_or(0, |it| it.draw(from, to, at)))
    }

    fn schedule_arrivals(&mut self, arrivals: Vec<Arrival<Arc<Message>>>) {
        for mut arrival in arrivals {
            arrival.at_ns = self.delayed(arrival.from, arrival.to, arrival.at_ns);
            let number = self.next_number;
            self.next_number += 1;
            self.arrivals.push(Reverse(Waiting { arrival, number }));
        }
    }

    /// Takes the next message that has arrived.
    pub(super) fn arrived(&mut self, now: Nanos) -> Option<Arrived> {
        while self.arrivals.peek()?.0.arrival.at_ns <= now {
            let Reverse(Waiting { arrival, .. }) = self.arrivals.pop()?;
            if arrival.message.is_to_be_delivered() {
                return Some(Arrived(arrival));
            }
        }
        None
    }

    /// The event for a trigger that waits for this arrival.
    pub(super) fn arrival_event(&self, Arrived(arrival): &Arrived) -> Event {
        self.message_event(arrival.from, arrival.to, &arrival.message.kind, Point::Arriving)
    }

    /// Passes a message to its node, client or service.
    pub(super) fn deliver(
        &mut self,
        arrived: Arrived,
        now: Nanos,
        armed: Armed,
        events: &mut Vec<Event>,
    ) {
        let Arrival { from, to, message, .. } = arrived.0;
        if let Some(service) = (to as usize).checked_sub(self.first_service) {
            self.serve(service, from, &message, now, armed, events);
            return;
        }

        match self.nodes.get_mut(to as usize) {
            Some(node) => {
                if message.incarnation.is_some_and(|asked| asked != node.incarnation) {
                    return;
                }
                if !node.runs() {
                    if let Some((client, msg_id)) = message.request {
                        events.extend(self.tries.refused(client, msg_id, &node.id));
                    }
                    return;
                }

                if let Some((client, msg_id)) = message.request {
                    self.tries.reached(client, msg_id, node.incarnation);
                }
                if let Err(InputQueueFull) =
                    node.hand(message.line.clone(), from as usize >= self.first_service)
                {
                    events.push(Event::HarnessFailed(format!(
                        "{} messages wait for {}, which does not read them",
                        limits::NODE_LINES_MAX,
                        node.id
                    )));
                }
            }

            None => {
                let client = to as usize - self.nodes.len();
                if let Some(msg_id) = message.in_reply_to {
                    let sender = (from as usize, &self.nodes[from as usize].id);
                    let is_byzantine = self.byzantine.contains(sender.1);
                    let line = &message.line;
                    events.extend(self.tries.reply((client, msg_id), sender, is_byzantine, line));
                }
            }
        }
    }

    /// Executes a node's request to a service, and routes the reply.
    fn serve(
        &mut self,
        service: usize,
        node: Endpoint,
        message: &Message,
        now: Nanos,
        armed: Armed,
        events: &mut Vec<Event>,
    ) {
        let request = serde_json::from_slice::<Envelope<Map<String, Json>>>(&message.line);
        // The envelope was already validated.
        let Ok(Envelope { src, dest, body }) = request else { return };
        let reply = self.services.answer(service, src.as_str(), &body);
        let kind = Arc::from(reply["type"].as_str().unwrap_or_default());
        let parcel = Message {
            line: line_of(&Envelope { src: dest, dest: src, body: reply }),
            kind,
            request: None,
            in_reply_to: None,
            passed_on: None,
            incarnation: message.incarnation,
        };
        let from = (self.first_service + service) as Endpoint;
        self.route(now, from, node, parcel, armed, events);
    }

    /// Sends the health checks that are due.
    pub(super) fn ask(&mut self, now: Nanos, events: &mut Vec<Event>) {
        for node in &mut self.nodes {
            events.extend(node.ask(now, &mut self.harness));
        }
    }

    /// Handles a health reply, possibly from a peer to which the request was forwarded.
    fn answer(&mut self, question: u64, line: &[u8], now: Nanos, events: &mut Vec<Event>) {
        // If no node awaits this reply, it is late or belongs to an earlier incarnation.
        if let Some(node) = self.nodes.iter_mut().find(|node| node.was_asked(question)) {
            events.extend(node.answered(line, now));
        }
    }
}

impl PartialEq for Waiting {
    fn eq(&self, other: &Self) -> bool {
        (self.arrival.at_ns, self.number) == (other.arrival.at_ns, other.number)
    }
}

impl Eq for Waiting {}

impl PartialOrd for Waiting {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Waiting {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.arrival.at_ns, self.number).cmp(&(other.arrival.at_ns, other.number))
    }
}
