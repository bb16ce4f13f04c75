//! Prepare once: a correct replica accepts one pre-prepare per view and slot, also across restarts.
//! It may repeat its prepare.
//!
//! Source: section 4.2 of the PBFT paper.
//!
//! Cost: O(n) for n events.

use rustc_hash::FxHashMap;

use crate::families::event::clipped;
use crate::families::found::restart_rule;
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "pbft-prepare-once",
    statement: "a correct replica prepares one value per view and slot, also across restarts",
    violated: "Equivocation by a correct replica: it voted for two values in one view and slot. \
               Together with f Byzantine replicas, it can get both prepared.",
    needs: &["prepare"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let mut first = FxHashMap::default();
    for event in traces.of_correct("prepare") {
        let (node, view, slot) = (&event.head.node, event.head.term, event.number("slot")?);
        let earlier = *first.entry((node, view, slot)).or_insert(event);
        let (one, other) = (earlier.text("value")?, event.text("value")?);
        if one != other {
            let (one, other) = (clipped(one), clipped(other));
            let why =
                format!("{node} sent prepares of {one} and {other} for slot {slot} in view {view}");
            found.add(Violation::new(why, [earlier, event]).of(restart_rule(earlier, event)));
        }
    }
    Ok(())
}
