//! Valid histories of many clients that are always busy with one object.

use std::collections::BTreeSet;

use checker::history::{Event, EventKind};
use checker::model::ModelKind;
use checker::value::Value;

use super::random::Random;

/// The clients' operations, besides reads of the whole object.
#[derive(Clone, Copy, Debug)]
pub enum Load {
    /// Adds of amounts in this inclusive range.
    Counter(i64, i64),
    /// Adds of distinct elements.
    GrowOnly,
    /// The operation names, and the number of elements.
    Set(&'static [&'static str], usize),
    /// Appends that do not return their index.
    Log,
    /// Appends of distinct strings, and some puts.
    KvAppend,
}

#[derive(Clone, Copy, Debug)]
pub struct Crowd {
    pub load: Load,
    pub operations: usize,
    pub clients: usize,
    /// One operation in this many is a read. The last is always a read, and runs alone.
    pub read_every: usize,
    /// The percentage of non-read operations that time out. Half of those take effect.
    pub timeouts: usize,
}

#[derive(Default)]
struct Object {
    sum: i64,
    set: BTreeSet<Value>,
    log: Vec<Value>,
    text: String,
}

impl Crowd {
    pub fn kind(self) -> ModelKind {
        match self.load {
            Load::Counter(..) => ModelKind::Counter,
            Load::GrowOnly | Load::Set(..) => ModelKind::Set,
            Load::Log => ModelKind::Log,
            Load::KvAppend => ModelKind::KvAppend,
        }
    }

    pub fn events(self, random: &mut Random) -> Vec<Event> {
        let (mut object, mut events) = (Object::default(), Vec::new());
        // One event per open operation: its invocation, which is changed into its completion when
        // the operation takes effect.
        let mut running: Vec<Event> = Vec::new();
        let mut invoked = 0;
        while invoked < self.operations || !running.is_empty() {
            let is_last = invoked + 1 == self.operations;
            if invoked < self.operations && running.len() < if is_last { 1 } else { self.clients } {
                let reads = is_last || random.below(self.read_every) == 0;
                let (f, value) = self.choose(reads, invoked as i64, random);
                let (process, kind, f) = (invoked as i64, EventKind::Invoke, f.into());
                running.push(Event { line: 0, process, kind, f, key: None, value, failure: None });
                events.extend(running.last().cloned());
                invoked += 1;
                continue;
            }
            let place = random.below(running.len());
            let event = &mut running[place];
            if event.kind != EventKind::Invoke {
                events.push(running.swap_remove(place));
                continue;
            }
            let times_out = event.value != Value::Null && random.chance(self.timeouts);
            event.kind = if times_out { EventKind::Info } else { EventKind::Ok };
            if !times_out || random.chance(50) {
                event.value = object.apply(self.kind(), &event.f, &event.value);
            }
        }
        (1..).zip(&mut events).for_each(|(line, event)| event.line = line);
        events
    }

    fn choose(self, reads: bool, fresh: i64, random: &mut Random) -> (&'static str, Value) {
        let mut below = |end: usize| random.below(end) as i64;
        match self.load {
            Load::KvAppend if reads => ("get", Value::Null),
            _ if reads => ("read", Value::Null),
            Load::Counter(low, high) => ("add", (low + below((high - low + 1) as usize)).into()),
            Load::GrowOnly => ("add", fresh.into()),
            Load::Set(names, elements) => {
                (names[below(names.len()) as usize], below(elements).into())
            }
            Load::Log => ("append", fresh.into()),
            Load::KvAppend => {
                (if below(10) == 0 { "put" } else { "append" }, Value::text(&format!("{fresh},")))
            }
        }
    }
}

impl Object {
    fn apply(&mut self, kind: ModelKind, f: &str, input: &Value) -> Value {
        match (kind, f) {
            (ModelKind::Counter, "read") => return self.sum.into(),
            (ModelKind::Counter, _) => self.sum += input.as_int().unwrap(),
            (ModelKind::Log, "read") => return Value::list(self.log.clone()),
            (ModelKind::Log, _) => self.log.push(input.clone()),
            (_, "read") => return Value::list(self.set.iter().cloned()),
            (_, "add") => self.set.extend([input.clone()]),
            (_, "remove") => return self.set.remove(input).into(),
            (_, "contains") => return self.set.contains(input).into(),
            (_, "get") => return Value::text(&self.text),
            (_, "put") => self.text = input.as_text().unwrap().to_owned(),
            _ => self.text += input.as_text().unwrap(),
        }
        Value::Null
    }
}

/// Corrupts the result of the last read: a collection loses its first half, and a number or a
/// string grows.
pub fn corrupt_last_read(events: &mut [Event]) {
    let result = &mut events.last_mut().unwrap().value;
    *result = match &*result {
        Value::Int(sum) => (sum + 1_000_000).into(),
        Value::Text(text) => Value::text(&format!("{text}{text}0,")),
        list => {
            let items = list.items().unwrap();
            Value::list(items[items.len() / 2..].to_vec())
        }
    };
}
