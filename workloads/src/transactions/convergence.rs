//! Reads each batch of keys at every node, in rounds, until all nodes show the same complete state.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::{FINAL_KEYS_MAX, reads};
use crate::replica_reads::{Read, ReplicaReads};
use crate::{Operation, Outcome};

/// How often each node serves a batch after the deadline, if the nodes still disagree. The first of
/// these reads may have been invoked before it.
const LATE_READS: u32 = 2;

pub(super) struct Convergence {
    pub reads: ReplicaReads,
    batches: Vec<Batch>,
    /// By client.
    in_flight: BTreeMap<usize, Read>,
}

struct Batch {
    read: Operation,
    /// The nodes whose read of this round has not completed.
    outstanding: BTreeSet<String>,
    shown: BTreeMap<String, Shown>,
}

/// A node's last successful read of a batch.
#[derive(Default)]
struct Shown {
    /// `None` if it lacks an acknowledged write.
    result: Option<Json>,
    late_reads: u32,
}

impl Convergence {
    pub fn new(mut queue: ReplicaReads, keys: &[Json]) -> Convergence {
        let batches = Vec::from_iter(keys.chunks(FINAL_KEYS_MAX).map(|keys| Batch {
            read: reads(keys.iter().cloned()),
            outstanding: queue.nodes().cloned().collect(),
            shown: BTreeMap::new(),
        }));
        queue.read_everywhere(&Vec::from_iter(0..batches.len() as u64));
        Convergence { reads: queue, batches, in_flight: BTreeMap::new() }
    }

    /// A client that gets `None` may stop: the one that ends a round goes on with the next.
    pub fn next(&mut self, client: usize) -> Option<Operation> {
        let read = self.reads.pending.pop_front()?;
        let operation = self.batches[read.subject as usize].read.clone();
        self.in_flight.insert(client, read);
        Some(operation)
    }

    pub fn node(&self, client: usize) -> Option<&str> {
        Some(&self.in_flight.get(&client)?.node)
    }

    pub fn completed(&mut self, client: usize, outcome: &Outcome, has_all_writes: bool) {
        let read = self.in_flight.remove(&client).filter(|it| self.reads.asks(&it.node));
        let Some(Read { subject, node }) = read else { return };
        if let Outcome::Ok(result) = outcome {
            let shown = self.batches[subject as usize].shown.entry(node.clone()).or_default();
            shown.result = has_all_writes.then(|| result.clone());
            shown.late_reads += u32::from(self.reads.is_expired);
        }

        self.reads.completed(&node, outcome);
        if self.reads.asks(&node) {
            self.end_turn(subject, &node);
        } else {
            (0..self.batches.len() as u64).for_each(|it| self.end_turn(it, &node));
        }
    }

    /// Ends a node's part in a batch's round. The last node begins the next round, if one is needed.
    fn end_turn(&mut self, subject: u64, node: &str) {
        let batch = &mut self.batches[subject as usize];
        if !batch.outstanding.remove(node) || !batch.outstanding.is_empty() {
            return;
        }

        if batch.is_decided(&self.reads) {
            batch.shown.clear();
        } else {
            batch.outstanding.extend(self.reads.nodes().cloned());
            self.reads.read_everywhere(&[subject]);
        }
    }
}

impl Batch {
    fn is_decided(&self, reads: &ReplicaReads) -> bool {
        let shown: Option<Vec<&Shown>> = reads.nodes().map(|it| self.shown.get(it)).collect();
        let Some(shown) = shown else { return false };
        let has_converged =
            shown.iter().all(|it| it.result.is_some() && it.result == shown[0].result);
        has_converged || shown.iter().all(|it| it.late_reads >= LATE_READS)
    }
}

#[cfg(test)]
mod tests {
    use protocol::NodeId;

    use super::*;

    /// The number of reads at n2, which gives these answers while n1 returns 1. The value 0 lacks
    /// a write, `None` is a refusal, and the deadline passes with the 50th read.
    fn reads_at_n2(is_awaited: bool, answer: fn(u32) -> Option<u64>) -> u32 {
        let nodes = ["n1", "n2"].map(NodeId::from);
        let queue = ReplicaReads::new(&nodes, if is_awaited { &nodes } else { &[] });
        let (mut convergence, mut count) = (Convergence::new(queue, &["x".into()]), 0);

        while convergence.next(0).is_some() && count < 1_000 {
            let is_n2 = convergence.node(0) == Some("n2");
            count += u32::from(is_n2);
            convergence.reads.is_expired = count >= 50;
            let value = if is_n2 { answer(count) } else { Some(1) };
            let outcome = value.map_or(Outcome::Fail("backup".into()), |it| Outcome::Ok(it.into()));
            convergence.completed(0, &outcome, value != Some(0));
        }
        count
    }

    #[test]
    fn a_node_is_read_until_it_agrees_or_its_time_is_over() {
        assert_eq!(reads_at_n2(true, |_| Some(1)), 1);
        assert_eq!(reads_at_n2(true, |count| Some(u64::from(count >= 20))), 20);
        assert_eq!(reads_at_n2(true, |_| Some(0)), 52);
        assert_eq!(reads_at_n2(true, |_| Some(2)), 52);
    }

    #[test]
    fn only_a_node_that_has_served_is_awaited_while_it_refuses() {
        assert_eq!(reads_at_n2(false, |_| None), 10);
        assert_eq!(reads_at_n2(true, |_| None), 50);
        assert_eq!(reads_at_n2(false, |count| (count == 1).then_some(0)), 50);
    }
}
