//! Builds a linearization of a queue history that has no bad pattern, in O(n log n).
//!
//! Empty dequeues split the values into segments. Within a segment the values are sorted
//! topologically: a value may be next unless real time puts a remaining value's enqueue before its
//! enqueue, or a remaining value's dequeue before its dequeue. Each call is then placed as late as
//! the completions allow, with enqueues and dequeues both following the order of the values.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Empty, Item, NEVER, NONE, Time};

/// An order of the items' calls and the empty dequeues; `None` if none is found. `empties` must be
/// sorted by time.
pub(super) fn order(items: &[Item], empties: &[Empty]) -> Option<Vec<u32>> {
    let mut at: Vec<Time> = empties.iter().map(|empty| empty.at).collect();
    at.dedup();
    let mut segments: Vec<Vec<Item>> = vec![Vec::new(); at.len() + 1];
    for item in items {
        segments[at.partition_point(|&at| at <= item.first())].push(*item);
    }
    let mut steps = Vec::new();
    let mut row = Vec::new();
    let mut empty = empties.iter().peekable();
    for (place, segment) in segments.iter().enumerate() {
        row_of(segment, &mut row)?;
        while let Some(empty) = empty.next_if(|empty| at.get(place) == Some(&empty.at)) {
            steps.push((row.len(), empty));
        }
    }
    place_calls(&row, &steps)
}

/// Sorts a segment's items topologically, and appends them to `row`.
fn row_of(segment: &[Item], row: &mut Vec<Item>) -> Option<()> {
    let begins = row.len();
    // Nothing is dequeued before it was enqueued.
    let enqueued_by = |item: &Item| item.enqueue_completed.min(item.dequeue_completed);
    let dequeued_from = |item: &Item| item.dequeue_invoked.max(item.enqueue_invoked);
    let mut gone = vec![false; segment.len()];
    let heap = |key: &dyn Fn(&Item) -> Time| -> BinaryHeap<Reverse<(Time, usize)>> {
        segment.iter().enumerate().map(|(place, item)| Reverse((key(item), place))).collect()
    };
    let mut enqueued = heap(&enqueued_by);
    let mut dequeued = heap(&|item| item.dequeue_completed);
    let mut waiting = heap(&|item| item.enqueue_invoked);
    let mut ready: BinaryHeap<Reverse<(Time, usize)>> = BinaryHeap::new();
    let first = |heap: &mut BinaryHeap<Reverse<(Time, usize)>>, gone: &[bool]| {
        while heap.peek().is_some_and(|Reverse((_, place))| gone[*place]) {
            heap.pop();
        }
        heap.peek().map_or(NEVER, |Reverse((time, _))| *time)
    };
    while row.len() - begins < segment.len() {
        let (enqueued_first, dequeued_first) =
            (first(&mut enqueued, &gone), first(&mut dequeued, &gone));
        while let Some(&Reverse((invoked_at, place))) = waiting.peek()
            && invoked_at <= enqueued_first
        {
            waiting.pop();
            ready.push(Reverse((dequeued_from(&segment[place]), place)));
        }
        let Reverse((invoked_at, place)) = ready.pop()?;
        if invoked_at > dequeued_first {
            return None;
        }
        gone[place] = true;
        row.push(segment[place]);
    }
    Some(())
}

/// A call with a deadline, identified by its index among the sorted items or among the empty
/// dequeues.
#[derive(Clone, Copy)]
enum DueCall {
    Enqueue(usize),
    Dequeue(usize),
    Empty(usize),
}

/// Places each call as late as possible: at its own completion, or at the earlier completion of a
/// call that is ordered after it.
fn place_calls(row: &[Item], empties: &[(usize, &Empty)]) -> Option<Vec<u32>> {
    let mut deadline: Vec<(Time, DueCall)> = Vec::new();
    for (place, item) in row.iter().enumerate() {
        if item.enqueue_completed != NEVER && item.enqueue != NONE {
            deadline.push((item.enqueue_completed, DueCall::Enqueue(place)));
        }
        if item.dequeue != NONE {
            deadline.push((item.dequeue_completed, DueCall::Dequeue(place)));
        }
    }
    for (place, (_, empty)) in empties.iter().enumerate() {
        deadline.push((empty.completed_at, DueCall::Empty(place)));
    }
    deadline.sort_unstable_by_key(|(time, _)| *time);
    let mut placing = Placing { row, empties, enqueued: 0, dequeued: 0, emptied: 0, order: vec![] };
    for (_, deadline) in deadline {
        match deadline {
            DueCall::Enqueue(place) => placing.enqueue(place),
            DueCall::Dequeue(place) => placing.dequeue(place),
            DueCall::Empty(place) => placing.find_empty(place),
        }
    }
    Some(placing.order)
}

struct Placing<'a> {
    row: &'a [Item],
    /// Each empty dequeue, with the number of items before it.
    empties: &'a [(usize, &'a Empty)],
    enqueued: usize,
    dequeued: usize,
    emptied: usize,
    order: Vec<u32>,
}

impl Placing<'_> {
    fn enqueue(&mut self, last: usize) {
        while self.enqueued <= last {
            // First place the empty dequeues that precede this item.
            while let Some(&(before, _)) = self.empties.get(self.emptied)
                && before <= self.enqueued
            {
                self.find_empty(self.emptied);
            }
            if self.row[self.enqueued].enqueue != NONE {
                self.order.push(self.row[self.enqueued].enqueue);
            }
            self.enqueued += 1;
        }
    }

    fn dequeue(&mut self, last: usize) {
        while self.dequeued <= last {
            self.enqueue(self.dequeued);
            if self.row[self.dequeued].dequeue != NONE {
                self.order.push(self.row[self.dequeued].dequeue);
            }
            self.dequeued += 1;
        }
    }

    fn find_empty(&mut self, last: usize) {
        while self.emptied <= last {
            let (before, empty) = self.empties[self.emptied];
            if before > self.dequeued {
                self.dequeue(before - 1);
            }
            self.order.push(empty.call);
            self.emptied += 1;
        }
    }
}
