//! Checks that terms survive restarts, in partial traces whose `hard` events are unordered, such as
//! log lines.
//!
//! Incarnations are ordered even if their events are not. A `hard` event, a durable vote and a
//! `leader` event each show that the term was synced, so no `hard` event of a later incarnation on
//! the same disk may have a lower term. The vote within the term is not covered.

use std::collections::BTreeMap;

use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Clause, Rule};

#[derive(Debug, Default)]
pub(super) struct Restarts(BTreeMap<NodeIndex, BTreeMap<u32, Terms>>);

/// An incarnation's lowest term in a `hard` event, highest synced term, and highest term as leader.
#[derive(Debug, Default)]
struct Terms {
    lowest: Option<(u64, Place)>,
    synced: Option<(u64, Place)>,
    won: Option<(u64, Place)>,
}

impl Restarts {
    pub fn push(&mut self, ObservedFact { place, term, fact, cluster }: ObservedFact<'_>) {
        let terms = self.0.entry(place.node()).or_default().entry(place.incarnation).or_default();
        let this = Some((term, place));
        match fact.ev.as_str() {
            "hard" => {
                terms.lowest = terms.lowest.or(this).min(this);
                terms.synced = terms.synced.max(this);
            }
            "vote"
                if fact.granted == Some(true) && !fact.pre && !cluster.supply.is_early("vote") =>
            {
                terms.synced = terms.synced.max(this);
            }
            "leader" => terms.won = terms.won.max(this),
            _ => {}
        }
    }

    pub fn judge(&self, cluster: &Cluster, coverage: &mut Coverage, violations: &mut Violations) {
        for (&node, incarnations) in &self.0 {
            let mut durable: Option<(u64, Place)> = None;
            for (incarnation, terms) in incarnations {
                if let Some((_, place)) = terms.lowest {
                    durable.take_if(|it| !cluster.facts.is_same_member(it.1, place));
                }
                if let Some(((term, place), (synced, before))) = terms.lowest.zip(durable) {
                    coverage.add(Clause::TermSurvives);
                    if term < synced {
                        let why = format!(
                            "{} is in term {term} after restart {incarnation}, though term \
                             {synced} was durable",
                            cluster.names.name(node)
                        );
                        violations.offer(Rule::TermLost, synced, place, || {
                            super::violation(why, before, (place, term), Focus::term(term), cluster)
                        });
                    }
                }
                let won = terms.won.filter(|it| !cluster.may_be_undone("leader", it.1, it.0));
                durable = durable.max(terms.synced).max(won);
            }
        }
    }
}
