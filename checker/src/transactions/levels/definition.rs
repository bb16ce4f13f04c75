//! The phenomena that each isolation level proscribes.

use super::isolation::Isolation;
use super::level::{CycleClass, Dependencies, Level, Order, is_within};

/// The writes that a read must reflect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Visibility {
    /// All reads of a transaction must reflect the same writes.
    Atomic(Scope),
    /// The set of visible writes grows from one read to the next.
    Incremental(Guarantee),
}

impl Visibility {
    /// The order that constrains versions in addition to the dependencies.
    pub fn order(self) -> Order {
        match self {
            Visibility::Atomic(Scope { session: false, .. }) | MONOTONIC => Order::Any,
            _ => Order::Session,
        }
    }
}

/// A level as a conjunction of checks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Definition {
    /// Dependencies that must be acyclic.
    pub acyclic: CycleClass,
    /// A second class that must be acyclic.
    pub also_acyclic: Option<CycleClass>,
    /// A class in which only some cycles are proscribed, so that a cycle leaves the level
    /// undecided.
    pub undecided_if_cyclic: Option<CycleClass>,
    pub visibility: &'static [Visibility],
    /// Proscribed cycles with anti-dependencies.
    pub pattern: Option<Pattern>,
    pub forbids_internal: bool,
    pub forbids_fuzzy_read: bool,
    pub forbids_lost_update: bool,
    /// A proscribed phenomenon that histories cannot show.
    pub unobservable: Option<&'static str>,
}

pub(crate) const ATOMIC: Visibility =
    Visibility::Atomic(Scope { session: false, transitive: false });
const MONOTONIC: Visibility = Visibility::Incremental(Guarantee::MonotonicAtomicView);

const COMMITTED: Definition = Definition {
    acyclic: (Dependencies::Reads, Order::Any),
    also_acyclic: None,
    undecided_if_cyclic: None,
    visibility: &[],
    pattern: None,
    forbids_internal: false,
    forbids_fuzzy_read: false,
    forbids_lost_update: false,
    unobservable: None,
};
const READ_ATOMIC: Definition = Definition {
    visibility: &[ATOMIC],
    forbids_internal: true,
    forbids_fuzzy_read: true,
    ..COMMITTED
};
const CONSISTENT_VIEW: Definition = Definition {
    pattern: Some(Pattern::Single),
    forbids_internal: false,
    forbids_lost_update: true,
    ..READ_ATOMIC
};
const SESSION_READS: CycleClass = (Dependencies::Reads, Order::Session);
const SESSION_WRITES: CycleClass = (Dependencies::Writes, Order::Session);

impl Definition {
    /// Whether cycles of this class are proscribed.
    pub fn forbids(&self, class: CycleClass) -> bool {
        let mut all = [self.acyclic].into_iter().chain(self.also_acyclic);
        all.any(|acyclic| is_within(class, acyclic))
    }

    fn of_level(level: Level) -> Definition {
        let has_snapshots = level.acyclic().0 >= Dependencies::Snapshots;
        Definition {
            acyclic: level.acyclic(),
            forbids_internal: level.needs_internal_order(),
            forbids_fuzzy_read: has_snapshots,
            forbids_lost_update: has_snapshots,
            ..COMMITTED
        }
    }

    pub fn of(level: Isolation) -> Definition {
        use Visibility::{Atomic, Incremental};
        let committed = |visibility| Definition { visibility, ..COMMITTED };
        let atomic = |acyclic, visibility| Definition { acyclic, visibility, ..READ_ATOMIC };

        match level {
            Isolation::Level(level) => Definition::of_level(level),
            Isolation::ReadAtomic => READ_ATOMIC,
            Isolation::StrongSessionReadAtomic => {
                atomic(SESSION_READS, &[Atomic(Scope { session: true, transitive: false })])
            }
            Isolation::Causal => {
                atomic(SESSION_READS, &[Atomic(Scope { session: true, transitive: true })])
            }
            Isolation::CausalCerone => {
                atomic(COMMITTED.acyclic, &[Atomic(Scope { session: false, transitive: true })])
            }
            Isolation::CursorStability => Definition {
                forbids_lost_update: true,
                unobservable: Some("G-cursor other than lost-update (cursors are not recorded)"),
                ..COMMITTED
            },
            Isolation::MonotonicAtomicView => committed(&[MONOTONIC]),
            Isolation::MonotonicView => {
                Definition { pattern: Some(Pattern::Monotonic), ..committed(&[MONOTONIC]) }
            }
            Isolation::MonotonicSnapshotRead => Definition {
                unobservable: Some("G-MSR (the database's snapshot points are not recorded)"),
                ..COMMITTED
            },
            Isolation::ConsistentView => CONSISTENT_VIEW,
            Isolation::ForwardConsistentView => Definition {
                unobservable: Some("G-SIb other than G-single (start points are not recorded)"),
                ..CONSISTENT_VIEW
            },
            Isolation::UpdateSerializable => {
                Definition { pattern: Some(Pattern::Update), ..CONSISTENT_VIEW }
            }
            Isolation::UpdateAtomic => Definition {
                pattern: Some(Pattern::Conflict),
                forbids_lost_update: true,
                ..READ_ATOMIC
            },
            Isolation::ParallelSnapshotIsolation => {
                Definition { forbids_internal: true, ..CONSISTENT_VIEW }
            }
            Isolation::Prefix => Definition { pattern: Some(Pattern::Prefix), ..READ_ATOMIC },
            Isolation::ReadYourWrites => committed(&[Incremental(Guarantee::ReadYourWrites)]),
            Isolation::MonotonicReads => committed(&[Incremental(Guarantee::MonotonicReads)]),
            Isolation::MonotonicWrites => Definition {
                also_acyclic: Some(SESSION_WRITES),
                ..committed(&[Incremental(Guarantee::MonotonicWrites)])
            },
            Isolation::WritesFollowReads => Definition {
                undecided_if_cyclic: Some(SESSION_READS),
                ..committed(&[Incremental(Guarantee::WritesFollowReads)])
            },
            Isolation::Pram => Definition {
                also_acyclic: Some(SESSION_WRITES),
                ..committed(&[
                    Incremental(Guarantee::ReadYourWrites),
                    Incremental(Guarantee::MonotonicReads),
                    Incremental(Guarantee::MonotonicWrites),
                ])
            },
        }
    }
}

/// The versions that are visible to a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Guarantee {
    /// All writes of each transaction that the reading transaction has already read from.
    MonotonicAtomicView,
    /// The writes of the process's earlier transactions.
    ReadYourWrites,
    /// The versions read by the process's earlier transactions.
    MonotonicReads,
    /// If the reading process observed a write: the earlier writes of the writing process.
    MonotonicWrites,
    /// If the reading process observed a write: the versions that the writing process had read
    /// before it.
    WritesFollowReads,
}

/// A shape of cycle that contains an anti-dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// G-single: exactly one anti-dependency.
    Single,
    /// G-monotonic: a G-single cycle whose edge into the reader is caused by a step that precedes
    /// the stale read.
    Monotonic,
    /// G-update: the cycle contains at most one read-only transaction.
    Update,
    /// A transaction overwrites another transaction's write, but misses one of that transaction's
    /// writes.
    Conflict,
    /// Every anti-dependency follows a read dependency, as in a long fork.
    Prefix,
}

/// The transactions visible to a reader, besides those that it reads from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Scope {
    /// The earlier transactions of its process.
    pub session: bool,
    /// All transactions visible to a visible transaction.
    pub transitive: bool,
}

impl Isolation {
    /// The levels that directly imply this level. Empty for a [`Level`], because [`Level::implies`]
    /// compares those.
    fn implied_by(self) -> &'static [Isolation] {
        match self {
            Self::Level(_) => &[],
            Self::ReadAtomic => {
                &[Self::StrongSessionReadAtomic, Self::CausalCerone, Self::UpdateAtomic]
            }
            Self::StrongSessionReadAtomic => &[Self::Causal],
            Self::Causal => &[Self::Level(Level::StrongSessionSnapshotIsolation)],
            Self::CursorStability | Self::MonotonicView => &[Self::ConsistentView],
            Self::MonotonicAtomicView => &[Self::ReadAtomic, Self::MonotonicView],
            Self::MonotonicSnapshotRead | Self::ParallelSnapshotIsolation | Self::Prefix => {
                &[Self::Level(Level::SnapshotIsolation)]
            }
            Self::ConsistentView => &[Self::ForwardConsistentView, Self::ParallelSnapshotIsolation],
            Self::ForwardConsistentView => {
                &[Self::Level(Level::SnapshotIsolation), Self::UpdateSerializable]
            }
            Self::UpdateSerializable => &[Self::Level(Level::RepeatableRead)],
            Self::UpdateAtomic => &[Self::ParallelSnapshotIsolation],
            Self::CausalCerone => &[Self::Causal, Self::Prefix, Self::ParallelSnapshotIsolation],
            Self::ReadYourWrites => &[Self::Pram, Self::StrongSessionReadAtomic],
            Self::MonotonicReads | Self::MonotonicWrites => &[Self::Pram],
            Self::WritesFollowReads | Self::Pram => &[Self::Causal],
        }
    }

    /// Whether every history that satisfies `self` satisfies `other`.
    pub fn implies(self, other: Isolation) -> bool {
        match (self, other) {
            (Self::Level(level), Self::Level(other)) => level.implies(other),
            (_, Self::Level(other)) => Definition::of(self).forbids(other.acyclic()),
            _ => self == other || other.implied_by().iter().any(|it| self.implies(*it)),
        }
    }
}
