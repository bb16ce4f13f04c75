//! Commit rule: a block is committed by a commit QC, or as the head of a three-chain of consecutive
//! views, or as an ancestor of such a block.
//!
//! Source: Algorithms 2 and 3 of the HotStuff paper.
//!
//! The QC that commits the block must precede the decision in the node's own trace, in any
//! incarnation. A premature commit is thus found even if the block is properly committed later.
//!
//! Cost: O(n) for n events.

use rustc_hash::FxHashSet;

use super::Phase;
use super::tree::Tree;
use crate::families::event::clipped;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "commit-rule",
    statement: "a correct node decides a block only after a commit QC, or QCs of three \
                consecutive views, for it or a descendant",
    violated: "Commit rule violated: a correct node decided a block on which a quorum need not be \
               locked. A conflicting block can still be committed.",
    needs: &["decide", "qc", "block"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    if !traces.is_complete() || !traces.has("qc") || !traces.has("block") {
        return Ok(());
    }
    let tree = Tree::of(traces)?;
    for trace in traces.correct() {
        let mut committed = FxHashSet::default();
        let mut last_qc = None;
        // `doubt` holds the first error from a QC, such as an unknown block. The error is returned
        // only if a later decision is not justified by another QC.
        let mut doubt = None;
        for event in trace {
            if event.name() == "qc" {
                last_qc = Some(event);
                doubt = doubt.or(commit(&tree, event, &mut committed).err());
            } else if event.name() == "decide" && !committed.contains(event.text("value")?) {
                if let Some(doubt) = doubt {
                    return Err(doubt);
                }
                let why = format!(
                    "{} decided {} for slot {} without a commit QC or QCs of three consecutive \
                     views",
                    event.head.node,
                    clipped(event.text("value")?),
                    event.number("slot")?,
                );
                found.add(Violation::new(why, [event].into_iter().chain(last_qc)));
            }
        }
    }
    Ok(())
}

/// Adds the blocks that a QC commits.
fn commit<'a>(
    tree: &Tree<'a>,
    qc: &'a Event,
    committed: &mut FxHashSet<&'a str>,
) -> Result<(), Malformed> {
    let block = qc.text("block")?;
    let mut next = match Phase::of(qc)? {
        Phase::Generic => tree.head_of_chain(block, qc.head.term, qc)?,
        Phase::Commit | Phase::Decide => Some(block),
        Phase::Prepare | Phase::PreCommit => None,
    };
    while let Some(block) = next.filter(|block| committed.insert(*block)) {
        next = tree.link(block, qc)?.map(|link| link.parent);
    }
    Ok(())
}
