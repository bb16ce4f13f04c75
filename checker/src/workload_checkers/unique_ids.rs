//! Jepsen's unique-ids checker: no identifier is generated twice. One hash lookup per operation.

use rustc_hash::FxHashMap;

use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, ok_value};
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

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some(((process, invoked, completed), again)) = self.duplicate
            && let Some(id) = ok_value(&again)
        {
            let first = Operation { process, invoked, completed, ..again.clone() };
            found.push(Anomaly::new("", format!("{id} was generated twice"), vec![first, again]));
        }

        match self.origins.len() {
            0 => Err("no identifier was generated".to_owned()),
            count => Ok(format!("{count} identifiers")),
        }
    }
}
