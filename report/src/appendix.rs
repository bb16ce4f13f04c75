//! The last sections of the page: faults, node logs, history lines and the scenario.

use std::collections::HashSet;

use maud::{Markup, html};

use crate::page::Page;
use crate::records::log_tail;
use crate::shown::{Lines, Shown, seconds};

impl Page<'_> {
    pub fn faults(&self) -> Markup {
        let faults = &self.activity.faults;
        let lost = self.missing.about("faults.jsonl");
        html! {
            @if !faults.is_empty() || lost.is_some() {
                section {
                    h2 { "Faults" }
                    (self.missing.note(&["faults.jsonl"]))
                    details {
                        summary {
                            @match faults.len() + self.activity.omitted {
                                1 => "1 fault, with evidence of its effect",
                                count => { (count) " faults, with evidence of their effects" },
                            }
                        }
                        table {
                            thead { tr { th { "from" } th { "to" } th { "fault" } th { "nodes" } th { "action" } th { "evidence" } } }
                            tbody {
                                @for fault in faults {
                                    tr {
                                        td { (seconds(fault.from * 1_000)) }
                                        td { (seconds(fault.to * 1_000)) }
                                        td { (Shown(&fault.name)) }
                                        td { (Shown(&fault.targets.join(", "))) }
                                        td { (Shown(&fault.description)) }
                                        td { @if fault.effective { (Shown(&fault.evidence.join(" "))) } @else { "none: no effect was observed" } }
                                    }
                                }
                            }
                        }
                        @if self.activity.omitted > 0 { p { (self.activity.omitted) " later faults are omitted." } }
                    }
                }
            }
        }
    }

    pub fn logs(&self) -> Markup {
        let Some((run, manifest)) = self.run else { return html! {} };
        let exited: HashSet<&str> = manifest.exits.iter().map(|exit| exit.node.as_str()).collect();
        html! {
            section {
                h2 { "Node logs" }
                @for node in &manifest.nodes {
                    @let tail = log_tail(run, node);
                    details open[exited.contains(node.as_str())] {
                        summary {
                            (Shown(&manifest.label(node)))
                            @match &tail {
                                Ok(tail) if tail.is_empty() => ": the log is empty",
                                Ok(tail) => { ": the last " (tail.lines().count()) " lines" },
                                Err(why) => { ": the log cannot be read: " (Shown(&why.to_string())) },
                            }
                        }
                        @if let Ok(tail) = &tail { pre { (Lines(tail)) } }
                    }
                }
            }
        }
    }

    pub fn history_lines(&self) -> Markup {
        html! {
            @if !self.records.is_empty() {
                section {
                    h2 { "Lines of the history around the finding" }
                    details #records {
                        summary { (self.records.len()) " lines of history.jsonl" }
                        ol .records {
                            @for (number, text) in &self.records {
                                li value=(number) id=(format!("line-{number}")) { code { (Shown(text)) } }
                            }
                        }
                    }
                }
            }
        }
    }

    pub fn scenario(&self) -> Markup {
        let Some((_, manifest)) = self.run else { return html! {} };
        let text = manifest.scenario.to_toml(&[]);
        html! {
            section {
                h2 { "Scenario" }
                p { "Save it as a file. Then " code { "whitewater run FILE --seed " (manifest.seed) } " repeats the run on another machine." }
                details { summary { "scenario.toml" } pre { (Lines(&text)) } }
            }
        }
    }
}
