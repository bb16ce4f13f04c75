//! The section on code coverage in `summary.md`.

use std::cmp::Reverse;
use std::fmt::Write as _;

use cluster::words::markdown::escaped;
use results::code_coverage::{Binary, Report, Totals};

use super::summary::State;

/// The maximum number of packages, and of files, listed per binary.
const COVERAGE_ROWS_MAX: usize = 20;

/// The functions reached, and the largest unreached parts.
pub fn section(report: &Report, state: State) -> String {
    let mut out = "\n## Code coverage\n\n".to_owned();
    for line in report.binaries.iter().map(Binary::headline).chain(report.remarks()) {
        let _ = writeln!(out, "- {}", escaped(&line));
    }
    if state != State::Running && !report.binaries.is_empty() {
        let _ = writeln!(out, "\n`{}` lists the functions.", report::code_coverage::FILE_NAME);
    }

    for binary in &report.binaries {
        let _ = writeln!(out, "\n### {}", escaped(&binary.name));
        if !binary.never_reached.is_empty() {
            out +=
                "\n| largest parts never reached | kind | functions | bytes |\n|---|---|---|---|\n";
        }
        for part in &binary.never_reached {
            let name = escaped(&part.name);
            let _ =
                writeln!(out, "| {name} | {} | {} | {} |", part.kind, part.functions, part.bytes);
        }
        let packages = binary.packages.iter();
        out += &coverage_table("package", packages.clone().map(|it| (it.title(), it.totals)));
        let files = packages.flat_map(|package| &package.files);
        out += &coverage_table("file", files.map(|it| (it.title(), it.totals)));
    }
    out
}

/// The packages or files with the most unreached code.
fn coverage_table<'a>(unit: &str, rows: impl Iterator<Item = (&'a str, Totals)>) -> String {
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|(_, totals)| Reverse(totals.unreached_bytes));
    let mut out = format!("\n| {unit} | reached | bytes never reached |\n|---|---|---|\n");
    for (name, totals) in rows.iter().take(COVERAGE_ROWS_MAX) {
        let (name, bytes) = (escaped(name), totals.unreached_bytes);
        let _ = writeln!(out, "| {name} | {} | {bytes} |", totals.text());
    }
    if rows.len() > COVERAGE_ROWS_MAX {
        let _ = writeln!(out, "\n{} more in `summary.json`.", rows.len() - COVERAGE_ROWS_MAX);
    }
    out
}
