//! The committed entries according to state lines, which need not name the voters.
//!
//! If a node in term T has committed an entry, a leader of T or of an earlier term committed it.
//! Either every later leader holds the entry, or that commit was wrong; both are violations.

use std::collections::BTreeMap;

use crate::invariants::place::Place;
use crate::invariants::state::committed::Committed;
use crate::invariants::state::entry_table::{EntryRef, EntryTable};
use crate::invariants::state::node_log::NodeLog;

/// By term, the highest entry that a node in that term had committed and persisted.
#[derive(Debug, Default)]
pub(crate) struct Claims(BTreeMap<u64, (EntryRef, Place)>);

impl Claims {
    /// Notes a node's commit index. A sole voter may commit an entry before its fsync, so only the
    /// durable part counts.
    pub fn push(
        &mut self,
        place: Place,
        term: u64,
        commit: u64,
        log: &NodeLog,
        table: &EntryTable,
    ) {
        let entry = log.at(commit.min(log.durable_to())).filter(|_| commit <= log.last());
        let Some(entry) = entry else { return };
        // A node that holds an entry of a later term has not stored that term, so its own is no bound.
        if table.get(entry).is_some_and(|it| it.term > term) {
            return;
        }

        let highest = self.0.entry(term).or_insert((entry, place));
        if (entry.idx, highest.1) > (highest.0.idx, place) {
            *highest = (entry, place);
        }
    }

    /// The claims in memory that exceed those of all earlier terms.
    pub fn committed(&self, table: &EntryTable) -> Committed {
        let (mut heads, mut highest) = (BTreeMap::new(), 0);
        for (&term, &(entry, _)) in &self.0 {
            if entry.idx > highest && table.get(entry).is_some() {
                highest = entry.idx;
                heads.insert(term, vec![entry]);
            }
        }
        Committed::of_heads(heads, table)
    }

    /// The first term that claims this entry, and the event.
    pub fn of(&self, entry: EntryRef) -> Option<(u64, Place)> {
        self.0.iter().find(|it| it.1.0 == entry).map(|(term, it)| (*term, it.1))
    }

    /// An event which shows that this index was committed in this term.
    pub(crate) fn covering(&self, term: u64, idx: u64) -> Option<Place> {
        self.0.get(&term).filter(|it| it.0.idx >= idx).map(|it| it.1)
    }
}
