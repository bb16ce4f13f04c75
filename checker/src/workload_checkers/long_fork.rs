//! Jepsen's long-fork checker: no two reads observe two writes in opposite orders.
//!
//! Each key is written once, so the reads of a group of keys must be totally ordered by the set of
//! writes that they observe. Two incomparable reads are a fork. Each read is compared with the
//! distinct earlier reads of its group: at most k + 1 for k keys.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, ok_value};
use crate::history::{Operation, Outcome};
use crate::transactions::mismatch;
use crate::value::Value;

/// The distinct reads of a key group: which keys were non-nil, and the first such read.
type GroupReads = Vec<(Vec<bool>, Operation)>;

#[derive(Default)]
pub(super) struct LongFork {
    groups: BTreeMap<Vec<Value>, GroupReads>,
    written: FxHashSet<Value>,
    /// A key that was written twice.
    duplicate: Option<Value>,
    fork: Option<[Operation; 2]>,
    reads: u64,
    /// The value of each key, with the first operation that wrote or read it.
    values: FxHashMap<Value, (Value, Operation)>,
    two_values: Option<Anomaly>,
    /// Whether some transaction both reads and writes.
    has_mixed: bool,
    malformed: Option<String>,
}

/// The micro-operations of a transaction, as (is a write, key, value).
fn steps(value: &Value) -> Option<Vec<(bool, &Value, &Value)>> {
    let steps = value.as_list()?.iter().map(|step| {
        let [name, key, value] = step.as_list()? else { return None };
        match name.as_name()? {
            "r" | "read" => Some((false, key, value)),
            "w" | "write" => Some((true, key, value)),
            _ => None,
        }
    });
    steps.collect()
}

impl Checker for LongFork {
    fn observe(&mut self, operation: Operation) {
        let value = match &operation.outcome {
            Outcome::Ok(value) => value,
            Outcome::Unknown => &operation.input,
            Outcome::Failed(_) => return,
        };

        let Some(mut steps) = steps(value) else {
            if ok_value(&operation).is_some() {
                let line = operation.invoked.line;
                self.malformed
                    .get_or_insert_with(|| format!("line {line}: {value} is not a transaction"));
            }
            return;
        };
        if let Some(how) = mismatch(&operation.input, value) {
            self.malformed.get_or_insert_with(|| format!("line {}: {how}", operation.invoked.line));
            return;
        }

        for &(_, key, value) in steps.iter().filter(|(.., value)| **value != Value::Null) {
            let entry = self.values.entry(key.clone());
            let (known, first) = entry.or_insert_with(|| (value.clone(), operation.clone()));
            if known != value && self.two_values.is_none() {
                let why = format!("{key} is written once, but has the values {known} and {value}");
                let operations = vec![first.clone(), operation.clone()];
                self.two_values = Some(Anomaly::new("two-values", why, operations));
            }
        }

        for (_, key, _) in steps.iter().filter(|(is_write, ..)| *is_write) {
            if !self.written.insert((*key).clone()) {
                self.duplicate.get_or_insert((*key).clone());
            }
        }

        let is_read = steps.iter().all(|(is_write, ..)| !is_write);
        self.has_mixed |= !is_read && steps.iter().any(|(is_write, ..)| !is_write);
        if steps.is_empty() || !is_read || ok_value(&operation).is_none() || self.fork.is_some() {
            return;
        }

        self.reads += 1;
        steps.sort_by_key(|(_, key, _)| *key);
        let keys = steps.iter().map(|(_, key, _)| (*key).clone()).collect();
        let shows: Vec<bool> = steps.iter().map(|(.., value)| **value != Value::Null).collect();

        let known = self.groups.entry(keys).or_default();
        let lacks = |one: &[bool], other: &[bool]| one.iter().zip(other).any(|(a, b)| !a && *b);
        let other = known.iter().find(|(other, _)| lacks(&shows, other) && lacks(other, &shows));
        if let Some((_, other)) = other {
            self.fork = Some([other.clone(), operation]);
        } else if !known.iter().any(|(other, _)| *other == shows) {
            known.push((shows, operation));
        }
    }

    fn not_covered(&self) -> Vec<String> {
        let mut keys = FxHashSet::default();
        let groups_overlap = !self.groups.keys().flatten().all(|key| keys.insert(key));
        let has_unwritten = self.values.keys().any(|key| !self.written.contains(key));
        let limits = [
            (self.has_mixed, "reads in transactions that also write"),
            (groups_overlap, "forks between reads of different sets of keys"),
            (has_unwritten, "values that were read but not written"),
        ];
        let named = |(_, limit)| format!("{limit} (--model rw-register checks them)");
        limits.into_iter().filter(|(applies, _)| *applies).map(named).collect()
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some(key) = self.duplicate {
            return Err(format!("{key} was written twice: long-fork requires one write per key"));
        }

        let why = "long fork: two reads each observed a write that the other missed";
        found.extend(self.fork.map(|reads| Anomaly::new("fork", why.to_owned(), reads.into())));
        found.extend(self.two_values);
        match (self.malformed, self.reads) {
            (Some(malformed), _) => Err(malformed),
            (None, 0) => Err("nothing was read".to_owned()),
            (None, reads) => Ok(format!("{reads} reads")),
        }
    }
}
