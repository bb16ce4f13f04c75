//! Exports a run in the formats of other tools.

mod edn;
mod perfetto;

use std::io::{self, Write};

use results::RunDir;

use crate::manifest::Manifest;

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A trace for ui.perfetto.dev or chrome://tracing.
    Perfetto,
    /// A Jepsen history.
    Edn,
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
    }
}
