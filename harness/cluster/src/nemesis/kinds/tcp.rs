//! `tcp`: faults of the connections between one node and its peers.

use std::ops::Range;

use results::fault_group::Group;
use serde_json::Map;
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names, peer_links};
use crate::nemesis::{Assumption, FaultKind, Hooks, Need, Plan, Skip, View, link_plan};
use crate::net::{Effect, TcpEffect};

/// The share of writes that are reset or corrupted.
const PERCENT: Range<u64> = 5..40;
/// The range of the base-2 logarithm of the bandwidth in bytes per second: 1 to 128 KiB/s.
const BANDWIDTH_LOG2: Range<u64> = 10..18;
const SEGMENT_BYTES: Range<u64> = 1..9;

pub const KINDS: &[&FaultKind] = &[
    &kind("tcp-reset", "reset one node's peer connections at random bytes", |view, draw| {
        let probability = draw.range(PERCENT) as f64 / 100.0;
        plan(view, draw, TcpEffect::Reset { probability })
    }),
    &kind(
        "tcp-half-open",
        "reset only one end of each peer connection of one node",
        |view, draw| plan(view, draw, TcpEffect::HalfOpen),
    ),
    &kind("tcp-throttle", "limit the bandwidth of one node's peer links", |view, draw| {
        let bytes_per_second = 1 << draw.range(BANDWIDTH_LOG2);
        plan(view, draw, TcpEffect::Throttle { bytes_per_second })
    }),
    &kind("tcp-fragment", "split one node's peer traffic into tiny segments", |view, draw| {
        let max_bytes = draw.range(SEGMENT_BYTES);
        plan(view, draw, TcpEffect::Fragment { max_bytes })
    }),
    &kind("tcp-corrupt", "flip random bits in one node's peer traffic", |view, draw| {
        let probability = draw.range(PERCENT) as f64 / 100.0;
        plan(view, draw, TcpEffect::Corrupt { probability })
    }),
];

const fn kind(
    name: &'static str,
    summary: &'static str,
    plan: fn(&View<'_>, &mut Draw) -> Result<Plan, Skip>,
) -> FaultKind {
    let (assumes, needs) = (Some(Assumption::Listed), Some(Need::Sockets));
    FaultKind { name, group: Some(Group::Tcp), summary, assumes, needs, plan, hooks: Hooks::NONE }
}

fn plan(view: &View<'_>, draw: &mut Draw, effect: TcpEffect) -> Result<Plan, Skip> {
    let mut links = peer_links(view)?;
    let awake = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
    let node = choose(view, draw, awake, 1)[0];
    links.retain(|&(from, to)| from == node || to == node);
    if effect == TcpEffect::HalfOpen {
        // Drop the connection state on one side only: either at the node or at its peers.
        let is_outbound = draw.chance(0.5);
        links.retain(|&(from, _)| (from == node) == is_outbound);
    }
    Ok(link_plan(view, names(view, &[node]), Map::new(), &links, Effect::Tcp(effect)))
}
