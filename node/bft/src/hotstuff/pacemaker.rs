//! View synchronisation and the leader schedule, which the paper leaves open (section 6).
//!
//! A leader has a turn of several views. With a new leader in each view, one crashed replica of
//! four would spoil every three-chain. A QC moves a replica to the next view. After a timeout,
//! a replica sends a *wish*: a request to enter the first view of the next turn. A replica also
//! wishes for a view once f+1 replicas have, and enters the view once a quorum has wished for it.
//!
//! Source of the wishes: M. Bravo, G. Chockler and A. Gotsman, "Making Byzantine Consensus Live"
//! (DISC 2020). Only each replica's highest wish counts, so retransmitting that wish
//! compensates for any lost message.

use crate::shell::{Cluster, Id};

/// The number of views in one leader's turn. A leader needs at least four views to commit a block
/// and announce the commit.
pub const TURN: u64 = 8;

/// The maximum number of doublings of the view timeout.
const DOUBLINGS_MAX: u64 = 3;

pub fn leader(cluster: &Cluster, view: u64) -> Id {
    cluster.leader(view / TURN)
}

/// The first view of the next turn.
pub fn next_turn(view: u64) -> u64 {
    (view / TURN + 1) * TURN
}

/// The factor of the view timeout: it doubles with each turn since the last QC.
pub fn backoff(view: u64, certified_view: u64) -> u32 {
    1 << (view.saturating_sub(certified_view + 1) / TURN).min(DOUBLINGS_MAX)
}

/// The highest view that each replica has wished to enter.
pub struct Wishes(Vec<u64>);

impl Wishes {
    pub fn new(cluster: &Cluster) -> Wishes {
        Wishes(vec![0; cluster.size()])
    }

    pub fn of(&self, id: Id) -> u64 {
        self.0[id.0]
    }

    /// Returns whether the wish is higher than the replica's earlier ones.
    pub fn raise(&mut self, id: Id, view: u64) -> bool {
        let is_higher = view > self.0[id.0];
        self.0[id.0] = view.max(self.0[id.0]);
        is_higher
    }

    /// The highest view v such that `count` replicas have wished for v or a later view.
    pub fn reached_by(&self, count: usize) -> u64 {
        let mut views = self.0.clone();
        views.sort_unstable();
        views[views.len() - count]
    }
}
