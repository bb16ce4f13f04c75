//! HotStuff, basic and chained.
//!
//! Source: M. Yin, D. Malkhi, M. K. Reiter, G. Golan Gueta and I. Abraham, "HotStuff: BFT Consensus
//! in the Lens of Blockchain" (2019). Each vote and quorum certificate (QC) names its phase, which
//! selects the rule, so a system may mix both variants. Locks are derived from votes instead of
//! being traced, because a buggy node that never locks would trace no locks to check.

mod commit_rule;
mod locking_rule;
mod qc_validity;
#[cfg(test)]
mod tests;
mod tree;
mod vote_once;

use super::{
    Event, EventKind, Failures, Family, Malformed, Moment, Progress, When, byzantine_quorum,
};

pub(super) const FAMILY: Family = Family {
    name: "hotstuff",
    summary: "HotStuff: rotating leaders collect votes into quorum certificates; three commit",
    failures: Failures::Byzantine,
    quorum: byzantine_quorum,
    round: "view",
    progress: Progress::Decisions,
    events: &[
        EventKind::new(
            "block",
            "has block {block}[, child of {parent}][ by a QC of view {justify_view}]",
        ),
        EventKind::new(
            "phase_vote",
            "casts a {phase} vote for {block} in view {term}[, on a QC of view {justify_view}]",
        ),
        EventKind::new("qc", "has a {phase} QC of view {term} for {block}[, signed by {signers}]"),
        EventKind::new("leader", "leads from view {term} on"),
        EventKind::new("view_timeout", "times out in view {term}").counted_as("view timeouts"),
    ],
    checks: &[
        vote_once::PROPERTY,
        locking_rule::PROPERTY,
        commit_rule::PROPERTY,
        qc_validity::PROPERTY,
    ],
    moments: &[
        Moment::new("hotstuff-proposed", "a leader proposes a block", When::Trace("propose", None)),
        Moment::new(
            "hotstuff-voted",
            "a vote is durable, and not yet sent",
            When::Trace("phase_vote", None),
        ),
        Moment::new("hotstuff-certified", "a node forms or learns a QC", When::Trace("qc", None)),
        Moment::new("hotstuff-decided", "a node commits a block", When::Trace("decide", None)),
        Moment::new(
            "hotstuff-timed-out",
            "a node times out in a view",
            When::Trace("view_timeout", None),
        ),
    ],
    deciding: &["phase_vote"],
};

/// The phase of a vote or QC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    /// The only phase of chained HotStuff.
    Generic,
    Prepare,
    PreCommit,
    Commit,
    /// Not in the paper: hotstuff_rs votes once more after a commit QC.
    Decide,
}

impl Phase {
    fn of(event: &Event) -> Result<Phase, Malformed> {
        let expected = "generic, prepare, pre-commit, commit or decide";
        event.field("phase", expected, |phase| match phase.as_str()? {
            "generic" => Some(Phase::Generic),
            "prepare" => Some(Phase::Prepare),
            "pre-commit" => Some(Phase::PreCommit),
            "commit" => Some(Phase::Commit),
            "decide" => Some(Phase::Decide),
            _ => None,
        })
    }
}
