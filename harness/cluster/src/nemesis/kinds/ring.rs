//! `partition-ring`: every node reaches a majority, and no two nodes reach the same one (Jepsen's
//! `majorities-ring`). Links are severed in both directions, because TCP needs both.

use results::fault_group::Group;
use serde_json::json;
use workloads::random::Draw;

use super::partition::{draw_effect, notes, peers};
use crate::nemesis::targets::{majority, names};
use crate::nemesis::{Assumption, FaultKind, Hooks, Plan, Skip, View, link_plan};

pub const KIND: &FaultKind = &FaultKind {
    name: "partition-ring",
    group: Some(Group::Partition),
    summary: "arrange the nodes in a ring, in which each reaches a different majority",
    assumes: Some(Assumption::Listed),
    needs: None,
    plan,
    hooks: Hooks::NONE,
};

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let all = peers(view, 3)?;
    let mut ring = all.clone();
    draw.shuffle(&mut ring);
    // Put the leader or trigger node at position 0, which always loses a link. Links between
    // followers may carry no traffic.
    let first = view.trigger_node.or(view.leader);
    let at = ring.iter().position(|&node| Some(node) == first).unwrap_or(0);
    ring.rotate_left(at);
    let links: Vec<_> = severed(ring.len()).into_iter().map(|(a, b)| (ring[a], ring[b])).collect();
    let notes = notes([("ring", json!(names(view, &ring)))]);
    Ok(link_plan(view, names(view, &all), notes, &links, draw_effect(draw)))
}

/// The directed links to sever, by position in a ring of `n`.
fn severed(n: usize) -> Vec<(usize, usize)> {
    if n == 3 {
        // A closed ring of three would be fully connected, so sever one pair of nodes instead.
        return vec![(0, 2), (2, 0)];
    }
    let pairs = (0..n).flat_map(|a| (0..n).map(move |b| (a, b)));
    pairs.filter(|&(a, b)| a.abs_diff(b).min(n - a.abs_diff(b)) > majority(n) / 2).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_node_reaches_a_different_majority() {
        for n in 3..=16 {
            let severed = severed(n);
            assert!(severed.iter().all(|&(a, b)| severed.contains(&(b, a))));
            let reached = |a| (0..n).filter(|&b| !severed.contains(&(a, b))).collect();
            let sets: BTreeSet<Vec<usize>> = (0..n).map(reached).collect();
            assert_eq!(sets.len(), n);
            assert!(sets.iter().all(|set| (majority(n)..=majority(n) + 1).contains(&set.len())));
        }
    }
}
