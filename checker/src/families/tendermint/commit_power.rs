//! Commit power: a commit consists of precommits for its block, from one round, with more than 2/3
//! of the power.
//!
//! Source: "Common exit conditions" in CometBFT's `spec/consensus/consensus.md`. A twin and its
//! original count once. The `term` of `decide` is the round of the commit, not the node's current
//! round.
//!
//! Cost: O(n log n) for n events, and O(nodes²) per commit.

use super::votes::{Signed, Vote};
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "commit-power",
    statement: "a correct validator commits a block only with precommits for it, from one round, \
                that carry more than 2/3 of the voting power",
    violated: "Commit without a quorum: a correct validator committed a block without precommits \
               from more than 2/3 of the voting power. Another block can be committed at that height.",
    needs: &["decide", "precommit"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let precommits = Signed::new(traces, "precommit")?;
    for event in traces.of_correct("decide") {
        if let Some((rule, flaw)) = precommits.flaw(event)? {
            let why = format!("{} committed {}, with {flaw}", event.head.node, Vote::of(event)?);
            found.add(Violation::new(why, [event]).of(rule));
        }
    }
    Ok(())
}
