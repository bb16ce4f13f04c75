//! Moves the statements of SQL transactions apart, and keeps their order.
//!
//! If the failure remains, it needs no race. A report's script can then repeat it, and show its fix.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use results::{Settings, Span};

/// Several times as long as a usual commit.
const GAP: Duration = Duration::from_millis(40);

/// `None` if nothing changes, or if a transaction would come near its timeout.
pub fn spaced(scenario: &Settings) -> Option<Settings> {
    let planned = scenario.op.iter().filter(|it| !it.statements.is_empty());
    if BTreeSet::from_iter(planned.map(|it| it.client)).len() < 2 {
        return None;
    }

    // The index of the operation breaks ties.
    let mut delays = BTreeMap::new();
    for (index, op) in scenario.op.iter().enumerate() {
        let offsets = op.statements.iter().map(|it| it.at.0).chain([Duration::ZERO]);
        delays.extend(offsets.map(|offset| ((op.at.0 + offset, index), Duration::ZERO)));
    }

    let (mut total, mut earliest) = (Duration::ZERO, Duration::ZERO);
    for ((time, _), delay) in &mut delays {
        total += earliest.saturating_sub(*time);
        (*delay, earliest) = (total, *time + GAP);
    }
    let moved = |time: Duration, index: usize| {
        delays.range(..=(time, index)).next_back().map_or(time, |(_, delay)| time + *delay)
    };

    let mut spaced = scenario.clone();
    spaced.time_limit.0 += total;
    for (index, op) in spaced.op.iter_mut().enumerate() {
        let start = moved(op.at.0, index);
        for statement in &mut op.statements {
            statement.at = Span(moved(op.at.0 + statement.at.0, index) - start);
        }
        op.at = Span(start);
    }
    for fault in &mut spaced.fault {
        let start = moved(fault.at.0, usize::MAX);
        fault.lasts = fault.lasts.map(|it| Span(moved(fault.at.0 + it.0, usize::MAX) - start));
        fault.at = Span(start);
    }

    let longest = spaced.op.iter().flat_map(|it| &it.statements).map(|it| it.at.0).max()?;
    (!total.is_zero() && longest <= scenario.op_timeout.0 / 2).then_some(spaced)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each transaction has the times of its read and its commit.
    fn scenario(transactions: &[[u64; 2]], [from, until]: [u64; 2], limit: u64) -> Settings {
        let ms = |time: u64| format!("{time}ms");
        let op = transactions.iter().enumerate().map(|(client, [read, commit])| {
            json!({"client": client, "at": ms(*read), "f": "txn", "value": [["r", "x", null]],
                "statements": [{"at": "0s"}, {"at": ms(commit - read)}]})
        });
        let fault = json!({"at": ms(from), "for": ms(until - from), "kind": "kill-one"});
        let all = json!({"op": Vec::from_iter(op), "fault": [fault], "time_limit": ms(limit), "op_timeout": "2s"});
        serde_json::from_value(all).unwrap()
    }

    #[test]
    fn only_short_gaps_grow_and_faults_keep_their_place() {
        let close = scenario(&[[10, 20], [15, 300], [300, 305]], [17, 200], 400);
        let apart = scenario(&[[10, 90], [50, 370], [410, 450]], [52, 270], 545);
        assert_eq!(spaced(&close).as_ref(), Some(&apart));
        assert_eq!(spaced(&apart), None);
    }

    #[test]
    fn one_client_and_a_transaction_near_its_timeout_stay() {
        assert_eq!(spaced(&scenario(&[[0, 5]], [1, 2], 10)), None);
        assert_eq!(spaced(&scenario(&[[0, 990], [5, 10]], [1, 2], 10)), None);
    }
}
