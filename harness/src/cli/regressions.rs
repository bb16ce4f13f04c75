//! `whitewater run --corpus`.

use std::path::Path;

use results::exit_code;
use results::scenario::Overrides;

use super::output::{GREEN, RED};
use super::verdict_text::{TEXT_AT, plural};
use super::{Format, output};
use crate::search::corpus::{Row, run};

/// Where the corpus lies by default.
pub const DEFAULT_CORPUS: &str = "results/corpus";

/// Runs the whole corpus and prints what became of it; gives the exit code. `system` replaces that of
/// the scenarios, `times` how often those with a mark are run in real time.
pub fn main(
    folder: &Path,
    system: Option<&str>,
    overrides: &Overrides,
    times: Option<u32>,
    format: Format,
) -> anyhow::Result<u8> {
    let rows = run(folder, system, overrides, times, super::runtime()?.handle())?;
    match format {
        Format::Json => output::print_json(&rows),
        Format::Text => print(&rows),
    }
    Ok(rows.iter().map(Row::exit_code).fold(exit_code::VALID, exit_code::worst))
}

fn print(rows: &[Row]) {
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
    output::print(page);
}
