//! The unplaced calls of the queue search, with fast removal and undo.

use super::{NEVER, Time};

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// The enqueued or dequeued value; 0 if there is none.
    pub(super) value: u32,
    pub(super) invoked_at: Time,
    /// `NEVER` for an optional call.
    pub(super) completed_at: Time,
    /// The call's index; `NONE` for an initial value.
    pub(super) call: u32,
}

/// Entries sorted by invocation, each placed or waiting.
pub(super) struct Waiting {
    entries: Vec<Entry>,
    /// Each waiting entry is linked into two lists: the list of all entries, and that of its value.
    all: Links,
    by_value: Links,
    placed: Vec<bool>,
    /// The entries sorted by completion, each entry's rank there, and the length of the placed
    /// prefix.
    by_completion: Vec<u32>,
    rank: Vec<u32>,
    first: usize,
}

impl Waiting {
    /// `values` is the number of interned values.
    pub(super) fn new(mut entries: Vec<Entry>, values: usize) -> Waiting {
        entries.sort_by_key(|entry| entry.invoked_at);
        let mut by_completion: Vec<u32> = (0..entries.len() as u32).collect();
        by_completion.sort_by_key(|&entry| entries[entry as usize].completed_at);
        let mut rank = vec![0; entries.len()];
        for (place, &entry) in (0_u32..).zip(&by_completion) {
            rank[entry as usize] = place;
        }
        Waiting {
            all: Links::new(entries.iter().map(|_| 0), 1),
            by_value: Links::new(entries.iter().map(|entry| entry.value), values),
            placed: vec![false; entries.len()],
            entries,
            by_completion,
            rank,
            first: 0,
        }
    }

    pub(super) fn entry(&self, index: u32) -> &Entry {
        &self.entries[index as usize]
    }

    pub(super) fn place(&mut self, index: u32) {
        self.all.unlink(index);
        self.by_value.unlink(index);
        self.placed[index as usize] = true;
        while let Some(&next) = self.by_completion.get(self.first)
            && self.placed[next as usize]
        {
            self.first += 1;
        }
    }

    /// Undoes [`Waiting::place`]. Entries must be unplaced in LIFO order.
    pub(super) fn unplace(&mut self, index: u32) {
        self.all.relink(index);
        self.by_value.relink(index);
        self.placed[index as usize] = false;
        self.first = self.first.min(self.rank[index as usize] as usize);
    }

    /// The waiting required entry with the earliest completion.
    pub(super) fn most_urgent(&self) -> Option<u32> {
        self.by_completion
            .get(self.first)
            .copied()
            .filter(|&index| self.entry(index).completed_at != NEVER)
    }

    /// The earliest completion of a waiting entry.
    pub(super) fn deadline(&self) -> Time {
        self.most_urgent().map_or(NEVER, |index| self.entry(index).completed_at)
    }

    /// The earliest completion of a waiting entry other than `index`.
    pub(super) fn deadline_besides(&self, index: u32) -> Time {
        let mut later =
            self.by_completion[self.first..].iter().map(|&other| (other, self.entry(other)));
        let next = later.find(|&(other, _)| other != index && !self.placed[other as usize]);
        next.map_or(NEVER, |(_, entry)| entry.completed_at)
    }

    /// The waiting entry with the earliest invocation.
    pub(super) fn first_invoked(&self) -> Option<u32> {
        self.iter().next()
    }

    /// The waiting entries, by invocation.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        self.all.class(0)
    }

    /// The waiting entries of one value, by invocation.
    pub(super) fn of_value(&self, value: u32) -> impl Iterator<Item = u32> + '_ {
        self.by_value.class(value)
    }
}

/// One circular doubly linked list per class, with constant-time removal and undo (Knuth's dancing
/// links).
struct Links {
    /// Indexed by entry; each list's sentinel node is stored after the entries.
    next: Vec<u32>,
    before: Vec<u32>,
    entries: u32,
}

impl Links {
    fn new(classes: impl ExactSizeIterator<Item = u32>, count: usize) -> Links {
        let entries = classes.len() as u32;
        let ends = entries..entries + count as u32;
        let mut next: Vec<u32> = vec![0; entries as usize];
        next.extend(ends);
        let mut before = next.clone();
        for (index, class) in (0_u32..).zip(classes) {
            let end = (entries + class) as usize;
            let last = before[end];
            next[last as usize] = index;
            before[index as usize] = last;
            next[index as usize] = end as u32;
            before[end] = index;
        }
        Links { next, before, entries }
    }

    fn unlink(&mut self, index: u32) {
        let (next, before) = (self.next[index as usize], self.before[index as usize]);
        self.next[before as usize] = next;
        self.before[next as usize] = before;
    }

    fn relink(&mut self, index: u32) {
        let (next, before) = (self.next[index as usize], self.before[index as usize]);
        self.next[before as usize] = index;
        self.before[next as usize] = index;
    }

    fn class(&self, class: u32) -> impl Iterator<Item = u32> + '_ {
        let end = self.entries + class;
        let first = self.next[end as usize];
        std::iter::successors(Some(first), |&index| Some(self.next[index as usize]))
            .take_while(move |&index| index != end)
    }
}
