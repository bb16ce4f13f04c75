//! The table `[client.sql]`: a database's own command-line tool as the client.

mod dialect;

use std::collections::BTreeMap;

use checker::transactions::{Isolation, Level};
use protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::System;
use super::options::{DEFAULT, Values};
pub use dialect::{Dialect, Statement};

/// Each level of SQL, and the level that is checked unless the system promises another. Products
/// give `REPEATABLE READ` different meanings, and all but write skew violates each of them.
const LEVELS: [(&str, Level); 4] = [
    ("READ UNCOMMITTED", Level::ReadUncommitted),
    ("READ COMMITTED", Level::ReadCommitted),
    ("REPEATABLE READ", Level::SnapshotIsolation),
    ("SERIALIZABLE", Level::Serializable),
];

/// An SQL database's own command-line tool as the client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Sql {
    /// The command line with which `psql`, `mysql` or `mariadb` connects to the host `{node}`.
    pub run: Vec<String>,
    /// The isolation level that transactions ask for, such as `repeatable-read`.
    pub isolation: String,
    /// Needed only if the name of the tool does not tell it.
    pub dialect: Option<Dialect>,
    /// The roles or services that take all reads, and no others do.
    #[serde(default)]
    pub replicas: Vec<String>,
    /// Further SQLSTATEs or MySQL error numbers that prove the rollback of a transaction.
    #[serde(default)]
    pub rolled_back: Vec<String>,
    /// Replacements for the dialect's statements.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, String>"))]
    pub statements: BTreeMap<Statement, String>,
}

/// The isolation level of a run.
pub struct SqlLevel {
    pub words: &'static str,
    pub checked: Isolation,
}

impl Sql {
    /// A wrapper may precede the tool, and a database named `mysql` may follow it.
    pub fn dialect(&self) -> Option<Dialect> {
        self.dialect.or_else(|| self.run.iter().find_map(|word| Dialect::of_tool(word)))
    }

    fn option(&self) -> Option<&str> {
        self.isolation.strip_circumfix("{options.", '}')
    }

    /// # Errors
    /// `isolation`, or the option that it names, is no level of SQL.
    pub fn level(&self, system: &System, options: &Values) -> Result<SqlLevel, String> {
        let value = self.option().and_then(|name| {
            let given = options.get(name).filter(|it| *it != DEFAULT);
            given.or(system.options.get(name).map(|it| &it.default))?.as_str()
        });
        let name = value.unwrap_or(&self.isolation);

        let spelt = name.trim().to_uppercase().replace(['-', '_'], " ");
        let found = LEVELS.into_iter().find(|(words, _)| *words == spelt);
        found.map(|(words, level)| SqlLevel { words, checked: level.into() }).ok_or_else(|| {
            format!(
                "`client.sql.isolation` must be read-uncommitted, read-committed, repeatable-read or \
                 serializable, not {name:?}; `promises.transactions` names the level to check"
            )
        })
    }
}

impl System {
    pub fn sql(&self) -> Option<&Sql> {
        self.client.as_ref()?.sql.as_ref()
    }

    pub fn sql_replicas(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        self.sql()
            .iter()
            .flat_map(|it| &it.replicas)
            .flat_map(|it| self.nodes_named(it, nodes))
            .collect()
    }

    /// Whether the client consists of command lines of the product's own tool.
    pub fn has_tool(&self) -> bool {
        self.command_lines().is_some() || self.sql().is_some()
    }

    pub(super) fn validate_sql(&self) -> Result<(), String> {
        let Some((sql, client)) = self.sql().zip(self.client.as_ref()) else { return Ok(()) };
        sql.level(self, &Values::new())?;
        sql.statements.iter().try_for_each(|(name, text)| name.validate(text))?;

        let serving = self.roles.0.iter().filter(|(_, role)| role.clients != Some(false));
        let serving = Vec::from_iter(serving.map(|(name, _)| name));
        let names_node = sql.run.iter().any(|it| it.contains("{node}")) || client.nodes.len() == 1;
        let option = sql.option().and_then(|it| self.options.get(it));
        let is_code =
            |it: &String| matches!(it.len(), 4 | 5) && it.chars().all(char::is_alphanumeric);

        let why = if sql.run.is_empty() || !names_node {
            "`client.sql.run` must use `{node}`, unless `client.nodes` names one service"
        } else if sql.dialect().is_none() {
            "`client.sql.run` names none of psql, mysql and mariadb: set `dialect` to \"postgres\" or \"mysql\""
        } else if sql.dialect().is_some_and(|it| !it.sets_level(&sql.statements)) {
            "`client.sql.statements` would never ask for the level: use `{isolation}` in `begin` or `connect`"
        } else if sql.run.iter().any(|it| it.contains("{ports.") || it.contains("{ip}")) {
            "`client.sql.run` has no `{ip}` or `{ports.NAME}`: use `{node}`, and the port's number"
        } else if option.is_some_and(|it| !it.draw.is_empty()) {
            "the option in `client.sql.isolation` cannot have a `draw` list, because it selects the check"
        } else if let Some(name) = sql.replicas.iter().find(|it| !serving.contains(it)) {
            &format!(
                "`client.sql.replicas` must name roles or services that take clients, not `{name}`"
            )
        } else if !serving.is_empty() && serving.iter().all(|it| sql.replicas.contains(it)) {
            "`client.sql.replicas` leaves no node for writes"
        } else if !sql.rolled_back.iter().all(is_code) {
            "`client.sql.rolled_back` takes SQLSTATEs or MySQL error numbers, such as \"9007\""
        } else {
            return Ok(());
        };
        Err(why.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(sql: &str) -> Result<System, String> {
        let text = format!(
            "name = 'x'\ncommand = ['x']\nports.client = 1\nroles.main.count = 1\n\
             options.level = {{ summary = '', default = 'READ COMMITTED' }}\n\
             model = {{ family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }}\n\
             [client.sql]\n{sql}"
        );
        System::parse(&text, "x").map_err(|it| it.to_string())
    }

    #[test]
    fn an_option_selects_the_level_and_its_check() {
        let system =
            parsed("run = ['env', '/bin/psql', '{node}', 'mysql']\nisolation = '{options.level}'")
                .unwrap();
        let sql = system.sql().unwrap();
        let checked = |it: &str| {
            sql.level(&system, &[("level".into(), it.into())].into()).unwrap().checked.name()
        };

        assert_eq!(sql.dialect(), Some(Dialect::Postgres));
        assert_eq!(
            ["default", "repeatable-read"].map(checked),
            ["read-committed", "snapshot-isolation"]
        );
    }

    #[test]
    fn the_settings_of_a_session_follow_its_level() {
        let own = [(Statement::Connect, "SET a = 1;".to_owned())].into();
        let first = |it: Dialect| it.statements(&own, "SERIALIZABLE")[&Statement::Connect].clone();

        assert!(first(Dialect::Mysql).ends_with("LEVEL SERIALIZABLE; SET a = 1"));
        assert_eq!(first(Dialect::Postgres), "SET a = 1");
    }

    #[test]
    fn mistakes_name_their_key() {
        let good = "run = ['psql', '{node}']\nisolation = 'serializable'\n";
        for (text, why) in [
            (good.replace("{node}", "db"), "must use `{node}`"),
            (good.replace("psql", "tool"), "set `dialect`"),
            (good.replace("serializable", "snapshot"), "not \"snapshot\""),
            (format!("{good}replicas = ['other']"), "must name roles"),
            (format!("{good}replicas = ['main']"), "no node for writes"),
            (format!("{good}rolled_back = ['deadlock']"), "takes SQLSTATEs"),
            (format!("{good}statements.read = 'SELECT 1'"), "must use `{key}`"),
            (format!("{good}statements.commit = ''"), "cannot be empty"),
            (format!("{good}statements.begin = 'BEGIN'"), "never ask for the level"),
            (good.replace("{node}", "{node}:{ports.client}"), "the port's number"),
        ] {
            assert!(parsed(&text).is_err_and(|it| it.contains(why)), "{text}");
        }
    }
}
