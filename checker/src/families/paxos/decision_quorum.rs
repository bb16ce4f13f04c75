//! Decision quorum: a node learns only values that were chosen.
//!
//! Source: L. Lamport, "Paxos Made Simple" (2001), section 2.1.
//!
//! The check relies on the absence of `accept` events, so it needs complete traces. The ballot of
//! the `decide` is ignored: a node may learn a value long after it was chosen.
//!
//! Cost: O(n log n) for n events.

use rustc_hash::FxHashSet;

use crate::families::event::clipped;
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "decision-quorum",
    statement: "a node decides only a value that a quorum accepted in one ballot",
    violated: "A node decided a value that was never chosen: in no ballot did a quorum accept it.",
    needs: &["accept", "decide"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let (all, quorum) = (super::acceptances(traces)?, traces.quorum());
    if all.is_empty() || !traces.is_complete() {
        return Ok(());
    }
    let chosen = all.iter().filter(|(_, acceptors)| acceptors.len() >= quorum);
    let chosen: FxHashSet<_> = chosen.map(|(&(slot, _, value), _)| (slot, value)).collect();
    for event in traces.of_correct("decide") {
        let (slot, value) = (event.number("slot")?, event.text("value")?);
        if !chosen.contains(&(slot, value)) {
            let of_slot = all.range((slot, 0, "")..).take_while(|((at, ..), _)| *at == slot);
            let ballots = of_slot.filter(|((.., accepted), _)| *accepted == value);
            let most = ballots.map(|(_, acceptors)| acceptors).max_by_key(|it| it.len());
            let why = format!(
                "{} decided {} for slot {slot}, which at most {} of the {quorum} nodes of a quorum \
                 accepted in one ballot",
                event.head.node,
                clipped(value),
                most.map_or(0, |it| it.len()),
            );
            let accepts = most.into_iter().flat_map(|it| it.values().copied());
            found.add(Violation::new(why, [event].into_iter().chain(accepts)));
        }
    }
    Ok(())
}
