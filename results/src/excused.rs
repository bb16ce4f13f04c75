//! Output that nodes wrote under an injected storage fault. Its alarms and failed SDK assertions
//! are no violations, because a node may stop on such a fault.

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::manifest::Field;

/// At most one entry per incarnation.
pub const EXCUSED: Field<Vec<Excused>> = Field::new("excused_output");

/// The output of an incarnation from some point on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Excused {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// The offset in the node's log at which the output begins.
    pub log_from: u64,
    /// The offset at which the next incarnation begins, if there is one.
    pub log_to: Option<u64>,
    /// The number of earlier records in each of [`crate::assertions::sdk_files`].
    pub sdk_from: [usize; 2],
}

impl Excused {
    /// The output from these positions on.
    pub fn new(node: NodeId, incarnation: u32, log_from: u64, sdk_from: [usize; 2]) -> Excused {
        Excused { node, incarnation, log_from, log_to: None, sdk_from }
    }

    /// Whether it includes this byte of a node's log.
    pub fn covers(&self, node: &NodeId, offset: u64) -> bool {
        self.node == *node && (self.log_from..self.log_to.unwrap_or(u64::MAX)).contains(&offset)
    }
}
