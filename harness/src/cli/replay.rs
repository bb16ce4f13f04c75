//! `whitewater replay`: repeats a recorded run.
//!
//! A lockstep run must repeat exactly, so its first divergence is reported. A real-time run cannot,
//! so it is repeated several times, and the result is how often its failure recurs.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use cluster::manifest::Manifest;
use judge::causes::{causes, findings};
use judge::signature::Signature;
use judge::triage::statistics::Rate;
use results::scenario::Fork;
use results::{RunVerdict, exit_code};
use search::executor::frontend::usage;
use search::executor::launcher::{recurrences, violations};
use search::executor::processors;
use search::replay::{self, Difference, Replay, Survival, first_difference};
use search::run::{Finished, RunResult};
use serde_json::{Value as Json, json};

use super::output::{BOLD, GREEN, YELLOW};
use super::reproduce::{self, HistoryFlags, OutputFlags};
use super::terminal::Terminal;
use super::verdict_text::{self, TEXT_AT, plural, shown};
use super::{Format, help, output, runtime, variants};

/// The default of `--repeat` in real time.
const TIMES_DEFAULT: u32 = 10;

/// Flags of `replay`.
#[derive(Args)]
#[command(after_long_help = help::replay())]
#[command(mut_arg("system", |arg| arg.help("Override the recorded system, for example if its file has moved")))]
#[command(mut_args(HistoryFlags::hider()))]
pub struct Arguments {
    /// A run directory, such as `results/runs/latest`, or a file from `export --format pack`. For a history file, use `reproduce`.
    run: PathBuf,
    /// Number of replays [default: 10 in real time, 1 in lockstep].
    #[arg(long = "repeat", value_parser = clap::value_parser!(u32).range(1..))]
    times: Option<u32>,
    /// Rerun the failure N times with other seeds, and report the failure rate.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..), conflicts_with = "times")]
    variants: Option<u32>,
    /// With --variants: judge only the run's first failure, or this one, and merely list others.
    #[arg(long, value_name = "SIGNATURE", require_equals = true, requires = "variants")]
    same_failure: Option<Option<Signature>>,
    /// Keep a lockstep run identical up to TIME, and take all later random choices from SEED.
    #[arg(long, value_name = "TIME:SEED", conflicts_with_all = ["times", "variants"])]
    branch: Option<Fork>,
    /// Parallel runs [default: the number of CPUs with --variants, else 1].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: Option<u32>,
    #[command(flatten)]
    output: OutputFlags,
    #[command(flatten)]
    flags: HistoryFlags,
}

/// Returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let OutputFlags { out, verbose, format } = &arguments.output;
    // `replay HISTORY` does what `reproduce` does.
    if !search::pack::is_archive(&arguments.run)
        && let Some(history) = reproduce::history_at(&arguments.run)?
    {
        if arguments.variants.is_some() || arguments.branch.is_some() {
            return Err(usage("--variants and --branch need a run directory").into());
        }
        if arguments.flags.scenario.overrides.get().trust_embedded {
            return Err(usage("--trust-embedded needs a run directory").into());
        }
        return reproduce::search(
            &history,
            &arguments.flags,
            (arguments.times, arguments.jobs),
            &Default::default(),
            reproduce::Nodes::ByName,
            &arguments.output,
        );
    }
    if arguments.run.exists() {
        arguments.flags.refuse_for_run()?;
    }

    // Variations are for checking a fix, so they do not stay in the pack that a run replayed.
    let overrides = arguments.flags.scenario.overrides.get();
    let checks_fix = arguments.variants.is_some() && !overrides.trust_embedded;
    let fixed = checks_fix.then(|| replay::fixed_in_place(&arguments.run)).flatten();
    let system = arguments.flags.scenario.system_file().or(fixed.as_deref());

    let replay = Replay::open(&arguments.run, system, &overrides, &Terminal)?;
    if let Some(count) = arguments.variants {
        let only = arguments.same_failure.clone();
        let jobs = arguments.jobs.map_or_else(processors, |it| it as usize);
        return variants::rate(replay, count, jobs, only, overrides.trust_embedded, out, *format);
    }
    if let Some(branch) = arguments.branch {
        return variants::fork(replay, branch, out, *verbose, *format);
    }
    match replay.prepared.backend().is_deterministic() {
        true => compare(&replay, arguments),
        false => measure_rate(&replay, arguments),
    }
}

fn judged(finished: &Finished) -> Result<&RunVerdict, String> {
    match &finished.result {
        RunResult::Judged(verdict) => Ok(verdict),
        RunResult::NeverServed(why) | RunResult::Unsupported(why) => Err(why.clone()),
    }
}

/// Replays a lockstep run, and reports its first divergence from the recording.
fn compare(replay: &Replay, arguments: &Arguments) -> anyhow::Result<u8> {
    let Replay { recorded, manifest, .. } = replay;
    let OutputFlags { out, verbose, format } = &arguments.output;
    let mut worst = exit_code::VALID;
    let mut rows: Vec<Json> = Vec::new();
    let is_rebuilt = manifest.internal.inputs.is_some() && !replay.prepared.has_build_of(manifest);

    replay.run(
        arguments.times.unwrap_or(1),
        arguments.jobs.unwrap_or(1),
        out,
        runtime()?.handle(),
        |finished| {
            let verdict = judged(&finished).map_err(usage)?;
            // The digests show whether the executions were the same. Also compare the files, to detect
            // edits made to the recording after the run.
            let was_cut_off = manifest.times.end.is_none();
            let difference =
                first_difference(recorded, &finished.run_dir, was_cut_off).map_err(usage)?;
            let digest_holds = manifest.digest.is_empty() || finished.digest == manifest.digest;
            let is_same = digest_holds && difference.is_none();
            let has_diverged = !digest_holds || manifest.digest.is_empty() && !is_same;
            let causes = has_diverged.then(|| replay::causes(recorded, &finished.run_dir));
            let survival =
                (!was_cut_off).then(|| Survival::of(recorded, &finished.run_dir, verdict));

            let has_survived = is_rebuilt && survival.as_ref().is_some_and(Survival::is_complete);

            if *format == Format::Text {
                // A run without a digest is compared by its records alone.
                let by_digest = (!manifest.digest.is_empty()).then_some(digest_holds);
                match (&causes, survival.as_ref().filter(|_| is_rebuilt)) {
                    (_, Some(survival)) if has_survived => {
                        if is_same {
                            print_comparison(&finished, by_digest, None);
                        }
                        print_survival(survival, &finished);
                        print_causes(causes.as_deref().unwrap_or_default());
                    }
                    (Some(causes), survival) => {
                        survival.into_iter().for_each(|it| print_survival(it, &finished));
                        print_comparison(&finished, by_digest, difference.as_ref());
                        match survival.is_some_and(|it| it.same_failure != Some(false)) {
                            true => print_causes(causes),
                            false => print_divergence(causes, arguments),
                        }
                    }
                    (None, _) => print_comparison(&finished, by_digest, difference.as_ref()),
                }

                let mut page = output::results_page();
                verdict_text::write(&mut page, verdict, *verbose);
                output::print(page);
            }

            rows.push(json!({
                "run": finished.run_dir.id(),
                "directory": finished.run_dir.path(),
                "same": is_same,
                "history": survival,
                "causes": causes.unwrap_or_default(),
                "digest": finished.digest.get("run"),
                "recorded_digest": manifest.digest.get("run"),
                "difference": difference.map(|found| json!({
                    "of": found.of, "file": found.file, "line": found.line, "time": found.time,
                    "recorded": found.recorded, "now": found.now,
                })),
                "verdict": verdict.verdict,
                "violated": violations(verdict),
            }));

            let code = if is_same || has_survived { exit_code::VALID } else { exit_code::UNKNOWN };
            worst = exit_code::worst(worst, exit_code::worst(code, verdict.exit_code()));
            Ok(())
        },
    )?;

    if *format == Format::Json {
        match rows.as_slice() {
            [only] if arguments.times.is_none() => output::print_json(only),
            all => output::print_json(&all),
        }
    }
    Ok(worst)
}

fn print_survival(survival: &Survival, finished: &Finished) {
    let mut page = output::results_page();
    let colour = if survival.same_operations { GREEN } else { YELLOW };
    page.item(0, (colour, "rebuilt"), TEXT_AT, &survival.sentence());

    if let Some(first) = &survival.first_difference {
        page.item(0, (BOLD, "recorded"), TEXT_AT, &first.base);
        page.item(0, (BOLD, "now"), TEXT_AT, &first.candidate);
        let manifest = Manifest::read(&finished.run_dir.manifest());
        if let Some(why) = manifest.ok().and_then(|it| it.fragility()) {
            page.item(0, (YELLOW, "note"), TEXT_AT, &why);
        }
    }
    output::print(page);
}

fn print_causes(causes: &[String]) {
    let mut page = output::results_page();
    for cause in causes {
        page.item(0, (YELLOW, "differs"), TEXT_AT, cause);
    }
    output::print(page);
}

fn print_divergence(causes: &[String], arguments: &Arguments) {
    let unknown =
        ["nothing that was recorded; `run --repeat 2` tests whether the system is deterministic"
            .to_owned()];
    print_causes(if causes.is_empty() { &unknown } else { causes });

    let mut page = output::results_page();
    let restore = match arguments.flags.scenario.overrides.get().trust_embedded {
        true => "",
        false => ", or --trust-embedded to restore the recorded paths, variables and packed files",
    };
    let next = format!(
        "add --variants 40 to search for the failure here{restore}. The verdict below is that of a different execution."
    );
    page.item(0, (BOLD, "next"), TEXT_AT, &next);
    output::print(page);
}

/// Prints the comparison. `digest_holds` is `None` if the recording was cut off, or if it has no
/// digest and its records differ.
fn print_comparison(
    finished: &Finished,
    digest_holds: Option<bool>,
    difference: Option<&Difference>,
) {
    let mut page = output::results_page();
    let same = (GREEN, "replay");
    let other = (YELLOW, "replay");
    let digest = finished.digest.get("run").map_or("of the records", String::as_str);

    let Some(found) = difference else {
        let (label, text) = match digest_holds {
            Some(true) => (same, "identical: the digests match"),
            Some(false) => (
                other,
                "diverged: the digests differ, but the history, faults, message log and node traces match",
            ),
            None => (same, "identical up to the end of the recording"),
        };
        page.item(0, label, TEXT_AT, text);
        output::print(page);
        return;
    };

    let at = found.time.map_or(String::new(), |ns| format!(", at {:.6} s", ns as f64 / 1e9));
    let place = format!("{}:{}{at}", shown(&found.file), found.line);
    let line = |line: &Option<String>| match line {
        Some(line) => line.chars().take(400).collect(),
        None => "(end of file)".to_owned(),
    };
    let (text, labels) = match digest_holds {
        Some(true) => (
            format!("identical (digest {digest}), but its record was changed since: {place}"),
            ["on disk", "expected"],
        ),
        _ => (
            format!("diverged: the first difference is in {}: {place}", found.of),
            ["recorded", "now"],
        ),
    };

    page.item(0, other, TEXT_AT, &text);
    for (label, record) in labels.into_iter().zip([&found.recorded, &found.now]) {
        page.item(0, (BOLD, label), TEXT_AT, &line(record));
    }
    output::print(page);
}

/// Replays a real-time run, and reports how often its failure recurs.
fn measure_rate(replay: &Replay, arguments: &Arguments) -> anyhow::Result<u8> {
    let Replay { recorded, scenario, .. } = replay;
    let OutputFlags { out, format, .. } = &arguments.output;
    let before = judge::stored_verdict(recorded);
    let (wanted, signatures) = before.map_or_default(|it| (violations(&it), recurrences(&it)));
    let times = arguments.times.unwrap_or(TIMES_DEFAULT);
    if *format == Format::Text {
        let length = scenario.time_limit;
        output::print_step(&format!("replaying {times} times, {length} each (--repeat)"));
    }

    let (mut rate, mut worst) = (Rate::default(), exit_code::VALID);
    let mut of_check = vec![0; wanted.len()];
    let mut rows: Vec<Json> = Vec::new();
    let mut never_served = String::new();

    replay.run(times, arguments.jobs.unwrap_or(1), out, runtime()?.handle(), |finished| {
        let turn = rows.len() + 1;
        let verdict = match judged(&finished) {
            Ok(verdict) => verdict,
            // The other replays still count, but a start that fails may be a bug too.
            Err(why) => {
                worst = exit_code::worst(worst, exit_code::UNKNOWN);
                if *format == Format::Text {
                    output::print_step(&format!("{turn} of {times}: never served: {why}"));
                }
                rows.push(json!({ "run": finished.run_dir.id(), "never_served": why }));
                never_served = why;
                return Ok(());
            }
        };

        let violated = violations(verdict);
        let mut again = findings(verdict);
        again.retain(|finding| signatures.iter().any(|it| finding.matches(it)));
        for (count, check) in of_check.iter_mut().zip(&wanted) {
            *count += u32::from(again.iter().any(|finding| finding.check.name == *check));
        }
        rate.add(!again.is_empty());
        worst = exit_code::worst(worst, verdict.exit_code());

        if *format == Format::Text {
            output::print_step(&format!(
                "{turn} of {times}: {}{}",
                verdict.verdict.as_str(),
                if violated.is_empty() {
                    String::new()
                } else {
                    let causes = causes(verdict).into_iter().map(|it| it.signature.to_string());
                    format!(" ({})", causes.collect::<Vec<_>>().join("; "))
                }
            ));
        }
        rows.push(json!({
            "run": finished.run_dir.id(), "verdict": verdict.verdict, "violated": violated,
        }));
        Ok(())
    })?;

    if rate.runs == 0 {
        return Err(usage(never_served).into());
    }
    let Rate { failed: hits, runs: times } = rate;
    match *format {
        Format::Json => output::print_json(&json!({
            "replays": rows, "of": recorded.id(), "violated": wanted, "signatures": signatures,
            "times": times, "reproduced": hits,
            "rate": rate.share(),
            "interval_95": rate.interval(),
            "by_check": wanted.iter().zip(&of_check).collect::<BTreeMap<_, _>>(),
        })),
        Format::Text if wanted.is_empty() => {
            let again = match worst {
                exit_code::VALID => "neither did any replay",
                exit_code::VIOLATION => "but a replay did",
                _ => "some replays were inconclusive",
            };
            let mut page = output::results_page();
            let runs = plural(times.into(), "replay");
            page.paragraph(0, &format!("{runs}: the recorded run had no violation; {again}"));
            output::print(page);
        }
        Format::Text => {
            let mut page = output::results_page();
            page.paragraph(
                0,
                &format!(
                    "The violation was reproduced in {hits} of {times} replays: {:.0}% ({})",
                    rate.share() * 100.0,
                    rate.interval_text()
                ),
            );
            for (check, hits) in wanted.iter().zip(&of_check).filter(|_| wanted.len() > 1) {
                page.line(format!("  {check:21} {hits} of {times}"));
            }
            output::print(page);
        }
    }

    Ok(match (wanted.is_empty(), hits) {
        // The result is undecided: the bug may still exist even though no replay hit it.
        (false, 0) => exit_code::worst(worst, exit_code::UNKNOWN),
        _ => worst,
    })
}
