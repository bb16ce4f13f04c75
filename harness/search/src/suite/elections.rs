//! Reconstructs from a run's records who campaigned in a period, and who refused.

use std::collections::BTreeSet;

use protocol::trace::{TraceEvent, TraceKind};

use super::record::{Period, Record};
use super::script::Node;

fn events<'a>(
    record: &'a Record,
    node: Node,
    period: &'a Period,
) -> impl Iterator<Item = &'a TraceEvent> {
    record.of(record.id(node)).filter(|it| period.contains(&it.head.t_ns))
}

/// The terms in which a node asked for votes or pre-votes.
fn campaigns(record: &Record, node: Node, period: &Period) -> BTreeSet<u64> {
    let asks = |it: &&TraceEvent| match &it.kind {
        TraceKind::Step(step) => step.role.contains("candidate"),
        TraceKind::Vote(vote) => vote.cand == it.head.node,
        _ => false,
    };
    events(record, node, period).filter(asks).map(|it| it.head.term).collect()
}

/// How often a voter refused a candidate although its vote was free. Without events of refusals, a
/// term counts if the voter entered it while the candidate campaigned, and its votedFor stayed null.
pub fn refusals(record: &Record, voter: Node, candidate: Node, period: &Period) -> usize {
    let is_free = |term| record.vote(voter, term).is_none();
    let is_refusal = |it: &&TraceEvent| {
        matches!(&it.kind, TraceKind::Vote(vote)
            if !vote.granted && vote.cand == *record.id(candidate) && (vote.pre || is_free(it.head.term)))
    };
    let traced = events(record, voter, period).filter(is_refusal).count();

    let entered = BTreeSet::from_iter(events(record, voter, period).map(|it| it.head.term));
    let has_asked = |term| record.vote(candidate, term) == Some(record.id(candidate));
    traced.max(entered.into_iter().filter(|term| has_asked(*term) && is_free(*term)).count())
}

/// For each node: how its log ended, whether it asked for votes, and who refused.
pub fn account(record: &Record, nodes: &[Node], period: &Period) -> String {
    let of_node = |&node: &Node| {
        let (term, index) = record.at(node, *period.end()).end();
        let log = format!("{}, whose log ends at index {index} of term {term},", record.id(node));
        if campaigns(record, node, period).is_empty() {
            return format!("{log} began no campaign");
        }

        let refusing =
            nodes.iter().filter(|it| **it != node && refusals(record, **it, node, period) > 0);
        match Vec::from_iter(refusing.map(|it| record.id(*it).as_str())).join(" and ") {
            names if names.is_empty() => format!("{log} asked for votes, and no refusal was seen"),
            names => format!("{log} asked for votes, and {names} refused"),
        }
    };
    Vec::from_iter(nodes.iter().map(of_node)).join("; ")
}
