//! All operations of a history, packed for the view of the whole run, and those of them that are asked for.
//!
//! The history is read once more for this, by all processors. Of each operation the page keeps when it began and
//! ended, its client, name, key, value, outcome and lines: some twelve bytes before compression. Long values lose
//! their end, and of longer histories than [`OPERATIONS_MAX`] the page has the part around the finding.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Event, EventKind, Name};
use checker::value::Value;
use results::history::{HistoryReader, HistorySource};
use results::{Error, ShouldStop};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::cells::{self, Cells};
use crate::operation::{Ended, Operation};
use crate::packed::{Packer, unsigned};
use crate::shown::first;

/// Operations in a page, so that browsers open it at once.
pub const OPERATIONS_MAX: u64 = 1_500_000;
/// Characters of a value, and bytes of all values that are no numbers.
const VALUE_CHARS: usize = 60;
const VALUE_BYTES_MAX: usize = 14 << 20;
/// Values that are looked up to write equal ones once.
const VALUES_KNOWN_MAX: usize = 1 << 16;
/// Histories that are shorter than this have times in nanoseconds.
const SHORT_NS: u64 = 1_000_000_000;
/// Clients with a row of their own; later ones share rows with those that are idle.
const ROWS_OF_ONE: usize = 1_024;
/// Numbers up to this size are numbers in the page's script, too.
const NUMBER_MAX: u64 = 1 << 50;

/// An operation that was asked for.
#[derive(Clone, Debug)]
pub struct Picked {
    /// The lines of its events.
    pub lines: Vec<u64>,
    /// Its number among the operations of the page, if it is one of them.
    pub at: Option<usize>,
    /// When it began and ended, in nanoseconds.
    pub times: [Option<u64>; 2],
    /// Places of its events among all events.
    pub places: [Option<u64>; 2],
    pub client: String,
    /// Its type, such as `write`.
    pub f: String,
    /// Such as `write "k1"`.
    pub called: String,
    /// What it wrote or saw.
    pub value: String,
    pub ended: Ended,
}

/// The operations of a history.
#[derive(Debug)]
pub struct Overview {
    /// Operations in the page.
    pub count: u64,
    /// Operations before and after them.
    pub left_out: [u64; 2],
    /// Whether reading was stopped before the end of the history.
    pub is_partial: bool,
    /// Whether the history has times. Otherwise an event counts as a microsecond.
    pub has_times: bool,
    /// Nanoseconds in the unit of the columns.
    pub unit_ns: u64,
    /// Microseconds at which the first began and the last ended.
    pub span: [u64; 2],
    /// Names of operations, their keys, and the clients.
    pub names: Vec<String>,
    pub keys: Vec<String>,
    pub clients: Vec<String>,
    /// Clients that stand in rows of others.
    pub shared_rows: u64,
    /// Values that are no numbers.
    pub texts: usize,
    /// The columns.
    pub packed: String,
    /// The same in short.
    pub cells: Cells,
    /// What was asked for, by the line or place of the invocation.
    pub picked: BTreeMap<u64, Picked>,
}

/// What is wanted of a history.
#[derive(Clone, Debug)]
pub struct Wanted<'a> {
    /// Of a run: how many clients it had. Its processes are their numbers, and those of their successors.
    pub clients: Option<u64>,
    /// How many operations the history has.
    pub operations: u64,
    /// For each operation of a finding the events, by their lines or their places.
    pub events: &'a [Vec<u64>],
    /// Whether they are named by their places among all events.
    pub by_place: bool,
}

struct Open {
    /// Where it stands among those that are kept.
    at: Option<usize>,
    /// By which it may have been asked for.
    id: u64,
    input: Value,
}

/// Reads the history, or its beginning if `should_stop` ends the reading.
///
/// # Errors
/// As [`HistoryReader`].
pub fn read(
    source: &HistorySource,
    wanted: &Wanted<'_>,
    should_stop: &ShouldStop,
) -> Result<Overview, Error> {
    let mut reading = Reading::new(wanted);
    let read = HistoryReader::open_source(source, should_stop).and_then(|mut reader| {
        while let Some(mut piece) = reader.next_piece()? {
            for timed in piece.drain(..) {
                reading.take(timed.event, timed.time_ns);
            }
            reader.give_back(piece);
            // The reader asks only when it needs more input.
            if should_stop() {
                return Err(Error::Stopped { path: source.name().to_owned() });
            }
        }
        Ok(())
    });
    match read {
        Ok(()) => Ok(reading.finish(false)),
        Err(Error::Stopped { .. }) => {
            // A picture of half a counterexample would mislead.
            let has_ended = |id| reading.picked.get(id).is_some_and(|it| it.places[1].is_some());
            if !reading.wanted.iter().all(has_ended) {
                reading.picked.clear();
            }
            Ok(reading.finish(true))
        }
        Err(error) => Err(error),
    }
}

struct Reading {
    wanted: FxHashSet<u64>,
    by_place: bool,
    /// Asked for by a line that has several operations: none of them is known to be meant.
    unclear: FxHashSet<u64>,
    /// Number of the first operation that is kept.
    first: u64,
    seen: u64,
    position: u64,
    /// Nanoseconds of the first event, where they do not count from the beginning of the run.
    base_ns: Option<u64>,
    has_times: bool,
    operations: Vec<Operation>,
    open: FxHashMap<i64, Open>,
    names: Numbered<Name>,
    /// For each name whether it asks for what is there.
    is_read: Vec<bool>,
    keys: Numbered<Value>,
    rows: Rows,
    /// Values that are no numbers, one after the other, and the length of each in bytes.
    texts: Vec<u8>,
    text_lengths: Vec<u64>,
    known: FxHashMap<Box<str>, u64>,
    picked: BTreeMap<u64, Picked>,
    last: u64,
}

impl Reading {
    fn new(wanted: &Wanted<'_>) -> Reading {
        // An operation has two lines.
        let finding = wanted.events.iter().flatten().max().map_or(0, |line| line / 2);
        let latest = wanted.operations.saturating_sub(OPERATIONS_MAX);
        Reading {
            wanted: wanted.events.iter().filter_map(|events| events.first().copied()).collect(),
            by_place: wanted.by_place,
            unclear: FxHashSet::default(),
            first: finding.saturating_sub(OPERATIONS_MAX / 2).min(latest),
            seen: 0,
            position: 0,
            base_ns: wanted.clients.map(|_| 0),
            has_times: true,
            operations: Vec::with_capacity(wanted.operations.min(OPERATIONS_MAX) as usize),
            open: FxHashMap::default(),
            names: Numbered::default(),
            is_read: Vec::new(),
            keys: Numbered::default(),
            rows: Rows { clients: wanted.clients, ..Rows::default() },
            texts: Vec::new(),
            text_lengths: Vec::new(),
            known: FxHashMap::default(),
            picked: BTreeMap::new(),
            last: 0,
        }
    }

    fn take(&mut self, event: Event, time_ns: Option<u64>) {
        let place = self.position;
        self.position += 1;
        if place == 0 {
            self.has_times = time_ns.is_some();
        }
        let time = match time_ns.filter(|_| self.has_times) {
            Some(ns) => ns.saturating_sub(*self.base_ns.get_or_insert(ns)),
            None if self.has_times => self.last,
            None => place * 1_000,
        };
        // What counts is the order of the events, whatever a clock did.
        let time = time.max(self.last);
        self.last = time;
        match event.kind {
            EventKind::Invoke => self.begin(event, time, place),
            _ => self.end(&event, time, place),
        }
    }

    fn begin(&mut self, event: Event, time: u64, place: u64) {
        let row = self.rows.of(event.process);
        let number = self.seen;
        self.seen += 1;
        let is_kept = number >= self.first && (self.operations.len() as u64) < OPERATIONS_MAX;
        let at = is_kept.then_some(self.operations.len());
        let id = if self.by_place { place } else { event.line };
        if self.wanted.contains(&id) {
            let called = match &event.key {
                Some(key) => format!("{} {key}", event.f),
                None => event.f.to_string(),
            };
            let picked = Picked {
                lines: vec![event.line],
                at,
                times: [self.has_times.then_some(time), None],
                places: [Some(place), None],
                client: match self.rows.clients {
                    Some(1..) => self.rows.label(row),
                    _ => format!("process {}", event.process),
                },
                f: event.f.to_string(),
                called,
                value: value_text(&event.value, None),
                ended: Ended::Unknown,
            };
            if self.picked.insert(id, picked).is_some() {
                self.unclear.insert(id);
            }
        }
        if is_kept {
            let name = self.names.of(&event.f);
            if self.is_read.len() <= name as usize {
                self.is_read.push(matches!(&*event.f, "read" | "get" | "r" | "dequeue"));
            }
            let key = event.key.as_ref().map_or(0, |key| self.keys.of(key) + 1);
            let value = self.value(&event.value, None);
            let lines = [event.line, event.line];
            let outcome = Ended::Unknown;
            self.operations.push(Operation {
                began: time,
                ended: None,
                row,
                name,
                outcome,
                key,
                value,
                lines,
            });
        }
        self.open.insert(event.process, Open { at, id, input: event.value });
    }

    fn end(&mut self, event: &Event, time: u64, place: u64) {
        let Some(open) = self.open.remove(&event.process) else { return };
        let ended = match event.kind {
            EventKind::Ok => Ended::Ok,
            EventKind::Fail => Ended::Failed,
            EventKind::Info | EventKind::Invoke => Ended::Unknown,
        };
        self.rows.ended(event.process, ended == Ended::Unknown);
        let output = (ended == Ended::Ok).then_some(&event.value);
        if let Some(picked) = self.picked.get_mut(&open.id) {
            picked.lines.push(event.line);
            (picked.places[1], picked.ended) = (Some(place), ended);
            picked.times[1] = picked.times[0].map(|_| time);
            picked.value = value_text(&open.input, output);
        }
        if let Some(at) = open.at {
            // Most answers repeat what was asked for.
            let is_read = self.is_read[self.operations[at].name as usize];
            let value = output.filter(|output| **output != open.input || is_read);
            let value = value.map(|output| self.value(&open.input, Some(output)));
            let operation = &mut self.operations[at];
            (operation.ended, operation.outcome) = (Some(time), ended);
            operation.lines[1] = event.line;
            operation.value = value.unwrap_or(operation.value);
        }
    }

    /// The value as the page's script reads it: nothing, a number, or which of the texts.
    fn value(&mut self, input: &Value, output: Option<&Value>) -> u64 {
        let one = match output {
            // Nothing was there, which is an answer.
            Some(Value::Null) if *input == Value::Null => return self.text("null"),
            None => input,
            Some(output) if *input == Value::Null => output,
            Some(output) if output.is_acknowledgement() => input,
            Some(_) => &Value::Null,
        };
        match one {
            Value::Null if output.is_none() => return 0,
            Value::Int(number) if unsigned(*number) < NUMBER_MAX => {
                return unsigned(*number) << 1 | 1;
            }
            _ => {}
        }
        self.text(&value_text(input, output))
    }

    fn text(&mut self, text: &str) -> u64 {
        let text = first(text, VALUE_CHARS);
        if let Some(known) = self.known.get(&*text) {
            return *known;
        }
        if self.texts.len() + self.text_lengths.len() > VALUE_BYTES_MAX {
            return 0;
        }
        self.texts.extend(text.as_bytes());
        self.text_lengths.push(text.len() as u64);
        let code = (self.text_lengths.len() as u64) << 1;
        if self.known.len() < VALUES_KNOWN_MAX {
            self.known.insert(text.into(), code);
        }
        code
    }

    fn finish(self, is_partial: bool) -> Overview {
        let first = self.operations.first().map_or(0, |operation| operation.began);
        // Short histories may have operations of a few nanoseconds.
        let unit_ns = if self.has_times && self.last - first < SHORT_NS { 1 } else { 1_000 };
        let mut packer = Packer::default();
        let mut column = |number: &mut dyn FnMut(&Operation) -> u64| {
            packer.column(&self.operations.iter().map(number).collect::<Vec<u64>>());
        };
        let (mut time, mut line) = (0, 0);
        // Operations stand in the order in which they began.
        column(&mut |it| {
            let before = std::mem::replace(&mut time, it.began / unit_ns);
            time - before
        });
        column(&mut |it| {
            it.ended.map_or(0, |end| (end / unit_ns).saturating_sub(it.began / unit_ns) + 1)
        });
        column(&mut |it| it.row.into());
        column(&mut |it| u64::from(it.name) << 2 | it.outcome as u64);
        column(&mut |it| it.key.into());
        column(&mut |it| it.value);
        column(&mut |it| {
            let before = std::mem::replace(&mut line, it.lines[0]);
            unsigned(line as i64 - before as i64)
        });
        column(&mut |it| it.lines[1].saturating_sub(it.lines[0]));
        packer.column(&self.text_lengths);
        packer.bytes(&self.texts);
        let count = self.operations.len() as u64;
        let span = [first / 1_000, self.last.div_ceil(1_000)];
        let clients = self.rows.owners.len();
        let cells = cells::of(&self.operations, clients, span.map(|micros| micros * 1_000));
        let mut picked = self.picked;
        picked.retain(|id, _| !self.unclear.contains(id));
        Overview {
            count,
            left_out: [self.first.min(self.seen), self.seen.saturating_sub(self.first) - count],
            is_partial,
            has_times: self.has_times,
            unit_ns,
            span,
            names: self.names.texts(),
            keys: self.keys.texts(),
            clients: (0..clients as u32).map(|row| self.rows.label(row)).collect(),
            shared_rows: self.rows.shared,
            texts: self.text_lengths.len(),
            packed: packer.finish(),
            cells,
            picked,
        }
    }
}

/// What an operation wrote or saw.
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

/// Things by number, in the order in which they came.
#[derive(Debug)]
struct Numbered<T> {
    numbers: FxHashMap<T, u32>,
    texts: Vec<String>,
}

impl<T> Default for Numbered<T> {
    fn default() -> Self {
        Numbered { numbers: FxHashMap::default(), texts: Vec::new() }
    }
}

impl<T: Clone + Eq + std::hash::Hash + std::fmt::Display> Numbered<T> {
    fn of(&mut self, thing: &T) -> u32 {
        if let Some(number) = self.numbers.get(thing) {
            return *number;
        }
        let number = self.texts.len() as u32;
        self.texts.push(first(&thing.to_string(), VALUE_CHARS).into_owned());
        self.numbers.insert(thing.clone(), number);
        number
    }

    fn texts(self) -> Vec<String> {
        self.texts
    }
}

/// Which row of the view shows which process. A process whose operation has an unknown outcome is replaced by
/// another one, which goes on in its row.
#[derive(Debug, Default)]
struct Rows {
    clients: Option<u64>,
    of: FxHashMap<i64, u32>,
    /// The first process of each row, and how many there were.
    owners: Vec<(i64, u32)>,
    /// Rows without a pending operation.
    idle: BTreeSet<u32>,
    left: Vec<u32>,
    next_idle: u32,
    /// Processes that were given an idle row.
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
                let row = self.left.pop().or_else(|| self.idle()).unwrap_or_else(|| {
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

    /// An idle row, once there are many rows.
    fn idle(&mut self) -> Option<u32> {
        if self.owners.len() < ROWS_OF_ONE {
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
                self.left.push(row);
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
