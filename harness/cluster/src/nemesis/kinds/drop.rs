//! `drop`: each message on a set of links between nodes is lost with a probability.

use results::fault_group::Group;
use serde_json::Map;
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names, peer_links};
use crate::nemesis::{Assumption, FaultKind, Hooks, Plan, View, link_plan};
use crate::net::Effect;

/// The range of the drop probability, in percent.
const PERCENT: std::ops::Range<u64> = 10..60;

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "drop-all",
        group: Some(Group::Drop),
        summary: "drop random messages on all links between nodes",
        assumes: Some(Assumption::LossyPeers),
        needs: None,
        plan: |view, draw| {
            let links = peer_links(view)?;
            let all_nodes: Vec<usize> = (0..view.nodes.len()).collect();
            Ok(plan(view, draw, &all_nodes, &links))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "drop-node",
        group: Some(Group::Drop),
        summary: "drop random messages on the links of one node",
        assumes: Some(Assumption::LossyPeers),
        needs: None,
        plan: |view, draw| {
            let mut links = peer_links(view)?;
            let awake = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
            let node = choose(view, draw, awake, 1)[0];
            links.retain(|&(a, b)| a == node || b == node);
            Ok(plan(view, draw, &[node], &links))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "drop-half",
        group: Some(Group::Drop),
        summary: "drop random messages on a random half of all directed links",
        assumes: Some(Assumption::LossyPeers),
        needs: None,
        plan: |view, draw| {
            let mut links = peer_links(view)?;
            draw.shuffle(&mut links);
            links.truncate(links.len().div_ceil(2));
            links.sort_unstable();
            let all_nodes: Vec<usize> = (0..view.nodes.len()).collect();
            Ok(plan(view, draw, &all_nodes, &links))
        },
        hooks: Hooks::NONE,
    },
];

fn plan(view: &View<'_>, draw: &mut Draw, targets: &[usize], links: &[(usize, usize)]) -> Plan {
    let probability = draw.range(PERCENT) as f64 / 100.0;
    link_plan(view, names(view, targets), Map::new(), links, Effect::Drop { probability })
}
