//! The window: the open calls, each in a slot, and the frontier over them.

mod effect;
mod equals;

use std::collections::VecDeque;
use std::mem;

use super::bits::{Bits, Slots};
use super::frontier::{Antichain, Config};
use super::trail::{Entry, Trail};
use super::{Found, Happening, Limits, Options, Start, Stuck, Way};
use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Effect, Model};

/// How many upcoming calls the lookahead tests with [`Model::is_lost`].
const NEXT_ASKED: usize = 3;

/// How many possible states a message shows.
const STATES_SHOWN_MAX: usize = 4;

/// The inputs of a pass.
pub(super) struct Job<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) calls: &'a [Call<M::Op>],
    pub(super) start: &'a Start<M::State>,
    pub(super) options: Options,
    pub(super) limits: Limits,
}

impl<M: Model> Clone for Job<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model> Copy for Job<'_, M> {}

/// The result of processing one event.
pub(super) enum Outcome {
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
    pub(super) job: Job<'a, M>,
    foresaw: bool,
    steps_left: u64,
    /// The call in each slot (stale where the slot is vacant).
    slots: Vec<u32>,
    vacant: Vec<u32>,
    /// Open indeterminate calls without a slot, because enough equal ones have one.
    kept_out: Vec<u32>,
    /// Slots whose call has deferred equals. `running_low` marks the ones that need another
    /// admitted.
    crowded: B,
    short: B,
    /// Whether a call has closed.
    has_closed: bool,
    /// Whether a limit may have cut off a linearization.
    pub(super) is_limited: bool,
    /// For each slot, the equal calls that must be placed first.
    before: Vec<B>,
    open: B,
    observers: B,
    overwriters: B,
    /// Indeterminate calls.
    optional: B,
    /// Required calls that apply in any state.
    hideable: B,
    /// Calls that can depend on an indeterminate call ([`Model::can_need`]).
    needy: B,
    /// Required calls whose result constrains the state.
    told: B,
    /// Indeterminate calls that the current expansion ignores.
    spared: B,
    words: usize,
    /// The next calls to be invoked whose result constrains the state.
    next_told: VecDeque<u32>,
    /// How many calls were scanned for `upcoming`.
    looked_at: u32,
    frontier: Antichain<M::State, B>,
    /// Scratch sets, reused by every completion.
    seen: Antichain<M::State, B>,
    goals: Antichain<M::State, B>,
    bytes_told: u64,
}

/// The expansion of the frontier at one completion.
struct Reach<S, B> {
    /// The calls that may have to be placed first.
    relevant: B,
    /// Configurations in which the completing call is not placed.
    seen: Antichain<S, B>,
    /// Configurations in which it is.
    goals: Antichain<S, B>,
}

impl<'a, M: Model, B: Bits> Window<'a, M, B> {
    pub(super) fn new(job: Job<'a, M>, words: usize) -> Self {
        let none = B::empty(words);
        let config = |way: &Way<M::State>| Config {
            state: way.state.clone(),
            done: none.clone(),
            free: none.clone(),
            trail: Trail::default(),
        };
        let frontier = Antichain::of(job.start.ways.iter().map(config));
        let slots = words as u32 * 64;
        Window {
            job,
            foresaw: false,
            steps_left: job.options.steps_max,
            slots: vec![u32::MAX; slots as usize],
            vacant: (0..slots).rev().collect(),
            kept_out: Vec::new(),
            crowded: none.clone(),
            short: none.clone(),
            has_closed: false,
            is_limited: false,
            before: vec![none.clone(); slots as usize],
            open: none.clone(),
            observers: none.clone(),
            overwriters: none.clone(),
            optional: none.clone(),
            needy: none.clone(),
            told: none.clone(),
            spared: none.clone(),
            hideable: none,
            words,
            looked_at: 0,
            next_told: VecDeque::new(),
            frontier,
            seen: Antichain::new(),
            goals: Antichain::new(),
            bytes_told: 0,
        }
    }

    fn call(&self, index: u32) -> &'a Call<M::Op> {
        &self.job.calls[index as usize]
    }

    /// Processes one event.
    pub(super) fn take(
        &mut self,
        event: Happening,
        meter: &mut Meter<'_>,
    ) -> Result<Outcome, Exhausted> {
        meter.step()?;
        if event.opens {
            self.look_ahead(event.call);
            return Ok(if self.open(event.call) { Outcome::Explained } else { Outcome::Full });
        }
        self.has_closed = true;
        let Some(slot) = self.slot_of(event.call) else {
            self.kept_out.retain(|&call| call != event.call);
            return Ok(Outcome::Explained);
        };
        Ok(if self.close(event.call, slot, meter)? { Outcome::Explained } else { Outcome::Stuck })
    }

    /// Advances `upcoming` past the invoked call.
    fn look_ahead(&mut self, index: u32) {
        if !self.job.options.foresight {
            return;
        }
        if self.next_told.front() == Some(&index) {
            self.next_told.pop_front();
        }
        while self.next_told.len() < NEXT_ASKED
            && let Some(next) = self.job.calls.get(self.looked_at as usize)
        {
            if self.looked_at > index && self.is_told(next) {
                self.next_told.push_back(self.looked_at);
            }
            self.looked_at += 1;
        }
    }

    fn is_told(&self, call: &Call<M::Op>) -> bool {
        let effect = self.job.model.effect(&call.op);
        call.required && matches!(effect, Effect::Observe | Effect::Conditional)
    }

    /// The result after the last event.
    pub(super) fn valid(&self) -> Found {
        Found::Valid(self.job.options.with_order.then(|| {
            let last = self.frontier.iter().next().expect("a frontier that was not found empty");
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
    pub(super) fn ways(&self) -> (Vec<Way<M::State>>, Vec<u32>) {
        let mut later = B::empty(self.words);
        for config in self.frontier.iter() {
            for word in 0..self.words {
                later.words_mut()[word] |= self.open.words()[word] & !config.done.words()[word];
            }
        }
        let calls = |some: &dyn Fn(usize) -> u64| -> Vec<u32> {
            let slots = (0..self.words).flat_map(|word| Slots::of(some(word), word));
            slots.map(|slot| self.slots[slot]).collect()
        };
        let sources = |some: &dyn Fn(usize) -> u64| -> Vec<u32> {
            calls(some).into_iter().map(|call| self.call(call).source).collect()
        };
        let way = |config: &Config<M::State, B>| Way {
            state: config.state.clone(),
            done: sources(&|word| config.done.words()[word] & later.words()[word]),
            unseen: sources(&|word| {
                config.free.words()[word] & later.words()[word] & !self.optional.words()[word]
            }),
        };
        let ways = self.frontier.iter().map(way).collect();
        let mut later = calls(&|word| later.words()[word]);
        later.extend(&self.kept_out);
        (ways, later)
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
        let effect = self.job.model.effect(&call.op);
        let is_old = call.invoked < self.job.start.at && !self.has_closed;
        let is_used = || self.job.start.ways.iter().any(|way| way.done.contains(&call.source));
        if !call.required
            && self.equals_open(call) >= self.job.limits.equals
            && !(is_old && is_used())
        {
            self.kept_out.push(index);
            self.for_equals(call, |window, slot| window.crowded.insert(slot));
            return true;
        }
        let Some(slot) = self.vacant.pop() else { return false };
        let slot = slot as usize;
        self.slots[slot] = index;
        self.open.insert(slot);
        if self.job.model.can_need(&call.op) {
            self.needy.insert(slot);
        }
        if self.is_told(call) {
            self.told.insert(slot);
        }
        self.before[slot] = B::empty(self.words);
        if is_old {
            return self.open_old(index, slot, effect);
        }
        if effect == Effect::Observe {
            self.observers.insert(slot);
            let Job { model, options, .. } = self.job;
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
            let Job { model, options, .. } = self.job;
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
    fn open_old(&mut self, index: u32, slot: usize, effect: Effect) -> bool {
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
        for (config, way) in self.frontier.iter_mut().zip(&self.job.start.ways) {
            if way.done.contains(&call.source) {
                config.done.insert(slot);
            } else if !call.required || way.unseen.contains(&call.source) {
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
        let mut seen = mem::replace(&mut self.seen, Antichain::new());
        let required = self.call(index).required;
        for config in frontier.drain() {
            // A call that may be hidden may also be placed now, with a visible effect.
            if config.free.has(slot) && required {
                seen.insert(config.clone(), &self.observers);
            }
            if config.done.has(slot) || config.free.has(slot) {
                self.arrive(config, index, slot, &mut goals);
            } else {
                seen.insert(config, &self.observers);
            }
        }
        let none = B::empty(self.words);
        let relevant = if seen.live() > 0 { self.relevant_to(slot) } else { none.clone() };
        let mut reach = Reach { relevant, seen, goals };
        if self.job.limits.sparing {
            self.spared = self.optional.clone();
        }
        self.explore(index, slot, &mut reach, meter)?;
        if mem::replace(&mut self.spared, none).words().iter().any(|&word| word != 0) {
            if reach.goals.live() == 0 {
                self.explore(index, slot, &mut reach, meter)?;
            } else {
                self.is_limited = true;
            }
        }
        let Reach { mut seen, goals, .. } = reach;
        if goals.live() == 0 {
            // Keep the preceding states for the explanation.
            self.frontier = seen;
            return Ok(false);
        }
        seen.clear();
        self.seen = seen;
        self.frontier = goals;
        self.goals = frontier;
        self.vacate(slot);
        self.forget_used();
        self.replenish();
        Ok(true)
    }

    /// Breadth-first expansion: places calls, other than excluded ones, until the closing call is
    /// placed.
    fn explore(
        &mut self,
        index: u32,
        slot: usize,
        reach: &mut Reach<M::State, B>,
        meter: &mut Meter<'_>,
    ) -> Result<(), Exhausted> {
        let Reach { relevant, seen, goals } = reach;
        let Limits { kept, seen: seen_max, .. } = self.job.limits;
        let mut place = 0;
        while place < seen.places() {
            if goals.live() >= kept || place >= seen_max {
                self.is_limited = true;
                break;
            }
            if let Some(config) = seen.at(place).cloned() {
                for word in 0..self.words {
                    let candidates = relevant.words()[word]
                        & !self.observers.words()[word]
                        & !config.done.words()[word]
                        & !self.spared.words()[word];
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
                            self.arrive(next, index, slot, goals);
                            continue;
                        }
                        if next.free.has(slot) && !config.free.has(slot) {
                            self.arrive(next.clone(), index, slot, goals);
                        }
                        seen.insert(next, &self.observers);
                    }
                }
                self.account(seen.places() + goals.places(), &config.state, meter)?;
            }
            place += 1;
        }
        Ok(())
    }

    /// Frees the slots of indeterminate calls that are placed in every configuration.
    fn forget_used(&mut self) {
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

    /// Adds a configuration in which the closing call is done or free to the next frontier.
    fn arrive(
        &self,
        mut config: Config<M::State, B>,
        index: u32,
        slot: usize,
        goals: &mut Antichain<M::State, B>,
    ) {
        if self.job.options.with_order && config.free.has(slot) && self.call(index).required {
            config.trail = config.trail.then(Entry::Hidden { call: index });
        }
        config.done.remove(slot);
        config.free.remove(slot);
        goals.insert(config, &self.observers);
    }

    /// The open calls connected to `slot` by a chain of non-commuting pairs.
    fn relevant_to(&self, slot: usize) -> B {
        if !self.job.model.some_commute() {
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
                    if !self.job.model.commutes(op, &self.call(self.slots[other]).op) {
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
        let is_missed = self.crowded.has(slot);
        self.vacant.push(slot as u32);
        self.optional.remove(slot);
        self.crowded.remove(slot);
        self.open.remove(slot);
        self.observers.remove(slot);
        self.overwriters.remove(slot);
        self.hideable.remove(slot);
        self.needy.remove(slot);
        self.told.remove(slot);
        for before in &mut self.before {
            before.remove(slot);
        }
        if is_missed {
            self.let_in(self.call(self.slots[slot]));
        }
    }

    /// Reports memory use. The states at one completion are similar in size, so `state` stands for
    /// all of them.
    fn account(
        &mut self,
        places: usize,
        state: &M::State,
        meter: &mut Meter<'_>,
    ) -> Result<(), Exhausted> {
        // The events, and the trail prefix that all configurations share.
        let each_call = 2 * size_of::<Happening>() as u64
            + if self.job.options.with_order { Trail::ENTRY_BYTES } else { 0 };
        let heap = if self.words > 1 { self.words * 16 } else { 0 };
        let each = (size_of::<Config<M::State, B>>() + heap + 16) as u64;
        let each = each + self.job.model.state_bytes(state);
        let bytes = self.job.calls.len() as u64 * each_call + places as u64 * each;
        // Report in steps of 64 KiB, since the account is shared between threads.
        if bytes.abs_diff(self.bytes_told) > 1 << 16 {
            self.bytes_told = bytes;
            meter.hold(bytes)?;
        }
        Ok(())
    }

    /// The final trail, including required calls that are still open and free.
    fn finish(&self, config: &Config<M::State, B>) -> Trail {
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
            let state = self.job.model.describe(&config.state);
            if !states.contains(&state) {
                if states.len() == STATES_SHOWN_MAX {
                    states.push("…".to_owned());
                    break;
                }
                states.push(state);
            }
        }
        Stuck { call, position: self.call(call).until, states, foresaw: self.foresaw }
    }
}
