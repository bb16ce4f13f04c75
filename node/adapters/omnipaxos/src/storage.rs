//! The library's `Storage`: a state in memory, and the calls that [`crate::disk`] has yet to sync.

use std::cell::RefCell;
use std::rc::Rc;

use omnipaxos::ballot_leader_election::Ballot;
#[cfg(not(feature = "v0_2_2"))]
use omnipaxos::storage::StorageOp;
use omnipaxos::storage::{StopSign, Storage, StorageResult};
use serde::{Deserialize, Serialize};

use crate::entry::{Command, Prefix};

/// The library's log index, and the result of an append.
#[cfg(not(feature = "v0_2_2"))]
pub type Index = usize;
#[cfg(not(feature = "v0_2_2"))]
type Appended = ();
#[cfg(feature = "v0_2_2")]
pub type Index = u64;
#[cfg(feature = "v0_2_2")]
type Appended = u64;

/// A change of the stored state.
#[derive(Deserialize, Serialize)]
pub enum Write {
    Append(Vec<Command>),
    Truncate(Index),
    Promise(Ballot),
    AcceptedRound(Ballot),
    Decided(Index),
    Trim(Index),
    Compacted(Index),
    Snapshot(Option<Prefix>),
}

/// The writes of one call of `Storage`, which are atomic.
pub type Call = Vec<Write>;

#[derive(Clone, Default)]
pub struct State {
    pub promise: Option<Ballot>,
    pub accepted_round: Option<Ballot>,
    pub decided: Index,
    /// The index of the first entry of `log`.
    pub trimmed: Index,
    pub log: Vec<Command>,
    compacted: Index,
    snapshot: Option<Prefix>,
}

impl State {
    pub fn apply(&mut self, write: &Write) {
        match write {
            Write::Append(entries) => self.log.extend_from_slice(entries),
            Write::Truncate(index) => self.log.truncate(self.offset(*index)),
            Write::Promise(ballot) => self.promise = Some(*ballot),
            Write::AcceptedRound(ballot) => self.accepted_round = Some(*ballot),
            Write::Decided(index) => self.decided = *index,
            Write::Trim(index) => {
                self.log.drain(..self.offset(*index).min(self.log.len()));
                self.trimmed = *index;
            }
            Write::Compacted(index) => self.compacted = *index,
            Write::Snapshot(snapshot) => self.snapshot.clone_from(snapshot),
        }
    }

    /// The index after the last entry.
    pub fn end(&self) -> Index {
        self.trimmed + self.log.len() as Index
    }

    fn offset(&self, index: Index) -> usize {
        index.checked_sub(self.trimmed).expect("the library writes no trimmed index") as _
    }

    /// Empty unless the whole interval exists, as `Storage` requires.
    pub fn entries(&self, from: Index, to: Index) -> &[Command] {
        let exists = self.trimmed <= from && from <= to && to <= self.end();
        if exists { &self.log[self.offset(from)..self.offset(to)] } else { &[] }
    }
}

pub struct Store {
    pub state: State,
    pub unsynced: Rc<RefCell<Vec<Call>>>,
}

impl Store {
    pub fn call(&mut self, writes: impl Into<Call>) -> StorageResult<()> {
        let mut writes = writes.into();
        writes.retain(|write| !matches!(write, Write::Append(entries) if entries.is_empty()));
        writes.iter().for_each(|write| self.state.apply(write));
        self.unsynced.borrow_mut().extend((!writes.is_empty()).then_some(writes));
        Ok(())
    }

    fn append(&mut self, writes: impl Into<Call>) -> StorageResult<Appended> {
        let result = self.call(writes);
        #[cfg(feature = "v0_2_2")]
        let result = result.and_then(|()| self.get_log_len());
        result
    }
}

impl Storage<Command> for Store {
    #[cfg(not(feature = "v0_2_2"))]
    fn write_atomically(&mut self, ops: Vec<StorageOp<Command>>) -> StorageResult<()> {
        let mut writes = Vec::new();
        for op in ops {
            let write = match op {
                StorageOp::AppendEntry(entry) => Write::Append(vec![entry]),
                StorageOp::AppendEntries(entries) => Write::Append(entries),
                StorageOp::AppendOnPrefix(from, entries) => {
                    writes.push(Write::Truncate(from));
                    Write::Append(entries)
                }
                StorageOp::SetPromise(ballot) => Write::Promise(ballot),
                StorageOp::SetAcceptedRound(ballot) => Write::AcceptedRound(ballot),
                StorageOp::SetDecidedIndex(index) => Write::Decided(index),
                StorageOp::SetCompactedIdx(index) => Write::Compacted(index),
                StorageOp::Trim(index) => Write::Trim(index),
                StorageOp::SetSnapshot(snapshot) => Write::Snapshot(snapshot),
                StorageOp::SetStopsign(sign) => {
                    self.set_stopsign(sign)?;
                    continue;
                }
            };
            writes.push(write);
        }
        self.call(writes)
    }

    fn append_entry(&mut self, entry: Command) -> StorageResult<Appended> {
        self.append_entries(vec![entry])
    }

    fn append_entries(&mut self, entries: Vec<Command>) -> StorageResult<Appended> {
        self.append([Write::Append(entries)])
    }

    fn append_on_prefix(&mut self, from: Index, entries: Vec<Command>) -> StorageResult<Appended> {
        self.append([Write::Truncate(from), Write::Append(entries)])
    }

    fn set_promise(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.call([Write::Promise(ballot)])
    }

    fn set_accepted_round(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.call([Write::AcceptedRound(ballot)])
    }

    fn set_decided_idx(&mut self, index: Index) -> StorageResult<()> {
        self.call([Write::Decided(index)])
    }

    fn trim(&mut self, index: Index) -> StorageResult<()> {
        self.call([Write::Trim(index)])
    }

    fn set_compacted_idx(&mut self, index: Index) -> StorageResult<()> {
        self.call([Write::Compacted(index)])
    }

    fn set_snapshot(&mut self, snapshot: Option<Prefix>) -> StorageResult<()> {
        self.call([Write::Snapshot(snapshot)])
    }

    fn set_stopsign(&mut self, sign: Option<StopSign>) -> StorageResult<()> {
        sign.map_or(Ok(()), |_| Err("no reconfiguration was proposed".into()))
    }

    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.state.promise)
    }

    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.state.accepted_round)
    }

    fn get_decided_idx(&self) -> StorageResult<Index> {
        Ok(self.state.decided)
    }

    fn get_entries(&self, from: Index, to: Index) -> StorageResult<Vec<Command>> {
        Ok(self.state.entries(from, to).to_vec())
    }

    fn get_suffix(&self, from: Index) -> StorageResult<Vec<Command>> {
        self.get_entries(from, self.state.end())
    }

    fn get_log_len(&self) -> StorageResult<Index> {
        Ok(self.state.log.len() as Index)
    }

    fn get_compacted_idx(&self) -> StorageResult<Index> {
        Ok(self.state.compacted)
    }

    fn get_snapshot(&self) -> StorageResult<Option<Prefix>> {
        Ok(self.state.snapshot.clone())
    }

    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(None)
    }
}
