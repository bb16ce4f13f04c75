//! The Byzantine nodes of a run, their twins, and which systems can have twins.
//!
//! A twin is a second, unmodified process with the identity of a Byzantine node. Together the two
//! can equivocate, so no malicious code is needed (see `nemesis/kinds/twins.rs`).

use std::collections::BTreeMap;

use protocol::NodeId;
use results::scenario::Mode;

use super::System;

/// The nodes of a run that may violate the protocol. Twins come after the members in every node
/// list, so a member's index does not depend on them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Byzantine {
    /// The Byzantine members, in order.
    pub originals: Vec<NodeId>,
    /// The twin of each Byzantine member; empty in a run without twins.
    pub twins: Vec<NodeId>,
}

impl Byzantine {
    /// Whether the node is a Byzantine member or a twin.
    pub fn contains(&self, node: &NodeId) -> bool {
        self.originals.contains(node) || self.twins.contains(node)
    }

    /// The id under which a node signs: its own, or for a twin that of its original.
    pub fn identity<'a>(&'a self, node: &'a NodeId) -> &'a NodeId {
        self.twins.iter().position(|twin| twin == node).map_or(node, |at| &self.originals[at])
    }

    pub fn twin_of(&self, node: &NodeId) -> Option<&NodeId> {
        self.twins.get(self.originals.iter().position(|original| original == node)?)
    }

    /// Each twin with its original.
    pub fn pairs(&self) -> BTreeMap<NodeId, NodeId> {
        self.twins.iter().cloned().zip(self.originals.iter().cloned()).collect()
    }

    /// The nodes without the twins.
    pub fn members<'a, T>(&self, nodes: &'a [T]) -> &'a [T] {
        &nodes[..nodes.len() - self.twins.len()]
    }
}

impl System {
    /// Whether a second process can run with a node's identity. Either the harness routes messages
    /// and translates their ids, or the system file uses `{identity}` in addition to `{id}`.
    pub fn can_have_twins(&self, mode: Mode) -> bool {
        let mut texts = self.launch_texts();
        texts.extend(self.join.values().map(|join| join.each.clone()));
        let has_identity = |text: &String| {
            ["{identity}", "{identity.number}"].iter().any(|place| text.contains(place))
        };
        // Roles are assigned by position, which additional nodes would shift.
        self.roles.is_empty()
            && (self.backend(mode).capabilities().routes_messages || texts.iter().any(has_identity))
    }
}
