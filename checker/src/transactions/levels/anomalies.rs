//! Non-cycle anomalies.

use super::definition::Definition;
use super::isolation::Isolation;
use super::level::Dependencies;
use crate::transactions::history::codes::Code;

/// A non-cycle anomaly, named as in Elle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Anomaly {
    /// A read returns a value that was never written.
    GarbageRead,
    /// A read contains an element twice, although it was appended once.
    DuplicateElements,
    /// Neither of two reads of a list is a prefix of the other.
    IncompatibleOrder,
    /// Aborted read: a transaction reads a write of an aborted transaction.
    G1a,
    /// A committed append follows an append of an aborted transaction.
    DirtyUpdate,
    /// Intermediate read: a transaction reads a version that its writer later overwrote.
    G1b,
    /// A transaction reads one of its own later writes.
    FutureRead,
    /// A read contradicts the earlier reads or writes of its transaction.
    Internal,
    /// Non-repeatable read: a register changes between two reads of one transaction.
    FuzzyRead,
    /// Two transactions read the same version of a key, and both write the key.
    LostUpdate,
}

impl Anomaly {
    /// All anomalies, most severe first.
    pub const ALL: [Anomaly; 10] = [
        Anomaly::GarbageRead,
        Anomaly::DuplicateElements,
        Anomaly::IncompatibleOrder,
        Anomaly::G1a,
        Anomaly::DirtyUpdate,
        Anomaly::G1b,
        Anomaly::FutureRead,
        Anomaly::Internal,
        Anomaly::FuzzyRead,
        Anomaly::LostUpdate,
    ];

    /// The name in findings.
    pub fn name(self) -> &'static str {
        match self {
            Anomaly::GarbageRead => "garbage-read",
            Anomaly::DuplicateElements => "duplicate-elements",
            Anomaly::IncompatibleOrder => "incompatible-order",
            Anomaly::G1a => "G1a",
            Anomaly::DirtyUpdate => "dirty-update",
            Anomaly::G1b => "G1b",
            Anomaly::FutureRead => "future-read",
            Anomaly::Internal => "internal",
            Anomaly::FuzzyRead => "fuzzy-read",
            Anomaly::LostUpdate => "lost-update",
        }
    }

    pub(crate) fn is_forbidden(self, level: Isolation) -> bool {
        let definition = Definition::of(level);
        match self {
            Anomaly::GarbageRead | Anomaly::DuplicateElements => true,
            Anomaly::IncompatibleOrder
            | Anomaly::G1a
            | Anomaly::DirtyUpdate
            | Anomaly::G1b
            | Anomaly::FutureRead => definition.acyclic.0 >= Dependencies::Reads,
            Anomaly::Internal => definition.forbids_internal,
            Anomaly::FuzzyRead => definition.forbids_fuzzy_read,
            Anomaly::LostUpdate => definition.forbids_lost_update,
        }
    }
}

/// An instance of a non-cycle anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Occurrence {
    pub anomaly: Anomaly,
    pub key: u32,
    /// T1 in the finding.
    pub transaction: u32,
    /// T2 in the finding.
    pub other: Option<u32>,
    /// The write involved.
    pub element: Option<u32>,
    /// The value involved, if no transaction wrote it.
    pub value: Option<Code>,
}

/// Receives occurrences.
pub(crate) type Report<'a> = &'a mut dyn FnMut(Occurrence);

impl Occurrence {
    pub fn new(anomaly: Anomaly, key: u32, transaction: u32) -> Occurrence {
        Occurrence { anomaly, key, transaction, other: None, element: None, value: None }
    }
}
