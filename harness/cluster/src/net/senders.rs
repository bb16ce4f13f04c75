//! Tracks which node incarnations have sent any data.
//!
//! An incarnation that was killed before its first byte has affected no other node, so it need not
//! have a trace. A connection belongs to the incarnation that was current when it was made, even if
//! its data arrives after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use protocol::NodeId;

/// Each node's current incarnation, and the incarnations that have sent data.
#[derive(Debug, Default)]
pub(super) struct SenderSet {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    current: BTreeMap<NodeId, u32>,
    sent: BTreeSet<(NodeId, u32)>,
}

impl SenderSet {
    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Attributes the node's new connections to this incarnation.
    pub(super) fn set(&self, node: &NodeId, incarnation: u32) {
        self.lock().current.insert(node.clone(), incarnation);
    }

    /// The incarnation to which a new connection belongs.
    pub(super) fn current(&self, node: &NodeId) -> u32 {
        self.lock().current.get(node).copied().unwrap_or(0)
    }

    pub(super) fn record_send(&self, node: &NodeId, incarnation: u32) {
        self.lock().sent.insert((node.clone(), incarnation));
    }

    pub(super) fn has_sent(&self, node: &NodeId, incarnation: u32) -> bool {
        self.lock().sent.contains(&(node.clone(), incarnation))
    }
}
