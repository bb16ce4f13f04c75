//! Online checking, while a history is read or recorded.
//!
//! A [`StreamChecker`] takes events one at a time. It periodically checks each key's buffered
//! operations and discards the *settled* ones, which can no longer affect the verdict. Memory then
//! depends on the operations in flight, not on the length of the history.
//!
//! | model | discarded | retained, besides indeterminate operations |
//! |---|---|---|
//! | `cas-register` with unique values | values that are certainly overwritten | the other values |
//! | `queue` with unique values | values that were enqueued and dequeued | the other values |
//! | all others | the prefix before a checkpoint of the search | the possible states at the checkpoint |
//!
//! The verdict is that of [`crate::check()`] on the whole history, except for the rare
//! [`Exhausted::Forgotten`]. A counterexample may lack discarded operations
//! ([`Violation::forgotten`]). A stream yields no linearization; use [`crate::linearize`] for that.
//!
//! # Limits on memory savings
//!
//! - A state is as large as the object, so a growing set or log grows here too.
//! - A queue with duplicate values is usually buffered until it is empty, since the order of equal
//!   values is unknown until they are dequeued.
//! - An operation that neither completes nor is recorded as indeterminate prevents later operations
//!   on its key from being discarded.
//! - Many indeterminate operations on a key with repeated values multiply the possible
//!   configurations. If there are too many, the key is buffered and checked at its end, and is
//!   unknown if that exceeds the budget.
//!
//! Long histories should therefore use many keys, with a few hundred operations each. An idle key
//! keeps little more than its last value and its indeterminate operations (a few hundred bytes),
//! and a retired key only its name.

mod buffer;
mod frontier;
mod queue;
mod register;
mod searched;
mod settled;

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::budget::{Account, Budget, Exhausted, Meter};
use crate::check::{KeyVerdict, earlier_of};
use crate::history::{Event, EventKind, HistoryError, Operation, Outcome, Point};
use crate::model::{ModelError, ModelKind, ModelSpec};
use crate::value::Value;
use crate::verdict::{KEYS_NAMED_MAX, Method, Stats, Undecided, Unknown, Verdict, Violation};
use buffer::Buffer;
use register::RegisterStream;
use searched::SearchStream;

/// Why an event was rejected. The message can follow "failed to judge the history: ".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The event is inconsistent with earlier events.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The model cannot encode an operation. Operations are encoded in batches, so the offending
    /// one may be on an earlier line.
    #[error(transparent)]
    Model(#[from] ModelError),
    /// An operation on a key that was retired.
    #[error("line {line}: process {process} invokes {f} on key {key}, which was retired before")]
    Retired {
        /// The invocation's line.
        line: u64,
        /// The process.
        process: i64,
        /// The operation's name.
        f: String,
        /// The key.
        key: Value,
    },
}

/// An online linearizability checker for the built-in models.
pub struct StreamChecker<'a> {
    spec: ModelSpec,
    budget: Budget<'a>,
    account: Account,
    /// Each live key's index in `live`.
    places: FxHashMap<Option<Value>, u32>,
    live: Vec<LiveKey>,
    vacant: Vec<u32>,
    retired: FxHashSet<Option<Value>>,
    /// Initial states that override the model's, by key.
    initial_states: FxHashMap<Value, Value>,
    processes: FxHashMap<i64, ProcessState>,
    /// The size of `processes` at which idle processes are evicted.
    processes_max: usize,
    position: u64,
    /// See [`StreamChecker::other_answer`].
    other_answer: Option<u64>,
    buffer_min: [usize; 2],
    /// Keys to test for idleness, each with the position at which it was queued.
    watched: VecDeque<(u64, u32)>,
    conclusion: Conclusion,
}

/// The latest event of a process.
#[derive(Clone, Copy, Debug)]
enum ProcessState {
    Open { place: u32, handle: u32 },
    Done { line: u64 },
}

/// How many idle processes are remembered. Their last line numbers are needed only for error
/// messages.
const DONE_MAX: usize = 1 << 16;

/// One key in use.
struct LiveKey {
    key: Option<Value>,
    /// The line of the key's first event. [`StreamChecker::finish`] checks the keys in this order.
    first_line: u64,
    operations: u64,
    /// How many of the key's operations are indeterminate.
    unknown: u64,
    open: u32,
    retiring: bool,
    buffer: Buffer,
    status: KeyState,
    /// The buffer sizes that trigger the next settling: while the key is active, and when it is
    /// idle.
    settle_at: usize,
    settle_idle_at: usize,
    /// The position of the key's last event.
    last_at: u64,
    /// Whether the key is in [`StreamChecker::watched`].
    is_watched: bool,
    /// The key's memory use, as last reported to the budget's account.
    bytes: u64,
}

/// The fixed memory of a live key.
const KEY_BYTES: u64 = (size_of::<LiveKey>() + 2 * size_of::<Option<Value>>()) as u64;

/// The state of a key's check.
enum KeyState {
    /// Uses the zone algorithm, and the search if values repeat.
    Register(RegisterStream),
    /// Uses the search, or the bad-pattern algorithm for a queue with unique values.
    SearchStream(SearchStream),
    /// The verdict is final; later operations are ignored.
    Decided,
    /// The key is undecided; later operations are ignored.
    Abandoned,
}

/// The minimum buffer size that triggers settling: for registers, and for the other models, which
/// must save and restore a whole state each time.
const BUFFER_MIN: [usize; 2] = [512, 4_096];

/// A key is idle after `IDLE_AFTER * buffer_min[0]` consecutive events on other keys.
const IDLE_AFTER: u64 = 16;

/// The minimum buffer size that triggers settling of an idle key.
const BUFFER_IDLE_MIN: usize = 4;

/// The combined result of the keys checked so far.
struct Conclusion {
    stats: Stats,
    violation: Option<Box<Violation>>,
    exhausted: Option<Exhausted>,
    decided_keys: Vec<(Option<Value>, Method)>,
    undecided: Vec<Undecided>,
    undecided_keys: u64,
    undecided_operations: u64,
}

impl<'a> StreamChecker<'a> {
    /// A checker with an empty history.
    pub fn new(spec: ModelSpec, budget: Budget<'a>) -> StreamChecker<'a> {
        StreamChecker {
            spec,
            budget,
            account: Account::default(),
            places: FxHashMap::default(),
            live: Vec::new(),
            vacant: Vec::new(),
            retired: FxHashSet::default(),
            initial_states: FxHashMap::default(),
            processes: FxHashMap::default(),
            processes_max: DONE_MAX,
            position: 0,
            other_answer: None,
            buffer_min: BUFFER_MIN,
            watched: VecDeque::new(),
            conclusion: Conclusion {
                stats: Stats { operations: 0, keys: 0, methods: BTreeMap::new() },
                violation: None,
                exhausted: None,
                decided_keys: Vec::new(),
                undecided: Vec::new(),
                undecided_keys: 0,
                undecided_operations: 0,
            },
        }
    }

    /// Sets how many operations of a key are buffered before settled ones are discarded. The
    /// default is 512 for registers and 4,096 for other models. A lower value saves memory and
    /// costs time.
    #[must_use]
    pub fn holding(mut self, operations: usize) -> StreamChecker<'a> {
        self.buffer_min = [operations.max(1); 2];
        self
    }

    /// Overrides the initial state of one key. Call it before the key's first event.
    pub fn begins(&mut self, key: Value, init: Value) {
        self.initial_states.insert(key, init);
    }

    /// Appends an event. Checks run in batches, which examine each operation twice on average.
    ///
    /// # Errors
    ///
    /// If the event is inconsistent with earlier ones, its key is retired, or the model cannot
    /// encode a buffered operation. After a [`StreamError::History`] the checker is unchanged.
    pub fn push(&mut self, event: Event) -> Result<(), StreamError> {
        let point = Point { position: self.position, line: event.line };
        let place = match event.kind {
            EventKind::Invoke => self.invoke(event, point)?,
            EventKind::Ok | EventKind::Fail | EventKind::Info => self.complete(event, point)?,
        };
        self.position += 1;
        let live = &mut self.live[place as usize];
        live.last_at = point.position;
        if !mem::replace(&mut live.is_watched, true) {
            self.watched.push_back((point.position, place));
        }
        if live.retiring && live.open == 0 {
            self.judge(place)?;
        } else if live.buffer.operations().len() >= live.settle_at {
            self.settle(place)?;
        }
        self.settle_idle()?;
        Ok(())
    }

    /// Declares that no further operation on `key` will be invoked. The key is checked as soon as
    /// it has no open operation.
    ///
    /// # Errors
    ///
    /// If the model cannot encode one of its operations.
    pub fn retire(&mut self, key: &Option<Value>) -> Result<(), ModelError> {
        self.retired.insert(key.clone());
        if let Some(&place) = self.places.get(key) {
            let live = &mut self.live[place as usize];
            live.retiring = true;
            if live.open == 0 {
                self.judge(place)?;
            }
        }
        Ok(())
    }

    /// The violation found so far, if any. Detection lags by up to one buffer of the key's
    /// operations.
    pub fn violation(&self) -> Option<&Violation> {
        self.conclusion.violation.as_deref()
    }

    /// The line of the first `ok` for which [`Operation::answers_otherwise`] holds. The stream
    /// ignores such results. A caller that has the whole history can check it again with each such
    /// result as the operation's input.
    pub fn other_answer(&self) -> Option<u64> {
        self.other_answer
    }

    /// The number of keys whose final check is outstanding.
    pub fn live_keys(&self) -> usize {
        self.places.len()
    }

    /// The number of buffered operations, open or completed, over all keys.
    pub fn operations_held(&self) -> usize {
        self.live.iter().map(|live| live.buffer.operations().len()).sum()
    }

    /// The memory that counts towards the budget.
    pub fn bytes_held(&self) -> u64 {
        self.account.held()
    }

    /// Checks the remaining keys and returns the verdict.
    ///
    /// # Errors
    ///
    /// If the model cannot encode an operation.
    pub fn finish(mut self) -> Result<Verdict, ModelError> {
        let mut places: Vec<u32> = self.places.values().copied().collect();
        places.sort_by_key(|&place| {
            let live = &self.live[place as usize];
            (live.first_line, live.key.clone())
        });
        for place in places {
            self.judge(place)?;
        }
        Ok(self.conclusion.verdict())
    }

    fn invoke(&mut self, event: Event, invoked: Point) -> Result<u32, StreamError> {
        let Event { line, process, f, key: named, value, .. } = event;
        if let Some(ProcessState::Open { place, handle }) = self.processes.get(&process) {
            let open_line = self.live[*place as usize].buffer.running(*handle).invoked.line;
            return Err(HistoryError::TwoAtOnce { line, open_line, process, f }.into());
        }

        let key = named.clone().filter(|_| self.spec.kind != ModelKind::MultiRegister);
        let place = match self.places.get(&key) {
            Some(&place) => place,
            None => {
                if self.retired.contains(&key) {
                    let (f, key) = (f.to_string(), key.unwrap_or(Value::Null));
                    return Err(StreamError::Retired { line, process, f, key });
                }
                self.add_key(key.clone(), line)
            }
        };

        let live = &mut self.live[place as usize];
        if live.retiring {
            let (f, key) = (f.to_string(), key.unwrap_or(Value::Null));
            return Err(StreamError::Retired { line, process, f, key });
        }

        live.operations += 1;
        live.open += 1;
        let handle = live.buffer.invoke(Operation {
            process,
            f,
            key: named,
            input: value,
            outcome: Outcome::Unknown,
            invoked,
            completed: None,
        });

        if self.processes.len() >= self.processes_max {
            self.processes.retain(|_, last| matches!(last, ProcessState::Open { .. }));
            self.processes_max = DONE_MAX + 2 * self.processes.len();
        }
        self.processes.insert(process, ProcessState::Open { place, handle });
        Ok(place)
    }

    fn complete(&mut self, event: Event, completed: Point) -> Result<u32, StreamError> {
        let last = self.processes.get_mut(&event.process);
        let (place, handle) = match last {
            Some(ProcessState::Open { place, handle }) => (*place, *handle),
            _ => {
                let last_line = last.and_then(|last| match last {
                    ProcessState::Done { line } => Some(*line),
                    ProcessState::Open { .. } => None,
                });
                let Event { line, process, f, kind, .. } = event;
                return Err(HistoryError::NotInvoked { line, process, f, kind, last_line }.into());
            }
        };
        let live = &mut self.live[place as usize];
        let (line, process) = (event.line, event.process);
        let running = live.buffer.running(handle);
        let outcome = running.outcome_by(event)?;
        if self.other_answer.is_none() && running.answers_otherwise(&outcome) {
            self.other_answer = Some(line);
        }
        self.processes.insert(process, ProcessState::Done { line });
        live.open -= 1;
        live.unknown += u64::from(outcome == Outcome::Unknown);
        live.buffer.complete(handle, completed, outcome);
        Ok(place)
    }

    fn add_key(&mut self, key: Option<Value>, first_line: u64) -> u32 {
        let own = key.as_ref().and_then(|key| self.initial_states.get(key));
        let init = own.or(self.spec.init.as_ref()).cloned();
        let status = match self.spec.kind {
            ModelKind::CasRegister => {
                KeyState::Register(RegisterStream::new(init.unwrap_or(Value::Null)))
            }
            kind => KeyState::SearchStream(SearchStream::new(ModelSpec { kind, init })),
        };
        let live = LiveKey {
            key: key.clone(),
            first_line,
            operations: 0,
            unknown: 0,
            open: 0,
            retiring: false,
            buffer: Buffer::default(),
            status,
            settle_at: self.buffer_min(),
            settle_idle_at: BUFFER_IDLE_MIN,
            last_at: self.position,
            is_watched: false,
            bytes: 0,
        };
        let place = match self.vacant.pop() {
            Some(place) => {
                let is_watched = self.live[place as usize].is_watched;
                self.live[place as usize] = LiveKey { is_watched, ..live };
                place
            }
            None => {
                self.live.push(live);
                self.live.len() as u32 - 1
            }
        };
        self.places.insert(key, place);
        self.account.change(0, KEY_BYTES);
        place
    }

    /// Checks a key's buffer and discards its settled operations.
    fn settle(&mut self, place: u32) -> Result<(), ModelError> {
        let live = &mut self.live[place as usize];
        let mut meter = Meter::new(&self.budget, &self.account);
        let found = match &mut live.status {
            KeyState::Register(checker) => checker.settle(&mut live.buffer, &mut meter)?,
            KeyState::SearchStream(checker) => checker.settle(&mut live.buffer, &mut meter)?,
            KeyState::Decided | KeyState::Abandoned => {
                live.buffer.forget(vec![false; live.buffer.operations().len()]);
                None
            }
        };
        drop(meter);
        if let Some(verdict) = found {
            self.decide(place, verdict);
        }
        self.report_bytes(place);
        let buffer_min = self.buffer_min();
        let live = &mut self.live[place as usize];
        // Doubling the threshold means that each operation is examined twice on average.
        let twice = 2 * live.buffer.operations().len();
        live.settle_at = buffer_min.max(twice);
        live.settle_idle_at = BUFFER_IDLE_MIN.max(twice);
        Ok(())
    }

    /// Settles idle keys. Otherwise their operations would stay buffered: most keys of a long
    /// history never fill a buffer, and a history does not mark a key's last use.
    fn settle_idle(&mut self) -> Result<(), ModelError> {
        let idle_after = IDLE_AFTER * self.buffer_min[0] as u64;
        while let Some((_, place)) =
            self.watched.pop_front_if(|(since, _)| *since + idle_after <= self.position)
        {
            let live = &mut self.live[place as usize];
            if live.last_at + idle_after > self.position {
                self.watched.push_back((self.position, place));
                continue;
            }
            live.is_watched = false;
            if live.buffer.operations().len() >= live.settle_idle_at {
                self.settle(place)?;
                self.live[place as usize].buffer.release();
            }
            self.report_bytes(place);
        }
        Ok(())
    }

    /// The minimum buffer size that triggers settling.
    fn buffer_min(&self) -> usize {
        let [of_register, of_others] = self.buffer_min;
        if self.spec.kind == ModelKind::CasRegister { of_register } else { of_others }
    }

    /// The final check of a key.
    fn judge(&mut self, place: u32) -> Result<(), ModelError> {
        let live = &mut self.live[place as usize];
        let mut meter = Meter::new(&self.budget, &self.account);
        let verdict = match &mut live.status {
            KeyState::Register(checker) => Some(checker.finish(&live.buffer, &mut meter)?),
            KeyState::SearchStream(checker) => Some(checker.finish(&live.buffer, &mut meter)?),
            KeyState::Decided | KeyState::Abandoned => None,
        };
        drop(meter);
        if let Some(verdict) = verdict {
            self.decide(place, verdict);
        }
        let live = &mut self.live[place as usize];
        self.account.change(live.bytes + KEY_BYTES, 0);
        live.bytes = 0;
        live.buffer = Buffer::default();
        let status = mem::replace(&mut live.status, KeyState::Decided);
        match status {
            KeyState::Abandoned => self.conclusion.add_undecided(Undecided {
                key: live.key.clone(),
                operations: live.operations,
                unknown: live.unknown + u64::from(live.open),
            }),
            _ => self.conclusion.stats.operations += live.operations,
        }
        self.places.remove(&live.key);
        self.vacant.push(place);
        Ok(())
    }

    fn decide(&mut self, place: u32, verdict: KeyVerdict) {
        let live = &mut self.live[place as usize];
        live.status = match verdict {
            KeyVerdict::Unknown(_) => KeyState::Abandoned,
            KeyVerdict::Valid(..) | KeyVerdict::Violation(_) => KeyState::Decided,
        };
        self.conclusion.add(live.key.clone(), verdict);
        live.buffer.forget(vec![false; live.buffer.operations().len()]);
    }

    /// Reports a key's memory. If that exceeds the budget, the key is left undecided and its buffer
    /// is freed.
    fn report_bytes(&mut self, place: u32) {
        if self.change_bytes(place) <= self.budget.bytes_max {
            return;
        }
        let status = &self.live[place as usize].status;
        if !matches!(status, KeyState::Decided | KeyState::Abandoned) {
            self.decide(place, KeyVerdict::Unknown(Exhausted::Bytes));
            self.live[place as usize].buffer.release();
            self.change_bytes(place);
        }
    }

    /// Updates the key's share of the account, and returns the total.
    fn change_bytes(&mut self, place: u32) -> u64 {
        let live = &mut self.live[place as usize];
        let state = match &live.status {
            KeyState::SearchStream(checker) => checker.bytes(),
            KeyState::Register(_) | KeyState::Decided | KeyState::Abandoned => 0,
        };
        let bytes = live.buffer.bytes() + state;
        let held = self.account.change(live.bytes, bytes);
        live.bytes = bytes;
        held
    }
}

impl Conclusion {
    fn add(&mut self, key: Option<Value>, verdict: KeyVerdict) {
        match verdict {
            KeyVerdict::Valid(method, _) => {
                self.count(method);
                if self.decided_keys.len() < KEYS_NAMED_MAX {
                    self.decided_keys.push((key, method));
                }
            }
            KeyVerdict::Violation(mut found) => {
                self.count(found.method);
                found.key = key;
                self.violation = Some(match self.violation.take() {
                    Some(known) => earlier_of(known, found),
                    None => found,
                });
            }
            KeyVerdict::Unknown(why) => {
                self.exhausted.get_or_insert(why);
            }
        }
    }

    fn add_undecided(&mut self, key: Undecided) {
        self.undecided_keys += 1;
        self.undecided_operations += key.operations;
        if self.undecided.len() < KEYS_NAMED_MAX {
            self.undecided.push(key);
        }
    }

    fn count(&mut self, method: Method) {
        self.stats.keys += 1;
        *self.stats.methods.entry(method).or_default() += 1;
    }

    /// Across keys, a violation outranks unknown, which outranks valid.
    fn verdict(self) -> Verdict {
        let Conclusion { stats, violation, exhausted, decided_keys, undecided, .. } = self;
        let undecided_keys = self.undecided_keys;
        match (violation, exhausted) {
            (Some(mut violation), _) => {
                violation.stats = Stats {
                    keys: stats.keys + undecided_keys,
                    operations: stats.operations + self.undecided_operations,
                    ..stats
                };
                Verdict::Violation(violation)
            }
            (None, Some(exhausted)) => Verdict::Unknown(Unknown {
                exhausted,
                decided: stats,
                decided_keys,
                undecided,
                undecided_keys,
            }),
            (None, None) => Verdict::Valid(stats),
        }
    }
}
