//! Placing a call: the new state, the observers and hidden calls that follow, and lookahead
//! pruning.

use super::Window;
use crate::model::{Call, Model};
use crate::search::bits::{Bits, Slots};
use crate::search::frontier::PackedConfig;
use crate::search::trail::Entry;

impl<M: Model, B: Bits> Window<'_, M, B> {
    /// The configuration after placing the call in `slot`; `None` if that is illegal or pruned.
    pub(super) fn place(
        &mut self,
        config: &PackedConfig<M::State, B>,
        slot: usize,
        closing: u32,
    ) -> Option<PackedConfig<M::State, B>> {
        let index = self.slots[slot];
        let state = self.task.model.step(&config.state, &self.call(index).op)?;
        if self.task.options.lookahead && !self.task.model.viable(&state, self.call(closing).until)
        {
            self.used_lookahead = true;
            return None;
        }

        let mut next = PackedConfig {
            state,
            done: config.done.clone(),
            free: config.free.clone(),
            trail: config.trail.clone(),
        };
        next.done.insert(slot);
        next.free.remove(slot);

        let model = self.task.model;
        self.set_free(&mut next, |op| model.hides(&self.call(index).op, op));
        let overwrites = self.overwriters.has(slot);
        if self.task.options.with_order {
            next.trail = next.trail.then(Entry::Placed { call: index, overwrites });
        }

        for word in 0..self.words {
            if overwrites {
                next.free.words_mut()[word] |=
                    self.hideable.words()[word] & !next.done.words()[word];
            }
            let waiting = self.observers.words()[word] & !next.done.words()[word];
            for observer in Slots::of(waiting, word) {
                let call = self.slots[observer];
                let op = &self.call(call).op;
                if self.task.model.step(&next.state, op).is_some() {
                    next.done.insert(observer);
                    if self.task.options.with_order {
                        next.trail = next.trail.then(Entry::Placed { call, overwrites: false });
                    }
                }
            }
        }

        if self.task.options.lookahead && self.is_dead_end(&next, self.call(closing).until) {
            self.used_lookahead = true;
            return None;
        }

        let state = next.state.clone();
        self.set_free(&mut next, |op| model.is_idle(op, &state));
        if self.has_deferred.has(slot) {
            self.count_left(&next, slot);
        }
        Some(next)
    }

    /// Whether an open or upcoming call can no longer obtain its result.
    pub(super) fn is_dead_end(&self, config: &PackedConfig<M::State, B>, now: u32) -> bool {
        let left = |word: usize| {
            self.open.words()[word] & !config.done.words()[word] & !self.excluded.words()[word]
        };
        let is_lost = |call: &Call<M::Op>, deferred: &[u32]| {
            let others = (0..self.words)
                .flat_map(|word| Slots::of(left(word), word))
                .map(|other| self.slots[other])
                .chain(deferred.iter().copied())
                .map(|other| self.call(other))
                .filter(|other| other.source != call.source)
                .map(|other| &other.op);
            self.task.model.is_lost(call, &config.state, now, others)
        };
        let is_lost = |call: &Call<M::Op>| {
            // A call in the window nearly always makes the result reachable, so first test the
            // result without the deferred calls.
            is_lost(call, &[]) && (self.deferred.is_empty() || is_lost(call, &self.deferred))
        };
        let constrains_state = |word: usize| left(word) & self.constraining.words()[word];
        let mut open = (0..self.words).flat_map(|word| Slots::of(constrains_state(word), word));
        open.any(|slot| is_lost(self.call(self.slots[slot])))
            || self.upcoming.iter().any(|&next| is_lost(self.call(next)))
    }

    /// Marks as free the unplaced hideable calls that satisfy the predicate.
    pub(super) fn set_free(
        &self,
        config: &mut PackedConfig<M::State, B>,
        is_hidden: impl Fn(&M::Op) -> bool,
    ) {
        for word in 0..self.words {
            let waiting = self.hideable.words()[word]
                & !config.done.words()[word]
                & !config.free.words()[word];
            for slot in Slots::of(waiting, word) {
                let call = self.slots[slot];
                if is_hidden(&self.call(call).op) {
                    config.free.insert(slot);
                    if self.task.options.with_order {
                        config.trail = config.trail.then(Entry::Idle { call });
                    }
                }
            }
        }
    }

    /// Whether an unplaced call can depend on the indeterminate call in `slot`.
    pub(super) fn is_needed(&self, config: &PackedConfig<M::State, B>, slot: usize) -> bool {
        let optional = &self.call(self.slots[slot]).op;
        (0..self.words).any(|word| {
            let others = self.dependents.words()[word] & !config.done.words()[word];
            Slots::of(others, word).any(|other| {
                let op = &self.call(self.slots[other]).op;
                other != slot && self.task.model.needs(op, &config.state, optional)
            })
        })
    }
}
