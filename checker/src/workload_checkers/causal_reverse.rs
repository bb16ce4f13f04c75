//! Jepsen's causal-reverse checker: a read that observes a write must observe every write that
//! completed before that write was invoked.
//!
//! Values must be unique. It suffices to test the last-invoked write that a read observed: the read
//! must contain all writes that completed before that invocation, which is checked by counting
//! them. O(n log n) in the number of writes and observed elements.

use rustc_hash::FxHashMap;

use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, elements, ok_value};
use crate::history::{Operation, Outcome};
use crate::value::Value;

#[derive(Default)]
pub(super) struct CausalReverse {
    /// Writes that did not fail. An indeterminate one took effect if a read observed it.
    writes: Vec<Operation>,
    /// The index in `writes` of each value.
    indices: FxHashMap<Value, usize>,
    reads: Vec<Operation>,
    /// A value that was written twice.
    duplicate: Option<Value>,
}

impl Checker for CausalReverse {
    fn observe(&mut self, operation: Operation) {
        match (&*operation.f, &operation.outcome) {
            (_, Outcome::Failed(_)) => {}
            // Reads are checked at the end, because they may observe writes that are still pending.
            ("read", Outcome::Ok(_)) => self.reads.push(operation),
            ("read", Outcome::Unknown) => {}
            _ => {
                let value = operation.input.clone();
                if self.indices.insert(value.clone(), self.writes.len()).is_some() {
                    self.duplicate.get_or_insert(value);
                }
                self.writes.push(operation);
            }
        }
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        let CausalReverse { writes, indices, reads, duplicate } = *self;
        if let Some(value) = duplicate {
            let why = format!("{value} was written twice: causal-reverse requires unique values");
            return Err(why);
        }
        if reads.is_empty() || writes.is_empty() {
            return Err("the history lacks writes or successful reads".to_owned());
        }

        let ended = |write: &Operation| match ok_value(write) {
            Some(_) => write.completed.map_or(u64::MAX, |end| end.position),
            None => u64::MAX,
        };
        let mut done: Vec<usize> = (0..writes.len()).collect();
        done.sort_by_key(|at| ended(&writes[*at]));

        for read in &reads {
            let items = elements(read).unwrap_or_default();
            if let Some(value) = items.iter().find(|item| !indices.contains_key(item)) {
                let why =
                    format!("unexpected element: a read returned {value}, which was never written");
                found.push(Anomaly::new("unexpected-element", why, vec![read.clone()]));
            }

            let seen = || items.iter().filter_map(|item| indices.get(item).copied());
            let Some(last) = seen().max_by_key(|at| writes[*at].invoked) else { continue };
            // Counts the writes that completed before the latest observed write was invoked.
            let began = writes[last].invoked.position;
            let before = done.partition_point(|at| ended(&writes[*at]) < began);
            let mut known: Vec<usize> = seen().filter(|at| ended(&writes[*at]) < began).collect();
            known.sort_unstable();
            known.dedup();
            if known.len() == before {
                continue;
            }

            let is_missing = |at: &&usize| known.binary_search(at).is_err();
            let Some(missing) = done[..before].iter().find(is_missing) else { continue };
            let why = format!(
                "{} was read without {}, which precedes it in real time (causal reverse)",
                writes[last].input, writes[*missing].input
            );
            let operations = vec![writes[*missing].clone(), writes[last].clone(), read.clone()];
            found.push(Anomaly::new("reversal", why, operations));
        }

        if let Some(malformed) = reads.iter().find_map(|read| elements(read).err()) {
            return Err(malformed);
        }
        Ok(format!("{} writes, {} reads", writes.len(), reads.len()))
    }
}
