//! Counterexamples for registers with unique values.
//!
//! A counterexample consists of prefixes of [blocks](super), with some reads omitted. Removing
//! other blocks, block suffixes, reads and failed cas from a linearization leaves a linearization,
//! because no remaining call observes a removed write. So if the counterexample is not
//! linearizable, neither is the history.

use super::{Block, Clusters, NONE, completed_at, invoked_at};
use crate::models::RegisterOp;

/// Calls that contradict one another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// The calls, in the order of their invocations.
    pub(crate) calls: Vec<u32>,
    pub(crate) anomaly: Anomaly,
    /// The values involved.
    pub(crate) values: Vec<u32>,
    /// The calls that the explanation names:
    ///
    /// - [`Anomaly::Fork`]: the two cas.
    /// - [`Anomaly::OutOfOrder`], [`Anomaly::Interleaved`]: pairs in which the first call precedes
    ///   the second in real time. The block of the initial value needs no pair.
    /// - [`Anomaly::SpuriousCasFailure`]: the failed cas, a call that shows its expected value
    ///   before the cas (omitted for the initial value), and a call that shows the value after it.
    pub(crate) cited: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Anomaly {
    /// A value was observed but never written.
    NeverWritten,
    /// Two cas replaced the same value.
    Fork,
    /// Some cas operations form a cycle, so no write or initial value explains their values.
    Cycle,
    /// A call completed before the invocation of an earlier call of its block.
    OutOfOrder,
    /// Two blocks are each forced before the other.
    Interleaved,
    /// A cas failed although its expected value was present throughout.
    SpuriousCasFailure,
}

impl Clusters<'_> {
    pub(super) fn never_written(&self, value: u32) -> Evidence {
        let mut calls = Vec::new();
        self.include_observer(value, &mut calls);
        Evidence::new(calls, Anomaly::NeverWritten, vec![value])
    }

    pub(super) fn fork(&self, value: u32, one: u32, two: u32) -> Evidence {
        let mut calls = vec![one, two];
        self.include_writers(value, &mut calls);
        for cas in [one, two] {
            if let RegisterOp::Cas(_, new) = self.call(cas).op {
                self.include_proof(new, &mut calls);
            }
        }
        Evidence::new(calls, Anomaly::Fork, vec![value]).cited(vec![one, two])
    }

    /// Finds a cycle of cas operations. There must be a value that occurred but is in no block:
    /// such a value is on a cycle, or is derived by cas from a value on a cycle.
    pub(super) fn cycle(&self, blocks: &[Block]) -> Evidence {
        let mut reached = vec![false; self.clusters.len()];
        for block in blocks {
            for value in self.chain(block.head) {
                reached[value as usize] = true;
            }
        }
        let mut start = (0..self.clusters.len() as u32)
            .find(|&value| self.cluster(value).occurred && !reached[value as usize])
            .expect("some value is unreachable");
        // Walking back for as many steps as there are values is certain to end on the cycle.
        for _ in 0..self.clusters.len() {
            if let Some((_, RegisterOp::Cas(expected, _))) = self.writer_op(start) {
                start = expected;
            }
        }
        let mut calls = Vec::new();
        let mut values = Vec::new();
        let mut value = start;
        loop {
            values.push(value);
            calls.push(self.cluster(value).writer);
            self.include_proof(value, &mut calls);
            match self.call(self.cluster(value).writer).op {
                RegisterOp::Cas(expected, _) if expected != start => value = expected,
                _ => break,
            }
        }
        Evidence::new(calls, Anomaly::Cycle, values)
    }

    /// The evidence for a block whose order contradicts real time. `early` is a call on `value`
    /// that completed before an earlier call of its block was invoked.
    pub(super) fn out_of_order(&self, head: u32, value: u32, early: u32) -> Evidence {
        let time = completed_at(self.call(early));
        let mut calls = vec![early];
        self.include_writers(value, &mut calls);
        let mut values = vec![value];
        for earlier in self.chain(head).take_while(|&earlier| earlier != value) {
            let cluster = self.cluster(earlier);
            for late in [cluster.writer, cluster.last_read] {
                if late != NONE && invoked_at(self.call(late)) > time {
                    calls.push(late);
                    values.push(earlier);
                    return Evidence::new(calls, Anomaly::OutOfOrder, values)
                        .cited(vec![early, late]);
                }
            }
        }
        // The read completed before the value's write was invoked.
        let writer = self.cluster(value).writer;
        Evidence::new(calls, Anomaly::OutOfOrder, values).cited(vec![early, writer])
    }

    pub(super) fn interleaved(&self, one: &Block, two: &Block) -> Evidence {
        let mut calls = Vec::new();
        let mut values = Vec::new();
        // The call of each block that completed first, and the one that was invoked last.
        let (mut first, mut last) = ([NONE; 2], [NONE; 2]);
        for (place, block) in [one, two].into_iter().enumerate() {
            let mut furthest = block.head;
            let (mut found_done, mut found_begun) = (block.head == self.initial, false);
            for value in self.chain(block.head) {
                let cluster = self.cluster(value);
                for (call, of_done) in [
                    (cluster.writer, true),
                    (cluster.writer, false),
                    (cluster.first_read, true),
                    (cluster.last_read, false),
                ] {
                    if call == NONE {
                        continue;
                    }

                    let found = if of_done { &mut found_done } else { &mut found_begun };
                    let hit = if of_done {
                        completed_at(self.call(call)) == block.first_completion
                    } else {
                        invoked_at(self.call(call)) == block.last_invocation
                    };
                    if hit && !*found {
                        *found = true;
                        (if of_done { &mut first } else { &mut last })[place] = call;
                        calls.push(call);
                        furthest = value;
                    }
                }
            }

            self.include_writers(furthest, &mut calls);
            self.include_proof(furthest, &mut calls);
            values.push(furthest);
        }

        let pairs = [[first[0], last[1]], [first[1], last[0]]];
        let cited = pairs.into_iter().filter(|pair| !pair.contains(&NONE)).flatten().collect();
        Evidence::new(calls, Anomaly::Interleaved, values).cited(cited)
    }

    /// Finds a failed cas whose expected value must have been present from its invocation to its
    /// completion.
    pub(super) fn spurious_cas_failure(&self) -> Option<Evidence> {
        self.calls.iter().enumerate().find_map(|(index, call)| {
            let RegisterOp::NotEqual(value) = call.op else { return None };
            let cluster = self.cluster(value);
            if !cluster.occurred && value != self.initial {
                return None;
            }

            let candidates = [cluster.writer, cluster.first_read, cluster.consumer];
            let first = candidates
                .into_iter()
                .filter(|&call| call != NONE)
                .min_by_key(|&call| completed_at(self.call(call)));
            let candidates = [cluster.writer, cluster.last_read, cluster.consumer];
            let last = candidates
                .into_iter()
                .filter(|&call| call != NONE)
                .max_by_key(|&call| invoked_at(self.call(call)))?;

            let there_before = if value == self.initial {
                true
            } else {
                completed_at(self.call(first?)) <= invoked_at(call)
            };
            if !there_before || invoked_at(self.call(last)) < completed_at(call) {
                return None;
            }

            let mut calls = vec![index as u32, last];
            if value != self.initial {
                calls.extend(first);
            }
            self.include_writers(value, &mut calls);
            for cas in [first, Some(last)].into_iter().flatten() {
                if let RegisterOp::Cas(_, new) = self.call(cas).op {
                    self.include_proof(new, &mut calls);
                }
            }

            let before = if value == self.initial { None } else { first };
            let cited = std::iter::once(index as u32).chain(before).chain([last]).collect();
            Some(Evidence::new(calls, Anomaly::SpuriousCasFailure, vec![value]).cited(cited))
        })
    }

    /// Adds the value's writer and, if that is a cas, the writers of the values before it.
    fn include_writers(&self, value: u32, calls: &mut Vec<u32>) {
        let mut value = value;
        // The loop is bounded, because the cas operations may form a cycle.
        for _ in 0..self.clusters.len() {
            let writer = self.cluster(value).writer;
            if writer == NONE {
                return;
            }
            calls.push(writer);
            match self.call(writer).op {
                RegisterOp::Cas(expected, _) => value = expected,
                _ => return,
            }
        }
    }

    /// Adds proof that the value occurred, if its writer is indeterminate.
    fn include_proof(&self, value: u32, calls: &mut Vec<u32>) {
        let writer = self.cluster(value).writer;
        if writer != NONE && !self.call(writer).required {
            self.include_observer(value, calls);
        }
    }

    /// Adds a required call that observed the value. If it observed the value through a chain of
    /// indeterminate cas, adds the chain too.
    fn include_observer(&self, value: u32, calls: &mut Vec<u32>) {
        let mut value = value;
        for _ in 0..self.clusters.len() {
            let cluster = self.cluster(value);
            if cluster.first_read != NONE {
                calls.push(cluster.first_read);
                return;
            }
            // Scan the calls, since `Cluster::consumer` may not be set yet.
            let consumer = self.calls.iter().position(|call| match call.op {
                RegisterOp::Cas(expected, new) => {
                    expected == value && (call.required || self.cluster(new).occurred)
                }
                _ => false,
            });
            let Some(consumer) = consumer else { return };
            calls.push(consumer as u32);
            let RegisterOp::Cas(_, new) = self.calls[consumer].op else { return };
            if self.calls[consumer].required {
                return;
            }
            value = new;
        }
    }
}

impl Evidence {
    fn new(mut calls: Vec<u32>, anomaly: Anomaly, values: Vec<u32>) -> Evidence {
        calls.sort_unstable();
        calls.dedup();
        Evidence { calls, anomaly, values, cited: Vec::new() }
    }

    fn cited(self, cited: Vec<u32>) -> Evidence {
        Evidence { cited, ..self }
    }
}
