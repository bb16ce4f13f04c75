//! Why one transaction must come before another, in terms of what both did.

use std::fmt;

use crate::value::Value;

/// Why a transaction must come before the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It appended `earlier`, and the next one `later`: a transaction read a list in which they stand so,
    /// or one with `earlier` alone.
    Wrote {
        /// The list.
        key: Value,
        /// What it appended.
        earlier: Value,
        /// What the next one appended.
        later: Value,
        /// The transaction that read such a list, by its place in [`Finding::transactions`](super::Finding::transactions).
        reader: usize,
    },
    /// The next one read what it appended.
    WasRead {
        /// The list.
        key: Value,
        /// What it appended.
        value: Value,
    },
    /// It read a list without what the next one appended.
    DidNotSee {
        /// The list.
        key: Value,
        /// What the next one appended.
        value: Value,
    },
    /// Both appended to a list, and what they appended was never read: one of them came first. That it was
    /// this one is assumed here, and the opposite in [`Finding::otherwise`](super::Finding::otherwise).
    CameFirst {
        /// The list.
        key: Value,
    },
    /// It wrote an older version of a register than the next one.
    IsOlder {
        /// The register.
        key: Value,
        /// What it wrote.
        older: Value,
        /// What the next one wrote.
        newer: Value,
    },
    /// It read an older version of a register than the next one wrote.
    ReadOlder {
        /// The register.
        key: Value,
        /// What it read.
        older: Value,
        /// What the next one wrote.
        newer: Value,
    },
    /// Its process did it first.
    SameProcess,
    /// It had ended when the next one began.
    EndedBefore,
}

impl Reason {
    /// The dependency type and its key, as Elle names edges: `ww`, `wr`, `rw`, `process`, `realtime`.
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

/// A reason in words, for the transactions of these numbers.
pub(crate) struct Words<'a> {
    pub reason: &'a Reason,
    pub from: usize,
    pub to: usize,
    /// What the transactions are called: T and one more than this.
    pub names: &'a [usize],
}

impl fmt::Display for Words<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |place: usize| self.names.get(place).copied().unwrap_or(place) + 1;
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
                write!(
                    f,
                    "both appended to {key}, and it was never read: suppose T{from} came first"
                )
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
