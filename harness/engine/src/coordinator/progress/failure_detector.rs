//! The account of silence: since when each node, and each kind of request to it, has gone unanswered.
//!
//! A request that times out is a *miss*, and a refusal is an answer. A miss is *unexplained* if no
//! fault can have caused it. Unexplained misses make kills wait, because a restart would cure a hang.
//! After the last heal they are repeated, until they are answered or overdue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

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

const SECOND: Nanos = 1_000_000_000;
/// The kind of `status` and of reads of a node's own state. They need no peer.
const LOCAL: &str = "local read";
/// A request that ends sooner is no miss, whatever the timeout.
const TIMEOUT_MIN: Nanos = SECOND / 2;
/// Local reads and health checks have their own timeouts. One that fails after this long is a miss.
const SLOW_POLL: Nanos = 3 * SECOND / 2;
/// A node is doubtful once it has owed an answer for this long, in virtual and in real time.
const PROBE_AFTER: Nanos = SECOND / 10;
const REAL_TIME_PROBE_AFTER: Nanos = SECOND / 2;
/// An election may still explain a miss this long after a fault.
const AFTERMATH: Nanos = 10 * SECOND;
/// Kills stop waiting if no further miss follows within this time and a timeout.
const SUSPICION: Nanos = 10 * SECOND;
/// Without a fault, clients are answered by this many nodes in turn only if backups answer too.
const TURNS_MIN: u32 = 4;
/// A silence is overdue only after this many unexplained misses, one after the other.
const MISSES_MIN: u32 = 3;
/// The limit on repeats in a row that reach another node or have another kind, and on all repeats.
const VAIN_REPEATS_MAX: u32 = 20;
const REPEATS_MAX: u32 = 1_000;
/// The latest misses whose late replies are recognised.
const MISSES_KEPT: usize = 256;

/// What faults can explain now.
#[derive(Clone, Copy, Default)]
pub struct Disturbance {
    /// The nodes that may leave any request unanswered.
    pub nodes: NodeSet,
    /// Whether every node may leave a request unanswered that needs its peers.
    pub is_general: bool,
}

/// How long a comparison of replicas may wait beyond its own limit.
#[derive(Clone, Default)]
pub struct WaitLimit {
    /// The nodes that are silent, and not yet overdue.
    pub awaited: Vec<NodeId>,
    /// The limit for a node that catches up.
    pub longest: Nanos,
    /// Whether time is virtual, so that a wait without a sign of progress costs little.
    pub is_cheap: bool,
}

/// A request to send again.
pub struct Retry {
    pub node: NodeId,
    /// `None` if any kind will do.
    pub kind: Option<&'static str>,
    /// In the workload `api`, whose commands need no fresh values: the one that was missed.
    pub command: Option<Operation>,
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

/// The misses since the last answer.
#[derive(Default)]
struct Unanswered {
    /// Present from the first unexplained miss on.
    silence: Option<Silence>,
    /// The unexplained misses that followed each other, their kinds, and the end of the last.
    misses: u32,
    kinds: BTreeSet<&'static str>,
    missed_at: Nanos,
    command: Option<Operation>,
    /// Whether only other commands of its kind were answered since.
    is_owed: bool,
    repeats: u32,
    vain_repeats: u32,
    repeat_at: Nanos,
}

#[derive(Default)]
struct NodeState {
    /// The kinds that it has served, in any incarnation.
    served: BTreeSet<&'static str>,
    /// The kinds whose latest answer since the last heal was a refusal that named no leader.
    refused: BTreeSet<&'static str>,
    /// Whether this incarnation has served a request.
    has_started: bool,
    disturbed_at: Option<Nanos>,
    polled_at: Nanos,
    /// The first request since its last answer, and whether it has had the time to answer.
    owes_since: Option<Nanos>,
    is_doubtful: bool,
    /// When it last answered, or refused a connection.
    heard_at: Nanos,
    /// When a local read was sent that it has left unanswered for too long, with no fault on it.
    ignored_at: Option<Nanos>,
    /// By kind. The gap of the whole node has none.
    gaps: BTreeMap<Option<&'static str>, Unanswered>,
}

impl NodeState {
    fn doubtful_at(&self, grace: Grace) -> Option<Nanos> {
        let since = self.owes_since?.max(self.disturbed_at.unwrap_or(0));
        Some(since.saturating_add(self.grace(grace)))
    }

    fn grace(&self, grace: Grace) -> Nanos {
        if self.has_started { grace.running } else { grace.starting }
    }

    fn clear_doubt(&mut self, now: Nanos) {
        (self.owes_since, self.is_doubtful) = (None, false);
        (self.heard_at, self.ignored_at) = (now, None);
    }
}

/// How long a node may take to answer before restarts wait for it.
#[derive(Clone, Copy)]
struct Grace {
    running: Nanos,
    /// A node may hang before its first answer, so it gets only the time of the cluster's first start.
    starting: Nanos,
}

pub struct FailureDetector {
    ids: Vec<NodeId>,
    nodes: Vec<NodeState>,
    blocking: Vec<String>,
    is_api: bool,
    owes_local_reads: bool,
    grace: Grace,
    /// False in the replay of an old run.
    doubts_starting_nodes: bool,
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
    missed: VecDeque<Request>,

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
    repeats: u32,
    /// The overdue silences of whole nodes. No later answer makes up for one.
    hung: Vec<Silence>,
    /// See [`cluster::manifest::Silences::timeouts`].
    pub timeouts: BTreeMap<String, u64>,
}

impl FailureDetector {
    /// `None` for a replay of a run that kept no account.
    pub fn new(plan: &Plan) -> Option<FailureDetector> {
        // A client program's own timeout may expire a little earlier.
        let timeout = nanos(plan.clients.op_timeout).max(TIMEOUT_MIN) / 10 * 9;
        (!plan.quirks.no_silences).then(|| FailureDetector {
            ids: plan.nodes.clone(),
            nodes: plan.nodes.iter().map(|_| NodeState::default()).collect(),
            blocking: plan.recovery.blocking.clone(),
            is_api: plan.rounds.is_some(),
            owes_local_reads: !plan.quirks.waits_without_quorum,
            is_virtual: plan.is_deterministic,
            grace: Grace {
                running: if plan.is_deterministic { PROBE_AFTER } else { REAL_TIME_PROBE_AFTER },
                starting: Nanos::MAX,
            },
            doubts_starting_nodes: !plan.quirks.unasked_restarts,
            timeout,
            own_timeout_min: if plan.quirks.own_timeouts {
                timeout
            } else {
                timeout.min(TIMEOUT_MIN)
            },
            longest: nanos(plan.recovery.longest_wait()),
            operations: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            missed: VecDeque::new(),
            disturbance: Disturbance::default(),
            disturbed_at: None,
            first_asked_at: None,
            healed_at: None,
            is_stuck: false,
            has_waited: false,
            answerer: None,
            answered_at: 0,
            turns: 0,
            repeats: 0,
            hung: Vec::new(),
            timeouts: BTreeMap::new(),
        })
    }

    fn index(&self, node: &NodeId) -> Option<usize> {
        self.ids.iter().position(|it| it == node)
    }

    /// Notes the requests among these actions, and the faults that are in force after them.
    pub fn follow(&mut self, now: Nanos, actions: &[Action], disturbance: Disturbance) {
        self.disturbance = disturbance;
        for action in actions {
            match action {
                Action::Invoke(Invoke { client, f, key, value, .. }) => {
                    if self.first_asked_at.is_none() && self.doubts_starting_nodes {
                        self.grace.starting = now.max(self.grace.running);
                    }
                    self.first_asked_at.get_or_insert(now);
                    let command = || Operation { f, key: key.clone(), value: value.clone() };
                    self.operations
                        .insert(*client, (operation_kind(f, value), self.is_api.then(command)));
                }
                Action::Attempt { client, node, msg_id, .. } => {
                    let local = (*msg_id >= limits::FIRST_LOCAL_READ_ID).then_some((LOCAL, None));
                    let asked = local.or_else(|| self.operations.get(client).cloned());
                    if let Some(((kind, command), node)) = asked.zip(self.index(node)) {
                        let (client, msg_id) = (*client, *msg_id);
                        self.nodes[node].owes_since.get_or_insert(now);
                        self.in_flight.insert(
                            client,
                            Request { client, msg_id, node, kind, sent_at: now, command },
                        );
                    }
                }
                _ => {}
            }
        }
    }

    /// Notes an answer, a timeout or an exit.
    pub fn observe(&mut self, now: Nanos, event: &Event, nodes: &Nodes) {
        for at in members(self.disturbance.nodes & ((1 << self.nodes.len()) - 1)) {
            self.nodes[at].disturbed_at = Some(now);
        }
        if self.disturbance.is_general {
            self.disturbed_at = Some(now);
            self.turns = if self.turns < TURNS_MIN { 0 } else { TURNS_MIN };
        }

        // A later fault does not clear a doubt, because a healthy node has answered by then.
        for node in &mut self.nodes {
            node.is_doubtful |= node.doubtful_at(self.grace).is_some_and(|at| at <= now);
        }

        // A fault that begins before such a read times out does not explain it.
        for request in self.in_flight.values().filter(|it| it.kind == LOCAL) {
            let node = &mut self.nodes[request.node];
            let is_undisturbed = node.has_started && node.disturbed_at <= Some(request.sent_at);
            if is_undisturbed && now - request.sent_at >= TIMEOUT_MIN {
                node.ignored_at.get_or_insert(request.sent_at);
            }
        }

        match event {
            Event::Answered { client, msg_id, reply } => {
                let Some(request) = self.take(*client, *msg_id) else { return };
                match error_of(reply) {
                    Some(code) if self.is_miss(now, &request, code, nodes) => {
                        self.miss(now, request)
                    }
                    error => {
                        self.answer(now, request.node, request.kind, error.is_none());
                        self.count_turn(now, &request);
                        self.note_refusal(&request, reply);
                    }
                }
            }
            Event::AttemptEnded { client, msg_id, .. } => {
                let request = self.take(*client, *msg_id);
                let timeout = |it: &Request| {
                    if it.kind == LOCAL { self.timeout.min(SLOW_POLL) } else { self.timeout }
                };
                match request {
                    Some(it) if now - it.sent_at >= timeout(&it) => self.miss(now, it),
                    Some(it) if it.kind == LOCAL => self.nodes[it.node].clear_doubt(now),
                    _ => {}
                }
            }
            Event::AnsweredLate { client, msg_id, reply } if error_of(reply) != Some(TIMEOUT) => {
                let own =
                    self.missed.iter().rfind(|it| (it.client, it.msg_id) == (*client, *msg_id));
                if let Some(&Request { node, kind, .. }) = own {
                    self.answer(now, node, kind, false);
                }
            }
            Event::Polled { node, report, .. } => self.polled(now, node, report),
            Event::Exited { node, .. } => {
                let Some(at) = self.index(node) else { return };
                let node = &mut self.nodes[at];
                (node.gaps, node.has_started, node.disturbed_at) =
                    (BTreeMap::new(), false, Some(now));
                node.refused.clear();
                node.clear_doubt(now);
            }
            _ => {}
        }
    }

    fn take(&mut self, client: ClientIndex, msg_id: u64) -> Option<Request> {
        self.in_flight.get(&client).filter(|it| it.msg_id == msg_id)?;
        self.in_flight.remove(&client)
    }

    /// Whether an error is the client program's own, because the node sent nothing.
    fn is_miss(&self, now: Nanos, request: &Request, code: u32, nodes: &Nodes) -> bool {
        let waited = now - request.sent_at;
        if request.kind != LOCAL || !self.is_api {
            return code == TIMEOUT && waited >= self.own_timeout_min;
        }
        // Every node of `[api]` takes reads, so none has closed its port as a standby.
        waited >= self.timeout || nodes.absences().closed.contains(&self.ids[request.node])
    }

    fn polled(&mut self, now: Nanos, node: &NodeId, report: &Report) {
        let Some(node) = self.index(node) else { return };
        let sent_at = std::mem::replace(&mut self.nodes[node].polled_at, now);
        match report {
            Report::Status(_) => self.answer(now, node, LOCAL, true),
            Report::Silent if now - sent_at >= SLOW_POLL && self.nodes[node].has_started => {
                let client = ClientIndex::MAX;
                self.miss(
                    now,
                    Request { client, msg_id: 0, node, kind: LOCAL, sent_at, command: None },
                );
            }
            _ => {}
        }
    }

    /// An error may be a refused connection, so only a served request shows that a node has started.
    fn answer(&mut self, now: Nanos, at: usize, kind: &'static str, is_served: bool) {
        let node = &mut self.nodes[at];
        // A template may hang only with some arguments, so its missed command is still repeated.
        let gap = node
            .gaps
            .remove(&Some(kind))
            .filter(|it| it.repeats == 0 && (it.silence.is_some() || it.is_owed));
        let command = gap.and_then(|it| it.command);
        node.gaps.extend(
            command.is_some().then(|| {
                (Some(kind), Unanswered { command, is_owed: true, ..Unanswered::default() })
            }),
        );
        node.gaps.remove(&None);

        node.served.extend(is_served.then_some(kind));
        node.has_started |= is_served;
        node.clear_doubt(now);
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
    }

    /// The nodes that refuse some kind of request, and so do not hang.
    pub fn refusing(&self) -> Vec<NodeId> {
        let refusing = self.ids.iter().zip(&self.nodes).filter(|(_, it)| !it.refused.is_empty());
        refusing.filter(|(_, it)| it.ignored_at.is_none()).map(|(id, _)| id.clone()).collect()
    }

    /// A deposed primary may still answer what it received under a fault, so that does not count.
    fn count_turn(&mut self, now: Nanos, request: &Request) {
        if request.kind != LOCAL
            && self.nodes[request.node].has_started
            && !self.is_explained(request)
        {
            self.turns = TURNS_MIN.min(self.turns + u32::from(self.answerer != Some(request.node)));
            (self.answerer, self.answered_at) = (Some(request.node), now);
        }
    }

    fn is_explained(&self, request: &Request) -> bool {
        let (node, sent_at) = (&self.nodes[request.node], Some(request.sent_at));
        let is_starting = !node.has_started && self.healed_at.is_none();
        let needed_peers = request.kind != LOCAL && self.disturbed_at > sent_at;
        is_starting || node.disturbed_at > sent_at || needed_peers
    }

    fn miss(&mut self, now: Nanos, request: Request) {
        let Request { node, kind, .. } = request;
        // A node may always have ignored this kind. A template is different: the user expects a reply.
        // So is a local read, which every node must answer that has started.
        let is_local = kind == LOCAL && self.owes_local_reads && self.nodes[node].has_started;
        let is_owed = self.is_api
            || self.nodes[node].served.contains(kind)
            || is_local && self.nodes.iter().any(|it| it.served.contains(LOCAL));
        if !is_owed || self.blocking.iter().any(|it| it == kind) {
            return;
        }

        // The rounds send these requests to any node, and repeat them by themselves.
        let has_own_gap = ![LOCAL, FENCE, SETUP].contains(&kind);
        for key in [None].into_iter().chain(has_own_gap.then_some(Some(kind))) {
            let mut gap = self.nodes[node].gaps.remove(&key).unwrap_or_default();
            gap.command.clone_from(&request.command);
            if !self.is_explained(&request) {
                self.widen(now, &mut gap, key, &request);
            }
            self.nodes[node].gaps.insert(key, gap);
        }

        self.missed.drain(..self.missed.len().saturating_sub(MISSES_KEPT));
        self.missed.push_back(request);
    }

    /// Adds an unexplained miss.
    fn widen(&mut self, now: Nanos, gap: &mut Unanswered, key: Option<&str>, request: &Request) {
        gap.kinds.insert(request.kind);
        gap.vain_repeats = 0;
        if request.sent_at >= gap.missed_at {
            (gap.misses, gap.missed_at) = (gap.misses + 1, now);
        }

        let (is_expected, is_total) = (self.expects_answer(gap), self.is_total(gap));
        let silence = gap.silence.get_or_insert_with(|| Silence {
            node: self.ids[request.node].clone(),
            kind: key.map(str::to_owned),
            since_ns: request.sent_at,
            noticed_ns: now,
            proven_ns: None,
            local_ns: None,
            overdue_ns: None,
        });
        let has_settled = self.disturbed_at.is_none_or(|at| now - at >= AFTERMATH);
        let is_calm = has_settled || self.disturbed_at < self.first_asked_at;
        if key.is_some() && is_calm && is_expected {
            *self.timeouts.entry(request.kind.to_owned()).or_default() += 1;
        }
        if gap.misses >= MISSES_MIN && (has_settled || request.kind == LOCAL) {
            silence.proven_ns.get_or_insert(now);
        }

        let Some(healed_at) = self.healed_at else { return };
        let disturbed_at = if request.kind == LOCAL {
            self.nodes[request.node].disturbed_at
        } else {
            self.disturbed_at
        };
        let waited = now - healed_at.max(silence.since_ns).max(disturbed_at.unwrap_or(0));
        self.has_waited |= gap.misses >= MISSES_MIN;
        let limit =
            if key.is_none() { self.longest } else { self.longest / limits::CATCH_UP_FACTOR };
        // Few repeats, because each may tie up a connection or a worker of the node.
        gap.repeat_at = now + (waited / 2).min(limit.saturating_sub(waited));

        let is_confirmed = if key.is_none() { is_total } else { gap.repeats > 0 };
        let is_overdue = waited >= limit && gap.misses >= MISSES_MIN && is_expected && is_confirmed;
        if is_overdue && silence.overdue_ns.is_none() {
            silence.overdue_ns = Some(waited);
            self.hung.extend(key.is_none().then(|| silence.clone()));
        }
    }

    /// A backup may ignore clients by design. Then a primary answers them, and no other node does.
    fn expects_answer(&self, gap: &Unanswered) -> bool {
        let has_primary = gap.silence.as_ref().is_none_or(|it| self.answered_at > it.since_ns);
        let is_outage = !has_primary && (self.healed_at.is_none() || self.is_stuck);
        let do_backups_answer = self.is_api || self.turns >= TURNS_MIN || self.nodes.len() == 1;
        gap.kinds.contains(LOCAL) || do_backups_answer || is_outage
    }

    /// Whether the node has missed more than requests that may block by design.
    fn is_total(&self, gap: &Unanswered) -> bool {
        gap.kinds.contains(LOCAL) || !self.is_api && gap.kinds.len() > 1
    }

    fn gaps(&self) -> impl Iterator<Item = (usize, Option<&'static str>, &Unanswered)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.flat_map(|(at, node)| node.gaps.iter().map(move |(key, gap)| (at, *key, gap)))
    }

    /// A node that is slow to answer. Only a local read can tell whether it waits for its peers.
    pub fn doubtful(&self) -> Option<&NodeId> {
        Some(&self.ids[self.nodes.iter().position(|it| it.is_doubtful)?])
    }

    /// A running node that had not answered anything for a while at this time, and has not since.
    pub fn unheard(&self, time: Nanos) -> Option<&NodeId> {
        let is_unheard = |(at, node): &(usize, &NodeState)| {
            let is_disturbed = (self.disturbance.nodes >> at) & 1 == 1;
            let silent_since = if node.has_started {
                node.heard_at
            } else {
                node.heard_at.max(node.disturbed_at.unwrap_or(0))
            };
            let takes_requests = !node.served.is_empty();
            takes_requests
                && !is_disturbed
                && silent_since.saturating_add(node.grace(self.grace)) < time
        };
        self.nodes.iter().enumerate().find(is_unheard).map(|(at, _)| &self.ids[at])
    }

    pub fn next_doubt(&self, now: Nanos) -> Option<Nanos> {
        self.nodes
            .iter()
            .filter_map(|it| it.doubtful_at(self.grace))
            .filter(|at| (now + 1..Nanos::MAX).contains(at))
            .min()
    }

    /// A node that may hang now, and that a restart would cure.
    pub fn suspect(&self, now: Nanos) -> Option<&NodeId> {
        let (at, ..) = self.gaps().find(|(_, key, gap)| {
            let is_lasting = gap.misses >= MISSES_MIN
                || key.is_none() && gap.misses > 1
                || gap.kinds.contains(LOCAL);
            let is_recent = now - gap.missed_at < SUSPICION.saturating_add(self.timeout);
            is_lasting && is_recent && self.expects_answer(gap)
        })?;
        Some(&self.ids[at])
    }

    pub fn is_hung(&self, node: &NodeId) -> bool {
        self.hung.iter().any(|it| it.node == *node)
    }

    /// `None` once the recovery has failed.
    pub fn wait_limit(&self, now: Nanos) -> Option<WaitLimit> {
        let is_awaited = |(at, _, gap): &(usize, _, &Unanswered)| {
            let is_asked = now - gap.missed_at < self.longest;
            gap.kinds.contains(LOCAL) && is_asked && !self.is_hung(&self.ids[*at])
        };
        let awaited = self.gaps().filter(is_awaited).map(|(at, ..)| self.ids[at].clone()).collect();
        (!self.is_stuck).then_some(WaitLimit {
            awaited,
            longest: self.longest,
            is_cheap: self.is_virtual,
        })
    }

    fn needs_repeat(&self, at: usize, key: Option<&str>, gap: &Unanswered) -> bool {
        if self.is_hung(&self.ids[at]) || gap.vain_repeats >= VAIN_REPEATS_MAX {
            return false;
        }
        let Some(silence) = &gap.silence else {
            // A template may not have been drawn since the fault during which it began to hang.
            return self.is_api && key.is_some() && gap.repeats == 0;
        };

        // The rounds have read each node. Otherwise a few repeats must find a second kind.
        let may_be_total = !self.is_api && (self.is_total(gap) || gap.repeats < MISSES_MIN * 2);
        silence.overdue_ns.is_none() && self.expects_answer(gap) && (key.is_some() || may_be_total)
    }

    fn next_repeat(&self) -> Option<(usize, Option<&'static str>, &Unanswered)> {
        let open = self.gaps().filter(|(at, key, gap)| self.needs_repeat(*at, *key, gap));
        let next = open.min_by_key(|(.., gap)| (gap.repeat_at, gap.repeats));
        next.filter(|_| !self.is_stuck && self.repeats < REPEATS_MAX)
    }

    /// When the next repeat is due; `None` if nothing is left to ask.
    pub fn repeat_at(&self) -> Option<Nanos> {
        self.next_repeat().map(|(.., gap)| gap.repeat_at)
    }

    /// Takes the repeat that is due.
    pub fn repeat(&mut self, now: Nanos) -> Option<Retry> {
        let (at, kind, _) = self.next_repeat().filter(|(.., gap)| now >= gap.repeat_at)?;
        let gap = self.nodes[at].gaps.get_mut(&kind)?;
        gap.repeats += 1;
        gap.vain_repeats += 1;
        self.repeats += 1;
        Some(Retry { node: self.ids[at].clone(), kind, command: gap.command.clone() })
    }

    pub fn silences(&self) -> Vec<Silence> {
        let open = self
            .gaps()
            .filter(|(at, _, gap)| !self.is_hung(&self.ids[*at]) && self.expects_answer(gap));
        let open = open.filter_map(|(.., gap)| gap.silence.as_ref());
        let mut all = Vec::from_iter(self.hung.iter().chain(open).cloned());

        for (node, account) in self.ids.iter().zip(&self.nodes) {
            let Some(since_ns) = account.ignored_at else { continue };
            let noticed_ns = since_ns + TIMEOUT_MIN;
            match all.iter_mut().find(|it| it.node == *node && it.kind.is_none()) {
                Some(silence) => silence.local_ns = Some(noticed_ns),
                None => all.push(Silence {
                    node: node.clone(),
                    kind: None,
                    since_ns,
                    noticed_ns,
                    proven_ns: None,
                    local_ns: Some(noticed_ns),
                    overdue_ns: None,
                }),
            }
        }
        all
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
