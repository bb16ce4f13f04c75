//! The terminal output of a soak: its progress line and its final result.

use std::io::IsTerminal as _;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::host::shell::quoted;
use cluster::words::successes;
use indicatif::{ProgressBar, ProgressDrawTarget};
use results::Span;
use search::run::symptom::DEBUG_ADVICE;
use search::soak::plan::Plan;
use search::soak::reports::acceptance::{Disuse, KnownSummary};
use search::soak::reports::junit::{errors, is_flaky};
use search::soak::reports::markdown::{
    ACCEPT_ADVICE, accept_command, faults, frequency, headline, other_needs, shrink_command, size,
    unchecked, versions, warnings,
};
use search::soak::reports::repeat::debug_command;
use search::soak::reports::summary::{Example, GroupSummary, Summary};
use search::soak::tally::Tally;

use super::super::output::{self, BOLD, GREEN, RED, YELLOW};
use super::super::text::{self, Page, plain, shortened};
use super::super::verdict_text::{TEXT_AT, disruption, exercised, plural, shown};
use super::super::{Format, change_text};

/// The interval between progress lines if stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(30);
/// The maximum number of caveats, and of failure groups that are described in full. Further groups
/// get one line each.
const LISTED_MAX: usize = 5;

/// The width of a signature in the progress line.
const TITLE_COLUMNS: usize = 40;

/// The progress display.
pub struct Display {
    bar: Option<ProgressBar>,
    began: Instant,
    deadline: Option<Instant>,
    /// The runs that finished before the soak was resumed.
    before: u64,
    last: Option<Instant>,
    quiet: bool,
}

impl Display {
    /// Redraws one line on a terminal, and otherwise prints a line periodically. `quiet` disables
    /// both.
    pub fn new(quiet: bool, deadline: Option<Instant>, before: u64) -> Display {
        let bar = (!quiet && std::io::stderr().is_terminal())
            .then(|| ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()));
        if let Some(bar) = &bar {
            let style = indicatif::ProgressStyle::with_template("{msg}");
            bar.set_style(style.expect("a constant template"));
        }
        Display { bar, began: Instant::now(), deadline, before, last: None, quiet }
    }

    /// Updates the display.
    pub fn show(&mut self, tally: &Tally, plan: &Plan, kept_bytes: u64) {
        let left = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let elapsed = self.began.elapsed();
        let line = || describe(tally, plan, kept_bytes, self.before, elapsed, left);
        if let Some(bar) = &self.bar {
            let columns = text::columns_of_stderr().saturating_sub(1);
            bar.set_message(shortened(&line(), columns).into_owned());
            return;
        }
        if !self.quiet && self.last.unwrap_or(self.began).elapsed() >= LINE_EVERY {
            output::print_progress(&line());
            self.last = Some(Instant::now());
        }
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

fn seconds(duration: Duration) -> Span {
    Span(Duration::from_secs(duration.as_secs()))
}

fn pace(is_shrinking: bool, per_second: f64, elapsed: Duration) -> String {
    match is_shrinking {
        true => format!(", shrinking and examining failures, {} so far", seconds(elapsed)),
        false if per_second < 1.0 => format!(", {:.1}/min", per_second * 60.0),
        false => format!(", {per_second:.1}/s"),
    }
}

fn describe(
    tally: &Tally,
    plan: &Plan,
    kept_bytes: u64,
    before: u64,
    elapsed: Duration,
    left: Option<Duration>,
) -> String {
    let runs = tally.counts.runs;
    let per_second = (runs - before.min(runs)) as f64 / elapsed.as_secs_f64().max(0.1);
    let mut line = match plan.shard_runs() {
        Some(all) => format!("{runs} of {all} runs"),
        None => plural(runs, "run"),
    };
    let are_runs_over =
        plan.shard_runs().is_some_and(|all| runs >= all) || left == Some(Duration::ZERO);
    line += &pace(are_runs_over && !tally.groups.is_empty(), per_second, elapsed);
    if let Some(left) = left.filter(|_| !are_runs_over) {
        line += &format!(", {} left", seconds(left));
    }
    if plan.cells.len() > 1 {
        let begun = tally.cells.iter().filter(|cell| cell.counts.runs > 0).count();
        line += &format!(", {begun} of {} combinations", plan.cells.len());
    }
    let cases = tally.suspicions.iter().flat_map(|it| it.cases());
    if let open @ 1.. = cases.map(|it| it.open.len()).sum::<usize>() {
        line += &format!(", {}", plural(open as u64, "unexamined failure"));
    }
    for (key, group) in &tally.groups {
        let title = key.title();
        let known = if key.is_known { " known" } else { "" };
        line +=
            &format!("; {}: {}{known}", shortened(&plain(&title), TITLE_COLUMNS), group.all.count);
    }
    if tally.counts.undecided > 0 {
        line += &format!("; {} undecided", tally.counts.undecided);
    }
    line + &format!("; {:.1} MB kept", kept_bytes as f64 / 1e6)
}

/// Prints the result of a soak.
pub fn print(summary: &Summary, folder: &Path, format: Format) {
    match format {
        Format::Json => output::print_json(summary),
        Format::Text => output::print(result(summary, folder)),
    }
    annotate(summary, folder);
    summary.text_mismatches.iter().for_each(|note| output::print_note(note));

    if let Some(names) = cluster::secrets::seen::all().names() {
        output::print_note(&format!(
            "the reports omit the values of {names}. The soak's scenarios, JSON files and kept \
             runs hold them for replays: upload only the copy that `export --format masked` writes"
        ));
    }
}

/// The outcome, followed by the failures, the totals and the path of the report.
fn result(summary: &Summary, folder: &Path) -> Page {
    let mut page = output::results_page();
    let style = match summary.outcome {
        "passed" if summary.stopped_early.is_none() => GREEN,
        "failed" => RED,
        _ => YELLOW,
    };
    page.item(0, (style, summary.outcome), TEXT_AT, &headline(summary));
    if let Some(problem) = &summary.problem {
        page.paragraph(TEXT_AT, &format!("Incomplete result: {problem}"));
    }
    if let Some(failure) = &summary.harness_failure {
        let text = format!("with seed {}: {}", failure.seed_text, failure.reason);
        page.item(0, (RED, "harness"), TEXT_AT, &text);
    }

    summary.change.iter().for_each(|it| change_text::summary(&mut page, it, folder));
    let counting = Vec::from_iter(summary.counting());
    for group in counting.iter().take(LISTED_MAX) {
        page.gap();
        failure(&mut page, summary, group, folder);
    }
    if counting.len() > LISTED_MAX {
        page.gap();
    }
    for group in counting.iter().skip(LISTED_MAX) {
        let text = format!("{} ({})", group.title, plural(group.count, "run"));
        page.item(0, (RED, "violation"), TEXT_AT, &text);
    }

    if let Some(why) = &summary.undecided_reason {
        page.item(0, (YELLOW, "reason"), TEXT_AT, why);
    }
    if let Some(command) = accept_command(summary, folder) {
        page.gap();
        page.item(0, (BOLD, "accept"), TEXT_AT, ACCEPT_ADVICE);
        page.line(format!("{:TEXT_AT$}  {command}", ""));
    }
    let warnings = warnings(summary);
    warnings.iter().for_each(|it| page.item(0, (YELLOW, "warning"), TEXT_AT, it));
    summary
        .known_failures
        .iter()
        .filter(|_| summary.runs > 0)
        .for_each(|entry| known(&mut page, entry));
    for clause in summary.unexamined.clauses() {
        page.item(0, (YELLOW, "untested"), TEXT_AT, &clause);
    }

    if summary.runs > 0 {
        page.item(
            0,
            (BOLD, "operations"),
            TEXT_AT,
            &successes(summary.ok, summary.ok_under_faults),
        );
        let kinds = summary.faults.iter().flatten();
        let kinds = kinds.map(|(kind, it)| format!("{kind} {}/{}", it.effective, it.injected));
        let kinds = Some(kinds.collect::<Vec<_>>().join(", ")).filter(|it| !it.is_empty());
        let kinds = kinds.map_or(String::new(), |kinds| format!(" (effective/injected: {kinds})"));
        page.item(0, (BOLD, "faults"), TEXT_AT, &(faults(summary) + &kinds));
    }

    disruption(&mut page, summary.disruption);
    for caveat in summary.caveats.iter().filter(|it| !warnings.contains(it)).take(LISTED_MAX) {
        page.item(0, (YELLOW, "warning"), TEXT_AT, &plain(caveat));
    }
    if let Some(text) = unchecked(summary) {
        page.item(0, (YELLOW, "unchecked"), TEXT_AT, &format!("not checked {text}"));
    }

    if let Some(report) = &summary.exercised {
        exercised(&mut page, report, true);
    }
    if let Some(report) = &summary.code_coverage {
        page.item(0, (BOLD, "coverage"), TEXT_AT, &plain(&report.headline()));
    }
    if let Some(sequences) = &summary.sequences {
        page.item(0, (BOLD, "sequences"), TEXT_AT, &sequences.headline());
    }
    if let Some(headline) = summary.suite_headline() {
        page.item(0, (BOLD, "Raft suite"), TEXT_AT, &headline);
    }
    if let Some(episodes) = &summary.episodes {
        page.item(0, (BOLD, "episodes"), TEXT_AT, &plain(&episodes.headline()));
    }

    if let Some(cpu_ms) = summary.cpu_ms {
        let shares = summary.cpu_shares.as_ref();
        let parts =
            shares.map_or(", including the nodes".into(), |it| format!(": {}", it.headline()));
        page.item(0, (BOLD, "cpu"), TEXT_AT, &format!("{} s{parts}", cpu_ms.div_ceil(1_000)));
        for advice in shares.iter().flat_map(|it| &it.advice) {
            page.item(0, (YELLOW, "slow"), TEXT_AT, advice);
        }
    }
    page.item(0, (BOLD, "report"), TEXT_AT, &shown(folder.join("summary.md")));
    page
}

/// Reports whether an entry of the known failures was used, is unused, or has expired.
fn known(page: &mut Page, known: &KnownSummary) {
    let (title, KnownSummary { reason, until, count, .. }) = (known.title(), known);
    let mut note = |style, text: String| page.item(0, (style, "known"), TEXT_AT, &text);
    let (runs, basis) = (plural(*count, "run"), known.basis());
    match known.disuse {
        Some(Disuse::Gone) => note(YELLOW, format!("{title} is gone: remove its entry ({reason})")),
        Some(Disuse::NotSeen) => {
            note(YELLOW, format!("{title} did not occur in this soak ({reason})"))
        }
        _ if *count == 0 => {}
        _ if known.is_expired => {
            note(RED, format!("{title} was accepted until {until} only ({reason})"))
        }
        _ if known.is_upstream() => {
            note(YELLOW, format!("{title}: {runs} with an open bug, {reason}; it matches {basis}"));
        }
        _ => note(YELLOW, format!("{title}: {runs}, {reason}; it matches {basis}")),
    }
    known.breadth_warning().into_iter().for_each(|warning| note(YELLOW, warning));
    known.texts_warning().into_iter().for_each(|warning| note(YELLOW, warning));
    known.texts.iter().for_each(|text| page.hanging(TEXT_AT + 2, TEXT_AT + 4, text));
}

fn failure(page: &mut Page, summary: &Summary, group: &GroupSummary, folder: &Path) {
    let first = &group.first;
    page.item(0, (RED, "violation"), TEXT_AT, &group.title);
    page.paragraph(TEXT_AT, &frequency(group));
    if let Some(versions) = versions(summary, group) {
        page.paragraph(TEXT_AT, &versions);
    }
    page.paragraph(TEXT_AT, &first.wording.paragraph());
    group.remarks.iter().for_each(|it| page.item(0, (BOLD, "rejected"), TEXT_AT, it));
    group.splits.iter().for_each(|it| page.item(0, (BOLD, "split"), TEXT_AT, &other_needs(it)));
    group.follows.iter().for_each(|it| page.item(0, (BOLD, "follows"), TEXT_AT, &it.to_string()));
    for other in summary
        .groups
        .iter()
        .filter(|it| it.is_further_path() && it.follows.as_ref() == Some(&group.signature))
    {
        page.item(0, (BOLD, "with"), TEXT_AT, &other.title);
    }
    if let Some(needs) = group.shrunk.as_ref().and_then(|it| it.needs.as_ref()) {
        page.item(0, (BOLD, "needs"), TEXT_AT, needs);
    }
    if let Some(clue) = group.clues.first() {
        page.item(0, (BOLD, "clue"), TEXT_AT, &format!("{}: {}", clue.counts(), clue.text));
    }
    group.candidates.iter().for_each(|bug| page.item(0, (BOLD, "may be"), TEXT_AT, bug));
    if let Some(path) = group.issue_page(folder) {
        page.item(0, (BOLD, "issue"), TEXT_AT, &shown(path));
    }
    if let Some(command) = debug_command(group, folder) {
        page.item(0, (BOLD, "debug"), TEXT_AT, DEBUG_ADVICE);
        page.line(format!("{:TEXT_AT$}  {command}", ""));
    }

    let shrink_result = group.shrunk.as_ref();
    if let Some(scenario) = shrink_result.and_then(|shrink_result| shrink_result.shrunk.as_ref()) {
        let often = match shrink_result.map(|it| it.runs) {
            _ if is_flaky(group) => "fails intermittently",
            Some(2..) => "fails every time",
            _ => "not confirmed by a second run",
        };
        let text = format!("{}, {often}:", shrink_result.map_or_default(size));
        page.item(0, (BOLD, "smallest"), TEXT_AT, &text);
        let scenario = shown(folder.join(scenario));
        page.line(format!("{:TEXT_AT$}  whitewater run {}", "", quoted(&scenario)));
        return;
    }

    if let Some(shrink_result) =
        shrink_result.filter(|shrink_result| !shrink_result.problem.is_empty())
    {
        page.item(0, (BOLD, "shrink"), TEXT_AT, &shrink_result.problem);
    }
    if let Some(kept) = &group.kept
        && group.can_be_shrunk()
    {
        page.item(0, (BOLD, "next"), TEXT_AT, "Shrink it with a larger budget:");
        let kept = shown(folder.join(kept));
        page.line(format!("{:TEXT_AT$}  {}", "", shrink_command(group, &quoted(&kept))));
        return;
    }

    if let Some(command) = summary.command(first, folder) {
        let advice = match group.is_threshold() {
            true => "Repeat the run and see its report (only a soak applies thresholds):",
            false => "Reproduce it:",
        };
        page.item(0, (BOLD, "next"), TEXT_AT, advice);
        page.line(format!("{:TEXT_AT$}  {command}", ""));
    }
}

/// Emits annotations when running on GitHub Actions.
fn annotate(summary: &Summary, folder: &Path) {
    if output::is_on_github() {
        let counting = summary.groups.iter().filter(|group| group.counting > 0);
        counting.for_each(|group| output::print_command(&annotation(group)));
        for report in summary.change.iter().flat_map(|it| it.reports(folder)).take(LISTED_MAX) {
            let title = format!("{} ({})", report.title(), report.standing);
            let level = if summary.exit_code == 0 { "warning" } else { "error" };
            output::print_command(&command(level, &title, &report.text()));
        }
        for (_, why) in errors(summary) {
            output::print_command(&command("error", summary.outcome, &why));
        }
        for warning in summary
            .known_failures
            .iter()
            .filter_map(KnownSummary::breadth_warning)
            .chain(warnings(summary))
        {
            output::print_command(&command("warning", "known failure", &warning));
        }
        if let Some(why) = &summary.stopped_early {
            output::print_command(&command("warning", "stopped early", why));
        }
    }
}

/// A workflow command of GitHub Actions, with the delimiters in its values escaped.
///
/// <https://docs.github.com/actions/reference/workflows-and-actions/workflow-commands>
fn command(level: &str, title: &str, message: &str) -> String {
    let data = |text: &str| {
        let lines = text.split('\n').map(|line| plain(line).replace('%', "%25"));
        lines.collect::<Vec<_>>().join("%0A")
    };
    let title = data(&format!("whitewater: {title}")).replace(':', "%3A").replace(',', "%2C");
    format!("::{level} title={title}::{}", data(message))
}

fn annotation(group: &GroupSummary) -> String {
    let (Example { reason, cell, .. }, seed) = (&group.first, &group.first.seed_text);
    let message = format!("{reason}\nFirst seen with seed {seed} ({cell})");
    command("error", &group.title, &message)
}

#[cfg(test)]
mod tests {
    use search::soak::testing::{summary, summary_of};

    use super::*;

    #[test]
    fn an_annotation_is_one_line_whatever_its_text_says() {
        let mut group = summary().groups.remove(0);
        group.title += ", a,b:c";
        group.first.reason = "100 %\n::error::x".to_owned();
        assert_eq!(
            annotation(&group),
            "::error title=whitewater%3A linearizable%2C a%2Cb%3Ac::100 %25%0A::error::x%0AFirst \
             seen with seed 107 (cell=1)"
        );
    }

    #[test]
    fn an_annotation_has_no_control_characters() {
        let text = "\u{1b}[31m\0\r\u{7}\u{9b}\u{202e}";
        assert!(!command("error", text, text).contains(results::is_control));
    }

    #[test]
    fn a_slow_or_shrinking_soak_does_not_seem_to_stand_still() {
        let elapsed = Duration::from_secs(50);
        assert_eq!(pace(false, 0.04, elapsed), ", 2.4/min");
        assert!(pace(true, 0.04, elapsed).contains("shrinking"));
    }

    #[test]
    fn every_signature_is_printed() {
        let all = ["crash: gap", "replicas: x", "a: 1", "a: 2", "a: 3", "a: 4", "a: 5", "a: 6"];
        let text = result(&summary_of(&[&all]), Path::new("soaks/x")).into_text();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(all.iter().all(|signature| text.contains(signature)), "{text}");
    }

    #[test]
    fn code_coverage_is_one_line_of_text() {
        use results::code_coverage::{CodeCoverage, Function};
        let text = |summary| result(&summary, Path::new("soaks/x")).into_text();
        assert!(!text(summary()).contains("coverage"));
        let mut coverage = CodeCoverage::default();
        coverage.add_binary("d\n\u{7}b", vec![Function::new("f", "", "", 0, 8, true)]);
        let text = text(Summary { code_coverage: coverage.report(), ..summary() });
        assert!(text.contains(r"d\n\u{7}b: reached 1 of 1 function (100 %) in 1 run"), "{text}");
    }

    #[test]
    fn the_first_line_has_the_outcome_and_the_last_the_report() {
        let text = result(&summary(), Path::new("soaks/x")).into_text();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].contains("failed") && lines[0].contains("100 runs in"), "{text}");
        assert!(
            text.contains("whitewater run soaks/x/failures/linearizable/shrunk.toml"),
            "{text}"
        );
        assert!(text.contains("log-matching did not occur in this soak (bug 8)"), "{text}");
        assert!(lines.last().unwrap().contains("soaks/x/summary.md"), "{text}");
    }
}
