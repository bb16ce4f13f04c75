//! Checkpoint agreement: no two conflicting checkpoints are finalised.
//!
//! Source: Theorem 1 of the Casper FFG paper.
//!
//! Only correct nodes' `finalise` events count. Checkpoints of different epochs conflict only if
//! the traced blocks show that neither descends from the other. The finding lists the slashable
//! validators, with two votes of each.
//!
//! Cost: O(n log n) for n events, and after a conflict one more pass per validator.

use super::accountable_safety::Conviction;
use super::tree::conflict;
use crate::families::{Found, Malformed, Property, Traces};

pub(super) const PROPERTY: Property = Property {
    name: "checkpoint-agreement",
    statement: "all checkpoints that correct nodes finalise are on one chain",
    violated: "Conflicting finality: correct nodes finalised checkpoints on different branches. The \
               chain has forked for good.",
    needs: &["genesis", "propose", "attest", "finalise"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let Some(conflict) = conflict(traces)? else { return Ok(()) };
    found.add(Conviction::of(traces)?.report(conflict));
    Ok(())
}
