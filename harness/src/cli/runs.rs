//! `whitewater runs`: lists recorded runs, and queries them in SQL.

use std::path::{Path, PathBuf};

use clap::Args;
use results::exit_code;
use serde_json::{Map, Value as Json};

use super::verdict_text::{plural, text_of};
use super::{Format, help, output, usage_error};
use crate::browse::index::{Index, Table};

/// Flags of `runs`.
#[derive(Args)]
#[command(after_long_help = help::runs())]
pub struct Arguments {
    /// Directory to search recursively for runs and soaks.
    #[arg(default_value = "results")]
    folder: PathBuf,
    /// SQL filter, such as `verdict = 'violation' AND nodes = 5`.
    #[arg(long = "where", value_name = "CONDITION")]
    condition: Option<String>,
    /// Maximum number of runs to list, newest first.
    #[arg(long, value_name = "NUMBER", default_value_t = 20)]
    limit: u32,
    /// Show the nightly trend for each version of each system.
    #[arg(long, conflicts_with_all = ["condition", "limit", "sql"])]
    nights: bool,
    /// Run an SQL query.
    #[arg(long, value_name = "QUERY", conflicts_with_all = ["condition", "limit"])]
    sql: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// The columns of a listed run. Its failed or undecided checks, their reason and its path are
/// printed below the row.
const LISTED: &str = "time, verdict, system, version, mode, nodes, seed, ok";
const BELOW: &str = "iif(violated = '', undecided, violated), reason, path, id";

/// Runs the query and returns the exit code.
pub fn main(arguments: &Arguments) -> u8 {
    let index = match Index::of(&arguments.folder) {
        Ok(index) => index,
        Err(why) => return usage_error(&why),
    };
    for problem in &index.problems {
        output::print_note(&format!("left out: {problem}"));
    }

    let (question, is_list) = match (&arguments.sql, arguments.nights) {
        (Some(question), _) => (question.clone(), false),
        (None, true) => ("SELECT * FROM nights ORDER BY night, system, version".to_owned(), false),
        (None, false) => {
            let columns = match arguments.format {
                Format::Text => format!("{LISTED}, {BELOW}"),
                Format::Json => "*".to_owned(),
            };
            let limit = arguments.limit;
            let condition = condition(arguments);
            let order = "ORDER BY time DESC, id DESC";
            (format!("SELECT {columns} FROM runs WHERE {condition} {order} LIMIT {limit}"), true)
        }
    };

    let table = match index.ask(&question) {
        Ok(table) => table,
        Err(why) => {
            return usage_error(&format!(
                "{why} (docs/reference/commands.md#runs-and-serve names tables and columns)"
            ));
        }
    };

    match arguments.format {
        Format::Json => output::print_json(&objects(table)),
        Format::Text if is_list => {
            let count = format!("SELECT count(*) FROM runs WHERE {}", condition(arguments));
            let all = index.ask(&count).ok().and_then(|count| count.rows[0][0].as_u64());
            list(&arguments.folder, &table, all.unwrap_or(0));
        }
        Format::Text => output::print_rows(&cells(&table, table.columns.len())),
    }
    exit_code::VALID
}

/// The `WHERE` clause. The user's condition gets its own lines, so that a trailing SQL comment
/// cannot swallow the rest of the query.
fn condition(arguments: &Arguments) -> String {
    format!("(\n{}\n)", arguments.condition.as_deref().unwrap_or("true"))
}

fn list(folder: &Path, table: &Table, all: u64) {
    if all == 0 {
        output::print_note("no such run");
        return;
    }
    let listed = table.columns.len() - 4;
    let mut rows = cells(table, listed);
    for ((_, about), row) in rows.iter_mut().skip(1).zip(&table.rows) {
        let [checks, reason, path, id] = [0, 1, 2, 3].map(|at| text_of(&row[listed + at]));
        let place = match row[listed + 2].is_null() {
            true => id,
            // The path is empty if the directory is itself a run.
            false if path.is_empty() => results::shown(folder),
            false => results::shown(&folder.join(path)),
        };
        let why = [results::Check::labels_of(checks.split(',')), reason];
        let why: Vec<String> = why.into_iter().filter(|part| !part.is_empty()).collect();
        *about = if why.is_empty() { place } else { format!("{}; {place}", why.join(": ")) };
    }
    output::print_rows(&rows);
    let shown = table.rows.len() as u64;
    if shown < all {
        output::print_note(&format!(
            "{}; the newest {shown} are listed (--limit)",
            plural(all, "run")
        ));
    }
}

/// Names and values of the first columns.
fn cells(table: &Table, columns: usize) -> Vec<(Vec<String>, String)> {
    let header = table.columns[..columns].to_vec();
    let value = |value: &Json| if value.is_null() { String::new() } else { text_of(value) };
    let rows = table.rows.iter().map(|row| row[..columns].iter().map(value).collect());
    [header].into_iter().chain(rows).map(|cells| (cells, String::new())).collect()
}

fn objects(table: Table) -> Vec<Map<String, Json>> {
    let Table { mut columns, rows } = table;
    // Column names become JSON keys, so they must be unique.
    for at in 1..columns.len() {
        let alike = columns[..at].iter().filter(|before| **before == columns[at]).count();
        if alike > 0 {
            columns[at] = format!("{}:{}", columns[at], alike + 1);
        }
    }
    rows.into_iter().map(|row| columns.iter().cloned().zip(row).collect()).collect()
}
