//! `whitewater run --regressions`: runs a directory of saved scenarios as regression tests, and
//! prints whether each had its expected result. `search::regressions` runs and judges them.

use std::time::Duration;

use results::exit_code;
use search::regressions::{Report, Request, Row, WEAK_EVIDENCE, run};

use super::output::{BOLD, GREEN, RED};
use super::terminal::Terminal;
use super::verdict_text::{TEXT_AT, cpu_time, plural, shown};
use super::{Format, output};

/// The default directory of regression tests.
pub const DEFAULT_DIR: &str = "results/corpus";

/// Runs the regression tests and returns the exit code.
pub fn main(request: Request<'_>, format: Format) -> anyhow::Result<u8> {
    let runtime = super::runtime()?;
    let Report { rows, cpu } = run(request, runtime.handle(), &Terminal)?;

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
        if let Some(run) = &row.run {
            let text = format!("{} (seed {})", shown(&run.path), run.seed.unwrap_or_default());
            page.item(0, (BOLD, "run"), TEXT_AT, &text);
        }
    }
    if rows.iter().any(|it| !it.unexpected.is_empty()) {
        page.item(
            0,
            (BOLD, "next"),
            TEXT_AT,
            "If another failure is an open bug, accept it with --known.",
        );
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
