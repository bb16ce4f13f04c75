//! Histories: the invocations and completions of client operations, in real-time order.
//!
//! A [`HistoryBuilder`] pairs each completion with its invocation. It guarantees that every
//! [`Operation`] has one invocation and at most one later completion, and that no process has two
//! operations open. Real time is the order of the events; timestamps are not used. The model gives
//! operations their meaning.

use std::fmt;

use rustc_hash::FxHashMap;

use crate::value::Value;

pub use crate::name::Name;

/// An event's `type`, as in Jepsen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum EventKind {
    /// A process begins an operation.
    Invoke,
    /// The operation took effect, with this result.
    Ok,
    /// The operation had no effect and never will.
    Fail,
    /// Indeterminate: the operation may take effect at any time after its invocation, or never.
    Info,
}

impl EventKind {
    /// The word that history files use.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Invoke => "invoke",
            EventKind::Ok => "ok",
            EventKind::Fail => "fail",
            EventKind::Info => "info",
        }
    }
}

/// The reason for a failed compare-and-set. Only these failures reveal anything about the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Failure {
    /// The value was not the expected one.
    PreconditionFailed,
    /// There was no value.
    KeyDoesNotExist,
}

impl Failure {
    /// The word that history files use in `error`.
    pub fn name(self) -> &'static str {
        match self {
            Failure::PreconditionFailed => "precondition-failed",
            Failure::KeyDoesNotExist => "key-does-not-exist",
        }
    }
}

/// One event of a history file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its line in the file, from 1. Lines never decrease, but events may share one.
    pub line: u64,
    /// The client process.
    pub process: i64,
    /// Invocation, or kind of completion.
    pub kind: EventKind,
    /// The operation's name, such as `write`.
    pub f: Name,
    /// The key, if the history has keys.
    pub key: Option<Value>,
    /// The input (`invoke`) or the result (`ok`). Ignored for `info`.
    pub value: Value,
    /// The reason, for a `fail` that observed the state.
    pub failure: Option<Failure>,
}

/// The location of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Point {
    /// Its index among all events, from 0.
    pub position: u64,
    /// Its line in the file, from 1.
    pub line: u64,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It took effect, with this result.
    Ok(Value),
    /// It had no effect. Without a [`Failure`], it reveals nothing about the state.
    Failed(Option<Failure>),
    /// Indeterminate: it may take effect at any time after its invocation, or never.
    Unknown,
}

/// An invocation and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The client process.
    pub process: i64,
    /// Its name.
    pub f: Name,
    /// Its key, if any.
    pub key: Option<Value>,
    /// The invocation's value.
    pub input: Value,
    /// How it ended.
    pub outcome: Outcome,
    /// Where it was invoked.
    pub invoked: Point,
    /// Where it completed, if it did. An `info` event counts as a completion.
    pub completed: Option<Point>,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.invoked.line)?;
        if let Some(completed) = self.completed {
            write!(f, "-{}", completed.line)?;
        }
        write!(f, ": process {} {}", self.process, self.f)?;
        if let Some(key) = &self.key {
            write!(f, " key {key}")?;
        }
        if self.input != Value::Null {
            write!(f, " {}", self.input)?;
        }
        match &self.outcome {
            // A result that echoes the input prints as `ok`, except for a read's null result.
            Outcome::Ok(value)
                if *value == self.input && !matches!(&*self.f, "read" | "get" | "dequeue") =>
            {
                f.write_str(" -> ok")
            }
            Outcome::Ok(value) => write!(f, " -> {value}"),
            Outcome::Failed(None) => f.write_str(" -> failed"),
            Outcome::Failed(Some(failure)) => write!(f, " -> {}", failure.name()),
            Outcome::Unknown => f.write_str(" -> unknown"),
        }
    }
}

impl Operation {
    /// Whether this is a write, put, `cas` or enqueue whose result is neither its input nor a plain
    /// acknowledgement.
    pub fn answers_otherwise(&self, outcome: &Outcome) -> bool {
        match outcome {
            // Fast path: most operations are reads, and comparing a `Name` is cheaper than
            // comparing text.
            Outcome::Ok(answer) if self.f != Name::READ => {
                *answer != self.input
                    && matches!(&*self.f, "write" | "put" | "cas" | "enqueue")
                    && !answer.is_acknowledgement()
            }
            Outcome::Ok(_) | Outcome::Failed(_) | Outcome::Unknown => false,
        }
    }

    /// The outcome that a completion by the same process gives this operation.
    ///
    /// # Errors
    ///
    /// If the event names another operation or key.
    pub(crate) fn outcome_by(&self, event: Event) -> Result<Outcome, HistoryError> {
        let Event { line, process, kind, f, key, value, failure } = event;
        let open_line = self.invoked.line;
        if self.f != f {
            let open_f = self.f.clone();
            return Err(HistoryError::OtherOperation { line, open_line, process, f, open_f });
        }
        if let Some(key) = key
            && self.key.as_ref() != Some(&key)
        {
            let open_key = self.key.clone().unwrap_or(Value::Null);
            return Err(HistoryError::OtherKey { line, open_line, process, f, key, open_key });
        }
        Ok(match kind {
            EventKind::Ok => Outcome::Ok(value),
            EventKind::Fail => Outcome::Failed(failure),
            EventKind::Info | EventKind::Invoke => Outcome::Unknown,
        })
    }
}

/// The maximum number of events: the checker's positions have 32 bits.
pub(crate) const POSITIONS_MAX: u64 = u32::MAX as u64;

/// A whole history: operations in the order of their invocations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    operations: Vec<Operation>,
    /// Whether any operation has a key.
    has_keys: bool,
}

impl History {
    /// The operations, in the order of their invocations.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.has_keys
    }

    /// A history of the given operations, such as those of a counterexample.
    ///
    /// # Panics
    ///
    /// If they are not sorted by invocation, or a position does not fit in 32 bits.
    pub fn from_operations(operations: Vec<Operation>) -> History {
        assert!(
            operations.is_sorted_by_key(|operation| operation.invoked.position),
            "operations must be sorted by invocation"
        );
        let last = operations.iter().filter_map(|operation| operation.completed).max();
        let last = operations.last().map(|operation| operation.invoked).max(last);
        assert!(
            last.is_none_or(|last| last.position < POSITIONS_MAX),
            "positions must fit in 32 bits"
        );
        let has_keys = operations.iter().any(|operation| operation.key.is_some());
        History { operations, has_keys }
    }
}

/// A malformed sequence of events. The message can follow "failed to read the history: ".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// A process began an operation before its last one ended.
    #[error(
        "line {line}: process {process} invokes {f} while its operation of line {open_line} is \
         still open (a process does one operation at a time)"
    )]
    TwoAtOnce {
        /// The line of the second invocation.
        line: u64,
        /// The line of the invocation that is still open.
        open_line: u64,
        /// The process.
        process: i64,
        /// The second operation's name.
        f: Name,
    },
    /// A completion without an invocation.
    #[error(
        "line {line}: process {process} completes {f} ({kind}) without an open invocation{last}",
        kind = .kind.name(),
        last = last_line_note(*.last_line)
    )]
    NotInvoked {
        /// The completion's line.
        line: u64,
        /// The process.
        process: i64,
        /// The completion's operation name.
        f: Name,
        /// The kind of completion.
        kind: EventKind,
        /// The line of the process's last completion, if it had one.
        last_line: Option<u64>,
    },
    /// A completion whose operation name differs from its invocation's.
    #[error(
        "line {line}: process {process} completes {f}, but on line {open_line} it invoked {open_f}"
    )]
    OtherOperation {
        /// The completion's line.
        line: u64,
        /// The invocation's line.
        open_line: u64,
        /// The process.
        process: i64,
        /// The completion's operation name.
        f: Name,
        /// The invocation's operation name.
        open_f: Name,
    },
    /// A completion whose key differs from its invocation's.
    #[error(
        "line {line}: process {process} completes {f} on key {key}, but on line {open_line} it \
         invoked it on key {open_key}"
    )]
    OtherKey {
        /// The completion's line.
        line: u64,
        /// The invocation's line.
        open_line: u64,
        /// The process.
        process: i64,
        /// The operation's name.
        f: Name,
        /// The completion's key.
        key: Value,
        /// The invocation's key, or null where it had none.
        open_key: Value,
    },
    /// More events than 32-bit positions allow.
    #[error("line {line}: a history of more than 4,294,967,294 events cannot be held at once")]
    TooLong {
        /// The line of the first event that does not fit.
        line: u64,
    },
}

fn last_line_note(line: Option<u64>) -> String {
    line.map_or(String::new(), |line| format!(" (its last operation ended on line {line})"))
}

/// Pairs events into operations.
#[derive(Debug, Default)]
pub struct HistoryBuilder {
    operations: Vec<Operation>,
    has_keys: bool,
    processes: FxHashMap<i64, ProcessState>,
    next_position: u64,
}

#[derive(Debug)]
enum ProcessState {
    Open { index: usize },
    Done { line: u64 },
}

impl HistoryBuilder {
    /// A builder without events.
    pub fn new() -> HistoryBuilder {
        HistoryBuilder::default()
    }

    /// Appends an event.
    ///
    /// # Errors
    ///
    /// If it is inconsistent with the earlier events of its process. The builder is then unchanged.
    pub fn push(&mut self, event: Event) -> Result<(), HistoryError> {
        if self.next_position == POSITIONS_MAX {
            return Err(HistoryError::TooLong { line: event.line });
        }
        let point = Point { position: self.next_position, line: event.line };
        match event.kind {
            EventKind::Invoke => self.invoke(event, point)?,
            EventKind::Ok | EventKind::Fail | EventKind::Info => self.complete(event, point)?,
        }
        self.next_position += 1;
        Ok(())
    }

    /// The history. Operations that are still open are indeterminate.
    pub fn finish(self) -> History {
        History { operations: self.operations, has_keys: self.has_keys }
    }

    fn invoke(&mut self, event: Event, invoked: Point) -> Result<(), HistoryError> {
        let Event { line, process, f, key, value, .. } = event;
        match self.processes.get(&process) {
            Some(ProcessState::Open { index }) => {
                let open_line = self.operations[*index].invoked.line;
                return Err(HistoryError::TwoAtOnce { line, open_line, process, f });
            }
            // Jepsen never reuses a process after an `info`, but doing so is harmless: an
            // indeterminate operation is concurrent with all later ones anyway.
            Some(ProcessState::Done { .. }) | None => {}
        }
        self.processes.insert(process, ProcessState::Open { index: self.operations.len() });
        self.has_keys |= key.is_some();
        self.operations.push(Operation {
            process,
            f,
            key,
            input: value,
            outcome: Outcome::Unknown,
            invoked,
            completed: None,
        });
        Ok(())
    }

    fn complete(&mut self, event: Event, completed: Point) -> Result<(), HistoryError> {
        let (line, process) = (event.line, event.process);
        let index = match self.processes.get(&process) {
            Some(ProcessState::Open { index }) => *index,
            last => {
                let last_line = match last {
                    Some(ProcessState::Done { line }) => Some(*line),
                    _ => None,
                };
                let Event { kind, f, .. } = event;
                return Err(HistoryError::NotInvoked { line, process, f, kind, last_line });
            }
        };
        let operation = &mut self.operations[index];
        operation.outcome = operation.outcome_by(event)?;
        operation.completed = Some(completed);
        self.processes.insert(process, ProcessState::Done { line });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(line: u64, process: i64, kind: EventKind, f: &str, value: Value) -> Event {
        Event { line, process, kind, f: f.into(), key: None, value, failure: None }
    }

    fn build(events: &[Event]) -> Result<History, HistoryError> {
        let mut builder = HistoryBuilder::new();
        for event in events {
            builder.push(event.clone())?;
        }
        Ok(builder.finish())
    }

    #[test]
    fn completions_are_paired_with_invocations() {
        let history = build(&[
            event(1, 0, EventKind::Invoke, "read", Value::Null),
            event(2, 1, EventKind::Invoke, "write", 5.into()),
            event(3, 0, EventKind::Ok, "read", 7.into()),
            event(4, 1, EventKind::Info, "write", "timed out".into()),
            event(5, 2, EventKind::Invoke, "write", 6.into()),
        ])
        .unwrap();
        let operations = history.operations();
        assert_eq!(operations.len(), 3);
        assert_eq!(operations[0].outcome, Outcome::Ok(7.into()));
        assert_eq!(operations[0].completed, Some(Point { position: 2, line: 3 }));
        assert_eq!(operations[1].outcome, Outcome::Unknown);
        assert_eq!(operations[1].input, 5.into());
        assert_eq!(operations[2].completed, None);
        assert_eq!(operations[1].to_string(), "line 2-4: process 1 write 5 -> unknown");
    }

    #[test]
    fn malformed_events_are_rejected_with_both_lines() {
        let cases: &[(&[Event], &str)] = &[
            (
                &[
                    event(3, 0, EventKind::Invoke, "read", Value::Null),
                    event(9, 0, EventKind::Invoke, "write", 1.into()),
                ],
                "line 9: process 0 invokes write while its operation of line 3 is still open \
                 (a process does one operation at a time)",
            ),
            (
                &[event(1, 4, EventKind::Ok, "read", Value::Null)],
                "line 1: process 4 completes read (ok) without an open invocation",
            ),
            (
                &[
                    event(1, 4, EventKind::Invoke, "read", Value::Null),
                    event(2, 4, EventKind::Info, "read", Value::Null),
                    event(3, 4, EventKind::Ok, "read", Value::Null),
                ],
                "line 3: process 4 completes read (ok) without an open invocation \
                 (its last operation ended on line 2)",
            ),
            (
                &[
                    event(1, 4, EventKind::Invoke, "read", Value::Null),
                    event(2, 4, EventKind::Ok, "write", Value::Null),
                ],
                "line 2: process 4 completes write, but on line 1 it invoked read",
            ),
        ];
        for (events, message) in cases {
            assert_eq!(build(events).unwrap_err().to_string(), *message);
        }
    }
}
