//! Proof of lock: locks change only with a proof of lock change (PoLC, or polka): prevotes for one
//! block or for nil, from one round, with more than 2/3 of the power.
//!
//! Source: `enterPrecommit`, `defaultDoPrevote` and `addVote` in CometBFT 0.38's
//! `consensus/state.go`.
//!
//! - A precommit for a block needs a polka for that block in the same round, and locks the
//!   validator on the block.
//! - A locked validator prevotes its block, or nil as in the paper (Buchman, Kwon and Milosevic,
//!   2018). A prevote for another block needs a polka for nil or for any block but the locked one,
//!   with lock round < polka round <= prevote round. The specification excludes the prevote's own
//!   round, but `addVote` also unlocks on a polka from that round.
//!
//! The lock is derived from signed precommits, not from the node's variables, so a restart cannot
//! erase it. Once a node has traced a polka, the polka also counts in its later incarnations.
//!
//! Cost: O(n log n) for n events, and O(nodes²) per polka. Each prevote that conflicts with a lock
//! scans the polkas of its height.

use std::collections::{BTreeMap, BTreeSet};

use super::votes::{Signed, Vote};
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "proof-of-lock",
    statement: "a correct validator locks on a block only with a polka for it, and prevotes against \
                its lock only after a later polka, also across restarts",
    violated: "Locking rule violated: a correct validator took or gave up a lock without prevotes \
               from more than 2/3 of the voting power. Locks keep later rounds from committing \
               another block.",
    needs: &["prevote", "precommit", "polka"],
    find,
};

/// A validator's polkas and locks at one height.
#[derive(Default)]
struct Height<'a> {
    polkas: BTreeSet<Vote<'a>>,
    /// Its precommits for blocks, by round.
    locks: BTreeMap<u64, (&'a Event, Vote<'a>)>,
}

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let prevotes = Signed::new(traces, "prevote")?;
    // A gap may hide a polka.
    let has_all_polkas = traces.is_complete() && traces.has("polka");
    for trace in traces.correct() {
        let mut heights: BTreeMap<u64, Height<'_>> = BTreeMap::new();
        for event in
            trace.iter().filter(|it| matches!(it.name(), "polka" | "prevote" | "precommit"))
        {
            let (node, vote) = (&event.head.node, Vote::of(event)?);
            let height = heights.entry(vote.height).or_default();
            let violation = match event.name() {
                "polka" => {
                    height.polkas.insert(vote);
                    prevotes.flaw(event)?.map(|(rule, flaw)| {
                        let why = format!("{node} accepted a polka for {vote}, with {flaw}");
                        Violation::new(why, [event]).of(rule)
                    })
                }
                _ if !has_all_polkas => None,
                "precommit" => height.precommit(event, vote),
                _ => height.prevote(event, vote),
            };
            if let Some(violation) = violation {
                found.add(violation);
            }
        }
    }
    Ok(())
}

impl<'a> Height<'a> {
    fn precommit(&mut self, event: &'a Event, vote: Vote<'a>) -> Option<Violation<'a>> {
        vote.block?;
        self.locks.insert(vote.round, (event, vote));
        (!self.polkas.contains(&vote)).then(|| {
            let why = format!("{} precommitted {vote}, without a polka for it", event.head.node);
            Violation::new(why, [event]).of("no polka")
        })
    }

    fn prevote(&self, event: &'a Event, vote: Vote<'a>) -> Option<Violation<'a>> {
        let (_, &(locking, lock)) = self.locks.range(..vote.round).next_back()?;
        let unlocks = |polka: &Vote<'_>| {
            lock.round < polka.round && polka.round <= vote.round && polka.block != lock.block
        };
        if vote.block.is_none() || vote.block == lock.block || self.polkas.iter().any(unlocks) {
            return None;
        }
        let (node, block, round) = (&event.head.node, vote.shown_block(), vote.round);
        let (rule, when) = match locking.head.inc == event.head.inc {
            true => ("lock ignored", ""),
            false => ("lock forgotten", " after a restart"),
        };
        let why = format!(
            "{node} locked on {lock}, and{when} prevoted {block} in round {round} without a polka \
             that unlocks it"
        );
        Some(Violation::new(why, [locking, event]).of(rule))
    }
}
