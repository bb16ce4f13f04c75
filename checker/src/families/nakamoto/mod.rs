//! Nakamoto consensus: every node follows the chain with most work.
//!
//! An event's `slot` and `term` are both block heights. A block is decided once it reaches the
//! declared [`Confirmation`] depth, so agreement and finality do not cover more recent blocks.

mod confirmation;
mod confirmation_depth;
mod convergence;
mod most_work;
#[cfg(test)]
mod tests;

pub use confirmation::Confirmation;

use super::{EventKind, Failures, Family, Moment, Progress, When, majority};

pub(super) const FAMILY: Family = Family {
    name: "nakamoto",
    summary: "Nakamoto consensus: nodes follow the chain with most work, and deep blocks are final",
    failures: Failures::Byzantine,
    quorum: majority,
    round: "height",
    progress: Progress::Convergence,
    events: &[
        EventKind::new("tip", "follows {value} at height {slot}, with work {work}"),
        EventKind::new("reorg", "gives up {depth} of its blocks, from height {slot} on")
            .counted_as("reorganisations"),
    ],
    checks: &[most_work::PROPERTY, confirmation_depth::PROPERTY, convergence::PROPERTY],
    moments: &[
        Moment::new("block-mined", "a node mines a block", When::Trace("propose", None)),
        Moment::new("reorganised", "a node gives up blocks", When::Trace("reorg", None)),
    ],
    deciding: &["block"],
};
