//! The state recovered from stable storage: the latest snapshot and the replayed log records.
//!
//! Snapshots and the log are written independently, so the recovered snapshot may be ahead of the
//! log. [`Restored::reconcile`] then applies the InstallSnapshot rule (section 7, figure 13, steps
//! 6 and 7).

use std::sync::Arc;

use protocol::NodeId;

use super::command::Entry;
use super::configuration::Configuration;
use super::log::{Base, LogAfter};
use super::types::{Index, Term};

/// The state at an index, which replaces the log up to that index (section 7; dissertation 5.1).
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    /// The last entry that it covers.
    pub last: Base,
    /// The configuration as of `last`.
    pub configuration: Arc<Configuration>,
    /// The index of that configuration's entry.
    pub configuration_index: Index,
    /// The serialised state machine.
    pub state: String,
    /// The hash of `state`.
    pub state_hash: u64,
}

/// A write-ahead log record. Replaying the records in order restores term, vote and log.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// The current term and the vote in it.
    HardState {
        term: Term,
        /// The candidate voted for in that term.
        vote: Option<NodeId>,
    },
    /// An entry at the end of the log.
    Append { index: Index, entry: Entry },
    /// Removes a suffix of the log.
    Truncate {
        /// First index removed.
        from: Index,
    },
    /// Moves the log's base.
    Rebase(LogAfter),
    /// The commit index. Written only by seeded bugs.
    Commit { index: Index },
}

/// The contents of stable storage at startup.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Restored {
    pub term: Term,
    pub vote: Option<NodeId>,
    /// The latest snapshot.
    pub snapshot: Option<Arc<Snapshot>>,
    pub base: Base,
    /// The entries after `base`.
    pub entries: Vec<Entry>,
    /// The persisted commit index, which only seeded bugs write.
    pub commit: Index,
}

impl Restored {
    /// Index of the log's last entry.
    pub fn last_index(&self) -> Index {
        self.base.index.plus(self.entries.len() as u64)
    }

    /// Applies a record.
    ///
    /// # Errors
    /// Describes why the record is inconsistent with the preceding ones.
    pub fn replay(&mut self, record: Record) -> Result<(), String> {
        let (base, last) = (self.base.index, self.last_index());
        match record {
            Record::HardState { term, vote } => {
                if term < self.term {
                    return Err(format!("term {term} follows term {}", self.term));
                }
                (self.term, self.vote) = (term, vote);
            }
            Record::Append { index, entry } => {
                if index != last.next() {
                    return Err(format!("entry {index} is appended to a log that ends at {last}"));
                }
                self.entries.push(entry);
            }
            Record::Truncate { from } => {
                if from <= base || from > last {
                    return Err(format!("a log from {base} to {last} is cut before entry {from}"));
                }
                self.entries.truncate((from.0 - base.0) as usize - 1);
            }
            Record::Rebase(after) => self.rebase(after),
            Record::Commit { index } => self.commit = index,
        }
        Ok(())
    }

    fn rebase(&mut self, LogAfter { base, keeps_tail }: LogAfter) {
        let covered = base.index.0.saturating_sub(self.base.index.0) as usize;
        let contains_base = base.index >= self.base.index && covered <= self.entries.len();
        match keeps_tail && contains_base {
            true => drop(self.entries.drain(..covered)),
            false => self.entries.clear(),
        }
        self.base = base;
    }

    /// Whether the log contains the snapshot's last entry, so that its later entries extend the
    /// snapshot.
    pub fn log_matches(&self, snapshot: &Snapshot) -> bool {
        let last = snapshot.last;
        if last.index == self.base.index {
            return last.term == self.base.term;
        }
        let position = last.index.0.checked_sub(self.base.index.0 + 1);
        let held = position.and_then(|position| self.entries.get(position as usize));
        held.is_some_and(|entry| entry.term == last.term)
    }

    /// Adopts the snapshot's last term if that term is newer than the persisted term, and returns
    /// whether the term changed. The node cannot have voted in that term, because a vote is
    /// persisted before it is sent.
    pub fn learn_term(&mut self) -> bool {
        let known = self.snapshot.as_ref().map_or(self.term, |snapshot| snapshot.last.term);
        let is_new = known > self.term;
        if is_new {
            (self.term, self.vote) = (known, None);
        }
        is_new
    }

    /// Completes a snapshot installation that a crash interrupted. Returns the rebase to persist,
    /// if any.
    pub fn reconcile(&mut self) -> Option<LogAfter> {
        let snapshot = self.snapshot.clone()?;
        if snapshot.last.index < self.base.index || self.log_matches(&snapshot) {
            return None;
        }
        let after = LogAfter { base: snapshot.last, keeps_tail: false };
        self.rebase(after);
        Some(after)
    }

    /// The buggy [`Restored::reconcile`] of `install-in-two-steps`: keeps the entries after the
    /// snapshot although the log conflicts with it.
    pub fn put_side_by_side(&mut self) -> Option<LogAfter> {
        let snapshot = self.snapshot.clone()?;
        let last = snapshot.last;
        if last.index <= self.base.index || self.log_matches(&snapshot) {
            return None;
        }
        let after = LogAfter { base: last, keeps_tail: true };
        self.rebase(after);
        Some(after)
    }
}
