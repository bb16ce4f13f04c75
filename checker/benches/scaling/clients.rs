//! Turns a sequential execution into a history of concurrent clients.

use checker::history::{Event, EventKind};
use checker::value::Value;

use crate::random::Random;

/// Clients take turns, so a client's previous operation is this many turns back.
pub const CLIENTS: usize = 10;
/// The percentage of operations that are indeterminate. Half of them take effect.
pub const INDETERMINATE: usize = 3;

/// A function, its input and its result.
pub type Call = (&'static str, Value, Value);

/// One operation of the execution.
#[derive(Clone, Copy)]
pub struct Turn {
    pub number: usize,
    /// The number of turns since its invocation.
    pub waited: usize,
    pub takes_effect: bool,
}

pub fn object(json: &serde_json::Value) -> Value {
    Value::Other(json.to_string().into())
}

fn push(events: &mut Vec<Event>, process: i64, kind: EventKind, f: &'static str, value: Value) {
    let line = events.len() as u64 + 1;
    events.push(Event { line, process, kind, f: f.into(), key: None, value, failure: None });
}

/// As in Jepsen, a client continues as a new process after an indeterminate operation.
pub fn concurrent(length: usize, mut execute: impl FnMut(Turn, &mut Random) -> Call) -> Vec<Event> {
    let random = &mut Random::new(1);
    let mut processes: Vec<i64> = (0..CLIENTS as i64).collect();
    let mut timed = Vec::new();
    for number in 0..length {
        let is_ok = !random.chance(INDETERMINATE);
        let (waited, takes_effect) = (random.below(CLIENTS / 2), is_ok || random.chance(50));
        let (f, input, output) = execute(Turn { number, waited, takes_effect }, random);
        let (process, end) = (&mut processes[number % CLIENTS], number + random.below(CLIENTS / 2));
        timed.push((number.saturating_sub(waited), EventKind::Invoke, *process, f, input.clone()));
        if is_ok {
            timed.push((end, EventKind::Ok, *process, f, output));
        } else {
            timed.push((end, EventKind::Info, *process, f, input));
            *process += CLIENTS as i64;
        }
    }
    timed.sort_by_key(|event| (event.0, event.1));
    let mut events = Vec::new();
    for (_, kind, process, f, value) in timed {
        push(&mut events, process, kind, f, value);
    }
    events
}

/// Appends `calls` to the history, as successful operations of one additional process.
pub fn append(events: &mut Vec<Event>, calls: impl IntoIterator<Item = Call>) {
    for (f, input, output) in calls {
        push(events, i32::MAX.into(), EventKind::Invoke, f, input);
        push(events, i32::MAX.into(), EventKind::Ok, f, output);
    }
}
