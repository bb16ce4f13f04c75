//! Election safety: an epoch has at most one leader.
//!
//! Source: the Zab paper's invariant that at most one process calls `ready(e)`.
//!
//! `leader` means an established epoch: a quorum has acknowledged NEWLEADER. Several prospective
//! leaders may propose the same epoch; proposing an epoch produces no `leader` event.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use crate::families::{Found, Malformed, Property, Traces, Violation};
use crate::invariants::Anomaly;

pub(super) const PROPERTY: Property = Property {
    name: "election-safety",
    statement: "at most one node establishes an epoch",
    violated: "Election safety violated: an epoch had two leaders. Both could give one zxid to \
               different transactions.",
    needs: &["leader"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let mut leaders = BTreeMap::new();
    for event in traces.of_correct("leader") {
        let (epoch, node) = (event.head.term, &event.head.node);
        let first = *leaders.entry(epoch).or_insert(event);
        if first.head.node != *node {
            let why = format!("epoch {epoch} is led by {} and {node}", first.head.node);
            // The check shares its name, and so the names of its anomalies, with Raft's.
            let anomaly = Anomaly::named("other");
            found.add(Violation { anomaly, ..Violation::new(why, [first, event]) });
        }
    }
    Ok(())
}
