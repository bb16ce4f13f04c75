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
//! dequeue fits between two steps if it and all placed calls were invoked before any unplaced call
//! completed. Values that are never dequeued go last.
//!
//! The search thus detects a wrong choice while it is still placing the calls concurrent with that
//! choice. A search in time order would detect the mistake only when the values are dequeued,
//! perhaps thousands of operations later.
//!
//! # Pruning
//!
//! A call is *enabled* if the conditions above allow it to be placed next. An enabled call stays
//! enabled, since the set of unplaced calls only shrinks. Hence:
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
use super::{Clock, NEVER, NONE, Time};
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
    PassUnknown { enqueue: u32 },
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
    unknown: Vec<Entry>,
    unknown_placed: usize,
    /// Each step, with the previous `last_invocation` for backtracking.
    steps: Vec<(Step, Time)>,
    /// The last invocation of any placed call.
    last_invocation: Time,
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
        let (mut empties, mut unknown) = (Vec::new(), Vec::new());
        for (place, &value) in (0_u64..).zip(initial) {
            enqueues.push(Entry {
                value,
                invoked_at: 2 * place,
                completed_at: 2 * place + 1,
                call: NONE,
            });
        }
        for (index, call) in (0_u32..).zip(calls) {
            let (line, value) = match call.op {
                QueueOp::Enqueue(value) => (&mut enqueues, value),
                QueueOp::Dequeue(value) => (&mut dequeues, value),
                QueueOp::Empty => (&mut empties, 0),
                QueueOp::DequeueUnknown => (&mut unknown, 0),
            };
            line.push(Entry {
                value,
                invoked_at: clock.invoked_at(call),
                completed_at: clock.completed_at(call),
                call: index,
            });
        }
        Row {
            enqueues: Waiting::new(enqueues, values),
            dequeues: Waiting::new(dequeues, values),
            empties: Waiting::new(empties, 1),
            unknown,
            unknown_placed: 0,
            steps: Vec::new(),
            last_invocation: 0,
        }
    }

    /// Returns whether all required dequeues can be placed.
    fn complete(&mut self, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        let mut choices: Vec<Choice> = Vec::new();
        let mut dead_ends: FxHashSet<Vec<u32>> = FxHashSet::default();
        let mut bytes = 0;
        loop {
            meter.step()?;
            self.find_empty();
            if self.dequeues.deadline() == NEVER && self.empties.deadline() == NEVER {
                return Ok(true);
            }
            let mut untried = Vec::new();
            if let Some(step) = self.next(&mut untried) {
                self.take(step);
                continue;
            }
            let signature = self.signature();
            if !dead_ends.contains(&signature) {
                bytes += 64 + 4 * signature.len() as u64;
                choices.push(Choice { steps: self.steps.len(), untried, signature });
                meter.hold(bytes)?;
            }
            // Backtrack to the latest choice with an untried alternative.
            let step = loop {
                let Some(choice) = choices.last_mut() else { return Ok(false) };
                while self.steps.len() > choice.steps {
                    self.undo();
                }
                if let Some(step) = choice.untried.pop() {
                    break step;
                }
                dead_ends.extend(choices.pop().map(|choice| choice.signature));
            };
            self.take(step);
        }
    }

    /// A step that needs no branching. If there is none, adds the candidates to `alternatives`.
    fn next(&self, alternatives: &mut Vec<Step>) -> Option<Step> {
        let in_time = self.dequeues.deadline().min(self.empties.deadline());
        let enqueued_by = self.enqueues.deadline();
        let first_empty = self.empties.first_invoked();
        let first_empty = first_empty.map_or(NEVER, |empty| self.empties.entry(empty).invoked_at);
        let mut choices: Vec<(Time, Step)> = Vec::new();
        let mut values: Vec<u32> = Vec::new();
        for waiting in self.dequeues.iter() {
            let Entry { value, invoked_at, completed_at, .. } = *self.dequeues.entry(waiting);
            if invoked_at > in_time {
                break;
            }
            if completed_at == NEVER || values.contains(&value) {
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
            let invoked_at = self.dequeues.entry(dequeue.index).invoked_at;
            let blocks_nothing = invoked_at < first_empty
                || invoked_at < self.enqueues.deadline_besides(enqueue.index);
            if dequeue.is_final && enqueue.is_final && blocks_nothing {
                return Some(step);
            }
            choices.push((self.dequeues.entry(dequeue.index).completed_at, step));
        }
        choices.sort_unstable_by_key(|(completed_at, _)| std::cmp::Reverse(*completed_at));
        alternatives.extend(self.remove_blocker(in_time));
        alternatives.extend(choices.into_iter().map(|(_, step)| step));
        None
    }

    /// A step that uses an optional dequeue to remove the blocking value: the one whose unplaced
    /// enqueue completes first.
    fn remove_blocker(&self, in_time: Time) -> Option<Step> {
        let enqueue = self.enqueues.most_urgent()?;
        let Entry { value, invoked_at, .. } = *self.enqueues.entry(enqueue);
        if invoked_at > in_time {
            return None;
        }
        let dequeue = self.dequeues.of_value(value).find(|&dequeue| {
            let entry = self.dequeues.entry(dequeue);
            entry.completed_at == NEVER && entry.invoked_at < in_time
        });
        if let Some(dequeue) = dequeue {
            return Some(Step::Pass { enqueue, dequeue });
        }
        let must_go = self
            .dequeues
            .of_value(value)
            .filter(|&dequeue| self.dequeues.entry(dequeue).completed_at != NEVER)
            .count();
        let unknown = self.unknown.get(self.unknown_placed)?;
        (unknown.invoked_at < in_time && self.enqueues.of_value(value).count() > must_go)
            .then_some(Step::PassUnknown { enqueue })
    }

    /// Places all enabled empty dequeues.
    fn find_empty(&mut self) {
        while let Some(empty) = self.empties.first_invoked() {
            let invoked_at = self.empties.entry(empty).invoked_at;
            if invoked_at > self.dequeues.deadline()
                || invoked_at > self.empties.deadline()
                || invoked_at.max(self.last_invocation) > self.enqueues.deadline()
            {
                break;
            }
            self.take(Step::FindEmpty { empty });
        }
    }

    fn take(&mut self, step: Step) {
        self.steps.push((step, self.last_invocation));
        let mut place = |line: &mut Waiting, index: u32| {
            line.place(index);
            self.last_invocation = self.last_invocation.max(line.entry(index).invoked_at);
        };
        match step {
            Step::Pass { enqueue, dequeue } => {
                place(&mut self.enqueues, enqueue);
                place(&mut self.dequeues, dequeue);
            }
            Step::PassUnknown { enqueue } => {
                place(&mut self.enqueues, enqueue);
                self.last_invocation =
                    self.last_invocation.max(self.unknown[self.unknown_placed].invoked_at);
                self.unknown_placed += 1;
            }
            Step::FindEmpty { empty } => place(&mut self.empties, empty),
        }
    }

    fn undo(&mut self) {
        let Some((step, last_invocation)) = self.steps.pop() else { return };
        self.last_invocation = last_invocation;
        match step {
            Step::Pass { enqueue, dequeue } => {
                self.dequeues.unplace(dequeue);
                self.enqueues.unplace(enqueue);
            }
            Step::PassUnknown { enqueue } => {
                self.unknown_placed -= 1;
                self.enqueues.unplace(enqueue);
            }
            Step::FindEmpty { empty } => self.empties.unplace(empty),
        }
    }

    /// A memoisation key for the set of placed calls. It lists only the unplaced calls invoked
    /// before the next deadline, because every call invoked after that deadline is still unplaced.
    fn signature(&self) -> Vec<u32> {
        let mut signature = vec![self.unknown_placed as u32];
        for line in [&self.enqueues, &self.dequeues, &self.empties] {
            let deadline = line.deadline();
            signature.push(line.most_urgent().unwrap_or(NONE));
            signature
                .extend(line.iter().take_while(|&index| line.entry(index).invoked_at < deadline));
            signature.push(NONE);
        }
        signature
    }

    /// The linearization. Each call takes effect as soon as it and its predecessors have been
    /// invoked.
    fn order(&self) -> Vec<u32> {
        let mut order = Vec::new();
        // The calls since the last empty dequeue, with their linearization points.
        let mut segment: Vec<(Time, u32)> = Vec::new();
        let mut close = |segment: &mut Vec<(Time, u32)>| {
            segment.sort_by_key(|(time, _)| *time);
            order.extend(segment.drain(..).map(|(_, call)| call).filter(|&call| call != NONE));
        };

        let (mut enqueued, mut dequeued) = (0, 0);
        let mut unknown = self.unknown.iter();
        for &(step, _) in &self.steps {
            let (enqueue, dequeue) = match step {
                Step::Pass { enqueue, dequeue } => (enqueue, Some(self.dequeues.entry(dequeue))),
                Step::PassUnknown { enqueue } => (enqueue, unknown.next()),
                Step::FindEmpty { empty } => {
                    let empty = self.empties.entry(empty);
                    let now = enqueued.max(dequeued).max(empty.invoked_at);
                    (enqueued, dequeued) = (now, now);
                    close(&mut segment);
                    segment.push((now, empty.call));
                    close(&mut segment);
                    continue;
                }
            };

            let enqueue = self.enqueues.entry(enqueue);
            enqueued = enqueued.max(enqueue.invoked_at);
            segment.push((enqueued, enqueue.call));
            if let Some(dequeue) = dequeue {
                dequeued = dequeued.max(enqueued).max(dequeue.invoked_at);
                segment.push((dequeued, dequeue.call));
            }
        }

        for left in self.enqueues.iter().map(|left| self.enqueues.entry(left)) {
            if left.completed_at != NEVER {
                enqueued = enqueued.max(left.invoked_at);
                segment.push((enqueued, left.call));
            }
        }
        close(&mut segment);
        order
    }
}

/// The call chosen among equal ones.
struct EarliestEqual {
    index: u32,
    /// Whether the choice is final: no equal call that becomes enabled later completes earlier.
    is_final: bool,
}

/// Of the calls on `value` invoked by `in_time`, the one that completes first.
fn first_of_equals(line: &Waiting, value: u32, in_time: Time) -> Option<EarliestEqual> {
    let mut first: Option<u32> = None;
    for index in line.of_value(value) {
        let entry = line.entry(index);
        let Some(known) = first else {
            if entry.invoked_at > in_time {
                return None;
            }
            first = Some(index);
            continue;
        };
        let known_done = line.entry(known).completed_at;
        if entry.invoked_at > known_done {
            break;
        }
        if entry.completed_at < known_done {
            if entry.invoked_at > in_time {
                return Some(EarliestEqual { index: known, is_final: false });
            }
            first = Some(index);
        }
    }
    first.map(|index| EarliestEqual { index, is_final: true })
}
