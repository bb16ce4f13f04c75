//! Finds cycles that would be masked by a waived cycle, meaning an anomaly that the user tolerates.
//!
//! The acyclicity check stops at one cycle. If that cycle is waived, iterative deepening enumerates
//! simple cycles until it finds one that is not waived. There can be exponentially many, so the
//! search is bounded, and an unfinished search leaves the level undecided. As in
//! [`crate::transactions::graph`], a cycle has at most one real-time edge.

use super::acyclicity::Cycles;
use super::views::CheckResult;
use super::witness;
use crate::transactions::cycles::{Cycle, GaveUp, ShouldStop, components, least_reachable};
use crate::transactions::findings::{name, of_cycles, order};
use crate::transactions::graph::{Edge, Graph, Kind, Node, State, edge_filter};
use crate::transactions::history::record::Record;
use crate::transactions::levels::definition::Definition;
use crate::transactions::levels::level::{CycleClass, Dependencies, Order, all_classes};
use crate::transactions::levels::requirement::Waivers;
use crate::transactions::versions::Versions;

/// The edge budget of one search: a constant, plus an allowance per transaction.
const STEPS_MIN: usize = 5_000_000;
const STEPS_PER_TRANSACTION: usize = 500;
/// Maximum cycle length of each round.
const LENGTHS: [usize; 6] = [2, 3, 4, 6, 10, usize::MAX];

/// Judges the cycles that a level proscribes and that are not waived.
pub(crate) fn judge(
    versions: &dyn Versions,
    cycles: &Cycles<'_>,
    definition: &Definition,
    waivers: Waivers,
    should_stop: ShouldStop<'_>,
) -> CheckResult {
    let all = || all_classes().filter(|it| definition.forbids(*it) && !waivers.cover(*it));
    let is_open = |class: &CycleClass| cycles.is_open(*class);
    let union = all().reduce(|one, other| (one.0.max(other.0), one.1.max(other.1)));
    let Some(union) = union.filter(is_open) else { return CheckResult::Holds };
    let find = |graph: &Graph, class| {
        Search::new(versions.record(), graph, class, waivers).find(should_stop)
    };
    let certain = versions.certain_graph(&[]);
    let mut is_finished = true;
    for class in all().filter(is_open) {
        match find(&certain, class) {
            Ok(Some(cycle)) => {
                let class = (class.0, order(&cycle.edges));
                return CheckResult::Violated(of_cycles(versions, &[cycle], class));
            }
            Ok(None) => {}
            Err(GaveUp) => is_finished = false,
        }
    }
    // To prove the level, a single version order must be free of the cycles of all classes.
    let is_clean = |graph: &Graph| all().all(|class| find(graph, class) == Ok(None));
    if is_finished && witness::exists(versions, union, &is_clean) {
        CheckResult::Holds
    } else {
        CheckResult::Undecided
    }
}

/// Whether a cycle is only a lost update: its transactions conflict only on keys that all of them
/// write.
pub(crate) fn is_lost_update(record: &Record, edges: &[Edge]) -> bool {
    let is_updated = |key| edges.iter().all(|edge| record.writes(edge.from, key));
    let is_confined = |edge: &Edge| {
        [(edge.from, edge.to), (edge.to, edge.from)].into_iter().all(|(one, other)| {
            let keys = record.steps_of(one).iter().map(|step| step.key());
            keys.filter(|key| record.writes(other, *key)).all(is_updated)
        })
    };
    order(edges) == Order::Any
        && edges.iter().any(|edge| edge.kind == Kind::Rw)
        && edges.iter().all(is_confined)
}

struct Search<'a> {
    record: &'a Record,
    graph: &'a Graph,
    class: CycleClass,
    waivers: Waivers,
    /// By graph state: its strongly connected component.
    components: Vec<u32>,
    /// By component: the earliest completion that is reachable from it.
    earliest: Vec<u32>,
    is_on_path: Vec<bool>,
    steps: usize,
    /// Whether the length limit of this round cut off a path before it was fully explored.
    is_cut: bool,
}

impl<'a> Search<'a> {
    fn new(
        record: &'a Record,
        graph: &'a Graph,
        class: CycleClass,
        waivers: Waivers,
    ) -> Search<'a> {
        let filter = edge_filter(class);
        let components = components(graph, filter, &|_| true);
        let ended = |state| graph.span(filter.node(state)).ended;
        let earliest = least_reachable(graph, filter, &components, &ended);
        let (is_on_path, steps, is_cut) = (vec![false; record.transactions.len()], 0, false);
        Search { record, graph, class, waivers, components, earliest, is_on_path, steps, is_cut }
    }

    fn find(mut self, should_stop: ShouldStop<'_>) -> Result<Option<Cycle>, GaveUp> {
        for length in LENGTHS {
            for start in 0..self.is_on_path.len() as Node {
                if let Some(edges) = self.through(start, length, should_stop)? {
                    return Ok(Some(Cycle { edges }));
                }
            }
            if !std::mem::take(&mut self.is_cut) {
                break;
            }
        }
        Ok(None)
    }

    /// Depth-first search for a cycle through `start`.
    fn through(
        &mut self,
        start: Node,
        length_max: usize,
        should_stop: ShouldStop<'_>,
    ) -> Result<Option<Vec<Edge>>, GaveUp> {
        let filter = edge_filter(self.class);
        let steps_max = STEPS_MIN + STEPS_PER_TRANSACTION * self.is_on_path.len();
        let mut path: Vec<Edge> = Vec::new();
        let mut stack = vec![(start, self.next(start, filter.start(start)))];

        while let Some((from, untried)) = stack.last_mut() {
            let Some((kind, state)) = untried.pop() else {
                self.is_on_path[*from as usize] = false;
                stack.pop();
                path.pop();
                continue;
            };
            if self.steps > steps_max || should_stop() {
                return Err(GaveUp);
            }

            let edge = Edge { from: *from, to: filter.node(state), kind };
            if state == filter.start(start) {
                path.push(edge);
                self.steps += path.len();
                if !self.is_waived(&path) {
                    return Ok(Some(path));
                }
                path.pop();
            } else if edge.to != start && !self.is_on_path[edge.to as usize] {
                if stack.len() == length_max {
                    self.is_cut = true;
                    continue;
                }
                self.is_on_path[edge.to as usize] = true;
                path.push(edge);
                stack.push((edge.to, self.next(start, state)));
            }
        }
        Ok(None)
    }

    fn is_waived(&self, edges: &[Edge]) -> bool {
        let name = name(edges, order(edges));
        // Every known ww edge between register writes is also a wr edge, so waiving G1c waives G0.
        self.waivers.contains(&name)
            || self.record.has_registers && self.waivers.contains(&name.replace("G0", "G1c"))
            || self.waivers.contains("lost-update") && is_lost_update(self.record, edges)
    }

    /// The edges from a state that can lead back to `start`.
    fn next(&mut self, start: Node, state: State) -> Vec<(Kind, State)> {
        let (filter, began) = (edge_filter(self.class), self.graph.span(start).began);
        let (from, begin) = (filter.node(state), filter.start(start));
        let is_timed = self.class.1 == Order::RealTime;
        let component = |state: State| self.components[state as usize];
        let leads_back = |to: State| match is_timed {
            true => self.earliest[component(to) as usize] < began,
            false => component(to) == component(begin),
        };
        let count = self.is_on_path.len() as Node;
        let mut next = self.graph.successors(filter, state, count, &leads_back);
        if is_timed && self.graph.span(from).ended < began {
            let process = |one: Node| self.record.transactions[one as usize].process;
            let kind = if process(from) == process(start) { Kind::Process } else { Kind::RealTime };
            next.push((kind, begin));
        }
        self.steps += next.len();
        // Below snapshot isolation any version order of registers is allowed, so ww edges are
        // ignored.
        next.retain(|(kind, _)| {
            *kind != Kind::Ww
                || !self.record.has_registers
                || self.class.0 >= Dependencies::Snapshots
        });
        // If a ww or wr edge connects two transactions, drop the other edges between them.
        // Otherwise the same cycle would be classified as several different anomalies.
        next.sort_unstable_by_key(|(kind, to)| (filter.node(*to), *kind));
        next.dedup_by(|one, kept| filter.node(one.1) == filter.node(kept.1) && kept.0 <= Kind::Wr);
        next
    }
}
