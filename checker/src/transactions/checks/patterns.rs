//! Levels that proscribe only some cycles with anti-dependencies (rw).
//!
//! A pattern is an automaton over the edges of a cycle that starts with an anti-dependency. It is
//! matched by a breadth-first search from each anti-dependency, within that edge's strongly
//! connected component. The search skips transactions that provably cannot lead back to the reader,
//! so its cost depends on how stale the read is. The worst case is quadratic in the size of a
//! component, and the caller's budget bounds it.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use super::views::CheckResult;
use super::witness;
use crate::transactions::cycles::{Cycle, GaveUp, ShouldStop, components, least_reachable};
use crate::transactions::exclusion::Exclusions;
use crate::transactions::findings::of_cycles;
use crate::transactions::graph::{Edge, Graph, Kind, Node, Span, edge_filter};
use crate::transactions::history::record::Step;
use crate::transactions::levels::definition::Pattern;
use crate::transactions::levels::level::{CycleClass, Dependencies, Order};
use crate::transactions::versions::Versions;

pub(crate) const CLASS: CycleClass = (Dependencies::All, Order::Any);

/// The direction in which a match is approximated. Edges carry no keys, so [`Pattern::Monotonic`]
/// and [`Pattern::Conflict`] cannot be matched exactly.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Matches {
    /// An under-approximation, to prove a violation.
    Certain,
    /// An over-approximation, to prove that there is no violation.
    Possible,
}

/// Judges a history by a pattern.
pub(crate) fn judge(
    versions: &dyn Versions,
    pattern: Pattern,
    should_stop: ShouldStop<'_>,
) -> CheckResult {
    match matches(versions, pattern, None, should_stop) {
        Ok(cycles) if cycles.is_empty() => CheckResult::Holds,
        Ok(cycles) => CheckResult::Violated(of_cycles(versions, &cycles, CLASS)),
        Err(GaveUp) => CheckResult::Undecided,
    }
}

/// The first cycle that matches a pattern; none only if some version order has none. With
/// `excluded`, the search blames each cycle and goes on.
pub(crate) fn matches(
    versions: &dyn Versions,
    pattern: Pattern,
    excluded: Option<&mut Exclusions>,
    should_stop: ShouldStop<'_>,
) -> Result<Vec<Cycle>, GaveUp> {
    let find = |graph: &Graph, matches, excluded: Option<&mut Exclusions>| {
        Search { versions, graph, pattern, matches, should_stop }.find(excluded)
    };
    let found = match pattern {
        // The inferred version order presumes atomic reads, which this level does not promise. Use
        // only the certain edges.
        Pattern::Monotonic => find(&versions.certain_graph(&[]), Matches::Certain, excluded)?,
        _ => find(&versions.graph(CLASS), Matches::Certain, excluded)?,
    };

    let is_clean = |graph: &Graph| find(graph, Matches::Possible, None) == Ok(Vec::new());
    let is_decided = !found.is_empty() || witness::exists(versions, CLASS, &is_clean);
    if is_decided { Ok(found) } else { Err(GaveUp) }
}

struct Search<'a> {
    versions: &'a dyn Versions,
    graph: &'a Graph,
    pattern: Pattern,
    matches: Matches,
    should_stop: ShouldStop<'a>,
}

/// A node and a state of the automaton.
type Position = (Node, bool);

fn product_node((node, state): Position) -> Node {
    2 * node + Node::from(state)
}

/// A necessary condition for reachability in the product of the graph and the automaton.
struct Reachability {
    /// By product node: its component, in reverse topological order.
    components: Vec<u32>,
    /// By component: the lowest node that it reaches.
    lowest: Vec<u32>,
}

impl Reachability {
    fn may_reach(&self, from: Position, to: Position) -> bool {
        let [from, to] = [from, to].map(|it| self.components[product_node(it) as usize] as usize);
        from >= to && self.lowest[from] <= self.lowest[to]
    }
}

impl Search<'_> {
    fn reachability(&self) -> Reachability {
        let filter = edge_filter(CLASS);
        let product = Graph::new(vec![Span::NONE; 2 * self.graph.nodes().len()], |emit| {
            for (from, state) in self.graph.nodes().flat_map(|it| [(it, false), (it, true)]) {
                for (kind, to) in self.graph.next(filter, from) {
                    if let Some(then) = self.transition(state, Edge { from, to, kind }) {
                        let [from, to] = [(from, state), (to, then)].map(product_node);
                        emit(Edge { from, to, kind });
                    }
                }
            }
        });
        let components = components(&product, filter, &|_| true);
        let lowest = least_reachable(&product, filter, &components, &|node| node / 2);
        Reachability { components, lowest }
    }

    fn find(&self, mut excluded: Option<&mut Exclusions>) -> Result<Vec<Cycle>, GaveUp> {
        let count = self.versions.record().transactions.len() as Node;
        let components = components(self.graph, edge_filter(CLASS), &|_| true);
        let reads = edge_filter((Dependencies::Reads, Order::Any));
        let (ranks, is_acyclic) = witness::ranks(self.graph, reads, count);
        if !is_acyclic && self.matches == Matches::Possible {
            return Err(GaveUp);
        }
        // With only one anti-dependency, the rest of the cycle follows the topological order of the
        // ww and wr edges. Nodes ranked after the reader can be skipped.
        let allows_several = matches!(self.pattern, Pattern::Update | Pattern::Prefix);
        let ascends = is_acyclic && !allows_several;
        let reachability = allows_several.then(|| self.reachability());

        let mut cycles = Vec::new();
        for reader in 0..count {
            let may_close = |from: Position| {
                reachability.as_ref().is_none_or(|it| {
                    it.may_reach(from, (reader, true))
                        || self.pattern == Pattern::Update && it.may_reach(from, (reader, false))
                })
            };
            let is_inside = |node: Node| {
                let (node, reader) = (node as usize, reader as usize);
                components[node] == components[reader] && (!ascends || ranks[node] <= ranks[reader])
            };
            let next = |from| {
                let mut next = self.graph.successors(edge_filter(CLASS), from, count, &is_inside);
                if let Some(excluded) = &excluded {
                    next.retain(|&(kind, to)| excluded.keeps(Edge { from, to, kind }));
                }
                next
            };

            let mut missed = next(reader).into_iter().filter(|(kind, _)| *kind == Kind::Rw);
            let close = |(kind, to)| self.close(Edge { from: reader, to, kind }, &next, &may_close);
            let Some(cycle) = missed.find_map(|it| close(it).transpose()).transpose()? else {
                continue;
            };
            let Some(excluded) = &mut excluded else { return Ok(vec![cycle]) };
            excluded.blame(&cycle.edges);
            cycles.push(cycle);
        }
        Ok(cycles)
    }

    /// The shortest matching cycle that starts with an anti-dependency.
    fn close(
        &self,
        first: Edge,
        next: &dyn Fn(Node) -> Vec<(Kind, Node)>,
        may_close: &dyn Fn(Position) -> bool,
    ) -> Result<Option<Cycle>, GaveUp> {
        let start = (first.to, false);
        let mut parents = FxHashMap::from_iter([(start, (first, false))]);
        let mut queue = VecDeque::from([start]);
        while let Some((from, state)) = queue.pop_front() {
            if !may_close((from, state)) {
                continue;
            }
            if (self.should_stop)() {
                return Err(GaveUp);
            }
            for (kind, to) in next(from) {
                let edge = Edge { from, to, kind };
                let Some(then) = self.transition(state, edge) else { continue };
                if to != first.from {
                    if let Entry::Vacant(entry) = parents.entry((to, then)) {
                        entry.insert((edge, state));
                        queue.push_back((to, then));
                    }
                } else if self.accepts(first, edge) {
                    let back = std::iter::successors(Some((edge, state)), |(edge, state)| {
                        parents.get(&(edge.from, *state)).copied()
                    });
                    let mut edges: Vec<Edge> = back.map(|(edge, _)| edge).collect();
                    edges.reverse();
                    return Ok(Some(Cycle { edges }));
                }
            }
        }
        Ok(None)
    }

    /// The automaton's next state, or `None` if the pattern rejects the edge. For `Update`, the
    /// state is whether a read-only transaction was visited. For `Prefix` and `Conflict`, it is
    /// whether the last edge was a read dependency.
    fn transition(&self, state: bool, edge: Edge) -> Option<bool> {
        match self.pattern {
            Pattern::Single | Pattern::Monotonic => (edge.kind != Kind::Rw).then_some(false),
            Pattern::Conflict => {
                let may_close = edge.kind == Kind::Wr && self.matches == Matches::Possible;
                (!state && (edge.kind == Kind::Ww || may_close)).then_some(may_close)
            }
            Pattern::Prefix => (edge.kind != Kind::Rw || state).then_some(edge.kind == Kind::Wr),
            Pattern::Update => {
                let record = self.versions.record();
                let is_virtual = edge.to as usize >= record.transactions.len();
                let is_read_only = !is_virtual && record.keys_written(edge.to).next().is_none();
                (!(state && is_read_only)).then_some(state || is_read_only)
            }
        }
    }

    fn accepts(&self, first: Edge, last: Edge) -> bool {
        let record = self.versions.record();
        match self.pattern {
            Pattern::Single | Pattern::Update => true,
            Pattern::Prefix => last.kind == Kind::Wr,
            // The same version order must also be free of fractured reads.
            Pattern::Conflict if last.kind == Kind::Wr => {
                let missed = self.steps(Edge { to: last.from, ..first });
                self.steps(first).iter().any(|it| missed.contains(it))
            }
            Pattern::Conflict => {
                self.matches == Matches::Possible
                    || record.keys_written(first.from).any(|key| record.writes(first.to, key))
            }
            Pattern::Monotonic => {
                let (entries, exits) = (self.steps(last), self.steps(first));
                let (entry, exit) = match self.matches {
                    Matches::Certain if last.kind == Kind::Wr => (entries.first(), exits.first()),
                    Matches::Certain => (entries.last(), exits.first()),
                    Matches::Possible => (entries.first(), exits.last()),
                };
                entry.zip(exit).is_some_and(|(entry, exit)| entry < exit)
            }
        }
    }

    /// The indices of the reader's steps that may cause an edge. The reader is the source of an rw
    /// edge, and the target of any other edge.
    fn steps(&self, edge: Edge) -> Vec<usize> {
        let record = self.versions.record();
        let (reader, other) =
            if edge.kind == Kind::Rw { (edge.from, edge.to) } else { (edge.to, edge.from) };
        let causes = |step: Step| match (step, self.versions.read(reader, step)) {
            (Step::Append { key, .. }, _) => edge.kind == Kind::Ww && record.writes(other, key),
            (_, Some(read)) if record.writer(read.version) == Some(other) => edge.kind == Kind::Wr,
            (_, Some(read)) => edge.kind == Kind::Rw && record.writes(other, read.key),
            (_, None) => false,
        };
        let steps = record.steps_of(reader);
        (0..steps.len()).filter(|at| causes(steps[*at])).collect()
    }
}
