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
//! - An *empty dequeue* (one that returns nothing) is covered by values. A value must be in the
//!   queue from the first completion to the last invocation of its two calls, and an empty dequeue
//!   needs an instant outside all those intervals.
//!
//! A `valid` verdict does not rely on the theorem: [`order`] builds a linearization, which is
//! replayed.
//!
//! # Indeterminate calls
//!
//! An indeterminate enqueue whose value was dequeued took effect, and has its completion at
//! infinity. Any other is omitted, since a value that is never dequeued only adds constraints.
//!
//! Indeterminate dequeues are assigned, in invocation order, to the values that must have been
//! removed, earliest deadline first. A linearization found this way is valid. A bad pattern counts
//! only if all its values have known dequeues, so that no assignment affects it; otherwise the
//! history is left undecided.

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
pub(crate) enum Answer {
    /// Linearizable, in this order.
    Valid(Vec<u32>),
    Violation(Evidence),
    /// The search must decide.
    Undecided,
}

/// A bad pattern: all calls on some values, and possibly an empty dequeue. Removing other values
/// from a linearization leaves a linearization, so it refutes the whole history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// The calls, in the order of their invocations.
    pub(crate) calls: Vec<u32>,
    pub(crate) fault: Fault,
    /// The values involved.
    pub(crate) values: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The value was dequeued, but never enqueued.
    NeverEnqueued,
    /// It was dequeued twice.
    DequeuedTwice,
    /// It was dequeued before it was enqueued.
    DequeuedBefore,
    /// The first value was enqueued before the second, but not dequeued before it.
    Overtaken,
    /// The values cover the whole interval of an empty dequeue.
    NeverEmpty,
}

const NONE: u32 = u32::MAX;

/// A point in time. The initial contents are enqueued sequentially before all calls.
type Moment = u64;
const NEVER: Moment = u64::MAX;

/// An enqueued value and its two calls.
#[derive(Clone, Copy, Debug)]
struct Item {
    value: u32,
    /// `NONE` for an initial value, or for a value that was never dequeued.
    enqueue: u32,
    dequeue: u32,
    enqueue_begun: Moment,
    enqueue_done: Moment,
    /// `NEVER` if it was not dequeued.
    dequeue_begun: Moment,
    dequeue_done: Moment,
}

impl Item {
    /// The first completion: by then the value has certainly been enqueued.
    fn first(&self) -> Moment {
        self.enqueue_done.min(self.dequeue_done)
    }

    /// The last invocation: until then the value has certainly not been dequeued.
    fn last(&self) -> Moment {
        self.enqueue_begun.max(self.dequeue_begun)
    }
}

/// An empty dequeue.
#[derive(Clone, Copy, Debug)]
struct Empty {
    call: u32,
    begun: Moment,
    done: Moment,
    /// The first time at or after its invocation that no value covers.
    at: Moment,
}

/// Checks the unrefined calls of one queue.
pub(crate) fn judge(calls: &[Call<QueueOp>], values: usize, initial: &[u32]) -> Answer {
    let clock = Clock { initial: initial.len() as u64 };
    let (mut items, empties, unseen) = match gather(calls, values, initial, clock) {
        Ok(gathered) => gathered,
        Err(None) => return Answer::Undecided,
        Err(Some(evidence)) => return Answer::Violation(evidence),
    };
    let some_unseen = !unseen.is_empty();
    if some_unseen {
        take_unseen(&mut items, &empties, &unseen, calls, clock);
    }
    match conclude(items, empties) {
        Ok(order) => match order.filter(|order| replays(calls, initial, order)) {
            Some(order) => Answer::Valid(order),
            None => Answer::Undecided,
        },
        // Another assignment of the indeterminate dequeues might avoid the pattern.
        Err(evidence) if some_unseen && !evidence.all_dequeued(calls) => Answer::Undecided,
        Err(evidence) => Answer::Violation(evidence),
    }
}

/// Converts positions to times that follow those of the initial contents.
#[derive(Clone, Copy)]
struct Clock {
    initial: u64,
}

impl Clock {
    /// The time of an invocation at `position`.
    fn moment(self, position: u32) -> Moment {
        2 * (u64::from(position) + self.initial) + 2
    }

    fn begun(self, call: &Call<QueueOp>) -> Moment {
        self.moment(call.invoked)
    }

    fn done(self, call: &Call<QueueOp>) -> Moment {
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
    let mut unseen = Vec::new();
    let fresh = |value| Item {
        value,
        enqueue: NONE,
        dequeue: NONE,
        enqueue_begun: 0,
        enqueue_done: 0,
        dequeue_begun: NEVER,
        dequeue_done: NEVER,
    };
    for (place, &value) in (0_u64..).zip(initial) {
        let item = Item { enqueue_begun: 2 * place, enqueue_done: 2 * place + 1, ..fresh(value) };
        if items[value as usize].replace(item).is_some() {
            return Err(None);
        }
    }
    for (index, call) in (0_u32..).zip(calls) {
        let QueueOp::Enqueue(value) = call.op else { continue };
        let item = Item {
            enqueue: index,
            enqueue_begun: clock.begun(call),
            enqueue_done: clock.done(call),
            ..fresh(value)
        };
        if items[value as usize].replace(item).is_some() {
            return Err(None);
        }
    }
    for (index, call) in (0_u32..).zip(calls) {
        match call.op {
            QueueOp::Enqueue(_) => {}
            QueueOp::DequeueUnseen => unseen.push(index),
            QueueOp::Empty => {
                let (begun, done) = (clock.begun(call), clock.done(call));
                empties.push(Empty { call: index, begun, done, at: begun });
            }
            QueueOp::Dequeue(value) => {
                let Some(item) = &mut items[value as usize] else {
                    return Err(Some(Evidence::about(value, calls, Fault::NeverEnqueued)));
                };
                if item.dequeue != NONE {
                    return Err(Some(Evidence::about(value, calls, Fault::DequeuedTwice)));
                }
                item.dequeue = index;
                item.dequeue_begun = clock.begun(call);
                item.dequeue_done = clock.done(call);
            }
        }
    }
    let mut items: Vec<Item> = items.into_iter().flatten().collect();
    items.retain(|item| item.enqueue_done != NEVER || item.dequeue != NONE);
    Ok((items, empties, unseen))
}

/// Assigns indeterminate dequeues, in invocation order, to the values that must have been removed
/// but have no known dequeue.
fn take_unseen(
    items: &mut [Item],
    empties: &[Empty],
    unseen: &[u32],
    calls: &[Call<QueueOp>],
    clock: Clock,
) {
    // Suffix minima of deadlines: a value must be removed before the completion of a later value's
    // dequeue, or of a later empty dequeue.
    let mut due: Vec<(Moment, Moment)> = items
        .iter()
        .filter(|item| item.dequeue != NONE)
        .map(|item| (item.enqueue_begun, item.dequeue_done))
        .chain(empties.iter().map(|empty| (empty.begun, empty.done)))
        .collect();
    due.sort_unstable();
    for place in (1..due.len()).rev() {
        due[place - 1].1 = due[place - 1].1.min(due[place].1);
    }
    let mut blocking: Vec<(Moment, usize)> = Vec::new();
    for (place, item) in items.iter().enumerate().filter(|(_, item)| item.dequeue == NONE) {
        let later = due.partition_point(|(begun, _)| *begun <= item.enqueue_done);
        if let Some((_, done)) = due.get(later) {
            blocking.push((*done, place));
        }
    }
    blocking.sort_unstable();
    for (&(_, place), &index) in blocking.iter().zip(unseen) {
        items[place].dequeue = index;
        items[place].dequeue_begun = clock.begun(&calls[index as usize]);
    }
}

/// Finds a bad pattern, or else tries to build a linearization.
fn conclude(items: Vec<Item>, mut empties: Vec<Empty>) -> Result<Option<Vec<u32>>, Evidence> {
    if let Some(item) = items.iter().find(|item| item.dequeue_done < item.enqueue_begun) {
        return Err(Evidence::of(&[*item], None, Fault::DequeuedBefore));
    }
    if let Some((ahead, behind)) = overtaken(&items) {
        return Err(Evidence::of(&[ahead, behind], None, Fault::Overtaken));
    }
    let mut by_first: Vec<Item> = items.clone();
    by_first.retain(|item| item.first() < item.last());
    by_first.sort_unstable_by_key(Item::first);
    empties.sort_unstable_by_key(|empty| empty.begun);
    let mut next = 0;
    let mut covered = 0;
    for empty in &mut empties {
        covered = covered.max(empty.begun);
        while let Some(item) = by_first.get(next).filter(|item| item.first() < covered) {
            covered = covered.max(item.last());
            next += 1;
        }
        empty.at = covered;
        if covered > empty.done {
            let cover = cover(&by_first, empty);
            return Err(Evidence::of(&cover, Some(empty.call), Fault::NeverEmpty));
        }
    }
    Ok(order::order(&items, &empties))
}

/// Two values of which the first was enqueued before the second, and dequeued after it or never.
fn overtaken(items: &[Item]) -> Option<(Item, Item)> {
    let mut by_done: Vec<&Item> = items.iter().collect();
    by_done.sort_unstable_by_key(|item| item.enqueue_done);
    let mut by_begun: Vec<&Item> = items.iter().filter(|item| item.dequeue != NONE).collect();
    by_begun.sort_unstable_by_key(|item| item.enqueue_begun);
    let mut ahead = by_done.into_iter().peekable();
    let mut latest: Option<&Item> = None;
    for behind in by_begun {
        while let Some(item) = ahead.next_if(|item| item.enqueue_done < behind.enqueue_begun) {
            if latest.is_none_or(|latest| latest.dequeue_begun < item.dequeue_begun) {
                latest = Some(item);
            }
        }
        if let Some(latest) = latest.filter(|latest| latest.dequeue_begun > behind.dequeue_done) {
            return Some((*latest, *behind));
        }
    }
    None
}

/// A greedy cover of an empty dequeue's interval by values.
fn cover(by_first: &[Item], empty: &Empty) -> Vec<Item> {
    let mut cover = Vec::new();
    let mut covered = empty.begun;
    while covered <= empty.done {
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

    fn about(value: u32, calls: &[Call<QueueOp>], fault: Fault) -> Evidence {
        let ops = [QueueOp::Enqueue(value), QueueOp::Dequeue(value)];
        let of_value = (0_u32..).zip(calls).filter(|(_, call)| ops.contains(&call.op));
        let calls = of_value.map(|(index, _)| index).collect();
        Evidence { calls, fault, values: vec![value] }
    }

    fn of(items: &[Item], empty: Option<u32>, fault: Fault) -> Evidence {
        let mut calls: Vec<u32> =
            items.iter().flat_map(|item| [item.enqueue, item.dequeue]).chain(empty).collect();
        calls.retain(|&call| call != NONE);
        calls.sort_unstable();
        Evidence { calls, fault, values: items.iter().map(|item| item.value).collect() }
    }
}

/// Whether `order` is a linearization that includes every required call.
pub(crate) fn replays(calls: &[Call<QueueOp>], initial: &[u32], order: &[u32]) -> bool {
    let mut queue: std::collections::VecDeque<u32> = initial.iter().copied().collect();
    let mut placed = vec![false; calls.len()];
    let mut begun_last = 0;
    for &index in order {
        let call = &calls[index as usize];
        if std::mem::replace(&mut placed[index as usize], true)
            || call.required && call.until < begun_last
        {
            return false;
        }
        begun_last = begun_last.max(call.invoked);
        let fits = match call.op {
            QueueOp::Enqueue(value) => {
                queue.push_back(value);
                true
            }
            QueueOp::Dequeue(value) => queue.pop_front() == Some(value),
            QueueOp::Empty => queue.is_empty(),
            QueueOp::DequeueUnseen => {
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
