//! Finalisation: a checkpoint is finalised if it is justified, and has a supermajority link to a
//! direct child. A node decides only the blocks up to a checkpoint that it has finalised.
//!
//! Source: section 2 of the Casper FFG paper. Gasper's finality over two epochs is not accepted.
//!
//! A checkpoint stays finalised in a node's later incarnations.
//!
//! Cost: O(n log n) for n events, plus a walk along each link.

use rustc_hash::FxHashSet;

use super::justification::Links;
use super::tree::Link;
use crate::families::event::clipped;
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "finalisation",
    statement: "a correct node finalises only a justified checkpoint with a supermajority link to \
                its direct child, and decides only finalised blocks",
    violated: "Finalisation violated: a correct node took a block as final too early. A conflicting \
               one can be finalised without any validator being slashed.",
    needs: &["genesis", "propose", "attest", "finalise"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    if !traces.has("attest") {
        return Ok(());
    }
    let links = Links::of(traces)?;
    let knows_all = traces.is_complete() && traces.has("finalise");
    for trace in traces.correct() {
        let mut finalised = FxHashSet::from_iter([links.votes.root.block]);
        for event in trace {
            let node = &event.head.node;
            if event.name() == "finalise" {
                let Link { source, target } = Link::of(event)?;
                let flaw = match source.epoch.checked_add(1) == Some(target.epoch) {
                    true => links.flaw(event)?,
                    false => Some(("no direct child", "that is not its direct child".to_owned())),
                };
                if let Some((rule, flaw)) = flaw {
                    let why =
                        format!("{node} finalised {source} by the link to {target}, but {flaw}");
                    found.add(Violation::new(why, [event]).of(rule));
                }
                let mut block = source.block;
                while finalised.insert(block) {
                    let unknown =
                        || event.malformed(&format!("no node proposed {}", clipped(block)));
                    block = links.tree.parent(block).ok_or_else(unknown)?;
                }
            } else if event.name() == "decide" && knows_all {
                let block = event.text("value")?;
                if !finalised.contains(block) {
                    let why = format!("{node} decided {} before it was finalised", clipped(block));
                    found.add(Violation::new(why, [event]).of("decided early"));
                }
            }
        }
    }
    Ok(())
}
