//! Jepsen's total-queue checker: every enqueued element is dequeued, in any order.
//!
//! An element is lost only if the queue was found empty after its enqueue, and indeterminate
//! dequeues cannot account for all missing elements. Duplicates are counted, but allowed.
//! O(n log n).

use rustc_hash::FxHashMap;

use super::attempts::Attempts;
use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, elements, listed};
use crate::history::{Failure, Operation, Outcome};
use crate::value::Value;

/// The enqueues and dequeues of one value.
#[derive(Default)]
struct Element {
    /// Enqueues that did not fail.
    attempts: u64,
    /// Acknowledged enqueues.
    enqueued: u64,
    dequeued: u64,
    /// The last acknowledged enqueue.
    put: Option<Operation>,
    /// The dequeue that was invoked last.
    taken: Option<Operation>,
    first_taken: Option<Operation>,
}

#[derive(Default)]
pub(super) struct TotalQueue {
    elements: FxHashMap<Value, Element>,
    attempts: Attempts,
    /// Whether a drain recorded something other than enqueued elements.
    has_opaque_drain: bool,
    /// The invocation position of the last operation that found the queue empty.
    emptied: Option<u64>,
    /// Indeterminate dequeues: each may have removed one element.
    unknown: u64,
    /// The line of a drain that may have taken any number of elements without naming them.
    unknown_drain: Option<u64>,
}

impl TotalQueue {
    fn take(&mut self, value: &Value, operation: &Operation) {
        let element = self.elements.entry(value.clone()).or_default();
        element.dequeued += 1;
        element.first_taken.get_or_insert_with(|| operation.clone());
        if element.taken.as_ref().is_none_or(|taken| taken.invoked < operation.invoked) {
            element.taken = Some(operation.clone());
        }
    }
}

impl Checker for TotalQueue {
    fn observe(&mut self, operation: Operation) {
        let empties = Some(operation.invoked.position);
        match (&*operation.f, &operation.outcome) {
            ("enqueue", Outcome::Failed(_)) => self.attempts.observe(&operation),
            ("enqueue", outcome) => {
                self.attempts.observe(&operation);
                let is_acknowledged = matches!(outcome, Outcome::Ok(_));
                let element = self.elements.entry(operation.input.clone()).or_default();
                element.attempts += 1;
                element.enqueued += u64::from(is_acknowledged);
                if is_acknowledged {
                    element.put = Some(operation);
                }
            }
            // Any other failure says nothing about the queue.
            ("dequeue", Outcome::Ok(Value::Null))
            | (_, Outcome::Failed(Some(Failure::KeyDoesNotExist))) => {
                self.emptied = self.emptied.max(empties);
            }
            ("drain", Outcome::Ok(_)) => match elements(&operation) {
                Ok(values) => {
                    values.iter().for_each(|value| self.take(value, &operation));
                    self.emptied = self.emptied.max(empties);
                }
                Err(_) => {
                    self.unknown_drain = Some(operation.invoked.line);
                    self.has_opaque_drain = true;
                }
            },
            ("dequeue", Outcome::Ok(value)) => self.take(value, &operation),
            ("dequeue", Outcome::Unknown) => self.unknown += 1,
            ("drain", Outcome::Unknown) => self.unknown_drain = Some(operation.invoked.line),
            _ => {}
        }
    }

    fn observe_unsuccessful(&mut self, operation: Operation, recorded: Value) {
        let has_failed = matches!(operation.outcome, Outcome::Failed(_));
        let says_empty = recorded.as_name().is_some() && recorded.may_be_nothing();
        if has_failed && says_empty && &*operation.f != "enqueue" {
            self.emptied = self.emptied.max(Some(operation.invoked.position));
        }
        // The value of an interrupted drain may list either the dequeued elements or the details of
        // the error.
        for value in recorded.items().filter(|_| &*operation.f == "drain").unwrap_or_default() {
            if self.elements.contains_key(value) {
                self.take(value, &operation);
            } else {
                self.has_opaque_drain = true;
            }
        }
        self.observe(operation);
    }

    fn not_covered(&self) -> Vec<String> {
        let duplicate = self
            .elements
            .values()
            .filter(|it| it.attempts > 0 && it.dequeued > it.attempts)
            .count();
        let duplicate = (duplicate > 0).then(|| {
            format!("{duplicate} elements that were dequeued twice (--model unordered-queue forbids that)")
        });
        let opaque = self
            .has_opaque_drain
            .then(|| "results of drains that are not enqueued elements".to_owned());
        duplicate.into_iter().chain(opaque).collect()
    }

    fn finish(mut self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        let mut elements: Vec<(Value, Element)> = self.elements.into_iter().collect();
        elements.sort_by(|(one, _), (other, _)| one.cmp(other));

        // A keyword such as `:empty` is an element only if it was enqueued.
        let is_word =
            |(value, it): &mut (Value, Element)| it.attempts == 0 && value.may_be_nothing();
        for (_, word) in elements.extract_if(.., is_word) {
            self.emptied = self.emptied.max(word.taken.map(|dequeue| dequeue.invoked.position));
        }

        let taken =
            elements.iter().filter_map(|(value, it)| Some((value, it.first_taken.as_ref()?)));
        found.extend(self.attempts.unexplained(taken));

        let lost: Vec<&(Value, Element)> =
            elements.iter().filter(|(_, it)| it.enqueued > it.dequeued).collect();
        let summary = match elements.iter().map(|(_, it)| it.dequeued).sum::<u64>() {
            0 => Err("nothing was dequeued".to_owned()),
            count => Ok(format!("{count} elements were dequeued")),
        };
        let Some((value, _)) = lost.first() else { return summary };

        // An element enqueued after the queue was last empty may still be in it.
        let is_emptied = |(_, element): &&&(Value, Element)| {
            let end = element.put.as_ref().and_then(|put| put.completed);
            end.zip(self.emptied).is_some_and(|(end, emptied)| end.position < emptied)
        };
        let count = |elements: &[&(Value, Element)]| -> u64 {
            elements.iter().map(|(_, it)| it.enqueued - it.dequeued).sum()
        };

        let gone: Vec<&(Value, Element)> = lost.iter().filter(is_emptied).copied().collect();
        let earliest = gone.iter().min_by_key(|(_, it)| it.put.as_ref().map(|put| put.completed));
        let Some((first, put)) = earliest.map(|(value, element)| (value, &element.put)) else {
            return Err(format!(
                "{} elements were not dequeued, such as {value}, but the queue was not found empty after \
                 they were enqueued: drain it at the end",
                count(&lost)
            ));
        };

        let missing = count(&gone);
        if let Some(line) = self.unknown_drain {
            return Err(format!(
                "{missing} elements were not dequeued, such as {first}, but the drain of line {line} may \
                 have taken them"
            ));
        }
        if missing <= self.unknown {
            return Err(format!(
                "{missing} elements were not dequeued, such as {first}, but {} indeterminate dequeues \
                 may have taken them",
                self.unknown
            ));
        }

        let names = listed(gone.iter().map(|(value, _)| value));
        let why = format!("lost elements: {names} were enqueued but never dequeued");
        let operations = put.iter().cloned().collect();
        found.push(Anomaly::new("lost-element", why, operations));
        Ok(format!("{missing} elements were lost"))
    }
}
