//! Node output that was written under an injected storage fault. Its log alarms and failed SDK
//! assertions are not violations, because a node may abort on such a fault.

use protocol::NodeId;
use serde::{Deserialize, Serialize};

/// The suppressed suffix of an incarnation's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuppressedOutput {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// The offset in the node's log at which the output begins.
    pub log_from: u64,
    /// The offset at which the next incarnation begins, if there is one.
    pub log_to: Option<u64>,
    /// For each of [`crate::assertions::sdk_files`], the number of records before the suppressed
    /// output.
    pub sdk_from: [usize; 2],
    /// The same for [`crate::assertions::library_file`].
    #[serde(default)]
    pub library_from: usize,
}

impl SuppressedOutput {
    /// Suppresses all output from these positions on.
    pub fn new(
        node: NodeId,
        incarnation: u32,
        log_from: u64,
        sdk_from: [usize; 2],
    ) -> SuppressedOutput {
        SuppressedOutput { node, incarnation, log_from, log_to: None, sdk_from, library_from: 0 }
    }

    /// Whether the suppressed output includes this byte of a node's log.
    pub fn covers(&self, node: &NodeId, offset: u64) -> bool {
        self.node == *node && (self.log_from..self.log_to.unwrap_or(u64::MAX)).contains(&offset)
    }
}
