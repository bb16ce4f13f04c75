//! Finds elements that were observed before any add of them was invoked.

use rustc_hash::FxHashMap;

use super::anomaly::{Anomaly, FAILED_WRITE, LATER_WRITE, NEVER_WRITTEN};
use crate::history::{Operation, Outcome, Point};
use crate::value::Value;

/// For each element, the earliest invocation of an add that did not fail; `None` if all failed.
#[derive(Default)]
pub(super) struct Attempts(FxHashMap<Value, Option<Point>>);

impl Attempts {
    pub fn observe(&mut self, add: &Operation) {
        let first = self.0.entry(add.input.clone()).or_default();
        if !matches!(add.outcome, Outcome::Failed(_)) {
            *first = Some(first.map_or(add.invoked, |first| first.min(add.invoked)));
        }
    }

    pub fn has(&self, element: &Value) -> bool {
        self.0.get(element).is_some_and(Option::is_some)
    }

    /// The observations of elements that no earlier add explains: the first for each cause.
    pub fn unexplained<'a>(
        &self,
        observed: impl Iterator<Item = (&'a Value, &'a Operation)>,
    ) -> Vec<Anomaly> {
        let cause = |value, read: &Operation| match self.0.get(value) {
            None => Some(NEVER_WRITTEN),
            Some(None) => Some(FAILED_WRITE),
            Some(added) => (read.completed < *added).then_some(LATER_WRITE),
        };
        let mut all = Vec::from_iter(
            observed.filter_map(|(value, read)| Some((cause(value, read)?, value, read))),
        );
        all.sort_by_key(|&(cause, value, read)| (cause, read.completed, value));
        all.dedup_by_key(|(cause, ..)| *cause);

        let anomaly = |(cause, value, read): (_, &Value, &Operation)| {
            let when = match self.0.get(value) {
                None => "never added".to_owned(),
                Some(None) => "never added: each attempt failed".to_owned(),
                Some(Some(at)) => format!("added only on line {}", at.line),
            };
            let why =
                format!("unexpected element: a {} returned {value}, which was {when}", read.f);
            Anomaly::new("unexpected-element", why, vec![read.clone()]).refined(cause)
        };
        all.into_iter().map(anomaly).collect()
    }
}
