//! The conditions that the recovery awaited in vain.
//!
//! `run.json` has their sentences in the public `recovery`, and their kinds and nodes in `service`.
//! Only this file knows how those lists line up.

use protocol::NodeId;

use super::{LivenessFailure, Manifest};

/// A condition that did not hold after the last heal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unmet {
    /// `None` if the manifest records no kind for it.
    pub kind: Option<LivenessFailure>,
    /// `None` for a condition of the whole cluster.
    pub node: Option<NodeId>,
    pub sentence: String,
}

impl Manifest {
    /// The conditions of the cluster, followed by those of single nodes.
    pub fn unmet(&self) -> Vec<Unmet> {
        let sentences = self.recovery.as_ref().map_or(&[][..], |it| &it.unmet);
        let service = &self.internal.service;
        let of_cluster = sentences.len().saturating_sub(service.lagging.len());

        let condition = |(at, sentence): (usize, &String)| Unmet {
            kind: service.unmet.get(at).copied(),
            node: at.checked_sub(of_cluster).map(|at| service.lagging[at].clone()),
            sentence: sentence.clone(),
        };
        sentences.iter().enumerate().map(condition).collect()
    }
}
