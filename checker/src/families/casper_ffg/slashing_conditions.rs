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
use crate::families::{Event, Malformed, Property, Traces, Violation};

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

fn find(traces: &Traces) -> Result<Option<Violation<'_>>, Malformed> {
    for trace in traces.correct() {
        if let Some(offence) = offence(trace.iter().filter(|it| it.name() == "attest"))? {
            let why = format!("{} cast {offence}", offence.events[0].head.node);
            return Ok(Some(Violation::new(why, offence.events)));
        }
    }
    Ok(None)
}

/// The first offence among the votes of one validator.
pub(super) fn offence<'a>(
    votes: impl Iterator<Item = &'a Event>,
) -> Result<Option<Offence<'a>>, Malformed> {
    // Among votes without an offence, a higher target never has a lower source. A new vote
    // therefore needs comparing only with the votes for the nearest targets below and above.
    let mut by_target: BTreeMap<u64, (Link<'a>, &'a Event)> = BTreeMap::new();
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
        if let Some(&(other, earlier)) = conflicting {
            return Ok(Some(Offence { links: [other, link], events: [earlier, event] }));
        }
        by_target.insert(target, (link, event));
    }
    Ok(None)
}

impl fmt::Display for Offence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [one, other] = self.links;
        let kind = if one.target.epoch == other.target.epoch { "double" } else { "surround" };
        write!(f, "a {kind} vote: {one} and {other}")
    }
}
