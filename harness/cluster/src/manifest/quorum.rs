//! The nodes that a system needs to make progress.
//!
//! An outage is no bug while too many of them are down. The coordinator and the judge both decide
//! that with `Quorum::is_lost`.

use protocol::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    /// The nodes that faults may hit. The system is not said to survive the loss of any other.
    pub members: Vec<NodeId>,
    /// How many of them may be down.
    pub tolerates: usize,
    /// The nodes that take the requests of clients.
    pub serving: Vec<NodeId>,
}

impl Quorum {
    /// Whether the system need not make progress while these nodes are down.
    pub fn is_lost(&self, down: &[&NodeId]) -> bool {
        let down_count = self.members.iter().filter(|it| down.contains(it)).count();
        let is_any_other_down = down.iter().any(|it| !self.members.contains(it));
        let can_none_serve =
            !self.serving.is_empty() && self.serving.iter().all(|it| down.contains(&it));
        down_count > self.tolerates || is_any_other_down || can_none_serve
    }
}
