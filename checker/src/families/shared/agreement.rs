//! Agreement: no two correct nodes decide different values for one slot.
//!
//! Source: Cachin et al., chapter 5. A node that contradicts itself violates finality instead.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use crate::families::event::clipped;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};
use crate::invariants::list;

pub(super) const PROPERTY: Property = Property {
    name: "agreement",
    statement: "no two correct nodes decide different values for one slot",
    violated: "Agreement violated: two correct nodes decided different values for one slot. The \
               log or chain has forked.",
    needs: &["decide"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    // By slot: the first decision seen, and a later decision of the same node with a different
    // value, if there is one.
    let mut decided: BTreeMap<u64, (&Event, Option<&Event>)> = BTreeMap::new();
    let mut forks = BTreeMap::new();
    for event in traces.of_correct("decide") {
        let (slot, value) = (event.number("slot")?, event.text("value")?);
        let (first, changed) = decided.entry(slot).or_insert((event, None));
        let differs = first.text("value")? != value;
        if first.head.node == event.head.node {
            *changed = changed.or(differs.then_some(event));
        } else if let Some(other) = if differs { Some(*first) } else { *changed } {
            forks.entry(slot).or_insert([other, event]);
        }
    }
    let Some((slot, [one, other])) = forks.pop_first() else { return Ok(()) };
    let mut why = format!(
        "{} decided {} for slot {slot}, and {} decided {}",
        one.head.node,
        clipped(one.text("value")?),
        other.head.node,
        clipped(other.text("value")?),
    );
    if let (Ok(these), Ok(those)) =
        (traces.signers(one, "signers"), traces.signers(other, "signers"))
    {
        why += &format!("; {} signed both", list(these.intersection(&those)));
    }
    found.add(Violation::new(why, [one, other]));
    Ok(())
}
