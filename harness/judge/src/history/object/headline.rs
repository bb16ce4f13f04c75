//! Names the anomaly that a linearizability counterexample proves.
//!
//! For each value that it observes, a register's counterexample contains every write of that value
//! between [`Violation::since`] and [`Violation::cut`]. A read of an overwritten value is a stale
//! read. The newer write is called lost only if a cas succeeded on the overwritten value.

use checker::history::{Operation, Outcome};
use checker::value::Value;
use checker::verdict::{Method, Violation};
use cluster::words::truncate;

use crate::signature::OTHER;

/// Larger counterexamples are not classified, because classification takes up to cubic time.
const OPERATIONS_MAX: usize = 200;
/// Longer keys and values are abbreviated.
const CHARS_MAX: usize = 40;

/// An anomaly's name in signatures, and its title in headlines.
type Anomaly = (&'static str, &'static str);

pub const STALE_READ_NAME: &str = "stale-read";

const STALE_READ: Anomaly = (STALE_READ_NAME, "Stale read");
const LOST_WRITE: Anomaly = ("lost-write", "Lost write");
const LOST_UPDATE: Anomaly = ("lost-update", "Lost update");
const UNWRITTEN_VALUE: Anomaly = ("unwritten-value", "Read of an unwritten value");

/// The name of the anomaly, and the headline. `initial` is the register's initial value; without
/// one the anomaly is [`OTHER`].
pub fn of(
    violation: &Violation,
    initial: Option<&Value>,
    clients: Option<i64>,
) -> (&'static str, String) {
    let on = match &violation.key {
        Some(Value::Text(key)) if !key.is_empty() => format!(" on {}", short(&key.escape_debug())),
        Some(key) => format!(" on key {}", short(key)),
        None => String::new(),
    };
    let client = |op: &Operation| match clients.and_then(|count| op.process.checked_rem(count)) {
        Some(client) => format!("c{client}"),
        None => format!("process {}", op.process),
    };
    let all = &violation.operations;
    let initial = initial.filter(|_| !violation.forgotten && all.len() <= OPERATIONS_MAX);
    let named = all.iter().rev().find_map(|op| Some((op, classify(violation, initial?, op)?)));
    if let Some((op, ((name, title), what))) = named {
        return (name, format!("{title}{on}: {} {what}.", client(op)));
    }
    let last = all.iter().find(|op| op.completed == Some(violation.cut));
    let last = last.map_or(String::new(), |op| format!(" up to {}'s {}", client(op), op.f));
    (OTHER, format!("Not linearizable{on}: the operations{last} have no legal order."))
}

/// The anomaly that `op` exhibits, and a description of the operation.
fn classify(violation: &Violation, initial: &Value, op: &Operation) -> Option<(Anomaly, String)> {
    let all = &violation.operations;
    let end = op.completed.filter(|end| *end <= violation.cut)?;
    let value = observed(op)?;
    let did = match written(op) {
        Some(new) => format!("swapped {} for {}", short(value), short(new)),
        None => format!("read {}", short(value)),
    };

    let others = || all.iter().filter(|it| it.invoked != op.invoked && it.invoked < end);
    let sources = || others().filter(|it| written(it) == Some(value));
    if value != initial && sources().next().is_none() {
        if violation.since.is_none() {
            let what = format!("{did}, but {} had not been written", short(value));
            return Some((UNWRITTEN_VALUE, what));
        }
        // If the counterexample begins with a read of this value, the value may have been written
        // earlier. Otherwise leave the anomaly unclassified.
        others().find(|it| Some(it.invoked) == violation.since && observed(it) == Some(value))?;
    }

    let changes = |it: &Operation| written(it).is_some_and(|new| new != value);
    let is_unique = violation.method == Method::UniqueValues;
    let replaces = |it: &Operation| is_unique && observed(it) == Some(value) && changes(it);
    let is_newer = |newer: &Operation| {
        let is_shown = violation.since.is_none_or(|since| since <= newer.invoked);
        replaces(newer)
            || is_shown && sources().all(|source| precedes(source, newer))
            || is_unique && others().any(|it| observed(it) == Some(value) && precedes(it, newer))
    };
    let newer = || others().rev().filter(|it| precedes(it, op) && is_newer(it));

    if let Some(write) = newer().find(|it| changes(it)) {
        let what = format!("{did} after {} {} was acknowledged", write.f, short(&write.input));
        return Some((if changes(op) { LOST_WRITE } else { STALE_READ }, what));
    }

    if changes(op) {
        let other_cas =
            short(&all.iter().find(|it| it.invoked != op.invoked && replaces(it))?.input);
        return Some((LOST_UPDATE, format!("{did}, and cas {other_cas} also succeeded")));
    }

    // A read is also stale if an earlier operation observed a newer value, even if the write of
    // that value has not been acknowledged.
    let is_written = |seen: &Value| others().any(|it| written(it) == Some(seen));
    let seen = newer().filter_map(observed).find(|seen| *seen != value && is_written(seen))?;
    let is_old = |it: &Operation| written(it) == Some(seen) && !is_newer(it);
    (seen != initial && violation.since.is_none() && !others().any(is_old))
        .then(|| (STALE_READ, format!("{did} after the newer value {} was read", short(seen))))
}

/// Whether `first` was acknowledged before `second` was invoked.
fn precedes(first: &Operation, second: &Operation) -> bool {
    matches!(first.outcome, Outcome::Ok(_))
        && first.completed.is_some_and(|end| end < second.invoked)
}

/// The value that a successful read or cas found.
fn observed(op: &Operation) -> Option<&Value> {
    match (&*op.f, &op.outcome) {
        ("read", Outcome::Ok(value)) => Some(value),
        ("cas", Outcome::Ok(_)) => op.input.as_list()?.first(),
        _ => None,
    }
}

/// The value that an operation may have stored.
fn written(op: &Operation) -> Option<&Value> {
    match (&*op.f, &op.outcome) {
        (_, Outcome::Failed(_)) => None,
        ("write", _) => Some(&op.input),
        // A cas that changes nothing is a read.
        ("cas", _) => op.input.as_list().and_then(|it| it.get(1).filter(|new| **new != it[0])),
        _ => None,
    }
}

fn short(value: &impl ToString) -> String {
    truncate(&value.to_string(), CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use checker::budget::Budget;
    use checker::history::{History, Point};
    use checker::model::{ModelKind, ModelSpec};
    use checker::verdict::Verdict;

    use super::*;

    /// A read, write or cas that observes `seen` and writes `new`. 0 stands for null.
    fn op(seen: Option<i64>, new: Option<i64>, span: [u64; 2]) -> Operation {
        let value = |it| if it == 0 { Value::Null } else { Value::Int(it) };
        let (f, input) = match (seen, new) {
            (Some(seen), Some(new)) => ("cas", Value::list([value(seen), value(new)])),
            (None, Some(new)) => ("write", value(new)),
            (_, None) => ("read", Value::Null),
        };
        let outcome = Outcome::Ok(if f == "read" { value(seen.unwrap()) } else { input.clone() });
        let [invoked, end] = span.map(|position| Point { position, line: position + 1 });
        let (process, key) = (span[0] as i64, Some("k1".into()));
        Operation { process, f: f.into(), key, input, outcome, invoked, completed: Some(end) }
    }

    fn check(operations: &[Operation]) -> Option<Box<Violation>> {
        let history = History::from_operations(operations.to_vec());
        let spec = ModelSpec::natural(ModelKind::CasRegister);
        match checker::check(&history, &spec, &Budget::unlimited()).unwrap() {
            Verdict::Violation(violation) => Some(violation),
            _ => None,
        }
    }

    #[test]
    fn anomalies_are_named() {
        let write = |value, span| op(None, Some(value), span);
        let read = |value, span| op(Some(value), None, span);
        let cas = |new, span| op(Some(94), Some(new), span);
        for (rest, expected) in [
            (
                vec![write(109, [2, 3]), read(94, [4, 5])],
                "Stale read on k1: c1 read 94 after write 109 was acknowledged.",
            ),
            (
                vec![write(109, [2, 7]), read(109, [3, 4]), read(94, [5, 6])],
                "Stale read on k1: c2 read 94 after the newer value 109 was read.",
            ),
            (
                vec![write(109, [2, 3]), cas(7, [4, 5])],
                "Lost write on k1: c1 swapped 94 for 7 after write 109 was acknowledged.",
            ),
            (
                vec![cas(6, [2, 4]), cas(7, [3, 5])],
                "Lost update on k1: c0 swapped 94 for 7, and cas [94,6] also succeeded.",
            ),
            (
                vec![read(7, [2, 3])],
                "Read of an unwritten value on k1: c2 read 7, but 7 had not been written.",
            ),
            // Either of the concurrent writes may be the newer one.
            (
                vec![write(1, [2, 4]), write(2, [3, 5]), read(1, [6, 8]), read(2, [7, 9])],
                "Not linearizable on k1: the operations up to c1's read have no legal order.",
            ),
        ] {
            let found = check(&[vec![write(94, [0, 1])], rest].concat()).unwrap();
            let (name, headline) = of(&found, Some(&Value::Null), Some(3));
            assert_eq!(headline, expected);
            let stem = name.split('-').next().unwrap();
            assert!(name == "other" || headline.to_lowercase().contains(stem), "{name}");
            assert!(of(&found, None, None).1.starts_with("Not linearizable on k1: "));
        }
    }

    #[test]
    fn an_explanation_names_the_cas_that_leaves_no_room_for_a_write() {
        let write = |value, span| op(None, Some(value), span);
        let read = |value, span| op(Some(value), None, span);
        let cas = |old, new, span| op(Some(old), Some(new), span);
        for (operations, expected) in [
            (
                vec![write(4, [0, 1]), cas(4, 2, [2, 5]), write(9, [3, 4]), read(2, [6, 7])],
                "4 is ordered before 9; yet cas [4,2] (lines 3-6) led from 4 to 2 with no other write",
            ),
            (
                vec![cas(0, 2, [0, 3]), write(9, [1, 2]), read(2, [4, 5])],
                "so 9 is ordered before 2; yet cas [null,2] (lines 1-4) led from null (absent) to 2",
            ),
            (
                vec![
                    write(4, [0, 1]),
                    cas(4, 2, [2, 6]),
                    cas(2, 3, [3, 7]),
                    write(9, [4, 5]),
                    read(3, [8, 9]),
                ],
                "cas [4,2] (lines 3-7) and cas [2,3] (lines 4-8) led from 4 to 3",
            ),
        ] {
            let why = check(&operations).unwrap().why;
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn omitted_operations_do_not_refute_a_named_anomaly() {
        let mut state = 1_u64;
        let mut draw = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % below
        };
        let mut named = BTreeSet::new();
        for round in 0..2_000 {
            let mut free: Vec<u64> = (0..14).collect();
            let mut all = Vec::new();
            for at in 1..=7 {
                let span = [free.remove(0), free.remove(draw(free.len().min(3)))];
                let (seen, new) =
                    if round % 2 == 0 { (draw(at), at) } else { (draw(4), 1 + draw(3)) };
                let kind = draw(4);
                let mut one =
                    op((kind < 2).then_some(seen as i64), (kind > 0).then_some(new as i64), span);
                if draw(8) == 0 {
                    one.outcome = Outcome::Unknown;
                }
                all.push(one);
            }
            let Some(found) = check(&all) else { continue };
            let full = Violation { operations: all, since: None, ..(*found).clone() };
            for one in &found.operations {
                let Some((name, _)) = classify(&found, &Value::Null, one) else { continue };
                let of_full = classify(&full, &Value::Null, one).map(|it| it.0);
                let is_stronger = (name, of_full) == (LOST_UPDATE, Some(LOST_WRITE));
                assert!(
                    of_full == Some(name) || is_stronger,
                    "{name:?}: {one}: {found:?} {full:?}"
                );
                named.insert(name);
            }
        }
        assert_eq!(named.len(), 4, "{named:?}");
    }
}
