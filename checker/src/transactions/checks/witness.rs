//! Proves the absence of a class of cycles when reads leave the version order partial.
//!
//! A cycle among the known dependencies is a violation. The absence of such a cycle proves nothing,
//! because every total version order might still add one. So three candidate total orders are
//! tested, each from a topological sort in O(E + V log V). If one of them yields no cycle of the
//! class, it is the proof.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::transactions::graph::{EdgeFilter, Graph, Node, edge_filter};
use crate::transactions::levels::level::{CycleClass, Dependencies};
use crate::transactions::versions::Versions;

/// Whether `is_clean` accepts the dependencies of some total version order.
pub(crate) fn exists(
    versions: &dyn Versions,
    class: CycleClass,
    is_clean: &dyn Fn(&Graph) -> bool,
) -> bool {
    let count = versions.record().transactions.len() as Node;
    let (inferred, certain) = (versions.graph(class), versions.certain_graph(&[]));
    let mut tried = Vec::new();
    let guides = [
        (&*inferred, Dependencies::Reads),
        (&certain, Dependencies::Reads),
        (&*inferred, Dependencies::All),
    ];
    guides.into_iter().any(|(graph, dependencies)| {
        let edges =
            versions.total_order(&ranks(graph, edge_filter((dependencies, class.1)), count).0);
        let is_witness = !tried.contains(&edges) && is_clean(&versions.certain_graph(&edges));
        tried.push(edges);
        is_witness
    })
}

/// Each node's position in a topological order, and whether the graph is acyclic. Ties are broken
/// by completion order, and a cycle is broken at the earliest unranked transaction. `filter` must
/// not split nodes into two states, as the filter for snapshot isolation does.
pub(crate) fn ranks(graph: &Graph, filter: EdgeFilter, transactions: Node) -> (Vec<u32>, bool) {
    const UNRANKED: u32 = u32::MAX;
    let mut in_degree = vec![0_u32; graph.nodes().len()];
    for (_, to) in graph.nodes().flat_map(|node| graph.next(filter, node)) {
        in_degree[to as usize] += 1;
    }
    let priority = |node: Node| Reverse((node < transactions, node));
    let mut ready: BinaryHeap<_> =
        graph.nodes().filter(|node| in_degree[*node as usize] == 0).map(priority).collect();
    let (mut ranks, mut rest) = (vec![UNRANKED; in_degree.len()], graph.nodes());
    let mut is_acyclic = true;
    for rank in graph.nodes() {
        is_acyclic &= !ready.is_empty();
        let next = ready.pop().map(|Reverse((_, node))| node);
        let next = next.or_else(|| rest.find(|node| ranks[*node as usize] == UNRANKED));
        let Some(node) = next else { break };
        ranks[node as usize] = rank;
        for (_, to) in graph.next(filter, node) {
            in_degree[to as usize] -= 1;
            if in_degree[to as usize] == 0 && ranks[to as usize] == UNRANKED {
                ready.push(priority(to));
            }
        }
    }
    (ranks, is_acyclic)
}
