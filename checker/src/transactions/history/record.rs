//! Pairs the events of a history into a compact record of transactions.
//!
//! The micro-operations of a committed transaction come from its completion, those of any other
//! from its invocation. The reads of a list are normally prefixes of one another, so only the
//! longest is stored, and each read is reduced to its length.

use rustc_hash::FxHashMap;

use super::codes::{Code, Codes, of_integer};
use super::completion::mismatch;
use super::plain::{PlainEvent, PlainEvents, PlainStep};
use crate::history::{Event, EventKind};
use crate::transactions::graph::NODES_MAX;
use crate::value::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Committed,
    Aborted,
    /// Indeterminate.
    Unknown,
}

/// The accesses of a transaction that yield no dependencies, because an anomaly is blamed on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Excluded {
    Nothing,
    Reads,
    All,
}

#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub process: i64,
    pub status: Status,
    pub excluded: Excluded,
    /// The history positions of its invocation and commit; `ended` is `u32::MAX` without a commit.
    pub began: u32,
    pub ended: u32,
    /// The lines of its invocation and completion; 0 for a missing completion.
    pub lines: [u64; 2],
    /// The index of its first step in `Record::steps`.
    pub steps: u32,
}

/// A micro-operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// An append to a list, or a write of a register. `element` indexes `Record::elements`.
    Append { key: u32, element: u32 },
    /// A read of a list that returned the first `length` elements of `branch`.
    Read { key: u32, length: u32, branch: u32 },
    /// A read of a register. `slot` indexes `Record::register_reads`.
    ReadRegister { key: u32, slot: u32 },
}

impl Step {
    pub fn key(self) -> u32 {
        let (Step::Append { key, .. } | Step::Read { key, .. } | Step::ReadRegister { key, .. }) =
            self;
        key
    }
}

/// A written value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element {
    pub code: Code,
    pub transaction: u32,
    /// Whether the same transaction wrote the key again later.
    pub is_intermediate: bool,
    /// Whether the value was written to the key more than once, so that reads do not identify the
    /// writer.
    pub is_ambiguous: bool,
}

/// Reads of a list that are prefixes of one another.
#[derive(Debug, Default)]
pub(crate) struct Branch {
    /// The longest of these reads.
    pub list: Vec<Code>,
    /// The transaction that made that read.
    pub reader: u32,
}

/// A list or a register.
#[derive(Debug, Default)]
pub(crate) struct Key {
    pub code: Code,
    /// The branches of a list's reads. There are several only if reads have incompatible orders.
    pub branches: Vec<Branch>,
    /// The longest read that fit no branch after the key had reached `BRANCHES_MAX` branches.
    pub longest: Option<Branch>,
    /// The initial elements of a list, or the one initial value of a register.
    pub initial: Vec<Code>,
    /// The index of the element with each written value.
    pub appended: FxHashMap<Code, u32>,
    /// The last element written, in completion order.
    last: Option<u32>,
}

impl Key {
    /// All branches, with their indices.
    pub fn branches(&self) -> impl Iterator<Item = (&Branch, u32)> {
        self.branches.iter().chain(&self.longest).zip(0..)
    }

    pub fn branch(&self, number: u32) -> Option<&Branch> {
        self.branches
            .get(number as usize)
            .or_else(|| self.longest.as_ref().filter(|_| number as usize == self.branches.len()))
    }
}

/// The maximum number of branches per key. Reads that would need another branch are not checked. A
/// level that allows incompatible orders is then undecided ([`Record::unjudged`]).
const BRANCHES_MAX: usize = 32;
/// The branch index of a read that would need more than `BRANCHES_MAX` branches.
pub(crate) const NO_BRANCH: u32 = u32::MAX;

/// A malformed history. The text follows "failed to judge the history: ".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The value is not a list of micro-operations.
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
    /// A micro-operation is not valid for the data type.
    #[error("line {line}: {found} is not a micro-operation of a transaction on {wanted}")]
    NoStep {
        /// The data type and its micro-operations.
        wanted: &'static str,
        /// The event's line.
        line: u64,
        /// The invalid micro-operation.
        found: Value,
    },
    /// The history covers several independent stores.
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
    /// Invocations and completions of a process do not match.
    #[error("line {line}: process {process} {what}")]
    NotPaired {
        /// The event's line.
        line: u64,
        /// The process.
        process: i64,
        /// The mismatch, worded to follow "process N".
        what: String,
    },
    /// The dependency graph would have too many nodes.
    #[error(
        "line {line}: more transactions than can be judged at once: about 100 million, with two writes each"
    )]
    TooLong {
        /// The line of the first transaction beyond the limit.
        line: u64,
    },
}

/// A transaction that has not completed.
#[derive(Debug)]
struct Pending {
    began: u32,
    line: u64,
    steps: Invoked,
}

/// The micro-operations of an invocation.
#[derive(Debug)]
enum Invoked {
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

impl Pending {
    /// Checks that the `ok` on `line` completes this invocation.
    fn expect(self, completed: &Value, line: u64, process: i64) -> Result<(), TransactionError> {
        let invoked = match self.steps {
            Invoked::Value(value) => value,
            Invoked::Plain(steps) => as_value(steps.into_iter()),
        };
        let Some(how) = mismatch(&invoked, completed) else { return Ok(()) };
        let what =
            format!("completes another transaction than it invoked on line {}: {how}", self.line);
        Err(TransactionError::NotPaired { line, process, what })
    }
}

/// A parsed history. Transactions are numbered in completion order.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub transactions: Vec<Transaction>,
    pub steps: Vec<Step>,
    pub elements: Vec<Element>,
    pub keys: Vec<Key>,
    pub codes: Codes,
    /// The key and result of each register read.
    pub register_reads: Vec<(u32, Code)>,
    /// Whether keys are registers rather than lists.
    pub has_registers: bool,
    numbers: FxHashMap<Code, u32>,
    open: FxHashMap<i64, Pending>,
    positions: u32,
    /// Buffers to reuse for invocations.
    buffers: Vec<Vec<Argument>>,
}

impl Record {
    pub fn push(&mut self, event: Event) -> Result<(), TransactionError> {
        let Event { line, process, kind, value, key, .. } = event;
        if let Some(key) = key {
            return Err(TransactionError::HasKey { line, key });
        }
        if kind == EventKind::Invoke {
            return self.open(line, process, Invoked::Value(value));
        }
        let open = self.close(line, process, kind)?;
        if kind != EventKind::Ok {
            return self.add_invoked(open.steps, open.line);
        }
        // A successful completion repeats the transaction, with the results of its reads.
        self.add(&value, line)?;
        open.expect(&value, line, process)
    }

    pub fn push_plain(&mut self, events: &PlainEvents) -> Result<(), TransactionError> {
        let (mut begin, mut items) = (0, &events.items[..]);
        for PlainEvent { line, process, kind, end } in &events.events {
            let steps = &events.steps[begin as usize..*end as usize];
            begin = *end;
            if *kind == EventKind::Invoke {
                let mut invoked = self.buffers.pop().unwrap_or_default();
                invoked.extend(steps.iter().map(argument));
                self.open(*line, *process, Invoked::Plain(invoked))?;
                continue;
            }

            let open = self.close(*line, *process, *kind)?;
            let completed = || steps.iter().map(argument);
            match open.steps {
                _ if *kind != EventKind::Ok => self.add_invoked(open.steps, open.line)?,
                Invoked::Plain(mut invoked) if completed().eq(invoked.iter().copied()) => {
                    invoked.clear();
                    self.buffers.push(invoked);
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

    /// Ends the history. Pending transactions become indeterminate.
    pub fn finish(&mut self) -> Result<(), TransactionError> {
        let mut open: Vec<(i64, Pending)> = self.open.drain().collect();
        open.sort_unstable_by_key(|(_, open)| open.began);
        for (process, Pending { began, line, steps }) in open {
            self.begin(process, Status::Unknown, [began, u32::MAX], [line, 0]);
            self.add_invoked(steps, line)?;
        }
        Ok(())
    }

    /// Records an invocation.
    fn open(&mut self, line: u64, process: i64, steps: Invoked) -> Result<(), TransactionError> {
        // The graph has a node per transaction, and up to two virtual nodes per write.
        if self.transactions.len() + self.open.len() + 2 * self.elements.len() >= NODES_MAX {
            return Err(TransactionError::TooLong { line });
        }
        let began = self.positions;
        self.positions += 1;
        match self.open.insert(process, Pending { began, line, steps }) {
            None => Ok(()),
            Some(before) => {
                let what =
                    format!("begins a transaction while that of line {} is open", before.line);
                Err(TransactionError::NotPaired { line, process, what })
            }
        }
    }

    /// Records a completion. The caller adds the transaction's steps next.
    fn close(
        &mut self,
        line: u64,
        process: i64,
        kind: EventKind,
    ) -> Result<Pending, TransactionError> {
        let position = self.positions;
        self.positions += 1;
        let Some(open) = self.open.remove(&process) else {
            let what = "ends a transaction that it did not begin".to_owned();
            return Err(TransactionError::NotPaired { line, process, what });
        };
        let (status, ended) = match kind {
            EventKind::Ok => (Status::Committed, position),
            EventKind::Fail => (Status::Aborted, u32::MAX),
            EventKind::Info | EventKind::Invoke => (Status::Unknown, u32::MAX),
        };
        self.begin(process, status, [open.began, ended], [open.line, line]);
        Ok(open)
    }

    /// Adds a transaction without steps.
    fn begin(&mut self, process: i64, status: Status, span: [u32; 2], lines: [u64; 2]) {
        let ([began, ended], steps) = (span, self.steps.len() as u32);
        let excluded = Excluded::Nothing;
        self.transactions.push(Transaction {
            process,
            status,
            excluded,
            began,
            ended,
            lines,
            steps,
        });
    }

    /// Adds the writes of an aborted or indeterminate transaction. Its reads have no results.
    fn add_invoked(&mut self, steps: Invoked, line: u64) -> Result<(), TransactionError> {
        match steps {
            Invoked::Value(value) => self.add(&value, line),
            Invoked::Plain(mut steps) => {
                for (key, value) in steps.drain(..).filter_map(|(key, it)| Some((key, it?))) {
                    let key = self.key(of_integer(key));
                    self.append(key, of_integer(value));
                }
                self.buffers.push(steps);
                Ok(())
            }
        }
    }

    /// Adds the steps of the last transaction.
    fn add(&mut self, value: &Value, line: u64) -> Result<(), TransactionError> {
        let is_committed =
            self.transactions.last().map(|one| one.status) == Some(Status::Committed);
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
                    let (key, slot) = (self.key(key), self.register_reads.len() as u32);
                    self.register_reads.push((key, self.codes.of(given)));
                    self.steps.push(Step::ReadRegister { key, slot });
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

    /// Interns a key.
    fn key(&mut self, code: Code) -> u32 {
        let next = self.keys.len() as u32;
        *self.numbers.entry(code).or_insert_with(|| {
            self.keys.push(Key { code, ..Key::default() });
            next
        })
    }

    /// Adds a write to the last transaction.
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
        let status = |element: u32| {
            let of = self.elements[element as usize].transaction;
            self.transactions[of as usize].status
        };
        // An aborted write does not make the value ambiguous, because clients often retry an
        // aborted transaction with the same value.
        match (status(*known), status(next)) {
            (Status::Aborted, _) => *known = next,
            (_, Status::Aborted) => {}
            _ => {
                self.elements[*known as usize].is_ambiguous = true;
                self.elements[next as usize].is_ambiguous = true;
            }
        }
    }

    /// Adds a list read to the last transaction.
    fn read(&mut self, key: Code, list: impl ExactSizeIterator<Item = Code> + Clone) {
        let (key, length) = (self.key(key), list.len() as u32);
        let branch = if length == 0 { 0 } else { self.branch(key, list) };
        self.steps.push(Step::Read { key, length, branch });
    }

    /// Finds, extends or creates the branch that contains a read.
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

    /// A key with unchecked reads, because it exceeded `BRANCHES_MAX`.
    pub fn unjudged(&self) -> Option<&Key> {
        self.keys.iter().find(|key| key.longest.is_some())
    }

    pub(crate) fn excludes_reads(&self, transaction: u32) -> bool {
        self.transactions[transaction as usize].excluded != Excluded::Nothing
    }

    /// Whether an element has a unique writer, which may have committed and is not excluded.
    pub fn is_usable(&self, element: u32) -> bool {
        let element = self.elements[element as usize];
        let writer = &self.transactions[element.transaction as usize];
        !element.is_ambiguous
            && writer.status != Status::Aborted
            && writer.excluded != Excluded::All
    }

    /// The writer of a version; `None` for an initial one.
    pub fn writer(&self, version: u32) -> Option<u32> {
        self.elements.get(version as usize).map(|element| element.transaction)
    }

    /// The value of a version; for a list, its last element.
    pub fn value(&self, key: u32, version: u32) -> Value {
        let written = self.elements.get(version as usize).map(|element| &element.code);
        let code = written.or(self.keys[key as usize].initial.last());
        code.map_or(Value::Null, |code| self.codes.value(*code))
    }

    pub(crate) fn keys_written(&self, transaction: u32) -> impl Iterator<Item = u32> {
        let steps = self.steps_of(transaction).iter();
        steps.filter(|step| matches!(step, Step::Append { .. })).map(|step| step.key())
    }

    pub fn writes(&self, transaction: u32, key: u32) -> bool {
        self.keys_written(transaction).any(|written| written == key)
    }

    /// All steps, with their transactions.
    pub(crate) fn all_steps(&self) -> impl Iterator<Item = (Step, u32)> {
        let transactions = 0..self.transactions.len() as u32;
        transactions.flat_map(|one| self.steps_of(one).iter().map(move |step| (*step, one)))
    }

    pub fn steps_of(&self, transaction: u32) -> &[Step] {
        let begin = self.transactions[transaction as usize].steps as usize;
        let end = self.transactions.get(transaction as usize + 1);
        &self.steps[begin..end.map_or(self.steps.len(), |next| next.steps as usize)]
    }
}

/// An index into `Record::elements`, or `elements.len() + key` for the initial version of a key.
pub(crate) type Version = u32;

/// A version of a key that a transaction read or wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub key: u32,
    pub version: Version,
}
