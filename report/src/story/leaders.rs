//! The changes of leader in a story.

use std::ops::RangeInclusive;

use super::traces::Cited;
use super::{Records, Step};
use crate::activity::{Activity, Span};

const ELECTIONS_MAX: usize = 2;

/// The start of a leadership.
pub(super) struct Election<'a> {
    /// In nanoseconds.
    pub time: u64,
    pub node: &'a str,
    term: u64,
    /// The winner of the election before it.
    pub previous: Option<&'a str>,
}

/// All elections, in time order.
pub(super) fn elections<'a>(records: &Records<'a>) -> Vec<Election<'a>> {
    let nodes = records.activity.nodes.iter().filter(|_| records.has_terms());
    let all = nodes.flat_map(|node| node.leads.iter().map(move |it| (node, it)));
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, span)| span.from);

    let mut previous = None;
    let elections = all.into_iter().filter_map(|(node, span)| {
        Some(Election {
            time: span.from * 1_000,
            node: &node.name,
            term: span.term?,
            previous: previous.replace(node.name.as_str()),
        })
    });
    elections.collect()
}

/// The last elections of an interval.
pub(super) fn steps(all: &[Election<'_>], times: RangeInclusive<u64>, cited: &Cited) -> Vec<Step> {
    let told = all.iter().filter(|it| times.contains(&it.time));
    let told = Vec::from_iter(told.filter(|it| !cited.has_election(it.node, it.term)));

    let step = |Election { time, node, term, previous }: &Election<'_>| {
        let text = match previous {
            Some(previous) if previous == node => format!("{node} is re-elected, for term {term}"),
            Some(previous) => {
                format!("{node} becomes the leader of term {term}, in place of {previous}")
            }
            None => format!("{node} becomes the leader of term {term}"),
        };
        Step::new(*time, [node], &text)
    };
    told[told.len().saturating_sub(ELECTIONS_MAX)..].iter().copied().map(step).collect()
}

/// The leadership of a node at a time in nanoseconds.
pub(super) fn lead_of<'a>(activity: &'a Activity, node: &str, time: u64) -> Option<&'a Span> {
    let node = activity.nodes.iter().find(|it| it.name == node)?;
    node.leads.iter().rfind(|it| (it.from..=it.to).contains(&(time / 1_000)))
}

/// A node's leadership at a time, if another node has been elected since it began.
pub(super) fn deposed<'a>(activity: &'a Activity, node: &str, time: u64) -> Option<&'a Span> {
    lead_of(activity, node, time).filter(|own| {
        let mut all = activity.nodes.iter().flat_map(|it| &it.leads);
        all.any(|it| own.from < it.from && it.from <= time / 1_000)
    })
}
