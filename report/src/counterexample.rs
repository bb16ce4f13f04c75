//! The counterexample as a picture: a bar for each operation, a row for each client.
//!
//! Only the order of beginnings and ends matters for the answer, so the picture shows nothing else: bars that overlap
//! ran at the same time, and the widths follow from the texts.

use std::collections::BTreeSet;

use maud::{Markup, html};

use crate::layout;
use crate::operation::Ended;
use crate::overview::Picked;
use crate::shown::{Shown, first, seconds};

/// Operations in the picture; of more the last ones are shown.
const BARS_MAX: usize = 40;
/// Sizes in units of the picture, which are pixels where it is not scaled.
const ROW: usize = 46;
const BAR: usize = 26;
const TOP: usize = 8;
const CLIENT: usize = 96;
const CHAR: usize = 8;
/// Beside the text in a bar, and between two events.
const PADDING: usize = 18;
const GAP: usize = 14;
/// Characters of an operation in its bar.
const CHARS: usize = 26;

/// The picture. `marked`: the operation whose answer does not fit. `has_records`: whether the page has the lines of
/// the history, to which the bars then lead.
pub fn picture(operations: &[&Picked], marked: Option<&Picked>, has_records: bool) -> Markup {
    let left_out = operations.len().saturating_sub(BARS_MAX);
    let operations = &operations[left_out..];
    let marked = marked_one(operations, marked);
    let places: BTreeSet<u64> = operations.iter().flat_map(|one| one.places).flatten().collect();
    let places: Vec<u64> = places.into_iter().collect();
    let rank = |place: u64| places.binary_search(&place).unwrap_or_default();
    let span = |one: &Picked| {
        let begin = one.places[0].map_or(0, rank);
        (begin, one.places[1].map_or(places.len(), rank).max(begin + 1))
    };
    let mut clients: Vec<&str> = Vec::new();
    for one in operations {
        if !clients.contains(&one.client.as_str()) {
            clients.push(&one.client);
        }
    }
    let bars = operations.iter().map(|one| {
        let (begin, end) = span(one);
        (begin, end, label(one).chars().count() * CHAR + PADDING)
    });
    let at = layout::places(places.len(), &bars.collect::<Vec<_>>(), GAP);
    let width = CLIENT + at.last().copied().unwrap_or(0) + GAP;
    let height = TOP * 2 + clients.len() * ROW;
    html! {
        @if left_out > 0 {
            p { "The last " (BARS_MAX) " of " (left_out + BARS_MAX) " operations:" }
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
                @for (number, one) in operations.iter().enumerate() {
                    @let (begin, end) = span(one);
                    (bar(one, number == marked, (CLIENT + at[begin], CLIENT + at[end]), row_of(one, &clients), has_records))
                }
            }
        }
        p .legend {
            span .key.ok {} " took effect  "
            span .key.failed {} " did not take effect  "
            span .key.unknown {} " outcome unknown  "
            span .key.marked {} " cannot be linearized: no legal order gives this result"
        }
        p .hint { "Events are in real-time order from left to right; widths are not durations. Overlapping operations are concurrent." }
    }
}

fn row_of(one: &Picked, clients: &[&str]) -> usize {
    clients.iter().position(|client| *client == one.client).unwrap_or_default()
}

/// Which one is marked; if it is not known, the last to end.
fn marked_one(operations: &[&Picked], marked: Option<&Picked>) -> usize {
    let is_it = |one: &&Picked| marked.is_some_and(|marked| std::ptr::eq(*one, marked));
    let last = || {
        let ends = operations.iter().enumerate().filter(|(_, one)| one.ended != Ended::Unknown);
        ends.max_by_key(|(_, one)| one.places[1]).map_or(0, |(at, _)| at)
    };
    operations.iter().position(is_it).unwrap_or_else(last)
}

fn bar(
    one: &Picked,
    is_marked: bool,
    (x, end): (usize, usize),
    row: usize,
    has_records: bool,
) -> Markup {
    let y = TOP + row * ROW + (ROW - BAR) / 2;
    let width = end - x;
    let class = match one.ended {
        Ended::Ok => "ok",
        Ended::Failed => "failed",
        Ended::Unknown => "unknown",
    };
    html! {
        a href=[has_records.then(|| format!("#line-{}", one.lines[0]))] {
            title { (Shown(&sentence(one))) }
            g class={ (class) @if is_marked { " marked" } } {
                rect x=(x) y=(y) width=(width) height=(BAR) rx="4" {}
                text x=(x + 8) y=(y + 18) { (label(one)) }
                @if is_marked { text .mark x=(x + width - 4) y=(y - 4) text-anchor="end" { "▼ anomaly" } }
            }
        }
    }
}

/// What stands in the bar, such as `read → 94`.
fn label(one: &Picked) -> String {
    let name = one.f.as_str();
    let sign = if matches!(name, "read" | "r" | "get" | "dequeue") { " → " } else { " " };
    let value = match one.ended {
        Ended::Unknown if sign == " → " => "?",
        _ => &one.value,
    };
    first(&format!("{name}{sign}{value}"), CHARS).into_owned()
}

/// The operation in words.
pub fn sentence(one: &Picked) -> String {
    let ended = match one.ended {
        Ended::Ok => "took effect",
        Ended::Failed => "did not take effect",
        Ended::Unknown => "has an unknown outcome",
    };
    let when = match one.times {
        [Some(began), Some(ended)] => {
            format!(", from {} to {}", seconds(began), seconds(ended))
        }
        [Some(began), None] => format!(", from {}", seconds(began)),
        _ => String::new(),
    };
    let value = if one.value.is_empty() { String::new() } else { format!(": {}", one.value) };
    format!("{}: {}{value}{when}; {ended}", one.client, one.called)
}
