//! The outcome of an invariant, and the evidence for a violation.

use std::fmt;

use protocol::NodeId;
use protocol::trace::ChainHash;

use crate::invariants::place::{Names, Place};
use crate::invariants::table::Invariant;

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
    pub(crate) fn term(term: u64) -> Focus {
        Focus { term: Some(term), idx: None }
    }

    pub(crate) fn idx(idx: u64) -> Focus {
        Focus { term: None, idx: Some(idx) }
    }

    pub(crate) fn and_term(self, term: u64) -> Focus {
        Focus { term: Some(term), ..self }
    }
}

impl Witness {
    pub(crate) fn new(names: &Names, place: Place, term: Option<u64>, what: String) -> Witness {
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
pub(crate) fn clause(label: &str, nodes: &[NodeId]) -> String {
    if nodes.is_empty() { String::new() } else { format!("{label} {}", list(nodes)) }
}

/// Formats the hash of an entry or snapshot in parentheses, if it has one.
pub(crate) fn hash_clause(ch: ChainHash) -> String {
    if ch == ChainHash::UNSAID { String::new() } else { format!(" (chain hash {ch})") }
}
