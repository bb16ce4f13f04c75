//! The terminal output of a soak: its progress line, its notes and its annotations.

use std::io::IsTerminal as _;
use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget};
use results::Span;
use search::soak::plan::Plan;
use search::soak::reports::acceptance::KnownSummary;
use search::soak::reports::junit::errors;
use search::soak::reports::markdown::warnings;
use search::soak::reports::summary::{Example, GroupSummary, Summary};
use search::soak::tally::Tally;

use super::super::text::{self, plain, shortened};
use super::super::verdict_text::plural;
use super::super::{Format, output};

/// The interval between progress lines if stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(30);
/// The most annotations for a comparison with the base.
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
    for (key, group) in tally.earliest() {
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
        Format::Text => output::print(super::result::page(summary, folder)),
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

/// Emits annotations when running on GitHub Actions.
fn annotate(summary: &Summary, folder: &Path) {
    if output::is_on_github() {
        summary.counting().for_each(|group| output::print_command(&annotation(group)));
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
    use search::soak::testing::summary;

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
}
