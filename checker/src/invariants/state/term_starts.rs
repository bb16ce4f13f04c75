//! The end of each node's log in its first state line of each term.
//!
//! A node never removes an entry that was committed in the entry's own term. If it enters a later
//! term without such an entry, it either never held the entry, or has wrongly lost it.

use std::collections::BTreeMap;

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::Witness;
use crate::invariants::place::{Names, NodeIndex, Place};

/// The term and index of an entry. The greater one is more up-to-date.
pub(crate) type Position = (u64, u64);

#[derive(Clone, Copy, Debug)]
pub(crate) struct TermStart {
    pub term: u64,
    pub end: Position,
    pub place: Place,
}

impl TermStart {
    pub fn witness(self, names: &Names) -> Witness {
        let (term, idx) = self.end;
        let what =
            format!("enters term {} with a log that ends at index {idx} (term {term})", self.term);
        Witness::new(names, self.place, Some(self.term), what)
    }
}

#[derive(Debug, Default)]
pub(crate) struct TermStarts(BTreeMap<(NodeIndex, u64), TermStart>);

impl TermStarts {
    pub fn push(&mut self, start: TermStart) {
        if self.0.len() < RECORDS_MAX {
            self.0.entry((start.place.node(), start.term)).or_insert(start);
        }
    }

    /// The node's first line after the entry's term, if its log there ends before the entry.
    pub fn without(&self, node: NodeIndex, entry: Position) -> Option<TermStart> {
        let (term, _) = entry;
        let (_, start) = self.0.range((node, term.checked_add(1)?)..=(node, u64::MAX)).next()?;
        (start.end < entry).then_some(*start)
    }
}
