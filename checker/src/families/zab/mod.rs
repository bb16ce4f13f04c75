//! Zab: F. Junqueira, B. Reed and M. Serafini, "Zab: High-performance broadcast for primary-backup
//! systems" (DSN 2011).
//!
//! A slot is a position in a node's history, from 1, and `decide` is the paper's delivery.
//! `propose` and `decide` also name the transaction's zxid, as `epoch` and `counter`. The shared
//! checks are the paper's integrity, total order and agreement. `step`, `trunc` and `snap` have the
//! same meaning as in Raft, also as fault triggers; no check reads them.

mod election_safety;
mod global_primary_order;
mod local_primary_order;
mod primary_integrity;
#[cfg(test)]
mod tests;
mod transaction;

use super::{EventKind, Failures, Family, Moment, Progress, When, majority, raft};

pub(super) const FAMILY: Family = Family {
    name: "zab",
    summary: "Zab: a leader per epoch synchronises a majority, then broadcasts in primary order",
    failures: Failures::Crash,
    quorum: majority,
    round: "epoch",
    progress: Progress::Leader,
    events: &[
        EventKind::new("leader", "leads epoch {term}[ with a history of {length} transactions]")
            .counted_as("elections"),
        EventKind::new("step", "becomes {role}"),
        EventKind::new("trunc", "truncates its log[ to {zxid}]").counted_as("truncations"),
        EventKind::new("snap", "{op}s a snapshot[ at {zxid}]"),
    ],
    checks: &[
        election_safety::PROPERTY,
        local_primary_order::PROPERTY,
        global_primary_order::PROPERTY,
        primary_integrity::PROPERTY,
    ],
    moments: &[
        raft::moment("leader-elected"),
        raft::moment("candidate"),
        raft::moment("stepped-down"),
        raft::moment("truncated"),
        raft::moment("snapshot-taken"),
        raft::moment("snapshot-sent"),
        raft::moment("snapshot-installed"),
        Moment::new("ackepoch-sent", "a follower accepts an epoch", When::Sent("ackepoch")),
        Moment::new(
            "newleader-arrives",
            "NEWLEADER arrives, which ends a follower's synchronisation",
            When::Arrives("newleader"),
        ),
        Moment::new("uptodate-sent", "a leader lets a follower serve", When::Sent("uptodate")),
    ],
    deciding: &["ack"],
};
