//! Compares the `ok` of a transaction with its invocation.
//!
//! A completion repeats the invoked micro-operations in order, with the results of the reads filled
//! in. If the two differ, the history does not say which micro-operations were executed.

use crate::value::Value;

/// How the completion differs from the invocation, if it does. A null invocation matches any
/// completion, and a write invoked with a null value matches any value: the server chooses.
/// Malformed values are left for the model to reject.
pub(crate) fn mismatch(invoked: &Value, completed: &Value) -> Option<String> {
    let (invoked, completed) = (invoked.as_list()?, completed.as_list()?);
    let differs = |at: &usize| match (invoked.get(*at), completed.get(*at)) {
        (Some(invoked), Some(completed)) => !completes(invoked, completed),
        _ => true,
    };
    let at = (0..invoked.len().max(completed.len())).find(differs)?;
    let shown = |steps: &[Value]| steps.get(at).map_or("absent".to_owned(), Value::to_string);
    Some(format!(
        "micro-operation {} is {} in the invocation, but {} in the completion",
        at + 1,
        shown(invoked),
        shown(completed)
    ))
}

fn completes(invoked: &Value, completed: &Value) -> bool {
    let (Some(invoked), Some(completed)) = (parts(invoked), parts(completed)) else { return false };
    let (name, key, value) = invoked;
    (name, key) == (completed.0, completed.1)
        && (name == "r" || *value == Value::Null || value == completed.2)
}

/// The abbreviated function name, the key and the value.
fn parts(step: &Value) -> Option<(&str, &Value, &Value)> {
    let (name, key, value) = match step.as_list()? {
        [name, key] => (name, key, &Value::Null),
        [name, key, value] => (name, key, value),
        _ => return None,
    };
    let name = match name.as_name()? {
        "read" => "r",
        "write" => "w",
        other => other,
    };
    Some((name, key, value))
}
