//! Finality: a correct node never changes or reverts a decision.
//!
//! Source: integrity in Cachin et al., chapter 5. A restarted node may repeat a decision.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use crate::families::event::clipped;
use crate::families::{Event, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "finality",
    statement: "a correct node never changes or gives up a decision, also across restarts",
    violated: "Finality violated: a correct node undid a decision, on which clients may have \
               relied.",
    needs: &["decide"],
    find,
};

fn find(traces: &Traces) -> Result<Option<Violation<'_>>, Malformed> {
    for trace in traces.correct() {
        let mut decided: BTreeMap<u64, &Event> = BTreeMap::new();
        for event in trace {
            let (earlier, later) = match event.name() {
                "decide" => {
                    let value = event.text("value")?;
                    let earlier = *decided.entry(event.number("slot")?).or_insert(event);
                    if earlier.text("value")? == value {
                        continue;
                    }
                    (earlier, format!("decided {} instead", clipped(value)))
                }
                "revert" => match decided.range(event.number("slot")?..).next() {
                    Some((_, earlier)) => (*earlier, "reverted it".to_owned()),
                    None => continue,
                },
                _ => continue,
            };
            let (value, slot) = (clipped(earlier.text("value")?), earlier.number("slot")?);
            let node = &event.head.node;
            let why = format!("{node} decided {value} for slot {slot}, and later {later}");
            return Ok(Some(Violation::new(why, [earlier, event])));
        }
    }
    Ok(None)
}
