//! Convergence: a healed network converges on a chain with most work.
//!
//! Source: S. Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System" (2008), section 5.
//!
//! The nodes' last tips are compared after the harness has waited for the confirmation time. Blocks
//! may still be in flight, so a node's chain is a violation only if it has less work than the best
//! chain and ends below that chain's highest confirmed block. With a smaller lag, or a tie, the
//! outcome is unknown.
//!
//! Cost: O(n) for n events.

use std::collections::BTreeMap;

use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "convergence",
    statement: "after the last heal, all correct nodes follow one chain with most work",
    violated: "The healed network did not converge: a node stayed on a chain with less work than \
               another node's.",
    needs: &["tip"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let mut last = BTreeMap::new();
    for tip in traces.of_correct("tip") {
        last.insert(&tip.head.node, (tip.number("work")?, tip.text("value")?, tip));
    }
    let Some(&(most, head, best)) = last.values().max_by_key(|it| it.0) else { return Ok(()) };
    let setting = traces.setting();
    if !traces.is_complete() {
        return Ok(());
    } else if !setting.has_settled {
        return Err(Malformed("the run did not wait for the healed network to settle".to_owned()));
    }
    let depth = setting.confirmation.map_or(u64::MAX, |it| it.depth.into());
    let confirmed = best.number("slot")?.saturating_sub(depth.saturating_sub(1));
    let is_stuck =
        |work: u64, tip: &Event| work < most && tip.number("slot").is_ok_and(|it| it < confirmed);
    if let Some(&(work, _, tip)) = last.values().find(|it| is_stuck(it.0, it.2)) {
        let (node, other) = (&tip.head.node, &best.head.node);
        let why = format!("{node} ended on a chain with work {work}, and {other} with work {most}");
        found.add(Violation::new(why, [tip, best]));
        return Ok(());
    }
    let mut correct = setting.nodes.iter().filter(|node| !setting.byzantine.contains(node));
    if let Some(node) = correct.find(|node| !last.contains_key(node)) {
        return Err(Malformed(format!("{node} traced no `tip`")));
    }
    match last.values().all(|it| it.1 == head) {
        true => Ok(()),
        false => Err(Malformed("the run ended in a tie, or with blocks in flight".to_owned())),
    }
}
