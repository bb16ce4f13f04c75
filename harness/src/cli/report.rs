//! `whitewater report`: writes the HTML report of a run, or the code coverage page of a soak. Other
//! commands write their HTML reports through this module too.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use cluster::host::output_file;
use cluster::host::shell::quoted;
use cluster::manifest::Manifest;
use judge::Watch;
use judge::inputs::Subject;
use report::{Command, Commands};
use results::code_coverage::CodeCoverage;
use results::{BudgetLimits, RunDir, RunVerdict, ShouldStop, derived, exit_code};
use search::pack;
use search::run::page::{self, Place};

use super::{output, usage_error};

/// The minimum time for rendering a page, even if the check has used up its budget.
const PAGE_TIME_MIN: Duration = Duration::from_secs(1);

/// Flags of `report`.
#[derive(Args)]
pub struct Arguments {
    /// The directory of a run or a soak, or a file from `export --format pack`. For a history file, use `check FILE --report PAGE`.
    #[arg(default_value = "results/runs/latest")]
    run: PathBuf,
    /// Output file [default: report.html in a run directory, coverage.html in a soak's, PACK.html].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Writes the page of a run or a soak and prints its path.
pub fn main(arguments: &Arguments) -> u8 {
    let is_soak = arguments.run.join("plan.json").is_file();
    let written = if is_soak { write_soak(arguments) } else { write_run(arguments) };
    match written {
        Ok(path) => {
            let mut page = output::results_page();
            page.line(results::shown(&path));
            output::print(page);
            exit_code::VALID
        }
        Err(error) => usage_error(&error),
    }
}

fn write_run(arguments: &Arguments) -> Result<PathBuf, String> {
    let run =
        RunDir::open(&pack::records_at(&arguments.run)?).map_err(|error| error.to_string())?;
    let verdict = page::verdict_of(&run);

    let default = match pack::is_archive(&arguments.run) {
        true => arguments.run.with_added_extension("html"),
        false => run.path().join(report::FILE_NAME),
    };
    let path = arguments.out.clone().unwrap_or_else(|| free_name(&default));
    write(&Subject::Run(run), &verdict, &path, &(Arc::new(|| false) as _)).map(|()| path)
}

fn free_name(usual: &Path) -> PathBuf {
    derived::free_name(usual, derived::marked(report::MARK))
}

/// The name of the file in an input directory that a page may replace: the usual one, or the
/// numbered one that it got instead.
fn replaceable<'a>(path: &'a Path, usual: &'a str) -> &'a str {
    let is_numbered = free_name(&path.with_file_name(usual)) == path;
    path.file_name().and_then(|it| it.to_str()).filter(|_| is_numbered).unwrap_or(usual)
}

/// Writes the code coverage page of a soak, which may still be running.
fn write_soak(arguments: &Arguments) -> Result<PathBuf, String> {
    let (soak, name) = (&arguments.run, report::code_coverage::FILE_NAME);
    let coverage = CodeCoverage::read(soak).map_err(|error| error.to_string())?;
    let page = coverage.report().as_ref().map(report::code_coverage::page).ok_or_else(|| {
        format!("{}: the soak has no code coverage; its report is summary.md", results::shown(soak))
    })?;
    let path = arguments.out.clone().unwrap_or_else(|| free_name(&soak.join(name)));
    output_file::write(&path, soak, replaceable(&path, name), |out| out.write_all(page.as_bytes()))
        .map(|()| path)
}

/// Writes the page of a subject that was just checked, within the rest of the check's budget.
///
/// # Errors
/// A file cannot be read or written.
pub fn write_within(
    subject: &Subject,
    verdict: &RunVerdict,
    path: &Path,
    budget: Option<BudgetLimits>,
) -> Result<(), String> {
    let own = || {
        let Subject::Run(run) = subject else { return None };
        Some(Manifest::read(&run.manifest()).ok()?.scenario.budget)
    };
    let budget = budget.or_else(own).unwrap_or_default();
    let used = verdict.stats.get("check_seconds").and_then(serde_json::Value::as_f64);
    let rest = budget.time.saturating_sub(Duration::from_secs_f64(used.unwrap_or(0.0)));
    let watch = Watch::start(BudgetLimits { time: rest.max(PAGE_TIME_MIN), ..budget }, 1);
    write(subject, verdict, path, &watch.for_reader())?;
    if let Some(ended) = watch.ended() {
        output::print_note(&format!("the report is incomplete: {}", ended.words()));
    }
    Ok(())
}

/// Writes the page of a subject.
fn write(
    subject: &Subject,
    verdict: &RunVerdict,
    path: &Path,
    should_stop: &ShouldStop,
) -> Result<(), String> {
    let page = match subject {
        Subject::Run(run) => match pack::archive_of(run.path()) {
            Some(pack) => {
                let replay = format!("whitewater replay {} --trust-embedded", quoted(&pack));
                let all =
                    vec![Command { purpose: page::PACK_ADVICE, line: replay, signature: None }];
                page::render(run, verdict, &Commands { all, ..Commands::default() }, should_stop)?
            }
            None => {
                let directory =
                    std::path::absolute(path).ok().and_then(|it| it.parent()?.canonicalize().ok());
                let is_in_run = directory.as_deref() == Some(run.path());
                page::of_run(
                    run,
                    verdict,
                    if is_in_run { Place::InRun } else { Place::Elsewhere },
                    should_stop,
                )?
            }
        },
        Subject::Logs(logs) => {
            report::logs::page(verdict, logs.pictures.get().map_or(&[], Vec::as_slice))
        }
        Subject::History(source) if !source.is_lasting() => {
            let why = "--report reads the history twice, which a pipe does not allow: name a file";
            return Err(why.to_owned());
        }
        Subject::History(source) => report::of_history(source, verdict, should_stop)
            .map_err(|error| format!("cannot generate the report: {error}"))?,
    };
    if pack::is_archive(path) {
        return Err(format!("{} is a pack: choose another output file", results::shown(path)));
    }

    let input = match subject {
        Subject::Logs(logs) => {
            let mut names = logs.files.iter().map(|it| it.name());
            names
                .find(|it| it.canonicalize().ok() == path.canonicalize().ok())
                .unwrap_or(subject.path())
        }
        _ => subject.path(),
    };
    let write = |out: &mut dyn Write| out.write_all(page.as_bytes());
    output_file::write(path, input, replaceable(path, report::FILE_NAME), write)
}

/// Writes the page into the directory of a finished run. A failure is reported on standard error
/// and does not affect the verdict.
pub fn keep(run: &RunDir, verdict: &RunVerdict) {
    if let Err(error) = page::keep(run, verdict) {
        output::print_note(&error);
    }
}
