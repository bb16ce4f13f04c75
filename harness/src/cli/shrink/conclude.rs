//! Prints the result of shrinking.

use results::exit_code;
use results::scenario::Mark;
use serde_json::json;

use super::super::output::{BOLD, DIM, RED};
use super::super::text::Page;
use super::super::verdict_text::{TEXT_AT, plural, shown, typed};
use super::super::{Format, output};
use crate::host::shell::quoted;
use crate::search::shrink::outcome::{Confirmed, Found, size};
use crate::search::statistics::wilson;

/// Where what happened begins, beside its time.
const STEP_AT: usize = 14;

/// Prints the result and returns the exit code.
pub fn conclude(found: &Found, format: Format) -> u8 {
    let Found { path, least, check, runs, took, is_least, confirmed, .. } = found;
    let Confirmed { tally, steps, .. } = confirmed;
    match format {
        Format::Json => {
            let (low, high) = wilson(tally.failed, tally.runs);
            output::print_json(&json!({
                "scenario": path, "violated": found.violated(), "signature": check, "runs": runs,
                "seconds": took.as_secs_f64(),
                "fault_events": least.fault.len(), "operations": least.op.len(),
                "nodes": least.nodes, "seed": least.seed,
                "is_least": is_least, "failed": tally.failed, "confirmations": tally.runs, "interval_95": [low, high],
                "depends_on_seed": found.depends_on_seed(),
                "other_seeds": found.other_seeds.map(|it| json!({ "runs": it.runs, "failed": it.failed })),
                "account": steps,
            }));
        }
        Format::Text => {
            let mut page = output::results_page();
            tell(&mut page, found, &size(least), &found.how_often());
            output::print(page);
        }
    }
    match found.is_deterministic && tally.failed < tally.runs {
        true => exit_code::UNKNOWN,
        false => exit_code::VALID,
    }
}

/// What the scenario is, what happens in it, and what to do with it.
fn tell(page: &mut Page, found: &Found, size: &str, how_often: &str) {
    let Found { path, least, check, runs, took, is_least, confirmed, .. } = found;
    page.item(0, (RED, "violation"), TEXT_AT, &check.to_string());
    let check = found.violated();
    page.gap();
    if let Some(headline) = confirmed.violated.as_ref().and_then(report::meaning::headline) {
        page.paragraph(0, headline);
        page.gap();
    }
    for step in &confirmed.steps {
        match step.split_once(" ms  ") {
            Some((time, text)) if time.trim().parse::<f64>().is_ok() => {
                page.item(0, (DIM, &format!("{time} ms")), STEP_AT, text);
            }
            _ => page.hanging(2, 4, step.trim_start()),
        }
    }
    page.gap();
    let effort = format!("{} in {:.1} s", plural(*runs, "run"), took.as_secs_f64());
    page.item(0, (BOLD, "size"), TEXT_AT, &format!("{size}; it {how_often}"));
    if let Some(text) = found.seed_dependence() {
        page.item(0, (BOLD, "seed"), TEXT_AT, &text);
    }
    page.item(0, (BOLD, "search"), TEXT_AT, &effort);
    let path = shown(path);
    page.item(0, (BOLD, "scenario"), TEXT_AT, &path);
    let path = typed(&path);
    page.item(0, (BOLD, "next"), TEXT_AT, "Run it:");
    page.line(format!("{:TEXT_AT$}  whitewater run {}", "", quoted(&path)));
    if !is_least {
        page.paragraph(TEXT_AT, "The result may not be minimal. Continue with a larger budget:");
        page.line(format!("{:TEXT_AT$}  whitewater shrink {} --budget 10m", "", quoted(&path)));
    }
    let kept = match least.mark {
        Some(Mark::MustStayFixed) => "Keep it as a regression test, which must never fail again:",
        Some(_) => {
            "Keep it as a regression test. It must fail until the bug is fixed; then write mark = \
             \"must-stay-fixed\" into it:"
        }
        None => "Keep it as a regression test, which must fail with its seeded bug only:",
    };
    page.paragraph(TEXT_AT, kept);
    page.line(format!("{:TEXT_AT$}  mkdir -p regressions", ""));
    page.line(format!("{:TEXT_AT$}  cp {} regressions/{check}.toml", "", quoted(&path)));
    page.line(format!("{:TEXT_AT$}  whitewater run --corpus regressions", ""));
}
