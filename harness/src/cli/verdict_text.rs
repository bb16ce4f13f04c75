//! A verdict as text: the violation, its counterexample, and the next steps. A valid verdict takes
//! a few lines. `--verbose` adds every check.

pub mod violation;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::path::Path;
use std::time::Duration;

use clap::builder::styling::Style;
use cluster::host::cpu_meter::CPU_STAT;
use cluster::host::shell::quoted;
use cluster::words::successes;
use judge::causes::causes;
use judge::logs;
use judge::{
    Disruption, EXCEPTIONS, KNOWN_BUGS, OK_UNDER_FAULTS, SERVER, unchecked_in, unchecked_text,
};
use report::meaning::{self, Remedy};
use results::coverage::{Coverage, Report};
use results::evidence::Evidence;
use results::{Check, CheckVerdict, Overall, RunDir, RunManifest, RunVerdict};
use search::run::symptom::{DEBUG_ADVICE, Moment};
use serde_json::Value as Json;

use super::output::{BOLD, DIM, GREEN, PLAIN, RED, YELLOW};
use super::text::{Page, plain};
pub use cluster::words::{plural, shown};

/// The column at which text begins beside labels such as `violation`.
pub const TEXT_AT: usize = 11;

/// The findings for which a command of the debugger is suggested, without `--verbose`.
const MOMENTS_SHOWN: usize = 2;

/// Writes a verdict. With `verbose`, also lists every check.
pub fn write(page: &mut Page, verdict: &RunVerdict, verbose: bool) {
    let directory = verdict.stats.get("directory").and_then(Json::as_str);
    let records = directory.and_then(|it| RunDir::open(it.as_ref()).ok());
    let moments = records.as_ref().map_or_default(|it| Moment::all(it, verdict));
    let manifest = records.as_ref().and_then(|it| RunManifest::read(&it.manifest()).ok());
    let recorded = records.as_ref().zip(manifest.as_ref());
    let named = manifest.as_ref().map(|it| it.with_service_names(verdict));
    let (stored, verdict) = (verdict, named.as_ref().unwrap_or(verdict));

    if verbose {
        checks(page, verdict);
        page.gap();
    }

    let run = directory.map(shown);
    match verdict.verdict {
        Overall::Valid => valid(page, verdict, manifest.as_ref()),
        Overall::Violation => violation::write(page, stored, recorded, verbose),
        Overall::Unknown => unknown(page, verdict, run.as_deref()),
        Overall::HarnessFailure => {}
    }

    for failure in &verdict.harness_failures {
        let text = format!("while {}: {}", failure.during, failure.reason);
        page.item(0, (RED, "harness failure"), TEXT_AT, &text);
    }
    if verdict.verdict == Overall::HarnessFailure {
        let text = "This is not a failure of the system under test. The partial recording can still be \
         checked.";
        page.paragraph(TEXT_AT, text);
    }

    // What else the run did says nothing about a violation.
    let is_brief = verdict.verdict == Overall::Violation && !verbose;
    let coverage = Coverage::of(verdict).filter(|it| verbose || *it != Coverage::default());
    if let Some(coverage) = coverage.filter(|_| !is_brief) {
        exercised(page, &coverage.report(), verbose);
    }
    let leaders = verdict.stats.get(logs::LEADERS).and_then(Json::as_array);
    for (at, leader) in leaders.into_iter().flatten().enumerate() {
        page.item(
            0,
            (BOLD, if at == 0 { "leaders" } else { "" }),
            TEXT_AT,
            &plain(&text_of(leader)),
        );
    }
    disruption(page, Disruption::of(verdict).filter(|_| !is_brief));
    if let Some(summary) = results::gst::summary(verdict) {
        page.item(0, (BOLD, "gst"), TEXT_AT, &summary);
    }
    write_caveats(page, verdict);
    for exception in verdict.stats.get(EXCEPTIONS).and_then(Json::as_array).into_iter().flatten() {
        page.item(0, (YELLOW, "exception"), TEXT_AT, &plain(&text_of(exception)));
    }

    signatures(page, verdict, verbose);
    for (stat, label) in KNOWN_BUGS.into_iter().zip(["known bug", "may be"]) {
        for line in verdict.stats.get(stat).and_then(Json::as_array).into_iter().flatten() {
            page.item(0, (BOLD, label), TEXT_AT, &text_of(line));
        }
    }

    let fact = |name: &str| verdict.stats.get(name).map(text_of);
    levels(page, verdict);
    for name in [SERVER, "model", "faulty", "seed", "digest"] {
        if let Some(value) = fact(name).filter(|_| name != "model" || run.is_none()) {
            page.item(0, (BOLD, name), TEXT_AT, &value);
        }
    }
    if let Some(terms) = fact("repeat").filter(|_| verdict.verdict == Overall::Violation) {
        page.item(0, (BOLD, "repeat"), TEXT_AT, &terms);
    }
    if let Some(ms) = verdict.stats.get(CPU_STAT).and_then(Json::as_u64) {
        cpu_time(page, Duration::from_millis(ms));
    }

    if let Some(pack) = directory.and_then(|it| search::pack::archive_of(it.as_ref())) {
        // The page in the pack is the sender's, and may have any script.
        page.item(0, (BOLD, "next"), TEXT_AT, "Write its report:");
        page.line(format!("{:TEXT_AT$}  whitewater report {}", "", quoted(&pack)));
        page.paragraph(TEXT_AT, search::run::page::PACK_ADVICE);
        page.line(format!("{:TEXT_AT$}  whitewater replay {} --trust-embedded", "", quoted(&pack)));
    } else if let Some(run) = run {
        page.item(0, (BOLD, "run"), TEXT_AT, &plain(&run));
        let report = Path::new(&run).join(report::FILE_NAME);
        if report.exists() {
            page.item(0, (BOLD, "report"), TEXT_AT, &plain(&report.display().to_string()));
        }
        if verdict.verdict == Overall::Violation {
            // The expectation of a case needs its whole script.
            let mut violated =
                verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
            let is_shrinkable = violated.any(|it| it.name != judge::signature::RAFT_SUITE);
            let moments =
                if verbose { &moments[..] } else { &moments[..moments.len().min(MOMENTS_SHOWN)] };
            next_steps(page, &run, moments, is_shrinkable);
        }
    }
}

/// Writes the signatures of the findings that are shown. The verdict of a history has no list of them.
fn signatures(page: &mut Page, verdict: &RunVerdict, verbose: bool) {
    let all = match verdict.stats.get("signatures").and_then(Json::as_array) {
        Some(listed) => Vec::from_iter(listed.iter().map(text_of)),
        None => Vec::from_iter(causes(verdict).iter().map(|it| it.signature.to_string())),
    };

    let shown = if verbose { all.len() } else { all.len().min(1 + violation::OTHERS_SHOWN) };
    all[..shown].iter().for_each(|it| page.item(0, (BOLD, "signature"), TEXT_AT, it));
    if shown < all.len() {
        page.paragraph(TEXT_AT, &format!("(--verbose lists {} more)", all.len() - shown));
    }
}

/// Writes the strongest isolation levels that a run has not refuted, for each workload.
fn levels(page: &mut Page, verdict: &RunVerdict) {
    let parts = verdict.stats.get("workloads").and_then(Json::as_object).into_iter().flatten();
    let parts = parts.map(|(name, stats)| (format!(" by {name}"), stats.get("holds")));
    for (by, levels) in parts.chain([(String::new(), verdict.stats.get("holds"))]) {
        let names =
            Vec::from_iter(levels.and_then(Json::as_array).into_iter().flatten().map(text_of));
        let is_decided = verdict.verdict != Overall::Unknown && verdict.stats.contains_key("seed");
        if !names.is_empty() && is_decided {
            page.item(
                0,
                (BOLD, "isolation"),
                TEXT_AT,
                &format!("not refuted{by}: {}", names.join(", ")),
            );
        }
    }
}

/// Writes what the faults did to the clients.
pub fn disruption(page: &mut Page, seen: Option<Disruption>) {
    seen.inspect(|it| page.item(0, (BOLD, "disruption"), TEXT_AT, &it.summary()));
}

/// Writes the CPU time of a run or a series.
pub fn cpu_time(page: &mut Page, time: Duration) {
    let text = format!("{:.2} s, including the nodes", time.as_secs_f64());
    page.item(0, (BOLD, "cpu"), TEXT_AT, &text);
}

/// Writes what was exercised, and lists or counts the assertions and patterns that never occurred.
pub fn exercised(page: &mut Page, report: &Report, lists: bool) {
    page.item(0, (BOLD, "exercised"), TEXT_AT, &report.headline());
    if lists {
        report.omissions().for_each(|line| page.paragraph(TEXT_AT, &plain(&line)));
        return;
    }
    for (missed, one, verb) in [
        (report.sometimes_never.len(), "assertion of kind `sometimes`", "happened"),
        (report.always_never.len(), "assertion of kind `always`", "evaluated"),
        (report.patterns_never.len(), "pattern", "matched"),
        (report.templates_never.len(), "template", "succeeded"),
    ] {
        if missed > 0 {
            let missed = plural(missed as u64, one);
            page.paragraph(TEXT_AT, &format!("{missed} never {verb} (see --verbose)"));
        }
    }
}

/// Abbreviates a path with `latest` if that symlink points to the path's run. This is done only on
/// a terminal, because a log is read later, when the link may have changed.
pub fn typed(path: &str) -> Cow<'_, str> {
    if !std::io::stdout().is_terminal() {
        return path.into();
    }
    let is_latest = |run: &&Path| {
        let link = std::fs::read_link(run.with_file_name("latest"));
        run.file_name().is_some_and(|name| link.is_ok_and(|to| to.file_name() == Some(name)))
    };
    let Some(run) = Path::new(path).ancestors().find(is_latest) else { return path.into() };
    let rest = Path::new(path).strip_prefix(run).unwrap_or(Path::new(""));
    let latest = run.with_file_name("latest").join(rest).display().to_string();
    latest.trim_end_matches('/').to_owned().into()
}

/// Writes the commands to investigate a violation.
fn next_steps(page: &mut Page, run: &str, moments: &[Moment], is_shrinkable: bool) {
    let run = &*typed(run);
    if is_shrinkable {
        page.item(0, (BOLD, "next"), TEXT_AT, "Find the smallest scenario that still fails:");
        page.line(format!("{:TEXT_AT$}  whitewater shrink {}", "", quoted(run)));
    }
    page.item(0, (BOLD, if is_shrinkable { "" } else { "next" }), TEXT_AT, "Replay the run:");
    page.line(format!("{:TEXT_AT$}  whitewater replay {}", "", quoted(run)));

    if !moments.is_empty() {
        page.paragraph(TEXT_AT, DEBUG_ADVICE);
    }
    let mut shown = BTreeSet::new();
    for moment in moments {
        let command = moment.command(&quoted(run));
        let label =
            if moments.len() > 1 { format!("  # {}", plain(&moment.check)) } else { String::new() };
        if shown.insert(command.clone()) {
            page.line(format!("{:TEXT_AT$}  {command}{label}", ""));
        }
    }
}

/// The counts of operations, keys and faults of a run or history.
pub fn summary(verdict: &RunVerdict) -> String {
    let count = |name: &str, one: &str| match verdict.stats.get(name).and_then(Json::as_u64) {
        Some(count) => plural(count, one),
        None => format!("no {one}s"),
    };
    if verdict.stats.contains_key(logs::LINES) {
        return format!(
            "{} of {}",
            count(
                logs::LINES,
                if verdict.stats.contains_key(logs::LEADERS) { "log line" } else { "state line" }
            ),
            count(logs::CLUSTERS, "cluster")
        );
    }

    let mut text = count("operations", "operation");
    if verdict.stats.get("keys").and_then(Json::as_u64).is_some_and(|keys| keys > 0) {
        text += &format!(" on {}", count("keys", "key"));
    }
    let effective: u64 = verdict.faults.iter().map(|kind| kind.effective).sum();
    let stat = |name: &str| verdict.stats.get(name).and_then(Json::as_u64);
    if let Some(ok) = stat("ok") {
        text += &format!(", {}", successes(ok, stat(OK_UNDER_FAULTS)));
    }
    if effective > 0 {
        text += &format!(", {}", plural(effective, "fault"));
    } else if !verdict.faults.is_empty() {
        text += ", no fault took effect";
    } else if verdict.stats.contains_key("seed") {
        text += ", no fault injected";
    }
    text
}

fn valid(page: &mut Page, verdict: &RunVerdict, manifest: Option<&RunManifest>) {
    let count =
        |wanted| verdict.checks.iter().filter(|check| check.verdict == wanted).count() as u64;
    let mut text =
        format!("{}, {} held", summary(verdict), plural(count(CheckVerdict::Valid), "check"));
    let is_verified =
        |check: &Check| check.name == "verified" && check.verdict == CheckVerdict::Valid;
    if verdict.checks.iter().any(is_verified) {
        text += "; the independent verifier agrees";
    }
    page.item(0, (GREEN, "valid"), TEXT_AT, &text);

    for (at, line) in report::untested::lines(verdict, manifest).iter().enumerate() {
        let label = if at == 0 { "untested" } else { "" };
        page.hanging_item(0, (BOLD, label), TEXT_AT, TEXT_AT + 2, line);
    }
}

/// The properties of the system's protocol that a verdict does not cover.
pub fn unchecked(verdict: &RunVerdict) -> Option<String> {
    Some(format!("not checked: {}", unchecked_text(&unchecked_in(verdict)?)?))
}

/// Writes the tracer's unsupported syscalls, and the reasons why the run may not repeat.
pub fn write_caveats(page: &mut Page, verdict: &RunVerdict) {
    for caveat in verdict.caveats() {
        page.item(0, (YELLOW, "warning"), TEXT_AT, &plain(caveat));
    }
}

/// The observations that a verdict does not cover.
pub fn not_covered(verdict: &RunVerdict) -> impl Iterator<Item = String> {
    let limits = verdict.checks.iter().filter(|check| check.name == Check::NOT_COVERED);
    limits.map(|check| format!("not covered: {}", check.reason))
}

/// Writes the undecided checks, grouped by reason, with remedies.
fn unknown(page: &mut Page, verdict: &RunVerdict, run: Option<&str>) {
    let mut groups: Vec<(&str, Vec<&Check>)> = Vec::new();
    for check in verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Unknown) {
        match groups.iter_mut().find(|(reason, _)| *reason == check.reason) {
            Some((_, checks)) => checks.push(check),
            None => groups.push((&check.reason, vec![check])),
        }
    }
    if groups.is_empty() {
        let reason = verdict.checks.first().map_or("", |check| check.reason.as_str());
        let text = format!("Nothing could be checked: {reason}");
        page.item(0, (YELLOW, "unknown"), TEXT_AT, &text);
        return;
    }

    // A breach of the node contract, or else an early end, may be the cause of all other unknowns.
    let rank = |(_, checks): &(&str, Vec<&Check>)| {
        ["completed", "node-contract"]
            .iter()
            .rposition(|name| checks.iter().any(|it| it.name == *name))
    };
    groups.sort_by_key(|group| std::cmp::Reverse(rank(group)));
    let has_one_cause = rank(&groups[0]).is_some();

    let mut label = "unknown";
    let mut remedies: Vec<(Option<Remedy>, String)> = Vec::new();
    for (reason, checks) in groups {
        let meaning = meaning::meaning(&checks[0].name);
        let names: Vec<&str> = checks.iter().map(|check| check.label()).collect();
        let what = match (checks.as_slice(), meaning) {
            ([check], Some(meaning)) if check.name == "completed" => {
                format!("The run is incomplete, so it is not known {}", meaning.question)
            }
            ([_], Some(meaning)) => format!("It is not known {} ({})", meaning.question, names[0]),
            _ => format!("These checks could not decide: {}", names.join(", ")),
        };
        page.item(0, (YELLOW, label), TEXT_AT, &format!("{what}.\nReason: {reason}"));
        label = "";

        let remedy = meaning.map(|meaning| meaning.remedy);
        let remedy = match judge::is_out_of_budget(checks[0]) {
            true => Some(Remedy::Budget),
            false => remedy.filter(|it| has_evidence(*it, verdict)),
        };
        let own = checks.iter().find_map(|check| Evidence::of(check).to_do);
        if remedy.is_none() || remedies.iter().all(|(known, _)| *known != remedy) {
            let words = own.or_else(|| Some(remedy?.words().to_owned()));
            remedies.extend(words.map(|words| (remedy, words)));
        }
    }
    if has_one_cause {
        remedies.truncate(1);
    }

    let mut label = "to do";
    for (remedy, words) in remedies {
        page.item(0, (BOLD, label), TEXT_AT, &words);
        if let (Some(Remedy::Budget), Some(run)) = (remedy, run) {
            let run = quoted(run);
            page.line(format!("{:TEXT_AT$}  whitewater check {run} --budget 10m,8GiB", ""));
        }
        label = "";
    }
}

/// Whether the general remedy of a check can apply to this run.
fn has_evidence(remedy: Remedy, verdict: &RunVerdict) -> bool {
    match remedy {
        Remedy::Budget => false,
        // The machine's load does not affect virtual time.
        Remedy::QuietMachine => !verdict.stats.contains_key("digest"),
        Remedy::MoreActivity => verdict.stats.get("ok") != Some(&Json::from(0)),
        _ => true,
    }
}

/// Writes a table of all checks, the fault counts, and the run's timing.
fn checks(page: &mut Page, verdict: &RunVerdict) {
    let column = verdict.checks.iter().map(|check| check.label().len()).max().unwrap_or(0) + 2;
    for check in &verdict.checks {
        let (style, word) = (style_of(check.verdict), check.verdict.as_str());
        let name = format!("{:column$}{word}", check.label());
        // A violation's reason is printed later, with its evidence.
        let reason = match check.verdict {
            CheckVerdict::Violation => "",
            _ => check.reason.as_str(),
        };
        page.item(0, (style, &name), column + TEXT_AT, reason);
    }
    let counts = |number: fn(&results::FaultCount) -> Option<String>| -> String {
        verdict.faults.iter().filter_map(number).collect::<Vec<_>>().join(", ")
    };
    let injected = counts(|it| {
        (it.injected > 0).then(|| format!("{} {}/{}", it.fault, it.effective, it.injected))
    });
    let skipped = counts(|it| (it.skipped > 0).then(|| format!("{} {}", it.fault, it.skipped)));
    let timing = timing(verdict).unwrap_or_default();
    for (label, text) in [
        ("faults (effective/injected):", injected),
        ("faults skipped as not applicable:", skipped),
        ("timing:", timing),
    ] {
        if !text.is_empty() {
            page.item(0, (DIM, label), 2, &text);
        }
    }
}

/// The measured terms of Raft's timing requirement: broadcast time, election timeout, and the time
/// between failures.
fn timing(verdict: &RunVerdict) -> Option<String> {
    let timing = verdict.stats.get("timing")?;
    let millis = |name: &str| timing.get(name).and_then(Json::as_f64);
    let between = millis("between_faults_ms")
        .map_or(String::new(), |between| format!(", a fault every {between:.0} ms"));
    Some(format!(
        "broadcast {:.1} ms (p99 {:.1} ms), election timeout {:.0} to {:.0} ms{between}",
        millis("broadcast_ms_p50")?,
        millis("broadcast_ms_p99")?,
        millis("election_timeout_ms_min")?,
        millis("election_timeout_ms_max")?,
    ))
}

/// A JSON value as text; strings are unquoted.
pub fn text_of(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn style_of(verdict: CheckVerdict) -> Style {
    match verdict {
        CheckVerdict::Valid => PLAIN,
        CheckVerdict::Violation => RED,
        CheckVerdict::Unknown => YELLOW,
        CheckVerdict::Skipped => DIM,
    }
}
