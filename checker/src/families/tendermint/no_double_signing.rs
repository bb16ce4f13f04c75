//! No double signing: a correct validator signs one proposal, prevote and precommit for each height
//! and round.
//!
//! Source: CometBFT's `spec/consensus/signing.md`. Nil conflicts with every block. Signing the same
//! message again, as WAL replay does, is not a conflict. A signed vote counts even if it was never
//! sent, because the signer's state is durable before the signer releases the signature.
//!
//! Cost: O(n log n) for n events.

use std::collections::BTreeMap;

use super::votes::Vote;
use crate::families::found::restart_rule;
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "no-double-signing",
    statement: "a correct validator signs no conflicting votes or proposals for one height, round \
                and type, also across restarts",
    violated: "Double signing: a correct validator signed conflicting messages for one height and \
               round. It can complete two quorums, like a Byzantine validator.",
    needs: &["prevote", "precommit"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        let mut signed = BTreeMap::new();
        for event in trace {
            let kind = match event.name() {
                "propose" => "proposal",
                kind @ ("prevote" | "precommit") => kind,
                _ => continue,
            };
            let vote = Vote::of(event)?;
            let (earlier, first) =
                *signed.entry((kind, vote.height, vote.round)).or_insert((event, vote));
            if first != vote {
                let (node, block) = (&event.head.node, vote.shown_block());
                let when = if earlier.head.inc == event.head.inc { "" } else { " after a restart" };
                let why = format!("{node} signed a {kind} for {first}, and{when} one for {block}");
                found.add(Violation::new(why, [earlier, event]).of(restart_rule(earlier, event)));
            }
        }
    }
    Ok(())
}
