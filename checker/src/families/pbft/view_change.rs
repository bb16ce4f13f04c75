//! View-change safety: a view change preserves prepared values.
//!
//! Source: sections 4.4 and 4.5.1 of the PBFT paper.
//!
//! 1. A correct replica's view-change message lists every slot above its checkpoint that it has
//!    prepared in an earlier view. The listed certificate is from that view or a later one.
//! 2. If the correct replicas that prepared a value in one view intersect every quorum, no correct
//!    replica votes for another value for that slot in a later view. A value that fewer replicas
//!    have prepared cannot have committed, and may be replaced.
//!
//! Rule 2 does not rely on the traced contents of view-change or new-view messages. Neither rule
//! relies on the absence of an event.
//!
//! Cost: O(n log n) for n events. Each view change is quadratic in the slots above its checkpoint.

use std::collections::BTreeMap;

use protocol::NodeId;
use serde_json::Value as Json;

use crate::families::event::clipped;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};
use crate::invariants::list;

pub(super) const PROPERTY: Property = Property {
    name: "pbft-view-change",
    statement: "a view change keeps what was prepared",
    violated: "A view change lost a prepared value. Another replica may have committed it, so the \
               log can fork.",
    needs: &["prepare", "prepared"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    replaced(traces, found)?;
    unreported(traces, found)
}

fn unreported<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        let mut latest: BTreeMap<u64, &Event> = BTreeMap::new();
        for event in trace {
            if event.name() == "prepared" {
                let known = latest.entry(event.number("slot")?).or_insert(event);
                *known = std::cmp::max_by_key(*known, event, |it| it.head.term);
            } else if event.name() == "view_change"
                && let Some(violation) = omission(event, &latest)?
            {
                found.add(violation);
            }
        }
    }
    Ok(())
}

fn omission<'a>(
    view_change: &'a Event,
    latest: &BTreeMap<u64, &'a Event>,
) -> Result<Option<Violation<'a>>, Malformed> {
    let (node, next) = (&view_change.head.node, view_change.head.term);
    let checkpoint = view_change.number("checkpoint")?;
    let listed = view_change.field("prepared", "a list of [slot, view, value]", |list| {
        list.as_array()?.iter().map(listed_certificate).collect::<Option<Vec<_>>>()
    })?;
    for (&slot, &prepared) in latest.range(checkpoint..).filter(|it| *it.0 > checkpoint) {
        let (view, value) = (prepared.head.term, prepared.text("value")?);
        let is_listed =
            listed.iter().any(|&it| it == (slot, view, value) || (it.0 == slot && it.1 > view));
        if view < next && !is_listed {
            let why = format!(
                "{node} prepared {} for slot {slot} in view {view}, and left it out of its \
                 view-change message for view {next}",
                clipped(value)
            );
            return Ok(Some(Violation::new(why, [prepared, view_change]).of("unreported")));
        }
    }
    Ok(None)
}

fn listed_certificate(entry: &Json) -> Option<(u64, u64, &str)> {
    let [slot, view, value] = entry.as_array()?.as_slice() else { return None };
    Some((slot.as_u64()?, view.as_u64()?, value.as_str()?))
}

fn replaced<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let mut holders: BTreeMap<(u64, u64, &str), BTreeMap<&NodeId, &Event>> = BTreeMap::new();
    for event in traces.of_correct("prepared") {
        let key = (event.number("slot")?, event.head.term, event.text("value")?);
        holders.entry(key).or_default().entry(&event.head.node).or_insert(event);
    }
    let outside_a_quorum = traces.members().count().saturating_sub(traces.quorum());
    holders.retain(|_, holders| holders.len() > outside_a_quorum);
    for event in traces.of_correct("prepare") {
        let (slot, later, other) = (event.number("slot")?, event.head.term, event.text("value")?);
        let mut earlier = holders.range((slot, 0, "")..(slot, later, ""));
        if let Some(((_, view, value), holders)) = earlier.find(|it| it.0.2 != other) {
            let why = format!(
                "{} prepared {} for slot {slot} in view {view}, and {} voted for {} in view {later}",
                list(holders.keys().copied()),
                clipped(value),
                event.head.node,
                clipped(other),
            );
            found.add(Violation::new(why, holders.values().copied().chain([event])).of("replaced"));
        }
    }
    Ok(())
}
