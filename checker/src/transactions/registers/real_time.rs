//! Searches for an order of register transactions that respects real time.
//!
//! This is the backtracking search of J. Wing and C. Gong, "Testing and Verifying Concurrent
//! Objects" (Journal of Parallel and Distributed Computing 17, 1993), with the memoization of G.
//! Lowe, "Testing for Linearizability" (Concurrency and Computation 29(4), 2017). Unique values
//! prune the search: a version is never overwritten while it has outstanding readers, and a
//! read-only transaction is scheduled as early as possible.
//!
//! For snapshot isolation, a transaction is split into a read action and a later write action, with
//! its write set locked in between (A. Cerone and A. Gotsman, "Analysing Snapshot Isolation", PODC
//! 2016).
//!
//! Finding an order proves that the level holds. A failed search proves nothing. The budget is
//! linear in the length of the history.

use rustc_hash::FxHashSet;

use super::accesses::Registers;
use crate::transactions::cycles::ShouldStop;
use crate::transactions::history::record::{Access, Version};
use crate::transactions::versions::{Action, Part};

/// The budget of candidates examined, per event.
const BUDGET_PER_EVENT: u64 = 300;
/// The base budget, which allows a more thorough search of short histories.
const BUDGET_MIN: u64 = 1_000_000;

/// The parts of a transaction under serializability.
pub(crate) const SERIAL: &[Part] = &[Part::Whole];
/// The parts of a transaction under snapshot isolation.
pub(crate) const SNAPSHOTS: &[Part] = &[Part::Reads, Part::Writes];

/// A scheduled action, and the start of its entries in `Search::replaced`.
struct Taken {
    action: Action,
    replaced: usize,
}

/// Events are numbered from 1 in real-time order. Event 0 is the sentinel of the circular list.
struct Search<'a> {
    registers: &'a Registers<'a>,
    /// By event: its action, and whether it is the completion.
    events: Vec<(Action, bool)>,
    /// By transaction and part: the invocation and completion events.
    positions: Vec<[[u32; 2]; 2]>,
    /// A doubly linked list of the events of unscheduled actions.
    next: Vec<u32>,
    previous: Vec<u32>,
    priorities: Vec<u64>,
    /// By key: its current version.
    current: Vec<Version>,
    /// By version: the number of outstanding readers.
    unread: Vec<u32>,
    /// By key: whether a writer has taken its snapshot but not yet committed.
    is_locked: Vec<bool>,
    /// By split transaction: whether its read action is scheduled.
    has_read: Vec<bool>,
    taken: Vec<Taken>,
    replaced: Vec<Version>,
    /// A Zobrist hash of the scheduled actions and the current versions.
    state: u64,
    examined: u64,
}

/// A valid schedule that respects real time, if one is found within the budget.
pub(crate) fn schedule(
    registers: &Registers<'_>,
    parts: &[Part],
    should_stop: ShouldStop<'_>,
) -> Option<Vec<Action>> {
    let mut search = Search::new(registers, parts);
    let examined_max = BUDGET_MIN + BUDGET_PER_EVENT * search.events.len() as u64;
    let mut tried = FxHashSet::default();
    let mut after = None;
    for step in 1_u64.. {
        if search.examined > examined_max || (step % 4_096 == 0 && should_stop()) {
            break;
        }
        match search.choose(after.take()) {
            Some(action) => {
                search.take(action);
                if tried.insert(search.state) {
                    continue;
                }
            }
            None if search.next[0] == 0 => {
                return Some(search.taken.iter().map(|it| it.action).collect());
            }
            None => {}
        }
        // Backtrack to the last choice point. Read-only transactions are not choice points.
        while after.is_none() {
            let action = search.undo()?;
            after = (!registers.writes(action.0).is_empty()).then(|| search.priority(action));
        }
    }
    None
}

/// By transaction: its scheduling priority, lowest first. Transactions whose writes are never read
/// come first, because they block no later writer. The others are ordered by the completion of
/// their earliest reader.
fn priorities(registers: &Registers<'_>) -> Vec<u64> {
    const IS_READ: u64 = 1 << 32;
    let priority = |one: u32| {
        let readers =
            registers.writes(one).iter().flat_map(|write| registers.readers(write.version));
        let first = readers.map(|reader| registers.span(*reader).ended).min();
        first.map_or(registers.span(one).ended.into(), |first| IS_READ + u64::from(first))
    };
    (0..registers.took_effect.len() as u32).map(priority).collect()
}

impl<'a> Search<'a> {
    fn new(registers: &'a Registers<'a>, parts: &[Part]) -> Search<'a> {
        let mut timeline = Vec::new();
        for one in registers.transactions() {
            let span = registers.span(one);
            // A read-only or write-only transaction need not be split.
            let is_both = !registers.reads(one).is_empty() && !registers.writes(one).is_empty();
            for &part in if is_both { parts } else { SERIAL } {
                timeline.push((span.began, true, (one, part)));
                timeline.push((span.ended, false, (one, part)));
            }
        }
        timeline.sort_unstable();
        let mut positions = vec![[[0; 2]; 2]; registers.took_effect.len()];
        let mut events = vec![((0, Part::Whole), true)];
        for (position, (_, is_invocation, action)) in (1..).zip(timeline) {
            let (one, part) = action;
            positions[one as usize][usize::from(part == Part::Writes)]
                [usize::from(!is_invocation)] = position;
            events.push((action, !is_invocation));
        }
        let count = events.len() as u32;
        let readers = |version: Version| registers.readers(version).len() as u32;
        Search {
            registers,
            positions,
            next: (1..count).chain([0]).collect(),
            previous: [count - 1].into_iter().chain(0..count - 1).collect(),
            events,
            priorities: priorities(registers),
            current: (0..registers.keys()).map(|key| registers.first(key)).collect(),
            unread: (0..registers.versions() as Version).map(readers).collect(),
            is_locked: vec![false; registers.keys() as usize],
            has_read: vec![false; registers.took_effect.len()],
            taken: Vec::new(),
            replaced: Vec::new(),
            state: 0,
            examined: 0,
        }
    }

    fn priority(&self, (one, part): Action) -> (u64, Action) {
        (self.priorities[one as usize], (one, part))
    }

    /// The next action to try. An enabled read-only action comes first. Otherwise it is the first
    /// enabled action after `after` in priority order.
    fn choose(&mut self, after: Option<(u64, Action)>) -> Option<Action> {
        let mut best = None;
        let mut event = self.next[0];
        while let (action, false) = self.events[event as usize] {
            self.examined += 1;
            event = self.next[event as usize];
            if !self.is_enabled(action) {
                continue;
            }
            if self.registers.writes(action.0).is_empty() {
                return Some(action);
            }
            let priority = self.priority(action);
            if after.is_none_or(|after| after < priority) && best.is_none_or(|best| priority < best)
            {
                best = Some(priority);
            }
        }
        best.map(|(_, action)| action)
    }

    fn is_enabled(&self, action: Action) -> bool {
        let (one, part) = action;
        let is_locked = |write: &Access| self.is_locked[write.key as usize];
        let may_begin = match part {
            Part::Writes => self.has_read[one as usize],
            Part::Whole | Part::Reads => !self.registers.writes(one).iter().any(is_locked),
        };
        let reads = self.registers.reads_of(action);
        let is_current = |read: &Access| self.current[read.key as usize] == read.version;
        let can_overwrite = |write: &Access| {
            let is_update = reads.iter().any(|read| read.key == write.key);
            self.unread[self.current[write.key as usize] as usize] == u32::from(is_update)
        };
        may_begin
            && reads.iter().all(is_current)
            && self.registers.writes_of(action).iter().all(can_overwrite)
    }

    fn take(&mut self, action: Action) {
        self.taken.push(Taken { action, replaced: self.replaced.len() });
        for read in self.registers.reads_of(action) {
            self.unread[read.version as usize] -= 1;
        }
        for write in self.registers.writes_of(action) {
            let before = std::mem::replace(&mut self.current[write.key as usize], write.version);
            self.replaced.push(before);
            self.state ^= self.version_hash(before) ^ self.version_hash(write.version);
        }
        self.toggle(action, true);
        for event in self.events_of(action) {
            let (next, previous) = (self.next[event as usize], self.previous[event as usize]);
            self.next[previous as usize] = next;
            self.previous[next as usize] = previous;
        }
    }

    /// Undoes the last [`Search::take`].
    fn undo(&mut self) -> Option<Action> {
        let Taken { action, replaced } = self.taken.pop()?;
        for event in self.events_of(action).into_iter().rev() {
            let (next, previous) = (self.next[event as usize], self.previous[event as usize]);
            self.next[previous as usize] = event;
            self.previous[next as usize] = event;
        }
        self.toggle(action, false);
        let before: Vec<Version> = self.replaced.drain(replaced..).collect();
        for (write, before) in self.registers.writes_of(action).iter().zip(before) {
            self.current[write.key as usize] = before;
            self.state ^= self.version_hash(before) ^ self.version_hash(write.version);
        }
        for read in self.registers.reads_of(action) {
            self.unread[read.version as usize] += 1;
        }
        Some(action)
    }

    /// Updates the hash and the write locks when an action is scheduled or undone.
    fn toggle(&mut self, (one, part): Action, is_taken: bool) {
        self.state ^= hash(2 * u64::from(one) + u64::from(part == Part::Writes));
        if part == Part::Whole {
            return;
        }
        self.has_read[one as usize] = is_taken || part == Part::Writes;
        for write in self.registers.writes(one) {
            self.is_locked[write.key as usize] = is_taken == (part == Part::Reads);
        }
    }

    fn events_of(&self, (one, part): Action) -> [u32; 2] {
        self.positions[one as usize][usize::from(part == Part::Writes)]
    }

    fn version_hash(&self, version: Version) -> u64 {
        hash(2 * self.registers.took_effect.len() as u64 + u64::from(version))
    }
}

/// A pseudorandom hash: the finalizer of SplitMix64 (G. Steele, D. Lea and C. Flood, "Fast
/// Splittable Pseudorandom Number Generators", OOPSLA 2014).
fn hash(number: u64) -> u64 {
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
