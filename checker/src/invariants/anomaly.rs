//! The rules that a violation can break: their names, and their places in the Raft paper.
//!
//! Users' files contain these names, so they are stable. A name describes the mistake, and not its
//! evidence: a rule has the same name in traces, facts, state lines and samples.

use super::citation::*;

/// The rule of an invariant or property that a violation breaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Anomaly {
    /// Its name, in kebab case. Empty if the check does not name its anomalies.
    pub name: &'static str,
    /// Distinguishes the rules that share the name.
    pub refinement: Option<&'static str>,
    /// Where the rule is published. It is not part of the signature, and only Raft's rules have one.
    pub citation: Option<&'static str>,
}

impl Anomaly {
    /// The only rule of its check.
    pub(crate) const SOLE: Anomaly = Anomaly::named("");

    pub(crate) const fn named(name: &'static str) -> Anomaly {
        Anomaly { name, refinement: None, citation: None }
    }

    pub(crate) const fn refined(name: &'static str, refinement: &'static str) -> Anomaly {
        Anomaly { name, refinement: Some(refinement), citation: None }
    }

    /// Whether a node kept entries that conflict with a snapshot that it installed.
    pub fn is_kept_suffix(self) -> bool {
        [KEPT_SUFFIX, KEPT_OLDER_SUFFIX].contains(&self)
    }
}

/// A rule of Raft.
const fn rule(name: &'static str, citation: &'static str) -> Anomaly {
    Anomaly { citation: Some(citation), ..Anomaly::named(name) }
}

/// One of several rules of Raft that share a name.
const fn refined(name: &'static str, refinement: &'static str, citation: &'static str) -> Anomaly {
    Anomaly { citation: Some(citation), ..Anomaly::refined(name, refinement) }
}

// Election Safety.
pub(crate) const TWO_LEADERS: Anomaly = rule("two-leaders", ELECTION_SAFETY);
pub(crate) const DOUBLE_VOTE: Anomaly = refined("double-vote", "while running", GRANT_VOTE);
pub(crate) const DOUBLE_VOTE_AT_RESTART: Anomaly =
    refined("double-vote", "after a restart", PERSISTENT_STATE);
pub(crate) const VOTE_FOR_LOWER: Anomaly = refined("double-vote", "lower leader id", GRANT_VOTE);
pub(crate) const NO_QUORUM: Anomaly = rule("no-quorum", CANDIDATES);
pub(crate) const VOTE_NOT_GRANTED: Anomaly = rule("vote-not-granted", CANDIDATES);
pub(crate) const OWN_VOTE_VOLATILE: Anomaly =
    refined("other", "own vote not persisted", PERSISTENT_STATE);
pub(crate) const OWN_VOTE_CLEARED: Anomaly = refined("other", "own vote cleared", PERSISTENT_STATE);
pub(crate) const VOTE_WITHOUT_CANDIDATE: Anomaly = rule("vote-without-candidate", PERSISTENT_STATE);
pub(crate) const UNELECTED_LEADER: Anomaly = rule("unelected-leader", ALL_SERVERS);

// Leader Append-Only.
pub(crate) const TRUNCATION: Anomaly = rule("truncation", LEADER_APPEND_ONLY);
pub(crate) const OVERWRITE: Anomaly = rule("overwrite", LEADER_APPEND_ONLY);

// Log Matching.
pub(crate) const DIFFERENT_ENTRIES: Anomaly = rule("different-entries", LOG_MATCHING);
pub(crate) const DIFFERENT_PREFIX: Anomaly = rule("different-prefix", MATCH_PREFIX);
pub(crate) const TERM_FALLS: Anomaly = refined("different-prefix", "term falls", MATCH_PREFIX);
pub(crate) const KEPT_SUFFIX: Anomaly = rule("different-prefix", DISCARD_LOG);
pub(crate) const KEPT_OLDER_SUFFIX: Anomaly =
    refined("different-prefix", "term falls", DISCARD_LOG);

// State Machine Safety.
pub(crate) const DIFFERENT_APPLIED: Anomaly = rule("different-entries", STATE_MACHINE_SAFETY);
pub(crate) const OUT_OF_ORDER: Anomaly = rule("out-of-order", ALL_SERVERS);
pub(crate) const SKIPPED_ENTRY: Anomaly = rule("skipped-entry", ALL_SERVERS);

// Leader Completeness.
pub(crate) const MISSING_ENTRY: Anomaly = rule("missing-entry", LEADER_COMPLETENESS);
pub(crate) const VOTE_FOR_STALE_LOG: Anomaly = rule("vote-for-stale-log", GRANT_VOTE);
pub(crate) const STALE_REQUEST: Anomaly = rule("stale-request", REJECT_OLD_TERM);

// Commit Safety.
pub(crate) const TOO_FEW_COUNTED: Anomaly = refined("no-quorum", "too few counted", LEADERS);
pub(crate) const TOO_FEW_HOLDERS: Anomaly = refined("no-quorum", "too few holders", LEADERS);
pub(crate) const OLDER_TERM: Anomaly = rule("older-term", LEADERS);
pub(crate) const LATER_TERM: Anomaly = rule("later-term", ALL_SERVERS);
pub(crate) const UNCOMMITTED: Anomaly = rule("uncommitted", FOLLOW_COMMIT);

// Monotonicity.
pub(crate) const TERM_LOWERED: Anomaly = refined("term", "while running", PERSISTENT_STATE);
pub(crate) const TERM_LOST: Anomaly = refined("term", "after a restart", PERSISTENT_STATE);
pub(crate) const VOTE_CHANGED: Anomaly = refined("vote", "while running", GRANT_VOTE);
pub(crate) const VOTE_LOST: Anomaly = refined("vote", "after a restart", PERSISTENT_STATE);
pub(crate) const COMMIT_LOWERED: Anomaly = refined("commit-index", "while running", VOLATILE_STATE);
pub(crate) const SNAPSHOT_LOST: Anomaly = refined("commit-index", "snapshot lost", SAVE_SNAPSHOT);
pub(crate) const APPLIED_LOWERED: Anomaly = rule("applied-index", VOLATILE_STATE);
pub(crate) const TRUNCATED_COMMIT: Anomaly = rule("truncated-commit", DELETE_CONFLICT);

// Durable before sent.
pub(crate) const VOTE_VOLATILE: Anomaly = refined("vote", "not persisted", PERSISTENT_STATE);
pub(crate) const OTHER_VOTE_DURABLE: Anomaly =
    refined("vote", "another persisted", PERSISTENT_STATE);
pub(crate) const LEADER_ENTRY: Anomaly = rule("leader-entry", PERSISTENT_STATE);
pub(crate) const COUNTED_EARLY: Anomaly =
    refined("follower-entry", "counted early", PERSISTENT_STATE);
pub(crate) const NEVER_PERSISTED: Anomaly = refined("follower-entry", "never persisted", LEADERS);
pub(crate) const ENTRY_LOST: Anomaly = refined("lost-entry", "after a restart", PERSISTENT_STATE);
pub(crate) const ENTRY_TRUNCATED: Anomaly = refined("lost-entry", "while running", DELETE_CONFLICT);
pub(crate) const NO_CONFLICT: Anomaly =
    refined("lost-entry", "without a conflict", DELETE_CONFLICT);
pub(crate) const EARLY_VOTE_REQUEST: Anomaly = rule("vote-request", PERSISTENT_STATE);
pub(crate) const EARLY_ACK: Anomaly = refined("other", "acknowledged early", PERSISTENT_STATE);

// Exactly once.
pub(crate) const APPLIED_TWICE: Anomaly = rule("", CLIENTS);

// Membership Safety.
pub(crate) const DISJOINT_QUORUMS: Anomaly = rule("disjoint-quorums", MEMBERSHIP);
pub(crate) const OVERLAPPING_CHANGES: Anomaly = rule("overlapping-changes", ONE_CHANGE);
pub(crate) const CHANGE_BEFORE_COMMIT: Anomaly = rule("change-before-commit", ONE_CHANGE_CORRECTED);
pub(crate) const STALE_CONFIGURATION: Anomaly = rule("stale-configuration", LOAD_SNAPSHOT);
pub(crate) const OUTDATED_CAMPAIGN: Anomaly = rule("outdated-campaign", MEMBERSHIP);

// Snapshot Matching.
pub(crate) const UNLIKE_OWN_LOG: Anomaly = refined("last-entry", "own log", COMPACTION);
pub(crate) const UNLIKE_OTHER_NODE: Anomaly = refined("last-entry", "another node", COMPACTION);
pub(crate) const UNLIKE_RECOVERED_LOG: Anomaly =
    refined("last-entry", "after a restart", DISCARD_LOG);
pub(crate) const SNAPSHOT_CONFIGURATION: Anomaly = rule("configuration", COMPACTION);
pub(crate) const SNAPSHOT_STATE: Anomaly = rule("state", COMPACTION);
pub(crate) const SNAPSHOT_GAP: Anomaly = rule("gap", COMPACTION);
pub(crate) const BEYOND_APPLIED: Anomaly = rule("beyond-applied", COMPACTION);

// Read Safety.
pub(crate) const UNCONFIRMED_READ: Anomaly = rule("no-quorum", CLIENTS);
pub(crate) const UNAPPLIED_READ: Anomaly = rule("beyond-applied", READ_INDEX);
pub(crate) const STALE_INDEX: Anomaly = rule("stale-index", CLIENTS);
