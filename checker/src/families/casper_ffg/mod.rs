//! Casper FFG: validators vote for links between checkpoints of a block tree.
//!
//! Source: V. Buterin and V. Griffith, "Casper the Friendly Finality Gadget" (2017), section 2. The
//! validator set is fixed, and there is no inactivity leak. An epoch is a checkpoint's height.

mod accountable_safety;
mod checkpoint_agreement;
mod finalisation;
mod justification;
mod slashing_conditions;
#[cfg(test)]
mod tests;
mod tree;
mod votes;

use super::{EventKind, Failures, Family, Moment, Progress, When};

pub(super) const FAMILY: Family = Family {
    name: "casper-ffg",
    summary: "Casper FFG: two thirds of the stake justify and finalise checkpoints of a block tree",
    failures: Failures::Byzantine,
    quorum: two_thirds,
    round: "epoch",
    progress: Progress::Decisions,
    events: EVENTS,
    checks: &[
        slashing_conditions::PROPERTY,
        justification::PROPERTY,
        finalisation::PROPERTY,
        checkpoint_agreement::PROPERTY,
        accountable_safety::PROPERTY,
    ],
    moments: MOMENTS,
    deciding: &["attestation", "chain"],
};

const EVENTS: &[EventKind] = &[
    EventKind::new("genesis", "has the root {checkpoint} and the stakes {stakes}"),
    EventKind::new(
        "attest",
        "votes for {source} (epoch {source_epoch}) -> {target} (epoch {target_epoch})",
    ),
    EventKind::new(
        "justify",
        "justifies {target} (epoch {target_epoch}) by the link from {source} (epoch \
         {source_epoch})[, signed by {signers}]",
    ),
    EventKind::new(
        "finalise",
        "finalises {source} (epoch {source_epoch}) by the link to {target} (epoch \
         {target_epoch})[, signed by {signers}]",
    ),
    EventKind::new("reorg", "gives up {depth} unfinalised blocks from height {slot} on")
        .counted_as("reorganisations"),
];

const MOMENTS: &[Moment] = &[
    Moment::new(
        "attested",
        "a validator has signed a vote, and not yet sent it",
        When::Trace("attest", None),
    ),
    Moment::new("justified", "a node justifies a checkpoint", When::Trace("justify", None)),
    Moment::new("finalised", "a node finalises a checkpoint", When::Trace("finalise", None)),
];

/// The smallest stake of a supermajority link. Unlike in Tendermint, exactly two thirds suffice.
const fn two_thirds(total: u64) -> u64 {
    total - total / 3
}
