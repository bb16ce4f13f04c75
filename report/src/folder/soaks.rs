//! The front page, the list of soaks, and the page of a soak.

use maud::{Html, html};

use super::runs::{List, in_progress};
use super::{Content, Link, badge, facts};
use crate::shown::{Shown, truncate};

/// The most failures that a list names for one soak, and their length in characters.
const FAILURES_MAX: usize = 3;
const FAILURE_CHARS: usize = 100;

/// A soak in a list.
#[derive(Clone, Debug)]
pub struct Soak {
    /// Its name, and the URL of its page.
    pub link: Link,
    /// When it began, in UTC.
    pub began: String,
    /// The outcome in its last report; `None` before the first.
    pub outcome: Option<String>,
    /// Whether it had ended by that report.
    pub has_ended: bool,
    /// The number of its runs.
    pub runs: u64,
    /// The number of its runs with a violation.
    pub violations: u64,
    /// The signatures of the failures that keep it from passing.
    pub failures: Vec<String>,
}

/// A row of a soak's table of failures.
#[derive(Clone, Debug)]
pub struct Cause {
    /// Its signature, and whether it is known.
    pub failure: String,
    /// The finding of its first run.
    pub symptom: String,
    /// How many runs had it.
    pub runs: String,
    /// How it compares with earlier soaks, or with the base.
    pub status: String,
    /// Its rates in the last soaks.
    pub rates: Vec<String>,
    /// Its reports and its runs.
    pub links: Vec<Link>,
}

/// The content of the front page.
#[derive(Clone, Debug)]
pub struct Front {
    /// The served folder.
    pub folder: String,
    /// The newest soaks, newest first.
    pub soaks: Vec<Soak>,
    /// The list of all soaks, if there are more.
    pub all_soaks: Option<Link>,
    /// The runs in progress outside soaks.
    pub in_progress: Vec<Link>,
    /// The finished runs.
    pub runs: List,
}

impl Front {
    /// Renders the page.
    pub fn content(&self) -> Content {
        let body = html! {
            h1 { "Results in " (Shown(&self.folder)) }
            @if !self.soaks.is_empty() { h2 { "Soaks, newest first" } (table(&self.soaks)) }
            @if let Some(link) = &self.all_soaks { p { (link) } }
            (in_progress(&self.in_progress))
            (self.runs)
        };
        Content::new(&self.folder, body)
    }
}

/// Renders the list of all soaks.
pub fn all(soaks: &[Soak]) -> Content {
    Content::new("Soaks", html! { h1 { "Soaks, newest first" } (table(soaks)) })
}

/// The content of a soak's page.
#[derive(Clone, Debug)]
pub struct SoakPage {
    /// The soak.
    pub soak: Soak,
    /// When it wrote its last report, in UTC; empty before the first.
    pub reported: String,
    /// Sentences that explain or qualify its outcome.
    pub remarks: Vec<String>,
    /// Its other pages.
    pub links: Vec<Link>,
    /// Its failures.
    pub causes: Vec<Cause>,
    /// Whether the failures are compared with a base build, and not with earlier soaks.
    pub has_base: bool,
    /// Its runs in progress.
    pub in_progress: Vec<Link>,
    /// Its finished runs; `None` for a merge, and for a soak that did not start.
    pub runs: Option<List>,
}

impl SoakPage {
    /// Renders the page.
    pub fn content(&self) -> Content {
        let soak = &self.soak;
        let known = [
            ("began (UTC)", soak.began.clone()),
            ("last report (UTC)", self.reported.clone()),
            ("runs", soak.runs.to_string()),
            ("violations", soak.violations.to_string()),
        ];
        let body = html! {
            h1 { (outcome(soak)) " Soak " (Shown(&soak.link.name)) }
            @for remark in &self.remarks { p .warning { (Shown(remark)) } }
            (facts(&known))
            nav .pages aria-label="Reports" { @for link in &self.links { (link) } }
            @if !self.causes.is_empty() { h2 { "Failures" } (self.causes()) }
            (in_progress(&self.in_progress))
            @if let Some(runs) = &self.runs { (runs) }
        };
        Content::new(&soak.link.name, body)
    }

    fn causes(&self) -> Html {
        let compared = if self.has_base { "compared with the base" } else { "since earlier soaks" };
        html! {
            table #causes .labelled {
                thead { tr { @for name in ["failure", "symptom", "runs", compared, "failure rate", "reports"] { th { (name) } } } }
                tbody {
                    @for cause in &self.causes {
                        tr {
                            td .long { strong { (Shown(&cause.failure)) } }
                            td .long { (Shown(&cause.symptom)) }
                            td data-label="runs" { (Shown(&cause.runs)) }
                            td { (Shown(&cause.status)) }
                            td { @for line in &cause.rates { div { (Shown(line)) } } }
                            td .links { @for link in &cause.links { (link) } }
                        }
                    }
                }
            }
        }
    }
}

fn outcome(soak: &Soak) -> Html {
    html! {
        (badge(soak.outcome.as_deref().unwrap_or("no report")))
        @if soak.outcome.is_some() && !soak.has_ended { " " span .hint { "so far" } }
    }
}

fn table(soaks: &[Soak]) -> Html {
    html! {
        table #soaks .labelled {
            thead { tr { @for name in ["outcome", "began (UTC)", "soak", "runs", "violations", "failures"] { th { (name) } } } }
            tbody {
                @for soak in soaks {
                    tr {
                        td .short { (outcome(soak)) }
                        td .short { (Shown(&soak.began)) }
                        td .long { (soak.link) }
                        td data-label="runs" { (soak.runs) }
                        td data-label="violations" { (soak.violations) }
                        td .long {
                            @for failure in soak.failures.iter().take(FAILURES_MAX) { div { (truncate(failure, FAILURE_CHARS)) } }
                            @if soak.failures.len() > FAILURES_MAX { div { "and " (soak.failures.len() - FAILURES_MAX) " more" } }
                        }
                    }
                }
            }
        }
    }
}
