//! The last sections of the page: faults, node logs, history lines and the scenario.

use maud::{Html, html};
use results::marks::RunTimes;

use crate::page::Page;
use crate::records::log_tail;
use crate::shown::{Lines, Shown, seconds};

impl Page<'_> {
    pub fn faults(&self) -> Html {
        let faults = self.activity.shown_faults();
        let omitted = self.activity.faults.len() - faults.len();
        let lost = self.missing.about("faults.jsonl");
        html! {
            @if !faults.is_empty() || lost.is_some() {
                details .section {
                    summary { h2 { "Faults, with evidence of their effects" } }
                    (self.missing.note(&["faults.jsonl"]))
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
                    @if omitted > 0 { p { (omitted) " later faults are omitted." } }
                }
            }
        }
    }

    pub fn logs(&self) -> Html {
        let Some((run, manifest)) = self.run else { return html! {} };
        let clock = RunTimes::read(run);
        let mut tails =
            Vec::from_iter(manifest.nodes.iter().map(|it| (it, log_tail(run, &clock, it))));
        tails.retain(|(_, tail)| !tail.as_ref().is_ok_and(String::is_empty));

        html! {
            @if !tails.is_empty() {
                details .section {
                    summary { h2 { "Node logs" } }
                    @for (node, tail) in &tails {
                        h3 {
                            (Shown(&manifest.label(node)))
                            @match tail {
                                Ok(tail) => { ": the last " (tail.lines().count()) " lines" },
                                Err(why) => { ": the log cannot be read: " (Shown(&why.to_string())) },
                            }
                        }
                        @if let Ok(tail) = tail { pre { (Lines(tail)) } }
                    }
                }
            }
        }
    }

    pub(crate) fn history_lines(&self) -> Html {
        html! {
            @if !self.records.is_empty() {
                details #records .section {
                    summary { h2 { "Lines of the history around the finding" } }
                    ol .records {
                        @for (number, text) in &self.records {
                            li value=(number) id=(format!("line-{number}")) { code { (Shown(text)) } }
                        }
                    }
                }
            }
        }
    }

    pub fn scenario(&self) -> Html {
        let Some((_, manifest)) = self.run else { return html! {} };
        let text = manifest.scenario.to_toml(&[]);
        html! {
            details .section {
                summary { h2 { "Scenario" } }
                p { "Save it as a file. Then " code .command tabindex="0" { "whitewater run FILE --seed " (manifest.seed) } " repeats the run on another machine." }
                pre { (Lines(&text)) }
            }
        }
    }
}
