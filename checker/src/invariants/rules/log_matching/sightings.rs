//! Log Matching in partial traces: an index and a term identify one content hash.

use std::collections::BTreeMap;

use protocol::trace::{ChainHash, Entry};

use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::Place;
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Clause, Rule};

/// An index, a term and a hash.
type Key = (u64, u64, ChainHash);

#[derive(Debug, Default)]
pub(super) struct Sightings {
    entries: BTreeMap<Key, Sighting>,
    /// For each entry, a conflicting entry (same index and term, different hash) that one of its
    /// holders held later.
    rewrites: BTreeMap<Key, Rewrite>,
}

#[derive(Clone, Copy, Debug)]
struct Sighting {
    first: Place,
    /// The most recently read event that showed the entry. Each node's incarnations are read in
    /// order.
    last: Place,
    /// The nodes that held the entry, as a bit set.
    holders: u64,
}

#[derive(Clone, Copy, Debug)]
struct Rewrite {
    place: Place,
    ch: ChainHash,
    /// Whether the same incarnation held both entries.
    is_without_crash: bool,
}

impl Sightings {
    pub fn push(
        &mut self,
        ObservedFact { place, fact, .. }: ObservedFact<'_>,
        coverage: &mut Coverage,
    ) {
        let holder = 1 << place.node();
        for &Entry(idx, term, _, ch) in fact.ents.iter().filter(|it| it.3 != ChainHash::UNSAID) {
            coverage.add(Clause::SameEntry);
            let rivals =
                self.entries.range((idx, term, ChainHash(0))..=(idx, term, ChainHash(u64::MAX)));
            for (key, rival) in rivals.filter(|(key, it)| key.2 != ch && it.holders & holder != 0) {
                let is_without_crash =
                    (rival.last.node, rival.last.incarnation) == (place.node, place.incarnation);
                if is_without_crash || !self.rewrites.contains_key(key) {
                    self.rewrites.insert(*key, Rewrite { place, ch, is_without_crash });
                }
            }
            let new = Sighting { first: place, last: place, holders: 0 };
            let seen = self.entries.entry((idx, term, ch)).or_insert(new);
            (seen.first, seen.last) = (seen.first.min(place), place);
            seen.holders |= holder;
        }
    }

    pub fn judge(&self, cluster: &Cluster, violations: &mut Violations) {
        // If appends may be traced before their fsync, a crash may have undone an entry. That is
        // possible only if a single node held the entry, and that node has restarted since.
        let is_early = cluster.supply.is_early("append");
        let is_lasting = |it: &Sighting| {
            !is_early
                || !it.holders.is_power_of_two()
                || !cluster.facts.has_restarted_since(it.last)
        };
        let mut offer = |(idx, term, ch): Key, seen: &Sighting, rival: (Place, ChainHash)| {
            let mut holders = [(seen.first, ch), rival];
            holders.sort_unstable_by_key(|it| it.1);
            violations.offer(Rule::DifferentEntries, idx, holders[1].0, || {
                violation(idx, term, holders, cluster)
            });
        };
        let mut previous: Option<(Key, Place)> = None;
        for (&key, seen) in self.entries.iter().filter(|(_, it)| is_lasting(it)) {
            match previous.replace((key, seen.first)) {
                Some(((idx, term, ch), place)) if (idx, term) == (key.0, key.1) => {
                    return offer(key, seen, (place, ch));
                }
                _ => {}
            }
        }
        for (key, rewrite) in &self.rewrites {
            let seen = &self.entries[key];
            if rewrite.is_without_crash || is_lasting(seen) {
                return offer(*key, seen, (rewrite.place, rewrite.ch));
            }
        }
    }
}

fn violation(
    idx: u64,
    term: u64,
    holders: [(Place, ChainHash); 2],
    cluster: &Cluster,
) -> Violation {
    let events = holders.map(|(place, ch)| {
        let what = format!("its log holds index {idx} of term {term} with hash {ch}");
        Witness::new(&cluster.names, place, None, what)
    });
    let why = super::two_entries(idx, term, events.iter().map(|it| it.node.to_string()).collect());
    Violation::new(why, events.into(), Focus::idx(idx).and_term(term))
}
