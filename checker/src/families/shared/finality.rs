//! Finality: a correct node never changes or reverts a decision.
//!
//! Source: integrity in Cachin et al., chapter 5. A restarted node may repeat a decision.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use crate::families::event::clipped;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "finality",
    statement: "a correct node never changes or gives up a decision, also across restarts",
    violated: "Finality violated: a correct node undid a decision, on which clients may have \
               relied.",
    needs: &["decide"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        let mut decided: BTreeMap<u64, &Event> = BTreeMap::new();
        for event in trace {
            let (rule, earlier, later) = match event.name() {
                "decide" => {
                    let value = event.text("value")?;
                    let earlier = *decided.entry(event.number("slot")?).or_insert(event);
                    if earlier.text("value")? == value {
                        continue;
                    }
                    ("changed", earlier, format!("decided {} instead", clipped(value)))
                }
                // Deciding a reverted slot anew is no second mistake.
                "revert" => match decided.split_off(&event.number("slot")?).pop_first() {
                    Some((_, earlier)) => ("reverted", earlier, "reverted it".to_owned()),
                    None => continue,
                },
                _ => continue,
            };
            let (value, slot) = (clipped(earlier.text("value")?), earlier.number("slot")?);
            let node = &event.head.node;
            let why = format!("{node} decided {value} for slot {slot}, and later {later}");
            found.add(Violation::new(why, [earlier, event]).of(rule));
        }
    }
    Ok(())
}
