//! Jepsen's set-full checker: no element of a set is lost, duplicated or invented.
//!
//! An element is known once its `add` or a read that returns it has completed. The element is lost
//! if the last read was invoked after that point and lacks it. Stale reads are counted, but
//! allowed. Expected time is linear in the total size of the reads, apart from sorting.

use rustc_hash::{FxHashMap, FxHashSet};

use super::attempts::Attempts;
use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, elements, listed, ok_value};
use crate::history::Operation;
use crate::value::Value;

#[derive(Default)]
pub(super) struct SetFull {
    /// By element: the position from which it is known, and the add or read that proves it.
    known: FxHashMap<Value, (u64, Operation)>,
    attempts: Attempts,
    /// The positions in `known`, ascending.
    since: Vec<u64>,
    stale_reads: u64,
    /// The successful read that was invoked last.
    last: Option<Operation>,
    duplicate: Option<(Value, Operation)>,
    malformed: Option<String>,
}

impl SetFull {
    /// Known elements that the last read lacks, oldest first.
    fn missing(&self, last: &Operation) -> Vec<(&Value, &(u64, Operation))> {
        let present: FxHashSet<&Value> = elements(last).unwrap_or_default().iter().collect();
        let mut missing: Vec<_> =
            self.known.iter().filter(|(it, _)| !present.contains(it)).collect();
        missing.sort_by_key(|(value, (since, _))| (*since, *value));
        missing
    }
}

impl Checker for SetFull {
    fn observe(&mut self, operation: Operation) {
        let adds = &*operation.f != "read";
        if adds {
            self.attempts.observe(&operation);
        }
        let Some(end) = ok_value(&operation).and(operation.completed) else { return };
        let end = end.position;
        if adds {
            self.known.entry(operation.input.clone()).or_insert((end, operation));
            self.since.resize(self.known.len(), end);
            return;
        }
        let items = match elements(&operation) {
            Ok(items) => items,
            Err(malformed) => {
                self.malformed.get_or_insert(malformed);
                return;
            }
        };
        let mut seen = FxHashSet::default();
        for item in items {
            if !seen.insert(item) && self.duplicate.is_none() {
                self.duplicate = Some((item.clone(), operation.clone()));
            }
            if !self.known.contains_key(item) {
                self.known.insert(item.clone(), (end, operation.clone()));
            }
        }
        self.since.resize(self.known.len(), end);
        let is_due = |since: &u64| *since < operation.invoked.position;
        let present = seen.iter().filter(|item| is_due(&self.known[**item].0)).count();
        self.stale_reads += u64::from(present < self.since.partition_point(is_due));
        if self.last.as_ref().is_none_or(|last| last.invoked < operation.invoked) {
            self.last = Some(operation);
        }
    }

    fn not_covered(&self) -> Vec<String> {
        let Some(last) = &self.last else { return Vec::new() };
        let missing = self.missing(last);
        let late = missing.iter().filter(|(_, (since, _))| *since > last.invoked.position).count();
        let late = (late > 0)
            .then(|| format!("{late} elements that were added after the last read began"));
        let stale = (self.stale_reads > 0)
            .then(|| format!("{} stale reads (--model set forbids them)", self.stale_reads));
        late.into_iter().chain(stale).collect()
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some((value, read)) = self.duplicate.clone() {
            let why = format!("duplicate element: a read returned {value} twice");
            found.push(Anomaly::new("duplicate", why, vec![read]));
        }
        let observed = self.known.iter().map(|(value, (_, first))| (value, first));
        found.extend(self.attempts.unexplained(observed));
        if let Some(malformed) = self.malformed {
            return Err(malformed);
        }
        let Some(last) = &self.last else {
            return Err("the set was never read".to_owned());
        };
        let mut lost = self.missing(last);
        // An element that was never added is unexpected, and does not count as lost.
        lost.retain(|(value, (since, _))| {
            *since < last.invoked.position && self.attempts.has(value)
        });
        if let Some((_, (_, witness))) = lost.first() {
            let why = format!(
                "lost elements: the last read lacks {}, acknowledged or read before it began",
                listed(lost.iter().map(|(value, _)| *value))
            );
            let operations = vec![witness.clone(), last.clone()];
            found.push(Anomaly::new("lost-element", why, operations));
        }
        match elements(last).unwrap_or_default().len() {
            0 if lost.is_empty() => {
                Err("the last read is empty, and no element was expected".to_owned())
            }
            count => Ok(format!("{count} elements in the last read, none lost")),
        }
    }
}
