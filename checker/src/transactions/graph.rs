//! The dependency graph (Adya's direct serialization graph), and its acyclicity tests.
//!
//! A level proscribes cycles among certain edge kinds, optionally with process or real-time order.
//! Each test is a topological sort (Kahn's algorithm, [`Graph::sorted`]) in O(V + E).
//!
//! Real-time edges are not stored. Real-time precedence is an interval order, so a cycle with
//! several real-time edges implies a cycle with one. An acyclic graph therefore has a real-time
//! cycle exactly if a path leads from some transaction to one that completed before it was invoked.
//! [`Graph::real_time_inversion`] finds such a path in one more pass.
//!
//! Snapshot isolation allows exactly the cycles with two adjacent rw edges: A. Cerone and A.
//! Gotsman, "Analysing Snapshot Isolation" (PODC 2016), theorem 10. For that test each node is
//! split into two states, by whether it was entered by an rw edge.

use super::levels::level::{CycleClass, Dependencies, Order};

/// A transaction, or a virtual node that stands for a set of transactions. Virtual nodes avoid a
/// quadratic number of edges.
pub(crate) type Node = u32;

/// The kind of an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Write dependency: the target overwrote the source's version.
    Ww = 0,
    /// Read dependency: the target read the source's version.
    Wr = 1,
    /// Anti-dependency: the target overwrote a version that the source read.
    Rw = 2,
    /// The source precedes the target in the same process.
    Process = 3,
    /// An edge out of a virtual node. It continues the dependency that entered that node.
    Virtual = 4,
    /// The source completed before the target was invoked. Never stored in the graph.
    RealTime = 5,
}

impl Kind {
    const ALL: [Kind; 6] =
        [Kind::Ww, Kind::Wr, Kind::Rw, Kind::Process, Kind::Virtual, Kind::RealTime];
}

const KIND_SHIFT: u32 = 29;
/// An edge is packed into 32 bits, which limits the number of nodes.
pub(crate) const NODES_MAX: usize = 1 << KIND_SHIFT;

/// The history positions of a transaction's invocation and commit. `ended` is `u32::MAX` if it is
/// not known to have committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub began: u32,
    pub ended: u32,
}

impl Span {
    /// A span that takes part in no real-time edge.
    pub const NONE: Span = Span { began: 0, ended: u32::MAX };
}

/// Selects the edges that a traversal follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EdgeFilter {
    pub dependencies: Dependencies,
    pub with_sessions: bool,
}

/// A node, or for snapshot isolation `2 * node + r`, where `r` is 1 if an rw edge entered it.
pub(crate) type State = u32;

impl EdgeFilter {
    fn has(self, kind: Kind) -> bool {
        match kind {
            Kind::Ww | Kind::Virtual => true,
            Kind::Wr => self.dependencies >= Dependencies::Reads,
            Kind::Rw => self.dependencies >= Dependencies::Snapshots,
            Kind::Process => self.with_sessions,
            Kind::RealTime => false,
        }
    }

    fn is_split(self) -> bool {
        self.dependencies == Dependencies::Snapshots
    }

    /// The node of a state.
    pub fn node(self, state: State) -> Node {
        if self.is_split() { state / 2 } else { state }
    }

    /// The state in which paths from a node start.
    pub fn start(self, node: Node) -> State {
        if self.is_split() { 2 * node } else { node }
    }

    /// The state that an edge leads to; `None` if the filter excludes the edge.
    fn along(self, from: State, kind: Kind, to: Node) -> Option<State> {
        if !self.has(kind) {
            return None;
        }
        if !self.is_split() {
            return Some(to);
        }
        match (kind, from % 2) {
            (Kind::Rw, 1) => None,
            (Kind::Rw, _) => Some(2 * to + 1),
            (Kind::Virtual, was) => Some(2 * to + was),
            _ => Some(2 * to),
        }
    }
}

/// A sentinel in-degree that marks a state as already sorted.
const TAKEN: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Edge {
    pub from: Node,
    pub to: Node,
    pub kind: Kind,
}

impl Edge {
    /// The path along `hops`, without self-loops.
    pub fn path(mut at: Node, hops: &[(Kind, Node)]) -> Vec<Edge> {
        let edge = |&(kind, to): &_| Edge { from: std::mem::replace(&mut at, to), to, kind };
        hops.iter().map(edge).filter(|edge| edge.from != edge.to).collect()
    }
}

/// The dependencies among the transactions that took effect, in compressed sparse row form.
#[derive(Debug)]
pub(crate) struct Graph {
    /// By node: the index of its first edge.
    offsets: Vec<u32>,
    /// Each edge's target, with its kind in the high bits.
    edges: Vec<u32>,
    spans: Vec<Span>,
}

/// A path from `first` to `then`, although `then` completed before `first` was invoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Inversion {
    pub first: Node,
    pub then: Node,
}

impl Graph {
    /// Builds the graph. `emit_edges` is called twice, and must emit the same edges both times.
    pub fn new(spans: Vec<Span>, emit_edges: impl Fn(&mut dyn FnMut(Edge))) -> Graph {
        let mut offsets = vec![0_u32; spans.len() + 1];
        emit_edges(&mut |edge| offsets[edge.from as usize + 1] += 1);
        for at in 1..offsets.len() {
            offsets[at] += offsets[at - 1];
        }
        let mut edges = vec![0_u32; *offsets.last().unwrap_or(&0) as usize];
        emit_edges(&mut |edge| {
            let position = &mut offsets[edge.from as usize];
            edges[*position as usize] = (edge.kind as u32) << KIND_SHIFT | edge.to;
            *position += 1;
        });
        // Filling advanced each offset to the start of the next node.
        offsets.pop();
        offsets.insert(0, 0);
        Graph { offsets, edges, spans }
    }

    /// A copy with only the edges that `keeps` accepts.
    pub(crate) fn retaining(&self, keeps: impl Fn(Edge) -> bool) -> Graph {
        let every = edge_filter((Dependencies::All, Order::Session));
        Graph::new(self.spans.clone(), |emit| {
            for from in self.nodes() {
                let edges = self.next(every, from).map(|(kind, to)| Edge { from, to, kind });
                edges.filter(|edge| keeps(*edge)).for_each(&mut *emit);
            }
        })
    }

    pub fn nodes(&self) -> std::ops::Range<Node> {
        0..self.spans.len() as Node
    }

    pub fn span(&self, node: Node) -> Span {
        self.spans[node as usize]
    }

    /// The indices of a node's outgoing edges.
    pub(crate) fn edge_range(&self, node: Node) -> std::ops::Range<u32> {
        self.offsets[node as usize]..self.offsets[node as usize + 1]
    }

    /// Follows the edge at this index from a state, unless the filter excludes it.
    pub fn along(&self, filter: EdgeFilter, state: State, position: u32) -> Option<(Kind, State)> {
        let edge = self.edges[position as usize];
        let kind = Kind::ALL[(edge >> KIND_SHIFT) as usize];
        Some((kind, filter.along(state, kind, edge & (NODES_MAX as u32 - 1))?))
    }

    /// The successors of a state.
    pub fn next(
        &self,
        filter: EdgeFilter,
        state: State,
    ) -> impl Iterator<Item = (Kind, State)> + '_ {
        let positions = self.edge_range(filter.node(state));
        positions.filter_map(move |position| self.along(filter, state, position))
    }

    /// The direct successors of a transaction, restricted to states that `is_wanted` accepts.
    /// Virtual nodes, numbered from `transactions`, are expanded.
    pub fn successors(
        &self,
        filter: EdgeFilter,
        state: State,
        transactions: Node,
        is_wanted: &dyn Fn(State) -> bool,
    ) -> Vec<(Kind, State)> {
        let wanted = |from| self.next(filter, from).filter(|(_, to)| is_wanted(*to));
        let (mut open, mut found): (Vec<_>, _) = (wanted(state).collect(), Vec::new());
        while let Some((kind, to)) = open.pop() {
            if filter.node(to) >= transactions {
                open.extend(wanted(to).map(|(_, to)| (kind, to)));
            } else if filter.node(to) != filter.node(state) {
                found.push((kind, to));
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    pub fn states(&self, filter: EdgeFilter) -> usize {
        if filter.is_split() { 2 * self.spans.len() } else { self.spans.len() }
    }

    /// The states in topological order.
    ///
    /// # Errors
    /// The graph has a cycle. The flags mark the states that are on a cycle or reachable from one.
    pub fn sorted(&self, filter: EdgeFilter) -> Result<Vec<State>, Vec<bool>> {
        let states = self.states(filter);
        let mut in_degree = vec![0_u32; states];
        for state in 0..states as State {
            for (_, to) in self.next(filter, state) {
                in_degree[to as usize] += 1;
            }
        }
        let mut sorted = Vec::with_capacity(states);
        let mut ready = Vec::new();
        for begin in 0..states as State {
            if in_degree[begin as usize] != 0 {
                continue;
            }
            ready.push(begin);
            // States after `begin` are left to the outer loop. Most edges point forward in the
            // history, so this keeps memory access sequential.
            while let Some(state) = ready.pop() {
                in_degree[state as usize] = TAKEN;
                sorted.push(state);
                for (_, to) in self.next(filter, state) {
                    let in_degree = &mut in_degree[to as usize];
                    *in_degree -= 1;
                    if *in_degree == 0 && to < begin {
                        ready.push(to);
                    }
                }
            }
        }
        if sorted.len() == states {
            return Ok(sorted);
        }
        Err(in_degree.into_iter().map(|in_degree| in_degree != TAKEN).collect())
    }

    /// Finds a path that contradicts real time. `sorted` is a topological order.
    pub fn real_time_inversion(&self, filter: EdgeFilter, sorted: &[State]) -> Option<Inversion> {
        // By state: the latest invocation among its ancestors, and that ancestor.
        let mut latest: Vec<(u32, Node)> = vec![(0, 0); self.states(filter)];
        for &state in sorted {
            let node = filter.node(state);
            let Span { began, ended } = self.span(node);
            let mut here = latest[state as usize];
            if here.0 > ended {
                return Some(Inversion { first: here.1, then: node });
            }
            if state == filter.start(node) && began > here.0 {
                here = (began, node);
            }
            for (_, to) in self.next(filter, state) {
                let there = &mut latest[to as usize];
                if here.0 > there.0 {
                    *there = here;
                }
            }
        }
        None
    }
}

/// The edges that cycles of this class may use.
pub(crate) fn edge_filter(class: CycleClass) -> EdgeFilter {
    EdgeFilter { dependencies: class.0, with_sessions: class.1 == Order::Session }
}
