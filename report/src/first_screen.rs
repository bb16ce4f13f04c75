//! The top of the page: the verdict in a sentence, and what led there.

use maud::{Markup, html};
use results::evidence::Evidence;
use results::{Check, CheckVerdict, Overall};

use crate::expected::has_proof;
use crate::meaning::{headline, meaning};
use crate::outline::seconds;
use crate::page::{Page, is_running};
use crate::shown::{Lines, Shown, truncate};

/// The longest headline that is taken from a check's reason or from a log, in characters.
const HEADLINE_CHARS: usize = 200;

/// A crash or an alarm, in the product's own words.
struct Quotation {
    headline: String,
    /// The lines that follow them in the log, such as a stack.
    below: Vec<String>,
}

impl Quotation {
    fn of(check: &Check) -> Option<Quotation> {
        let evidence = Evidence::of(check);
        let record = evidence.records().first().filter(|_| check.headline().is_none())?;
        let node = record.node.as_ref()?;

        if record.status.is_empty() {
            let said = [&record.text, &record.message].into_iter().find(|it| !it.is_empty())?;
            let verb = if record.text.is_empty() { "failed an assertion" } else { "logged" };
            let headline = format!("{node} {verb}: {}", truncate(said, HEADLINE_CHARS));
            return Some(Quotation { headline, below: record.stacks.clone() });
        }

        // The reason ends with the status, and with the line of the log that the judge has chosen.
        let said = check.reason.split_once(&format!(": {}: ", record.status)).map(|it| it.1);
        let start = said.map(|it| it.split('…').next().unwrap_or(it));
        let line = start.and_then(|start| record.log_tail.iter().position(|it| it.contains(start)));
        Some(Quotation {
            headline: format!(
                "{node} crashed: {}",
                truncate(said.unwrap_or(&record.status), HEADLINE_CHARS)
            ),
            below: record.log_tail[line.unwrap_or(0)..].to_vec(),
        })
    }
}

impl Page<'_> {
    pub fn top(&self) -> Markup {
        let (verdict, first) = (self.verdict, self.findings.first());
        let stack = first.and_then(Quotation::of).map(|it| it.below).filter(|it| !it.is_empty());

        html! {
            header {
                p .verdict.(verdict.verdict.as_str()) { (verdict.verdict.as_str()) }
                h1 { (Shown(&self.headline())) }
                @if let Some(stack) = stack {
                    pre .stack { (Lines(&stack.join("\n"))) }
                } @else if let Some(check) = first.filter(|it| !has_proof(it)) {
                    (self.reason(check))
                    @if let Some(expected) = meaning(&check.name).map(|it| it.expected).filter(|it| !it.is_empty()) {
                        p .hint { "Expected: " (expected) "." }
                    }
                }
                @for failure in &verdict.harness_failures {
                    p .warning { "Harness failure while " (Shown(&failure.during)) ": " (Shown(&failure.reason)) }
                }
                @if self.is_partial {
                    p .warning { "This page is incomplete: the budget ran out, or a signal arrived, before all records were read." }
                }
                (self.missing.list())
                (self.sentences())
            }
        }
    }

    /// Whether the top of the page has the reason of this finding.
    pub(crate) fn has_reason_on_top(&self, check: &Check) -> bool {
        let has_stack = Quotation::of(check).is_some_and(|it| !it.below.is_empty());
        self.findings.first() == Some(check) && !has_proof(check) && !has_stack
    }

    fn sentences(&self) -> Markup {
        html! {
            @if let Some(outline) = self.told.first().map(|it| &it.outline).filter(|it| !it.events.is_empty()) {
                ol .outline {
                    @for event in &outline.events {
                        li { "At " (seconds(event.time)) ", " (Shown(&event.text)) "." }
                    }
                }
                @match outline.other_faults {
                    0 => {},
                    1 => p .hint { "One other fault preceded the finding." },
                    count => p .hint { (count) " other faults preceded the finding." },
                }
            }
        }
    }

    /// The verdict in one sentence.
    pub fn headline(&self) -> String {
        let undecided = self.verdict.checks.iter().find(|it| it.verdict == CheckVerdict::Unknown);
        match (self.verdict.verdict, self.findings.first()) {
            (Overall::Violation, None) => "A check found a violation.".to_owned(),
            (Overall::Violation, Some(check)) => match (Quotation::of(check), headline(check)) {
                (Some(quotation), _) => quotation.headline,
                (None, Some(headline)) => headline.to_owned(),
                (None, None) => truncate(&check.reason, HEADLINE_CHARS).into_owned(),
            },
            (Overall::Valid, _) => "All applicable checks passed.".to_owned(),
            (Overall::Unknown, _) if is_running(self.verdict) => {
                "The run is still in progress.".to_owned()
            }
            (Overall::Unknown, _) => match undecided.map(|it| (it, meaning(&it.name))) {
                Some((_, Some(meaning))) => format!("It is not known {}.", meaning.question),
                Some((check, None)) => format!("The check {} could not decide.", check.name),
                None => "Nothing could be checked.".to_owned(),
            },
            (Overall::HarnessFailure, _) => {
                "Harness failure. This is not a finding about the system under test.".to_owned()
            }
        }
    }
}
