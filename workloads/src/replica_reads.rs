//! The queue of final reads that go to every node, for the check `durability`.

use std::collections::{BTreeMap, VecDeque};

use protocol::NodeId;

use crate::{Outcome, ReplyOutcome};

/// A node that fails this many final reads in a row is not asked again, unless it is still awaited.
/// It may be a backup that serves no reads.
const FAILURES_MAX: u32 = 10;

/// A final read that is pinned to a node.
#[derive(Clone)]
pub(crate) struct Read {
    /// The number of a key, or of a batch of keys.
    pub subject: u64,
    pub node: String,
}

struct Replica {
    /// Its failed final reads in a row.
    failures: u32,
    /// Whether it is asked until the deadline, however often it fails.
    is_awaited: bool,
}

pub(crate) struct ReplicaReads {
    /// The nodes that are still asked.
    replicas: BTreeMap<String, Replica>,
    pub pending: VecDeque<Read>,
    /// Whether the nodes have had their time to converge.
    pub is_expired: bool,
}

impl ReplicaReads {
    pub fn new(nodes: &[NodeId], awaited: &[NodeId]) -> ReplicaReads {
        let replica = |node| Replica { failures: 0, is_awaited: awaited.contains(node) };
        let replicas = nodes.iter().map(|it| (it.to_string(), replica(it))).collect();
        ReplicaReads { replicas, pending: VecDeque::new(), is_expired: false }
    }

    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        self.replicas.keys()
    }

    pub fn asks(&self, node: &str) -> bool {
        self.replicas.contains_key(node)
    }

    /// Queues reads of these subjects at every node. Each is read once before any is read again,
    /// so a final phase that runs out of time has still seen all keys.
    pub(crate) fn read_everywhere(&mut self, subjects: &[u64]) {
        let nodes = Vec::from_iter(self.replicas.keys());
        for turn in 0..nodes.len() {
            for (at, &subject) in (turn..).zip(subjects) {
                self.pending.push_back(Read { subject, node: nodes[at % nodes.len()].clone() });
            }
        }
    }

    /// Counts the outcome of a read, and gives up on a node that keeps failing.
    pub fn completed(&mut self, node: &str, outcome: &Outcome) {
        let Some(replica) = self.replicas.get_mut(node) else { return };
        if matches!(outcome, Outcome::Ok(_)) {
            *replica = Replica { failures: 0, is_awaited: true };
            return;
        }

        replica.failures += 1;
        if replica.failures >= FAILURES_MAX && (self.is_expired || !replica.is_awaited) {
            self.pending.retain(|it| it.node != node);
            self.replicas.remove(node);
        }
    }
}

/// Makes a refusal fail a pinned read. Retries at one node would delay the reads at the others.
pub(crate) fn without_retry(outcome: ReplyOutcome) -> ReplyOutcome {
    match outcome {
        ReplyOutcome::Retry(why) => ReplyOutcome::Done(Outcome::Fail(why)),
        other => other,
    }
}
