//! A flat encoding of list-append events with integer keys and values.
//!
//! Most histories have this form, and building a [`Value`](crate::value::Value) for each event
//! would take longer than the check.

use crate::history::EventKind;

/// Keys and values must lie in `-PLAIN_MAX..PLAIN_MAX`.
pub const PLAIN_MAX: i64 = 1 << 61;

/// An event without its micro-operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlainEvent {
    pub line: u64,
    pub process: i64,
    pub kind: EventKind,
    /// The end of this event's range in `PlainEvents::steps`, where the next event's range starts.
    pub end: u32,
}

/// A micro-operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlainStep {
    Append {
        key: i64,
        value: i64,
    },
    /// A read without a result.
    Unread {
        key: i64,
    },
    /// A read whose result is the next `length` items.
    Read {
        key: i64,
        length: u32,
    },
}

/// A batch of events. Add an event's micro-operations, then call [`PlainEvents::end`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlainEvents {
    pub(crate) events: Vec<PlainEvent>,
    pub(crate) steps: Vec<PlainStep>,
    /// The concatenated results of all reads.
    pub(crate) items: Vec<i64>,
}

impl PlainEvents {
    /// Removes all events, keeping the allocations.
    pub fn clear(&mut self) {
        self.events.clear();
        self.steps.clear();
        self.items.clear();
    }

    /// Whether the batch has no events.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Adds an append to the current event.
    pub fn append(&mut self, key: i64, value: i64) {
        self.steps.push(PlainStep::Append { key, value });
    }

    /// Adds a read without a result.
    pub fn unread(&mut self, key: i64) {
        self.steps.push(PlainStep::Unread { key });
    }

    /// Adds a read. [`PlainEvents::item`] supplies its result.
    pub fn read(&mut self, key: i64) {
        self.steps.push(PlainStep::Read { key, length: 0 });
    }

    /// Adds an element to the result of the last read.
    pub fn item(&mut self, item: i64) {
        if let Some(PlainStep::Read { length, .. }) = self.steps.last_mut() {
            *length += 1;
            self.items.push(item);
        }
    }

    /// Completes the current event.
    pub fn end(&mut self, line: u64, process: i64, kind: EventKind) {
        let end = self.steps.len() as u32;
        self.events.push(PlainEvent { line, process, kind, end });
    }

    /// The number of events of a kind.
    pub fn count(&self, kind: EventKind) -> u64 {
        self.events.iter().filter(|event| event.kind == kind).count() as u64
    }

    /// Whether an event of this kind has a read among its micro-operations.
    pub fn has_read(&self, kind: EventKind) -> bool {
        let mut start = 0;
        self.events.iter().any(|event| {
            let end = event.end as usize;
            let steps = &self.steps[std::mem::replace(&mut start, end)..end];
            event.kind == kind && steps.iter().any(|it| !matches!(it, PlainStep::Append { .. }))
        })
    }

    /// The line of the last event.
    pub fn last_line(&self) -> Option<u64> {
        self.events.last().map(|event| event.line)
    }

    /// Adds an offset to all line numbers.
    pub fn shift(&mut self, lines: u64) {
        self.events.iter_mut().for_each(|event| event.line += lines);
    }
}
