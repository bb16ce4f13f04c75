//! A script's client history, and its linearizability check.

use std::collections::{BTreeMap, BTreeSet};

use checker::budget::Budget;
use checker::history::{Event, EventKind, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::Verdict;
use whitewater_raft::core::{Answer, RequestToken};

use super::world::is_result;

/// The history. Each operation is a separate process.
#[derive(Debug, Default)]
pub struct Clients {
    tokens: u64,
    /// Maps request tokens to operations.
    operations: BTreeMap<u64, i64>,
    /// The value that each operation writes; `None` for reads.
    writes: BTreeMap<i64, Option<u64>>,
    completed: BTreeSet<i64>,
    answered: BTreeSet<u64>,
    events: Vec<Event>,
}

impl Clients {
    /// The token of the next request.
    pub fn next_token(&self) -> RequestToken {
        RequestToken(self.tokens + 1)
    }

    /// Allocates a token without recording an operation.
    pub fn allocate_token(&mut self) -> RequestToken {
        self.tokens += 1;
        RequestToken(self.tokens)
    }

    /// Invokes a read.
    pub fn read(&mut self) -> RequestToken {
        let token = self.allocate_token();
        // A write's operation id is the value that it writes, so reads take their ids from a
        // disjoint range.
        let operation = 1_000_000 + token.0 as i64;
        self.invoke(token, operation, None)
    }

    /// Invokes a write. Writing the same value again is a retry of the same operation.
    pub fn write(&mut self, value: u64) -> RequestToken {
        let token = self.allocate_token();
        self.invoke(token, value as i64, Some(value))
    }

    fn invoke(&mut self, token: RequestToken, operation: i64, value: Option<u64>) -> RequestToken {
        self.operations.insert(token.0, operation);
        if self.writes.insert(operation, value).is_none() {
            let value = value.map_or(Value::Null, |value| Value::Int(value as i64));
            self.record(operation, EventKind::Invoke, value);
        }
        token
    }

    fn record(&mut self, operation: i64, kind: EventKind, value: Value) {
        let f = if self.writes[&operation].is_some() { "write" } else { "read" };
        let line = self.events.len() as u64 + 1;
        let event =
            Event { line, process: operation, kind, f: f.into(), key: None, value, failure: None };
        self.events.push(event);
    }

    /// Completes an operation with its first result. After an error the operation stays open,
    /// because the client may retry it.
    pub fn answered(&mut self, token: RequestToken, answer: &Answer) {
        let Some(&operation) = self.operations.get(&token.0) else { return };
        if !is_result(answer) {
            return;
        }
        self.answered.insert(token.0);
        if !self.completed.insert(operation) {
            return;
        }
        let value = match answer {
            Answer::Read(Some(value)) => Value::Int(value.as_i64().expect("values are numbers")),
            Answer::Read(None) => Value::Null,
            _ => Value::Int(operation),
        };
        self.record(operation, EventKind::Ok, value);
    }

    /// Whether a request was answered with a result.
    pub fn has_result(&self, token: u64) -> bool {
        self.answered.contains(&token)
    }

    pub fn is_linearizable(&self) -> bool {
        let mut history = HistoryBuilder::new();
        for event in self.events.iter().cloned() {
            history.push(event).expect("a history that fits together");
        }
        let spec = ModelSpec::natural(ModelKind::CasRegister);
        let verdict = checker::check(&history.finish(), &spec, &Budget::unlimited());
        !matches!(verdict.expect("a register's history"), Verdict::Violation(_))
    }
}
