//! The terminal output of `--base`, which compares a build with an older one.
//!
//! Each failure is labelled by the evidence that the change caused it: `introduced` (shown by a
//! statistical test), `lead` (probable), `doubt` (little evidence), `in base` (the older build has
//! it too) or `uncompared` (that build had no fair chance to show it). The rules are in
//! docs/internals/triage.md#comparing-builds.

use std::path::Path;

use judge::triage::attribution::Standing;
use search::change::report::{Fact, Report};
use search::soak::reports::change::{ChangeSummary, DESCRIBED_MAX};

use super::output::{BOLD, RED, YELLOW};
use super::text::{Page, plain};
use super::verdict_text::TEXT_AT;

fn heading(page: &mut Page, standing: Standing, text: &str) {
    let label = match standing {
        Standing::Introduced => (RED, "introduced"),
        Standing::Lead => (RED, "probable"),
        Standing::Uncompared => (YELLOW, "uncompared"),
        Standing::Doubt => (YELLOW, "unconfirmed"),
        Standing::InBase => (BOLD, "in base"),
    };
    page.item(0, label, TEXT_AT, text);
}

pub fn report(page: &mut Page, report: &Report<'_>) {
    heading(page, report.standing, &report.title());
    for Fact { label, text, is_code } in report.facts() {
        match is_code {
            true => page.line(format!("{BOLD}{label:TEXT_AT$}{BOLD:#}{}", plain(&text))),
            false => page.item(0, (BOLD, label), TEXT_AT, &text),
        }
    }
}

pub fn summary(page: &mut Page, change: &ChangeSummary, folder: &Path) {
    page.item(0, (BOLD, "change"), TEXT_AT, &change.verdict);
    for failure in &change.failures {
        let text = format!("{} ({})", failure.signature.masked(), failure.evidence());
        heading(page, failure.standing, &text);
    }
    change.unreached().iter().for_each(|it| page.item(0, (YELLOW, "unreached"), TEXT_AT, it));

    for described in change.reports(folder).take(DESCRIBED_MAX) {
        page.gap();
        report(page, &described);
    }
    page.gap();
}
