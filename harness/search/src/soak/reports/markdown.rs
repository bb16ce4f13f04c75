//! `summary.md`: the report of a soak.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use cluster::host::shell::quoted;
use cluster::manifest::Listing;
use cluster::words::markdown::{code, escaped};
use cluster::words::{shown, successes, truncate};
use judge::CheckerChoice;
use judge::triage::comparison::Status;
use judge::triage::known::utc;
use judge::unchecked_text;
use results::{Check, Span};

use super::acceptance::{Disuse, KnownSummary};
use super::junit::is_flaky;
use super::repeat;
use super::summary::{GroupSummary, PatternSummary, State, Summary};
use super::table::{self, of_builds, percent};
use crate::change::base::UNCOMPARED;
use crate::soak::plan::NOT_COMPARED;
use crate::soak::schedule::features::Kind;
use crate::soak::store::log::{FaultTally, ShrinkResult};
use crate::soak::tally::FailureRate;

/// The maximum number of cells listed. `summary.json` has all of them.
const CELLS_MAX: usize = 100;
/// The maximum number of messages listed for one signature, and their maximum length.
const PATTERNS_MAX: usize = 8;
const REASON_CHARS: usize = 300;
/// Of more unchecked properties than this, only the names are listed.
const DESCRIBED_MAX: usize = 4;

/// Renders the report. `folder` is the soak's directory, as it should appear in commands.
pub fn page(summary: &Summary, folder: &Path) -> String {
    let mut out = format!("# whitewater soak: {}\n\n", title(summary));
    out.extend(summary.change.iter().map(|it| format!("**{}**\n\n", escaped(&it.verdict))));
    let _ = writeln!(out, "{}", headline(summary));
    let groups = |wanted: fn(&GroupSummary) -> bool| {
        summary.groups.iter().filter(|group| wanted(group)).collect::<Vec<_>>()
    };
    let counting = groups(|group| group.counting > 0);

    if let Some(problem) = &summary.problem {
        let _ = write!(out, "\nIncomplete result: {}\n", escaped(problem));
    }
    if let Some(why) = &summary.undecided_reason {
        let _ = write!(out, "\nUndecided: {}\n", escaped(why));
    }

    out.extend(summary.change.iter().map(|it| it.markdown(folder)));
    out += &table::markdown(&summary.table);
    if summary.counting().count() > 1 {
        out += "\nOne bug can cause several kinds of failure.\n";
    }
    if let Some(command) = accept_command(summary, folder) {
        let _ = write!(out, "\n{ACCEPT_ADVICE} {}\n", code(&command));
    }
    out.extend(warnings(summary).iter().map(|it| format!("\nWarning: {}.\n", escaped(it))));
    out += "\n<details><summary>Details, and what was tested</summary>\n";

    let mut later = Vec::from_iter(counting.iter().filter(|it| it.follows.is_some()));
    for row in summary.counting() {
        let own = later.extract_if(.., |it| it.follows.as_ref() == Some(&row.signature));
        for group in [row].into_iter().chain(own.copied()) {
            let _ =
                write!(out, "\n## {}\n\n{}", escaped(&group.title), body(summary, group, folder));
        }
    }
    if counting.iter().any(|it| !it.suggestions.is_empty()) {
        out += &suggested_entries(summary, &counting);
    }

    for group in groups(|group| group.counting == 0 && !group.is_known) {
        let checks = escaped(&group.title);
        let _ =
            write!(out, "\n## {checks}, of an earlier version\n\n{}", body(summary, group, folder));
    }

    if !summary.known_failures.is_empty() {
        out += "\n## Known failures\n\n| failure | runs | until | reason | matches |\n|---|---|---|---|---|\n";
        for known in &summary.known_failures {
            let runs = match known.disuse {
                Some(Disuse::NotSeen) => "none: does it still occur?".to_owned(),
                Some(Disuse::Gone) => "none: it is gone, so remove the entry".to_owned(),
                Some(Disuse::Rejected) | None => known.count.to_string(),
            };
            let until = match known.is_expired {
                true => " (past)",
                false if known.is_upstream() => {
                    "no date: the system file lists it as a published bug"
                }
                false => "",
            };
            let _ = writeln!(
                out,
                "| {} | {runs} | {}{until} | {} | {} |",
                escaped(&known.title()),
                known.until,
                escaped(&known.reason),
                escaped(&known.basis())
            );
        }

        out += &table::markdown(&summary.accepted);

        let accepted = groups(|group| group.is_known && group.counting == 0);
        if !accepted.is_empty() {
            out += "\n| accepted signature | runs | first seed | history and logs |\n|---|---|---|---|\n";
        }
        for GroupSummary { title, count, first, kept, .. } in accepted {
            let kept = kept.as_ref().map_or("-".to_owned(), |it| results::shown(&folder.join(it)));
            let (title, seed, kept) = (escaped(title), &first.seed_text, escaped(&kept));
            let _ = writeln!(out, "| {title} | {count} | {seed} | {kept} |");
        }
        for warning in summary.known_failures.iter().filter_map(KnownSummary::breadth_warning) {
            let _ = write!(out, "\nWarning: {}\n", escaped(&warning));
        }
        for known in &summary.known_failures {
            out.extend(known.texts_warning().map(|it| format!("\nWarning: {}\n\n", escaped(&it))));
            out.extend(known.texts.iter().map(|it| format!("- {}\n", escaped(it))));
        }
    }

    for clause in summary.unexamined.clauses() {
        let _ = write!(out, "\nNot covered: {}.\n", escaped(&clause));
    }

    if let Some(failure) = &summary.harness_failure {
        let _ = write!(
            out,
            "\n## Harness failures\n\n{} runs. First with seed {} ({}): {}\n",
            summary.harness_failures,
            failure.seed_text,
            escaped(&failure.cell),
            escaped(&failure.reason)
        );
    }

    if !summary.undecided_groups.is_empty() {
        out +=
            "\n## Undecided runs\n\n| checks | runs | first seed | reason |\n|---|---|---|---|\n";
        for group in &summary.undecided_groups {
            let _ = writeln!(
                out,
                "| {} | {} | {} | {} |",
                escaped(&Check::labels_of(&group.checks)),
                group.count,
                group.first.seed_text,
                escaped(&group.first.reason)
            );
        }
    }

    out += &tested(summary);
    if let Some(report) = &summary.exercised {
        out += "\n## Exercised\n\nHow often the runs caused these events:\n\n";
        for line in [report.headline()].into_iter().chain(report.omissions()) {
            let _ = writeln!(out, "- {}", escaped(&line));
        }
    }

    if let Some(headline) = summary.suite_headline() {
        let ids = Vec::from_iter(summary.varied_cases.keys().map(|id| code(id))).join(", ");
        let only_ids = format!("{}.\n\n{ids}\n", escaped(&headline));
        let cases = summary.raft_suite.as_ref().map_or(only_ids, |it| it.markdown());
        let _ = write!(out, "\n## Raft suite\n\n{cases}");
    }

    if let Some(sequences) = &summary.sequences {
        let _ = write!(out, "\n## Sequences\n\nThe soak covered {}.\n", sequences.headline());
        if !sequences.missing.is_empty() {
            out += "\nIt did not reach the others in time, or could not make them happen.\n\n| request | never followed by |\n|---|---|\n";
        }
        for (request, later) in &sequences.missing {
            let later = Vec::from_iter(later.iter().map(String::as_str)).join(", ");
            let _ = writeln!(out, "| {} | {later} |", escaped(request));
        }
    }

    if let Some(episodes) = &summary.episodes {
        let _ = write!(
            out,
            "\n## Targeted tests\n\n{}.\n\n| operation | code locations | tested | concurrent steps that it never met |\n\
             |---|---|---|---|\n",
            escaped(&episodes.headline())
        );
        for (subject, [disturbed, points]) in &episodes.subjects {
            let never = episodes
                .never
                .iter()
                .filter(|(of, _)| of == subject)
                .map(|(_, rival)| rival.as_str());
            let (name, never) = (escaped(subject), escaped(&Vec::from_iter(never).join(", ")));
            let _ = writeln!(out, "| {name} | {points} | {disturbed} | {never} |");
        }
    }

    out += "\n## Runs\n\n";
    if let Some(cpu_ms) = summary.cpu_ms {
        let cpu = Span(Duration::from_secs(cpu_ms.div_ceil(1_000)));
        let _ =
            write!(out, "CPU time of whitewater and the nodes, until the last run ended: {cpu}");
        let shares = summary.cpu_shares.as_ref();
        let _ = write!(out, "{}.\n\n", shares.map_or_default(|it| format!(" ({})", it.headline())));
        for advice in shares.iter().flat_map(|it| &it.advice) {
            let _ = write!(out, "{advice}\n\n");
        }
    }
    out +=
        "| settings | runs | violations | undecided | effective faults |\n|---|---|---|---|---|\n";
    for cell in summary.cells.iter().take(CELLS_MAX) {
        let _ = writeln!(
            out,
            "| {} | {} | {} | {} | {} |",
            escaped(&cell.name),
            cell.runs,
            cell.violations,
            cell.undecided,
            cell.faults
                .as_ref()
                .map_or("-".to_owned(), |it| FaultTally::total(it).effective.to_string())
        );
    }
    if let Some(more) = summary.cells.len().checked_sub(CELLS_MAX).filter(|more| *more > 0) {
        let _ = writeln!(out, "\n{more} more in `summary.json`.");
    }

    if summary.systems.len() > 1 {
        out += "\n| version of the system | runs | violations |\n|---|---|---|\n";
        for (system, counts) in &summary.systems {
            let _ =
                writeln!(out, "| {} | {} | {} |", escaped(system), counts.runs, counts.violations);
        }
    }

    if let Some(report) = &summary.code_coverage {
        out += &super::coverage_markdown::section(report, summary.state);
    }
    out + "\n</details>\n"
}

pub const ACCEPT_ADVICE: &str = "To accept these failures until they are fixed, copy the soak's known.toml and pass it with --known:";

/// The command that accepts a soak's failures.
pub fn accept_command(summary: &Summary, folder: &Path) -> Option<String> {
    let written = summary.known_file.as_ref().filter(|_| summary.has_edits)?;
    let here = std::env::current_dir().unwrap_or_default();
    let own = summary.known_source.as_ref().map(|it| shown(it.trim_prefix(here)));

    // A file that this soak has not read must not be overwritten unasked.
    let (flag, own) = own.map_or((" -i", "known.toml".to_owned()), |it| ("", it));
    Some(format!("cp{flag} {} {}", shell_path(folder, written), quoted(&own)))
}

/// What may make a later night red, or this one wrongly green.
pub fn warnings(summary: &Summary) -> Vec<String> {
    let ended = summary
        .caveats
        .iter()
        .filter(|it| it.starts_with(NOT_COMPARED) || it.starts_with(UNCOMPARED))
        .cloned();
    ended.chain(KnownSummary::expiry_warning(&summary.known_failures)).collect()
}

/// The operations and faults of all runs, and the properties that they did not check.
fn tested(summary: &Summary) -> String {
    if summary.runs == 0 {
        return String::new();
    }
    let operations = successes(summary.ok, summary.ok_under_faults);
    let systems = Vec::from_iter(summary.system_names.iter().map(|it| code(it))).join(", ");
    let modes = Vec::from_iter(summary.modes.iter().map(String::as_str)).join(", ");
    let mut out = format!(
        "\n## Tested\n\n- System: {systems}\n- Mode: {modes}\n- Operations: {operations}\n- Faults: {}\n",
        faults(summary)
    );
    if let Some(text) = unchecked(summary) {
        let _ = writeln!(out, "- Not checked {}", escaped(&text));
        if summary.unchecked_properties.len() <= DESCRIBED_MAX {
            for name in &summary.unchecked_properties {
                let _ = writeln!(out, "  - {}", escaped(&described_check(name)));
            }
        }
    }
    if let Some(seen) = summary.disruption {
        let _ = writeln!(out, "- Disruption: {}", escaped(&seen.summary()));
    }
    for caveat in &summary.caveats {
        let _ = writeln!(out, "- Warning: {}", escaped(caveat));
    }
    if let Some(faults) = summary.faults.as_ref().filter(|faults| !faults.is_empty()) {
        out += "\nA fault is effective if there is evidence that it acted, such as a dropped message.\n";
        out += "\n| fault | injected | effective | what it does |\n|---|---|---|---|\n";
        for (kind, FaultTally { injected, effective }) in faults {
            let (name, what) = (escaped(kind), escaped(described_fault(kind)));
            let _ = writeln!(out, "| {name} | {injected} | {effective} | {what} |");
        }
    }
    out
}

/// A check's name, with the question that it answers or the operations of its model.
fn described_check(name: &str) -> String {
    let model = CheckerChoice::all().find(|it| it.name() == name);
    match (report::meaning::meaning(name), model) {
        (Some(meaning), _) => format!("{name} ({})", meaning.question),
        (None, Some(model)) => {
            format!("{name} (compares the history with a model: {})", model.summary())
        }
        (None, None) => name.to_owned(),
    }
}

fn described_fault(name: &str) -> &'static str {
    let built_in = cluster::nemesis::by_name(name).filter(|it| it.group.is_some());
    match built_in {
        Some(kind) => kind.summary,
        None if name.starts_with("action-") => {
            "an administrative action, which the system file defines"
        }
        None => "",
    }
}

/// The numbers of injected and effective faults.
pub fn faults(summary: &Summary) -> String {
    match summary.faults.as_ref().map(FaultTally::total) {
        None => "not counted by the version that ran this soak".to_owned(),
        Some(FaultTally { injected: 0, .. }) => "none injected".to_owned(),
        Some(FaultTally { injected, effective }) => {
            format!("{injected} injected, {effective} effective")
        }
    }
}

/// The protocol properties that were not checked, and where.
pub fn unchecked(summary: &Summary) -> Option<String> {
    let names = unchecked_text(&summary.unchecked_properties)?;
    let mut run = summary.cells.iter().filter(|cell| cell.runs > 0);
    let is_everywhere = run.all(|cell| cell.unchecked_properties == summary.unchecked_properties);
    Some(format!("in {}: {names}", if is_everywhere { "any run" } else { "some combinations" }))
}

fn title(summary: &Summary) -> String {
    let outcome = summary.outcome;
    match summary.state {
        _ if summary.cells.is_empty() => "did not start".to_owned(),
        State::Running => format!("unfinished ({outcome} so far)"),
        _ if summary.stopped_early.is_some() => format!("{outcome} (stopped early)"),
        _ => outcome.to_owned(),
    }
}

/// The result in one sentence.
pub fn headline(summary: &Summary) -> String {
    if summary.cells.is_empty() {
        return "Nothing was tested.".to_owned();
    }

    let runs = |count: u64| match count {
        1 => "1 run".to_owned(),
        count => format!("{count} runs"),
    };
    let took = (summary.updated_unix_ms.saturating_sub(summary.began_unix_ms)) / 1_000;
    let mut text = format!("{} in {}", runs(summary.runs), Span(Duration::from_secs(took)));

    let new = summary.counting().count();
    let known = summary.known_runs;
    let _ = match (new, known) {
        (0, _) if summary.change.is_some() && summary.violations > known => {
            write!(text, ", {} with a failure", summary.violations)
        }
        (0, 0) => write!(text, ", no failure"),
        (0, known) => write!(text, ", no failure but known ones in {}", runs(known)),
        (1, _) => write!(text, ", 1 kind of failure"),
        (new, _) => write!(text, ", {new} kinds of failure"),
    };
    if new > 0 && known > 0 {
        let _ = write!(text, ", known ones in {}", runs(known));
    }

    if summary.untested_runs > 0 {
        let _ = write!(text, ", {} left untested by them", runs(summary.untested_runs));
    }
    if summary.fixed_runs > 0 {
        let _ = write!(text, ", failures of an earlier version in {}", runs(summary.fixed_runs));
    }
    if summary.cells_undecided > 0 && summary.cells.len() > 1 {
        let (none, all) = (summary.cells_undecided, summary.cells.len());
        let _ = write!(text, ", {none} of {all} combinations without a decided run");
    }

    let short = summary.vacuous_branches;
    if short > 0 {
        let _ = write!(text, ", {} in which the search left too few operations", runs(short));
    }
    if summary.ineffective_runs > 0 {
        let missed = runs(summary.ineffective_runs);
        let _ = write!(
            text,
            ", {missed} inconclusive because their random faults were too weak or too strong"
        );
    }

    if summary.known_suspect_runs > 0 {
        let _ = write!(text, ", {} undecided for known reasons", runs(summary.known_suspect_runs));
    }

    let exempt = short + summary.ineffective_runs + summary.known_suspect_runs;
    if summary.undecided > exempt {
        let share = 100.0 * (summary.undecided - exempt) as f64 / (summary.runs - exempt) as f64;
        let most = 100.0 * summary.undecided_max;
        let _ = write!(text, ", {share:.1} % undecided (limit {most} %)");
    }
    if summary.harness_failures > 0 {
        let _ = write!(text, ", whitewater itself failed in {}", runs(summary.harness_failures));
    }

    if let Some(why) = &summary.stopped_early {
        return format!("{text}; {why}.");
    }
    match summary.state {
        State::Running => {
            // If the soak is killed, its last report says "still running" forever, so include the
            // time.
            let now = utc(summary.updated_unix_ms);
            let (hour, minute, day) = (now.hour(), now.minute(), now.date());
            let _ = write!(text, "; still running at {hour:02}:{minute:02} UTC on {day}");
        }
        State::Interrupted => text += "; it was interrupted",
        State::Stopped => text += "; it was stopped",
        State::Ended | State::Merged => {}
    }
    text + "."
}

/// The number of failures in a group, and their rate.
pub fn frequency(group: &GroupSummary) -> String {
    let (low, high) = group.interval_95;
    let runs = if group.count == 1 { "run" } else { "runs" };
    if let Some(experiment) = &group.first.experiment {
        return format!(
            "only in a rerun of a run with {} without {}",
            experiment.signature.masked(),
            experiment.without
        );
    }
    if group.first.run >= crate::soak::store::log::Record::FIRST_RETRY {
        return "only in a retry of an earlier soak's failure".to_owned();
    }

    let omitted =
        group.omitted.iter().map(|(fault, runs)| format!("; {runs} runs left out {fault}"));
    let FailureRate { failed, runs: all } = group.unsteered;
    let suppression = match String::from_iter(omitted) {
        omitted if omitted.is_empty() => omitted,
        omitted => format!("{omitted} to avoid it, and {failed} of {all} plain random runs had it"),
    };
    if !group.rates.is_empty() {
        return format!("{} {runs}: {}{suppression}", group.count, of_builds(&group.rates));
    }

    format!(
        "{} {runs}: {} (95 % confidence interval: {} to {}){suppression}",
        group.count,
        percent(group.rate),
        percent(low),
        percent(high)
    )
}

fn is_shrunk(group: &GroupSummary) -> bool {
    group.shrunk.as_ref().is_some_and(|shrink_result| shrink_result.shrunk.is_some())
}

/// Joins two paths, and quotes the result for a shell.
fn shell_path(folder: &Path, within: &Path) -> String {
    quoted(&folder.join(within).to_string_lossy()).into_owned()
}

/// The size of a shrunk scenario.
pub fn size(shrink_result: &ShrinkResult) -> String {
    let counted = |count: u64, one: &str| match count {
        1 => format!("1 {one}"),
        count => format!("{count} {one}s"),
    };
    if shrink_result.episodes > 0 {
        return counted(shrink_result.episodes, "targeted test");
    }

    let faults = counted(shrink_result.fault_events, "fault event");
    match shrink_result.operations {
        0 => format!("{faults}, unscripted operations"),
        count => format!("{faults}, {}", counted(count, "operation")),
    }
}

/// Introduces a further shrunk scenario of a signature.
pub fn other_needs(split: &ShrinkResult) -> String {
    let needs = if split.steps.is_empty() { size(split) } else { split.steps.to_string() };
    format!("it may be several bugs, since it also occurs after {needs}")
}

/// The versions on which a failure occurred, and the state of its reruns. `None` if the soak tested
/// one version and no rerun is pending.
pub fn versions(summary: &Summary, group: &GroupSummary) -> Option<String> {
    let seen: Vec<String> =
        group.systems.iter().map(|(system, runs)| format!("{system} ({runs})")).collect();
    let mut text = format!("with these versions: {}", seen.join(", "));
    let (passed, pending) = (group.reruns_passed, group.reruns_pending);
    if pending > 0 {
        let _ = write!(text, "; seeds without a decided rerun on the current version: {pending}");
    }
    if passed > 0 {
        let _ = write!(text, "; seeds that pass on the current version: {passed}");
    }
    if let Some(recurrence) = group.recurrence {
        let _ = write!(text, "; {recurrence}");
    }
    (summary.systems.len() > 1 || pending > 0).then_some(text)
}

/// The command that shrinks a kept run with a larger budget.
pub fn shrink_command(group: &GroupSummary, kept: &str) -> String {
    // Name the signature: the run may have other findings, and by default `shrink` takes the first.
    let check = group.signature.recurrence().masked().to_string();
    format!("whitewater shrink --budget 10m {kept} --check {}", quoted(&check))
}

/// The section that suggests `--known` entries for the failures that are neither accepted nor
/// fixed.
fn suggested_entries(summary: &Summary, groups: &[&GroupSummary]) -> String {
    let mut out =
        "\n## To accept them until they are fixed\n\nTo accept only some, copy their entries into the \
         `--known` file. An entry with `needs` accepts only runs that had such faults or operations.\n\n```toml\n"
            .to_owned();
    let mut listed = BTreeSet::new();
    let entries =
        groups.iter().flat_map(|it| &it.suggestions).map(|it| it.text(summary.updated_unix_ms));
    out += &Vec::from_iter(entries.filter(|it| listed.insert(it.clone()))).join("\n");
    out + "```\n"
}

fn body(summary: &Summary, group: &GroupSummary, folder: &Path) -> String {
    let first = &group.first;
    let reason = first.wording.paragraph();
    let mut out = format!("{}\n\n- {}\n", escaped(&reason), escaped(&frequency(group)));
    if let Some(row) = &group.follows {
        let _ = writeln!(
            out,
            "- never the first failure of a run; it mostly followed {}",
            code(&row.masked().to_string())
        );
    }
    if let Some(needs) = group.shrunk.as_ref().and_then(|it| it.needs.as_ref()) {
        let _ = writeln!(out, "- faults that remain after shrinking: {}", escaped(needs));
    }
    for remark in &group.remarks {
        let _ = writeln!(out, "- {}", escaped(remark));
    }
    for clue in group.clues.iter().filter(|_| group.follows.is_none()) {
        let kind = match clue.kind {
            Kind::Log => "logged before it",
            Kind::Function => "reached before it",
            Kind::Fault => "injected before it",
            Kind::Option => "set",
        };
        let _ = writeln!(out, "- {kind}, {}: {}", clue.counts(), code(&clue.text));
    }

    let _ = write!(out, "- first seen with seed {}", first.seed_text);
    let _ = match summary.cells.len() {
        1 => writeln!(out),
        _ => writeln!(out, " (settings: {})", escaped(&first.cell)),
    };
    let checks = Vec::from_iter(group.checks.iter().map(|it| described_check(it)));
    let _ = writeln!(out, "- violated checks: {}", escaped(&checks.join("; ")));
    for bug in &group.candidates {
        let _ = writeln!(out, "- it may be a known bug: {}", escaped(bug));
    }

    if let Some(page) = group.issue_page(folder) {
        let is_whole = group.kept.as_ref().is_some_and(|it| page.starts_with(folder.join(it)));
        let remark = if is_whole { ", whose steps are not shrunk" } else { "" };
        let _ = writeln!(out, "- bug report: {}{remark}", code(&results::shown(&page)));
    }

    let packed =
        group.kept.as_ref().filter(|it| crate::pack::contents_of(&folder.join(it)).is_some());
    if let Some(kept) = packed {
        let command = format!("whitewater replay {} --trust-embedded", shell_path(folder, kept));
        let _ = writeln!(
            out,
            "- replay it with the programs that were saved with it (`--trust-embedded` lets them run): {}",
            code(&command)
        );
        let listing = Listing::read(&folder.join(kept).join(Listing::PACKED)).unwrap_or_default();
        for (path, why) in listing.omitted().take(10) {
            let _ = writeln!(
                out,
                "  - omitted: {}, which {}",
                code(&results::shown(path)),
                escaped(&why.replace('`', ""))
            );
        }
    }

    // After a merge, the command for any seed needs the shards' directories.
    let any_seed = repeat::run_command(summary, group, folder).filter(|_| group.count > 0);
    let needs_own = summary.is_searched && (any_seed.is_none() || summary.state == State::Merged);
    if let Some(command) = summary.command(first, folder).filter(|_| needs_own) {
        let _ = writeln!(out, "- run its seed on your current build: {}", code(&command));
    }
    if let Some(command) = any_seed {
        let seeds = Vec::from_iter(group.seeds.iter().map(u64::to_string)).join(", ");
        let more =
            if group.count > group.seeds.len() as u64 { ", and more in `runs.jsonl`" } else { "" };
        let _ = match group.count {
            1 => writeln!(out, "- to repeat its run: {}", code(&command)),
            _ => writeln!(
                out,
                "- the failing seeds are {seeds}{more}; to repeat one of them: {}",
                code(&command)
            ),
        };
    }
    if let Some(command) = repeat::debug_command(group, folder) {
        let _ = writeln!(out, "- stop just before its first symptom: {}", code(&command));
    }

    if group.cells.len() > 1 {
        let cells: Vec<String> = group.cells.iter().take(20).map(|cell| escaped(cell)).collect();
        let more = if group.cells.len() > 20 { ", …" } else { "" };
        let _ =
            writeln!(out, "- in {} combinations: {}{more}", group.cells.len(), cells.join("; "));
    }
    if let Some(versions) = versions(summary, group) {
        let _ = writeln!(out, "- {}", escaped(&versions));
    }
    if is_flaky(group) {
        out += "- flaky: it does not reproduce every time\n";
    }

    if let Some(shrink_result) = &group.shrunk {
        match &shrink_result.shrunk {
            Some(path) => {
                let _ = writeln!(
                    out,
                    "- shrunk to {}: {}",
                    size(shrink_result),
                    code(&format!("whitewater run {}", shell_path(folder, path)))
                );
            }
            None => {
                let _ = writeln!(out, "- not shrunk: {}", escaped(&shrink_result.problem));
            }
        }
    }
    let splits = group.splits.iter().filter(|_| group.follows.is_none());
    for (split, path) in splits.filter_map(|it| Some((it, it.shrunk.as_ref()?))) {
        let command = code(&format!("whitewater run {}", shell_path(folder, path)));
        let _ = writeln!(out, "- {}: {command}", escaped(&other_needs(split)));
    }

    if let Some(kept) = &group.kept
        && !is_shrunk(group)
        && group.can_be_shrunk()
    {
        let command = shrink_command(group, &shell_path(folder, kept))
            + packed.map_or("", |_| " --trust-embedded");
        let _ = writeln!(out, "- next: {}", code(&command));
    }
    let mut new = summary.causes.iter().filter(|it| it.status == Some(Status::New));
    if let Some(cause) = new.find(|it| it.signature == group.signature)
        && let Some(kept) = group.kept.as_ref().filter(|_| !group.is_threshold())
    {
        let (kept, signature) = (shell_path(folder, kept), cause.signature.masked().to_string());
        let command = format!(
            "whitewater replay {kept} --variants 40 --same-failure={} --binary OLDER",
            quoted(&signature)
        );
        let _ = writeln!(out, "- try it on an older build: {}", code(&command));
    }
    if let Some(kept) = &group.kept {
        let _ = writeln!(
            out,
            "- the history and logs of one failing run: {}",
            code(&results::shown(&folder.join(kept)))
        );
    }

    if group.patterns.len() > 1 {
        out += "\n| what happened | runs | first seed |\n|---|---|---|\n";
        for PatternSummary { count, first, .. } in group.patterns.iter().take(PATTERNS_MAX) {
            let reason = escaped(&truncate(&first.wording.paragraph(), REASON_CHARS));
            let _ = writeln!(out, "| {reason} | {count} | {} |", first.seed_text);
        }
        if group.patterns.len() > PATTERNS_MAX {
            out += "\n`summary.json` has more.\n";
        }
    }
    out
}

#[cfg(test)]
mod tests;
