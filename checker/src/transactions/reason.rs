//! The evidence for one edge of a cycle.

use std::fmt;

use crate::value::Value;

/// Why a transaction (the source) precedes the next one in a cycle (the target).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// ww on a list: some read contains `earlier` before `later`, or without `later`.
    Wrote {
        /// The key.
        key: Value,
        /// The source's element.
        earlier: Value,
        /// The target's element.
        later: Value,
        /// The index of that reader in [`Finding::transactions`](super::Finding::transactions).
        reader: usize,
    },
    /// wr: the target read the source's write.
    WasRead {
        /// The key.
        key: Value,
        /// The value that the source wrote.
        value: Value,
    },
    /// rw on a list: the source's read lacks the target's element.
    DidNotSee {
        /// The key.
        key: Value,
        /// The target's element.
        value: Value,
    },
    /// An assumed ww: both appended unread elements to a list, so their order is unknown.
    /// [`Finding::otherwise`](super::Finding::otherwise) covers the opposite order.
    CameFirst {
        /// The key.
        key: Value,
    },
    /// ww on a register: the source wrote an older version than the target.
    IsOlder {
        /// The key.
        key: Value,
        /// The value that the source wrote.
        older: Value,
        /// The value that the target wrote.
        newer: Value,
    },
    /// rw on a register: the source read an older version than the target wrote.
    ReadOlder {
        /// The key.
        key: Value,
        /// The value that the source read.
        older: Value,
        /// The value that the target wrote.
        newer: Value,
    },
    /// Process order.
    SameProcess,
    /// Real-time order: the source completed before the target was invoked.
    EndedBefore,
}

impl Reason {
    /// The key of a dependency.
    pub(crate) fn key(&self) -> Option<&Value> {
        match self {
            Reason::Wrote { key, .. }
            | Reason::WasRead { key, .. }
            | Reason::DidNotSee { key, .. }
            | Reason::CameFirst { key }
            | Reason::IsOlder { key, .. }
            | Reason::ReadOlder { key, .. } => Some(key),
            Reason::SameProcess | Reason::EndedBefore => None,
        }
    }

    /// The dependency type and its key, as Elle names edges: `ww`, `wr`, `rw`, `process`,
    /// `realtime`.
    pub fn label(&self) -> String {
        match self {
            Reason::Wrote { key, .. } | Reason::IsOlder { key, .. } => format!("ww {key}"),
            Reason::CameFirst { key } => format!("ww? {key}"),
            Reason::WasRead { key, .. } => format!("wr {key}"),
            Reason::DidNotSee { key, .. } | Reason::ReadOlder { key, .. } => format!("rw {key}"),
            Reason::SameProcess => "process".to_owned(),
            Reason::EndedBefore => "realtime".to_owned(),
        }
    }
}

/// Formats the reason for the edge between two transactions of a finding.
pub(crate) struct Sentence<'a> {
    pub reason: &'a Reason,
    pub from: usize,
    pub to: usize,
    /// By transaction: its label, where 0 is printed as T1.
    pub names: &'a [usize],
}

impl fmt::Display for Sentence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |position: usize| self.names.get(position).copied().unwrap_or(position) + 1;
        let (from, to) = (name(self.from), name(self.to));
        write!(f, "T{from} comes before T{to}: ")?;
        match self.reason {
            Reason::Wrote { key, earlier, later, reader } => {
                let reader = name(*reader);
                write!(
                    f,
                    "T{to} appended {later} to {key} after T{from}'s {earlier}, as T{reader} shows"
                )
            }
            Reason::WasRead { key, value } => {
                write!(f, "T{to} read {value} in {key}, which T{from} wrote")
            }
            Reason::DidNotSee { key, value } => {
                write!(f, "T{from} read {key} without {value}, which T{to} appended")
            }
            Reason::CameFirst { key } => {
                write!(f, "both appended unread elements to {key}: assume that T{from} came first")
            }
            Reason::IsOlder { key, older, newer } => {
                write!(f, "T{to} wrote {newer} to {key}, which is newer than T{from}'s {older}")
            }
            Reason::ReadOlder { key, older, newer } => {
                write!(f, "T{from} read {older} in {key}, which is older than T{to}'s {newer}")
            }
            Reason::SameProcess => write!(f, "the same process did T{from} first"),
            Reason::EndedBefore => write!(f, "T{from} had ended when T{to} began"),
        }
    }
}
