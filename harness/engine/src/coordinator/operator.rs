//! The operator: sends administrative requests, such as leadership transfers and membership
//! changes.
//!
//! It is a separate client that link faults do not affect, with at most one request in flight. A
//! transfer is retried until a node confirms it.
//!
//! Membership is reconciled towards a desired state: the membership that the latest active fault
//! requests, or else all nodes as voters. The request is idempotent, so an indeterminate outcome is
//! resolved by retrying. An indeterminate request may also take effect at any later time. So once a
//! request has been indeterminate, the desired membership is requested again periodically, even
//! after a node has confirmed it.

mod actions;
pub(crate) mod lie_requests;
pub(crate) mod rejoin;

use std::collections::BTreeMap;

use cluster::nemesis::Members;
use cluster::net::FaultId;
use cluster::programs::runner;
use cluster::system::Membership;
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::error_code;
use protocol::launch::Timing;
use protocol::message::{Reply, Request};
use results::fault_log::FaultEvidence;
use serde::Deserialize as _;
use serde_json::{Map, Value as Json, json};

use super::event::{Action, ClientIndex, Evidence, Nanos, nanos};
use super::limits;
use super::nodes::ms;
use super::operator::lie_requests::LieRequests;
use super::operator::rejoin::Rejoin;
pub use actions::Actions;
use actions::StepResult;

/// Executes the administrative requests of faults.
pub struct Operator {
    client: ClientIndex,
    nodes: Vec<NodeId>,
    /// The request timeout.
    pub timeout: Nanos,
    next_msg_id: u64,
    /// The requests of the active faults, oldest first.
    requests: Vec<AdminRequest>,
    /// The membership that a node last reported as current, and the time of that report. `None` if
    /// the membership is unknown.
    members: Option<(Members, Nanos)>,
    /// Whether an indeterminate membership change may still take effect.
    has_indeterminate: bool,
    in_flight: Option<InFlight>,
    /// The earliest time for the next request.
    due: Nanos,
    /// The leader that the last refusal named.
    hint: Option<usize>,
    /// Consecutive refusals in which a node named itself as the leader.
    self_hints: u32,
    /// Requests sent so far. Without a known leader they go to the nodes in round-robin order.
    sent: usize,
    /// Why the last request failed.
    refusal: Option<String>,
    /// Set if membership changes affect processes.
    pub rejoin: Option<Rejoin>,
    pub lie_requests: LieRequests,
    pub actions: Actions,
    /// The last fault that requested each node's removal. The node's replacement is recorded as
    /// evidence for that fault.
    removed_by: BTreeMap<NodeId, FaultId>,
}

struct AdminRequest {
    fault: FaultId,
    goal: Goal,
    is_effective: bool,
    /// The node to ask, unless a refusal names the leader.
    node: Option<usize>,
}

enum Goal {
    Transfer {
        to: NodeId,
        is_done: bool,
    },
    /// A request for one node, from `[action]` or for `prepare_upgrade`.
    Act {
        request: &'static str,
        fields: Json,
        node: NodeId,
        is_done: bool,
    },
    /// A sequence of memberships, and the index of the current one.
    Members {
        steps: Vec<Members>,
        at: usize,
    },
}

struct InFlight {
    msg_id: u64,
    node: usize,
    purpose: Purpose,
    until: Nanos,
    /// The request was abandoned, and the driver has yet to report its end.
    is_abandoned: bool,
}

enum Purpose {
    Transfer(FaultId),
    Act(FaultId),
    /// A step of one of the [`Actions`].
    Step(FaultId),
    Lie,
    /// A membership change for a fault; with `None`, the restoration of the full membership.
    Members(Option<FaultId>, Members),
}

/// A request to send, and its destination node. `None` means any node.
struct Outgoing {
    request: AnyRequest,
    node: Option<usize>,
}

impl Operator {
    /// An operator with this client index, for a cluster in which all nodes are voters.
    pub fn new(client: ClientIndex, nodes: Vec<NodeId>, timing: &Timing) -> Self {
        let all = Members::new(nodes.clone(), Vec::new());
        Operator {
            client,
            nodes,
            timeout: (2 * ms(timing.election_timeout_ms_max)).max(nanos(limits::OPERATOR_TIMEOUT)),
            next_msg_id: 1,
            requests: Vec::new(),
            members: Some((all, 0)),
            has_indeterminate: false,
            in_flight: None,
            due: 0,
            hint: None,
            self_hints: 0,
            sent: 0,
            refusal: None,
            rejoin: None,
            lie_requests: LieRequests::default(),
            actions: Actions::default(),
            removed_by: BTreeMap::new(),
        }
    }

    /// Sets the rules of the system file's `[membership]` table.
    pub fn with_membership(self, rules: Option<Membership>) -> Self {
        Operator { rejoin: rules.map(Rejoin::new), ..self }
    }

    pub fn with_actions(self, actions: Actions) -> Self {
        Operator { actions, ..self }
    }

    /// Its client index.
    pub fn client(&self) -> ClientIndex {
        self.client
    }

    /// Requests a leadership transfer for a fault.
    pub fn transfer(&mut self, fault: FaultId, to: NodeId) {
        self.enqueue(fault, Goal::Transfer { to, is_done: false });
    }

    /// Requests an action of one node for a fault.
    pub fn act(&mut self, fault: FaultId, request: &'static str, fields: Json, node: NodeId) {
        match self.actions.plan(request) {
            Some(_) => self.actions.begin(fault, request, node),
            None => self.enqueue(fault, Goal::Act { request, fields, node, is_done: false }),
        }
    }

    /// Requests a sequence of memberships for a fault.
    pub fn change_members(&mut self, fault: FaultId, steps: Vec<Members>) {
        self.enqueue(fault, Goal::Members { steps, at: 0 });
    }

    /// Sends the requests of a fault to this node, without waiting for an outstanding reply.
    pub fn direct(&mut self, now: Nanos, fault: FaultId, node: &NodeId) {
        if let Some(admin) = self.requests.iter_mut().find(|admin| admin.fault == fault) {
            admin.node = self.nodes.iter().position(|id| id == node);
        }
        self.hint = None;
        if let Some(in_flight) = &mut self.in_flight {
            in_flight.until = in_flight.until.min(now);
        }
    }

    /// Moves a fault's action or leadership transfer to the front of the request queue.
    pub fn prefer(&mut self, fault: FaultId) {
        let is_it =
            |it: &AdminRequest| it.fault == fault && !matches!(it.goal, Goal::Members { .. });
        self.requests.sort_by_key(|it| !is_it(it));
    }

    /// Whether a fault has a request that was not granted yet.
    pub fn is_pending(&self, fault: FaultId) -> bool {
        self.requests.iter().any(|admin| admin.fault == fault && !admin.is_effective)
            || self.actions.is_pending(fault)
    }

    fn enqueue(&mut self, fault: FaultId, goal: Goal) {
        self.requests.push(AdminRequest { fault, goal, is_effective: false, node: None });
    }

    /// Cancels the request of a healed fault. If it had no effect, returns the last known reason.
    pub fn cancel(&mut self, fault: FaultId) -> Option<String> {
        self.lie_requests.end(fault);
        let Some(at) = self.requests.iter().position(|admin| admin.fault == fault) else {
            return self.actions.heal(fault);
        };
        let admin = self.requests.remove(at);
        let why = || self.refusal.clone().unwrap_or_else(|| "nobody was asked in time".to_owned());
        (!admin.is_effective).then(why)
    }

    /// The request to send now, if any. `lie` and `stop_lying` have priority only on every third
    /// turn, so that a lying node that is down cannot starve other requests.
    fn choose_request(&self, now: Nanos) -> Option<(Purpose, Outgoing)> {
        if self.rejoin.as_ref().is_some_and(Rejoin::is_recovering) {
            return None;
        }
        let lie = self.lie_requests.pending_request(self.sent / 3).map(|(node, request)| {
            (Purpose::Lie, Outgoing { request, node: self.nodes.iter().position(|id| id == node) })
        });
        match self.sent.is_multiple_of(3) {
            true => lie.or_else(|| self.admin_request(now)),
            false => self.admin_request(now).or(lie),
        }
    }

    /// The next request other than `lie` and `stop_lying`. Actions have priority. Transfers and
    /// membership changes alternate.
    fn admin_request(&self, now: Nanos) -> Option<(Purpose, Outgoing)> {
        // An action on a removed node fails until the node is added again, so membership changes go
        // first on every other turn.
        let members_first = self.rejoin.is_some()
            && !self.sent.is_multiple_of(2)
            && self.membership_request(now).is_some();
        // A transfer goes first on every fourth turn, so that a failing action cannot starve it.
        let transfer_first = self.sent % 4 == 2 && self.transfer_request().is_some();
        if !members_first
            && !transfer_first
            && let Some(action) = self.action_request()
        {
            return Some(action);
        }
        let (leader, members) = (|| self.transfer_request(), || self.membership_request(now));
        let (purpose, request) = match self.sent.is_multiple_of(2) {
            true => leader().or_else(members),
            false => members().or_else(leader),
        }?;
        let fault = if let Purpose::Members(fault, _) = purpose { fault } else { None };
        let node = self.requests.iter().find(|it| Some(it.fault) == fault).and_then(|it| it.node);
        let node = node.map(|node| self.hint.unwrap_or(node));
        Some((purpose, Outgoing { request: request.into(), node }))
    }

    /// Whether an action rebuilds the cluster from its node.
    pub fn is_recovery(&self, action: &str) -> bool {
        self.rejoin.iter().flat_map(|it| &it.rules.recoveries).any(|name| name == action)
    }

    fn action_request(&self) -> Option<(Purpose, Outgoing)> {
        self.requests.iter().find_map(|admin| match &admin.goal {
            Goal::Act { request, .. }
                if self.is_recovery(request) && self.membership_problem().is_some() =>
            {
                None
            }
            Goal::Act { request, fields, node, is_done: false } => {
                let node = self.nodes.iter().position(|one| one == node);
                let request = AnyRequest::new(request, fields.clone());
                Some((Purpose::Act(admin.fault), Outgoing { request, node }))
            }
            _ => None,
        })
    }

    fn transfer_request(&self) -> Option<(Purpose, Request)> {
        self.requests.iter().find_map(|admin| match &admin.goal {
            Goal::Transfer { to, is_done: false } => {
                let request = Request::TransferLeader { to: to.clone() };
                Some((Purpose::Transfer(admin.fault), request))
            }
            _ => None,
        })
    }

    fn membership_request(&self, now: Nanos) -> Option<(Purpose, Request)> {
        let (fault, wanted) = self.desired_members();
        if self.members.as_ref().is_some_and(|(members, at)| {
            *members == wanted
                && (!self.has_indeterminate
                    || now < at.saturating_add(nanos(limits::MEMBERSHIP_REFRESH)))
        }) {
            return None;
        }
        let Members { voters, learners, .. } = wanted.clone();
        Some((Purpose::Members(fault, wanted), Request::ChangeMembers { voters, learners }))
    }

    /// The desired membership, and the fault that requests it.
    fn desired_members(&self) -> (Option<FaultId>, Members) {
        let latest = self.requests.iter().rev().find_map(|admin| match &admin.goal {
            Goal::Members { steps, at } => Some((Some(admin.fault), steps[*at].clone())),
            Goal::Transfer { .. } | Goal::Act { .. } => None,
        });
        latest.unwrap_or_else(|| (None, Members::new(self.nodes.clone(), Vec::new())))
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        let restart = self.rejoin.as_ref().and_then(Rejoin::next_wakeup);
        let step = self
            .actions
            .next_step_at()
            .filter(|_| self.in_flight.is_none())
            .map(|at| at.max(self.due));
        [restart, step, self.actions.next_start_at(), self.request_wakeup()]
            .into_iter()
            .flatten()
            .min()
    }

    fn request_wakeup(&self) -> Option<Nanos> {
        if let Some(in_flight) = &self.in_flight {
            let limit = if in_flight.is_abandoned { nanos(limits::ABANDON_TIMEOUT) } else { 0 };
            return Some(in_flight.until.saturating_add(limit));
        }
        if self.choose_request(self.due).is_some() {
            return Some(self.due);
        }
        let (_, confirmed_at) = self.members.as_ref().filter(|_| self.has_indeterminate)?;
        Some(confirmed_at.saturating_add(nanos(limits::MEMBERSHIP_REFRESH)).max(self.due))
    }

    /// Whether the driver is overdue in reporting the end of an abandoned request.
    pub fn is_stuck(&self, now: Nanos) -> bool {
        self.in_flight.as_ref().is_some_and(|in_flight| {
            in_flight.is_abandoned
                && now >= in_flight.until.saturating_add(nanos(limits::ABANDON_TIMEOUT))
        })
    }

    /// Sends the next request, or abandons one that has timed out.
    pub fn advance(&mut self, now: Nanos, leader: Option<usize>, out: &mut Vec<Action>) {
        if let Some(in_flight) = &mut self.in_flight {
            if now >= in_flight.until && !in_flight.is_abandoned {
                in_flight.is_abandoned = true;
                out.push(Action::Abandon { client: self.client, msg_id: in_flight.msg_id });
            }
            return;
        }
        if now < self.due || self.send_step(now, out).is_some() {
            return;
        }

        let Some((purpose, Outgoing { mut request, node: wanted })) = self.choose_request(now)
        else {
            return;
        };

        if let (Purpose::Members(fault, members), Some(rejoin)) = (&purpose, &mut self.rejoin) {
            rejoin.requested(now, &self.nodes, members);
            if rejoin.replaces() {
                // A replacement has several steps, so even a refused request may have an effect.
                self.members = None;
                let leaving = self.nodes.iter().filter(|node| !members.voters.contains(node));
                self.removed_by.extend(leaving.filter_map(|node| Some((node.clone(), (*fault)?))));
                let fields = json!({
                    "voters": members.voters,
                    "learners": members.learners,
                    "nodes": self.nodes,
                    "stopped": rejoin.stopped(),
                });
                request = AnyRequest::new(request.kind(), fields);
            }
        }

        if self.is_recovery(request.kind()) {
            // Whatever the outcome, `change_members` must follow, so that the client program learns
            // the membership.
            self.members = None;
        }

        let (msg_id, client) = (self.next_msg_id, self.client);
        self.next_msg_id += 1;

        // The reported leader may be stale or unreachable, so every third request ignores it.
        let any = self.sent % self.nodes.len();
        let known = self.hint.take().or(leader).filter(|_| self.sent % 3 != 2);
        self.sent += 1;
        let node = wanted.or(known).unwrap_or(any);

        let until = now.saturating_add(self.timeout);
        self.in_flight = Some(InFlight { msg_id, node, purpose, until, is_abandoned: false });
        let node = self.nodes[node].clone();
        out.push(Action::Attempt { client, node, msg_id, request });
    }

    fn send_step(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<()> {
        let (fault, node, step) = self.actions.send(now)?;
        // The runner ends the command at its own timeout, so that it cannot overlap the next step.
        let timeout = self.actions.plan(&step.action)?.action.timeout();
        let (msg_id, client) = (self.next_msg_id, self.client);
        self.next_msg_id += 1;

        self.in_flight = Some(InFlight {
            msg_id,
            node: self.nodes.iter().position(|it| *it == node).unwrap_or(0),
            purpose: Purpose::Step(fault),
            until: now.saturating_add(nanos(timeout)).saturating_add(self.timeout),
            is_abandoned: false,
        });
        out.push(Action::Attempt {
            client,
            node,
            msg_id,
            request: runner::Request::ActionStep(step).into(),
        });
        Some(())
    }

    /// Handles a reply that the node contract defines.
    pub fn answered(&mut self, now: Nanos, msg_id: u64, reply: &Reply) -> Option<Evidence> {
        let in_flight = self.end_request(now, msg_id)?;
        let node = self.nodes[in_flight.node].clone();

        match (in_flight.purpose, reply) {
            (Purpose::Step(fault), Reply::Error { code, text, .. }) => {
                let result = if error_code::is_definite(*code) {
                    StepResult::Refused
                } else {
                    StepResult::Failed
                };
                self.actions.ended(now, fault, result(text.clone()))
            }

            (Purpose::Transfer(fault), Reply::TransferLeaderOk {}) => {
                let admin = self.requests.iter_mut().find(|admin| admin.fault == fault)?;
                let Goal::Transfer { to, is_done } = &mut admin.goal else { return None };
                if *to == node {
                    // The target already leads, so transfer to the next node instead.
                    *to = self.nodes[(in_flight.node + 1) % self.nodes.len()].clone();
                    return None;
                }
                *is_done = true;
                admin.is_effective = true;
                Some((
                    fault,
                    FaultEvidence::Transferred { leads: to.clone(), said_by: node.clone() },
                ))
            }

            (Purpose::Members(fault, members), Reply::ChangeMembersOk {}) => {
                self.members = Some((members.clone(), now));
                if let Some(rejoin) = &mut self.rejoin {
                    rejoin.committed(now, &members, !self.has_indeterminate);
                }

                let fault = fault?;
                let admin = self.requests.iter_mut().find(|admin| admin.fault == fault)?;
                let Goal::Members { steps, at } = &mut admin.goal else { return None };
                admin.is_effective = true;
                if *at + 1 < steps.len() {
                    *at += 1;
                    self.due = now;
                }
                Some((fault, FaultEvidence::MembersChanged { members, said_by: node.clone() }))
            }

            (purpose, Reply::Error { code, text, leader }) => {
                self.refusal = Some(format!("{node} answered with error {code}: {text}"));
                self.hint = self.nodes.iter().position(|node| Some(node) == leader.as_ref());
                // A removed leader may name itself forever.
                self.self_hints =
                    if self.hint == Some(in_flight.node) { self.self_hints + 1 } else { 0 };
                self.hint.take_if(|_| self.self_hints > limits::SELF_HINTS);
                if !error_code::is_definite(*code) {
                    self.mark_indeterminate(&purpose);
                }
                None
            }

            (purpose, _) => {
                self.refusal = Some(format!("{node} gave an answer to another question"));
                self.mark_indeterminate(&purpose);
                None
            }
        }
    }

    /// Handles a reply that the node contract does not define: to an action, to `lie` or
    /// `stop_lying`, or in a member replacement.
    pub fn answered_other(
        &mut self,
        now: Nanos,
        msg_id: u64,
        body: &Map<String, Json>,
    ) -> Option<Evidence> {
        if let Purpose::Lie = self.in_flight.as_ref()?.purpose {
            let in_flight = self.end_request(now, msg_id)?;
            return self.lie_requests.answered(&self.nodes[in_flight.node], body);
        }
        let Purpose::Members(..) = self.in_flight.as_ref()?.purpose else {
            return self.acted(now, msg_id);
        };
        let [kind, node] =
            ["type", "node"].map(|key| body.get(key).and_then(Json::as_str).unwrap_or_default());
        if kind == "change_members_ok" {
            return self.answered(now, msg_id, &Reply::ChangeMembersOk {});
        }
        self.end_request(now, msg_id)?;
        let args = body.get("args").map_or(Ok(Vec::new()), Vec::deserialize);
        let rejoin = self.rejoin.as_mut()?;
        if !args.is_ok_and(|args| rejoin.direct(kind, &node.into(), args)) {
            self.refusal = Some(format!("unexpected answer `{kind}` for node `{node}`"));
            return None;
        }
        let fault = *self.removed_by.get(&NodeId::new(node))?;
        if let Some(admin) = self.requests.iter_mut().find(|admin| admin.fault == fault) {
            admin.is_effective = true;
        }
        Some(match kind {
            "stop_node" => (fault, FaultEvidence::MemberRemoved { stop_node: node.into() }),
            _ => (fault, FaultEvidence::MemberAdded { start_node: node.into() }),
        })
    }

    /// Handles the confirmation of an action.
    fn acted(&mut self, now: Nanos, msg_id: u64) -> Option<Evidence> {
        let in_flight = self.end_request(now, msg_id)?;
        if let Purpose::Step(fault) = in_flight.purpose {
            return self.actions.ended(now, fault, StepResult::Ok);
        }

        let Purpose::Act(fault) = in_flight.purpose else { return None };
        let admin = self.requests.iter_mut().find(|admin| admin.fault == fault)?;
        let Goal::Act { request, ref mut is_done, .. } = admin.goal else { return None };
        (*is_done, admin.is_effective) = (true, true);
        let node = &self.nodes[in_flight.node];
        let survivor = self.is_recovery(request).then(|| node.clone());
        if survivor.is_some() {
            self.rejoin.as_mut()?.recover(request, node, &self.nodes);
            self.removed_by.extend(self.nodes.iter().map(|node| (node.clone(), fault)));
            self.refusal = Some(format!("{node} has not served since `{request}`"));
            self.hint = Some(in_flight.node);
        }
        Some((fault, FaultEvidence::Acted { said_by: node.clone(), survivor }))
    }

    /// Handles a request that ended without a reply.
    pub fn attempt_ended(&mut self, now: Nanos, msg_id: u64, sent: bool, why: &str) {
        let Some(in_flight) = self.end_request(now, msg_id) else { return };
        self.refusal = Some(format!("no answer of {}: {why}", self.nodes[in_flight.node]));
        if let Purpose::Step(fault) = in_flight.purpose {
            self.actions.ended(now, fault, StepResult::Failed(why.to_owned()));
        } else if sent {
            self.mark_indeterminate(&in_flight.purpose);
        }
    }

    fn end_request(&mut self, now: Nanos, msg_id: u64) -> Option<InFlight> {
        let in_flight = self.in_flight.take_if(|in_flight| in_flight.msg_id == msg_id)?;
        self.due = now.saturating_add(nanos(limits::OPERATOR_PAUSE));
        Some(in_flight)
    }

    /// Notes that a request may take effect at any later time, or never.
    fn mark_indeterminate(&mut self, purpose: &Purpose) {
        if let Purpose::Members(..) = purpose {
            self.members = None;
            // A client program that replaces members resolves all earlier requests before it
            // confirms a new one, so none of them can take effect afterwards.
            self.has_indeterminate = !self.rejoin.as_ref().is_some_and(Rejoin::replaces);
        }
    }

    /// Why the full membership is not restored; `None` if all nodes are known to be voters.
    pub fn membership_problem(&self) -> Option<String> {
        let is_full = self.members.as_ref().is_some_and(|(members, _)| {
            members.learners.is_empty() && members.voters == self.nodes
        });
        (!is_full || self.actions.owes_undo()).then(|| {
            format!(
                "the full membership could not be restored: {}",
                self.refusal.as_deref().unwrap_or("no node has answered yet")
            )
        })
    }
}

#[cfg(test)]
mod tests;
