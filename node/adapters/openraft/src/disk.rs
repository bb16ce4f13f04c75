//! The records of the journal, and the state that results from replaying them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::{Entry, LogId, SnapshotMeta, Vote};
use crate::types::{Membership, index, membership};

#[derive(Serialize, Deserialize)]
pub enum Record {
    Vote(Vote),
    Append(Vec<Chained>),
    /// Removes the entries from this index on.
    Truncate(u64),
    /// Removes the entries up to and including this one.
    Purge(LogId),
    Committed(Option<LogId>),
    Snapshot(Snapshot),
}

/// An entry with its chain hash, which cannot be recomputed after a purge.
#[derive(Clone, Serialize, Deserialize)]
pub struct Chained {
    pub entry: Entry,
    pub chain: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    /// The state, as JSON.
    pub text: String,
    /// Chain hash of the last entry that it covers.
    pub chain: String,
}

#[derive(Default)]
pub struct Saved {
    pub vote: Option<Vote>,
    pub log: BTreeMap<u64, Chained>,
    pub purged: Option<LogId>,
    /// Chain hash of the last entry that was purged.
    purged_chain: String,
    pub committed: Option<LogId>,
    pub snapshot: Option<Snapshot>,
}

impl Saved {
    pub fn replay(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Append(entries) => {
                self.log.extend(entries.into_iter().map(|entry| (entry.entry.log_id.index, entry)));
            }
            Record::Truncate(from) => drop(self.log.split_off(&from)),
            Record::Purge(last) => {
                self.purged_chain = self.chain(last.index);
                self.purged = Some(last);
                self.log = self.log.split_off(&(last.index + 1));
            }
            Record::Committed(committed) => self.committed = committed,
            Record::Snapshot(snapshot) => self.snapshot = Some(snapshot),
        }
    }

    /// The chain hash of the entry at an index; empty before the first.
    pub fn chain(&self, index: u64) -> String {
        let covered = self
            .snapshot
            .iter()
            .find(|it| it.meta.last_log_id.is_some_and(|last| last.index == index));
        match (self.log.get(&index), covered) {
            (_, Some(snapshot)) => snapshot.chain.clone(),
            (Some(entry), None) => entry.chain.clone(),
            (None, None) if self.purged.is_some_and(|last| last.index == index) => {
                self.purged_chain.clone()
            }
            (None, None) => String::new(),
        }
    }

    /// The last entry in the snapshot.
    pub fn snapshot_end(&self) -> Option<LogId> {
        self.snapshot.as_ref()?.meta.last_log_id
    }

    /// The configuration in effect, with the contract's index of its entry.
    pub fn members(&self) -> Option<(u64, &Membership)> {
        let mut log = self.log.range(index(&self.snapshot_end())..).rev();
        log.find_map(|(at, it)| Some((at + 1, membership(&it.entry)?))).or_else(|| {
            let stored = &self.snapshot.as_ref()?.meta.last_membership;
            Some((index(stored.log_id()), stored.membership()))
        })
    }

    /// The last entry, even if it has been purged.
    pub fn last(&self) -> Option<LogId> {
        self.log.last_key_value().map(|(_, last)| last.entry.log_id).or(self.purged)
    }
}
