//! Records in the entry table which nodes have persisted each entry.

use crate::invariants::place::NodeIndex;
use crate::invariants::state::entry_table::{EntryRef, EntryTable};
use crate::invariants::state::node_log::NodeLog;
use crate::invariants::state::node_state::Truncation;

/// Adds the node to `stored` of each entry in the log's durable prefix.
pub(crate) fn mark_stored(log: &NodeLog, node: NodeIndex, table: &mut EntryTable) {
    let bit = 1 << node;
    let mut idx = log.durable_to();
    // A log grows only at its end, so the ancestors of a marked entry are already marked, and the
    // walk can stop there.
    while let Some(entry) = log.at(idx)
        && let Some(info) = table.get_mut(entry)
        && info.stored & bit == 0
    {
        info.stored |= bit;
        idx -= 1;
    }
}

/// Marks the entries up to `idx` that were removed during their fsync. Returns the index up to which
/// that fsync covers the present log.
pub(crate) fn mark_overtaken(
    truncations: &[Truncation],
    idx: u64,
    node: NodeIndex,
    table: &mut EntryTable,
) -> u64 {
    let has_idx = |it: &Truncation| it.removed.contains(&idx);
    let Some(first) = truncations.iter().position(has_idx) else { return idx };

    let mut kept = idx;
    for truncation in &truncations[first..] {
        for entry in truncation.unsynced.iter().filter(|it| it.idx <= kept) {
            table.get_mut(*entry).into_iter().for_each(|it| it.stored |= 1 << node);
        }
        kept = kept.min(truncation.removed.start().saturating_sub(1));
    }
    kept
}

/// Adds the node to `durable` of each entry of `term` up to `idx`. Returns the newly marked range.
pub(crate) fn mark_durable(
    log: &NodeLog,
    idx: u64,
    term: u64,
    node: NodeIndex,
    table: &mut EntryTable,
) -> Option<(u64, u64)> {
    let bit = 1 << node;
    let mut fresh: Option<(u64, u64)> = None;
    let mut at = idx;
    // Terms never decrease along a log, so the current term's entries are a suffix.
    while let Some(entry) = log.at(at)
        && let Some(info) = table.get_mut(entry)
        && info.term == term
        && info.durable & bit == 0
    {
        info.durable |= bit;
        fresh = Some((at, fresh.map_or(at, |(_, to)| to)));
        at -= 1;
    }
    fresh
}

/// Marks the entries after the log's durable prefix and after index `kept` as dropped. If the next
/// incarnation recovers such an entry, interning the entry again clears the mark.
pub(crate) fn mark_dropped(log: &NodeLog, kept: u64, table: &mut EntryTable) {
    for before in log.durable_to().max(kept)..log.last() {
        if let Some(info) = log.at(before + 1).and_then(|entry| table.get_mut(entry)) {
            info.is_dropped = true;
        }
    }
}

/// The first durable entry of the previous incarnation that is now missing or different.
pub(crate) fn lost(before: &NodeLog, now: &NodeLog) -> Option<EntryRef> {
    let to_idx = before.durable_to();
    let mut idx = before.base().idx.max(now.base().idx).checked_add(1)?;
    while idx <= to_idx {
        let (was, is) = (before.at(idx), now.at(idx));
        if was.is_some() && was != is {
            return was;
        }
        idx = idx.checked_add(1)?;
    }
    None
}

/// The first durable entry of `term` from index `from` on.
pub(crate) fn first_of_term(
    log: &NodeLog,
    from: u64,
    term: u64,
    table: &EntryTable,
) -> Option<EntryRef> {
    let mut durable = (from..=log.durable_to()).map_while(|idx| log.at(idx));
    durable.find(|entry| table.get(*entry).is_some_and(|it| it.term == term))
}
