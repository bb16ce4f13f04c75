//! The sentence of a finding that contrasts the expected behaviour with the actual behaviour.

use maud::{Markup, html};
use results::Check;
use results::evidence::Evidence;

use crate::meaning::meaning;
use crate::operation::Outcome;
use crate::overview::CitedOp;
use crate::shown::Shown;

/// The sentence for a violated check. `cited` is its counterexample, and `marked` the operation
/// that cannot be linearized, if known.
pub fn sentence(check: &Check, cited: &[&CitedOp], marked: Option<&CitedOp>) -> Markup {
    let marked = marked.or_else(|| {
        let ended = cited.iter().filter(|op| op.outcome == Outcome::Ok);
        ended.max_by_key(|op| op.positions[1]).copied()
    });
    let read = marked.filter(|op| is_read(op) && !op.value.is_empty());
    let newest = |read| Some(format!("{} or a newer value", overwritten_by(read, cited)?));
    let answer = read.and_then(|read| Some((read, newest(read)?)));
    let general =
        meaning(&check.name).map(|it| it.expected).filter(|expected| !expected.is_empty());
    html! {
        @if let Some((read, answer)) = answer {
            b { "Expected " (Shown(&answer)) ", was " (Shown(&read.value)) "." } " "
            (Shown(&check.detail()))
        } @else if let Some(expected) = general {
            "Expected: " (expected) ". Was: " b { (Shown(&check.detail())) }
        } @else {
            (Shown(&check.detail()))
        }
    }
}

/// Whether the headline says what happened, and the reason only proves that no order explains it.
pub(crate) fn has_proof(check: &Check) -> bool {
    check.headline().is_some() && Evidence::of(check).marked.is_some()
}

/// The value that overwrote the read's result before the read was invoked.
///
/// `None` unless the cited operations prove the overwrite. Each of them must read or write a single
/// value, and every write of the read's result must have completed before the overwriting write
/// began.
fn overwritten_by(read: &CitedOp, cited: &[&CitedOp]) -> Option<String> {
    let writes: Vec<(&CitedOp, &str)> = cited
        .iter()
        .filter(|op| !is_read(op))
        .map(|op| written(op).map(|value| (*op, value)))
        .collect::<Option<_>>()?;
    let began = read.positions[0]?;
    // Among the writes that completed before the read, find the one that was invoked last.
    let completed = writes.iter().filter(|(op, _)| {
        op.outcome == Outcome::Ok && op.positions[1].is_some_and(|ended| ended < began)
    });
    let (newest, value) = completed.max_by_key(|(op, _)| op.positions[0])?;
    let is_older =
        |op: &CitedOp| op.positions[1].zip(newest.positions[0]).is_some_and(|(a, b)| a < b);
    let mut same =
        writes.iter().filter(|(op, value)| *value == read.value && op.outcome != Outcome::Failed);
    same.all(|(op, _)| is_older(op)).then(|| (*value).to_owned())
}

fn is_read(op: &CitedOp) -> bool {
    matches!(op.f.as_str(), "read" | "get" | "r")
}

/// The value that an operation writes, if any.
fn written(op: &CitedOp) -> Option<&str> {
    match op.f.as_str() {
        "write" | "put" | "set" | "w" => Some(&op.value),
        // `[old,new]`
        "cas" => {
            op.value.strip_prefix('[')?.strip_suffix(']')?.split_once(',').map(|it| it.1.trim())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use results::CheckVerdict;

    use super::*;

    fn operation(f: &str, value: &str, positions: [u64; 2]) -> CitedOp {
        CitedOp {
            lines: Vec::new(),
            at: None,
            times: [None, None],
            positions: positions.map(Some),
            client: "c0".to_owned(),
            f: f.to_owned(),
            name_and_key: format!("{f} \"k1\""),
            value: value.to_owned(),
            outcome: Outcome::Ok,
        }
    }

    fn of(operations: &[CitedOp]) -> String {
        let check = Check::new("linearizable", CheckVerdict::Violation, "the reason");
        let cited: Vec<&CitedOp> = operations.iter().collect();
        sentence(&check, &cited, cited.last().copied()).into_string()
    }

    #[test]
    fn a_stale_read_names_the_overwriting_value() {
        let read = |value| operation("read", value, [9, 10]);
        let first = operation("write", "5", [1, 2]);
        let second = operation("cas", "[5,7]", [3, 4]);
        let stale = of(&[first.clone(), second.clone(), read("5")]);
        assert!(stale.contains("Expected 7 or a newer value, was 5."), "{stale}");
        let never = of(&[first.clone(), read("null")]);
        assert!(never.contains("Expected 5 or a newer value, was null."), "{never}");
    }

    #[test]
    fn no_value_is_expected_without_proof() {
        let read = operation("read", "5", [9, 10]);
        let newest = operation("write", "7", [3, 4]);
        // This write is concurrent with `newest`, so either may be the last write.
        let concurrent = operation("write", "5", [1, 5]);
        let unknown =
            CitedOp { positions: [Some(1), None], outcome: Outcome::Unknown, ..concurrent.clone() };
        let other = operation("add", "5", [1, 2]);
        for op in [concurrent, unknown, other] {
            let text = of(&[op, newest.clone(), read.clone()]);
            assert!(
                !text.contains("or a newer value") && text.contains("Was: <b>the reason"),
                "{text}"
            );
        }
    }
}
