//! Raft. Its own checks are [`crate::invariants`], which process the traces as a stream, in bounded
//! memory.

use protocol::NodeId;
use protocol::trace::ChainHash;
use serde_json::Value as Json;

use super::{Event, Failures, Family, Moment, Progress, Property, When, majority};
use crate::invariants::Invariant;

/// The family `raft`.
pub const FAMILY: Family = Family {
    name: "raft",
    summary: "Raft: a leader per term replicates its log to a majority",
    failures: Failures::Crash,
    quorum: majority,
    round: "term",
    progress: Progress::Leader,
    events: &[],
    checks: &[],
    moments: MOMENTS,
    deciding: &["vote", "append_ok"],
};

const MOMENTS: &[Moment] = &[
    Moment::new("leader-elected", "a node becomes leader", When::Trace("leader", None)),
    Moment::new(
        "candidate",
        "a node starts an election",
        When::Trace("step", Some(("role", "candidate"))),
    ),
    Moment::new(
        "stepped-down",
        "a node steps down to follower",
        When::Trace("step", Some(("role", "follower"))),
    ),
    Moment::new(
        "vote-durable",
        "a vote is durable, and the reply is not yet sent",
        When::Trace("hard", Some(("vote", ""))),
    ),
    Moment::new(
        "entries-appended",
        "entries are in a node's log, and not yet durable",
        When::Trace("append", None),
    ),
    Moment::new(
        "catching-up",
        "a lagging node appends a batch of entries, not yet durable",
        When::TraceOfMany("append", "ents", 3),
    ),
    Moment::new(
        "log-durable",
        "entries are durable on a node, and not yet acknowledged",
        When::Trace("synced", None),
    ),
    Moment::new("committed", "a node's commit index advances", When::Trace("commit", None)),
    Moment::new("truncated", "a node truncates its log", When::Trace("trunc", None)),
    Moment::new("members-changed", "a node adopts a new configuration", When::Trace("cfg", None)),
    Moment::new(
        "snapshot-taken",
        "a node compacts its log into a snapshot",
        When::Trace("snap", Some(("op", "take"))),
    ),
    Moment::new(
        "snapshot-sent",
        "a leader begins to send a snapshot",
        When::Trace("snap", Some(("op", "send"))),
    ),
    Moment::new(
        "snapshot-installed",
        "a node has installed a snapshot",
        When::Trace("snap", Some(("op", "install"))),
    ),
    Moment::new("snapshot-arrives", "a snapshot chunk arrives", When::Arrives("install_snapshot")),
    Moment::new("handed-over", "a TimeoutNow request arrives", When::Arrives("timeout_now")),
    Moment::new("vote-asked", "a RequestVote request arrives", When::Arrives("request_vote")),
    Moment::new("vote-sent", "a RequestVote reply is sent", When::Sent("vote")),
    Moment::new(
        "append-arrives",
        "an AppendEntries request arrives (entries or a heartbeat)",
        When::Arrives("append_entries"),
    ),
    Moment::new("write-arrives", "a client's write arrives", When::Arrives("write")),
];

/// Looks up one of Raft's moments, for reuse by another family with the same event.
pub(super) const fn moment(name: &str) -> Moment {
    let mut at = 0;
    while !MOMENTS[at].name.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
        at += 1;
    }
    MOMENTS[at]
}

/// The Raft invariants that imply a shared property. If they hold, the traces need not be read
/// again to check the property.
pub fn premises(shared: &Property) -> &'static [Invariant] {
    match shared.name {
        "validity" => &[Invariant::StateMachineSafety, Invariant::LogMatching],
        // State Machine Safety alone misses a node that truncates an applied entry and never
        // applies a replacement.
        "finality" => &[Invariant::StateMachineSafety, Invariant::Monotonicity],
        _ => &[Invariant::StateMachineSafety],
    }
}

/// Translates a Raft event into shared events. Their `value` is the entry's chain hash, which
/// identifies the whole log up to that slot.
pub(super) fn restate(event: &Event, identity: &NodeId) -> Vec<Event> {
    let stated = |name, slot: Option<&Json>, hash: Option<&Json>| {
        let hash: ChainHash = serde_json::from_value(hash?.clone()).ok()?;
        let fields = [("slot", slot?.clone()), ("value", hash.to_string().into())];
        (hash != ChainHash::UNSAID).then(|| event.restated(name, fields))
    };
    let proposals = |field| {
        let entries = event.get(field).and_then(Json::as_array).into_iter().flatten();
        entries.filter_map(|entry| stated("propose", entry.get(0), entry.get(3))).collect()
    };
    match event.name() {
        "append" if event.text("src") == Ok(identity.as_str()) => proposals("ents"),
        // A library may bootstrap its log before the first event.
        "start" if event.head.inc == 0 => proposals("tail"),
        "apply" => Vec::from_iter(stated("decide", event.get("idx"), event.get("ch"))),
        "trunc" => {
            let revert = |slot: &Json| event.restated("revert", [("slot", slot.clone())]);
            Vec::from_iter(event.get("from_idx").map(revert))
        }
        _ => Vec::new(),
    }
}
