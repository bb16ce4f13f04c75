//! Most work (the fork choice rule): a node never moves to a chain with less work.
//!
//! Source: S. Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System" (2008), section 5.
//!
//! Work is compared, not height, and ties may be broken either way. A restarted node may have lost
//! its latest blocks, so each incarnation is checked separately.
//!
//! Cost: O(n) for n events.

use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "most-work",
    statement: "a running node never moves to a chain with less work",
    violated: "The fork choice rule was broken: a node left its chain for one with less work.",
    needs: &["tip"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        let mut previous: Option<(&Event, u64)> = None;
        for tip in trace.iter().filter(|it| it.name() == "tip") {
            let work = tip.number("work")?;
            if let Some((before, more)) = previous.replace((tip, work))
                && before.head.inc == tip.head.inc
                && more > work
            {
                let node = &tip.head.node;
                let why = format!("{node} left a chain with work {more} for one with work {work}");
                found.add(Violation::new(why, [before, tip]));
            }
        }
    }
    Ok(())
}
