//! The unsynced state of one file, and the contents that power loss can leave. No I/O.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::random::Random;

/// The unit that a disk writes atomically.
pub(crate) const SECTOR: u64 = 512;
/// The unit of writeback and of block allocation.
pub(crate) const PAGE: u64 = 4_096;
const SECTORS_PER_PAGE: u64 = PAGE / SECTOR;

/// Orders all changes to one disk.
pub(crate) type Seq = u64;
/// The bytes of a sector; `None` if all are zero.
pub(crate) type Content = Option<Box<[u8]>>;

#[derive(Debug)]
struct Undo {
    seq: Seq,
    before: Content,
    /// Part of a truncation or hole punch, which persists atomically.
    is_discard: bool,
}

/// A change of the file's size or extents.
#[derive(Debug)]
pub(crate) struct Resize {
    pub(crate) seq: Seq,
    pub(crate) before: u64,
    pub(crate) after: u64,
    /// Whether the change is journaled at once, as `truncate` and `fallocate` are. An append is
    /// journaled only at writeback.
    pub(crate) is_journaled: bool,
}

/// Undo records, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    sectors: BTreeMap<u64, Vec<Undo>>,
    /// The number of records in `sectors`.
    records: usize,
    resizes: Vec<Resize>,
    /// The on-disk content of sectors whose writeback failed.
    dropped: BTreeMap<u64, Content>,
}

/// The difference between a file in the page cache and on disk.
#[derive(Debug)]
pub(crate) struct Rollback {
    pub(crate) size: u64,
    pub(crate) sectors: BTreeMap<u64, Content>,
    /// Whether only POSIX allows this outcome: neither ext4 nor XFS can produce it.
    pub(crate) needs_posix: bool,
}

/// The unsynced data that persists.
#[derive(Clone, Copy)]
enum Persists {
    Nothing,
    All,
    /// Everything except this page persists, which is likeliest to expose a missing barrier.
    AllBut(u64),
    /// Everything that was written before this sector of this write persists.
    Prefix(Seq, u64),
    /// For each aligned group of this many sectors, an independently drawn version persists.
    Scattered(u64),
}

/// The sectors of all pages that overlap a byte range.
pub(crate) fn page_sectors(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / PAGE * SECTORS_PER_PAGE..bytes.end.div_ceil(PAGE) * SECTORS_PER_PAGE
}

pub(crate) fn content(sector: &[u8]) -> Content {
    (sector != [0; SECTOR as usize]).then(|| sector.into())
}

impl Unsynced {
    pub(crate) fn records(&self) -> usize {
        self.records + self.resizes.len() + self.dropped.len()
    }

    pub(crate) fn record(&mut self, seq: Seq, sector: u64, before: Content, is_discard: bool) {
        self.redirty(seq, &(sector * SECTOR..(sector + 1) * SECTOR));
        self.sectors.entry(sector).or_default().push(Undo { seq, before, is_discard });
        self.records += 1;
    }

    /// Makes dropped pages eligible for writeback again.
    pub(crate) fn redirty(&mut self, seq: Seq, bytes: &Range<u64>) {
        for (sector, before) in self.dropped.extract_if(page_sectors(bytes), |_, _| true) {
            self.sectors.entry(sector).or_default().push(Undo { seq, before, is_discard: false });
            self.records += 1;
        }
    }

    /// The dirty sectors in a range, each mapped to zeros.
    pub(crate) fn dirty(&self, sectors: Range<u64>) -> BTreeMap<u64, Content> {
        self.sectors.range(sectors).map(|(sector, _)| (*sector, None)).collect()
    }

    pub(crate) fn resize(&mut self, resize: Resize) {
        self.resizes.push(resize);
    }

    pub(crate) fn journaled(&self) -> impl Iterator<Item = Seq> {
        self.resizes.iter().filter(|it| it.is_journaled).map(|it| it.seq)
    }

    /// Commits the changes before `start` to the pages of a range, and the size needed to read them.
    pub(crate) fn sync(&mut self, start: Seq, bytes: &Range<u64>) {
        let clean = self.sectors.extract_if(page_sectors(bytes), |_, undos| {
            self.records -= undos.drain(..undos.partition_point(|it| it.seq < start)).count();
            undos.is_empty()
        });
        clean.for_each(drop);
        let is_covered = |it: &Resize| it.seq < start && (it.is_journaled || it.after <= bytes.end);
        self.resizes.drain(..self.resizes.iter().rposition(is_covered).map_or(0, |at| at + 1));
        if let Some(append) = self.resizes.first_mut().filter(|it| it.seq < start) {
            append.before = append.before.max(bytes.end);
        }
    }

    /// Marks dirty pages clean without writing them.
    pub(crate) fn drop_dirty(&mut self) {
        self.sectors.retain(|sector, undos| {
            let kept = undos.iter().rposition(|it| it.is_discard).map_or(0, |at| at + 1);
            self.records -= undos.len() - kept;
            self.dropped.extend(undos.drain(kept..).next().map(|it| (*sector, it.before)));
            kept > 0
        });
    }

    /// Draws the state after power loss. Exactly the journaled changes before `journal_end` persist.
    pub(crate) fn crash(
        self,
        size: u64,
        journal_end: Seq,
        is_posix: bool,
        random: &mut Random,
    ) -> Rollback {
        let persists = self.draw(random);
        // Later writes may have gone to blocks that the lost operation allocated.
        let lost_from = self.journaled().find(|seq| *seq >= journal_end).unwrap_or(Seq::MAX);
        let (allocated, new_size) = self.draw_size(size, lost_from, persists, random);
        let mut rollback = Rollback { size: new_size, sectors: self.dropped, needs_posix: false };

        let exposes_garbage = is_posix && random.below(2) == 0;
        let mut written_back = (0..0, 0);
        for (&sector, undos) in self.sectors.range(..new_size.div_ceil(SECTOR)) {
            // A new block becomes visible only after all of it is written.
            let is_new = sector / SECTORS_PER_PAGE >= allocated.div_ceil(PAGE);
            let cut = match persists {
                Persists::Nothing => 0,
                Persists::AllBut(page) if sector / SECTORS_PER_PAGE == page => 0,
                Persists::All | Persists::AllBut(_) => Seq::MAX,
                Persists::Prefix(seq, end) => {
                    let end = if is_new { end - end % SECTORS_PER_PAGE } else { end };
                    seq + u64::from(sector < end)
                }
                Persists::Scattered(group) => {
                    if !written_back.0.contains(&sector) {
                        let group = if is_new { SECTORS_PER_PAGE } else { group };
                        let lost = undos.get(random.below(undos.len() + 1));
                        let end = (sector + 1).next_multiple_of(group);
                        written_back = (sector..end, lost.map_or(Seq::MAX, |it| it.seq));
                    }
                    written_back.1
                }
            };

            let discarded = undos.iter().rposition(|it| it.is_discard && it.seq < lost_from);
            let kept = undos.partition_point(|it| it.seq < cut.min(lost_from));
            let Some(undo) = undos.get(kept.max(discarded.map_or(0, |at| at + 1))) else {
                continue;
            };
            let mut before = undo.before.clone();
            if exposes_garbage && is_new && before.is_none() {
                random.fill(before.insert([0; SECTOR as usize].into()));
                rollback.needs_posix = true;
            }
            rollback.sectors.insert(sector, before);
        }

        if is_posix && allocated < new_size && random.below(4) == 0 {
            rollback.size = allocated + random.below((new_size - allocated) as usize) as u64;
            rollback.needs_posix |= rollback.size > allocated;
        }
        rollback
    }

    fn draw(&self, random: &mut Random) -> Persists {
        match random.below(12) {
            0..4 => Persists::Nothing,
            4 => Persists::All,
            5..7 => {
                let mut points = self.sectors.iter().flat_map(|(sector, undos)| {
                    undos.iter().map(|undo| Persists::Prefix(undo.seq, *sector))
                });
                points.nth(random.below(self.records.max(1))).unwrap_or(Persists::Nothing)
            }
            7 => Persists::Scattered(SECTORS_PER_PAGE),
            8 => Persists::Scattered(1),
            _ => {
                let mut pages: Vec<u64> =
                    self.sectors.keys().map(|it| it / SECTORS_PER_PAGE).collect();
                pages.dedup();
                let page = pages.get(random.below(pages.len().max(1)));
                page.map_or(Persists::Nothing, |page| Persists::AllBut(*page))
            }
        }
    }

    /// The size without any unsynced append, and the size after power loss.
    fn draw_size(
        &self,
        size: u64,
        lost_from: Seq,
        persists: Persists,
        random: &mut Random,
    ) -> (u64, u64) {
        let last = self.resizes.partition_point(|it| it.seq < lost_from);
        let journaled = self.resizes[..last].iter().rposition(|it| it.is_journaled);
        let first = journaled.map_or(0, |at| at + 1);
        let before = |at: usize| self.resizes.get(at).map_or(size, |it| it.before);
        // Writeback extends the file page by page.
        let within =
            |at: usize, end: u64| (end - end % PAGE).min(before(last.min(at + 1))).max(before(at));
        let drawn = match persists {
            Persists::Nothing => before(first),
            Persists::All => before(last),
            Persists::Prefix(seq, sector) => {
                let at = self.resizes.partition_point(|it| it.seq < seq).clamp(first, last);
                within(at, sector * SECTOR)
            }
            Persists::Scattered(_) | Persists::AllBut(_) => {
                let at = first + random.below(last - first + 1);
                let appended = before(at + 1).saturating_sub(before(at));
                within(at, before(at) + random.below(appended as usize + 1) as u64)
            }
        };
        (before(first), drawn)
    }
}
