//! The section of the timeline, and the input of the script that draws it.

use std::collections::BTreeSet;

use maud::{Markup, html};
use serde_json::{Value as Json, json};

use crate::page::{Page, Told};
use crate::shown::Shown;

/// The colours of the timeline, by their names in the style sheet.
const LEGEND: [(&str, &str); 7] = [
    ("fault", "fault"),
    ("leader", "leader"),
    ("soft", "killed or stopped"),
    ("ok", "operation succeeded"),
    ("failed", "failed"),
    ("unknown", "outcome unknown"),
    ("marked", "shows the violation"),
];

impl Page<'_> {
    /// The script's input.
    pub fn data(&self) -> Json {
        let Some(overview) = &self.overview else { return Json::Null };
        let end =
            self.run.and_then(|(_, manifest)| manifest.times.end).map_or(0, |end| end / 1_000);
        let finding = |it: &Told| {
            json!({
                "anchor": it.anchor,
                "found": it.time.map(|ns| ns as f64 / 1e3),
                "steps": it.outline.events,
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
            "span": [overview.span[0].min(end), overview.span[1].max(end)],
            "names": overview.names,
            "keys": overview.keys,
            "clients": overview.clients,
            "activity": self.activity,
            "unit": overview.unit_ns as f64 / 1e3,
            "findings": Vec::from_iter(self.told.iter().map(finding)),
        })
    }

    pub fn timeline(&self) -> Markup {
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
                        p .legend {
                            @for (colour, text) in LEGEND.iter().skip(if self.run.is_some() { 0 } else { 3 }) {
                                span { i style={ "background:var(--" (colour) ")" } {} (text) } " "
                            }
                        }
                        div #whole .whole {
                            noscript { p { "This part needs JavaScript." } }
                        }
                    },
                    None => p .warning { "The history cannot be read: " (Shown(&self.overview_error)) },
                }
            }
        }
    }
}
