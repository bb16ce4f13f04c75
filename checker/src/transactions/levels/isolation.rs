//! All isolation levels: those defined by cycles ([`Level`]), and those defined by visibility.
//!
//! Read atomic follows P. Bailis et al., "Scalable Atomic Visibility with RAMP Transactions"
//! (SIGMOD 2014). Causal follows R. Biswas and C. Enea, "On the Complexity of Checking
//! Transactional Consistency" (OOPSLA 2019); other tools call it transactional causal consistency.

use std::fmt;
use std::str::FromStr;

use super::level::{ALIASES, Level};
use Isolation::{Causal, ReadAtomic, StrongSessionReadAtomic};

/// An isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Isolation {
    /// A level defined by dependency cycles.
    Level(Level),
    /// A transaction observes all writes of another transaction, or none.
    ReadAtomic,
    /// Read atomic, with the earlier transactions of the same process visible.
    StrongSessionReadAtomic,
    /// Strong session read atomic, with transitive visibility.
    Causal,
    /// PL-CS: read committed without lost updates.
    CursorStability,
    /// After reading from a transaction, later reads reflect all its writes.
    MonotonicAtomicView,
    /// PL-2L: proscribes G-monotonic.
    MonotonicView,
    /// PL-MSR.
    MonotonicSnapshotRead,
    /// PL-2+: proscribes G-single.
    ConsistentView,
    /// PL-FCV.
    ForwardConsistentView,
    /// PL-3U: proscribes G-update.
    UpdateSerializable,
    /// Read atomic without concurrent writes of a key.
    UpdateAtomic,
    /// Read atomic with transitive visibility, without sessions.
    CausalCerone,
    /// Snapshot isolation that allows long forks.
    ParallelSnapshotIsolation,
    /// Snapshot isolation that allows lost updates.
    Prefix,
    /// A process observes its earlier writes.
    ReadYourWrites,
    /// A process never reads an older version of a key than before.
    MonotonicReads,
    /// The writes of a process become visible in their order.
    MonotonicWrites,
    /// A write becomes visible after the versions that its process had read.
    WritesFollowReads,
    /// Read your writes, monotonic reads and monotonic writes.
    Pram,
}

impl Isolation {
    /// The levels from which a judgement picks the strongest that hold. This is a subset of
    /// [`Isolation::all`].
    pub const ALL: [Isolation; 16] = {
        let mut all = [Causal; 16];
        let mut at = 0;
        while at < Level::ALL.len() {
            all[at] = Isolation::Level(Level::ALL[at]);
            at += 1;
        }
        all[at] = ReadAtomic;
        all[at + 1] = StrongSessionReadAtomic;
        all
    };

    /// Every level, in display order.
    pub fn all() -> impl Iterator<Item = Isolation> {
        Isolation::ALL.into_iter().chain([
            Self::CursorStability,
            Self::MonotonicAtomicView,
            Self::MonotonicView,
            Self::MonotonicSnapshotRead,
            Self::ConsistentView,
            Self::ForwardConsistentView,
            Self::UpdateSerializable,
            Self::UpdateAtomic,
            Self::CausalCerone,
            Self::ParallelSnapshotIsolation,
            Self::Prefix,
            Self::ReadYourWrites,
            Self::MonotonicReads,
            Self::MonotonicWrites,
            Self::WritesFollowReads,
            Self::Pram,
        ])
    }

    /// The name in flags and verdicts.
    pub fn name(self) -> &'static str {
        match self {
            Isolation::Level(level) => level.name(),
            ReadAtomic => "read-atomic",
            StrongSessionReadAtomic => "strong-session-read-atomic",
            Causal => "causal",
            Self::CursorStability => "cursor-stability",
            Self::MonotonicAtomicView => "monotonic-atomic-view",
            Self::MonotonicView => "monotonic-view",
            Self::MonotonicSnapshotRead => "monotonic-snapshot-read",
            Self::ConsistentView => "consistent-view",
            Self::ForwardConsistentView => "forward-consistent-view",
            Self::UpdateSerializable => "update-serializable",
            Self::UpdateAtomic => "update-atomic",
            Self::CausalCerone => "causal-cerone",
            Self::ParallelSnapshotIsolation => "parallel-snapshot-isolation",
            Self::Prefix => "prefix",
            Self::ReadYourWrites => "read-your-writes",
            Self::MonotonicReads => "monotonic-reads",
            Self::MonotonicWrites => "monotonic-writes",
            Self::WritesFollowReads => "writes-follow-reads",
            Self::Pram => "PRAM",
        }
    }
}

/// Adya's names.
const ADYA_NAMES: [(&str, Isolation); 6] = [
    ("PL-CS", Isolation::CursorStability),
    ("PL-2L", Isolation::MonotonicView),
    ("PL-MSR", Isolation::MonotonicSnapshotRead),
    ("PL-2+", Isolation::ConsistentView),
    ("PL-FCV", Isolation::ForwardConsistentView),
    ("PL-3U", Isolation::UpdateSerializable),
];

/// Strict serializability.
impl Default for Isolation {
    fn default() -> Isolation {
        Isolation::Level(Level::StrictSerializable)
    }
}

impl From<Level> for Isolation {
    fn from(level: Level) -> Isolation {
        Isolation::Level(level)
    }
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Isolation {
    type Err = UnknownLevel;

    fn from_str(name: &str) -> Result<Isolation, UnknownLevel> {
        // Elle writes level names as EDN keywords, with a leading colon.
        let name = name.trim().trim_start_matches(':');
        let mut names = Isolation::all().map(|level| (level.name(), level)).chain(ADYA_NAMES);
        match names.find(|(known, _)| known.eq_ignore_ascii_case(name)) {
            Some((_, level)) => Ok(level),
            None => name.parse().map(Isolation::Level),
        }
    }
}

/// An unrecognised level name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no isolation level {name:?}; there are {}", Isolation::all().map(Isolation::name).collect::<Vec<_>>().join(", "))]
pub struct UnknownLevel {
    /// The name that was given.
    pub name: String,
}

impl FromStr for Level {
    type Err = UnknownLevel;

    fn from_str(name: &str) -> Result<Level, UnknownLevel> {
        let named = Level::ALL.into_iter().find(|level| level.name() == name);
        let alias = || ALIASES.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(name));
        named
            .or_else(|| alias().map(|(_, level)| *level))
            .ok_or_else(|| UnknownLevel { name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visibility_levels_lie_between_read_committed_and_snapshot_isolation() {
        let level = Isolation::Level;
        for one in Isolation::all() {
            assert_eq!(one.name().parse(), Ok(one));
            assert!(level(Level::StrictSerializable).implies(one) && one.implies(one), "{one}");
        }
        for (stronger, weaker) in [
            (level(Level::SnapshotIsolation), ReadAtomic),
            (level(Level::StrongSessionSnapshotIsolation), Causal),
            (Causal, StrongSessionReadAtomic),
            (Causal, level(Level::StrongSessionReadCommitted)),
            (StrongSessionReadAtomic, ReadAtomic),
            (ReadAtomic, level(Level::ReadCommitted)),
        ] {
            assert!(stronger.implies(weaker) && !weaker.implies(stronger), "{stronger}, {weaker}");
        }
        // Serializability does not imply process order.
        assert!(!level(Level::Serializable).implies(Causal));
        // Repeatable read does not require internal consistency.
        assert!(!level(Level::RepeatableRead).implies(ReadAtomic));
    }
}
