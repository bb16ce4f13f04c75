//! Packs the operations of a history for the timeline, and extracts those that findings cite.
//!
//! The history is read a second time, in parallel. The page stores each operation's times, client, process,
//! nodes, type, key, value, outcome and lines, in about twelve bytes before compression. Long values are
//! truncated. If a history has more than [`OPERATIONS_MAX`] operations, only the part around the
//! finding is kept.

mod annotations;
mod cited;
mod nemesis;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use checker::history::{Event, EventKind, Name};
use checker::value::Value;
use results::history::{HistoryReader, HistorySource, is_transaction};
use results::{Error, ShouldStop};
use rustc_hash::FxHashMap;

use self::annotations::Annotations;
pub(crate) use self::cited::{Citation, Cited, CitedOp};
use crate::activity::Fault;
use crate::cells::{self, Cells};
use crate::operation::{Operation, Outcome};
use crate::packed::{Packer, zigzag};
use crate::shown::truncate;

/// The maximum number of operations in a page. The limit keeps the page quick to open.
pub const OPERATIONS_MAX: u64 = 1_500_000;
/// Limits on the characters of one value, and on the bytes of all non-numeric values.
const VALUE_CHARS: usize = 60;
const VALUE_BYTES_MAX: usize = 14 << 20;
/// The maximum number of interned values.
const INTERNED_MAX: usize = 1 << 16;
/// A history that lasts less than this keeps nanosecond precision.
const SHORT_NS: u64 = SECOND_NS;
/// A history that begins later than this counts from an epoch or a boot, not from its own start.
const OWN_CLOCK_NS: u64 = 100_000 * SECOND_NS;
const SECOND_NS: u64 = 1_000_000_000;
/// Beyond this many rows, new clients reuse the rows of idle ones.
const OWN_ROWS_MAX: usize = 1_024;
/// Encoded integers below this limit are exact in JavaScript.
const NUMBER_MAX: u64 = 1 << 50;

/// The operations of a history.
#[derive(Debug)]
pub(crate) struct Overview {
    /// The number of operations in the page.
    pub count: u64,
    /// The numbers of operations omitted before and after those in the page.
    pub omitted: [u64; 2],
    /// Whether reading was stopped before the end of the history.
    pub is_partial: bool,
    /// Whether the history has times. Otherwise events are placed one microsecond apart.
    pub has_times: bool,
    /// The whole seconds that are subtracted from the history's times.
    pub origin_seconds: u64,
    /// The time unit of the columns, in nanoseconds.
    pub unit_ns: u64,
    /// The first invocation and the last event, in microseconds.
    pub span: [u64; 2],
    /// The operation types, keys, client labels and nodes that the columns refer to.
    pub names: Vec<String>,
    pub keys: Vec<String>,
    pub clients: Vec<String>,
    pub nodes: Vec<String>,
    /// The faults of a standalone history's nemesis.
    pub faults: Vec<Fault>,
    /// The number of clients that reuse another's row.
    pub shared_rows: u64,
    /// The number of non-numeric values.
    pub texts: usize,
    /// The compressed columns.
    pub packed: String,
    pub cells: Cells,
    pub cited: Cited,
}

/// The input of [`read`].
#[derive(Clone, Debug)]
pub struct Selection<'a> {
    /// The number of clients, if the history comes from a whitewater run. Process `p` then belongs
    /// to client `p % clients`.
    pub clients: Option<u64>,
    /// The number of operations in the history.
    pub operations: u64,
    pub citations: &'a [Citation],
}

struct Pending {
    /// Its index among the kept operations.
    at: Option<usize>,
    /// The position of its invocation.
    position: u64,
    input: Value,
}

/// Reads the history, or a prefix of it if `should_stop` holds.
///
/// # Errors
/// As for [`HistoryReader`].
pub fn read(
    source: &HistorySource,
    selection: &Selection<'_>,
    should_stop: &ShouldStop,
) -> Result<Overview, Error> {
    let mut builder = Builder::new(selection);
    let read = HistoryReader::open_source(source, should_stop).and_then(|mut reader| {
        while let Some(mut piece) = reader.next_piece()? {
            for timed in piece.drain(..) {
                builder.push(timed.event, timed.time_ns);
            }
            reader.give_back(piece);
            // The reader polls `should_stop` only when it needs more input.
            if should_stop() {
                return Err(Error::Stopped { path: source.name().to_owned() });
            }
        }
        Ok(())
    });
    match read {
        Ok(()) => {
            let annotations = Annotations::read(source, &builder.lines(), should_stop);
            Ok(builder.finish(annotations, false))
        }
        Err(Error::Stopped { .. }) => {
            // If any cited operation was not read to its completion, drop them all: a diagram of a
            // partial counterexample would mislead.
            let has_ended = |it| builder.cited.get(it).is_some_and(|it| it.positions[1].is_some());
            if !selection.citations.iter().all(has_ended) {
                builder.cited = Cited::default();
            }
            Ok(builder.finish(Annotations::default(), true))
        }
        Err(error) => Err(error),
    }
}

struct Builder {
    /// The index of the first operation to keep.
    first: u64,
    seen: u64,
    position: u64,
    /// The origin of times: 0, unless a standalone history begins after [`OWN_CLOCK_NS`].
    base_ns: Option<u64>,
    has_times: bool,
    operations: Vec<Operation>,
    pending: FxHashMap<i64, Pending>,
    names: Interner<Name>,
    /// For each operation type, whether it is a read.
    is_read: Vec<bool>,
    keys: Interner<Value>,
    rows: Rows,
    /// The non-numeric values, concatenated, and the length of each in bytes.
    texts: Vec<u8>,
    text_lengths: Vec<u64>,
    interned: FxHashMap<Box<str>, u64>,
    cited: Cited,
    last: u64,
}

impl Builder {
    fn new(selection: &Selection<'_>) -> Builder {
        let finding = selection.citations.iter().map(Citation::estimated_index).max().unwrap_or(0);
        let latest = selection.operations.saturating_sub(OPERATIONS_MAX);
        Builder {
            first: finding.saturating_sub(OPERATIONS_MAX / 2).min(latest),
            seen: 0,
            position: 0,
            base_ns: selection.clients.map(|_| 0),
            has_times: true,
            operations: Vec::with_capacity(selection.operations.min(OPERATIONS_MAX) as usize),
            pending: FxHashMap::default(),
            names: Interner::default(),
            is_read: Vec::new(),
            keys: Interner::default(),
            rows: Rows { clients: selection.clients, ..Rows::default() },
            texts: Vec::new(),
            text_lengths: Vec::new(),
            interned: FxHashMap::default(),
            cited: Cited::new(selection.citations),
            last: 0,
        }
    }

    fn push(&mut self, event: Event, time_ns: Option<u64>) {
        let position = self.position;
        self.position += 1;
        if position == 0 {
            self.has_times = time_ns.is_some();
        }
        let time = match time_ns.filter(|_| self.has_times) {
            Some(ns) => {
                let base = if ns < OWN_CLOCK_NS { 0 } else { ns - ns % SECOND_NS };
                ns.saturating_sub(*self.base_ns.get_or_insert(base))
            }
            None if self.has_times => self.last,
            None => position * 1_000,
        };
        // Keep times monotonic: if timestamps disagree with the order of events, the order wins.
        let time = time.max(self.last);
        self.last = time;
        match event.kind {
            EventKind::Invoke => self.begin(event, time, position),
            _ => self.end(&event, time, position),
        }
    }

    fn begin(&mut self, mut event: Event, time: u64, position: u64) {
        // A final read names the node that must serve it, which is no value of its key.
        if event.key.is_some() && matches!(event.value, Value::Text(_)) && &*event.f == "read" {
            event.value = Value::Null;
        }

        let row = self.rows.of(event.process);
        let number = self.seen;
        self.seen += 1;
        let is_kept = number >= self.first && (self.operations.len() as u64) < OPERATIONS_MAX;
        let at = is_kept.then_some(self.operations.len());

        if self.cited.note_invocation(event.line, position) {
            let name_and_key = match &event.key {
                Some(key) => format!("{} {key}", event.f),
                None => event.f.to_string(),
            };
            let cited = CitedOp {
                lines: vec![event.line],
                process: event.process,
                at,
                times: [self.has_times.then_some(time), None],
                positions: [Some(position), None],
                client: match self.rows.clients {
                    Some(1..) => self.rows.label(row),
                    _ => format!("process {}", event.process),
                },
                f: event.f.to_string(),
                name_and_key,
                value: value_text(&event.value, None),
                outcome: Outcome::Unknown,
            };
            self.cited.by_position.insert(position, cited);
        }

        if is_kept {
            let name = self.names.of(&event.f);
            if self.is_read.len() <= name as usize {
                self.is_read.push(matches!(&*event.f, "read" | "get" | "r" | "dequeue"));
            }
            let key = event.key.as_ref().map_or(0, |key| self.keys.of(key) + 1);
            let value = self.value(&event.value, None);
            let lines = [event.line, event.line];
            let outcome = Outcome::Unknown;
            self.operations.push(Operation {
                began: time,
                ended: None,
                row,
                process: event.process,
                name,
                outcome,
                key,
                value,
                lines,
            });
        }

        self.pending.insert(event.process, Pending { at, position, input: event.value });
    }

    fn end(&mut self, event: &Event, time: u64, position: u64) {
        let Some(pending) = self.pending.remove(&event.process) else { return };
        let outcome = match event.kind {
            EventKind::Ok => Outcome::Ok,
            EventKind::Fail => Outcome::Failed,
            EventKind::Info | EventKind::Invoke => Outcome::Unknown,
        };
        self.rows.ended(event.process, outcome == Outcome::Unknown);
        let output = (outcome == Outcome::Ok).then_some(&event.value);
        if let Some(cited) = self.cited.by_position.get_mut(&pending.position) {
            cited.lines.push(event.line);
            (cited.positions[1], cited.outcome) = (Some(position), outcome);
            cited.times[1] = cited.times[0].map(|_| time);
            cited.value = value_text(&pending.input, output);
        }
        if let Some(at) = pending.at {
            // Most results only repeat the input, so encode a result only if it differs from the
            // input or belongs to a read.
            let is_read = self.is_read[self.operations[at].name as usize];
            let value = output.filter(|output| **output != pending.input || is_read);
            let value = value.map(|output| self.value(&pending.input, Some(output)));
            let operation = &mut self.operations[at];
            (operation.ended, operation.outcome) = (Some(time), outcome);
            operation.lines[1] = event.line;
            operation.value = value.unwrap_or(operation.value);
        }
    }

    /// Encodes a value for the page's script. Code 0 means no value, an odd code holds an integer,
    /// and an even code holds an index into `texts`.
    fn value(&mut self, input: &Value, output: Option<&Value>) -> u64 {
        // A transaction's result repeats its input, and has the values that it read.
        if let Some(output) = output.filter(|it| is_transaction(it)) {
            return self.text(&output.to_string());
        }
        let one = match output {
            // A read of an absent key has the result `null`.
            Some(Value::Null) if *input == Value::Null => return self.text("null"),
            None => input,
            Some(output) if *input == Value::Null => output,
            Some(output) if output.is_acknowledgement() => input,
            Some(_) => &Value::Null,
        };
        match one {
            Value::Null if output.is_none() => return 0,
            Value::Int(number) if zigzag(*number) < NUMBER_MAX => {
                return zigzag(*number) << 1 | 1;
            }
            _ => {}
        }
        self.text(&value_text(input, output))
    }

    fn text(&mut self, text: &str) -> u64 {
        let text = truncate(text, VALUE_CHARS);
        if let Some(interned) = self.interned.get(&*text) {
            return *interned;
        }
        if self.texts.len() + self.text_lengths.len() > VALUE_BYTES_MAX {
            return 0;
        }
        self.texts.extend(text.as_bytes());
        self.text_lengths.push(text.len() as u64);
        let code = (self.text_lengths.len() as u64) << 1;
        if self.interned.len() < INTERNED_MAX {
            self.interned.insert(text.into(), code);
        }
        code
    }

    /// The lines of the kept operations.
    fn lines(&self) -> RangeInclusive<u64> {
        let lines = || self.operations.iter().flat_map(|operation| operation.lines);
        lines().min().unwrap_or(0)..=lines().max().unwrap_or(0)
    }

    /// The faults of a standalone history that ends at `end` microseconds.
    fn faults(&self, annotations: &Annotations, end: u64) -> Vec<Fault> {
        let timed = annotations.nemesis.iter().filter_map(|(line, record)| {
            let own = record["time"].as_u64().or(record["call"].as_u64());
            let time = match own.filter(|_| self.has_times) {
                Some(ns) => ns.saturating_sub(self.base_ns.unwrap_or(0)),
                // In a history with times, only the placeholders of late replies have none.
                None if self.has_times => return None,
                None => {
                    let next = self.operations.partition_point(|it| it.lines[0] < *line);
                    self.operations.get(next).map_or(self.last, |it| it.began)
                }
            };
            Some((time / 1_000, record))
        });
        let timed = Vec::from_iter(timed);
        nemesis::faults(&timed, timed.iter().map(|(time, _)| *time).fold(end, u64::max))
    }

    fn finish(self, annotations: Annotations, is_partial: bool) -> Overview {
        let first = self.operations.first().map_or(0, |operation| operation.began);
        // Operations of a short history may take only nanoseconds.
        let unit_ns = if self.has_times && self.last - first < SHORT_NS { 1 } else { 1_000 };

        let mut packer = Packer::default();
        let mut column = |number: &mut dyn FnMut(&Operation) -> u64| {
            packer.column(&self.operations.iter().map(number).collect::<Vec<u64>>());
        };

        let (mut time, mut line) = (0, 0);
        // Operations are sorted by invocation, so the deltas are not negative.
        column(&mut |op| {
            let before = std::mem::replace(&mut time, op.began / unit_ns);
            time - before
        });
        column(&mut |op| {
            op.ended.map_or(0, |end| (end / unit_ns).saturating_sub(op.began / unit_ns) + 1)
        });
        column(&mut |op| op.row.into());
        column(&mut |op| u64::from(op.name) << 2 | op.outcome as u64);
        column(&mut |op| op.key.into());
        column(&mut |op| op.value);
        column(&mut |op| {
            let before = std::mem::replace(&mut line, op.lines[0]);
            zigzag(line as i64 - before as i64)
        });
        column(&mut |op| op.lines[1].saturating_sub(op.lines[0]));
        column(&mut |op| annotations.node_of(op.lines[0]));
        column(&mut |op| annotations.node_of(op.lines[1]));
        let mut processes = vec![0; self.rows.owners.len()];
        column(&mut |op| {
            let before = std::mem::replace(&mut processes[op.row as usize], op.process);
            zigzag(op.process.wrapping_sub(before))
        });
        packer.column(&self.text_lengths);
        packer.bytes(&self.texts);

        let count = self.operations.len() as u64;
        let omitted = [self.first.min(self.seen), self.seen.saturating_sub(self.first) - count];
        // The span ends with the kept operations, or else the omitted ones would look like an outage.
        let last_kept = self.operations.last().filter(|_| omitted[1] > 0);
        let span = [first / 1_000, last_kept.map_or(self.last, |it| it.began).div_ceil(1_000)];
        let is_run = self.rows.clients.is_some();
        let faults = if is_run { Vec::new() } else { self.faults(&annotations, span[1]) };
        let clients = self.rows.owners.len();
        let cells = cells::of(&self.operations, clients, span.map(|micros| micros * 1_000));

        Overview {
            count,
            omitted,
            is_partial,
            has_times: self.has_times,
            origin_seconds: self.base_ns.unwrap_or(0) / SECOND_NS,
            unit_ns,
            span,
            names: self.names.texts(),
            keys: self.keys.texts(),
            clients: (0..clients as u32).map(|row| self.rows.label(row)).collect(),
            nodes: annotations.nodes,
            faults,
            shared_rows: self.rows.shared,
            texts: self.text_lengths.len(),
            packed: packer.finish(),
            cells,
            cited: self.cited,
        }
    }
}

/// The value that an operation wrote or read.
fn value_text(input: &Value, output: Option<&Value>) -> String {
    match (input, output) {
        (Value::Null, None) => String::new(),
        (input, None) => input.to_string(),
        (Value::Null, Some(output)) => output.to_string(),
        (input, Some(output)) if input == output || output.is_acknowledgement() => {
            input.to_string()
        }
        (input, Some(output)) => format!("{input} → {output}"),
    }
}

/// Numbers values in order of first appearance.
#[derive(Debug)]
struct Interner<T> {
    numbers: FxHashMap<T, u32>,
    texts: Vec<String>,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Interner { numbers: FxHashMap::default(), texts: Vec::new() }
    }
}

impl<T: Clone + Eq + std::hash::Hash + std::fmt::Display> Interner<T> {
    fn of(&mut self, value: &T) -> u32 {
        if let Some(number) = self.numbers.get(value) {
            return *number;
        }
        let number = self.texts.len() as u32;
        self.texts.push(truncate(&value.to_string(), VALUE_CHARS).into_owned());
        self.numbers.insert(value.clone(), number);
        number
    }

    fn texts(self) -> Vec<String> {
        self.texts
    }
}

/// Assigns processes to timeline rows. After an unknown outcome a process is replaced, and its
/// successor takes over the row.
#[derive(Debug, Default)]
struct Rows {
    clients: Option<u64>,
    of: FxHashMap<i64, u32>,
    /// For each row, its first process and its number of processes.
    owners: Vec<(i64, u32)>,
    /// Rows without a pending operation.
    idle: BTreeSet<u32>,
    vacated: Vec<u32>,
    next_idle: u32,
    /// The number of processes that were given an idle row.
    shared: u64,
}

impl Rows {
    fn of(&mut self, process: i64) -> u32 {
        if let (Some(clients @ 1..), Ok(process)) = (self.clients, u64::try_from(process)) {
            let row = (process % clients) as u32;
            while self.owners.len() <= row as usize {
                self.owners.push((self.owners.len() as i64, 1));
            }
            return row;
        }
        let row = match self.of.get(&process) {
            Some(row) => *row,
            None => {
                let row = self.vacated.pop().or_else(|| self.idle()).unwrap_or_else(|| {
                    self.owners.push((process, 0));
                    self.owners.len() as u32 - 1
                });
                self.owners[row as usize].1 += 1;
                self.of.insert(process, row);
                row
            }
        };
        self.idle.remove(&row);
        row
    }

    /// An idle row to reuse, once there are [`OWN_ROWS_MAX`] rows.
    fn idle(&mut self) -> Option<u32> {
        if self.owners.len() < OWN_ROWS_MAX {
            return None;
        }
        let at = *self.idle.range(self.next_idle..).next().or(self.idle.first())?;
        self.next_idle = at + 1;
        self.shared += 1;
        Some(at)
    }

    fn ended(&mut self, process: i64, is_replaced: bool) {
        if self.clients.is_some_and(|clients| clients > 0) {
            return;
        }
        if let Some(&row) = self.of.get(&process) {
            self.idle.insert(row);
            if is_replaced {
                self.of.remove(&process);
                self.vacated.push(row);
            }
        }
    }

    fn label(&self, row: u32) -> String {
        match self.owners.get(row as usize) {
            _ if self.clients.is_some_and(|clients| clients > 0) => format!("c{row}"),
            Some((process, 0 | 1)) => format!("process {process}"),
            Some((process, _)) => format!("process {process}, …"),
            None => String::new(),
        }
    }
}
