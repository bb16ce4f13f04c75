//! Global primary order: a node that delivers transactions of two epochs delivers the transactions
//! of the earlier epoch first.
//!
//! Source: the Zab paper, and `GlobalPrimaryOrder` in ZooKeeper's Zab.tla.
//!
//! Deliveries are ordered by slot, not by their position in the trace, because a restarted node may
//! deliver its history again.
//!
//! Cost: O(n log n) for n events.

use super::transaction::{Succession, Zxid, successions};
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "global-primary-order",
    statement: "a node delivers the transactions of earlier epochs first",
    violated: "Global primary order violated: a node delivered a transaction of an old leader \
               after one of a newer leader.",
    needs: &["decide"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for Succession { previous, next } in successions(traces)? {
        let zxid = Zxid::of(next)?;
        let Some(previous) = previous else { continue };
        let before = Zxid::of(previous)?;
        if before.epoch > zxid.epoch {
            let why = format!(
                "{} delivered {zxid} of epoch {} after {before} of epoch {}",
                next.head.node, zxid.epoch, before.epoch
            );
            found.add(Violation::new(why, [next, previous]));
        }
    }
    Ok(())
}
