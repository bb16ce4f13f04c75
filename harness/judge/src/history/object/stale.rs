//! Bounded staleness, reduced to linearizability.
//!
//! A read that may be stale by some bound can take effect up to that long before its invocation.
//! Its invocation is therefore moved back by the bound, and the history is checked as usual.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use checker::history::{Operation, Outcome};
use results::history::{HistoryReader, HistorySource};

use crate::JudgeError;
use crate::watch::Watch;

/// Moves the invocation of each successful read back by `within`.
///
/// # Errors
/// The history cannot be read a second time.
pub fn relax(
    operations: &mut [Operation],
    within: Duration,
    source: &HistorySource,
    watch: &Arc<Watch>,
) -> Result<(), JudgeError> {
    let mut times: HashMap<u64, u64> = HashMap::new();
    let mut reader = HistoryReader::open_source(source, &watch.for_reader())?;
    while let Some(event) = reader.next().transpose()? {
        times.insert(event.line, reader.time_ns().unwrap_or(0));
    }
    backdate_reads(operations, within, &|line| times.get(&line).copied().unwrap_or(0));
    Ok(())
}

/// `time_ns` maps a line to the time of its event.
fn backdate_reads(operations: &mut [Operation], within: Duration, time_ns: &dyn Fn(u64) -> u64) {
    let within = u64::try_from(within.as_nanos()).unwrap_or(u64::MAX);
    let points = |operation: &Operation| [Some(operation.invoked), operation.completed];
    let mut events: Vec<(u64, u64)> = operations
        .iter()
        .flat_map(points)
        .flatten()
        .map(|point| (point.position, time_ns(point.line)))
        .collect();
    events.sort_unstable();
    // The new event order. A moved invocation sorts before the event whose position it takes.
    let mut order: Vec<(u64, bool, usize, bool)> = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        let is_read = &*operation.f == "read" && matches!(operation.outcome, Outcome::Ok(_));
        let since = time_ns(operation.invoked.line).saturating_sub(within);
        let first = events.partition_point(|(_, time)| *time < since);
        let invoked = match events.get(first).filter(|_| is_read) {
            Some((position, _)) if *position < operation.invoked.position => (*position, false),
            _ => (operation.invoked.position, true),
        };
        order.push((invoked.0, invoked.1, at, false));
        order.extend(operation.completed.map(|end| (end.position, true, at, true)));
    }
    order.sort_unstable();
    for (position, (_, _, at, is_end)) in (0..).zip(order) {
        match (&mut operations[at].completed, is_end) {
            (Some(end), true) => end.position = position,
            _ => operations[at].invoked.position = position,
        }
    }
    operations.sort_by_key(|operation| operation.invoked.position);
}

#[cfg(test)]
mod tests {
    use checker::budget::Budget;
    use checker::history::{History, Point};
    use checker::model::{ModelKind, ModelSpec};
    use checker::value::Value;
    use checker::verdict::Verdict;

    use super::*;

    /// A sequential history with one operation per second: `writes` writes, then a read of `read`.
    fn history(writes: i64, read: i64) -> Vec<Operation> {
        let operation = |at: i64| {
            let (f, value) = if at < writes { ("write", at) } else { ("read", read) };
            let point =
                |end: u64| Point { position: 2 * at as u64 + end, line: 2 * at as u64 + end + 1 };
            Operation {
                process: at,
                f: f.into(),
                key: None,
                input: if f == "read" { Value::Null } else { Value::Int(value) },
                outcome: Outcome::Ok(Value::Int(value)),
                invoked: point(0),
                completed: Some(point(1)),
            }
        };
        (0..=writes).map(operation).collect()
    }

    #[test]
    fn a_read_may_be_as_old_as_promised_and_no_older() {
        // Operation n runs from second n to second n + 1/2.
        let time_ns = |line: u64| (line - 1) * 500_000_000;
        for (read, within_ms, is_valid) in [
            (4, 0, true),
            (3, 0, false),
            (3, 400, false),
            (3, 1_000, true),
            (0, 3_000, false),
            (0, 4_000, true),
            (9, 9_000, false),
        ] {
            let mut operations = history(5, read);
            backdate_reads(&mut operations, Duration::from_millis(within_ms), &time_ns);
            let history = History::from_operations(operations);
            let spec = ModelSpec::natural(ModelKind::CasRegister);
            let verdict = checker::check(&history, &spec, &Budget::unlimited()).unwrap();
            assert_eq!(matches!(verdict, Verdict::Valid(_)), is_valid, "{read} {within_ms}");
        }
    }
}
