//! Prepares an SQL database for the workload: creates the table, and tries each statement on spare
//! rows (the *trial*).
//!
//! A mistake in a system file is thus reported as a configuration error, and not as a bug of the
//! database.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Instant;

use protocol::error_code::{MALFORMED_REQUEST, TEMPORARILY_UNAVAILABLE};
use results::script::Access;
use serde_json::{Value as Json, json};

use super::output::{Cause, SqlError};
use super::transaction::{Function, Sent, Step, Transaction};
use crate::programs::request_loop::error_reply;
use crate::programs::runner::protocol::SqlTool;
use crate::programs::runner::{Runner, lock};
use crate::system::sql::Statement;

/// A likely mistake ends the run once it has lasted for this share of the start limit. Until then,
/// another service may still create the user or the database.
const PATIENCE_DIVISOR: u32 = 4;

#[derive(Default)]
pub struct Setup {
    /// It is held during a trial.
    progress: Mutex<Progress>,
    nodes: Mutex<BTreeMap<String, NodeState>>,
}

#[derive(Default)]
struct Progress {
    created: Vec<Statement>,
    trials: u64,
    is_verified: bool,
}

#[derive(Default)]
struct NodeState {
    is_busy: bool,
    is_ready: bool,
    problem: Option<String>,
    mistaken_since: Option<Instant>,
}

impl Runner {
    /// Succeeds once the trial has succeeded at any node, and this one has served a read.
    pub(super) fn set_up_sql(&self, tool: &SqlTool, node: &str) -> Json {
        let mut nodes = lock(&self.sql.setup.nodes);
        let state = nodes.entry(node.to_owned()).or_default();
        if !state.is_ready && !std::mem::replace(&mut state.is_busy, true) {
            let since = state.mistaken_since.unwrap_or_else(Instant::now);
            drop(nodes);
            let next = self.next_state(tool, node, since);
            nodes = lock(&self.sql.setup.nodes);
            nodes.insert(node.to_owned(), next);
        }

        let NodeState { is_ready, problem, mistaken_since, .. } = &nodes[node];
        let patience = self.spec.start_limit / PATIENCE_DIVISOR;
        let is_final = mistaken_since.is_some_and(|it| it.elapsed() > patience);
        let code = if is_final { MALFORMED_REQUEST } else { TEMPORARILY_UNAVAILABLE };
        match is_ready {
            true => json!({ "type": "setup_ok" }),
            false => error_reply(code, problem.as_deref().unwrap_or("the table is not ready")),
        }
    }

    fn next_state(&self, tool: &SqlTool, node: &str, since: Instant) -> NodeState {
        let mut sent = Vec::new();
        let result = self.prepare_node(tool, node, &mut sent);
        let failed = sent.last().filter(|it| it.result.is_err());
        let place =
            failed.map(|it| format!(", for the statement `{}`: {}", it.statement.name(), it.text));

        let is_shown = |it: &Sent| {
            matches!(
                it.statement,
                Statement::CreateTable | Statement::CreateIndex | Statement::Version
            )
        };
        sent.retain(|it| is_shown(it) && it.result.is_ok());
        self.record_statements(node, &Json::Null, &sent);

        match result {
            Ok(is_ready) => NodeState { is_ready, ..NodeState::default() },
            Err(error) => {
                // A replica may take long to receive the table and the user.
                let may_lag = error.suggests_lag() && lock(&self.sql.setup.progress).is_verified;
                NodeState {
                    mistaken_since: (error.suggests_mistake() && !may_lag).then_some(since),
                    problem: Some(error.text + &place.unwrap_or_default()),
                    ..NodeState::default()
                }
            }
        }
    }

    /// Returns whether the node is ready.
    fn prepare_node(
        &self,
        tool: &SqlTool,
        node: &str,
        sent: &mut Vec<Sent>,
    ) -> Result<bool, SqlError> {
        let mut session = self.connect(tool, node, sent)?;
        let mut transaction = Transaction { tool, session: &mut session, sent };

        let mut progress = lock(&self.sql.setup.progress);
        if !progress.is_verified {
            if tool.replicas.iter().any(|it| it == node) {
                return Ok(false);
            }
            progress.advance(&mut transaction)?;
        }
        drop(progress);

        let read = Step { function: Function::Read, key: "trial".to_owned() };
        transaction.execute(&json!({ "type": "read" }), &[read], &[])?;
        transaction.control(Statement::Version).map(|_| true)
    }
}

impl Progress {
    fn advance(&mut self, transaction: &mut Transaction<'_>) -> Result<(), SqlError> {
        for statement in [Statement::CreateTable, Statement::CreateIndex] {
            if !self.created.contains(&statement) {
                transaction.control(statement)?;
                self.created.push(statement);
            }
        }

        self.trials += 1;
        try_statements(transaction, self.trials)?;
        self.is_verified = true;
        Ok(())
    }
}

fn try_statements(transaction: &mut Transaction<'_>, trial: u64) -> Result<(), SqlError> {
    use Function::{Add, Append, Cas, Read, Write};
    let (by_key, by_index) = (Some(Access::Key), Some(Access::Index));
    let step = |function, row: &str| Step { function, key: format!("trial{trial}{row}") };

    transaction.control(Statement::Begin)?;
    let appends = [by_key, by_key, by_index, None].into_iter().zip(1..);
    for (by, value) in appends {
        transaction.step(&step(Append(value), "list"), by)?;
    }
    for function in [Write(1), Add(-3), Cas { from: -2, to: 5 }] {
        transaction.step(&step(function, "number"), None)?;
    }

    for (row, by, written) in [
        ("list", by_key, json!([1, 2, 3, 4])),
        ("list", by_index, json!([1, 2, 3, 4])),
        ("number", by_key, json!(5)),
    ] {
        let read = transaction.step(&step(Read, row), by)?;
        if read != written {
            let why = format!("the statements of a trial have written {written}, but read {read}");
            return Err(SqlError::new(Cause::Rows, &why));
        }
    }

    // Each failure that the client reports relies on this.
    transaction.control(Statement::Rollback)?;
    transaction.control(Statement::Begin)?;
    if !transaction.step(&step(Read, "list"), None)?.is_null() {
        return Err(SqlError::new(
            Cause::Rows,
            "`rollback` does not undo a write, so the table has no transactions",
        ));
    }
    transaction.control(Statement::Commit)?;

    match transaction.session.ask(&["SELECT an_error_that_whitewater_expects;".to_owned()]) {
        Ok(replies) if replies.concat().trim().is_empty() => Err(SqlError::new(
            Cause::Rows,
            "the tool hides the server's errors: do not redirect its stderr",
        )),
        _ => Ok(()),
    }
}
