//! Choosing the nodes that a fault hits.
//!
//! The choice is random, but prefers the node that triggered the fault, or else often the leader,
//! because faults on the leader expose more bugs.

use protocol::NodeId;
use workloads::random::Draw;

use super::{Skip, View};

/// The probability of forcing a known leader into the targets. Faults on the leader expose more
/// bugs than faults on followers.
const LEADER_BIAS: f64 = 0.5;

/// Draws up to `count` of the candidates, and returns them in ascending order. The trigger node is
/// included if it is a candidate.
pub fn choose(
    view: &View<'_>,
    draw: &mut Draw,
    mut candidates: Vec<usize>,
    count: usize,
) -> Vec<usize> {
    draw.shuffle(&mut candidates);
    let prefers_leader = draw.chance(LEADER_BIAS);
    let preferred = view.trigger_node.or(view.leader.filter(|_| prefers_leader));
    if let Some(preferred) = preferred
        && let Some(at) = candidates.iter().position(|&node| node == preferred)
    {
        candidates.swap(0, at);
    }
    candidates.truncate(count);
    candidates.sort_unstable();
    candidates
}

pub fn names(view: &View<'_>, nodes: &[usize]) -> Vec<NodeId> {
    nodes.iter().map(|&node| view.nodes[node].id.clone()).collect()
}

/// All directed links between nodes, provided that two nodes are awake.
pub(crate) fn peer_links(view: &View<'_>) -> Result<Vec<(usize, usize)>, Skip> {
    let n = view.nodes.len();
    if (0..n).filter(|&node| is_awake(view, node)).count() < 2 {
        return Err(Skip("fewer than two nodes are up and awake".into()));
    }
    Ok((0..n).flat_map(|a| (0..n).filter(move |&b| a != b).map(move |b| (a, b))).collect())
}

/// Whether the node is up and not paused.
pub fn is_awake(view: &View<'_>, node: usize) -> bool {
    view.nodes[node].up && !view.nodes[node].paused
}

impl View<'_> {
    /// The largest number of members that can be lost while a quorum remains.
    pub fn minority(&self) -> usize {
        self.quorum.map_or(minority(self.nodes.len()), |quorum| self.nodes.len() - quorum)
    }

    /// The smallest majority. With Byzantine quorums, the fewest members whose loss leaves no
    /// quorum.
    pub fn majority(&self) -> usize {
        self.quorum.map_or(majority(self.nodes.len()), |_| self.minority() + 1)
    }
}

/// The size of the largest minority: fewer than half of `n`.
pub fn minority(n: usize) -> usize {
    n.saturating_sub(1) / 2
}

/// The smallest majority.
pub fn majority(n: usize) -> usize {
    n / 2 + 1
}
