//! Garbage collection for queues with unique values: finds the calls that a stream can discard.
//!
//! Every pending or future call is invoked at or after the *horizon*. Suppose that the calls so far
//! have no [bad pattern](super). A value that was enqueued and dequeued before the horizon is
//! discarded if it can be part of no future pattern:
//!
//! - A second dequeue of the value is a violation even after the value is discarded. If the value
//!   is enqueued again, it counts as a new value.
//! - No future value can overtake the value. But the value may itself have overtaken an older
//!   value, so it is retained while any value enqueued before it is still queued.
//! - The value must not cover any instant of a retained or future empty dequeue.
//!
//! An empty dequeue that completed before the horizon is discarded, unless a value that is still
//! queued was enqueued before it.
//!
//! Indeterminate dequeues are assigned to values by [`super::assign_unknown_dequeues`], and such a
//! pair is discarded like any other. Until the pair is discarded, its value counts as queued, since
//! another dequeue may yet return it.
//!
//! The method is ours. It costs O(n log n), plus O(n) per round of a fixed-point iteration.

use super::{Clock, Empty, Item, NEVER, NONE, Time, assign_unknown_dequeues, conclude, gather};
use crate::model::Call;
use crate::models::QueueOp;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Settled {
    /// There are duplicate values, or the result depends on the indeterminate dequeues.
    Undecided,
    /// The calls are not linearizable, whatever follows.
    Contradiction,
    /// For each call and each initial value, whether to discard it.
    Discard { calls: Vec<bool>, initial: Vec<bool> },
}

/// Checks the calls so far, sorted by invocation, and finds those to discard. Pending calls count
/// as indeterminate.
pub(crate) fn settle(
    calls: &[Call<QueueOp>],
    values: usize,
    initial: &[u32],
    horizon: u32,
) -> Settled {
    let clock = Clock { initial: initial.len() as u64 };
    let horizon = clock.time(horizon);
    let (mut items, empties, unknown) = match gather(calls, values, initial, clock) {
        Ok(gathered) => gathered,
        Err(None) => return Settled::Undecided,
        Err(Some(_)) => return Settled::Contradiction,
    };
    assign_unknown_dequeues(&mut items, &empties, &unknown, calls, clock);
    match conclude(items.clone(), empties.clone()) {
        Ok(Some(_)) => {}
        Ok(None) => return Settled::Undecided,
        Err(evidence) if !unknown.is_empty() && !evidence.all_dequeued(calls) => {
            return Settled::Undecided;
        }
        Err(_) => return Settled::Contradiction,
    }

    let deadline = Deadlines::of(&items, &empties);
    let is_gone = |item: &Item| match item.dequeue {
        NONE => false,
        _ if item.dequeue_completed != NEVER => item.dequeue_completed < horizon,
        // The dequeue is indeterminate, but later calls prove that the value was removed.
        _ => item.dequeue_invoked < horizon && deadline.by(item) < horizon,
    };
    let keeps = |queued_since: Time| {
        let is_settled =
            move |empty: &Empty| empty.completed_at < horizon && empty.invoked_at <= queued_since;
        let kept_empty = empties.iter().filter(|empty| !is_settled(empty));
        let covers_from = kept_empty.map(|empty| empty.invoked_at).min().unwrap_or(NEVER);
        let is_obsolete = move |item: &Item| {
            is_gone(item) && item.enqueue_invoked <= queued_since && item.last() < covers_from
        };
        (is_settled, is_obsolete)
    };
    // `queued_since` is the earliest enqueue completion among the retained values without a known
    // dequeue. The calls that prove such a value's removal must be retained too. That may retain
    // further values, so iterate to a fixed point.
    let mut queued_since = NEVER;
    let (is_settled, is_obsolete) = loop {
        let (is_settled, is_obsolete) = keeps(queued_since);
        let there =
            items.iter().filter(|item| item.dequeue_completed == NEVER && !is_obsolete(item));
        let since = there.map(|item| item.enqueue_completed).min().unwrap_or(NEVER);
        if since >= queued_since {
            break (is_settled, is_obsolete);
        }
        queued_since = since;
    };

    let mut over = vec![false; calls.len()];
    let mut gone = vec![false; initial.len()];
    for empty in empties.iter().filter(|empty| is_settled(empty)) {
        over[empty.call as usize] = true;
    }
    for item in items.iter().filter(|item| is_obsolete(item)) {
        over[item.dequeue as usize] = true;
        match item.enqueue {
            NONE => {
                let place = initial.iter().position(|&value| value == item.value);
                place.into_iter().for_each(|place| gone[place] = true);
            }
            enqueue => over[enqueue as usize] = true,
        }
    }
    Settled::Discard { calls: over, initial: gone }
}

/// Deadlines for the removal of values.
struct Deadlines {
    /// Sorted pairs `(invocation, deadline)`, one per empty dequeue and per enqueue of a dequeued
    /// value. All values enqueued before `invocation` must be removed by `deadline`.
    since: Vec<(Time, Time)>,
}

impl Deadlines {
    fn of(items: &[Item], empties: &[Empty]) -> Deadlines {
        let dequeued = items.iter().filter(|item| item.dequeue_completed != NEVER);
        let mut since: Vec<(Time, Time)> = dequeued
            .map(|item| (item.enqueue_invoked, item.dequeue_completed))
            .chain(empties.iter().map(|empty| (empty.invoked_at, empty.completed_at)))
            .collect();
        since.sort_unstable();
        for place in (1..since.len()).rev() {
            since[place - 1].1 = since[place - 1].1.min(since[place].1);
        }
        Deadlines { since }
    }

    /// The time by which this value must be removed.
    fn by(&self, item: &Item) -> Time {
        let later =
            self.since.partition_point(|(invoked_at, _)| *invoked_at <= item.enqueue_completed);
        self.since.get(later).map_or(NEVER, |(_, completed_at)| *completed_at)
    }
}
