//! Finds elements that were observed before any add of them was invoked.

use rustc_hash::FxHashMap;

use super::Anomaly;
use crate::history::{Operation, Outcome, Point};
use crate::value::Value;

/// For each element, the earliest invocation of an add that did not fail.
#[derive(Default)]
pub(super) struct Attempts(FxHashMap<Value, Point>);

impl Attempts {
    pub fn observe(&mut self, add: &Operation) {
        if !matches!(add.outcome, Outcome::Failed(_)) {
            let first = self.0.entry(add.input.clone()).or_insert(add.invoked);
            *first = add.invoked.min(*first);
        }
    }

    pub fn has(&self, element: &Value) -> bool {
        self.0.contains_key(element)
    }

    /// The first observation of an element that no earlier add explains, as a violation.
    pub fn unexplained<'a>(
        &self,
        observed: impl Iterator<Item = (&'a Value, &'a Operation)>,
    ) -> Option<Anomaly> {
        let unexplained = observed
            .filter(|(value, read)| self.0.get(value).is_none_or(|at| read.completed < Some(*at)));
        let (value, read) = unexplained.min_by_key(|(value, read)| (read.invoked, *value))?;
        let when = self
            .0
            .get(value)
            .map_or("never added".to_owned(), |at| format!("added only on line {}", at.line));
        let why = format!("unexpected element: a {} returned {value}, which was {when}", read.f);
        Some(Anomaly { name: "unexpected-element", why, operations: vec![read.clone()] })
    }
}
