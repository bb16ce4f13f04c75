//! `whitewater tradeoff`: puts several systems through the same network partition, and prints a
//! table that compares their availability and safety on each side.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use results::scenario::NODES_MAX;
use results::{CheckVerdict, DEFAULT_OUT, Overall, RunVerdict, Span, exit_code};
use search::executor::frontend::usage;
use search::executor::interrupts::Interrupts;
use search::tradeoff::{Comparison, Partition, Row, SYSTEMS, Side};

use super::terminal::Terminal;
use super::text::{Page, plain};
use super::{Format, help, output, progress, runtime};

/// The default cluster size. With five nodes, the larger side of the partition (three nodes) is a
/// majority but not a Byzantine quorum.
const NODES: u32 = 5;

const DURATION_MAX: Duration = Duration::from_hours(24);

const HEADINGS: [&str; 10] = [
    "system",
    "side",
    "during",
    "writes",
    "slots",
    "reverted",
    "reorg",
    "discarded",
    "recovery",
    "verdict",
];

/// Flags of `tradeoff`.
#[derive(Args)]
#[command(after_long_help = help::tradeoff())]
pub struct Arguments {
    /// Built-in systems or system files.
    #[arg(value_name = "SYSTEM", default_values = SYSTEMS)]
    systems: Vec<String>,
    /// Cluster size, split into the smallest majority and the rest [default: 5].
    #[arg(long, value_parser = clap::value_parser!(u32).range(3..=i64::from(NODES_MAX)))]
    nodes: Option<u32>,
    /// The number of nodes on each side, such as `4,1`. The leader is on the last.
    #[arg(long, value_name = "SIZES", value_delimiter = ',', conflicts_with = "nodes",
          value_parser = clap::value_parser!(u32).range(1..i64::from(NODES_MAX)))]
    sides: Option<Vec<u32>>,
    /// Duration of the partition, in virtual time. Half as much precedes and follows it.
    #[arg(long, default_value = "20s")]
    duration: Span,
    /// Random seed.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    seed: u64,
    /// Parent directory for run directories.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Runs each system, prints the table, and returns the worst exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let nodes = arguments.nodes.unwrap_or(NODES);
    let sides = arguments.sides.clone().unwrap_or_else(|| vec![nodes / 2 + 1, (nodes - 1) / 2]);
    if sides.len() < 2 || sides.iter().sum::<u32>() > NODES_MAX {
        Err(usage(format!(
            "--sides needs two or more sizes, of at most {NODES_MAX} nodes in all"
        )))?;
    }
    let duration = arguments.duration.0;
    if duration.is_zero() || duration > DURATION_MAX {
        Err(usage(format!("--duration must be above 0, and at most {}", Span(DURATION_MAX))))?;
    }
    let partition = Partition { sides, duration, seed: arguments.seed };
    let runtime = runtime()?;
    let comparison = Comparison {
        partition: &partition,
        out: &arguments.out,
        frontend: &Terminal,
        watcher: &|| progress::watcher(arguments.format == Format::Json),
        runtime: runtime.handle(),
        interrupts: &Interrupts::listen(runtime.handle(), &Terminal),
    };
    let rows: Vec<Row> = arguments.systems.iter().map(|system| comparison.row(system)).collect();
    match arguments.format {
        Format::Text => print(&partition, &rows),
        Format::Json => output::print_json(&rows),
    }
    Ok(rows.iter().map(|row| row.exit_code).fold(exit_code::VALID, exit_code::worst))
}

fn print(partition: &Partition, rows: &[Row]) {
    let mut page = output::results_page();
    let sides: Vec<String> = partition.sides.iter().map(u32::to_string).collect();
    let (sides, duration) = (sides.join(" | "), Span(partition.duration));
    page.line(format!("nodes split {sides} for {duration}, seed {}", partition.seed));
    page.gap();
    let headings = HEADINGS.map(str::to_owned).to_vec();
    let lines: Vec<_> = [headings].into_iter().chain(rows.iter().flat_map(cells)).collect();
    let first_column = page.table(&lines);
    page.gap();
    for row in rows {
        details(&mut page, row, first_column + 2);
    }
    output::print(page);
}

/// One table line for each side of the partition. The first line also has the cells that describe
/// the whole run.
fn cells(row: &Row) -> Vec<Vec<String>> {
    let system = plain(&row.system).into_owned();
    let (Some(measured), Some(verdict)) = (&row.measured, &row.verdict) else {
        return vec![vec![system, "-".to_owned(), "error".to_owned()]];
    };
    let mut lines: Vec<_> = measured.sides.iter().map(side_cells).collect();
    let is_traced = measured.sides.iter().all(|side| side.traced.is_some());
    let recovery = match measured.recovery_ms {
        Some(ms) => format!("{:.2} s", ms as f64 / 1e3),
        None => if is_traced { "not seen" } else { "-" }.to_owned(),
    };
    if let Some(first) = lines.first_mut() {
        first[0] = system;
        first.extend([recovery, verdict_cell(verdict)]);
    }
    lines
}

fn verdict_cell(verdict: &RunVerdict) -> String {
    let mut violations = verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
    match verdict.verdict {
        Overall::Violation if violations.all(|it| it.outside_model) => "outside-model".to_owned(),
        other => other.as_str().to_owned(),
    }
}

fn side_cells(side: &Side) -> Vec<String> {
    let during = if side.goes_on { "goes on" } else { "stops" };
    let traced = side.traced.as_ref().map_or(["-"; 4].map(str::to_owned), |it| {
        [it.slots, it.reverted, it.reorganised as usize, it.discarded].map(|n| n.to_string())
    });
    let (size, writes) = (side.nodes.len().to_string(), side.writes.to_string());
    [String::new(), size, during.to_owned(), writes].into_iter().chain(traced).collect()
}

/// Writes the run's directory and, unless the run is valid, the reasons for its verdict.
fn details(page: &mut Page, row: &Row, column: usize) {
    let run = row.run.as_ref().map_or("not run".into(), |path| path.to_string_lossy());
    page.line(format!("{:column$}{}", plain(&row.system), plain(&run)));
    if let Some(error) = &row.error {
        page.paragraph(column, error);
    }
    let Some(verdict) = &row.verdict else { return };
    for check in &verdict.checks {
        if matches!(check.verdict, CheckVerdict::Violation | CheckVerdict::Unknown) {
            page.paragraph(column, &format!("{}: {}", check.label(), check.reason));
        }
    }
    for failure in &verdict.harness_failures {
        page.paragraph(column, &format!("{}: {}", failure.during, failure.reason));
    }
}
