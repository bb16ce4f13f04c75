//! A chosen value stays chosen, whether or not any node has learned it.
//!
//! Source: L. Lamport, "Paxos Made Simple" (2001), P2a.
//!
//! The property is stated over ballots, so it needs no ordering of events across nodes. Acceptances
//! count towards a quorum only within one ballot, and any value may still be accepted in a ballot
//! below the one that chose a value.
//!
//! Cost: O(n log n) for n events.

use crate::families::event::clipped;
use crate::families::{Found, Malformed, Property, Traces, Violation};
use crate::invariants::list;

pub(super) const PROPERTY: Property = Property {
    name: "chosen-stays-chosen",
    statement: "once a quorum accepts a value in a ballot, no other is accepted in it or a higher one",
    violated: "A chosen value was replaced: a quorum had accepted it, and an acceptor took another \
               value for its slot in the same or a higher ballot.",
    needs: &["accept"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let (all, quorum) = (super::acceptances(traces)?, traces.quorum());
    let mut checked = None;
    for (&(slot, ballot, value), acceptors) in &all {
        // For each slot, only the lowest ballot with a quorum needs checking, because that ballot
        // is compared with all higher ballots.
        if acceptors.len() < quorum || checked.replace(slot) == Some(slot) {
            continue;
        }
        let later = all.range((slot, ballot, "")..).take_while(|(it, _)| it.0 == slot);
        let mut others = later.filter(|(it, _)| it.2 != value).flat_map(|(_, by)| by.values());
        if let Some(&other) = others.next() {
            let why = format!(
                "{} chose {} for slot {slot} in ballot {ballot}, and {} accepted {} in ballot {}",
                list(acceptors.keys().copied()),
                clipped(value),
                other.head.node,
                clipped(other.text("value")?),
                other.head.term,
            );
            found.add(Violation::new(why, acceptors.values().copied().chain([other])));
        }
    }
    Ok(())
}
