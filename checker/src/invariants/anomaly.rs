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
pub const TWO_LEADERS: Anomaly = Anomaly::named("two-leaders");
pub const DOUBLE_VOTE: Anomaly = Anomaly::refined("double-vote", "while running");
pub const DOUBLE_VOTE_AT_RESTART: Anomaly = Anomaly::refined("double-vote", "after a restart");
pub const VOTE_FOR_LOWER: Anomaly = Anomaly::refined("double-vote", "lower leader id");
pub const NO_QUORUM: Anomaly = Anomaly::named("no-quorum");
pub const VOTE_NOT_GRANTED: Anomaly = Anomaly::named("vote-not-granted");
pub const OWN_VOTE_VOLATILE: Anomaly = Anomaly::refined("other", "own vote not persisted");
pub const OWN_VOTE_CLEARED: Anomaly = Anomaly::refined("other", "own vote cleared");

// Leader Append-Only.
pub const TRUNCATION: Anomaly = Anomaly::named("truncation");
pub const OVERWRITE: Anomaly = Anomaly::named("overwrite");

// Log Matching and State Machine Safety.
pub const DIFFERENT_ENTRIES: Anomaly = Anomaly::named("different-entries");
pub const DIFFERENT_PREFIX: Anomaly = Anomaly::named("different-prefix");
pub const OUT_OF_ORDER: Anomaly = Anomaly::named("out-of-order");
pub const SKIPPED_ENTRY: Anomaly = Anomaly::named("skipped-entry");

// Leader Completeness.
pub const MISSING_ENTRY: Anomaly = Anomaly::named("missing-entry");
pub const VOTE_FOR_STALE_LOG: Anomaly = Anomaly::named("vote-for-stale-log");

// Commit Safety.
pub const TOO_FEW_COUNTED: Anomaly = Anomaly::refined("no-quorum", "too few counted");
pub const TOO_FEW_HOLDERS: Anomaly = Anomaly::refined("no-quorum", "too few holders");
pub const OLDER_TERM: Anomaly = Anomaly::named("older-term");

// Monotonicity.
pub const TERM_LOWERED: Anomaly = Anomaly::refined("term", "while running");
pub const TERM_LOST: Anomaly = Anomaly::refined("term", "after a restart");
pub const VOTE_CHANGED: Anomaly = Anomaly::refined("vote", "while running");
pub const VOTE_LOST: Anomaly = Anomaly::refined("vote", "after a restart");
pub const COMMIT_LOWERED: Anomaly = Anomaly::refined("commit-index", "while running");
pub const SNAPSHOT_LOST: Anomaly = Anomaly::refined("commit-index", "snapshot lost");
pub const APPLIED_LOWERED: Anomaly = Anomaly::named("applied-index");
pub const TRUNCATED_COMMIT: Anomaly = Anomaly::named("truncated-commit");

// Durable before sent.
pub const VOTE_VOLATILE: Anomaly = Anomaly::refined("vote", "not persisted");
pub const OTHER_VOTE_DURABLE: Anomaly = Anomaly::refined("vote", "another persisted");
pub const LEADER_ENTRY: Anomaly = Anomaly::named("leader-entry");
pub const COUNTED_EARLY: Anomaly = Anomaly::refined("follower-entry", "counted early");
pub const NEVER_PERSISTED: Anomaly = Anomaly::refined("follower-entry", "never persisted");
pub const ENTRY_LOST: Anomaly = Anomaly::refined("lost-entry", "after a restart");
pub const ENTRY_TRUNCATED: Anomaly = Anomaly::refined("lost-entry", "while running");
pub const EARLY_ACK: Anomaly = Anomaly::refined("other", "acknowledged early");

// Membership Safety.
pub const DISJOINT_QUORUMS: Anomaly = Anomaly::named("disjoint-quorums");
pub const OVERLAPPING_CHANGES: Anomaly = Anomaly::named("overlapping-changes");
pub const CHANGE_BEFORE_COMMIT: Anomaly = Anomaly::named("change-before-commit");
pub const STALE_CONFIGURATION: Anomaly = Anomaly::named("stale-configuration");

// Snapshot Matching and Read Safety.
pub const UNLIKE_OWN_LOG: Anomaly = Anomaly::refined("last-entry", "own log");
pub const UNLIKE_OTHER_NODE: Anomaly = Anomaly::refined("last-entry", "another node");
pub const UNLIKE_RECOVERED_LOG: Anomaly = Anomaly::refined("last-entry", "after a restart");
pub const SNAPSHOT_CONFIGURATION: Anomaly = Anomaly::named("configuration");
pub const SNAPSHOT_STATE: Anomaly = Anomaly::named("state");
pub const SNAPSHOT_GAP: Anomaly = Anomaly::named("gap");
pub const BEYOND_APPLIED: Anomaly = Anomaly::named("beyond-applied");
pub const STALE_INDEX: Anomaly = Anomaly::named("stale-index");
