//! `whitewater conform`: checks a system against the node contract or the Raft test suite.
//!
//! This file has the flags and the output. The checks are in `crate::conform`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use engine::driver::storage;
use results::scenario::Mode;
use results::{DEFAULT_OUT, PartialSettings, exit_code};
use search::executor::interrupts::Interrupts;
use serde_json::Value as Json;

use super::output::{self, BOLD, DIM, GREEN, RED, YELLOW};
use super::scenario_flags::{self, OverrideFlags};
use super::terminal::Terminal;
use super::text::Page;
use super::{help, runtime};
use crate::conform::raft::Results;
use crate::conform::raft::costs::Cost;
use crate::conform::raft::options::{Coverage, Covered};
use crate::conform::{self, Report, Request, Row, Status};

/// The terminal column at which the text after a status label starts.
const COLUMN: usize = 13;

/// Flags of `conform`.
#[derive(Args)]
#[command(after_long_help = help::conform())]
#[command(mut_arg("trust_embedded", scenario_flags::no_embedded))]
pub struct Arguments {
    /// A built-in system, a system file, a Compose file, a Maelstrom node executable, or a directory with
    /// a system.toml or a solution of MIT's Raft lab.
    #[arg(value_parser = cluster::system::as_typed)]
    system: String,
    /// Check whether these test commands can fail (see `run --commands`).
    #[arg(long, value_name = "PATH", value_parser = scenario_flags::existing, conflicts_with = "raft")]
    commands: Option<String>,
    /// Run the Raft test suite instead of checking the node contract.
    #[arg(long)]
    raft: bool,
    /// Run only these cases of the Raft suite, such as `figure-8`, or `costs`.
    #[arg(long, value_name = "ID", value_delimiter = ',', requires = "raft")]
    case: Vec<String>,
    /// Open bugs that do not fail the Raft suite (a TOML file; docs/guide/soak.md#known-failures).
    #[arg(long, value_name = "FILE", requires = "raft")]
    known: Option<PathBuf>,
    /// Use only this mode: `tcp`, `stdio` or `lockstep`.
    #[arg(long, help_heading = "System")]
    mode: Option<Mode>,
    #[command(flatten)]
    overrides: OverrideFlags,
    /// Seeded bugs to enable (see `list bugs`).
    #[arg(long, value_delimiter = ',', help_heading = "System")]
    bug: Option<Vec<String>>,
    /// Set a node option (see `list options`).
    #[arg(long, value_name = "NAME=VALUE", value_parser = scenario_flags::option,
          help_heading = "System")]
    option: Vec<(String, Json)>,
    /// Check only this rule, such as `E5`, and stop when it fails.
    #[arg(long, conflicts_with = "raft")]
    rule: Option<String>,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Parent directory for run directories.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Also write JUnit XML to this file.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

#[derive(Clone, Copy, Default, ValueEnum)]
enum Format {
    /// Human-readable.
    #[default]
    Text,
    /// Machine-readable.
    Json,
    /// JUnit XML.
    Junit,
}

/// Runs the conformance checks, prints the results, and returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let runtime = runtime()?;
    let interrupts = Interrupts::listen(runtime.handle(), &Terminal);
    let known = super::known::read(arguments.known.as_deref())
        .map_err(search::executor::frontend::usage)?;
    let request = Request {
        scenario: PartialSettings {
            system: Some(arguments.system.clone()),
            workload: arguments.commands.clone(),
            mode: arguments.mode,
            bug: arguments.bug.clone(),
            seed: Some(arguments.seed),
            options: arguments.option.iter().cloned().collect(),
            ..arguments.overrides.keys()
        },
        out: &arguments.out,
        frontend: &Terminal,
        runtime: runtime.handle(),
        interrupts: &interrupts,
        is_known: &|verdict, run| {
            super::known::remainder(&known, verdict, Some(run)) == results::Overall::Valid
        },
    };

    super::known::check(&known, &request.scenario).map_err(search::executor::frontend::usage)?;

    let (suite, results) = if arguments.raft {
        ("raft", conform::raft::check(&request, &arguments.case))
    } else {
        let rows = conform::check(&request, arguments.rule.as_deref());
        ("contract", rows.map(|rows| Results { rows, ..Results::default() }))
    };

    // A full disk makes nodes fail in many ways. Such failures must not count as rule violations.
    let is_suspect = |row: &Row| matches!(row.status, Status::Fail | Status::NotReached);
    let places = [arguments.out.clone(), std::env::temp_dir()];
    if results.as_ref().map_or(true, |it| it.rows.iter().any(is_suspect))
        && let Some(problem) = places.iter().find_map(|place| storage::problem_above(place))
    {
        anyhow::bail!(problem);
    }

    let Results { rows, options, costs } = results?;
    let (system, seed) = (arguments.system.clone(), arguments.seed);
    let report = Report { system, suite, seed, rows, options, costs };
    match arguments.format {
        Format::Text => print(&report),
        Format::Json => output::print_json(&report),
        Format::Junit => output::print_bytes(report.junit().as_bytes()),
    }
    if let Some(path) = &arguments.junit {
        std::fs::write(path, report.junit())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }

    Ok(match interrupts.was_signalled() {
        true => exit_code::worst(report.exit_code(), exit_code::UNKNOWN),
        false => report.exit_code(),
    })
}

fn print(report: &Report) {
    let mut page = output::results_page();
    let skipped = skipped(report);
    for row in report.rows.iter().filter(|it| !skipped.iter().any(|other| other.id == it.id)) {
        let style = match row.status {
            Status::Pass => GREEN,
            Status::Fail => RED,
            Status::NotOffered => DIM,
            Status::Known | Status::NotReached | Status::Missed => YELLOW,
        };
        let (label, title) = ((style, row.status.label()), format!("{}: {}", row.id, row.title));
        if row.detail.is_empty() {
            page.item(0, label, COLUMN, &title);
        } else if row.status == Status::Fail {
            page.item(0, label, COLUMN, &title);
            page.paragraph(COLUMN, &row.detail);
        } else {
            page.item(0, label, COLUMN, &format!("{title} ({})", row.detail));
        }
        if let Some(fix) = &row.fix {
            page.item(COLUMN, (BOLD, "fix:"), COLUMN + 5, fix);
        }
        if let Some(dir) = row.run_dir.as_ref().filter(|_| row.status != Status::Pass) {
            page.line(format!("{:COLUMN$}run: {}", "", super::text::plain(&dir.to_string_lossy())));
        }
    }
    print_skipped(&mut page, &skipped);
    print_options(&mut page, &report.options);
    print_costs(&mut page, &report.costs);
    print_failures(&mut page, report);

    let is_rare = |it: Status| matches!(it, Status::Known | Status::Missed);
    let counts = Status::ALL.into_iter().filter(|it| !is_rare(*it) || report.count(*it) > 0);
    let counts = Vec::from_iter(counts.map(|it| format!("{} {}", report.count(it), it.label())));
    page.gap();
    page.paragraph(0, &format!("{}: {}", report.system, counts.join(", ")));
    output::print(page);
}

/// The rows that were skipped without a run, unless they are too few to be listed together.
fn skipped(report: &Report) -> Vec<&Row> {
    let is_bare =
        |it: &&Row| it.status == Status::NotOffered && it.fix.is_none() && it.run_dir.is_none();
    let all = Vec::from_iter(report.rows.iter().filter(is_bare));
    if all.len() > 1 { all } else { Vec::new() }
}

/// Names the rows in two lines, and gives their reason if they have only one.
fn print_skipped(page: &mut Page, skipped: &[&Row]) {
    let Some(first) = skipped.first() else { return };
    let ids = Vec::from_iter(skipped.iter().map(|it| it.id.to_string())).join(", ");
    let text = match skipped.iter().all(|it| it.detail == first.detail) {
        true => format!("{ids} ({})", first.detail),
        false => format!("(--format json says why) {ids}"),
    };
    page.clipped_item((DIM, Status::NotOffered.label()), COLUMN, 2, &text);
}

/// One bug often fails many cases.
fn print_failures(page: &mut Page, report: &Report) {
    let failures = report.failures();
    if failures.is_empty() {
        return;
    }

    page.gap();
    page.paragraph(0, "Failures by signature:");
    for (signature, ids) in failures {
        page.paragraph(2, &super::text::plain(&format!("`{signature}`: {}", ids.join(", "))));
    }
}

fn print_options(page: &mut Page, options: &Coverage) {
    if options.0.values().all(|it| it.covered.is_empty()) {
        return;
    }

    page.gap();
    page.paragraph(0, "Cases held with these values of the options:");
    let list = |values: &[Json]| Vec::from_iter(values.iter().map(Json::to_string)).join(", ");
    for (name, Covered { covered, missed }) in &options.0 {
        let rest = match missed.is_empty() {
            true => String::new(),
            false => format!(" (not covered: {})", list(missed)),
        };
        page.paragraph(2, &super::text::plain(&format!("{name}: {}{rest}", list(covered))));
    }
}

fn print_costs(page: &mut Page, costs: &[Cost]) {
    if costs.is_empty() {
        return;
    }

    page.gap();
    page.line(format!("{:52}{:>11}{:>11}", "Costs (not pass or fail):", "this Raft", "built-in"));
    let shown = |value: Option<f64>| value.map_or("not seen".to_owned(), |it| format!("{it:.1}"));
    for Cost { title, system, reference, .. } in costs {
        page.line(format!("  {title:50}{:>11}{:>11}", shown(*system), shown(*reference)));
    }
}
