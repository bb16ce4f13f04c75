//! Checks that all watchers of a log see each change once, in the same order.
//!
//! `append` makes a change. `watch n` returns the changes after the first n, as pairs of a sequence
//! number (from 1) and a value. The sequence must agree with the real-time order of the appends. A
//! watcher may lag, so a missing change is a violation only if a later change was seen, or the
//! system had time to converge. O(n log n), plus a scan of the appends per final watch.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::final_reads::{FinalReads, Role};
use super::{Anomaly, CheckOutcome, Checker, HasSettled, NOT_CONVERGED, ok_value};
use crate::history::{Operation, Outcome};
use crate::value::Value;

#[derive(Default)]
pub(super) struct Watch {
    /// Appends by value, whatever their outcome.
    appended: FxHashMap<Value, Operation>,
    /// By sequence number: the value, and the first watch that returned it.
    seen: BTreeMap<i64, (Value, Operation)>,
    numbers: FxHashMap<Value, i64>,
    last_watches: FinalReads,
    violation: Option<Anomaly>,
    malformed: Option<String>,
}

impl Watch {
    fn watched(&mut self, operation: &Operation) {
        let Some(answer) = ok_value(operation) else { return };
        let pairs =
            answer.items().map(|changes| changes.iter().map(pair).collect::<Option<Vec<_>>>());
        let (Some(after), Some(Some(changes))) = (operation.input.as_int(), pairs) else {
            let line = operation.invoked.line;
            self.malformed.get_or_insert_with(|| {
                format!("line {line}: a watch takes an integer and returns [number, value] pairs")
            });
            return;
        };

        for (due, (number, value)) in (after.saturating_add(1)..).zip(changes) {
            if number != due {
                let why = format!(
                    "gap in a watch: after {} changes, change {number} was returned",
                    due - 1
                );
                return self.report("gap", why, vec![operation.clone()]);
            }

            if let Some((other, first)) = self.seen.get(&number)
                && *other != value
            {
                let why =
                    format!("change {number} was {other} for one watcher and {value} for another");
                let first = first.clone();
                return self.report("divergence", why, vec![first, operation.clone()]);
            }

            if let Some(other) = self.numbers.get(&value).copied().filter(|other| *other != number)
            {
                let first = self.seen.get(&other).map(|(_, first)| first.clone());
                let why = format!(
                    "{value} was delivered twice: as change {other} and as change {number}"
                );
                let operations = first.into_iter().chain([operation.clone()]).collect();
                return self.report("duplicate", why, operations);
            }

            self.numbers.insert(value.clone(), number);
            self.seen.entry(number).or_insert_with(|| (value, operation.clone()));
        }
    }

    fn report(&mut self, name: &'static str, why: String, operations: Vec<Operation>) {
        self.violation.get_or_insert(Anomaly { name, why, operations });
    }

    /// Checks the sequence of changes against the appends.
    fn order(&self) -> Option<Anomaly> {
        let unexpected = |why, operations| Anomaly { name: "unexpected-change", why, operations };
        // Scans backwards, tracking the earliest completion among the appends of later changes.
        let mut earliest: Option<(u64, &Value)> = None;
        for (number, (value, seen)) in self.seen.iter().rev() {
            let Some(append) = self.appended.get(value) else {
                let why = format!("{value} was seen as change {number}, but it was never appended");
                return Some(unexpected(why, vec![seen.clone()]));
            };
            if matches!(append.outcome, Outcome::Failed(_)) {
                let why = format!("{value} was seen, but its append had failed");
                return Some(unexpected(why, vec![append.clone(), seen.clone()]));
            }

            let began = append.invoked.position;
            if seen.completed.is_some_and(|end| end.position < began) {
                let why = format!("{value} was seen before it was appended");
                return Some(unexpected(why, vec![seen.clone(), append.clone()]));
            }
            if let Some((ended, later)) = earliest
                && ended < began
            {
                let why = format!("{later} was appended before {value}, and seen after it");
                let later = self.appended[later].clone();
                let operations = vec![later, append.clone()];
                return Some(Anomaly { name: "reordering", why, operations });
            }

            let ended = append.completed.filter(|_| matches!(append.outcome, Outcome::Ok(_)));
            if let Some(ended) = ended.map(|end| end.position)
                && earliest.is_none_or(|(earliest, _)| ended < earliest)
            {
                earliest = Some((ended, value));
            }
        }

        // A change is provably lost only if the observed sequence has no holes.
        let is_contiguous = self.seen.keys().zip(1..).all(|(number, due)| *number == due);
        let latest = self
            .seen
            .values()
            .filter_map(|(value, _)| Some((self.appended.get(value)?.invoked.position, value)));
        let (began, latest) = latest.max()?;

        let is_lost = |append: &&Operation| {
            matches!(append.outcome, Outcome::Ok(_))
                && append.completed.is_some_and(|end| end.position < began)
                && !self.numbers.contains_key(&append.input)
        };
        let lost = self.appended.values().filter(is_lost).min_by_key(|append| append.invoked)?;
        let why = format!("{} was appended before {latest}, and was never seen", lost.input);
        let operations = vec![lost.clone(), self.appended[latest].clone()];
        is_contiguous.then_some(Anomaly { name: "lost-change", why, operations })
    }

    /// An acknowledged change that a watcher has not seen, although its final watch returned
    /// nothing.
    fn missing(&self) -> Option<(String, &Operation, &Operation)> {
        self.last_watches.finals().into_iter().find_map(|watch| {
            let is_empty = ok_value(watch)?.items().is_some_and(<[Value]>::is_empty);
            let seen = watch.input.as_int().filter(|_| is_empty)?;
            let is_missing = |append: &&Operation| {
                matches!(append.outcome, Outcome::Ok(_))
                    && self.numbers.get(&append.input).is_none_or(|number| *number > seen)
            };
            let missing = self.appended.values().filter(is_missing);
            let first = missing.min_by_key(|append| append.invoked)?;
            let value = &first.input;
            let why = format!(
                "lost change: after its final watch, a client has seen {seen} changes and \
                 still lacks {value}"
            );
            Some((why, first, watch))
        })
    }
}

fn pair(change: &Value) -> Option<(i64, Value)> {
    match change.as_list()? {
        [number, value] => Some((number.as_int()?, value.clone())),
        _ => None,
    }
}

impl Checker for Watch {
    fn observe(&mut self, operation: Operation) {
        let role = if &*operation.f == "append" { Role::Update } else { Role::Read };
        self.last_watches.observe(&operation, role);
        match &*operation.f {
            "append" => {
                if let Some(other) = self.appended.insert(operation.input.clone(), operation) {
                    let (value, line) = (&other.input, other.invoked.line);
                    self.malformed.get_or_insert_with(|| {
                        format!("{value} was appended more than once (line {line}): changes need different values")
                    });
                }
            }
            _ => self.watched(&operation),
        }
    }

    fn finish(
        self: Box<Self>,
        has_settled: HasSettled<'_>,
        found: &mut Vec<Anomaly>,
    ) -> CheckOutcome {
        if let Some(malformed) = self.malformed {
            return CheckOutcome::Unknown(malformed);
        }
        // The checker does not record the rest of a reply after a violation, so the changes in that
        // part would wrongly appear lost.
        if let Some(anomaly) = self.violation {
            found.push(anomaly);
            return CheckOutcome::Unknown("the sequence of changes is unknown".to_owned());
        }
        found.extend(self.order());
        if let Some((why, append, watch)) = self.missing() {
            if !has_settled(watch) {
                return CheckOutcome::Unknown(format!("{why}{NOT_CONVERGED}"));
            }
            let operations = vec![append.clone(), watch.clone()];
            found.push(Anomaly { name: "lost-change", why, operations });
        }
        CheckOutcome::Holds(format!("{} changes, each seen once in one order", self.seen.len()))
    }
}
