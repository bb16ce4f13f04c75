//! Finds the outages of one window, in one pass over its operations.
//!
//! A window is a period in which the active faults leave a majority, which must therefore serve. A
//! time without a success proves nothing if clients were idle or missed the leader, so each outage
//! also records whether every node of the majority was tried.

use cluster::nemesis::impact::{NodeSet, members};
use cluster::time::Nanos;

/// An outage is proven only if each node of the majority left this many operations unserved.
const ATTEMPTS_MIN: u64 = 3;

/// The classes of operations that must each make progress, so that local reads do not hide an
/// outage of writes. The first class contains all operation types. Types that may block, such as
/// `acquire`, are in no other class.
pub const CLASSES: [(&str, &[&str]); 3] = [
    ("operation", &[]),
    ("write", &["write", "put", "append", "add", "enqueue", "send"]),
    ("read", &["read", "get", "range"]),
];

/// An operation that succeeded, timed out, or was refused until its deadline.
#[derive(Clone, Copy)]
pub struct Attempt {
    pub invoked: Nanos,
    pub completed: Nanos,
    /// The node that served it, or else the first and the last node tried.
    pub nodes: NodeSet,
    pub is_served: bool,
}

/// A period in which no operation of a class was served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    pub from: Nanos,
    pub to: Nanos,
    /// Unserved operations at nodes of the majority.
    pub attempts: u64,
    /// Whether every node of the majority, and hence its leader, was tried repeatedly, and at least
    /// once after the outage had reached the limit.
    pub is_proven: bool,
}

/// The progress of one class of operations in one window.
pub struct Progress {
    majority: NodeSet,
    limit: Nanos,
    current: Outage,
    /// For each member of the majority, its attempts in the current outage and the latest
    /// invocation.
    tried: Vec<(u64, Nanos)>,
    worst: Outage,
}

impl Progress {
    pub fn new(from: Nanos, majority: NodeSet, limit: Nanos) -> Progress {
        let current = Outage { from, to: from, ..Outage::default() };
        let tried = vec![(0, 0); majority.count_ones() as usize];
        Progress { majority, limit, current, tried, worst: current }
    }

    /// Records the next completion.
    pub fn push(&mut self, attempt: Attempt) {
        if attempt.is_served {
            self.close(attempt.completed);
        } else if attempt.invoked >= self.current.from && attempt.nodes & self.majority != 0 {
            self.current.attempts += 1;
            for (node, (count, last)) in members(self.majority).zip(&mut self.tried) {
                if (attempt.nodes >> node) & 1 == 1 {
                    (*count, *last) = (*count + 1, attempt.invoked.max(*last));
                }
            }
        }
    }

    /// Records an immediate failure, which makes an outage suspect but never proves it.
    pub fn reject(&mut self) {
        self.current.attempts += 1;
    }

    /// Ends the current outage, and returns the worst so far.
    pub fn close(&mut self, to: Nanos) -> Outage {
        let due = self.current.from.saturating_add(self.limit);
        let is_proven =
            self.tried.iter().all(|&(count, last)| count >= ATTEMPTS_MIN && last >= due);
        let outage = Outage { to, is_proven, ..self.current };
        let rank = |it: &Outage| (it.is_proven, it.is_suspect(self.limit), it.length());
        self.worst = std::cmp::max_by_key(outage, self.worst, rank);
        self.current = Outage { from: to, ..Outage::default() };
        self.tried.fill((0, 0));
        self.worst
    }
}

impl Outage {
    pub fn length(&self) -> Nanos {
        self.to.saturating_sub(self.from)
    }

    /// Whether the outage reached the limit although clients were not idle.
    pub fn is_suspect(&self, limit: Nanos) -> bool {
        self.length() >= limit && self.attempts >= ATTEMPTS_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes 0 and 1 are the majority. `at` gives the node and the outcome of each operation.
    fn worst(at: impl Fn(Nanos) -> (u64, bool)) -> Outage {
        let mut progress = Progress::new(0, 0b011, 20);
        for time in 0..40 {
            let (node, is_served) = at(time);
            progress.push(Attempt { invoked: time, completed: time, nodes: 1 << node, is_served });
        }
        progress.close(40)
    }

    #[test]
    fn immediate_failures_are_neither_progress_nor_proof() {
        let mut progress = Progress::new(0, 0b011, 20);
        (0..40).for_each(|_| progress.reject());
        let outage = progress.close(40);
        assert!(outage.is_suspect(20) && !outage.is_proven);
    }

    #[test]
    fn an_outage_is_proven_only_by_late_attempts_at_every_node() {
        let outage = worst(|time| (time % 2, time < 10));
        assert_eq!(outage, Outage { from: 9, to: 40, attempts: 30, is_proven: true });
        assert!(!worst(|time| (time % 2, time >= 19)).is_suspect(20), "a slow election");
        assert!(!worst(|_| (2, false)).is_suspect(20), "clients stay with the minority");
        assert!(!worst(|_| (0, false)).is_proven, "node 1 may lead");
        assert!(!worst(|time| (if time < 10 { time % 2 } else { 2 }, false)).is_proven);
    }
}
