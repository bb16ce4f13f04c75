//! The result of a soak, on one screen. `summary.md` has all that does not fit.

use std::path::Path;

use cluster::host::shell::quoted;
use cluster::words::successes;
use search::run::symptom::DEBUG_ADVICE;
use search::soak::reports::acceptance::{Disuse, KnownSummary};
use search::soak::reports::junit::is_flaky;
use search::soak::reports::markdown::{
    ACCEPT_ADVICE, accept_command, faults, frequency, headline, other_needs, shrink_command, size,
    unchecked, versions, warnings,
};
use search::soak::reports::repeat::debug_command;
use search::soak::reports::scope::{NOT_COVERED, missed_cases};
use search::soak::reports::summary::{GroupSummary, Summary};

use super::super::change_text;
use super::super::output::{BOLD, GREEN, RED, YELLOW};
use super::super::screen::{Rank, Screen};
use super::super::text::{Page, columns_of_stdout, plain};
use super::super::verdict_text::{TEXT_AT, plural, shown};

/// The lines of a soak that passed, and of any other.
const PASSED_LINES: usize = 15;
const LINES: usize = 30;
/// The most failures that are named, and of those described.
const NAMED_MAX: usize = 8;
const DESCRIBED_MAX: usize = 3;

/// The outcome, followed by the failures, the totals and the path of the report.
pub fn page(summary: &Summary, folder: &Path) -> Page {
    let mut screen = Screen::new(columns_of_stdout());
    let style = match summary.outcome {
        "passed" if summary.stopped_early.is_none() => GREEN,
        "failed" => RED,
        _ => YELLOW,
    };
    screen.item(Rank::Answer, (style, summary.outcome), 4, &headline(summary));
    if let Some(problem) = &summary.problem {
        screen.item(Rank::Answer, (BOLD, ""), 10, &format!("Incomplete result: {problem}"));
    }
    if let Some(failure) = &summary.harness_failure {
        let text = format!("with seed {}: {}", failure.seed_text, failure.reason);
        screen.item(Rank::Answer, (RED, "harness"), 6, &text);
    }
    summary.change.iter().for_each(|it| change_text::summary(&mut screen, it, folder));

    failures(&mut screen, summary, folder);
    if let Some(why) = &summary.undecided_reason {
        screen.item(Rank::Answer, (YELLOW, "reason"), 8, why);
    }
    if let Some(command) = accept_command(summary, folder) {
        screen.command(Rank::Advice, (BOLD, "accept"), ACCEPT_ADVICE, &command);
    }

    limits(&mut screen, summary);
    totals(&mut screen, summary);
    screen.item(Rank::Answer, (BOLD, "report"), 2, &shown(folder.join("summary.md")));
    screen.into_page(
        if summary.outcome == "passed" { PASSED_LINES } else { LINES },
        "It has more than fits here.",
    )
}

fn failures(screen: &mut Screen, summary: &Summary, folder: &Path) {
    let rows = Vec::from_iter(summary.counting());
    for (at, group) in rows.iter().take(NAMED_MAX).enumerate() {
        let rank = if at == 0 { Rank::Advice } else { Rank::MoreAdvice };
        if at < DESCRIBED_MAX {
            screen.add(Rank::Spacing, Page::gap);
            screen.item(
                if at == 0 { Rank::Answer } else { Rank::Name },
                (RED, "violation"),
                2,
                &group.title,
            );
            describe(screen, rank, summary, group);
            advise(screen, rank, summary, group, folder);
        } else {
            let text = format!("{} ({})", group.title, plural(group.count, "run"));
            screen.item(Rank::Name, (RED, "violation"), 1, &text);
        }
    }
    if let more @ 1.. = rows.len().saturating_sub(NAMED_MAX) {
        screen.item(Rank::Limit, (RED, "violation"), 1, &format!("and {more} more"));
    }
    if !rows.is_empty() {
        screen.add(Rank::Spacing, Page::gap);
    }
}

fn describe(screen: &mut Screen, rank: Rank, summary: &Summary, group: &GroupSummary) {
    let mut item = |rank, label, lines, text: &str| screen.item(rank, (BOLD, label), lines, text);
    item(rank, "", 3, &frequency(group));
    versions(summary, group).iter().for_each(|it| item(rank, "", 3, it));
    item(rank, "", if rank == Rank::Advice { 4 } else { 2 }, &group.first.wording.paragraph());
    group.remarks.iter().for_each(|it| item(rank, "rejected", 4, it));

    let later = summary.consequences(group).map(|it| it.masked().to_string());
    if let later @ [_, ..] = &Vec::from_iter(later)[..] {
        let count = if later.len() > 1 { format!("{} more: ", later.len()) } else { String::new() };
        item(rank, "then", 2, &(count + &later.join("; ")));
    }

    group.splits.iter().for_each(|it| item(Rank::MoreAdvice, "split", 2, &other_needs(it)));
    if let Some(needs) = group.shrunk.as_ref().and_then(|it| it.needs.as_ref()) {
        item(Rank::MoreAdvice, "needs", 2, needs);
    }
    if let Some(clue) = group.clues.first() {
        item(Rank::Totals, "clue", 3, &format!("{}: {}", clue.counts(), clue.text));
    }
    group.candidates.iter().for_each(|bug| item(Rank::MoreAdvice, "may be", 2, bug));
}

fn advise(screen: &mut Screen, rank: Rank, summary: &Summary, group: &GroupSummary, folder: &Path) {
    if let Some(path) = group.issue_page(folder) {
        screen.item(rank, (BOLD, "issue"), 2, &shown(path));
    }
    if let Some(command) = debug_command(group, folder) {
        screen.command(Rank::Detail, (BOLD, "debug"), DEBUG_ADVICE, &command);
    }

    let result = group.shrunk.as_ref();
    if let Some((result, scenario)) = result.and_then(|it| Some((it, it.shrunk.as_ref()?))) {
        let often = match result.runs {
            _ if is_flaky(group) => "fails intermittently",
            2.. => "fails every time",
            _ => "not confirmed by a second run",
        };
        let command = format!("whitewater run {}", quoted(&shown(folder.join(scenario))));
        return screen.command(
            rank,
            (BOLD, "smallest"),
            &format!("{}, {often}:", size(result)),
            &command,
        );
    }

    if let Some(result) = result.filter(|it| !it.problem.is_empty()) {
        screen.item(rank, (BOLD, "shrink"), 2, &result.problem);
    }
    if let Some(kept) = group.kept.as_ref().filter(|_| group.can_be_shrunk()) {
        let command = shrink_command(group, &quoted(&shown(folder.join(kept))));
        screen.command(rank, (BOLD, "next"), "Shrink it with a larger budget:", &command);
    } else if let Some(command) = summary.command(&group.first, folder) {
        let advice = match group.is_threshold() {
            true => "Repeat the run and see its report (only a soak applies thresholds):",
            false => "Reproduce it:",
        };
        screen.command(rank, (BOLD, "next"), advice, &command);
    }
}

/// What was not tested or was accepted, and what may make a later night red.
fn limits(screen: &mut Screen, summary: &Summary) {
    let warnings = warnings(summary);
    warnings.iter().for_each(|it| screen.item(Rank::Limit, (YELLOW, "warning"), 3, it));
    summary.known_failures.iter().filter(|_| summary.runs > 0).for_each(|it| known(screen, it));
    for clause in summary.unexamined.clauses() {
        screen.item(Rank::Limit, (YELLOW, "untested"), 3, &clause);
    }
    if let Some(text) = unchecked(summary) {
        screen.item(Rank::Limit, (YELLOW, "unchecked"), 2, &format!("not checked {text}"));
    }
    if let Some(headline) = summary.suite_headline() {
        screen.item(Rank::Limit, (BOLD, "Raft suite"), 3, &headline);
        missed_cases(summary).iter().for_each(|it| screen.item(Rank::Limit, (BOLD, ""), 2, it));
    }
    for caveat in summary.caveats.iter().filter(|it| !warnings.contains(it)) {
        match caveat.strip_prefix(NOT_COVERED) {
            // Its reason was printed at the start.
            Some(what) => screen.item(Rank::MoreAdvice, (YELLOW, "untested"), 1, &plain(what)),
            None => screen.item(Rank::MoreAdvice, (YELLOW, "warning"), 3, &plain(caveat)),
        }
    }
}

/// Whether an entry of the known failures was used, is unused, or has expired.
fn known(screen: &mut Screen, known: &KnownSummary) {
    let (title, KnownSummary { reason, until, count, .. }) = (known.title(), known);
    let mut note = |rank, style, text: String| screen.item(rank, (style, "known"), 3, &text);
    let (runs, basis) = (plural(*count, "run"), known.basis());
    match known.disuse {
        Some(Disuse::Gone) => {
            note(Rank::Name, YELLOW, format!("{title} is gone: remove its entry ({reason})"))
        }
        Some(Disuse::NotSeen) => {
            note(Rank::MoreAdvice, YELLOW, format!("{title} did not occur in this soak ({reason})"))
        }
        _ if *count == 0 => {}
        _ if known.is_expired => {
            note(Rank::Name, RED, format!("{title} was accepted until {until} only ({reason})"))
        }
        _ if known.is_upstream() => {
            let text = format!("{title}: {runs} with an open bug, {reason}; it matches {basis}");
            note(Rank::MoreAdvice, YELLOW, text);
        }
        _ => {
            note(Rank::MoreAdvice, YELLOW, format!("{title}: {runs}, {reason}; it matches {basis}"))
        }
    }
    known.breadth_warning().into_iter().for_each(|it| note(Rank::Name, YELLOW, it));
    if let Some(warning) = known.texts_warning() {
        screen.add(Rank::MoreAdvice, |page| {
            page.item(0, (YELLOW, "known"), TEXT_AT, &warning);
            known.texts.iter().for_each(|it| page.hanging(TEXT_AT + 2, TEXT_AT + 4, it));
        });
    }
}

fn totals(screen: &mut Screen, summary: &Summary) {
    let mut item = |rank, label, text: &str| screen.item(rank, (BOLD, label), 2, &plain(text));
    if summary.runs > 0 {
        item(Rank::Totals, "operations", &successes(summary.ok, summary.ok_under_faults));
        item(Rank::Totals, "faults", &faults(summary));
    }
    summary.disruption.iter().for_each(|it| item(Rank::Detail, "disruption", &it.summary()));
    summary.code_coverage.iter().for_each(|it| item(Rank::Totals, "coverage", &it.headline()));
    summary.sequences.iter().for_each(|it| item(Rank::Detail, "sequences", &it.headline()));
    summary.episodes.iter().for_each(|it| item(Rank::Detail, "episodes", &it.headline()));
    if let Some(report) = &summary.exercised {
        item(Rank::Detail, "exercised", &report.headline());
        report.omissions().for_each(|it| item(Rank::MoreAdvice, "untested", &it));
    }

    if let Some(cpu_ms) = summary.cpu_ms {
        let shares = summary.cpu_shares.as_ref();
        let parts =
            shares.map_or(", including the nodes".into(), |it| format!(": {}", it.headline()));
        item(Rank::Totals, "cpu", &format!("{} s{parts}", cpu_ms.div_ceil(1_000)));
        for advice in shares.iter().flat_map(|it| &it.advice) {
            screen.item(Rank::MoreAdvice, (YELLOW, "slow"), 4, advice);
        }
    }
}

#[cfg(test)]
mod tests {
    use search::soak::testing::{summary, summary_of};

    use super::*;

    fn text(summary: &Summary) -> String {
        page(summary, Path::new("soaks/x")).into_text()
    }

    #[test]
    fn any_number_of_failures_fits_one_screen() {
        let names = Vec::from_iter((0..40).map(|it| format!("a: {it} {}", "long ".repeat(it))));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let one_bug = text(&summary_of(&[&names]));
        assert!(
            one_bug.contains("1 kind of failure") && one_bug.contains("39 more: a: 1"),
            "{one_bug}"
        );

        let many = text(&summary_of(&Vec::from_iter(names.chunks(1))));
        assert!(many.contains("and 32 more") && many.matches("a: ").count() >= NAMED_MAX, "{many}");
        for text in [one_bug, many] {
            assert!(text.lines().count() <= LINES && text.contains("summary.md"), "{text}");
        }
    }

    #[test]
    fn code_coverage_is_one_line_of_text() {
        use results::code_coverage::{CodeCoverage, Function};
        assert!(!text(&summary()).contains("coverage"));
        let mut coverage = CodeCoverage::default();
        coverage.add_binary("d\n\u{7}b", vec![Function::new("f", "", "", 0, 8, true)]);
        let text = text(&Summary { code_coverage: coverage.report(), ..summary_of(&[&["a"]]) });
        assert!(text.contains(r"d\n\u{7}b: reached 1 of 1 function (100 %) in 1 run"), "{text}");
    }

    #[test]
    fn the_first_line_has_the_outcome_and_the_last_the_report() {
        let text = text(&summary());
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
