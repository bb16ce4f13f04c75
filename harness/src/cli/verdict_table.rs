//! A table of verdicts, one row per run or history. The path comes last and is never wrapped.

use clap::builder::styling::Style;
use judge::causes::earliest;
use results::{CheckVerdict, Overall, RunVerdict};
use serde_json::Value as Json;

use super::output::{BOLD, GREEN, RED, YELLOW};
use super::text::{Page, plain};
use super::verdict_text::{not_covered, text_of, unchecked};

/// The indent of a reason below its row.
const REASON_AT: usize = 4;

/// One row.
pub struct Row<'a> {
    /// The run directory or history file.
    pub path: String,
    /// The verdict, or why there is none.
    pub judged: Result<&'a RunVerdict, String>,
}

/// Writes the rows and the counts by verdict. `not_looked_at` counts the paths without a row.
pub fn write(page: &mut Page, rows: &[Row<'_>], not_looked_at: usize) {
    let header = ["verdict", "operations", "keys", "seconds"].map(str::to_owned);
    line(page, BOLD, &header, "path");
    for row in rows {
        let (style, cells) = match &row.judged {
            Ok(verdict) => (style_of(verdict.verdict), cells(verdict)),
            Err(_) => (YELLOW, ["refused", "-", "-", "-"].map(str::to_owned)),
        };
        line(page, style, &cells, &row.path);
        let reason = reason(row);
        if !reason.is_empty() {
            page.paragraph(REASON_AT, &reason);
        }
    }
    let judged = || rows.iter().filter_map(|row| row.judged.as_ref().ok());
    let count = |wanted| judged().filter(|verdict| verdict.verdict == wanted).count();
    let refused = rows.len() - judged().count() + not_looked_at;
    page.paragraph(
        0,
        &format!(
            "{} judged: {} valid, {} violation, {} unknown, {} harness-failure; {refused} refused",
            judged().count(),
            count(Overall::Valid),
            count(Overall::Violation),
            count(Overall::Unknown),
            count(Overall::HarnessFailure),
        ),
    );
}

fn line(page: &mut Page, style: Style, cells: &[String; 4], path: &str) {
    let [verdict, operations, keys, seconds] = cells;
    let path = plain(path);
    page.line(format!(
        "{style}{verdict:15}{style:#}  {operations:>10}  {keys:>6}  {seconds:>8}  {path}"
    ));
}

/// Verdict, operations, keys, seconds.
fn cells(verdict: &RunVerdict) -> [String; 4] {
    let stat = |name: &str| verdict.stats.get(name).map_or("-".to_owned(), text_of);
    let seconds = verdict.stats.get("check_seconds").and_then(Json::as_f64);
    let seconds = seconds.map_or("-".to_owned(), |seconds| format!("{seconds:.3}"));
    [verdict.verdict.as_str().to_owned(), stat("operations"), stat("keys"), seconds]
}

/// Why a verdict is not `valid`, or the limits of a valid one.
fn reason(row: &Row<'_>) -> String {
    let verdict = match &row.judged {
        Ok(verdict) => verdict,
        // The row already names the file.
        Err(problem) => {
            let rest = problem.trim_prefix(&*row.path);
            let rest = rest.trim_start_matches([':', ' ']);
            let has_line = rest.starts_with(|first: char| first.is_ascii_digit());
            return if has_line { format!("line {rest}") } else { rest.to_owned() };
        }
    };
    let check = match verdict.verdict {
        Overall::Violation => earliest(verdict),
        Overall::Unknown => {
            verdict.checks.iter().find(|it| it.verdict == CheckVerdict::Unknown).cloned()
        }
        Overall::Valid => {
            let caveats = verdict.caveats().map(str::to_owned);
            let limits = unchecked(verdict).into_iter();
            return limits
                .chain(not_covered(verdict))
                .chain(caveats)
                .collect::<Vec<_>>()
                .join("; ");
        }
        Overall::HarnessFailure => {
            let first = verdict.harness_failures.first();
            return first.map_or(String::new(), |failure| {
                format!("{}: {}", failure.during, failure.reason)
            });
        }
    };
    check.map_or(String::new(), |check| format!("{}: {}", check.label(), check.reason))
}

fn style_of(verdict: Overall) -> Style {
    match verdict {
        Overall::Valid => GREEN,
        Overall::Violation | Overall::HarnessFailure => RED,
        Overall::Unknown => YELLOW,
    }
}
