//! `partition`: links between nodes deliver nothing until the fault is healed.
//!
//! A partition either drops packets silently, so that connections stay open, or resets connections
//! and refuses new ones, like a rejecting firewall. Clients still reach every node, because the
//! interesting case is an isolated node that keeps answering them.

use results::fault_group::Group;
use serde_json::{Map, Value as Json, json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, names};
use crate::nemesis::{FaultKind, Hooks, Plan, Skip, View, link_plan};
use crate::net::Effect;

/// Share of two-way partitions that reset connections instead of losing messages.
const CUT_SHARE: f64 = 0.3;

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "partition-one",
        group: Some(Group::Partition),
        summary: "isolate one random node",
        assumes: None,
        needs: None,
        plan: |view, draw| {
            let nodes = peers(view, 2)?;
            let isolated = choose(view, draw, nodes, 1);
            Ok(split(view, draw, &isolated))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "partition-leader",
        group: Some(Group::Partition),
        summary: "isolate the leader",
        assumes: None,
        needs: None,
        plan: |view, draw| {
            peers(view, 2)?;
            let leader = view
                .trigger_node
                .or(view.leader)
                .ok_or_else(|| Skip("no leader is known".into()))?;
            Ok(split(view, draw, &[leader]))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "partition-halves",
        group: Some(Group::Partition),
        summary: "split the nodes into two random halves",
        assumes: None,
        needs: None,
        plan: |view, draw| {
            let mut nodes = peers(view, 2)?;
            draw.shuffle(&mut nodes);
            nodes.truncate(view.nodes.len() / 2);
            Ok(split(view, draw, &nodes))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "partition-minority",
        group: Some(Group::Partition),
        summary: "isolate the largest minority, including the leader if known",
        assumes: None,
        needs: None,
        plan: |view, draw| {
            let mut nodes = peers(view, 3)?;
            draw.shuffle(&mut nodes);
            let wanted = view.trigger_node.or(view.leader);
            if let Some(at) = nodes.iter().position(|&node| Some(node) == wanted) {
                nodes.swap(0, at);
            }
            nodes.truncate(view.minority().max(1));
            Ok(split(view, draw, &nodes))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "partition-bridge",
        group: Some(Group::Partition),
        summary: "split the nodes into two groups, with one bridge node that reaches both",
        assumes: None,
        needs: None,
        plan: bridge,
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "partition-one-way",
        group: Some(Group::Partition),
        summary: "asymmetric partition: block one node's inbound or outbound links",
        assumes: None,
        needs: None,
        plan: one_way,
        hooks: Hooks::NONE,
    },
];

/// All nodes, provided that there are at least `least`, and that two are awake.
pub(crate) fn peers(view: &View<'_>, least: usize) -> Result<Vec<usize>, Skip> {
    if view.nodes.len() < least {
        return Err(Skip(format!("needs at least {least} nodes")));
    }
    if view.nodes.iter().filter(|node| node.up && !node.paused).count() < 2 {
        return Err(Skip("fewer than two nodes are up and awake".into()));
    }
    Ok((0..view.nodes.len()).collect())
}

/// Separates `side` from the other nodes, in both directions.
pub(crate) fn split(view: &View<'_>, draw: &mut Draw, side: &[usize]) -> Plan {
    let mut side = side.to_vec();
    side.sort_unstable();
    let other: Vec<usize> = (0..view.nodes.len()).filter(|node| !side.contains(node)).collect();
    let sides = json!([names(view, &side), names(view, &other)]);
    let effect = draw_effect(draw);
    let links = both_ways(&side, &other);
    link_plan(view, names(view, &side), notes([("sides", sides)]), &links, effect)
}

fn bridge(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let mut nodes = peers(view, 3)?;
    draw.shuffle(&mut nodes);
    // Avoid the leader as the bridge. It would still reach all followers, and followers need no
    // links to each other, so the partition would have no effect.
    if let Some(at) = nodes.iter().position(|&node| Some(node) != view.leader) {
        nodes.swap(0, at);
    }
    let bridge = nodes.remove(0);
    let mut left = nodes.split_off(nodes.len() / 2);
    nodes.sort_unstable();
    left.sort_unstable();
    let effect = draw_effect(draw);
    let sides = json!([names(view, &nodes), names(view, &left)]);
    let notes = notes([("bridge", json!(view.nodes[bridge].id)), ("sides", sides)]);
    Ok(link_plan(view, names(view, &[bridge]), notes, &both_ways(&nodes, &left), effect))
}

fn one_way(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let nodes = peers(view, 2)?;
    let is_inbound = draw.chance(0.5);
    let chosen = choose(view, draw, nodes, 1)[0];
    let links: Vec<(usize, usize)> = (0..view.nodes.len())
        .filter(|&other| other != chosen)
        .map(|other| if is_inbound { (other, chosen) } else { (chosen, other) })
        .collect();
    let blocked = if is_inbound { "inbound" } else { "outbound" };
    let notes = notes([("blocked", blocked.into())]);
    // A connection cannot be reset in only one direction.
    Ok(link_plan(view, names(view, &[chosen]), notes, &links, Effect::Block))
}

pub(crate) fn notes<const N: usize>(notes: [(&str, Json); N]) -> Map<String, Json> {
    notes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn both_ways(left: &[usize], right: &[usize]) -> Vec<(usize, usize)> {
    left.iter().flat_map(|&a| right.iter().flat_map(move |&b| [(a, b), (b, a)])).collect()
}

/// Draws whether a partition resets connections or blocks them.
pub(crate) fn draw_effect(draw: &mut Draw) -> Effect {
    if draw.chance(CUT_SHARE) { Effect::Cut } else { Effect::Block }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use workloads::random::Stream;

    use super::*;
    use crate::nemesis::FaultAction;
    use crate::nemesis::tests::{nodes, view};

    fn blocked(name: &str, counter: u64) -> (Plan, HashSet<(String, String)>) {
        let nodes = nodes(5);
        let view = view(&nodes, Some(2));
        let kind = KINDS.iter().find(|kind| kind.name == name).unwrap();
        let plan = (kind.plan)(&view, &mut Stream::new(3, name).at(counter)).unwrap();
        let FaultAction::Links(links) = plan.action.clone() else { panic!("{plan:?}") };
        let links = links.iter().map(|(a, b, _)| (a.to_string(), b.to_string())).collect();
        (plan, links)
    }

    #[test]
    fn the_leader_alone_loses_all_its_links() {
        let (_, links) = blocked("partition-leader", 0);
        assert_eq!(links.len(), 8);
        assert!(links.iter().all(|(a, b)| a == "n3" || b == "n3"));
    }

    #[test]
    fn the_isolated_minority_includes_the_leader() {
        for counter in 0..20 {
            let (plan, links) = blocked("partition-minority", counter);
            assert_eq!(plan.targets.len(), 2);
            assert!(plan.targets.contains(&"n3".into()));
            assert_eq!(links.len(), 2 * 2 * 3);
        }
    }

    #[test]
    fn a_bridge_reaches_everyone() {
        for counter in 0..20 {
            let (plan, links) = blocked("partition-bridge", counter);
            assert_eq!(links.len(), 2 * 2 * 2);
            let bridge = plan.targets[0].as_str();
            assert!(links.iter().all(|(a, b)| a != bridge && b != bridge));
        }
    }

    #[test]
    fn one_way_keeps_the_reverse_links() {
        let directions: HashSet<String> = (0..20)
            .map(|counter| {
                let (plan, links) = blocked("partition-one-way", counter);
                assert!(links.iter().all(|(a, b)| !links.contains(&(b.clone(), a.clone()))));
                plan.params["blocked"].to_string()
            })
            .collect();
        assert_eq!(directions.len(), 2);
    }
}
