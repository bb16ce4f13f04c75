//! The section that shows the merged output of `whitewater logs` around the finding.

use std::collections::{BTreeMap, VecDeque};

use maud::{Markup, html};
use results::marks::RunTimes;
use results::timeline::merged::{self, Entry, Filter, Kind};
use results::{RunDir, RunManifest};

use crate::shown::{seconds, truncate};

const BEFORE_NS: u64 = 2_000_000_000;
const AFTER_NS: u64 = 100_000_000;
/// The maximum number of lines before the finding. The limit applies to each kind of line
/// separately, so that operations do not displace logs and faults.
const BEFORE_MAX: usize = 60;
const AFTER_MAX: usize = 4;
const LINE_CHARS: usize = 400;

pub fn section(run: &RunDir, manifest: &RunManifest, finding_time: u64, check: &str) -> Markup {
    let clock = RunTimes::read(run);
    let times = finding_time.saturating_sub(BEFORE_NS)..=finding_time.saturating_add(AFTER_NS);
    let mut filter = Filter::new(&manifest.nodes, times);
    // Include the client program, under whose name the output of test commands is recorded.
    filter.nodes.push(results::assertions::CLIENT_PROGRAM.into());
    // Omit trace events, because the sequence diagram already shows them.
    filter.kinds.retain(|kind| *kind != Kind::Trace);
    let mut entries = merged::entries(run, &clock, &filter).enumerate().peekable();
    let mut latest: BTreeMap<&str, VecDeque<(usize, Entry)>> = BTreeMap::new();
    while let Some((number, entry)) = entries.next_if(|(_, entry)| entry.time <= Some(finding_time))
    {
        let kept = latest.entry(entry.kind.name()).or_default();
        if kept.len() == BEFORE_MAX {
            kept.pop_front();
        }
        kept.push_back((number, entry));
    }
    let before: BTreeMap<usize, Entry> = latest.into_values().flatten().collect();
    html! {
        details .section {
            summary { h2 { "Logs, faults and operations around the finding" } }
            p .hint {
                "Up to " (BEFORE_MAX) " lines of each kind before it. For all of them: "
                code { "whitewater logs RUN --around finding" }
            }
            @if clock.is_estimated() {
                p .warning { "This run has no time marks: log times are approximate (~), and lines of unknown time are omitted." }
            }
            div .merged tabindex="0" role="group" aria-label="Merged logs" {
                ol {
                    @for entry in before.values() { (line(entry)) }
                    li .found { time { (seconds(finding_time)) } b {} i { "finding" } span { (truncate(check, LINE_CHARS)) } }
                    @for (_, entry) in entries.take(AFTER_MAX) { (line(&entry)) }
                }
            }
        }
    }
}

fn line(entry: &Entry) -> Markup {
    html! {
        li data-kind=(entry.kind.name()) {
            time { @if entry.approximate { "~" } (entry.time.map(seconds).unwrap_or_default()) }
            b { @if let Some(node) = &entry.node { (truncate(node.as_str(), LINE_CHARS)) } }
            i { (entry.kind.name()) }
            span { (truncate(&entry.text.replace('\t', "    "), LINE_CHARS)) }
        }
    }
}
