//! The SQL statements of a bug report's shell script; `sql.sh` has the functions that they use.

use cluster::manifest::Start;
use cluster::system::api::Tool;
use cluster::system::sql::Statement;
use results::calls::ApiCall;

use super::requests::{Symptom, assignment};
use super::{Writer, function, words};
use crate::issue::sql::{is_read, spec};
use crate::issue::step::{Act, SqlStep};

/// The variables that the tools read.
const PREFIXES: [&str; 3] = ["PG", "MYSQL", "MARIADB"];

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
        self.code +=
            &assignment("sql_end", &tool.dialect.end().replace(Tool::MARK, "end_of_reply"));
        self.code += &(assignment("sql_first", tool.statements.get(&Statement::Connect)?) + "\n");
        Some(tool.statements.get(&Statement::Read)?.replace("{key}", "'trial'"))
    }

    pub(super) fn insist(&mut self, node: &str, statement: &str) {
        self.code += &(words(["sql_until", node, statement]) + "\n");
    }

    /// Ends an outage with a read at each node.
    pub(super) fn probe_sql(&mut self) {
        let Some(read) = self.sql_probe.clone() else { return };
        for node in self.servers() {
            self.code += &(words(["sql_outage", &node, &read]) + "\n");
            self.can_tell = true;
        }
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

        let recorded = result.clone().unwrap_or_else(|error| format!("FAILED: {error}"));
        let mut ending = words(["sql_expect", role, session, &recorded]) + "\n";
        if !later.iter().any(|it| matches!(&it.act, Act::Sql(next) if next.session == *session)) {
            ending += &(words(["sql_close", session]) + "\n");
        }
        self.endings.insert((*time, number), ending);
    }
}
