//! The section that shows the merged output of `whitewater logs` around the finding.

use std::collections::{BTreeMap, VecDeque};

use maud::{Html, html};
use results::marks::RunTimes;
use results::timeline::merged::{self, Entry, Filter, Kind};
use results::{RunDir, RunManifest};

use crate::shown::{seconds, truncate};

const BEFORE_NS: u64 = 2_000_000_000;
const AFTER_NS: u64 = 100_000_000;
/// The maximum number of lines before the finding. The limit applies to each kind of line
/// separately, so that operations do not displace logs and faults.
const BEFORE_MAX: usize = 200;
/// The same for each further finding.
const FURTHER_MAX: usize = 10;
const AFTER_MAX: usize = 4;
const LINE_CHARS: usize = 400;

pub fn section(
    run: &RunDir,
    manifest: &RunManifest,
    finding_time: u64,
    check: &str,
    is_first: bool,
    logs: &Html,
) -> Html {
    let before_max = if is_first { BEFORE_MAX } else { FURTHER_MAX };
    let clock = RunTimes::read(run);
    let times = finding_time.saturating_sub(BEFORE_NS)..=finding_time.saturating_add(AFTER_NS);
    // The script leads to this section only for times of which it omits no line.
    let (mut complete_from, end) = (*times.start(), *times.end());
    let mut filter = Filter::new(&manifest.nodes, times);
    // Include the client program, under whose name the output of test commands is recorded.
    filter.nodes.push(results::assertions::CLIENT_PROGRAM.into());
    // The sequence diagram shows these.
    filter.kinds.retain(|kind| ![Kind::Trace, Kind::Message].contains(kind));
    let mut entries = merged::entries(run, &clock, &filter).enumerate().peekable();
    let mut latest: BTreeMap<&str, VecDeque<(usize, Entry)>> = BTreeMap::new();
    while let Some((number, entry)) = entries.next_if(|(_, entry)| entry.time <= Some(finding_time))
    {
        let kept = latest.entry(entry.kind.name()).or_default();
        if kept.len() == before_max
            && let Some((_, dropped)) = kept.pop_front()
        {
            complete_from = complete_from.max(dropped.time.unwrap_or(0) + 1);
        }
        kept.push_back((number, entry));
    }
    let before: BTreeMap<usize, Entry> = latest.into_values().flatten().collect();
    let after = Vec::from_iter(entries.by_ref().take(AFTER_MAX));
    let complete_to = entries.next().and_then(|(_, omitted)| omitted.time).unwrap_or(end);

    html! {
        details .section {
            summary { h2 { "Logs, faults and operations around the finding" } }
            p .hint {
                "Up to " (before_max) " lines of each kind before it. For all of them: "
                code .command tabindex="0" {
                    (logs) " --around " @if is_first { "finding" } @else { (format!("{:.3}s", finding_time as f64 / 1e9)) }
                }
            }
            @if clock.is_estimated() {
                p .warning { "This run has no time marks: log times are approximate (~), and lines of unknown time are omitted." }
            }
            div .merged id=[is_first.then_some("merged")] tabindex="0" role="group" aria-label="Merged logs" data-spans={ (complete_from) "-" (complete_to) } {
                ol {
                    @for entry in before.values() { (line(entry)) }
                    li .found { time { (seconds(finding_time)) } b {} i { "finding" } span { (truncate(check, LINE_CHARS)) } }
                    @for (_, entry) in &after { (line(entry)) }
                }
            }
        }
    }
}

fn line(entry: &Entry) -> Html {
    html! {
        li data-kind=(entry.kind.name()) data-t=[entry.time] data-line=[entry.line] {
            time { @if entry.approximate { "~" } (entry.time.map_or_default(seconds)) }
            b { @if let Some(node) = &entry.node { (truncate(node.as_str(), LINE_CHARS)) } }
            i { (entry.kind.name()) }
            span { (truncate(&entry.text.replace('\t', "    "), LINE_CHARS)) }
        }
    }
}
