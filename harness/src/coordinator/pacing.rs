//! Paces the final operations.
//!
//! A client that makes progress, such as one that drains a queue or reads key after key, continues
//! at once. A client pauses if it is waiting for a replica to catch up, or gets no reply. The
//! number of operations that count as progress is bounded by the size of the workload, so replies
//! that keep changing cannot make a client spin.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::Value as Json;
use workloads::{Operation, Outcome};

use super::event::ClientIndex;

/// A smaller workload counts as this many operations.
const WORKLOAD_SIZE_MIN: u64 = 10;

#[derive(Default)]
pub struct Pacing {
    /// The number of operations before the final ones.
    workload_size: u64,
    /// For each client, the digests of its successful operations and of their results.
    seen: HashMap<ClientIndex, HashMap<u64, HashSet<u64>>>,
    /// How often any client has repeated an operation and got a new result.
    repeats: u64,
}

impl Pacing {
    pub fn after(workload_size: u64) -> Pacing {
        Pacing { workload_size: workload_size.max(WORKLOAD_SIZE_MIN), ..Pacing::default() }
    }

    /// Records a final operation. Returns whether the client pauses before its next one.
    pub fn pauses(
        &mut self,
        client: ClientIndex,
        operation: &Operation,
        outcome: &Outcome,
    ) -> bool {
        let Outcome::Ok(result) = outcome else { return true };
        let seen = self.seen.entry(client).or_default();
        let results =
            seen.entry(hash((operation.f, &operation.key, &operation.value))).or_default();
        if !results.insert(unordered_digest(result)) {
            return true;
        }
        if results.len() == 1 {
            return seen.len() as u64 > self.workload_size;
        }
        self.repeats += 1;
        self.repeats > self.workload_size
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A hash that ignores the order of array elements.
fn unordered_digest(value: &Json) -> u64 {
    match value {
        Json::Array(items) => hash(items.iter().map(unordered_digest).fold(0, u64::wrapping_add)),
        _ => hash(value),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The number of unpaced operations among 100 of one client, after a workload of 20.
    fn unpaced(argument: fn(u64) -> Json, outcome: fn(u64) -> Outcome) -> usize {
        let mut pacing = Pacing::after(20);
        let operation = |at| Operation { f: "read", key: None, value: argument(at) };
        (0..100).filter(|&at| !pacing.pauses(0, &operation(at), &outcome(at))).count()
    }

    #[test]
    fn only_progress_is_unpaced_and_it_is_bounded() {
        let same = |_| Json::Null;
        assert_eq!(unpaced(same, |at| Outcome::Ok(json!([at % 3, (at + 1) % 3, (at + 2) % 3]))), 1);
        assert_eq!(unpaced(same, |at| Outcome::Ok(json!(at % 2))), 2);
        assert_eq!(unpaced(same, |at| Outcome::Fail(at.to_string())), 0);
        assert_eq!(unpaced(same, |at| Outcome::Ok(json!(at))), 21);
        assert_eq!(unpaced(Json::from, |_| Outcome::Ok(Json::Null)), 20);
    }
}
