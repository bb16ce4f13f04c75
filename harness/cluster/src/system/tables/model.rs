//! The table `[model]`, and the validation of its free-text keys: `family` and `tolerates`.
//!
//! The table is the system's fault model, such as whether its state survives `kill -9`. It decides
//! which faults are injected, because a failure under a fault that the system does not claim to
//! tolerate is no bug.

use checker::families::{self, Failures, Family, Progress};
pub use results::manifest::SystemModel as Model;

const PRECEDENCE: &[[char; 2]] = &[['+', '-'], ['*', '/']];

/// Bounds the parser's recursion.
const FORMULA_BYTES_MAX: usize = 100;

/// Evaluates `tolerates` for a cluster size. `None` unless it is a formula of `n`, integers,
/// `+ - * /` and parentheses whose value lies in `0..=n`.
pub fn tolerated_failures(formula: &str, nodes: u32) -> Option<u32> {
    let mut rest = Some(formula).filter(|formula| formula.len() <= FORMULA_BYTES_MAX)?;
    let value = expression(&mut rest, nodes.into(), PRECEDENCE)?;
    u32::try_from(value).ok().filter(|value| rest.is_empty() && *value <= nodes)
}

/// How many nodes may fail: `tolerates`, capped in a Byzantine family so that a quorum remains.
pub fn tolerated(model: &Model, nodes: u32) -> Option<u32> {
    let declared = tolerated_failures(&model.tolerates, nodes)?;
    let quorum =
        families::by_name(&model.family).and_then(|it| byzantine_quorum(it, nodes as usize));
    Some(declared.min(nodes.saturating_sub(quorum.unwrap_or(0) as u32)))
}

/// How many Byzantine nodes are within the model: none in a crash family.
pub fn tolerated_byzantine(model: &Model, nodes: u32) -> u32 {
    match families::by_name(&model.family) {
        Some(family) if family.failures == Failures::Crash => 0,
        _ => tolerated(model, nodes).unwrap_or(0),
    }
}

/// The quorum size for `members` nodes, if the family uses Byzantine quorums.
pub fn byzantine_quorum(family: &Family, members: usize) -> Option<usize> {
    let has_one =
        family.failures == Failures::Byzantine && family.progress != Progress::Convergence;
    has_one.then(|| (family.quorum)(members as u64) as usize)
}

/// Warnings about values that are accepted but have no meaning.
pub fn warnings(model: &Model, nodes: u32) -> Vec<String> {
    let Model { family, tolerates, .. } = model;
    let mut warnings = Vec::new();
    if family != "none" && families::by_name(family).is_none() {
        warnings.push(format!(
            "unknown `family` {family:?} (known: {}, none): random faults use no event triggers, and \
             traces are judged as Raft's",
            families::ALL.iter().map(|family| family.name).collect::<Vec<_>>().join(", ")
        ));
    }
    if tolerated_failures(tolerates, nodes).is_none() {
        warnings.push(format!(
            "ignoring `tolerates` {tolerates:?}: expected a formula such as \"(n-1)/2\" with a \
             value from 0 to n = {nodes}"
        ));
    }
    warnings
}

/// Recursive descent over `levels` of operators, lowest precedence first.
fn expression(rest: &mut &str, n: i64, levels: &[[char; 2]]) -> Option<i64> {
    let Some((operators, tighter)) = levels.split_first() else { return operand(rest, n) };
    let mut value = expression(rest, n, tighter)?;
    while let Some(operator) = eat(rest, operators) {
        let right = expression(rest, n, tighter)?;
        value = match operator {
            '+' => value.checked_add(right),
            '-' => value.checked_sub(right),
            '*' => value.checked_mul(right),
            _ => value.checked_div(right),
        }?;
    }
    Some(value)
}

fn operand(rest: &mut &str, n: i64) -> Option<i64> {
    match eat(rest, &['n', '(']) {
        Some('n') => Some(n),
        Some(_) => expression(rest, n, PRECEDENCE).filter(|_| eat(rest, &[')']).is_some()),
        None => {
            let digits;
            (digits, *rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
            digits.parse().ok()
        }
    }
}

/// Skips whitespace, then consumes one of these ASCII characters.
fn eat(rest: &mut &str, tokens: &[char]) -> Option<char> {
    *rest = rest.trim_start();
    rest.chars().next().filter(|next| tokens.contains(next)).inspect(|_| *rest = &rest[1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_follow_integer_arithmetic() {
        for (formula, value) in [("(n-1)/2", 3), (" ( n - 1 ) / 3 ", 2), ("n-2*2-1", 2), ("0", 0)] {
            assert_eq!(tolerated_failures(formula, 7), Some(value), "{formula}");
        }
        for formula in ["banana", "", "n+1", "0-1", "n/0", "(n", "1 1", &"(".repeat(100_000)] {
            assert_eq!(tolerated_failures(formula, 7), None, "{formula}");
        }
        proptest::proptest!(|(formula in "[-n0-9+*/() é]{0,40}")| {
            assert!(tolerated_failures(&formula, 7) <= Some(7));
        });
    }
}
