//! A verdict as text: the violation, its counterexample, and the next steps. A valid verdict takes
//! a few lines. `--verbose` adds every check.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::path::Path;
use std::time::Duration;

use clap::builder::styling::Style;
use cluster::host::cpu_meter::CPU_STAT;
use cluster::host::shell::quoted;
use cluster::words::successes;
use judge::causes::{causes, every_cause, findings};
use judge::finding::Finding;
use judge::logs;
use judge::{
    Disruption, EXCEPTIONS, EXCLUSIONS, KNOWN_BUGS, LEAD_UP, OK_UNDER_FAULTS, SERVER, unchecked_in,
    unchecked_text,
};
use report::meaning::{self, Remedy};
use results::coverage::{Coverage, Report};
use results::evidence::{Evidence, Examined};
use results::{Check, CheckVerdict, Overall, RunDir, RunManifest, RunVerdict};
use search::issue::damage::{NOT_REWRITTEN, after_proof};
use search::run::symptom::{DEBUG_ADVICE, Moment};
use serde_json::Value as Json;

use super::output::{BOLD, DIM, GREEN, PLAIN, RED, YELLOW};
use super::text::{Page, plain};
pub use cluster::words::{plural, shown};

/// The column at which text begins beside labels such as `violation`.
pub const TEXT_AT: usize = 11;

/// The most context lines of a finding, without `--verbose`.
const AROUND_LINES: usize = 12;
/// The context lines after the counterexample's last event.
const AFTER_LINES: usize = 2;
/// The further keys that are named for one signature.
const KEYS_SHOWN: usize = 8;

/// Writes a verdict. With `verbose`, also lists every check.
pub fn write(page: &mut Page, verdict: &RunVerdict, verbose: bool) {
    let directory = verdict.stats.get("directory").and_then(Json::as_str);
    let records = directory.and_then(|it| RunDir::open(it.as_ref()).ok());
    let moments = records.as_ref().map(|it| Moment::all(it, verdict)).unwrap_or_default();
    let manifest = records.and_then(|it| RunManifest::read(&it.manifest()).ok());
    let named =
        manifest.filter(|it| !it.services.is_empty()).map(|it| it.with_service_names(verdict));
    let verdict = named.as_ref().unwrap_or(verdict);

    if verbose {
        checks(page, verdict);
        page.gap();
    }

    let run = directory.map(shown);
    match verdict.verdict {
        Overall::Valid => valid(page, verdict),
        Overall::Violation => {
            violations(page, verdict, verbose);
            further_keys(page, verdict);
            unexamined(page, verdict);
            if verdict.stats.get(logs::CLUSTERS).and_then(Json::as_u64) > Some(1) {
                listed(
                    page,
                    verdict,
                    logs::VIOLATED,
                    "Clusters with violations",
                    &summary(verdict),
                );
            }
            exclusions(page, verdict);
            listed(
                page,
                verdict,
                LEAD_UP,
                "Before it",
                "the latest writes, administrative requests and events of each kind",
            );
            lost_writes(page, verdict);
            let hint = "the latest; `shrink` finds those that matter";
            listed(page, verdict, RunVerdict::SITES, "Faults at code locations", hint);
        }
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

    if let Some(coverage) = Coverage::of(verdict).filter(|it| verbose || *it != Coverage::default())
    {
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
    disruption(page, Disruption::of(verdict));
    if let Some(summary) = results::gst::summary(verdict) {
        page.item(0, (BOLD, "gst"), TEXT_AT, &summary);
    }
    write_caveats(page, verdict);
    for exception in verdict.stats.get(EXCEPTIONS).and_then(Json::as_array).into_iter().flatten() {
        page.item(0, (YELLOW, "exception"), TEXT_AT, &plain(&text_of(exception)));
    }

    let stats = ["signatures"].into_iter().chain(KNOWN_BUGS);
    for (stat, label) in stats.zip(["signature", "known bug", "may be"]) {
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
            next_steps(page, &run, &moments, is_shrinkable);
        }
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

fn valid(page: &mut Page, verdict: &RunVerdict) {
    let count =
        |wanted| verdict.checks.iter().filter(|check| check.verdict == wanted).count() as u64;
    let mut text =
        format!("{}, {} held", summary(verdict), plural(count(CheckVerdict::Valid), "check"));
    match count(CheckVerdict::Skipped) - not_covered(verdict).count() as u64 {
        0 => {}
        skipped => text += &format!(", {skipped} skipped (--verbose says why)"),
    }
    let is_verified =
        |check: &Check| check.name == "verified" && check.verdict == CheckVerdict::Valid;
    if verdict.checks.iter().any(is_verified) {
        text += "; the independent verifier agrees";
    }
    page.item(0, (GREEN, "valid"), TEXT_AT, &text);
    if let Some(text) = unchecked(verdict) {
        page.paragraph(TEXT_AT, &text);
    }
    not_covered(verdict).for_each(|limits| page.paragraph(TEXT_AT, &limits));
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

fn violations(page: &mut Page, verdict: &RunVerdict, verbose: bool) {
    let mut findings = findings(verdict);
    let causes = causes(verdict);
    findings.sort_by_cached_key(|own| {
        let is_own =
            |it: &Finding| it.signature == own.signature && it.check.name == own.check.name;
        causes.iter().position(is_own).unwrap_or(usize::MAX)
    });

    // Print each check only once. The `assertions` check can have several findings, but its reason
    // describes them all.
    let mut seen = BTreeSet::new();
    findings.retain(|it| seen.insert((it.check.name.clone(), it.check.detail())));
    let Some((first, others)) = findings.split_first() else { return };
    finding(page, &first.check, verbose);
    if verbose {
        others.iter().for_each(|it| finding(page, &it.check, verbose));
        return;
    }

    let shown = Evidence::of(&first.check).events;
    let others = Vec::from_iter(others.iter().filter(|it| !shown.contains(&it.check.reason)));
    if !others.is_empty() {
        page.line("Also violated (--verbose shows how):");
        for Finding { check, .. } in others {
            page.item(2, (RED, &check.name), 4, &check.reason);
        }
        page.gap();
    }
}

/// Names the keys of the findings that repeat a signature, and so are not shown.
fn further_keys(page: &mut Page, verdict: &RunVerdict) {
    let all = every_cause(verdict);
    for first in causes(verdict) {
        let keys = all.iter().filter(|it| it.signature == first.signature).flat_map(|it| &it.keys);
        let keys = BTreeSet::from_iter(keys.filter(|it| !first.keys.contains(*it)));
        if keys.is_empty() {
            continue;
        }

        let named = Vec::from_iter(keys.iter().take(KEYS_SHOWN).map(|it| it.as_str())).join(", ");
        let more = if keys.len() > KEYS_SHOWN { " and others" } else { "" };
        page.paragraph(0, &format!("Further keys with `{}`: {named}{more}.", first.signature));
        page.gap();
    }
}

/// Writes what the violated checks did not examine.
fn unexamined(page: &mut Page, verdict: &RunVerdict) {
    if let Some(check) = verdict
        .checks
        .iter()
        .find(|it| it.name == "observers" && it.verdict == CheckVerdict::Unknown)
    {
        page.paragraph(0, &format!("The observers missed events: {}.", check.reason));
        page.gap();
    }

    for check in verdict.checks.iter().filter(|it| !it.is_implied()) {
        if let Some(rest) = Examined::of(check).and_then(|it| it.rest()) {
            page.paragraph(0, &format!("Not examined by {}: {rest}.", check.name));
            page.gap();
        }
    }
}

/// Writes a violated check: headline, reason, diagram and evidence.
fn finding(page: &mut Page, check: &Check, verbose: bool) {
    page.item(0, (RED, "violation"), TEXT_AT, &check.name);
    page.gap();
    if let Some(headline) = meaning::headline(check) {
        page.paragraph(0, headline);
        page.gap();
    }
    match after_proof(&check.reason).filter(|_| !verbose && check.headline().is_some()) {
        Some(rest) => {
            page.paragraph(0, &format!("{NOT_REWRITTEN} (--verbose shows the proof){rest}"));
        }
        None => page.paragraph(0, &check.detail()),
    }
    page.gap();
    if check.outside_model {
        page.paragraph(
            0,
            "Faults outside the system's fault model were requested by name, so this may not be a \
             bug.",
        );
        page.gap();
    }
    if let Some(lines) = report::diagram::lines(check) {
        lines.into_iter().for_each(|line| page.line(plain(&line)));
        page.gap();
    }
    evidence(page, check, verbose);
}

/// The lines are not wrapped, so that they can be pasted.
fn exclusions(page: &mut Page, verdict: &RunVerdict) {
    let Some(lines) = verdict.stats.get(EXCLUSIONS).and_then(Json::as_array) else { return };
    page.line(format!(
        "{BOLD}If a path may differ by design,{BOLD:#} add it to `[api]` or to its group:"
    ));
    lines.iter().for_each(|line| page.line(format!("  {}", plain(&text_of(line)))));
    page.gap();
}

/// The writes that power loss discarded before the first violation.
fn lost_writes(page: &mut Page, verdict: &RunVerdict) {
    let Some(summary) = verdict.stats.get(results::power_loss::KEY) else { return };
    page.line(format!("{BOLD}Writes lost to power loss{BOLD:#} (the latest; see faults.jsonl)"));
    outline(page, &summary["lost"], "", 2);
    page.paragraph(2, report::meaning::disk_model(summary));
    page.gap();
}

/// Writes the sentences of a stat, if the verdict has it.
fn listed(page: &mut Page, verdict: &RunVerdict, stat: &str, title: &str, hint: &str) {
    let Some(sentences) = verdict.stats.get(stat) else { return };
    page.line(format!("{BOLD}{title}{BOLD:#} ({hint})"));
    outline(page, sentences, "", 2);
    page.gap();
}

/// The bytes shown of the beginning and of the end of a long operation.
const BRIEF: [usize; 2] = [1_000, 500];

/// Elides the middle of a long operation.
fn brief(line: &str) -> Cow<'_, str> {
    let [begin, end] = BRIEF;
    if line.len() <= begin + end {
        return Cow::Borrowed(line);
    }
    let (begin, end) = (line.floor_char_boundary(begin), line.ceil_char_boundary(line.len() - end));
    let left_out = end - begin;
    format!("{} … ({left_out} bytes: --verbose shows them) … {}", &line[..begin], &line[end..])
        .into()
}

fn evidence(page: &mut Page, check: &Check, verbose: bool) {
    let Evidence { operations, events, around, implies, events_in_around: marked, to_do, .. } =
        Evidence::of(check);
    if operations.is_empty() && events.is_empty() {
        let mut shown = check.evidence.get(0).unwrap_or(&check.evidence).clone();
        if let Some(fields) = shown.as_object_mut() {
            fields.retain(|name, _| name != "finding" && (verbose || name != "more"));
        }

        outline(page, &shown, &check.reason, 2);
        if !shown.is_null() {
            page.gap();
        }
        return;
    }
    page.line(format!("{BOLD}Counterexample{BOLD:#}"));
    for line in operations.iter().chain(&events) {
        let line = if verbose { Cow::Borrowed(line.as_str()) } else { brief(line) };
        page.hanging(2, 4, &line);
    }
    // This text explains why a non-linearizable sub-history makes the full history
    // non-linearizable.
    for text in implies.filter(|_| verbose).iter().chain(&to_do) {
        page.paragraph(2, text);
    }
    page.gap();
    if around.is_empty() {
        return;
    }
    let end = match marked.last().copied() {
        Some(last) if !verbose => last.saturating_add(1 + AFTER_LINES).min(around.len()),
        _ => around.len(),
    };
    let begin = if verbose { 0 } else { end.saturating_sub(AROUND_LINES) };
    page.line(format!("{BOLD}Context{BOLD:#} (> marks the counterexample)"));
    for (at, line) in around.iter().enumerate().take(end).skip(begin) {
        let mark = if marked.contains(&at) { ">" } else { "" };
        page.hanging_item(2, (RED, mark), 4, 6, line);
    }
    if end - begin < around.len() {
        page.paragraph(4, &format!("({} of {}: --verbose shows all)", end - begin, around.len()));
    }
    page.gap();
}

/// Writes evidence of any other shape, omitting strings that the reason contains.
fn outline(page: &mut Page, evidence: &Json, reason: &str, indent: usize) {
    match evidence {
        Json::Null => {}
        Json::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Json::Null => {}
                    Json::Object(_) | Json::Array(_) if name != "key" => {
                        page.item(indent, (DIM, &format!("{name}:")), indent + 2, "");
                        outline(page, value, reason, indent + 2);
                    }
                    Json::String(text) if reason.contains(text.as_str()) => {}
                    plain => {
                        page.item(indent, (DIM, &format!("{name}:")), indent + 4, &text_of(plain));
                    }
                }
            }
        }
        Json::Array(items) => {
            for item in items {
                match item {
                    Json::Object(_) | Json::Array(_) => outline(page, item, reason, indent),
                    plain => page.hanging(indent, indent + 2, &text_of(plain)),
                }
            }
        }
        plain => page.paragraph(indent, &text_of(plain)),
    }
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
        let names: Vec<&str> = checks.iter().map(|check| check.name.as_str()).collect();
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
    let column = verdict.checks.iter().map(|check| check.name.len()).max().unwrap_or(0) + 2;
    for check in &verdict.checks {
        let (style, word) = (style_of(check.verdict), check.verdict.as_str());
        let name = format!("{:column$}{word}", check.name);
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
