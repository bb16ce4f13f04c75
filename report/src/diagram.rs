//! The counterexample as a few lines of text, for terminals.

use results::Check;
use results::evidence::{Call, Evidence};

use crate::layout::offsets;
use crate::shown::truncate;

/// The narrowest terminal that is supported.
const COLUMNS: usize = 80;
/// A counterexample gets a diagram only if its number of operations is in this range.
const OPERATIONS: std::ops::RangeInclusive<usize> = 2..=8;
/// Label lengths in characters, tried in this order until the diagram fits.
const CHARS: [usize; 4] = [24, 16, 12, 9];

/// The diagram of a short counterexample to linearizability, if it fits in 80 columns: a row per
/// process, with time from left to right.
pub fn lines(check: &Check) -> Option<Vec<String>> {
    let Evidence { method: Some(_), order: Some(lines), calls, marked, .. } = Evidence::of(check)
    else {
        return None;
    };
    if calls.len() != lines.len() || !OPERATIONS.contains(&lines.len()) {
        return None;
    }

    let mut events: Vec<u64> = lines.iter().flatten().copied().collect();
    events.sort_unstable();
    events.dedup();
    let rank = |line: u64| events.binary_search(&line).unwrap_or_default();

    let operations = (0..).zip(calls.iter().zip(&lines)).map(|(at, (call, lines))| {
        let begin = rank(*lines.first()?);
        let end = lines.get(1).map_or(events.len(), |line| rank(*line)).max(begin + 1);
        let is_marked = Some(at) == marked;
        Some((call.process?, label(call), begin, end, is_marked))
    });
    let operations: Vec<_> = operations.collect::<Option<_>>()?;

    let mut clients: Vec<i64> = Vec::new();
    for (process, ..) in &operations {
        if !clients.contains(process) {
            clients.push(*process);
        }
    }
    let left = clients.iter().map(|client| format!("process {client}").len()).max()? + 2;

    CHARS.into_iter().find_map(|chars| {
        let labels: Vec<_> =
            operations.iter().map(|(_, label, ..)| truncate(label, chars)).collect();
        let bar = |(operation, label): (&(_, _, usize, usize, _), &_)| {
            (operation.2, operation.3, str::chars(label).count() + 2)
        };
        let bars: Vec<_> =
            operations.iter().zip(labels.iter().map(AsRef::as_ref)).map(bar).collect();
        let at = offsets(events.len(), &bars, 1);
        if left + at.last()? > COLUMNS {
            return None;
        }

        let row = |client: &i64| {
            let mut row = format!("{:left$}", format!("process {client}"));
            for ((process, _, begin, end, is_marked), label) in operations.iter().zip(&labels) {
                if process == client {
                    let width = at[*end] - at[*begin] - 2;
                    let (open, close) = if *is_marked { ('>', '<') } else { ('|', '|') };
                    let place = left + at[*begin];
                    row = format!("{row:place$}{open}{label:width$}{close}");
                }
            }
            row
        };
        Some(clients.iter().map(row).collect())
    })
}

/// The text of a bar. It omits the key, which all operations share.
fn label(call: &Call) -> String {
    let mut call = call.clone();
    (call.key, call.note) = (None, None);
    call.outcome.take_if(|outcome| outcome == "ok");
    call.to_string()
}

#[cfg(test)]
mod tests {
    use results::CheckVerdict;
    use serde_json::{Value as Json, json};

    use super::*;

    fn call(process: i64, f: &str, input: Option<&str>, outcome: &str) -> Json {
        json!({ "process": process, "f": f, "key": "k1", "input": input, "outcome": outcome, "note": "at n2" })
    }

    fn check(calls: &[Json], lines: &[Vec<u64>], marked: u64) -> Check {
        let evidence = json!({ "calls": calls, "lines": lines, "order": lines, "marked": marked, "method": "search" });
        Check::new("linearizable", CheckVerdict::Violation, "").with_evidence(evidence)
    }

    #[test]
    fn a_stale_read_is_drawn_and_marked() {
        let operations = [
            call(5, "write", Some("90"), "ok"),
            call(12, "cas", Some("[90,92]"), "ok"),
            call(5, "read", None, "94"),
            call(5, "read", None, "90"),
        ];
        let lines =
            lines(&check(&operations, &[vec![1, 2], vec![3, 6], vec![4, 5], vec![7, 9]], 3));
        assert_eq!(
            lines.unwrap(),
            [
                "process 5   |write 90|  |read -> 94|  >read -> 90<",
                "process 12             |cas [90,92] |",
            ]
        );
    }

    #[test]
    fn an_oversized_counterexample_has_no_diagram() {
        let many = vec![call(5, "write", Some("1"), "ok"); 9];
        let places: Vec<Vec<u64>> = (0..9).map(|at| vec![at * 2 + 1, at * 2 + 2]).collect();
        assert_eq!(lines(&check(&many, &places, 8)), None);
        assert!(
            lines(&check(&many[..6], &places[..6], 5)).is_some_and(|lines| lines[0].len() <= 80)
        );
        assert_eq!(lines(&Check::new("liveness", CheckVerdict::Violation, "")), None);
    }
}
