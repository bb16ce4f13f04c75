//! The places in the Raft paper that state the rules. `table.rs` assigns one to each rule.
//!
//! A rule cites a step of Figure 2 or 13 if its evidence shows which step was wrong, and otherwise
//! the property of Figure 3. The dissertation is cited only where the paper is silent.

pub(crate) const PERSISTENT_STATE: &str = "Figure 2 of the Raft paper (Persistent state)";
pub(crate) const VOLATILE_STATE: &str = "Figure 2 of the Raft paper (Volatile state)";
pub(crate) const GRANT_VOTE: &str = "Figure 2 of the Raft paper (RequestVote, receiver step 2)";
pub(crate) const REJECT_OLD_TERM: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver step 1)";
pub(crate) const MATCH_PREFIX: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver steps 2 and 3)";
pub(crate) const DELETE_CONFLICT: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver step 3)";
pub(crate) const FOLLOW_COMMIT: &str =
    "Figure 2 of the Raft paper (AppendEntries, receiver step 5)";
pub(crate) const ALL_SERVERS: &str = "Figure 2 of the Raft paper (Rules for Servers, All Servers)";
pub(crate) const CANDIDATES: &str = "Figure 2 of the Raft paper (Rules for Servers, Candidates)";
pub(crate) const LEADERS: &str = "Figure 2 of the Raft paper (Rules for Servers, Leaders)";

pub(crate) const ELECTION_SAFETY: &str = "Figure 3 of the Raft paper (Election Safety)";
pub(crate) const LEADER_APPEND_ONLY: &str = "Figure 3 of the Raft paper (Leader Append-Only)";
pub(crate) const LOG_MATCHING: &str = "Figure 3 of the Raft paper (Log Matching)";
pub(crate) const LEADER_COMPLETENESS: &str = "Figure 3 of the Raft paper (Leader Completeness)";
pub(crate) const STATE_MACHINE_SAFETY: &str = "Figure 3 of the Raft paper (State Machine Safety)";

pub(crate) const SAVE_SNAPSHOT: &str =
    "section 7 and Figure 13 of the Raft paper (InstallSnapshot, step 5)";
pub(crate) const DISCARD_LOG: &str = "Figure 13 of the Raft paper (InstallSnapshot, steps 6 and 7)";
pub(crate) const LOAD_SNAPSHOT: &str = "Figure 13 of the Raft paper (InstallSnapshot, step 8)";

pub(crate) const MEMBERSHIP: &str = "section 6 of the Raft paper (Cluster membership changes)";
pub(crate) const COMPACTION: &str = "section 7 of the Raft paper (Log compaction)";
pub(crate) const CLIENTS: &str = "section 8 of the Raft paper (Client interaction)";

pub(crate) const ONE_CHANGE: &str = "section 4.1 of Ongaro's dissertation";
pub(crate) const ONE_CHANGE_CORRECTED: &str =
    "the correction to section 4.1 of Ongaro's dissertation (raft-dev, 2015)";
pub(crate) const LEADER_DISK: &str = "section 10.2.1 of Ongaro's dissertation";
pub(crate) const READ_INDEX: &str = "section 6.4 of Ongaro's dissertation";
