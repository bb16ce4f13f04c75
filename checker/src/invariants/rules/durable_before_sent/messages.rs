//! Checks messages against their sender's preceding fsyncs: `ack` events in all traces, and `vote`
//! events in partial traces.
//!
//! A message can wait in a queue while a later leader truncates the log. An `ack` is therefore
//! compared with the highest index that was ever durable in the incarnation. If a complete trace
//! shows that the node is still in the term of the `ack`, the current durable index is used
//! instead.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::table::{Clause, Rule};

#[derive(Debug, Default)]
pub(super) struct Messages {
    nodes: BTreeMap<NodeIndex, Durable>,
    pub violations: Violations,
}

/// The durable state of an incarnation.
#[derive(Debug, Default)]
struct Durable {
    incarnation: u32,
    idx: u64,
    /// By term, the highest index of an fsync that completed in a later term.
    late: BTreeMap<u64, u64>,
    term: u64,
    votes: BTreeSet<NodeId>,
}

impl Messages {
    fn durable(&mut self, node: NodeIndex, incarnation: u32) -> &mut Durable {
        let durable = self.nodes.entry(node).or_default();
        if durable.incarnation < incarnation {
            *durable = Durable { incarnation, ..Durable::default() };
        }
        durable
    }

    /// Handles a gap: for the rest of the incarnation, any entry or vote is assumed to be durable.
    pub fn invalidate(&mut self, node: NodeIndex, incarnation: u32) {
        let durable = self.durable(node, incarnation);
        (durable.idx, durable.term) = (u64::MAX, u64::MAX);
    }

    pub fn synced(&mut self, place: Place, idx: u64) {
        let durable = self.durable(place.node(), place.incarnation);
        durable.idx = durable.idx.max(idx);
    }

    /// A truncation may have overtaken this fsync, so it counts only for its own term.
    pub fn synced_late(&mut self, place: Place, term: u64, idx: u64) {
        let highest = self.durable(place.node(), place.incarnation).late.entry(term).or_default();
        *highest = idx.max(*highest);
    }

    pub fn push(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        let in_order = |events: [&str; 2]| events.iter().all(|it| cluster.supply.has_in_order(it));
        match (fact.ev.as_str(), fact.op.as_deref()) {
            ("synced", _) | ("snap", Some("install")) => {
                self.synced(place, fact.idx.unwrap_or(u64::MAX))
            }
            ("snap", Some("take")) => self.synced(place, fact.idx.unwrap_or(0)),
            ("hard", _) => {
                let durable = self.durable(place.node(), place.incarnation);
                if term != durable.term && durable.term != u64::MAX {
                    (durable.term, durable.votes) = (term, BTreeSet::new());
                }
                durable.votes.extend(fact.vote.clone());
            }
            ("ack", _) if in_order(["ack", "synced"]) => self.ack(observed, coverage),
            ("vote", _) if in_order(["vote", "hard"]) && !cluster.supply.is_early("vote") => {
                self.vote(observed, coverage);
            }
            _ => {}
        }
    }

    fn ack(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        let Some(idx) = fact.idx else { return };
        let own = self.durable(place.node(), place.incarnation);
        let mut durable = own.idx.max(own.late.get(&term).copied().unwrap_or(0));
        if cluster.input.shows_logs() {
            let Some(state) = cluster.nodes.get(place.node()) else { return };
            let Some(now) = state.durable_to() else { return };
            durable = if term < state.term { durable.max(now) } else { now };
        }
        coverage.add(Clause::AckDurable);
        if idx > durable {
            self.violations.offer(Rule::EarlyAck, term, place, || {
                observed.violation(format!(
                    "{} acknowledges index {idx} in term {term}, though its log is durable only up \
                     to {durable}",
                    observed.name()
                ))
            });
        }
    }

    fn vote(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, .. } = observed;
        let Some(candidate) = fact.binding_vote() else { return };
        coverage.add(Clause::VoteDurable);
        let durable = self.durable(place.node(), place.incarnation);
        if durable.term < term || durable.term == term && !durable.votes.contains(candidate) {
            let has_other = durable.term == term && !durable.votes.is_empty();
            let rule = if has_other { Rule::OtherVoteDurable } else { Rule::VoteVolatile };
            let hard = (durable.term, durable.votes.first());
            let why = super::volatile_vote(observed.name(), term, candidate, hard);
            self.violations.offer(rule, term, place, || observed.violation(why));
        }
    }
}
