//! Takes the events of a history of transactions, and keeps what the levels turn on.
//!
//! Events are paired here: what a transaction did stands in its completion, or in its invocation if it
//! failed or its outcome is unknown. Of a list that was read only its length is kept, as long as the
//! lists that are read of a key begin like each other.

use rustc_hash::FxHashMap;

use super::codes::{Code, Codes, of_integer};
use super::completion::mismatch;
use super::plain::{PlainEvent, PlainEvents, PlainStep};
use crate::history::{Event, EventKind};
use crate::transactions::graph::NODES_MAX;
use crate::value::Value;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Committed,
    Aborted,
    /// It may have committed or not.
    Unknown,
}

/// A transaction.
#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub process: i64,
    pub ending: Ending,
    /// Positions of its events.
    pub began: u32,
    pub ended: u32,
    /// Lines of its events; 0 for one that is not there.
    pub lines: [u64; 2],
    /// Where its steps begin. They end where those of the next one begin.
    pub steps: u32,
}

/// A step of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// An element is appended: its number.
    Append { key: u32, element: u32 },
    /// A list of so many elements is read, the first ones of `branch`.
    Read { key: u32, length: u32, branch: u32 },
    /// A register is read: the number of what was seen.
    Saw { key: u32, seen: u32 },
}

impl Step {
    pub fn key(self) -> u32 {
        let (Step::Append { key, .. } | Step::Read { key, .. } | Step::Saw { key, .. }) = self;
        key
    }
}

/// Something that a transaction appended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element {
    pub code: Code,
    pub transaction: u32,
    /// The same transaction appended more to the key.
    pub is_intermediate: bool,
    /// Another transaction appended the same, so its writer is unknown.
    pub is_ambiguous: bool,
}

/// Lists that begin like each other.
#[derive(Debug, Default)]
pub(crate) struct Branch {
    /// The longest of them.
    pub list: Vec<Code>,
    /// A transaction that read it.
    pub reader: u32,
}

/// A list by its key.
#[derive(Debug, Default)]
pub(crate) struct Key {
    pub code: Code,
    /// One, unless lists were read that cannot be one after the other.
    pub branches: Vec<Branch>,
    /// The longest list that is of none of them, where there are too many.
    pub longest: Option<Branch>,
    /// The initial elements of a list, or the one initial value of a register.
    pub initial: Vec<Code>,
    /// The numbers of the elements that were appended.
    pub appended: FxHashMap<Code, u32>,
    /// The element that was appended last, in the order of the completions.
    last: Option<u32>,
}

impl Key {
    /// All branches.
    pub fn branches(&self) -> impl Iterator<Item = (&Branch, u32)> {
        self.branches.iter().chain(&self.longest).zip(0..)
    }

    /// The branch of this number.
    pub fn branch(&self, number: u32) -> Option<&Branch> {
        self.branches
            .get(number as usize)
            .or_else(|| self.longest.as_ref().filter(|_| number as usize == self.branches.len()))
    }
}

/// How many lists of a key are kept that contradict each other. Reads of further ones are not judged, so a
/// level that allows them is undecided: [`Record::unjudged`].
const BRANCHES_MAX: usize = 32;
/// In the place of a branch that is not kept.
pub(crate) const NO_BRANCH: u32 = u32::MAX;

/// Why an event is none of such a history. The text fits after "failed to judge the history: ".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The value is no list of steps.
    #[error(
        "line {line}: {found} is not a transaction; expected a list such as \
         [[\"append\",\"x\",1],[\"r\",\"y\",null]]"
    )]
    NoTransaction {
        /// The event's line.
        line: u64,
        /// Its value.
        found: Value,
    },
    /// A step is none that lists have.
    #[error("line {line}: {found} is not a micro-operation of a transaction on {wanted}")]
    NoStep {
        /// What there are keys of, and their steps.
        wanted: &'static str,
        /// The event's line.
        line: u64,
        /// The step.
        found: Value,
    },
    /// The transactions are those of several stores, which have nothing to do with each other.
    #[error(
        "line {line}: the transaction belongs to the key {key}: several independent stores cannot be judged \
         together, so write the transactions of each key to a file of its own"
    )]
    HasKey {
        /// The event's line.
        line: u64,
        /// The key.
        key: Value,
    },
    /// A process does two things at once, or completes something that it did not invoke.
    #[error("line {line}: process {process} {what}")]
    NotPaired {
        /// The event's line.
        line: u64,
        /// The process.
        process: i64,
        /// What it does.
        what: String,
    },
    /// More than can be numbered.
    #[error(
        "line {line}: more transactions than can be judged at once: about 100 million, with two writes each"
    )]
    TooLong {
        /// The line of the first one that does not fit.
        line: u64,
    },
}

/// A transaction that has not ended.
#[derive(Debug)]
struct Open {
    began: u32,
    line: u64,
    steps: Given,
}

/// What a transaction was to do.
#[derive(Debug)]
enum Given {
    Value(Value),
    Plain(Vec<Argument>),
}

/// The key of a plain step, and its value if it appends.
type Argument = (i64, Option<i64>);

fn argument(step: &PlainStep) -> Argument {
    match *step {
        PlainStep::Append { key, value } => (key, Some(value)),
        PlainStep::Unread { key } | PlainStep::Read { key, .. } => (key, None),
    }
}

fn as_value(steps: impl Iterator<Item = Argument>) -> Value {
    Value::list(steps.map(|(key, value)| match value {
        Some(value) => Value::list(["append".into(), key.into(), value.into()]),
        None => Value::list(["r".into(), key.into(), Value::Null]),
    }))
}

impl Open {
    /// Checks that the `ok` on `line` completes this invocation.
    fn expect(self, completed: &Value, line: u64, process: i64) -> Result<(), TransactionError> {
        let invoked = match self.steps {
            Given::Value(value) => value,
            Given::Plain(steps) => as_value(steps.into_iter()),
        };
        let Some(how) = mismatch(&invoked, completed) else { return Ok(()) };
        let what =
            format!("completes another transaction than it invoked on line {}: {how}", self.line);
        Err(TransactionError::NotPaired { line, process, what })
    }
}

/// What was seen of a history.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub transactions: Vec<Transaction>,
    pub steps: Vec<Step>,
    pub elements: Vec<Element>,
    pub keys: Vec<Key>,
    pub codes: Codes,
    /// What was read of registers, with their keys.
    pub seen: Vec<(u32, Code)>,
    /// Whether keys are registers. Else they are lists.
    pub has_registers: bool,
    numbers: FxHashMap<Code, u32>,
    open: FxHashMap<i64, Open>,
    positions: u32,
    /// Memory for the steps of the next transactions.
    room: Vec<Vec<Argument>>,
}

impl Record {
    /// Takes the next event.
    pub fn push(&mut self, event: Event) -> Result<(), TransactionError> {
        let Event { line, process, kind, value, key, .. } = event;
        if let Some(key) = key {
            return Err(TransactionError::HasKey { line, key });
        }
        if kind == EventKind::Invoke {
            return self.open(line, process, Given::Value(value));
        }
        let open = self.close(line, process, kind)?;
        if kind != EventKind::Ok {
            return self.add_given(open.steps, open.line);
        }
        // What is answered is the whole transaction with what was read.
        self.add(&value, line)?;
        open.expect(&value, line, process)
    }

    /// Takes the next events.
    pub fn push_plain(&mut self, events: &PlainEvents) -> Result<(), TransactionError> {
        let (mut begin, mut items) = (0, &events.items[..]);
        for PlainEvent { line, process, kind, end } in &events.events {
            let steps = &events.steps[begin as usize..*end as usize];
            begin = *end;
            if *kind == EventKind::Invoke {
                let mut invoked = self.room.pop().unwrap_or_default();
                invoked.extend(steps.iter().map(argument));
                self.open(*line, *process, Given::Plain(invoked))?;
                continue;
            }
            let open = self.close(*line, *process, *kind)?;
            let completed = || steps.iter().map(argument);
            match open.steps {
                _ if *kind != EventKind::Ok => self.add_given(open.steps, open.line)?,
                Given::Plain(mut invoked) if completed().eq(invoked.iter().copied()) => {
                    invoked.clear();
                    self.room.push(invoked);
                }
                _ => open.expect(&as_value(completed()), *line, *process)?,
            }
            for step in steps {
                let read = match *step {
                    PlainStep::Read { length, .. } => items.split_off(..length as usize),
                    _ => None,
                };
                if *kind != EventKind::Ok {
                    continue;
                }
                match *step {
                    PlainStep::Append { key, value } => {
                        let key = self.key(of_integer(key));
                        self.append(key, of_integer(value));
                    }
                    PlainStep::Unread { key } => self.read(of_integer(key), std::iter::empty()),
                    PlainStep::Read { key, .. } => {
                        let list = read.unwrap_or_default().iter();
                        self.read(of_integer(key), list.map(|item| of_integer(*item)));
                    }
                }
            }
        }
        Ok(())
    }

    /// Nothing more comes: what is open may have happened or not.
    pub fn finish(&mut self) -> Result<(), TransactionError> {
        let mut open: Vec<(i64, Open)> = self.open.drain().collect();
        open.sort_unstable_by_key(|(_, open)| open.began);
        for (process, Open { began, line, steps }) in open {
            self.begin(process, Ending::Unknown, [began, u32::MAX], [line, 0]);
            self.add_given(steps, line)?;
        }
        Ok(())
    }

    /// A process begins a transaction.
    fn open(&mut self, line: u64, process: i64, steps: Given) -> Result<(), TransactionError> {
        // There is a node for each transaction, and up to two for what was written.
        if self.transactions.len() + self.open.len() + 2 * self.elements.len() >= NODES_MAX {
            return Err(TransactionError::TooLong { line });
        }
        let began = self.positions;
        self.positions += 1;
        match self.open.insert(process, Open { began, line, steps }) {
            None => Ok(()),
            Some(before) => {
                let what =
                    format!("begins a transaction while that of line {} is open", before.line);
                Err(TransactionError::NotPaired { line, process, what })
            }
        }
    }

    /// A process ends its transaction, whose steps are added next.
    fn close(
        &mut self,
        line: u64,
        process: i64,
        kind: EventKind,
    ) -> Result<Open, TransactionError> {
        let position = self.positions;
        self.positions += 1;
        let Some(open) = self.open.remove(&process) else {
            let what = "ends a transaction that it did not begin".to_owned();
            return Err(TransactionError::NotPaired { line, process, what });
        };
        let (ending, ended) = match kind {
            EventKind::Ok => (Ending::Committed, position),
            EventKind::Fail => (Ending::Aborted, u32::MAX),
            EventKind::Info | EventKind::Invoke => (Ending::Unknown, u32::MAX),
        };
        self.begin(process, ending, [open.began, ended], [open.line, line]);
        Ok(open)
    }

    /// Begins the steps of a transaction.
    fn begin(&mut self, process: i64, ending: Ending, span: [u32; 2], lines: [u64; 2]) {
        let ([began, ended], steps) = (span, self.steps.len() as u32);
        self.transactions.push(Transaction { process, ending, began, ended, lines, steps });
    }

    /// Adds what a transaction was to do that did not commit, or may not have. What it read says nothing.
    fn add_given(&mut self, steps: Given, line: u64) -> Result<(), TransactionError> {
        match steps {
            Given::Value(value) => self.add(&value, line),
            Given::Plain(mut steps) => {
                for (key, value) in steps.drain(..).filter_map(|(key, it)| Some((key, it?))) {
                    let key = self.key(of_integer(key));
                    self.append(key, of_integer(value));
                }
                self.room.push(steps);
                Ok(())
            }
        }
    }

    /// Adds the steps of the last transaction.
    fn add(&mut self, value: &Value, line: u64) -> Result<(), TransactionError> {
        let is_committed =
            self.transactions.last().map(|one| one.ending) == Some(Ending::Committed);
        if let Some([key, transaction]) = value.as_list()
            && key.as_list().is_none()
            && transaction.as_list().is_some()
        {
            return Err(TransactionError::HasKey { line, key: key.clone() });
        }
        let no_transaction = || TransactionError::NoTransaction { line, found: value.clone() };
        for step in value.as_list().ok_or_else(no_transaction)? {
            let wanted = match self.has_registers {
                true => "registers: they are [\"w\",KEY,VALUE] and [\"r\",KEY,VALUE]",
                false => "lists: they are [\"append\",KEY,VALUE] and [\"r\",KEY,LIST]",
            };
            let no_step = || TransactionError::NoStep { line, wanted, found: step.clone() };
            let (name, key, given) = match step.as_list() {
                Some([name, key]) => (name, key, &Value::Null),
                Some([name, key, value]) => (name, key, value),
                _ => return Err(no_step()),
            };
            let key = self.codes.of(key);
            match name.as_name() {
                Some("w" | "write") if self.has_registers => {
                    let (key, value) = (self.key(key), self.codes.of(given));
                    self.append(key, value);
                }
                Some("r" | "read") if self.has_registers && is_committed => {
                    let (key, seen) = (self.key(key), self.seen.len() as u32);
                    self.seen.push((key, self.codes.of(given)));
                    self.steps.push(Step::Saw { key, seen });
                }
                Some("append") if !self.has_registers => {
                    let (key, value) = (self.key(key), self.codes.of(given));
                    self.append(key, value);
                }
                Some("r" | "read") if !is_committed => {}
                Some("r" | "read") if *given == Value::Null => self.read(key, std::iter::empty()),
                Some("r" | "read") => {
                    let list = given.as_list().ok_or_else(no_step)?;
                    let list: Vec<Code> = list.iter().map(|item| self.codes.of(item)).collect();
                    self.read(key, list.iter().copied());
                }
                _ => return Err(no_step()),
            }
        }
        Ok(())
    }

    /// The number of a list.
    fn key(&mut self, code: Code) -> u32 {
        let next = self.keys.len() as u32;
        *self.numbers.entry(code).or_insert_with(|| {
            self.keys.push(Key { code, ..Key::default() });
            next
        })
    }

    /// The last transaction appends an element.
    fn append(&mut self, number: u32, code: Code) {
        let transaction = self.transactions.len() as u32 - 1;
        let next = self.elements.len() as u32;
        let key = &mut self.keys[number as usize];
        let before = key.last.replace(next);
        if let Some(before) = before.map(|element| &mut self.elements[element as usize]) {
            before.is_intermediate = before.transaction == transaction;
        }
        let (is_intermediate, is_ambiguous) = (false, false);
        self.elements.push(Element { code, transaction, is_intermediate, is_ambiguous });
        self.steps.push(Step::Append { key: number, element: next });
        let known = key.appended.entry(code).or_insert(next);
        if *known == next {
            return;
        }
        let ending = |element: u32| {
            let of = self.elements[element as usize].transaction;
            self.transactions[of as usize].ending
        };
        // One that failed is often tried again with the same value.
        match (ending(*known), ending(next)) {
            (Ending::Aborted, _) => *known = next,
            (_, Ending::Aborted) => {}
            _ => {
                self.elements[*known as usize].is_ambiguous = true;
                self.elements[next as usize].is_ambiguous = true;
            }
        }
    }

    /// The last transaction read a list.
    fn read(&mut self, key: Code, list: impl ExactSizeIterator<Item = Code> + Clone) {
        let (key, length) = (self.key(key), list.len() as u32);
        let branch = if length == 0 { 0 } else { self.branch(key, list) };
        self.steps.push(Step::Read { key, length, branch });
    }

    /// The branch of a list that was read.
    fn branch(&mut self, key: u32, list: impl ExactSizeIterator<Item = Code> + Clone) -> u32 {
        let transaction = self.transactions.len() as u32 - 1;
        let branches = &mut self.keys[key as usize].branches;
        for (at, branch) in branches.iter_mut().enumerate() {
            let known = branch.list.len();
            if !list.clone().zip(&branch.list).all(|(item, code)| item == *code) {
                continue;
            }
            if list.len() > known {
                branch.list.extend(list.skip(known));
                branch.reader = transaction;
            }
            return at as u32;
        }
        if branches.len() == BRANCHES_MAX {
            let longest = &mut self.keys[key as usize].longest;
            if longest.as_ref().is_none_or(|longest| longest.list.len() < list.len()) {
                *longest = Some(Branch { list: list.collect(), reader: transaction });
            }
            return NO_BRANCH;
        }
        branches.push(Branch { list: list.collect(), reader: transaction });
        branches.len() as u32 - 1
    }

    /// A key of which some reads are not judged, as too many lists contradict each other.
    pub fn unjudged(&self) -> Option<&Key> {
        self.keys.iter().find(|key| key.longest.is_some())
    }

    /// The writer of a version; `None` for an initial one.
    pub fn writer(&self, version: u32) -> Option<u32> {
        self.elements.get(version as usize).map(|element| element.transaction)
    }

    /// The value of a version; of a list, its last element.
    pub fn value(&self, key: u32, version: u32) -> Value {
        let written = self.elements.get(version as usize).map(|element| &element.code);
        let code = written.or(self.keys[key as usize].initial.last());
        code.map_or(Value::Null, |code| self.codes.value(*code))
    }

    pub fn keys_written(&self, transaction: u32) -> impl Iterator<Item = u32> {
        let steps = self.steps_of(transaction).iter();
        steps.filter(|step| matches!(step, Step::Append { .. })).map(|step| step.key())
    }

    pub fn writes(&self, transaction: u32, key: u32) -> bool {
        self.keys_written(transaction).any(|written| written == key)
    }

    /// All steps, with their transactions.
    pub fn all_steps(&self) -> impl Iterator<Item = (Step, u32)> {
        let transactions = 0..self.transactions.len() as u32;
        transactions.flat_map(|one| self.steps_of(one).iter().map(move |step| (*step, one)))
    }

    /// The steps of a transaction.
    pub fn steps_of(&self, transaction: u32) -> &[Step] {
        let begin = self.transactions[transaction as usize].steps as usize;
        let end = self.transactions.get(transaction as usize + 1);
        &self.steps[begin..end.map_or(self.steps.len(), |next| next.steps as usize)]
    }
}

/// A version of a key: that of an element, or behind all of these the first one of each key.
pub(crate) type Version = u32;

/// What a transaction read of a key before it wrote it, or left there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub key: u32,
    pub version: Version,
}
