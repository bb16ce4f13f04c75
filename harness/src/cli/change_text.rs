//! The terminal output of `--base`, which compares a build with an older one.
//!
//! Each failure is labelled by the evidence that the change caused it: `introduced` (shown by a
//! statistical test), `lead` (probable), `doubt` (little evidence), `in base` (the older build has
//! it too) or `uncompared` (that build had no fair chance to show it). The rules are in
//! docs/internals/triage.md#comparing-builds.

use std::path::Path;

use clap::builder::styling::Style;
use judge::triage::attribution::Standing;
use search::change::report::{Fact, Report};
use search::soak::reports::change::ChangeSummary;

use super::output::{BOLD, RED, YELLOW};
use super::screen::{Rank, Screen};
use super::text::{Page, plain};
use super::verdict_text::TEXT_AT;

/// The most failures that a soak's screen names.
const NAMED_MAX: usize = 6;

fn label(standing: Standing) -> (Style, &'static str) {
    match standing {
        Standing::Introduced => (RED, "introduced"),
        Standing::Lead => (RED, "probable"),
        Standing::Uncompared => (YELLOW, "uncompared"),
        Standing::Doubt => (YELLOW, "unconfirmed"),
        Standing::InBase => (BOLD, "in base"),
    }
}

fn write_fact(page: &mut Page, Fact { label, text, is_code }: &Fact) {
    match is_code {
        true => page.line(format!("{BOLD}{label:TEXT_AT$}{BOLD:#}{}", plain(text))),
        false => page.item(0, (BOLD, label), TEXT_AT, text),
    }
}

pub fn report(page: &mut Page, report: &Report<'_>) {
    page.item(0, label(report.standing), TEXT_AT, &report.title());
    report.facts().iter().for_each(|it| write_fact(page, it));
}

pub fn summary(screen: &mut Screen, change: &ChangeSummary, folder: &Path) {
    screen.item(Rank::Answer, (BOLD, "change"), 5, &change.verdict);
    for failure in change.failures.iter().take(NAMED_MAX) {
        let text = format!("{} ({})", failure.signature.masked(), failure.evidence());
        screen.item(Rank::Name, label(failure.standing), 3, &text);
    }
    if let more @ 1.. = change.failures.len().saturating_sub(NAMED_MAX) {
        screen.item(Rank::Limit, (BOLD, ""), 1, &format!("and {more} more"));
    }
    change.unreached().iter().for_each(|it| screen.item(Rank::Limit, (YELLOW, "unreached"), 2, it));

    if let Some(first) = change.reports(folder).next() {
        screen.add(Rank::Spacing, Page::gap);
        screen.item(Rank::Advice, label(first.standing), 2, &first.title());
        first.facts().iter().for_each(|it| screen.add(Rank::Advice, |page| write_fact(page, it)));
        screen.add(Rank::Spacing, Page::gap);
    }
}
