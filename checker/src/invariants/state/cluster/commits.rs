//! Finds the committed entries, and which of the entries that nodes lost were among them.

use protocol::trace::{TraceEvent, TraceKind};

use super::Cluster;
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::place::Place;
use crate::invariants::state::committed::Committed;
use crate::invariants::state::entry_table::EntryRef;
use crate::invariants::state::node_state::Update;

/// The first durable entry that a node lost in a restart or a truncation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lost {
    pub place: Place,
    pub is_truncated: bool,
    /// A snapshot of the node had covered it.
    pub was_in_snapshot: bool,
    pub entry: EntryRef,
    pub term: u64,
    /// The commit index by which the entry is committed.
    pub claim: Option<Place>,
    pub is_committed: bool,
}

impl Cluster {
    /// Notes the commit index and the loss of an event that has been replayed.
    pub(super) fn note_commits(&mut self, place: Place, event: &TraceEvent, update: &Update) {
        let node = place.node();
        if !self.input.shows_each_fsync()
            && matches!(event.kind, TraceKind::Commit(_) | TraceKind::Synced(_))
            && self.log(node).is_some()
            && let Some(log) = &self.nodes[node].log
        {
            self.claims.push(place, event.head.term, self.nodes[node].commit, log, &self.table);
        }

        // If the trace contradicts itself, this incarnation's `start` may be wrong too.
        if update.is_contradiction {
            self.lost
                .retain(|it| (it.place.node(), it.place.incarnation) != (node, place.incarnation));
        }
        if let Some(entry) = update.lost.filter(|_| self.lost.len() < RECORDS_MAX) {
            self.lost.push(Lost {
                place,
                is_truncated: matches!(event.kind, TraceKind::Trunc(_)),
                was_in_snapshot: entry.idx <= self.nodes[node].snapshot_ever,
                entry,
                term: self.table.get(entry).map_or(0, |entry| entry.term),
                claim: None,
                is_committed: false,
            });
        }
    }

    /// Updates `committed` and `lost`. This takes a pass over the entry table.
    pub fn find_commits(&mut self) {
        self.committed = match self.input.shows_each_fsync() {
            true => Committed::new(&self.table, &self.configs),
            false => self.claims.committed(&self.table),
        };
        self.committed.mark(&mut self.table);

        for lost in self.lost.iter_mut().filter(|it| !it.is_committed) {
            // Until an entry is committed, a node may remove it in a state that is not shown.
            lost.claim = self.claims.covering(lost.term, lost.entry.idx);
            let was_safe = !self.input.skips_states() || lost.claim.is_some();
            lost.is_committed =
                was_safe && self.table.get(lost.entry).is_some_and(|it| it.is_committed);
        }
    }
}
