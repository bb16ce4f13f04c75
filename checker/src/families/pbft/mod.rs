//! PBFT.
//!
//! Source: M. Castro and B. Liskov, "Practical Byzantine Fault Tolerance" (OSDI 1999), section 4. A
//! slot is a sequence number. The primary's pre-prepare is traced as its `prepare`, so the paper's
//! certificate (a pre-prepare and 2f prepares) appears as a quorum of `prepare` events. A replica's
//! `prepared` event stands for its commit message.

mod certificates;
mod prepare_once;
#[cfg(test)]
mod tests;
mod view_change;

use super::{EventKind, Failures, Family, Moment, Progress, When, byzantine_quorum};

pub(super) const FAMILY: Family = Family {
    name: "pbft",
    summary: "PBFT: the primary of a view orders requests; quorums prepare, then commit",
    failures: Failures::Byzantine,
    quorum: byzantine_quorum,
    round: "view",
    progress: Progress::Decisions,
    events: &[
        EventKind::new("prepare", "sends a prepare of {value} for slot {slot} in view {term}"),
        EventKind::new(
            "prepared",
            "has prepared {value} for slot {slot} in view {term}, signed by {signers}",
        ),
        EventKind::new("stable", "has a stable checkpoint at slot {slot}, signed by {signers}"),
        EventKind::new("view_change", "asks for view {term}, from checkpoint {checkpoint}")
            .counted_as("view changes"),
        EventKind::new("new_view", "enters view {term}, on the view changes of {signers}"),
        EventKind::new("leader", "is the primary of view {term}"),
    ],
    checks: &[certificates::PROPERTY, prepare_once::PROPERTY, view_change::PROPERTY],
    moments: &[
        Moment::new("pbft-proposed", "a primary assigns a slot", When::Trace("propose", None)),
        Moment::new(
            "pbft-pre-prepared",
            "a pre-prepare is durable, and the prepare is not yet sent",
            When::Trace("prepare", None),
        ),
        Moment::new(
            "pbft-prepared",
            "a prepared certificate is durable, and the commit is not yet sent",
            When::Trace("prepared", None),
        ),
        Moment::new("pbft-commit-arrives", "a commit message arrives", When::Arrives("commit")),
        Moment::new("pbft-stable", "a checkpoint becomes stable", When::Trace("stable", None)),
        Moment::new(
            "pbft-view-change",
            "a replica starts a view change",
            When::Trace("view_change", None),
        ),
        Moment::new("pbft-new-view", "a replica enters a view", When::Trace("new_view", None)),
    ],
    deciding: &["prepare", "commit"],
};
