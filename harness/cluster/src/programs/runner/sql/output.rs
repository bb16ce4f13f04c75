//! What psql or mysql printed for a statement, and what that proves about its transaction.
//!
//! The history may record a transaction as failed only if it cannot have committed. Once `COMMIT`
//! was sent, the outcome is therefore indeterminate, unless the error code proves a rollback.

use std::sync::LazyLock;

use protocol::error_code::{TEMPORARILY_UNAVAILABLE, TIMEOUT, TXN_CONFLICT};
use regex_lite::Regex;
use serde_json::Value as Json;

use crate::programs::request_loop::error_words;

/// A serialization failure and a deadlock. Other members of class 40 leave the outcome open, such
/// as 40003 and the 40000 of MySQL's Group Replication.
const ROLLED_BACK: [&str; 2] = ["40001", "40P01"];
/// Other results of contention: a duplicate key, a lock timeout, and MariaDB's changed record.
const CONTENTION: [&str; 5] = ["23505", "55P03", "1062", "1205", "1020"];
/// The classes of SQLSTATE that waiting seldom cures: unsupported features, bad data, credentials,
/// unknown databases and schemas, and syntax or access rules.
const MISTAKES: [&str; 6] = ["0A", "22", "28", "3D", "3F", "42"];
/// psql prints no SQLSTATE for a failed connection.
const MISTAKE_WORDS: [&str; 6] =
    ["password", "does not exist", "pg_hba", "cannot execute", " option", "unknown variable"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The tool printed a message, and still runs.
    Message,
    /// The tool has exited, or has lost its connection.
    Closed,
    Timeout,
    /// The rows are none that the workload can have written.
    Rows,
}

#[derive(Clone, Debug)]
pub struct SqlError {
    pub cause: Cause,
    pub text: String,
    state: String,
    /// MySQL's error number.
    number: String,
}

impl SqlError {
    pub fn new(cause: Cause, printed: &str) -> SqlError {
        // The severity is translated, but the punctuation is not.
        static CODES: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"ERROR (\d+)(?: \((\w{5})\))?|\S+:  ([0-9A-Z]{5}): ").expect("a constant")
        });
        let found = CODES.captures(printed);
        let group = |at| Some(found.as_ref()?.get(at)?.as_str().to_owned());
        let (number, state) =
            (group(1).unwrap_or_default(), group(2).or(group(3)).unwrap_or_default());

        // MariaDB repeats the statement before its message.
        let start = found.as_ref().and_then(|it| it.get(0)).map_or(0, |it| it.start());
        let lines = printed[start..].lines().filter(|it| !it.starts_with("LOCATION: "));
        let text = Vec::from_iter(lines.flat_map(str::split_whitespace)).join(" ");

        // The numbers from 2000 to 2999 are those of MySQL's client library.
        let is_lost = number.len() == 4 && number.starts_with('2');
        SqlError { cause: if is_lost { Cause::Closed } else { cause }, text, state, number }
    }

    fn is_among(&self, codes: &[impl AsRef<str>]) -> bool {
        codes.iter().any(|it| it.as_ref() == self.state || it.as_ref() == self.number)
    }

    /// The error code of the transaction. The caller never commits after an error.
    pub fn code(&self, has_sent_commit: bool, rolled_back: &[String]) -> u32 {
        let is_message = self.cause == Cause::Message;
        if is_message && (self.is_among(&ROLLED_BACK) || self.is_among(rolled_back)) {
            return TXN_CONFLICT;
        }

        // A refusal would count as an answer, and hide a node that hangs.
        if has_sent_commit || self.cause == Cause::Timeout {
            return TIMEOUT;
        }

        if is_message && self.is_among(&CONTENTION) {
            TXN_CONFLICT
        } else {
            TEMPORARILY_UNAVAILABLE
        }
    }

    /// Whether a table, database or user is missing.
    pub fn suggests_lag(&self) -> bool {
        self.cause == Cause::Closed || self.is_among(&["42P01", "42S02"])
    }

    pub fn suggests_mistake(&self) -> bool {
        self.cause == Cause::Rows
            || MISTAKES.iter().any(|it| self.state.starts_with(it))
            || self.state.is_empty() && MISTAKE_WORDS.iter().any(|it| self.text.contains(it))
    }
}

/// The rows in a statement's output. A warning counts as an error: PostgreSQL only warns if a
/// commit has not reached its synchronous standby.
pub fn rows(printed: &str) -> Result<String, SqlError> {
    if !printed.contains(char::is_alphabetic) {
        return Ok(printed.trim().to_owned());
    }

    let is_remark = |line: &&str| {
        ["NOTICE: ", "DETAIL: ", "HINT: ", "LOCATION: "].iter().any(|it| line.starts_with(it))
    };
    let text = Vec::from_iter(printed.lines().filter(|it| !is_remark(it))).join("\n");
    let error = SqlError::new(Cause::Message, &text);
    if error.state.is_empty() && error_words(&text) == 0 {
        Ok(text.trim().to_owned())
    } else {
        Err(error)
    }
}

/// The integer or list in the rows of a read; null without a row.
pub fn value(rows: &str) -> Option<Json> {
    let number = |text: &str| text.parse::<i64>().ok().map(Json::from);
    match rows.strip_suffix(',') {
        Some(list) => list.split(',').map(number).collect(),
        None if rows.is_empty() => Some(Json::Null),
        None => number(rows),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn after_a_commit_only_an_sqlstate_proves_a_failure() {
        let (conflict, refused, open) = (TXN_CONFLICT, TEMPORARILY_UNAVAILABLE, TIMEOUT);
        for (printed, before, after) in [
            (
                "ERROR:  40001: could not serialize access\nLOCATION:  x, predicate.c:1\n",
                conflict,
                conflict,
            ),
            ("FEHLER:  40P01: Verklemmung\n", conflict, conflict),
            (
                "------\nCOMMIT\n------\n\nERROR 1213 (40001) at line 9: Deadlock found\n",
                conflict,
                conflict,
            ),
            ("ERROR 9007 (HY000) at line 2: Write conflict\n", conflict, conflict),
            ("ERROR 1205 (HY000) at line 2: Lock wait timeout exceeded\n-1\n", conflict, open),
            ("ERROR:  23505: duplicate key value\n", conflict, open),
            ("ERROR:  40003: result is ambiguous, after ERROR:  40001: x\n", refused, open),
            ("WARNING:  01000: canceling wait for synchronous replication\n", refused, open),
            ("WARNING:  25P01: there is no transaction in progress\n", refused, open),
            (
                "ERROR 3101 (40000) at line 2: Plugin instructed the server to rollback\n",
                refused,
                open,
            ),
            ("ERROR 1180 (HY000) at line 2: Got error 6 during COMMIT\n", refused, open),
            (
                "ERROR 2013 (HY000) at line 8: Lost connection to server during query\n",
                refused,
                open,
            ),
        ] {
            let error = rows(printed).unwrap_err();
            assert_eq!(
                [false, true].map(|it| error.code(it, &["9007".into()])),
                [before, after],
                "{printed}"
            );
        }

        let fatal = SqlError::new(Cause::Closed, "FATAL:  40001: terminating connection");
        assert_eq!(fatal.code(true, &[]), open);
    }

    #[test]
    fn a_read_has_at_most_one_row() {
        let read = |printed| value(&rows(printed).unwrap());

        assert_eq!(read("NOTICE:  00000: hello\nLOCATION:  x\n1,-2,\n"), Some(json!([1, -2])));
        assert_eq!(["7\n", ""].map(read), [Some(json!(7)), Some(Json::Null)]);
        assert_eq!(
            ["1,\n1,\n", "7\n7\n", "1,2\n", "1,x,\n", "NULL\n"].map(read),
            [const { None }; 5]
        );
    }
}
