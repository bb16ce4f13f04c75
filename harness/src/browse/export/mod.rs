//! Exports a run in the formats of other tools.

pub mod edn;
pub mod perfetto;

use results::RunDir;
use results::code_coverage::CodeCoverage;

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A trace for ui.perfetto.dev or chrome://tracing.
    Perfetto,
    /// A Jepsen history.
    Edn,
    /// The function coverage of a run under ptrace, for genhtml.
    Lcov,
    /// A bug report in Markdown, for a reader who does not know whitewater.
    Issue,
    /// An archive with the run and the programs and files that it used, to replay on another machine.
    Pack,
    /// A .tar.gz of directories of runs and soaks without their secrets, for a CI job to upload.
    Masked,
}

/// The tracefile of a run.
///
/// # Errors
/// The run has no code coverage.
pub fn lcov(run: &RunDir) -> Result<String, String> {
    let coverage = CodeCoverage::read(run.path()).map_err(|error| error.to_string())?;
    Some(coverage.lcov()).filter(|text| !text.is_empty()).ok_or_else(|| {
        let why = match coverage.report() {
            None => "only a complete lockstep run of unmodified binaries with symbols records it"
                .to_owned(),
            Some(report) if report.binaries.is_empty() => report.headline(),
            Some(_) => "its binaries have no line tables".to_owned(),
        };
        format!("the run has no code coverage to export: {why}")
    })
}
