//! Slashing conditions: a validator must not publish two distinct votes (I) with the same target
//! height, or (II) of which one surrounds the other: h(s1) < h(s2) < h(t2) < h(t1).
//!
//! Source: the "Casper Commandments" of the Casper FFG paper.
//!
//! A vote may be repeated. As in Ethereum's `is_slashable_attestation_data`, h(s2) < h(t2) is not
//! required of the inner vote.
//!
//! Cost: O(n log n) for n votes.

use std::collections::BTreeMap;
use std::fmt;

use super::tree::Link;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "slashing-conditions",
    statement: "a correct validator casts no double vote and no surround vote, also across restarts",
    violated: "Slashing condition violated: a correct validator cast two conflicting votes. It would \
               lose its deposit, and conflicting checkpoints can be finalised.",
    needs: &["attest"],
    find,
};

/// Two votes that break a slashing condition.
pub(super) struct Offence<'a> {
    links: [Link<'a>; 2],
    pub events: [&'a Event; 2],
}

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        for offence in offences(trace.iter().filter(|it| it.name() == "attest"))? {
            let why = format!("{} cast {offence}", offence.events[0].head.node);
            found.add(Violation::new(why, offence.events).of(offence.kind()));
        }
    }
    Ok(())
}

/// The first offence of each kind among the votes of one validator.
pub(super) fn offences<'a>(
    votes: impl Iterator<Item = &'a Event>,
) -> Result<Vec<Offence<'a>>, Malformed> {
    // Among votes without an offence, a higher target never has a lower source. A new vote
    // therefore needs comparing only with the votes for the nearest targets below and above.
    let mut by_target: BTreeMap<u64, (Link<'a>, &'a Event)> = BTreeMap::new();
    let mut firsts: Vec<Offence<'a>> = Vec::new();
    for event in votes {
        let link = Link::of(event)?;
        let (source, target) = (link.source.epoch, link.target.epoch);
        let conflicting = match by_target.get(&target) {
            Some(same) if same.0 == link => continue,
            Some(double) => Some(double),
            None => {
                let lower = by_target.range(..target).next_back().map(|it| it.1);
                let higher = by_target.range(target..).next().map(|it| it.1);
                let inner = lower.filter(|it| it.0.source.epoch > source);
                inner.or(higher.filter(|it| it.0.source.epoch < source))
            }
        };
        let Some(&(other, earlier)) = conflicting else {
            by_target.insert(target, (link, event));
            continue;
        };

        let offence = Offence { links: [other, link], events: [earlier, event] };
        if firsts.iter().all(|it| it.kind() != offence.kind()) {
            firsts.push(offence);
        }
    }
    Ok(firsts)
}

impl Offence<'_> {
    fn kind(&self) -> &'static str {
        let [one, other] = self.links;
        if one.target.epoch == other.target.epoch { "double vote" } else { "surround vote" }
    }
}

impl fmt::Display for Offence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [one, other] = self.links;
        write!(f, "a {}: {one} and {other}", self.kind())
    }
}
