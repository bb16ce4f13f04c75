//! Zxids, and the order in which a node delivers them.

use std::collections::BTreeMap;
use std::fmt;

use crate::families::{Event, Malformed, Traces};

/// The id of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Zxid {
    pub epoch: u64,
    pub counter: u64,
}

/// A `decide`, and the same node's `decide` for the previous slot (`None` for slot 1).
pub(super) struct Succession<'a> {
    pub previous: Option<&'a Event>,
    pub next: &'a Event,
}

impl Zxid {
    pub fn of(event: &Event) -> Result<Zxid, Malformed> {
        Ok(Zxid { epoch: event.number("epoch")?, counter: event.number("counter")? })
    }
}

impl fmt::Display for Zxid {
    /// Formats the zxid as ZooKeeper's logs do.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}{:08x}", self.epoch, self.counter)
    }
}

/// The deliveries whose predecessor is known. The predecessor may be unknown after a gap, or after
/// a snapshot that was installed without `decide` events.
pub(super) fn successions(traces: &Traces) -> Result<Vec<Succession<'_>>, Malformed> {
    let mut all = Vec::new();
    for trace in traces.correct() {
        let mut history = BTreeMap::new();
        for next in trace.iter().filter(|event| event.name() == "decide") {
            let slot = slot_of(next)?;
            let previous = history.get(&(slot - 1)).copied();
            if previous.is_some() || slot == 1 {
                all.push(Succession { previous, next });
            }
            history.insert(slot, next);
        }
    }
    Ok(all)
}

pub(super) fn slot_of(decide: &Event) -> Result<u64, Malformed> {
    decide.field("slot", "a positive integer", |slot| slot.as_u64().filter(|slot| *slot > 0))
}
