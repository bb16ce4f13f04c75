//! Sets: [`grow_only`] checks histories without removals, and [`elements`] checks the others.

mod elements;
mod grow_only;

use rustc_hash::FxHashSet;

use super::{Decision, Finding, Problem};
use crate::budget::{Exhausted, Meter};
use crate::history::Outcome;
use crate::models::{Set, SetOp};
use crate::verdict::Method;

/// How many elements a finding names.
const NAMED_MAX: usize = 20;

const OMITTED: &str = "only observe, or concern other elements, which are ignored in reads";

pub(super) fn decide(
    set: &Set,
    initial: &[u64],
    problem: &Problem<'_, SetOp>,
    meter: &mut Meter<'_>,
) -> Result<Decision, Exhausted> {
    if let Some(finding) = duplicate(problem) {
        return Ok(problem.violation(finding, Method::UniqueValues, OMITTED));
    }
    if problem.calls.iter().any(|call| matches!(call.op.change(), Some((_, false)))) {
        elements::decide(set, initial, problem, meter)
    } else {
        grow_only::decide(set, initial, problem, meter)
    }
}

/// A read that lists an element twice.
fn duplicate(problem: &Problem<'_, SetOp>) -> Option<Finding> {
    let all = 0..problem.calls.len() as u32;
    let read = all.clone().find(|&call| problem.call(call).op == SetOp::Read(None))?;
    let Outcome::Ok(result) = &problem.operation(read).outcome else { return None };
    let mut seen = FxHashSet::default();
    let twice = result.items()?.iter().find(|&item| !seen.insert(item))?;
    let changes = |call: u32| {
        problem.call(call).op.change().is_some()
            && problem.call(call).invoked < problem.call(read).until
            && problem.operation(call).input == *twice
    };
    let shown = all.filter(|&call| call == read || changes(call)).collect();
    let why = format!("{} lists element {twice} twice", problem.name(read));
    Some(Finding { shown, culprit: read, since: None, why })
}

/// The elements that are in the bit set `one` but not in `other`.
fn difference(one: &[u64], other: &[u64]) -> Vec<u32> {
    let mut elements = Vec::new();
    for (index, word) in one.iter().enumerate() {
        let mut left = word & !other.get(index).unwrap_or(&0);
        while left != 0 {
            elements.push(index as u32 * 64 + left.trailing_zeros());
            left &= left - 1;
        }
    }
    elements
}

/// Formats elements as `element 1` or `2 elements (1, 5)`.
fn named(set: &Set, elements: &[u32]) -> String {
    let names: Vec<String> = elements.iter().take(NAMED_MAX).map(|&one| set.text(one)).collect();
    let names = names.join(", ");
    match elements.len() {
        1 => format!("element {names}"),
        count @ ..=NAMED_MAX => format!("{count} elements ({names})"),
        count => format!("{count} elements ({names} and {} more)", count - NAMED_MAX),
    }
}
