//! The types and traits of openraft 0.9.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::ops::RangeBounds;

use openraft::error::{Infallible, InstallSnapshotError, RPCError, RaftError, RemoteError};
use openraft::network::{Backoff, RPCOption, RaftNetwork};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
};
use openraft::storage::{LogFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::{Config, EmptyNode, RaftLogReader, RaftSnapshotBuilder};
use whitewater_node::{Json, OrExit, invalid_configuration, json};

use crate::disk;
use crate::network::{self, Client, Network, data};
use crate::store::Store;

openraft::declare_raft_types!(pub Types: D = Json, R = Json, Node = EmptyNode);

pub type Raft = openraft::Raft<Types>;
pub type Metrics = openraft::RaftMetrics<u64, EmptyNode>;
pub type Entry = openraft::Entry<Types>;
pub type LeaderId = openraft::LeaderId<u64>;
pub type LogId = openraft::LogId<u64>;
pub type Vote = openraft::Vote<u64>;
pub type VoteRequest = openraft::raft::VoteRequest<u64>;
pub type VoteResponse = openraft::raft::VoteResponse<u64>;
pub type SnapshotMeta = openraft::SnapshotMeta<u64, EmptyNode>;
pub type StoredMembership = openraft::StoredMembership<u64, EmptyNode>;
pub type Unreachable = openraft::error::Unreachable;
type Snapshot = openraft::Snapshot<Types>;
type Stored<T> = Result<T, openraft::StorageError<u64>>;
type Called<T, E = Infallible> = Result<T, RPCError<u64, EmptyNode, RaftError<u64, E>>>;

pub const FEATURES: &[&str] = &["status", "leader-hint", "trace", "membership"];

pub fn config(pre_vote: bool, leader_restore: bool) -> Config {
    if pre_vote || !leader_restore {
        invalid_configuration("pre_vote=true and leader_restore=false need openraft 0.10");
    }
    Config::default()
}

pub async fn start(id: u64, config: Config, network: Network, voters: BTreeSet<u64>) -> Raft {
    let store = network.store.clone();
    let is_new = store.lock().saved.last().is_none();
    let raft = Raft::new(id, config.into(), network, store.clone(), store).await;
    let raft = raft.or_exit("start openraft");
    if is_new {
        raft.initialize(voters).await.or_exit("initialize the cluster");
    }
    raft
}

pub fn metrics(raft: &Raft) -> Metrics {
    raft.metrics().borrow().clone()
}

pub async fn read_index(raft: &Raft) -> Result<Option<LogId>, String> {
    raft.ensure_linearizable().await.map_err(|error| error.to_string())
}

/// Answers the only call that is specific to this version.
pub async fn answer(raft: &Raft, body: &mut Json) -> Json {
    let response = raft.install_snapshot(data(body)).await;
    json!({"type": "snapshot_reply", "data": response})
}

impl RaftNetwork<Types> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Called<AppendEntriesResponse<u64>> {
        Ok(self.call(json!({"type": "append_entries", "data": request}), option).await?)
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> Called<VoteResponse> {
        Ok(self.request_vote(request, option).await?)
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> Called<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        let body = json!({"type": "install_snapshot", "data": request});
        let response: Result<_, _> = self.call(body, option).await?;
        response.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target, error)))
    }

    fn backoff(&self) -> Backoff {
        network::backoff()
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Stored<Vec<Entry>> {
        Ok(self.lock().entries(range))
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
        self.lock().save_vote(*vote).map_err(failed)
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote>> {
        Ok(self.lock().saved.vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Stored<()> {
        self.lock().save_committed(committed).map_err(failed)
    }

    async fn read_committed(&mut self) -> Stored<Option<LogId>> {
        Ok(self.lock().saved.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        self.lock().append(entries, |result| callback.log_io_completed(result)).map_err(failed)
    }

    async fn truncate(&mut self, from: LogId) -> Stored<()> {
        self.lock().truncate(from.index).map_err(failed)
    }

    async fn purge(&mut self, last: LogId) -> Stored<()> {
        self.lock().purge(last).map_err(failed)
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Store;

    async fn applied_state(&mut self) -> Stored<(Option<LogId>, StoredMembership)> {
        let state = &self.lock().state;
        Ok((state.last_applied, state.membership.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry>>(&mut self, entries: I) -> Stored<Vec<Json>> {
        Ok(entries.into_iter().map(|entry| self.lock().apply(entry)).collect())
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        let text = String::from_utf8(data.into_inner()).or_exit("parse a snapshot");
        self.lock().install_snapshot(meta.clone(), &text).map_err(failed)
    }

    async fn get_snapshot_builder(&mut self) -> Store {
        self.clone()
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot>> {
        Ok(self.lock().saved.snapshot.clone().map(snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Stored<Snapshot> {
        let contents = &mut *self.lock();
        let meta = SnapshotMeta {
            last_log_id: contents.state.last_applied,
            last_membership: contents.state.membership.clone(),
            snapshot_id: contents.state.chain.clone(),
        };
        contents.save_snapshot("take", meta).map(snapshot).map_err(failed)
    }
}

fn snapshot(saved: disk::Snapshot) -> Snapshot {
    Snapshot { meta: saved.meta, snapshot: Box::new(Cursor::new(saved.text.into_bytes())) }
}

fn failed(error: std::io::Error) -> openraft::StorageError<u64> {
    openraft::StorageIOError::write(&error).into()
}
