//! Promises kept: an acceptor keeps its promises, also across restarts.
//!
//! Source: L. Lamport, "Paxos Made Simple" (2001), P1a and section 2.5.
//!
//! Each node's events are checked in order. An acceptance implies a promise for its own slot.
//! Making a promise for a ballot below an earlier promise is not a violation. A node may crash
//! between persisting a promise and tracing it, and may therefore recover an untraced promise.
//! Repeating a slot's last acceptance, after a restart or for a duplicate request, is not a new
//! vote.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use crate::families::found::restart_rule;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "promises-kept",
    statement: "an acceptor neither forgets a promise nor accepts in a lower ballot",
    violated: "A promise was broken: an acceptor forgot it, or accepted in a lower ballot. Two \
               ballots can then choose different values.",
    needs: &["promise", "accept"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        // By slot, the event with the highest ballot. The key `None` is for promises that cover all
        // slots.
        let mut highest: BTreeMap<Option<u64>, &Event> = BTreeMap::new();
        let mut last_accepted = BTreeMap::new();
        for event in trace {
            let slot = match event.name() {
                "promise" | "recover" if event.get("slot").is_none() => None,
                "promise" | "recover" | "accept" => Some(event.number("slot")?),
                _ => continue,
            };

            let ballot = event.head.term;
            if event.name() == "accept" {
                let proposal = (ballot, event.text("value")?);
                if last_accepted.insert(slot, proposal) == Some(proposal) {
                    continue;
                }
            }

            let mut binding = [None, slot].into_iter().filter_map(|it| highest.get(&it).copied());
            if event.name() != "promise"
                && let Some(earlier) = binding.find(|it| it.head.term > ballot)
            {
                let did = if earlier.name() == "accept" { "accepted in" } else { "promised" };
                let later = match event.name() {
                    "accept" => "later accepted in",
                    _ => "after a restart recovered only",
                };
                let (node, high) = (&event.head.node, earlier.head.term);
                let why = format!("{node} {did} ballot {high}, and {later} ballot {ballot}");
                found.add(Violation::new(why, [earlier, event]).of(restart_rule(earlier, event)));
            }

            let known = highest.entry(slot).or_insert(event);
            if known.head.term < ballot {
                *known = event;
            }
        }
    }

    Ok(())
}
