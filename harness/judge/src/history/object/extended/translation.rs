//! Replaces the values that operations observed, and drops the observations that are not understood.

use checker::history::{Failure, Operation, Outcome};
use checker::value::Value;

use super::{is_cas, observation};

pub struct Translation {
    pub operations: Vec<Operation>,
    /// No observation was dropped.
    pub is_complete: bool,
}

impl Translation {
    /// Applies `translate` to the results of reads and to the expected values of a cas. It returns
    /// `None` for a value that it does not understand.
    pub fn of(
        operations: &[Operation],
        translate: &dyn Fn(&Value) -> Option<Value>,
    ) -> Translation {
        let (mut operations, mut is_complete) = (operations.to_vec(), true);
        for operation in &mut operations {
            if let Some(translated) = observation(operation).map(translate) {
                is_complete &= translated.is_some();
                operation.outcome = translated.map_or(Outcome::Unknown, Outcome::Ok);
            } else if is_cas(operation) {
                is_complete &= translate_cas(operation, translate);
            }
        }
        Translation { operations, is_complete }
    }
}

/// Returns whether the expected value was understood.
fn translate_cas(cas: &mut Operation, translate: &dyn Fn(&Value) -> Option<Value>) -> bool {
    let Some([expected, new]) = cas.input.as_list() else { return true };
    let (translated, new) = (translate(expected), new.clone());
    if translated.as_ref() == Some(expected) {
        return true;
    }

    // The comparison may have failed because of the part that the translation removes.
    if cas.outcome == Outcome::Failed(Some(Failure::PreconditionFailed)) {
        cas.outcome = Outcome::Failed(None);
    }
    let is_understood = translated.is_some();
    match translated {
        Some(expected) => cas.input = Value::list([expected, new]),
        None => (cas.f, cas.input) = ("write".into(), new),
    }
    is_understood
}
