//! `delay`, `duplicate`, `reorder`, `replay`: faults of the messages between nodes.

use std::time::Duration;

use results::fault_group::Group;
use serde_json::Map;
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names, peer_links};
use crate::nemesis::{Assumption, FaultKind, Hooks, Plan, Skip, View, link_plan};
use crate::net::{DelayShape, Effect};

/// The range of the per-message probability, in percent.
const PERCENT: std::ops::Range<u64> = 20..70;
/// The range of the maximum delay: from well below a heartbeat interval to above an election
/// timeout.
const DELAY_MS: std::ops::Range<u64> = 10..800;
/// The range of the maximum time during which a message may be overtaken by later messages.
const REORDER_MS: std::ops::Range<u64> = 20..400;
/// The range of the maximum delay of a replayed message, which can span elections.
const REPLAY_MS: std::ops::Range<u64> = 100..4_000;

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "delay-all",
        group: Some(Group::Delay),
        summary: "delay messages on all peer links, in order",
        assumes: None,
        needs: None,
        plan: |view, draw| on_all(view, draw, delay),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "delay-node",
        group: Some(Group::Delay),
        summary: "delay messages on one node's peer links, in order",
        assumes: None,
        needs: None,
        plan: |view, draw| delay_one(view, draw, |_| Directions { outbound: true, inbound: true }),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "delay-one-way",
        group: Some(Group::Delay),
        summary: "delay one node's inbound or outbound peer messages, in order",
        assumes: None,
        needs: None,
        plan: |view, draw| {
            delay_one(view, draw, |draw| {
                let inbound = draw.chance(0.5);
                Directions { outbound: !inbound, inbound }
            })
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "duplicate-all",
        group: Some(Group::Duplicate),
        summary: "duplicate random peer messages",
        assumes: Some(Assumption::RepeatedPeers),
        needs: None,
        plan: |view, draw| {
            on_all(view, draw, |draw| Effect::Duplicate { probability: probability(draw) })
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "reorder-all",
        group: Some(Group::Reorder),
        summary: "reorder random peer messages",
        assumes: Some(Assumption::LossyPeers),
        needs: None,
        plan: |view, draw| {
            on_all(view, draw, |draw| Effect::Reorder {
                probability: probability(draw),
                max: Duration::from_millis(draw.range(REORDER_MS)),
            })
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "replay-all",
        group: Some(Group::Replay),
        summary: "redeliver random peer messages, up to seconds later",
        assumes: Some(Assumption::RepeatedPeers),
        needs: None,
        plan: |view, draw| {
            on_all(view, draw, |draw| Effect::Replay {
                probability: probability(draw),
                max: Duration::from_millis(draw.range(REPLAY_MS)),
            })
        },
        hooks: Hooks::NONE,
    },
];

fn on_all(
    view: &View<'_>,
    draw: &mut Draw,
    effect: impl Fn(&mut Draw) -> Effect,
) -> Result<Plan, Skip> {
    let links = peer_links(view)?;
    let all_nodes: Vec<usize> = (0..view.nodes.len()).collect();
    let effect = effect(draw);
    Ok(link_plan(view, names(view, &all_nodes), Map::new(), &links, effect))
}

/// A selection of a node's links.
struct Directions {
    outbound: bool,
    inbound: bool,
}

/// Delays the selected links of one node.
fn delay_one(
    view: &View<'_>,
    draw: &mut Draw,
    directions: impl Fn(&mut Draw) -> Directions,
) -> Result<Plan, Skip> {
    let mut links = peer_links(view)?;
    let awake = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
    let node = choose(view, draw, awake, 1)[0];
    let Directions { outbound, inbound } = directions(draw);
    links.retain(|&(from, to)| (outbound && from == node) || (inbound && to == node));
    let effect = delay(draw);
    Ok(link_plan(view, names(view, &[node]), Map::new(), &links, effect))
}

fn probability(draw: &mut Draw) -> f64 {
    draw.range(PERCENT) as f64 / 100.0
}

/// Draws a delay distribution.
pub fn delay(draw: &mut Draw) -> Effect {
    let shape = match draw.below(3) {
        0 => DelayShape::Uniform,
        1 => DelayShape::Exponential,
        _ => DelayShape::HeavyTailed,
    };
    let max = Duration::from_millis(draw.range(DELAY_MS));
    // With a minimum of 0, a skewed distribution would barely delay the few messages of a short
    // fault.
    let min = if shape == DelayShape::Uniform { Duration::ZERO } else { max / 16 };
    Effect::Delay { min, max, shape }
}
