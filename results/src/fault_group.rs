//! Fault groups. A fault's name consists of its group and its shape: `partition-bridge` belongs to
//! `partition`.

/// A group of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Group {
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
    /// Writes and syncs fail or stall.
    Disk,
    /// Connections between nodes are reset, half-open, throttled, fragmented or corrupted.
    Tcp,
    /// Nodes restart after SIGTERM, or with another data directory.
    Restart,
    /// Nodes restart with another version.
    Upgrade,
    /// One process of a node is killed or stopped.
    Process,
    /// The messages that nodes need to decide are held until the global stabilisation time (GST).
    Adversary,
    /// Partitions separate each Byzantine node from its twin.
    Twins,
    /// Byzantine nodes alter their messages.
    Lie,
    /// Public keys are substituted in key exchanges between nodes.
    Mitm,
    /// One thread is held at a site while the rest of its node runs.
    Stall,
}

impl Group {
    /// All groups, in display order.
    pub const ALL: &[Group] = &[
        Group::Kill,
        Group::Damage,
        Group::Pause,
        Group::Partition,
        Group::Drop,
        Group::Delay,
        Group::Duplicate,
        Group::Reorder,
        Group::Replay,
        Group::ClientLinks,
        Group::Clock,
        Group::Transfer,
        Group::Membership,
        Group::Disk,
        Group::Tcp,
        Group::Restart,
        Group::Upgrade,
        Group::Process,
        Group::Adversary,
        Group::Twins,
        Group::Lie,
        Group::Mitm,
        Group::Stall,
    ];

    /// The value for `--faults`, and the prefix of the names of its faults.
    pub const fn name(self) -> &'static str {
        match self {
            Group::Kill => "kill",
            Group::Damage => "damage",
            Group::Pause => "pause",
            Group::Partition => "partition",
            Group::Drop => "drop",
            Group::Delay => "delay",
            Group::Duplicate => "duplicate",
            Group::Reorder => "reorder",
            Group::Replay => "replay",
            Group::ClientLinks => "client-links",
            Group::Clock => "clock",
            Group::Transfer => "transfer",
            Group::Membership => "membership",
            Group::Disk => "disk",
            Group::Tcp => "tcp",
            Group::Restart => "restart",
            Group::Upgrade => "upgrade",
            Group::Process => "process",
            Group::Adversary => "adversary",
            Group::Twins => "twins",
            Group::Lie => "lie",
            Group::Mitm => "mitm",
            Group::Stall => "stall",
        }
    }

    /// The group of a fault name; `None` if this version does not know it.
    pub fn of_fault(fault: &str) -> Option<Group> {
        let is_of = |group: &Group| {
            let shape = fault.strip_prefix(group.name());
            shape.is_some_and(|shape| shape.is_empty() || shape.starts_with('-'))
        };
        Group::ALL.iter().copied().find(is_of)
    }

    /// Whether its faults act on messages, of nodes or of clients.
    pub const fn acts_on_links(self) -> bool {
        self.acts_on_peer_messages() || matches!(self, Group::ClientLinks)
    }

    /// Whether its faults act on messages between nodes.
    pub const fn acts_on_peer_messages(self) -> bool {
        match self {
            Group::Partition
            | Group::Drop
            | Group::Delay
            | Group::Duplicate
            | Group::Reorder
            | Group::Replay
            | Group::Adversary
            | Group::Twins
            | Group::Mitm
            | Group::Tcp => true,
            Group::Kill
            | Group::Damage
            | Group::Pause
            | Group::ClientLinks
            | Group::Clock
            | Group::Transfer
            | Group::Membership
            | Group::Disk
            | Group::Restart
            | Group::Upgrade
            | Group::Lie
            | Group::Stall
            | Group::Process => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_of_a_fault_name_is_its_group() {
        for &group in Group::ALL {
            assert_eq!(Group::of_fault(group.name()), Some(group));
            assert_eq!(Group::of_fault(&format!("{}-all", group.name())), Some(group));
        }
        for other in ["", "killer", "client", "earthquake-one"] {
            assert_eq!(Group::of_fault(other), None, "{other}");
        }
    }
}
