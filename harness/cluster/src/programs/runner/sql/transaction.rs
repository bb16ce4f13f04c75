//! Translates a client's request, such as a read, a compare-and-set or a list of micro-operations,
//! to the SQL statements of one transaction, and executes them.

use std::time::{Duration, Instant};

use protocol::error_code::{KEY_DOES_NOT_EXIST, PRECONDITION_FAILED};
use results::script::{Access, ScriptedStatement};
use serde_json::{Value as Json, json};

use super::output::{self, Cause, SqlError};
use crate::host::machine::unix_ns;
use crate::programs::request_loop::error_reply;
use crate::programs::runner::protocol::SqlTool;
use crate::programs::runner::session::{Session, TIMED_OUT};
use crate::system::sql::Statement;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    Read,
    Write(i64),
    Append(i64),
    Add(i64),
    Cas { from: i64, to: i64 },
}

pub struct Step {
    pub function: Function,
    pub key: String,
}

impl Step {
    /// `None` if the SQL client has no such request, key or value.
    pub fn all(request: &Json) -> Option<Vec<Step>> {
        let number = |name: &str| request[name].as_i64();
        let function = match request["type"].as_str()? {
            "txn" => {
                return request["txn"].as_array()?.iter().map(Step::of_micro_operation).collect();
            }
            "read" => Function::Read,
            "write" => Function::Write(number("value")?),
            "add" => {
                number("element").map(Function::Append).or(number("delta").map(Function::Add))?
            }
            "cas" => Function::Cas { from: number("from")?, to: number("to")? },
            _ => return None,
        };
        Some(vec![Step::new(function, &request["key"])?])
    }

    fn of_micro_operation(step: &Json) -> Option<Step> {
        let function = match (step[0].as_str()?, step[2].as_i64()) {
            ("r", _) => Function::Read,
            ("w", Some(value)) => Function::Write(value),
            ("append", Some(value)) => Function::Append(value),
            ("add", Some(value)) => Function::Add(value),
            _ => return None,
        };
        Step::new(function, &step[1])
    }

    /// Servers disagree on the meaning of a backslash.
    fn new(function: Function, key: &Json) -> Option<Step> {
        let key = key.as_str().map(str::to_owned).or_else(|| Some(key.as_i64()?.to_string()))?;
        (!key.contains(|it: char| it == '\\' || it.is_control())).then_some(Step { function, key })
    }
}

/// A statement, as `calls.jsonl` records it.
pub struct Sent {
    pub statement: Statement,
    pub text: String,
    pub key: Option<String>,
    pub began: u64,
    pub ended: u64,
    pub result: Result<String, SqlError>,
}

pub struct Transaction<'a> {
    pub tool: &'a SqlTool,
    pub session: &'a mut Session,
    pub sent: &'a mut Vec<Sent>,
}

impl Transaction<'_> {
    /// Executes and commits the steps, each no earlier than its plan says, and returns the reply.
    pub fn execute(
        &mut self,
        request: &Json,
        steps: &[Step],
        plan: &[ScriptedStatement],
    ) -> Result<Json, SqlError> {
        let began = Instant::now();
        let await_turn = |at: usize| {
            let due = plan.get(at).map_or(Duration::ZERO, |it| it.at.0);
            std::thread::sleep(due.saturating_sub(began.elapsed()));
        };

        // Each statement awaits the reply to the last. After a failed BEGIN, it would commit itself.
        await_turn(0);
        self.control(Statement::Begin)?;
        let mut values = Vec::new();
        for (at, step) in steps.iter().enumerate() {
            values.push(self.step(step, plan.get(at).and_then(|it| it.by))?);
            await_turn(at + 1);
        }

        match self.control(Statement::Commit)?.as_str() {
            "" => Ok(reply(request, steps, values)),
            text => Err(SqlError::new(Cause::Message, text)),
        }
    }

    /// Returns the value that the step has read, if any.
    pub fn step(
        &mut self,
        Step { function, key }: &Step,
        by: Option<Access>,
    ) -> Result<Json, SqlError> {
        let (value, expression) = match *function {
            Function::Read if by == Some(Access::Index) && self.has(Statement::ReadByIndex) => {
                return self.read(Statement::ReadByIndex, key);
            }
            Function::Read => return self.read(Statement::Read, key),
            Function::Cas { from, to } => {
                let old = self.read(Statement::Lock, key)?;
                if old == from {
                    self.step(&Step { function: Function::Write(to), key: key.clone() }, None)?;
                }
                return Ok(old);
            }
            Function::Write(value) => (format!("'{value}'"), "{value}"),
            Function::Append(value) => {
                (format!("'{value},'"), &*self.tool.statements[&Statement::Append])
            }
            Function::Add(value) => (format!("'{value}'"), &*self.tool.statements[&Statement::Add]),
        };
        let places = [("{new}", expression), ("{value}", &value)];

        let first = match by {
            None if self.has(Statement::Upsert) => Statement::Upsert,
            Some(Access::Index) if self.has(Statement::UpdateByIndex) => Statement::UpdateByIndex,
            _ => Statement::Update,
        };
        match (first, self.send(first, Some(key), &places)?.as_str()) {
            (Statement::Upsert, _) | (_, "1") => {}
            (_, "" | "0") => drop(self.send(Statement::Insert, Some(key), &places)?),
            (_, rows) => return Err(self.unexpected(rows)),
        }
        Ok(Json::Null)
    }

    /// Sends a statement that names no row, unless it is empty.
    pub fn control(&mut self, statement: Statement) -> Result<String, SqlError> {
        if self.has(statement) { self.send(statement, None, &[]) } else { Ok(String::new()) }
    }

    fn has(&self, statement: Statement) -> bool {
        !self.tool.statements[&statement].is_empty()
    }

    fn read(&mut self, statement: Statement, key: &str) -> Result<Json, SqlError> {
        let rows = self.send(statement, Some(key), &[])?;
        output::value(&rows).ok_or_else(|| self.unexpected(&rows))
    }

    fn unexpected(&self, rows: &str) -> SqlError {
        let statement = self.sent.last().map_or("", |it| &it.text);
        SqlError::new(Cause::Rows, &format!("`{statement}` returns {rows:?}"))
    }

    fn send(
        &mut self,
        statement: Statement,
        key: Option<&str>,
        places: &[(&str, &str)],
    ) -> Result<String, SqlError> {
        let template = self.tool.statements[&statement].clone();
        let mut text =
            places.iter().fold(template, |text, (place, value)| text.replace(place, value));
        if let Some(key) = key {
            text = text.replace("{key}", &format!("'{}'", key.replace('\'', "''")));
        }

        // The statement may end with a comment.
        let began = unix_ns();
        let replies = self.session.ask(&[format!("{text}\n;")]).map_err(|why| of_session(&why));
        let result = replies.and_then(|it| output::rows(&it.concat()));

        let key = key.map(str::to_owned);
        self.sent.push(Sent {
            statement,
            text,
            key,
            began,
            ended: unix_ns(),
            result: result.clone(),
        });
        result
    }
}

pub fn of_session(why: &str) -> SqlError {
    SqlError::new(if why.starts_with(TIMED_OUT) { Cause::Timeout } else { Cause::Closed }, why)
}

/// The reply to a request whose steps have read these values.
fn reply(request: &Json, steps: &[Step], values: Vec<Json>) -> Json {
    let kind = request["type"].as_str().unwrap_or_default();
    if kind == "txn" {
        let mut done = request["txn"].clone();
        for (at, value) in
            values.into_iter().enumerate().filter(|(at, _)| steps[*at].function == Function::Read)
        {
            done[at] = json!(["r", done[at][1], value]);
        }
        return json!({ "type": "txn_ok", "txn": done });
    }

    match (steps[0].function, &values[0]) {
        (Function::Read | Function::Cas { .. }, Json::Null) => error_reply(KEY_DOES_NOT_EXIST, ""),
        (Function::Read, value) => json!({ "type": "read_ok", "value": value }),
        (Function::Cas { from, .. }, old) if *old != from => error_reply(PRECONDITION_FAILED, ""),
        _ => json!({ "type": format!("{kind}_ok") }),
    }
}
