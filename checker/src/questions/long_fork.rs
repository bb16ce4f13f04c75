//! Whether two readers saw two writes in opposite orders.
//!
//! Each key is written once, so what reads show of a group of keys can only grow. Two reads of which
//! neither shows all that the other does contradict each other.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Answer, Asked, HasSettled, answered};
use crate::history::{Operation, Outcome};
use crate::transactions::mismatch;
use crate::value::Value;

/// What was read of a group of keys: of each whether it was written, and the first read that showed so much.
type Seen = Vec<(Vec<bool>, Operation)>;

#[derive(Default)]
pub(super) struct LongFork {
    groups: BTreeMap<Vec<Value>, Seen>,
    written: FxHashSet<Value>,
    /// A key that was written twice.
    twice: Option<Value>,
    fork: Option<[Operation; 2]>,
    reads: u64,
    /// The value of each key, with the first operation that wrote or read it.
    values: FxHashMap<Value, (Value, Operation)>,
    two_values: Option<Answer>,
    /// A transaction both reads and writes.
    has_mixed: bool,
    odd: Option<String>,
}

/// The steps of a transaction: whether each writes, its key, and its value.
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

impl Asked for LongFork {
    fn see(&mut self, operation: Operation) {
        let value = match &operation.outcome {
            Outcome::Ok(value) => value,
            Outcome::Unknown => &operation.input,
            Outcome::Failed(_) => return,
        };
        let Some(mut steps) = steps(value) else {
            if answered(&operation).is_some() {
                let line = operation.invoked.line;
                self.odd
                    .get_or_insert_with(|| format!("line {line}: {value} is not a transaction"));
            }
            return;
        };
        if let Some(how) = mismatch(&operation.input, value) {
            self.odd.get_or_insert_with(|| format!("line {}: {how}", operation.invoked.line));
            return;
        }
        for &(_, key, value) in steps.iter().filter(|(.., value)| **value != Value::Null) {
            let entry = self.values.entry(key.clone());
            let (known, first) = entry.or_insert_with(|| (value.clone(), operation.clone()));
            if known != value && self.two_values.is_none() {
                let why = format!("{key} is written once, but has the values {known} and {value}");
                let operations = vec![first.clone(), operation.clone()];
                self.two_values = Some(Answer::Violated { why, operations });
            }
        }
        for (_, key, _) in steps.iter().filter(|(is_write, ..)| *is_write) {
            if !self.written.insert((*key).clone()) {
                self.twice.get_or_insert((*key).clone());
            }
        }
        let is_read = steps.iter().all(|(is_write, ..)| !is_write);
        self.has_mixed |= !is_read && steps.iter().any(|(is_write, ..)| !is_write);
        if steps.is_empty() || !is_read || answered(&operation).is_none() || self.fork.is_some() {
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

    fn answer(self: Box<Self>, _: HasSettled<'_>) -> Answer {
        match (self.twice, self.fork) {
            (Some(key), _) => Answer::Unknown(format!(
                "{key} was written twice: this question is for keys written once"
            )),
            (None, Some(operations)) => Answer::Violated {
                why: "each of two reads shows a write that the other lacks".to_owned(),
                operations: operations.into(),
            },
            (None, None) => self.two_values.unwrap_or(match (self.odd, self.reads) {
                (Some(odd), _) => Answer::Unknown(odd),
                (None, 0) => Answer::Unknown("nothing was read".to_owned()),
                (None, reads) => Answer::Holds(format!("{reads} reads")),
            }),
        }
    }
}
