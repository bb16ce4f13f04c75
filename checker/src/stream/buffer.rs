//! The buffered operations of one key.

use crate::history::{Operation, Outcome, POSITIONS_MAX, Point};
use crate::model::{Call, Effect, Model, ModelError};

/// Operations sorted by invocation. Each open operation has a handle, which stays valid when other
/// operations are discarded.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    operations: Vec<Operation>,
    /// Each running operation's index, by handle.
    running: Vec<Option<u32>>,
    vacant: Vec<u32>,
    /// The heap memory of the operations' values.
    heap_bytes: u64,
    last: Option<Point>,
}

impl Buffer {
    pub(super) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The last event so far.
    pub(super) fn last(&self) -> Option<Point> {
        self.last
    }

    /// The position after the last event.
    fn end(&self) -> u64 {
        self.last.map_or(0, |last| last.position + 1)
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.operations.capacity() * size_of::<Operation>()) as u64 + self.heap_bytes
    }

    /// Appends an invoked operation and returns its handle.
    pub(super) fn invoke(&mut self, operation: Operation) -> u32 {
        let place = Some(self.operations.len() as u32);
        self.heap_bytes += operation.input.heap_bytes();
        self.last = Some(operation.invoked);
        self.operations.push(operation);
        match self.vacant.pop() {
            Some(handle) => {
                self.running[handle as usize] = place;
                handle
            }
            None => {
                self.running.push(place);
                self.running.len() as u32 - 1
            }
        }
    }

    pub(super) fn running(&self, handle: u32) -> &Operation {
        let place = self.running[handle as usize].expect("the handle is of a running operation");
        &self.operations[place as usize]
    }

    /// Completes an operation and frees its handle.
    pub(super) fn complete(&mut self, handle: u32, completed: Point, outcome: Outcome) {
        let place =
            self.running[handle as usize].take().expect("the handle is of a running operation");
        self.vacant.push(handle);
        self.last = Some(completed);
        if let Outcome::Ok(value) = &outcome {
            self.heap_bytes += value.heap_bytes();
        }
        let operation = &mut self.operations[place as usize];
        operation.completed = Some(completed);
        operation.outcome = outcome;
    }

    /// The origin of the calls' 32-bit positions: the first invocation of an operation that has not
    /// ended as indeterminate. The indeterminate operations before it were invoked before every
    /// other event that matters, so their invocations can share position 0.
    fn base(&self) -> u64 {
        let matters = |operation: &&Operation| {
            operation.completed.is_none() || operation.outcome != Outcome::Unknown
        };
        let first = self.operations.iter().find(matters);
        first.map_or_else(|| self.end(), |operation| operation.invoked.position)
    }

    /// Whether the relative positions fit in 32 bits.
    pub(super) fn positions_fit(&self) -> bool {
        self.end() - self.base() < POSITIONS_MAX
    }

    /// The earliest invocation of a running operation, or the end.
    fn horizon(&self) -> u64 {
        let running = self.running.iter().flatten();
        let begun = running.map(|&place| self.operations[place as usize].invoked.position);
        begun.min().unwrap_or_else(|| self.end())
    }

    /// The horizon as a relative position.
    pub(super) fn relative_horizon(&self) -> u32 {
        self.number(self.horizon())
    }

    /// Converts an absolute position to a relative one.
    pub(super) fn number(&self, position: u64) -> u32 {
        number(position, self.base())
    }

    /// The index of the operation invoked at an absolute position.
    pub(super) fn place_of(&self, invoked: u64) -> Option<u32> {
        let place = self.operations.binary_search_by_key(&invoked, |op| op.invoked.position);
        place.ok().map(|place| place as u32)
    }

    /// Encodes the buffered operations.
    pub(super) fn calls<M: Model>(&self, model: &mut M) -> Result<Vec<Call<M::Op>>, ModelError> {
        let mut calls = Vec::with_capacity(self.operations.len());
        for (source, operation) in (0_u32..).zip(&self.operations) {
            let Some(op) = model.encode(operation)? else { continue };
            let required = operation.outcome != Outcome::Unknown;
            if !required && model.effect(&op) == Effect::Observe {
                continue;
            }
            calls.push(Call { op, invoked: 0, until: u32::MAX, required, source });
        }
        let base = self.base();
        for call in &mut calls {
            let operation = &self.operations[call.source as usize];
            call.invoked = number(operation.invoked.position, base);
            if let (true, Some(completed)) = (call.required, operation.completed) {
                call.until = number(completed.position, base);
            }
        }
        Ok(calls)
    }

    /// Frees the spare capacity of an idle key.
    pub(super) fn release(&mut self) {
        move_to_fit(&mut self.operations);
        move_to_fit(&mut self.running);
        move_to_fit(&mut self.vacant);
    }

    /// Discards the completed operations that are not marked in `keep`.
    pub(super) fn forget(&mut self, mut keep: Vec<bool>) {
        for &place in self.running.iter().flatten() {
            keep[place as usize] = true;
        }
        let mut kept_before = Vec::with_capacity(keep.len());
        let mut kept = 0_u32;
        for keep in &keep {
            kept_before.push(kept);
            kept += u32::from(*keep);
        }
        for place in self.running.iter_mut().flatten() {
            *place = kept_before[*place as usize];
        }
        let mut keep = keep.into_iter();
        self.operations.retain(|_| keep.next() == Some(true));
        self.heap_bytes = self.operations.iter().map(heap_bytes).sum();
        let spacious = 4 * self.operations.len().max(1_024);
        if self.operations.capacity() > spacious {
            self.operations.shrink_to(spacious / 2);
        }
    }
}

/// Maps `base` to 1, and all earlier positions to 0.
fn number(position: u64, base: u64) -> u32 {
    let number = (position + 1).saturating_sub(base);
    u32::try_from(number).expect("the caller checked `positions_fit`")
}

fn heap_bytes(operation: &Operation) -> u64 {
    let answer = match &operation.outcome {
        Outcome::Ok(value) => value.heap_bytes(),
        Outcome::Failed(_) | Outcome::Unknown => 0,
    };
    operation.input.heap_bytes() + answer
}

/// Moves the items to a new allocation of their exact size. Shrinking in place would leave gaps too
/// small for the next key's buffer, and with many keys this fragmentation would dominate memory.
fn move_to_fit<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() {
        let mut moved = Vec::with_capacity(items.len());
        moved.append(items);
        *items = moved;
    }
}
