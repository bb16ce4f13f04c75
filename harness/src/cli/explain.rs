//! `whitewater explain`: finds the time at which the failure of a lockstep run became likely.
//!
//! Replays branch off with new seeds at several points in time. The interval in which the failure
//! rate rises is printed with its events. `search::explain` does the bisection.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Instant;

use anyhow::Context as _;
use clap::Args;
use cluster::host::scratch::Scratch;
use judge::signature::Signature;
use results::timeline::Step;
use results::{Span, exit_code};
use search::executor::frontend::usage;
use search::executor::launcher::{Launcher, recurrences};
use search::executor::processors;
use search::explain::{Explanation, Probe, Rise, explain, is_significant, trend};
use search::replay::Replay;
use serde_json::{Value as Json, json};

use super::output::{BOLD, YELLOW};
use super::scenario_flags::OverrideFlags;
use super::terminal::{Terminal, listen};
use super::text::Page;
use super::verdict_text::TEXT_AT;
use super::{Format, help, output, runtime};

/// The number of events printed from before the rise in failure rate, and from each end of a long
/// list.
const EVENTS_SHOWN: usize = 10;
/// The width of the bar that represents a failure rate of 100 %.
const BAR: f64 = 20.0;
const MORE_TIME: &str = "Raise --budget or --jobs, or explain a run of the shrunk scenario.";

/// Flags of `explain`.
#[derive(Args)]
#[command(after_long_help = help::explain())]
pub struct Arguments {
    /// The directory of a failing lockstep run.
    run: PathBuf,
    /// The failure to explain: a signature, or a check [default: the first finding].
    #[arg(long)]
    check: Option<Signature>,
    /// Forks of the run per probed time [default: 16; 6 for unmodified binaries].
    #[arg(long = "repeat", value_name = "TIMES")]
    #[arg(value_parser = clap::value_parser!(u32).range(4..))]
    samples: Option<u32>,
    /// Time budget. When it ends, the result is less precise.
    #[arg(long, default_value = "10m")]
    budget: Span,
    /// Parallel forks [default: the number of CPUs].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: Option<u32>,
    /// Override the recorded system, for example if its file has moved.
    #[arg(long)]
    #[arg(alias = "compose")]
    system: Option<String>,
    #[command(flatten)]
    overrides: OverrideFlags,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Bisects and prints; returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let (system, overrides) = (arguments.system.as_deref(), arguments.overrides.get());
    let replay = Replay::open(&arguments.run, system, &overrides, &Terminal)?.for_variations();
    replay.require_lockstep("explain")?;
    let verdict = replay.verdict()?;
    let violated = recurrences(&verdict);
    let Some(check) =
        arguments.check.as_ref().or(violated.first()).filter(|_| !violated.is_empty())
    else {
        return Err(usage("the run violates no check: there is nothing to explain").into());
    };
    let Some(name) = check.find(&verdict).map(|found| found.check.name) else {
        let violated = Vec::from_iter(violated.iter().map(Signature::to_string)).join(", ");
        return Err(usage(format!("the run violates {violated}, not {check}")).into());
    };
    let runtime = runtime()?;
    let scratch = Scratch::new("explain").context("cannot create a temporary directory")?;
    let (stop, began) = (listen(&runtime), Instant::now());
    let launcher = Launcher {
        should_stop: &|| stop.load(Ordering::Relaxed) || began.elapsed() >= arguments.budget.0,
        ..Launcher::new(&replay.prepared, scratch.path(), runtime.handle())
    };
    let samples =
        arguments.samples.unwrap_or(if replay.prepared.backend().is_traced() { 6 } else { 16 });
    let jobs = arguments.jobs.map_or_else(processors, |it| it as usize);
    let found = explain(&replay, check, samples, jobs, &launcher, &Terminal)?;
    match arguments.format {
        Format::Text => print(&found, &name),
        Format::Json => output::print_json(&json!({
            "of": replay.recorded.id(), "check": name, "signature": check, "found_at": found.found_at,
            "probes": found.probes,
            "rise": found.rise.map(|Rise { from, to }| json!({ "from": from, "to": to, "significant": is_significant(from.rate, to.rate) })),
            "before": to_json(&found.before), "events": to_json(&found.events),
            "after": to_json(&found.after), "incomplete": found.incomplete,
        })),
    }
    Ok(if found.rise.is_some() { exit_code::VALID } else { exit_code::UNKNOWN })
}

fn to_json(steps: &[Step]) -> Json {
    steps
        .iter()
        .map(|step| json!({ "time": step.time, "at": step.at, "text": step.text }))
        .collect()
}

fn seconds(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

fn print(found: &Explanation, check: &str) {
    let mut page = output::results_page();
    page.line(format!("   fork at   violate {check}"));
    for Probe { time, rate } in &found.probes {
        let bar = "#".repeat((rate.share() * BAR).round() as usize);
        let line = format!("{:>10}  {:3} of {:<3} {bar}", seconds(*time), rate.failed, rate.runs);
        page.line(line.trim_end());
    }

    page.gap();
    let is_common =
        found.probes.first().is_some_and(|first| first.time == 0 && first.rate.share() >= 0.5);
    let summary = match found.rise {
        Some(Rise { from, to }) => format!(
            "The failure became likely between {} and {}: its rate rose from {:.0}% to {:.0}%.",
            seconds(from.time),
            seconds(to.time),
            from.rate.share() * 100.0,
            to.rate.share() * 100.0
        ),
        None if is_common => "The failure is likely from the start: it needs no rare event.".into(),
        None if found.incomplete.is_some() => match trend(&found.probes) {
            Some(Rise { from, to }) => format!(
                "So far, {} of {} forks up to {} fail, and {} of {} from {} on. {MORE_TIME}",
                from.rate.failed,
                from.rate.runs,
                seconds(from.time),
                to.rate.failed,
                to.rate.runs,
                seconds(to.time)
            ),
            None => format!("Too few forks have ended. {MORE_TIME}"),
        },
        None => "No rise of the failure rate is significant. Try a higher --repeat.".into(),
    };
    let seen = found.found_at.map_or(String::new(), |it| format!(" It showed at {}.", seconds(it)));
    page.paragraph(0, &(summary + &seen));
    if found.rise.is_some_and(|Rise { from, to }| !is_significant(from.rate, to.rate)) {
        page.paragraph(0, "This step alone is not significant: confirm it with a higher --repeat.");
    }

    let earlier = found.before.len().saturating_sub(EVENTS_SHOWN);
    list(&mut page, "Faults and elections before:", &found.before[earlier..]);
    list(&mut page, "In that interval:", &found.events);
    list(&mut page, "Just after it:", &found.after);

    if let Some(why) = found.incomplete {
        page.gap();
        page.item(0, (YELLOW, "incomplete"), TEXT_AT, &format!("bisection ended early: {why}"));
    }
    if let Some(Rise { from, .. }) = found.rise {
        page.gap();
        let at = from.time / 1_000_000;
        page.item(
            0,
            (BOLD, "next"),
            TEXT_AT,
            &format!("`whitewater debug RUN --gdb --at {at}ms` stops there"),
        );
    }
    output::print(page);
}

fn list(page: &mut Page, title: &str, steps: &[Step]) {
    if steps.is_empty() {
        return;
    }
    page.gap();
    page.line(title);
    let omitted = EVENTS_SHOWN..steps.len().saturating_sub(EVENTS_SHOWN);
    for (at, step) in steps.iter().enumerate() {
        if !omitted.contains(&at) {
            page.item(2, (Default::default(), &seconds(step.time)), 12, &step.text);
        } else if at == omitted.start {
            page.paragraph(12, &format!("… {} more in --format json", omitted.len()));
        }
    }
}
