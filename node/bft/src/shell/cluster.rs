//! The replicas, and the sizes of their quorums.

use serde::{Deserialize, Serialize};

/// A replica's position in the cluster, from 0. An id in a received message may be out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Id(pub usize);

/// The fixed membership, as seen by one replica.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// This replica.
    pub me: Id,
    pub(super) names: Vec<String>,
}

impl Cluster {
    /// The number of replicas, n.
    pub fn size(&self) -> usize {
        self.names.len()
    }

    /// The most Byzantine replicas that are tolerated: the largest f with 3f < n.
    pub fn faulty(&self) -> usize {
        (self.size() - 1) / 3
    }

    /// The smallest q for which any two quorums share a correct replica; 2f+1 if n = 3f+1.
    pub fn quorum(&self) -> usize {
        self.size().midpoint(self.faulty()) + 1
    }

    /// The replica whose turn it is in a view, round-robin.
    pub fn leader(&self, view: u64) -> Id {
        Id((view % self.size() as u64) as usize)
    }

    /// All other replicas.
    pub fn peers(&self) -> impl Iterator<Item = Id> + use<> {
        let me = self.me;
        (0..self.size()).map(Id).filter(move |id| *id != me)
    }

    /// A replica's node id, for traces. Panics if `id` is out of range. The id of a verified signer
    /// is always in range.
    pub fn name(&self, id: Id) -> &str {
        &self.names[id.0]
    }

    /// The node ids of replicas, for traces.
    pub fn names(&self, ids: impl IntoIterator<Item = Id>) -> Vec<String> {
        ids.into_iter().map(|id| self.name(id).to_owned()).collect()
    }

    pub(super) fn id(&self, name: &str) -> Option<Id> {
        self.names.iter().position(|it| it == name).map(Id)
    }
}
