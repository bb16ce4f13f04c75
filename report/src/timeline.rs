//! The section of the timeline, and the input of the script that draws it.

use std::collections::BTreeSet;

use maud::{Html, html};
use results::marks::RunTimes;
use serde_json::{Value as Json, json};

use crate::activity::{Fault, Node, Span};
use crate::overview::Overview;
use crate::page::{Page, Told};
use crate::shown::Shown;

impl Page<'_> {
    /// The script's input.
    pub fn data(&self) -> Json {
        let Some(overview) = &self.overview else { return Json::Null };
        let finding = |it: &Told| {
            json!({
                "anchor": it.anchor,
                "found": it.story.time.map(|ns| ns as f64 / 1e3),
                "steps": it.story.steps,
                "cited": BTreeSet::from_iter(self.cited(&it.check).iter().filter_map(|op| op.at)),
                "marked": self.marked(&it.check).and_then(|op| op.at),
            })
        };
        json!({
            "count": overview.count,
            "texts": overview.texts,
            "cells": overview.cells.count,
            "history": overview.span,
            "hasTimes": overview.has_times,
            "span": self.span(overview),
            "names": overview.names,
            "keys": overview.keys,
            "clients": overview.clients,
            "nodeNames": overview.nodes,
            "activity": { "faults": self.shown_faults(overview), "nodes": self.shown_nodes(overview) },
            "unit": overview.unit_ns as f64 / 1e3,
            "findings": Vec::from_iter(self.told.iter().map(finding)),
        })
    }

    fn shown_faults<'a>(&'a self, overview: &'a Overview) -> &'a [Fault] {
        if self.run.is_some() { self.activity.shown_faults() } else { &overview.faults }
    }

    /// The nodes, with the outages that no fault explains, such as those after crashes.
    fn shown_nodes(&self, overview: &Overview) -> Vec<Node> {
        let mut nodes = self.activity.nodes.clone();
        let Some((run, _)) = self.run else { return nodes };
        let (clock, [_, end]) = (RunTimes::read(run), self.span(overview));
        // Exits from the last operation on are the end of the run, unless they are the finding.
        let found = self.told.iter().filter_map(|it| it.story.time);
        let latest = found.fold(overview.span[1].saturating_sub(1) * 1_000, u64::max);

        for node in nodes.iter_mut().filter(|_| !clock.is_estimated()) {
            let id = node.name.as_str().into();
            let mut lifetimes = clock.lifetimes(&id).peekable();
            while let Some((_, _, exit)) = lifetimes.next() {
                let Some(from) = exit.filter(|it| *it <= latest).map(|ns| ns / 1_000) else {
                    continue;
                };
                let to = lifetimes.peek().map_or(end, |(_, start, _)| start / 1_000);
                if from < to && !node.outages.iter().any(|it| (it.from..=it.to).contains(&from)) {
                    node.outages.push(Span::outage(from, to, "down"));
                }
            }
        }
        nodes
    }

    /// The times that the timeline covers, in microseconds. A finding or a fault may precede the
    /// first operation, or follow the last.
    fn span(&self, overview: &Overview) -> [u64; 2] {
        let mut times = Vec::from(overview.span);
        for told in &self.told {
            let steps = told.story.steps.iter().map(|it| it.time);
            times.extend(
                steps.chain(told.story.time).flat_map(|ns| [ns / 1_000, ns.div_ceil(1_000)]),
            );
        }
        if overview.omitted == [0, 0] {
            times.extend(overview.faults.iter().flat_map(|it| [it.from, it.to]));
            if let Some((_, manifest)) = self.run {
                times.extend([0, manifest.times.end.unwrap_or(0) / 1_000]);
            }
        }
        [times.iter().min(), times.iter().max()].map(|time| time.copied().unwrap_or(0))
    }

    /// The kinds of bars that the timeline has, by their classes in the style sheet.
    fn legend(&self, overview: &Overview) -> Html {
        let nodes = self.shown_nodes(overview);
        let has_cited = self.told.iter().any(|it| !self.cited(&it.check).is_empty());
        let kinds = [
            ("cited", "cited by the finding", has_cited),
            ("ok", "succeeded", true),
            ("failed", "failed", true),
            ("unknown", "outcome unknown", true),
            ("fault", "fault", !self.shown_faults(overview).is_empty()),
            ("leader", "leader", nodes.iter().any(|it| !it.leads.is_empty())),
            ("down", "node down", nodes.iter().any(|it| !it.outages.is_empty())),
        ];
        html! {
            p .legend {
                @for (class, text, is_shown) in kinds {
                    @if is_shown { span { i class=(class) {} (text) } " " }
                }
            }
        }
    }

    pub fn timeline(&self) -> Html {
        html! {
            section aria-label="Timeline" {
                (self.missing.note(&["history.jsonl", "faults.jsonl"]))
                @match &self.overview {
                    Some(overview) => {
                        @if overview.omitted != [0, 0] {
                            p .hint {
                                "The page has " (overview.count) " operations; " (overview.omitted[0])
                                " before and " (overview.omitted[1]) " after them are omitted."
                            }
                        }
                        @if overview.shared_rows > 0 {
                            p .hint {
                                "There are more clients than rows: " (overview.shared_rows) " of them share rows with idle clients."
                            }
                        }
                        @if overview.origin_seconds > 0 {
                            p .hint { "Times on this page are those of the file, minus " (overview.origin_seconds) " s." }
                        }
                        @if self.run.is_some() { p #logs-command hidden { (self.next.logs()) } }
                        div #whole .whole {
                            (self.legend(overview))
                            noscript { p { "This part needs JavaScript." } }
                        }
                    },
                    None => p .warning { "The history cannot be read: " (Shown(&self.overview_error)) },
                }
            }
        }
    }
}
