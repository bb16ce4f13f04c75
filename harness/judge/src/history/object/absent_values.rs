//! Sentinel results that stand for an absent value, such as `:empty` or `"not-found"`.
//!
//! Other tools' histories may have them where the models expect null. Taken literally, such a
//! result would look like a garbage read.

use std::collections::HashSet;

use checker::history::{Operation, Outcome};
use checker::value::Value;

/// Whether an operation returns a value that it observed.
pub fn returns_observation(f: &str) -> bool {
    matches!(f, "read" | "get" | "dequeue")
}

/// Replaces sentinel results by null, unless some operation wrote that same value. Returns the
/// first sentinel and its line.
pub fn replace_sentinels(operations: &mut [Operation]) -> Option<(u64, Value)> {
    let mut written: HashSet<Value> = HashSet::new();
    for operation in operations.iter().filter(|operation| !returns_observation(&operation.f)) {
        let parts = operation.input.as_list().unwrap_or_default();
        let values = parts.iter().chain([&operation.input]);
        written.extend(values.filter(|value| value.may_be_nothing()).cloned());
    }
    let mut first = None;
    for operation in operations.iter_mut().filter(|operation| returns_observation(&operation.f)) {
        let line = operation.completed.unwrap_or(operation.invoked).line;
        if let Outcome::Ok(result) = &mut operation.outcome
            && result.may_be_nothing()
            && !written.contains(result)
        {
            let word = std::mem::replace(result, Value::Null);
            first.get_or_insert((line, word));
        }
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_sentinels_stand_for_absence() {
        for word in [":empty", "not-found", "Not Found", ":key-does-not-exist", "NONE"] {
            let other = Value::Other(word.into());
            assert!(Value::from(word).may_be_nothing() && other.may_be_nothing(), "{word}");
        }
        assert!(Value::Bool(false).may_be_nothing());
        for value in [Value::Null, 0.into(), true.into(), "".into(), "nonesuch".into()] {
            assert!(!value.may_be_nothing(), "{value}");
        }
    }
}
