//! Drives openraft, with its default leader ids, behind whitewater's node contract, over TCP.

#[cfg(feature = "v0_10")]
extern crate openraft_next as openraft;

#[cfg_attr(feature = "v0_9", path = "v0_9.rs")]
#[cfg_attr(feature = "v0_10", path = "v0_10.rs")]
mod api;
#[cfg(feature = "v0_10_release")]
mod append_reply;
mod disk;
mod network;
mod store;
mod trace;
mod types;

use std::collections::BTreeSet;

use openraft::{ChangeMembers, Config, EmptyNode, ServerState, SnapshotPolicy};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use whitewater_node::{
    Json, Launch, OrExit, Request, code, error, json, not_leader, serve_clients,
};

use network::Network;
use store::Store;
use types::{index, number};

struct Node {
    launch: &'static Launch,
    raft: api::Raft,
    store: Store,
    /// Held during the steps of a membership change.
    changing: Mutex<()>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let version = option_env!("LIBRARY_VERSION").unwrap_or("unknown");
    let launch = &*Box::leak(Box::new(Launch::from_args(version, api::FEATURES)));
    let snapshot_entries = launch.option("snapshot_entries", Json::as_u64);
    let flag = |name| launch.option(name, Json::as_bool);
    let config = Config {
        cluster_name: "whitewater".to_owned(),
        heartbeat_interval: launch.heartbeat.as_millis() as u64,
        election_timeout_min: launch.election_timeout.start.as_millis() as u64,
        election_timeout_max: launch.election_timeout.end.as_millis() as u64,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        max_in_snapshot_log_to_keep: launch.option("kept_entries", Json::as_u64),
        max_payload_entries: launch.option("max_payload_entries", Json::as_u64),
        snapshot_max_chunk_size: launch.option("snapshot_chunk_bytes", Json::as_u64),
        purge_batch_size: launch.option("purge_batch_size", Json::as_u64),
        ..api::config(flag("pre_vote"), flag("leader_restore"))
    };
    let config = config.validate().unwrap_or_else(|it| whitewater_node::invalid_configuration(it));
    let peers = TcpListener::bind(&launch.peer_addr).await.or_exit("listen for peers");
    let store = Store::open(launch);
    let network = Network { launch, store: store.clone() };
    let voters = (1..=launch.nodes.len() as u64).collect();
    let raft = api::start(launch.number(&launch.id), config, network, voters).await;
    let node = &*Box::leak(Box::new(Node { launch, raft, store, changing: Mutex::new(()) }));

    tokio::spawn(network::serve(peers, node));
    if flag("triggers") {
        tokio::spawn(node.trigger());
    }
    let runtime = tokio::runtime::Handle::current();
    std::thread::spawn(move || {
        serve_clients(launch, api::FEATURES, |request| {
            runtime.spawn(async move { request.respond(node.handle(&request).await) });
        })
    });
    let stopped = node.raft.wait(None).metrics(|it| it.running_state.is_err(), "stopped").await;
    stopped.or_exit("run openraft").running_state.or_exit("run openraft");
}

impl Node {
    /// Makes the calls of an operator, until the library stops.
    async fn trigger(&self) -> Option<()> {
        let trigger = self.raft.trigger();
        loop {
            tokio::time::sleep(self.launch.election_timeout.end).await;
            trigger.snapshot().await.ok()?;
            tokio::time::sleep(self.launch.election_timeout.start).await;
            let metrics = api::metrics(&self.raft);
            trigger.purge_log(index(&metrics.last_applied)).await.ok()?;
            trigger.heartbeat().await.ok()?;
        }
    }

    async fn handle(&self, request: &Request) -> Json {
        let metrics = api::metrics(&self.raft);
        match request.kind() {
            "status" => self.status(&metrics),
            "read" | "write" | "cas" | "change_members" if metrics.state != ServerState::Leader => {
                not_leader(self.leader(&metrics))
            }
            "read" => match api::read_index(&self.raft).await {
                Ok(at) => {
                    let contents = &mut *self.store.lock();
                    contents.events.read(&at);
                    contents.state.registers.apply(&request.body)
                }
                Err(problem) => error(code::UNAVAILABLE, &problem),
            },
            "write" | "cas" => match self.raft.client_write(request.command()).await {
                Ok(response) => response.data,
                // The library redirects to a new leader even if the entry is already in the log.
                Err(problem) => error(code::CRASH, &problem.to_string()),
            },
            "change_members" => self.change_members(&metrics, &request.body).await,
            #[cfg(feature = "v0_10")]
            "transfer_leader" => api::transfer_leader(self, &metrics, &request.body).await,
            _ => error(code::NOT_SUPPORTED, "unknown request type"),
        }
    }

    /// Adds new nodes as learners, replaces the voters, and removes the remaining nodes.
    async fn change_members(&self, metrics: &api::Metrics, body: &Json) -> Json {
        let is_applied = *metrics.membership_config.log_id() <= metrics.last_applied;
        let (Ok(_changing), true) = (self.changing.try_lock(), is_applied) else {
            return error(code::UNAVAILABLE, "a change is in progress");
        };
        let current = metrics.membership_config.membership();
        let is_refused = |it: &api::Metrics| {
            let is_member = it.membership_config.membership().get_node(&it.id).is_some();
            !is_member && self.launch.option("guard_removed_leader", Json::as_bool)
        };
        if is_refused(metrics) {
            // The library would accept the change and fail a debug assertion; see the README.
            return not_leader(None);
        }
        let old_voters: BTreeSet<u64> = current.voter_ids().collect();
        let voters: BTreeSet<u64> = self.launch.numbers(&body["voters"]);
        let learners: BTreeSet<u64> = self.launch.numbers(&body["learners"]);
        let after = &voters | &learners;
        let during = &after | &old_voters;
        let demotes = !old_voters.is_disjoint(&learners);
        let nodes = |ids: &BTreeSet<u64>| {
            ChangeMembers::ReplaceAllNodes(ids.iter().map(|id| (*id, EmptyNode {})).collect())
        };
        let steps = [
            current.nodes().map(|(id, _)| id).ne(&during).then(|| nodes(&during)),
            // Propose this change even if the voters are unchanged, because its commit proves that
            // this node still leads.
            Some(ChangeMembers::ReplaceAllVoters(voters)),
            (demotes && during != after).then(|| nodes(&after)),
        ];
        for step in steps.into_iter().flatten() {
            // If this node leads while it is a learner, the first step removes it from the cluster.
            if is_refused(&api::metrics(&self.raft)) {
                return error(code::CRASH, "the leader was removed");
            }
            if let Err(problem) = self.raft.change_membership(step, demotes).await {
                return error(code::CRASH, &problem.to_string());
            }
        }
        json!({"type": "change_members_ok"})
    }

    fn leader(&self, metrics: &api::Metrics) -> Option<&str> {
        // After a removed leader has stepped down, its own metrics still name it as the leader.
        let is_plausible = |id: &u64| *id != metrics.id || metrics.state == ServerState::Leader;
        self.launch.name(metrics.current_leader.filter(is_plausible)?)
    }

    fn status(&self, metrics: &api::Metrics) -> Json {
        let store::Contents { events, state, .. } = &*self.store.lock();
        let is_current = metrics.vote == events.vote;
        // A removed leader steps down without saving a vote.
        let is_learner = is_current && metrics.state == ServerState::Learner;
        json!({
            "type": "status_ok", "role": if is_learner { "follower" } else { events.role },
            "term": number(&events.vote.leader_id),
            "leader": self.leader(metrics).filter(|_| is_current),
            "commit": events.commit, "applied": index(&state.last_applied),
        })
    }
}
