//! `delay`, `duplicate`, `reorder`, `replay`: messages between nodes come late, twice, in another
//! order, or again long after.

use std::time::Duration;

use results::fault_group::Group;
use serde_json::Map;
use workloads::random::Draw;

use super::targets::{choose, is_awake, names, peer_links};
use super::{Assumption, FaultKind, Hooks, Plan, Skip, View, link_plan};
use crate::net::{DelayShape, Effect};

/// The probabilities that are drawn from, in percent.
const PERCENT: std::ops::Range<u64> = 20..70;
/// Longest delays that are drawn from, in milliseconds: from well below a heartbeat to beyond an
/// election timeout.
const DELAY_MS: std::ops::Range<u64> = 10..800;
/// For how long a message is held back while others overtake it, at most, in milliseconds.
const REORDER_MS: std::ops::Range<u64> = 20..400;
/// How long after a message its copy comes, at most, in milliseconds: after elections, too.
const REPLAY_MS: std::ops::Range<u64> = 100..4_000;

/// Each on all links between nodes; delay also on those of one node.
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
        plan: |view, draw| delay_one(view, draw, |_| Sides { sends: true, gets: true }),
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
                let gets = draw.chance(0.5);
                Sides { sends: !gets, gets }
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
    let everyone: Vec<usize> = (0..view.nodes.len()).collect();
    let effect = effect(draw);
    Ok(link_plan(view, names(view, &everyone), Map::new(), &links, effect))
}

/// Which of a node's links: those on which it sends, those on which it gets.
struct Sides {
    sends: bool,
    gets: bool,
}

/// Delay on links of one node.
fn delay_one(
    view: &View<'_>,
    draw: &mut Draw,
    sides: impl Fn(&mut Draw) -> Sides,
) -> Result<Plan, Skip> {
    let mut links = peer_links(view)?;
    let awake = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
    let node = choose(view, draw, awake, 1)[0];
    let Sides { sends, gets } = sides(draw);
    links.retain(|&(from, to)| (sends && from == node) || (gets && to == node));
    let effect = delay(draw);
    Ok(link_plan(view, names(view, &[node]), Map::new(), &links, effect))
}

fn probability(draw: &mut Draw) -> f64 {
    draw.range(PERCENT) as f64 / 100.0
}

/// A delay of any of the shapes.
pub fn delay(draw: &mut Draw) -> Effect {
    let shape = match draw.below(3) {
        0 => DelayShape::Uniform,
        1 => DelayShape::Exponential,
        _ => DelayShape::HeavyTailed,
    };
    let max = Duration::from_millis(draw.range(DELAY_MS));
    // A heavy tail from nothing would hardly be felt by the few messages of a short fault.
    let min = if shape == DelayShape::Uniform { Duration::ZERO } else { max / 16 };
    Effect::Delay { min, max, shape }
}
