//! The statements of PostgreSQL and MySQL, and the flags of their tools.
//!
//! All workloads share one table. Its text column `v` holds an integer, or a list in which a comma
//! follows each element. The column `s` repeats the key, for the secondary index.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    Postgres,
    Mysql,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Statement {
    Connect,
    Version,
    CreateTable,
    CreateIndex,
    Begin,
    Commit,
    Rollback,
    Read,
    ReadByIndex,
    Lock,
    Insert,
    Update,
    UpdateByIndex,
    Upsert,
    Append,
    Add,
}

use Statement::*;

const ISOLATION: &str = "{isolation}";

const COMMON: [(Statement, &str); 9] = [
    (Version, "SELECT version()"),
    (CreateTable, "CREATE TABLE ww (k varchar(100) PRIMARY KEY, s varchar(100), v text)"),
    (CreateIndex, "CREATE INDEX ww_s ON ww (s)"),
    (Commit, "COMMIT"),
    (Rollback, "ROLLBACK"),
    (Read, "SELECT v FROM ww WHERE k = {key}"),
    (ReadByIndex, "SELECT v FROM ww WHERE s = {key}"),
    (Lock, "SELECT v FROM ww WHERE k = {key} FOR UPDATE"),
    (Insert, "INSERT INTO ww VALUES ({key}, {key}, {value})"),
];

const POSTGRES: [(Statement, &str); 7] = [
    (Connect, ""),
    (Begin, "BEGIN ISOLATION LEVEL {isolation}"),
    (Update, "UPDATE ww SET v = {new} WHERE k = {key} RETURNING 1"),
    (UpdateByIndex, "UPDATE ww SET v = {new} WHERE s = {key} RETURNING 1"),
    (
        Upsert,
        "INSERT INTO ww VALUES ({key}, {key}, {value}) ON CONFLICT (k) DO UPDATE SET v = {new}",
    ),
    (Append, "ww.v || {value}"),
    (Add, "(ww.v::bigint + {value})::text"),
];

const MYSQL: [(Statement, &str); 7] = [
    // A deadlock ends the transaction, after which no statement may commit by itself.
    (Connect, "SET autocommit = 0; SET SESSION TRANSACTION ISOLATION LEVEL {isolation}"),
    (Begin, "BEGIN"),
    (Update, "UPDATE ww SET v = {new} WHERE k = {key}; SELECT ROW_COUNT()"),
    (UpdateByIndex, "UPDATE ww SET v = {new} WHERE s = {key}; SELECT ROW_COUNT()"),
    (Upsert, "INSERT INTO ww VALUES ({key}, {key}, {value}) ON DUPLICATE KEY UPDATE v = {new}"),
    (Append, "CONCAT(v, {value})"),
    (Add, "CAST(v + {value} AS SIGNED)"),
];

impl Dialect {
    pub(super) fn of_tool(path: &str) -> Option<Dialect> {
        match path.rsplit('/').next()? {
            "psql" | "ysqlsh" => Some(Dialect::Postgres),
            "mysql" | "mariadb" => Some(Dialect::Mysql),
            _ => None,
        }
    }

    /// They make the tool print bare rows at once, go on after an error, and never reconnect.
    /// psql reconnects only on a terminal.
    pub fn flags(self) -> &'static [&'static str] {
        match self {
            Dialect::Postgres => {
                &["-XqAtw", "-vVERBOSITY=verbose", "-vON_ERROR_STOP=0", "-vAUTOCOMMIT=on"]
            }
            Dialect::Mysql => {
                &["--batch", "--skip-column-names", "--unbuffered", "--force", "--skip-reconnect"]
            }
        }
    }

    /// A command that prints `{mark}`. It must not reach the server, which could answer it with
    /// the transaction's error. mysql has no `echo`, but names a file that it cannot open.
    pub fn end(self) -> &'static str {
        match self {
            Dialect::Postgres => r"\echo {mark}",
            Dialect::Mysql => "source {mark};",
        }
    }

    /// All statements at this level, with the user's own.
    pub fn statements(
        self,
        own: &BTreeMap<Statement, String>,
        level: &str,
    ) -> BTreeMap<Statement, String> {
        let specific = if self == Dialect::Postgres { POSTGRES } else { MYSQL };
        let defaults = COMMON.into_iter().chain(specific);
        let mut all = BTreeMap::from_iter(defaults.map(|(name, text)| (name, text.to_owned())));

        let sets_level = own.values().any(|it| it.contains(ISOLATION));
        for (name, text) in own {
            let (text, default) = (text.trim().trim_end_matches(';'), &all[name]);
            // A session's further settings must not cost it its level.
            let is_added =
                *name == Connect && !sets_level && !default.is_empty() && !text.is_empty();
            all.insert(
                *name,
                if is_added { format!("{default}; {text}") } else { text.to_owned() },
            );
        }

        all.values_mut().for_each(|it| *it = it.replace(ISOLATION, level));
        all
    }

    /// Whether some statement asks for the level. The check would otherwise accuse a weaker default.
    pub(super) fn sets_level(self, own: &BTreeMap<Statement, String>) -> bool {
        self.statements(own, ISOLATION).values().any(|it| it.contains(ISOLATION))
    }
}

impl Statement {
    pub fn name(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }

    pub(super) fn validate(self, text: &str) -> Result<(), String> {
        let is_optional = matches!(
            self,
            Connect | Version | CreateTable | CreateIndex | ReadByIndex | UpdateByIndex | Upsert
        );
        let places: &[&str] = match self {
            Read | ReadByIndex | Lock => &["{key}"],
            Insert => &["{key}", "{value}"],
            Update | UpdateByIndex => &["{key}", "{new}"],
            Upsert => &["{key}", "{value}", "{new}"],
            Append | Add => &["{value}"],
            _ => &[],
        };

        let why = match (text.trim().is_empty(), places.iter().find(|it| !text.contains(**it))) {
            (true, _) if !is_optional => "cannot be empty".to_owned(),
            (false, Some(place)) => format!("must use `{place}`"),
            _ => return Ok(()),
        };
        Err(format!("`client.sql.statements.{}` {why}", self.name()))
    }
}
