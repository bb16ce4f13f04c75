//! Finds the earliest violation of a key by bisection on prefixes.
//!
//! A checker may report any violation, but debugging needs the first: the earliest completion whose
//! prefix has no linearization. Linearizability is prefix-closed, so bisection finds it with O(log
//! n) checks. Most checkers report the first violation anyway, so the completion at which the
//! checker reported it, and the preceding completion, are tried first.

use checker::history::{History, Operation, Outcome};
use checker::verdict::{Verdict, Violation};

/// Checks a prefix; `None` if the model rejects its operations.
pub type Judge<'a> = dyn Fn(History) -> Option<Verdict> + 'a;

/// The earliest violation in a key's operations, given a violation whose counterexample ends at
/// position `known`. If the budget runs out, returns the earliest found so far.
pub fn earliest(operations: &[Operation], known: u64, judge: &Judge<'_>) -> Option<Box<Violation>> {
    let is_informative = |operation: &&Operation| {
        matches!(operation.outcome, Outcome::Ok(_) | Outcome::Failed(Some(_)))
    };
    let mut ends: Vec<u64> = operations
        .iter()
        .filter(is_informative)
        .filter_map(|operation| operation.completed.map(|point| point.position))
        .collect();
    ends.sort_unstable();
    // The prefixes that end at `ends[..low]` are valid; those that end at `ends[high..]` are not.
    let (mut low, mut high) = (0, ends.len());
    let mut found = None;
    let at = ends.partition_point(|&end| end < known);
    let mut guesses = [at, at.saturating_sub(1)].into_iter();
    while low < high {
        let next =
            guesses.find(|guess| (low..high).contains(guess)).unwrap_or(usize::midpoint(low, high));
        match judge(prefix(operations, ends[next])) {
            Some(Verdict::Violation(violation)) => (found, high) = (Some(violation), next),
            Some(Verdict::Valid(_)) => low = next + 1,
            Some(Verdict::Unknown(_)) | None => break,
        }
    }
    let mut found = found?;
    // Restores the real outcomes of operations that were still open at the end of the prefix.
    for shown in &mut found.operations {
        let place = operations.binary_search_by_key(&shown.invoked, |operation| operation.invoked);
        *shown = operations[place.ok()?].clone();
    }
    Some(found)
}

/// The prefix up to position `end`. Operations that complete later become indeterminate.
fn prefix(operations: &[Operation], end: u64) -> History {
    let begun = operations.partition_point(|operation| operation.invoked.position < end);
    let known = operations[..begun].iter().filter_map(|operation| {
        let is_later = operation.completed.is_none_or(|point| point.position > end);
        match (&operation.outcome, is_later) {
            (_, false) => Some(operation.clone()),
            // An operation that fails later never took effect.
            (Outcome::Failed(_), true) => None,
            (_, true) => {
                let (outcome, completed) = (Outcome::Unknown, None);
                Some(Operation { outcome, completed, ..operation.clone() })
            }
        }
    });
    History::from_operations(known.collect())
}

#[cfg(test)]
mod tests {
    use checker::budget::Budget;
    use checker::history::Point;
    use checker::model::{ModelKind, ModelSpec};
    use checker::value::Value;

    use super::*;

    /// A sequential history of writes and reads, in which reads are stale from `first_stale` on.
    fn operations(count: u64, first_stale: u64) -> Vec<Operation> {
        let operation = |number: u64| {
            let point = |position| Point { position, line: position + 1 };
            let is_read = number % 2 == 1;
            let written = (number - number % 2) as i64;
            let seen = if number >= first_stale { written - 2 } else { written };
            Operation {
                process: 0,
                f: if is_read { "read" } else { "write" }.into(),
                key: None,
                input: if is_read { Value::Null } else { written.into() },
                outcome: Outcome::Ok(if is_read { seen.into() } else { written.into() }),
                invoked: point(2 * number),
                completed: Some(point(2 * number + 1)),
            }
        };
        (0..count).map(operation).collect()
    }

    #[test]
    fn the_first_stale_read_is_found_at_any_position() {
        let spec = ModelSpec::natural(ModelKind::CasRegister);
        let judge = |history| checker::check(&history, &spec, &Budget::unlimited()).ok();
        for (count, first_stale) in [(10, 3), (10, 9), (500, 201), (500, 499), (129, 127), (64, 63)]
        {
            let operations = operations(count, first_stale);
            for known in [0, 2 * first_stale + 1, 2 * count] {
                let found = earliest(&operations, known, &judge).unwrap();
                assert_eq!(found.cut.line, 2 * first_stale + 2, "{count} {first_stale}");
                assert!(found.operations.iter().all(|shown| operations.contains(shown)));
            }
        }
        assert!(earliest(&operations(10, 99), 0, &judge).is_none());
    }
}
