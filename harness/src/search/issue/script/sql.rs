//! The SQL statements of a script; `sql.sh` has the functions that they use.

use results::calls::ApiCall;

use super::requests::{Symptom, assignment};
use super::{RACE, Writer, function, words};
use crate::manifest::Start;
use crate::search::issue::sql::{is_read, spec};
use crate::search::issue::step::{Act, SqlStep, Step};
use crate::system::api::Tool;
use crate::system::sql::Statement;

/// The variables that the tools read.
const PREFIXES: [&str; 3] = ["PG", "MYSQL", "MARIADB"];
/// A statement may need this long to reach the lock that it waits for.
const ROUND_TRIP_NS: u64 = 2_000_000;

impl Writer<'_> {
    /// Defines how to connect. Returns a read that shows whether a node has the table.
    pub(super) fn begin_sql(&mut self) -> Option<String> {
        let spec = spec(self.case.run)?;
        let tool = spec.sql?;
        let of_node = Start::all(self.case.run).ok()?.into_iter().next()?.env;
        let is_given = |name: &str| {
            self.requests.client.is_some_and(|it| it.get(&["client", "env", name]).is_some())
        };
        let variables = of_node
            .iter()
            .chain(&spec.env)
            .filter(|(name, _)| is_given(name) || PREFIXES.iter().any(|it| name.starts_with(it)));
        let exports = String::from_iter(
            variables.map(|(name, value)| words(["export", &format!("{name}={value}")]) + "\n"),
        );

        for (node, argv) in &tool.commands {
            let (program, args) = argv.split_first()?;
            let line = words(
                ["exec", self.cluster.need(program)]
                    .into_iter()
                    .chain(args.iter().map(String::as_str)),
            );
            self.code += &function(&format!("connect_{node}"), &(exports.clone() + &line));
        }
        // Free clients overlap by chance, so another reply may only show another order.
        if self.case.manifest.scenario.op.is_empty() {
            self.code += "sql_is_random=1\n";
        }
        self.code +=
            &assignment("sql_end", &tool.dialect.end().replace(Tool::MARK, "end_of_reply"));
        self.code += &(assignment("sql_first", tool.statements.get(&Statement::Connect)?) + "\n");
        Some(tool.statements.get(&Statement::Read)?.replace("{key}", "'trial'"))
    }

    pub(super) fn insist(&mut self, node: &str, statement: &str) {
        self.code += &(words(["sql_until", node, statement]) + "\n");
    }

    /// Sends a statement. Its reply is awaited where the run got it, so it may block until then.
    pub(super) fn take_statement(&mut self, statement: &SqlStep, number: usize) {
        let SqlStep { call: ApiCall { node, name, request, results, .. }, session, .. } = statement;
        let Some((time, result)) = results.first().filter(|_| self.sql_probe.is_some()) else {
            return;
        };
        let role = match self.requests.symptom {
            Symptom::Replies if statement.is_incidental && statement.is_cited => "incidental",
            Symptom::Replies if statement.is_cited => "evidence",
            Symptom::Replies if statement.has_committed && is_read(&statement.call) => "succeeds",
            Symptom::Replies if statement.has_committed => "same",
            _ => "any",
        };
        self.commands += 1;
        self.can_tell |= role == "evidence";

        if *name == Statement::Begin.name() {
            let seconds = if result.is_ok() { "\"$patience\"" } else { "0" };
            self.code += &format!("{} {seconds}\n", words(["sql_open", session, node.as_str()]));
        }
        self.code += &(words(["sql_send", session, request]) + "\n");
        let later = &self.steps.all[number..];
        if later.first().is_some_and(|it| it.time < *time) {
            self.code += "sleep 0.01\n";
        }

        if is_race(&statement.call, later) {
            self.obstacles.insert(RACE.to_owned());
        }

        let recorded = result.clone().unwrap_or_else(|error| format!("FAILED: {error}"));
        let mut ending = words(["sql_expect", role, session, &recorded]) + "\n";
        if !later.iter().any(|it| matches!(&it.act, Act::Sql(next) if next.session == *session)) {
            ending += &(words(["sql_close", session]) + "\n");
        }
        self.endings.insert((*time, number), ending);
    }
}

/// Whether later steps overlap a statement in a way that a script cannot repeat. A script can
/// only repeat a wait for a lock, because that lasts until it ends the holder's transaction.
fn is_race(call: &ApiCall, later: &[Step]) -> bool {
    let replied = call.results.first().map_or(call.time, |(time, _)| *time);
    let is_commit = call.name == Statement::Commit.name();
    let mut has_rival = false;
    let mut has_waited = has_failed(call);

    for step in later.iter().take_while(|it| it.time < replied) {
        let other = match &step.act {
            Act::Sql(other) => &other.call,
            Act::Fault(_) | Act::Stop(_) if is_commit => return true,
            _ => continue,
        };
        if other.time < call.time + ROUND_TRIP_NS {
            return true;
        }

        // A rollback reads nothing and publishes nothing. An error, as in a deadlock, releases locks too.
        let is_rollback = other.name == Statement::Rollback.name();
        has_rival |= !is_rollback;
        has_waited |= is_rollback || other.name == Statement::Commit.name() || has_failed(other);
    }

    // A commit waits for a disk or a replica, whose speed differs in the script.
    has_rival && (is_commit || !has_waited)
}

fn has_failed(call: &ApiCall) -> bool {
    call.results.iter().any(|(_, result)| result.is_err())
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::Statement::{Commit, Read, Rollback, Update};
    use super::*;

    fn call(statement: Statement, ms: Range<u64>) -> ApiCall {
        let time = ms.start * 1_000_000;
        let line =
            serde_json::json!({"id": 1, "time": time, "node": "n1", "call": statement.name()});
        let mut call: ApiCall = serde_json::from_value(line).unwrap();
        call.results.push((ms.end * 1_000_000, Ok(String::new())));
        call
    }

    fn failed(mut call: ApiCall) -> ApiCall {
        call.results[0].1 = Err("deadlock".into());
        call
    }

    fn races<const N: usize>(first: &ApiCall, later: [ApiCall; N]) -> bool {
        let steps = later.map(|call| {
            let statement = SqlStep {
                call,
                session: "B".into(),
                label: None,
                is_cited: true,
                is_incidental: false,
                has_committed: true,
            };
            Step::new(statement.call.time, String::new(), Act::Sql(statement))
        });
        is_race(first, &steps)
    }

    #[test]
    fn a_slow_commit_races_with_all_but_a_rollback() {
        let commit = call(Commit, 0..10);
        assert!(races(&commit, [call(Read, 5..6)]));
        assert!(races(&commit, [call(Commit, 5..15)]));
        let stop = Step::new(5_000_000, String::new(), Act::Stop(commit.node.clone()));
        assert!(is_race(&commit, &[stop]));

        assert!(!races(&commit, [call(Rollback, 9..10), call(Read, 10..11)]));
    }

    #[test]
    fn a_slow_statement_races_unless_it_waited_for_a_lock() {
        let update = call(Update, 0..20);
        assert!(races(&update, [call(Read, 5..6), call(Commit, 21..22)]));
        assert!(races(&update, [call(Commit, 1..19)]));

        assert!(!races(&update, [call(Read, 5..6), call(Commit, 10..19)]));
        assert!(!races(&update, [call(Read, 5..6), call(Rollback, 18..19)]));
        assert!(!races(&update, [failed(call(Update, 5..19))]));
        assert!(!races(&failed(update), [call(Update, 5..21)]));
    }
}
