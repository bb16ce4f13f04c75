//! FIFO queues: the bad-pattern algorithm for unique values, in O(n log n). [`search()`] handles
//! duplicates.
//!
//! Sources: T. Henzinger, A. Sezgin and V. Vafeiadis, *Aspect-oriented linearizability proofs*
//! (CONCUR 2013), theorem 1; A. Bouajjani, M. Emmi, C. Enea and J. Hamza, *On reducing
//! linearizability to state reachability* (ICALP 2015), for a computable form of the last pattern.
//!
//! # Criterion
//!
//! Suppose that no value is enqueued twice, counting the initial contents and indeterminate
//! enqueues. With "before" meaning real-time precedence, the history is linearizable if and only if
//! it has none of these patterns:
//!
//! - A value is dequeued without an enqueue, twice, or before its enqueue.
//! - Value a is enqueued before b, and b is dequeued, but a is dequeued after b or never.
//! - An *empty dequeue* (one that returns nothing) has no instant at which the queue can be empty.
//!   A value is certainly in the queue from the first completion to the last invocation of its
//!   enqueue and dequeue; it *covers* that interval. An empty dequeue needs an uncovered instant.
//!
//! A `valid` verdict does not rely on the theorem: [`order`] builds a linearization, which is
//! replayed.
//!
//! # Indeterminate calls
//!
//! An indeterminate enqueue whose value was dequeued took effect, and has its completion at
//! infinity. Any other indeterminate enqueue is omitted, since a value that is never dequeued only
//! adds constraints.
//!
//! Indeterminate dequeues are assigned, in invocation order, to the values that must have been
//! removed, earliest deadline first. A linearization found this way is valid. A bad pattern counts
//! only if all its values have known dequeues, so that the pattern does not depend on the
//! assignment; otherwise the history is left undecided.

mod order;
mod search;
mod settle;
mod shrink;
mod waiting;

use crate::model::Call;
use crate::models::QueueOp;

pub(crate) use search::search;
pub(crate) use settle::{Settled, settle};
pub(crate) use shrink::{Part, shrink};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Linearizable, in this order.
    Valid(Vec<u32>),
    Violation(Evidence),
    /// The search must decide.
    Undecided,
}

/// A bad pattern: all calls on some values, and possibly an empty dequeue. Removing other values
/// from a linearization leaves a linearization, so the pattern refutes the whole history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// The calls, in the order of their invocations.
    pub(crate) calls: Vec<u32>,
    pub(crate) anomaly: Anomaly,
    /// The values involved.
    pub(crate) values: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Anomaly {
    /// The value was dequeued, but never enqueued.
    NeverEnqueued,
    /// The value was dequeued twice.
    DequeuedTwice,
    /// The value was dequeued before it was enqueued.
    DequeuedBefore,
    /// The first value was enqueued before the second, but not dequeued before it.
    Overtaken,
    /// The values cover the whole interval of an empty dequeue.
    NeverEmpty,
}

const NONE: u32 = u32::MAX;

/// A point in time. The initial contents are enqueued sequentially before all calls.
type Time = u64;
const NEVER: Time = u64::MAX;

/// An enqueued value and its two calls.
#[derive(Clone, Copy, Debug)]
struct Item {
    value: u32,
    /// `NONE` for an initial value, or for a value that was never dequeued.
    enqueue: u32,
    dequeue: u32,
    enqueue_invoked: Time,
    enqueue_completed: Time,
    /// `NEVER` if it was not dequeued.
    dequeue_invoked: Time,
    dequeue_completed: Time,
}

impl Item {
    /// The first completion: by then the value has certainly been enqueued.
    fn first(&self) -> Time {
        self.enqueue_completed.min(self.dequeue_completed)
    }

    /// The last invocation: until then the value has certainly not been dequeued.
    fn last(&self) -> Time {
        self.enqueue_invoked.max(self.dequeue_invoked)
    }
}

/// An empty dequeue.
#[derive(Clone, Copy, Debug)]
struct Empty {
    call: u32,
    invoked_at: Time,
    completed_at: Time,
    /// The first time at or after its invocation that no value covers.
    at: Time,
}

/// Checks the unrefined calls of one queue.
pub(crate) fn judge(calls: &[Call<QueueOp>], values: usize, initial: &[u32]) -> Decision {
    let clock = Clock { initial: initial.len() as u64 };
    let (mut items, empties, unknown) = match gather(calls, values, initial, clock) {
        Ok(gathered) => gathered,
        Err(None) => return Decision::Undecided,
        Err(Some(evidence)) => return Decision::Violation(evidence),
    };
    let has_unknown = !unknown.is_empty();
    if has_unknown {
        assign_unknown_dequeues(&mut items, &empties, &unknown, calls, clock);
    }
    match conclude(items, empties) {
        Ok(order) => match order.filter(|order| replays(calls, initial, order)) {
            Some(order) => Decision::Valid(order),
            None => Decision::Undecided,
        },
        // Another assignment of the indeterminate dequeues might avoid the pattern.
        Err(evidence) if has_unknown && !evidence.all_dequeued(calls) => Decision::Undecided,
        Err(evidence) => Decision::Violation(evidence),
    }
}

/// Converts positions to times, leaving room before them for the enqueues of the initial contents.
#[derive(Clone, Copy)]
struct Clock {
    initial: u64,
}

impl Clock {
    /// The time of an invocation at `position`.
    fn time(self, position: u32) -> Time {
        2 * (u64::from(position) + self.initial) + 2
    }

    fn invoked_at(self, call: &Call<QueueOp>) -> Time {
        self.time(call.invoked)
    }

    fn completed_at(self, call: &Call<QueueOp>) -> Time {
        if call.required { 2 * (u64::from(call.until) + self.initial) + 3 } else { NEVER }
    }
}

type Gathered = (Vec<Item>, Vec<Empty>, Vec<u32>);

/// Groups the calls by value. `Err(None)` if the values are not unique.
fn gather(
    calls: &[Call<QueueOp>],
    values: usize,
    initial: &[u32],
    clock: Clock,
) -> Result<Gathered, Option<Evidence>> {
    let mut items: Vec<Option<Item>> = vec![None; values];
    let mut empties = Vec::new();
    let mut unknown = Vec::new();
    let fresh = |value| Item {
        value,
        enqueue: NONE,
        dequeue: NONE,
        enqueue_invoked: 0,
        enqueue_completed: 0,
        dequeue_invoked: NEVER,
        dequeue_completed: NEVER,
    };

    for (place, &value) in (0_u64..).zip(initial) {
        let item =
            Item { enqueue_invoked: 2 * place, enqueue_completed: 2 * place + 1, ..fresh(value) };
        if items[value as usize].replace(item).is_some() {
            return Err(None);
        }
    }

    for (index, call) in (0_u32..).zip(calls) {
        let QueueOp::Enqueue(value) = call.op else { continue };
        let item = Item {
            enqueue: index,
            enqueue_invoked: clock.invoked_at(call),
            enqueue_completed: clock.completed_at(call),
            ..fresh(value)
        };
        if items[value as usize].replace(item).is_some() {
            return Err(None);
        }
    }

    for (index, call) in (0_u32..).zip(calls) {
        match call.op {
            QueueOp::Enqueue(_) => {}
            QueueOp::DequeueUnknown => unknown.push(index),
            QueueOp::Empty => {
                let (invoked_at, completed_at) = (clock.invoked_at(call), clock.completed_at(call));
                empties.push(Empty { call: index, invoked_at, completed_at, at: invoked_at });
            }
            QueueOp::Dequeue(value) => {
                let Some(item) = &mut items[value as usize] else {
                    return Err(Some(Evidence::about(value, calls, Anomaly::NeverEnqueued)));
                };
                if item.dequeue != NONE {
                    return Err(Some(Evidence::about(value, calls, Anomaly::DequeuedTwice)));
                }
                item.dequeue = index;
                item.dequeue_invoked = clock.invoked_at(call);
                item.dequeue_completed = clock.completed_at(call);
            }
        }
    }

    let mut items: Vec<Item> = items.into_iter().flatten().collect();
    items.retain(|item| item.enqueue_completed != NEVER || item.dequeue != NONE);
    Ok((items, empties, unknown))
}

/// Assigns indeterminate dequeues, in invocation order, to the values that must have been removed
/// but have no known dequeue.
fn assign_unknown_dequeues(
    items: &mut [Item],
    empties: &[Empty],
    unknown: &[u32],
    calls: &[Call<QueueOp>],
    clock: Clock,
) {
    // Compute the suffix minima of the deadlines. A value must be removed before the completion of
    // a later value's dequeue, or of a later empty dequeue.
    let mut deadline: Vec<(Time, Time)> = items
        .iter()
        .filter(|item| item.dequeue != NONE)
        .map(|item| (item.enqueue_invoked, item.dequeue_completed))
        .chain(empties.iter().map(|empty| (empty.invoked_at, empty.completed_at)))
        .collect();
    deadline.sort_unstable();
    for place in (1..deadline.len()).rev() {
        deadline[place - 1].1 = deadline[place - 1].1.min(deadline[place].1);
    }
    let mut blocking: Vec<(Time, usize)> = Vec::new();
    for (place, item) in items.iter().enumerate().filter(|(_, item)| item.dequeue == NONE) {
        let later =
            deadline.partition_point(|(invoked_at, _)| *invoked_at <= item.enqueue_completed);
        if let Some((_, completed_at)) = deadline.get(later) {
            blocking.push((*completed_at, place));
        }
    }
    blocking.sort_unstable();
    for (&(_, place), &index) in blocking.iter().zip(unknown) {
        items[place].dequeue = index;
        items[place].dequeue_invoked = clock.invoked_at(&calls[index as usize]);
    }
}

/// Finds a bad pattern, or else tries to build a linearization.
fn conclude(items: Vec<Item>, mut empties: Vec<Empty>) -> Result<Option<Vec<u32>>, Evidence> {
    if let Some(item) = items.iter().find(|item| item.dequeue_completed < item.enqueue_invoked) {
        return Err(Evidence::of(&[*item], None, Anomaly::DequeuedBefore));
    }
    if let Some((ahead, behind)) = overtaken(&items) {
        return Err(Evidence::of(&[ahead, behind], None, Anomaly::Overtaken));
    }
    let mut by_first: Vec<Item> = items.clone();
    by_first.retain(|item| item.first() < item.last());
    by_first.sort_unstable_by_key(Item::first);
    empties.sort_unstable_by_key(|empty| empty.invoked_at);
    let mut next = 0;
    let mut covered = 0;
    for empty in &mut empties {
        covered = covered.max(empty.invoked_at);
        while let Some(item) = by_first.get(next).filter(|item| item.first() < covered) {
            covered = covered.max(item.last());
            next += 1;
        }
        empty.at = covered;
        if covered > empty.completed_at {
            let cover = cover(&by_first, empty);
            return Err(Evidence::of(&cover, Some(empty.call), Anomaly::NeverEmpty));
        }
    }
    Ok(order::order(&items, &empties))
}

/// Two values of which the first was enqueued before the second, and dequeued after it or never.
fn overtaken(items: &[Item]) -> Option<(Item, Item)> {
    let mut by_completion: Vec<&Item> = items.iter().collect();
    by_completion.sort_unstable_by_key(|item| item.enqueue_completed);
    let mut by_invocation: Vec<&Item> = items.iter().filter(|item| item.dequeue != NONE).collect();
    by_invocation.sort_unstable_by_key(|item| item.enqueue_invoked);
    let mut ahead = by_completion.into_iter().peekable();
    let mut latest: Option<&Item> = None;
    for behind in by_invocation {
        while let Some(item) = ahead.next_if(|item| item.enqueue_completed < behind.enqueue_invoked)
        {
            if latest.is_none_or(|latest| latest.dequeue_invoked < item.dequeue_invoked) {
                latest = Some(item);
            }
        }
        if let Some(latest) =
            latest.filter(|latest| latest.dequeue_invoked > behind.dequeue_completed)
        {
            return Some((*latest, *behind));
        }
    }
    None
}

/// A greedy cover of an empty dequeue's interval by values.
fn cover(by_first: &[Item], empty: &Empty) -> Vec<Item> {
    let mut cover = Vec::new();
    let mut covered = empty.invoked_at;
    while covered <= empty.completed_at {
        let reaching = by_first.iter().take_while(|item| item.first() < covered);
        match reaching.max_by_key(|item| item.last()) {
            Some(item) if item.last() > covered => {
                covered = item.last();
                cover.push(*item);
            }
            _ => break,
        }
    }
    cover
}

impl Evidence {
    fn all_dequeued(&self, calls: &[Call<QueueOp>]) -> bool {
        let dequeues = |value: u32| {
            self.calls.iter().any(|&call| calls[call as usize].op == QueueOp::Dequeue(value))
        };
        self.values.iter().all(|&value| dequeues(value))
    }

    fn about(value: u32, calls: &[Call<QueueOp>], anomaly: Anomaly) -> Evidence {
        let ops = [QueueOp::Enqueue(value), QueueOp::Dequeue(value)];
        let of_value = (0_u32..).zip(calls).filter(|(_, call)| ops.contains(&call.op));
        let calls = of_value.map(|(index, _)| index).collect();
        Evidence { calls, anomaly, values: vec![value] }
    }

    fn of(items: &[Item], empty: Option<u32>, anomaly: Anomaly) -> Evidence {
        let mut calls: Vec<u32> =
            items.iter().flat_map(|item| [item.enqueue, item.dequeue]).chain(empty).collect();
        calls.retain(|&call| call != NONE);
        calls.sort_unstable();
        Evidence { calls, anomaly, values: items.iter().map(|item| item.value).collect() }
    }
}

/// Whether `order` is a linearization that includes every required call.
pub(crate) fn replays(calls: &[Call<QueueOp>], initial: &[u32], order: &[u32]) -> bool {
    let mut queue: std::collections::VecDeque<u32> = initial.iter().copied().collect();
    let mut placed = vec![false; calls.len()];
    let mut last_invocation = 0;
    for &index in order {
        let call = &calls[index as usize];
        if std::mem::replace(&mut placed[index as usize], true)
            || call.required && call.until < last_invocation
        {
            return false;
        }
        last_invocation = last_invocation.max(call.invoked);
        let fits = match call.op {
            QueueOp::Enqueue(value) => {
                queue.push_back(value);
                true
            }
            QueueOp::Dequeue(value) => queue.pop_front() == Some(value),
            QueueOp::Empty => queue.is_empty(),
            QueueOp::DequeueUnknown => {
                queue.pop_front();
                true
            }
        };
        if !fits {
            return false;
        }
    }
    calls.iter().zip(placed).all(|(call, placed)| placed || !call.required)
}
