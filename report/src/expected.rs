//! What a correct system would have done, and what was found instead, in one sentence.

use maud::{Markup, html};
use results::Check;

use crate::meaning::meaning;
use crate::operation::Ended;
use crate::overview::Picked;
use crate::shown::Shown;

/// The sentence about a violated check. `picked`: the operations of its counterexample; `marked`: the one whose answer
/// does not fit, if it is known.
pub fn sentence(check: &Check, picked: &[&Picked], marked: Option<&Picked>) -> Markup {
    let marked = marked.or_else(|| {
        let ended = picked.iter().filter(|one| one.ended == Ended::Ok);
        ended.max_by_key(|one| one.places[1]).copied()
    });
    let read = marked.filter(|one| is_read(one) && !one.value.is_empty());
    let newest = |read| Some(format!("{} or a newer value", overwritten_by(read, picked)?));
    let answer = read.and_then(|read| Some((read, newest(read)?)));
    let usual = meaning(&check.name).map(|it| it.expected).filter(|expected| !expected.is_empty());
    html! {
        @if let Some((read, answer)) = answer {
            b { "Expected " (Shown(&answer)) ", was " (Shown(&read.value)) "." } " "
            (Shown(&check.detail()))
        } @else if let Some(expected) = usual {
            "Expected: " (expected) ". Was: " b { (Shown(&check.detail())) }
        } @else {
            (Shown(&check.detail()))
        }
    }
}

/// The value that had replaced what a read saw before the read began. `None` unless the operations prove it: all of
/// them read or write single values, and what it saw was written before that value, or never.
fn overwritten_by(read: &Picked, picked: &[&Picked]) -> Option<String> {
    let writes: Vec<(&Picked, &str)> = picked
        .iter()
        .filter(|one| !is_read(one))
        .map(|one| written(one).map(|value| (*one, value)))
        .collect::<Option<_>>()?;
    let began = read.places[0]?;
    // The last write that was over by then, by when it began.
    let over = writes.iter().filter(|(one, _)| {
        one.ended == Ended::Ok && one.places[1].is_some_and(|ended| ended < began)
    });
    let (newest, value) = over.max_by_key(|(one, _)| one.places[0])?;
    let is_older = |one: &Picked| one.places[1].zip(newest.places[0]).is_some_and(|(a, b)| a < b);
    let mut same =
        writes.iter().filter(|(one, value)| *value == read.value && one.ended != Ended::Failed);
    same.all(|(one, _)| is_older(one)).then(|| (*value).to_owned())
}

fn is_read(one: &Picked) -> bool {
    matches!(one.f.as_str(), "read" | "get" | "r")
}

/// What an operation left behind, if it writes a value.
fn written(one: &Picked) -> Option<&str> {
    match one.f.as_str() {
        "write" | "put" | "set" | "w" => Some(&one.value),
        // `[old,new]`
        "cas" => {
            one.value.strip_prefix('[')?.strip_suffix(']')?.split_once(',').map(|it| it.1.trim())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use results::CheckVerdict;

    use super::*;

    fn operation(f: &str, value: &str, places: [u64; 2]) -> Picked {
        Picked {
            lines: Vec::new(),
            at: None,
            times: [None, None],
            places: places.map(Some),
            client: "c0".to_owned(),
            f: f.to_owned(),
            called: format!("{f} \"k1\""),
            value: value.to_owned(),
            ended: Ended::Ok,
        }
    }

    fn of(operations: &[Picked]) -> String {
        let check = Check::new("linearizable", CheckVerdict::Violation, "the reason");
        let picked: Vec<&Picked> = operations.iter().collect();
        sentence(&check, &picked, picked.last().copied()).into_string()
    }

    #[test]
    fn a_stale_read_names_what_had_replaced_its_value() {
        let read = |value| operation("read", value, [9, 10]);
        let first = operation("write", "5", [1, 2]);
        let second = operation("cas", "[5,7]", [3, 4]);
        let stale = of(&[first.clone(), second.clone(), read("5")]);
        assert!(stale.contains("Expected 7 or a newer value, was 5."), "{stale}");
        let never = of(&[first.clone(), read("null")]);
        assert!(never.contains("Expected 5 or a newer value, was null."), "{never}");
    }

    #[test]
    fn nothing_is_expected_that_the_operations_do_not_prove() {
        let read = operation("read", "5", [9, 10]);
        let newest = operation("write", "7", [3, 4]);
        // It ran beside the newest one, so either may be the last.
        let beside = operation("write", "5", [1, 5]);
        let unknown = Picked { places: [Some(1), None], ended: Ended::Unknown, ..beside.clone() };
        let other = operation("add", "5", [1, 2]);
        for one in [beside, unknown, other] {
            let text = of(&[one, newest.clone(), read.clone()]);
            assert!(
                !text.contains("or a newer value") && text.contains("Was: <b>the reason"),
                "{text}"
            );
        }
    }
}
