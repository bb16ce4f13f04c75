//! Tendermint, as CometBFT 0.38 implements it. `slot` is the height, and `term` the round within
//! it.
//!
//! Source: `spec/consensus/consensus.md` and `consensus/state.go` of CometBFT 0.38. All validators
//! have the same voting power. A vote without a `value` is for nil.

mod commit_power;
mod no_double_signing;
mod proof_of_lock;
#[cfg(test)]
mod tests;
mod votes;

use super::{EventKind, Failures, Family, Moment, Progress, When, supermajority};

pub(super) const FAMILY: Family = Family {
    name: "tendermint",
    summary: "Tendermint: validators prevote, lock and precommit, in rounds for each height",
    failures: Failures::Byzantine,
    quorum: supermajority,
    round: "round",
    progress: Progress::Decisions,
    events: EVENTS,
    checks: &[commit_power::PROPERTY, no_double_signing::PROPERTY, proof_of_lock::PROPERTY],
    moments: MOMENTS,
    deciding: &["precommit"],
};

const EVENTS: &[EventKind] = &[
    EventKind::new("prevote", "prevotes {value} at height {slot}, round {term}"),
    EventKind::new("precommit", "precommits {value} at height {slot}, round {term}"),
    EventKind::new(
        "polka",
        "has a polka for {value} at height {slot}, round {term}, from {signers}",
    ),
    EventKind::new("round", "enters round {term} of height {slot}").counted_as("round changes"),
    EventKind::new("unlock", "unlocks at height {slot}, round {term}").counted_as("unlocks"),
    EventKind::new("replay", "replays its WAL for height {slot}").counted_as("WAL replays"),
    EventKind::new("replay_failed", "starts[ height {slot}] without replaying its WAL")
        .counted_as("failed WAL replays"),
];

const MOMENTS: &[Moment] = &[
    Moment::new(
        "tendermint-proposed",
        "a proposal is signed, and not yet sent",
        When::Trace("propose", None),
    ),
    Moment::new(
        "tendermint-prevoted",
        "a prevote is signed, and not yet sent",
        When::Trace("prevote", None),
    ),
    Moment::new(
        "tendermint-locked",
        "a validator locks on a block and precommits it",
        When::Trace("precommit", Some(("value", ""))),
    ),
    Moment::new("tendermint-committed", "a validator commits a block", When::Trace("decide", None)),
    Moment::new(
        "tendermint-round-changed",
        "a validator enters a round after the first",
        When::Trace("round", None),
    ),
];
