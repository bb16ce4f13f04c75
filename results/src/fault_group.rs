//! Fault groups. A fault's name consists of its group and its shape: `partition-bridge` belongs to
//! `partition`.

use crate::named::named;

named! {
    /// A group of faults. Its name is the value for `--faults`, and the prefix of its faults' names.
    Group {
        /// Nodes are killed and restarted.
        Kill "kill",
        /// A bit of a node's files flips while the node is down.
        Damage "damage",
        /// Nodes are stopped and continued.
        Pause "pause",
        /// Nodes cannot reach each other.
        Partition "partition",
        /// Messages between nodes are lost.
        Drop "drop",
        /// Messages between nodes are delayed.
        Delay "delay",
        /// Messages between nodes arrive twice in a row.
        Duplicate "duplicate",
        /// Messages between nodes are reordered.
        Reorder "reorder",
        /// Messages between nodes arrive again later.
        Replay "replay",
        /// Messages between clients and nodes are delayed, lost or duplicated.
        ClientLinks "client-links",
        /// Clocks jump or run at a wrong rate.
        Clock "clock",
        /// The leader is asked to transfer leadership.
        Transfer "transfer",
        /// The members of the cluster change.
        Membership "membership",
        /// Writes and syncs fail or stall.
        Disk "disk",
        /// Connections between nodes are reset, half-open, throttled, fragmented or corrupted.
        Tcp "tcp",
        /// Nodes restart after SIGTERM, or with another data directory.
        Restart "restart",
        /// Nodes restart with another version.
        Upgrade "upgrade",
        /// One process of a node is killed or stopped.
        Process "process",
        /// The messages that nodes need to decide are held until the global stabilisation time (GST).
        Adversary "adversary",
        /// Partitions separate each Byzantine node from its twin.
        Twins "twins",
        /// Byzantine nodes alter their messages.
        Lie "lie",
        /// Public keys are substituted in key exchanges between nodes.
        Mitm "mitm",
        /// One thread is held at a site while the rest of its node runs.
        Stall "stall",
    }
}

impl Group {
    /// The group of a fault name; `None` if this version does not know it.
    pub fn of_fault(fault: &str) -> Option<Group> {
        let is_of = |group: &Group| {
            let shape = fault.strip_prefix(group.name());
            shape.is_some_and(|shape| shape.is_empty() || shape.starts_with('-'))
        };
        Group::ALL.iter().copied().find(is_of)
    }

    /// Whether each of its faults ends a node's processes, and starts them again.
    pub const fn restarts_nodes(self) -> bool {
        match self {
            Group::Kill | Group::Damage | Group::Restart | Group::Upgrade => true,
            Group::Pause
            | Group::Partition
            | Group::Drop
            | Group::Delay
            | Group::Duplicate
            | Group::Reorder
            | Group::Replay
            | Group::ClientLinks
            | Group::Clock
            | Group::Transfer
            | Group::Membership
            | Group::Disk
            | Group::Tcp
            | Group::Process
            | Group::Adversary
            | Group::Twins
            | Group::Lie
            | Group::Mitm
            | Group::Stall => false,
        }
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
