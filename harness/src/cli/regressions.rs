//! `whitewater run --regressions`.

use std::path::Path;
use std::time::Duration;

use results::exit_code;
use results::scenario::Overrides;

use super::output::{GREEN, RED};
use super::verdict_text::{TEXT_AT, cpu_time, plural};
use super::{Format, output};
use crate::search::regressions::{Row, WEAK_EVIDENCE, run};

/// The default directory of regression tests.
pub const DEFAULT_DIR: &str = "results/corpus";

/// Runs the regression tests and returns the exit code. `system` overrides the system named in the
/// scenarios, and `times` limits the runs of a marked real-time scenario.
pub fn main(
    folder: &Path,
    system: Option<&str>,
    overrides: &Overrides,
    times: Option<u32>,
    jobs: Option<u32>,
    budget: Option<Duration>,
    format: Format,
) -> anyhow::Result<u8> {
    let runtime = super::runtime()?;
    let (rows, cpu) = run(folder, system, overrides, times, jobs, budget, runtime.handle())?;

    let weak = Vec::from_iter(rows.iter().filter(|it| it.lacks_evidence).map(|it| &*it.name));
    if !weak.is_empty() {
        output::print_note(&format!("{}: {WEAK_EVIDENCE}", weak.join(", ")));
    }
    match format {
        Format::Json => {
            output::print_json(&rows);
            super::outcomes::print_total_cpu_time(cpu);
        }
        Format::Text => print(&rows, cpu),
    }
    Ok(rows.iter().map(Row::exit_code).fold(exit_code::VALID, exit_code::worst))
}

fn print(rows: &[Row], cpu: Duration) {
    let mut page = output::results_page();
    for row in rows {
        let label = if row.ok { (GREEN, "ok") } else { (RED, "NOT OK") };
        page.item(0, label, TEXT_AT, &format!("{}: {}", row.name, row.words()));
    }
    let bad = rows.iter().filter(|row| !row.ok).count();
    let all = plural(rows.len() as u64, "scenario");
    page.gap();
    page.line(match bad {
        0 => format!("{all}: all ok"),
        bad => format!("{all}: {} ok, {bad} not ok", rows.len() - bad),
    });
    cpu_time(&mut page, cpu);
    output::print(page);
}
