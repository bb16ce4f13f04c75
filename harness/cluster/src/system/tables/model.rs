//! The table `[model]`, and the validation of its free-text keys: `family` and `tolerates`.
//!
//! The table is the system's fault model, such as whether its state survives `kill -9`. It decides
//! which faults are injected, because a failure under a fault that the system does not claim to
//! tolerate is no bug.

use checker::families::{self, Failures, Family, Progress};
pub use results::manifest::SystemModel as Model;
use results::scenario::NODES_MAX;
use results::spelling;

const PRECEDENCE: &[[char; 2]] = &[['+', '-'], ['*', '/']];

/// Bounds the parser's recursion.
const FORMULA_BYTES_MAX: usize = 100;

/// Checks that `family` and `tolerates` have a meaning. Otherwise the faults that depend on them
/// would be missing.
pub(crate) fn validate(model: &Model) -> Result<(), String> {
    let known = families::ALL.iter().map(|it| it.name).chain(["none"]);
    spelling::require("`model.family`", &model.family, known, "`whitewater list families`")?;

    let sizes = || 1..=i64::from(NODES_MAX);
    let value = |n| evaluate(&model.tolerates, n);
    let is_formula = sizes().all(|n| value(n).is_some());
    let is_possible = sizes().any(|n| value(n).is_some_and(|it| (0..=n).contains(&it)));
    (is_formula && is_possible).ok_or_else(|| {
        format!(
            "`model.tolerates` is {:?}: expected a formula of `n` such as \"(n-1)/2\", with a value from 0 to n",
            model.tolerates
        )
    })
}

/// The value of a formula of `n`, integers, `+ - * /` and parentheses.
fn evaluate(formula: &str, n: i64) -> Option<i64> {
    let mut rest = Some(formula).filter(|formula| formula.len() <= FORMULA_BYTES_MAX)?;
    expression(&mut rest, n, PRECEDENCE).filter(|_| rest.is_empty())
}

/// How many nodes may fail: `tolerates`, capped in a Byzantine family so that a quorum remains.
pub fn tolerated(model: &Model, nodes: u32) -> u32 {
    // A formula such as "n-2" may be out of range for a small cluster.
    let declared = evaluate(&model.tolerates, nodes.into()).unwrap_or(0);
    let declared = declared.clamp(0, nodes.into()) as u32;
    let quorum =
        families::by_name(&model.family).and_then(|it| byzantine_quorum(it, nodes as usize));
    declared.min(nodes.saturating_sub(quorum.unwrap_or(0) as u32))
}

/// How many Byzantine nodes are within the model: none in a crash family.
pub fn tolerated_byzantine(model: &Model, nodes: u32) -> u32 {
    match families::by_name(&model.family) {
        Some(family) if family.failures == Failures::Crash => 0,
        _ => tolerated(model, nodes),
    }
}

/// The quorum size for `members` nodes, if the family uses Byzantine quorums.
pub fn byzantine_quorum(family: &Family, members: usize) -> Option<usize> {
    let has_one =
        family.failures == Failures::Byzantine && family.progress != Progress::Convergence;
    has_one.then(|| (family.quorum)(members as u64) as usize)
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
            assert_eq!(evaluate(formula, 7), Some(value), "{formula}");
        }
    }

    fn model(tolerates: &str) -> Model {
        Model { tolerates: tolerates.to_owned(), ..crate::testing::system("").unwrap().model }
    }

    #[test]
    fn a_formula_without_a_meaning_is_refused() {
        let deep = "(".repeat(100_000);
        for formula in ["(N-1)/3", "", "n+1", "0-1", "n/0", "n/(n-1)", "(n", "1 1", &deep] {
            assert!(validate(&model(formula)).is_err(), "{formula}");
        }
        assert_eq!(validate(&model("n-2")), Ok(()));
        assert_eq!([1, 5].map(|nodes| tolerated(&model("n-2"), nodes)), [0, 3]);
        proptest::proptest!(|(formula in "[-n0-9+*/() é]{0,40}")| {
            assert!(tolerated(&model(&formula), 7) <= 7);
        });
    }
}
