//! The operator: asks nodes to hand over the leadership and to change the cluster's members.
//!
//! Faults give it errands. It speaks as a client of its own, which no fault on links touches, and
//! has one request under way at most. A transfer is asked for until a node says that it came about.
//! Members are not ordered but wanted: those of the latest fault in force, all nodes when there is
//! none; they are asked for until a node has said that they are in force. To ask twice changes
//! nothing, so an outcome that stays unknown is settled by asking again. A request that was lost
//! sight of may still take effect later: once there is one, what a node has said holds for a while
//! only, and is then asked for anew.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::error_code;
use protocol::launch::Timing;
use protocol::message::{Reply, Request};
use serde_json::{Map, Value as Json, json};

use super::event::{Action, ClientIndex, Nanos, nanos};
use super::liars::Liars;
use super::limits;
use super::nodes::ms;
use super::rejoin::Rejoin;
use crate::nemesis::Members;
use crate::net::FaultId;
use crate::system::Membership;

/// Asks for what faults want of the cluster.
pub struct Operator {
    client: ClientIndex,
    nodes: Vec<NodeId>,
    /// How long an answer is waited for.
    pub patience: Nanos,
    next_msg_id: u64,
    /// Errands of the faults in force, oldest first.
    errands: Vec<Errand>,
    /// The members that a node has reported as current, and when; `None`: unknown.
    members: Option<(Members, Nanos)>,
    /// Whether a request for other members may still be about.
    has_stray: bool,
    asked: Option<Asked>,
    /// When it may ask next.
    due: Nanos,
    /// The leader that the last refusal named.
    hint: Option<usize>,
    /// Consecutive refusals in which a node named itself as the leader.
    self_hints: u32,
    /// Requests sent so far. Without a known leader they go to each node in turn.
    sent: usize,
    /// Why the last request was in vain.
    refusal: Option<String>,
    /// Set if membership changes affect processes.
    pub rejoin: Option<Rejoin>,
    pub liars: Liars,
    /// The last fault that requested each node's removal; a replacement is its evidence.
    removed_by: BTreeMap<NodeId, FaultId>,
}

struct Errand {
    fault: FaultId,
    what: What,
    is_effective: bool,
    /// The node to ask, unless a refusal names the leader.
    node: Option<usize>,
}

enum What {
    Transfer {
        to: NodeId,
        is_done: bool,
    },
    /// What a node is to do.
    Act {
        request: &'static str,
        fields: Json,
        node: NodeId,
        is_done: bool,
    },
    /// Memberships, and the one that is asked for now.
    Members {
        steps: Vec<Members>,
        at: usize,
    },
}

/// A request under way.
struct Asked {
    msg_id: u64,
    node: usize,
    about: About,
    until: Nanos,
    /// Given up; its end is awaited.
    is_abandoned: bool,
}

enum About {
    Transfer(FaultId),
    Act(FaultId),
    Lie,
    /// These members, for a fault or to put things right.
    Members(Option<FaultId>, Members),
}

/// A request, and the node that is to get it if not any will do.
struct Asking {
    request: AnyRequest,
    node: Option<usize>,
}

/// What a fault is known to have done.
pub type Evidence = (FaultId, Json);

impl Operator {
    /// An operator of these nodes, all of them voters, that speaks as this client.
    pub fn new(client: ClientIndex, nodes: Vec<NodeId>, timing: &Timing) -> Self {
        let all = Members { voters: nodes.clone(), learners: Vec::new() };
        Operator {
            client,
            nodes,
            patience: (2 * ms(timing.election_timeout_ms_max)).max(nanos(limits::OPERATOR)),
            next_msg_id: 1,
            errands: Vec::new(),
            members: Some((all, 0)),
            has_stray: false,
            asked: None,
            due: 0,
            hint: None,
            self_hints: 0,
            sent: 0,
            refusal: None,
            rejoin: None,
            liars: Liars::default(),
            removed_by: BTreeMap::new(),
        }
    }

    /// The same for a system with a table `[membership]`.
    pub fn with_membership(self, rules: Option<Membership>) -> Self {
        Operator { rejoin: rules.map(Rejoin::new), ..self }
    }

    /// The client that it speaks as.
    pub fn client(&self) -> ClientIndex {
        self.client
    }

    /// A fault wants another leader.
    pub fn transfer(&mut self, fault: FaultId, to: NodeId) {
        self.take(fault, What::Transfer { to, is_done: false });
    }

    /// A fault wants a node to do this.
    pub fn act(&mut self, fault: FaultId, request: &'static str, fields: Json, node: NodeId) {
        self.take(fault, What::Act { request, fields, node, is_done: false });
    }

    /// A fault wants these members, one membership after the other.
    pub fn change_members(&mut self, fault: FaultId, steps: Vec<Members>) {
        self.take(fault, What::Members { steps, at: 0 });
    }

    /// Sends the requests of a fault to this node, without waiting for an outstanding reply.
    pub fn direct(&mut self, now: Nanos, fault: FaultId, node: &NodeId) {
        if let Some(errand) = self.errands.iter_mut().find(|errand| errand.fault == fault) {
            errand.node = self.nodes.iter().position(|id| id == node);
        }
        self.hint = None;
        if let Some(asked) = &mut self.asked {
            asked.until = asked.until.min(now);
        }
    }

    /// Whether a fault has a request that was not granted yet.
    pub fn is_pending(&self, fault: FaultId) -> bool {
        self.errands.iter().any(|errand| errand.fault == fault && !errand.is_effective)
    }

    fn take(&mut self, fault: FaultId, what: What) {
        self.errands.push(Errand { fault, what, is_effective: false, node: None });
    }

    /// A fault is healed. If nothing came of its errand: why, as far as known.
    pub fn drop_errand(&mut self, fault: FaultId) -> Option<String> {
        self.liars.end(fault);
        let at = self.errands.iter().position(|errand| errand.fault == fault)?;
        let errand = self.errands.remove(at);
        let why = || self.refusal.clone().unwrap_or_else(|| "nobody was asked in time".to_owned());
        (!errand.is_effective).then(why)
    }

    /// What is to be asked now, if anything. A liar that is down gets only every third request.
    fn wish(&self, now: Nanos) -> Option<(About, Asking)> {
        let lie = self.liars.wish(self.sent / 3).map(|(node, request)| {
            (About::Lie, Asking { request, node: self.nodes.iter().position(|id| id == node) })
        });
        match self.sent.is_multiple_of(3) {
            true => lie.or_else(|| self.wish_of_errands(now)),
            false => self.wish_of_errands(now).or(lie),
        }
    }

    /// Actions, and leaders and members in turn.
    fn wish_of_errands(&self, now: Nanos) -> Option<(About, Asking)> {
        // An action on a removed node fails until the node is added again.
        let members_first = self.rejoin.is_some()
            && !self.sent.is_multiple_of(2)
            && self.wish_for_members(now).is_some();
        if !members_first && let Some(wish) = self.wish_for_action() {
            return Some(wish);
        }
        let (leader, members) = (|| self.wish_for_leader(), || self.wish_for_members(now));
        let (about, request) = match self.sent.is_multiple_of(2) {
            true => leader().or_else(members),
            false => members().or_else(leader),
        }?;
        let is_its = |errand: &&Errand| matches!(about, About::Members(Some(fault), _) if fault == errand.fault);
        let node = self.errands.iter().find(is_its).and_then(|errand| errand.node);
        let node = node.map(|node| self.hint.unwrap_or(node));
        Some((about, Asking { request: request.into(), node }))
    }

    fn wish_for_action(&self) -> Option<(About, Asking)> {
        self.errands.iter().find_map(|errand| match &errand.what {
            What::Act { request, fields, node, is_done: false } => {
                let node = self.nodes.iter().position(|one| one == node);
                let request = AnyRequest::new(request, fields.clone());
                Some((About::Act(errand.fault), Asking { request, node }))
            }
            _ => None,
        })
    }

    fn wish_for_leader(&self) -> Option<(About, Request)> {
        self.errands.iter().find_map(|errand| match &errand.what {
            What::Transfer { to, is_done: false } => {
                let request = Request::TransferLeader { to: to.clone() };
                Some((About::Transfer(errand.fault), request))
            }
            _ => None,
        })
    }

    fn wish_for_members(&self, now: Nanos) -> Option<(About, Request)> {
        let (fault, wanted) = self.wanted();
        if self.members.as_ref().is_some_and(|(members, at)| {
            *members == wanted
                && (!self.has_stray || now < at.saturating_add(nanos(limits::ASSERT)))
        }) {
            return None;
        }
        let Members { voters, learners } = wanted.clone();
        Some((About::Members(fault, wanted), Request::ChangeMembers { voters, learners }))
    }

    /// The members to be, and the fault that wants them.
    fn wanted(&self) -> (Option<FaultId>, Members) {
        let latest = self.errands.iter().rev().find_map(|errand| match &errand.what {
            What::Members { steps, at } => Some((Some(errand.fault), steps[*at].clone())),
            What::Transfer { .. } | What::Act { .. } => None,
        });
        latest
            .unwrap_or_else(|| (None, Members { voters: self.nodes.clone(), learners: Vec::new() }))
    }

    /// When it has something to do.
    pub fn next_wakeup(&self) -> Option<Nanos> {
        let restart = self.rejoin.as_ref().and_then(Rejoin::next_wakeup);
        restart.into_iter().chain(self.next_request()).min()
    }

    fn next_request(&self) -> Option<Nanos> {
        if let Some(asked) = &self.asked {
            let limit = if asked.is_abandoned { nanos(limits::ABANDON) } else { 0 };
            return Some(asked.until.saturating_add(limit));
        }
        if self.wish(self.due).is_some() {
            return Some(self.due);
        }
        let (_, said_at) = self.members.as_ref().filter(|_| self.has_stray)?;
        Some(said_at.saturating_add(nanos(limits::ASSERT)).max(self.due))
    }

    /// Whether the end of a request that was given up is long overdue.
    pub fn is_stuck(&self, now: Nanos) -> bool {
        self.asked.as_ref().is_some_and(|asked| {
            asked.is_abandoned && now >= asked.until.saturating_add(nanos(limits::ABANDON))
        })
    }

    /// Asks, or gives up waiting.
    pub fn advance(&mut self, now: Nanos, leader: Option<usize>, out: &mut Vec<Action>) {
        if let Some(asked) = &mut self.asked {
            if now >= asked.until && !asked.is_abandoned {
                asked.is_abandoned = true;
                out.push(Action::Abandon { client: self.client, msg_id: asked.msg_id });
            }
            return;
        }
        if now < self.due {
            return;
        }
        let Some((about, Asking { mut request, node: wanted })) = self.wish(now) else { return };
        if let (About::Members(fault, members), Some(rejoin)) = (&about, &mut self.rejoin) {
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
        let (msg_id, client) = (self.next_msg_id, self.client);
        self.next_msg_id += 1;
        // A node that claims to lead may be wrong or out of reach, so others are asked, too.
        let any = self.sent % self.nodes.len();
        let known = self.hint.take().or(leader).filter(|_| self.sent % 3 != 2);
        self.sent += 1;
        let node = wanted.or(known).unwrap_or(any);
        let until = now.saturating_add(self.patience);
        self.asked = Some(Asked { msg_id, node, about, until, is_abandoned: false });
        let node = self.nodes[node].clone();
        out.push(Action::Try { client, node, msg_id, request });
    }

    /// A node has answered.
    pub fn answered(&mut self, now: Nanos, msg_id: u64, reply: &Reply) -> Option<Evidence> {
        let asked = self.end_request(now, msg_id)?;
        let node = self.nodes[asked.node].clone();
        match (asked.about, reply) {
            (About::Transfer(fault), Reply::TransferLeaderOk {}) => {
                let errand = self.errands.iter_mut().find(|errand| errand.fault == fault)?;
                let What::Transfer { to, is_done } = &mut errand.what else { return None };
                if *to == node {
                    // It leads anyway, and has nothing to take over: the next one may.
                    *to = self.nodes[(asked.node + 1) % self.nodes.len()].clone();
                    return None;
                }
                *is_done = true;
                errand.is_effective = true;
                Some((fault, json!({ "effective": true, "leads": to, "said_by": node })))
            }
            (About::Members(fault, members), Reply::ChangeMembersOk {}) => {
                self.members = Some((members.clone(), now));
                if let Some(rejoin) = &mut self.rejoin {
                    rejoin.committed(now, &members, !self.has_stray);
                }
                let fault = fault?;
                let errand = self.errands.iter_mut().find(|errand| errand.fault == fault)?;
                let What::Members { steps, at } = &mut errand.what else { return None };
                errand.is_effective = true;
                if *at + 1 < steps.len() {
                    *at += 1;
                    self.due = now;
                }
                Some((fault, json!({ "effective": true, "members": members, "said_by": node })))
            }
            (about, Reply::Error { code, text, leader }) => {
                self.refusal = Some(format!("{node} answered with error {code}: {text}"));
                self.hint = self.nodes.iter().position(|node| Some(node) == leader.as_ref());
                // A removed leader may name itself forever.
                self.self_hints =
                    if self.hint == Some(asked.node) { self.self_hints + 1 } else { 0 };
                self.hint.take_if(|_| self.self_hints > limits::SELF_HINTS);
                if !error_code::is_definite(*code) {
                    self.lose_sight(&about);
                }
                None
            }
            (about, _) => {
                self.refusal = Some(format!("{node} gave an answer to another question"));
                self.lose_sight(&about);
                None
            }
        }
    }

    /// Takes an answer that the node contract does not define: to an action, of a liar, or in a
    /// replacement.
    pub fn answered_other(
        &mut self,
        now: Nanos,
        msg_id: u64,
        body: &Map<String, Json>,
    ) -> Option<Evidence> {
        if let About::Lie = self.asked.as_ref()?.about {
            let asked = self.end_request(now, msg_id)?;
            return self.liars.answered(&self.nodes[asked.node], body);
        }
        let About::Members(..) = self.asked.as_ref()?.about else { return self.acted(now, msg_id) };
        let [kind, node] =
            ["type", "node"].map(|key| body.get(key).and_then(Json::as_str).unwrap_or_default());
        if kind == "change_members_ok" {
            return self.answered(now, msg_id, &Reply::ChangeMembersOk {});
        }
        self.end_request(now, msg_id)?;
        if !self.rejoin.as_mut()?.direct(kind, &node.into()) {
            self.refusal = Some(format!("unexpected answer `{kind}` for node `{node}`"));
            return None;
        }
        let fault = *self.removed_by.get(&NodeId::new(node))?;
        if let Some(errand) = self.errands.iter_mut().find(|errand| errand.fault == fault) {
            errand.is_effective = true;
        }
        Some((fault, json!({ "effective": true, kind: node })))
    }

    /// A node has done what it was asked to.
    fn acted(&mut self, now: Nanos, msg_id: u64) -> Option<Evidence> {
        let asked = self.end_request(now, msg_id)?;
        let About::Act(fault) = asked.about else { return None };
        let errand = self.errands.iter_mut().find(|errand| errand.fault == fault)?;
        if let What::Act { is_done, .. } = &mut errand.what {
            *is_done = true;
        }
        errand.is_effective = true;
        Some((fault, json!({ "effective": true, "said_by": self.nodes[asked.node] })))
    }

    /// A request ended without an answer.
    pub fn try_ended(&mut self, now: Nanos, msg_id: u64, sent: bool, why: &str) {
        let Some(asked) = self.end_request(now, msg_id) else { return };
        self.refusal = Some(format!("no answer of {}: {why}", self.nodes[asked.node]));
        if sent {
            self.lose_sight(&asked.about);
        }
    }

    fn end_request(&mut self, now: Nanos, msg_id: u64) -> Option<Asked> {
        let asked = self.asked.take_if(|asked| asked.msg_id == msg_id)?;
        self.due = now.saturating_add(nanos(limits::OPERATOR_PAUSE));
        Some(asked)
    }

    /// A request may take effect at any time, or never.
    fn lose_sight(&mut self, about: &About) {
        if let About::Members(..) = about {
            self.members = None;
            // A program that replaces members settles its earlier requests before it confirms one.
            self.has_stray = !self.rejoin.as_ref().is_some_and(Rejoin::replaces);
        }
    }

    /// What keeps the cluster from having all nodes as voters, as far as known; `None` if it has.
    pub fn unmet(&self) -> Option<String> {
        let is_whole = self.members.as_ref().is_some_and(|(members, _)| {
            members.learners.is_empty() && members.voters == self.nodes
        });
        (!is_whole).then(|| {
            format!(
                "the members could not be made all nodes again: {}",
                self.refusal.as_deref().unwrap_or("nobody has answered yet")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::any::AnyRequest;

    use super::*;

    const MS: Nanos = 1_000_000;

    fn operator() -> Operator {
        let nodes = ["n1", "n2", "n3"].map(NodeId::new).to_vec();
        Operator::new(4, nodes, &Timing::default())
    }

    fn members(voters: &[&str]) -> Members {
        Members { voters: voters.iter().map(|&id| id.into()).collect(), learners: Vec::new() }
    }

    /// What it asks now, and which node.
    fn asks(operator: &mut Operator, now: Nanos) -> Option<(u64, NodeId, Request)> {
        let mut out = Vec::new();
        operator.advance(now, Some(0), &mut out);
        match out.pop() {
            Some(Action::Try { client: 4, node, msg_id, request: AnyRequest::Known(request) }) => {
                Some((msg_id, node, request))
            }
            None => None,
            other => panic!("{other:?}"),
        }
    }

    fn voters(asked: Option<(u64, NodeId, Request)>) -> (u64, Vec<NodeId>) {
        match asked {
            Some((msg_id, _, Request::ChangeMembers { voters, .. })) => (msg_id, voters),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_node_that_keeps_naming_itself_does_not_hide_the_leader() {
        let mut operator = operator();
        operator.change_members(FaultId(1), vec![members(&["n1"])]);
        let stale = Reply::Error { code: 11, text: String::new(), leader: Some("n3".into()) };
        let asked = (0..limits::SELF_HINTS + 5).map(|_| {
            let now = operator.next_wakeup().unwrap();
            let (msg_id, node, _) = asks(&mut operator, now).unwrap();
            operator.answered(now, msg_id, &stale);
            node
        });
        assert!(asked.skip(1).any(|node| node.as_str() == "n1"));
    }

    #[test]
    fn members_are_asked_for_step_by_step_and_made_whole_after_the_fault() {
        let mut operator = operator();
        assert_eq!((operator.next_wakeup(), operator.unmet()), (None, None));
        let (few, one) = (members(&["n1", "n2"]), members(&["n2"]));
        operator.change_members(FaultId(7), vec![few.clone(), one.clone()]);
        for step in [few, one] {
            let now = operator.next_wakeup().unwrap();
            let (msg_id, wanted) = voters(asks(&mut operator, now));
            assert_eq!(wanted, step.voters);
            let evidence = operator.answered(now, msg_id, &Reply::ChangeMembersOk {}).unwrap();
            assert_eq!((evidence.0, &evidence.1["effective"]), (FaultId(7), &json!(true)));
            assert!(operator.unmet().is_some());
        }
        assert_eq!(operator.next_wakeup(), None);
        assert_eq!(operator.drop_errand(FaultId(7)), None);
        let now = operator.next_wakeup().unwrap();
        let (msg_id, wanted) = voters(asks(&mut operator, now));
        assert_eq!(wanted.len(), 3);
        assert!(operator.answered(now, msg_id, &Reply::ChangeMembersOk {}).is_none());
        assert_eq!((operator.unmet(), operator.next_wakeup()), (None, None));
    }

    #[test]
    fn what_was_lost_sight_of_is_settled_by_asking_again_and_again() {
        let mut operator = operator();
        operator.change_members(FaultId(1), vec![members(&["n1"])]);
        let (msg_id, _) = voters(asks(&mut operator, 0));
        operator.try_ended(MS, msg_id, true, "timeout");
        assert!(operator.drop_errand(FaultId(1)).unwrap().contains("timeout"));
        assert!(operator.unmet().is_some(), "it may have taken effect");
        for _ in 0..3 {
            let now = operator.next_wakeup().unwrap();
            let (msg_id, wanted) = voters(asks(&mut operator, now));
            assert_eq!(wanted.len(), 3);
            operator.answered(now, msg_id, &Reply::ChangeMembersOk {});
            assert_eq!(operator.unmet(), None);
        }
    }

    #[test]
    fn what_was_refused_or_never_sent_has_changed_nothing() {
        let mut operator = operator();
        operator.change_members(FaultId(1), vec![members(&["n1"])]);
        let (msg_id, _) = voters(asks(&mut operator, 0));
        operator.try_ended(MS, msg_id, false, "refused");
        let now = operator.next_wakeup().unwrap();
        let (msg_id, _) = voters(asks(&mut operator, now));
        let (text, leader) = ("a change is under way".to_owned(), Some("n3".into()));
        operator.answered(now, msg_id, &Reply::Error { code: 11, text, leader });
        assert!(operator.drop_errand(FaultId(1)).unwrap().contains("under way"));
        assert_eq!((operator.unmet(), operator.next_wakeup()), (None, None));
    }

    #[test]
    fn a_node_that_leads_anyway_hands_over_to_the_next() {
        let mut operator = operator();
        operator.transfer(FaultId(2), "n1".into());
        let (msg_id, node, _) = asks(&mut operator, 0).unwrap();
        assert_eq!(node, "n1".into());
        assert_eq!(operator.answered(0, msg_id, &Reply::TransferLeaderOk {}), None);
        let now = operator.next_wakeup().unwrap();
        let (msg_id, _, request) = asks(&mut operator, now).unwrap();
        assert_eq!(request, Request::TransferLeader { to: "n2".into() });
        let (_, evidence) = operator.answered(now, msg_id, &Reply::TransferLeaderOk {}).unwrap();
        assert_eq!((&evidence["effective"], &evidence["leads"]), (&json!(true), &json!("n2")));
        assert_eq!((operator.drop_errand(FaultId(2)), operator.next_wakeup()), (None, None));
    }

    #[test]
    fn an_answer_that_does_not_come_is_given_up() {
        let mut operator = operator();
        operator.transfer(FaultId(2), "n3".into());
        let (msg_id, ..) = asks(&mut operator, 0).unwrap();
        let until = operator.next_wakeup().unwrap();
        let mut out = Vec::new();
        operator.advance(until, None, &mut out);
        assert!(matches!(out[..], [Action::Abandon { client: 4, .. }]));
        let overdue = operator.next_wakeup().unwrap();
        assert!(!operator.is_stuck(until) && operator.is_stuck(overdue));
        operator.try_ended(until, msg_id, true, "timeout");
        assert!(!operator.is_stuck(overdue));
        assert_eq!(operator.unmet(), None, "a transfer changes no members");
    }
}
