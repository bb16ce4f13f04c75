//! Symmetry reduction for equal calls.
//!
//! Equal calls are placed in order of completion. Indeterminate calls stay open and slow down every
//! step, so only a few equal ones get a slot. The rest are deferred, and are admitted when some
//! configuration has placed nearly all of the admitted ones. If a configuration places all of them
//! at a single completion, the pass is marked as incomplete ([`Window::is_truncated`]).

use std::mem;

use super::Window;
use crate::model::{Call, Model};
use crate::search::bits::{Bits, Slots};
use crate::search::frontier::PackedConfig;

impl<M: Model, B: Bits> Window<'_, M, B> {
    /// Calls `act` with the slot of each indeterminate call equal to `call`.
    pub(super) fn for_equals(&mut self, call: &Call<M::Op>, mut act: impl FnMut(&mut Self, usize)) {
        for word in 0..self.words {
            for slot in Slots::of(self.optional.words()[word], word) {
                if self.call(self.slots[slot]).op == call.op {
                    act(self, slot);
                }
            }
        }
    }

    /// How many indeterminate calls in the window equal `call`.
    pub(super) fn equals_open(&self, call: &Call<M::Op>) -> usize {
        let mut count = 0;
        for word in 0..self.words {
            count += Slots::of(self.optional.words()[word], word)
                .filter(|&slot| self.call(self.slots[slot]).op == call.op)
                .count();
        }
        count
    }

    /// Orders a new call relative to the equal open calls.
    pub(super) fn rank_among_equals(&mut self, index: u32, slot: usize) {
        let call = self.call(index);
        for word in 0..self.words {
            let others = self.open.words()[word] & !self.observers.words()[word];
            for other in Slots::of(others, word) {
                if other == slot {
                    continue;
                }
                let equal = self.call(self.slots[other]);
                if equal.op != call.op {
                    continue;
                }
                // An indeterminate call has no deadline, so it goes last.
                let rank =
                    |call: &Call<M::Op>| (!call.required, call.until, call.invoked, call.source);
                if rank(equal) < rank(call) {
                    self.before[slot].insert(other);
                } else {
                    self.before[other].insert(slot);
                }
            }
        }
    }

    /// Admits one deferred call equal to `like`, if any.
    pub(super) fn admit_deferred(&mut self, like: &Call<M::Op>) {
        let next = self.deferred.iter().position(|&other| self.call(other).op == like.op);
        let Some(next) = next else { return };
        let next = self.deferred.swap_remove(next);
        let limit = mem::replace(&mut self.task.limits.equals, usize::MAX);
        let is_in = self.open(next);
        self.task.limits.equals = limit;
        if !is_in {
            self.deferred.push(next);
            self.is_truncated = true;
        }
        if self.deferred.iter().any(|&other| self.call(other).op == like.op) {
            self.for_equals(like, |window, slot| window.has_deferred.insert(slot));
        } else {
            self.for_equals(like, |window, slot| window.has_deferred.remove(slot));
        }
    }

    /// Admits a deferred equal call for each slot in `running_low` that has such a call.
    pub(super) fn replenish(&mut self) {
        let running_low = mem::replace(&mut self.running_low, B::empty(self.words));
        for word in 0..self.words {
            for slot in Slots::of(running_low.words()[word] & self.has_deferred.words()[word], word)
            {
                self.admit_deferred(self.call(self.slots[slot]));
            }
        }
    }

    /// Counts the unplaced calls in the window that equal the call just placed. If none is left, a
    /// deferred call might have been needed, so the pass is marked as incomplete.
    pub(super) fn count_left(&mut self, config: &PackedConfig<M::State, B>, used: usize) {
        let mut left = 0;
        self.for_equals(self.call(self.slots[used]), |_, slot| {
            left += usize::from(!config.done.has(slot));
        });
        if left <= 1 {
            self.running_low.insert(used);
        }
        self.is_truncated |= left == 0;
    }

    /// Whether an equal call must be placed before the one in `slot`.
    pub(super) fn has_to_wait(&self, config: &PackedConfig<M::State, B>, slot: usize) -> bool {
        // A call that may be hidden imposes no order. Take `append x`, `put c`, `append x`, then a
        // read of "cx": the first append is hidden and the second is visible. Forcing the first to
        // be placed visibly before the second would give "cxx".
        (0..self.words).any(|word| {
            let hidden = config.free.words()[word] & !self.optional.words()[word];
            self.before[slot].words()[word] & !config.done.words()[word] & !hidden != 0
        })
    }
}
