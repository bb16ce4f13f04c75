//! The sequential specification, on a partially known state with an undo log.
//!
//! An unknown attribute matches any observation, and takes the observed value.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::excused::Excused;
use super::request::{Compare, End, Key, Kv, Span, Step, StepResult, Target, Txn};
use super::{Guarantee, Mistake, Violation};

/// The state of a key that may exist. A key without a cell certainly does not exist.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Cell {
    /// Whether the key certainly exists.
    pub is_certain: bool,
    /// Its attributes if it exists.
    pub kv: Kv,
    /// An upper bound on `kv.modified`.
    pub modified_max: i64,
}

/// The effect of a write on one key.
pub(super) struct Change {
    pub key: Key,
    pub before: Option<Cell>,
    pub is_put: bool,
    /// `false` if the write may not have touched the key.
    pub is_certain: bool,
}

/// How an observation contradicts the state.
pub(super) struct Mismatch {
    pub mistake: Mistake,
    pub why: String,
}

impl Mistake {
    fn because(self, why: impl Into<String>) -> Mismatch {
        Mismatch { mistake: self, why: why.into() }
    }
}

#[derive(Default)]
pub(super) struct Store {
    pub cells: BTreeMap<Key, Cell>,
    /// Whether the store may hold keys that the history never names.
    pub has_unnamed_keys: bool,
    excused: Excused,
    /// The revision of the request that was executed last.
    revision: i64,
    undo: Vec<(Key, Option<Cell>)>,
}

impl Cell {
    /// A cell about which nothing is known, except that it was last modified at or before
    /// `modified_max`.
    pub fn unknown(modified_max: i64) -> Cell {
        Cell { is_certain: false, kv: Kv::default(), modified_max }
    }

    /// Joins two possible states of a key: only the attributes on which they agree stay known.
    pub fn join(one: Option<&Cell>, other: Option<&Cell>) -> Option<Cell> {
        fn shared<T: Clone + PartialEq>(one: &Option<T>, other: &Option<T>) -> Option<T> {
            one.clone().filter(|_| one == other)
        }
        let (Some(one), Some(other)) = (one, other) else {
            return one.or(other).map(|cell| Cell { is_certain: false, ..cell.clone() });
        };
        Some(Cell {
            is_certain: one.is_certain && other.is_certain,
            kv: Kv {
                value: shared(&one.kv.value, &other.kv.value),
                modified: shared(&one.kv.modified, &other.kv.modified),
                created: shared(&one.kv.created, &other.kv.created),
                version: shared(&one.kv.version, &other.kv.version),
                lease: shared(&one.kv.lease, &other.kv.lease),
            },
            modified_max: one.modified_max.max(other.modified_max),
        })
    }

    /// Merges an observation into a cell. Returns the refined cell, or describes the contradiction.
    pub(crate) fn unify(cell: Option<&Cell>, seen: &Kv) -> Result<Cell, Mismatch> {
        fn merge<T: Clone + PartialEq + Display>(
            name: &str,
            known: &Option<T>,
            seen: &Option<T>,
        ) -> Result<Option<T>, Mismatch> {
            match (known, seen) {
                (Some(known), Some(seen)) if known != seen => Err(Mistake::WrongMetadata
                    .because(format!("observed {name} {seen}, expected {known}"))),
                _ => Ok(known.as_ref().or(seen.as_ref()).cloned()),
            }
        }
        let cell = cell.ok_or_else(|| {
            Mistake::WrongValue.because("the key was observed, but does not exist")
        })?;
        let kv = Kv {
            value: merge("value", &cell.kv.value, &seen.value)
                .map_err(|it| Mistake::WrongValue.because(it.why))?,
            modified: merge("mod_revision", &cell.kv.modified, &seen.modified)?,
            created: merge("create_revision", &cell.kv.created, &seen.created)?,
            version: merge("version", &cell.kv.version, &seen.version)?,
            lease: merge("lease", &cell.kv.lease, &seen.lease)?,
        };
        match (kv.modified, cell.modified_max) {
            (Some(seen), max) if seen > max => {
                let why = format!("observed mod_revision {seen}, expected at most {max}");
                Err(Mistake::WrongMetadata.because(why))
            }
            (_, modified_max) => Ok(Cell { is_certain: true, kv, modified_max }),
        }
    }
}

impl Store {
    /// An empty store.
    pub fn new(excused: &Excused) -> Store {
        let cells = excused.keys.keys().map(|key| (key.clone(), Cell::unknown(i64::MAX))).collect();
        Store { cells, excused: excused.clone(), ..Store::default() }
    }

    pub fn set(&mut self, key: &Key, mut cell: Option<Cell>) {
        if self.excused.keys.contains_key(key) {
            if self.excused.hides(key, self.revision) {
                return;
            }
            // A put inherits these from the state that was in doubt.
            if let Some(Cell { kv, .. }) = &mut cell {
                (kv.created, kv.version) = (None, None);
            }
        }

        if self.cells.get(key) != cell.as_ref() {
            let before = self.replace(key.clone(), cell);
            self.undo.push((key.clone(), before));
        }
    }

    fn replace(&mut self, key: Key, cell: Option<Cell>) -> Option<Cell> {
        match cell {
            Some(cell) => self.cells.insert(key, cell),
            None => self.cells.remove(&key),
        }
    }

    pub(crate) fn savepoint(&self) -> usize {
        self.undo.len()
    }

    pub fn rollback(&mut self, savepoint: usize) {
        for (key, cell) in self.undo.split_off(savepoint).into_iter().rev() {
            self.replace(key, cell);
        }
    }

    /// The current state of the keys that were set since a savepoint.
    pub fn since(&self, savepoint: usize) -> BTreeMap<Key, Option<Cell>> {
        let keys = self.undo[savepoint..].iter().map(|(key, _)| key);
        keys.map(|key| (key.clone(), self.cells.get(key).cloned())).collect()
    }

    /// For each key that was set since a savepoint, its state at that savepoint.
    pub fn before(&self, savepoint: usize) -> BTreeMap<&Key, Option<&Cell>> {
        let mut cells = BTreeMap::new();
        for (key, cell) in &self.undo[savepoint..] {
            cells.entry(key).or_insert(cell.as_ref());
        }
        cells
    }

    /// A store with arbitrary content at `revision`.
    pub fn unknown<'a>(
        keys: impl Iterator<Item = &'a Key>,
        revision: i64,
        excused: &Excused,
    ) -> Store {
        let mut cells: BTreeMap<_, _> =
            keys.map(|key| (key.clone(), Cell::unknown(revision))).collect();
        let empty = Store::new(excused);
        cells.extend(empty.cells);
        Store { cells, has_unnamed_keys: true, ..empty }
    }

    pub fn observe(&mut self, key: &Key, seen: &Kv) -> Result<(), Mismatch> {
        let cell = Cell::unify(self.cells.get(key), seen)?;
        self.set(key, Some(cell));
        Ok(())
    }

    /// Executes one branch of a transaction, and checks its results if they are known.
    pub fn txn(
        &mut self,
        txn: &Txn,
        succeeded: bool,
        mut results: Option<&[StepResult]>,
        revision: i64,
    ) -> Result<Vec<Change>, Violation> {
        let guarantee = txn.at.map_or(Guarantee::Linearizable, |_| Guarantee::ReadAtRevision);
        let broken = |it: Mismatch| guarantee.broken(revision, it.why).through(it.mistake);
        self.revision = revision;

        if succeeded {
            if let Some(wrong) = txn.compare.iter().find(|it| self.holds(it) == Some(false)) {
                let why = "the transaction succeeded although its comparison is false";
                return Err(broken(Mistake::WrongBranch.because(why)).on(&wrong.key));
            }
        } else if txn.compare.iter().all(|it| self.holds(it) == Some(true)) {
            let key = txn.compare.first().map(|compare| compare.key.to_string());
            let why = "the transaction took its failure branch although all comparisons are true";
            let mistake =
                if key.is_some() { Mistake::WrongBranch } else { Mistake::MalformedReply };
            self.unless_excused(mistake.because(why))
                .map_err(|it| Violation { key, ..broken(it) })?;
        }

        let steps = txn.branch(succeeded);
        if let Some(count) = results.map(<[_]>::len).filter(|count| *count != steps.len()) {
            let why = format!("observed {count} results, expected {}", steps.len());
            self.unless_excused(Mistake::MalformedReply.because(why)).map_err(broken)?;
            results = None;
        }

        let mut changes = Vec::new();
        for (at, step) in steps.iter().enumerate() {
            match (step, results.map(|results| &results[at])) {
                (Step::Put { key, value, lease }, _) => {
                    let kv =
                        Kv { value: Some(value.clone()), lease: Some(*lease), ..Kv::default() };
                    changes.push(self.put(key, kv, revision));
                }
                (Step::Delete(span), result) => {
                    let deleted = self.delete(span, result.map(|result| result.deleted));
                    changes.extend(deleted.map_err(|why| broken(why).on(&span.key))?);
                }
                (Step::Range { span, limit, .. }, Some(result)) => {
                    self.range(span, *limit, result).map_err(|(key, why)| broken(why).on(&key))?;
                }
                (Step::Range { .. }, None) => {}
            }
        }

        Ok(changes)
    }

    /// Deletes the keys attached to a lease.
    pub fn revoke(&mut self, lease: i64, revision: i64) -> Vec<Change> {
        self.revision = revision;
        let is_attached = |cell: &Cell| lease != 0 && cell.kv.lease.is_none_or(|it| it == lease);
        let attached = self.cells.iter().filter(|(_, cell)| is_attached(cell));
        let attached: Vec<_> = attached.map(|(key, cell)| (key.clone(), cell.clone())).collect();
        let mut changes = Vec::new();
        for (key, cell) in attached {
            self.set(&key, Cell::join(Some(&cell), None).filter(|_| cell.kv.lease.is_none()));
            let is_certain = cell.is_certain && cell.kv.lease.is_some();
            changes.push(Change { key, before: Some(cell), is_put: false, is_certain });
        }
        changes
    }

    /// Evaluates a comparison. A missing key has zero attributes, and fails any value comparison.
    fn holds(&self, compare: &Compare) -> Option<bool> {
        let cell = self.cells.get(&compare.key);
        let test = |ordering| (ordering == compare.ordering) != compare.is_negated;
        let number = |field: fn(&Kv) -> Option<i64>, expected: &i64| {
            let actual = cell.and_then(|cell| field(&cell.kv));
            (test(0.cmp(expected)), actual.map(|actual| test(actual.cmp(expected))))
        };
        let (if_missing, if_present) = match &compare.target {
            Target::Value(expected) => {
                let actual = cell.and_then(|cell| cell.kv.value.as_ref());
                (false, actual.map(|actual| test(actual.cmp(expected))))
            }
            Target::Modified(expected) => number(|kv| kv.modified, expected),
            Target::Created(expected) => number(|kv| kv.created, expected),
            Target::Version(expected) => number(|kv| kv.version, expected),
            Target::Lease(expected) => number(|kv| kv.lease, expected),
        };
        match cell {
            None => Some(if_missing),
            Some(cell) => if_present.filter(|holds| cell.is_certain || *holds == if_missing),
        }
    }

    fn put(&mut self, key: &Key, kv: Kv, revision: i64) -> Change {
        let before = self.cells.get(key).cloned();
        let (created, version) = match &before {
            None => (Some(revision), Some(1)),
            Some(Cell { is_certain: true, kv, .. }) => {
                (kv.created, kv.version.map(|version| version.saturating_add(1)))
            }
            Some(_) => (None, None),
        };
        let kv = Kv { modified: Some(revision), created, version, ..kv };
        self.set(key, Some(Cell { is_certain: true, kv, modified_max: revision }));
        Change { key: key.clone(), before, is_put: true, is_certain: true }
    }

    fn delete(&mut self, span: &Span, deleted: Option<i64>) -> Result<Vec<Change>, Mismatch> {
        let miscount = self.check_count(span, "deleted count", deleted).err();
        let is_miscounted = miscount.is_some();
        miscount.map_or(Ok(()), |it| self.unless_excused(it))?;

        let existed = span.end == End::Single && deleted == Some(1);
        let change = |(key, cell): (&Key, &Cell)| Change {
            key: key.clone(),
            before: Some(cell.clone()),
            is_put: false,
            is_certain: (cell.is_certain || existed) && !is_miscounted,
        };
        let changes: Vec<Change> = span.of(&self.cells).map(change).collect();
        for Change { key, before, .. } in &changes {
            // A wrong count leaves open which keys were deleted.
            self.set(key, Cell::join(before.as_ref().filter(|_| is_miscounted), None));
        }
        Ok(if deleted == Some(0) { Vec::new() } else { changes })
    }

    fn range(
        &mut self,
        span: &Span,
        limit: Option<usize>,
        result: &StepResult,
    ) -> Result<(), (Key, Mismatch)> {
        if let Some((key, why)) = result.malformation(span, limit) {
            let malformed = Mistake::MalformedReply.because(why);
            return self.unless_excused(malformed).map_err(|it| (key.clone(), it));
        }
        for (key, seen) in &result.kvs {
            self.observe(key, seen).map_err(|it| (key.clone(), it))?;
        }

        let covered = span.of(&self.cells).take_while(|(key, _)| result.covers(key, limit));
        let missing = covered.filter(|(key, _)| !result.has(key));
        let missing: Vec<_> = missing.map(|(key, cell)| (key.clone(), cell.is_certain)).collect();
        for (key, is_certain) in missing {
            if is_certain {
                let why = "the key exists, but the read did not return it";
                return Err((key, Mistake::MissingKey.because(why)));
            }
            self.set(&key, None);
        }

        let returned = result.kvs.len() as i64;
        let checked = match result.count {
            count if result.may_be_truncated(limit) => self.check_count(span, "count", count),
            Some(count) if count != returned => {
                let why = format!("observed count {count}, expected {returned}");
                Err(Mistake::WrongCount.because(why))
            }
            _ => Ok(()),
        };
        checked.or_else(|it| self.unless_excused(it)).map_err(|why| (span.key.clone(), why))
    }

    fn check_count(&self, span: &Span, name: &str, count: Option<i64>) -> Result<(), Mismatch> {
        let Some(count) = count else { return Ok(()) };
        let cells = span.of(&self.cells);
        let (min, max) =
            cells.fold((0, 0), |(min, max), (_, cell)| (min + i64::from(cell.is_certain), max + 1));

        // The count of a single key says whether it exists.
        let mistake = match (&span.end, count) {
            (End::Single, 0) => Mistake::MissingKey,
            (End::Single, 1) => Mistake::WrongValue,
            _ => Mistake::WrongCount,
        };
        if count < min {
            Err(mistake.because(format!("observed {name} {count}, expected at least {min}")))
        } else if count > max && (span.end == End::Single || !self.has_unnamed_keys) {
            Err(mistake.because(format!("observed {name} {count}, expected at most {max}")))
        } else {
            Ok(())
        }
    }

    fn unless_excused(&self, mismatch: Mismatch) -> Result<(), Mismatch> {
        if self.excused.allows(mismatch.mistake) { Ok(()) } else { Err(mismatch) }
    }
}
