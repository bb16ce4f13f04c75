//! View synchronisation and the leader schedule, which the paper leaves open (section 6).
//!
//! A leader has a turn of several views. With a new leader in each view, one crashed replica of
//! four would spoil every three-chain. A QC moves a replica to the next view. After a timeout it
//! wishes for the next turn; it joins a wish of f+1 replicas, and follows that of a quorum.
//!
//! Source of the wishes: M. Bravo, G. Chockler and A. Gotsman, "Making Byzantine Consensus Live"
//! (DISC 2020). Only each replica's highest wish counts, so repeating it makes up for any loss.

use crate::shell::{Cluster, Id};

/// The views of one leader's turn. At least four, to commit a block and announce it.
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

/// Each replica's highest wish.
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

    /// The highest view that the wishes of `count` replicas reach.
    pub fn reached_by(&self, count: usize) -> u64 {
        let mut views = self.0.clone();
        views.sort_unstable();
        views[views.len() - count]
    }
}
