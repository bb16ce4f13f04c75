//! Client requests, from arrival to reply.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use raft::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
    Entry, EntryType,
};
use raft::{INVALID_ID, Raft, RawNode, ReadState, StateRole};
use whitewater_node::{
    Io, Json, Launch, Request, code, error, invalid_configuration, json, not_leader,
};

use crate::log::Log;
use crate::state::State;
use crate::{events, is_set};

/// Requests that wait for a reply.
#[derive(Default)]
pub struct Clients {
    /// Pending writes, by the index and term of their entry.
    writes: BTreeMap<(u64, u64), Request>,
    /// Reads that wait for a read index, by context.
    reads: BTreeMap<Vec<u8>, Request>,
    reads_started: u64,
    /// Reads that wait until their read index is applied, with that index and its term.
    confirmed: Vec<(u64, u64, Request)>,
    /// Pending leadership transfers, with their deadlines.
    transfers: Vec<(Duration, Request)>,
    change: Option<Request>,
}

impl Clients {
    /// Passes a request to the library. Returns the reply, unless the request has to wait.
    pub fn submit(
        &mut self,
        io: &Io,
        node: &mut RawNode<Log>,
        state: &State,
        request: Request,
    ) -> Option<Json> {
        let (launch, raft) = (&io.launch, &node.raft);
        let unavailable = |text: &str| Some(error(code::UNAVAILABLE, text));
        match request.kind() {
            "status" => {
                return Some(json!({
                    "type": "status_ok", "role": events::role(raft.state), "term": raft.term,
                    "leader": launch.name(raft.leader_id),
                    "commit": raft.raft_log.committed, "applied": state.index,
                }));
            }
            "read" if !serves_reads(launch, node) => {
                return Some(not_leader(launch.name(raft.leader_id)));
            }
            "write" | "cas" | "transfer_leader" | "change_members"
                if raft.state != StateRole::Leader =>
            {
                return Some(not_leader(launch.name(raft.leader_id)));
            }
            "read" => {
                // A context must never repeat, or a delayed response would confirm a later read.
                self.reads_started += 1;
                // The leader tells the reads of all nodes apart by their contexts alone.
                let context =
                    format!("{} {} {}", launch.id, launch.incarnation, self.reads_started);
                let context = context.into_bytes();
                let count = |raft: &Raft<Log>| raft.pending_read_count() + raft.ready_read_count();
                let before = count(raft);
                node.read_index(context.clone());
                if node.raft.state == StateRole::Leader && count(&node.raft) == before {
                    return unavailable("the library has dropped the read");
                }
                self.reads.insert(context, request);
            }
            "write" | "cas" => {
                if let Err(dropped) = node.propose(vec![], request.command().to_string().into()) {
                    return unavailable(&dropped.to_string());
                }
                self.writes.insert((node.raft.raft_log.last_index(), node.raft.term), request);
            }
            "transfer_leader" => {
                node.transfer_leader(
                    launch.number(request.body["to"].as_str().unwrap_or_default()),
                );
                self.transfers.push((io.now() + launch.election_timeout.end, request));
            }
            "change_members" => {
                let change = change(launch, &state.members, &request);
                let is_accepted = if change.changes.is_empty() {
                    !raft.has_pending_conf() && state.members.voters_outgoing.is_empty()
                } else if let Err(dropped) = propose(launch, node, change) {
                    return unavailable(&dropped.to_string());
                } else {
                    // The library replaces an overlapping change with a no-op.
                    let last = node.raft.raft_log.unstable_entries().last();
                    last.is_some_and(|it| it.entry_type != EntryType::EntryNormal)
                };
                if !is_accepted {
                    return unavailable("a change is in progress");
                }
                self.change = Some(request);
            }
            _ => return Some(error(code::NOT_SUPPORTED, "unknown request type")),
        }
        None
    }

    /// Whether a request can time out at any tick.
    pub fn has_deadlines(&self) -> bool {
        !self.transfers.is_empty()
    }

    pub fn applied(&mut self, io: &mut Io, entry: &Entry, reply: Json) {
        if let Some(request) = self.writes.remove(&(entry.index, entry.term)) {
            io.reply(&request, reply);
        }
    }

    pub fn confirm(&mut self, term: u64, read: &ReadState) {
        let request = self.reads.remove(&read.request_ctx);
        self.confirmed.extend(request.map(|request| (read.index, term, request)));
    }

    /// Replies to the requests that have completed, or no longer can.
    pub fn poll(&mut self, io: &mut Io, node: &RawNode<Log>, state: &mut State) {
        for (index, term, request) in self.confirmed.extract_if(.., |it| it.0 <= state.index) {
            let mode = if is_set(&io.launch, "lease_reads") { "lease" } else { "index" };
            io.trace(term, "read", json!({"mode": mode, "idx": index}));
            io.reply(&request, state.registers.apply(&request.body));
        }
        self.transfers.retain(|(deadline, request)| {
            if request.body["to"].as_str() == io.launch.name(node.raft.leader_id) {
                io.reply(request, json!({"type": "transfer_leader_ok"}));
            } else if io.now() >= *deadline {
                io.reply(request, error(code::TIMEOUT, "the transfer timed out"));
            } else {
                return true;
            }
            false
        });
        let is_done = |request: &mut Request| {
            state.members.voters_outgoing.is_empty()
                && change(&io.launch, &state.members, request).changes.is_empty()
        };
        if let Some(request) = self.change.take_if(is_done) {
            io.reply(&request, json!({"type": "change_members_ok"}));
        }
        if node.raft.state != StateRole::Leader {
            for request in take(&mut self.writes).into_values().chain(self.change.take()) {
                io.reply(&request, error(code::CRASH, "leadership was lost"));
            }
        }
        if !serves_reads(&io.launch, node) {
            for request in take(&mut self.reads).into_values() {
                io.reply(&request, not_leader(io.launch.name(node.raft.leader_id)));
            }
        }
    }
}

fn serves_reads(launch: &Launch, node: &RawNode<Log>) -> bool {
    node.raft.state == StateRole::Leader
        || (node.raft.leader_id != INVALID_ID && is_set(launch, "follower_reads"))
}

/// Proposes a change in the form that the option `conf_change` names.
fn propose(launch: &Launch, node: &mut RawNode<Log>, mut change: ConfChangeV2) -> raft::Result<()> {
    match (launch.option("conf_change", Json::as_str), change.changes.as_slice()) {
        ("v1", &[ConfChangeSingle { change_type, node_id, .. }]) => {
            return node.propose_conf_change(
                vec![],
                ConfChange { change_type, node_id, ..Default::default() },
            );
        }
        ("auto" | "v1", _) => {}
        ("implicit", _) => change.transition = ConfChangeTransition::Implicit,
        ("explicit", _) => change.transition = ConfChangeTransition::Explicit,
        _ => invalid_configuration("option conf_change: expected auto, v1, implicit or explicit"),
    }
    node.propose_conf_change(vec![], change)
}

/// Proposes the end of an explicit joint configuration, whichever leader has begun it.
pub fn leave_joint(node: &mut RawNode<Log>, members: &ConfState) {
    if must_leave_joint(node, members) {
        // The next tick repeats a dropped proposal.
        let _ = node.propose_conf_change(vec![], ConfChangeV2::default());
    }
}

pub fn must_leave_joint(node: &RawNode<Log>, members: &ConfState) -> bool {
    let is_explicit = !members.voters_outgoing.is_empty() && !members.auto_leave;
    is_explicit && node.raft.state == StateRole::Leader && !node.raft.has_pending_conf()
}

/// The change to the requested configuration. For several nodes, the library uses joint consensus.
fn change(launch: &Launch, current: &ConfState, request: &Request) -> ConfChangeV2 {
    let voters: BTreeSet<u64> = launch.numbers(&request.body["voters"]);
    let learners: BTreeSet<u64> = launch.numbers(&request.body["learners"]);
    let mut change = ConfChangeV2::default();
    for node_id in 1..=launch.nodes.len() as u64 {
        let now = (current.voters.contains(&node_id), current.learners.contains(&node_id));
        let change_type = match (voters.contains(&node_id), learners.contains(&node_id)) {
            wanted if wanted == now => continue,
            (true, _) => ConfChangeType::AddNode,
            (false, true) => ConfChangeType::AddLearnerNode,
            (false, false) => ConfChangeType::RemoveNode,
        };
        change.changes.push(ConfChangeSingle { change_type, node_id, ..Default::default() });
    }
    change
}
