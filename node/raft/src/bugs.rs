//! The registry of seeded bugs: defects of real implementations that can be switched on.
//!
//! Each bug is a [`Bugs::has`] test at the place where the mistake would be made. With no bug
//! enabled, the code takes the correct branch everywhere. `describe` prints this registry.
//!
//! Each bug lists the fault groups that provoke it. With `lose-unsynced`, a kill discards unsynced
//! writes; SIGKILL alone keeps the page cache and does not expose those bugs. `corrupt` flips bits
//! on disk.

use protocol::describe;

/// Generates [`Bug`], [`Bug::ALL`] and each bug's [`Row`] from one table.
macro_rules! bugs {
    ($($bug:ident = $name:literal, $property:literal, [$($fault:literal),*], $seen:literal:
        $summary:literal;)*) => {
        /// A seeded bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Bug {
            $(#[doc = $summary] $bug,)*
        }

        impl Bug {
            /// Every bug, in the order in which `describe` lists them.
            pub const ALL: &[Bug] = &[$(Bug::$bug),*];

            fn row(self) -> Row {
                match self {
                    $(Bug::$bug => Row {
                        name: $name,
                        summary: $summary,
                        seen: $seen,
                        property: $property,
                        faults: &[$($fault),*],
                    },)*
                }
            }
        }
    };
}

struct Row {
    name: &'static str,
    summary: &'static str,
    seen: &'static str,
    property: &'static str,
    faults: &'static [&'static str],
}

bugs! {
    // Elections.
    VoteByLastIndex = "vote-by-last-index", "leader-completeness", ["partition", "kill"],
        "tutorials":
        "votes compare the last index only, not the last term first: a longer log of an older term wins over committed entries";
    VoteWithoutLogCheck = "vote-without-log-check", "leader-completeness", ["partition", "kill"],
        "databend#16175, tutorials":
        "a vote is granted without comparing logs: a candidate that lacks committed entries can win";
    ForgetTermAndVote = "forget-term-and-vote", "election-safety", ["kill"],
        "seaweedfs/raft#9, PySyncObj#202":
        "term and vote are not persisted: a restarted node begins at term 0 and can vote twice in a term";
    VoteAfterTerm = "vote-after-term", "election-safety", ["kill"],
        "hashicorp/raft#661":
        "term and vote are written in two steps, and the vote is sent after the first: a crash between them forgets it";
    VoteTorn = "vote-torn", "leader-completeness", ["kill", "partition"],
        "hashicorp/raft#746":
        "a vote's term is written before its candidate, and a stored vote is repeated without comparing logs: a crash between the writes gives it to the previous candidate";
    CampaignBeforeSync = "campaign-before-sync", "state-machine-safety", ["kill", "lose-unsynced", "delay"],
        "etcd-io/raft#551":
        "a candidate asks for votes, and leads, before its term and log are synced: after a crash it campaigns in that term again, with another log";
    VoteClearedInTerm = "vote-cleared-in-term", "election-safety", ["delay"],
        "redpanda#19, camunda#5356, CCF#8094":
        "a node that finds the leader of its term forgets whom it voted for: a late request gets a second vote in the term";
    LateAnswerBumpsTerm = "late-answer-bumps-term", "log-matching", ["partition", "delay"],
        "hashicorp/raft#695":
        "a leader that sees a higher term in an answer takes the term over and goes on leading: two nodes create entries of one term";
    LeaseNeverEnds = "lease-never-ends", "liveness", ["kill", "partition"],
        "openraft#2080, canonical/raft#279, raft-rs#84":
        "a node that has ever had a leader refuses pre-votes until it has another: nobody can be elected once the leader is gone";
    QuorumOneShort = "quorum-one-short", "leader-completeness", ["partition", "delay"],
        "openraft#1802":
        "quorums are counted one short: two disjoint groups can both elect and commit";
    OldAnswersCount = "old-answers-count", "election-safety", ["delay"],
        "Gjengset's Students' Guide to Raft (2016), which warns of it":
        "answers to requests of an earlier term are taken for answers to the latest: a vote counts again in the next term";
    // Replication and commitment.
    PrevTermUnchecked = "prev-term-unchecked", "state-machine-safety", ["partition"],
        "akka-raft#32":
        "a follower appends to whatever entry it has at prevLogIndex, without comparing terms";
    MatchedByNext = "matched-by-next", "state-machine-safety", ["partition", "drop", "delay"],
        "Gjengset's Students' Guide to Raft (2016), which warns of it":
        "a leader takes an answer for all that it has sent meanwhile: matchIndex becomes nextIndex - 1";
    TruncateOnEveryAppend = "truncate-on-every-append", "leader-completeness", ["delay", "kill"],
        "hashicorp/raft#113, tutorials":
        "a follower drops everything behind prevLogIndex on every AppendEntries, conflict or not: a late request removes acknowledged entries";
    RollbackAfterRejection = "rollback-after-rejection", "leader-completeness", ["delay"],
        "CCF#5991":
        "the first AppendEntries that a follower accepts after it has rejected one rolls its log back to what that request holds";
    OldLeaderAccepted = "old-leader-accepted", "leader-completeness", ["partition", "delay"],
        "Figure 2 of the Raft paper, which forbids it":
        "a follower accepts an AppendEntries of an earlier term: a deposed leader overwrites the entries of its successor";
    DeposedLeaderSends = "deposed-leader-sends", "monotonicity", ["partition", "delay"],
        "antithesishq/hashicorp-raft-formalized":
        "a deposed leader builds one more request of its old term, from its current log and commit index: a leader of a term in between can remove what the follower commits";
    ApplyOnAppend = "apply-on-append", "state-machine-safety", ["partition", "kill"],
        "tutorials":
        "a follower applies an entry when it arrives, not when it is committed";
    CommitOlderTerm = "commit-older-term", "commit-safety", ["partition", "kill"],
        "logcabin#44, canonical/raft#220, PySyncObj#169":
        "a leader commits an older term's entry by counting replicas (figure 8)";
    CommitBeyondVerified = "commit-beyond-verified", "state-machine-safety", ["partition"],
        "copycat#265, scylladb#9965, ra#508":
        "a follower commits up to the leader's commit index, past the prefix that the request verified";
    CommitGoesBack = "commit-goes-back", "state-machine-safety", ["delay"],
        "PySyncObj#166, PySyncObj#167, raftos#25":
        "a follower takes over whatever commit index a request names: a late one sets it back, and entries are applied again";
    // Durability.
    AckBeforeWrite = "ack-before-write", "linearizable", ["kill"],
        "nats-server#7564":
        "an entry is acknowledged while it is still in the process's own buffer: a kill loses what was acknowledged";
    AckBeforeSync = "ack-before-sync", "linearizable", ["kill-all", "lose-unsynced"],
        "d-engine#447, camunda#4160, nats-server#7564":
        "an entry is acknowledged when it is written, before it is synced";
    SingleAnswersBeforeSync = "single-answers-before-sync", "linearizable", ["kill", "lose-unsynced"],
        "etcd#14370":
        "a cluster of one answers before its log is synced";
    BootDemandsCommit = "boot-demands-commit", "liveness", ["kill", "lose-unsynced"],
        "etcd#14098":
        "the commit index is written ahead of the entries, and a node whose log ends before it does not start any more";
    CommitAheadOfLog = "commit-ahead-of-log", "liveness", ["kill", "lose-unsynced"],
        "PySyncObj#197":
        "the commit index is written ahead of the entries and believed at start: a node that lost the entries takes no others in their place";
    DamageBelieved = "damage-believed", "state-machine-safety", ["corrupt"],
        "nats-server#7549":
        "checksums are not compared: a flipped bit on the disk is believed";
    // Snapshots.
    PurgedPrevIsConflict = "purged-prev-is-conflict", "leader-completeness", ["snapshot", "delay"],
        "openraft#511":
        "a prevLogIndex that a follower has compacted is taken for a conflict, and what lies behind it is removed";
    SnapshotKeepsConflictingTail = "snapshot-keeps-conflicting-tail", "liveness", ["partition", "snapshot"],
        "hashicorp/raft#697":
        "an installed snapshot leaves the log's own entry at its end in place, also if that belongs to another history: whatever the leader sends next is refused";
    SnapshotKeepsLaterEntries = "snapshot-keeps-later-entries", "state-machine-safety", ["partition", "snapshot"],
        "Figure 13 of the Raft paper, which forbids it":
        "a follower keeps the entries after an installed snapshot although its log conflicts with it, and acknowledges them";
    InstallInTwoSteps = "install-in-two-steps", "log-matching", ["snapshot", "kill"],
        "openraft#559":
        "a snapshot is installed in two steps: a crash between them leaves the old log beside the new state";
    OldSnapshotInstalled = "old-snapshot-installed", "state-machine-safety", ["snapshot", "delay"],
        "dissertation 5.1, which warns of it":
        "a late snapshot is installed over newer state: what was applied goes back";
    SnapshotWithoutMembership = "snapshot-without-membership", "leader-completeness", ["membership", "snapshot", "partition"],
        "openraft#1808":
        "a node that installs a snapshot keeps the configuration that it had";
    SnapshotWithUncommittedMembership = "snapshot-with-uncommitted-membership", "leader-completeness", ["membership", "snapshot"],
        "canonical/raft#250":
        "a snapshot holds the latest configuration of the log, not the one at its own last entry";
    SessionsNotInSnapshot = "sessions-not-in-snapshot", "exactly-once", ["snapshot", "kill"],
        "dissertation 6.3, which warns of it":
        "snapshots leave out the clients' sessions: after one, a retried command is applied again";
    // Membership.
    MembershipNotRolledBack = "membership-not-rolled-back", "leader-completeness", ["membership", "partition"],
        "camunda#57393":
        "a configuration stays in force when its entry is cut from the log";
    MembershipBeforeOwnCommit = "membership-before-own-commit", "leader-completeness", ["membership", "partition"],
        "copycat#23, axon#120":
        "a change of one voter is made in one step, and before the leader has committed an entry of its own term";
    MembershipWhenApplied = "membership-when-applied", "election-safety", ["membership"],
        "etcd#7280, etcd#11284":
        "elections go by the last applied configuration, not by the last in the log";
    MembershipNotRestored = "membership-not-restored", "state-machine-safety", ["membership", "kill", "partition"],
        "etcd-io/raft#558":
        "a restarted node uses the configurations in its log only once it learns again that they are committed: old voters can elect it";
    JointOneTally = "joint-one-tally", "leader-completeness", ["membership", "partition"],
        "async-raft#62":
        "joint consensus counts old and new voters in one tally";
    LearnerRefusesVote = "learner-refuses-vote", "liveness", ["membership", "kill"],
        "raft-rs#57, etcd#10998":
        "a node that does not yet know that it was promoted refuses to vote";
    OneStepMembership = "one-step-membership", "election-safety", ["membership", "partition"],
        "dissertation 4.1, figure 4.2":
        "voters are exchanged in one step: old and new majorities need not overlap";
    LearnersCount = "learners-count", "commit-safety", ["membership", "partition"],
        "dissertation 4.2.1, which warns of it":
        "learners are counted in quorums";
    // Reads.
    ReadWithoutQuorum = "read-without-quorum", "linearizable", ["partition", "pause"],
        "etcd#741, consul#54, dqlite#258, redisraft#19":
        "a leader answers reads from its own state without asking a quorum: a deposed leader answers with old values";
    ReadBeforeOwnCommit = "read-before-own-commit", "linearizable", ["partition", "kill"],
        "redisraft#22, adjoint-io/raft#54":
        "a new leader answers reads before it has committed an entry of its own term, and so may not know yet what was committed before it";
    ReadRoundMixedUp = "read-round-mixed-up", "linearizable", ["pause", "delay"],
        "etcd#20418, etcd-io/raft#397":
        "any answer confirms a read, also one to a message sent before the read arrived";
    LeaseOutlivesLeadership = "lease-outlives-leadership", "linearizable", ["partition", "pause", "clock"],
        "sofa-jraft#34, tikv#964":
        "leases are on and run too long: from the arrival of an answer, for the longest election timeout";
    LeaseDuringTransfer = "lease-during-transfer", "linearizable", ["transfer", "delay"],
        "raft-rs#234, openraft#1747":
        "leases are on and not given up when the leadership is handed over";
    ReadAnswerLost = "read-answer-lost", "liveness", ["delay", "drop"],
        "tikv#4071":
        "a read is confirmed by its own round's messages only: if their answers are lost, it waits for ever, and all later ones behind it";
    // Clients.
    RetryAppliedTwice = "retry-applied-twice", "exactly-once", ["kill", "partition"],
        "dissertation 6.3, which warns of it":
        "a command that a client sends twice is applied twice";
    // Objects.
    TxnInTwoSteps = "txn-in-two-steps", "strict-serializable", ["partition"],
        "harper#1396":
        "the first write of a transaction takes effect at once, the others after the next transaction: others see half of it";
    QueueDeliversAgain = "queue-delivers-again", "linearizable", ["partition", "client-links"],
        "pulsar#3185":
        "an element is put back when its receiver asks a second time for the same answer: it is delivered to somebody else, too";
    CounterAddsAgain = "counter-adds-again", "linearizable", ["partition", "client-links"],
        "fluree/db#1839":
        "an addition that a client sends twice is counted twice";
    ReleaseByAnyone = "release-by-anyone", "lock", ["partition", "client-links"],
        "hudi#11347, superset#43462":
        "a lock is released without looking at the token: a late release frees the lock of the next holder";
}

impl Bug {
    /// The name that `node.json` and `--bug` use.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// The issues, papers or tutorials that report this bug.
    pub fn seen(self) -> &'static str {
        self.row().seen
    }

    /// The check that this bug violates.
    pub fn property(self) -> &'static str {
        self.row().property
    }

    /// This bug's entry in the output of `describe`.
    pub fn describe(self) -> describe::Bug {
        let Row { name, summary, seen, property, faults } = self.row();
        describe::Bug {
            name: name.to_owned(),
            summary: format!("{summary} (seen in {seen})"),
            property: property.to_owned(),
            faults: faults.iter().map(|&fault| fault.to_owned()).collect(),
        }
    }
}

/// A name that no seeded bug has.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown bug {name:?}; known bugs: {}",
    Bug::ALL.iter().map(|bug| bug.name()).collect::<Vec<_>>().join(", ")
)]
pub struct UnknownBug {
    pub name: String,
}

/// The set of enabled bugs; empty by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bugs(u64);

impl Bugs {
    /// No bug: a correct node.
    pub const NONE: Bugs = Bugs(0);

    /// The set with just this bug.
    pub fn only(bug: Bug) -> Bugs {
        Bugs(1 << bug as u64)
    }

    /// The set with these names.
    ///
    /// # Errors
    /// The first name that is not in [`Bug::ALL`].
    pub fn from_names(names: &[String]) -> Result<Bugs, UnknownBug> {
        names.iter().try_fold(Bugs::NONE, |set, name| {
            let bug = Bug::ALL.iter().find(|bug| bug.name() == name);
            let bug = bug.ok_or_else(|| UnknownBug { name: name.clone() })?;
            Ok(Bugs(set.0 | Bugs::only(*bug).0))
        })
    }

    pub fn has(self, bug: Bug) -> bool {
        self.0 & Bugs::only(bug).0 != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_enable_bugs_and_an_unknown_name_lists_the_valid_ones() {
        let set = Bugs::from_names(&["quorum-one-short".into(), "apply-on-append".into()]).unwrap();
        let on: Vec<Bug> = Bug::ALL.iter().copied().filter(|&bug| set.has(bug)).collect();
        assert_eq!(on, [Bug::QuorumOneShort, Bug::ApplyOnAppend]);
        let error = Bugs::from_names(&["quorum-two-short".into()]).unwrap_err().to_string();
        assert!(error.contains("quorum-two-short") && error.contains("read-without-quorum"));
    }

    #[test]
    fn bugs_fit_the_bitset_and_have_unique_names() {
        assert!(Bug::ALL.len() <= 64);
        let names: std::collections::BTreeSet<_> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        assert_eq!(names.len(), Bug::ALL.len());
    }
}
