//! The invariants, their outcomes, and the evidence for a violation.

use std::fmt;

use protocol::NodeId;
use protocol::trace::ChainHash;

use super::place::{Names, Place};

/// Generates [`Invariant`] with its names and statements.
macro_rules! invariants {
    ($($(#[$doc:meta])* $Name:ident = $name:literal: $statement:literal;)*) => {
        /// A safety property of Raft.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Invariant {
            $($(#[$doc])* $Name,)*
        }

        impl Invariant {
            /// All invariants.
            pub const ALL: [Invariant; [$(Invariant::$Name),*].len()] = [$(Invariant::$Name),*];

            /// The name of its check, in kebab case.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Invariant::$Name => $name,)*
                }
            }

            /// Its definition, as a clause.
            pub const fn statement(self) -> &'static str {
                match self {
                    $(Invariant::$Name => $statement,)*
                }
            }
        }
    };
}

invariants! {
    /// At most one node leads a term.
    ElectionSafety = "election-safety": "a term has at most one leader, elected by a quorum, and no node votes for two candidates in one term";
    /// A leader only appends.
    LeaderAppendOnly = "leader-append-only": "a leader never overwrites or removes entries of its log";
    /// Logs with an entry in common are equal up to it.
    LogMatching = "log-matching": "two logs that hold an entry of the same index and term are equal up to it";
    /// A leader holds every entry that was committed in an earlier term.
    LeaderCompleteness = "leader-completeness": "a committed entry is in the log of every leader of a later term, and no node votes for a candidate with a less up-to-date log";
    /// All nodes apply the same entries in the same order.
    StateMachineSafety = "state-machine-safety": "no two nodes apply different entries at one index, and each applies them in order and without holes";
    /// A leader commits only entries of its own term that a quorum holds.
    CommitSafety = "commit-safety": "a leader counts an entry as committed only if it is of its own term and a quorum holds it";
    /// Term, vote, commit index and applied index never regress.
    Monotonicity = "monotonicity": "term, commit index and applied index never decrease between restarts, and the durable term and vote survive restarts";
    /// State is persisted before a message depends on it.
    DurableBeforeSent = "durable-before-sent": "votes and entries are persisted before they are granted or acknowledged, and persisted committed entries survive restarts";
    /// A request takes effect once.
    ExactlyOnce = "exactly-once": "a client's request takes effect at one index at most";
    /// Configurations change so that quorums overlap.
    MembershipSafety = "membership-safety": "the configuration changes one step at a time, and the quorums of consecutive configurations overlap";
    /// A snapshot holds the state of the log prefix that it replaces.
    SnapshotMatching = "snapshot-matching": "a snapshot holds the state and configuration of the log that it replaces";
    /// A read has a confirmed leader, and a state that includes its read index.
    ReadSafety = "read-safety": "a read is released by a leader that a quorum confirmed, at an index that it has committed in its term and applied";
}

/// The result of checking one invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The invariant.
    pub invariant: Invariant,
    /// Its outcome.
    pub outcome: Outcome,
}

/// The outcome of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The invariant held, and the traces have no gap.
    Valid,
    /// The invariant was violated.
    Violation {
        /// A description of the violation.
        why: String,
        /// The events that prove it.
        events: Vec<Witness>,
        /// Where to look in the traces.
        focus: Focus,
    },
    /// No violation was found, but the traces have gaps.
    Unknown {
        /// Descriptions of the first few gaps.
        gaps: Vec<String>,
    },
    /// The check does not apply to this system.
    Skipped {
        /// The reason, such as an event that no node traces.
        why: String,
    },
}

/// A trace event that is evidence for a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Witness {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// The event's number within the incarnation.
    pub seq: u64,
    /// The node's term, if known.
    pub term: Option<u64>,
    /// A description of the event.
    pub what: String,
}

/// The term and index at which a violation occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Focus {
    /// A term.
    pub term: Option<u64>,
    /// A log index.
    pub idx: Option<u64>,
}

impl Focus {
    pub(super) fn term(term: u64) -> Focus {
        Focus { term: Some(term), idx: None }
    }

    pub(super) fn idx(idx: u64) -> Focus {
        Focus { term: None, idx: Some(idx) }
    }

    pub(super) fn and_term(self, term: u64) -> Focus {
        Focus { term: Some(term), ..self }
    }
}

impl Witness {
    pub(super) fn new(names: &Names, place: Place, term: Option<u64>, what: String) -> Witness {
        Witness {
            node: names.name(place.node()).clone(),
            incarnation: place.incarnation,
            seq: place.seq,
            term,
            what,
        }
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Witness { node, incarnation, seq, term, what } = self;
        match incarnation {
            0 => write!(f, "{node} (event {seq}")?,
            _ => write!(f, "{node} (after restart {incarnation}, event {seq}")?,
        }
        match term {
            Some(term) => write!(f, ", term {term}): {what}"),
            None => write!(f, "): {what}"),
        }
    }
}

/// Formats a node as `n1`, or as `n1 (after restart 2)` once it has restarted.
#[doc(hidden)]
pub fn with_restart(node: &NodeId, incarnation: u32) -> String {
    match incarnation {
        0 => node.to_string(),
        _ => format!("{node} (after restart {incarnation})"),
    }
}

/// Formats the first few items as `n1, n2 and n3`.
pub(crate) fn list<T: fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    const NAMED_MAX: usize = 12;
    let mut words: Vec<String> = items.into_iter().take(NAMED_MAX).map(|i| i.to_string()).collect();
    match words.pop() {
        None => "nobody".to_string(),
        Some(last) if words.is_empty() => last,
        Some(last) => format!("{} and {last}", words.join(", ")),
    }
}

/// Formats an optional field of nodes, such as `, granted by n1 and n2`. An empty one is unknown.
pub(super) fn clause(label: &str, nodes: &[NodeId]) -> String {
    if nodes.is_empty() { String::new() } else { format!("{label} {}", list(nodes)) }
}

/// Formats the hash of an entry or snapshot in parentheses, if it has one.
pub(super) fn hash_clause(ch: ChainHash) -> String {
    if ch == ChainHash::UNSAID { String::new() } else { format!(" (chain hash {ch})") }
}
