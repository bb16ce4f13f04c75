//! The window: the open calls, each in a slot, and the frontier over them.

mod effect;
mod equals;

use std::collections::VecDeque;
use std::mem;

use super::bits::{Bits, Slots};
use super::frontier::{Antichain, PackedConfig};
use super::trail::{Entry, Trail};
use super::{Configuration, Limits, Options, SearchResult, Start, Stuck, WindowEvent};
use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Effect, Model};

/// How many upcoming calls the lookahead tests with [`Model::is_lost`].
const LOOKAHEAD_CALLS: usize = 3;

/// How many possible states a message shows.
const STATES_SHOWN_MAX: usize = 4;

/// The inputs of a pass.
pub(super) struct Task<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) calls: &'a [Call<M::Op>],
    pub(super) start: &'a Start<M::State>,
    pub(super) options: Options,
    pub(super) limits: Limits,
}

impl<M: Model> Clone for Task<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model> Copy for Task<'_, M> {}

/// The result of processing one event.
pub(super) enum EventResult {
    /// The frontier is not empty.
    Explained,
    /// No retained configuration explains the event.
    Stuck,
    /// More calls are open at once than there are slots.
    Full,
}

/// The open calls and the frontier over them.
#[derive(Clone)]
pub(super) struct Window<'a, M: Model, B: Bits> {
    pub(super) task: Task<'a, M>,
    used_lookahead: bool,
    steps_left: u64,
    /// The call in each slot (stale where the slot is vacant).
    slots: Vec<u32>,
    vacant: Vec<u32>,
    /// Open indeterminate calls that have no slot, because [`Limits::equals`] equal calls already
    /// have one.
    deferred: Vec<u32>,
    /// Slots whose call equals some deferred call. `running_low` marks the slots that have at most
    /// one unplaced equal call left, so that a deferred call should be admitted.
    has_deferred: B,
    running_low: B,
    /// Whether any call has completed or expired yet.
    has_closed: bool,
    /// Whether a limit may have cut off a linearization.
    pub(super) is_truncated: bool,
    /// For each slot, the equal calls that must be placed first.
    before: Vec<B>,
    open: B,
    observers: B,
    overwriters: B,
    /// Indeterminate calls.
    optional: B,
    /// Required state-changing calls that are legal in every state, so their effect can be hidden.
    hideable: B,
    /// Calls that can depend on an indeterminate call ([`Model::can_need`]).
    dependents: B,
    /// Required calls whose result constrains the state.
    constraining: B,
    /// Indeterminate calls that the current expansion ignores.
    excluded: B,
    words: usize,
    /// The next calls to be invoked whose result constrains the state.
    upcoming: VecDeque<u32>,
    /// How many calls were scanned for `upcoming`.
    scanned: u32,
    frontier: Antichain<M::State, B>,
    /// Scratch sets, reused by every completion.
    visited: Antichain<M::State, B>,
    goals: Antichain<M::State, B>,
    bytes_reported: u64,
}

/// The expansion of the frontier at one completion.
struct Expansion<S, B> {
    /// The calls that may have to be placed first.
    relevant: B,
    /// Configurations in which the completing call is not placed.
    visited: Antichain<S, B>,
    /// Configurations in which the completing call is placed.
    goals: Antichain<S, B>,
}

impl<'a, M: Model, B: Bits> Window<'a, M, B> {
    pub(super) fn new(task: Task<'a, M>, words: usize) -> Self {
        let none = B::empty(words);
        let config = |configuration: &Configuration<M::State>| PackedConfig {
            state: configuration.state.clone(),
            done: none.clone(),
            free: none.clone(),
            trail: Trail::default(),
        };
        let frontier = Antichain::of(task.start.configurations.iter().map(config));
        let slots = words as u32 * 64;
        Window {
            task,
            used_lookahead: false,
            steps_left: task.options.steps_max,
            slots: vec![u32::MAX; slots as usize],
            vacant: (0..slots).rev().collect(),
            deferred: Vec::new(),
            has_deferred: none.clone(),
            running_low: none.clone(),
            has_closed: false,
            is_truncated: false,
            before: vec![none.clone(); slots as usize],
            open: none.clone(),
            observers: none.clone(),
            overwriters: none.clone(),
            optional: none.clone(),
            dependents: none.clone(),
            constraining: none.clone(),
            excluded: none.clone(),
            hideable: none,
            words,
            scanned: 0,
            upcoming: VecDeque::new(),
            frontier,
            visited: Antichain::new(),
            goals: Antichain::new(),
            bytes_reported: 0,
        }
    }

    fn call(&self, index: u32) -> &'a Call<M::Op> {
        &self.task.calls[index as usize]
    }

    /// Processes one event.
    pub(super) fn take(
        &mut self,
        event: WindowEvent,
        meter: &mut Meter<'_>,
    ) -> Result<EventResult, Exhausted> {
        meter.step()?;
        if event.opens {
            self.look_ahead(event.call);
            return Ok(if self.open(event.call) {
                EventResult::Explained
            } else {
                EventResult::Full
            });
        }
        self.has_closed = true;
        let Some(slot) = self.slot_of(event.call) else {
            self.deferred.retain(|&call| call != event.call);
            return Ok(EventResult::Explained);
        };
        Ok(if self.close(event.call, slot, meter)? {
            EventResult::Explained
        } else {
            EventResult::Stuck
        })
    }

    /// Advances `upcoming` past the invoked call.
    fn look_ahead(&mut self, index: u32) {
        if !self.task.options.lookahead {
            return;
        }
        if self.upcoming.front() == Some(&index) {
            self.upcoming.pop_front();
        }
        while self.upcoming.len() < LOOKAHEAD_CALLS
            && let Some(next) = self.task.calls.get(self.scanned as usize)
        {
            if self.scanned > index && self.constrains_state(next) {
                self.upcoming.push_back(self.scanned);
            }
            self.scanned += 1;
        }
    }

    fn constrains_state(&self, call: &Call<M::Op>) -> bool {
        let effect = self.task.model.effect(&call.op);
        call.required && matches!(effect, Effect::Observe | Effect::Conditional)
    }

    /// The result after the last event.
    pub(super) fn valid(&self) -> SearchResult {
        SearchResult::Valid(self.task.options.with_order.then(|| {
            let last = self.frontier.iter().next().expect("the frontier is not empty");
            self.finish(last).order()
        }))
    }

    /// The size of the frontier.
    pub(super) fn live(&self) -> usize {
        self.frontier.live()
    }

    /// The frontier's states, possibly with duplicates.
    pub(super) fn states(&self) -> impl Iterator<Item = &M::State> {
        self.frontier.iter().map(|config| &config.state)
    }

    /// The frontier, and the open calls that are unplaced in at least one configuration.
    pub(super) fn configurations(&self) -> (Vec<Configuration<M::State>>, Vec<u32>) {
        let mut unplaced = B::empty(self.words);
        for config in self.frontier.iter() {
            for word in 0..self.words {
                unplaced.words_mut()[word] |= self.open.words()[word] & !config.done.words()[word];
            }
        }
        let calls = |some: &dyn Fn(usize) -> u64| -> Vec<u32> {
            let slots = (0..self.words).flat_map(|word| Slots::of(some(word), word));
            slots.map(|slot| self.slots[slot]).collect()
        };
        let sources = |some: &dyn Fn(usize) -> u64| -> Vec<u32> {
            calls(some).into_iter().map(|call| self.call(call).source).collect()
        };
        let configuration = |config: &PackedConfig<M::State, B>| Configuration {
            state: config.state.clone(),
            done: sources(&|word| config.done.words()[word] & unplaced.words()[word]),
            hidden: sources(&|word| {
                config.free.words()[word] & unplaced.words()[word] & !self.optional.words()[word]
            }),
        };
        let configurations = self.frontier.iter().map(configuration).collect();
        let mut unplaced = calls(&|word| unplaced.words()[word]);
        unplaced.extend(&self.deferred);
        (configurations, unplaced)
    }

    /// The slot of a call; `None` if it is deferred.
    fn slot_of(&self, index: u32) -> Option<usize> {
        (0..self.words)
            .flat_map(|word| Slots::of(self.open.words()[word], word))
            .find(|&slot| self.slots[slot] == index)
    }

    /// Admits an invoked call. Returns `false` if the window is full.
    fn open(&mut self, index: u32) -> bool {
        let call = self.call(index);
        let effect = self.task.model.effect(&call.op);
        let is_from_start = call.invoked < self.task.start.at && !self.has_closed;
        let is_used = || {
            self.task
                .start
                .configurations
                .iter()
                .any(|configuration| configuration.done.contains(&call.source))
        };
        if !call.required
            && self.equals_open(call) >= self.task.limits.equals
            && !(is_from_start && is_used())
        {
            self.deferred.push(index);
            self.for_equals(call, |window, slot| window.has_deferred.insert(slot));
            return true;
        }

        let Some(slot) = self.vacant.pop() else { return false };
        let slot = slot as usize;
        self.slots[slot] = index;
        self.open.insert(slot);
        if self.task.model.can_need(&call.op) {
            self.dependents.insert(slot);
        }
        if self.constrains_state(call) {
            self.constraining.insert(slot);
        }
        self.before[slot] = B::empty(self.words);

        if is_from_start {
            return self.open_from_start(index, slot, effect);
        }

        if effect == Effect::Observe {
            self.observers.insert(slot);
            let Task { model, options, .. } = self.task;
            for config in self.frontier.iter_mut() {
                if model.step(&config.state, &call.op).is_some() {
                    config.done.insert(slot);
                    if options.with_order {
                        config.trail =
                            config.trail.then(Entry::Placed { call: index, overwrites: false });
                    }
                }
            }
            return true;
        }

        if effect == Effect::Overwrite {
            self.overwriters.insert(slot);
        }
        if call.required && effect != Effect::Conditional {
            self.hideable.insert(slot);
            let Task { model, options, .. } = self.task;
            for config in self.frontier.iter_mut() {
                if model.is_idle(&call.op, &config.state) {
                    config.free.insert(slot);
                    if options.with_order {
                        config.trail = config.trail.then(Entry::Idle { call: index });
                    }
                }
            }
        }

        if !call.required {
            self.optional.insert(slot);
            for config in self.frontier.iter_mut() {
                config.free.insert(slot);
            }
        }

        self.rank_among_equals(index, slot);
        true
    }

    /// Admits a call that was already open at the start, with the status recorded there.
    fn open_from_start(&mut self, index: u32, slot: usize, effect: Effect) -> bool {
        let call = self.call(index);
        match effect {
            Effect::Observe => self.observers.insert(slot),
            Effect::Overwrite => self.overwriters.insert(slot),
            Effect::Blind | Effect::Conditional => {}
        }
        if !call.required {
            self.optional.insert(slot);
        } else if matches!(effect, Effect::Overwrite | Effect::Blind) {
            self.hideable.insert(slot);
        }
        // No call has closed yet, so the frontier is still in the order of the start's
        // configurations.
        for (config, configuration) in self.frontier.iter_mut().zip(&self.task.start.configurations)
        {
            if configuration.done.contains(&call.source) {
                config.done.insert(slot);
            } else if !call.required || configuration.hidden.contains(&call.source) {
                config.free.insert(slot);
            }
        }
        if effect != Effect::Observe {
            self.rank_among_equals(index, slot);
        }
        true
    }

    /// Closes a call that completes or expires. Returns whether any configuration survives.
    fn close(&mut self, index: u32, slot: usize, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        let mut frontier = mem::replace(&mut self.frontier, Antichain::new());
        let mut goals = mem::replace(&mut self.goals, Antichain::new());
        let mut visited = mem::replace(&mut self.visited, Antichain::new());
        let required = self.call(index).required;

        for config in frontier.drain() {
            // A free call can be left hidden, or be placed now with a visible effect. Explore both.
            if config.free.has(slot) && required {
                visited.insert(config.clone(), &self.observers);
            }
            if config.done.has(slot) || config.free.has(slot) {
                self.add_goal(config, index, slot, &mut goals);
            } else {
                visited.insert(config, &self.observers);
            }
        }

        let none = B::empty(self.words);
        let relevant = if visited.live() > 0 { self.relevant_to(slot) } else { none.clone() };
        let mut expansion = Expansion { relevant, visited, goals };
        if self.task.limits.optional_last {
            self.excluded = self.optional.clone();
        }
        self.explore(index, slot, &mut expansion, meter)?;
        if mem::replace(&mut self.excluded, none).words().iter().any(|&word| word != 0) {
            if expansion.goals.live() == 0 {
                self.explore(index, slot, &mut expansion, meter)?;
            } else {
                self.is_truncated = true;
            }
        }

        let Expansion { mut visited, goals, .. } = expansion;
        if goals.live() == 0 {
            // Keep the preceding states for the explanation.
            self.frontier = visited;
            return Ok(false);
        }

        visited.clear();
        self.visited = visited;
        self.frontier = goals;
        self.goals = frontier;
        self.vacate(slot);
        self.release_placed();
        self.replenish();
        Ok(true)
    }

    /// Breadth-first expansion: places calls, other than excluded ones, until the closing call is
    /// placed.
    fn explore(
        &mut self,
        index: u32,
        slot: usize,
        expansion: &mut Expansion<M::State, B>,
        meter: &mut Meter<'_>,
    ) -> Result<(), Exhausted> {
        let Expansion { relevant, visited, goals } = expansion;
        let Limits { kept, expanded: expanded_max, .. } = self.task.limits;
        let mut place = 0;
        while place < visited.places() {
            if goals.live() >= kept || place >= expanded_max {
                self.is_truncated = true;
                break;
            }

            if let Some(config) = visited.at(place).cloned() {
                for word in 0..self.words {
                    let candidates = relevant.words()[word]
                        & !self.observers.words()[word]
                        & !config.done.words()[word]
                        & !self.excluded.words()[word];
                    for candidate in Slots::of(candidates, word) {
                        if self.has_to_wait(&config, candidate) {
                            continue;
                        }

                        meter.step()?;
                        self.steps_left =
                            self.steps_left.checked_sub(1).ok_or(Exhausted::Stopped)?;
                        if self.optional.has(candidate) && !self.is_needed(&config, candidate) {
                            continue;
                        }

                        let Some(next) = self.place(&config, candidate, index) else { continue };
                        if next.done.has(slot) {
                            self.add_goal(next, index, slot, goals);
                            continue;
                        }
                        if next.free.has(slot) && !config.free.has(slot) {
                            self.add_goal(next.clone(), index, slot, goals);
                        }
                        visited.insert(next, &self.observers);
                    }
                }
                self.account(visited.places() + goals.places(), &config.state, meter)?;
            }
            place += 1;
        }

        Ok(())
    }

    /// Frees the slots of indeterminate calls that are placed in every configuration.
    fn release_placed(&mut self) {
        for word in 0..self.words {
            let mut used = self.optional.words()[word];
            for config in self.frontier.iter() {
                if used == 0 {
                    break;
                }
                used &= config.done.words()[word];
            }
            for slot in Slots::of(used, word) {
                for config in self.frontier.iter_mut() {
                    config.done.remove(slot);
                }
                self.vacate(slot);
            }
        }
    }

    /// Adds a configuration to the next frontier. The closing call must be done or free in it.
    fn add_goal(
        &self,
        mut config: PackedConfig<M::State, B>,
        index: u32,
        slot: usize,
        goals: &mut Antichain<M::State, B>,
    ) {
        if self.task.options.with_order && config.free.has(slot) && self.call(index).required {
            config.trail = config.trail.then(Entry::Hidden { call: index });
        }
        config.done.remove(slot);
        config.free.remove(slot);
        goals.insert(config, &self.observers);
    }

    /// The open calls connected to `slot` by a chain of non-commuting pairs.
    fn relevant_to(&self, slot: usize) -> B {
        if !self.task.model.some_commute() {
            return self.open.clone();
        }
        let mut relevant = B::empty(self.words);
        relevant.insert(slot);
        let mut queue = vec![slot];
        while let Some(slot) = queue.pop() {
            let op = &self.call(self.slots[slot]).op;
            for word in 0..self.words {
                let rest = self.open.words()[word] & !relevant.words()[word];
                for other in Slots::of(rest, word) {
                    if !self.task.model.commutes(op, &self.call(self.slots[other]).op) {
                        relevant.insert(other);
                        queue.push(other);
                    }
                }
            }
        }
        relevant
    }

    /// Frees a slot, and admits a deferred equal call if there is one.
    fn vacate(&mut self, slot: usize) {
        let had_deferred = self.has_deferred.has(slot);
        self.vacant.push(slot as u32);
        self.optional.remove(slot);
        self.has_deferred.remove(slot);
        self.open.remove(slot);
        self.observers.remove(slot);
        self.overwriters.remove(slot);
        self.hideable.remove(slot);
        self.dependents.remove(slot);
        self.constraining.remove(slot);
        for before in &mut self.before {
            before.remove(slot);
        }
        if had_deferred {
            self.admit_deferred(self.call(self.slots[slot]));
        }
    }

    /// Reports memory use. The states at one completion are similar in size, so the size of `state`
    /// is used for all of them.
    fn account(
        &mut self,
        places: usize,
        state: &M::State,
        meter: &mut Meter<'_>,
    ) -> Result<(), Exhausted> {
        // Per call: two events, and one entry in the trail prefix that all configurations share.
        let each_call = 2 * size_of::<WindowEvent>() as u64
            + if self.task.options.with_order { Trail::ENTRY_BYTES } else { 0 };
        let heap = if self.words > 1 { self.words * 16 } else { 0 };
        let each = (size_of::<PackedConfig<M::State, B>>() + heap + 16) as u64;
        let each = each + self.task.model.state_bytes(state);
        let bytes = self.task.calls.len() as u64 * each_call + places as u64 * each;
        // Report in steps of 64 KiB, since the account is shared between threads.
        if bytes.abs_diff(self.bytes_reported) > 1 << 16 {
            self.bytes_reported = bytes;
            meter.hold(bytes)?;
        }
        Ok(())
    }

    /// The final trail, including required calls that are still open and free.
    fn finish(&self, config: &PackedConfig<M::State, B>) -> Trail {
        let mut trail = config.trail.clone();
        for word in 0..self.words {
            let free = config.free.words()[word] & self.open.words()[word];
            for slot in Slots::of(free, word) {
                let call = self.slots[slot];
                if self.call(call).required {
                    trail = trail.then(Entry::Hidden { call });
                }
            }
        }
        trail
    }

    /// The result when no configuration explains the completion of `call`.
    pub(super) fn stuck(&self, call: u32) -> Stuck {
        let mut states: Vec<String> = Vec::new();
        for config in self.frontier.iter() {
            let state = self.task.model.describe(&config.state);
            if !states.contains(&state) {
                if states.len() == STATES_SHOWN_MAX {
                    states.push("…".to_owned());
                    break;
                }
                states.push(state);
            }
        }
        Stuck { call, position: self.call(call).until, states, used_lookahead: self.used_lookahead }
    }
}
