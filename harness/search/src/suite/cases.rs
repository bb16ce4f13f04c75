//! The table of cases: the features that each needs from the system, and the rule of Raft that
//! it tests.

use cluster::nemesis::kinds::disk::{DISK_STALL, SYNC_ERROR};

use super::load::{self, Load};
use super::reached::{self, Reached};
use super::record::Record;
use super::script::{ALL, Script};
use super::{progress, steering};
use Need::{
    Compaction, Durability, EarlyStart, Fault, HighRate, LargeValues, Membership, Nodes, Pauses,
    Reordering, Snapshots, Tolerance, Transfer,
};

/// An optional capability of a system, or a setting of the runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The system emits this trace event, which is expected in every run.
    Event(&'static str),
    Durability,
    Membership,
    Transfer,
    /// The system stays correct if nodes are paused.
    Pauses,
    /// The system claims to serve without one of its nodes.
    Tolerance,
    /// One Raft group of this size, in place of five nodes, which tolerates the loss of a minority.
    Nodes(u32),
    /// The run supports this opt-in fault, and the system tolerates it.
    Fault(&'static str),
    /// Peer messages may overtake each other.
    Reordering,
    /// Snapshots at this interval.
    Snapshots(u64),
    /// The same, but only if the system has them.
    Compaction(u64),
    /// The script begins before the first election, where the backend allows it.
    EarlyStart,
    /// The case sets the rate of operations, and the length of the run.
    HighRate,
    /// The nodes take any JSON as a value.
    LargeValues,
}

/// Scripts a case. The flag selects the second variation instead of the first.
#[derive(Clone, Copy)]
pub enum Steering {
    Stages(fn(&mut Script, bool)),
    Load(fn(&mut Load, bool)),
}

/// A case of the suite.
pub struct Case {
    pub id: &'static str,
    pub title: &'static str,
    pub needs: &'static [Need],
    pub steering: Steering,
    pub reached: fn(&Record) -> Reached,
    /// The rule that the case tests.
    pub rule: &'static str,
    /// The signatures of the findings that show a breach of that rule.
    pub breaches: &'static [&'static str],
}

impl Case {
    pub fn is_staged(&self) -> bool {
        matches!(self.steering, Steering::Stages(_))
    }

    /// The number of entries between two snapshots, if it wants the nodes to compact.
    pub fn snapshot_interval(&self) -> Option<u64> {
        self.needs.iter().find_map(|need| match need {
            Need::Snapshots(entries) | Need::Compaction(entries) => Some(*entries),
            _ => None,
        })
    }

    /// The size of its cluster, if it needs a particular one.
    pub fn nodes(&self) -> Option<u32> {
        let mut counts = self.needs.iter().filter_map(|need| match need {
            Need::Nodes(count) => Some(*count),
            _ => None,
        });
        counts.next().or(self.is_staged().then_some(ALL.len() as u32))
    }
}

/// # Errors
/// No case has this id. The message lists those that exist.
pub fn named(id: &str) -> Result<&'static Case, String> {
    CASES.iter().find(|case| case.id == id).ok_or_else(|| {
        let known = Vec::from_iter(CASES.iter().map(|case| case.id));
        format!("no case `{id}`: there are {}", known.join(", "))
    })
}

const APPEND: Need = Need::Event("append");
const VOTE: Need = Need::Event("vote");

const ONE_VOTE: &[&str] = &["election-safety"];
const DURABLE_VOTE: &[&str] = &[
    "election-safety",
    "monotonicity: term",
    "monotonicity: vote",
    "durable-before-sent: vote",
    "durable-before-sent: vote-request",
];
const DURABLE_STATE: &[&str] = &["durable-before-sent", "monotonicity"];
const COUNTING: &[&str] = &["commit-safety: no-quorum", "durable-before-sent: follower-entry"];
const TRUNCATION: &[&str] =
    &["log-matching", "monotonicity: truncated-commit", "durable-before-sent: lost-entry"];
const OLD_STATE: &[&str] = &["monotonicity: commit-index", "monotonicity: applied-index"];
const LOG_AFTER_SNAPSHOT: &[&str] = &["log-matching", "snapshot-matching"];
const READS: &[&str] = &["read-safety", "linearizable: stale-read"];
const OUTAGE: &[&str] = &["availability"];
const PROGRESS: &[&str] = &["availability", "liveness"];

/// A staged case has a function of its name in `steering` and in [`reached`], and a case under
/// load has one in [`load`] and in `progress`.
macro_rules! cases {
    (
        $($name:ident $id:literal [$($need:expr),*] $title:literal $rule:literal => $breaches:expr;)*
        @under_load
        $($loaded:ident $loaded_id:literal [$($loaded_need:expr),*] $loaded_title:literal $loaded_rule:literal => $loaded_breaches:expr;)*
    ) => {
        pub const CASES: &[Case] = &[
            $(Case {
                id: $id,
                title: $title,
                needs: &[Need::Event("leader"), Pauses, $($need),*],
                steering: Steering::Stages(steering::$name),
                reached: reached::$name,
                rule: $rule,
                breaches: $breaches,
            },)*
            $(Case {
                id: $loaded_id,
                title: $loaded_title,
                needs: &[Need::Event("leader"), $($loaded_need),*],
                steering: Steering::Load(load::$loaded),
                reached: progress::$loaded,
                rule: $loaded_rule,
                breaches: $loaded_breaches,
            },)*
        ];
    };
}

cases! {
    figure_7 "figure-7" [APPEND] "a new leader repairs divergent logs"
        "Votes compare the last term before the last index, and AppendEntries checks the previous entry's term (Raft paper, 5.3 and 5.4.1)." => &["leader-completeness", "log-matching"];
    figure_8 "figure-8" [APPEND] "an entry on a majority is overwritten"
        "A leader counts replicas only for entries of its own term (Raft paper, 5.4.2)." => &["commit-safety: older-term", "leader-completeness: missing-entry"];
    split_vote "split-vote" [VOTE] "two candidates split the votes of a term"
        "A candidate needs a majority of all voters in one term, and retries after a random timeout (Raft paper, 5.2)." => ONE_VOTE;
    vote_restart "vote-restart" [VOTE, Durability] "a voter restarts between its vote and the reply"
        "Term and vote are persisted together, before the reply (Raft paper, figure 2)." => DURABLE_VOTE;
    candidate_restart "candidate-restart" [VOTE, Durability] "a candidate restarts, and another candidate asks for its vote"
        "A candidate persists its term and its own vote before it asks for others (Raft paper, figure 2)." => DURABLE_VOTE;
    leader_restart "leader-restart" [VOTE, Durability] "a new leader restarts, and another candidate asks for its vote"
        "A leader's own vote stays durable for the whole term (Raft paper, figure 2)." => DURABLE_VOTE;
    deposed_read "deposed-read" [] "a deposed leader receives a read"
        "A leader confirms its leadership with a majority before it serves a read (Raft paper, 8)." => READS;
    snapshot_conflict "snapshot-conflict" [APPEND, Snapshots(10)] "a snapshot replaces a conflicting log"
        "A follower discards its log unless it contains the snapshot's last entry (Raft paper, figure 13)." => LOG_AFTER_SNAPSHOT;
    membership_overlap "membership-overlap" [APPEND, Membership] "two leaders start competing membership changes"
        "Use joint consensus, or change one voter at a time after a commit in the leader's term. Truncation restores the previous configuration (Raft dissertation, 4)." => &["membership-safety"];
    disruptive_rejoin "disruptive-rejoin" [APPEND] "a node rejoins after campaigning in isolation"
        "A leader steps down on a higher term, also in a reply. With PreVote, a node raises its term only after a majority agrees (Raft dissertation, 9.6)." => PROGRESS;
    restart_roles "restart-roles" [Durability] "nodes in every role restart at once"
        "The term, the vote and the log are durable before any reply, in every role (Raft paper, figure 2)." => DURABLE_STATE;
    idle_leader "idle-leader" [Compaction(10)] "a leader is idle while a follower is down"
        "A leader sends heartbeats to all followers, and each resets their election timer (Raft paper, 5.2)." => PROGRESS;
    idle_link "idle-link" [] "the link between an idle leader and one follower fails"
        "A node that hears from a leader grants no vote within the minimum election timeout (Raft dissertation, 4.2.3)." => &[];
    stale_append "stale-append" [APPEND] "entries of a deposed leader arrive late"
        "AppendEntries of a lower term is refused, and its sender steps down (Raft paper, 5.1)." => TRUNCATION;
    stale_request "stale-request" [VOTE] "a vote request of an earlier term arrives late"
        "RequestVote of a lower term is refused (Raft paper, 5.1)." => ONE_VOTE;
    stale_votes "stale-votes" [VOTE] "votes of an earlier term arrive late"
        "A candidate counts only the votes of its current term (Raft paper, 5.2)." => ONE_VOTE;
    stale_ack "stale-ack" [APPEND] "a leader of two terms gets acknowledgements of the first"
        "A new leader resets matchIndex, and ignores replies of earlier terms (Raft paper, figure 2)." => COUNTING;
    late_request "late-request" [VOTE] "another candidate asks for votes after the election"
        "A node keeps its one vote for the whole term, also once the term has a leader (Raft paper, 5.2)." => ONE_VOTE;
    late_ack "late-ack" [APPEND] "an acknowledgement arrives after further entries"
        "matchIndex covers only the entries of the request that was answered (Raft paper, figure 2)." => COUNTING;
    late_copies "late-copies" [Reordering, Compaction(10), EarlyStart] "the first messages of a term arrive after later ones"
        "Entries are removed only on a conflict, appended only once, and the commit index never decreases (Raft paper, figure 2)." => &["log-matching", "monotonicity", "durable-before-sent: lost-entry"];
    late_snapshot "late-snapshot" [APPEND, Reordering, Snapshots(10)] "a snapshot arrives after later entries"
        "A snapshot that is older than the state is ignored (Raft paper, figure 13)." => OLD_STATE;
    snapshot_prefix "snapshot-prefix" [APPEND, Snapshots(10)] "a snapshot covers a prefix of a follower's log"
        "A follower that has the snapshot's last entry retains the entries after it (Raft paper, figure 13)." => &["durable-before-sent: lost-entry"];
    snapshot_boundary "snapshot-boundary" [APPEND, Snapshots(1), EarlyStart] "a log conflicts at the snapshot's last entry"
        "A leader sends its snapshot if it has compacted the next entry, and a follower commits only verified entries (Raft paper, 7)." => &["log-matching", "state-machine-safety"];
    compacted_vote "compacted-vote" [APPEND, VOTE, Snapshots(1)] "nodes with empty logs hold an election"
        "The snapshot's last index and term stand in for an empty log, for candidates and voters (Raft paper, 7)." => &["leader-completeness", "liveness"];
    snapshot_serves "snapshot-serves" [APPEND, Snapshots(1)] "a node serves from an installed snapshot"
        "An installed snapshot is durable, and replaces the state machine (Raft paper, figure 13)." => &["snapshot-matching", "linearizable", "monotonicity: commit-index"];
    first_read "first-read" [Need::Event("commit")] "a new leader receives a read before its first commit"
        "A leader commits an entry of its own term before it serves a read (Raft paper, 8)." => READS;
    overlapping_appends "overlapping-appends" [APPEND] "conflicting entries of two leaders arrive at once"
        "A follower deletes a conflicting entry and all that follow it, also before they are durable (Raft paper, figure 2)." => &["log-matching"];
    outdated_term "outdated-term" [APPEND, VOTE] "the only node that can win has the lowest term"
        "A node adopts a higher term from any reply, also from a refused pre-vote (Raft paper, 5.1)." => PROGRESS;
    removed_node "removed-node" [APPEND, Membership] "a node campaigns, unaware of its removal"
        "A node that hears from a leader grants no vote within the minimum election timeout (Raft dissertation, 4.2.3)." => &[];

    @under_load
    deposed_leader "deposed-leader" [Tolerance, Pauses] "a leader is paused, and resumes in isolation"
        "A leader confirms its leadership with a majority before it serves a read (Raft paper, 8)." => READS;
    absent_follower "absent-follower" [Tolerance, HighRate, Pauses] "a follower misses many writes"
        "A leader retries AppendEntries indefinitely, until all followers store all entries (Raft paper, 5.3)." => PROGRESS;
    large_values "large-values" [Tolerance, LargeValues] "a follower catches up on large entries"
        "A leader sends entries or a snapshot until the follower has its whole log (Raft paper, 5.3 and 7)." => PROGRESS;
    full_pipeline "full-pipeline" [HighRate] "a follower's replies are late under a high load"
        "A leader that pipelines its entries retries them if their replies time out (Raft dissertation, 10.2.2)." => PROGRESS;
    nine_nodes "nine-nodes" [Nodes(9)] "five of nine nodes lose their leader"
        "Any majority can elect a leader and commit entries (Raft paper, 2)." => PROGRESS;
    stable_leader "stable-leader" [HighRate] "a healthy cluster is under a high load"
        "A leader responds to each request once it has applied it (Raft paper, figure 2)." => &[];
    transfers "transfers" [Transfer] "a healthy cluster transfers its leadership"
        "After TimeoutNow, the successor campaigns at once, and gets votes despite the leader (Raft dissertation, 3.10 and 4.2.3)." => &[];
    membership_steps "membership-steps" [Membership, Nodes(5)] "a healthy cluster demotes, promotes and replaces members"
        "A learner gets entries, but has no vote (Raft dissertation, 4.2.1)." => &["election-safety: no-quorum", "commit-safety: no-quorum"];
    leader_sends_only "leader-sends-only" [Tolerance] "a leader can send, but hears one follower at most"
        "A leader steps down if no majority answers it within an election timeout (Raft dissertation, 6.2)." => OUTAGE;
    follower_sends_only "follower-sends-only" [Tolerance] "a follower can send, but receives nothing"
        "With PreVote, a node raises its term only after a majority agrees (Raft dissertation, 9.6)." => OUTAGE;
    one_link "one-link" [Tolerance] "the link between the leader and one follower fails"
        "A node that hears from a leader grants no vote within the minimum election timeout (Raft dissertation, 4.2.3)." => OUTAGE;
    absent_successor "absent-successor" [Tolerance, Transfer] "leadership is transferred to an isolated node"
        "A leader aborts a transfer after about an election timeout, and accepts requests again (Raft dissertation, 3.10)." => OUTAGE;
    disk_error "disk-error" [Tolerance, Durability, Fault(SYNC_ERROR)] "a leader or a follower gets a passing disk error"
        "A node acknowledges only what it has stored, and otherwise stops or recovers (Raft paper, figure 2)." => &["liveness", "durable-before-sent"];
    blocked_disk "blocked-disk" [Tolerance, Fault(DISK_STALL.name)] "the disk of a leader or a follower blocks"
        "A minority of slow servers need not affect the cluster, so a leader that cannot commit must step down (Raft paper, 2)." => OUTAGE;
}
