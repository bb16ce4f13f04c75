//! The types and traits of openraft 0.10, which adds leadership transfer and pre-vote.

use std::collections::BTreeSet;
use std::ops::RangeBounds;

use futures_util::{Stream, TryStreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias;
use openraft::{
    Config, EmptyNode, EntryPayload, Membership, OptionalSend, RaftLogReader, RaftNetworkV2,
    RaftSnapshotBuilder, ReadPolicy, ServerState,
};
use whitewater_node::{Json, OrExit, code, error, json, not_leader};

use crate::network::{self, Client, Network, data};
use crate::store::Store;
use crate::{Node, disk};

openraft::declare_raft_types!(pub Types: D = Json, R = Json, Node = EmptyNode);

pub type Raft = openraft::Raft<Types, Store>;
pub type Metrics = openraft::RaftMetrics<Types>;
pub type Entry = alias::EntryOf<Types>;
pub type LeaderId = alias::LeaderIdOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Vote = alias::VoteOf<Types>;
pub type VoteRequest = openraft::raft::VoteRequest<Types>;
pub type VoteResponse = openraft::raft::VoteResponse<Types>;
pub type SnapshotMeta = alias::SnapshotMetaOf<Types>;
pub type StoredMembership = alias::StoredMembershipOf<Types>;
pub type Unreachable = openraft::errors::Unreachable<Types>;
type Snapshot = alias::SnapshotOf<Types, String>;
#[cfg(feature = "v0_10_release")]
type Appended = openraft::raft::AppendResult<Types>;
#[cfg(not(feature = "v0_10_release"))]
type Appended = openraft::raft::AppendEntriesResponse<Types>;
type Stored<T> = std::io::Result<T>;
type Called<T> = Result<T, RPCError<Types>>;

pub const FEATURES: &[&str] = &["status", "leader-hint", "trace", "membership", "transfer"];

pub fn config(pre_vote: bool, leader_restore: bool) -> Config {
    Config {
        enable_pre_vote: Some(pre_vote),
        enable_leader_restore: Some(leader_restore),
        ..Config::default()
    }
}

pub async fn start(id: u64, config: Config, network: Network, voters: BTreeSet<u64>) -> Raft {
    let store = network.store.clone();
    if store.lock().saved.last().is_none() {
        // `Raft::initialize` would give the first entry a different log id on each node.
        let log_id = LogId::new(Vote::new(0, 0).leader_id, 0);
        let payload = EntryPayload::Membership(Membership::new_with_defaults(vec![voters], []));
        let (done, synced) = tokio::sync::oneshot::channel();
        let written =
            store.lock().append([Entry { log_id, payload }], |result| _ = done.send(result));
        written.or_exit("initialize the cluster");
        synced.await.or_exit("await the sync").or_exit("initialize the cluster");
    }
    Raft::new(id, config.into(), network, store.clone(), store).await.or_exit("start openraft")
}

pub fn metrics(raft: &Raft) -> Metrics {
    raft.metrics().borrow_watched().clone()
}

pub async fn read_index(raft: &Raft) -> Result<Option<LogId>, String> {
    let read = raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
    read.map(|at| Some(*at.log_id())).map_err(|error| error.to_string())
}

pub async fn transfer_leader(node: &Node, metrics: &Metrics, body: &Json) -> Json {
    let to = node.launch.number(body["to"].as_str().unwrap_or_default());
    if metrics.state != ServerState::Leader {
        return not_leader(node.leader(metrics));
    }
    if !metrics.membership_config.voter_ids().any(|id| id == to) {
        return error(code::UNAVAILABLE, "the target is not a voter");
    }
    if to != metrics.id {
        node.raft.trigger().transfer_leader(to).await.or_exit("transfer leadership");
    }
    let wait = node.raft.wait(Some(node.launch.election_timeout.end));
    match wait.current_leader(to, "transfer").await {
        Ok(_) => json!({"type": "transfer_leader_ok"}),
        Err(_) => error(code::TIMEOUT, "the transfer timed out"),
    }
}

/// Answers the calls that are specific to this version.
pub async fn answer(raft: &Raft, body: &mut Json) -> Json {
    if body["type"] == "request_vote" {
        let response = raft.pre_vote(data(body)).await.or_exit("pre-vote");
        json!({"type": "vote", "pre": true, "granted": response.vote_granted, "data": response})
    } else if body["type"] == "timeout_now" {
        let response = raft.handle_transfer_leader(data(body)).await;
        json!({"type": "timeout_now_reply", "data": response.or_exit("transfer leadership")})
    } else {
        let (vote, meta, snapshot) = data(body);
        let response = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        json!({"type": "snapshot_reply", "data": response.or_exit("install a snapshot")})
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = String;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Called<Appended> {
        let response =
            self.call(json!({"type": "append_entries", "data": request}), option).await?;
        #[cfg(feature = "v0_10_release")]
        let response = crate::append_reply::AppendReply::into_result(response);
        Ok(response)
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> Called<VoteResponse> {
        Ok(self.request_vote(request, option).await?)
    }

    async fn pre_vote(&mut self, request: VoteRequest, option: RPCOption) -> Called<VoteResponse> {
        Ok(self.call(json!({"type": "request_vote", "pre": true, "data": request}), option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        Snapshot { meta, snapshot }: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let body = json!({"type": "install_snapshot", "data": [vote, meta, snapshot]});
        tokio::select! {
            response = self.call(body, option) => Ok(response?),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Called<TransferLeaderResponse<Types>> {
        Ok(self.call(json!({"type": "timeout_now", "data": request}), option).await?)
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(network::backoff())
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Stored<Vec<Entry>> {
        Ok(self.lock().entries(range))
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote>> {
        Ok(self.lock().saved.vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let saved = &self.lock().saved;
        Ok(LogState { last_purged_log_id: saved.purged, last_log_id: saved.last() })
    }

    async fn get_log_reader(&mut self) -> Store {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Stored<()> {
        self.lock().save_vote(*vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Stored<()> {
        self.lock().save_committed(committed)
    }

    async fn read_committed(&mut self) -> Stored<Option<LogId>> {
        Ok(self.lock().saved.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        self.lock().append(entries, |result| callback.io_completed(result))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Stored<()> {
        self.lock().truncate(last.map_or(0, |last| last.index + 1))
    }

    async fn purge(&mut self, last: LogId) -> Stored<()> {
        self.lock().purge(last)
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = String;
    type SnapshotBuilder = Store;

    async fn applied_state(&mut self) -> Stored<(Option<LogId>, StoredMembership)> {
        let state = &self.lock().state;
        Ok((state.last_applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Stored<()>
    where
        S: Stream<Item = Stored<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let reply = self.lock().apply(entry);
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, text: String) -> Stored<()> {
        self.lock().install_snapshot(meta.clone(), &text)
    }

    async fn get_snapshot_builder(&mut self) -> Store {
        self.clone()
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot>> {
        Ok(self.lock().saved.snapshot.clone().map(snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = String;

    async fn build_snapshot(&mut self) -> Stored<Snapshot> {
        let contents = &mut *self.lock();
        let meta = SnapshotMeta {
            last_log_id: contents.state.last_applied,
            last_membership: contents.state.membership.clone(),
        };
        contents.save_snapshot("take", meta).map(snapshot)
    }
}

fn snapshot(saved: disk::Snapshot) -> Snapshot {
    Snapshot { meta: saved.meta, snapshot: saved.text }
}
