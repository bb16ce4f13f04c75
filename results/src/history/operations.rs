//! Histories with one object per operation, holding its call and return times, as written by
//! Porcupine's users and etcd's robustness suite.
//!
//! The records may be in any order, so the whole file is sorted by time before the first event is
//! yielded. Field names vary: [`roles`](super::roles) lists the known ones, and
//! [`outcome`](super::outcome) decides whether an operation succeeded.

use std::collections::HashMap;
use std::io;

use checker::value::Value;
use serde_json::Value as Json;

use super::by_time::{Call, EventSorter, Events, Operation};
use super::event_reader::{EventReader, Parsed, ReadError};
use super::fields::ParsedEvent;
use super::format::{Format, Source};
use super::json_records::{self, JsonRecords, Layout, RawRecord};
use super::outcome::{Outcome, outcome};
use super::roles::{
    Role, field, has_field, has_time, is_event, is_operation, porcupine_event, time_in,
};
use super::value::json_to_value;
use super::{etcd, numbers, timestamp};

struct TimedOperations {
    layout: Layout,
    record_bytes_max: usize,
}

/// Longest record of an etcd robustness report, in which one record holds a whole watch.
const ETCD_RECORD_BYTES_MAX: usize = 256 << 20;

/// Recognises the format by its first record.
pub(super) fn recognise(start: &[u8]) -> Option<Box<dyn Format>> {
    if !json_records::is_json(start) {
        return None;
    }
    let (layout, first) = json_records::layout(start);
    let is_timed = first.is_some_and(|it| is_operation(&it) && !is_event(&it));
    let is_etcd = etcd::is_report(start);
    let record_bytes_max = if is_etcd { ETCD_RECORD_BYTES_MAX } else { crate::LINE_BYTES_MAX };
    (is_timed || is_etcd)
        .then(|| Box::new(TimedOperations { layout, record_bytes_max }) as Box<dyn Format>)
}

impl Format for TimedOperations {
    fn events(&self, source: Source) -> io::Result<Box<dyn EventReader>> {
        let mut records = JsonRecords::new(source, self.layout)?;
        records.bytes_max = self.record_bytes_max;
        Ok(Box::new(Operations::new(records)))
    }

    fn has_key_fields(&self) -> bool {
        true
    }

    fn is_sorted_by_time(&self) -> bool {
        true
    }
}

/// The nested request object, if the record has one.
fn input(record: &Json) -> Option<&Json> {
    let input = field(record, Role::Input);
    input.filter(|input| input.is_object() && has_field(input, Role::Name))
}

fn operation(record: &Json, line: u64) -> Result<Operation, String> {
    let call = time_in(record, Role::Call);
    let call = call.ok_or("an operation without an invocation time")?;
    // A return before the call, or at `i64::MAX`, marks an operation that never returned.
    let returned = time_in(record, Role::Return);
    let returned = returned.filter(|at| *at >= call && *at != timestamp::NEVER);
    let client = field(record, Role::Client).map_or(Value::Null, json_to_value);
    let (input, output) = match input(record) {
        Some(input) => (input, field(record, Role::Output).unwrap_or(&Json::Null)),
        None => (record, record),
    };
    let (f, key, argument) = request(input)?;
    let outcome = match returned {
        Some(_) => outcome(record, output, &f),
        None => Outcome::Unknown,
    };
    Ok(Operation { line, client, f, key, input: argument, outcome, call, returned })
}

/// The operation codes of Porcupine's key-value model.
const NUMBERED: [&str; 3] = ["get", "put", "append"];

/// Name, key and value of a request.
fn request(input: &Json) -> Result<(String, Option<Value>, Value), String> {
    let name = match field(input, Role::Name) {
        Some(Json::String(name)) if numbers::unmarked(name).is_none() => name.to_lowercase(),
        Some(Json::Number(number)) => {
            let name = number.as_u64().and_then(|number| NUMBERED.get(number as usize));
            name.ok_or_else(|| format!("the operation {number} has no name"))?.to_string()
        }
        _ => return Err("an operation without a name, such as \"op\":\"put\"".to_owned()),
    };
    let name = match &*name {
        "r" => "read".to_owned(),
        "w" => "write".to_owned(),
        _ if name.contains("compare") => "cas".to_owned(),
        _ => name,
    };
    if let Some((key, argument)) = arguments(input, &name) {
        return Ok((name, key, argument));
    }
    let key = field(input, Role::Key).map(json_to_value);
    if name == "cas" && has_field(input, Role::Expected) {
        let new = field(input, Role::New).or_else(|| field(input, Role::Value));
        let new = new.ok_or("a cas without its new value, such as \"old\":1,\"new\":2")?;
        // An expected value of null means an absent key.
        let expected = field(input, Role::Expected).map_or(Value::Null, json_to_value);
        return Ok((name, key, Value::list([expected, json_to_value(new)])));
    }
    let argument = field(input, Role::Value).filter(|_| !is_read(&name));
    Ok((name, key, argument.map_or(Value::Null, json_to_value)))
}

/// The key and value of a request with positional arguments, such as `["x", 1]`. The first argument
/// is the key, unless the key has its own field or the operation needs all arguments for its value.
fn arguments(input: &Json, name: &str) -> Option<(Option<Value>, Value)> {
    let arguments = field(input, Role::Arguments)?.as_array()?;
    let key = field(input, Role::Key).map(json_to_value);
    let values = match name {
        "cas" => 2,
        _ if is_read(name) || matches!(name, "dequeue" | "drain") => 0,
        "write" | "put" | "set" | "append" | "add" | "enqueue" => 1,
        _ => return None,
    };
    let (key, argument) = match arguments.split_first() {
        Some((first, rest)) if key.is_none() && rest.len() == values => {
            (Some(json_to_value(first)), rest)
        }
        _ if arguments.len() == values => (key, arguments.as_slice()),
        _ => return None,
    };
    let argument = match argument {
        [] => Value::Null,
        [one] => json_to_value(one),
        several => Value::list(several.iter().map(json_to_value)),
    };
    Some((key, argument))
}

fn is_read(f: &str) -> bool {
    matches!(f, "get" | "read")
}

/// Tracks which essential fields occur in a file. If no operation has such a field, the file
/// presumably uses an unknown name for the field, and checking the history would report false
/// violations.
#[derive(Debug, Default)]
struct FieldCensus {
    /// The line of the first operation.
    first: Option<u64>,
    has_return: bool,
    /// The line of the first write without a value.
    write: Option<u64>,
    has_written: bool,
    /// The line of the first successful read without a result.
    read: Option<u64>,
    has_result: bool,
}

impl FieldCensus {
    fn observe(&mut self, record: &Json, operation: &Operation) {
        let line = operation.line;
        self.first.get_or_insert(line);
        self.has_return |= has_time(record, Role::Return);
        let has_value = |place| has_field(place, Role::Value) || has_field(place, Role::Output);
        if matches!(&*operation.f, "write" | "put" | "set" | "append" | "enqueue") {
            match has_field(input(record).unwrap_or(record), Role::Value) {
                true => self.has_written = true,
                false => _ = self.write.get_or_insert(line),
            }
        } else if is_read(&operation.f) && matches!(operation.outcome, Outcome::Ok(_)) {
            let says_absent =
                ["exists", "found", "Exists", "Found", "error", "err", "Err", "status"];
            let is_absent = says_absent.iter().any(|name| record.get(*name).is_some());
            match has_value(record) || is_absent {
                true => self.has_result = true,
                false => _ = self.read.get_or_insert(line),
            }
        }
    }

    /// Returns an error if an essential field is absent from every operation. The error cites the
    /// first line that needs the field.
    fn missing(&self) -> Option<ReadError> {
        let (line, problem) = match *self {
            FieldCensus { first: Some(line), has_return: false, .. } => {
                (line, "no operation has a completion time: name that field `return`")
            }
            FieldCensus { write: Some(line), has_written: false, .. } => {
                (line, "no write has a value: name that field `value`")
            }
            FieldCensus { read: Some(line), has_result: false, .. } => (
                line,
                "no read has a result: name that field `output`, with null for an absent key",
            ),
            _ => return None,
        };
        Some(ReadError::Malformed(line, problem.to_owned()))
    }
}

/// Yields a file's events in time order.
pub(super) struct Operations {
    /// `None` once the file has been read.
    records: Option<JsonRecords<Source>>,
    events: Option<Events>,
    torn: Option<u64>,
}

impl Operations {
    pub fn new(records: JsonRecords<Source>) -> Operations {
        Operations { records: Some(records), events: None, torn: None }
    }

    fn read(&mut self, mut records: JsonRecords<Source>) -> Result<Events, ReadError> {
        let mut all = EventSorter::default();
        let mut etcd = etcd::Report::default();
        let mut census = FieldCensus::default();
        // Open calls in Porcupine's event format, by id.
        let mut open: HashMap<String, Call> = HashMap::new();
        let mut count = 0;

        while let Some((line, found)) = records.next_record()? {
            let RawRecord::Object(text) = found else {
                self.torn = Some(line);
                break;
            };
            count += 1;
            let wrong = |problem: String| ReadError::Malformed(line, problem);
            let record: Json = serde_json::from_slice(&numbers::marked(text))
                .map_err(|error| wrong(format!("not JSON: {error}")))?;

            if let Some((client, returns, value, id)) = porcupine_event(&record) {
                let id = id.to_string();
                match (returns, open.remove(&id)) {
                    (false, None) => {
                        let (f, key, input) = request(value).map_err(wrong)?;
                        let call = all.call(Operation {
                            line,
                            client: json_to_value(client),
                            f,
                            key,
                            input,
                            outcome: Outcome::Unknown,
                            call: count,
                            returned: None,
                        })?;
                        open.insert(id, call);
                    }
                    (true, Some(call)) => {
                        let outcome = outcome(&Json::Null, value, call.f());
                        all.returned(&call, count, &outcome)?;
                    }
                    (_, _) => {
                        let problem = format!(
                            "the id {id} does not identify exactly one call and its \
                        return"
                        );
                        return Err(wrong(problem));
                    }
                }
            } else if etcd.accepts(&record) {
                if let Some(operation) = etcd.translate(record, line).map_err(wrong)? {
                    all.add(operation)?;
                }
            } else if field(&record, Role::Client).and_then(Json::as_str) == Some("nemesis") {
                // Nemesis operations are not checked.
            } else {
                let operation = operation(&record, line).map_err(wrong)?;
                census.observe(&record, &operation);
                all.add(operation)?;
            }
        }

        if let Some(wrong) = census.missing() {
            return Err(wrong);
        }
        if let Some(operation) = etcd.finish() {
            all.add(operation)?;
        }
        Ok(all.events()?)
    }
}

impl EventReader for Operations {
    fn next(&mut self) -> Result<Parsed, ReadError> {
        if let Some(records) = self.records.take() {
            self.events = Some(self.read(records)?);
        }
        let event = self.events.as_mut().map_or(Ok(None), Events::next)?;
        Ok(match (event, self.torn) {
            (Some((line, fields)), _) => Parsed::Event(line, ParsedEvent::Client(fields)),
            (None, Some(line)) => Parsed::Torn(line),
            (None, None) => Parsed::End,
        })
    }
}

#[cfg(test)]
mod tests {

    use super::super::json_records::Layout;
    use super::*;

    /// Each event as text: line, process, type, operation, key and value.
    fn events(text: &str) -> Vec<String> {
        let source: Source = Box::new(std::io::Cursor::new(text.as_bytes().to_vec()));
        let mut operations = Operations::new(JsonRecords::new(source, Layout::default()).unwrap());
        let mut events = Vec::new();
        loop {
            match operations.next().unwrap_or_else(|wrong| panic!("{text}: {wrong:?}")) {
                Parsed::Event(line, ParsedEvent::Client(it)) => {
                    let key = it.key.map_or_else(String::new, |key| format!(" {key}"));
                    let failure = it.failure.map_or("", |failure| failure.name());
                    let kind = it.kind.name();
                    events.push(format!(
                        "{line}: {} {kind} {}{key} {}{failure}",
                        it.process, it.f, it.value
                    ));
                }
                Parsed::End => return events,
                other => panic!("{text}: {other:?}"),
            }
        }
    }

    #[test]
    fn operations_are_ordered_by_time() {
        let text = r#"{"client":0,"op":"put","key":"x","value":"1","call":0,"return":10,"result":"ok"}
            {"client":1,"op":"get","key":"x","value":"1","call":10,"return":50,"result":"ok"}
            {"client":0,"op":"put","key":"x","value":"2","call":20,"return":30,"result":"timeout"}
            {"client":0,"op":"get","key":"x","value":null,"call":40,"return":45,"error":"key does not exist"}"#;
        assert_eq!(
            events(text),
            [
                r#"1: 0 invoke put "x" "1""#,
                r#"2: 1 invoke get "x" null"#,
                r#"1: 0 ok put "x" null"#,
                r#"3: 0 invoke put "x" "2""#,
                r#"4: 2 invoke get "x" null"#,
                r#"4: 2 ok get "x" null"#,
                r#"2: 1 ok get "x" "1""#,
            ]
        );
    }

    #[test]
    fn porcupine_operations_and_events_are_read() {
        let text = r#"{"ClientId":3,"Input":{"Op":1,"Key":"k","Value":"a"},"Call":1,"Output":{"Value":""},"Return":2}
            {"ClientId":3,"Input":{"Op":0,"Key":"k","Value":""},"Call":3,"Output":{"Value":"a"},"Return":4}"#;
        let expected = [
            r#"1: 3 invoke put "k" "a""#,
            r#"1: 3 ok put "k" null"#,
            r#"2: 3 invoke get "k" null"#,
            r#"2: 3 ok get "k" "a""#,
        ];
        assert_eq!(events(text), expected);
        let text = r#"{"ClientId":3,"Kind":false,"Value":{"Op":1,"Key":"k","Value":"a"},"Id":0}
            {"ClientId":3,"Kind":true,"Value":{"Value":""},"Id":0}
            {"ClientId":3,"Kind":false,"Value":{"Op":0,"Key":"k","Value":""},"Id":1}
            {"ClientId":3,"Kind":true,"Value":{"Value":"a"},"Id":1}"#;
        let without_lines = |events: Vec<String>| -> Vec<String> {
            events.iter().map(|event| event[3..].to_owned()).collect()
        };
        assert_eq!(without_lines(events(text)), expected.map(|event| event[3..].to_owned()));
    }

    #[test]
    fn requests_and_responses_may_be_nested() {
        let text = r#"{"client_id":3,"input":{"op":"w","value":1},"call":1,"output":null,"return":2}
            {"client_id":3,"input":{"op":"r"},"call":3,"output":{"value":1},"return":4}
            {"client_id":3,"input":{"op":"r"},"call":5,"output":1,"return":6}"#;
        assert_eq!(
            events(text),
            [
                "1: 3 invoke write 1",
                "1: 3 ok write null",
                "2: 3 invoke read null",
                "2: 3 ok read 1",
                "3: 3 invoke read null",
                "3: 3 ok read 1",
            ]
        );
    }

    #[test]
    fn keys_may_be_arguments() {
        let text = r#"{"client":1,"op":"put","args":["x",1],"call":1,"return":2}
            {"client":"nemesis","op":"partition","call":1,"return":9}
            {"client":1,"op":"cas","args":["x",1,2],"call":3,"return":4}
            {"client":1,"op":"get","args":["x"],"result":2,"call":5,"return":6}
            {"client":1,"op":"put","key":"x","args":[3],"call":7,"return":8}
            {"client":1,"op":"put","args":[4],"call":9,"return":10}"#;
        let invoked: Vec<String> =
            events(text).into_iter().filter(|event| event.contains("invoke")).collect();
        assert_eq!(
            invoked,
            [
                r#"1: 1 invoke put "x" 1"#,
                r#"3: 1 invoke cas "x" [1,2]"#,
                r#"4: 1 invoke get "x" null"#,
                r#"5: 1 invoke put "x" 3"#,
                "6: 1 invoke put 4",
            ]
        );
    }

    #[test]
    fn unknown_field_names_are_errors_and_not_violations() {
        for (text, expected) in [
            (r#"{"op":"write","value":1,"call":1,"duration":2}"#, "completion time"),
            (r#"{"op":"write","payload":1,"call":1,"return":2}"#, "no write has a value"),
            (r#"{"op":"read","payload":1,"call":1,"return":2}"#, "no read has a result"),
            (r#"{"op":"cas","old":1,"payload":1,"call":1,"return":2}"#, "without its new value"),
        ] {
            let source: Source = Box::new(std::io::Cursor::new(text.as_bytes().to_vec()));
            let records = JsonRecords::new(source, Layout::default()).unwrap();
            match Operations::new(records).next() {
                Err(ReadError::Malformed(1, problem)) => {
                    assert!(problem.contains(expected), "{problem}")
                }
                other => panic!("{text}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_compare_and_set_has_both_values() {
        let text = r#"{"thread":"a","method":"CompareAndSet","old":1,"new":2,"start":"2026-01-02T03:04:05.5Z","end":"2026-01-02T03:04:06Z"}"#;
        assert_eq!(events(text), ["1: 0 invoke cas [1,2]", "1: 0 ok cas null"]);
        for fields in [r#""from":1,"to":2"#, r#""expected":1,"desired":2"#, r#""value":[1,2]"#] {
            let text = format!(r#"{{"op":"cas",{fields},"call":1,"return":2}}"#);
            assert_eq!(events(&text)[0], "1: 0 invoke cas [1,2]");
        }
        let text = r#"{"op":"cas","old":null,"new":2,"call":1,"return":2}"#;
        assert_eq!(events(text)[0], "1: 0 invoke cas [null,2]");
    }
}
