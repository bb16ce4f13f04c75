//! The names of the rules that a violation can break.
//!
//! Users' files contain these names, so they are stable. A name describes the mistake, and not its
//! evidence: a rule has the same name in traces, facts, state lines and samples.

/// The rule of an invariant or property that a violation breaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Anomaly {
    /// Its name, in kebab case. Empty if the check does not name its anomalies.
    pub name: &'static str,
    /// Distinguishes the rules that share the name.
    pub refinement: Option<&'static str>,
}

impl Anomaly {
    /// The only rule of its check.
    pub(crate) const SOLE: Anomaly = Anomaly::named("");

    pub(crate) const fn named(name: &'static str) -> Anomaly {
        Anomaly { name, refinement: None }
    }

    pub(crate) const fn refined(name: &'static str, refinement: &'static str) -> Anomaly {
        Anomaly { name, refinement: Some(refinement) }
    }
}

// Election Safety. Read Safety shares `NO_QUORUM`.
pub(crate) const TWO_LEADERS: Anomaly = Anomaly::named("two-leaders");
pub(crate) const DOUBLE_VOTE: Anomaly = Anomaly::refined("double-vote", "while running");
pub(crate) const DOUBLE_VOTE_AT_RESTART: Anomaly =
    Anomaly::refined("double-vote", "after a restart");
pub(crate) const VOTE_FOR_LOWER: Anomaly = Anomaly::refined("double-vote", "lower leader id");
pub(crate) const NO_QUORUM: Anomaly = Anomaly::named("no-quorum");
pub(crate) const VOTE_NOT_GRANTED: Anomaly = Anomaly::named("vote-not-granted");
pub(crate) const OWN_VOTE_VOLATILE: Anomaly = Anomaly::refined("other", "own vote not persisted");
pub(crate) const OWN_VOTE_CLEARED: Anomaly = Anomaly::refined("other", "own vote cleared");
pub(crate) const VOTE_WITHOUT_CANDIDATE: Anomaly = Anomaly::named("vote-without-candidate");
pub(crate) const UNELECTED_LEADER: Anomaly = Anomaly::named("unelected-leader");

// Leader Append-Only.
pub(crate) const TRUNCATION: Anomaly = Anomaly::named("truncation");
pub(crate) const OVERWRITE: Anomaly = Anomaly::named("overwrite");

// Log Matching and State Machine Safety.
pub(crate) const DIFFERENT_ENTRIES: Anomaly = Anomaly::named("different-entries");
pub(crate) const DIFFERENT_PREFIX: Anomaly = Anomaly::named("different-prefix");
pub(crate) const TERM_FALLS: Anomaly = Anomaly::refined("different-prefix", "term falls");
pub(crate) const OUT_OF_ORDER: Anomaly = Anomaly::named("out-of-order");
pub(crate) const SKIPPED_ENTRY: Anomaly = Anomaly::named("skipped-entry");

// Leader Completeness.
pub(crate) const MISSING_ENTRY: Anomaly = Anomaly::named("missing-entry");
pub(crate) const VOTE_FOR_STALE_LOG: Anomaly = Anomaly::named("vote-for-stale-log");
pub(crate) const STALE_REQUEST: Anomaly = Anomaly::named("stale-request");

// Commit Safety.
pub(crate) const TOO_FEW_COUNTED: Anomaly = Anomaly::refined("no-quorum", "too few counted");
pub(crate) const TOO_FEW_HOLDERS: Anomaly = Anomaly::refined("no-quorum", "too few holders");
pub(crate) const OLDER_TERM: Anomaly = Anomaly::named("older-term");
pub(crate) const LATER_TERM: Anomaly = Anomaly::named("later-term");
pub(crate) const UNCOMMITTED: Anomaly = Anomaly::named("uncommitted");

// Monotonicity.
pub(crate) const TERM_LOWERED: Anomaly = Anomaly::refined("term", "while running");
pub(crate) const TERM_LOST: Anomaly = Anomaly::refined("term", "after a restart");
pub(crate) const VOTE_CHANGED: Anomaly = Anomaly::refined("vote", "while running");
pub(crate) const VOTE_LOST: Anomaly = Anomaly::refined("vote", "after a restart");
pub(crate) const COMMIT_LOWERED: Anomaly = Anomaly::refined("commit-index", "while running");
pub(crate) const SNAPSHOT_LOST: Anomaly = Anomaly::refined("commit-index", "snapshot lost");
pub(crate) const APPLIED_LOWERED: Anomaly = Anomaly::named("applied-index");
pub(crate) const TRUNCATED_COMMIT: Anomaly = Anomaly::named("truncated-commit");

// Durable before sent.
pub(crate) const VOTE_VOLATILE: Anomaly = Anomaly::refined("vote", "not persisted");
pub(crate) const OTHER_VOTE_DURABLE: Anomaly = Anomaly::refined("vote", "another persisted");
pub(crate) const LEADER_ENTRY: Anomaly = Anomaly::named("leader-entry");
pub(crate) const COUNTED_EARLY: Anomaly = Anomaly::refined("follower-entry", "counted early");
pub(crate) const NEVER_PERSISTED: Anomaly = Anomaly::refined("follower-entry", "never persisted");
pub(crate) const ENTRY_LOST: Anomaly = Anomaly::refined("lost-entry", "after a restart");
pub(crate) const ENTRY_TRUNCATED: Anomaly = Anomaly::refined("lost-entry", "while running");
pub(crate) const NO_CONFLICT: Anomaly = Anomaly::refined("lost-entry", "without a conflict");
pub(crate) const EARLY_VOTE_REQUEST: Anomaly = Anomaly::named("vote-request");
pub(crate) const EARLY_ACK: Anomaly = Anomaly::refined("other", "acknowledged early");

// Membership Safety.
pub(crate) const DISJOINT_QUORUMS: Anomaly = Anomaly::named("disjoint-quorums");
pub(crate) const OVERLAPPING_CHANGES: Anomaly = Anomaly::named("overlapping-changes");
pub(crate) const CHANGE_BEFORE_COMMIT: Anomaly = Anomaly::named("change-before-commit");
pub(crate) const STALE_CONFIGURATION: Anomaly = Anomaly::named("stale-configuration");
pub(crate) const OUTDATED_CAMPAIGN: Anomaly = Anomaly::named("outdated-campaign");

// Snapshot Matching and Read Safety.
pub(crate) const UNLIKE_OWN_LOG: Anomaly = Anomaly::refined("last-entry", "own log");
pub(crate) const UNLIKE_OTHER_NODE: Anomaly = Anomaly::refined("last-entry", "another node");
pub(crate) const UNLIKE_RECOVERED_LOG: Anomaly = Anomaly::refined("last-entry", "after a restart");
pub(crate) const SNAPSHOT_CONFIGURATION: Anomaly = Anomaly::named("configuration");
pub(crate) const SNAPSHOT_STATE: Anomaly = Anomaly::named("state");
pub(crate) const SNAPSHOT_GAP: Anomaly = Anomaly::named("gap");
pub(crate) const BEYOND_APPLIED: Anomaly = Anomaly::named("beyond-applied");
pub(crate) const STALE_INDEX: Anomaly = Anomaly::named("stale-index");
