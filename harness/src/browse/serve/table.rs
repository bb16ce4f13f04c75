//! An in-memory column store of a folder's runs, which a search scans in milliseconds.
//!
//! Columns are dictionary-encoded, with sorted dictionaries. A condition is evaluated on the
//! distinct values; filtering and sorting then use only the codes.

use std::path::Path;

use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use crate::browse::index::{Found, Index, Progress};

/// The columns that are loaded from the index.
pub const COLUMNS: [&str; 13] = [
    "verdict",
    "time",
    "system",
    "version",
    "mode",
    "nodes",
    "workload",
    "seed",
    "faults",
    "violated",
    "undecided",
    "reason",
    "id",
];
/// The columns that sort numerically.
const NUMBERS: [&str; 2] = ["nodes", "seed"];
/// The list includes at most this many runs that have no verdict yet, newest first.
const UNJUDGED_MAX: usize = 50;

/// The runs, newest first.
#[derive(Debug, Default)]
pub struct Table {
    columns: Vec<Column>,
    /// The relative directory of each run, if it was kept.
    paths: Vec<Option<Box<str>>>,
    /// Directories of runs without a verdict, newest first.
    pub unjudged: Vec<String>,
    /// Directories of soaks, newest first.
    pub soaks: Vec<String>,
}

#[derive(Debug, Default)]
struct Column {
    /// The dictionary: distinct values, sorted.
    values: Vec<Box<str>>,
    /// For each run, an index into the dictionary.
    of_run: Vec<u32>,
}

/// A filter: a run matches if any of these columns has a matching value.
pub struct Condition<'a> {
    pub columns: &'a [&'a str],
    pub holds: Box<dyn FnMut(&str) -> bool + 'a>,
}

impl Table {
    /// Updates the folder's index and loads it. Omits runs behind symlinks that leave the folder.
    ///
    /// # Errors
    /// As for [`Index::of_found`].
    pub fn of(found: &Found, progress: &Progress) -> Result<Table, String> {
        let index = Index::of_found(found, progress)?;
        let outside = found.sources.iter().filter(|source| !source.is_inside);
        let outside: FxHashSet<&str> = outside.map(|source| source.name.as_str()).collect();
        let mut outside_numbers = FxHashSet::default();
        if !outside.is_empty() {
            index.each("SELECT path, number FROM sources", |row| {
                if row[0].as_str().is_some_and(|path| outside.contains(path)) {
                    outside_numbers.insert(row[1].as_i64());
                }
            })?;
        }
        let mut builder = TableBuilder::default();
        let question = format!(
            "SELECT source, path, {} FROM runs ORDER BY time DESC, id DESC",
            COLUMNS.join(", ")
        );
        index.each(&question, |mut row| {
            let values = row.split_off(2);
            if !outside_numbers.contains(&row[0].as_i64()) {
                builder.push(row[1].as_str(), values);
            }
        })?;
        let question = format!(
            "SELECT path FROM sources WHERE NOT EXISTS (SELECT 1 FROM runs WHERE source = number) \
             ORDER BY path DESC LIMIT {}",
            UNJUDGED_MAX + outside.len()
        );
        let mut unjudged = Vec::new();
        index.each(&question, |row| unjudged.extend(row.into_iter().map(text)))?;
        unjudged.retain(|path| !outside.contains(path.as_str()));
        let soaks = found.sources.iter().rev().filter(|source| source.is_soak && source.is_inside);
        let soaks = soaks.map(|source| source.name.clone()).collect();
        Ok(Table { unjudged, soaks, ..builder.finish() })
    }

    /// A table of these runs, newest first, each given as its path and its values for [`COLUMNS`].
    #[cfg(test)]
    pub fn of_rows(rows: impl Iterator<Item = (Option<String>, Vec<Json>)>) -> Table {
        let mut builder = TableBuilder::default();
        for (path, values) in rows {
            builder.push(path.as_deref(), values);
        }
        builder.finish()
    }

    /// The distinct values of a column, sorted.
    pub fn values(&self, column: &str) -> &[Box<str>] {
        &self.column(column).values
    }

    /// The value of a column for a run.
    pub fn value(&self, run: u32, column: &str) -> &str {
        let column = self.column(column);
        &column.values[column.of_run[run as usize] as usize]
    }

    /// The directory of a run, if it still exists.
    pub fn path(&self, run: u32, folder: &Path) -> Option<&str> {
        self.paths[run as usize].as_deref().filter(|path| folder.join(path).exists())
    }

    /// The runs that meet all conditions, newest first.
    pub fn find(&self, conditions: Vec<Condition<'_>>) -> Vec<u32> {
        let mut found: Vec<u32> = (0..self.paths.len() as u32).collect();
        for mut condition in conditions {
            let columns = condition.columns.iter().map(|name| self.column(name));
            let fitting: Vec<(&[u32], Vec<bool>)> = columns
                .map(|column| {
                    let fits = column.values.iter().map(|value| (condition.holds)(value)).collect();
                    (&column.of_run[..], fits)
                })
                .collect();
            found.retain(|&run| {
                fitting.iter().any(|(of_run, fits)| fits[of_run[run as usize] as usize])
            });
        }
        found
    }

    /// Sorts runs by a column. The sort is stable.
    pub fn sort(&self, runs: &mut [u32], column: &str, is_descending: bool) {
        let of_run = &self.column(column).of_run;
        match is_descending {
            true => runs.sort_by_key(|&run| std::cmp::Reverse(of_run[run as usize])),
            false => runs.sort_by_key(|&run| of_run[run as usize]),
        }
    }

    fn column(&self, name: &str) -> &Column {
        let at = COLUMNS.iter().position(|column| *column == name);
        &self.columns[at.expect("the name is one of COLUMNS")]
    }
}

#[derive(Default)]
struct TableBuilder {
    columns: [Builder; COLUMNS.len()],
    paths: Vec<Option<Box<str>>>,
}

impl TableBuilder {
    fn push(&mut self, path: Option<&str>, values: Vec<Json>) {
        self.paths.push(path.map(Box::from));
        for (column, value) in self.columns.iter_mut().zip(values) {
            column.push(text(value));
        }
    }

    fn finish(self) -> Table {
        let columns = self.columns.into_iter().zip(COLUMNS);
        let columns = columns.map(|(column, name)| column.finish(NUMBERS.contains(&name)));
        Table { columns: columns.collect(), paths: self.paths, ..Table::default() }
    }
}

/// A column under construction, with an unsorted dictionary.
#[derive(Default)]
struct Builder {
    known: FxHashMap<Box<str>, u32>,
    of_run: Vec<u32>,
}

impl Builder {
    fn push(&mut self, value: String) {
        let next = self.known.len() as u32;
        self.of_run.push(*self.known.entry(value.into_boxed_str()).or_insert(next));
    }

    fn finish(self, is_number: bool) -> Column {
        let mut values: Vec<(Box<str>, u32)> = self.known.into_iter().collect();
        values.sort_unstable();
        if is_number {
            values.sort_by_cached_key(|(value, _)| value.parse().unwrap_or(u64::MAX));
        }
        let mut places = vec![0; values.len()];
        for (place, (_, number)) in (0..).zip(&values) {
            places[*number as usize] = place;
        }
        Column {
            values: values.into_iter().map(|(value, _)| value).collect(),
            of_run: self.of_run.into_iter().map(|number| places[number as usize]).collect(),
        }
    }
}

fn text(value: Json) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => text,
        other => other.to_string(),
    }
}
