//! An SQLite index of runs, for SQL queries.
//!
//! The index is a cache: every row derives from a run directory or a line of a soak's log. A
//! damaged file is rebuilt, so writes need not be durable.

mod changes;
pub mod choices;
pub mod selection;
mod sources;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use results::derived::{self, empty_or, with_magic};
use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::types::ValueRef;
use serde_json::{Value as Json, json};

pub use sources::{Source, Summarised, time};

/// The index's file within a folder of runs.
pub const FILE: &str = "whitewater-index.sqlite";

/// SQLite's `application_id`, which distinguishes our files from other databases.
const APPLICATION: i64 = 0x7777_6978;

/// The schema version. A file of another version is rebuilt.
const TABLES_VERSION: i64 = 3;

/// How long to wait for another process's write lock.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

/// The schema; docs/reference/commands.md#runs-and-serve describes the columns.
const TABLES: &str = "
    CREATE TABLE runs (
        id TEXT, time TEXT, soak TEXT, number INTEGER, cell TEXT, path TEXT,
        system TEXT, version TEXT, mode TEXT, nodes INTEGER, workload TEXT, faults TEXT, bugs TEXT,
        seed, verdict TEXT, violated TEXT, undecided TEXT, reason TEXT,
        ok INTEGER, p99_ms REAL, outage_ms REAL, ok_per_second REAL, source INTEGER,
        injected TEXT, signatures TEXT, repeatable INTEGER
    );
    CREATE INDEX runs_by_source ON runs (source, time);
    CREATE INDEX runs_by_time ON runs (time);
    CREATE TABLE sources (number INTEGER PRIMARY KEY, path TEXT UNIQUE, stamp TEXT, read INTEGER);
    CREATE VIEW nights AS
        SELECT date(time, '-12 hours') AS night, system, version, count(*) AS runs,
            sum(verdict = 'violation') AS violations, sum(verdict = 'unknown') AS undecided,
            round(avg(p99_ms), 1) AS p99_ms, round(max(outage_ms), 1) AS outage_ms,
            round(avg(ok_per_second), 1) AS ok_per_second
        FROM runs GROUP BY night, system, version;
";

/// The result of a query.
#[derive(Debug, PartialEq)]
pub struct Table {
    /// The column names.
    pub columns: Vec<String>,
    /// The rows, with one value per column.
    pub rows: Vec<Vec<Json>>,
}

/// A recursive scan of a folder for runs and soaks. Two scans differ if any source has changed.
#[derive(Debug, PartialEq, Eq)]
pub struct Found {
    folder: PathBuf,
    /// Sorted by name.
    pub sources: Vec<Source>,
    /// The directories with a soak's plan or summary, sorted by name.
    pub soaks: Vec<Summarised>,
}

impl Found {
    /// Scans the folder.
    ///
    /// # Errors
    /// There is no such folder.
    pub fn in_folder(named: &Path) -> Result<Found, String> {
        let found = named.canonicalize().and_then(|folder| {
            let (sources, soaks) = sources::find(&folder)?;
            Ok(Found { folder, sources, soaks })
        });
        found.map_err(|error| format!("{}: {error}", results::shown(named)))
    }
}

/// The progress of indexing new and changed runs.
#[derive(Debug, Default)]
pub struct Progress {
    read: AtomicUsize,
    all: AtomicUsize,
}

impl Progress {
    /// The number of runs read, and the total to read.
    pub fn now(&self) -> (usize, usize) {
        (self.read.load(Ordering::Relaxed), self.all.load(Ordering::Relaxed))
    }
}

/// Whether SQLite may use the index's file, and the files that it keeps beside a database.
fn are_names_free(folder: &Path) -> bool {
    /// From "Database File Format" in SQLite's documentation.
    const APPLICATION_OFFSET: usize = 68;
    const JOURNAL_MAGIC: [u8; 8] = [0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7];

    let path = |suffix: &str| folder.join(format!("{FILE}{suffix}"));
    let application = (APPLICATION as u32).to_be_bytes();
    // A journal gets its magic number when it is synced.
    let is_journal = |it: &Path| with_magic(0, &JOURNAL_MAGIC)(it) || with_magic(0, &[0; 8])(it);

    derived::is_free(&path(""), empty_or(with_magic(APPLICATION_OFFSET, &application)))
        && derived::is_free(&path("-journal"), empty_or(is_journal))
        && derived::is_free(&path("-wal"), |_| false)
}

/// The runs in a folder.
pub struct Index {
    db: Connection,
    /// The errors of unreadable sources.
    pub problems: Vec<String>,
}

impl Index {
    /// Scans and indexes a folder.
    ///
    /// # Errors
    /// There is no such folder, or SQLite fails even in memory.
    pub fn of(named: &Path) -> Result<Index, String> {
        Index::of_found(&Found::in_folder(named)?, &Progress::default())
    }

    /// Indexes a scan. The index is in memory if the folder is read-only, if a file of the user's
    /// has its name, or if the folder is itself a run or a soak, which must not be modified.
    ///
    /// # Errors
    /// SQLite fails even in memory.
    pub fn of_found(found: &Found, progress: &Progress) -> Result<Index, String> {
        let is_source = found.sources.iter().any(|source| source.name.is_empty());
        let path = match is_source || !are_names_free(&found.folder) {
            true => PathBuf::from(":memory:"),
            false => found.folder.join(FILE),
        };
        let made = || {
            Connection::open(&path).and_then(|db| Index::brought_up_to_date(db, found, progress))
        };
        let kept = made().or_else(|error| {
            let is_damaged = matches!(
                error.sqlite_error_code(),
                Some(rusqlite::ErrorCode::NotADatabase | rusqlite::ErrorCode::DatabaseCorrupt)
            );
            match is_damaged && std::fs::remove_file(&path).is_ok() {
                true => made(),
                false => Err(error),
            }
        });
        kept.or_else(|_| Index::brought_up_to_date(Connection::open_in_memory()?, found, progress))
            .map_err(|error| format!("cannot build the run index: {error}"))
    }

    fn brought_up_to_date(
        mut db: Connection,
        found: &Found,
        progress: &Progress,
    ) -> rusqlite::Result<Index> {
        db.busy_timeout(BUSY_TIMEOUT)?;
        // A spill takes the exclusive lock, which would block the viewer until the update ends.
        db.pragma_update(None, "cache_spill", false)?;
        selection::add_functions(&db)?;

        let changes = db.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
        let number = |pragma| changes.query_row(pragma, [], |row| row.get::<_, i64>(0));
        let checked: String = changes.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
        if checked != "ok" {
            let damaged = rusqlite::ffi::Error::new(rusqlite::ffi::SQLITE_CORRUPT);
            return Err(rusqlite::Error::SqliteFailure(damaged, Some(checked)));
        }
        if number("PRAGMA user_version")? != TABLES_VERSION {
            let tables =
                "SELECT type || ' ' || name FROM sqlite_schema WHERE type IN ('table', 'view')";
            let old: Vec<String> = changes
                .prepare(tables)?
                .query_map([], |row| row.get(0))?
                .collect::<Result<_, _>>()?;
            for name in old {
                changes.execute_batch(&format!("DROP {name}"))?;
            }
            changes.execute_batch(TABLES)?;
            changes.pragma_update(None, "application_id", APPLICATION)?;
            changes.pragma_update(None, "user_version", TABLES_VERSION)?;
        }
        let problems = changes::update_sources(&changes, &found.sources, progress)?;
        changes::forget_removed(&changes, &found.folder)?;
        changes.commit()?;
        db.authorizer(Some(authorize_reads))?;
        Ok(Index { db, problems })
    }

    /// Runs a read-only SQL query.
    ///
    /// # Errors
    /// SQLite's error message.
    pub fn ask(&self, question: &str) -> Result<Table, String> {
        let text = |error: rusqlite::Error| match error {
            rusqlite::Error::SqlInputError { msg, .. } => msg,
            other => other.to_string(),
        };
        let mut statement = self.db.prepare(question).map_err(text)?;
        let columns: Vec<String> = statement.column_names().map(str::to_owned).collect();
        let mut found = statement.query([]).map_err(text)?;
        let mut rows = Vec::new();
        while let Some(row) = found.next().map_err(text)? {
            let value = |at| row.get_ref(at).map(to_json).map_err(text);
            rows.push((0..columns.len()).map(value).collect::<Result<_, _>>()?);
        }
        Ok(Table { columns, rows })
    }

    /// Whether the file still has this version's schema. Another version may have rebuilt it.
    pub fn is_current(&self) -> bool {
        self.ask("SELECT repeatable FROM runs LIMIT 1").is_ok()
    }
}

/// The SQLite authorizer: it permits only reads of this database.
fn authorize_reads(part: AuthContext<'_>) -> Authorization {
    match part.action {
        AuthAction::Select
        | AuthAction::Read { .. }
        | AuthAction::Function { .. }
        | AuthAction::Recursive => Authorization::Allow,
        _ => Authorization::Deny,
    }
}

fn to_json(value: ValueRef<'_>) -> Json {
    match value {
        ValueRef::Null => Json::Null,
        ValueRef::Integer(number) => json!(number),
        ValueRef::Real(number) => json!(number),
        ValueRef::Text(text) | ValueRef::Blob(text) => String::from_utf8_lossy(text).into(),
    }
}

#[cfg(test)]
mod tests;
