//! Confirms a counter's counterexample by arithmetic, however many adds are concurrent.

use super::{Search, is_required};
use crate::history::{Operation, Outcome};
use crate::value::Value;

/// Whether the adds cannot explain the last two reads: either a read's value is unreachable from
/// the initial value, or neither read's value is reachable from the other's.
pub(super) fn is_out_of_bounds(search: &Search<'_>, start: &Value) -> bool {
    let Some(start) = start.as_int() else { return false };
    let reads = search.operations.iter().rev().filter_map(|&op| match &op.outcome {
        Outcome::Ok(value) if &*op.f == "read" && search.must_place(op) => {
            Some((op, i128::from(value.as_count()?)))
        }
        _ => None,
    });
    let reads: Vec<(&Operation, i128)> = reads.take(2).collect();
    if let [(one, first), (other, second)] = reads[..]
        && !reaches(search, Some(one), other, second - first)
        && !reaches(search, Some(other), one, first - second)
    {
        return true;
    }
    reads.iter().any(|&(read, value)| !reaches(search, None, read, value - i128::from(start)))
}

/// Whether the adds between the read `from` (`None`: the start) and the read `to` allow a
/// difference of `change`, judging by their lower and upper bounds.
fn reaches(search: &Search<'_>, from: Option<&Operation>, to: &Operation, change: i128) -> bool {
    let precedes = |one: &Operation, other: &Operation| {
        is_required(one) && one.completed.is_some_and(|done| done < other.invoked)
    };
    let (mut low, mut high) = (0, 0);
    for &add in search.operations.iter().filter(|op| &*op.f == "add") {
        let amount = i128::from(add.input.as_int().unwrap_or(0));
        if search.must_place(add)
            && from.is_none_or(|from| precedes(from, add))
            && precedes(add, to)
        {
            (low, high) = (low + amount, high + amount);
        } else if from.is_none_or(|from| !precedes(add, from)) && !precedes(to, add) {
            (low, high) = (low + amount.min(0), high + amount.max(0));
        }
    }
    (low..=high).contains(&change)
}
