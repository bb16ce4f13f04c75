//! The points in time that a schedule orders, and the edges between them that the history shows.
//!
//! Under snapshot isolation, a transaction that both reads and writes has two points: its snapshot
//! and its commit. Any other has one. Real-time order takes a further point for each completion.
//! These form a chain, which avoids a quadratic number of edges.

use rustc_hash::FxHashMap;

use super::precedence::{Link, Point, Precedence};
use crate::transactions::access_index::sessions;
use crate::transactions::history::record::Status;
use crate::transactions::levels::level::{CycleClass, Dependencies, Order};
use crate::transactions::registers::accesses::Registers;
use crate::transactions::versions::{Action, Part};

/// The offsets of a transaction's points, and their number.
const SNAPSHOT: Point = 0;
const COMMIT: Point = 1;
const COMPLETION: Point = 2;
const STRIDE: Point = 3;

#[derive(Clone, Copy)]
pub(super) struct Points<'a> {
    pub registers: &'a Registers<'a>,
    dependencies: Dependencies,
    order: Order,
}

impl<'a> Points<'a> {
    pub fn new(registers: &'a Registers<'a>, (dependencies, order): CycleClass) -> Points<'a> {
        Points { registers, dependencies, order }
    }

    fn is_split(self, one: u32) -> bool {
        self.dependencies == Dependencies::Snapshots
            && !self.registers.reads(one).is_empty()
            && !self.registers.writes(one).is_empty()
    }

    pub fn snapshot(self, one: u32) -> Point {
        STRIDE * one + if self.is_split(one) { SNAPSHOT } else { COMMIT }
    }

    pub fn commit(self, one: u32) -> Point {
        STRIDE * one + COMMIT
    }

    /// The action at a point; `None` for a completion.
    pub fn action(self, point: Point) -> Option<Action> {
        let one = point / STRIDE;
        match point % STRIDE {
            SNAPSHOT => Some((one, Part::Reads)),
            COMMIT if self.is_split(one) => Some((one, Part::Writes)),
            COMMIT => Some((one, Part::Whole)),
            _ => None,
        }
    }

    /// The wr edges and those of process or real-time order; `None` if they have a cycle.
    pub(crate) fn known_edges(self) -> Option<Precedence> {
        let registers = self.registers;
        let mut links = vec![Vec::new(); STRIDE as usize * registers.took_effect.len()];
        let mut add = |from, to: Point| links[to as usize].push(Link { from, ..Link::default() });

        let previous = sessions(registers.record, &registers.took_effect);
        for one in registers.transactions() {
            let in_session = previous[one as usize].filter(|_| self.order == Order::Session);
            for earlier in registers.sources(one).chain(in_session) {
                add(self.commit(earlier), self.snapshot(one));
            }
            if self.is_split(one) {
                add(self.snapshot(one), self.commit(one));
            }
        }
        if self.order == Order::RealTime {
            self.add_real_time(&mut add);
        }

        let commits = self.likely_order().into_iter().map(|one| self.commit(one));
        Precedence::new(links, &Vec::from_iter(commits))
    }

    fn add_real_time(self, add: &mut dyn FnMut(Point, Point)) {
        let registers = self.registers;
        let completion = |one: u32| STRIDE * one + COMPLETION;
        let is_committed =
            |one: &u32| registers.record.transactions[*one as usize].status == Status::Committed;

        // Transactions are numbered in completion order.
        let committed = Vec::from_iter(registers.transactions().filter(is_committed));
        for &one in &committed {
            add(self.commit(one), completion(one));
        }
        for pair in committed.windows(2) {
            add(completion(pair[0]), completion(pair[1]));
        }

        for one in registers.transactions() {
            let began = registers.span(one).began;
            let count = committed.partition_point(|it| registers.span(*it).ended < began);
            if let Some(&last) = committed[..count].last() {
                add(completion(last), self.snapshot(one));
            }
        }
    }

    /// An estimate of the commit order. It is the completion order, unless reads lie nearer to
    /// their writes if all processes advance evenly. A history without timestamps often lists one
    /// process after the other.
    fn likely_order(self) -> Vec<u32> {
        let registers = self.registers;
        let by_completion = Vec::from_iter(registers.transactions());

        let mut by_process: FxHashMap<i64, Vec<u32>> = FxHashMap::default();
        for &one in &by_completion {
            let process = registers.record.transactions[one as usize].process;
            by_process.entry(process).or_default().push(one);
        }
        let mut progress = vec![0; registers.took_effect.len()];
        for session in by_process.values() {
            for (done, &one) in (1_u64..).zip(session) {
                progress[one as usize] = (done << 32) / session.len() as u64;
            }
        }
        let mut by_progress = by_completion.clone();
        by_progress.sort_by_key(|one| progress[*one as usize]);

        std::cmp::min_by_key(by_completion, by_progress, |order| self.wr_distance(order))
    }

    /// The total length of the wr edges in an order of the transactions.
    fn wr_distance(self, order: &[u32]) -> u64 {
        let mut ranks = vec![0; self.registers.took_effect.len()];
        for (rank, &one) in (0_u64..).zip(order) {
            ranks[one as usize] = rank;
        }

        let rank = |one: u32| ranks[one as usize];
        let lengths = |&one: &u32| {
            self.registers.sources(one).map(move |source| rank(source).abs_diff(rank(one)))
        };
        order.iter().flat_map(lengths).sum()
    }
}
