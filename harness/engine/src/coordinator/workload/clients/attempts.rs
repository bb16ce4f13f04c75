//! The attempts of a pending operation: replies, retries and resends.
//!
//! A definite refusal leads to another attempt with a new message id, until the operation times
//! out. An attempt that was sent and not answered completes the operation as `info`, and the client
//! continues as a new process.
//!
//! If the system deduplicates requests (`retry_safe`), half of the unanswered attempts are first
//! resent under the same id, as client libraries do. An answer to the resend counts, but a refusal
//! no longer proves failure.
//!
//! Invariant: an operation completes as `fail` only if none of its attempts can have taken effect.

use cluster::manifest::{Response, is_observation};
use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use results::ops::Effect;
use workloads::generator::Generators;
use workloads::{Operation, Outcome, ReplyOutcome};

use super::{Clients, Mode, Served};
use crate::coordinator::event::{Action, ClientIndex, Nanos};
use crate::coordinator::limits;
use crate::coordinator::nodes::ms;
use crate::coordinator::progress::answers::Refusal;
use crate::coordinator::workload::client::{PendingOp, Stage};

/// The probability that a client stays with a node that did not answer.
const STAY_SHARE: f64 = 0.5;

/// The probability that an unanswered request is resent, if the system is `retry_safe`.
const RESEND_SHARE: f64 = 0.5;

impl Clients {
    pub(super) fn send_attempt(
        &mut self,
        at: ClientIndex,
        workload: &Generators,
        out: &mut Vec<Action>,
    ) {
        let client = &mut self.clients[at];
        let Some(current) = &mut client.current else { return };
        let msg_id = match current.msg_ids.last() {
            Some(&asked) if current.is_resend => asked,
            _ => {
                current.msg_ids.push(client.next_msg_id);
                client.next_msg_id += 1;
                client.next_msg_id - 1
            }
        };
        current.stage = Stage::InFlight { abandoned: None };
        out.push(Action::Attempt {
            client: at,
            node: self.plan.nodes[current.node].clone(),
            msg_id,
            request: client.sessions.attempt(current, workload.request(at, &current.operation)),
        });
    }

    /// Handles the reply to an attempt. Returns the operation if it succeeded, and a breach if the
    /// reply violates the node contract.
    pub fn answered(
        &mut self,
        at: ClientIndex,
        msg_id: u64,
        reply: &AnyReply,
        now: Nanos,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) -> (Option<Served>, Option<(NodeId, String)>) {
        let Some(current) = self.current_attempt(at, msg_id) else { return (None, None) };
        let (invoked_at, is_write) = (current.invoked_at, current.operation.f == "write");
        let node = current.node;

        let interpreted = workload.interpret(at, &current.operation, reply);
        let response = match &interpreted {
            ReplyOutcome::Done(Outcome::Ok(_)) => Response::Served,
            ReplyOutcome::Done(Outcome::Fail(why)) if is_observation(why) => Response::Served,
            ReplyOutcome::Done(Outcome::Fail(_)) | ReplyOutcome::Retry(_) => Response::Refused,
            // A client program reports its own timeout in this way.
            ReplyOutcome::Done(Outcome::Info(_)) | ReplyOutcome::Breach(_) => Response::Silent,
        };
        self.record_response(at, response, now, workload);

        let Some(current) = self.current_attempt(at, msg_id) else { return (None, None) };
        match interpreted {
            ReplyOutcome::Done(outcome) => {
                let outcome = match outcome {
                    Outcome::Fail(why) => current.refused(why),
                    other => other,
                };
                let operation = current.operation.clone();
                self.answers.answered(at % workload.count(), &operation, invoked_at);
                let served = matches!(outcome, Outcome::Ok(_)).then_some(Served { invoked_at });
                self.is_serving[node] |= served.is_some();
                if served.is_some() && is_write {
                    self.writer = self.plan.follows_writes.then(|| self.plan.nodes[node].clone());
                }

                let client = &mut self.clients[at];
                if served.is_some() && client.home != node {
                    (client.home, client.former_home) = (node, client.home);
                }
                // A backup's refusal is indeterminate unless the user has given its pattern. Try
                // other nodes, so that the primary is found.
                if self.plan.has_command_lines
                    && matches!(outcome, Outcome::Info(_))
                    && client.home == node
                {
                    client.home = client.next_draw().below(self.plan.nodes.len() as u64) as usize;
                }

                self.complete(at, outcome, now, workload, out);
                (served, None)
            }

            ReplyOutcome::Retry(why) => {
                let leader = match reply {
                    AnyReply::Known(Reply::Error { leader, .. }) => leader.clone(),
                    _ => None,
                };
                let hint = self.plan.nodes.iter().position(|id| Some(id) == leader.as_ref());
                let hint = hint.filter(|&hint| hint != node);
                self.is_serving[node] &= hint.is_none();
                self.answers.refusal = Some(Refusal { leader });
                self.retry(at, hint, why, now, workload, out);
                (None, None)
            }

            ReplyOutcome::Breach(what) => {
                let node = self.plan.nodes[node].clone();
                let outcome = Outcome::Info(format!("node-contract: {what}"));
                self.complete(at, outcome, now, workload, out);
                (None, Some((node, what)))
            }
        }
    }

    /// Handles an attempt that ended without a reply.
    #[expect(clippy::too_many_arguments, reason = "the parts of one event, and the context")]
    pub fn attempt_ended(
        &mut self,
        at: ClientIndex,
        msg_id: u64,
        sent: bool,
        why: &str,
        now: Nanos,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        if self.current_attempt(at, msg_id).is_none() {
            return;
        }
        self.record_response(at, Response::Silent, now, workload);
        if sent {
            // The outcome is indeterminate. Some clients move to a random node. The others stay, so
            // that an isolated node keeps accepting writes that its peers lack.
            let tried = self.clients[at].current.as_ref().map(|current| current.node);
            let mut draw = self.clients[at].next_draw();
            let (stays, any) =
                (draw.chance(STAY_SHARE), draw.below(self.plan.nodes.len() as u64) as usize);
            self.clients[at].home = tried.filter(|_| stays).unwrap_or(any);
            if !self.resend(at, now, workload, out) {
                self.complete(at, Outcome::Info(why.to_owned()), now, workload, out);
            }
        } else {
            self.retry(at, None, why.to_owned(), now, workload, out);
        }
    }

    fn record_response(
        &mut self,
        at: ClientIndex,
        response: Response,
        now: Nanos,
        workload: &Generators,
    ) {
        let Some(current) = &self.clients[at].current else { return };
        let node = &self.plan.nodes[current.node];
        if let Some(nodes) = &mut self.answers.nodes {
            let is_bound = workload.home(at, self.plan.nodes.len(), false).is_some();
            nodes.record(node, response, now >= self.healed_at, is_bound);
        }

        // A script cannot ask a node again.
        if !self.source.is_scripted() {
            let is_write = self.is_write(current.operation.f, &current.operation.value);
            self.answers.refusals.record(node, is_write, response);
        }
    }

    /// Whether a node that serves this operation accepts writes.
    pub fn is_write(&self, f: &str, argument: &serde_json::Value) -> bool {
        self.plan.reads.effect(f, argument) == Effect::Write
    }

    /// The node to which the operation or its client is pinned, if any.
    pub(super) fn home(
        &self,
        at: ClientIndex,
        operation: &Operation,
        workload: &Generators,
    ) -> Option<usize> {
        let position = |name| self.plan.nodes.iter().position(|id| id.as_str() == name);
        let named = workload.node(at, operation).or_else(|| workload.node_of_client(at));
        named
            .and_then(position)
            .or_else(|| workload.home(at, self.plan.nodes.len(), self.mode == Mode::Finishing))
            .filter(|node| !self.excluded.contains(node) || workload.reads_replicas(at))
    }

    fn current_home(&self, at: ClientIndex, workload: &Generators) -> Option<usize> {
        self.home(at, &self.clients[at].current.as_ref()?.operation, workload)
    }

    /// Resends an unanswered request, at most once and with probability [`RESEND_SHARE`]. Returns
    /// whether it did.
    fn resend(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &Generators,
        out: &mut Vec<Action>,
    ) -> bool {
        let may_resend = self.plan.retry_safe && self.mode == Mode::Working;
        let home = self.current_home(at, workload);
        let client = &mut self.clients[at];
        let is_drawn = client.next_draw().chance(RESEND_SHARE);
        let Some(current) = client.current.as_mut().filter(|current| !current.is_resend) else {
            return false;
        };
        if !may_resend || !is_drawn {
            return false;
        }
        current.is_resend = true;
        if home.is_none() {
            current.node = client.home;
        }
        current.deadline = now.saturating_add(self.timeout);
        self.send_attempt(at, workload, out);
        true
    }

    /// The node of an attempt in flight, and the invocation time of its operation.
    pub fn attempt(&self, at: ClientIndex, msg_id: u64) -> Option<(NodeId, Nanos)> {
        self.current_attempt(at, msg_id).map(|it| (self.plan.nodes[it.node].clone(), it.invoked_at))
    }

    /// The client's pending operation, if `msg_id` identifies its attempt in flight.
    fn current_attempt(&self, at: ClientIndex, msg_id: u64) -> Option<&PendingOp> {
        self.clients.get(at)?.current.as_ref().filter(|current| {
            matches!(current.stage, Stage::InFlight { .. })
                && current.msg_ids.last() == Some(&msg_id)
        })
    }

    /// Retries after an attempt that definitely had no effect: at once at a hinted leader, else at
    /// another node after a back-off. Completes the operation if it has timed out.
    fn retry(
        &mut self,
        at: ClientIndex,
        hint: Option<usize>,
        why: String,
        now: Nanos,
        workload: &mut Generators,
        out: &mut Vec<Action>,
    ) {
        let nodes = self.plan.nodes.len() as u64;
        let home = self.current_home(at, workload);
        let client = &mut self.clients[at];
        let mut draw = client.next_draw();
        let Some(current) = &mut client.current else { return };
        // A retry would move the process to another connection.
        let is_bound = current.turn.as_ref().is_some_and(|it| it.continues_session);
        let Some(backoff) = self.plan.backoff.filter(|_| now < current.deadline && !is_bound)
        else {
            let outcome = current.refused(why);
            self.complete(at, outcome, now, workload, out);
            return;
        };
        if home.is_some() {
            // The operation is pinned: another node would answer from a different replica.
        } else if let Some(leader) = hint {
            current.node = leader;
            current.hints += 1;
            if current.hints <= limits::HINTS_FOLLOWED_AT_ONCE {
                self.send_attempt(at, workload, out);
                return;
            }
        } else if nodes > 1 {
            let step = 1 + draw.below(nodes - 1);
            let other = ((current.node as u64 + step) % nodes) as usize;
            current.node =
                self.plan.rerouted(&current.operation, other, true, &self.excluded, &mut draw);
        }
        let factor = if self.plan.has_command_lines { limits::COMMAND_BACKOFF } else { 1 };
        let prompt = ms(draw.range(limits::RETRY_PAUSE_MS) * backoff * factor);
        current.back_offs += 1;
        let doublings = current.back_offs.saturating_sub(limits::PROMPT_BACK_OFFS);
        let doubled = prompt.saturating_mul(2_u64.saturating_pow(doublings));
        let pause = doubled.min(self.timeout / limits::BACK_OFF_DIVISOR).max(prompt);
        current.stage = Stage::BackingOff { until: now.saturating_add(pause), why };
    }

    /// Ends the long back-offs after a heal or an election. Many bugs show only to the first requests
    /// after those.
    pub fn retry_promptly(&mut self, now: Nanos) {
        for current in self.clients.iter_mut().filter_map(|it| it.current.as_mut()) {
            if std::mem::take(&mut current.back_offs) > limits::PROMPT_BACK_OFFS
                && let Stage::BackingOff { until, .. } = &mut current.stage
            {
                *until = now.min(*until);
            }
        }
    }
}
