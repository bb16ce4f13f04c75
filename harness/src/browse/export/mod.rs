//! Exports a run in the formats of other tools.

mod edn;
mod perfetto;

use std::io::{self, Write};

use results::RunDir;
use results::code_coverage::CodeCoverage;

use crate::manifest::Manifest;

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A trace for ui.perfetto.dev or chrome://tracing.
    Perfetto,
    /// A Jepsen history.
    Edn,
    /// The function coverage of a traced run, for genhtml.
    Lcov,
}

/// Writes the run.
///
/// # Errors
/// The run cannot be read, or the output cannot be written.
pub fn write(
    run: &RunDir,
    manifest: &Manifest,
    format: Format,
    out: &mut dyn Write,
) -> io::Result<()> {
    match format {
        Format::Perfetto => perfetto::write(run, manifest, out),
        Format::Edn => edn::write(run, out),
        Format::Lcov => out.write_all(lcov(run).map_err(io::Error::other)?.as_bytes()),
    }
}

/// The tracefile of a run.
///
/// # Errors
/// The run has no code coverage.
pub fn lcov(run: &RunDir) -> Result<String, String> {
    let coverage = CodeCoverage::read(run.path()).map_err(|error| error.to_string())?;
    Some(coverage.lcov()).filter(|text| !text.is_empty()).ok_or_else(|| {
        let why = match coverage.report() {
            None => {
                "only a complete run in traced lockstep, of nodes with sites, records it".to_owned()
            }
            Some(report) if report.binaries.is_empty() => report.headline(),
            Some(_) => "its binaries have no line tables".to_owned(),
        };
        format!("the run has no code coverage to export: {why}")
    })
}
