//! Log Matching in partial traces: an index and a term identify one content hash.

use std::collections::BTreeMap;

use protocol::trace::{ChainHash, Entry};

use crate::invariants::cluster::Cluster;
use crate::invariants::coverage::{Clause, Coverage};
use crate::invariants::finding::{Focus, Outcome, Violations, Witness, list};
use crate::invariants::place::Place;
use crate::invariants::rule::ObservedFact;

/// Entries by index, term and hash.
#[derive(Debug, Default)]
pub(super) struct Sightings(BTreeMap<(u64, u64, ChainHash), Sighting>);

#[derive(Clone, Copy, Debug)]
struct Sighting {
    place: Place,
    /// Another node or incarnation held it too, so no crash undid it.
    has_spread: bool,
}

fn is_same_process(a: Place, b: Place) -> bool {
    (a.node, a.incarnation) == (b.node, b.incarnation)
}

impl Sightings {
    pub fn push(
        &mut self,
        ObservedFact { place, fact, .. }: ObservedFact<'_>,
        coverage: &mut Coverage,
    ) {
        for &Entry(idx, term, _, ch) in fact.ents.iter().filter(|it| it.3 != ChainHash::UNSAID) {
            coverage.add(Clause::SameEntry);
            let seen =
                self.0.entry((idx, term, ch)).or_insert(Sighting { place, has_spread: false });
            seen.has_spread |= !is_same_process(seen.place, place);
            seen.place = seen.place.min(place);
        }
    }

    pub fn judge(&self, cluster: &Cluster, violations: &mut Violations) {
        // A sole voter may crash before it persists its term, and then lead the same term again
        // with different entries. Entries that such a crash may have undone are not compared across
        // incarnations.
        let is_early = cluster.supply.is_early("append");
        let is_lasting = |it: &Sighting| {
            !is_early || it.has_spread || !cluster.facts.has_restarted_since(it.place)
        };
        let mut previous: Option<((u64, u64), ChainHash, &Sighting)> = None;
        for (&(idx, term, ch), seen) in &self.0 {
            match previous.filter(|it| it.0 == (idx, term)) {
                Some((_, other_ch, other))
                    if is_lasting(other) && is_lasting(seen)
                        || is_same_process(other.place, seen.place) =>
                {
                    let holders = [(other.place, other_ch), (seen.place, ch)];
                    return violations
                        .offer(idx, seen.place, || violation(idx, term, holders, cluster));
                }
                Some((.., other)) if is_lasting(other) => {}
                _ => previous = Some(((idx, term), ch, seen)),
            }
        }
    }
}

fn violation(idx: u64, term: u64, holders: [(Place, ChainHash); 2], cluster: &Cluster) -> Outcome {
    let events = holders.map(|(place, ch)| {
        let what = format!("its log holds index {idx} of term {term} with hash {ch}");
        Witness::new(&cluster.names, place, None, what)
    });
    let why = super::two_entries(idx, term, &list(events.iter().map(|it| &it.node)));
    Outcome::Violation { why, events: events.into(), focus: Focus::idx(idx).and_term(term) }
}
