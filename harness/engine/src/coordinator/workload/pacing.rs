//! Paces the final operations, and those of a long recovery.
//!
//! A client that makes progress, such as one that drains a queue or reads key after key, continues
//! at once. A client pauses if it is waiting for a replica to catch up, or gets no reply. The
//! number of operations that count as progress is bounded by the size of the workload, so replies
//! that keep changing cannot make a client spin.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use serde_json::Value as Json;
use workloads::{Operation, Outcome};

use crate::coordinator::event::ClientIndex;

/// A smaller workload counts as this many operations.
const WORKLOAD_SIZE_MIN: u64 = 10;
/// The failures in a row after which the pause doubles each time.
const PROMPT_RETRIES: u32 = 10;
/// The time after the last heal in which clients keep their pace.
const PROMPT_RECOVERY: Duration = Duration::from_secs(20);
/// It leaves several attempts within `limits::FINAL_READS`.
const PAUSE_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Pacing {
    /// The number of operations before the final ones.
    workload_size: u64,
    /// For each client, the digests of its successful operations and of their results.
    seen: HashMap<ClientIndex, HashMap<u64, HashSet<u64>>>,
    /// How often any client has repeated an operation and got a new result.
    repeats: u64,
    /// For each client, its unsuccessful operations in a row.
    failures: HashMap<ClientIndex, u32>,
}

/// The pause after an indeterminate operation, this long after the last heal. It is too short to
/// delay the end of a recovery by more than a few percent.
pub fn recovery_pause(elapsed: Duration) -> Duration {
    (elapsed.saturating_sub(PROMPT_RECOVERY) / 25).min(PAUSE_MAX)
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
        let failures = self.failures.entry(client).or_default();
        *failures = if matches!(outcome, Outcome::Ok(_)) { 0 } else { failures.saturating_add(1) };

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

    /// The longer pause of a client whose operations keep failing.
    pub fn backed_off(&self, client: ClientIndex, pause: Duration) -> Duration {
        let failures = self.failures.get(&client).copied().unwrap_or(0);
        let factor = 2_u32.saturating_pow(failures.saturating_sub(PROMPT_RETRIES));
        pause.saturating_mul(factor).min(PAUSE_MAX)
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
    fn failures_in_a_row_lengthen_the_pause_until_a_success() {
        let (mut pacing, read) =
            (Pacing::after(20), Operation { f: "read", key: None, value: Json::Null });
        let mut pause_after = |count, outcome: Outcome| {
            (0..count).for_each(|_| _ = pacing.pauses(0, &read, &outcome));
            pacing.backed_off(0, Duration::from_millis(100)).as_millis()
        };

        let failures =
            [10, 2, 100].map(|count| pause_after(count, Outcome::Info("timeout".into())));
        assert_eq!((failures, pause_after(1, Outcome::Ok(Json::Null))), ([100, 400, 2_000], 100));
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
