//! Asynchronous syncs in virtual time.
//!
//! In lockstep with [`protocol::launch::Disk::LateSync`], the harness decides when each sync
//! completes. Until then its records stay in process memory, so a kill discards them. Saving a
//! snapshot counts as a separate sync.

use std::collections::VecDeque;

use crate::core::{Draft, Record, Ticket};

/// The data of one pending sync.
#[derive(Debug, PartialEq)]
pub enum LateSync {
    /// Records, and the ticket to report once they are durable.
    Records(Vec<Record>, Ticket),
    Snapshot(Draft),
}

/// Buffered records and pending syncs.
#[derive(Debug, Default)]
pub struct LateSyncs {
    /// The records written since the last sync request.
    written: Vec<Record>,
    /// Oldest first.
    pending: VecDeque<LateSync>,
    /// The number of completed syncs.
    done: u64,
}

impl LateSyncs {
    /// Buffers a record for the next sync.
    pub fn write(&mut self, record: Record) {
        self.written.push(record);
    }

    /// Starts a sync of the buffered records.
    pub fn begin(&mut self, ticket: Ticket) {
        let records = std::mem::take(&mut self.written);
        self.pending.push_back(LateSync::Records(records, ticket));
    }

    /// Starts the sync of a snapshot.
    pub fn save(&mut self, draft: Draft) {
        self.pending.push_back(LateSync::Snapshot(draft));
    }

    /// Completes syncs until `count` have completed in total, and returns them for writing, oldest
    /// first. The result is empty if `count` was already reached, or exceeds the number of syncs
    /// that were started.
    pub fn end(&mut self, count: u64) -> Vec<LateSync> {
        let fresh = count.checked_sub(self.done).and_then(|fresh| usize::try_from(fresh).ok());
        let Some(fresh) = fresh.filter(|&fresh| fresh <= self.pending.len()) else {
            return Vec::new();
        };
        self.done = count;
        self.pending.drain(..fresh).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Index, Term};

    #[test]
    fn records_are_released_when_their_sync_completes() {
        let term = |term| Record::HardState { term: Term(term), vote: None };
        let sync = |nth| LateSync::Records(vec![term(nth)], Ticket(nth));
        let mut syncs = LateSyncs::default();
        for nth in 1..=3 {
            syncs.write(term(nth));
            syncs.begin(Ticket(nth));
        }
        syncs.write(Record::Commit { index: Index(1) });
        assert_eq!(syncs.end(0), []);
        assert_eq!(syncs.end(4), [], "there were only three");
        assert_eq!(syncs.end(2), [sync(1), sync(2)]);
        assert_eq!(syncs.end(2), []);
        assert_eq!(syncs.end(3), [sync(3)]);
    }
}
