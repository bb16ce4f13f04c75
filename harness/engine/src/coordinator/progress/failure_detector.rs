//! A failure detector for hangs: it follows every request, and notes which nodes stop answering.
//!
//! Clients fail over, so a hung node need not show in the history, and the nemesis's next kill would
//! cure it unnoticed. A timeout proves little, though: a partition or an election causes many. So
//! only an *unexplained* timeout counts, which no fault can have caused. A refusal is an answer.
//!
//! This file records requests, answers and timeouts. [`suspects`] decides what follows from them:
//! restarts wait for a node that may hang, and after the last heal its requests are retried until
//! they are answered or overdue. The judge gets the result as [`Silence`]s.

mod node;
mod suspects;

use std::collections::{BTreeMap, VecDeque};

use cluster::manifest::{Silence, operation_kind};
use cluster::nemesis::impact::{NodeSet, members};
use cluster::system::api::{FENCE, SETUP};
use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::error_code::{
    CRASH, KEY_DOES_NOT_EXIST, PRECONDITION_FAILED, TEMPORARILY_UNAVAILABLE, TIMEOUT,
};
use protocol::message::Reply;
use workloads::Operation;

use crate::coordinator::event::{Action, ClientIndex, Event, Invoke, Nanos, Report, nanos};
use crate::coordinator::limits;
use crate::coordinator::nodes::Nodes;
use crate::coordinator::plan::Plan;
use node::{Grace, NodeState, Scope, Unanswered};
pub use suspects::{Retry, WaitLimit};

const SECOND: Nanos = 1_000_000_000;
/// The kind of `status` and of reads of a node's own state. They need no peer.
const LOCAL: &str = "local read";
/// A request that ends sooner has not timed out, whatever `--op-timeout` says.
const TIMEOUT_MIN: Nanos = SECOND / 2;
/// Local reads and health checks have their own timeouts. One that fails after this long counts.
const SLOW_POLL: Nanos = 3 * SECOND / 2;
/// A node is slow once it has owed an answer for this long, in virtual and in real time.
const PROBE_AFTER: Nanos = SECOND / 10;
const REAL_TIME_PROBE_AFTER: Nanos = SECOND / 2;
/// An election may still explain a timeout this long after a fault.
const SETTLING_TIME: Nanos = 10 * SECOND;
/// Without a fault, clients are answered by this many nodes in turn only if backups answer too.
const TURNS_MIN: u32 = 4;
/// A silence is overdue only after this many unexplained timeouts, one after the other.
const TIMEOUTS_MIN: u32 = 3;
/// Late replies are recognised for this many of the latest requests that timed out.
const TIMED_OUT_KEPT: usize = 256;

/// The timeouts that the current faults explain.
#[derive(Clone, Copy, Default)]
pub struct Disturbance {
    /// The nodes that may leave any request unanswered.
    pub nodes: NodeSet,
    /// Whether every node may leave a request unanswered that needs its peers.
    pub is_general: bool,
}

#[derive(Clone)]
struct Request {
    client: ClientIndex,
    msg_id: u64,
    node: usize,
    kind: &'static str,
    sent_at: Nanos,
    command: Option<Operation>,
}

pub struct FailureDetector {
    ids: Vec<NodeId>,
    nodes: Vec<NodeState>,
    /// The kinds of operation that block by design: `model.blocking`.
    blocking: Vec<String>,
    /// Whether the workload is `api`, whose requests are the user's command templates.
    is_api: bool,
    grace: Grace,
    is_virtual: bool,
    /// A request that takes this long has timed out.
    timeout: Nanos,
    /// A client program's own timeout counts as one from this length on.
    own_timeout_min: Nanos,
    /// The limit on the silence of a node. A single kind gets one recovery limit.
    longest: Nanos,

    /// The latest operation of each client, and its request in flight.
    operations: BTreeMap<ClientIndex, (&'static str, Option<Operation>)>,
    in_flight: BTreeMap<ClientIndex, Request>,
    timed_out: VecDeque<Request>,

    disturbance: Disturbance,
    disturbed_at: Option<Nanos>,
    first_asked_at: Option<Nanos>,
    pub healed_at: Option<Nanos>,
    /// Whether the recovery has failed, after which nothing more is awaited.
    pub is_stuck: bool,
    /// Whether a silence has prolonged the run.
    pub has_waited: bool,

    /// The node that answered a client last, and when.
    answerer: Option<usize>,
    answered_at: Nanos,
    /// The changes of that node since the last fault, up to [`TURNS_MIN`].
    turns: u32,
    retries: u32,
    /// The overdue silences of whole nodes. No later answer makes up for one.
    hung: Vec<Silence>,
    /// See [`cluster::manifest::Silences::timeouts`].
    pub timeouts: BTreeMap<String, u64>,
}

impl FailureDetector {
    pub fn new(plan: &Plan) -> FailureDetector {
        // A client program's own timeout may expire a little earlier.
        let timeout = nanos(plan.clients.op_timeout).max(TIMEOUT_MIN) / 10 * 9;

        FailureDetector {
            ids: plan.nodes.clone(),
            nodes: plan.nodes.iter().map(|_| NodeState::default()).collect(),
            blocking: plan.recovery.blocking.clone(),
            is_api: plan.bursts.is_some(),
            is_virtual: plan.is_deterministic,
            grace: Grace {
                running: if plan.is_deterministic { PROBE_AFTER } else { REAL_TIME_PROBE_AFTER },
                starting: Nanos::MAX,
            },
            timeout,
            own_timeout_min: timeout.min(TIMEOUT_MIN),
            longest: nanos(plan.recovery.longest_wait()),
            operations: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            timed_out: VecDeque::new(),
            disturbance: Disturbance::default(),
            disturbed_at: None,
            first_asked_at: None,
            healed_at: None,
            is_stuck: false,
            has_waited: false,
            answerer: None,
            answered_at: 0,
            turns: 0,
            retries: 0,
            hung: Vec::new(),
            timeouts: BTreeMap::new(),
        }
    }

    fn index(&self, node: &NodeId) -> Option<usize> {
        self.ids.iter().position(|id| id == node)
    }

    /// Notes the requests among these actions, and the faults that are in force after them.
    pub fn follow(&mut self, now: Nanos, actions: &[Action], disturbance: Disturbance) {
        self.disturbance = disturbance;
        for action in actions {
            match action {
                Action::Invoke(invoke) => self.invoked(now, invoke),
                Action::Attempt { client, node, msg_id, .. } => {
                    self.sent(now, *client, node, *msg_id);
                }
                _ => {}
            }
        }
    }

    fn invoked(&mut self, now: Nanos, Invoke { client, f, key, value, .. }: &Invoke) {
        // Clients begin once the cluster serves, so this is the duration of its first start.
        if self.first_asked_at.is_none() {
            self.grace.starting = now.max(self.grace.running);
        }
        self.first_asked_at.get_or_insert(now);

        let command = self.is_api.then(|| Operation { f, key: key.clone(), value: value.clone() });
        self.operations.insert(*client, (operation_kind(f, value), command));
    }

    fn sent(&mut self, now: Nanos, client: ClientIndex, node: &NodeId, msg_id: u64) {
        let Some(node) = self.index(node) else { return };
        let (kind, command) = if msg_id >= limits::FIRST_LOCAL_READ_ID {
            (LOCAL, None)
        } else if let Some(operation) = self.operations.get(&client) {
            operation.clone()
        } else {
            return;
        };

        self.nodes[node].asked_at.get_or_insert(now);
        self.in_flight
            .insert(client, Request { client, msg_id, node, kind, sent_at: now, command });
    }

    /// Notes an answer, a timeout or an exit.
    pub fn observe(&mut self, now: Nanos, event: &Event, nodes: &Nodes) {
        self.pass_time(now);

        match event {
            Event::Answered { client, msg_id, reply } => {
                let Some(request) = self.take(*client, *msg_id) else { return };
                let error = error_of(reply);
                if error.is_some_and(|code| self.is_clients_timeout(now, &request, code, nodes)) {
                    return self.time_out(now, request);
                }

                self.nodes[request.node].answered(now, request.kind, error.is_none());
                self.count_turn(now, &request);
                self.note_refusal(&request, reply);
            }
            Event::AttemptEnded { client, msg_id, .. } => {
                let Some(request) = self.take(*client, *msg_id) else { return };
                let is_local = request.kind == LOCAL;
                let timeout = if is_local { self.timeout.min(SLOW_POLL) } else { self.timeout };
                if now - request.sent_at >= timeout {
                    self.time_out(now, request);
                } else if is_local {
                    // The connection was refused or reset, which a hung node does not do.
                    self.nodes[request.node].heard(now);
                }
            }
            Event::AnsweredLate { client, msg_id, reply } if error_of(reply) != Some(TIMEOUT) => {
                let is_own = |it: &&Request| (it.client, it.msg_id) == (*client, *msg_id);
                if let Some(request) = self.timed_out.iter().rfind(is_own) {
                    self.nodes[request.node].answered(now, request.kind, false);
                }
            }
            Event::Polled { node, report, .. } => self.polled(now, node, report),
            Event::Exited { node, .. } => {
                if let Some(at) = self.index(node) {
                    self.nodes[at].exited(now);
                }
            }
            _ => {}
        }
    }

    /// Updates what changes by the mere passing of time.
    fn pass_time(&mut self, now: Nanos) {
        for at in members(self.disturbance.nodes & ((1 << self.nodes.len()) - 1)) {
            self.nodes[at].disturbed_at = Some(now);
        }
        if self.disturbance.is_general {
            self.disturbed_at = Some(now);
            // A failover also changes the node that answers.
            if self.turns < TURNS_MIN {
                self.turns = 0;
            }
        }

        // A node stays slow under a later fault, because a healthy one has answered by then.
        for node in &mut self.nodes {
            node.is_slow |= node.slow_at(self.grace).is_some_and(|at| at <= now);
        }

        // A fault that begins before such a read times out does not explain it.
        for request in self.in_flight.values().filter(|request| request.kind == LOCAL) {
            let node = &mut self.nodes[request.node];
            let is_undisturbed = node.has_started && node.disturbed_at <= Some(request.sent_at);
            if is_undisturbed && now - request.sent_at >= TIMEOUT_MIN {
                node.ignored_at.get_or_insert(request.sent_at);
            }
        }
    }

    fn take(&mut self, client: ClientIndex, msg_id: u64) -> Option<Request> {
        if self.in_flight.get(&client)?.msg_id != msg_id {
            return None;
        }
        self.in_flight.remove(&client)
    }

    /// Whether an error is the client program's own, because the node sent nothing.
    fn is_clients_timeout(&self, now: Nanos, request: &Request, code: u32, nodes: &Nodes) -> bool {
        let waited = now - request.sent_at;
        if request.kind != LOCAL || !self.is_api {
            return code == TIMEOUT && waited >= self.own_timeout_min;
        }

        // Every node of `[api]` takes reads, so none has closed its port as a standby.
        waited >= self.timeout || nodes.absences().closed.contains(&self.ids[request.node])
    }

    /// Notes the result of `status`. The next poll is sent when one ends.
    fn polled(&mut self, now: Nanos, node: &NodeId, report: &Report) {
        let Some(node) = self.index(node) else { return };
        let sent_at = std::mem::replace(&mut self.nodes[node].polled_at, now);

        match report {
            Report::Status(_) => self.nodes[node].answered(now, LOCAL, true),
            Report::Silent if now - sent_at >= SLOW_POLL && self.nodes[node].has_started => {
                let client = ClientIndex::MAX;
                let poll = Request { client, msg_id: 0, node, kind: LOCAL, sent_at, command: None };
                self.time_out(now, poll);
            }
            _ => {}
        }
    }

    fn note_refusal(&mut self, request: &Request, reply: &AnyReply) {
        let node = &mut self.nodes[request.node];
        let is_refusal = matches!(
            reply,
            AnyReply::Known(Reply::Error { code: TEMPORARILY_UNAVAILABLE, leader: None, .. })
        );
        if is_refusal && node.has_started && self.healed_at.is_some() && request.kind != LOCAL {
            node.refused.insert(request.kind);
        } else {
            node.refused.remove(request.kind);
        }

        // A node that names the leader is a backup that answers.
        if matches!(reply, AnyReply::Known(Reply::Error { leader: Some(_), .. })) {
            self.turns = TURNS_MIN;
        }
    }

    /// Counts a change of the node that answers clients.
    fn count_turn(&mut self, now: Nanos, request: &Request) {
        // A deposed primary may still answer what it received under a fault.
        let has_started = self.nodes[request.node].has_started;
        if request.kind == LOCAL || !has_started || self.is_explained(request) {
            return;
        }

        if self.answerer != Some(request.node) {
            self.turns = TURNS_MIN.min(self.turns + 1);
        }
        self.answerer = Some(request.node);
        self.answered_at = now;
    }

    /// Whether a fault or a restart may have delayed the request.
    fn is_explained(&self, request: &Request) -> bool {
        let (node, sent_at) = (&self.nodes[request.node], Some(request.sent_at));
        let is_starting = !node.has_started && self.healed_at.is_none();
        let needed_peers = request.kind != LOCAL && self.disturbed_at > sent_at;
        is_starting || node.disturbed_at > sent_at || needed_peers
    }

    /// Whether a healthy node would have answered the request.
    fn is_answer_due(&self, &Request { node, kind, .. }: &Request) -> bool {
        if self.blocking.iter().any(|blocking| blocking == kind) {
            return false;
        }
        // The user expects a reply to every template. Any other kind may always have been ignored.
        if self.is_api || self.nodes[node].served.contains(kind) {
            return true;
        }

        // If one node answers local reads, then so must every node that has started.
        kind == LOCAL
            && self.nodes[node].has_started
            && self.nodes.iter().any(|other| other.served.contains(LOCAL))
    }

    fn time_out(&mut self, now: Nanos, request: Request) {
        if !self.is_answer_due(&request) {
            return;
        }

        self.time_out_in(now, Scope::Node, &request);
        // The workload `api` sends these requests to any node, and retries them by itself.
        if ![LOCAL, FENCE, SETUP].contains(&request.kind) {
            self.time_out_in(now, Scope::Operation(request.kind), &request);
        }

        self.timed_out.drain(..self.timed_out.len().saturating_sub(TIMED_OUT_KEPT));
        self.timed_out.push_back(request);
    }

    fn time_out_in(&mut self, now: Nanos, scope: Scope, request: &Request) {
        let mut unanswered = self.nodes[request.node].unanswered.remove(&scope).unwrap_or_default();
        unanswered.command.clone_from(&request.command);
        if !self.is_explained(request) {
            self.add_unexplained(now, &mut unanswered, scope, request);
        }
        self.nodes[request.node].unanswered.insert(scope, unanswered);
    }

    /// Adds an unexplained timeout, and decides whether the silence is proven or overdue.
    fn add_unexplained(
        &mut self,
        now: Nanos,
        unanswered: &mut Unanswered,
        scope: Scope,
        request: &Request,
    ) {
        unanswered.kinds.insert(request.kind);
        unanswered.stray_retries = 0;
        if request.sent_at >= unanswered.timed_out_at {
            unanswered.timeouts += 1;
            unanswered.timed_out_at = now;
        }

        let is_local = request.kind == LOCAL;
        let is_repeated = unanswered.timeouts >= TIMEOUTS_MIN;
        let is_expected = self.expects_answer(unanswered);
        let is_confirmed = match scope {
            Scope::Node => self.is_total(unanswered),
            Scope::Operation(_) => unanswered.retries > 0,
        };
        let silence = unanswered.silence.get_or_insert_with(|| Silence {
            node: self.ids[request.node].clone(),
            kind: scope.kind().map(str::to_owned),
            since_ns: request.sent_at,
            noticed_ns: now,
            proven_ns: None,
            local_ns: None,
            overdue_ns: None,
        });

        // A local read needs no leader, so it need not wait for the election after a fault.
        let has_settled = self.disturbed_at.is_none_or(|at| now - at >= SETTLING_TIME);
        if is_repeated && (has_settled || is_local) {
            silence.proven_ns.get_or_insert(now);
        }
        let is_calm = has_settled || self.disturbed_at < self.first_asked_at;
        if scope != Scope::Node && is_calm && is_expected {
            *self.timeouts.entry(request.kind.to_owned()).or_default() += 1;
        }

        // Only time after the last heal makes an answer overdue.
        let Some(healed_at) = self.healed_at else { return };
        let disturbed_at =
            if is_local { self.nodes[request.node].disturbed_at } else { self.disturbed_at };
        let waited = now - healed_at.max(silence.since_ns).max(disturbed_at.unwrap_or(0));
        let limit = match scope {
            Scope::Node => self.longest,
            Scope::Operation(_) => self.longest / limits::CATCH_UP_FACTOR,
        };
        self.has_waited |= is_repeated;

        // Retries back off, because each may tie up a connection or a worker of the node.
        unanswered.retry_at = now + (waited / 2).min(limit.saturating_sub(waited));

        let is_overdue = waited >= limit && is_repeated && is_expected && is_confirmed;
        if is_overdue && silence.overdue_ns.is_none() {
            silence.overdue_ns = Some(waited);
            if scope == Scope::Node {
                self.hung.push(silence.clone());
            }
        }
    }

    /// Whether the system's design cannot explain these timeouts.
    fn expects_answer(&self, unanswered: &Unanswered) -> bool {
        if unanswered.kinds.contains(LOCAL) {
            return true;
        }

        // A backup may ignore clients by design. Then a primary answers them, and no other node does.
        let do_backups_answer = self.is_api || self.turns >= TURNS_MIN || self.nodes.len() == 1;
        let has_primary =
            unanswered.silence.as_ref().is_none_or(|silence| self.answered_at > silence.since_ns);
        let is_outage = !has_primary && (self.healed_at.is_none() || self.is_stuck);
        do_backups_answer || is_outage
    }

    /// Whether more has timed out than one kind of request, which may block by design.
    fn is_total(&self, unanswered: &Unanswered) -> bool {
        unanswered.kinds.contains(LOCAL) || !self.is_api && unanswered.kinds.len() > 1
    }
}

/// The code of an error, unless the node has executed the request.
fn error_of(reply: &AnyReply) -> Option<u32> {
    let AnyReply::Known(Reply::Error { code, text, .. }) = reply else { return None };
    // The HTTP client gives an unknown status the code of a timeout, because both are indeterminate.
    if *code == TIMEOUT && text.starts_with("HTTP ") {
        return Some(CRASH);
    }
    Some(*code).filter(|it| ![KEY_DOES_NOT_EXIST, PRECONDITION_FAILED].contains(it))
}
