//! Finds the minimal cycle classes that a history violates.
//!
//! A cycle class is the set of edge kinds that a cycle may use. Classes are tested from weakest to
//! strongest. Each test is a topological sort in O(V + E) and, if the sort finds no cycle, a search
//! for a valid order. A cycle of one class also belongs to every stronger class, so the stronger
//! classes are then skipped.

use crate::transactions::cycles::{Closing, Cycle, ShouldStop, shortest};
use crate::transactions::findings::{Finding, of_cycles, without_order};
use crate::transactions::graph::{Edge, Graph, Kind, edge_filter};
use crate::transactions::levels::level::{CycleClass, Dependencies, Order, all_classes, is_within};
use crate::transactions::versions::{Resolution, Versions};

/// The proof that a cycle class is violated.
pub(crate) enum Violation {
    /// One cycle, or two that cover both orders of a pair of writes.
    Cycles(Vec<Cycle>),
    /// These transactions provably have no valid order, for this reason.
    NoOrder(Vec<u32>, String),
}

/// The results for all cycle classes.
pub(crate) struct Cycles<'a> {
    versions: &'a dyn Versions,
    should_stop: ShouldStop<'a>,
    /// The minimal violated classes, with their proofs.
    pub known: Vec<(CycleClass, Violation)>,
    /// Classes for which neither a cycle nor a valid order was found.
    pub undecided: Vec<CycleClass>,
}

impl<'a> Cycles<'a> {
    pub fn new(versions: &'a dyn Versions, should_stop: ShouldStop<'a>) -> Cycles<'a> {
        let mut cycles = Cycles { versions, should_stop, known: Vec::new(), undecided: Vec::new() };
        cycles.run();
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
            if resolution == Resolution::Holds {
                return;
            }
            of_all = Some(resolution);
        }
        for class in all_classes() {
            if self.violate(class) {
                continue;
            }
            let graph = self.versions.graph(class);
            let violation = match self.cycle(&graph, class) {
                Some(cycle) => Some(Violation::Cycles(vec![cycle])),
                None => {
                    let known = of_all.take_if(|_| class == all);
                    let resolution = known
                        .unwrap_or_else(|| self.versions.resolve(&graph, class, self.should_stop));
                    self.violation(resolution, class)
                }
            };
            self.known.extend(violation.map(|violation| (class, violation)));
        }
    }

    /// A short cycle of this class, if the graph has one.
    fn cycle(&self, graph: &Graph, class: CycleClass) -> Option<Cycle> {
        let (filter, transactions) =
            (edge_filter(class), self.versions.record().transactions.len() as u32);
        let shortest = |closing| shortest(graph, filter, closing, transactions, self.should_stop);
        match graph.sorted(filter) {
            Err(unsorted) => shortest(Closing::Edge(&unsorted)),
            Ok(sorted) if class.1 == Order::RealTime => {
                shortest(Closing::RealTime(graph.real_time_inversion(filter, &sorted)?.first))
            }
            Ok(_) => None,
        }
    }

    /// Converts the result of an order search into a violation, or records it as undecided.
    fn violation(&mut self, resolution: Resolution, class: CycleClass) -> Option<Violation> {
        match resolution {
            Resolution::Holds => None,
            Resolution::Undecided => {
                self.undecided.push(class);
                None
            }
            Resolution::NoOrder(transactions, why) => Some(Violation::NoOrder(transactions, why)),
            Resolution::WriteConflict(one, other) => {
                let orders = [(one, other), (other, one)];
                let cycle = |(from, to)| {
                    let more = [Edge { from, to, kind: Kind::Ww }];
                    self.cycle(&self.versions.graph_with(class, &more), class)
                };
                let mut cycles: Vec<Cycle> = orders.into_iter().filter_map(cycle).collect();
                // The true order of the two writes is unknown, so only the milder anomaly is
                // certain. That is the cycle with more rw edges. Put it first, because the finding
                // is named after the first cycle.
                cycles.sort_by_key(|cycle| {
                    std::cmp::Reverse(cycle.edges.iter().filter(|it| it.kind == Kind::Rw).count())
                });
                Some(Violation::Cycles(cycles))
            }
        }
    }

    /// Whether this class is known to be violated.
    pub fn violate(&self, class: CycleClass) -> bool {
        self.known.iter().any(|(known, _)| is_within(*known, class))
    }
}

impl Violation {
    pub fn finding(&self, versions: &dyn Versions, class: CycleClass) -> Finding {
        match self {
            Violation::Cycles(cycles) => of_cycles(versions, cycles, class),
            Violation::NoOrder(transactions, why) => without_order(versions, transactions, why),
        }
    }
}
