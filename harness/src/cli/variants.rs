//! `whitewater replay --variants` and `--branch`: runs variations of a recorded run.
//!
//! A fix can change the schedule, so one passing replay does not show that a bug is gone.
//! `--variants` therefore measures the failure rate over many similar runs. `--branch` repeats a
//! lockstep run up to a given time, and continues it with a new seed.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cluster::host::scratch::Scratch;
use judge::causes::causes;
use judge::signature::Signature;
use judge::triage::known::Known;
use judge::triage::recurrence::{Measurement, Presence, Recurrence, needed};
use judge::triage::statistics::Rate;
use judge::triage::trial::Wanted;
use results::scenario::Fork;
use results::{RunVerdict, Settings, Span, exit_code};
use search::executor::frontend::{Frontend as _, usage};
use search::executor::launcher::{Launcher, recurrences, violations};
use search::explain::found_at;
use search::regressions::variants::{Kind, VariationResults, Variations};
use search::replay::Replay;
use search::run::{RunResult, UsageError};
use serde_json::json;

use super::output::{BOLD, GREEN, RED, YELLOW};
use super::terminal::{Terminal, listen};
use super::verdict_text::{self, TEXT_AT, plural, shown};
use super::{Format, output, runtime};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const NO_EARLIER_RATE: &str = "the recorded files have changed, so the earlier failure rate cannot be \
    measured. To measure it, restore them, and name a corrected copy with --system or --binary";
const PACKED_RATE: &str = "the run has a pack: with --trust-embedded and --binary or --system, the earlier \
    failure rate is measured on the packed programs";

/// Runs one fork as an ordinary run.
pub fn fork(
    replay: Replay,
    fork: Fork,
    out: &Path,
    verbose: bool,
    format: Format,
) -> anyhow::Result<u8> {
    replay.require_lockstep("--branch")?;
    if let Some(end) = replay.manifest.times.end.map(|end| Span(Duration::from_nanos(end)))
        && fork.at >= end
    {
        return Err(
            usage(format!("cannot fork the run at {}: the run ended at {end}", fork.at)).into()
        );
    }
    let mut replay = replay.for_variations();
    replay.scenario = replay.scenario.forked(fork);
    let mut code = exit_code::UNKNOWN;
    replay.run(1, 1, out, runtime()?.handle(), |finished| {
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

/// Runs `count` variations, and prints whether the recorded failure recurs. `only` is `--same-failure`.
pub fn rate(
    replay: Replay,
    count: u32,
    jobs: usize,
    only: Option<Option<Signature>>,
    trust_embedded: bool,
    out: &Path,
    format: Format,
) -> anyhow::Result<u8> {
    let replay = replay.for_variations();
    let verdict = replay.verdict()?;
    let recorded = match &only {
        Some(named) => vec![one_failure(&verdict, named.clone())?],
        None => recurrences(&verdict),
    };
    let found = recorded.iter().filter_map(|it| found_at(&replay.recorded, &verdict, it)).min();
    let mut variations =
        Variations::of(&replay.scenario, &replay.recorded, found).map_err(usage)?;

    let runtime = runtime()?;
    let stop = listen(&runtime);
    // Use a separate directory, so that `latest` still points to the recorded run afterwards.
    let out = out.join("variants");
    if out.exists() && !out.is_dir() {
        return Err(
            usage(format!("{} is a file: choose another --out", results::shown(&out))).into()
        );
    }
    let is_own_folder = results::derived::is_free(&out, |_| false);
    let launcher = Launcher {
        should_stop: &|| stop.load(Ordering::Relaxed),
        ..Launcher::new(&replay.prepared, &out, runtime.handle())
    };

    let (mut before, mut checks) = (None, recorded.clone());
    let mut known = BTreeSet::from_iter(causes(&verdict).into_iter().map(|it| it.signature));
    let faulty = (!recorded.is_empty()).then(|| replay.as_recorded(trust_embedded)).flatten();
    let is_same_build = faulty.as_ref().is_some_and(|it| is_unchanged(it, &replay));
    if !recorded.is_empty() && !is_same_build {
        let stored = replay.manifest.internal.evidence.as_ref().filter(|_| known.len() == 1);
        let is_lost = faulty.is_none();
        before = match faulty {
            Some(faulty) => {
                let rate = earlier_rate(&faulty, count, jobs, &recorded, launcher, &mut known)?;
                Some(Measurement::current(rate))
            }
            None => stored.map(Measurement::stored),
        };
        if is_lost && before.and_then(Measurement::known_rate).is_none_or(|it| it.failed == 0) {
            let has_pack =
                !trust_embedded && search::pack::contents_of(replay.recorded.path()).is_some();
            output::print_note(if has_pack { PACKED_RATE } else { NO_EARLIER_RATE });
        }

        // The line must stay in the pattern if nothing else tells two known failures apart.
        let is_distinct =
            |pattern: &Signature| known.iter().filter(|it| pattern.matches(it)).count() <= 1;
        checks = recorded
            .iter()
            .map(|it| Some(it.in_any_build()).filter(is_distinct).unwrap_or(it.clone()))
            .collect();
        // Some of these variations may be undecided.
        variations.unforked = needed(before).map_or(0, |it| it.max(count - count / 4));
    }

    let wanted =
        Wanted { companions: known, ..search::known::findings::wanted(&checks, &replay.prepared) };
    let results = VariationResults::new(wanted, Known::default());
    let mut shown = Instant::now();
    let results = variations.measure(0..count, jobs, results, &launcher, |results| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            let (done, failed) = (results.all.runs + results.undecided, results.all.failed);
            output::print_progress(&format!("{done} of {count} done, {failed} failed"));
        }
        true
    });
    results::run_dir::unlink_latest(&out);
    if is_own_folder {
        let _ = std::fs::remove_dir(&out);
    }

    let recurrence = results.recurrence(before);
    let recurrence = match recurrence.known_rate() {
        _ if is_same_build => recurrence.on_the_same_build(),
        // The recorded steps may no longer provoke the failure at all.
        None if replay.has_other_schedule() => recurrence.never_gone(),
        _ => recurrence,
    };
    let recurrence = (!recorded.is_empty()).then_some(recurrence);
    let code = match recurrence.filter(|_| only.is_some() || results.other_violations == 0) {
        Some(recurrence) => results.exit_code_for(recurrence.presence),
        None => results.exit_code(count),
    };
    let interrupted =
        if stop.load(Ordering::Relaxed) { exit_code::UNKNOWN } else { exit_code::VALID };
    let code = exit_code::worst(code, interrupted);

    match format {
        Format::Json => output::print_json(&json!({
            "of": replay.recorded.id(), "violated": violations(&verdict), "signatures": recorded, "variants": results,
            "rate": (results.all.runs > 0).then(|| results.all.share()),
            "interval_95": results.all.interval(), "recurrence": recurrence,
        })),
        Format::Text => print(&results, &recorded, recurrence, code),
    }
    Ok(code)
}

/// Whether a replay has the programs and the settings that failed, if only under another path.
fn is_unchanged(faulty: &Replay, replay: &Replay) -> bool {
    let (binary, system) = (replay.scenario.binary.clone(), replay.scenario.system.clone());
    let moved = Settings { binary, system, ..faulty.scenario.clone() };
    faulty.scenario == replay.scenario
        || moved == replay.scenario && replay.prepared.has_digests(&faulty.prepared.build())
}

/// The failure that `--same-failure` selects.
fn one_failure(verdict: &RunVerdict, named: Option<Signature>) -> Result<Signature, UsageError> {
    let all = Vec::from_iter(causes(verdict).iter().map(|it| it.signature.recurrence()));
    let listed = Vec::from_iter(all.iter().map(|it| format!("`{it}`"))).join(", ");
    let first = all.first().ok_or_else(|| usage("--same-failure needs a run with a failure"))?;

    if named.is_none() && all.len() > 1 {
        output::print_note(&format!(
            "judging the first of {listed}; --same-failure=SIGNATURE selects another"
        ));
    }
    let chosen = named.unwrap_or_else(|| first.clone());
    chosen.find(verdict).ok_or_else(|| usage(format!("the run has {listed}, not `{chosen}`")))?;
    Ok(chosen)
}

/// Measures the failure's rate under other seeds on the recorded build, in at most `count` runs.
/// Adds the other failures of that build to `known`.
fn earlier_rate(
    faulty: &Replay,
    count: u32,
    jobs: usize,
    checks: &[Signature],
    launcher: Launcher<'_>,
    known: &mut BTreeSet<Signature>,
) -> anyhow::Result<Rate> {
    let source = if faulty.prepared.is_packed() { ", with the packed programs" } else { "" };
    Terminal.step(&format!("measuring how often the recorded build fails{source}"));
    let mut variations = Variations::of(&faulty.scenario, &faulty.recorded, None)?;
    variations.unforked = u32::MAX;

    let scratch = Scratch::new("variants")?;
    let launcher = Launcher { prepared: &faulty.prepared, out: scratch.path(), ..launcher };
    let (numbers, goes_on) =
        (1..count.saturating_add(1), |it: &VariationResults| !it.all.is_measured());
    let results = VariationResults::new(Wanted::any_of(checks), Known::default());
    let results = variations.measure(numbers, jobs, results, &launcher, goes_on);
    known.extend(results.other_failures.into_keys());

    // Undecided runs count as passes. Otherwise a build that decides more runs would need too few.
    Ok(Rate { runs: results.all.runs + results.undecided, ..results.all })
}

fn print(
    results: &VariationResults,
    checks: &[Signature],
    recurrence: Option<Recurrence>,
    code: u8,
) {
    let mut page = output::results_page();
    let label = match code {
        exit_code::VALID => (GREEN, "valid"),
        exit_code::VIOLATION => (RED, "violation"),
        _ => (YELLOW, "unknown"),
    };
    let checks = Vec::from_iter(checks.iter().map(Signature::to_string));
    let what = if checks.is_empty() { "a check".to_owned() } else { checks.join(" or ") };
    let (Rate { failed, runs }, interval) = (results.all, results.all.interval_text());
    let text = format!("{failed} of {runs} reruns violate {what} ({interval})");
    page.item(0, label, TEXT_AT, &text);
    for (kind, Rate { failed, runs }) in &results.by_kind {
        let kind = match kind {
            Kind::Unchanged => "the recorded scenario",
            Kind::Fork => "the same start, then other timing and operations",
            Kind::OtherSeed => "the same faults under other seeds",
        };
        page.paragraph(TEXT_AT, &format!("{failed} of {runs}: {kind}"));
    }

    match recurrence.map(|it| (it.presence, format!("Under other seeds, {it}."))) {
        Some((Presence::Gone, text)) if recurrence.is_some_and(|it| it.before.is_none()) => {
            page.item(0, (YELLOW, "not seen"), TEXT_AT, &text);
        }
        Some((Presence::Gone, text)) => page.item(0, (GREEN, "gone"), TEXT_AT, &text),
        Some((Presence::Undecided, text)) => page.item(0, (YELLOW, "unproven"), TEXT_AT, &text),
        Some((Presence::Present, _)) | None => {}
    }

    for (failure, count) in &results.other_failures {
        let count = plural((*count).into(), "rerun");
        page.item(0, (RED, "other"), TEXT_AT, &format!("{count} had {failure}"));
    }
    if let Some(why) = &results.undecided_because {
        let count = plural(results.undecided.into(), "rerun");
        page.item(0, (YELLOW, "undecided"), TEXT_AT, &format!("{count}, for example {why}"));
    }
    if let Some(suspicion) = &results.suspicion {
        page.item(0, (YELLOW, "suspect"), TEXT_AT, suspicion);
    }
    for (checks, path) in &results.examples {
        page.item(0, (BOLD, "run"), TEXT_AT, &format!("{} ({checks})", shown(path)));
    }
    output::print(page);
}
