//! Cycle search: Tarjan's SCC algorithm, and a breadth-first search for a short cycle to report.
//!
//! Both take O(V + E) per run. [`shortest`] first finds any cycle, and then tries every start node
//! with increasing length limits, within a step budget. The result is always a cycle, but it may
//! not be the shortest. [`break_all`] repeats that search until no cycle is left.

use std::collections::VecDeque;

use super::exclusion::Exclusions;
use super::graph::{Edge, EdgeFilter, Graph, Kind, Node, State, edge_filter};
use super::levels::level::{CycleClass, Order};

/// The budget of edge traversals for shortening the first cycle found.
const STEPS_MAX: u64 = 200_000_000;
/// The exclusive upper bound on the length limits that the search for a shorter cycle tries.
pub(crate) const SHORT: u32 = 6;
/// The depth limits of the first passes of [`break_all`]. Later passes have none.
const DEPTHS: [u32; 4] = [1, 2, 4, 8];
/// The edge traversals per node that one such pass may spend in vain, and that all may spend beyond
/// `STEPS_MAX`.
const FUTILE_STEPS_PER_NODE: u64 = 50;
const STEPS_PER_NODE: u64 = 1_000;

/// A dependency cycle: each edge ends where the next one starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cycle {
    pub edges: Vec<Edge>,
}

/// A search exhausted its budget or was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GaveUp;

/// The last edge of a cycle.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Closing<'a> {
    /// An edge of the graph. The flags mark the states that are on a cycle or reachable from one.
    Edge(&'a [bool]),
    /// A real-time edge. A cycle that ends with such an edge is known to start at this node.
    RealTime(Node),
}

/// The shortest cycle found within the budget. `closing` must prove that a cycle exists.
pub(crate) fn shortest(
    graph: &Graph,
    filter: EdgeFilter,
    closing: Closing<'_>,
    transactions: Node,
    should_stop: ShouldStop<'_>,
) -> Option<Cycle> {
    let mut search = Search::new(graph, filter, closing, transactions);
    let mut within = None;
    let (starts, first): (Vec<Node>, Node) = match closing {
        Closing::Edge(unsorted) => {
            let on_cycles = on_cycles(graph, filter, unsorted);
            let is_start = |node: &Node| on_cycles[filter.start(*node) as usize];
            let starts: Vec<Node> = (0..transactions).filter(is_start).collect();
            let first = *starts.first()?;
            within = Some(on_cycles);
            (starts, first)
        }
        Closing::RealTime(first) => ((0..transactions).collect(), first),
    };
    let is_inside = |_, to: State| within.as_ref().is_none_or(|within| within[to as usize]);

    let mut best = search.from(first, u32::MAX, is_inside)?;
    for length in 1..SHORT {
        if best.len() as u32 <= length + 1 {
            break;
        }
        for &start in &starts {
            if search.steps > STEPS_MAX || should_stop() {
                return Some(search.cycle(&best));
            }
            if let Some(shorter) = search.from(start, length, is_inside)
                && shorter.len() < best.len()
            {
                best = shorter;
                break;
            }
        }
    }
    Some(search.cycle(&best))
}

/// Finds cycles of a class, short ones first, and blames each, until the edges that `excluded` keeps
/// have none.
pub(crate) fn break_all(
    graph: &Graph,
    class @ (_, order): CycleClass,
    excluded: &mut Exclusions,
    should_stop: ShouldStop<'_>,
) -> Result<Vec<Cycle>, GaveUp> {
    let (filter, nodes) = (edge_filter(class), graph.nodes().len() as u64);
    let (mut cycles, mut rest) = (Vec::new(), None);
    let mut budget = STEPS_MAX + STEPS_PER_NODE * nodes;

    for depth in DEPTHS.into_iter().chain(std::iter::repeat(u32::MAX)) {
        let graph = rest.as_ref().unwrap_or(graph);
        let sorted = graph.sorted(filter);
        let closing = match &sorted {
            Err(unsorted) => Closing::Edge(unsorted),
            Ok(_) if order != Order::RealTime => break,
            Ok(sorted) => match graph.real_time_inversion(filter, sorted) {
                Some(inversion) => Closing::RealTime(inversion.first),
                None => break,
            },
        };

        let mut search = Search::new(graph, filter, closing, excluded.transactions());
        cycles.extend(search.blame_each(depth, budget, excluded, should_stop)?);
        budget = budget.checked_sub(search.steps + nodes).ok_or(GaveUp)?;
        rest = Some(graph.retaining(|edge| excluded.keeps(edge)));
    }
    Ok(cycles)
}

/// The edges of a path, each as its kind and target.
type Path = Vec<(Kind, Node)>;

struct Search<'a> {
    graph: &'a Graph,
    filter: EdgeFilter,
    closing: Closing<'a>,
    transactions: Node,
    /// By state: the last search that visited it, its parent, and the kind of that edge.
    visited: Vec<(u32, State, Kind)>,
    number: u32,
    steps: u64,
    queue: VecDeque<(State, u32)>,
}

impl<'a> Search<'a> {
    fn new(
        graph: &'a Graph,
        filter: EdgeFilter,
        closing: Closing<'a>,
        transactions: Node,
    ) -> Search<'a> {
        let states = 2 * graph.nodes().len();
        let visited = vec![(0, 0, Kind::Virtual); states];
        let queue = VecDeque::new();
        Search { graph, filter, closing, transactions, visited, number: 0, steps: 0, queue }
    }

    /// Searches from each transaction, and blames each cycle. Blaming outdates the components that
    /// confine the searches, so the pass ends once too many steps were in vain.
    fn blame_each(
        &mut self,
        depth: u32,
        budget: u64,
        excluded: &mut Exclusions,
        should_stop: ShouldStop<'_>,
    ) -> Result<Vec<Cycle>, GaveUp> {
        let Search { graph, filter, closing, .. } = *self;
        let components = components(graph, filter, &|_| true);
        let component = |state: State| components[state as usize] as usize;
        let ended = |state| graph.span(filter.node(state)).ended;
        let earliest_end = match closing {
            Closing::Edge(_) => None,
            Closing::RealTime(_) => Some(least_reachable(graph, filter, &components, &ended)),
        };

        let (mut cycles, mut futile) = (Vec::new(), 0);
        for start in 0..self.transactions {
            if self.steps > budget || should_stop() {
                return Err(GaveUp);
            }
            let leads_back = |to: State| match &earliest_end {
                None => component(to) == component(filter.start(start)),
                Some(earliest) => earliest[component(to)] < graph.span(start).began,
            };
            if !graph.next(filter, filter.start(start)).any(|(_, to)| leads_back(to)) {
                continue;
            }

            let before = self.steps;
            match self.from(start, depth, |edge, to| leads_back(to) && excluded.keeps(edge)) {
                Some(path) => {
                    let cycle = self.cycle(&path);
                    excluded.blame(&cycle.edges);
                    cycles.push(cycle);
                }
                None => futile += self.steps - before,
            }
            if futile > FUTILE_STEPS_PER_NODE * graph.nodes().len() as u64 {
                break;
            }
        }
        Ok(cycles)
    }

    /// The shortest cycle through `start` that a search of depth `length_max` finds. It takes an edge
    /// to a state only if `follows` accepts the two.
    fn from(
        &mut self,
        start: Node,
        length_max: u32,
        follows: impl Fn(Edge, State) -> bool,
    ) -> Option<Path> {
        let began = self.graph.span(start).began;
        let begin = self.filter.start(start);
        self.number += 1;
        self.queue.clear();
        self.queue.push_back((begin, 0));
        while let Some((state, length)) = self.queue.pop_front() {
            let closes = match self.closing {
                Closing::Edge(_) => false,
                Closing::RealTime(_) => self.graph.span(self.filter.node(state)).ended < began,
            };
            if closes {
                let mut path = self.path(begin, state);
                path.push((Kind::RealTime, start));
                return Some(path);
            }
            for (kind, to) in self.graph.next(self.filter, state) {
                self.steps += 1;
                let edge = Edge { from: self.filter.node(state), to: self.filter.node(to), kind };
                if !follows(edge, to) {
                    continue;
                }
                if to == begin {
                    let mut path = self.path(begin, state);
                    path.push((kind, start));
                    return Some(path);
                }
                // Edges that leave a virtual node have length 0.
                let length = length + u32::from(kind != Kind::Virtual);
                let is_new = self.visited[to as usize].0 != self.number;
                if is_new && length <= length_max {
                    self.visited[to as usize] = (self.number, state, kind);
                    match kind {
                        Kind::Virtual => self.queue.push_front((to, length)),
                        _ => self.queue.push_back((to, length)),
                    }
                }
            }
        }
        None
    }

    fn path(&self, begin: State, end: State) -> Path {
        let mut path = Vec::new();
        let mut state = end;
        while state != begin {
            let (_, from, kind) = self.visited[state as usize];
            path.push((kind, self.filter.node(state)));
            state = from;
        }
        path.reverse();
        path
    }

    /// Converts a path to a cycle, contracting virtual nodes.
    fn cycle(&self, path: &Path) -> Cycle {
        let mut edges = Vec::new();
        let mut from = path.last().map_or(0, |(_, start)| *start);
        let mut began = None;
        for (kind, to) in path {
            let kind = if *kind == Kind::Virtual { began.unwrap_or(*kind) } else { *kind };
            if *to >= self.transactions {
                began = Some(kind);
                continue;
            }
            edges.push(Edge { from, to: *to, kind });
            (from, began) = (*to, None);
        }
        Cycle { edges }
    }
}

/// Marks the states in an SCC of more than one state. Only `unsorted` states can be in such an SCC.
fn on_cycles(graph: &Graph, filter: EdgeFilter, unsorted: &[bool]) -> Vec<bool> {
    let components = components(graph, filter, &|state| unsorted[state as usize]);
    let mut sizes = vec![0_u8; unsorted.len()];
    for (component, _) in components.iter().zip(unsorted).filter(|(_, is_unsorted)| **is_unsorted) {
        sizes[*component as usize] = sizes[*component as usize].saturating_add(1);
    }
    components.iter().map(|it| sizes.get(*it as usize).is_some_and(|size| *size > 1)).collect()
}

/// The SCC of each wanted state, numbered in reverse topological order. R. Tarjan, "Depth-First
/// Search and Linear Graph Algorithms" (SIAM Journal on Computing 1(2), 1972).
pub(crate) fn components(
    graph: &Graph,
    filter: EdgeFilter,
    is_wanted: &dyn Fn(State) -> bool,
) -> Vec<u32> {
    const NEW: u32 = u32::MAX;
    let states = graph.states(filter);
    let (mut components, mut count) = (vec![NEW; states], 0);
    let mut number = vec![NEW; states];
    let mut lowest = vec![0_u32; states];
    let mut is_open = vec![false; states];
    let mut open: Vec<State> = Vec::new();
    let mut next_number = 0;

    for root in 0..states as State {
        if !is_wanted(root) || number[root as usize] != NEW {
            continue;
        }

        let mut path: Vec<(State, std::ops::Range<u32>)> = Vec::new();
        let mut entered = Some(root);
        while let Some((state, positions)) = match entered.take() {
            Some(state) => {
                let at = state as usize;
                (number[at], lowest[at], is_open[at]) = (next_number, next_number, true);
                next_number += 1;
                open.push(state);
                Some((state, graph.edge_range(filter.node(state))))
            }
            None => path.pop(),
        } {
            let (at, mut positions) = (state as usize, positions);
            for position in positions.by_ref() {
                let Some((_, to)) = graph.along(filter, state, position) else { continue };
                let there = to as usize;
                if is_wanted(to) && number[there] == NEW {
                    entered = Some(to);
                    break;
                }
                if is_open[there] {
                    lowest[at] = lowest[at].min(number[there]);
                }
            }
            if entered.is_some() {
                path.push((state, positions));
                continue;
            }

            if let Some((parent, _)) = path.last() {
                let parent = *parent as usize;
                lowest[parent] = lowest[parent].min(lowest[at]);
            }
            if lowest[at] == number[at] {
                let begin = open.iter().rposition(|open| *open == state).unwrap_or(0);
                for state in open.drain(begin..) {
                    is_open[state as usize] = false;
                    components[state as usize] = count;
                }
                count += 1;
            }
        }
    }
    components
}

/// By component: the least `value` of a state that is reachable from it.
pub(crate) fn least_reachable(
    graph: &Graph,
    filter: EdgeFilter,
    components: &[u32],
    value: &dyn Fn(State) -> u32,
) -> Vec<u32> {
    let component = |state: State| components[state as usize] as usize;
    let mut states: Vec<State> = (0..components.len() as State).collect();
    states.sort_unstable_by_key(|state| component(*state));
    let mut least = vec![u32::MAX; states.len()];
    for state in states {
        let own = value(state).min(least[component(state)]);
        let next = graph.next(filter, state).map(|(_, to)| least[component(to)]);
        least[component(state)] = next.fold(own, u32::min);
    }
    least
}

/// Polled periodically; `true` stops the check.
pub(crate) type ShouldStop<'a> = &'a (dyn Fn() -> bool + Sync);
