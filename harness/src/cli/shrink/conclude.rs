//! Prints the result of `whitewater shrink`: the story of the smallest failing scenario, how
//! often it fails, and the text that would accept it as a known failure.

use std::collections::BTreeSet;

use cluster::host::shell::quoted;
use cluster::host::{cpu_meter, machine};
use judge::signature::Signature;
use results::exit_code;
use results::scenario::Mark;
use search::issue;
use search::known::file::Suggestion;
use search::shrink::outcome::{Confirmation, Shrunk, size};
use serde_json::json;

use super::super::output::{BOLD, DIM, RED};
use super::super::text::Page;
use super::super::verdict_text::{TEXT_AT, plural, shown, typed, violation};
use super::super::{Format, output};

/// The column at which the text of a timeline step begins.
const STEP_AT: usize = 14;

/// Prints the result and returns the exit code. `met` has the signatures of all runs.
pub fn conclude(shrunk: &Shrunk, met: &BTreeSet<Signature>, format: Format, verbose: bool) -> u8 {
    let Shrunk { path, scenario, check, runs, elapsed, is_minimal, confirmation, .. } = shrunk;
    let Confirmation { rate, steps, .. } = confirmation;
    let text = |entry: Suggestion| entry.text(machine::unix_ns() / 1_000_000);
    let own = text(Suggestion {
        needs: if *is_minimal { shrunk.steps() } else { Default::default() },
        ..Suggestion::by_symptom(check)
    });
    let others = Vec::from_iter(
        met.iter().filter(|it| !check.matches(it)).map(Suggestion::by_symptom).map(text),
    );

    match format {
        Format::Json => {
            output::print_json(&json!({
                "scenario": path, "violated": shrunk.violated(), "signature": check, "runs": runs,
                "seconds": elapsed.as_secs_f64(), "traced_cpu_ms": cpu_meter::traced_ms(),
                "fault_events": scenario.fault.len(), "operations": scenario.op.len(),
                "episodes": scenario.episodes().len(),
                "nodes": scenario.nodes, "seed": scenario.seed,
                "is_least": is_minimal, "failed": rate.failed, "confirmations": rate.runs, "interval_95": rate.interval(),
                "depends_on_seed": shrunk.depends_on_seed(),
                "other_seeds": shrunk.trials.other_seeds.map(|it| json!({ "runs": it.runs, "failed": it.failed })),
                "is_smaller": shrunk.is_smaller(), "needs": shrunk.needs(),
                "steps": shrunk.steps(), "last_fault": shrunk.needs().and(confirmation.before.faults.last()),
                "known_entry": own, "other_entries": others,
                "real_time": shrunk.trials.real_time.as_ref().and_then(|it| it.as_ref().ok()),
                "issue": confirmation.issue.as_ref().map(|_| issue::beside(path)),
                "report": confirmation.page.as_ref().map(|_| search::run::page::beside(path)),
                "script": shrunk.script,
                "account": Vec::from_iter(steps.iter().map(ToString::to_string)),
            }));
        }
        Format::Text => {
            let mut page = output::results_page();
            let size = if shrunk.is_smaller() { size(scenario) } else { shrunk.reduction() };
            tell(&mut page, shrunk, verbose);
            describe(&mut page, shrunk, &size, &shrunk.how_often());
            if scenario.bug.is_empty() {
                suggest(
                    &mut page,
                    "To accept it until it is fixed, add this to the --known file:",
                    &[own],
                );
                suggest(
                    &mut page,
                    "Some runs had other failures. These fail a regression test too, unless they are known:",
                    &others,
                );
            }
            output::print(page);
        }
    }
    match shrunk.is_deterministic && rate.failed < rate.runs {
        true => exit_code::UNKNOWN,
        false => exit_code::VALID,
    }
}

fn suggest(page: &mut Page, advice: &str, entries: &[String]) {
    if !entries.is_empty() {
        page.paragraph(TEXT_AT, advice);
    }
    for line in entries.iter().flat_map(|it| it.lines()) {
        page.line(format!("{:TEXT_AT$}  {line}", ""));
    }
}

/// Writes the failure's story. With `verbose`, the whole timeline follows.
fn tell(page: &mut Page, shrunk: &Shrunk, verbose: bool) {
    page.item(0, (RED, "violation"), TEXT_AT, &shrunk.check.to_string());
    page.gap();
    shrunk.confirmation.story.iter().for_each(|it| violation::story(page, it));

    if verbose {
        for step in &shrunk.confirmation.steps {
            match step.time_text() {
                Some(time) => page.item(0, (DIM, &time), STEP_AT, &step.text),
                None => page.hanging(2, 4, step.text.trim_start()),
            }
        }
        page.gap();
    }
}

/// Writes the size and the next steps.
fn describe(page: &mut Page, shrunk: &Shrunk, size: &str, how_often: &str) {
    let Shrunk { path, scenario, runs, elapsed, is_minimal, confirmation, .. } = shrunk;
    let check = shrunk.violated();

    let effort = format!("{} in {:.1} s", plural(*runs, "run"), elapsed.as_secs_f64());
    shrunk.needs().iter().for_each(|it| page.item(0, (BOLD, "needs"), TEXT_AT, it));
    page.item(0, (BOLD, "size"), TEXT_AT, &format!("{size}; it {how_often}"));
    if shrunk.is_smaller() {
        page.item(0, (BOLD, "before"), TEXT_AT, &search::shrink::outcome::size(&shrunk.original));
    }
    if let Some(text) = shrunk.seed_dependence() {
        page.item(0, (BOLD, "seed"), TEXT_AT, &text);
        shrunk
            .trials
            .real_time
            .iter()
            .for_each(|_| page.paragraph(TEXT_AT, &shrunk.trials.in_real_time()));
    }

    page.item(0, (BOLD, "search"), TEXT_AT, &effort);
    if confirmation.page.is_some() {
        page.item(0, (BOLD, "report"), TEXT_AT, &shown(search::run::page::beside(path)));
    }
    if confirmation.issue.is_some() {
        page.item(0, (BOLD, "issue"), TEXT_AT, &shown(issue::beside(path)));
    }
    if let (Some(path), Some(issue)) = (&shrunk.script, &confirmation.issue) {
        page.item(0, (BOLD, "script"), TEXT_AT, &shown(path));
        page.paragraph(TEXT_AT, &issue.script.status());
    }
    let path = shown(path);
    page.item(0, (BOLD, "scenario"), TEXT_AT, &path);

    let path = typed(&path);
    page.item(0, (BOLD, "next"), TEXT_AT, "Run it:");
    page.line(format!("{:TEXT_AT$}  whitewater run {}", "", quoted(&path)));
    if confirmation.issue.is_none() {
        page.paragraph(TEXT_AT, "Then write that run's bug report:");
        page.line(format!("{:TEXT_AT$}  whitewater export --format issue --out bug.md", ""));
    }
    if !is_minimal {
        page.paragraph(TEXT_AT, "The result may not be minimal. Continue with a larger budget:");
        page.line(format!("{:TEXT_AT$}  whitewater shrink {} --budget 10m", "", quoted(&path)));
    }

    if *runs == 0 && !is_minimal {
        return;
    }
    let kept = match scenario.mark {
        Some(Mark::MustStayFixed) => "Keep it as a regression test, which must never fail again:",
        Some(_) => {
            "Keep it as a regression test. It must fail until the bug is fixed; then write mark = \
             \"must-stay-fixed\" into it:"
        }
        None => "Keep it as a regression test, which must fail with its seeded bug only:",
    };
    page.paragraph(TEXT_AT, kept);
    if !path.starts_with("regressions/") {
        page.line(format!("{:TEXT_AT$}  mkdir -p regressions", ""));
        page.line(format!("{:TEXT_AT$}  cp {} regressions/{check}.toml", "", quoted(&path)));
    }
    page.line(format!("{:TEXT_AT$}  whitewater run --regressions regressions", ""));
}
