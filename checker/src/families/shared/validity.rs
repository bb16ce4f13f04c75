//! Validity: every decided value was proposed.
//!
//! Source: Cachin et al., chapter 5. Any proposal of the value counts, even one from a Byzantine
//! node or for another slot.
//!
//! Cost: O(n) for n events.

use rustc_hash::FxHashSet;

use crate::families::event::clipped;
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "validity",
    statement: "a correct node decides only values that some node proposed",
    violated: "Validity violated: a correct node decided a value that no node proposed.",
    needs: &["decide", "propose"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let proposed = traces.of_all("propose").map(|event| event.text("value"));
    let proposed = proposed.collect::<Result<FxHashSet<_>, _>>()?;
    if proposed.is_empty() || !traces.is_complete() {
        return Ok(());
    }
    for event in traces.of_correct("decide") {
        let (slot, value) = (event.number("slot")?, event.text("value")?);
        if !proposed.contains(value) {
            let (node, value) = (&event.head.node, clipped(value));
            let why = format!("{node} decided {value} for slot {slot}, which no node proposed");
            found.add(Violation::new(why, [event]));
        }
    }
    Ok(())
}
