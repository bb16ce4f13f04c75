//! Online checking of one register.
//!
//! When the buffer fills, [`crate::unique::settle()`] checks it and chooses a cut. The operations
//! in flight, a few before them, and the indeterminate ones remain. If a value is written twice
//! within the buffer, the search looks for a checkpoint instead ([`searched`]). If the heuristics
//! cannot place a failed `cas`, its expected value and all later values stay buffered until the
//! key's final check.

use rustc_hash::FxHashSet;

use super::buffer::Buffer;
use super::frontier::{SavedFrontier, SavedStart};
use super::{searched, settled};
use crate::budget::{Exhausted, Meter};
use crate::check::{Key, KeyVerdict, WithModel, bytes_of, judge_register};
use crate::counterexample;
use crate::history::{Operation, Point};
use crate::model::{Call, ModelError};
use crate::models::{Register, RegisterOp};
use crate::unique::{InitialValue, Settled, happened, settle};
use crate::value::Value;
use crate::verdict::{Method, Violation};

/// The summary of a register's discarded operations.
#[derive(Clone, Debug)]
pub(super) struct RegisterStream {
    initial: Initial,
    /// The frontier at the last checkpoint, unless `initial` describes it fully.
    frontier: Option<SavedFrontier>,
    /// The last event at the time of the latest discard.
    forgot_at: Option<Point>,
    /// The [`Spent`] writes, sorted by invocation.
    spent: Vec<Spent>,
}

/// An unobserved indeterminate write that was used to explain a discarded failed cas, and so cannot
/// be used again. Any other unobserved indeterminate write invoked by `deadline` can take its
/// place.
#[derive(Clone, Copy, Debug)]
struct Spent {
    invoked: u64,
    deadline: u64,
}

/// The register's value before the buffered operations.
#[derive(Clone, Debug)]
enum Initial {
    Value(Value),
    /// A value that no buffered operation mentions.
    Anonymous,
}

impl RegisterStream {
    pub(super) fn new(initial: Value) -> RegisterStream {
        RegisterStream {
            initial: Initial::Value(initial),
            frontier: None,
            forgot_at: None,
            spent: Vec::new(),
        }
    }

    /// Checks the buffer and discards its settled operations. Returns a verdict if it is final.
    pub(super) fn settle(
        &mut self,
        buffer: &mut Buffer,
        meter: &mut Meter<'_>,
    ) -> Result<Option<KeyVerdict>, ModelError> {
        if !buffer.positions_fit() {
            return Ok(None);
        }
        if self.frontier.is_some() {
            return self.settle_by_search(buffer, meter);
        }

        let mut model = self.model();
        let calls = buffer.calls(&mut model)?;
        let horizon = buffer.relative_horizon();
        if !self.replace_observed(buffer, &calls, &model) {
            return Ok(Some(KeyVerdict::Unknown(Exhausted::Forgotten)));
        }

        let operation = |call: u32| &buffer.operations()[calls[call as usize].source as usize];
        let is_barred =
            |call: u32| operation(call).completed.is_none() || self.is_spent(operation(call));
        let barred = (0..calls.len() as u32).map(is_barred).collect();
        match settle(&calls, model.values(), model.initial_number(), horizon, barred) {
            Settled::NotUnique => self.settle_by_search(buffer, meter),
            Settled::Violation(evidence) => {
                let operations = buffer.operations();
                let mut found = counterexample::of_evidence(operations, &calls, &evidence, &model);
                self.mark_forgotten(&mut found);
                Ok(Some(KeyVerdict::Violation(Box::new(found))))
            }
            Settled::Cut(cut) => {
                match cut.start_state {
                    InitialValue::Unchanged => {}
                    InitialValue::Anonymous => self.initial = Initial::Anonymous,
                    InitialValue::With(number) => {
                        let value = model.value(number);
                        self.initial = Initial::Value(value.expect("a cas wrote the value"));
                    }
                }

                if cut.start_state != InitialValue::Unchanged || cut.forget.contains(&true) {
                    self.forgot_at = buffer.last();
                }
                self.spent.extend(cut.spent.iter().map(|&(call, last)| Spent {
                    invoked: operation(call).invoked.position,
                    deadline: operation(last).invoked.position,
                }));
                self.spent.sort_unstable_by_key(|spent| spent.invoked);

                // Completed operations that encode to no call are discarded.
                let mut keep = vec![false; buffer.operations().len()];
                for (call, forget) in calls.iter().zip(&cut.forget) {
                    keep[call.source as usize] = !forget;
                }
                buffer.forget(keep);
                Ok(None)
            }
        }
    }

    /// Like [`Self::settle`], for repeated values.
    fn settle_by_search(
        &mut self,
        buffer: &mut Buffer,
        meter: &mut Meter<'_>,
    ) -> Result<Option<KeyVerdict>, ModelError> {
        let is_set_aside = |operation: &Operation| self.is_spent(operation);
        let search = searched::Settle {
            buffer,
            meter,
            frontier: self.frontier.as_ref(),
            is_set_aside: &is_set_aside,
        };
        match search.run(self.model(), judge_register)? {
            settled::Settled::KeepAll => Ok(None),
            settled::Settled::Contradiction => self.finish(buffer, meter).map(Some),
            settled::Settled::Discard { start_state, keep } => {
                match start_state {
                    SavedStart::State(init) => {
                        (self.initial, self.frontier) = (Initial::Value(init), None);
                    }
                    SavedStart::Frontier(frontier) => self.frontier = Some(frontier),
                }
                self.forgot_at = buffer.last();
                buffer.forget(keep);
                Ok(None)
            }
        }
    }

    /// The final check of the buffer.
    pub(super) fn finish(
        &mut self,
        buffer: &Buffer,
        meter: &mut Meter<'_>,
    ) -> Result<KeyVerdict, ModelError> {
        if !buffer.positions_fit() {
            return Ok(KeyVerdict::Unknown(Exhausted::Bytes));
        }
        if let Some(frontier) = &self.frontier {
            let is_set_aside = |operation: &Operation| self.is_spent(operation);
            let search =
                searched::FinishFrom { buffer, meter, frontier, is_set_aside: &is_set_aside };
            let verdict = search.run(self.model(), judge_register)?;
            return Ok(self.qualify(verdict));
        }
        let mut model = self.model();
        let mut calls = buffer.calls(&mut model)?;
        if !self.replace_observed(buffer, &calls, &model) {
            return Ok(KeyVerdict::Unknown(Exhausted::Forgotten));
        }
        calls.retain(|call| !self.is_spent(&buffer.operations()[call.source as usize]));
        if let Err(exhausted) = meter.keep(bytes_of(&calls)) {
            return Ok(KeyVerdict::Unknown(exhausted));
        }
        let (operations, has_full_history) = (buffer.operations(), self.forgot_at.is_none());
        let key = Key { operations, model, calls, with_order: false, has_full_history };
        let verdict = judge_register(key, &Method::ALL, meter).unwrap_or_else(KeyVerdict::Unknown);
        Ok(self.qualify(verdict))
    }

    /// Converts a verdict on the buffer into a verdict on the key's whole history.
    fn qualify(&self, mut verdict: KeyVerdict) -> KeyVerdict {
        match &mut verdict {
            // A write is spent if it was used to explain a discarded failed cas. If there are spent
            // writes, a violation found by search is not certain, because choosing other writes
            // might have avoided it. A violation found by the zone algorithm does not depend on
            // unobserved writes, so it stays certain.
            KeyVerdict::Violation(violation)
                if violation.method == Method::Search && !self.spent.is_empty() =>
            {
                verdict = KeyVerdict::Unknown(Exhausted::Forgotten);
            }
            KeyVerdict::Violation(violation) => {
                if violation.method == Method::Search {
                    // The saved start state may depend on any event up to the last discard, so the
                    // counterexample must extend at least to that event.
                    violation.cut = violation.cut.max(self.forgot_at.unwrap_or(violation.cut));
                }
                self.mark_forgotten(violation);
            }
            KeyVerdict::Valid(..) | KeyVerdict::Unknown(_) => {}
        }
        verdict
    }

    fn is_spent(&self, operation: &Operation) -> bool {
        let at = operation.invoked.position;
        self.spent.binary_search_by_key(&at, |spent| spent.invoked).is_ok()
    }

    /// Substitutes an unobserved write for each spent write that has since been observed. Returns
    /// whether a substitute was found for all of them.
    fn replace_observed(
        &mut self,
        buffer: &Buffer,
        calls: &[Call<RegisterOp>],
        model: &Register,
    ) -> bool {
        if self.spent.is_empty() {
            return true;
        }

        // With repeated values, an observation does not identify its write.
        let happened = happened(calls, model.values(), model.initial_number());
        let Some(happened) = happened else { return true };

        let failed_values = failed_values(calls);
        let mut observed = Vec::new();
        let mut free = Vec::new();
        for (call, happened) in calls.iter().zip(happened) {
            let operation = &buffer.operations()[call.source as usize];
            let invoked = operation.invoked.position;
            match self.spent.binary_search_by_key(&invoked, |spent| spent.invoked) {
                Ok(place) if happened => observed.push(self.spent[place]),
                Ok(_) => {}
                Err(_) => {
                    let writes = matches!(call.op, RegisterOp::Write(_))
                        && !writes_failed_value(call, &failed_values);
                    if writes && !call.required && !happened && operation.completed.is_some() {
                        free.push(invoked);
                    }
                }
            }
        }

        // Earliest deadline first: replace each observed write by the latest unused write that was
        // invoked by its deadline.
        observed.sort_unstable_by_key(|spent| spent.deadline);
        for old in observed {
            let fitting = free.partition_point(|&invoked| invoked <= old.deadline);
            let Some(place) = fitting.checked_sub(1) else { return false };
            let fresh = Spent { invoked: free.remove(place), deadline: old.deadline };
            self.spent.retain(|spent| spent.invoked != old.invoked);
            self.spent.push(fresh);
        }

        self.spent.sort_unstable_by_key(|spent| spent.invoked);
        true
    }

    /// Marks a counterexample as not self-contained if any operation was discarded, because a
    /// discarded operation may have written the same values.
    fn mark_forgotten(&self, violation: &mut Violation) {
        if self.forgot_at.is_some() {
            counterexample::mark_forgotten(violation);
        }
    }

    fn model(&self) -> Register {
        match &self.initial {
            Initial::Value(value) => Register::new(value),
            Initial::Anonymous => Register::anonymous(),
        }
    }
}

/// The values that failed cas operations expected. A write of such a value cannot replace a spent
/// write, because in that position it might contradict the failed cas. That cannot be checked once
/// the order has been discarded.
fn failed_values(calls: &[Call<RegisterOp>]) -> FxHashSet<u32> {
    let failed_values = calls.iter().filter_map(|call| match call.op {
        RegisterOp::NotEqual(value) => Some(value),
        RegisterOp::Read(_) | RegisterOp::Write(_) | RegisterOp::Cas(..) => None,
    });
    failed_values.collect()
}

fn writes_failed_value(call: &Call<RegisterOp>, failed_values: &FxHashSet<u32>) -> bool {
    matches!(call.op, RegisterOp::Write(value) if failed_values.contains(&value))
}
