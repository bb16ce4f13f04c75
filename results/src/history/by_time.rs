//! Converts operations with call and return times into an event history.
//!
//! Intervals are closed, as in Porcupine: an operation that is called at the instant at which
//! another returns is concurrent with it
//! (<https://github.com/anishathalye/porcupine/blob/master/checker.go>).

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::io;

use checker::history::{EventKind, Failure};
use checker::value::Value;

use super::fields::Fields;
use super::observed::Observed;
use super::outcome::Outcome;
use super::packed::{Decoder, put_number, put_text, put_value};
use super::sorter::{SortKey, Sorted, Sorter};
use super::timestamp;

/// Tags of a packed outcome.
const OK: u8 = 0;
const PRECONDITION_FAILED: u8 = 1;
const KEY_DOES_NOT_EXIST: u8 = 2;

/// Accepts operations in any order.
#[derive(Default)]
pub(super) struct EventSorter {
    sorter: Sorter,
    /// The number of operations so far.
    count: u64,
    /// The largest integer client id.
    client_max: Option<i64>,
    /// Scratch buffer for one packed event.
    packed: Vec<u8>,
}

/// The fields of an invocation that its completion repeats.
pub(super) struct Call {
    number: u64,
    line: u64,
    f: String,
    key: Option<Value>,
}

impl Call {
    pub fn f(&self) -> &str {
        &self.f
    }

    fn pack(&self, out: &mut Vec<u8>) {
        out.clear();
        put_number(self.line, out);
        put_text(&self.f, out);
        put_value(self.key.as_ref().unwrap_or(&Value::Null), out);
    }
}

impl EventSorter {
    /// Adds an operation.
    ///
    /// # Errors
    /// Spilling to disk failed.
    pub fn add(&mut self, mut operation: Operation) -> io::Result<()> {
        let returned = operation.returned;
        let outcome = std::mem::replace(&mut operation.outcome, Outcome::Unknown);
        let call = self.call(operation)?;
        returned.map_or(Ok(()), |returned| self.returned(&call, returned, &outcome))
    }

    /// Adds an invocation, which may never complete.
    ///
    /// # Errors
    /// As for [`EventSorter::add`].
    pub fn call(&mut self, operation: Operation) -> io::Result<Call> {
        let Operation { line, client, f, key, input, call: time, .. } = operation;
        self.client_max = self.client_max.max(client.as_int());
        let call = Call { number: self.count, line, f, key };
        self.count += 1;
        call.pack(&mut self.packed);
        put_value(&client, &mut self.packed);
        put_value(&input, &mut self.packed);
        let sort_key = SortKey { time, returns: false, operation: call.number };
        self.sorter.add(sort_key, &self.packed)?;
        Ok(call)
    }

    /// Adds a completion.
    ///
    /// # Errors
    /// As for [`EventSorter::add`].
    pub fn returned(&mut self, call: &Call, time: i128, outcome: &Outcome) -> io::Result<()> {
        call.pack(&mut self.packed);
        match outcome {
            // An indeterminate operation may take effect at any later time, so it stays open.
            Outcome::Unknown => return Ok(()),
            Outcome::Ok(result) => {
                self.packed.push(OK);
                put_value(result, &mut self.packed);
            }
            Outcome::Failed(Failure::PreconditionFailed) => self.packed.push(PRECONDITION_FAILED),
            Outcome::Failed(Failure::KeyDoesNotExist) => self.packed.push(KEY_DOES_NOT_EXIST),
        }
        let sort_key = SortKey { time, returns: true, operation: call.number };
        self.sorter.add(sort_key, &self.packed)
    }

    /// The events in time order.
    ///
    /// # Errors
    /// As for [`EventSorter::add`].
    pub fn events(self) -> io::Result<Events> {
        Ok(Events {
            sorted: self.sorter.sorted()?,
            fresh: self.client_max.unwrap_or(-1).saturating_add(1).max(0),
            busy: HashSet::new(),
            processes: HashMap::new(),
        })
    }
}

/// Yields the sorted events. A process may have only one open operation, so a client that is still
/// busy, as after an indeterminate operation, gets a fresh process id.
pub(super) struct Events {
    sorted: Sorted,
    /// The next unused process id.
    fresh: i64,
    busy: HashSet<i64>,
    /// The process of each open operation, by operation number.
    processes: HashMap<u64, i64>,
}

impl Events {
    /// The next event and the line of its operation; `None` at the end.
    ///
    /// # Errors
    /// The temporary file cannot be read, or is corrupt.
    pub fn next(&mut self) -> io::Result<Option<(u64, Fields<'static>)>> {
        let Some((sort_key, packed)) = self.sorted.next()? else { return Ok(None) };
        let packed = unpack(sort_key, packed);
        let changed = || io::Error::other("the temporary file with the operations was changed");
        let Packed { line, f, key, client, kind, value, failure } = packed.ok_or_else(changed)?;
        let process = match kind {
            EventKind::Invoke => {
                let process = match client.as_int() {
                    Some(client) if !self.busy.contains(&client) => client,
                    _ => {
                        self.fresh += 1;
                        self.fresh - 1
                    }
                };
                self.busy.insert(process);
                self.processes.insert(sort_key.operation, process);
                process
            }
            _ => {
                let process = self.processes.remove(&sort_key.operation).ok_or_else(changed)?;
                self.busy.remove(&process);
                process
            }
        };
        let fields = Fields {
            process,
            kind,
            f: Cow::Owned(f),
            time_ns: u64::try_from(sort_key.time / timestamp::NANOSECOND).ok(),
            key,
            named: None,
            value,
            failure,
        };
        Ok(Some((line, fields)))
    }
}

/// An event decoded from its packed form.
struct Packed {
    line: u64,
    f: String,
    key: Option<Value>,
    /// The client id. It is null in a completion.
    client: Value,
    kind: EventKind,
    value: Value,
    failure: Option<Observed>,
}

fn unpack(sort_key: SortKey, packed: &[u8]) -> Option<Packed> {
    let mut packed = Decoder(packed);
    let (line, f) = (packed.number()?, packed.text()?.to_owned());
    let key = Some(packed.value()?).filter(|key| *key != Value::Null);
    let mut event = Packed {
        line,
        f,
        key,
        client: Value::Null,
        kind: EventKind::Invoke,
        value: Value::Null,
        failure: None,
    };
    if !sort_key.returns {
        (event.client, event.value) = (packed.value()?, packed.value()?);
        return Some(event);
    }
    (event.kind, event.failure) = match packed.byte()? {
        OK => (EventKind::Ok, None),
        PRECONDITION_FAILED => (EventKind::Fail, Some(Observed::PreconditionFailed)),
        KEY_DOES_NOT_EXIST => (EventKind::Fail, Some(Observed::KeyDoesNotExist)),
        _ => return None,
    };
    if event.kind == EventKind::Ok {
        event.value = packed.value()?;
    }
    Some(event)
}

/// One operation on one key.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Operation {
    pub line: u64,
    /// The client id as written in the file.
    pub client: Value,
    pub f: String,
    pub key: Option<Value>,
    pub input: Value,
    pub outcome: Outcome,
    /// Call and return times, in the file's own unit.
    pub call: i128,
    pub returned: Option<i128>,
}
