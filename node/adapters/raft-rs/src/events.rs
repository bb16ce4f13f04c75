//! Derives the trace from the library's state and messages.

use std::collections::BTreeSet;

use raft::eraftpb::{Message, MessageType as Type, Snapshot};
use raft::{Raft, Ready, StateRole};
use whitewater_node::{Io, Json, Launch, hash, json};

use crate::log::Log;
use crate::state::State;

/// The type and fields of an event that waits for a sync.
pub type Event = (&'static str, Json);

/// The state traced so far, and the fields of received messages that later events need.
#[derive(Default)]
pub struct Events {
    term: u64,
    role: StateRole,
    commit: u64,
    granted_by: BTreeSet<u64>,
    /// The last index and term in the vote request that is being handled.
    candidate_last: (u64, u64),
}

impl Events {
    pub fn start(io: &mut Io, log: &Log, state: &State) -> Events {
        let (hard, first, (last, last_term)) = (&log.hard, log.compacted() + 1, log.last());
        let fields = json!({
            "vote": io.launch.name(hard.vote), "first": first, "last": last, "last_term": last_term,
            "commit": hard.commit, "applied": state.index,
            "snap_idx": state.index, "snap_term": state.term, "tail": log.tail(first),
            "cfg": io.launch.names(state.members.voters.clone()),
        });
        io.trace(hard.term, "start", fields);
        if state.members_index > 0 {
            io.trace(hard.term, "cfg", members(&io.launch, state));
        }
        Events { term: hard.term, commit: hard.commit, ..Events::default() }
    }

    pub fn received(&mut self, message: &Message) {
        match message.msg_type {
            Type::MsgRequestVote | Type::MsgRequestPreVote => {
                self.candidate_last = (message.index, message.log_term);
            }
            Type::MsgRequestVoteResponse if message.term == self.term && !message.reject => {
                self.granted_by.insert(message.from);
            }
            _ => {}
        }
    }

    /// Traces a change of role. Call it before the `Ready` is saved.
    pub fn role(&mut self, io: &mut Io, raft: &Raft<Log>) {
        if raft.term != self.term {
            self.granted_by = [raft.id].into();
        } else if raft.state == self.role {
            return;
        }
        (self.term, self.role) = (raft.term, raft.state);
        io.trace(self.term, "step", json!({"role": role(self.role)}));
        if self.role == StateRole::Leader {
            let (last, last_term) = raft.store().last();
            let granted_by = io.launch.names(self.granted_by.clone());
            let fields = json!({"last": last, "last_term": last_term, "granted_by": granted_by});
            io.trace(self.term, "leader", fields);
        }
    }

    /// The events to trace once a `Ready` is durable. Call it before the `Ready` is saved.
    pub fn when_durable(&self, launch: &Launch, raft: &Raft<Log>, ready: &Ready) -> Vec<Event> {
        let vote = |candidate, granted: bool, pre: bool, (index, term): (u64, u64)| {
            let fields = json!({
                "cand": launch.name(candidate), "granted": granted, "pre": pre,
                "cand_last_idx": index, "cand_last_term": term,
            });
            ("vote", fields)
        };
        let (log, mut events) = (raft.store(), Vec::new());
        if (raft.term, raft.vote) != (log.hard.term, log.hard.vote) {
            events.push(("hard", json!({"vote": launch.name(raft.vote)})));
            if raft.vote == raft.id {
                events.push(vote(raft.id, true, false, log.last()));
            }
        }
        if !ready.snapshot().is_empty() {
            events.push(("snap", snapshot(launch, "install", ready.snapshot())));
        }
        if let Some(last) = ready.entries().last() {
            events.push(("synced", json!({"idx": last.index})));
        }
        for message in ready.persisted_messages() {
            match message.msg_type {
                kind @ (Type::MsgRequestVoteResponse | Type::MsgRequestPreVoteResponse) => {
                    let pre = kind == Type::MsgRequestPreVoteResponse;
                    events.push(vote(message.to, !message.reject, pre, self.candidate_last));
                }
                // With index 0, the response only tells a stale leader the current term.
                Type::MsgAppendResponse if !message.reject && message.index > 0 => {
                    let to = launch.name(message.to);
                    events.push(("ack", json!({"idx": message.index, "to": to})));
                }
                _ => {}
            }
        }
        events
    }

    pub fn commit(&mut self, io: &mut Io, raft: &Raft<Log>) {
        if raft.raft_log.committed == self.commit {
            return;
        }
        self.commit = raft.raft_log.committed;
        let mut fields = json!({"idx": self.commit, "src": source(&io.launch, raft)});
        if raft.state == StateRole::Leader {
            let matched =
                raft.prs().iter().map(|(id, it)| Some((io.launch.name(*id)?, it.matched)));
            fields["match"] = matched.flatten().collect();
        }
        io.trace(raft.term, "commit", fields);
    }
}

/// The `src` of an event: the leader, or this node if no leader is known. That happens, for
/// example, when a vote message advances the commit index.
pub fn source<'a>(launch: &'a Launch, raft: &Raft<Log>) -> &'a str {
    launch.name(raft.leader_id).unwrap_or(&launch.id)
}

pub fn members(launch: &Launch, state: &State) -> Json {
    json!({
        "idx": state.members_index, "voters": launch.names(state.members.voters.clone()),
        "voters_old": launch.names(state.members.voters_outgoing.clone()),
        "learners": launch.names(state.members.learners.clone()),
    })
}

pub fn snapshot(launch: &Launch, operation: &str, snapshot: &Snapshot) -> Json {
    let state = State::restore(snapshot);
    json!({
        "op": operation, "idx": state.index, "snap_term": state.term, "ch": state.chain,
        "sm_hash": hash(&snapshot.data), "cfg": launch.names(state.members.voters),
    })
}

pub fn role(role: StateRole) -> &'static str {
    match role {
        StateRole::Leader => "leader",
        StateRole::Follower => "follower",
        StateRole::Candidate => "candidate",
        StateRole::PreCandidate => "pre-candidate",
    }
}
