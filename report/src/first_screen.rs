//! The top of the page: the story of one finding, or else the verdict and what it leaves out.

use maud::{Html, html};
use results::evidence::{Evidence, sentence};
use results::{CheckVerdict, Overall};

use crate::meaning::meaning;
use crate::page::{Page, Told, is_running};
use crate::shown::{Lines, Prose, Shown};
use crate::story::{Received, Story, seconds};
use crate::{sequence, untested};

/// A longer headline, such as a panic that dumps a log, gets smaller type and scrolls.
const LONG_HEADLINE_BYTES: usize = 300;
const UNDECIDED_MAX: usize = 3;

impl Page<'_> {
    pub fn top(&self) -> Html {
        let verdict = self.verdict;
        html! {
            header {
                @if let Some(name) = self.run.and_then(|(_, it)| it.system_name.as_ref()) {
                    p .hint { "System: " (Shown(name)) }
                }
                @if self.next.is_scenario { p .hint { "This is the shrunk run." } }
                p .verdict.(verdict.verdict.as_str()) { (verdict.verdict.as_str()) }
                @for (at, told) in self.told.iter().enumerate() {
                    article .finding id=(told.anchor) data-finding=(told.anchor) hidden[at > 0] {
                        (story(&told.story))
                        (received(told))
                        (self.neighbours(at))
                    }
                }
                @if self.told.is_empty() {
                    h1 { (Shown(&self.headline())) }
                    @if verdict.verdict == Overall::Valid { (self.untested()) }
                    @if verdict.verdict == Overall::Unknown && !is_running(verdict) { (self.undecided()) }
                }
                @for failure in &verdict.harness_failures {
                    p .warning { "Harness failure while " (Shown(&failure.during)) ": " (Shown(&failure.reason)) }
                }
                @if self.is_partial {
                    p .warning { "This page is incomplete: the budget ran out, or a signal arrived, before all records were read." }
                }
                (self.missing.list())
            }
        }
    }

    /// What came before a finding, and how many came after it.
    fn neighbours(&self, at: usize) -> Html {
        let Told { anchor, story, .. } = &self.told[0];
        let others = self.findings.len() - 1;
        html! {
            @if at > 0 {
                p .hint {
                    "It may have the same cause as the run's first finding"
                    @if let Some(time) = story.time { ", at " (seconds(time)) }
                    ": " a href={ "#" (anchor) } { (Shown(&story.wording.summary)) }
                }
            } @else if others > 0 {
                p .hint {
                    "The run has " a href="#findings" {
                        (others) @if others == 1 { " further finding" } @else { " further findings" }
                    } "."
                }
            }
        }
    }

    fn untested(&self) -> Html {
        let lines = untested::lines(self.verdict, self.run.map(|(_, manifest)| manifest));
        html! {
            @if !lines.is_empty() {
                p { "Not tested:" }
                ul .untested { @for line in &lines { li { (Shown(line)) } } }
            }
        }
    }

    /// Why the first checks could not decide, and what would help.
    fn undecided(&self) -> Html {
        let checks = self.verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Unknown);
        html! {
            @for check in checks.filter(|it| !it.is_implied()).take(UNDECIDED_MAX) {
                p .reason tabindex="0" { code { (Shown(check.label())) } ": " (Prose(&check.reason)) }
                @if let Some(advice) = Evidence::of(check).to_do { p { (Prose(&sentence(&advice))) } }
            }
        }
    }

    /// A verdict without findings in one sentence.
    fn headline(&self) -> String {
        let with = |wanted| self.verdict.checks.iter().filter(move |it| it.verdict == wanted);
        match self.verdict.verdict {
            Overall::Violation => "A check found a violation.".to_owned(),
            Overall::Valid => match with(CheckVerdict::Valid).count() {
                1 => "No violation: 1 check held.".to_owned(),
                count => format!("No violation: {count} checks held."),
            },
            Overall::Unknown if is_running(self.verdict) => {
                "The run is still in progress.".to_owned()
            }
            Overall::Unknown => {
                match with(CheckVerdict::Unknown).next().map(|it| (it, meaning(&it.name))) {
                    Some((_, Some(meaning))) => format!("It is not known {}.", meaning.question),
                    Some((check, None)) => format!("The check {} could not decide.", check.name),
                    None => "Nothing could be checked.".to_owned(),
                }
            }
            Overall::HarnessFailure => {
                "Harness failure. This is not a finding about the system under test.".to_owned()
            }
        }
    }
}

/// The link to the message before a wrong step or a crash.
fn received(told: &Told) -> Html {
    let Some(Received { message, .. }) = &told.received else { return html! {} };
    let (source, node) = (Shown(&message.record.src), Shown(&message.record.dest));
    let link = html! { a href={ "#" (sequence::anchor(message)) } { (Shown(&message.content())) } };
    html! {
        p .hint {
            @if told.story.before_exit.is_some() {
                "The last message to reach " (node) ", which it may not have read, was " (link)
            } @else {
                "Before its wrong step, " (node) " had received " (link)
            }
            " from " (source) "."
        }
    }
}

fn story(story: &Story) -> Html {
    let Story { wording, rule, advice, steps, .. } = story;
    let hints = Vec::from_iter(rule.iter().chain(advice).cloned().chain(story.omission()));
    let is_long = wording.summary.len() > LONG_HEADLINE_BYTES;
    html! {
        h1 class=[is_long.then_some("long")] tabindex=[is_long.then_some(0)] { (Prose(&sentence(&wording.summary))) }
        @if !wording.detail.is_empty() {
            p .reason tabindex="0" { (Shown(&sentence(&wording.detail))) }
        }
        @if !wording.quotation.is_empty() {
            pre .stack tabindex="0" { (Lines(&wording.quotation.join("\n"))) }
        }
        @if !steps.is_empty() {
            ol .outline {
                @for step in steps {
                    li class=[step.is_evidence.then_some("evidence")] { "At " (seconds(step.time)) ", " (Shown(&sentence(&step.text))) }
                }
            }
        }
        @if !hints.is_empty() { p .hint { (Prose(&hints.join(" "))) } }
    }
}
