//! The invariants and their rules. Each rule is declared here, and nowhere else.
//!
//! An invariant has *clauses*, and a clause has *rules*. A verdict lists the clauses that its input
//! left unchecked. A rule is one way to violate its clause, and gives a finding its signature.
//!
//! Users' files contain the signatures, so they are stable. A signature describes the mistake, and
//! not its evidence: a rule has the same one in every input.

use super::citation::*;
use super::input::kind::Input::{self, EventLog, Facts, Observed, Samples, StateLines};

/// Whether a rule is broken by a wrong step itself, or by the damage that follows from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Step,
    Damage,
}

/// A row of the table.
struct Row {
    clause: Clause,
    name: &'static str,
    refinement: Option<&'static str>,
    stage: Stage,
    citation: &'static str,
    inputs: &'static [Input],
    description: &'static str,
}

macro_rules! table {
    (@refinement) => { None };
    (@refinement $refinement:literal) => { Some($refinement) };
    ($($Invariant:ident $check:literal: $statement:literal {$(
        $Clause:ident $phrase:literal, $event:literal {$(
            #[doc = $description:literal]
            $Rule:ident $name:literal $(($refinement:literal))?: $stage:ident, $citation:ident, [$($input:ident)*];
        )*}
    )*})*) => {
        /// A safety property of Raft.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Invariant {
            $(#[doc = $statement] $Invariant,)*
        }

        impl Invariant {
            /// All invariants.
            pub const ALL: [Invariant; [$($check),*].len()] = [$(Invariant::$Invariant),*];

            /// The name of its check, in kebab case.
            pub const fn name(self) -> &'static str {
                [$($check),*][self as usize]
            }

            /// Its definition, as a clause.
            pub const fn statement(self) -> &'static str {
                [$($statement),*][self as usize]
            }
        }

        /// A part of an invariant that an input can leave unchecked.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Clause {
            $($($Clause,)*)*
        }

        impl Clause {
            pub const ALL: &[Clause] = &[$($(Clause::$Clause,)*)*];

            pub const fn invariant(self) -> Invariant {
                match self {
                    $($(Clause::$Clause => Invariant::$Invariant,)*)*
                }
            }

            /// What a verdict calls it.
            pub const fn phrase(self) -> &'static str {
                [$($($phrase,)*)*][self as usize]
            }

            /// Its rules are checked only in traces that have one of these events.
            pub fn events(self) -> impl Iterator<Item = &'static str> {
                [$($($event,)*)*][self as usize].split(' ')
            }
        }

        /// One way to violate an invariant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Rule {
            $($($(#[doc = $description] $Rule,)*)*)*
        }

        impl Rule {
            /// All rules, by invariant.
            pub const ALL: &[Rule] = &[$($($(Rule::$Rule,)*)*)*];
        }

        const ROWS: &[Row] = &[$($($(Row {
            clause: Clause::$Clause,
            name: $name,
            refinement: table!(@refinement $($refinement)?),
            stage: Stage::$stage,
            citation: $citation,
            inputs: &[$($input),*],
            description: $description,
        },)*)*)*];
    };
}

impl Rule {
    const fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }

    /// The invariant that it protects.
    pub const fn invariant(self) -> Invariant {
        self.row().clause.invariant()
    }

    /// The anomaly in its signature, in kebab case. Empty for the only rule of an invariant.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// The circumstance in its signature, which distinguishes rules of one name.
    pub const fn refinement(self) -> Option<&'static str> {
        self.row().refinement
    }

    /// Where it is published. A violation may cite another place, if its events show that.
    pub const fn citation(self) -> &'static str {
        self.row().citation
    }

    /// The inputs that can show a violation.
    pub const fn inputs(self) -> &'static [Input] {
        self.row().inputs
    }

    /// What violates it, as a sentence.
    pub fn description(self) -> &'static str {
        self.row().description.trim()
    }

    /// Whether a violation is only the consequence of some wrong step.
    pub fn is_damage(self) -> bool {
        self.row().stage == Stage::Damage
    }
}

impl Clause {
    /// Whether this input can show a violation of any of its rules.
    pub fn is_shown_by(self, input: Input) -> bool {
        ROWS.iter().any(|row| row.clause == self && row.inputs.contains(&input))
    }
}

table! {
    ElectionSafety "election-safety": "a term has at most one leader, elected by a quorum, and no node votes for two candidates in one term" {
        OneLeader "leaders", "leader" {
            /// A term has two leaders.
            TwoLeaders "two-leaders": Damage, ELECTION_SAFETY, [EventLog Observed StateLines Facts Samples];
        }
        OneVote "double votes", "vote" {
            /// A node votes for two candidates in a term.
            DoubleVote "double-vote" ("while running"): Step, GRANT_VOTE, [EventLog Observed StateLines Facts];
            /// With several leaders in a term, a node votes for a lower one later.
            VoteForLower "double-vote" ("lower leader id"): Step, GRANT_VOTE, [EventLog Observed StateLines Facts];
        }
        VoteSurvives "votes across a crash", "vote" {
            /// A restarted node votes for a second candidate.
            DoubleVoteAtRestart "double-vote" ("after a restart"): Damage, PERSISTENT_STATE, [EventLog Observed StateLines Facts];
            /// A candidate wins before its term and vote are durable.
            OwnVoteVolatile "other" ("own vote not persisted"): Step, PERSISTENT_STATE, [EventLog Observed StateLines];
            /// A former leader restarts free to vote in its term.
            OwnVoteCleared "other" ("own vote cleared"): Step, PERSISTENT_STATE, [StateLines];
            /// A restart moves a vote to a term in which its candidate never campaigned.
            VoteWithoutCandidate "vote-without-candidate": Step, PERSISTENT_STATE, [EventLog Observed StateLines];
        }
        ElectionQuorum "election quorums", "leader" {
            /// A leader lacks a quorum of votes.
            NoQuorum "no-quorum": Step, CANDIDATES, [EventLog Observed StateLines Facts];
            /// A leader counts a vote that was never granted.
            VoteNotGranted "vote-not-granted": Step, CANDIDATES, [EventLog Observed];
        }
        OnlyWinners "entries of unelected leaders", "append" {
            /// A node creates an entry in a term that it has not won.
            UnelectedLeader "unelected-leader": Step, ALL_SERVERS, [EventLog];
        }
    }

    LeaderAppendOnly "leader-append-only": "a leader never overwrites or removes entries of its log" {
        LeaderLog "a leader's log", "append" {
            /// A leader removes entries.
            Truncation "truncation": Step, LEADER_APPEND_ONLY, [EventLog Observed StateLines];
            /// A leader overwrites an entry.
            Overwrite "overwrite": Step, LEADER_APPEND_ONLY, [EventLog Observed];
        }
    }

    LogMatching "log-matching": "two logs that hold an entry of the same index and term are equal up to it" {
        SameEntry "log entries", "append" {
            /// An index and a term have two entries.
            DifferentEntries "different-entries": Damage, LOG_MATCHING, [EventLog Observed StateLines Facts];
        }
        SamePrefix "log prefixes", "start" {
            /// An entry has two predecessors.
            DifferentPrefix "different-prefix": Step, MATCH_PREFIX, [EventLog Observed StateLines];
            /// The terms fall along a log.
            TermFalls "different-prefix" ("term falls"): Step, MATCH_PREFIX, [EventLog Observed StateLines];
            /// A node keeps entries after a snapshot that conflicts with its log.
            KeptSuffix "different-prefix": Step, DISCARD_LOG, [EventLog Observed StateLines];
            /// A node keeps entries after a snapshot of a later term.
            KeptOlderSuffix "different-prefix" ("term falls"): Step, DISCARD_LOG, [EventLog Observed StateLines];
        }
    }

    LeaderCompleteness "leader-completeness": "a committed entry is in the log of every leader of a later term, and no node votes for a candidate with a less up-to-date log" {
        LeaderHolds "commits missing from a leader's log", "commit" {
            /// A leader lacks a committed entry.
            MissingEntry "missing-entry": Damage, LEADER_COMPLETENESS, [EventLog Observed StateLines Facts Samples];
        }
        Restriction "the election restriction", "vote" {
            /// A node votes for a log that is behind its own durable one. In state lines, a winner must have needed that vote.
            VoteForStaleLog "vote-for-stale-log": Step, GRANT_VOTE, [EventLog Observed StateLines Facts];
        }
        CurrentRequests "requests of an earlier term", "append" {
            /// A node takes entries from a request that is older than its vote. This needs `request_term`.
            StaleRequest "stale-request": Step, REJECT_OLD_TERM, [EventLog];
        }
    }

    StateMachineSafety "state-machine-safety": "no two nodes apply different entries at one index, and each applies them in order and without holes" {
        SameCommitted "committed entries", "commit apply" {
            /// Different entries are applied or committed at one index.
            DifferentApplied "different-entries": Damage, STATE_MACHINE_SAFETY, [EventLog Observed StateLines Facts];
        }
        ApplyOrder "the order of application", "apply" {
            /// A node applies an index again, or out of order.
            OutOfOrder "out-of-order": Step, ALL_SERVERS, [EventLog Observed];
            /// A node skips a command.
            SkippedEntry "skipped-entry": Step, ALL_SERVERS, [EventLog Observed];
        }
    }

    CommitSafety "commit-safety": "a leader counts an entry as committed only if it is of its own term and a quorum holds it" {
        CommitQuorum "commit quorums", "commit" {
            /// A leader commits without a quorum in its own `match`.
            TooFewCounted "no-quorum" ("too few counted"): Step, LEADERS, [EventLog Observed StateLines Facts];
            /// A leader commits an entry that no quorum can have held.
            TooFewHolders "no-quorum" ("too few holders"): Step, LEADERS, [StateLines];
        }
        CommitTerm "commits of an older term's entries", "commit" {
            /// A leader commits an older term's entry by counting, and not every voter has it.
            OlderTerm "older-term": Step, LEADERS, [EventLog Observed StateLines Facts];
        }
        FollowerCommits "the commits of followers", "commit" {
            /// A node takes an entry of a later term than its request.
            LaterTerm "later-term": Step, ALL_SERVERS, [EventLog];
            /// A node commits or applies an entry that its leader has not committed.
            Uncommitted "uncommitted": Step, FOLLOW_COMMIT, [EventLog];
        }
    }

    Monotonicity "monotonicity": "term, commit index and applied index never decrease between restarts, and the durable term and vote survive restarts" {
        HardState "the durable term and vote", "hard" {
            /// A term decreases.
            TermLowered "term" ("while running"): Step, PERSISTENT_STATE, [EventLog Observed StateLines Facts Samples];
            /// A vote on disk changes within its term, or with several leaders to a lower one.
            VoteChanged "vote" ("while running"): Step, GRANT_VOTE, [EventLog Observed StateLines];
            /// A restart loses a durable vote.
            VoteLost "vote" ("after a restart"): Step, PERSISTENT_STATE, [EventLog Observed StateLines Facts];
        }
        TermSurvives "terms across a restart", "hard" {
            /// A restart loses a durable term.
            TermLost "term" ("after a restart"): Step, PERSISTENT_STATE, [EventLog Observed StateLines Facts Samples];
        }
        Indexes "the commit index", "start" {
            /// A commit index decreases.
            CommitLowered "commit-index" ("while running"): Step, VOLATILE_STATE, [EventLog Observed StateLines Samples];
            /// A restart loses a snapshot.
            SnapshotLost "commit-index" ("snapshot lost"): Step, SAVE_SNAPSHOT, [StateLines];
            /// An applied index decreases.
            AppliedLowered "applied-index": Step, VOLATILE_STATE, [EventLog Observed StateLines Samples];
            /// A node removes an entry that it has committed.
            TruncatedCommit "truncated-commit": Damage, DELETE_CONFLICT, [EventLog Observed StateLines];
        }
    }

    DurableBeforeSent "durable-before-sent": "votes and entries are persisted before they are granted or acknowledged, and persisted committed entries survive restarts" {
        VoteDurable "the fsync before a vote", "hard" {
            /// A node grants a vote before it is durable.
            VoteVolatile "vote" ("not persisted"): Step, PERSISTENT_STATE, [EventLog Observed Facts];
            /// A node grants another vote than its durable one.
            OtherVoteDurable "vote" ("another persisted"): Step, PERSISTENT_STATE, [EventLog Observed Facts];
            /// A candidate gets a vote, and restarts without that term.
            EarlyVoteRequest "vote-request": Step, PERSISTENT_STATE, [EventLog Observed];
        }
        AckDurable "the fsync before an acknowledgement", "synced" {
            /// A node acknowledges entries before they are durable.
            EarlyAck "other" ("acknowledged early"): Step, PERSISTENT_STATE, [EventLog Observed Facts];
            /// A leader counts a follower before that has persisted the entry.
            CountedEarly "follower-entry" ("counted early"): Step, PERSISTENT_STATE, [EventLog Observed];
        }
        ReplicasDurable "the replicas that a leader counts", "start" {
            /// A leader counts itself before its entry is durable.
            LeaderEntry "leader-entry": Step, LEADER_DISK, [EventLog Observed StateLines];
            /// A leader counts a follower that never persists the entry.
            NeverPersisted "follower-entry" ("never persisted"): Step, LEADERS, [EventLog Observed StateLines];
        }
        EntriesSurvive "the loss of durable entries", "start" {
            /// A restart loses a durable, committed entry.
            EntryLost "lost-entry" ("after a restart"): Step, PERSISTENT_STATE, [EventLog Observed StateLines];
            /// A node removes a durable entry that is committed in its term.
            EntryTruncated "lost-entry" ("while running"): Step, DELETE_CONFLICT, [StateLines];
            /// A follower removes a durable entry of its current term.
            NoConflict "lost-entry" ("without a conflict"): Step, DELETE_CONFLICT, [EventLog];
        }
    }

    ExactlyOnce "exactly-once": "a client's request takes effect at one index at most" {
        OneEffect "repeated requests", "apply" {
            /// A request takes effect at two indexes, in a `retry_safe` system.
            AppliedTwice "": Step, CLIENTS, [EventLog Observed];
        }
    }

    MembershipSafety "membership-safety": "the configuration changes one step at a time, and the quorums of consecutive configurations overlap" {
        QuorumsOverlap "the quorums of consecutive configurations", "cfg" {
            /// Consecutive configurations have disjoint quorums.
            DisjointQuorums "disjoint-quorums": Step, MEMBERSHIP, [EventLog Observed StateLines Facts];
        }
        ChangeOrder "the commits that must precede a change", "cfg" {
            /// A change begins before the previous one is committed.
            OverlappingChanges "overlapping-changes": Step, ONE_CHANGE, [EventLog Observed StateLines Facts];
            /// A single-server change precedes the leader's first commit.
            ChangeBeforeCommit "change-before-commit": Step, ONE_CHANGE_CORRECTED, [EventLog Observed StateLines Facts];
        }
        LatestConfiguration "outdated configurations", "start" {
            /// A node uses a configuration older than its snapshot's.
            StaleConfiguration "stale-configuration": Step, LOAD_SNAPSHOT, [EventLog Observed];
            /// A node campaigns two changes behind its log.
            OutdatedCampaign "outdated-campaign": Step, MEMBERSHIP, [EventLog Observed];
        }
    }

    SnapshotMatching "snapshot-matching": "a snapshot holds the state and configuration of the log that it replaces" {
        SnapshotEnd "the last entry of snapshots", "start" {
            /// A snapshot's last entry differs from the node's log.
            UnlikeOwnLog "last-entry" ("own log"): Step, COMPACTION, [EventLog Observed];
            /// A snapshot's last entry differs from another node's.
            UnlikeOtherNode "last-entry" ("another node"): Damage, COMPACTION, [EventLog Observed StateLines];
            /// A restart recovers a log that conflicts with its snapshot.
            UnlikeRecoveredLog "last-entry" ("after a restart"): Step, DISCARD_LOG, [EventLog Observed];
            /// A restart leaves a gap between the snapshot and the log.
            SnapshotGap "gap": Step, COMPACTION, [EventLog Observed];
        }
        SnapshotState "the state in snapshots", "start" {
            /// Snapshots of one index hold different states.
            SnapshotState "state": Damage, COMPACTION, [EventLog Observed];
            /// A snapshot covers unapplied entries.
            BeyondApplied "beyond-applied": Step, COMPACTION, [EventLog Observed];
        }
        SnapshotVoters "the voters in snapshots", "start" {
            /// A snapshot has other voters than its last entry.
            SnapshotConfiguration "configuration": Step, COMPACTION, [EventLog Observed];
        }
    }

    ReadSafety "read-safety": "a read is released by a leader that a quorum confirmed, at an index that it has committed in its term and applied" {
        ReadQuorum "read quorums", "read" {
            /// No quorum confirms the leader of a read.
            UnconfirmedRead "no-quorum": Step, CLIENTS, [EventLog Observed Facts];
        }
        ReadIndex "read indexes", "read" {
            /// A read index lacks commits of earlier terms.
            StaleIndex "stale-index": Step, CLIENTS, [EventLog Observed Facts];
        }
        ReadApplied "the applied index at a read", "apply" {
            /// A read index is not yet applied.
            UnappliedRead "beyond-applied": Step, READ_INDEX, [EventLog Observed];
        }
    }
}
