//! Derives the trace from what the library saves and applies.

use std::collections::BTreeSet;

use openraft::EntryPayload;
use whitewater_node::{Json, Launch, Trace, hash, json};

use crate::api::{Entry, LogId, Vote};
use crate::disk::{Chained, Saved, Snapshot};
use crate::types::{Membership, index, kind, membership, number, term};

pub struct Events {
    trace: Trace,
    launch: &'static Launch,
    id: u64,
    pub vote: Vote,
    pub role: &'static str,
    /// The nodes that have granted this node's current vote request.
    pub granted_by: BTreeSet<u64>,
    pub commit: u64,
    /// The last `cfg` event.
    configuration: Json,
}

impl Events {
    /// Traces the recovered state.
    pub fn start(launch: &'static Launch, saved: &Saved) -> Events {
        let (id, vote) = (launch.number(&launch.id), saved.vote.unwrap_or(Vote::new(0, 0)));
        let (members, snapshot) = (saved.members(), saved.snapshot_end());
        let mut events = Events {
            trace: Trace::open(launch),
            launch,
            id,
            vote,
            role: "follower",
            granted_by: BTreeSet::new(),
            commit: index(&saved.committed).max(index(&snapshot)),
            configuration: Json::Null,
        };
        let fields = json!({
            "vote": launch.name(vote.leader_id.node_id), "first": index(&saved.purged) + 1,
            "last": index(&saved.last()), "last_term": term(&saved.last()),
            "commit": events.commit, "applied": index(&snapshot),
            "snap_idx": index(&snapshot), "snap_term": term(&snapshot),
            "tail": saved.log.values().map(entry).collect::<Json>(),
            "cfg": members.map_or(json!(launch.nodes), |(_, members)| events.voters(members, 0)),
        });
        events.event("start", fields);
        events.configured(members);
        let is_member = members.is_some_and(|(_, members)| members.get_node(&id).is_some());
        let was_leader = vote.committed && vote.leader_id.node_id == id;
        // Before the 0.10 releases, a restarted leader resumes without an election.
        let resumes = !cfg!(feature = "v0_10_release");
        if resumes && was_leader && is_member && launch.option("leader_restore", Json::as_bool) {
            events.lead(&saved.last());
        }
        events
    }

    /// Traces an event of the current term.
    pub fn event(&self, event: &str, fields: Json) {
        self.trace.event(number(&self.vote.leader_id), event, fields);
    }

    /// The new (`age` 0) or old (`age` 1) voters of a configuration.
    fn voters(&self, members: &Membership, age: usize) -> Json {
        let voters = members.get_joint_config().iter().nth_back(age);
        self.launch.names(voters.into_iter().flatten().copied())
    }

    /// The origin of new entries: the leader, or this node for the cluster's first entry, which no
    /// leader creates.
    fn source(&self) -> &str {
        self.launch.name(self.vote.leader_id.node_id).unwrap_or(&self.launch.id)
    }

    /// Traces the configuration in effect, if it has changed.
    pub fn configured(&mut self, members: Option<(u64, &Membership)>) {
        let Some((index, members)) = members else { return };
        let fields = json!({
            "idx": index, "voters": self.voters(members, 0), "voters_old": self.voters(members, 1),
            "learners": self.launch.names(members.learner_ids()),
        });
        if fields != self.configuration {
            self.configuration = fields.clone();
            self.event("cfg", fields);
        }
    }

    /// Traces a durable vote. A committed vote has been granted by a quorum.
    pub fn voted(&mut self, vote: Vote, last: &Option<LogId>) {
        let is_new = vote.leader_id != self.vote.leader_id;
        let is_own = vote.leader_id.node_id == self.id;
        self.vote = vote;
        if is_new {
            self.granted_by.clear();
            self.enter(if is_own { "candidate" } else { "follower" });
            self.event("hard", json!({"vote": self.source()}));
        }
        if is_own && vote.committed {
            self.lead(last);
        } else if is_own {
            self.granted_by.insert(self.id);
            self.answered(&vote, &vote, true, last);
        }
    }

    fn enter(&mut self, role: &'static str) {
        if self.role != role || role == "candidate" {
            self.role = role;
            self.event("step", json!({"role": role}));
        }
    }

    fn lead(&mut self, last: &Option<LogId>) {
        self.enter("leader");
        let voters = self.launch.names(self.granted_by.clone());
        let fields = json!({"last": index(last), "last_term": term(last), "granted_by": voters});
        self.event("leader", fields);
    }

    /// Traces the response to a vote request. `now` is this node's vote afterwards.
    pub fn answered(&self, asked: &Vote, now: &Vote, granted: bool, last: &Option<LogId>) {
        let fields = json!({
            "cand": self.launch.name(asked.leader_id.node_id), "granted": granted,
            "cand_last_term": term(last), "cand_last_idx": index(last),
        });
        // A refusal may carry a vote that is not yet saved.
        let vote = if granted { now } else { &self.vote };
        self.trace.event(number(&vote.leader_id), "vote", fields);
    }

    pub fn appended(&mut self, entries: &[Chained]) {
        let added: Json = entries.iter().map(entry).collect();
        self.event("append", json!({"src": self.source(), "ents": added}));
        for Chained { entry, .. } in entries {
            self.configured(membership(entry).map(|members| (entry.log_id.index + 1, members)));
        }
    }

    pub fn acknowledged(&self, leader: &Vote, last: &Option<LogId>) {
        let fields = json!({"idx": index(last), "to": self.launch.name(leader.leader_id.node_id)});
        self.trace.event(number(&leader.leader_id), "ack", fields);
    }

    pub fn committed(&mut self, last: &Option<LogId>) {
        if index(last) > self.commit {
            self.commit = index(last);
            self.event("commit", json!({"idx": self.commit, "src": self.source()}));
        }
    }

    pub fn applied(&self, entry: &Entry, chain: &str) {
        let at = Some(entry.log_id);
        let mut fields = json!({"idx": index(&at), "entry_term": term(&at), "ch": chain});
        if let EntryPayload::Normal(command) = &entry.payload {
            fields["req"] = json!({"client": command["client"], "msg_id": command["msg_id"]});
        }
        self.event("apply", fields);
    }

    /// Traces a read that was confirmed at entry `at`. The event has that entry's term, because the
    /// node may have lost leadership since.
    pub fn read(&self, at: &Option<LogId>) {
        self.trace.event(term(at), "read", json!({"mode": "index", "idx": index(at)}));
    }

    pub fn snapshot(&self, operation: &str, snapshot: &Snapshot) {
        let last = &snapshot.meta.last_log_id;
        let fields = json!({
            "op": operation, "idx": index(last), "snap_term": term(last), "ch": snapshot.chain,
            "sm_hash": hash(snapshot.text.as_bytes()),
            "cfg": self.voters(snapshot.meta.last_membership.membership(), 0),
        });
        self.event("snap", fields);
    }
}

fn entry(Chained { entry, chain }: &Chained) -> Json {
    json!([entry.log_id.index + 1, number(&entry.log_id.leader_id), kind(entry), chain])
}
