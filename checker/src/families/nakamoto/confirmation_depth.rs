//! Confirmation depth: no reorganisation reaches the declared depth.
//!
//! Source: the common prefix property of J. Garay, A. Kiayias and N. Leonardos, "The Bitcoin
//! Backbone Protocol" (2015), between successive chains of one node.
//!
//! Unlike `finality`, this check takes the depth from the system file and not from the node's
//! `decide`. Shallower reorganisations are normal. If a node visibly changes branches but traces no
//! `reorg`, the outcome is unknown.
//!
//! Cost: O(n) for n events.

use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "confirmation-depth",
    statement: "a node never gives up a block that has the declared number of confirmations",
    violated: "A reorganisation reached the confirmation depth: a node gave up a block that \
               counted as final.",
    needs: &["tip"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let undeclared = || Malformed("the system file has no `promises.confirmations`".to_owned());
    let declared = traces.setting().confirmation.ok_or_else(undeclared)?.depth;
    if !traces.setting().supply.has("reorg") {
        return Err(Malformed("the traces do not supply `reorg`".to_owned()));
    }
    for reorg in traces.of_correct("reorg") {
        let (slot, depth) = (reorg.number("slot")?, reorg.number("depth")?);
        if depth >= u64::from(declared) {
            let why = format!(
                "{} gave up {depth} blocks from height {slot} on, and {declared} confirmations are \
                 declared final",
                reorg.head.node
            );
            found.add(Violation::new(why, [reorg]));
        }
    }
    let mut silent = traces.correct().filter(|trace| trace.iter().all(|it| it.name() != "reorg"));
    silent.try_for_each(only_grows)
}

/// Fails if, within one incarnation, the node switches to a different tip of the same or a lower
/// height.
fn only_grows(trace: &[Event]) -> Result<(), Malformed> {
    let tips = || trace.iter().filter(|it| it.name() == "tip");
    for (before, tip) in tips().zip(tips().skip(1)) {
        if before.head.inc == tip.head.inc
            && tip.number("slot")? <= before.number("slot")?
            && tip.text("value")? != before.text("value")?
        {
            return Err(tip.malformed("it gives up blocks, and the node traces no `reorg`"));
        }
    }
    Ok(())
}
