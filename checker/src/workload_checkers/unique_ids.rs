//! Jepsen's unique-ids checker: no identifier is generated twice. One hash lookup per operation.

use rustc_hash::FxHashMap;

use super::{Anomaly, CheckOutcome, Checker, HasSettled, ok_value};
use crate::history::{Operation, Point};
use crate::value::Value;

/// The process, invocation and completion of a `generate`.
type Origin = (i64, Point, Option<Point>);

#[derive(Default)]
pub(super) struct UniqueIds {
    origins: FxHashMap<Value, Origin>,
    /// The first duplicate: the earlier operation and the later one.
    duplicate: Option<(Origin, Operation)>,
}

impl Checker for UniqueIds {
    fn observe(&mut self, operation: Operation) {
        let Some(id) = ok_value(&operation) else { return };
        let origin = (operation.process, operation.invoked, operation.completed);
        if let Some(before) = self.origins.insert(id.clone(), origin)
            && self.duplicate.is_none()
        {
            self.duplicate = Some((before, operation));
        }
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, _: &mut Vec<Anomaly>) -> CheckOutcome {
        match self.duplicate {
            Some(((process, invoked, completed), again)) => {
                let first = Operation { process, invoked, completed, ..again.clone() };
                let why = match ok_value(&again) {
                    Some(id) => format!("{id} was generated twice"),
                    None => "an identifier was generated twice".to_owned(),
                };
                CheckOutcome::Violated { why, operations: vec![first, again] }
            }
            None if self.origins.is_empty() => {
                CheckOutcome::Unknown("no identifier was generated".to_owned())
            }
            None => CheckOutcome::Holds(format!("{} identifiers", self.origins.len())),
        }
    }
}
