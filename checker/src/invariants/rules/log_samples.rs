//! Checks Leader Completeness and the durability of terms against the [`RaftStatus`] in `status`
//! samples.
//!
//! A sample may be stale, repeated, and assembled from fields that were read at different times.
//! The rules assume only that `last` and `last_term` describe the same entry, and that a sample
//! which differs from the incarnation's previous sample was read later. The rules use neither
//! clocks nor the reported role. Anything may happen between samples, so samples never prove that
//! an invariant holds.
//!
//! Both rules assume stable storage. A `fresh` sample, which reports that the cluster may have
//! discarded state, therefore ends an *epoch*. Samples of different epochs are never compared, and
//! the next epoch begins once the cluster has converged.
//!
//! Cost: O(log n) per sample, and memory for n terms and incarnations.

mod completeness;
mod convergence;
mod terms;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::message::RaftStatus;

use crate::invariants::outcome::finding::Witness;
use crate::invariants::outcome::violation::Violation;
use completeness::Completeness;
use convergence::Convergence;
use terms::Terms;

/// A streaming checker of the samples of one Raft group, in the order of their arrival.
#[derive(Debug, Default)]
pub struct LogSamples {
    /// The terms that each incarnation won.
    won: BTreeMap<(NodeId, u32), BTreeSet<u64>>,
    /// Each node's previous sample.
    latest: BTreeMap<NodeId, Sample>,
    epoch: Epoch,
    /// Tracks the cluster's convergence after a `fresh` sample; `None` during an epoch.
    convergence: Option<Convergence>,
    results: [SampledResult; 2],
}

/// The result of checking one invariant against the samples.
#[derive(Clone, Debug, Default)]
pub struct SampledResult {
    /// The number of terms or restarts for which the samples were sufficient to detect a violation.
    pub compared: u64,
    /// The first violation.
    pub first: Option<Violation>,
}

#[derive(Clone, Debug)]
struct Sample {
    node: NodeId,
    incarnation: u32,
    /// The sample's sequence number on its node.
    seq: u64,
    status: RaftStatus,
}

#[derive(Debug, Default)]
struct Epoch {
    completeness: Completeness,
    terms: Terms,
    /// By term, the nodes that reported it.
    present: BTreeMap<u64, BTreeSet<NodeId>>,
}

impl LogSamples {
    /// Records that an incarnation won a term. Record all elections before pushing the first
    /// sample.
    pub fn won(&mut self, node: NodeId, incarnation: u32, term: u64) {
        self.won.entry((node, incarnation)).or_default().insert(term);
    }

    /// Adds the node's sample number `seq`.
    pub fn push(&mut self, node: NodeId, incarnation: u32, seq: u64, status: RaftStatus) {
        let sample = Sample { node: node.clone(), incarnation, seq, status };
        let previous = self.latest.insert(node.clone(), sample.clone());
        let previous = previous.filter(|it| it.incarnation == incarnation);
        if status.fresh {
            self.end_epoch();
            self.convergence = Some(Convergence::default());
        } else if let Some(convergence) = &mut self.convergence {
            if convergence.push(&sample, previous.as_ref(), &self.latest) {
                self.convergence = None;
            }
        } else {
            let Epoch { completeness, terms, present } = &mut self.epoch;
            present.entry(status.term).or_default().insert(node.clone());
            let won = self.won.entry((node, incarnation)).or_default();
            completeness.push(&sample, previous.as_ref(), won);
            terms.push(&sample, previous.as_ref(), won);
        }
    }

    /// The results for Leader Completeness and for Monotonicity.
    pub fn finish(mut self) -> [SampledResult; 2] {
        self.end_epoch();
        self.results
    }

    fn end_epoch(&mut self) {
        let Epoch { completeness, terms, present } = std::mem::take(&mut self.epoch);
        // A sole voter may report an election or a commit before its own fsync, so a crash can undo
        // either. Trust only the terms that several nodes reported: a larger quorum includes
        // another node's stable storage.
        let is_shared = |term| present.get(&term).is_some_and(|nodes| nodes.len() > 1);
        completeness.judge(is_shared, &mut self.results[0]);
        terms.judge(is_shared, &mut self.results[1]);
    }
}

impl Sample {
    /// Whether this sample differs from `previous`, which proves that it was read later.
    fn follows(&self, previous: &Sample) -> bool {
        let state = |it: RaftStatus| (it.term, it.commit, it.last, it.last_term);
        state(self.status) != state(previous.status)
    }

    fn witness(&self, what: String) -> Witness {
        let Sample { node, incarnation, seq, status } = self.clone();
        Witness { node, incarnation, seq, term: Some(status.term), what }
    }
}
