//! Node indexes, and the position of an event in a trace.

use protocol::NodeId;
use protocol::trace::Head;
use rustc_hash::FxHashMap;

use crate::invariants::limits::NODES_MAX;

/// A node's bit position in node sets; below [`NODES_MAX`].
pub(crate) type NodeIndex = usize;

/// The position of an event in its node's trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Place {
    pub node: u8,
    pub incarnation: u32,
    pub seq: u64,
}

impl Place {
    pub fn new(node: NodeIndex, head: &Head) -> Place {
        // NODES_MAX fits in a u8.
        Place { node: node as u8, incarnation: head.inc, seq: head.seq }
    }

    pub fn node(self) -> NodeIndex {
        usize::from(self.node)
    }
}

/// Assigns an index to each node that traces or is listed as a voter.
#[derive(Debug, Default)]
pub(crate) struct Names {
    names: Vec<NodeId>,
    indexes: FxHashMap<NodeId, NodeIndex>,
}

impl Names {
    /// The node's index, assigned on first use; `None` if there are too many nodes.
    pub fn index(&mut self, node: &NodeId) -> Option<NodeIndex> {
        if let Some(&index) = self.indexes.get(node) {
            return Some(index);
        }
        if self.names.len() >= NODES_MAX {
            return None;
        }
        let index = self.names.len();
        self.names.push(node.clone());
        self.indexes.insert(node.clone(), index);
        Some(index)
    }

    /// The index of a known node.
    pub fn find(&self, node: &NodeId) -> Option<NodeIndex> {
        self.indexes.get(node).copied()
    }

    pub fn name(&self, node: NodeIndex) -> &NodeId {
        &self.names[node]
    }

    pub fn len(&self) -> usize {
        self.names.len()
    }
}
