//! An exact backtracking search for queues with duplicate values.
//!
//! The algorithm is ours. It is near-linear on most histories, and exponential at worst.
//!
//! # Search by queue order
//!
//! The search enumerates the values in queue order, not the events in time order. One *step* pairs
//! the next value's enqueue and dequeue. A sequence of steps extends to a linearization if and only
//! if, at each step:
//!
//! - no unplaced call completed before the enqueue was invoked; and
//! - no unplaced dequeue, empty or not, completed before the dequeue was invoked.
//!
//! Each call can then take effect as soon as it and its predecessors have been invoked. An empty
//! dequeue fits between two steps if no unplaced call completed before it or any placed call was
//! invoked. Values that are never dequeued go last.
//!
//! A wrong choice thus fails among the calls concurrent with it. A search in time order would
//! notice only when the values are dequeued, perhaps thousands of operations later.
//!
//! # Pruning
//!
//! Invariant: an enabled call stays enabled, since the set of unplaced calls only shrinks. Hence:
//!
//! - Of equal enabled calls, the one with the earliest completion is used. Swapping two equal calls
//!   in a linearization gives another linearization.
//! - A step is taken without branching, unless an equal call with an earlier completion is not yet
//!   enabled, or the step would block an empty dequeue. Unique values never branch.
//! - An indeterminate dequeue is used only to remove a value that blocks all others.
//! - An empty dequeue is placed as soon as it is enabled.
//!
//! Dead ends are memoised.

use rustc_hash::FxHashSet;

use super::waiting::{Entry, Waiting};
use super::{Clock, Moment, NEVER, NONE};
use crate::budget::{Exhausted, Meter};
use crate::model::Call;
use crate::models::QueueOp;

/// A linearization, or `None` if there is none. `values` is the number of interned values.
pub(crate) fn search(
    calls: &[Call<QueueOp>],
    values: usize,
    initial: &[u32],
    meter: &mut Meter<'_>,
) -> Result<Option<Vec<u32>>, Exhausted> {
    let mut row = Row::new(calls, values, initial);
    Ok(row.complete(meter)?.then(|| row.order()))
}

/// One step. Calls are identified by their indexes in [`Waiting`].
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A value is enqueued and dequeued.
    Pass { enqueue: u32, dequeue: u32 },
    /// A value is enqueued, and removed by an indeterminate dequeue.
    PassUnseen { enqueue: u32 },
    /// An empty dequeue.
    FindEmpty { empty: u32 },
}

/// The steps so far, and the unplaced calls.
struct Row {
    enqueues: Waiting,
    /// Dequeues with a known value.
    dequeues: Waiting,
    empties: Waiting,
    /// Indeterminate dequeues; the first `unknown_placed` are placed.
    unseen: Vec<Entry>,
    unseen_placed: usize,
    /// Each step, with the previous `last_invocation` for backtracking.
    steps: Vec<(Step, Moment)>,
    /// The last invocation of any placed call.
    begun_last: Moment,
}

/// A backtracking point.
struct Choice {
    /// How many steps were taken before it.
    steps: usize,
    /// The remaining alternatives, the most promising last.
    untried: Vec<Step>,
    signature: Vec<u32>,
}

impl Row {
    fn new(calls: &[Call<QueueOp>], values: usize, initial: &[u32]) -> Row {
        let clock = Clock { initial: initial.len() as u64 };
        let (mut enqueues, mut dequeues) = (Vec::new(), Vec::new());
        let (mut empties, mut unseen) = (Vec::new(), Vec::new());
        for (place, &value) in (0_u64..).zip(initial) {
            enqueues.push(Entry { value, begun: 2 * place, done: 2 * place + 1, call: NONE });
        }
        for (index, call) in (0_u32..).zip(calls) {
            let (line, value) = match call.op {
                QueueOp::Enqueue(value) => (&mut enqueues, value),
                QueueOp::Dequeue(value) => (&mut dequeues, value),
                QueueOp::Empty => (&mut empties, 0),
                QueueOp::DequeueUnseen => (&mut unseen, 0),
            };
            line.push(Entry {
                value,
                begun: clock.begun(call),
                done: clock.done(call),
                call: index,
            });
        }
        Row {
            enqueues: Waiting::new(enqueues, values),
            dequeues: Waiting::new(dequeues, values),
            empties: Waiting::new(empties, 1),
            unseen,
            unseen_placed: 0,
            steps: Vec::new(),
            begun_last: 0,
        }
    }

    /// Returns whether all required dequeues can be placed.
    fn complete(&mut self, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        let mut choices: Vec<Choice> = Vec::new();
        let mut led_nowhere: FxHashSet<Vec<u32>> = FxHashSet::default();
        let mut bytes = 0;
        loop {
            meter.step()?;
            self.find_empty();
            if self.dequeues.due() == NEVER && self.empties.due() == NEVER {
                return Ok(true);
            }
            let mut untried = Vec::new();
            if let Some(step) = self.next(&mut untried) {
                self.take(step);
                continue;
            }
            let signature = self.signature();
            if !led_nowhere.contains(&signature) {
                bytes += 64 + 4 * signature.len() as u64;
                choices.push(Choice { steps: self.steps.len(), untried, signature });
                meter.hold(bytes)?;
            }
            // Backtrack to the latest choice with an untried alternative.
            let step = loop {
                let Some(choice) = choices.last_mut() else { return Ok(false) };
                while self.steps.len() > choice.steps {
                    self.take_back();
                }
                if let Some(step) = choice.untried.pop() {
                    break step;
                }
                led_nowhere.extend(choices.pop().map(|choice| choice.signature));
            };
            self.take(step);
        }
    }

    /// A step that needs no branching. If there is none, adds the candidates to `alternatives`.
    fn next(&self, perhaps: &mut Vec<Step>) -> Option<Step> {
        let in_time = self.dequeues.due().min(self.empties.due());
        let enqueued_by = self.enqueues.due();
        let first_empty = self.empties.first_begun();
        let first_empty = first_empty.map_or(NEVER, |empty| self.empties.entry(empty).begun);
        let mut choices: Vec<(Moment, Step)> = Vec::new();
        let mut values: Vec<u32> = Vec::new();
        for waiting in self.dequeues.iter() {
            let Entry { value, begun, done, .. } = *self.dequeues.entry(waiting);
            if begun > in_time {
                break;
            }
            if done == NEVER || values.contains(&value) {
                continue;
            }
            values.push(value);
            let (Some(dequeue), Some(enqueue)) = (
                first_of_equals(&self.dequeues, value, in_time),
                first_of_equals(&self.enqueues, value, in_time.min(enqueued_by)),
            ) else {
                continue;
            };
            let step = Step::Pass { enqueue: enqueue.index, dequeue: dequeue.index };
            let begun = self.dequeues.entry(dequeue.index).begun;
            let keeps_none_back =
                begun < first_empty || begun < self.enqueues.due_besides(enqueue.index);
            if dequeue.for_good && enqueue.for_good && keeps_none_back {
                return Some(step);
            }
            choices.push((self.dequeues.entry(dequeue.index).done, step));
        }
        choices.sort_unstable_by_key(|(done, _)| std::cmp::Reverse(*done));
        perhaps.extend(self.remove_first_due(in_time));
        perhaps.extend(choices.into_iter().map(|(_, step)| step));
        None
    }

    /// A step that removes the blocking value with an optional dequeue.
    fn remove_first_due(&self, in_time: Moment) -> Option<Step> {
        let enqueue = self.enqueues.first_due()?;
        let Entry { value, begun, .. } = *self.enqueues.entry(enqueue);
        if begun > in_time {
            return None;
        }
        let dequeue = self.dequeues.of_value(value).find(|&dequeue| {
            let entry = self.dequeues.entry(dequeue);
            entry.done == NEVER && entry.begun < in_time
        });
        if let Some(dequeue) = dequeue {
            return Some(Step::Pass { enqueue, dequeue });
        }
        let must_go = self
            .dequeues
            .of_value(value)
            .filter(|&dequeue| self.dequeues.entry(dequeue).done != NEVER)
            .count();
        let unseen = self.unseen.get(self.unseen_placed)?;
        (unseen.begun < in_time && self.enqueues.of_value(value).count() > must_go)
            .then_some(Step::PassUnseen { enqueue })
    }

    /// Places all enabled empty dequeues.
    fn find_empty(&mut self) {
        while let Some(empty) = self.empties.first_begun() {
            let begun = self.empties.entry(empty).begun;
            if begun > self.dequeues.due()
                || begun > self.empties.due()
                || begun.max(self.begun_last) > self.enqueues.due()
            {
                break;
            }
            self.take(Step::FindEmpty { empty });
        }
    }

    fn take(&mut self, step: Step) {
        self.steps.push((step, self.begun_last));
        let mut place = |line: &mut Waiting, index: u32| {
            line.place(index);
            self.begun_last = self.begun_last.max(line.entry(index).begun);
        };
        match step {
            Step::Pass { enqueue, dequeue } => {
                place(&mut self.enqueues, enqueue);
                place(&mut self.dequeues, dequeue);
            }
            Step::PassUnseen { enqueue } => {
                place(&mut self.enqueues, enqueue);
                self.begun_last = self.begun_last.max(self.unseen[self.unseen_placed].begun);
                self.unseen_placed += 1;
            }
            Step::FindEmpty { empty } => place(&mut self.empties, empty),
        }
    }

    fn take_back(&mut self) {
        let Some((step, begun_last)) = self.steps.pop() else { return };
        self.begun_last = begun_last;
        match step {
            Step::Pass { enqueue, dequeue } => {
                self.dequeues.displace(dequeue);
                self.enqueues.displace(enqueue);
            }
            Step::PassUnseen { enqueue } => {
                self.unseen_placed -= 1;
                self.enqueues.displace(enqueue);
            }
            Step::FindEmpty { empty } => self.empties.displace(empty),
        }
    }

    /// A memoisation key for the set of placed calls. It lists only the unplaced calls invoked
    /// before the next deadline, since no later call is placed.
    fn signature(&self) -> Vec<u32> {
        let mut signature = vec![self.unseen_placed as u32];
        for line in [&self.enqueues, &self.dequeues, &self.empties] {
            let due = line.due();
            signature.push(line.first_due().unwrap_or(NONE));
            signature.extend(line.iter().take_while(|&index| line.entry(index).begun < due));
            signature.push(NONE);
        }
        signature
    }

    /// The linearization. Each call takes effect as soon as it and its predecessors have been
    /// invoked.
    fn order(&self) -> Vec<u32> {
        let mut order = Vec::new();
        // The calls since the last empty dequeue, with their linearization points.
        let mut stretch: Vec<(Moment, u32)> = Vec::new();
        let mut close = |stretch: &mut Vec<(Moment, u32)>| {
            stretch.sort_by_key(|(moment, _)| *moment);
            order.extend(stretch.drain(..).map(|(_, call)| call).filter(|&call| call != NONE));
        };
        let (mut enqueued, mut dequeued) = (0, 0);
        let mut unseen = self.unseen.iter();
        for &(step, _) in &self.steps {
            let (enqueue, dequeue) = match step {
                Step::Pass { enqueue, dequeue } => (enqueue, Some(self.dequeues.entry(dequeue))),
                Step::PassUnseen { enqueue } => (enqueue, unseen.next()),
                Step::FindEmpty { empty } => {
                    let empty = self.empties.entry(empty);
                    let now = enqueued.max(dequeued).max(empty.begun);
                    (enqueued, dequeued) = (now, now);
                    close(&mut stretch);
                    stretch.push((now, empty.call));
                    close(&mut stretch);
                    continue;
                }
            };
            let enqueue = self.enqueues.entry(enqueue);
            enqueued = enqueued.max(enqueue.begun);
            stretch.push((enqueued, enqueue.call));
            if let Some(dequeue) = dequeue {
                dequeued = dequeued.max(enqueued).max(dequeue.begun);
                stretch.push((dequeued, dequeue.call));
            }
        }
        for left in self.enqueues.iter().map(|left| self.enqueues.entry(left)) {
            if left.done != NEVER {
                enqueued = enqueued.max(left.begun);
                stretch.push((enqueued, left.call));
            }
        }
        close(&mut stretch);
        order
    }
}

/// The call chosen among equal ones.
struct First {
    index: u32,
    /// Whether it remains the first to complete when more of them are enabled.
    for_good: bool,
}

/// Of the calls on `value` invoked by `in_time`, the one that completes first.
fn first_of_equals(line: &Waiting, value: u32, in_time: Moment) -> Option<First> {
    let mut first: Option<u32> = None;
    for index in line.of_value(value) {
        let entry = line.entry(index);
        let Some(known) = first else {
            if entry.begun > in_time {
                return None;
            }
            first = Some(index);
            continue;
        };
        let known_done = line.entry(known).done;
        if entry.begun > known_done {
            break;
        }
        if entry.done < known_done {
            if entry.begun > in_time {
                return Some(First { index: known, for_good: false });
            }
            first = Some(index);
        }
    }
    first.map(|index| First { index, for_good: true })
}
