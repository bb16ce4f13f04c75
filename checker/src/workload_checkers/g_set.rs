//! Maelstrom's g-set checker: all replicas of a grow-only set converge.
//!
//! Each final read must contain every element that was acknowledged, or observed before the read
//! began. No read may contain an element that was never added. O(elements) per read.

use rustc_hash::{FxHashMap, FxHashSet};

use super::attempts::Attempts;
use super::final_reads::{FinalReads, Role};
use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, NOT_CONVERGED, elements, listed};
use crate::history::{Operation, Outcome};
use crate::value::Value;

#[derive(Default)]
pub(super) struct GSet {
    /// Acknowledged and indeterminate adds, by element.
    added: FxHashMap<Value, Operation>,
    attempts: Attempts,
    reads: FinalReads,
    /// The first read that returned each element.
    observed: FxHashMap<Value, Operation>,
    malformed: Option<String>,
    has_duplicates: bool,
}

impl Checker for GSet {
    fn observe(&mut self, operation: Operation) {
        let adds = &*operation.f != "read";
        self.reads.observe(&operation, if adds { Role::Update } else { Role::Read });
        if adds {
            self.attempts.observe(&operation);
            // Among several adds of one element, an acknowledged one takes precedence.
            let is_known = self.added.get(&operation.input);
            let is_known = is_known.is_some_and(|known| matches!(known.outcome, Outcome::Ok(_)));
            if !is_known && !matches!(operation.outcome, Outcome::Failed(_)) {
                self.added.insert(operation.input.clone(), operation);
            }
            return;
        }
        let items = elements(&operation).unwrap_or_else(|malformed| {
            self.malformed.get_or_insert(malformed);
            &[]
        });
        self.has_duplicates =
            self.has_duplicates || items.iter().collect::<FxHashSet<_>>().len() < items.len();
        for item in items {
            if !self.observed.contains_key(item) {
                self.observed.insert(item.clone(), operation.clone());
            }
        }
    }

    fn not_covered(&self) -> Vec<String> {
        let limit = "elements that a read lists twice (--model set-full forbids them)";
        self.has_duplicates.then(|| limit.to_owned()).into_iter().collect()
    }

    fn finish(self: Box<Self>, has_settled: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        found.extend(self.attempts.unexplained(self.observed.iter()));
        if let Some(malformed) = self.malformed {
            return Err(malformed);
        }

        let last = self.reads.finals();
        if last.is_empty() {
            return Err("there is no read after the last element was added".to_owned());
        }

        let mut inconclusive = None;
        for read in &last {
            let present: FxHashSet<&Value> = elements(read).unwrap_or_default().iter().collect();
            // An indeterminate add took effect if an earlier read returned its element.
            let was_observed = |element: &Value| {
                let observed = self.observed.get(element).and_then(|observed| observed.completed);
                observed.is_some_and(|end| end.position < read.invoked.position)
            };
            let is_lost = |add: &&Operation| {
                let is_added = matches!(add.outcome, Outcome::Ok(_)) || was_observed(&add.input);
                is_added && !present.contains(&add.input)
            };
            let mut lost: Vec<&Operation> = self.added.values().filter(is_lost).collect();
            lost.sort_by_key(|add| add.invoked);

            if let Some(first) = lost.first() {
                let why = format!(
                    "lost elements: a replica's final read lacks {} of {} elements, such as {}",
                    lost.len(),
                    self.added.len(),
                    listed(lost.iter().map(|add| &add.input))
                );
                if has_settled(read) {
                    let operations = vec![(*first).clone(), (*read).clone()];
                    found.push(Anomaly::new("lost-element", why, operations));
                    inconclusive = None;
                    break;
                }
                inconclusive.get_or_insert(why);
            }
        }

        match inconclusive {
            Some(why) => Err(format!("{why}{NOT_CONVERGED}")),
            None => Ok(format!(
                "{} elements, in the final reads of {} clients",
                self.added.len(),
                last.len()
            )),
        }
    }
}
