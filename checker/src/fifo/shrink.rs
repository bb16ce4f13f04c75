//! Counterexample minimisation for queues: bisection for the cut, then delta debugging on values.
//!
//! Three things can be removed: everything after a *cut* (calls that complete later become
//! optional), all calls on some values, and all empty dequeues. Each removal preserves
//! linearizability, so a remainder that is not linearizable refutes the whole history.
//! Indeterminate dequeues are removed too if none of them can have dequeued a retained value.

use super::search::search;
use crate::budget::{Exhausted, Meter};
use crate::model::Call;
use crate::models::QueueOp;

/// A counterexample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    /// Its calls, in the order of their invocations.
    pub(crate) calls: Vec<u32>,
    /// The call whose completion is the cut. The history before it is linearizable.
    pub(crate) culprit: u32,
}

/// Minimises a history that is not linearizable. Fails if the budget runs out before the cut is
/// found.
pub(crate) fn shrink(
    calls: &[Call<QueueOp>],
    values: usize,
    initial: &[u32],
    meter: &mut Meter<'_>,
) -> Result<Part, Exhausted> {
    let mut trial = Trial { calls, values, initial, gone: vec![false; values], empties: true };
    let mut ends: Vec<u32> =
        (0..calls.len() as u32).filter(|&call| calls[call as usize].required).collect();
    ends.sort_unstable_by_key(|&call| calls[call as usize].until);
    // Bisect for the first completion at which the prefix is not linearizable.
    let (mut fits, mut fails) = (0, ends.len().saturating_sub(1));
    while fits < fails {
        let middle = (fits + fails) / 2;
        if trial.fails_by(calls[ends[middle] as usize].until, meter)? {
            fails = middle;
        } else {
            fits = middle + 1;
        }
    }
    let culprit = ends[fails];
    let cut = calls[culprit as usize].until;
    // Ignore an exhausted budget: the counterexample is still correct, merely less minimal.
    let _ = trial.leave_out(cut, meter);
    Ok(Part { calls: trial.kept(cut), culprit })
}

/// The retained part of a history.
struct Trial<'a> {
    calls: &'a [Call<QueueOp>],
    values: usize,
    initial: &'a [u32],
    /// For each value whether it was left out.
    gone: Vec<bool>,
    /// Whether empty dequeues are retained.
    empties: bool,
}

impl Trial<'_> {
    fn is_retained(&self, call: &Call<QueueOp>) -> bool {
        match call.op {
            QueueOp::Enqueue(value) | QueueOp::Dequeue(value) => !self.gone[value as usize],
            QueueOp::Empty => self.empties,
            QueueOp::DequeueUnknown => true,
        }
    }

    /// Whether the retained calls up to `cut` are not linearizable.
    fn fails_by(&self, cut: u32, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        let mut left = Vec::new();
        for call in self.calls.iter().take_while(|call| call.invoked < cut) {
            let late = call.until > cut;
            if !self.is_retained(call) || late && call.op == QueueOp::Empty {
                continue;
            }
            left.push(if late {
                Call { until: u32::MAX, required: false, ..call.clone() }
            } else {
                call.clone()
            });
        }
        let initial: Vec<u32> =
            self.initial.iter().copied().filter(|&value| !self.gone[value as usize]).collect();
        Ok(search(&left, self.values, &initial, meter)?.is_none())
    }

    /// Drops the empty dequeues if possible, then values in chunks of decreasing size. A removal is
    /// kept only if the remainder is shown to fail; if the budget interrupts that check, the
    /// removal is undone.
    fn leave_out(&mut self, cut: u32, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        self.empties = false;
        let fails = self.fails_by(cut, meter);
        self.empties = fails != Ok(true);
        fails?;
        let mut left: Vec<u32> = (0..self.values as u32).collect();
        let mut many = left.len();
        while many > 1 {
            many = many.div_ceil(2);
            let mut needed = Vec::new();
            for some in left.chunks(many) {
                some.iter().for_each(|&value| self.gone[value as usize] = true);
                let fails = self.fails_by(cut, meter);
                if fails != Ok(true) {
                    some.iter().for_each(|&value| self.gone[value as usize] = false);
                    needed.extend(some);
                }
                fails?;
            }
            left = needed;
        }
        Ok(())
    }

    /// The retained calls, without indeterminate dequeues if those are irrelevant.
    fn kept(&self, cut: u32) -> Vec<u32> {
        let mut kept: Vec<u32> = (0..self.calls.len() as u32)
            .take_while(|&call| self.calls[call as usize].invoked < cut)
            .filter(|&call| self.is_retained(&self.calls[call as usize]))
            .collect();
        let all: Vec<u32> = (0..self.calls.len() as u32).collect();
        if self.all_are_taken(&kept, cut) && self.all_are_taken(&all, u32::MAX) {
            kept.retain(|&call| self.calls[call as usize].op != QueueOp::DequeueUnknown);
        }
        kept
    }

    /// Whether every copy of each retained value has a known dequeue by `cut`, so that no
    /// indeterminate dequeue can have removed a retained value.
    fn all_are_taken(&self, calls: &[u32], cut: u32) -> bool {
        let mut left_over = vec![0_i64; self.values];
        for &value in self.initial {
            left_over[value as usize] += 1;
        }
        for call in calls.iter().map(|&call| &self.calls[call as usize]) {
            match call.op {
                QueueOp::Enqueue(value) => left_over[value as usize] += 1,
                QueueOp::Dequeue(value) if call.until <= cut => left_over[value as usize] -= 1,
                QueueOp::Dequeue(_) | QueueOp::Empty | QueueOp::DequeueUnknown => {}
            }
        }
        left_over.iter().zip(&self.gone).all(|(&count, &gone)| gone || count <= 0)
    }
}
