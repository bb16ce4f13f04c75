//! The part of the page below the timeline that has each finding's whole evidence.

use checker::invariants::Invariant;
use maud::{Html, html};
use results::evidence::{Evidence, Examined, Wording, event_times};
use results::{CheckVerdict, RunDir, RunVerdict};
use serde_json::Value as Json;

use crate::meaning::disk_model;
use crate::page::{Page, Told};
use crate::shown::{Lines, Shown, folded, seconds};
use crate::{counterexample, cycle};

/// The invariants whose findings show chain hashes.
const COMPARE_HASHES: [Invariant; 4] = [
    Invariant::LogMatching,
    Invariant::LeaderCompleteness,
    Invariant::StateMachineSafety,
    Invariant::SnapshotMatching,
];

impl Page<'_> {
    /// The evidence of the finding that the page is open on, and a list of all findings.
    pub fn evidence(&self) -> Html {
        let violated =
            self.verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
        html! {
            @for (at, told) in self.told.iter().enumerate() {
                section data-finding=(told.anchor) hidden[at > 0] { (self.evidence_of(told)) }
            }
            @for check in violated.filter(|it| !it.is_implied()) {
                @if let Some(rest) = Examined::of(check).and_then(|it| it.rest()) {
                    p .hint { "Not examined by " code { (Shown(&check.name)) } ": " (Shown(&rest)) "." }
                }
            }
            (self.lost_writes())
            (self.stalls())
            @if self.findings.len() > 1 { (self.all_findings()) }
        }
    }

    fn all_findings(&self) -> Html {
        html! {
            section #findings {
                h2 { "All findings" }
                p { "The later ones may be consequences of the first." }
                ol {
                    @for (at, check) in self.findings.iter().enumerate() {
                        @let summary = Wording::of(check).summary;
                        li {
                            code { (Shown(&check.name)) } ": "
                            @match self.told.get(at) {
                                Some(told) => a href={ "#" (told.anchor) } { (Shown(&summary)) },
                                None => (Shown(&summary)),
                            }
                        }
                    }
                }
            }
        }
    }

    fn evidence_of(&self, Told { check, story, .. }: &Told) -> Html {
        let (cited, evidence) = (self.cited(check), Evidence::of(check));
        let sentences = Vec::from_iter(evidence.operations.iter().chain(&evidence.events));
        let has_more = !story.wording.paragraph().contains(&check.detail())
            && story.wording.citation.is_none();
        html! {
            h2 { "Violation: " code { (Shown(&check.name)) } }
            @if cited.is_empty() && !evidence.lines.is_empty() && evidence.cycle.is_empty() {
                p .warning { "No timeline: these operations are no longer in the history." }
            }
            @if check.outside_model {
                p .warning { "The run included explicitly requested faults outside the system's fault model, so this may not be a bug." }
            }
            @if !evidence.cycle.is_empty() {
                h3 { "Dependency cycle: each transaction must precede the next" }
                (cycle::picture(&evidence.cycle, &evidence.edges))
            } @else if !cited.is_empty() {
                (counterexample::picture(&cited, self.marked(check), !self.records.is_empty()))
            }
            @if !sentences.is_empty() {
                details open[story.steps.is_empty()] {
                    summary { "The whole counterexample" }
                    ul { @for sentence in sentences { li { (Shown(sentence)) } } }
                    @if COMPARE_HASHES.iter().any(|it| it.name() == check.name) {
                        p .hint { "A chain hash covers an entry and all earlier ones: if two hashes differ, the logs diverge at or before that index." }
                    }
                }
            }
            @if has_more { details { summary { "The checker's reasoning" } p .reason { (Shown(&check.detail())) } } }
            @if let Some((run, _)) = self.run { (around(&evidence.traces_in(run), &evidence)) }
            details {
                summary { "The evidence as JSON" }
                pre { (Lines(&serde_json::to_string_pretty(&check.evidence).unwrap_or_default())) }
            }
        }
    }

    /// The writes that power loss discarded before the first violation.
    fn lost_writes(&self) -> Html {
        let Some(summary) = self.verdict.stats.get(results::power_loss::KEY) else {
            return html! {};
        };
        let lost = summary["lost"].as_array().into_iter().flatten().filter_map(Json::as_str);
        let content = html! {
            p .hint { "The latest before the violation; see faults.jsonl for earlier ones." }
            ul { @for write in lost { li { code { (Shown(write)) } } } }
            p { (disk_model(summary)) }
        };
        folded("Writes lost to power loss", &content)
    }

    /// Lists the latest faults that were injected at code sites before the first violation.
    fn stalls(&self) -> Html {
        let Some(Json::Array(stalls)) = self.verdict.stats.get(RunVerdict::SITES) else {
            return html! {};
        };
        let content = html! {
            p .hint { "The latest before the violation, which may be unrelated; shrinking finds those that matter." }
            ul { @for stall in stalls.iter().filter_map(Json::as_str) { li { (Shown(stall)) } } }
        };
        folded("Faults at code locations", &content)
    }
}

/// The trace events around a finding, with their times.
fn around(run: &RunDir, evidence: &Evidence) -> Html {
    let times = event_times(run, &Vec::from_iter(evidence.around_places.iter().flatten().cloned()));
    let event = |(at, sentence)| {
        let place = evidence.around_places.get(at).and_then(Option::as_ref);
        (place.and_then(|place| times.get(place).copied()), place, at, sentence)
    };
    let mut events: Vec<(_, _, usize, &String)> =
        evidence.around.iter().enumerate().map(event).collect();
    events.sort_by_key(|&(time, place, ..)| (time.unwrap_or(u64::MAX), place));
    html! {
        @if !events.is_empty() {
            details {
                summary { "Surrounding trace events (" (events.len()) " events)" }
                ol .story {
                    @for (time, _, at, sentence) in events {
                        li .evidence[evidence.events_in_around.contains(&at)] {
                            time { @match time { Some(time) => (seconds(time)), None => "–" } } " "
                            span { (Shown(sentence)) }
                        }
                    }
                }
            }
        }
    }
}
