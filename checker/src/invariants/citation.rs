//! The places in the Raft paper that state the rules. `anomaly.rs` assigns one to each rule.
//!
//! A rule cites a step of Figure 2 or 13 if its evidence shows which step was wrong, and otherwise
//! the property of Figure 3. The dissertation is cited only where the paper is silent.

pub(super) const PERSISTENT_STATE: &str = "Figure 2 of the Raft paper (Persistent state)";
pub(super) const VOLATILE_STATE: &str = "Figure 2 of the Raft paper (Volatile state)";
pub(super) const GRANT_VOTE: &str = "Figure 2 of the Raft paper (RequestVote, receiver step 2)";
pub(super) const REJECT_OLD_TERM: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver step 1)";
pub(super) const MATCH_PREFIX: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver steps 2 and 3)";
pub(super) const DELETE_CONFLICT: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver step 3)";
pub(super) const FOLLOW_COMMIT: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver step 5)";
pub(super) const ALL_SERVERS: &str = "Figure 2 of the Raft paper (Rules for Servers, All Servers)";
pub(super) const CANDIDATES: &str = "Figure 2 of the Raft paper (Rules for Servers, Candidates)";
pub(super) const LEADERS: &str = "Figure 2 of the Raft paper (Rules for Servers, Leaders)";

pub(super) const ELECTION_SAFETY: &str = "Figure 3 of the Raft paper (Election Safety)";
pub(super) const LEADER_APPEND_ONLY: &str = "Figure 3 of the Raft paper (Leader Append-Only)";
pub(super) const LOG_MATCHING: &str = "Figure 3 of the Raft paper (Log Matching)";
pub(super) const LEADER_COMPLETENESS: &str = "Figure 3 of the Raft paper (Leader Completeness)";
pub(super) const STATE_MACHINE_SAFETY: &str = "Figure 3 of the Raft paper (State Machine Safety)";

pub(super) const SAVE_SNAPSHOT: &str = "Figure 13 of the Raft paper (InstallSnapshot, step 5)";
pub(super) const DISCARD_LOG: &str = "Figure 13 of the Raft paper (InstallSnapshot, steps 6 and 7)";
pub(super) const LOAD_SNAPSHOT: &str = "Figure 13 of the Raft paper (InstallSnapshot, step 8)";

pub(super) const MEMBERSHIP: &str = "section 6 of the Raft paper (Cluster membership changes)";
pub(super) const COMPACTION: &str = "section 7 of the Raft paper (Log compaction)";
pub(super) const CLIENTS: &str = "section 8 of the Raft paper (Client interaction)";

pub(super) const ONE_CHANGE: &str = "section 4.1 of Ongaro's dissertation";
pub(super) const ONE_CHANGE_CORRECTED: &str =
    "the correction to section 4.1 of Ongaro's dissertation (raft-dev, 2015)";
pub(super) const READ_INDEX: &str = "section 6.4 of Ongaro's dissertation";
