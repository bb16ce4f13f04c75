//! Every log entry that any trace mentions, by its index.
//!
//! A chain hash stands for an entry and all before it, so (index, term, chain hash) names a whole
//! log prefix: a log is the entry at its end, two logs agree up to an index if they hold the same
//! entry there, and remembering a log at some moment costs nothing. What comes before an entry may
//! not be known (it was compacted away before the trace began); it becomes known when another
//! trace shows it.
//!
//! **Memory.** The grid holds the indexes from its floor up. The floor follows the node whose
//! snapshot is furthest behind: no log reaches below it any more. Where that is not enough, the
//! lower half is given up, and what would have needed it is unknown.

use protocol::trace::ChainHash;
use rustc_hash::FxHashMap;

use super::configuration::PointId;
use super::place::Place;

/// Indexes that are held and dropped together.
const BLOCK: u64 = 256;

/// Most different entries at one index that are distinguished. Each takes a leader of its own whose
/// entry did not last.
const VARIANTS_MAX: usize = 512;

/// An entry that some trace mentions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct EntryRef {
    /// Its index.
    pub idx: u64,
    /// Its number among those of that index.
    pub slot: u16,
}

/// What stands before an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Parent {
    /// No event says it.
    #[default]
    Unknown,
    /// Nothing: it is the first.
    Root,
    /// The entry of this number at the index before.
    Slot(u16),
    /// Traces contradict each other.
    Contradiction,
}

/// An entry and what is known of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Variant {
    pub term: u64,
    pub ch: ChainHash,
    /// The nodes that had it durable while its term was theirs, a bit each.
    pub durable: u64,
    /// The nodes that had it durable at any time.
    pub stored: u64,
    /// It is known to be committed, by the definition of Leader Completeness.
    pub is_committed: bool,
    /// Some log calls it a command, so that it must reach the state machine.
    pub is_command: bool,
    /// Where a log was first seen to hold it; `None`: in no log, only applied.
    pub logged: Option<Place>,
    /// Where it was first applied.
    pub applied: Option<Place>,
    pub parent: Parent,
    /// The configuration in force in a log that ends with it.
    pub point: PointId,
}

#[derive(Clone, Debug, Default)]
struct Row {
    first: Option<Variant>,
    /// There is more than one only where leaders' entries did not last.
    #[expect(clippy::box_collection, reason = "rows without it, nearly all, are 16 bytes smaller")]
    more: Option<Box<Vec<Variant>>>,
}

/// Why an entry cannot be remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    /// It lies below the floor.
    Evicted,
    /// There are too many at this index.
    TooMany,
}

/// What interning an entry showed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interned {
    pub entry: EntryRef,
    /// No log was known to hold it.
    pub is_new: bool,
    /// Another entry of the same index and term, or the same entry after another one.
    pub mismatch: Option<Mismatch>,
}

/// Two logs that do not match.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mismatch {
    /// This entry has the same index and term and another hash.
    Differs(EntryRef),
    /// The entry stands after another one than this.
    After(u16),
}

#[derive(Debug, Default)]
pub(super) struct Grid {
    blocks: FxHashMap<u64, Box<[Row]>>,
    floor: u64,
}

impl Grid {
    /// The lowest index that is remembered.
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// How many entries there is room for in what is held.
    pub fn room(&self) -> u64 {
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

    /// The entries at an index, with their numbers.
    pub fn at(&self, idx: u64) -> impl Iterator<Item = (u16, &Variant)> {
        let row = self.row(idx);
        let first = row.and_then(|row| row.first.as_ref());
        let more = row.and_then(|row| row.more.as_deref()).map_or(&[][..], Vec::as_slice);
        (0..).zip(first.into_iter().chain(more))
    }

    /// The entry of this term at an index, if one alone is known.
    pub fn only_of_term(&self, idx: u64, term: u64) -> Option<EntryRef> {
        let mut found = self.at(idx).filter(|(_, entry)| entry.term == term);
        let (slot, _) = found.next()?;
        found.next().is_none().then_some(EntryRef { idx, slot })
    }

    pub fn get(&self, entry: EntryRef) -> Option<&Variant> {
        let row = self.row(entry.idx)?;
        match usize::from(entry.slot).checked_sub(1) {
            None => row.first.as_ref(),
            Some(at) => row.more.as_ref()?.get(at),
        }
    }

    pub fn get_mut(&mut self, entry: EntryRef) -> Option<&mut Variant> {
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

    /// Whether another entry at the index has the same chain hash. A hash covers the term, so one of
    /// the two terms is wrong.
    pub fn has_twin(&self, entry: EntryRef) -> bool {
        let Some(known) = self.get(entry) else { return false };
        self.at(entry.idx).any(|(slot, other)| slot != entry.slot && other.ch == known.ch)
    }

    /// The entry before, if that is known and remembered.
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

    /// The entry that a log holds (`logged`) or that is only known to have been applied.
    /// `point` gives the configuration in force behind a new one.
    pub fn intern(
        &mut self,
        idx: u64,
        (term, ch): (u64, ChainHash),
        parent: Parent,
        logged: Option<Place>,
        point: PointId,
    ) -> Result<Interned, Refused> {
        if idx < self.floor {
            return Err(Refused::Evicted);
        }
        let row = self.row_mut(idx);
        let mut mismatch = None;
        let known =
            row.first.iter_mut().chain(row.more.iter_mut().flat_map(|more| more.iter_mut()));
        for (slot, variant) in (0..).zip(known) {
            if variant.term != term {
                continue;
            }
            let entry = EntryRef { idx, slot };
            if variant.ch != ch {
                if logged.is_some() && variant.logged.is_some() {
                    mismatch = mismatch.or(Some(Mismatch::Differs(entry)));
                }
                continue;
            }
            let is_new = variant.logged.is_none();
            if logged.is_some() {
                variant.logged = variant.logged.or(logged);
                mismatch = mismatch.or(variant.follow(parent));
                if variant.point == PointId::UNKNOWN {
                    variant.point = point;
                }
            }
            return Ok(Interned { entry, is_new, mismatch });
        }
        let variant = Variant {
            term,
            ch,
            durable: 0,
            stored: 0,
            is_committed: false,
            is_command: false,
            logged,
            applied: None,
            parent,
            point,
        };
        let slot = match (&row.first, &mut row.more) {
            (None, _) => {
                row.first = Some(variant);
                0
            }
            (Some(_), Some(more)) if more.len() + 1 >= VARIANTS_MAX => {
                return Err(Refused::TooMany);
            }
            (Some(_), more) => {
                let more = more.get_or_insert_default();
                more.push(variant);
                more.len() as u16
            }
        };
        Ok(Interned { entry: EntryRef { idx, slot }, is_new: true, mismatch })
    }

    /// Forgets what lies below `floor`.
    pub fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }
        self.floor = floor;
        self.blocks.retain(|block, _| block.saturating_mul(BLOCK).saturating_add(BLOCK) > floor);
    }

    /// An index that half of what is held lies below.
    pub fn middle(&self) -> u64 {
        let mut blocks: Vec<u64> = self.blocks.keys().copied().collect();
        let at = blocks.len() / 2;
        if at == 0 {
            return u64::MAX;
        }
        let (_, middle, _) = blocks.select_nth_unstable(at);
        middle.saturating_mul(BLOCK).max(self.floor)
    }

    /// The indexes that are held, in order.
    pub fn indexes(&self) -> impl Iterator<Item = u64> {
        let mut blocks: Vec<u64> = self.blocks.keys().copied().collect();
        blocks.sort_unstable();
        let floor = self.floor;
        let within = move |block: u64| (0..BLOCK).map(move |at| block.saturating_mul(BLOCK) + at);
        blocks.into_iter().flat_map(within).filter(move |idx| *idx >= floor)
    }
}

impl Parent {
    /// The entry that it stands for, at this index.
    pub fn at(self, idx: u64) -> Option<EntryRef> {
        match self {
            Parent::Slot(slot) => Some(EntryRef { idx, slot }),
            _ => None,
        }
    }
}

impl Variant {
    /// Takes in what stands before it.
    fn follow(&mut self, parent: Parent) -> Option<Mismatch> {
        match (self.parent, parent) {
            (Parent::Unknown, said) => self.parent = said,
            (known, said) if known == said || said == Parent::Unknown => {}
            (Parent::Slot(_) | Parent::Root, Parent::Slot(said)) => {
                self.parent = Parent::Contradiction;
                return Some(Mismatch::After(said));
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

    fn intern(grid: &mut Grid, idx: u64, term: u64, ch: u64, parent: Parent) -> Interned {
        grid.intern(idx, (term, ChainHash(ch)), parent, place(), PointId::UNKNOWN).unwrap()
    }

    #[test]
    fn entries_are_shared_and_contradictions_are_kept_apart() {
        let mut grid = Grid::default();
        let first = intern(&mut grid, 1, 1, 1, Parent::Root).entry;
        let second = intern(&mut grid, 2, 1, 2, Parent::Unknown).entry;
        assert_eq!(grid.ancestor(second, 1), None);
        let again = intern(&mut grid, 2, 1, 2, Parent::Slot(first.slot));
        assert_eq!((again.entry, again.is_new), (second, false));
        assert_eq!(grid.ancestor(second, 1), Some(first));
        // Another entry of the same term at the index before.
        let other = intern(&mut grid, 1, 1, 9, Parent::Root);
        assert!(matches!(other.mismatch, Some(Mismatch::Differs(entry)) if entry == first));
        let after = intern(&mut grid, 2, 1, 2, Parent::Slot(other.entry.slot));
        assert!(matches!(after.mismatch, Some(Mismatch::After(1))));
        assert_eq!(grid.ancestor(second, 1), None);
        assert_eq!(grid.ancestor(second, 2), Some(second));
    }

    #[test]
    fn what_lies_below_the_floor_is_gone_and_what_lies_on_it_is_not() {
        let mut grid = Grid::default();
        let mut entries = vec![intern(&mut grid, 1, 1, 1, Parent::Root).entry];
        for idx in 2..=1000 {
            let parent = Parent::Slot(entries.last().unwrap().slot);
            entries.push(intern(&mut grid, idx, 1, idx, parent).entry);
        }
        let room = grid.room();
        grid.raise_floor(600);
        assert!(grid.room() < room);
        assert_eq!(grid.get(entries[598]).map(|variant| variant.ch.0), None);
        assert_eq!(grid.get(entries[599]).map(|variant| variant.ch.0), Some(600));
        assert_eq!(grid.ancestor(entries[999], 600), Some(entries[599]));
        assert_eq!(grid.ancestor(entries[999], 599), None);
        let refused = grid.intern(5, (1, ChainHash(5)), Parent::Unknown, None, PointId::UNKNOWN);
        assert_eq!(refused.unwrap_err(), Refused::Evicted);
        assert_eq!(grid.indexes().next(), Some(600));
        let (room, middle) = (grid.room(), grid.middle());
        grid.raise_floor(middle);
        assert!(grid.floor() > 600 && grid.room() < room);
    }

    #[test]
    fn absurd_indexes_cost_no_more_than_a_block_each() {
        let mut grid = Grid::default();
        for idx in [0, u64::MAX, u64::MAX / 2] {
            intern(&mut grid, idx, 1, 1, Parent::Unknown);
        }
        assert_eq!(grid.room(), 3 * BLOCK);
        assert_eq!(grid.indexes().filter(|idx| grid.at(*idx).count() > 0).count(), 3);
        for _ in 0..3 {
            let middle = grid.middle();
            grid.raise_floor(middle);
        }
        assert!(grid.room() <= BLOCK);
        let mut grid = Grid::default();
        for term in 0..2 * VARIANTS_MAX as u64 {
            let logged = grid.intern(
                u64::MAX,
                (term, ChainHash(term)),
                Parent::Unknown,
                None,
                PointId::UNKNOWN,
            );
            assert_eq!(logged.is_err(), term >= VARIANTS_MAX as u64);
        }
    }
}
