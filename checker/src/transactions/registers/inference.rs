//! Infers a partial version order of registers, with the evidence for each inference.
//!
//! The rules resemble those of Elle's rw-register analysis: initial versions come first, writes
//! follow reads, and versions respect process or real-time order. A further rule assumes atomic
//! visibility. Each inference holds in every valid order of the level. The pairwise rules compare a
//! bounded number of accesses per read.

use rustc_hash::FxHashMap;

use super::accesses::Registers;
use crate::transactions::graph::{Edge, Kind};
use crate::transactions::history::record::{Access, Status, Version};
use crate::transactions::levels::level::Order;
use crate::transactions::versions::{Basis, Inference};

/// The maximum number of accesses in a pairwise comparison.
const COMPARED_MAX: usize = 64;

type Emit<'a> = &'a mut dyn FnMut(Access, Version, Basis);

impl Registers<'_> {
    /// Emits the inferences that hold under snapshot isolation with `order`. If `order` is `None`,
    /// emits only the [`Basis::Certain`] inferences.
    pub fn infer(&self, order: Option<Order>, emit: Emit<'_>) {
        for (key, writers) in (0..).zip(&self.writers) {
            let first = Access { key, version: self.first(key) };
            writers.iter().for_each(|write| emit(first, write.version, Basis::Certain));
        }
        for one in self.transactions() {
            self.by_updates(one, emit);
            if order.is_some() {
                self.by_other_reads(one, emit);
            }
            if order == Some(Order::RealTime) {
                self.by_time(one, emit);
            }
        }
        if order == Some(Order::Session) {
            self.by_sessions(emit);
        }
    }

    /// For each edge, an inference that yields it. Prefers inferences that do not assume that a
    /// read is fresh.
    pub fn explain(&self, edges: &[Edge], order: Order) -> Vec<Option<Inference>> {
        let mut by_target: FxHashMap<u32, Vec<usize>> = FxHashMap::default();
        edges.iter().enumerate().for_each(|(at, it)| by_target.entry(it.to).or_default().push(at));
        let mut found: Vec<Option<Inference>> = vec![None; edges.len()];
        self.infer(Some(order), &mut |older, newer, basis| {
            let target = self.writer(newer).filter(|_| older.version != newer);
            for &at in target.and_then(|to| by_target.get(&to)).into_iter().flatten() {
                let Edge { from, to, kind } = edges[at];
                let yields = match kind {
                    Kind::Ww => self.writer(older.version) == Some(from),
                    Kind::Rw => self.reads(from).contains(&older),
                    _ => false,
                };
                let cost = |basis| match basis {
                    Basis::Certain => 0,
                    Basis::Follows { later, .. } if later != to => 2,
                    _ => 1,
                };
                if yields && found[at].is_none_or(|known| cost(basis) < cost(known.basis)) {
                    found[at] = Some(Inference { older, newer, basis });
                }
            }
        });
        found
    }

    /// Writes follow reads: the version that a transaction read precedes the version that it wrote.
    fn by_updates(&self, one: u32, emit: Emit<'_>) {
        for write in self.writes(one) {
            if let Some(read) = self.reads(one).iter().find(|read| read.key == write.key) {
                emit(*read, write.version, Basis::Certain);
            }
        }
    }

    /// Atomic visibility: a reader of one write of a transaction observes its other writes, or
    /// newer versions.
    fn by_other_reads(&self, one: u32, emit: Emit<'_>) {
        let reads = &self.reads(one)[..self.reads(one).len().min(COMPARED_MAX)];
        for writer in reads.iter().filter_map(|read| self.writer(read.version)) {
            for read in reads.iter().filter(|read| self.writer(read.version) != Some(writer)) {
                let other = self.writes(writer).iter().find(|write| write.key == read.key);
                if let Some(other) = other {
                    let basis = Basis::Follows { earlier: writer, kind: Kind::Wr, later: one };
                    emit(*other, read.version, basis);
                }
            }
        }
    }

    /// Real time: a write is newer than every write that completed before its invocation, and a
    /// read returns no version older than such a write.
    fn by_time(&self, one: u32, emit: Emit<'_>) {
        let span = self.span(one);
        for read in self.reads(one) {
            let wrote = self.writer(read.version).map(|writer| self.span(writer));
            let ended = wrote.map_or(0, |wrote| wrote.ended);
            let writers = &self.writers[read.key as usize];
            let began =
                |write: &Access| self.writer(write.version).map_or(0, |it| self.span(it).began);
            let first = writers.partition_point(|write| began(write) <= ended);
            for write in &writers[first..] {
                let Some(to) = self.writer(write.version).filter(|to| *to != one) else { continue };
                if self.span(to).began > span.ended {
                    break;
                }
                if wrote.is_some() {
                    emit(*read, write.version, Basis::Overwritten { reader: one });
                }
                if self.span(to).ended < span.began {
                    break;
                }
            }
            // A write that overlaps the write that was read, and completed before the reader began,
            // must be the older of the two.
            let Some(wrote) = wrote else { continue };
            for write in writers[..first].iter().rev().take(COMPARED_MAX) {
                let Some(earlier) = self.writer(write.version) else { continue };
                if (wrote.began..span.began).contains(&self.span(earlier).ended) {
                    let basis = Basis::Follows { earlier, kind: Kind::RealTime, later: one };
                    emit(*write, read.version, basis);
                }
            }
        }
    }

    /// Process order: a process never accesses an older version than it did before.
    fn by_sessions(&self, emit: Emit<'_>) {
        let mut last: FxHashMap<(i64, u32), (u32, Version)> = FxHashMap::default();
        for later in self.transactions() {
            let one = &self.record.transactions[later as usize];
            for access in self.reads(later).iter().chain(self.writes(later)) {
                if let Some(&(earlier, version)) = last.get(&(one.process, access.key)) {
                    let basis = Basis::Follows { earlier, kind: Kind::Process, later };
                    emit(Access { version, ..*access }, access.version, basis);
                }
                // An indeterminate transaction may commit after the later transactions of its
                // process.
                if one.status == Status::Committed {
                    last.insert((one.process, access.key), (later, access.version));
                }
            }
        }
    }
}
