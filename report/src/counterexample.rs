//! The counterexample as SVG: a bar per operation, a row per client.
//!
//! Linearizability depends only on the order of invocations and completions, so the diagram shows
//! only that order. Overlapping bars are concurrent, and a bar's width follows from its label.

use std::collections::BTreeSet;

use maud::{Html, html};

use crate::layout;
use crate::operation::Outcome;
use crate::overview::CitedOp;
use crate::shown::{Shown, seconds, truncate};

/// The maximum number of bars. If a counterexample is longer, only its last operations are drawn.
const BARS_MAX: usize = 40;
/// Sizes in SVG user units, which are pixels unless the diagram is scaled.
const ROW: usize = 46;
const BAR: usize = 26;
const TOP: usize = 8;
const CHAR: usize = 8;
/// The padding of a label, and the least distance between two events.
const PADDING: usize = 18;
const GAP: usize = 14;
/// The longest label, in characters.
const CHARS: usize = 48;

/// The diagram. `marked` is the operation that cannot be linearized. With `has_records`, each bar
/// links to its history line in the page.
pub fn picture(operations: &[&CitedOp], marked: Option<&CitedOp>, has_records: bool) -> Html {
    let omitted = operations.len().saturating_sub(BARS_MAX);
    let operations = &operations[omitted..];
    let marked = marked_index(operations, marked);

    let positions: BTreeSet<u64> =
        operations.iter().flat_map(|op| op.positions).flatten().collect();
    let positions: Vec<u64> = positions.into_iter().collect();
    let rank = |position: u64| positions.binary_search(&position).unwrap_or_default();
    let span = |op: &CitedOp| {
        let begin = op.positions[0].map_or(0, rank);
        (begin, op.positions[1].map_or(positions.len(), rank).max(begin + 1))
    };

    let mut clients: Vec<&str> = Vec::new();
    for op in operations {
        if !clients.contains(&op.client.as_str()) {
            clients.push(&op.client);
        }
    }

    let bars = operations.iter().map(|op| {
        let (begin, end) = span(op);
        (begin, end, label(op).chars().count() * CHAR + PADDING)
    });
    let at = layout::offsets(positions.len(), &bars.collect::<Vec<_>>(), GAP);
    let names = clients.iter().map(|it| it.chars().count()).max().unwrap_or(0) * CHAR + PADDING;
    let width = names + at.last().copied().unwrap_or(0) + GAP;
    let height = TOP * 2 + clients.len() * ROW;

    html! {
        @if omitted > 0 {
            p { "The last " (BARS_MAX) " of " (omitted + BARS_MAX) " operations:" }
        }
        div .scrolls tabindex="0" role="region" aria-label="Timeline of the counterexample" {
            svg .bars viewBox=(format!("0 0 {width} {height}")) width=(width) height=(height)
                role="img" aria-labelledby="bars-title" {
                title id="bars-title" {
                    "Operations of " (clients.len()) " clients in real-time order; also listed below"
                }
                @for (at, client) in clients.iter().enumerate() {
                    line .row x1="0" x2=(width) y1=(TOP + (at + 1) * ROW) y2=(TOP + (at + 1) * ROW) {}
                    text .client x="4" y=(TOP + at * ROW + BAR) { (Shown(client)) }
                }
                @for (number, op) in operations.iter().enumerate() {
                    @let (begin, end) = span(op);
                    (bar(op, number == marked, (names + at[begin], names + at[end]), row_of(op, &clients), has_records))
                }
            }
        }
        p .legend {
            span .key.ok {} " took effect  "
            span .key.failed {} " did not take effect  "
            span .key.unknown {} " outcome unknown  "
            span .key.marked {} " shows the violation"
        }
        p .hint { "Events are in real-time order from left to right; widths are not durations. Overlapping operations are concurrent." }
    }
}

fn row_of(op: &CitedOp, clients: &[&str]) -> usize {
    clients.iter().position(|client| *client == op.client).unwrap_or_default()
}

/// The index of the marked operation, or else of the last one to complete.
fn marked_index(operations: &[&CitedOp], marked: Option<&CitedOp>) -> usize {
    let is_marked = |op: &&CitedOp| marked.is_some_and(|marked| std::ptr::eq(*op, marked));
    let last = || {
        let ends = operations.iter().enumerate().filter(|(_, op)| op.outcome != Outcome::Unknown);
        ends.max_by_key(|(_, op)| op.positions[1]).map_or(0, |(at, _)| at)
    };
    operations.iter().position(is_marked).unwrap_or_else(last)
}

fn bar(
    op: &CitedOp,
    is_marked: bool,
    (x, end): (usize, usize),
    row: usize,
    has_records: bool,
) -> Html {
    let y = TOP + row * ROW + (ROW - BAR) / 2;
    let width = end - x;
    let class = match op.outcome {
        Outcome::Ok => "ok",
        Outcome::Failed => "failed",
        Outcome::Unknown => "unknown",
    };
    html! {
        a href=[has_records.then(|| format!("#line-{}", op.lines[0]))] {
            title { (Shown(&tooltip(op))) }
            g class={ (class) @if is_marked { " marked" } } {
                rect x=(x) y=(y) width=(width) height=(BAR) rx="4" {}
                text x=(x + 8) y=(y + 18) { (label(op)) }
                @if is_marked { text .mark x=(x + width - 4) y=(y - 4) text-anchor="end" { "▼ anomaly" } }
            }
        }
    }
}

/// The text of a bar, such as `read → 94`.
fn label(op: &CitedOp) -> String {
    let name = op.f.as_str();
    let sign = if matches!(name, "read" | "r" | "get" | "dequeue") { " → " } else { " " };
    let value = match op.outcome {
        Outcome::Unknown if sign == " → " => "?",
        _ => &op.value,
    };
    // A long value is omitted instead of cut, because the list below the diagram has it.
    match format!("{name}{sign}{value}") {
        whole if whole.chars().count() <= CHARS => truncate(&whole, CHARS).into_owned(),
        _ => format!("{} (line {})", truncate(name, CHARS), op.lines.first().unwrap_or(&0)),
    }
}

/// The tooltip of a bar.
fn tooltip(op: &CitedOp) -> String {
    let ended = match op.outcome {
        Outcome::Ok => "took effect",
        Outcome::Failed => "did not take effect",
        Outcome::Unknown => "has an unknown outcome",
    };
    let when = match op.times {
        [Some(began), Some(ended)] => {
            format!(", from {} to {}", seconds(began), seconds(ended))
        }
        [Some(began), None] => format!(", from {}", seconds(began)),
        _ => String::new(),
    };
    let value = if op.value.is_empty() { String::new() } else { format!(": {}", op.value) };
    format!("{}: {}{value}{when}; {ended}", op.client, op.name_and_key)
}
