//! Online checking of one register.
//!
//! When the buffer fills, [`crate::unique::settle()`] checks it and chooses a cut. The operations
//! in flight, a few before them, and the indeterminate ones remain. If a value is written twice
//! within the buffer, the search looks for a checkpoint instead ([`searched`]). A failed `cas` that
//! the heuristics cannot place pins the buffer until the key's final check.

use rustc_hash::FxHashSet;

use super::part::Part;
use super::ways::{self, Ways};
use super::{searched, settled};
use crate::budget::{Exhausted, Meter};
use crate::check::{Key, KeyVerdict, WithModel, bytes_of, judge_register};
use crate::counterexample;
use crate::history::{Operation, Point};
use crate::model::{Call, ModelError};
use crate::models::{Register, RegisterOp};
use crate::unique::{Begins, Settled, happened, settle};
use crate::value::Value;
use crate::verdict::{Method, Violation};

/// The summary of a register's discarded operations.
#[derive(Clone, Debug)]
pub(super) struct Past {
    initial: Initial,
    /// The frontier at the last checkpoint, unless `initial` describes it fully.
    ways: Option<Ways>,
    /// The last event at the time of the latest discard.
    forgot_at: Option<Point>,
    /// The spent writes, sorted by invocation.
    spent: Vec<Spent>,
}

/// An unobserved indeterminate write that explained a discarded failed cas. Any other such write
/// invoked by `deadline` can replace it.
#[derive(Clone, Copy, Debug)]
struct Spent {
    invoked: u64,
    deadline: u64,
}

/// The register's value before the buffered operations.
#[derive(Clone, Debug)]
enum Initial {
    Value(Value),
    /// A value that none of them mentions.
    Nameless,
}

impl Past {
    pub(super) fn none(initial: Value) -> Past {
        Past { initial: Initial::Value(initial), ways: None, forgot_at: None, spent: Vec::new() }
    }

    /// Checks the buffer and discards its settled operations. Returns a verdict if it is final.
    pub(super) fn settle(
        &mut self,
        part: &mut Part,
        meter: &mut Meter<'_>,
    ) -> Result<Option<KeyVerdict>, ModelError> {
        if !part.can_be_numbered() {
            return Ok(None);
        }
        if self.ways.is_some() {
            return self.settle_by_search(part, meter);
        }
        let mut model = self.model();
        let calls = part.calls(&mut model)?;
        let horizon = part.horizon_number();
        if !self.replace_seen(part, &calls, &model) {
            return Ok(Some(KeyVerdict::Unknown(Exhausted::Forgotten)));
        }
        let operation = |call: u32| &part.operations()[calls[call as usize].source as usize];
        let is_barred =
            |call: u32| operation(call).completed.is_none() || self.is_spent(operation(call));
        let barred = (0..calls.len() as u32).map(is_barred).collect();
        match settle(&calls, model.values(), model.initial_number(), horizon, barred) {
            Settled::NotUnique => self.settle_by_search(part, meter),
            Settled::Violation(evidence) => {
                let operations = part.operations();
                let mut found = counterexample::of_evidence(operations, &calls, &evidence, &model);
                self.admit_forgotten(&mut found);
                Ok(Some(KeyVerdict::Violation(Box::new(found))))
            }
            Settled::Cut(cut) => {
                match cut.begins {
                    Begins::Unchanged => {}
                    Begins::Nameless => self.initial = Initial::Nameless,
                    Begins::With(number) => {
                        let value = model.value(number);
                        self.initial = Initial::Value(value.expect("a cas put a value there"));
                    }
                }
                if cut.begins != Begins::Unchanged || cut.forget.contains(&true) {
                    self.forgot_at = part.last();
                }
                self.spent.extend(cut.spent.iter().map(|&(call, last)| Spent {
                    invoked: operation(call).invoked.position,
                    deadline: operation(last).invoked.position,
                }));
                self.spent.sort_unstable_by_key(|spent| spent.invoked);
                // Completed operations that encode to no call are discarded.
                let mut keep = vec![false; part.operations().len()];
                for (call, forget) in calls.iter().zip(&cut.forget) {
                    keep[call.source as usize] = !forget;
                }
                part.forget(keep);
                Ok(None)
            }
        }
    }

    /// Like [`Self::settle`], for repeated values.
    fn settle_by_search(
        &mut self,
        part: &mut Part,
        meter: &mut Meter<'_>,
    ) -> Result<Option<KeyVerdict>, ModelError> {
        let is_set_aside = |operation: &Operation| self.is_spent(operation);
        let search =
            searched::Settle { part, meter, ways: self.ways.as_ref(), is_set_aside: &is_set_aside };
        match search.run(self.model(), judge_register)? {
            settled::Settled::Kept => Ok(None),
            settled::Settled::Contradiction => self.finish(part, meter).map(Some),
            settled::Settled::Forgets { begins, keep } => {
                match begins {
                    ways::Begins::With(init) => {
                        (self.initial, self.ways) = (Initial::Value(init), None);
                    }
                    ways::Begins::In(ways) => self.ways = Some(ways),
                }
                self.forgot_at = part.last();
                part.forget(keep);
                Ok(None)
            }
        }
    }

    /// The final check of the buffer.
    pub(super) fn finish(
        &mut self,
        part: &Part,
        meter: &mut Meter<'_>,
    ) -> Result<KeyVerdict, ModelError> {
        if !part.can_be_numbered() {
            return Ok(KeyVerdict::Unknown(Exhausted::Bytes));
        }
        if let Some(ways) = &self.ways {
            let is_set_aside = |operation: &Operation| self.is_spent(operation);
            let search = searched::FinishFrom { part, meter, ways, is_set_aside: &is_set_aside };
            let verdict = search.run(self.model(), judge_register)?;
            return Ok(self.qualify(verdict));
        }
        let mut model = self.model();
        let mut calls = part.calls(&mut model)?;
        if !self.replace_seen(part, &calls, &model) {
            return Ok(KeyVerdict::Unknown(Exhausted::Forgotten));
        }
        calls.retain(|call| !self.is_spent(&part.operations()[call.source as usize]));
        if let Err(exhausted) = meter.keep(bytes_of(&calls)) {
            return Ok(KeyVerdict::Unknown(exhausted));
        }
        let (operations, is_whole) = (part.operations(), self.forgot_at.is_none());
        let key = Key { operations, model, calls, with_order: false, is_whole };
        let verdict = judge_register(key, &Method::ALL, meter).unwrap_or_else(KeyVerdict::Unknown);
        Ok(self.qualify(verdict))
    }

    /// Converts a verdict on the buffer into a verdict on the key's whole history.
    fn qualify(&self, mut verdict: KeyVerdict) -> KeyVerdict {
        match &mut verdict {
            // Spending other writes might have avoided a violation found by search. A violation
            // found by the zone algorithm does not depend on unobserved writes.
            KeyVerdict::Violation(violation)
                if violation.method == Method::Search && !self.spent.is_empty() =>
            {
                verdict = KeyVerdict::Unknown(Exhausted::Forgotten);
            }
            KeyVerdict::Violation(violation) => {
                if violation.method == Method::Search {
                    // Events up to the last discard may have ruled out other orders of the prefix.
                    violation.cut = violation.cut.max(self.forgot_at.unwrap_or(violation.cut));
                }
                self.admit_forgotten(violation);
            }
            KeyVerdict::Valid(..) | KeyVerdict::Unknown(_) => {}
        }
        verdict
    }

    fn is_spent(&self, operation: &Operation) -> bool {
        let at = operation.invoked.position;
        self.spent.binary_search_by_key(&at, |spent| spent.invoked).is_ok()
    }

    /// Replaces each spent write that has since been observed. Returns whether all were replaced.
    fn replace_seen(&mut self, part: &Part, calls: &[Call<RegisterOp>], model: &Register) -> bool {
        if self.spent.is_empty() {
            return true;
        }
        // With repeated values, an observation does not identify its write.
        let happened = happened(calls, model.values(), model.initial_number());
        let Some(happened) = happened else { return true };
        let missed = missed(calls);
        let mut seen = Vec::new();
        let mut free = Vec::new();
        for (call, happened) in calls.iter().zip(happened) {
            let operation = &part.operations()[call.source as usize];
            let invoked = operation.invoked.position;
            match self.spent.binary_search_by_key(&invoked, |spent| spent.invoked) {
                Ok(place) if happened => seen.push(self.spent[place]),
                Ok(_) => {}
                Err(_) => {
                    let writes =
                        matches!(call.op, RegisterOp::Write(_)) && !puts_missed(call, &missed);
                    if writes && !call.required && !happened && operation.completed.is_some() {
                        free.push(invoked);
                    }
                }
            }
        }
        // Earliest deadline first; each takes the latest write invoked by its deadline.
        seen.sort_unstable_by_key(|spent| spent.deadline);
        for old in seen {
            let fitting = free.partition_point(|&invoked| invoked <= old.deadline);
            let Some(place) = fitting.checked_sub(1) else { return false };
            let fresh = Spent { invoked: free.remove(place), deadline: old.deadline };
            self.spent.retain(|spent| spent.invoked != old.invoked);
            self.spent.push(fresh);
        }
        self.spent.sort_unstable_by_key(|spent| spent.invoked);
        true
    }

    /// After any discard, a counterexample is not self-contained: discarded operations may have
    /// written the same values.
    fn admit_forgotten(&self, violation: &mut Violation) {
        if self.forgot_at.is_some() {
            counterexample::admit_forgotten(violation);
        }
    }

    fn model(&self) -> Register {
        match &self.initial {
            Initial::Value(value) => Register::new(value),
            Initial::Nameless => Register::nameless(),
        }
    }
}

/// The expected values of failed cas. A write of such a value cannot replace a spent one: its new
/// position might contradict the failed cas, and the discarded order is no longer known.
fn missed(calls: &[Call<RegisterOp>]) -> FxHashSet<u32> {
    let missed = calls.iter().filter_map(|call| match call.op {
        RegisterOp::NotEqual(value) => Some(value),
        RegisterOp::Read(_) | RegisterOp::Write(_) | RegisterOp::Cas(..) => None,
    });
    missed.collect()
}

fn puts_missed(call: &Call<RegisterOp>, missed: &FxHashSet<u32>) -> bool {
    matches!(call.op, RegisterOp::Write(value) if missed.contains(&value))
}
