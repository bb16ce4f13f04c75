//! The viewer's queries: a page of the runs that pass its filters.

use judge::signature::Signature;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::Value;
use rusqlite::{Connection, Row, params_from_iter};

use super::Index;
use super::sources::seed_value;

/// The columns by which runs can be sorted.
pub const SORTABLE: [&str; 8] =
    ["verdict", "time", "system", "version", "mode", "nodes", "workload", "seed"];

/// The columns that [`Listed::read`] expects.
const LISTED: &str = "verdict, time, system, version, mode, nodes, workload, CAST(seed AS TEXT) AS seed_text, \
    number, cell, path, violated, undecided, reason, ok, injected, signatures, repeatable, \
    (SELECT sources.path FROM sources WHERE sources.number = runs.source) AS source_path";

/// A condition on a run, which takes one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter {
    Verdict,
    System,
    /// An injected fault, or its group.
    Fault,
    /// A violated or undecided check, a pattern of signatures, or the start of an anomaly's name.
    Finding,
    Seed,
    From,
    To,
    /// A part of the reason, the id or the varied settings, in any case.
    Text,
    /// The number in its soak.
    Number,
}

impl Filter {
    /// Its SQL, in which each `?` stands for its value.
    fn condition(self) -> &'static str {
        match self {
            Filter::Verdict => "verdict = ?",
            Filter::System => "system = ?",
            // The name of a fault is that of its group, perhaps followed by a hyphen and a shape.
            // One shape may begin with another.
            Filter::Fault => {
                "is_fault_group(?) AND instr(',' || injected, ',' || ? || '-') \
                 OR instr(',' || injected || ',', ',' || ? || ',')"
            }
            Filter::Finding => {
                "instr(',' || violated || ',' || undecided || ',', ',' || ? || ',') \
                 OR signatures != '' AND has_signature(signatures, ?) \
                 OR instr(signatures, ': ' || ?)"
            }
            Filter::Seed => "seed = ?",
            Filter::From => "time >= ?",
            // A tilde sorts after the seconds that the value omits, so its whole minute is included.
            Filter::To => "time < ? || '~'",
            Filter::Text => {
                "instr(lower(reason), ?) OR instr(lower(id), ?) OR instr(lower(cell), ?)"
            }
            Filter::Number => "number = ?",
        }
    }

    fn value(self, asked: &str) -> Value {
        match self {
            // Browsers send times as `2026-12-21T01:04`.
            Filter::From | Filter::To => asked.replace('T', " ").into(),
            Filter::Text => asked.to_ascii_lowercase().into(),
            Filter::Seed if let Ok(seed) = asked.parse() => seed_value(seed),
            _ => asked.to_owned().into(),
        }
    }
}

/// Defines `has_signature(signatures, pattern)`, which matches as known failures do, and
/// `is_fault_group(name)`.
pub(super) fn add_functions(db: &Connection) -> rusqlite::Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    db.create_scalar_function("is_fault_group", 1, flags, |call| {
        let name = call.get_raw(0).as_str()?;
        Ok(results::fault_group::Group::ALL.iter().any(|it| it.name() == name))
    })?;
    db.create_scalar_function("has_signature", 2, flags, |call| {
        let pattern = call.get_or_create_aux(1, |it| it.as_str().map(Signature::from))?;
        let (signatures, written) = (call.get::<String>(0)?, call.get::<String>(1)?);
        // Parsing a pattern normalises it, which must not keep it from matching its own text.
        Ok(signatures.lines().any(|it| it == written || pattern.matches(&Signature::stored(it))))
    })
}

/// A set of runs.
#[derive(Clone, Debug, Default)]
pub struct Selection<'a> {
    /// The path of the soak to which they belong.
    pub soak: Option<&'a str>,
    /// The paths of the sources to leave out.
    pub hidden: &'a [String],
    pub filters: Vec<(Filter, &'a str)>,
}

impl Selection<'_> {
    /// The `WHERE` clause, and its parameters.
    pub(super) fn clause(&self) -> (String, Vec<Value>) {
        let (mut conditions, mut values) = (vec!["true".to_owned()], Vec::new());
        let mut add = |condition: &str, value: Value| {
            values.push(value);
            conditions.push(format!("({})", condition.replace('?', &format!("?{}", values.len()))));
        };

        if let Some(soak) = self.soak {
            add("source = (SELECT number FROM sources WHERE path = ?)", soak.to_owned().into());
        }
        if !self.hidden.is_empty() {
            add(
                "source NOT IN (SELECT number FROM sources WHERE path IN (SELECT value FROM json_each(?)))",
                serde_json::json!(self.hidden).to_string().into(),
            );
        }
        for (filter, asked) in &self.filters {
            add(filter.condition(), filter.value(asked));
        }
        (conditions.join(" AND "), values)
    }
}

/// A sort order. Among equal runs, the newest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Order {
    /// One of [`SORTABLE`].
    pub column: &'static str,
    pub is_descending: bool,
}

impl Order {
    pub const NEWEST_FIRST: Order = Order { column: "time", is_descending: true };

    fn clause(self) -> String {
        let direction = if self.is_descending { "DESC" } else { "ASC" };
        match self.column {
            // This is the order of the indexes.
            "time" => format!("time {direction}, rowid {direction}"),
            // The sum converts the seeds that are stored as text.
            "seed" => format!("seed + 0 {direction}, time DESC, rowid DESC"),
            column => format!("{column} {direction}, time DESC, rowid DESC"),
        }
    }
}

/// A run, with the columns that the viewer shows.
#[derive(Clone, Debug)]
pub struct Listed {
    /// The path of its soak, or its own if it is in none.
    pub source: String,
    /// Its number and its cell, in a soak.
    pub number: Option<i64>,
    pub cell: Option<String>,
    pub path: Option<String>,
    pub verdict: String,
    pub time: String,
    pub system: String,
    pub version: String,
    pub mode: String,
    pub nodes: u32,
    pub workload: String,
    pub seed: String,
    pub ok: i64,
    pub injected: Option<String>,
    /// Its signatures, or else the names of the checks that it did not pass.
    pub findings: Vec<String>,
    pub reason: String,
    pub is_repeatable: bool,
}

impl Listed {
    fn read(row: &Row<'_>) -> rusqlite::Result<Listed> {
        let list = |column: &str, separator: char| -> rusqlite::Result<Vec<String>> {
            let text: String = row.get(column)?;
            Ok(text.split_terminator(separator).map(str::to_owned).collect())
        };
        let findings = [list("signatures", '\n')?, list("violated", ',')?, list("undecided", ',')?];
        Ok(Listed {
            source: row.get("source_path")?,
            number: row.get("number")?,
            cell: row.get("cell")?,
            path: row.get("path")?,
            verdict: row.get("verdict")?,
            time: row.get("time")?,
            system: row.get("system")?,
            version: row.get("version")?,
            mode: row.get("mode")?,
            nodes: row.get("nodes")?,
            workload: row.get("workload")?,
            seed: row.get("seed_text")?,
            ok: row.get("ok")?,
            injected: row.get("injected")?,
            findings: findings.into_iter().find(|it| !it.is_empty()).unwrap_or_default(),
            reason: row.get("reason")?,
            is_repeatable: row.get("repeatable")?,
        })
    }
}

impl Index {
    /// The number of selected runs.
    pub fn count(&self, selection: &Selection<'_>) -> rusqlite::Result<u64> {
        let (clause, values) = selection.clause();
        let query = format!("SELECT count(*) FROM runs WHERE {clause}");
        let count: i64 = self.db.query_row(&query, params_from_iter(values), |row| row.get(0))?;
        Ok(count.unsigned_abs())
    }

    /// The selected runs that have these positions in this order.
    pub fn list(
        &self,
        selection: &Selection<'_>,
        order: Order,
        positions: std::ops::Range<u64>,
    ) -> rusqlite::Result<Vec<Listed>> {
        let ((clause, values), order) = (selection.clause(), order.clause());
        let (offset, limit) = (positions.start, positions.end.saturating_sub(positions.start));
        // The inner query sorts only keys, and not whole rows.
        let query = format!(
            "SELECT {LISTED} FROM runs WHERE rowid IN \
             (SELECT rowid FROM runs WHERE {clause} ORDER BY {order} LIMIT {limit} OFFSET {offset}) \
             ORDER BY {order}"
        );
        self.db.prepare(&query)?.query_map(params_from_iter(values), Listed::read)?.collect()
    }
}
