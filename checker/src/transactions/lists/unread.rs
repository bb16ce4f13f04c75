//! Orders unread appends for snapshot isolation.
//!
//! The order of elements that no read returned is unknown. Most levels accept any order that agrees
//! with the other edges, but under snapshot isolation the missing ww edges can close a proscribed
//! cycle. This heuristic of our own first tries completion order, and then an order that respects
//! reachability between each pair of writers. If either order gives an acyclic graph, the level
//! holds. If two writers of a key can reach each other, the level is violated. Otherwise it is
//! undecided.
//!
//! Each pair costs O(V + E), within fixed budgets.

use super::order::Lists;
use crate::transactions::graph::{Edge, EdgeFilter, Graph, Kind, Node, Span, State};
use crate::transactions::levels::level::Order;
use crate::transactions::versions::Resolution;

/// The maximum number of writer pairs.
const PAIRS_MAX: usize = 2_000;
/// The budget of edge traversals for all pairs.
const STEPS_MAX: usize = 50_000_000;

/// Searches for an order of the unread appends that closes no cycle.
pub(crate) fn resolve(
    lists: &Lists<'_>,
    graph: &Graph,
    filter: EdgeFilter,
    order: Order,
) -> Resolution {
    let ended = |node: &Node| {
        let one = &lists.record.transactions[*node as usize];
        (one.ended, one.began)
    };
    let mut groups: Vec<Vec<Node>> = lists.unread().map(<[Node]>::to_vec).collect();
    if groups.is_empty() {
        return Resolution::Holds;
    }
    groups.iter_mut().for_each(|group| group.sort_by_key(ended));
    let holds = |groups: &[Vec<Node>], forced: &[Edge]| {
        let rows = groups.iter().flat_map(|group| group.windows(2));
        let edge = |pair: &[Node]| Edge { from: pair[0], to: pair[1], kind: Kind::Ww };
        let edges: Vec<Edge> = rows.map(edge).chain(forced.iter().copied()).collect();
        let graph = lists.graph_and(&edges);
        let sorted = graph.sorted(filter);
        sorted.is_ok_and(|sorted| {
            order != Order::RealTime || graph.real_time_inversion(filter, &sorted).is_none()
        })
    };
    if holds(&groups, &[]) {
        return Resolution::Holds;
    }
    let pairs = |group: &Vec<Node>| {
        let group = group.clone();
        (0..group.len()).flat_map(move |at| {
            let (one, others) = (group[at], group[at + 1..].to_vec());
            others.into_iter().map(move |other| (one, other))
        })
    };
    let open: Vec<(Node, Node)> = groups.iter().flat_map(pairs).take(PAIRS_MAX + 1).collect();
    if open.len() > PAIRS_MAX {
        return Resolution::Undecided;
    }
    let mut forced: Vec<Edge> = Vec::new();
    let mut reach = Reach::new(graph, filter, order);
    for (one, other) in open {
        let edge = |from, to| Edge { from, to, kind: Kind::Ww };
        match (reach.leads(one, other), reach.leads(other, one)) {
            (true, true) => return Resolution::WriteConflict(one, other),
            (true, false) => forced.push(edge(one, other)),
            (false, true) => forced.push(edge(other, one)),
            (false, false) => {}
        }
        if reach.steps > STEPS_MAX {
            return Resolution::Undecided;
        }
    }
    // Sort topologically by the forced edges, breaking ties by completion order.
    for group in &mut groups {
        let mut rest = std::mem::take(group);
        while !rest.is_empty() {
            let is_next = |one: &Node| {
                !forced.iter().any(|edge| edge.to == *one && rest.contains(&edge.from))
            };
            let Some(at) = rest.iter().position(is_next) else { return Resolution::Undecided };
            group.push(rest.remove(at));
        }
    }
    if holds(&groups, &forced) { Resolution::Holds } else { Resolution::Undecided }
}

/// Reachability queries by depth-first search.
struct Reach<'a> {
    graph: &'a Graph,
    filter: EdgeFilter,
    /// The nodes by descending invocation. Empty unless real-time order applies.
    by_beginning: Vec<(u32, Node)>,
    visited: Vec<u32>,
    number: u32,
    steps: usize,
}

impl<'a> Reach<'a> {
    fn new(graph: &'a Graph, filter: EdgeFilter, order: Order) -> Reach<'a> {
        let mut by_beginning = Vec::new();
        if order == Order::RealTime {
            by_beginning.extend(graph.nodes().map(|node| (graph.span(node).began, node)));
            by_beginning.sort_unstable_by(|one, other| other.cmp(one));
        }
        Reach {
            graph,
            filter,
            by_beginning,
            visited: vec![0; 2 * graph.nodes().len()],
            number: 0,
            steps: 0,
        }
    }

    fn leads(&mut self, from: Node, to: Node) -> bool {
        self.number += 1;
        let mut open: Vec<State> = vec![self.filter.start(from)];
        let mut later = self.by_beginning.iter().peekable();
        while let Some(state) = open.pop() {
            let node = self.filter.node(state);
            if node == to {
                return true;
            }
            let Span { ended, .. } = self.graph.span(node);
            // Real-time edges, which may follow an edge of any kind.
            while let Some((_, next)) = later.next_if(|(began, _)| *began > ended) {
                self.steps += 1;
                let next = self.filter.start(*next);
                if std::mem::replace(&mut self.visited[next as usize], self.number) != self.number {
                    open.push(next);
                }
            }
            for (_, next) in self.graph.next(self.filter, state) {
                self.steps += 1;
                if std::mem::replace(&mut self.visited[next as usize], self.number) != self.number {
                    open.push(next);
                }
            }
        }
        false
    }
}
