//! Serves client requests with `[client.sql]`. Each client has a running tool, and so one
//! connection, for each node that it uses.

mod output;
mod setup;
mod transaction;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use protocol::error_code::{NOT_SUPPORTED, TEMPORARILY_UNAVAILABLE, TXN_CONFLICT};
use serde::Deserialize as _;
use serde_json::{Value as Json, json};

use super::protocol::{SqlTool, SqlTurn};
use super::session::Session;
use super::{Runner, lock};
use crate::programs::request_loop::error_reply;
use crate::system::sql::Statement;
use crate::words::truncate;
use output::{Cause, SqlError};
use transaction::{Sent, Step, Transaction, of_session};

/// A statement is given up after this time, or after the timeout of its operation if that is longer.
const TIMEOUT: Duration = Duration::from_secs(20);
/// A connection is closed after so many refusals, since a proxy may have tied it to a former primary.
const REFUSALS_MAX: u32 = 3;
const ERROR_CHARS: usize = 400;

#[derive(Default)]
pub struct SqlState {
    /// By client and node.
    idle: Mutex<BTreeMap<[String; 2], Connection>>,
    setup: setup::Setup,
    calls: AtomicU64,
}

struct Connection {
    session: Session,
    /// The last request that it served.
    msg_id: u64,
    refusals: u32,
}

impl Runner {
    pub(super) fn serve_sql(&self, tool: &SqlTool, node: &str, message: &Json) -> Json {
        let request = &message["body"];
        if request["type"] == "setup" {
            return self.set_up_sql(tool, node);
        }
        let Some(steps) = Step::all(request) else {
            return error_reply(NOT_SUPPORTED, "the SQL client has no such request, key or value");
        };

        let mut sent = Vec::new();
        let result = self.transact(tool, node, message, &steps, &mut sent);
        self.record_statements(node, message, &sent);

        let has_sent_commit = sent.iter().any(|it| it.statement == Statement::Commit);
        result.unwrap_or_else(|error| match (error.cause, truncate(&error.text, ERROR_CHARS)) {
            // This is no reply of any workload, so the run cannot be valid.
            (Cause::Rows, text) => json!({ "type": "unexpected_rows", "text": text }),
            (_, text) => error_reply(error.code(has_sent_commit, &tool.rolled_back), &text),
        })
    }

    fn transact(
        &self,
        tool: &SqlTool,
        node: &str,
        message: &Json,
        steps: &[Step],
        sent: &mut Vec<Sent>,
    ) -> Result<Json, SqlError> {
        let request = &message["body"];
        let turn = SqlTurn::deserialize(request).unwrap_or_default();
        let owner = [message["src"].as_str().unwrap_or_default(), node].map(str::to_owned);

        let idle = lock(&self.sql.idle).remove(&owner);
        let may_be_stale = idle.is_some() && !turn.continues_session;
        let Connection { mut session, mut refusals, .. } = match idle {
            Some(connection) => connection,
            None if turn.continues_session => {
                return Ok(error_reply(
                    TEMPORARILY_UNAVAILABLE,
                    "the session's connection is closed",
                ));
            }
            None => Connection {
                session: self.connect(tool, node, &mut Vec::new())?,
                msg_id: 0,
                refusals: 0,
            },
        };

        let mut transaction = Transaction { tool, session: &mut session, sent };
        let result = transaction.execute(request, steps, &turn.statements);
        if let Err(error) = &result {
            // Only BEGIN was sent, so a new connection splits no transaction.
            if may_be_stale && error.cause == Cause::Closed && transaction.sent.len() == 1 {
                sent.clear();
                return self.transact(tool, node, message, steps, sent);
            }
            refusals += u32::from(error.code(false, &tool.rolled_back) != TXN_CONFLICT);
            if refusals >= REFUSALS_MAX || !transaction.has_rolled_back(error) {
                return result;
            }
        }

        // A request that outlives its timeout must not replace the connection of a later one.
        let (mut idle, msg_id) = (lock(&self.sql.idle), request["msg_id"].as_u64().unwrap_or(0));
        if idle.get(&owner).is_none_or(|it| it.msg_id < msg_id) {
            idle.insert(owner, Connection { session, msg_id, refusals });
        }
        result
    }

    fn connect(
        &self,
        tool: &SqlTool,
        node: &str,
        sent: &mut Vec<Sent>,
    ) -> Result<Session, SqlError> {
        let (command, timeout) = (self.command(&tool.commands[node]), TIMEOUT.max(tool.op_timeout));
        let started = Session::start(command, Some(tool.dialect.end()), timeout);
        let mut session = started.map_err(|error| of_session(&error.to_string()))?;

        Transaction { tool, session: &mut session, sent }.control(Statement::Connect)?;
        Ok(session)
    }

    /// Without a `message`, they belong to the setup.
    fn record_statements(&self, node: &str, message: &Json, sent: &[Sent]) {
        let mut lines = String::new();
        for Sent { statement, text, key, began, ended, result } in sent {
            let id = self.sql.calls.fetch_add(1, Relaxed);
            let call = json!({
                "id": id, "time": began, "node": node, "call": statement, "request": text, "key": key,
                "client": message["src"], "msg_id": message["body"]["msg_id"],
                "operator": message.is_null(), "read_only": *statement == Statement::Version,
            });
            let reply = match result {
                Ok(rows) => json!({ "id": id, "time": ended, "result": rows }),
                Err(error) => json!({ "id": id, "time": ended, "error": error.text }),
            };
            let _ = writeln!(lines, "{call}\n{reply}");
        }
        self.append_calls(&lines);
    }
}

impl Transaction<'_> {
    /// Ends the transaction after an error. Unless that succeeds, the connection must be closed:
    /// MySQL's next BEGIN would commit it.
    fn has_rolled_back(&mut self, error: &SqlError) -> bool {
        if error.cause != Cause::Message {
            return false;
        }
        match self.sent.last().is_some_and(|it| it.statement == Statement::Commit) {
            true => error.code(true, &self.tool.rolled_back) == TXN_CONFLICT,
            false => self.control(Statement::Rollback).is_ok(),
        }
    }
}
