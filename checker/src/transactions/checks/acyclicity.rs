//! Finds the minimal cycle classes that a history violates.
//!
//! A cycle class is the set of edge kinds that a cycle may use. Classes are tested from weakest to
//! strongest. Each test is a topological sort in O(V + E) and, if the sort finds no cycle, a search
//! for a valid order. A cycle of one class also belongs to every stronger class, so the stronger
//! classes are then skipped. [`crate::transactions::survey`] returns to them.
//!
//! The classes that remain undecided are searched exhaustively. That goes from strongest to weakest,
//! because a schedule for one class also serves every weaker class.

use crate::transactions::cycles::{Closing, Cycle, ShouldStop, shortest};
use crate::transactions::findings::{Finding, without_order};
use crate::transactions::graph::{Edge, Graph, Kind, edge_filter};
use crate::transactions::history::record::Record;
use crate::transactions::levels::level::{CycleClass, Dependencies, Order, all_classes, is_within};
use crate::transactions::versions::{Action, Resolution, Versions};

/// The step limit of an exhaustive search: a constant, plus an allowance per transaction.
const STEPS_MIN: u64 = 2_000_000;
const STEPS_PER_TRANSACTION: u64 = 200;
/// The limit is this many times higher if a verdict depends on the search, and not only the list of
/// the strongest levels that hold.
const REQUIRED_FACTOR: u64 = 500;

/// The proof that every order of the transactions has a cycle of a class.
pub(crate) struct Refutation {
    pub class: CycleClass,
    pub finding: Finding,
}

impl Refutation {
    pub fn order(&self) -> Order {
        let (_, order) = self.class;
        order
    }
}

/// The results for all cycle classes.
pub(crate) struct Cycles<'a> {
    versions: &'a dyn Versions,
    should_stop: ShouldStop<'a>,
    /// The minimal violated classes. The proof is one cycle, or two that cover both orders of a
    /// pair of writes.
    pub known: Vec<(CycleClass, Vec<Cycle>)>,
    /// Classes for which neither a cycle nor a valid order was found.
    pub unproved: Vec<CycleClass>,
    /// The unproved classes for which the exhaustive search ruled out every order.
    pub refuted: Vec<Refutation>,
    /// The valid schedules that were found.
    pub schedules: Vec<(CycleClass, Vec<Action>)>,
}

impl<'a> Cycles<'a> {
    pub fn new(
        versions: &'a dyn Versions,
        required: &[CycleClass],
        should_stop: ShouldStop<'a>,
    ) -> Cycles<'a> {
        let (known, unproved, refuted, schedules) = Default::default();
        let mut cycles = Cycles { versions, should_stop, known, unproved, refuted, schedules };
        cycles.run();
        cycles.search(required);
        cycles
    }

    fn run(&mut self) {
        // Fast path: most histories are strict serializable, which implies every other class.
        let all = (Dependencies::All, Order::RealTime);
        let graph = self.versions.graph(all);
        let mut of_all = None;
        if let Ok(sorted) = graph.sorted(edge_filter(all))
            && graph.real_time_inversion(edge_filter(all), &sorted).is_none()
        {
            let resolution = self.versions.resolve(&graph, all, self.should_stop);
            if matches!(resolution, Resolution::Holds | Resolution::Scheduled(_)) {
                return self.record(resolution, all);
            }
            of_all = Some(resolution);
        }
        for class in all_classes() {
            if self.violate(class) {
                continue;
            }
            let graph = self.versions.graph(class);
            match cycle(self.versions, &graph, class, self.should_stop) {
                Some(cycle) => self.known.push((class, vec![cycle])),
                None => {
                    let known = of_all.take_if(|_| class == all);
                    let resolution = known
                        .unwrap_or_else(|| self.versions.resolve(&graph, class, self.should_stop));
                    self.record(resolution, class);
                }
            }
        }
    }

    fn search(&mut self, required: &[CycleClass]) {
        let steps_max = steps_max(self.versions.record());

        for class in std::mem::take(&mut self.unproved).into_iter().rev() {
            if self.schedules.iter().any(|(proved, _)| is_within(class, *proved)) {
                continue;
            }
            let may_decide = |it: &CycleClass| {
                is_within(class, *it) && !self.violate(*it) && !self.is_refuted(*it)
            };
            let factor = if required.iter().any(may_decide) { REQUIRED_FACTOR } else { 1 };
            self.record(self.versions.search(class, factor * steps_max, self.should_stop), class);
        }
    }

    /// Records the result of an order search.
    fn record(&mut self, resolution: Resolution, class: CycleClass) {
        match resolution {
            Resolution::Holds => {}
            Resolution::Scheduled(actions) => self.schedules.push((class, actions)),
            Resolution::Undecided => self.unproved.push(class),
            Resolution::NoOrder(transactions, why) => {
                let finding = without_order(self.versions, &transactions, why);
                self.refuted.push(Refutation { class, finding });
                self.unproved.push(class);
            }
            Resolution::WriteConflict(one, other) => {
                let cycles = of_both_orders(self.versions, [one, other], class, self.should_stop);
                self.known.push((class, cycles));
            }
        }
    }

    /// Whether this class is known to be violated.
    pub fn violate(&self, class: CycleClass) -> bool {
        self.known.iter().any(|(known, _)| is_within(*known, class))
    }

    /// Whether this class is not known to hold.
    pub fn is_open(&self, class: CycleClass) -> bool {
        self.violate(class) || self.unproved.contains(&class)
    }

    pub(crate) fn is_refuted(&self, class: CycleClass) -> bool {
        self.refuted.iter().any(|it| is_within(it.class, class))
    }
}

/// The step limit of an exhaustive search on which no verdict depends.
pub(crate) fn steps_max(record: &Record) -> u64 {
    STEPS_MIN + STEPS_PER_TRANSACTION * record.transactions.len() as u64
}

/// A short cycle of this class, if the graph has one.
fn cycle(
    versions: &dyn Versions,
    graph: &Graph,
    class: CycleClass,
    should_stop: ShouldStop<'_>,
) -> Option<Cycle> {
    let (filter, transactions) = (edge_filter(class), versions.record().transactions.len() as u32);
    let shortest = |closing| shortest(graph, filter, closing, transactions, should_stop);
    match graph.sorted(filter) {
        Err(unsorted) => shortest(Closing::Edge(&unsorted)),
        Ok(sorted) if class.1 == Order::RealTime => {
            shortest(Closing::RealTime(graph.real_time_inversion(filter, &sorted)?.first))
        }
        Ok(_) => None,
    }
}

/// The cycle that each order of two conflicting writers closes.
pub(crate) fn of_both_orders(
    versions: &dyn Versions,
    [one, other]: [u32; 2],
    class: CycleClass,
    should_stop: ShouldStop<'_>,
) -> Vec<Cycle> {
    let closed = |(from, to)| {
        let graph = versions.graph_with(class, &[Edge { from, to, kind: Kind::Ww }]);
        cycle(versions, &graph, class, should_stop)
    };
    let mut cycles = Vec::from_iter([(one, other), (other, one)].into_iter().filter_map(closed));

    // The true order of the two writes is unknown, so only the milder anomaly is certain. That is
    // the cycle with more rw edges. Put it first, because the finding is named after the first cycle.
    cycles.sort_by_key(|cycle| {
        std::cmp::Reverse(cycle.edges.iter().filter(|it| it.kind == Kind::Rw).count())
    });
    cycles
}
