//! Paxos: single-decree, Multi-Paxos and Sequence Paxos, with majority quorums.
//!
//! The checks read only promises and acceptances, slot by slot, so they do not depend on how
//! leaders are elected or logs are synchronised. An event's `term` is a ballot.

mod chosen_stays_chosen;
mod decision_quorum;
mod promises_kept;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use protocol::NodeId;

use super::{
    Event, EventKind, Failures, Family, Malformed, Moment, Progress, Traces, When, majority,
};

pub(super) const FAMILY: Family = Family {
    name: "paxos",
    summary: "Paxos: a value is chosen once a majority has accepted it in one ballot",
    failures: Failures::Crash,
    quorum: majority,
    round: "ballot",
    progress: Progress::Decisions,
    events: &[
        EventKind::new("promise", "promises ballot {term}[ for slot {slot}]"),
        EventKind::new("recover", "recovers its promise of ballot {term}[ for slot {slot}]"),
        EventKind::new("accept", "accepts {value} for slot {slot} in ballot {term}"),
        EventKind::new("leader", "leads ballot {term}").counted_as("ballots won"),
    ],
    checks: &[promises_kept::PROPERTY, chosen_stays_chosen::PROPERTY, decision_quorum::PROPERTY],
    moments: &[
        Moment::new(
            "promise-durable",
            "a promise is durable, and the reply is not yet sent",
            When::Trace("promise", None),
        ),
        Moment::new(
            "value-accepted",
            "an accepted value is durable, and not yet acknowledged",
            When::Trace("accept", None),
        ),
        Moment::new("ballot-won", "a proposer completes phase 1", When::Trace("leader", None)),
        Moment::new("value-learned", "a node decides a value", When::Trace("decide", None)),
        Moment::new("prepare-arrives", "a Prepare request arrives", When::Arrives("prepare")),
        Moment::new("promise-sent", "a Promise reply is sent", When::Sent("promise")),
        Moment::new(
            "log-sync-arrives",
            "a new leader's log arrives (Sequence Paxos)",
            When::Arrives("accept_sync"),
        ),
    ],
    deciding: &["promise", "accepted"],
};

/// The `accept` events of one value in one ballot, by acceptor.
type Acceptors<'a> = BTreeMap<&'a NodeId, &'a Event>;

/// The acceptors of each slot, ballot and value.
fn acceptances(traces: &Traces) -> Result<BTreeMap<(u64, u64, &str), Acceptors<'_>>, Malformed> {
    let mut all: BTreeMap<_, Acceptors<'_>> = BTreeMap::new();
    for event in traces.of_all("accept") {
        let proposal = (event.number("slot")?, event.head.term, event.text("value")?);
        all.entry(proposal).or_default().entry(traces.identity(&event.head.node)).or_insert(event);
    }
    Ok(all)
}
