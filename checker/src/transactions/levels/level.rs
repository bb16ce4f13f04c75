//! The isolation levels that are defined by dependency cycles.
//!
//! Names and definitions follow A. Adya, "Weak Consistency: A Generalized Theory and Optimistic
//! Implementations for Distributed Transactions" (MIT, 1999). Snapshot isolation follows A. Cerone
//! and A. Gotsman, "Analysing Snapshot Isolation" (PODC 2016). The strong session levels add
//! process order, and the strong levels add real-time order: K. Daudjee and K. Salem, "Lazy
//! Database Replication with Snapshot Isolation" (VLDB 2006). Elle uses the same names.

use std::fmt;

use Level::{
    ReadCommitted, ReadUncommitted, RepeatableRead, Serializable, SnapshotIsolation,
    StrictSerializable, StrongReadCommitted, StrongReadUncommitted, StrongSessionReadCommitted,
    StrongSessionReadUncommitted, StrongSessionSerializable, StrongSessionSnapshotIsolation,
    StrongSnapshotIsolation,
};

/// The dependency edges that must be acyclic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Dependencies {
    /// ww edges (G0).
    Writes,
    /// ww and wr edges (G1c).
    Reads,
    /// ww, wr and non-adjacent rw edges (G-single, G-nonadjacent).
    Snapshots,
    /// ww, wr and rw edges (G2).
    All,
}

impl Dependencies {
    /// From weakest to strongest.
    pub const ALL: [Dependencies; 4] =
        [Dependencies::Writes, Dependencies::Reads, Dependencies::Snapshots, Dependencies::All];
}

/// The order that transactions must respect in addition to their dependencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Order {
    /// No additional order.
    Any,
    /// Process order.
    Session,
    /// Real-time order: a transaction precedes all that are invoked after it completes.
    RealTime,
}

impl Order {
    /// From weakest to strongest.
    pub const ALL: [Order; 3] = [Order::Any, Order::Session, Order::RealTime];
}

/// An isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Level {
    /// PL-1.
    ReadUncommitted,
    /// PL-2.
    ReadCommitted,
    /// PL-2.99.
    RepeatableRead,
    /// PL-SI, without process or real-time order.
    SnapshotIsolation,
    /// PL-3.
    Serializable,
    /// PL-1 with process order.
    StrongSessionReadUncommitted,
    /// PL-2 with process order.
    StrongSessionReadCommitted,
    /// PL-SI with process order.
    StrongSessionSnapshotIsolation,
    /// PL-3 with process order.
    StrongSessionSerializable,
    /// PL-1 with real-time order.
    StrongReadUncommitted,
    /// PL-2 with real-time order.
    StrongReadCommitted,
    /// PL-SI with real-time order.
    StrongSnapshotIsolation,
    /// PL-SS: PL-3 with real-time order.
    StrictSerializable,
}

/// Elle's other names for levels.
pub(crate) const ALIASES: [(&str, Level); 17] = [
    ("PL-1", ReadUncommitted),
    ("PL-2", ReadCommitted),
    ("PL-2.99", RepeatableRead),
    ("PL-SI", SnapshotIsolation),
    ("PL-3", Serializable),
    ("PL-SS", StrictSerializable),
    ("strong-serializable", StrictSerializable),
    ("strong-session-PL-1", StrongSessionReadUncommitted),
    ("strong-session-PL-2", StrongSessionReadCommitted),
    ("strong-PL-1", StrongReadUncommitted),
    ("strong-PL-2", StrongReadCommitted),
    // Clients cannot distinguish these three variants of serializability.
    ("conflict-serializable", Serializable),
    ("view-serializable", Serializable),
    ("1SR", Serializable),
    ("session-serializable", StrongSessionSerializable),
    // These treat the whole database as one object, and each transaction as an operation on it.
    ("sequential", StrongSessionSerializable),
    ("linearizable", StrictSerializable),
];

impl Level {
    /// Every level, in display order.
    pub const ALL: [Level; 13] = [
        ReadUncommitted,
        ReadCommitted,
        RepeatableRead,
        SnapshotIsolation,
        Serializable,
        StrongSessionReadUncommitted,
        StrongSessionReadCommitted,
        StrongSessionSnapshotIsolation,
        StrongSessionSerializable,
        StrongReadUncommitted,
        StrongReadCommitted,
        StrongSnapshotIsolation,
        StrictSerializable,
    ];

    /// The name in flags and verdicts.
    pub fn name(self) -> &'static str {
        match self {
            ReadUncommitted => "read-uncommitted",
            ReadCommitted => "read-committed",
            RepeatableRead => "repeatable-read",
            SnapshotIsolation => "snapshot-isolation",
            Serializable => "serializable",
            StrongSessionReadUncommitted => "strong-session-read-uncommitted",
            StrongSessionReadCommitted => "strong-session-read-committed",
            StrongSessionSnapshotIsolation => "strong-session-snapshot-isolation",
            StrongSessionSerializable => "strong-session-serializable",
            StrongReadUncommitted => "strong-read-uncommitted",
            StrongReadCommitted => "strong-read-committed",
            StrongSnapshotIsolation => "strong-snapshot-isolation",
            StrictSerializable => "strict-serializable",
        }
    }

    /// The edges that must be acyclic.
    pub fn acyclic(self) -> (Dependencies, Order) {
        let dependencies = match self {
            ReadUncommitted | StrongSessionReadUncommitted | StrongReadUncommitted => {
                Dependencies::Writes
            }
            ReadCommitted | StrongSessionReadCommitted | StrongReadCommitted => Dependencies::Reads,
            SnapshotIsolation | StrongSessionSnapshotIsolation | StrongSnapshotIsolation => {
                Dependencies::Snapshots
            }
            RepeatableRead | Serializable | StrongSessionSerializable | StrictSerializable => {
                Dependencies::All
            }
        };
        let order = match self {
            ReadUncommitted | ReadCommitted | RepeatableRead | SnapshotIsolation | Serializable => {
                Order::Any
            }
            StrongSessionReadUncommitted
            | StrongSessionReadCommitted
            | StrongSessionSnapshotIsolation
            | StrongSessionSerializable => Order::Session,
            StrongReadUncommitted
            | StrongReadCommitted
            | StrongSnapshotIsolation
            | StrictSerializable => Order::RealTime,
        };
        (dependencies, order)
    }

    /// Whether the level requires internal consistency: reads agree with the earlier reads and
    /// writes of their transaction. Repeatable read is defined by its cycles alone.
    pub(crate) fn needs_internal_order(self) -> bool {
        self.acyclic().0 >= Dependencies::Snapshots && self != RepeatableRead
    }

    /// Whether every history that satisfies `self` satisfies `other`.
    pub fn implies(self, other: Level) -> bool {
        let ((has, in_order), (needs, of_order)) = (self.acyclic(), other.acyclic());
        let is_internal = self.needs_internal_order() || !other.needs_internal_order();
        has >= needs && in_order >= of_order && is_internal
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A class of cycles, given by the edges that they may use.
pub(crate) type CycleClass = (Dependencies, Order);

/// All classes, each after the classes that it contains.
pub(crate) fn all_classes() -> impl Iterator<Item = CycleClass> {
    Dependencies::ALL.into_iter().flat_map(|of| Order::ALL.map(|order| (of, order)))
}

/// Whether every cycle of `class` also belongs to the class `others`.
pub(crate) fn is_within(class: CycleClass, others: CycleClass) -> bool {
    class.0 <= others.0 && class.1 <= others.1
}

/// Elle's suffix for the name of a cycle that depends on an order.
pub(crate) fn suffix(order: Order) -> &'static str {
    match order {
        Order::Any => "",
        Order::Session => "-process",
        Order::RealTime => "-realtime",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_ordered_as_in_the_literature() {
        for level in Level::ALL {
            assert!(StrictSerializable.implies(level) && level.implies(ReadUncommitted), "{level}");
            assert_eq!(level.name().parse(), Ok(level));
        }
        assert!(Serializable.implies(SnapshotIsolation) && Serializable.implies(RepeatableRead));
        assert!(!SnapshotIsolation.implies(RepeatableRead));
        assert!(!RepeatableRead.implies(SnapshotIsolation));
        assert!(!Serializable.implies(StrongReadUncommitted));
        assert_eq!("pl-si".parse(), Ok(SnapshotIsolation));
        assert!("serialisable".parse::<Level>().unwrap_err().to_string().contains("serializable"));
    }
}
