//! Which entries are committed, whatever nodes claim: an entry of term T once a quorum has it durable
//! in `synced` events whose own term is T, and all before it in the log.
//!
//! The quorum is one of every configuration that the leader of T may have counted by: the one in
//! force at the entry, and those that any log shows behind it with entries of T. Where the one in
//! force is not known, it is one of every configuration that was ever named. Where changes take
//! effect on apply, nothing counts from a change on until a node calls that change committed. So a
//! violation around a change of the configuration may be missed, but none is invented.

use std::collections::{BTreeMap, BTreeSet};

use super::configuration::{Point, PointId, Points};
use super::grid::{EntryRef, Grid, Variant};

/// The committed entries.
#[derive(Debug)]
pub(super) struct Committed {
    /// By term, those that no other committed entry of the term comes after; one, unless the
    /// term had two leaders.
    heads: BTreeMap<u64, Vec<EntryRef>>,
    /// Heads whose log holds all committed entries of earlier terms.
    complete: BTreeSet<EntryRef>,
}

impl Committed {
    /// What the grid shows so far.
    pub fn new(grid: &Grid, points: &Points) -> Committed {
        let counting = Counting::new(points);
        let mut heads: BTreeMap<u64, Vec<EntryRef>> = BTreeMap::new();
        for idx in grid.indexes() {
            for (slot, variant) in grid.at(idx) {
                if variant.durable == 0 || !counting.is_committed(idx, variant) {
                    continue;
                }
                let entry = EntryRef { idx, slot };
                let tops = heads.entry(variant.term).or_default();
                // Indexes come in order, so a top of the same log lies below.
                tops.retain(|top| grid.ancestor(entry, top.idx) != Some(*top));
                tops.push(entry);
            }
        }
        let mut complete = BTreeSet::new();
        let mut before: Option<&Vec<EntryRef>> = None;
        for tops in heads.values() {
            if let [head] = tops.as_slice() {
                let reaches = |last: &EntryRef| {
                    complete.contains(last)
                        && last.idx <= head.idx
                        && grid.ancestor(*head, last.idx) == Some(*last)
                };
                if before.is_none_or(|before| matches!(before.as_slice(), [last] if reaches(last)))
                {
                    complete.insert(*head);
                }
            }
            before = Some(tops);
        }
        Committed { heads, complete }
    }

    /// Marks the committed entries and all before them.
    pub fn mark(&self, grid: &mut Grid) {
        for &head in self.heads.values().flatten() {
            let mut at = Some(head);
            while let Some(entry) = at
                && let Some(variant) = grid.get_mut(entry)
                && !variant.is_committed
            {
                variant.is_committed = true;
                at = grid.before(entry);
            }
        }
    }

    /// By term, the committed entries that no other of the term comes after.
    pub fn heads(&self) -> impl Iterator<Item = (u64, &[EntryRef])> {
        self.heads.iter().map(|(term, heads)| (*term, heads.as_slice()))
    }

    /// The heads of all terms before this one, latest first.
    pub fn heads_before(&self, term: u64) -> impl Iterator<Item = EntryRef> {
        self.heads.range(..term).rev().flat_map(|(_, heads)| heads.iter().copied())
    }

    /// Whether a node that holds this entry holds everything committed before it.
    pub fn reaches_all_before(&self, head: EntryRef) -> bool {
        self.complete.contains(&head)
    }
}

/// By which configurations an entry may have been counted.
struct Counting<'a> {
    points: &'a Points,
    /// By term, the changes of the configuration that entries of it made.
    by_term: BTreeMap<u64, Vec<&'a Point>>,
    /// Some change is in no event.
    has_untold: bool,
}

impl Counting<'_> {
    fn new(points: &Points) -> Counting<'_> {
        let mut by_term: BTreeMap<u64, Vec<&Point>> = BTreeMap::new();
        for point in points.all().skip(2) {
            by_term.entry(point.term).or_default().push(point);
        }
        let has_untold = points.all().skip(2).any(|point| points.is_unsaid(point));
        Counting { points, by_term, has_untold }
    }

    fn is_committed(&self, idx: u64, variant: &Variant) -> bool {
        let later = self.by_term.get(&variant.term).map_or(&[][..], Vec::as_slice);
        let later = || later.iter().filter(|point| point.idx > idx);
        if later().any(|point| self.points.is_unsaid(point)) {
            return false;
        }
        let is_quorum =
            |point: &Point| point.said.iter().all(|said| said.is_quorum(variant.durable));
        let point = self.points.get(variant.point);
        let in_force = if variant.point != PointId::UNKNOWN && !point.said.is_empty() {
            is_quorum(point) && !self.points.is_pending(point, variant.term)
        } else {
            let mut said = self.points.all().flat_map(|point| &point.said).peekable();
            !self.has_untold
                && said.peek().is_some()
                && said.all(|said| said.is_quorum(variant.durable))
        };
        in_force && later().all(|point| is_quorum(point))
    }
}
