//! Proves the absence of G0 although reads of a list have incompatible orders.
//!
//! Read uncommitted allows such reads, because appends may be rolled back. The dependency graph
//! follows only the longest read of each key, so the other reads may still hide a cycle.

use rustc_hash::{FxHashMap, FxHashSet};

use super::order::Lists;
use crate::transactions::graph::{Edge, Kind, edge_filter};
use crate::transactions::history::record::{Branch, Key, Status};
use crate::transactions::levels::level::{CycleClass, Order};

/// Whether all reads agree on the order of the appends that stayed, and that order has no cycle of
/// the class.
pub(super) fn is_acyclic(lists: &Lists<'_>, class @ (_, order): CycleClass) -> bool {
    let keys = Vec::from_iter(lists.record.keys.iter().filter(|key| key.branches().count() > 1));
    if keys.is_empty() {
        return true;
    }

    let undone = FxHashSet::from_iter(keys.iter().flat_map(|key| rolled_back(lists, key)));
    let edges = keys.iter().map(|key| ww_edges(lists, key, &undone));
    let Some(edges) = edges.collect::<Option<Vec<_>>>() else { return false };

    let (graph, filter) = (lists.graph_and(&edges.concat()), edge_filter(class));
    graph.sorted(filter).is_ok_and(|sorted| {
        order != Order::RealTime || graph.real_time_inversion(filter, &sorted).is_none()
    })
}

fn elements(key: &Key, branch: &Branch) -> Vec<u32> {
    branch.list.iter().filter_map(|code| key.appended.get(code).copied()).collect()
}

/// The indeterminate transactions with an append that only some branches contain. They may have
/// aborted after a dirty read.
fn rolled_back(lists: &Lists<'_>, key: &Key) -> Vec<u32> {
    let mut counts: FxHashMap<u32, usize> = FxHashMap::default();
    for element in key.branches().flat_map(|(branch, _)| elements(key, branch)) {
        *counts.entry(element).or_default() += 1;
    }

    counts.retain(|_, count| *count < key.branches().count());
    let writers = counts.into_keys().map(|element| lists.writer(element));
    writers.filter(|it| lists.record.transactions[*it as usize].status == Status::Unknown).collect()
}

/// The ww edges among the appends that stayed; `None` if the reads disagree about their order.
fn ww_edges(lists: &Lists<'_>, key: &Key, undone: &FxHashSet<u32>) -> Option<Vec<Edge>> {
    let stayed = |element: &u32| {
        let writer = lists.writer(*element);
        lists.record.is_usable(*element)
            && lists.took_effect[writer as usize]
            && !undone.contains(&writer)
    };

    let mut order = Vec::new();
    for (branch, _) in key.branches() {
        let read = Vec::from_iter(elements(key, branch).into_iter().filter(stayed));
        if read.starts_with(&order) {
            order = read;
        } else if !order.starts_with(&read) {
            return None;
        }
    }

    let read = FxHashSet::from_iter(&order);
    let unread = key.appended.values().filter(|it| stayed(it) && !read.contains(it));
    let after_last = unread.filter_map(|later| Some((order.last()?, later)));
    let pairs = order.iter().zip(order.iter().skip(1)).chain(after_last);
    let edges = pairs.map(|(&earlier, &later)| Edge {
        from: lists.writer(earlier),
        to: lists.writer(later),
        kind: Kind::Ww,
    });
    Some(edges.filter(|edge| edge.from != edge.to).collect())
}
