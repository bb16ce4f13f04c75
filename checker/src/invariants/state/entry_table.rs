//! The table of all log entries in any trace, interned by index, term and chain hash.
//!
//! A chain hash covers an entry and all its predecessors, so an entry identifies a whole log
//! prefix. Two logs agree up to an index if they have the same entry there, and a past state of a
//! log is just a reference to its last entry. An entry's parent may be unknown because of
//! compaction, until another trace reveals it.
//!
//! Cost: a lookup is O(1), and interning is linear in the number of entries at the index, usually
//! one. The table holds the indexes from its floor up. The floor rises to the lowest of the nodes'
//! latest snapshot indexes. If the table still exceeds its cap, the lower half is evicted, and
//! checks that need an evicted entry have an unknown outcome.

use protocol::state::lacks_payload;
use protocol::trace::ChainHash;
use rustc_hash::FxHashMap;

use crate::invariants::place::Place;
use crate::invariants::state::configuration::ConfigId;

/// Rows are allocated and evicted in blocks of this size.
const BLOCK: u64 = 256;

/// Maximum number of distinct entries at one index. Each additional entry means that a leader's
/// entry was overwritten.
const SLOTS_MAX: usize = 512;

/// A reference into the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct EntryRef {
    pub idx: u64,
    /// Its position among the entries at that index.
    pub slot: u16,
}

/// The predecessor of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Parent {
    #[default]
    Unknown,
    /// The entry is the first of the log.
    Root,
    /// The entry in this slot at the previous index.
    Slot(u16),
    /// The traces disagree about the parent.
    Contradiction,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryInfo {
    pub term: u64,
    pub ch: ChainHash,
    /// The nodes that persisted the entry while they were in the entry's term, as a bit set.
    pub durable: u64,
    /// The nodes that persisted it in any term.
    pub stored: u64,
    /// The nodes whose logs ever held it.
    pub holders: u64,
    /// Whether a restart dropped the entry from a log before it was durable there, and no log has
    /// shown the entry since.
    pub is_dropped: bool,
    /// Set by `Committed::mark`.
    pub is_committed: bool,
    /// Whether the entry has the kind `cmd` in all logs, and so must reach the state machine.
    pub is_command: bool,
    /// The first event that showed it in a log; `None` if it was only applied.
    pub logged: Option<Place>,
    /// The first event that applied it.
    pub applied: Option<Place>,
    pub parent: Parent,
    /// The configuration in force in a log that ends with it.
    pub config: ConfigId,
}

#[derive(Clone, Debug, Default)]
struct Row {
    first: Option<EntryInfo>,
    /// Further entries exist only where a leader's entry was overwritten.
    #[expect(clippy::box_collection, reason = "rows without it, nearly all, are 16 bytes smaller")]
    more: Option<Box<Vec<EntryInfo>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InternError {
    /// The index is below the floor.
    Evicted,
    /// The index has [`SLOTS_MAX`] entries.
    TooMany,
}

/// The result of [`EntryTable::intern`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interned {
    pub entry: EntryRef,
    /// The entry was in no log before.
    pub is_new: bool,
    pub mismatch: Option<Mismatch>,
}

/// A violation of Log Matching.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mismatch {
    /// This other entry has the same index and term, but a different hash.
    Differs(EntryRef),
    /// The entry's parent is in this slot in the new log, but was a different entry in an earlier
    /// log.
    After(u16),
}

#[derive(Debug, Default)]
pub(crate) struct EntryTable {
    blocks: FxHashMap<u64, Box<[Row]>>,
    floor: u64,
}

impl EntryTable {
    /// The lowest index that has not been evicted.
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// The number of allocated rows.
    pub fn capacity(&self) -> u64 {
        (self.blocks.len() as u64).saturating_mul(BLOCK)
    }

    fn row(&self, idx: u64) -> Option<&Row> {
        if idx < self.floor {
            return None;
        }
        let row = self.blocks.get(&(idx / BLOCK))?;
        row.get((idx % BLOCK) as usize)
    }

    fn row_mut(&mut self, idx: u64) -> &mut Row {
        let block = self
            .blocks
            .entry(idx / BLOCK)
            .or_insert_with(|| vec![Row::default(); BLOCK as usize].into_boxed_slice());
        &mut block[(idx % BLOCK) as usize]
    }

    /// The entries at an index, with their slots.
    pub fn at(&self, idx: u64) -> impl Iterator<Item = (u16, &EntryInfo)> {
        let row = self.row(idx);
        let first = row.and_then(|row| row.first.as_ref());
        let more = row.and_then(|row| row.more.as_deref()).map_or(&[][..], Vec::as_slice);
        (0..).zip(first.into_iter().chain(more))
    }

    /// The only known entry of this term at an index; `None` if there is not exactly one. Entries
    /// that a crash undid are ignored.
    pub(crate) fn only_of_term(&self, idx: u64, term: u64) -> Option<EntryRef> {
        let mut found = self.at(idx).filter(|(_, entry)| entry.term == term && !entry.is_undone());
        let (slot, _) = found.next()?;
        found.next().is_none().then_some(EntryRef { idx, slot })
    }

    pub fn get(&self, entry: EntryRef) -> Option<&EntryInfo> {
        let row = self.row(entry.idx)?;
        match usize::from(entry.slot).checked_sub(1) {
            None => row.first.as_ref(),
            Some(at) => row.more.as_ref()?.get(at),
        }
    }

    pub fn get_mut(&mut self, entry: EntryRef) -> Option<&mut EntryInfo> {
        if entry.idx < self.floor {
            return None;
        }
        let row = self.blocks.get_mut(&(entry.idx / BLOCK))?;
        let row = row.get_mut((entry.idx % BLOCK) as usize)?;
        match usize::from(entry.slot).checked_sub(1) {
            None => row.first.as_mut(),
            Some(at) => row.more.as_mut()?.get_mut(at),
        }
    }

    /// Whether another entry at the index has the same chain hash. A hash covers the term, so one
    /// of the two terms is wrong.
    pub(crate) fn has_duplicate_hash(&self, entry: EntryRef) -> bool {
        let Some(known) = self.get(entry) else { return false };
        self.at(entry.idx).any(|(slot, other)| slot != entry.slot && other.ch == known.ch)
    }

    /// The entry's parent, if known and not evicted.
    pub fn before(&self, entry: EntryRef) -> Option<EntryRef> {
        match self.get(entry)?.parent {
            Parent::Slot(slot) => {
                let before = EntryRef { idx: entry.idx.checked_sub(1)?, slot };
                self.get(before).map(|_| before)
            }
            _ => None,
        }
    }

    /// The entry at `idx` of the log that ends with `tip`, if it is known.
    pub fn ancestor(&self, tip: EntryRef, idx: u64) -> Option<EntryRef> {
        let mut at = tip;
        while at.idx > idx {
            at = self.before(at)?;
        }
        (at.idx == idx).then_some(at)
    }

    /// Finds or inserts an entry. `logged` is the event that shows it in a log, or `None` if it was
    /// only applied. `config` is the configuration that it inherits from its parent.
    pub fn intern(
        &mut self,
        idx: u64,
        (term, ch): (u64, ChainHash),
        parent: Parent,
        logged: Option<Place>,
        config: ConfigId,
    ) -> Result<Interned, InternError> {
        if idx < self.floor {
            return Err(InternError::Evicted);
        }

        let holder = logged.map_or(0, |place| 1 << place.node());
        let row = self.row_mut(idx);
        let mut mismatch = None;
        let known =
            row.first.iter_mut().chain(row.more.iter_mut().flat_map(|more| more.iter_mut()));
        for (slot, info) in (0..).zip(known) {
            if info.term != term {
                continue;
            }

            let entry = EntryRef { idx, slot };
            if !info.may_be(term, ch) {
                if logged.is_some() && info.logged.is_some() {
                    mismatch = mismatch.or(Some(Mismatch::Differs(entry)));
                }
                continue;
            }

            let is_new = info.logged.is_none();
            if info.ch != ch && lacks_payload(term, info.ch) {
                (info.ch, info.logged) = (ch, logged.or(info.logged));
            }
            if logged.is_some() {
                info.logged = info.logged.or(logged);
                info.holders |= holder;
                info.is_dropped = false;
                mismatch = mismatch.or(info.set_parent(parent));
                if info.config == ConfigId::UNKNOWN {
                    info.config = config;
                }
            }
            return Ok(Interned { entry, is_new, mismatch });
        }

        let info = EntryInfo {
            term,
            ch,
            durable: 0,
            stored: 0,
            holders: holder,
            is_dropped: false,
            is_committed: false,
            is_command: false,
            logged,
            applied: None,
            parent,
            config,
        };

        let slot = match (&row.first, &mut row.more) {
            (None, _) => {
                row.first = Some(info);
                0
            }
            (Some(_), Some(more)) if more.len() + 1 >= SLOTS_MAX => {
                return Err(InternError::TooMany);
            }
            (Some(_), more) => {
                let more = more.get_or_insert_default();
                more.push(info);
                more.len() as u16
            }
        };
        Ok(Interned { entry: EntryRef { idx, slot }, is_new: true, mismatch })
    }

    /// Evicts the indexes below `floor`.
    pub(crate) fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }
        self.floor = floor;
        self.blocks.retain(|block, _| block.saturating_mul(BLOCK).saturating_add(BLOCK) > floor);
    }

    /// The start of the median block, or `u64::MAX` if there are fewer than two blocks.
    pub fn median(&self) -> u64 {
        let mut blocks: Vec<u64> = self.blocks.keys().copied().collect();
        let at = blocks.len() / 2;
        if at == 0 {
            return u64::MAX;
        }
        let (_, median, _) = blocks.select_nth_unstable(at);
        median.saturating_mul(BLOCK).max(self.floor)
    }

    /// The allocated indexes, in ascending order.
    pub fn indexes(&self) -> impl Iterator<Item = u64> {
        let mut blocks: Vec<u64> = self.blocks.keys().copied().collect();
        blocks.sort_unstable();
        let floor = self.floor;
        let within = move |block: u64| (0..BLOCK).map(move |at| block.saturating_mul(BLOCK) + at);
        blocks.into_iter().flat_map(within).filter(move |idx| *idx >= floor)
    }
}

impl Parent {
    /// A reference to the parent, where `idx` is the parent's index.
    pub fn at(self, idx: u64) -> Option<EntryRef> {
        match self {
            Parent::Slot(slot) => Some(EntryRef { idx, slot }),
            _ => None,
        }
    }
}

impl EntryInfo {
    /// Whether this may be the entry with that term and hash.
    pub(crate) fn may_be(&self, term: u64, ch: ChainHash) -> bool {
        self.ch == ch
            || self.term == term && (lacks_payload(term, ch) || lacks_payload(term, self.ch))
    }

    /// Whether a crash undid the entry: its only holder lost it before it was durable. A trace that
    /// is read later can show another holder.
    pub fn is_undone(&self) -> bool {
        self.is_dropped && self.stored == 0 && self.holders.is_power_of_two()
    }

    /// Records a parent, and reports a conflict with the known one.
    fn set_parent(&mut self, parent: Parent) -> Option<Mismatch> {
        match (self.parent, parent) {
            (Parent::Unknown, new) => self.parent = new,
            (known, new) if known == new || new == Parent::Unknown => {}
            (Parent::Slot(_) | Parent::Root, Parent::Slot(new)) => {
                self.parent = Parent::Contradiction;
                return Some(Mismatch::After(new));
            }
            _ => self.parent = Parent::Contradiction,
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place() -> Option<Place> {
        Some(Place { node: 0, incarnation: 0, seq: 0 })
    }

    fn intern(table: &mut EntryTable, idx: u64, term: u64, ch: u64, parent: Parent) -> Interned {
        table.intern(idx, (term, ChainHash(ch)), parent, place(), ConfigId::UNKNOWN).unwrap()
    }

    #[test]
    fn entries_are_shared_and_contradictions_are_kept_apart() {
        let mut table = EntryTable::default();
        let first = intern(&mut table, 1, 1, 1, Parent::Root).entry;
        let second = intern(&mut table, 2, 1, 2, Parent::Unknown).entry;
        assert_eq!(table.ancestor(second, 1), None);
        let again = intern(&mut table, 2, 1, 2, Parent::Slot(first.slot));
        assert_eq!((again.entry, again.is_new), (second, false));
        assert_eq!(table.ancestor(second, 1), Some(first));
        // A second entry of the same term at the previous index.
        let other = intern(&mut table, 1, 1, 9, Parent::Root);
        std::assert_matches!(other.mismatch, Some(Mismatch::Differs(entry)) if entry == first);
        let after = intern(&mut table, 2, 1, 2, Parent::Slot(other.entry.slot));
        std::assert_matches!(after.mismatch, Some(Mismatch::After(1)));
        assert_eq!(table.ancestor(second, 1), None);
        assert_eq!(table.ancestor(second, 2), Some(second));
    }

    #[test]
    fn eviction_removes_only_indexes_below_the_floor() {
        let mut table = EntryTable::default();
        let mut entries = vec![intern(&mut table, 1, 1, 1, Parent::Root).entry];
        for idx in 2..=1000 {
            let parent = Parent::Slot(entries.last().unwrap().slot);
            entries.push(intern(&mut table, idx, 1, idx, parent).entry);
        }
        let capacity = table.capacity();
        table.raise_floor(600);
        assert!(table.capacity() < capacity);
        assert_eq!(table.get(entries[598]).map(|info| info.ch.0), None);
        assert_eq!(table.get(entries[599]).map(|info| info.ch.0), Some(600));
        assert_eq!(table.ancestor(entries[999], 600), Some(entries[599]));
        assert_eq!(table.ancestor(entries[999], 599), None);
        let error = table.intern(5, (1, ChainHash(5)), Parent::Unknown, None, ConfigId::UNKNOWN);
        assert_eq!(error.unwrap_err(), InternError::Evicted);
        assert_eq!(table.indexes().next(), Some(600));
        let (capacity, median) = (table.capacity(), table.median());
        table.raise_floor(median);
        assert!(table.floor() > 600 && table.capacity() < capacity);
    }

    #[test]
    fn extreme_indexes_cost_one_block_each() {
        let mut table = EntryTable::default();
        for idx in [0, u64::MAX, u64::MAX / 2] {
            intern(&mut table, idx, 1, 1, Parent::Unknown);
        }
        assert_eq!(table.capacity(), 3 * BLOCK);
        assert_eq!(table.indexes().filter(|idx| table.at(*idx).count() > 0).count(), 3);
        for _ in 0..3 {
            let median = table.median();
            table.raise_floor(median);
        }
        assert!(table.capacity() <= BLOCK);
        let mut table = EntryTable::default();
        for term in 0..2 * SLOTS_MAX as u64 {
            let logged = table.intern(
                u64::MAX,
                (term, ChainHash(term)),
                Parent::Unknown,
                None,
                ConfigId::UNKNOWN,
            );
            assert_eq!(logged.is_err(), term >= SLOTS_MAX as u64);
        }
    }
}
