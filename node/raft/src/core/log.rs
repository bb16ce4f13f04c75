//! The in-memory log (Figure 2, `log[]`): contiguous entries after a base, each with its chain
//! hash.
//!
//! The base is the entry before the first retained one. It is index 0 until a snapshot compacts the
//! log (section 7; dissertation 5.1). Only its index, term and hash are kept, which is enough for
//! the consistency check of AppendEntries.

use std::collections::VecDeque;

use protocol::trace::{self, ChainHash};

use super::command::Entry;
use super::types::{Index, Term};

/// The entry that precedes a log's first retained entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Base {
    /// 0 if the log was never compacted.
    pub index: Index,
    pub term: Term,
    pub hash: ChainHash,
}

impl Default for Base {
    fn default() -> Base {
        Base { index: Index(0), term: Term(0), hash: ChainHash(0) }
    }
}

/// The effect on the log of taking or installing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAfter {
    /// The new base.
    pub base: Base,
    /// Whether the entries after the new base are retained.
    pub keeps_tail: bool,
}

/// Contiguous entries after a base.
#[derive(Debug, Default)]
pub struct Log {
    base: Base,
    entries: VecDeque<(Entry, ChainHash)>,
}

impl Log {
    pub fn new(base: Base, entries: impl IntoIterator<Item = Entry>) -> Log {
        let mut log = Log { base, entries: VecDeque::new() };
        for entry in entries {
            log.append(entry);
        }
        log
    }

    pub fn base(&self) -> Base {
        self.base
    }

    /// The index after the base, even if the log is empty.
    pub fn first_index(&self) -> Index {
        self.base.index.next()
    }

    /// The last entry's index, or the base's if the log is empty.
    pub fn last_index(&self) -> Index {
        self.base.index.plus(self.entries.len() as u64)
    }

    /// The last entry's term, or the base's if the log is empty.
    pub fn last_term(&self) -> Term {
        self.entries.back().map_or(self.base.term, |(entry, _)| entry.term)
    }

    /// The entry at `index`, with its chain hash.
    pub fn get(&self, index: Index) -> Option<&(Entry, ChainHash)> {
        self.entries.get(self.position(index)?)
    }

    /// The offset of `index` in `entries`, or `None` if it is at or before the base.
    fn position(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0)?.checked_sub(1)?).ok()
    }

    /// The term at `index`, which may be the base or 0. `None` if the entry is compacted or absent.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index == Index(0) {
            return Some(Term(0));
        }
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.get(index).map(|(entry, _)| entry.term)
    }

    /// The entry at `index` as a base.
    pub fn base_at(&self, index: Index) -> Option<Base> {
        if index == self.base.index {
            return Some(self.base);
        }
        self.get(index).map(|(entry, hash)| Base { index, term: entry.term, hash: *hash })
    }

    /// Adds an entry at the end and returns its index.
    pub fn append(&mut self, entry: Entry) -> Index {
        let before = self.entries.back().map_or(self.base.hash, |&(_, hash)| hash);
        let hash = entry.chain_hash(before);
        self.entries.push_back((entry, hash));
        self.last_index()
    }

    /// Removes the entry at `from` and all that follow.
    pub fn truncate(&mut self, from: Index) {
        self.entries.truncate(self.position(from).unwrap_or(0));
    }

    /// Moves the base. Discards all entries unless `keeps_tail` is set and the log contains the new
    /// base.
    pub fn rebase(&mut self, LogAfter { base, keeps_tail }: LogAfter) {
        let covered = base.index.0.saturating_sub(self.base.index.0) as usize;
        let contains_base = base.index >= self.base.index && covered <= self.entries.len();
        match keeps_tail && contains_base {
            true => drop(self.entries.drain(..covered)),
            false => self.entries.clear(),
        }
        self.base = base;
    }

    /// Clones up to `count_max` entries starting at `from`, with at most `bytes_max` bytes of
    /// payload. The first entry is exempt from the byte limit.
    pub fn batch(&self, from: Index, count_max: usize, bytes_max: usize) -> Vec<Entry> {
        let start = self.position(from).unwrap_or(usize::MAX).min(self.entries.len());
        let mut bytes = 0;
        self.entries
            .range(start..)
            .take(count_max)
            .enumerate()
            .take_while(|(nth, (entry, _))| {
                bytes += entry.payload.text().len();
                *nth == 0 || bytes <= bytes_max
            })
            .map(|(_, (entry, _))| entry.clone())
            .collect()
    }

    /// The first retained index with the same term as `index`: a follower's conflict hint (section
    /// 5.3, "the first index it stores for that term").
    pub fn first_of_term_run(&self, index: Index) -> Index {
        let term = self.term_at(index);
        let mut first = index;
        while first > self.first_index() && self.term_at(first.prev()) == term {
            first = first.prev();
        }
        first
    }

    /// The last index, at most `limit`, of an entry of `term`.
    pub fn last_of_term(&self, term: Term, limit: Index) -> Option<Index> {
        let mut index = limit.min(self.last_index());
        while index > Index(0) {
            match self.term_at(index) {
                Some(found) if found == term => return Some(index),
                // Terms never decrease along the log.
                Some(found) if found > term => index = index.prev(),
                _ => return None,
            }
        }
        None
    }

    /// The entries starting at `from`, in trace format.
    pub fn traced(&self, from: Index) -> Vec<trace::Entry> {
        let mut index = from.max(self.first_index());
        let mut traced = Vec::new();
        while let Some((entry, hash)) = self.get(index) {
            let kind = entry.payload.kind().to_owned();
            traced.push(trace::Entry(index.0, entry.term.0, kind, *hash));
            index = index.next();
        }
        traced
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::command::Payload;

    fn log(terms: &[u64]) -> Log {
        let entry = |&term: &u64| Entry { term: Term(term), payload: Payload::Noop };
        Log::new(Base::default(), terms.iter().map(entry))
    }

    #[test]
    fn indexes_start_at_one() {
        let log = log(&[1, 1, 3]);
        assert_eq!(log.last_index(), Index(3));
        assert_eq!(log.term_at(Index(0)), Some(Term(0)));
        assert_eq!(log.term_at(Index(3)), Some(Term(3)));
        assert_eq!(log.term_at(Index(4)), None);
        assert_eq!(log.term_at(Index(u64::MAX)), None);
        assert!(log.get(Index(0)).is_none());
    }

    #[test]
    fn truncated_entries_do_not_affect_later_hashes() {
        let mut cut = log(&[1, 1, 2, 2]);
        cut.truncate(Index(3));
        cut.append(Entry { term: Term(5), payload: Payload::Noop });
        assert_eq!(cut.traced(Index(1)), log(&[1, 1, 5]).traced(Index(1)));
        cut.truncate(Index(9));
        assert_eq!(cut.last_index(), Index(3));
    }

    #[test]
    fn compaction_preserves_indexes_and_hashes() {
        let mut short = log(&[1, 1, 2, 2]);
        let base = short.base_at(Index(3)).unwrap();
        short.rebase(LogAfter { base, keeps_tail: true });
        assert_eq!((short.first_index(), short.last_index()), (Index(4), Index(4)));
        assert_eq!(short.term_at(Index(3)), Some(Term(2)));
        assert_eq!(short.term_at(Index(2)), None);
        short.append(Entry { term: Term(5), payload: Payload::Noop });
        assert_eq!(short.traced(Index(1)), log(&[1, 1, 2, 2, 5]).traced(Index(4)));
        short.truncate(Index(4));
        assert_eq!((short.last_index(), short.last_term()), (Index(3), Term(2)));
        let base = Base { index: Index(9), ..base };
        short.rebase(LogAfter { base, keeps_tail: true });
        assert_eq!((short.last_index(), short.first_index()), (Index(9), Index(10)));
    }

    #[test]
    fn conflict_hints_find_term_boundaries() {
        let log = log(&[1, 1, 3, 3, 3, 4]);
        assert_eq!(log.first_of_term_run(Index(5)), Index(3));
        assert_eq!(log.first_of_term_run(Index(2)), Index(1));
        assert_eq!(log.last_of_term(Term(3), Index(6)), Some(Index(5)));
        assert_eq!(log.last_of_term(Term(3), Index(4)), Some(Index(4)));
        assert_eq!(log.last_of_term(Term(2), Index(6)), None);
    }

    #[test]
    fn batches_are_bounded() {
        let log = log(&[1; 10]);
        assert_eq!(log.batch(Index(3), 4, 100).len(), 4);
        assert_eq!(log.batch(Index(9), 4, 100).len(), 2);
        assert_eq!(log.batch(Index(99), 4, 100).len(), 0);
        assert_eq!(log.batch(Index(0), 4, 100).len(), 0);
    }
}
