//! Translates recorded operations into those of a workload.
//!
//! Keys and written values are renumbered, so that any subset of a history is a valid workload: it
//! starts from an empty store and writes no value twice.

use std::collections::HashMap;

use checker::history::EventKind;
use checker::value::Value;
use checker::{message_stream, revisioned};
use judge::WRITE_VERIFY;
use results::script::ScriptedOp;
use serde_json::{Value as Json, json};
use workloads::Keys;

use super::recording::Operation;
use super::requests::Requests;

fn steps(value: &Value) -> impl Iterator<Item = &[Value]> {
    value.as_list().into_iter().flatten().filter_map(Value::as_list)
}

/// The keys of an operation or of its micro-operations.
pub fn keys(op: &Operation) -> Vec<Value> {
    let mut keys: Vec<Value> = op.invocation.key.iter().cloned().collect();
    keys.extend(steps(&op.invocation.value).filter_map(|step| step.get(1).cloned()));
    keys
}

/// A key of the history. A transaction's micro-operations have keys of their own.
#[derive(PartialEq, Eq, Hash)]
struct RecordedKey {
    of_operation: Option<Value>,
    of_step: Option<Value>,
}

/// The function, key and argument of a translated operation.
struct Call {
    f: &'static str,
    key: Option<Json>,
    value: Json,
}

/// Translates the operations of one scenario, in order.
pub struct Translator<'a> {
    workload: &'a str,
    style: Keys,
    keys: HashMap<RecordedKey, usize>,
    /// The latest value written to each register.
    latest: HashMap<Option<Value>, u64>,
    written: u64,
    requests: Requests,
}

impl<'a> Translator<'a> {
    pub fn new(workload: &'a str, style: Keys) -> Self {
        Translator {
            workload,
            style,
            keys: HashMap::new(),
            latest: HashMap::new(),
            written: 0,
            requests: Requests::default(),
        }
    }

    /// The operation without its client, time and node, if the workload can script it.
    pub fn translate(&mut self, op: &Operation) -> Option<ScriptedOp> {
        let Call { f, key, value } = match self.workload {
            _ if op.is_final() => return None,
            revisioned::NAME => return self.requests.revisioned(op),
            message_stream::NAME => return self.requests.stream(op),
            _ => self.call(op)?,
        };
        Some(ScriptedOp { f: f.into(), key, value, ..ScriptedOp::default() })
    }

    fn call(&mut self, op: &Operation) -> Option<Call> {
        let call = &op.invocation;
        let f = call.f.to_lowercase();
        let writes =
            ["write", "put", "set", "w", "cas", "add", "append", "broadcast", "enqueue", "send"]
                .contains(&&*f);

        let (f, value) = match (self.workload, &*f) {
            // Each write gets its own key, except those of the workload's contended one.
            (WRITE_VERIFY, _) if writes => {
                let value = self.fresh();
                let is_contended = call.key.as_ref().and_then(Value::as_text) == Some("w0");
                let key = Some(self.name("w", if is_contended { 0 } else { value }));
                return Some(Call { f: "write", key, value: value.into() });
            }
            (WRITE_VERIFY, _) if op.is_read() => {
                let key = Some(self.name("w", self.written));
                return Some(Call { f: "read", key, value: Json::Null });
            }
            ("list-append" | "rw-register", _) => {
                let steps: Option<Vec<_>> =
                    steps(&call.value).map(|it| self.step(op, it)).collect();
                let value = steps.filter(|it| !it.is_empty())?.into();
                return Some(Call { f: "txn", key: None, value });
            }
            ("register" | "read-write" | "set" | "log" | "counter", "read" | "get" | "r") => {
                ("read", Json::Null)
            }
            ("register", "cas") => {
                // Choose the expected value so that the cas has its recorded outcome if the
                // operations run in the recorded order. A failed cas expects 0, which is never
                // written.
                let latest = self.latest.get(&call.key).filter(|_| op.outcome != EventKind::Fail);
                let expected = latest.copied().unwrap_or(0);
                ("cas", json!([expected, self.write(op)]))
            }
            ("register" | "read-write", _) if writes => ("write", self.write(op).into()),
            ("set", _) if writes => ("add", self.fresh().into()),
            ("log", _) if writes => ("append", self.fresh().into()),
            ("counter", "add") => ("add", u32::try_from(call.value.as_int()?).ok()?.into()),
            ("queue", "enqueue") => ("enqueue", self.fresh().into()),
            ("queue", "dequeue") => ("dequeue", Json::Null),
            _ => return None,
        };
        Some(Call { f, key: Some(self.key(op, None)), value })
    }

    fn step(&mut self, op: &Operation, step: &[Value]) -> Option<Json> {
        let key = self.key(op, Some(step.get(1)?));
        match (self.workload, step[0].as_name()?) {
            (_, "r" | "read") => Some(json!(["r", key, null])),
            ("list-append", "append") => Some(json!(["append", key, self.fresh()])),
            ("rw-register", "w" | "write" | "append") => Some(json!(["w", key, self.fresh()])),
            _ => None,
        }
    }

    fn key(&mut self, op: &Operation, of_step: Option<&Value>) -> Json {
        let next = self.keys.len();
        let key =
            RecordedKey { of_operation: op.invocation.key.clone(), of_step: of_step.cloned() };
        let number = *self.keys.entry(key).or_insert(next);
        self.name("k", number as u64)
    }

    fn name(&self, prefix: &str, number: u64) -> Json {
        match self.style {
            Keys::Integers => number.into(),
            Keys::Text => format!("{prefix}{number}").into(),
        }
    }

    fn fresh(&mut self) -> u64 {
        self.written += 1;
        self.written
    }

    fn write(&mut self, op: &Operation) -> u64 {
        let value = self.fresh();
        if op.outcome == EventKind::Ok {
            self.latest.insert(op.invocation.key.clone(), value);
        }
        value
    }
}
