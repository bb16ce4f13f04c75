//! Primary integrity: a new leader has every transaction of an earlier epoch that any node ever
//! delivers.
//!
//! Source: the Zab paper, and `PrimaryIntegrity` in ZooKeeper's Zab.tla.
//!
//! Events are ordered by epoch, not by time. The leader's initial history is its latest `decide`
//! for each slot up to `length`; if a slot has no `decide`, the outcome is unknown. Transactions
//! are matched by value, not by slot, because a follower that missed a transaction stores all later
//! transactions in different slots than its leader does.
//!
//! Cost: O(n log n) for n events, and O(n) per election.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::transaction::{Zxid, slot_of};
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "primary-integrity",
    statement: "a new leader has every transaction that is committed in earlier epochs",
    violated: "Primary integrity violated: a node established an epoch without a committed \
               transaction. Acknowledged writes can be lost.",
    needs: &["decide", "leader"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    // `committed` lists each delivered transaction once. `ids` maps a value to its index there.
    let mut committed: Vec<(Zxid, &Event)> = Vec::new();
    let mut ids = FxHashMap::default();
    for event in traces.of_correct("decide") {
        let zxid = Zxid::of(event)?;
        ids.entry(event.text("value")?).or_insert_with(|| {
            committed.push((zxid, event));
            committed.len() - 1
        });
    }
    let mut untraced = None;
    for trace in traces.correct() {
        let mut history = BTreeMap::new();
        for event in trace {
            if event.name() == "decide" {
                history.insert(slot_of(event)?, ids[event.text("value")?]);
            } else if event.name() == "leader" {
                let length = event.number("length")?;
                let initial = Vec::from_iter(history.range(..=length).map(|(_, id)| *id));
                if initial.len() as u64 != length {
                    untraced.get_or_insert(event);
                } else if let Some(violation) = lacks(event, &initial, &committed) {
                    found.add(violation);
                }
            }
        }
    }
    untraced.map_or(Ok(()), |it| Err(it.malformed("a slot up to `length` has no `decide`")))
}

fn lacks<'a>(
    leader: &'a Event,
    initial: &[usize],
    committed: &[(Zxid, &'a Event)],
) -> Option<Violation<'a>> {
    let mut has = vec![false; committed.len()];
    for id in initial {
        has[*id] = true;
    }
    let (node, epoch) = (&leader.head.node, leader.head.term);
    let missing = committed.iter().zip(has).filter(|(it, has)| !has && it.0.epoch < epoch);
    let (zxid, decision) = missing.map(|(it, _)| *it).min_by_key(|it| it.0)?;
    let other = &decision.head.node;
    let why = format!("{node} established epoch {epoch} without {zxid}, which {other} delivered");
    Some(Violation::new(why, [decision, leader]))
}
