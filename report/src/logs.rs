//! The page of logs with state lines: each violation, with the nodes' logs and terms around it.

use std::collections::{BTreeMap, BTreeSet};

use checker::invariants::Focus;
use maud::{Html, html};
use protocol::NodeId;
use protocol::trace::ChainHash;
use results::evidence::Evidence;
use results::{Check, RunVerdict};

use crate::folder::document;
use crate::shown::Shown;

/// The golden angle, by which the hues of successive terms differ. No hue recurs.
const HUE_STEP: usize = 137;

/// The logs and terms of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Picture {
    /// The cluster's name, which may be empty.
    pub title: String,
    /// The violation that it shows.
    pub finding: Option<Check>,
    /// The columns to mark.
    pub focus: Focus,
    /// Logs at the cited lines, and at the end.
    pub logs: Vec<LogRow>,
    /// What each node did in each term.
    pub terms: BTreeMap<NodeId, BTreeMap<u64, Term>>,
}

/// A part of a node's log at one line.
#[derive(Clone, Debug, Default)]
pub struct LogRow {
    /// The node and the line.
    pub title: String,
    /// The term of each entry, by index.
    pub entries: BTreeMap<u64, u64>,
    /// The hash of the marked entry, by index.
    pub hashes: BTreeMap<u64, ChainHash>,
    /// The commit index.
    pub commit: u64,
    /// The last index of the snapshot.
    pub snapshot: u64,
}

/// What a node did in a term.
#[derive(Clone, Debug, Default)]
pub struct Term {
    /// It led the term.
    pub leads: bool,
    /// The candidates that it voted for.
    pub votes: Vec<NodeId>,
    /// It restarted in the term.
    pub has_restart: bool,
}

/// Renders the page.
pub fn page(verdict: &RunVerdict, pictures: &[Picture]) -> String {
    let word = verdict.verdict.as_str();
    let content = html! {
        p .verdict .(word) { (word) }
        h1 { "Raft logs" }
        @for picture in pictures { (section(picture)) }
        h2 { "Checks" }
        table {
            @for check in &verdict.checks {
                @let word = check.verdict.as_str();
                tr {
                    td { code { (Shown(&check.name)) } }
                    td { span .verdict .(word) { (word) } }
                    td { (Shown(&check.reason)) }
                }
            }
        }
    };
    document("Raft logs · whitewater", &content)
}

fn section(picture: &Picture) -> Html {
    html! {
        @if let Some(check) = &picture.finding {
            h2 { (Shown(&check.name)) }
            p .reason { (Shown(&check.reason)) }
            ul { @for line in &Evidence::of(check).events { li { code { (Shown(line)) } } } }
        } @else {
            h2 { "The last lines " (Shown(&picture.title)) }
        }
        @if !picture.logs.is_empty() {
            h3 { "Logs" }
            (logs(picture))
            p .hint { "Each entry shows its term, and is underlined if it is committed. A dot is in a snapshot." }
        }
        h3 { "Terms" }
        (terms(picture))
        p .hint { "An arrow is a vote. A dash is a term in which no line shows one. A cell is not in time order." }
    }
}

fn header(title: &str, columns: &BTreeSet<u64>, marked: Option<u64>) -> Html {
    html! {
        tr { th { (title) } @for &column in columns { th .focus[marked == Some(column)] { (column) } } }
    }
}

fn logs(picture: &Picture) -> Html {
    let indexes = picture.logs.iter().flat_map(|it| it.entries.keys().copied()).collect();
    let terms = BTreeSet::from_iter(picture.logs.iter().flat_map(|it| it.entries.values()));
    let ranks = BTreeMap::from_iter(terms.into_iter().zip(1..));
    let colour = |term| format!("background:hsl({} 70% 50% / .27)", ranks[term] * HUE_STEP % 360);
    html! {
        table .grid {
            (header("index", &indexes, picture.focus.idx))
            @for row in &picture.logs {
                tr {
                    th { (Shown(&row.title)) }
                    @for index in &indexes {
                        @match row.entries.get(index) {
                            Some(term) => td .committed[*index <= row.commit] style=(colour(term)) {
                                (term)
                                @if let Some(hash) = row.hashes.get(index) { div .hint { (hash.to_string()) } }
                            },
                            None => td { @if *index <= row.snapshot { "·" } },
                        }
                    }
                }
            }
        }
    }
}

fn terms(picture: &Picture) -> Html {
    let all = picture.terms.values().flat_map(|it| it.keys().copied()).collect();
    html! {
        table .grid {
            (header("node ↓ term →", &all, picture.focus.term))
            @for (node, own) in &picture.terms {
                tr {
                    th { (Shown(node.as_str())) }
                    @for term in &all { td { @if let Some(term) = own.get(term) { (cell(term)) } } }
                }
            }
        }
    }
}

fn cell(term: &Term) -> Html {
    html! {
        @for vote in &term.votes { div { "→ " (Shown(vote.as_str())) } }
        @if term.votes.is_empty() { div { "–" } }
        @if term.leads { strong { "leads" } }
        @if term.has_restart { div .hint { "restarts" } }
    }
}
