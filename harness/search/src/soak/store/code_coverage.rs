//! The files of a soak that hold its code coverage.
//!
//! `coverage.json.zst` is rewritten with the reports, and has only runs that are already in the
//! log. A kill therefore loses the coverage of the last runs, but no run ever counts twice. Damage
//! to the file is a caveat, because coverage does not affect the outcome.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use results::code_coverage::{self, CodeCoverage, Report};
use results::{Error, write_atomically};

use crate::soak::plan::Plan;
use crate::soak::tally::Tally;

/// The tracefile for genhtml and other tools.
pub const LCOV_FILE: &str = "coverage.lcov";

/// The caveat for a file that cannot be read.
pub fn caveat(error: &Error) -> String {
    format!("code coverage is incomplete: {error}")
}

/// Reads the coverage and the contrast of these soaks. Soaks of the same shard repeat each other's
/// runs, so each function gets the highest of their counts.
pub fn load<'a>(tally: &mut Tally, soaks: impl IntoIterator<Item = (&'a PathBuf, &'a Plan)>) {
    let mut shards: BTreeMap<u64, Vec<&PathBuf>> = BTreeMap::new();
    for (folder, plan) in soaks {
        shards.entry(plan.shard.number).or_default().push(folder);
    }
    for folders in shards.into_values() {
        let mut shard = CodeCoverage::default();
        for folder in &folders {
            match CodeCoverage::read(folder) {
                Ok(coverage) => shard.merge_overlapping(coverage),
                Err(error) => _ = tally.caveats.insert(caveat(&error)),
            }
        }
        tally.code_coverage_mut().merge(shard);
        tally.contrast.add_shard(&folders, &mut tally.caveats);
    }
}

/// Writes the coverage file, which resumed soaks and merges read.
///
/// # Errors
/// [`Error::Io`].
pub fn save(folder: &Path, coverage: &CodeCoverage) -> Result<(), Error> {
    match coverage.is_empty() {
        true => replace(&folder.join(code_coverage::FILE_NAME), None),
        false => coverage.write_in(folder),
    }
}

/// Writes the tracefile and the page, or removes those of an earlier report.
///
/// # Errors
/// [`Error::Io`].
pub fn export(
    folder: &Path,
    coverage: &CodeCoverage,
    report: Option<&Report>,
) -> Result<(), Error> {
    let coverage = report.map(|_| coverage);
    // lcov rejects a tracefile without records.
    replace(&folder.join(LCOV_FILE), coverage.map(CodeCoverage::lcov).filter(|it| !it.is_empty()))?;
    replace(&folder.join(report::code_coverage::FILE_NAME), report.map(report::code_coverage::page))
}

/// Writes a file, or removes it if there is no content.
fn replace(path: &Path, content: Option<String>) -> Result<(), Error> {
    if let Some(content) = content {
        return write_atomically(path, content.as_bytes());
    }
    match fs::remove_file(path) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(Error::Io { doing: "remove", path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
