//! `delay-zones`: wide-area latency between zones, and none within a zone.

use std::time::Duration;

use results::fault_group::Group;
use serde_json::json;
use workloads::random::Draw;

use super::partition::notes;
use crate::nemesis::targets::{names, peer_links};
use crate::nemesis::{Assumption, FaultKind, Hooks, Plan, Skip, View, link_plan};
use crate::net::{DelayShape, Effect};

const ZONES: std::ops::Range<u64> = 2..4;
/// One-way latency between zones. Jitter adds up to a tenth.
const LATENCY_MS: std::ops::Range<u64> = 25..151;

pub const KIND: &FaultKind = &FaultKind {
    name: "delay-zones",
    group: Some(Group::Delay),
    summary: "spread the nodes over two or three zones, with latency between the zones",
    assumes: Some(Assumption::Listed),
    needs: None,
    plan,
    hooks: Hooks::NONE,
};

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let mut links = peer_links(view)?;
    let all: Vec<usize> = (0..view.nodes.len()).collect();
    // Use fewer zones than nodes: one node per zone would be the same as `delay-all`.
    let count = (draw.range(ZONES) as usize).min(all.len() - 1).max(2);
    let mut zone_of: Vec<usize> = all.iter().map(|node| node % count).collect();
    draw.shuffle(&mut zone_of);
    links.retain(|&(from, to)| zone_of[from] != zone_of[to]);
    let mut zones = vec![Vec::new(); count];
    for (node, zone) in view.nodes.iter().zip(zone_of) {
        zones[zone].push(&node.id);
    }
    let min = Duration::from_millis(draw.range(LATENCY_MS));
    let effect = Effect::Delay { min, max: min + min / 10, shape: DelayShape::Uniform };
    Ok(link_plan(view, names(view, &all), notes([("zones", json!(zones))]), &links, effect))
}
