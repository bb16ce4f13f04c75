//! `whitewater replay --variants` and `--branch`.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use results::scenario::Branch;
use results::{Span, exit_code};
use serde_json::json;

use super::output::{BOLD, GREEN, RED, YELLOW};
use super::terminal::listen;
use super::verdict_text::{self, TEXT_AT, plural, shown};
use super::{Format, output, runtime};
use crate::judge::signature::Signature;
use crate::run::RunResult;
use crate::search::executor::processors;
use crate::search::explain::found_at;
use crate::search::frontend::usage;
use crate::search::launcher::{Launcher, recurrences, violations};
use crate::search::replay::Replay;
use crate::search::statistics::Rate;
use crate::search::variants::{Kind, VariationResults, Variations};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Runs one branch as an ordinary run.
pub fn branch(
    replay: Replay,
    branch: Branch,
    out: &Path,
    verbose: bool,
    format: Format,
) -> anyhow::Result<u8> {
    replay.require_lockstep("--branch")?;
    if let Some(end) = replay.manifest.times.end.map(|end| Span(Duration::from_nanos(end)))
        && branch.at >= end
    {
        return Err(usage(format!("cannot branch at {}: the run ended at {end}", branch.at)).into());
    }
    let mut replay = replay.for_variations();
    replay.scenario = replay.scenario.branched(branch);
    let mut code = exit_code::UNKNOWN;
    replay.run(1, out, runtime()?.handle(), |finished| {
        let verdict = match finished.result {
            RunResult::Judged(verdict) => verdict,
            RunResult::NeverServed(why) | RunResult::Unsupported(why) => return Err(usage(why)),
        };
        code = verdict.exit_code();
        match format {
            Format::Json => output::print_json(&verdict),
            Format::Text => {
                let mut page = output::results_page();
                verdict_text::write(&mut page, &verdict, verbose);
                output::print(page);
            }
        }
        Ok(())
    })?;
    Ok(code)
}

/// Runs `count` variations and prints their failure rate.
pub fn rate(replay: Replay, count: u32, out: &Path, format: Format) -> anyhow::Result<u8> {
    let replay = replay.for_variations();
    let verdict = replay.verdict()?;
    let checks = recurrences(&verdict);
    let found = checks.iter().filter_map(|check| found_at(&replay.recorded, &verdict, check)).min();
    let variations = Variations::of(&replay.scenario, &replay.recorded, found).map_err(usage)?;

    let runtime = runtime()?;
    let stop = listen(&runtime);
    // Use a separate directory, so that `latest` still points to the recorded run afterwards.
    let out = out.join("variants");
    let launcher = Launcher {
        should_stop: &|| stop.load(Ordering::Relaxed),
        ..Launcher::new(&replay.prepared, &out, runtime.handle())
    };

    let mut shown = Instant::now();
    let results = variations.measure(count, processors(), &checks, &launcher, |results| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            let done = results.all.runs + results.undecided;
            output::print_progress(&format!(
                "{done} of {count} done, {} failed",
                results.all.failed
            ));
        }
    });
    let _ = std::fs::remove_file(out.join("latest"));
    let _ = std::fs::remove_dir(&out);

    let interrupted =
        if stop.load(Ordering::Relaxed) { exit_code::UNKNOWN } else { exit_code::VALID };
    let code = exit_code::worst(results.exit_code(count), interrupted);
    match format {
        Format::Json => output::print_json(&json!({
            "of": replay.recorded.id(), "violated": violations(&verdict), "signatures": checks, "variants": results,
            "rate": (results.all.runs > 0).then(|| results.all.share()),
            "interval_95": results.all.interval(),
        })),
        Format::Text => print(&results, &checks, code),
    }
    Ok(code)
}

fn print(results: &VariationResults, checks: &[Signature], code: u8) {
    let mut page = output::results_page();
    let label = match code {
        exit_code::VALID => (GREEN, "valid"),
        exit_code::VIOLATION => (RED, "violation"),
        _ => (YELLOW, "unknown"),
    };
    let checks = Vec::from_iter(checks.iter().map(Signature::to_string));
    let what = if checks.is_empty() { "a check".to_owned() } else { checks.join(" or ") };
    let (Rate { failed, runs }, interval) = (results.all, results.all.interval_text());
    let text = format!("{failed} of {runs} variations violate {what} ({interval})");
    page.item(0, label, TEXT_AT, &text);
    for (kind, Rate { failed, runs }) in &results.by_kind {
        let kind = match kind {
            Kind::Unchanged => "the recorded scenario",
            Kind::Branch => "the same start, then other timing and operations",
            Kind::OtherSeed => "the same faults under other seeds",
        };
        page.paragraph(TEXT_AT, &format!("{failed} of {runs}: {kind}"));
    }
    if results.other_violations > 0 {
        let count = plural(results.other_violations.into(), "variation");
        page.item(0, (RED, "other"), TEXT_AT, &format!("{count} had only other failures"));
    }
    if let Some(why) = &results.undecided_because {
        let count = plural(results.undecided.into(), "variation");
        page.item(0, (YELLOW, "undecided"), TEXT_AT, &format!("{count}, for example {why}"));
    }
    for (checks, path) in &results.examples {
        page.item(0, (BOLD, "run"), TEXT_AT, &format!("{} ({checks})", shown(path)));
    }
    output::print(page);
}
