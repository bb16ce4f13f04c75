//! Node output that was written under an injected storage fault. Its log alarms and failed SDK
//! assertions are not violations, because a node may abort on such a fault.

use std::ops::Range;

use protocol::NodeId;
use serde::{Deserialize, Serialize};

/// A suppressed part of an incarnation's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuppressedOutput {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// The offset in the node's log at which the output begins.
    pub log_from: u64,
    /// The offset at which the node has recovered or its next incarnation begins, if there is one.
    pub log_to: Option<u64>,
    /// For each of [`crate::assertions::sdk_files`], the number of records before the suppressed
    /// output.
    pub sdk_from: [usize; 2],
    /// The same for [`crate::assertions::library_file`].
    #[serde(default)]
    pub library_from: usize,
    /// The numbers of records in those three files when the node had recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_to: Option<[usize; 3]>,
}

impl SuppressedOutput {
    /// Suppresses all output from these positions on.
    pub fn new(
        node: NodeId,
        incarnation: u32,
        log_from: u64,
        sdk_from: [usize; 2],
    ) -> SuppressedOutput {
        SuppressedOutput {
            node,
            incarnation,
            log_from,
            log_to: None,
            sdk_from,
            library_from: 0,
            records_to: None,
        }
    }

    /// The suppressed records of the SDK's files and then of the library's, counted from 0.
    pub(crate) fn records(&self, file: usize) -> Range<usize> {
        let from = self.sdk_from.get(file).copied().unwrap_or(self.library_from);
        from..self.records_to.map_or(usize::MAX, |it| it[file])
    }

    /// Whether the suppressed output includes this byte of a node's log.
    pub fn covers(&self, node: &NodeId, offset: u64) -> bool {
        self.node == *node && (self.log_from..self.log_to.unwrap_or(u64::MAX)).contains(&offset)
    }
}
