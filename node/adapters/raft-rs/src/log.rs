//! The library's `Storage`: an in-memory log that is rebuilt from the journal.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{RaftState, Ready, Storage, StorageError};
use whitewater_node::{Io, Json, Launch, chain_hash, json};

use crate::is_set;
use crate::state::State;
use crate::wire::{decode, encode};

#[derive(Default)]
pub struct Log {
    pub hard: HardState,
    pub snapshot: Snapshot,
    /// Entries with their chain hashes. The first stands for the compacted prefix.
    entries: VecDeque<(Entry, String)>,
    /// The number of entries to retain after a snapshot.
    keep: u64,
    /// The highest index that a follower has demanded of a snapshot.
    pub requested_snapshot: Cell<u64>,
    /// Whether a read of older entries is asynchronous, if the library allows that.
    #[cfg(not(feature = "v0_6"))]
    fetches_later: bool,
    #[cfg(not(feature = "v0_6"))]
    pub fetches: std::cell::RefCell<Vec<raft::GetEntriesContext>>,
    /// Whether the next such read repeats one whose entries have been fetched.
    #[cfg(not(feature = "v0_6"))]
    pub is_fetched: Cell<bool>,
}

impl Log {
    pub fn recover(launch: &Launch, journal: &[Json]) -> Log {
        let mut log = Log {
            keep: launch.option("snapshot_keep", Json::as_u64),
            #[cfg(not(feature = "v0_6"))]
            fetches_later: is_set(launch, "async_fetch"),
            ..Log::default()
        };
        let members = ConfState::from((1..=launch.nodes.len() as u64, []));
        log.install(State { members, ..State::default() }.snapshot());
        for record in journal {
            log.replay(record);
        }
        log
    }

    /// Writes a `Ready` as one atomic record, without syncing it. It may leave out the commit
    /// index, and return that as a record to write after the sync.
    pub fn save(&mut self, io: &mut Io, ready: &Ready) -> Option<Json> {
        let (mut record, mut late_commit) = (Json::Null, None);
        if !ready.snapshot().is_empty() {
            record["install"] = encode(ready.snapshot());
        }
        if !ready.entries().is_empty() {
            record["entries"] = ready.entries().iter().map(encode).collect();
        }
        if let Some(hard) = ready.hs() {
            let mut hard = hard.clone();
            let may_split = !ready.entries().is_empty() && ready.snapshot().is_empty();
            if may_split && !is_set(&io.launch, "atomic_writes") {
                late_commit = Some(json!({"hard": encode(&hard)}));
                hard.commit = self.hard.commit;
            }
            record["hard"] = encode(&hard);
        }
        if !record.is_null() {
            self.write(io, &record);
        }
        late_commit
    }

    pub fn write(&mut self, io: &mut Io, record: &Json) {
        io.write(record);
        self.replay(record);
    }

    /// Writes this node's own snapshot, without syncing it, and compacts the log.
    pub fn compact(&mut self, io: &mut Io, snapshot: &Snapshot) {
        self.write(io, &json!({"take": encode(snapshot)}));
    }

    fn replay(&mut self, record: &Json) {
        if let Some(snapshot) = record.get("install") {
            self.install(decode(snapshot));
        }
        if let Some(snapshot) = record.get("take") {
            self.snapshot = decode(snapshot);
            let excess = (self.snapshot_index() - self.compacted()).saturating_sub(self.keep);
            self.entries.drain(..excess as usize);
        }
        for entry in record["entries"].as_array().into_iter().flatten().map(decode::<Entry>) {
            self.entries.truncate((entry.index - self.compacted()) as usize);
            let chain = chain(self.chain(entry.index - 1), &entry);
            self.entries.push_back((entry, chain));
        }
        if let Some(hard) = record.get("hard") {
            self.hard = decode(hard);
        }
    }

    fn install(&mut self, snapshot: Snapshot) {
        let State { index, term, chain, .. } = State::restore(&snapshot);
        self.entries = [(Entry { index, term, ..Entry::default() }, chain)].into();
        self.snapshot = snapshot;
    }

    pub fn snapshot_index(&self) -> u64 {
        self.snapshot.get_metadata().index
    }

    /// The index of the last compacted entry.
    pub fn compacted(&self) -> u64 {
        self.entries[0].0.index
    }

    /// The index and term of the last entry.
    pub fn last(&self) -> (u64, u64) {
        let (last, _) = &self.entries[self.entries.len() - 1];
        (last.index, last.term)
    }

    /// The entries from an index on, in the trace's format.
    pub fn tail(&self, from: u64) -> Json {
        let tail = self.entries.range((from - self.compacted()) as usize..);
        tail.map(|(entry, chain)| json!([entry.index, entry.term, kind(entry), chain])).collect()
    }

    fn chain(&self, index: u64) -> &str {
        &self.entries[(index - self.compacted()) as usize].1
    }

    pub fn entry(&self, index: u64) -> raft::Result<&Entry> {
        let offset = index.checked_sub(self.compacted()).ok_or(StorageError::Compacted)?;
        Ok(&self.entries.get(offset as usize).ok_or(StorageError::Unavailable)?.0)
    }
}

fn kind(entry: &Entry) -> &'static str {
    match entry.entry_type {
        EntryType::EntryNormal if entry.data.is_empty() => "noop",
        EntryType::EntryNormal => "cmd",
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => "cfg",
    }
}

pub fn chain(previous: &str, entry: &Entry) -> String {
    chain_hash(previous, entry.term, kind(entry), &entry.data)
}

impl Storage for Log {
    /// Returns the snapshot's configuration, because the entries after the snapshot are applied
    /// again.
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.snapshot.get_metadata().get_conf_state().clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        #[cfg(not(feature = "v0_6"))] context: raft::GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.compacted() {
            return Err(StorageError::Compacted.into());
        }
        #[cfg(not(feature = "v0_6"))]
        if self.fetches_later
            && context.can_async()
            && low < self.last().0
            && !self.is_fetched.take()
        {
            self.fetches.borrow_mut().push(context);
            return Err(StorageError::LogTemporarilyUnavailable.into());
        }

        let (limit, mut size) = (max_size.into().unwrap_or(u64::MAX), 0);
        let mut entries = Vec::new();
        for index in low..high {
            let entry = self.entry(index)?;
            size += u64::from(protobuf::Message::compute_size(entry));
            if size > limit && index > low {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        Ok(self.entry(index)?.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.compacted() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().0)
    }

    fn snapshot(
        &self,
        request_index: u64,
        #[cfg(not(feature = "v0_6"))] _to: u64,
    ) -> raft::Result<Snapshot> {
        if self.snapshot_index() < request_index {
            self.requested_snapshot.set(self.requested_snapshot.get().max(request_index));
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.snapshot.clone())
    }
}
