//! A sans-IO implementation of Figure 2 of "In Search of an Understandable Consensus Algorithm
//! (Extended Version)" (Ongaro & Ousterhout 2014), with the extensions of Ongaro's dissertation,
//! "Consensus: Bridging Theory and Practice" (2014).
//!
//! [`Raft::handle`] takes the time and an input, and [`Raft::take_effects`] returns the resulting
//! effects in order. The core is deterministic: it uses no files, sockets, clocks or threads, and
//! all its randomness comes from its seed. Inputs handled between two calls of `take_effects` are
//! batched: they share messages and one fsync (dissertation 10.2).
//!
//! | file | subject | paper | dissertation |
//! |---|---|---|---|
//! | `log.rs` | the log, its base, its chain hashes | 5.3 | 3.5 |
//! | `election.rs` | terms, votes, roles; pre-vote, check-quorum | 5.1, 5.2, 5.4.1 | 3.4, 6.2, 9.6 |
//! | `replication.rs` | AppendEntries, both sides; batching, pipelining | 5.3 | 3.5, 10.2 |
//! | `progress.rs` | per-follower progress, flow control | Figure 2, leaders | 10.2 |
//! | `commit.rs` | the commit index, applying entries | 5.3, 5.4.2 | 3.6 |
//! | `read.rs` | reads by ReadIndex and by lease | 8 | 6.4 |
//! | `snapshot.rs` | compaction, InstallSnapshot, both sides | 7, figure 13 | 5.1, figure 5.3 |
//! | `membership.rs` | membership changes | 6 | 4.2, 4.3 |
//! | `configuration.rs` | configurations and their stack | 6 | 4.1, 4.3 |
//! | `transfer.rs` | leadership transfer | | 3.10 |
//! | `sessions.rs` | deduplication of retries | 8 | 6.3 |
//! | `durability.rs` | persisting before sending | Figure 2, "persistent state" | 3.8, 10.2.1 |
//! | `restored.rs` | recovery from stable storage | | 3.8, 5.1 |
//! | `quorum.rs` | quorum arithmetic | 5.2, 6 | 4.3 |
//! | `state_machine.rs` | keys, values and sessions | | 6.3 |
//! | `objects.rs` | transactions, sets, counters, logs, queues, locks | | |
//! | `seeded.rs` | hooks for seeded bugs | | |
//!
//! # The rules of Figure 2
//!
//! | rule | file | function |
//! |---|---|---|
//! | persistent state is durable before a reply | `durability.rs` | `send`, `acknowledge` |
//! | AppendEntries 1: a stale term | `mod.rs` | `reject_old_term` |
//! | AppendEntries 2: no match at `prevLogIndex` | `replication.rs` | `on_append_entries` |
//! | AppendEntries 3 and 4: conflicts, new entries | `replication.rs` | `store` |
//! | AppendEntries 5: the follower's commit index | `commit.rs` | `advance_commit` |
//! | RequestVote 1 and 2 | `election.rs` | `on_request_vote`, `is_up_to_date` |
//! | all servers: apply committed entries | `commit.rs` | `apply_up_to` |
//! | all servers: a higher term | `election.rs` | `enter_term` |
//! | followers and candidates: the election timeout | `election.rs` | `on_election_timeout` |
//! | candidates: begin, win, lose | `election.rs` | `start_election`, `count_vote`, `become_follower` |
//! | leaders: upon election, and when idle | `election.rs` | `become_leader` |
//! | leaders: a client's command | `commit.rs` | `on_propose` |
//! | leaders: `nextIndex`, `matchIndex` | `replication.rs` | `append_entries`, `on_append_reply` |
//! | leaders: the commit index | `commit.rs` | `advance_commit_as_leader` |
//!
//! # The safety arguments of the dissertation
//!
//! | argument | file | function |
//! |---|---|---|
//! | 3.10: the target has the whole log; no lease afterwards | `transfer.rs` | `advance_transfer` |
//! | 4.1: a configuration applies from append until truncation | `replication.rs` | `append`, `truncate` |
//! | 4.1: RPCs from outside the configuration are processed | `election.rs` | `on_request_vote` |
//! | 4.2.1: new voters first catch up as learners | `membership.rs` | `next_step` |
//! | 4.2.2: a removed leader steps down once C_new commits | `membership.rs` | `advance_change` |
//! | 4.2.3: disruptive servers cannot depose a live leader | `election.rs` | `ignores_campaign` |
//! | 4.3: joint quorums | `quorum.rs` | `is_reached`, `highest_shared` |
//! | Ongaro, raft-dev 2015: no change before a current-term commit | `membership.rs` | `on_change_members` |
//! | 5.1: a snapshot holds committed state and its configuration | `snapshot.rs` | `take_snapshot` |
//! | 5.1.1: snapshots are written concurrently | `snapshot.rs` | `take_snapshot`, `compact` |
//! | 5.1.2: when to snapshot | `snapshot.rs` | `take_snapshot_if_due` |
//! | figure 5.3 (the paper's 13): installing a snapshot over a log | `snapshot.rs` | `install` |
//! | the same, after a crash during installation | `restored.rs` | `reconcile` |
//! | 6.2: a leader that loses its quorum steps down | `election.rs` | `has_active_quorum` |
//! | 6.3: duplicate detection is deterministic | `state_machine.rs` | `apply` |
//! | 6.3: session expiry is deterministic | `sessions.rs` | `remember` |
//! | 6.4: a read sees all earlier acknowledged writes | `read.rs` | `begin_read_round`, `release_confirmed` |
//! | 6.4.1: a lease expires before a new leader is elected | `read.rs` | `holds_lease` |
//! | 9.6: a node that cannot win does not raise the term | `election.rs` | `on_election_timeout` |

mod command;
mod commit;
mod configuration;
mod draft;
mod durability;
mod election;
mod log;
mod membership;
mod message;
mod objects;
mod progress;
mod quorum;
mod read;
mod replication;
mod restored;
mod seeded;
mod sessions;
mod snapshot;
mod state_machine;
mod transfer;
mod types;

pub use command::{
    Change, Command, Entry, Members, NotACommand, NotAConfiguration, ObjectChange, Outcome,
    Payload, text_hash,
};
pub use configuration::{ChangeError, Configuration, Configurations};
pub use draft::{Draft, Finished};
pub use log::{Base, Log, LogAfter};
pub use message::{
    Answer, AppendResult, Campaign, ClientRequest, Effect, Input, Message, MessageBody,
    RequestToken, Timing,
};
pub use objects::Store;
pub use progress::{Inflight, Progress, State, Window};
pub use quorum::Quorum;
pub use restored::{Record, Restored, Snapshot};
pub use snapshot::Compaction;
pub use state_machine::{Applied, NotAState, StateMachine};
pub use types::{Index, Term, Ticket};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use protocol::NodeId;
use protocol::trace::{Start, TraceKind};
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};

use crate::bugs::{Bug, Bugs};

use durability::Durability;
use replication::Leadership;
use seeded::Seeded;
use snapshot::{Incoming, Saving};
use transfer::Transfer;

/// A node's static configuration.
#[derive(Clone, Debug)]
pub struct Setup {
    pub id: NodeId,
    /// The cluster's initial voters, which need not include this node. A configuration in the log
    /// or in a snapshot supersedes them.
    pub voters: Vec<NodeId>,
    pub timing: Timing,
    pub compaction: Compaction,
    /// Enables lease reads, with this bound on the clock drift between any two nodes, in parts per
    /// thousand.
    pub lease_drift_permille: Option<u32>,
    pub bugs: Bugs,
    /// Seed of all random choices; differs between nodes and incarnations.
    pub seed: u64,
    /// Whether the election timeout is drawn once per term instead of at every reset.
    pub has_steady_timeouts: bool,
}

/// A node's view of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// `leader`, `candidate`, `pre-candidate` or `follower`.
    pub role: &'static str,
    pub term: Term,
    /// The leader of the current term, if known.
    pub leader: Option<NodeId>,
    pub commit: Index,
    /// Index of the last entry applied.
    pub applied: Index,
}

/// One Raft node.
#[derive(Debug)]
pub struct Raft {
    id: NodeId,
    timing: Timing,
    compaction: Compaction,
    lease_drift_permille: Option<u32>,
    bugs: Bugs,
    rng: ChaCha8Rng,
    /// The seed of per-term election timeouts, if they are enabled.
    per_term_timeout_seed: Option<u64>,
    /// The time of the current input.
    now: Duration,

    // Persistent state.
    term: Term,
    vote: Option<NodeId>,
    log: Log,
    configurations: Configurations,
    snapshot: Option<Arc<Snapshot>>,
    durability: Durability,

    // Volatile state.
    role: Role,
    leader: Option<NodeId>,
    election_due: Duration,
    /// Until this time the node assumes that its leader is alive, and grants no votes.
    leader_alive_until: Duration,
    commit: Index,
    applied: Index,
    state: StateMachine,
    /// Payload bytes applied since the last snapshot was taken.
    applied_bytes: usize,
    /// A partly received snapshot.
    incoming: Option<Incoming>,
    /// The purpose of the snapshot that is being saved, if any.
    saving: Option<Saving>,
    /// The clients to answer when the commands proposed here are applied.
    proposals: BTreeMap<Index, RequestToken>,
    /// A transfer that this node began before it stepped down. Resolved when a leader is known.
    pending_transfer: Option<Transfer>,
    /// Whether there may be unsent entries.
    replication_due: bool,
    /// The term of the AppendEntries that is being handled, for the trace.
    request_term: Option<Term>,

    seeded: Seeded,
    effects: Vec<Effect>,
}

/// The server states of section 5.1, plus pre-candidate.
#[derive(Debug)]
enum Role {
    Follower,
    PreCandidate { votes: BTreeSet<NodeId> },
    Candidate { votes: BTreeSet<NodeId> },
    Leader(Box<Leadership>),
}

impl Role {
    fn name(&self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::PreCandidate { .. } => "pre-candidate",
            Role::Candidate { .. } => "candidate",
            Role::Leader(_) => "leader",
        }
    }
}

impl Raft {
    /// Starts a node from its recovered state. Its first effect is the trace event `start`.
    pub fn new(setup: Setup, mut restored: Restored, now: Duration) -> Raft {
        let bugs = setup.bugs;
        let after = match bugs.has(Bug::InstallInTwoSteps) {
            true => restored.put_side_by_side(),
            false => restored.reconcile(),
        };
        let has_new_term = restored.learn_term();
        let Restored { term, vote, snapshot, base, entries, commit } = restored;

        let first = Arc::new(Configuration::of_voters(setup.voters));
        let (from, first) = match &snapshot {
            Some(snapshot) => (snapshot.configuration_index, snapshot.configuration.clone()),
            None => (Index(0), first),
        };
        let mut raft = Raft {
            id: setup.id,
            timing: setup.timing,
            compaction: setup.compaction,
            lease_drift_permille: setup.lease_drift_permille,
            bugs,
            rng: ChaCha8Rng::seed_from_u64(setup.seed),
            per_term_timeout_seed: setup.has_steady_timeouts.then_some(setup.seed),
            now,
            term,
            vote,
            log: Log::new(base, entries),
            configurations: Configurations::new(from, first),
            snapshot: snapshot.clone(),
            durability: Durability::default(),
            role: Role::Follower,
            leader: None,
            election_due: now,
            leader_alive_until: now,
            commit: Index(0),
            applied: Index(0),
            state: StateMachine::default(),
            applied_bytes: 0,
            incoming: None,
            saving: None,
            proposals: BTreeMap::new(),
            pending_transfer: None,
            replication_due: false,
            request_term: None,
            seeded: Seeded::default(),
            effects: Vec::new(),
        };

        raft.durability = Durability::restored(raft.log.last_index());
        if has_new_term {
            raft.hard_state_changed();
        }
        if let Some(snapshot) = snapshot
            && let Ok(state) = StateMachine::parse(&snapshot.state)
        {
            raft.adopt_state(snapshot.last.index, state);
        }
        if !bugs.has(Bug::MembershipNotRestored) {
            raft.find_configurations(from.next());
        }

        raft.reset_election_timer();
        if raft.lease_reads() {
            // This node may have acknowledged a heartbeat round before it crashed, and a leader's
            // lease may still depend on that acknowledgement.
            raft.leader_alive_until = now + raft.timing.election_timeout_min;
        }

        raft.trace_start();
        if bugs.has(Bug::CommitAheadOfLog) {
            raft.commit = raft.commit.max(commit);
        }
        raft.seeded.is_stuck = bugs.has(Bug::BootDemandsCommit) && commit > raft.log.last_index();
        if let Some(after) = after {
            raft.persist_log(Record::Rebase(after));
        }
        raft
    }

    fn trace_start(&mut self) {
        let last = self.snapshot.as_ref().map_or_default(|snapshot| snapshot.last);
        self.trace(Start {
            vote: self.vote.clone(),
            first: self.log.first_index().0,
            last: self.log.last_index().0,
            last_term: self.log.last_term().0,
            commit: self.commit.0,
            applied: self.applied.0,
            snap_idx: last.index.0,
            snap_term: last.term.0,
            tail: self.log.traced(Index(1)),
            cfg: self.configurations.latest().voters.clone(),
        });
        if self.configurations.latest_index() > Index(0) {
            self.trace_configuration();
        }
    }

    /// Handles an input. `now` is monotonic time since an arbitrary epoch.
    pub fn handle(&mut self, now: Duration, input: Input) {
        self.now = self.now.max(now);
        if self.seeded.is_stuck {
            return;
        }
        match input {
            Input::Message { from, message } => self.on_message(from, message),
            Input::Request { token, request } => self.on_request(token, request),
            Input::Synced(ticket) => self.on_synced(ticket),
            Input::SnapshotSaved(finished) => self.on_snapshot_saved(finished),
            Input::Tick => self.on_tick(),
            Input::Retire => self.on_retire(),
        }
    }

    /// Drains the pending effects, which must be executed in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        if std::mem::take(&mut self.replication_due) {
            self.replicate();
        }
        self.request_sync();
        std::mem::take(&mut self.effects)
    }

    /// The deadline for the next [`Input::Tick`].
    pub fn wake_at(&self) -> Duration {
        if self.seeded.is_stuck {
            return self.now + Duration::from_secs(3600);
        }
        let timer = match &self.role {
            Role::Leader(leadership) => leadership.heartbeat_due,
            _ => self.election_due,
        };
        self.seeded.flush_at.map_or(timer, |flush_at| flush_at.min(timer))
    }

    pub fn status(&self) -> Status {
        Status {
            role: self.role.name(),
            term: self.term,
            leader: self.leader.clone(),
            commit: self.commit,
            applied: self.applied,
        }
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    /// The latest configuration in the log.
    pub fn configuration(&self) -> &Configuration {
        self.configurations.latest()
    }

    fn on_tick(&mut self) {
        self.seeded_at_tick();
        match &self.role {
            Role::Leader(leadership) if leadership.heartbeat_due <= self.now => {
                self.on_heartbeat_due();
            }
            Role::Leader(_) => {}
            _ if self.election_due <= self.now => {
                self.abandon_pending_transfer();
                self.on_election_timeout();
            }
            _ => {}
        }
    }

    fn on_request(&mut self, token: RequestToken, request: ClientRequest) {
        match request {
            ClientRequest::Read(key) => self.on_read(token, key),
            ClientRequest::Propose(command) => self.on_propose(token, command),
            ClientRequest::ChangeMembers { voters, learners } => {
                self.on_change_members(token, voters, learners);
            }
            ClientRequest::TransferLeader { to } => self.on_transfer_leader(token, to),
            // Committed entries never change, so any node can serve a watch from applied state.
            ClientRequest::Watch { key, after } => {
                let answer = Answer::Changes(self.state.changes(&key, after));
                self.effects.push(Effect::Reply { token, answer });
            }
        }
    }

    fn on_message(&mut self, from: NodeId, message: Message) {
        if from == self.id {
            return;
        }
        let Message { term, body } = message;
        if let MessageBody::RequestVote { kind, .. } = body
            && self.ignores_campaign(kind, term)
        {
            return;
        }

        if term > self.term {
            let is_reply = matches!(body, MessageBody::AppendReply { .. });
            if self.bugs.has(Bug::LateAnswerBumpsTerm) && is_reply && self.is_leader() {
                self.term = term;
                self.hard_state_changed();
            } else {
                self.enter_term(term);
            }
        }

        match body {
            MessageBody::RequestVote { kind, last_index, last_term } => {
                self.on_request_vote(from, term, kind, (last_index, last_term));
            }
            // Figure 2, AppendEntries RPC: "reply false if term < currentTerm". The reply carries
            // our term, which makes the deposed leader step down.
            MessageBody::AppendEntries { prev_index, round, .. }
                if term < self.term && !self.bugs.has(Bug::OldLeaderAccepted) =>
            {
                self.reject_old_term(from, prev_index, round);
            }
            MessageBody::InstallSnapshot { round, .. } if term < self.term => {
                self.reject_old_term(from, Index(0), round);
            }
            MessageBody::AppendEntries { prev_index, prev_term, entries, commit, round } => {
                self.request_term = Some(term);
                self.on_append_entries(from, (prev_index, prev_term), entries, commit, round);
                self.request_term = None;
            }
            MessageBody::InstallSnapshot { snapshot, total_bytes, offset, chunk, round } => {
                self.on_install_snapshot(from, &snapshot, total_bytes, (offset, &chunk), round);
            }
            // Replies from an earlier term are stale.
            _ if term < self.term && !self.bugs.has(Bug::OldAnswersCount) => {}
            MessageBody::Vote { granted, pre } => self.on_vote(from, granted, pre),
            MessageBody::AppendReply { round, result } => self.on_append_reply(from, round, result),
            MessageBody::SnapshotReply { round, index, received } => {
                self.on_snapshot_reply(from, round, index, received);
            }
            MessageBody::TimeoutNow => self.on_timeout_now(&from),
        }
    }

    fn reject_old_term(&mut self, from: NodeId, prev_index: Index, round: u64) {
        let result = AppendResult::Conflict { prev_index, hint_index: prev_index, hint_term: None };
        self.send(from, MessageBody::AppendReply { round, result });
    }

    fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The other members.
    fn others(&self) -> Vec<NodeId> {
        let members = self.configurations.latest().members();
        members.into_iter().filter(|id| *id != self.id).collect()
    }

    fn trace(&mut self, kind: impl Into<TraceKind>) {
        self.effects.push(Effect::Trace { term: self.term, kind: kind.into() });
    }

    fn random_bits(&mut self) -> u64 {
        self.rng.next_u64()
    }
}

#[cfg(test)]
mod tests;
