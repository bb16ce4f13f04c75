//! The clauses of each invariant that the traces covered.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::{Invariant, Outcome, list};
use super::node_state::Emitted;
use super::supply::Supply;

macro_rules! clauses {
    ($($Name:ident: $invariant:ident, $event:literal, $what:literal;)*) => {
        /// A part of an invariant that can be checked on its own.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Clause { $($Name,)* }

        /// Each clause with its invariant, its principal event and its description.
        const CLAUSES: &[(Clause, Invariant, &str, &str)] =
            &[$((Clause::$Name, Invariant::$invariant, $event, $what),)*];
    };
}

clauses! {
    OneLeader: ElectionSafety, "leader", "leaders";
    OneVote: ElectionSafety, "vote", "double votes";
    VoteSurvives: ElectionSafety, "vote", "votes across a crash";
    ElectionQuorum: ElectionSafety, "leader", "election quorums";
    SameEntry: LogMatching, "append", "log entries";
    SamePrefix: LogMatching, "start", "log prefixes";
    LeaderHolds: LeaderCompleteness, "commit", "commits missing from a leader's log";
    Restriction: LeaderCompleteness, "vote", "the election restriction";
    SameCommitted: StateMachineSafety, "commit", "committed entries";
    ApplyOrder: StateMachineSafety, "apply", "the order of application";
    CommitQuorum: CommitSafety, "commit", "commit quorums";
    CommitTerm: CommitSafety, "commit", "commits of an older term's entries";
    HardState: Monotonicity, "hard", "the durable term and vote";
    TermSurvives: Monotonicity, "hard", "terms across a restart";
    Indexes: Monotonicity, "start", "the commit index";
    VoteDurable: DurableBeforeSent, "hard", "the fsync before a vote";
    AckDurable: DurableBeforeSent, "synced", "the fsync before an acknowledgement";
    ReadQuorum: ReadSafety, "read", "read quorums";
    ReadIndex: ReadSafety, "read", "read indexes";
    ReadApplied: ReadSafety, "apply", "the applied index at a read";
    QuorumsOverlap: MembershipSafety, "cfg", "the quorums of consecutive configurations";
    ChangeOrder: MembershipSafety, "cfg", "the commits that must precede a change";
    SnapshotConfiguration: MembershipSafety, "start", "configurations older than a snapshot";
    SnapshotState: SnapshotMatching, "start", "the state in snapshots";
    SnapshotVoters: SnapshotMatching, "start", "the voters in snapshots";
}

/// The clauses that were checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(BTreeSet<Clause>);

impl Coverage {
    /// Complete traces cover every clause whose events are supplied.
    pub(super) fn of_complete(supply: &Supply, emitted: &Emitted) -> Coverage {
        use Clause::*;

        let has_evidence = |clause: &Clause| match clause {
            VoteDurable | AckDurable | ApplyOrder | SnapshotConfiguration if supply.from_states => {
                false
            }
            VoteSurvives | VoteDurable => !supply.is_early("vote"),
            HardState | TermSurvives => emitted.hard,
            Indexes | ChangeOrder => emitted.commit,
            Restriction => emitted.vote,
            ReadApplied => emitted.apply,
            _ => true,
        };
        let supplied = CLAUSES.iter().filter(|it| supply.has(it.2)).map(|it| it.0);
        Coverage(supplied.filter(has_evidence).collect())
    }

    pub(super) fn remove(&mut self, clause: Clause) {
        self.0.remove(&clause);
    }

    pub(super) fn add(&mut self, clause: Clause) {
        self.0.insert(clause);
    }

    /// Adds the coverage of another Raft group.
    pub fn extend(&mut self, other: &Coverage) {
        self.0.extend(&other.0);
    }

    /// Descriptions of the invariant's unchecked clauses.
    pub fn missing(&self, invariant: Invariant) -> Vec<&'static str> {
        let missing = CLAUSES.iter().filter(|it| it.1 == invariant && !self.0.contains(&it.0));
        missing.map(|it| it.3).collect()
    }

    /// The limitations that an observer declares by check, and the unchecked clauses of the valid
    /// invariants.
    pub fn limits(
        &self,
        valid: impl Iterator<Item = Invariant>,
        mut declared: BTreeMap<String, String>,
    ) -> Vec<String> {
        for invariant in valid {
            let mut missing = self.missing(invariant);
            missing.retain(|clause| {
                declared.get(invariant.name()).is_none_or(|it| !it.contains(clause))
            });

            let missing = missing.join(", ");
            if !missing.is_empty() {
                let limit = declared.entry(invariant.name().to_owned());
                limit.and_modify(|own| *own = format!("{missing}, {own}")).or_insert(missing);
            }
        }
        declared.iter().map(|(check, limit)| format!("{check}: {limit}")).collect()
    }

    /// Turns the outcome into `Skipped` if the partial traces cover no clause of the invariant, and
    /// so could not have shown a violation.
    pub(super) fn qualify(
        &self,
        invariant: Invariant,
        outcome: Outcome,
        supply: &Supply,
    ) -> Outcome {
        let mut clauses = CLAUSES.iter().filter(|it| it.1 == invariant);
        let stands = match outcome {
            Outcome::Valid => clauses.any(|it| self.0.contains(&it.0)),
            Outcome::Unknown { .. } => clauses.any(|it| self.0.contains(&it.0) || supply.has(it.2)),
            _ => true,
        };
        if stands {
            return outcome;
        }
        let why = format!("the observed events do not cover {}", list(self.missing(invariant)));
        Outcome::Skipped { why }
    }
}
