//! Over-approximates the effect of a gap without executing its candidates.
//!
//! A key that a free candidate writes becomes unknown, and a key that a range delete or a lease
//! revocation can remove becomes uncertain. This is idempotent, so each gap revisits only the keys
//! that were set since the previous one.

use rustc_hash::FxHashSet;

use super::candidates::Candidates;
use super::request::{End, Key, Step};
use super::store::{Cell, Store};

pub(super) struct Widening<'a> {
    written: FxHashSet<&'a Key>,
    has_range_delete: bool,
    /// The store's savepoint after the previous gap.
    savepoint: Option<usize>,
}

impl<'a> Widening<'a> {
    pub fn new(candidates: &Candidates<'a>) -> Widening<'a> {
        let steps =
            || candidates.free.iter().flat_map(|it| candidates.classes[*it][0].request.steps());
        Widening {
            written: steps().filter(|step| step.may_write()).map(Step::key).collect(),
            has_range_delete: steps()
                .any(|step| matches!(step, Step::Delete(it) if it.end != End::Single)),
            savepoint: None,
        }
    }

    pub fn apply(&mut self, store: &mut Store) {
        let mut cells = store.since(self.savepoint.unwrap_or(0));
        if self.savepoint.is_none() {
            cells.extend(self.written.iter().map(|key| (Key::clone(key), None)));
        }
        for (key, cell) in cells {
            if self.written.contains(&key) {
                store.set(&key, Some(Cell::unknown(i64::MAX)));
            } else if self.has_range_delete
                || cell.as_ref().is_some_and(|it| it.kv.lease != Some(0))
            {
                store.set(&key, Cell::join(cell.as_ref(), None));
            }
        }
        self.savepoint = Some(store.savepoint());
    }
}
