//! The zone algorithm for registers with unique values, in O(n log n).
//!
//! Source: P. Gibbons and E. Korach, *Testing shared memories* (SIAM J. Comput. 26(4), 1997), for
//! read/write and read-modify-write registers with a known reads-from relation.
//!
//! # Precondition
//!
//! No value is written twice by a `write` or `cas` that may have taken effect, and the initial
//! value is never written. Each read and each successful `cas` then identifies the write that it
//! saw.
//!
//! # Criterion
//!
//! A *cluster* is a value's write and its reads. A *block* is a chain of clusters linked by
//! successful `cas`. In any linearization a block is contiguous, and its internal order is fixed up
//! to reads of the same value. Let f(A) be the first completion in block A, and l(A) its last
//! invocation. Real time forces A before B if f(A) < l(B).
//!
//! The history is linearizable if and only if each block's internal order respects real time, and
//! no two blocks are each forced before the other. Pairs suffice, because every cycle contains a
//! 2-cycle. Proof: let A have the least f on the cycle, let B be its predecessor, and C be B's
//! predecessor. Then f(A) <= f(C) < l(B), so A is also forced before B.
//!
//! [`zone`] finds such a pair. If there is none, sorting the blocks by min(f, l) gives a
//! linearization; it is built only when needed.
//!
//! # Indeterminate and failed calls
//!
//! An indeterminate call whose value was observed took effect, and has its completion at infinity.
//! Any other indeterminate call can be omitted.
//!
//! A failed `cas` observes that the value differed from the expected one, which makes the problem
//! NP-complete in general. The history is valid if [`timeline`] and [`repair`] fit every failed
//! `cas` into a linearization. It is invalid if the register must have held the expected value
//! throughout some failed `cas`. Otherwise it is left undecided.

mod evidence;
mod prefilter;
mod repair;
mod settle;
mod timeline;
mod zone;

use crate::model::Call;
use crate::models::RegisterOp;

pub(crate) use evidence::{Anomaly, Evidence};
pub(crate) use prefilter::prefilter;
pub(crate) use settle::{InitialValue, Settled, happened, settle};
use zone::{Zone, contradiction};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Linearizable. Holds the order of the calls, if requested.
    Valid(Option<Vec<u32>>),
    Violation(Evidence),
    /// A value is written twice, or the failed cas operations could be neither linearized nor
    /// refuted.
    Undecided,
}

const NONE: u32 = u32::MAX;

/// An event's position plus one, so that 0 precedes all events.
type Time = u32;
const NEVER: Time = u32::MAX;

/// The calls on one value.
#[derive(Clone, Copy)]
struct Cluster {
    /// The write or cas that wrote the value.
    writer: u32,
    /// The successful cas that replaced the value.
    consumer: u32,
    /// The read that completed first, and the one that was invoked last.
    first_read: u32,
    last_read: u32,
    /// Whether the register certainly held the value at some time.
    occurred: bool,
}

const EMPTY_CLUSTER: Cluster =
    Cluster { writer: NONE, consumer: NONE, first_read: NONE, last_read: NONE, occurred: false };

/// A chain of values linked by cas, which is contiguous in any linearization.
#[derive(Clone, Copy)]
struct Block {
    /// Its first value.
    head: u32,
    first_completion: Time,
    last_invocation: Time,
    /// The call that was invoked last; `NONE` if there is none.
    last: u32,
}

impl Block {
    fn zone(&self) -> Zone {
        Zone { first_completion: self.first_completion, last_invocation: self.last_invocation }
    }

    fn key(&self) -> Time {
        self.first_completion.min(self.last_invocation)
    }

    /// Appends a group of calls, given its first completion and its last invoked call. Returns
    /// whether real time allows the group to follow the block so far.
    fn append(&mut self, group_completion: Time, last: u32, group_invocation: Time) -> bool {
        let in_time = group_completion >= self.last_invocation;
        self.first_completion = self.first_completion.min(group_completion);
        if self.last_invocation <= group_invocation {
            (self.last_invocation, self.last) = (group_invocation, last);
        }
        in_time
    }
}

/// The calls of one key, by value.
struct Clusters<'a> {
    calls: &'a [Call<RegisterOp>],
    initial: u32,
    clusters: Vec<Cluster>,
    has_failed_cas: bool,
    has_unknown_cas: bool,
    /// Indeterminate calls that may not be used to explain a failed cas. Empty if there are none.
    barred: Vec<bool>,
}

fn invoked_at(call: &Call<RegisterOp>) -> Time {
    call.invoked + 1
}

fn completed_at(call: &Call<RegisterOp>) -> Time {
    if call.required { call.until.saturating_add(1) } else { NEVER }
}

/// Checks the calls of one register. The calls must not have been through `Model::refine`.
pub(crate) fn judge(
    calls: &[Call<RegisterOp>],
    values: usize,
    initial: u32,
    with_order: bool,
) -> Decision {
    let mut clusters = Clusters::new(calls, values, initial);
    if !clusters.gather() {
        return Decision::Undecided;
    }
    match clusters.conclude(with_order) {
        Ok(answer) => answer,
        Err(evidence) => Decision::Violation(evidence),
    }
}

impl<'a> Clusters<'a> {
    fn new(calls: &'a [Call<RegisterOp>], values: usize, initial: u32) -> Clusters<'a> {
        Clusters {
            calls,
            initial,
            clusters: vec![EMPTY_CLUSTER; values],
            has_failed_cas: false,
            has_unknown_cas: false,
            barred: Vec::new(),
        }
    }
}

impl Clusters<'_> {
    fn call(&self, index: u32) -> &Call<RegisterOp> {
        &self.calls[index as usize]
    }

    fn cluster(&self, value: u32) -> &Cluster {
        &self.clusters[value as usize]
    }

    /// Builds the clusters. Returns whether the values are unique.
    fn gather(&mut self) -> bool {
        let calls = self.calls;
        for (index, call) in calls.iter().enumerate() {
            let index = index as u32;
            match call.op {
                RegisterOp::Read(value) => {
                    let cluster = &mut self.clusters[value as usize];
                    cluster.occurred = true;
                    let first = cluster.first_read;
                    if first == NONE || completed_at(call) < completed_at(&calls[first as usize]) {
                        cluster.first_read = index;
                    }
                    // Calls are sorted by invocation.
                    cluster.last_read = index;
                }
                RegisterOp::NotEqual(_) => self.has_failed_cas = true,
                RegisterOp::Write(value) | RegisterOp::Cas(_, value) => {
                    let cluster = &mut self.clusters[value as usize];
                    if cluster.writer != NONE || value == self.initial {
                        return false;
                    }
                    cluster.writer = index;
                    cluster.occurred |= call.required;
                    if let RegisterOp::Cas(expected, _) = call.op {
                        self.clusters[expected as usize].occurred |= call.required;
                        self.has_unknown_cas |= !call.required;
                    }
                }
            }
        }
        true
    }

    /// If the new value of an indeterminate cas occurred, the cas took effect, so its expected
    /// value occurred too.
    fn propagate_occurrence(&mut self) {
        if !self.has_unknown_cas {
            return;
        }
        let calls = self.calls;
        for call in calls {
            let (false, RegisterOp::Cas(mut expected, mut value)) = (call.required, call.op) else {
                continue;
            };
            while self.cluster(value).occurred && !self.cluster(expected).occurred {
                self.clusters[expected as usize].occurred = true;
                value = expected;
                match self.writer_op(value) {
                    Some((false, RegisterOp::Cas(before, _))) => expected = before,
                    _ => break,
                }
            }
        }
    }

    /// The writer of a value: whether it is required, and its operation.
    fn writer_op(&self, value: u32) -> Option<(bool, RegisterOp)> {
        let writer = self.cluster(value).writer;
        (writer != NONE).then(|| (self.call(writer).required, self.call(writer).op))
    }

    /// The value that replaced this one by cas.
    fn next_of(&self, value: u32) -> Option<u32> {
        let consumer = self.cluster(value).consumer;
        match (consumer != NONE).then(|| self.call(consumer).op) {
            Some(RegisterOp::Cas(_, new)) => Some(new),
            _ => None,
        }
    }

    /// The values of a block, in order.
    fn chain(&self, head: u32) -> impl Iterator<Item = u32> + '_ {
        std::iter::successors(Some(head), |&value| self.next_of(value))
    }

    fn conclude(&mut self, with_order: bool) -> Result<Decision, Evidence> {
        self.propagate_occurrence();
        self.link()?;
        let mut blocks = self.blocks()?;
        self.compare(&blocks)?;
        if !self.has_failed_cas && !with_order {
            return Ok(Decision::Valid(None));
        }
        blocks.sort_unstable_by_key(Block::key);
        let mut timeline = timeline::Timeline::new(self, &blocks);
        if self.has_failed_cas && !repair::repair(self, &mut blocks, &mut timeline) {
            return match self.spurious_cas_failure() {
                Some(evidence) => Err(evidence),
                None => Ok(Decision::Undecided),
            };
        }
        Ok(Decision::Valid(with_order.then(|| timeline.order(self, &blocks))))
    }

    /// Links the clusters by the cas that took effect.
    fn link(&mut self) -> Result<(), Evidence> {
        for value in 0..self.clusters.len() as u32 {
            let cluster = *self.cluster(value);
            if !cluster.occurred {
                continue;
            }
            if cluster.writer == NONE {
                if value != self.initial {
                    return Err(self.never_written(value));
                }
                continue;
            }
            if let RegisterOp::Cas(expected, _) = self.call(cluster.writer).op {
                let before = &mut self.clusters[expected as usize];
                if before.consumer != NONE {
                    let consumer = before.consumer;
                    return Err(self.fork(expected, consumer, cluster.writer));
                }
                before.consumer = cluster.writer;
            }
        }
        Ok(())
    }

    /// Walks every block from its head, and checks that its order agrees with real time.
    fn blocks(&self) -> Result<Vec<Block>, Evidence> {
        let mut blocks = Vec::with_capacity(self.clusters.len());
        let (mut occurred, mut reached) = (0, 0);
        for (head, cluster) in (0_u32..).zip(&self.clusters) {
            occurred += usize::from(cluster.occurred || head == self.initial);
            let starts = match cluster.writer {
                NONE => head == self.initial,
                writer => cluster.occurred && matches!(self.call(writer).op, RegisterOp::Write(_)),
            };
            if starts {
                blocks.push(self.walk(head, &mut reached)?);
            }
        }
        // A value that occurred but is reachable from no head depends on a cycle of cas.
        if reached < occurred {
            return Err(self.cycle(&blocks));
        }
        Ok(blocks)
    }

    fn walk(&self, head: u32, reached: &mut usize) -> Result<Block, Evidence> {
        // The initial value precedes every event.
        let first_completion = if head == self.initial { 0 } else { NEVER };
        let mut block = Block { head, first_completion, last_invocation: 0, last: NONE };
        let mut value = head;
        loop {
            *reached += 1;
            let cluster = self.cluster(value);
            for (first, last) in
                [(cluster.writer, cluster.writer), (cluster.first_read, cluster.last_read)]
            {
                if first != NONE
                    && !block.append(
                        completed_at(self.call(first)),
                        last,
                        invoked_at(self.call(last)),
                    )
                {
                    return Err(self.out_of_order(head, value, first));
                }
            }
            match self.next_of(value) {
                Some(next) => value = next,
                None => return Ok(block),
            }
        }
    }

    /// Fails if two blocks are each forced before the other. `blocks` may be in any order.
    fn compare(&self, blocks: &[Block]) -> Result<(), Evidence> {
        match contradiction(blocks.len(), |place| blocks[place as usize].zone()) {
            Some([one, two]) => Err(self.interleaved(&blocks[one as usize], &blocks[two as usize])),
            None => Ok(()),
        }
    }
}
