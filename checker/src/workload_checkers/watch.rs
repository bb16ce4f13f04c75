//! Checks that all watchers of a log see each change once, in the same order.
//!
//! `append` makes a change. `watch n` returns the changes after the first n, as pairs of a sequence
//! number (from 1) and a value. The sequence must agree with the real-time order of the appends. A
//! watcher may lag, so a missing change is a violation only if a later change was seen, or the
//! system had time to converge. O(n log n), plus a scan of the appends per final watch.
//!
//! Once two watchers disagree about a change, the sequence is undefined. The changes seen until then
//! are still checked, and later replies only for gaps.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::anomaly::{FAILED_WRITE, LATER_WRITE, NEVER_WRITTEN};
use super::final_reads::{FinalReads, Role};
use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, NOT_CONVERGED, ok_value};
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
    /// The anomalies that replies show without the appends.
    found: Anomalies,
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

        let mut numbered = (after.saturating_add(1)..).zip(&changes);
        if let Some((due, (number, _))) = numbered.find(|(due, (number, _))| number != due) {
            let why =
                format!("gap in a watch: after {} changes, change {number} was returned", due - 1);
            let gap = Anomaly::new("gap", why, vec![operation.clone()]);
            self.found.push(gap.refined(if *number < due { "backward" } else { "forward" }));
        }

        for (number, value) in changes {
            if !self.found.has_diverged {
                self.place(number, &value, operation);
            }
            // A change that is delivered after a divergence is not lost either.
            if self.found.has_diverged {
                self.numbers.entry(value).or_insert(number);
            }
        }
    }

    /// Adds a change to the sequence.
    fn place(&mut self, number: i64, value: &Value, watch: &Operation) {
        let (other, first) =
            self.seen.entry(number).or_insert_with(|| (value.clone(), watch.clone()));
        if other != value {
            let why =
                format!("change {number} was {other} for one watcher and {value} for another");
            self.found.push(Anomaly::new("divergence", why, vec![first.clone(), watch.clone()]));
            self.found.has_diverged = true;
            return;
        }

        let other = *self.numbers.entry(value.clone()).or_insert(number);
        if other != number {
            let (_, first) = &self.seen[&other];
            let why =
                format!("{value} was delivered twice: as change {other} and as change {number}");
            self.found.push(Anomaly::new("duplicate", why, vec![first.clone(), watch.clone()]));
        }
    }

    /// The append that explains a change.
    fn origin(
        &self,
        number: i64,
        value: &Value,
        watch: &Operation,
    ) -> Result<&Operation, Box<Anomaly>> {
        let (cause, why, operations) = match self.appended.get(value) {
            None => {
                let why = format!("{value} was seen as change {number}, but it was never appended");
                (NEVER_WRITTEN, why, vec![watch.clone()])
            }
            Some(append) if matches!(append.outcome, Outcome::Failed(_)) => {
                let why = format!("{value} was seen, but its append had failed");
                (FAILED_WRITE, why, vec![append.clone(), watch.clone()])
            }
            Some(append) if precedes(watch, append) => {
                let why = format!("{value} was seen before it was appended");
                (LATER_WRITE, why, vec![watch.clone(), append.clone()])
            }
            Some(append) => return Ok(append),
        };
        Err(Anomaly::new("unexpected-change", why, operations).refined(cause).into())
    }

    /// Checks the sequence of changes against the appends.
    fn check_order(&self, found: &mut Anomalies) {
        // The append that was invoked last: among the changes so far, and among those before the
        // first hole in the sequence.
        let (mut latest, mut before_hole): (Option<&Operation>, _) = (None, None);
        let (mut placed, mut has_hole) = (FxHashSet::default(), false);
        for ((&number, (value, watch)), due) in self.seen.iter().zip(1..) {
            has_hole |= number != due;
            let append = match self.origin(number, value, watch) {
                Ok(append) => append,
                Err(unexpected) => {
                    found.push(*unexpected);
                    continue;
                }
            };
            // A repeated change has its own finding.
            if found.has("duplicate") && !placed.insert(value) {
                continue;
            }

            if let Some(earlier) = latest.filter(|earlier| precedes(append, earlier)) {
                let why =
                    format!("{value} was appended before {}, and seen after it", earlier.input);
                found.push(Anomaly::new("reordering", why, vec![append.clone(), earlier.clone()]));
            }
            latest = latest.into_iter().chain([append]).max_by_key(|it| it.invoked);
            if !has_hole {
                before_hole = latest;
            }
        }

        found.extend(before_hole.and_then(|latest| self.skipped(latest)));
    }

    /// The first acknowledged change that precedes `latest`, but that no watcher saw.
    fn skipped(&self, latest: &Operation) -> Option<Anomaly> {
        let is_lost =
            |it: &&Operation| precedes(it, latest) && !self.numbers.contains_key(&it.input);
        let lost = self.appended.values().filter(is_lost).min_by_key(|append| append.invoked)?;

        // The first change that overtook it.
        let mut appends = self.seen.values().filter_map(|(value, _)| self.appended.get(value));
        let later = appends.find(|it| precedes(lost, it))?;
        let why = format!("{} was appended before {}, and was never seen", lost.input, later.input);
        Some(Anomaly::new("lost-change", why, vec![lost.clone(), later.clone()]))
    }

    /// An acknowledged change that a watcher has not seen, although its final watch returned
    /// nothing. With `has_holes`, a change that nobody saw may lie in a gap that has its own finding.
    fn missing(&self, has_holes: bool) -> Option<(String, &Operation, &Operation)> {
        self.last_watches.finals().into_iter().find_map(|watch| {
            let is_empty = ok_value(watch)?.items().is_some_and(<[Value]>::is_empty);
            let seen = watch.input.as_int().filter(|_| is_empty)?;
            let is_missing = |append: &&Operation| {
                matches!(append.outcome, Outcome::Ok(_))
                    && self.numbers.get(&append.input).map_or(!has_holes, |number| *number > seen)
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

/// Whether `one` succeeded before `other` was invoked.
fn precedes(one: &Operation, other: &Operation) -> bool {
    ok_value(one).and(one.completed).is_some_and(|end| end < other.invoked)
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

    fn finish(mut self: Box<Self>, has_settled: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some(malformed) = self.malformed {
            return Err(malformed);
        }

        *found = std::mem::take(&mut self.found);
        self.check_order(found);

        let has_holes =
            found.has("gap") && self.seen.keys().zip(1..).any(|(number, due)| *number != due);
        if !found.has_diverged
            && let Some((why, append, watch)) = self.missing(has_holes)
        {
            if has_settled(watch) {
                let operations = vec![append.clone(), watch.clone()];
                found.push_again(Anomaly::new("lost-change", why, operations));
            } else if !found.has("lost-change") {
                return Err(format!("{why}{NOT_CONVERGED}"));
            }
        }
        Ok(format!("{} changes, each seen once in one order", self.seen.len()))
    }
}
