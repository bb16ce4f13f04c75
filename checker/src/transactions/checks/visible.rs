//! Version-order constraints for read atomic and causal consistency.
//!
//! If T1 is visible to T2 and wrote a key, then the version of that key that T2 read is T1's or a
//! newer one. The level holds exactly if these constraints, the wr edges and (where required)
//! process order are acyclic: R. Biswas and C. Enea, "On the Complexity of Checking Transactional
//! Consistency" (OOPSLA 2019).
//!
//! For causal consistency, transactions are partitioned into causal chains, and visibility is a
//! vector clock over the chains. Only the last visible writer of a key in each chain yields a
//! constraint. See S. Liu et al., "Plume" (OOPSLA 2024), and L. Møldrup and A. Pavlogiannis, "AWDIT"
//! (PLDI 2025).
//!
//! The number of chains grows with the history, because clients crash. So a chain is tracked only
//! up to the last read for which it can yield a constraint on a cycle. Time is proportional to the
//! number of reads times the number of chains that are tracked at once.
//!
//! The version of a list is its last element. The writers of all earlier elements are
//! visible to the reader too.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::transactions::access_index::{AccessIndex, AccessTable};
use crate::transactions::cycles::ShouldStop;
use crate::transactions::graph::{Edge, Kind};
use crate::transactions::history::record::{Access, Status, Version};
use crate::transactions::levels::definition::Scope;

/// The number of chains in a group. Each pass handles one group, which bounds the size of a clock.
const GROUP: usize = 16;
/// Transactions between two polls of `should_stop`.
const POLL_INTERVAL: usize = 4_096;

/// By chain of the current group: the length of its visible prefix.
type Clock = [u32; GROUP];

/// The writer of `other` is visible to `reader`, so `other` must precede the version read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Constraint {
    pub reader: u32,
    pub read: Access,
    /// Another version of the same key.
    pub other: Version,
}

/// Receives constraints, and may stop the search.
pub(crate) type Emit<'a> = &'a mut dyn FnMut(Constraint) -> ControlFlow<()>;

/// Emits the constraints of a visibility scope. `order` is a topological order of the transactions.
/// A constraint may be repeated, or omitted if others imply it or it lies on no cycle.
pub(crate) fn each_constraint(
    index: &AccessIndex<'_>,
    scope: Scope,
    order: &[u32],
    should_stop: ShouldStop<'_>,
    emit: Emit<'_>,
) -> ControlFlow<()> {
    if scope.transitive {
        return Causal::new(index, order, scope.session).run(should_stop, emit);
    }

    let mut last: FxHashMap<(i64, u32), Version> = FxHashMap::default();
    for (at, &reader) in order.iter().enumerate() {
        if at % POLL_INTERVAL == 0 && should_stop() {
            return ControlFlow::Break(());
        }

        let reads = index.reads.of(reader);
        let observed = reads.iter().flat_map(|read| index.observed(*read));
        for writer in observed.filter(|writer| *writer != reader) {
            each_common(
                &index.reads,
                reader,
                &index.writes,
                writer,
                &mut |read, other| match index.is_no_newer(other, read.version) {
                    true => ControlFlow::Continue(()),
                    false => emit(Constraint { reader, read, other }),
                },
            )?;
        }

        if !scope.session {
            continue;
        }
        let process = index.record.transactions[reader as usize].process;
        for &read in reads {
            if let Some(other) = last.get(&(process, read.key)).copied()
                && !index.is_no_newer(other, read.version)
            {
                emit(Constraint { reader, read, other })?;
            }
        }

        if index.record.transactions[reader as usize].status == Status::Committed {
            let writes = index.writes.of(reader).iter();
            last.extend(writes.map(|write| ((process, write.key), write.version)));
        }
    }
    ControlFlow::Continue(())
}

/// Emits each key that `reader` read and `writer` wrote, with both versions.
fn each_common(
    reads: &AccessTable,
    reader: u32,
    writes: &AccessTable,
    writer: u32,
    emit: &mut dyn FnMut(Access, Version) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let (read, written) = (reads.of(reader), writes.of(writer));
    if read.len() <= written.len() {
        for one in read {
            if let Some(other) = writes.version(writer, one.key) {
                emit(*one, other)?;
            }
        }
        return ControlFlow::Continue(());
    }
    for one in written {
        if let Some(version) = reads.version(reader, one.key) {
            emit(Access { key: one.key, version }, one.version)?;
        }
    }
    ControlFlow::Continue(())
}

/// A write, with its transaction's position in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Written {
    key: u32,
    chain: u32,
    position: u32,
    version: Version,
}

struct Causal<'a> {
    index: &'a AccessIndex<'a>,
    order: &'a [u32],
    with_sessions: bool,
    /// By transaction: its chain, and its position in that chain.
    positions: Vec<(u32, u32)>,
    /// By transaction: its position in `order`, from 1.
    ranks: Vec<u32>,
    /// By chain: the index in `order` of its first transaction.
    heads: Vec<usize>,
    /// All writes, sorted.
    written: Vec<Written>,
    /// By key: the index of its first write.
    begins: Vec<u32>,
}

impl<'a> Causal<'a> {
    fn new(index: &'a AccessIndex<'a>, order: &'a [u32], with_sessions: bool) -> Causal<'a> {
        let mut positions = vec![(0, 0); index.took_effect.len()];
        let mut last: Vec<u32> = Vec::new();
        let (mut ranks, mut heads) = (vec![0; positions.len()], Vec::new());
        for (at, &one) in order.iter().enumerate() {
            ranks[one as usize] = at as u32 + 1;
            let writers = index.reads.of(one).iter().filter_map(|read| index.writer(read.version));
            let before = index.before[one as usize].filter(|_| with_sessions);
            let mut visible = before.into_iter().chain(writers);
            let end =
                visible.find(|visible| last[positions[*visible as usize].0 as usize] == *visible);
            positions[one as usize] = match end {
                Some(end) => {
                    let (chain, position) = positions[end as usize];
                    last[chain as usize] = one;
                    (chain, position + 1)
                }
                None => {
                    last.push(one);
                    heads.push(at);
                    (last.len() as u32 - 1, 0)
                }
            };
        }

        let written = order.iter().flat_map(|one| {
            let (chain, position) = positions[*one as usize];
            let write = move |write: &Access| Written {
                key: write.key,
                chain,
                position,
                version: write.version,
            };
            index.writes.of(*one).iter().map(write)
        });
        let mut written: Vec<Written> = written.collect();
        written.sort_unstable();

        let keys = 0..=index.record.keys.len() as u32;
        let begins = keys.map(|key| written.partition_point(|write| write.key < key) as u32);
        let begins = begins.collect();
        Causal { index, order, with_sessions, positions, ranks, heads, written, begins }
    }

    /// The position of a version in its list or, for a register, the rank of its writer. An initial
    /// version has rank 0.
    fn rank(&self, version: Version) -> u32 {
        match (self.index.writer(version), &self.index.list_order) {
            (None, _) => 0,
            (_, Some(order)) => order.positions[version as usize].saturating_add(1),
            (Some(writer), None) => self.ranks[writer as usize],
        }
    }

    /// Emits the constraints that can lie on a cycle. The first sweep emits the backward
    /// constraints, which lead from a higher rank to a lower one. A cycle must descend through
    /// every rank that it ascends through, so the second sweep adds only the forward constraints
    /// within the rank intervals that backward constraints span.
    fn run(&self, should_stop: ShouldStop<'_>, emit: Emit<'_>) -> ControlFlow<()> {
        let mut spans = Vec::new();
        self.sweep(&|rank| rank, should_stop, &mut |constraint| {
            spans.push((self.rank(constraint.read.version), self.rank(constraint.other)));
            emit(constraint)
        })?;
        if spans.is_empty() {
            return ControlFlow::Continue(());
        }
        spans.sort_unstable();
        spans.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            if overlaps {
                kept.1 = kept.1.max(next.1);
            }
            overlaps
        });
        let bound = |rank| match spans.get(spans.partition_point(|span| span.1 <= rank)) {
            Some(&(low, high)) if low <= rank => high.saturating_add(1),
            _ => 0,
        };
        self.sweep(&bound, should_stop, emit)
    }

    /// By group of chains: the rank of the last reader that [`Causal::sweep`] must visit.
    fn horizons(&self, bound: &dyn Fn(u32) -> u32) -> Vec<u32> {
        // By key: pairs of the rank of a version that was read, and the rank of the last
        // transaction that read a version of that rank or lower.
        let mut readers = vec![Vec::new(); self.index.record.keys.len()];
        for (rank, &one) in (1..).zip(self.order) {
            for read in self.index.reads.of(one) {
                readers[read.key as usize].push((self.rank(read.version), rank));
            }
        }
        for of_key in &mut readers {
            of_key.sort_unstable();
            of_key.dedup_by(|next, kept| next.1 <= kept.1);
        }
        let mut horizons = vec![0; self.heads.len().div_ceil(GROUP)];
        for write in &self.written {
            let (of_key, bound) = (&readers[write.key as usize], bound(self.rank(write.version)));
            if let Some(&(_, reader)) = of_key[..of_key.partition_point(|it| it.0 < bound)].last() {
                let horizon = &mut horizons[write.chain as usize / GROUP];
                *horizon = reader.max(*horizon);
            }
        }
        horizons
    }

    /// Emits the constraints for which `rank(version read) < bound(rank(other))`.
    fn sweep(
        &self,
        bound: &dyn Fn(u32) -> u32,
        should_stop: ShouldStop<'_>,
        emit: Emit<'_>,
    ) -> ControlFlow<()> {
        let index = self.index;
        let emit =
            &mut |it: Constraint| match self.rank(it.read.version) < bound(self.rank(it.other)) {
                true => emit(it),
                false => ControlFlow::Continue(()),
            };

        let mut clocks: Vec<Clock> = vec![[0; GROUP]; index.took_effect.len()];
        // By element: the clock that a read of the list up to that element inherits.
        let lists = if index.list_order.is_some() { index.record.elements.len() } else { 0 };
        let mut lists: Vec<Clock> = vec![[0; GROUP]; lists];

        for (first, horizon) in (0_u32..).step_by(GROUP).zip(self.horizons(bound)) {
            let visited =
                self.order.get(self.heads[first as usize]..horizon as usize).unwrap_or(&[]);
            for (at, &one) in visited.iter().enumerate() {
                if at % POLL_INTERVAL == 0 && should_stop() {
                    return ControlFlow::Break(());
                }

                let mut clock = [0; GROUP];
                if let Some(before) = index.before[one as usize].filter(|_| self.with_sessions) {
                    join(&mut clock, &self.clock_including(&clocks, before, first));
                }
                for read in index.reads.of(one) {
                    match (index.writer(read.version), lists.get(read.version as usize)) {
                        (Some(_), Some(list)) => join(&mut clock, list),
                        (Some(writer), None) => {
                            join(&mut clock, &self.clock_including(&clocks, writer, first));
                        }
                        (None, _) => {}
                    }
                }
                clocks[one as usize] = clock;

                if let Some(list_order) = &index.list_order {
                    let itself = self.clock_including(&clocks, one, first);
                    for element in index.elements_of(one) {
                        let before = list_order.before[element as usize];
                        let mut list = before.map_or([0; GROUP], |before| lists[before as usize]);
                        join(&mut list, &itself);
                        lists[element as usize] = list;
                    }
                }

                for &read in index.reads.of(one) {
                    self.constrain_read(one, read, first, &clocks, emit)?;
                }
            }

            for &one in visited {
                clocks[one as usize] = [0; GROUP];
                index.elements_of(one).for_each(|element| lists[element as usize] = [0; GROUP]);
            }
        }
        ControlFlow::Continue(())
    }

    /// A transaction's clock, including the transaction itself.
    fn clock_including(&self, clocks: &[Clock], one: u32, first: u32) -> Clock {
        let mut clock = clocks[one as usize];
        let (chain, position) = self.positions[one as usize];
        if let Some(of_chain) = clock.get_mut(chain.wrapping_sub(first) as usize) {
            *of_chain = (*of_chain).max(position + 1);
        }
        clock
    }

    /// Emits a constraint for the last visible writer of the key in each chain of the group.
    fn constrain_read(
        &self,
        reader: u32,
        read: Access,
        first: u32,
        clocks: &[Clock],
        emit: Emit<'_>,
    ) -> ControlFlow<()> {
        let [begin, end] = [0, 1].map(|next| self.begins[read.key as usize + next] as usize);
        let mut rest = &self.written[begin..end];
        rest = &rest[rest.partition_point(|write| write.chain < first)..];
        let clock = clocks[reader as usize];
        let writer = self.index.writer(read.version);
        while let Some(&Written { chain, .. }) = rest.first() {
            let Some(visible) = clock.get((chain - first) as usize) else { break };
            let of_chain = rest.partition_point(|write| write.chain == chain);
            let (here, others) = rest.split_at(of_chain);
            rest = others;
            let Some(last) = here.partition_point(|write| write.position < *visible).checked_sub(1)
            else {
                continue;
            };
            let Written { position, version: other, .. } = here[last];
            // If the writer of `other` was visible to the writer of the version read, the order of
            // the two versions is already implied.
            let is_implied = writer
                .is_some_and(|writer| clocks[writer as usize][(chain - first) as usize] > position);
            let is_no_newer = match self.index.list_order {
                Some(_) => self.index.is_no_newer(other, read.version),
                None => other == read.version || is_implied,
            };
            if !is_no_newer {
                emit(Constraint { reader, read, other })?;
            }
        }
        ControlFlow::Continue(())
    }
}

fn join(clock: &mut Clock, other: &Clock) {
    for (here, there) in clock.iter_mut().zip(other) {
        *here = (*here).max(*there);
    }
}

/// The shortest path that makes `from` visible to `to`.
pub(crate) fn path(index: &AccessIndex<'_>, scope: Scope, from: u32, to: u32) -> Vec<Edge> {
    let process = |one: u32| index.record.transactions[one as usize].process;
    let is_session = |earlier: u32, later: u32| {
        let did_before = index.record.transactions[earlier as usize].ended
            < index.record.transactions[later as usize].began;
        scope.session && process(earlier) == process(later) && did_before
    };

    let mut next: FxHashMap<u32, Edge> = FxHashMap::default();
    let mut elements: FxHashSet<Version> = FxHashSet::default();
    let mut open = VecDeque::from([to]);

    while let Some(one) = open.pop_front() {
        let mut visible = Vec::new();
        if is_session(from, one) {
            visible.push((from, Kind::Process));
        }
        for read in index.reads.of(one) {
            let mut version = Some(read.version);
            while let Some(writer) = version.and_then(|version| index.writer(version)) {
                if writer != one {
                    visible.push((writer, Kind::Wr));
                }
                let element = version.take().filter(|element| elements.insert(*element));
                version = element
                    .zip(index.list_order.as_ref())
                    .and_then(|(element, list_order)| list_order.before[element as usize]);
            }
        }
        if scope.transitive && scope.session {
            visible.extend(index.before[one as usize].map(|before| (before, Kind::Process)));
        }

        for (earlier, kind) in visible {
            if earlier == to || next.contains_key(&earlier) {
                continue;
            }
            next.insert(earlier, Edge { from: earlier, to: one, kind });

            if earlier == from {
                let mut path: Vec<Edge> = Vec::new();
                let mut at = from;
                while at != to {
                    let edge = next[&at];
                    at = edge.to;
                    match path.last_mut() {
                        // Consecutive process edges merge into one.
                        Some(last) if last.kind == Kind::Process && edge.kind == last.kind => {
                            last.to = edge.to;
                        }
                        _ => path.push(edge),
                    }
                }
                return path;
            }

            if scope.transitive {
                open.push_back(earlier);
            }
        }
    }
    Vec::new()
}
