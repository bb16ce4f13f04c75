//! The front page, the list of soaks, and the page of a soak.

use maud::{Html, html};

use super::runs::{List, in_progress};
use super::{Content, Link, badge, facts};
use crate::shown::{Shown, truncate};

/// The most failures that a list names for one soak, and their length in characters.
const FAILURES_MAX: usize = 3;
const FAILURE_CHARS: usize = 100;

/// How far a soak has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It has reported recently.
    Running,
    /// It has not ended, and no longer reports.
    Silent {
        /// The time of its last report, in UTC.
        since: String,
    },
    /// Its outcome is final.
    Ended,
}

/// A soak in a list.
#[derive(Clone, Debug)]
pub struct Soak {
    /// Its name, and the URL of its page.
    pub link: Link,
    /// When it began, in UTC.
    pub began: String,
    /// The outcome in its last report; `None` before the first.
    pub outcome: Option<String>,
    /// Whether that report is its last.
    pub state: State,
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
    /// The runs of each failure that has no row, and followed this one.
    pub later: Vec<Link>,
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
    /// The time or the runs that it has left; empty unless it is running.
    pub left: String,
    /// What it has tested, as names and values.
    pub tested: Vec<(String, String)>,
    /// What it has not.
    pub untested: Vec<String>,
    /// The accepted failures that share one row of `causes`.
    pub accepted: Vec<Cause>,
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
            ("left", self.left.clone()),
            (
                if soak.state == State::Ended { "runs" } else { "runs until then" },
                soak.runs.to_string(),
            ),
            ("violations", soak.violations.to_string()),
        ];
        let body = html! {
            h1 { (outcome(soak)) " Soak " (Shown(&soak.link.name)) }
            @if let State::Silent { since } = &soak.state {
                p .warning { "It has not reported since " (Shown(since)) " UTC, so it was killed or it hangs. Its command resumes it." }
            }
            @for remark in &self.remarks { p .warning { (Shown(remark)) } }
            (facts(&known))
            nav .pages aria-label="Reports" { @for link in &self.links { (link) } }
            @if !self.causes.is_empty() { h2 { "Failures" } (self.table("causes", &self.causes)) }
            @if !self.accepted.is_empty() {
                details { summary { "The accepted failures" } (self.table("accepted", &self.accepted)) }
            }
            @if !self.tested.is_empty() {
                h2 { "Tested" }
                (facts(&Vec::from_iter(self.tested.iter().map(|(name, value)| (name.as_str(), value.clone())))))
            }
            @if !self.untested.is_empty() {
                h3 { "Not tested" } ul .untested { @for line in &self.untested { li { (Shown(line)) } } }
            }
            (in_progress(&self.in_progress))
            @if let Some(runs) = &self.runs { (runs) }
        };
        Content::new(&soak.link.name, body)
    }

    fn table(&self, id: &str, causes: &[Cause]) -> Html {
        let compared = if self.has_base { "compared with the base" } else { "since earlier soaks" };
        html! {
            table #(id) .causes .labelled {
                thead { tr { @for name in ["failure", "symptom", "runs", compared, "failure rate", "reports"] { th { (name) } } } }
                tbody {
                    @for cause in causes {
                        tr {
                            td .long { strong { (Shown(&cause.failure)) } }
                            td .long {
                                (Shown(&cause.symptom))
                                @if !cause.later.is_empty() {
                                    details { summary { "Runs with its later failures" } @for link in &cause.later { div { (link) } } }
                                }
                            }
                            td data-label="runs" { (Shown(&cause.runs)) }
                            td .news[["new", "back"].iter().any(|it| cause.status.starts_with(it))] { (Shown(&cause.status)) }
                            td data-label=[(!cause.rates.is_empty()).then_some("rate")] { @for line in &cause.rates { div { (Shown(line)) } } }
                            td .links { @for link in &cause.links { (link) } }
                        }
                    }
                }
            }
        }
    }
}

fn outcome(soak: &Soak) -> Html {
    let outcome = soak.outcome.as_deref().unwrap_or_default();
    let state = match soak.state {
        State::Running => "running",
        State::Silent { .. } => "unfinished",
        State::Ended => return badge(outcome),
    };
    // Only a failure is certain before the end.
    html! { (badge(state)) @if outcome == "failed" { " " (badge(outcome)) } }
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
