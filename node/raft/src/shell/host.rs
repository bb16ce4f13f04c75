//! The glue between the core and a shell: turns requests into inputs, and dispatches effects.
//!
//! Each shell implements [`EffectSink`] to execute the effects on its sockets, pipes and threads.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::{Body, Envelope, Reply, Request, Status};
use protocol::trace::TraceKind;

use super::state_lines::{self, StateLines};
use crate::core::{
    Change, ClientRequest, Command, Draft, Effect, Finished, Input, Message, Raft, Record,
    RequestToken, Restored, Setup, Term, Ticket,
};

use super::client_codec::{self, ClientMessage, RequestBody, Watch};
use super::error::NodeError;
use super::features;
use super::launch::NodeLaunch;

/// Executes the core's effects, in call order.
pub trait EffectSink {
    /// Identifies where to send a reply.
    type ReplyRoute;

    /// Writes a record; it need not be durable yet.
    fn persist(&mut self, record: Record) -> Result<(), NodeError>;
    /// Makes all records so far durable. The shell must then call [`Host::on_synced`].
    fn sync(&mut self, ticket: Ticket) -> Result<(), NodeError>;
    /// Saves a snapshot, independently of the log. The shell must then call
    /// [`Host::on_snapshot_saved`].
    fn save_snapshot(&mut self, draft: Draft) -> Result<(), NodeError>;
    fn trace(&mut self, term: Term, kind: TraceKind) -> Result<(), NodeError>;
    /// Sends a message to a peer. It may be lost.
    fn send(&mut self, to: &NodeId, message: &Message) -> Result<(), NodeError>;
    fn reply(
        &mut self,
        route: Self::ReplyRoute,
        reply: &Envelope<Body<AnyReply>>,
    ) -> Result<(), NodeError>;
}

/// The core and its pending client requests.
#[derive(Debug)]
pub struct Host<W> {
    id: NodeId,
    /// All nodes, sorted.
    all: Vec<NodeId>,
    raft: Raft,
    pending: BTreeMap<RequestToken, PendingRequest<W>>,
    tokens: u64,
    /// Role and term as last logged.
    logged: (&'static str, Term),
    states: Option<StateLines>,
}

#[derive(Debug)]
struct PendingRequest<W> {
    client: NodeId,
    msg_id: u64,
    route: W,
}

impl<W> Host<W> {
    /// Starts the core from recovered state. The caller must then execute its first effects.
    pub fn new(launch: &NodeLaunch, restored: Restored, now: Duration) -> Host<W> {
        let config = &launch.config;
        tracing::info!(
            node = %config.id,
            incarnation = config.incarnation,
            term = restored.term.0,
            entries = restored.entries.len(),
            bugs = ?config.bugs,
            "started"
        );
        let setup = Setup {
            id: config.id.clone(),
            voters: launch.all_ids(),
            timing: launch.timing,
            compaction: launch.compaction,
            lease_drift_permille: launch.lease_drift_permille,
            bugs: launch.bugs,
            seed: launch.core_seed(),
            has_steady_timeouts: launch.has_steady_timeouts,
        };
        Host {
            id: config.id.clone(),
            all: launch.all_ids(),
            raft: Raft::new(setup, restored, now),
            pending: BTreeMap::new(),
            tokens: 0,
            logged: ("follower", Term(0)),
            states: std::env::var_os(state_lines::VARIABLE).map(|_| StateLines::default()),
        }
    }

    /// The core's next timer deadline.
    pub fn wake_at(&self) -> Duration {
        self.raft.wake_at()
    }

    /// Ticks the core if a timer is due.
    pub fn on_time(&mut self, now: Duration) {
        if now >= self.raft.wake_at() {
            self.raft.handle(now, Input::Tick);
        }
    }

    /// Begins a shutdown. A leader transfers its leadership.
    pub fn retire(&mut self, now: Duration) {
        self.raft.handle(now, Input::Retire);
    }

    /// Whether no request is pending and no leadership transfer is in progress.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty() && !self.raft.is_handing_over()
    }

    /// Reports that all writes up to `ticket` are durable.
    pub fn on_synced(&mut self, now: Duration, ticket: Ticket) {
        self.raft.handle(now, Input::Synced(ticket));
    }

    /// Reports that the requested snapshot is durable.
    pub fn on_snapshot_saved(&mut self, now: Duration, finished: Finished) {
        self.raft.handle(now, Input::SnapshotSaved(finished));
    }

    pub fn on_message(&mut self, now: Duration, from: NodeId, message: Message) {
        self.raft.handle(now, Input::Message { from, message });
    }

    /// Passes a client's request to the core, or answers it locally if it needs no consensus.
    ///
    /// # Errors
    /// The sink failed to send a local reply.
    pub fn on_request(
        &mut self,
        now: Duration,
        message: ClientMessage,
        route: W,
        sink: &mut impl EffectSink<ReplyRoute = W>,
    ) -> Result<(), NodeError> {
        let ClientMessage { client, msg_id, request } = message;
        let propose = |change| ClientRequest::Propose(Command::new(client.clone(), msg_id, change));
        let request = match request {
            RequestBody::Change(change) => propose(Change::Object(change)),
            RequestBody::Watch(Watch { key, after }) => ClientRequest::Watch { key, after },
            RequestBody::Known(Request::Read { key }) => ClientRequest::Read(key),
            RequestBody::Known(Request::Write { key, value }) => {
                propose(Change::Write { key, value })
            }
            RequestBody::Known(Request::Cas { key, from, to }) => {
                propose(Change::Cas { key, from, to })
            }
            RequestBody::Known(Request::TransferLeader { to }) => {
                ClientRequest::TransferLeader { to }
            }
            RequestBody::Known(Request::ChangeMembers { voters, learners })
                if voters.iter().chain(&learners).all(|id| self.all.contains(id)) =>
            {
                ClientRequest::ChangeMembers { voters, learners }
            }
            RequestBody::Known(local) => {
                let payload = self.answer_locally(local);
                let envelope = self.envelope(client, msg_id, payload);
                return sink.reply(route, &envelope);
            }
        };
        self.tokens += 1;
        let token = RequestToken(self.tokens);
        self.pending.insert(token, PendingRequest { client, msg_id, route });
        self.raft.handle(now, Input::Request { token, request });
        Ok(())
    }

    /// Answers the requests that need no leader.
    fn answer_locally(&self, request: Request) -> Reply {
        match request {
            Request::Hello { .. } => {
                Reply::HelloOk { version: protocol::PROTOCOL_VERSION, features: features() }
            }
            Request::Status {} => {
                let status = self.raft.status();
                Reply::StatusOk(Status {
                    role: status.role.to_owned(),
                    term: status.term.0,
                    leader: status.leader,
                    commit: status.commit.0,
                    applied: status.applied.0,
                })
            }
            Request::Init { node_id, mut node_ids, .. } => {
                node_ids.sort();
                if node_id == self.id && node_ids == self.all {
                    return Reply::InitOk {};
                }
                Reply::Error {
                    code: protocol::error_code::MALFORMED_REQUEST,
                    text: format!("this is {} of {:?}, as launched", self.id, self.all),
                    leader: None,
                }
            }
            Request::ChangeMembers { .. } => Reply::Error {
                code: protocol::error_code::MALFORMED_REQUEST,
                text: format!("members can be {:?}, as launched", self.all),
                leader: None,
            },
            Request::Read { .. }
            | Request::Write { .. }
            | Request::Cas { .. }
            | Request::TransferLeader { .. } => {
                unreachable!("the caller gives these to the core")
            }
        }
    }

    fn envelope(
        &self,
        client: NodeId,
        msg_id: u64,
        payload: impl Into<AnyReply>,
    ) -> Envelope<Body<AnyReply>> {
        let body = Body { msg_id: None, in_reply_to: Some(msg_id), payload: payload.into() };
        Envelope { src: self.id.clone(), dest: client, body }
    }

    /// Executes the core's pending effects in order.
    ///
    /// # Errors
    /// The sink's first error, which is fatal.
    pub fn execute_effects(
        &mut self,
        sink: &mut impl EffectSink<ReplyRoute = W>,
    ) -> Result<(), NodeError> {
        for effect in self.raft.take_effects() {
            if matches!(effect, Effect::Send { .. } | Effect::Reply { .. }) {
                self.print_state();
            }
            match effect {
                Effect::Persist(record) => sink.persist(record)?,
                Effect::Sync(ticket) => sink.sync(ticket)?,
                Effect::SaveSnapshot(draft) => sink.save_snapshot(*draft)?,
                Effect::Trace { term, kind } => match &mut self.states {
                    Some(states) => states.push(term, kind),
                    None => sink.trace(term, kind)?,
                },
                Effect::Send { to, message } => sink.send(&to, &message)?,
                Effect::Reply { token, answer } => {
                    if let Some(pending) = self.pending.remove(&token) {
                        let payload = client_codec::reply_to(answer);
                        let envelope = self.envelope(pending.client, pending.msg_id, payload);
                        sink.reply(pending.route, &envelope)?;
                    }
                }
            }
        }
        self.print_state();
        Ok(())
    }

    fn print_state(&mut self) {
        if let Some(line) = self.states.as_mut().and_then(StateLines::take) {
            // The harness notices a lost line by its `seq`.
            let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
        }
    }

    /// Logs a change of role or term.
    pub fn log_role(&mut self) {
        let status = self.raft.status();
        if self.logged != (status.role, status.term) {
            self.logged = (status.role, status.term);
            tracing::info!(node = %self.id, term = status.term.0, "is {}", status.role);
        }
    }
}
