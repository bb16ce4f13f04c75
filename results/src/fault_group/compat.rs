//! The exhaustive predecessor of [`Group`].

#![expect(deprecated, reason = "defines the deprecated item")]

use super::Group;

/// The first thirteen variants of [`Group`], in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[deprecated(note = "use `fault_group::Group`")]
pub enum FaultGroup {
    /// Nodes are killed and restarted.
    Kill,
    /// A bit of a node's files flips while the node is down.
    Damage,
    /// Nodes are stopped and continued.
    Pause,
    /// Nodes cannot reach each other.
    Partition,
    /// Messages between nodes are lost.
    Drop,
    /// Messages between nodes are delayed.
    Delay,
    /// Messages between nodes arrive twice in a row.
    Duplicate,
    /// Messages between nodes are reordered.
    Reorder,
    /// Messages between nodes arrive again later.
    Replay,
    /// Messages between clients and nodes are delayed, lost or duplicated.
    ClientLinks,
    /// Clocks jump or run at a wrong rate.
    Clock,
    /// The leader is asked to transfer leadership.
    Transfer,
    /// The members of the cluster change.
    Membership,
}

impl FaultGroup {
    /// All groups, in display order.
    pub const ALL: [FaultGroup; 13] = [
        FaultGroup::Kill,
        FaultGroup::Damage,
        FaultGroup::Pause,
        FaultGroup::Partition,
        FaultGroup::Drop,
        FaultGroup::Delay,
        FaultGroup::Duplicate,
        FaultGroup::Reorder,
        FaultGroup::Replay,
        FaultGroup::ClientLinks,
        FaultGroup::Clock,
        FaultGroup::Transfer,
        FaultGroup::Membership,
    ];

    /// See [`Group::name`].
    pub const fn name(self) -> &'static str {
        Group::ALL[self as usize].name()
    }

    /// See [`Group::of_fault`].
    pub fn of_fault(fault: &str) -> Option<FaultGroup> {
        FaultGroup::ALL.get(Group::of_fault(fault)? as usize).copied()
    }

    /// See [`Group::acts_on_peer_messages`].
    pub const fn acts_on_peer_messages(self) -> bool {
        Group::ALL[self as usize].acts_on_peer_messages()
    }
}
