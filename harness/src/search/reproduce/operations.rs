//! Translates recorded operations into those of a workload.
//!
//! Keys and written values are renumbered, so that any subset of a history is a valid workload: it
//! starts from an empty store and writes no value twice.

use std::collections::HashMap;

use checker::history::EventKind;
use checker::value::Value;
use serde_json::{Value as Json, json};
use workloads::Keys;

use super::recording::{Operation, Recording};

/// The workload for a model. A set or counter history without keys is assumed to be only eventually
/// consistent, unless the user named the model.
pub fn workload<'a>(model: &'a str, is_named: bool, recording: &Recording) -> &'a str {
    let invocations = || recording.operations.iter().map(|op| &op.invocation);
    let has = |f: &str| invocations().any(|it| *it.f == *f);
    let is_linearizable = is_named || recording.has_keys();
    let decrements = || invocations().any(|it| it.value.as_int().is_some_and(|delta| delta < 0));
    match model {
        "cas-register" if has("cas") => "register",
        "cas-register" => "read-write",
        "multi-register" | "long-fork" | "causal-reverse" => "rw-register",
        "kv-append" => "log",
        "mutex" => "lock",
        "unordered-queue" | "total-queue" => "queue",
        "ledger" => "bank",
        "set" | "counter" if is_linearizable => model,
        "set" | "set-full" | "g-set" if has("broadcast") => "broadcast",
        "set" | "set-full" => "g-set",
        "counter" | "pn-counter" if decrements() => "pn-counter",
        "counter" | "pn-counter" => "g-counter",
        _ => model,
    }
}

fn steps(value: &Value) -> impl Iterator<Item = &[Value]> {
    value.as_list().into_iter().flatten().filter_map(Value::as_list)
}

/// The keys of an operation or of its micro-operations.
pub fn keys(op: &Operation) -> Vec<Value> {
    let mut keys: Vec<Value> = op.invocation.key.iter().cloned().collect();
    keys.extend(steps(&op.invocation.value).filter_map(|step| step.get(1).cloned()));
    keys
}

/// Translates the operations of one scenario, in order.
pub struct Translator<'a> {
    workload: &'a str,
    style: Keys,
    keys: HashMap<(Option<Value>, Option<Value>), usize>,
    /// The latest value written to each register.
    latest: HashMap<Option<Value>, u64>,
    written: u64,
}

impl<'a> Translator<'a> {
    pub fn new(workload: &'a str, style: Keys) -> Self {
        Translator { workload, style, keys: HashMap::new(), latest: HashMap::new(), written: 0 }
    }

    /// The function, key and argument, if the workload can script the operation.
    pub fn translate(&mut self, op: &Operation) -> Option<(&'static str, Option<Json>, Json)> {
        let call = &op.invocation;
        let (f, value) = match (self.workload, &*call.f.to_lowercase()) {
            ("list-append" | "rw-register", _) => {
                let steps: Option<Vec<_>> =
                    steps(&call.value).map(|it| self.step(op, it)).collect();
                return Some(("txn", None, steps.filter(|it| !it.is_empty())?.into()));
            }
            ("register" | "read-write" | "set" | "log" | "counter", "read" | "get" | "r") => {
                ("read", Json::Null)
            }
            ("register" | "read-write", "write" | "put" | "set" | "w") => {
                ("write", self.write(op).into())
            }
            ("register", "cas") => {
                // Choose the expected value so that the cas has its recorded outcome if the
                // operations run in the recorded order. A failed cas expects 0, which is never
                // written.
                let latest = self.latest.get(&call.key).filter(|_| op.outcome != EventKind::Fail);
                let expected = latest.copied().unwrap_or(0);
                ("cas", json!([expected, self.write(op)]))
            }
            ("set", "add") => ("add", self.fresh().into()),
            ("log", "append") => ("append", self.fresh().into()),
            ("counter", "add") => ("add", u32::try_from(call.value.as_int()?).ok()?.into()),
            ("queue", "enqueue") => ("enqueue", self.fresh().into()),
            ("queue", "dequeue") => ("dequeue", Json::Null),
            _ => return None,
        };
        Some((f, Some(self.key(op, None)), value))
    }

    fn step(&mut self, op: &Operation, step: &[Value]) -> Option<Json> {
        let key = self.key(op, Some(step.get(1)?));
        match (self.workload, step[0].as_name()?) {
            (_, "r" | "read") => Some(json!(["r", key, null])),
            ("list-append", "append") => Some(json!(["append", key, self.fresh()])),
            ("rw-register", "w" | "write") => Some(json!(["w", key, self.fresh()])),
            _ => None,
        }
    }

    fn key(&mut self, op: &Operation, of_step: Option<&Value>) -> Json {
        let next = self.keys.len();
        let number =
            *self.keys.entry((op.invocation.key.clone(), of_step.cloned())).or_insert(next);
        match self.style {
            Keys::Integers => number.into(),
            Keys::Text => format!("k{number}").into(),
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
