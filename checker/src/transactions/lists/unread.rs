//! Orders unread appends for snapshot isolation.
//!
//! The order of elements that no read returned is unknown. Most levels accept any order that agrees
//! with the other edges, but under snapshot isolation the missing ww edges can close a proscribed
//! cycle. The level holds if [`schedule`] finds an order whose graph is acyclic. It is violated if
//! two writers of a key can reach each other. Otherwise it is undecided.
//!
//! Each pair costs O(V + E), within fixed budgets.

use super::order::Lists;
use super::schedule;
use crate::transactions::cycles::ShouldStop;
use crate::transactions::graph::{Edge, EdgeFilter, Graph, Kind, Node, Span, State, edge_filter};
use crate::transactions::levels::level::{CycleClass, Order};
use crate::transactions::versions::Resolution;

/// The maximum number of writer pairs.
const PAIRS_MAX: usize = 2_000;
/// The budget of edge traversals for all pairs.
const STEPS_MAX: usize = 50_000_000;

/// Searches for an order of the unread appends that closes no cycle.
pub(crate) fn resolve(
    lists: &Lists<'_>,
    graph: &Graph,
    class: CycleClass,
    should_stop: ShouldStop<'_>,
) -> Resolution {
    if lists.unread().next().is_none() {
        return Resolution::Holds;
    }
    let suspects = match schedule::find(lists, graph, class, should_stop) {
        Ok(orders) if is_valid(lists, &orders, class) => return Resolution::Holds,
        Ok(_) => Vec::new(),
        Err(reversed) => reversed,
    };
    let pairs = lists.unread().flat_map(|writers| {
        (1..).zip(writers).flat_map(|(at, one)| writers[at..].iter().map(|other| (*one, *other)))
    });
    let mut reach = Reach::new(graph, edge_filter(class), class.1);
    for (one, other) in suspects.into_iter().chain(pairs).take(PAIRS_MAX) {
        if reach.leads(one, other) && reach.leads(other, one) {
            return Resolution::WriteConflict(one, other);
        }
        if reach.steps > STEPS_MAX {
            break;
        }
    }
    Resolution::Undecided
}

/// Whether the orders cover all unread writers and close no cycle. The verdict rests on this test,
/// and not on the search.
fn is_valid(lists: &Lists<'_>, orders: &[Vec<Node>], class: CycleClass) -> bool {
    let pairs = orders.iter().flat_map(|order| order.windows(2));
    let edges: Vec<Edge> =
        pairs.map(|pair| Edge { from: pair[0], to: pair[1], kind: Kind::Ww }).collect();
    let (graph, filter) = (lists.graph_and(&edges), edge_filter(class));
    lists.unread().map(<[Node]>::len).eq(orders.iter().map(Vec::len))
        && graph.sorted(filter).is_ok_and(|sorted| {
            class.1 != Order::RealTime || graph.real_time_inversion(filter, &sorted).is_none()
        })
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
