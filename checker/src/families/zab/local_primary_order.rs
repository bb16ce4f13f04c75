//! Local primary order: if a leader broadcasts `a` before `b`, a node that delivers `b` has already
//! delivered `a`.
//!
//! Source: the Zab paper, and `LocalPrimaryOrder` in ZooKeeper's Zab.tla.
//!
//! Counters need not be consecutive, so a transaction counts as skipped only if it has a `propose`
//! event. The last transactions of an epoch may be lost.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use super::transaction::{Succession, Zxid, successions};
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "local-primary-order",
    statement: "a node delivers the transactions of an epoch in the order of their broadcast, \
                and skips none",
    violated: "Local primary order violated: a node skipped, repeated or reordered transactions \
               of one leader. It applies changes to a state for which they were not computed.",
    needs: &["decide", "propose"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let proposed = traces.of_all("propose").map(|event| Ok((Zxid::of(event)?, event)));
    let proposed = proposed.collect::<Result<BTreeMap<_, _>, Malformed>>()?;

    // By node, the highest transaction from which it went back. Returning there skips nothing.
    let mut rewound_from = BTreeMap::new();
    for Succession { previous, next } in successions(traces)? {
        let (node, zxid) = (&next.head.node, Zxid::of(next)?);
        let before = previous.map(Zxid::of).transpose()?;
        let counter = match before {
            Some(before) if before.epoch == zxid.epoch && before >= zxid => {
                let why = format!("{node} delivered {zxid} after {before}");
                found.add(
                    Violation::new(why, [next].into_iter().chain(previous)).of("out of order"),
                );
                let highest = rewound_from.entry(node).or_insert(before);
                *highest = before.max(*highest);
                continue;
            }
            Some(before) if before.epoch == zxid.epoch => before.counter + 1,
            // The epoch decreased, which `global-primary-order` reports. This epoch's earlier
            // transactions may be in earlier slots, so they do not count as skipped.
            Some(before) if before.epoch > zxid.epoch => continue,
            _ => 0,
        };
        let mut from = Zxid { counter, ..zxid };
        if let Some(highest) = rewound_from.get(node).filter(|it| it.epoch == zxid.epoch) {
            from.counter = highest.counter.saturating_add(1).clamp(counter, zxid.counter);
        }

        let mut skipped = proposed.range(from..zxid);
        if let Some((first, proposal)) = skipped.next() {
            let skipped = match skipped.next_back() {
                Some((last, _)) => format!("{first} to {last}"),
                None => first.to_string(),
            };
            let leader = &proposal.head.node;
            let why = format!(
                "{node} delivered {zxid} without {skipped}, which {leader} had broadcast before it"
            );
            found.add(
                Violation::new(why, [next, *proposal].into_iter().chain(previous)).of("skipped"),
            );
        }
    }
    Ok(())
}
